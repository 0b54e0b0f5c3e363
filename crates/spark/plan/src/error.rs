//! The errors that are found before resolution, with Spark's error classes.

use std::collections::BTreeMap;

use thiserror::Error;

#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum PlanError {
    /// A feature of Spark that is not supported. `what` names it in the user's terms.
    #[error("[UNSUPPORTED_FEATURE] The feature is not supported: {what}.")]
    Unsupported { what: String },
    #[error(
        "[CANNOT_LOAD_FUNCTION_CLASS] Can not load class {name}: user-defined functions in Java are not supported. SQLSTATE: 46103"
    )]
    JavaClass { name: String },
    /// A malformed message: a required field is missing or contradicts another.
    #[error("[CONNECT_INVALID_PLAN] The Spark Connect plan is invalid: {what}.")]
    Invalid { what: String },
    /// A syntax error in SQL text, a column expression or a DDL schema.
    #[error("[PARSE_SYNTAX_ERROR] Syntax error at or near {near}{hint}. SQLSTATE: 42601 {context}")]
    Syntax {
        /// The token at which the parser stopped, quoted as Spark quotes it, or `end of input`.
        near: String,
        /// What was expected, starting with `: `. May be empty.
        hint: String,
        /// The position and the text, in Spark's form `(line 1, pos 7)\n\n== SQL ==\n...`.
        context: String,
    },
    /// Any other error of Spark's parser. `context` is as for [`Self::Syntax`].
    #[error("[{class}] {message} SQLSTATE: {sql_state} {context}")]
    Parse { class: &'static str, sql_state: &'static str, message: String, context: String },
    /// An error that Spark finds after parsing, although the text alone shows it.
    #[error("[{class}] {message} SQLSTATE: {sql_state}")]
    Analysis { class: &'static str, sql_state: &'static str, message: String },
    /// An unknown type name in a schema.
    #[error("[UNSUPPORTED_DATATYPE] Unsupported data type {name}. SQLSTATE: 0A000")]
    DataType {
        /// The type, as Spark quotes it: upper case within double quotes.
        name: String,
    },
    /// An invalid JSON schema.
    #[error(
        "[INVALID_JSON_DATA_TYPE] Failed to convert the JSON string '{json}' to a data type. Please enter a valid data type. SQLSTATE: 2203G"
    )]
    JsonDataType {
        /// The text, truncated.
        json: String,
    },
    /// A literal that is invalid for its type.
    #[error("[INVALID_TYPED_LITERAL] The value of the typed literal {type_name} is invalid: {value}. SQLSTATE: 42604")]
    TypedLiteral {
        type_name: String,
        /// The text of the literal, quoted.
        value: String,
    },
    /// A numeric literal that is out of range for its type.
    #[error(
        "[INVALID_NUMERIC_LITERAL_RANGE] Numeric literal {value} is outside the valid range for its type. SQLSTATE: 22003"
    )]
    NumberRange { value: String },
    #[error(
        "[DECIMAL_PRECISION_EXCEEDS_MAX_PRECISION] Decimal precision {precision} exceeds max precision 38. SQLSTATE: 22003"
    )]
    DecimalPrecision { precision: usize },
    /// A plan, SQL text or schema exceeds its depth limit in [`crate::limits`].
    #[error("[PLAN_TOO_DEEP] The plan nests more than {depth_max} levels deep.")]
    TooDeep { depth_max: usize },
    /// A malformed column name.
    #[error(
        "[INVALID_ATTRIBUTE_NAME_SYNTAX] Syntax error in the attribute name: {name}. Check that backticks appear in pairs, a quoted string is a complete name part and use a backtick only inside quoted name parts. SQLSTATE: 42604"
    )]
    AttributeName { name: String },
    /// A parameter marker without a value.
    #[error(
        "[UNBOUND_SQL_PARAMETER] Found the unbound parameter: {name}. Please, fix `args` and provide a mapping of the parameter to either a SQL literal or collection constructor functions such as `map()`, `array()`, `struct()`. SQLSTATE: 42P02"
    )]
    UnboundParameter {
        /// The marker's name, or its position for `?`.
        name: String,
    },
}

impl PlanError {
    pub(crate) fn unsupported(what: impl Into<String>) -> Self {
        Self::Unsupported { what: what.into() }
    }

    pub(crate) fn invalid(what: impl Into<String>) -> Self {
        Self::Invalid { what: what.into() }
    }

    /// Creates a syntax error at a byte offset of the text, in Spark's format.
    pub(crate) fn syntax(text: &str, offset: usize, near: impl Into<String>, hint: impl Into<String>) -> Self {
        Self::Syntax { near: near.into(), hint: hint.into(), context: excerpt(text, offset) }
    }

    pub(crate) fn parse(
        class: &'static str,
        sql_state: &'static str,
        message: &str,
        text: &str,
        offset: usize,
    ) -> Self {
        Self::Parse { class, sql_state, message: message.to_owned(), context: excerpt(text, offset) }
    }

    #[must_use]
    pub fn error_class(&self) -> &'static str {
        match self {
            Self::Unsupported { .. } => "UNSUPPORTED_FEATURE",
            Self::JavaClass { .. } => "CANNOT_LOAD_FUNCTION_CLASS",
            Self::Invalid { .. } => "CONNECT_INVALID_PLAN",
            Self::Syntax { .. } => "PARSE_SYNTAX_ERROR",
            Self::Parse { class, .. } | Self::Analysis { class, .. } => class,
            Self::DataType { .. } => "UNSUPPORTED_DATATYPE",
            Self::JsonDataType { .. } => "INVALID_JSON_DATA_TYPE",
            Self::TypedLiteral { .. } => "INVALID_TYPED_LITERAL",
            Self::NumberRange { .. } => "INVALID_NUMERIC_LITERAL_RANGE",
            Self::DecimalPrecision { .. } => "DECIMAL_PRECISION_EXCEEDS_MAX_PRECISION",
            Self::TooDeep { .. } => "PLAN_TOO_DEEP",
            Self::AttributeName { .. } => "INVALID_ATTRIBUTE_NAME_SYNTAX",
            Self::UnboundParameter { .. } => "UNBOUND_SQL_PARAMETER",
        }
    }

    /// The SQLSTATE of the error class in Spark.
    #[must_use]
    pub fn sql_state(&self) -> &'static str {
        match self {
            Self::JavaClass { .. } => "46103",
            Self::Unsupported { .. } => "0A000",
            Self::Invalid { .. } => "56K00",
            Self::Syntax { .. } => "42601",
            Self::Parse { sql_state, .. } | Self::Analysis { sql_state, .. } => sql_state,
            Self::DataType { .. } => "0A000",
            Self::JsonDataType { .. } => "2203G",
            Self::TypedLiteral { .. } => "42604",
            Self::TooDeep { .. } => "54000",
            Self::NumberRange { .. } | Self::DecimalPrecision { .. } => "22003",
            Self::AttributeName { .. } => "42604",
            Self::UnboundParameter { .. } => "42P02",
        }
    }

    /// The message parameters of the error class.
    #[must_use]
    pub fn parameters(&self) -> BTreeMap<String, String> {
        let pairs: Vec<(&str, String)> = match self {
            Self::Unsupported { what } => vec![("feature", what.clone())],
            Self::JavaClass { name } => vec![("className", name.clone())],
            Self::Invalid { what } => vec![("reason", what.clone())],
            Self::Syntax { near, hint, .. } => {
                vec![("error", near.clone()), ("hint", hint.clone())]
            }
            Self::Parse { .. } | Self::Analysis { .. } => Vec::new(),
            Self::DataType { name } => vec![("typeName", name.clone())],
            Self::JsonDataType { json } => vec![("invalidType", json.clone())],
            Self::TypedLiteral { type_name, value } => {
                vec![("valueType", type_name.clone()), ("value", value.clone())]
            }
            Self::NumberRange { value } => vec![("rawStrippedQualifier", value.clone())],
            Self::DecimalPrecision { precision } => vec![("precision", precision.to_string())],
            Self::TooDeep { depth_max } => vec![("depthMax", depth_max.to_string())],
            Self::AttributeName { name } | Self::UnboundParameter { name } => vec![("name", name.clone())],
        };
        pairs.into_iter().map(|(k, v)| (k.to_owned(), v)).collect()
    }
}

/// The line and position of a byte offset, and the text with a mark below it.
fn excerpt(text: &str, offset: usize) -> String {
    let before = &text[..offset];
    let line = before.matches('\n').count() + 1;
    let position = before[before.rfind('\n').map_or(0, |i| i + 1)..].chars().count();
    let (above, below) = text.split_at(text[offset..].find('\n').map_or(text.len(), |i| offset + i));
    format!("(line {line}, pos {position})\n\n== SQL ==\n{above}\n{}^^^{below}", "-".repeat(position))
}
