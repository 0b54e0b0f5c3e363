//! Entries of a table's log. Each is written against exactly the version that was read before it, so that whatever was checked
//! and whichever files were chosen are right; another writer who was faster makes it start again from the new version.

use std::collections::HashMap;

use andiron_plan::spec::StructType;
use deltalake::kernel::transaction::TransactionError;
use deltalake::kernel::{Add, Remove};
use deltalake::logstore::CommitOrBytes;
use deltalake::{DeltaTable, checkpoints};
use serde_json::{Map, Value, json};

use super::failed;
use crate::SparkError;

/// What the log says of who wrote.
const ENGINE_INFO: &str = concat!("Andiron/", env!("CARGO_PKG_VERSION"));
/// Commits between two checkpoints of a table that says nothing of it.
const CHECKPOINT_INTERVAL: u64 = 100;

/// What a version of a table says about it, besides its files.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct TableState {
    /// The action `metaData`.
    pub(super) metadata: Value,
    /// The action `protocol`.
    pub(super) protocol: Value,
}

impl TableState {
    pub(super) fn of(table: &DeltaTable) -> Result<Self, SparkError> {
        let state = table.snapshot().map_err(failed)?;
        let text = |error: serde_json::Error| SparkError::internal(format!("a table's metadata: {error}"));
        Ok(Self {
            metadata: serde_json::to_value(state.metadata()).map_err(text)?,
            protocol: without_nulls(serde_json::to_value(state.protocol()).map_err(text)?),
        })
    }

    pub(super) fn schema(&self) -> Result<StructType, SparkError> {
        let text = self.metadata["schemaString"].as_str().unwrap_or_default();
        Ok(andiron_plan::types::schema_from_json(text)?)
    }

    pub(super) fn configuration(&self) -> Map<String, Value> {
        self.metadata["configuration"].as_object().cloned().unwrap_or_default()
    }

    pub(super) fn partition_by(&self) -> Vec<String> {
        let names = self.metadata["partitionColumns"].as_array().map(Vec::as_slice).unwrap_or_default();
        names.iter().filter_map(Value::as_str).map(str::to_owned).collect()
    }
}

fn without_nulls(mut value: Value) -> Value {
    if let Some(object) = value.as_object_mut() {
        object.retain(|_, value| !value.is_null());
    }
    value
}

/// The words of `DESCRIBE HISTORY` about a commit.
#[derive(Debug, Clone)]
pub(super) struct Operation {
    pub(super) name: &'static str,
    pub(super) parameters: Vec<(&'static str, String)>,
    pub(super) metrics: Vec<(&'static str, String)>,
    /// It adds rows and looks at none: other writers need not mind it.
    pub(super) is_blind_append: bool,
    /// The option `userMetadata`.
    pub(super) user_metadata: Option<String>,
}

impl Operation {
    fn info(&self, read_version: Option<u64>, timestamp: i64) -> Value {
        let object = |pairs: &[(&'static str, String)]| -> Value {
            pairs
                .iter()
                .map(|(key, value)| ((*key).to_owned(), Value::String(value.clone())))
                .collect::<Map<_, _>>()
                .into()
        };
        let mut info = json!({
            "timestamp": timestamp,
            "operation": self.name,
            "operationParameters": object(&self.parameters),
            "isolationLevel": "Serializable",
            "isBlindAppend": self.is_blind_append,
            "operationMetrics": object(&self.metrics),
            "engineInfo": ENGINE_INFO,
            "txnId": uuid::Uuid::new_v4().to_string(),
        });
        if let Some(version) = read_version {
            info["readVersion"] = version.into();
        }
        if let Some(text) = &self.user_metadata {
            info["userMetadata"] = text.as_str().into();
        }
        info
    }
}

/// An action about a file.
pub(super) fn add(add: &Add) -> Result<Value, SparkError> {
    action("add", add)
}

/// An action about a file of changes.
pub(super) fn change(change: &Add) -> Result<Value, SparkError> {
    let mut line = action("cdc", change)?;
    if let Some(cdc) = line["cdc"].as_object_mut() {
        cdc.retain(|key, _| matches!(key.as_str(), "path" | "partitionValues" | "size"));
        cdc.insert("dataChange".to_owned(), false.into());
    }
    Ok(line)
}

/// An action about a file that leaves the table; `raw` has the paths that the log spells in another way than we would.
pub(super) fn remove(remove: &Remove, raw: &HashMap<String, String>) -> Result<Value, SparkError> {
    let mut line = action("remove", remove)?;
    if let Some(path) = raw.get(&remove.path) {
        line["remove"]["path"] = path.as_str().into();
    }
    Ok(line)
}

fn action(name: &str, of: &impl serde::Serialize) -> Result<Value, SparkError> {
    let value = serde_json::to_value(of).map_err(|e| SparkError::internal(format!("an action of the log: {e}")))?;
    Ok(json!({ name: without_nulls(value) }))
}

/// Writes the next version of a table, or its first; none if another writer has written it already.
pub(super) async fn commit(
    table: &DeltaTable,
    operation: &Operation,
    actions: &[Value],
) -> Result<Option<u64>, SparkError> {
    let read_version = table.version();
    let version = read_version.map_or(0, |version| version + 1);
    let now = chrono::Utc::now().timestamp_millis();
    let mut info = operation.info(read_version, now);
    if has_own_times(table, actions)? {
        let last = last_own_time(table, read_version).await?;
        info["inCommitTimestamp"] = now.max(last + 1).into();
    }
    // The first line must be this one where commits have times of their own.
    let mut text = json!({ "commitInfo": info }).to_string();
    for action in actions {
        text.push('\n');
        text.push_str(&action.to_string());
    }
    text.push('\n');
    let store = table.log_store();
    match store.write_commit_entry(version, CommitOrBytes::LogBytes(text.into()), uuid::Uuid::new_v4()).await {
        Ok(()) => Ok(Some(version)),
        Err(TransactionError::VersionAlreadyExists(_)) => Ok(None),
        Err(error) => Err(failed(error.into())),
    }
}

fn has_own_times(table: &DeltaTable, actions: &[Value]) -> Result<bool, SparkError> {
    let is_on =
        |configuration: &Map<String, Value>| super::features::is_on(configuration, "delta.enableInCommitTimestamps");
    if let Some(metadata) = actions.iter().find_map(|action| action.get("metaData")) {
        return Ok(metadata["configuration"].as_object().is_some_and(is_on));
    }
    Ok(table.version().is_some() && is_on(&TableState::of(table)?.configuration()))
}

async fn last_own_time(table: &DeltaTable, version: Option<u64>) -> Result<i64, SparkError> {
    let Some(version) = version else { return Ok(0) };
    let entry = table.log_store().read_commit_entry(version).await.map_err(failed)?.unwrap_or_default();
    let first = entry.split(|&b| b == b'\n').next().and_then(|line| serde_json::from_slice::<Value>(line).ok());
    Ok(first.and_then(|line| line["commitInfo"]["inCommitTimestamp"].as_i64()).unwrap_or(0))
}

/// What is due after some commits: a checkpoint, and old entries of the log deleted. The commit stands whatever becomes of it.
pub(super) async fn tidy(mut table: DeltaTable, version: u64) {
    let interval = |table: &DeltaTable| {
        let configuration = TableState::of(table).map(|state| state.configuration()).unwrap_or_default();
        let text = configuration.get("delta.checkpointInterval").and_then(Value::as_str).map(str::to_owned);
        text.and_then(|text| text.parse::<u64>().ok()).filter(|&commits| commits > 0).unwrap_or(CHECKPOINT_INTERVAL)
    };
    if version == 0 || !(version + 1).is_multiple_of(interval(&table)) {
        return;
    }
    let done = async {
        table.load_version(version).await?;
        checkpoints::create_checkpoint(&table, None).await?;
        let state = TableState::of(&table).ok();
        let of = |key: &str| state.as_ref().and_then(|s| s.configuration().get(key)?.as_str().map(str::to_owned));
        let kept = of("delta.requireCheckpointProtectionBeforeVersion").is_some_and(|version| version != "0");
        if !kept && of("delta.enableExpiredLogCleanup").is_none_or(|on| on.eq_ignore_ascii_case("true")) {
            checkpoints::cleanup_metadata(&table, None).await?;
        }
        Ok::<_, deltalake::DeltaTableError>(())
    };
    if let Err(error) = done.await {
        tracing::warn!(%error, version, table = %table.table_url(), "no checkpoint written");
    }
}
