//! The error type of everything that is returned to a Spark client: its error class, message and Java exception.
//!
//! Clients choose the Python exception by the Java class names, and programs match on the error class, so both are data
//! here.

use std::collections::BTreeMap;
use std::fmt;

use arrow::error::ArrowError;
use datafusion_common::DataFusionError;
use serde::{Deserialize, Serialize};

/// The Spark exception that the client raises.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Exception {
    /// The plan cannot be resolved: unknown columns, tables or functions, or mismatched types.
    Analysis,
    /// Invalid SQL, schema text or JSON.
    Parse,
    /// An invalid option or argument.
    IllegalArgument,
    /// Division by zero, overflow.
    Arithmetic,
    /// A malformed number, in ANSI mode.
    NumberFormat,
    /// A malformed date or timestamp, in ANSI mode.
    DateTime,
    /// A value that made the running query fail.
    Runtime,
    /// An array index out of bounds, in ANSI mode.
    ArrayIndex,
    /// A missing key or setting.
    NoSuchElement,
    /// An unsupported feature.
    Unsupported,
    /// A value that Spark 2 interpreted differently.
    Upgrade,
    /// A protobuf plan that no Spark client would send.
    InvalidPlan,
    /// A streaming query ended with an error.
    StreamingQuery,
    /// The user's Python function failed.
    Python,
    /// The worker of `foreachBatch` or of a listener could not load its function.
    StreamingRunner,
    /// Any other error, including those of storage and Kafka.
    Spark,
}

impl Exception {
    /// Java's class names, the most specific one first, as Spark sends them.
    pub fn java_classes(self) -> &'static [&'static str] {
        macro_rules! hierarchy {
($($class:literal),*) => {
&[$($class,)* "java.lang.Exception", "java.lang.Throwable", "java.lang.Object"]
};
}

        match self {
            Self::Analysis => hierarchy!["org.apache.spark.sql.AnalysisException"],
            Self::Parse => hierarchy![
                "org.apache.spark.sql.catalyst.parser.ParseException",
                "org.apache.spark.sql.AnalysisException"
            ],
            Self::IllegalArgument => hierarchy![
                "org.apache.spark.SparkIllegalArgumentException",
                "java.lang.IllegalArgumentException",
                "java.lang.RuntimeException"
            ],
            Self::Arithmetic => hierarchy![
                "org.apache.spark.SparkArithmeticException",
                "java.lang.ArithmeticException",
                "java.lang.RuntimeException"
            ],
            Self::NumberFormat => hierarchy![
                "org.apache.spark.SparkNumberFormatException",
                "java.lang.NumberFormatException",
                "java.lang.IllegalArgumentException",
                "java.lang.RuntimeException"
            ],
            Self::DateTime => hierarchy![
                "org.apache.spark.SparkDateTimeException",
                "java.time.DateTimeException",
                "java.lang.RuntimeException"
            ],
            Self::Runtime => hierarchy!["org.apache.spark.SparkRuntimeException", "java.lang.RuntimeException"],
            Self::ArrayIndex => hierarchy![
                "org.apache.spark.SparkArrayIndexOutOfBoundsException",
                "java.lang.ArrayIndexOutOfBoundsException",
                "java.lang.IndexOutOfBoundsException",
                "java.lang.RuntimeException"
            ],
            Self::NoSuchElement => hierarchy![
                "org.apache.spark.SparkNoSuchElementException",
                "java.util.NoSuchElementException",
                "java.lang.RuntimeException"
            ],
            Self::Unsupported => hierarchy![
                "org.apache.spark.SparkUnsupportedOperationException",
                "java.lang.UnsupportedOperationException",
                "java.lang.RuntimeException"
            ],
            Self::Upgrade => hierarchy!["org.apache.spark.SparkUpgradeException", "java.lang.RuntimeException"],
            Self::InvalidPlan => {
                hierarchy!["org.apache.spark.sql.connect.common.InvalidPlanInput", "java.lang.RuntimeException"]
            }
            Self::StreamingQuery => hierarchy!["org.apache.spark.sql.streaming.StreamingQueryException"],
            Self::Python => hierarchy!["org.apache.spark.api.python.PythonException", "java.lang.RuntimeException"],
            Self::StreamingRunner => hierarchy![
                "org.apache.spark.api.python.StreamingPythonRunner$StreamingPythonRunnerInitializationException",
                "org.apache.spark.SparkException"
            ],
            Self::Spark => hierarchy!["org.apache.spark.SparkException"],
        }
    }
}

/// An error as Spark reports it. `Display` is the text that clients show: `[CLASS] text SQLSTATE: state`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SparkError {
    exception: Exception,
    class: Option<String>,
    message: String,
    sql_state: Option<Box<str>>,
    parameters: BTreeMap<String, String>,
    #[serde(skip)]
    is_timeout: bool,
}

impl SparkError {
    /// An error with an error class, such as `TABLE_OR_VIEW_NOT_FOUND`, and its SQLSTATE.
    pub fn new(exception: Exception, class: &str, sql_state: &str, message: impl Into<String>) -> Self {
        Self {
            exception,
            class: Some(class.to_owned()),
            message: message.into(),
            sql_state: Some(sql_state.into()),
            parameters: BTreeMap::new(),
            is_timeout: false,
        }
    }

    /// Marks the error of a server that has not answered in time. The mark stays within the process.
    pub fn into_timeout(self) -> Self {
        Self { is_timeout: true, ..self }
    }

    pub fn is_timeout(&self) -> bool {
        self.is_timeout
    }

    /// An error for which Spark has no class.
    pub fn plain(exception: Exception, message: impl Into<String>) -> Self {
        Self {
            exception,
            class: None,
            message: message.into(),
            sql_state: None,
            parameters: BTreeMap::new(),
            is_timeout: false,
        }
    }

    /// An analysis error with a class.
    pub fn analysis(class: &str, sql_state: &str, message: impl Into<String>) -> Self {
        Self::new(Exception::Analysis, class, sql_state, message)
    }

    /// An invalid option or argument: Java's `IllegalArgumentException`.
    pub fn illegal_argument(message: impl Into<String>) -> Self {
        Self::plain(Exception::IllegalArgument, message)
    }

    /// A Spark feature that Andiron does not support; `what` names it.
    pub fn unsupported(what: impl fmt::Display) -> Self {
        Self::new(
            Exception::Unsupported,
            "UNSUPPORTED_FEATURE.ANDIRON",
            "0A000",
            format!("The feature is not supported: {what}."),
        )
    }

    /// A bug in Andiron; `what` describes the failed operation.
    pub fn internal(what: impl fmt::Display) -> Self {
        Self::new(Exception::Spark, "INTERNAL_ERROR", "XX000", what.to_string())
    }

    /// A bug in Andiron that shows as a panic or a library's error. Such `details` may quote plans, so only the log has
    /// them, under the id that the message names.
    pub fn unexpected(details: impl fmt::Display) -> Self {
        let id = logged(&details);
        Self::internal(format!("Andiron failed unexpectedly. The server's log has the details under the id {id}."))
    }

    /// Adds one of the class's message parameters.
    #[must_use]
    pub fn with(mut self, name: &str, value: impl Into<String>) -> Self {
        self.parameters.insert(name.to_owned(), value.into());
        self
    }

    /// Appends a line to the message.
    #[must_use]
    pub fn with_note(mut self, note: &str) -> Self {
        self.message = format!("{}\n{note}", self.message);
        self
    }

    pub fn exception(&self) -> Exception {
        self.exception
    }

    /// The error class, if Spark has one for it.
    pub fn class(&self) -> Option<&str> {
        self.class.as_deref()
    }

    /// The message without the error class and SQLSTATE.
    pub fn message(&self) -> &str {
        &self.message
    }

    /// The SQLSTATE, if there is a class.
    pub fn sql_state(&self) -> Option<&str> {
        self.sql_state.as_deref()
    }

    /// The class's message parameters by name.
    pub fn parameters(&self) -> &BTreeMap<String, String> {
        &self.parameters
    }

    /// Java's class names, the most specific one first.
    pub fn java_classes(&self) -> &'static [&'static str] {
        macro_rules! conflict {
            ($name:literal) => {
                &[
                    concat!("io.delta.exceptions.", $name, "Exception"),
                    "io.delta.exceptions.DeltaConcurrentModificationException",
                    "org.apache.spark.SparkException",
                    "java.lang.Exception",
                ]
            };
        }

        match self.class().filter(|_| self.exception == Exception::Spark) {
            Some("DELTA_CONCURRENT_APPEND") => conflict!("ConcurrentAppend"),
            Some("DELTA_CONCURRENT_DELETE_DELETE") => conflict!("ConcurrentDeleteDelete"),
            Some("DELTA_CONCURRENT_DELETE_READ") => conflict!("ConcurrentDeleteRead"),
            Some("DELTA_CONCURRENT_TRANSACTION") => conflict!("ConcurrentTransaction"),
            Some("DELTA_CONFLICTING_METADATA_DOMAIN") => conflict!("ConcurrentTransaction"),
            Some("DELTA_CONCURRENT_WRITE") => conflict!("ConcurrentWrite"),
            Some("DELTA_METADATA_CHANGED") => conflict!("MetadataChanged"),
            Some("DELTA_PROTOCOL_CHANGED") => conflict!("ProtocolChanged"),
            _ => self.exception.java_classes(),
        }
    }

    /// Wraps the error so that it passes through DataFusion and [`SparkError::from`] recovers it.
    pub fn into_datafusion(self) -> DataFusionError {
        DataFusionError::External(Box::new(self))
    }
}

impl fmt::Display for SparkError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(class) = &self.class {
            write!(f, "[{class}] ")?;
        }
        f.write_str(&self.message)?;
        // The message of a failed stream ends with its cause, which has its own state.
        if let Some(state) = &self.sql_state
            && self.exception != Exception::StreamingQuery
        {
            write!(f, " SQLSTATE: {state}")?;
        }
        Ok(())
    }
}

impl std::error::Error for SparkError {}

/// Logs the details of an internal error, and returns an id by which they are found.
fn logged(details: &dyn fmt::Display) -> String {
    let id = format!("{:08x}", uuid::Uuid::new_v4().as_fields().0);
    tracing::warn!(id, details = details.to_string(), "internal error");
    id
}

/// Finds a `SparkError` that DataFusion or Arrow has wrapped.
fn find_spark_error<'a>(error: &'a (dyn std::error::Error + 'static)) -> Option<&'a SparkError> {
    let mut next = Some(error);
    while let Some(error) = next {
        if let Some(spark_error) = error.downcast_ref::<SparkError>() {
            return Some(spark_error);
        }

        // Unwrap the boxes explicitly, because a wrapper's `source()` may skip the error that it wraps.
        let inner = match error.downcast_ref::<DataFusionError>() {
            Some(DataFusionError::External(inner)) => find_spark_error(inner.as_ref()),
            Some(DataFusionError::ArrowError(inner, _)) => find_spark_error(inner.as_ref()),
            Some(DataFusionError::Shared(inner)) => find_spark_error(inner.as_ref()),
            Some(DataFusionError::Context(_, inner) | DataFusionError::Diagnostic(_, inner)) => {
                find_spark_error(inner.as_ref())
            }
            _ => match error.downcast_ref::<ArrowError>() {
                Some(ArrowError::ExternalError(inner)) => find_spark_error(inner.as_ref()),
                _ => None,
            },
        };
        if inner.is_some() {
            return inner;
        }
        next = error.source();
    }
    None
}

impl From<DataFusionError> for SparkError {
    fn from(error: DataFusionError) -> Self {
        if let Some(spark_error) = find_spark_error(&error) {
            return spark_error.clone();
        }
        match error.find_root() {
            DataFusionError::ArrowError(inner, _) if matches!(**inner, ArrowError::DivideByZero) => {
                Self::divide_by_zero()
            }
            DataFusionError::ArrowError(inner, _)
                if matches!(**inner, ArrowError::SchemaError(_) | ArrowError::InvalidArgumentError(_)) =>
            {
                Self::unexpected(&error)
            }
            DataFusionError::Internal(_) | DataFusionError::SchemaError(..) | DataFusionError::ExecutionJoin(_) => {
                Self::unexpected(&error)
            }
            DataFusionError::ResourcesExhausted(text) => {
                Self::new(Exception::Spark, "UNABLE_TO_ACQUIRE_MEMORY", "53200", text.clone())
            }
            DataFusionError::NotImplemented(_) => {
                Self::unsupported(format!("an operation that the server's log names under the id {}", logged(&error)))
            }
            DataFusionError::Plan(_) => Self { exception: Exception::Analysis, ..Self::unexpected(&error) },
            other => Self::plain(Exception::Spark, other.strip_backtrace()),
        }
    }
}

impl From<ArrowError> for SparkError {
    fn from(error: ArrowError) -> Self {
        Self::from(DataFusionError::from(error))
    }
}

impl From<std::io::Error> for SparkError {
    fn from(error: std::io::Error) -> Self {
        Self::plain(Exception::Spark, error.to_string())
    }
}

/// The errors that several layers of the engine report, with Spark's messages.
impl SparkError {
    /// An unknown column. `known` are the columns in scope, best suggestion first.
    pub fn unresolved_column(name: &str, known: &[String]) -> Self {
        let quoted = quote_name(name);
        if known.is_empty() {
            return Self::analysis(
                "UNRESOLVED_COLUMN.WITHOUT_SUGGESTION",
                "42703",
                format!("A column, variable, or function parameter with name {quoted} cannot be resolved."),
            )
            .with("objectName", quoted);
        }

        let proposal = known.iter().take(5).map(|k| quote_name(k)).collect::<Vec<_>>().join(", ");
        Self::analysis(
            "UNRESOLVED_COLUMN.WITH_SUGGESTION",
            "42703",
            format!(
                "A column, variable, or function parameter with name {quoted} cannot be resolved. \
                 Did you mean one of the following? [{proposal}]."
            ),
        )
        .with("objectName", quoted)
        .with("proposal", proposal)
    }

    /// The error for a query that exceeds a limit.
    pub fn too_large(subject: &str, limit: usize, unit: &str) -> Self {
        Self::analysis("PLAN_TOO_LARGE", "54000", format!("{subject} has more than {limit} {unit}."))
    }

    pub fn field_not_found(field: &str, fields: &[String]) -> Self {
        let quoted = fields.iter().map(|k| format!("`{k}`")).collect::<Vec<_>>().join(", ");
        Self::analysis("FIELD_NOT_FOUND", "42704", format!("No such struct field `{field}` in {quoted}."))
            .with("fieldName", format!("`{field}`"))
            .with("fields", quoted)
    }

    pub fn ambiguous_reference(name: &str, candidates: &[String]) -> Self {
        let quoted = quote_name(name);
        let candidates = candidates.iter().map(|c| quote_name(c)).collect::<Vec<_>>().join(", ");
        Self::analysis(
            "AMBIGUOUS_REFERENCE",
            "42704",
            format!("Reference {quoted} is ambiguous, could be: [{candidates}]."),
        )
        .with("name", quoted)
        .with("referenceNames", format!("[{candidates}]"))
    }

    pub fn table_not_found(name: &str) -> Self {
        let quoted = quote_name(name);
        Self::analysis(
            "TABLE_OR_VIEW_NOT_FOUND",
            "42P01",
            format!(
                "The table or view {quoted} cannot be found. Verify the spelling and correctness of the schema and catalog.\n\
                 If you did not qualify the name with a schema, verify the current_schema() output, or qualify the name with the correct schema and catalog.\n\
                 To tolerate the error on drop use DROP VIEW IF EXISTS or DROP TABLE IF EXISTS."
            ),
        )
        .with("relationName", quoted)
    }

    /// A function that is neither built in nor registered.
    pub fn unresolved_routine(name: &str) -> Self {
        let quoted = format!("`{name}`");
        Self::analysis(
            "UNRESOLVED_ROUTINE",
            "42883",
            format!("Cannot resolve routine {quoted} on search path [`system`.`builtin`, `system`.`session`, `spark_catalog`.`default`]."),
        )
        .with("routineName", quoted)
        .with("searchPath", "[`system`.`builtin`, `system`.`session`, `spark_catalog`.`default`]")
    }

    /// A call with the wrong number of arguments.
    pub fn wrong_num_args(name: &str, expected: &str, actual: usize) -> Self {
        Self::analysis(
            "WRONG_NUM_ARGS.WITHOUT_SUGGESTION",
            "42605",
            format!("The `{name}` requires {expected} parameters but the actual number is {actual}."),
        )
        .with("functionName", format!("`{name}`"))
        .with("expectedNum", expected)
        .with("actualNum", actual.to_string())
    }

    /// An argument of the wrong type.
    pub fn unexpected_input_type(sql: &str, ordinal: &str, required: &str, input_sql: &str, input: &str) -> Self {
        Self::analysis(
            "DATATYPE_MISMATCH.UNEXPECTED_INPUT_TYPE",
            "42K09",
            format!(
                "Cannot resolve \"{sql}\" due to data type mismatch: The {ordinal} parameter requires the {required} type, \
                 however \"{input_sql}\" has the type \"{input}\"."
            ),
        )
        .with("sqlExpr", format!("\"{sql}\""))
        .with("paramIndex", ordinal)
        .with("requiredType", required)
        .with("inputSql", format!("\"{input_sql}\""))
        .with("inputType", format!("\"{input}\""))
    }

    /// A row for which one of the functions of `pyspark.ml` fails. Spark has them as user-defined functions.
    pub fn failed_udf(function: &str, reason: impl fmt::Display) -> Self {
        let message = format!("User defined function (`{function}`) failed due to: {reason}");
        Self::new(Exception::Spark, "FAILED_EXECUTE_UDF", "39000", message)
    }

    pub fn path_not_found(path: &str) -> Self {
        Self::analysis("PATH_NOT_FOUND", "42K03", format!("Path does not exist: {path}.")).with("path", path)
    }

    pub fn data_source_not_found(name: &str) -> Self {
        Self::new(
            Exception::Analysis,
            "DATA_SOURCE_NOT_FOUND",
            "42K02",
            format!("Failed to find the data source: {name}. Make sure the provider name is correct and the package is properly registered and compatible with your Spark version."),
        )
        .with("provider", name)
    }

    /// Division by zero in ANSI mode.
    pub fn divide_by_zero() -> Self {
        Self::new(
            Exception::Arithmetic,
            "DIVIDE_BY_ZERO",
            "22012",
            "Division by zero. Use `try_divide` to tolerate divisor being 0 and return NULL instead. \
             If necessary set \"spark.sql.ansi.enabled\" to \"false\" to bypass this error.",
        )
        .with("config", "\"spark.sql.ansi.enabled\"")
    }

    /// A malformed value in a cast, in ANSI mode.
    pub fn cast_invalid_input(value: &str, from: &str, to: &str) -> Self {
        let exception = match to {
            "DATE" | "TIMESTAMP" | "TIMESTAMP_NTZ" => Exception::DateTime,
            "BOOLEAN" => Exception::Runtime,
            _ => Exception::NumberFormat,
        };
        Self::new(
            exception,
            "CAST_INVALID_INPUT",
            "22018",
            format!(
                "The value '{value}' of the type \"{from}\" cannot be cast to \"{to}\" because it is malformed. \
                 Correct the value as per the syntax, or change its target type. Use `try_cast` to tolerate malformed input and return NULL instead."
            ),
        )
        .with("expression", format!("'{value}'"))
        .with("sourceType", format!("\"{from}\""))
        .with("targetType", format!("\"{to}\""))
        .with("ansiConfig", "\"spark.sql.ansi.enabled\"")
    }
}

/// A dotted name with every part in backticks, as Spark's messages print it.
pub fn quote_name(name: &str) -> String {
    name.split('.').map(|part| format!("`{}`", part.trim_matches('`'))).collect::<Vec<_>>().join(".")
}

impl From<andiron_plan::PlanError> for SparkError {
    fn from(error: andiron_plan::PlanError) -> Self {
        use andiron_plan::PlanError;
        let exception = match &error {
            PlanError::Unsupported { .. } => Exception::Unsupported,
            PlanError::Invalid { .. } | PlanError::TooDeep { .. } => Exception::InvalidPlan,
            PlanError::Syntax { .. }
            | PlanError::Parse { .. }
            | PlanError::DataType { .. }
            | PlanError::TypedLiteral { .. }
            | PlanError::NumberRange { .. }
            | PlanError::DecimalPrecision { .. } => Exception::Parse,
            PlanError::JavaClass { .. }
            | PlanError::Analysis { .. }
            | PlanError::JsonDataType { .. }
            | PlanError::AttributeName { .. }
            | PlanError::UnboundParameter { .. } => Exception::Analysis,
        };

        Self {
            exception,
            class: Some(error.error_class().to_owned()),
            message: error.message(),
            sql_state: Some(error.sql_state().into()),
            parameters: error.parameters(),
            is_timeout: false,
        }
    }
}

/// An error of the class DATATYPE_MISMATCH.
pub fn mismatch(subclass: &str, sql: &str, reason: impl std::fmt::Display) -> SparkError {
    let message = format!("Cannot resolve \"{sql}\" due to data type mismatch: {reason}.");
    SparkError::analysis(&format!("DATATYPE_MISMATCH.{subclass}"), "42K09", message)
        .with("sqlExpr", format!("\"{sql}\""))
}
