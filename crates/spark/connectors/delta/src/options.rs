//! Delta's options and how far each is supported, and the settings of writes.

use andiron_connector_api::connector::{ConnectorSession, Replaced, SinkWrite};
use andiron_connector_api::options::{feed_read, table_write};
use andiron_plan::spec::SaveMode;
use andiron_plan::spec::clustering;
use andiron_values::limits::DELTA_FILE_BYTES_TARGET;
use andiron_values::options::location;
use andiron_values::{Options, SparkError, option_table, settings, units};

use super::assign::Assignment;
use super::commit::TableState;
use super::properties::Properties;
use super::{DeltaWrite, Txn, properties};

option_table! {
    pub(crate) mod reading {
        "ignoreMissingFiles": Honoured;
        "ignoreCorruptFiles": Honoured;
        // The table's schema already covers all its files.
        "mergeSchema": Harmless;
        // These belong to streaming reads, and a batch read ignores them.
        "maxFilesPerTrigger": Harmless;
        "maxBytesPerTrigger": Harmless;
        "ignoreDeletes": Harmless;
        "ignoreChanges": Harmless;
        "ignoreFileDeletion": Harmless;
        "skipChangeCommits": Harmless;
        "failOnDataLoss": Harmless;
        "excludeRegex": Harmless;
        "schemaTrackingLocation": Harmless;
    }

    pub(crate) mod writing {
        "txnAppId" as TXN_APP_ID: Text;
        "txnVersion" as TXN_VERSION: Text;
        "userMetadata" as USER_METADATA: Text;
        "compression" as COMPRESSION: Text;
        "maxRecordsPerFile": Harmless;
        "optimizeWrite" as OPTIMIZE_WRITE: Text;
        "parquet.writer.version": Harmless;
        "dataChange" as DATA_CHANGE: Flag(true);
        "replaceOn": Refused;
        "replaceUsing": Refused;
        "targetAlias": Refused;
        "useNullIntolerantEqualityWithDPO": Refused;
        "writePartitionColumns": Only("false");
        "clusterByAuto": Only("false");
        // Options of the streaming query that writes.
        "checkpointLocation": Harmless;
        "queryName": Harmless;
    }
}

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
    Ok(options.value(feed_read::READ_CHANGE_FEED)?.or(options.value(feed_read::READ_CHANGE_DATA)?) == Some(true))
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

    match (options.value(writing::TXN_APP_ID), options.value(writing::TXN_VERSION)) {
        (Some(app_id), Some(version)) => {
            return Ok(Some(Txn { app_id: app_id.to_owned(), version: number(writing::TXN_VERSION.key, version)? }));
        }
        (None, None) => {}
        _ => return Err(refused("MISSING_DATAFRAME_WRITE_OPTIONS", "txnVersion and txnAppId")),
    }

    let app_id = settings::DELTA_TXN_APP_ID;
    let version = settings::DELTA_TXN_VERSION;
    let names = format!("{} and {}", app_id.key, version.key);
    match (session.conf().value(app_id), session.conf().value(version)) {
        (Some(app_id), Some(version)) => Ok(Some(Txn { app_id, version })),
        (None, None) => Ok(None),
        _ => Err(refused("MISSING_SESSION_CONFS", &names)),
    }
}

/// Unsets the session's transaction version after a write if `autoReset` is enabled.
pub(super) fn reset_txn_version(session: &dyn ConnectorSession, options: &Options) {
    if !options.has(writing::TXN_VERSION) && session.conf().value(settings::DELTA_TXN_VERSION_RESET) {
        session.conf().unset(settings::DELTA_TXN_VERSION.key);
    }
}

/// The maximum number of retries of a commit.
pub(super) fn commit_retries_max(session: &dyn ConnectorSession) -> u32 {
    u32::try_from(session.conf().value(settings::DELTA_COMMIT_ATTEMPTS_MAX)).unwrap_or(0)
}

/// Whether a write that changes nothing makes no new version.
pub(super) fn skips_empty_commits(session: &dyn ConnectorSession) -> bool {
    session.conf().value(settings::DELTA_SKIP_EMPTY_COMMITS)
}

/// A setting for the size of a data file, limited to the largest that is written.
pub(super) fn file_bytes(bytes: i64) -> i64 {
    bytes.min(DELTA_FILE_BYTES_TARGET as i64)
}

/// Whether one of the table's properties is true. Databricks also has the values `auto` and `legacy`.
fn is_enabled(state: &TableState, properties: &[&str]) -> bool {
    let is_on = |text: &str| ["true", "auto", "legacy"].iter().any(|on| text.trim().eq_ignore_ascii_case(on));
    let stored = Properties::of(state);
    properties.iter().filter_map(|key| stored.get(key)).any(is_on)
}

/// Either turns automatic compaction on.
pub const AUTO_COMPACT_PROPERTIES: [&str; 2] = ["delta.autoOptimize", "delta.autoOptimize.autoCompact"];

pub(super) fn compacts_automatically(session: &dyn ConnectorSession, state: &TableState) -> bool {
    let of_table = || is_enabled(state, &AUTO_COMPACT_PROPERTIES);
    session.conf().value(settings::DELTA_AUTO_COMPACT).unwrap_or_else(of_table)
}

/// Whether a write makes as few files as possible.
pub(super) fn optimizes_write(
    session: &dyn ConnectorSession,
    options: &Options,
    state: &TableState,
) -> Result<bool, SparkError> {
    let option = writing::OPTIMIZE_WRITE;
    let of_table = || is_enabled(state, &["delta.autoOptimize.optimizeWrite"]);
    match options.value(option) {
        Some(text) => units::flag(text).ok_or_else(|| illegal(option.key, text, "must be 'true' or 'false'")),
        None => Ok(session.conf().value(settings::DELTA_OPTIMIZE_WRITE).unwrap_or_else(of_table)),
    }
}

/// The properties of a table that the write creates: its options `delta.*`, then TBLPROPERTIES.
pub(super) fn table_properties(write: &DeltaWrite) -> Vec<(String, String)> {
    let options = write.options.iter().filter(|(key, _)| key.to_ascii_lowercase().starts_with("delta."));
    let mut properties = Vec::new();
    if write.streaming.is_none() {
        properties.extend(options.map(|(key, value)| (key.to_owned(), value.to_owned())));
    }
    properties.extend(write.table.properties.iter().filter(|(key, _)| key != clustering::PROPERTY).cloned());
    properties
}

/// Whether only partitions that get rows are overwritten.
fn dynamic_partitions(session: &dyn ConnectorSession, options: &Options) -> Result<bool, SparkError> {
    let option = location::PARTITION_OVERWRITE_MODE;
    let Some(mode) = options.value(option) else { return Ok(session.conf().overwrites_dynamically()) };
    match mode.to_ascii_lowercase().as_str() {
        "dynamic" => Ok(true),
        "static" => Ok(false),
        _ => Err(illegal(option.key, mode, "must be 'STATIC' or 'DYNAMIC'")),
    }
}

/// Checks the write's options and settings, and returns whether the columns that the table lacks are added to it.
pub(super) fn merge_schema(session: &dyn ConnectorSession, options: &Options) -> Result<bool, SparkError> {
    options.check("writing delta", writing::TABLE)?;
    session.conf().check("writing delta")?;
    let of_session = session.conf().value(settings::DELTA_AUTO_MERGE);
    Ok(options.value(table_write::MERGE_SCHEMA)?.unwrap_or(of_session))
}

/// The user metadata of the commit, from the option or else the session's setting.
pub(super) fn user_metadata(session: &dyn ConnectorSession, options: &Options) -> Option<String> {
    let of_session = || session.conf().value(settings::DELTA_USER_METADATA);
    options.value(writing::USER_METADATA).map(str::to_owned).or_else(of_session)
}

/// Builds a write from the options and the session's settings.
pub(super) fn write(session: &dyn ConnectorSession, path: &str, request: &SinkWrite) -> Result<DeltaWrite, SparkError> {
    let options = &request.options;
    let merge_schema = merge_schema(session, options)?;
    let overwrite = request.mode == SaveMode::Overwrite;
    let overwrite_schema = options.value(table_write::OVERWRITE_SCHEMA)?;
    let replaced = match options.value(table_write::REPLACE_WHERE) {
        Some(sql) if overwrite => {
            let sql = andiron_values::substitution::substituted(sql, session.conf())?;
            Some(Replaced { condition: andiron_plan::sql::expression_in(&sql, session.conf().dialect())?, sql })
        }
        _ => request.table.replaced.clone(),
    };

    if replaced.is_some() {
        session.conf().check("replaceWhere")?;
    }

    let dynamic = overwrite && dynamic_partitions(session, options)?;
    if replaced.is_some() && dynamic && options.has(location::PARTITION_OVERWRITE_MODE) {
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
