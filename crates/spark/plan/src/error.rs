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
        let offset = (0..=offset.min(text.len())).rev().find(|&i| text.is_char_boundary(i)).unwrap_or(0);
        let before = &text[..offset];
        let line = before.matches('\n').count() + 1;
        let line_start = before.rfind('\n').map_or(0, |i| i + 1);
        let line_end = text[offset..].find('\n').map_or(text.len(), |i| offset + i);
        let position = before[line_start..].chars().count();

        let context = format!(
            "(line {line}, pos {position})\n\n== SQL ==\n{}\n{}^^^{}",
            &text[..line_end],
            "-".repeat(position),
            &text[line_end..]
        );
        Self::Syntax { near: near.into(), hint: hint.into(), context }
    }

    #[must_use]
    pub fn error_class(&self) -> &'static str {
        match self {
            Self::Unsupported { .. } => "UNSUPPORTED_FEATURE",
            Self::JavaClass { .. } => "CANNOT_LOAD_FUNCTION_CLASS",
            Self::Invalid { .. } => "CONNECT_INVALID_PLAN",
            Self::Syntax { .. } => "PARSE_SYNTAX_ERROR",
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
            Self::DataType { .. } => "0A000",
            Self::JsonDataType { .. } => "2203G",
            Self::TypedLiteral { .. } => "42604",
            Self::TooDeep { .. } => "54000",
            Self::NumberRange { .. } | Self::DecimalPrecision { .. } => "22003",
            Self::AttributeName { .. } => "42604",
            Self::UnboundParameter { .. } => "42P02",
        }
    }

    /// The Java classes a client maps to its own exceptions, most specific first.
    #[must_use]
    pub fn java_classes(&self) -> &'static [&'static str] {
        const PARSE: &[&str] = &[
            "org.apache.spark.sql.catalyst.parser.ParseException",
            "org.apache.spark.sql.AnalysisException",
            "java.lang.Exception",
            "java.lang.Throwable",
            "java.lang.Object",
        ];
        const ANALYSIS: &[&str] = &[
            "org.apache.spark.sql.AnalysisException",
            "java.lang.Exception",
            "java.lang.Throwable",
            "java.lang.Object",
        ];
        const UNSUPPORTED: &[&str] = &[
            "org.apache.spark.SparkUnsupportedOperationException",
            "java.lang.UnsupportedOperationException",
            "java.lang.RuntimeException",
            "java.lang.Exception",
            "java.lang.Throwable",
            "java.lang.Object",
        ];
        const INVALID: &[&str] = &[
            "org.apache.spark.sql.connect.common.InvalidPlanInput",
            "java.lang.RuntimeException",
            "java.lang.Exception",
            "java.lang.Throwable",
            "java.lang.Object",
        ];

        match self {
            Self::Unsupported { .. } => UNSUPPORTED,
            Self::Invalid { .. } | Self::TooDeep { .. } => INVALID,
            Self::Syntax { .. }
            | Self::DataType { .. }
            | Self::TypedLiteral { .. }
            | Self::NumberRange { .. }
            | Self::DecimalPrecision { .. } => PARSE,
            Self::JavaClass { .. }
            | Self::JsonDataType { .. }
            | Self::AttributeName { .. }
            | Self::UnboundParameter { .. } => ANALYSIS,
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
