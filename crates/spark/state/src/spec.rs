//! What an operator declares about its state.

use arrow::datatypes::DataType;

/// A table of an operator. Either list of types may be empty; a table without keys has at most one row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TableSpec {
    pub name: &'static str,
    pub keys: Vec<DataType>,
    pub values: Vec<DataType>,
}

/// A stateful operator. All of it is stored, and compared when the query restarts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OperatorSpec {
    /// Spark's name, such as `stateStoreSave`.
    pub name: &'static str,
    /// Pairs of a property and its value, which determine what the stored rows mean. A restart with another value is
    /// refused, and the error names the property.
    pub signature: Vec<(&'static str, String)>,
    pub tables: Vec<TableSpec>,
}
