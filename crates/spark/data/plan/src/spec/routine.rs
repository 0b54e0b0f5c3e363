//! Functions in SQL, session variables, and statements whose text is computed.

use std::ops::Range;

use super::{DataType, Expr, NameParts, Relation, StructField};

/// The values for the parameter markers `:name` and `?`.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Parameters {
    pub named: Vec<(String, Expr)>,
    pub positional: Vec<Expr>,
}

#[derive(Debug, Clone, PartialEq)]
pub enum RoutineStatement {
    CreateFunction {
        function: Box<SqlFunction>,
        is_temporary: bool,
        replace: bool,
        if_not_exists: bool,
    },
    /// DECLARE VARIABLE. It has a type, a default or both.
    Declare {
        names: Vec<NameParts>,
        data_type: Option<DataType>,
        default: Option<Expr>,
        replace: bool,
    },
    DropVariable {
        name: NameParts,
        if_exists: bool,
    },
    /// SET VARIABLE. The query has a column for each variable.
    SetVariables {
        names: Vec<NameParts>,
        query: Box<Relation>,
    },
    ExecuteImmediate {
        text: Expr,
        into: Vec<NameParts>,
        /// USING.
        arguments: Vec<Expr>,
    },
    /// A statement that can be parsed once the argument of an `IDENTIFIER(..)` is evaluated.
    WithIdentifier {
        text: String,
        argument: Expr,
        /// The bytes of the text that are the clause.
        span: Range<usize>,
        /// The values for the markers outside the clause.
        parameters: Parameters,
    },
}

impl RoutineStatement {
    /// Whether it stands for another statement, which may be a query.
    #[must_use]
    pub fn is_indirect(&self) -> bool {
        match self {
            Self::ExecuteImmediate { into, .. } => into.is_empty(),
            other => matches!(other, Self::WithIdentifier { .. }),
        }
    }
}

/// CREATE FUNCTION .. RETURN.
#[derive(Debug, Clone, PartialEq)]
pub struct SqlFunction {
    pub name: NameParts,
    pub parameters: Vec<FunctionParameter>,
    pub is_table: bool,
    /// For a table function, a struct of its columns. `None` if it is to be inferred.
    pub returns: Option<DataType>,
    /// A query is a scalar subquery here.
    pub body: Expr,
    pub body_text: String,
    pub comment: Option<String>,
    pub is_deterministic: Option<bool>,
    /// True for READS SQL DATA, false for CONTAINS SQL.
    pub reads_data: Option<bool>,
    /// The text of the statement, which is how a permanent function is stored.
    pub text: String,
}

#[derive(Debug, Clone, PartialEq)]
pub struct FunctionParameter {
    pub field: StructField,
    /// With its text.
    pub default: Option<(Expr, String)>,
}
