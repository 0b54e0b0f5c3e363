//! Delta's options and session settings, and how far each is supported.

use andiron_connectors::connector::{ConnectorSession, Replaced, SinkWrite};
use andiron_plan::spec::SaveMode;
use andiron_plan::spec::clustering;
use andiron_values::limits::{DELTA_COMMIT_RETRIES_DEFAULT, DELTA_FILE_BYTES_TARGET};
use andiron_values::options::OptionTable;
use andiron_values::options::OptionUse::{Harmless, Honoured, Only, Refused};
use andiron_values::{Options, SparkError};

use super::assign::Assignment;
use super::commit::TableState;
use super::properties::Properties;
use super::{DeltaWrite, Txn, properties};

/// Options of reading a table.
pub(super) const READ: &OptionTable = &[
    ("path", Honoured),
    ("versionAsOf", Honoured),
    ("timestampAsOf", Honoured),
    ("readChangeFeed", Honoured),
    ("readChangeData", Honoured),
    ("startingVersion", Honoured),
    ("startingTimestamp", Honoured),
    ("endingVersion", Honoured),
    ("endingTimestamp", Honoured),
    // The table's schema already covers all its files.
    ("mergeSchema", Harmless),
    // These belong to streaming reads, and a batch read ignores them.
    ("maxFilesPerTrigger", Harmless),
    ("maxBytesPerTrigger", Harmless),
    ("ignoreDeletes", Harmless),
    ("ignoreChanges", Harmless),
    ("ignoreFileDeletion", Harmless),
    ("skipChangeCommits", Harmless),
    ("failOnDataLoss", Harmless),
    ("excludeRegex", Harmless),
    ("schemaTrackingLocation", Harmless),
];

/// Options of writing a table.
const WRITE: &OptionTable = &[
    ("path", Honoured),
    ("mergeSchema", Honoured),
    ("overwriteSchema", Honoured),
    ("replaceWhere", Honoured),
    ("partitionOverwriteMode", Honoured),
    ("txnAppId", Honoured),
    ("txnVersion", Honoured),
    ("userMetadata", Honoured),
    ("compression", Honoured),
    ("maxRecordsPerFile", Harmless),
    ("optimizeWrite", Honoured),
    ("parquet.writer.version", Harmless),
    ("dataChange", Only("true")),
    ("replaceOn", Refused),
    ("replaceUsing", Refused),
    ("targetAlias", Refused),
    ("useNullIntolerantEqualityWithDPO", Refused),
    ("writePartitionColumns", Only("false")),
    ("clusterByAuto", Only("false")),
    // Options of the streaming query that writes.
    ("checkpointLocation", Harmless),
    ("queryName", Harmless),
];

/// Session settings that affect writes. New tables also take their default properties from the settings that begin with
/// `spark.databricks.delta.properties.defaults.`.
const SETTINGS: &OptionTable = &[
    ("spark.sql.sources.partitionOverwriteMode", Honoured),
    ("spark.databricks.delta.schema.autoMerge.enabled", Honoured),
    ("spark.databricks.delta.write.txnAppId", Honoured),
    ("spark.databricks.delta.write.txnVersion", Honoured),
    ("spark.databricks.delta.write.txnVersion.autoReset.enabled", Honoured),
    ("spark.databricks.delta.commitInfo.userMetadata", Honoured),
    (COMMIT_ATTEMPTS, Honoured),
    (SKIP_EMPTY_COMMITS, Honoured),
    (OPTIMIZE_WRITE, Honoured),
    ("spark.databricks.delta.optimizeWrite.binSize", Harmless),
    (AUTO_COMPACT, Honoured),
    ("spark.databricks.delta.autoCompact.minNumFiles", Honoured),
    ("spark.databricks.delta.autoCompact.minFileSize", Honoured),
    ("spark.databricks.delta.autoCompact.maxFileSize", Honoured),
    ("spark.databricks.delta.replaceWhere.dataColumns.enabled", Only("true")),
    ("spark.databricks.delta.replaceWhere.constraintCheck.enabled", Only("true")),
    ("spark.databricks.delta.dynamicPartitionOverwrite.enabled", Only("true")),
    ("spark.databricks.delta.constraints.allowUnenforcedNotNull.enabled", Only("false")),
    ("spark.databricks.delta.checkConstraints.validation.enabled", Only("true")),
    ("spark.databricks.delta.generatedColumn.allowNullableIngest.enabled", Harmless),
    ("spark.databricks.delta.convertEmptyToNullForStringPartitionCol", Only("true")),
    ("spark.sql.storeAssignmentPolicy", Only("ANSI")),
];

const AUTO_COMPACT: &str = "spark.databricks.delta.autoCompact.enabled";
const OPTIMIZE_WRITE: &str = "spark.databricks.delta.optimizeWrite.enabled";
const COMMIT_ATTEMPTS: &str = "spark.databricks.delta.maxCommitAttempts";
const SKIP_EMPTY_COMMITS: &str = "spark.databricks.delta.skipRecordingEmptyCommits";
const TXN_APP: &str = "spark.databricks.delta.write.txnAppId";
const TXN_VERSION: &str = "spark.databricks.delta.write.txnVersion";

/// Delta's error for an invalid value of an option.
pub(super) fn illegal(name: &str, value: &str, explain: &str) -> SparkError {
    SparkError::new(
        andiron_values::Exception::IllegalArgument,
        "DELTA_ILLEGAL_OPTION",
        "42616",
        format!("Invalid value '{value}' for option '{name}', {explain}"),
    )
    .with("name", name)
    .with("input", value)
}

pub(super) fn reads_change_feed(options: &Options) -> Result<bool, SparkError> {
    Ok(options.bool("readChangeFeed")?.or(options.bool("readChangeData")?) == Some(true))
}

fn number(name: &str, text: &str) -> Result<i64, SparkError> {
    let number = text.trim().parse::<i64>().ok().filter(|&number| number >= 0);
    number.ok_or_else(|| illegal(name, text, "must be a non-negative integer"))
}

/// The transaction identifier of a write, from the writer's options or else the session's settings.
pub(super) fn txn(session: &dyn ConnectorSession, options: &Options) -> Result<Option<Txn>, SparkError> {
    let refused = |class: &str, names: &str| {
        let message = format!("Invalid options for idempotent DataFrame writes: Both {names} must be specified.");
        SparkError::new(
            andiron_values::Exception::IllegalArgument,
            &format!("DELTA_INVALID_IDEMPOTENT_WRITES_OPTIONS.{class}"),
            "42616",
            message,
        )
    };

    match (options.get("txnAppId"), options.get("txnVersion")) {
        (Some(app_id), Some(version)) => {
            return Ok(Some(Txn { app_id: app_id.to_owned(), version: number("txnVersion", version)? }));
        }
        (None, None) => {}
        _ => return Err(refused("MISSING_DATAFRAME_WRITE_OPTIONS", "txnVersion and txnAppId")),
    }

    match (session.conf().get(TXN_APP), session.conf().get(TXN_VERSION)) {
        (Some(app_id), Some(version)) => Ok(Some(Txn { app_id, version: number(TXN_VERSION, &version)? })),
        (None, None) => Ok(None),
        _ => Err(refused("MISSING_SESSION_CONFS", &format!("{TXN_APP} and {TXN_VERSION}"))),
    }
}

/// Unsets the session's transaction version after a write if `autoReset` is enabled.
pub(super) fn reset_txn_version(session: &dyn ConnectorSession, options: &Options) {
    if options.get("txnVersion").is_none() && session.conf().bool(&format!("{TXN_VERSION}.autoReset.enabled"), false) {
        session.conf().unset(TXN_VERSION);
    }
}

/// The maximum number of retries of a commit.
pub(super) fn commit_retries_max(session: &dyn ConnectorSession) -> Result<u32, SparkError> {
    let Some(text) = session.conf().get(COMMIT_ATTEMPTS) else { return Ok(DELTA_COMMIT_RETRIES_DEFAULT) };
    let retries = text.trim().parse::<i32>().ok().and_then(|retries| u32::try_from(retries).ok());
    retries.ok_or_else(|| illegal(COMMIT_ATTEMPTS, &text, "must be a non-negative integer"))
}

/// Whether a write that changes nothing makes no new version.
pub(super) fn skips_empty_commits(session: &dyn ConnectorSession) -> bool {
    session.conf().bool(SKIP_EMPTY_COMMITS, true)
}

/// The setting `spark.databricks.delta.NAME`, which must not be negative. Bytes may have a suffix, as in `128mb`.
pub(super) fn count(session: &dyn ConnectorSession, name: &str, unit: &str) -> Result<Option<i64>, SparkError> {
    let key = format!("spark.databricks.delta.{name}");
    let Some(text) = session.conf().get(&key) else { return Ok(None) };

    let lower = text.trim().to_ascii_lowercase();
    let (digits, suffix) = lower.split_at(lower.find(char::is_alphabetic).unwrap_or(lower.len()));
    let power =
        ["", "k", "m", "g", "t"].iter().position(|prefix| *prefix == suffix.strip_suffix('b').unwrap_or(suffix));
    match number(&key, digits).ok().zip(power.filter(|_| suffix.is_empty() || unit == "bytes")) {
        Some((count, power)) => Ok(Some(count.saturating_mul(1 << (10 * power)))),
        None => Err(SparkError::illegal_argument(format!("{key} should be a number of {unit}, but was {text}"))),
    }
}

/// [`count`] for the size of a data file, limited to the largest that is written.
pub(super) fn size(session: &dyn ConnectorSession, name: &str) -> Result<Option<i64>, SparkError> {
    Ok(count(session, name, "bytes")?.map(|bytes| bytes.min(DELTA_FILE_BYTES_TARGET as i64)))
}

/// A setting of the session, or else whether one of the table's properties is true.
fn is_enabled(
    session: &dyn ConnectorSession,
    key: &str,
    state: &TableState,
    properties: &[&str],
) -> Result<bool, SparkError> {
    // Databricks has the values `auto` and `legacy`.
    let is_on = |text: &str| ["true", "auto", "legacy"].iter().any(|on| text.trim().eq_ignore_ascii_case(on));
    let stored = Properties::of(state);
    match session.conf().get(key) {
        Some(text) if is_on(&text) => Ok(true),
        Some(text) if text.trim().eq_ignore_ascii_case("false") => Ok(false),
        Some(text) => Err(SparkError::illegal_argument(format!("{key} should be boolean, but was {text}"))),
        None => Ok(properties.iter().filter_map(|key| stored.get(key)).any(is_on)),
    }
}

pub(super) fn compacts_automatically(session: &dyn ConnectorSession, state: &TableState) -> Result<bool, SparkError> {
    is_enabled(session, AUTO_COMPACT, state, &["delta.autoOptimize", "delta.autoOptimize.autoCompact"])
}

/// Whether a write makes as few files as possible.
pub(super) fn optimizes_write(
    session: &dyn ConnectorSession,
    options: &Options,
    state: &TableState,
) -> Result<bool, SparkError> {
    let name = "optimizeWrite";
    match options.get(name) {
        Some(text) => text.to_ascii_lowercase().parse().map_err(|_| illegal(name, text, "must be 'true' or 'false'")),
        None => is_enabled(session, OPTIMIZE_WRITE, state, &["delta.autoOptimize.optimizeWrite"]),
    }
}

/// The properties of a table that the write creates: its options `delta.*`, then TBLPROPERTIES.
pub(super) fn table_properties(write: &DeltaWrite) -> Vec<(String, String)> {
    let options = write.options.iter().filter(|(key, _)| key.to_ascii_lowercase().starts_with("delta."));
    let options = options.filter(|_| write.streaming.is_none()).map(|(key, value)| (key.to_owned(), value.to_owned()));
    options.chain(write.table.properties.iter().filter(|(key, _)| key != clustering::PROPERTY).cloned()).collect()
}

/// Whether only partitions that get rows are overwritten.
fn dynamic_partitions(session: &dyn ConnectorSession, options: &Options) -> Result<bool, SparkError> {
    let name = "partitionOverwriteMode";
    let set = session.conf().get("spark.sql.sources.partitionOverwriteMode");
    let Some(mode) = options.get(name).map(str::to_owned).or(set) else { return Ok(false) };
    match mode.to_ascii_lowercase().as_str() {
        "dynamic" => Ok(true),
        "static" => Ok(false),
        _ => Err(illegal(name, &mode, "must be 'STATIC' or 'DYNAMIC'")),
    }
}

/// Checks the write's options and settings, and returns whether the columns that the table lacks are added to it.
pub(super) fn merge_schema(session: &dyn ConnectorSession, options: &Options) -> Result<bool, SparkError> {
    options.check("writing delta", WRITE)?;
    session.conf().check("writing delta", SETTINGS)?;
    let of_session = session.conf().bool("spark.databricks.delta.schema.autoMerge.enabled", false);
    Ok(options.bool("mergeSchema")?.unwrap_or(of_session))
}

/// The user metadata of the commit, from the option or else the session's setting.
pub(super) fn user_metadata(session: &dyn ConnectorSession, options: &Options) -> Option<String> {
    let of_session = || session.conf().get("spark.databricks.delta.commitInfo.userMetadata");
    options.get("userMetadata").map(str::to_owned).or_else(of_session)
}

/// Builds a write from the options and the session's settings.
pub(super) fn write(session: &dyn ConnectorSession, path: &str, request: &SinkWrite) -> Result<DeltaWrite, SparkError> {
    let options = &request.options;
    let merge_schema = merge_schema(session, options)?;
    let overwrite = request.mode == SaveMode::Overwrite;
    let overwrite_schema = options.bool("overwriteSchema")?.unwrap_or(false);
    let replaced = match options.get("replaceWhere").filter(|_| overwrite) {
        Some(sql) => Some(Replaced { sql: sql.to_owned(), condition: andiron_plan::sql::expression(sql)? }),
        None => request.table.replaced.clone(),
    };

    let dynamic = overwrite && dynamic_partitions(session, options)?;
    if replaced.is_some() && dynamic && options.get("partitionOverwriteMode").is_some() {
        return Err(SparkError::illegal_argument(
            "[DELTA_REPLACE_WHERE_WITH_DYNAMIC_PARTITION_OVERWRITE] A 'replaceWhere' expression and \
             'partitionOverwriteMode'='dynamic' cannot both be set in the DataFrameWriter options.",
        ));
    }

    let write = DeltaWrite {
        path: path.to_owned(),
        mode: request.mode,
        // CREATE TABLE without a query has no transaction identifier.
        txn: if request.table.declared.is_some() { None } else { txn(session, options)? },
        partition_by: request.partition_by.clone(),
        merge_schema,
        overwrite_schema,
        dynamic_partitions: dynamic && replaced.is_none() && !request.table.replaces,
        replaced,
        assignment: if request.table.by_name { Assignment::Ansi } else { Assignment::Lossless },
        streaming: None,
        user_metadata: user_metadata(session, options),
        table: request.table.clone(),
        options: options.clone(),
    };

    for (key, value) in table_properties(&write) {
        properties::validate(session, &key, &value)?;
    }
    Ok(write)
}
