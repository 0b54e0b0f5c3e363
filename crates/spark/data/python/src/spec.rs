//! The description of a call of a Python function: plain data, which the worker reads as JSON.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::time::Duration;

use andiron_plan::spec::{DataType as SparkType, PythonUdf, StructField};
use andiron_plan::types::{Metadata, to_json};
use andiron_values::conf::Conf;
use andiron_values::datetime::Zone;
use andiron_values::{Exception, SparkError, settings, types, units};
use arrow::datatypes::DataType;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The prefixes of the settings that PySpark's worker reads.
const WORKER_SETTINGS: [&str; 4] =
    ["spark.sql.streaming.stateStore.encodingFormat", "spark.sql.execution.", "spark.sql.legacy.execution.", PROFILER];

const FAULT_HANDLER: &str = settings::PYTHON_FAULT_HANDLER.key;
const PROFILER: &str = settings::PYTHON_PROFILER.key;

/// What the worker does with the rows that it is sent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "name", rename_all = "snake_case")]
pub enum Mode {
    /// Computes a value for each row.
    Scalar,
    /// The same, by a function that iterates over the batches of a partition.
    Iterator,
    /// Computes a value for each row of its only column, which has the arguments of a group as an array of structs.
    Aggregate,
    /// Computes an aggregate for each row of a group. With `has_bounds`, the first two arguments are the numbers of the
    /// first and the last row of the frame, from 1; otherwise the frame is the group.
    Window { has_bounds: bool },
    /// Computes an array of rows for each row. `analysis` is the pickled result of [`Self::Analyze`], in base64.
    Table { table_argument: Option<usize>, analysis: Option<String> },
    /// Calls `analyze` of a table function with one row, and returns its result as JSON.
    Analyze { table_argument: Option<usize>, constants: Vec<bool> },
    /// Replaces the rows of a partition.
    Partitions,
    /// Replaces the rows of each group. The arguments begin with the keys.
    Groups { keys: usize },
    /// The same for two relations. The keys are followed by a struct for each, which is null in the rows of the other.
    Cogroups { keys: usize },
    /// Passes the rows of a partition to the function of `writeStream.foreach`.
    Writer { query_id: String, batch_id: i64 },
    /// `applyInPandasWithState`. The arguments begin with the keys; `state_type` is in Spark's JSON.
    GroupsWithState { keys: usize, time: TimeMode, state_type: String },
    /// `transformWithState`. The arguments begin with the keys.
    Processor { keys: usize, time: TimeMode },
    /// The same in a batch query. The arguments are those of [`Self::Cogroups`], for the rows and any initial state.
    BatchProcessor { keys: usize, time: TimeMode },
    /// Decodes the stored state of a processor.
    StoredVariable,
    /// Calls the method of a data source that the parameters of a request name.
    DataSource,
}

/// The clock of timeouts and timers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum TimeMode {
    None,
    ProcessingTime,
    EventTime,
}

impl TimeMode {
    /// Parses `timeoutConf` of `applyInPandasWithState`.
    pub fn of_timeout(name: &str) -> Result<Self, SparkError> {
        match name.to_ascii_lowercase().as_str() {
            "notimeout" => Ok(Self::None),
            "processingtimetimeout" => Ok(Self::ProcessingTime),
            "eventtimetimeout" => Ok(Self::EventTime),
            _ => Err(SparkError::illegal_argument(format!("Invalid string for GroupStateTimeout: {name}"))),
        }
    }

    /// Parses `timeMode` of `transformWithState`.
    pub fn of_name(name: &str) -> Result<Self, SparkError> {
        let all = [Self::None, Self::ProcessingTime, Self::EventTime];
        all.into_iter().find(|mode| format!("{mode:?}").eq_ignore_ascii_case(name)).ok_or_else(|| {
            let message =
                format!("Unknown time mode {name}. Accepted timeMode modes are 'none', 'processingTime', 'eventTime'");
            SparkError::new(Exception::IllegalArgument, "STATEFUL_PROCESSOR_UNKNOWN_TIME_MODE", "42802", message)
        })
    }
}

impl Mode {
    /// Whether the call is an expression that cannot be evaluated batch by batch. An operator appends its value to the
    /// rows.
    pub fn appends_column(&self) -> bool {
        matches!(self, Self::Iterator | Self::Window { .. } | Self::Table { .. })
    }

    /// Whether the function is called for a partition that has no rows.
    pub fn runs_without_rows(&self) -> bool {
        matches!(self, Self::Partitions | Self::Writer { .. })
    }
}

/// Divides the rows into sorted groups by the leading columns of a call, which the function does not get.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grouping {
    pub keys: usize,
    /// For each column after the keys: whether it ascends, and whether nulls come first.
    pub order: Vec<(bool, bool)>,
}

/// A value that a function gets.
#[derive(Debug, Clone)]
pub struct Argument {
    /// The name of its series or column.
    pub name: String,
    pub keyword: Option<String>,
    pub data_type: SparkType,
    pub metadata: Metadata,
}

/// A call of a Python function.
#[derive(Clone, Serialize, Deserialize)]
pub struct PythonSpec {
    pub(crate) call: Box<Call>,
    /// The pickled function.
    #[serde(serialize_with = "to_base64", deserialize_with = "from_base64")]
    pub(crate) command: Bytes,
    pub(crate) returns: DataType,
    pub(crate) deterministic: bool,
    /// The variables of `spark.executorEnv`.
    pub(crate) environment: BTreeMap<String, String>,
    /// How long a worker may be silent before it is killed.
    pub(crate) idle_timeout: Option<Duration>,
}

/// The part of a [`PythonSpec`] that `andiron_worker/call.py` reads.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Call {
    pub(crate) name: String,
    pub(crate) mode: Mode,
    pub(crate) grouping: Option<Grouping>,
    /// PySpark's `PythonEvalType`.
    eval_type: i32,
    /// The lengths of the pickled functions that come before the last in the command.
    inner_lengths: Vec<usize>,
    python_version: String,
    includes: Vec<String>,
    /// The arguments as a struct, in Spark's JSON.
    input_type: String,
    keywords: Vec<Option<String>>,
    /// The type that the function declares, in Spark's JSON.
    return_type: String,
    settings: BTreeMap<String, String>,
    pub(crate) zone: String,
    /// The id under which `spark.profile` shows the call, if the session has a profiler.
    pub(crate) profile_id: Option<u64>,
}

impl PythonSpec {
    pub fn new(udf: &PythonUdf, mode: Mode, arguments: &[Argument], conf: &Conf) -> Result<Self, SparkError> {
        let declared = udf.output_type.clone().unwrap_or_else(|| SparkType::structure([]));
        let returns = match mode {
            Mode::Table { .. } => SparkType::array(declared.clone(), false),
            Mode::Analyze { .. } => SparkType::String,
            _ => declared.clone(),
        };
        let fields = arguments.iter().map(|argument| StructField {
            metadata: argument.metadata.clone(),
            ..StructField::new(&argument.name, argument.data_type.clone(), true)
        });

        let mut settings = conf.all();
        let variable = |(key, value): (&String, &String)| {
            Some((key.strip_prefix("spark.executorEnv.")?.to_owned(), value.clone()))
        };
        let environment = settings.iter().filter_map(variable).collect();
        settings.retain(|key, _| WORKER_SETTINGS.iter().any(|prefix| key.starts_with(prefix)));

        let call = Call {
            name: udf.name.clone(),
            mode,
            grouping: None,
            inner_lengths: Vec::new(),
            eval_type: udf.eval_type,
            python_version: udf.python_version.clone(),
            includes: udf.additional_includes.clone(),
            input_type: to_json(&SparkType::structure(fields)),
            keywords: arguments.iter().map(|argument| argument.keyword.clone()).collect(),
            return_type: to_json(&declared),
            settings,
            profile_id: None,
            zone: Zone::of_session(&conf.time_zone_name())?.arrow_name(),
        };
        let (command, returns) = (udf.command.clone(), types::to_arrow(&returns)?);
        let (deterministic, idle_timeout) = (udf.deterministic, idle_timeout(conf));
        Ok(Self { call: Box::new(call), command, returns, deterministic, environment, idle_timeout })
    }

    /// Passes the arguments to `inner` first. As in Spark, its results stay in Python and are not converted.
    pub fn after(mut self, inner: &PythonUdf) -> Self {
        self.call.inner_lengths.insert(0, inner.command.len());
        self.call.includes.extend_from_slice(&inner.additional_includes);
        self.command = [&inner.command[..], &self.command].concat().into();
        self.deterministic &= inner.deterministic;
        self
    }

    /// Adds a hint to the error of a worker that has crashed without a traceback.
    pub(crate) fn with_crash_hint(&self, error: SparkError) -> SparkError {
        let is_off = self.call.settings.get(FAULT_HANDLER).and_then(|text| units::flag(text)) == Some(false);
        if is_off && error.parameters().contains_key(crate::pool::EXIT_STATUS) {
            return error
                .with_note(&format!("Consider setting '{FAULT_HANDLER}' to 'true' for the better Python traceback."));
        }
        error
    }

    /// Gives calls of one function with the same arguments one profile, over all actions.
    pub fn profiled(mut self, arguments: impl Hash) -> Self {
        self.call.profile_id = self.call.settings.contains_key(PROFILER).then(|| {
            let mut hasher = DefaultHasher::new();
            (&self.command, arguments).hash(&mut hasher);
            hasher.finish() % 1_000_000_000
        });
        self
    }

    pub fn grouped(mut self, grouping: Option<Grouping>) -> Self {
        self.call.grouping = grouping;
        self
    }
}

/// `idleTimeoutSeconds`, if `killOnIdleTimeout` is set.
fn idle_timeout(conf: &Conf) -> Option<Duration> {
    let seconds = u64::try_from(conf.value(settings::PYTHON_IDLE_TIMEOUT_MS) / 1000).ok()?;
    (seconds > 0 && conf.value(settings::PYTHON_KILL_ON_IDLE_TIMEOUT)).then(|| Duration::from_secs(seconds))
}

fn to_base64<S: Serializer>(bytes: &Bytes, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&BASE64_STANDARD.encode(bytes))
}

fn from_base64<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Bytes, D::Error> {
    BASE64_STANDARD.decode(String::deserialize(deserializer)?).map(Bytes::from).map_err(serde::de::Error::custom)
}
