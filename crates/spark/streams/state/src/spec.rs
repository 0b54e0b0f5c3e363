//! What an operator declares about its state.

use arrow::datatypes::DataType;
use serde::{Deserialize, Serialize};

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

/// The part of an operator's signature that a restart does not compare for equality, and that early checkpoints lack.
/// The names of the fields are part of the format.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Details {
    /// A digest of each key's expression, with the user's names of columns.
    pub keys: Vec<u64>,
    /// Likewise of each aggregate function.
    pub functions: Vec<u64>,
    /// For each aggregate function, the parameters that its state depends on.
    pub parameters: Vec<String>,
    /// Whether conditions on the batch's time move below the operators like others. The joins of an early checkpoint may
    /// lack the columns to evaluate them above.
    pub is_time_moved: bool,
}
