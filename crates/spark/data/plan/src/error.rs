//! The errors that are found before resolution, with Spark's error classes.

use std::collections::BTreeMap;
use std::fmt;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PlanError {
    /// A feature of Spark that is not supported. `what` names it in the user's terms.
    Unsupported {
        what: String,
    },
    JavaClass {
        name: String,
    },
    /// A malformed message: a required field is missing or contradicts another.
    Invalid {
        what: String,
    },
    /// A syntax error in SQL text, a column expression or a DDL schema.
    Syntax {
        /// The token at which the parser stopped, quoted as Spark quotes it, or `end of input`.
        near: String,
        /// What was expected, starting with `: `. May be empty.
        hint: String,
        /// The position and the text, in Spark's form `(line 1, pos 7)\n\n== SQL ==\n...`.
        context: String,
    },
    /// Any other error of Spark's parser. `context` is as for [`Self::Syntax`].
    Parse {
        class: &'static str,
        sql_state: &'static str,
        message: String,
        context: String,
    },
    /// An error that Spark finds after parsing, although the text alone shows it.
    Analysis {
        class: &'static str,
        sql_state: &'static str,
        message: String,
    },
    /// An unknown type name in a schema.
    DataType {
        /// The type, as Spark quotes it: upper case within double quotes.
        name: String,
    },
    /// An invalid JSON schema.
    JsonDataType {
        /// The text, truncated.
        json: String,
    },
    /// A literal that is invalid for its type.
    TypedLiteral {
        type_name: String,
        /// The text of the literal, quoted.
        value: String,
    },
    /// A numeric literal that is out of range for its type.
    NumberRange {
        value: String,
    },
    DecimalPrecision {
        precision: usize,
    },
    /// A plan, SQL text or schema exceeds its depth limit in [`crate::limits`].
    TooDeep {
        depth_max: usize,
    },
    /// A malformed column name.
    AttributeName {
        name: String,
    },
    /// A parameter marker without a value.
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

    /// The message without the error class and SQLSTATE.
    #[must_use]
    pub fn message(&self) -> String {
        self.context().map_or_else(|| self.description(), |context| format!("{} {context}", self.description()))
    }

    fn context(&self) -> Option<&str> {
        match self {
            Self::Syntax { context, .. } | Self::Parse { context, .. } => Some(context),
            _ => None,
        }
    }

    fn description(&self) -> String {
        match self {
            Self::Unsupported { what } => format!("The feature is not supported: {what}."),
            Self::JavaClass { name } => {
                format!("Can not load class {name}: user-defined functions in Java are not supported.")
            }
            Self::Invalid { what } => format!("The Spark Connect plan is invalid: {what}."),
            Self::Syntax { near, hint, .. } => format!("Syntax error at or near {near}{hint}."),
            Self::Parse { message, .. } | Self::Analysis { message, .. } => message.clone(),
            Self::DataType { name } => format!("Unsupported data type {name}."),
            Self::JsonDataType { json } => {
                format!("Failed to convert the JSON string '{json}' to a data type. Please enter a valid data type.")
            }
            Self::TypedLiteral { type_name, value } => {
                format!("The value of the typed literal {type_name} is invalid: {value}.")
            }
            Self::NumberRange { value } => format!("Numeric literal {value} is outside the valid range for its type."),
            Self::DecimalPrecision { precision } => format!("Decimal precision {precision} exceeds max precision 38."),
            Self::TooDeep { depth_max } => format!("The plan nests more than {depth_max} levels deep."),
            Self::AttributeName { name } => format!(
                "Syntax error in the attribute name: {name}. Check that backticks appear in pairs, a quoted string is a \
                 complete name part and use a backtick only inside quoted name parts."
            ),
            Self::UnboundParameter { name } => format!(
                "Found the unbound parameter: {name}. Please, fix `args` and provide a mapping of the parameter to either \
                 a SQL literal or collection constructor functions such as `map()`, `array()`, `struct()`."
            ),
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

impl fmt::Display for PlanError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "[{}] {} SQLSTATE: {}", self.error_class(), self.description(), self.sql_state())?;
        self.context().map_or(Ok(()), |context| write!(formatter, " {context}"))
    }
}

impl std::error::Error for PlanError {}

/// The line and position of a byte offset, and the text with a mark below it.
fn excerpt(text: &str, offset: usize) -> String {
    let before = &text[..offset];
    let line = before.matches('\n').count() + 1;
    let position = before[before.rfind('\n').map_or(0, |i| i + 1)..].chars().count();
    let (above, below) = text.split_at(text[offset..].find('\n').map_or(text.len(), |i| offset + i));
    format!("(line {line}, pos {position})\n\n== SQL ==\n{above}\n{}^^^{below}", "-".repeat(position))
}
