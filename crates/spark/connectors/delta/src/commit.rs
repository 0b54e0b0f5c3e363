//! The JSON actions of a commit.

use std::collections::HashMap;

use andiron_plan::spec::StructType;
use andiron_values::SparkError;
use deltalake::kernel::{Add, Remove};
use serde_json::{Map, Value, json};

use super::failed;
use super::log::Table;

/// Identifies the writer in `commitInfo`.
const ENGINE_INFO: &str = concat!("Andiron/", env!("CARGO_PKG_VERSION"));

/// The metadata and protocol of a table version.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct TableState {
    /// The action `metaData`.
    pub(super) metadata: Value,
    /// The action `protocol`.
    pub(super) protocol: Value,
}

impl TableState {
    pub(super) fn of(table: &Table) -> Result<Self, SparkError> {
        let state = table.snapshot().map_err(failed)?;
        let invalid = |error: serde_json::Error| SparkError::internal(format!("a table's metadata: {error}"));
        Ok(Self {
            metadata: serde_json::to_value(state.metadata()).map_err(invalid)?,
            protocol: without_nulls(serde_json::to_value(state.protocol()).map_err(invalid)?),
        })
    }

    /// The metadata that a commit sets, without a protocol.
    pub(super) fn set_by(actions: &[Value]) -> Option<Self> {
        let metadata = actions.iter().map(|action| &action["metaData"]).find(|metadata| metadata.is_object())?;
        Some(Self { metadata: metadata.clone(), protocol: Value::Null })
    }

    /// The text of a commit that creates a table of this definition with these lines of [`add_line`].
    pub(super) fn with_files<'a>(&self, files: impl Iterator<Item = &'a str>) -> String {
        let mut text = format!("{}\n{}\n", json!({"protocol": self.protocol}), json!({"metaData": self.metadata}));
        text.extend(files);
        text
    }

    /// What tells the table from one that is later created at its path.
    pub(super) fn id(&self) -> &str {
        self.metadata["id"].as_str().unwrap_or_default()
    }

    pub(super) fn schema(&self) -> Result<StructType, SparkError> {
        let text = self.metadata["schemaString"].as_str().unwrap_or_default();
        Ok(andiron_plan::types::schema_from_json(text)?.without_collations())
    }

    pub(super) fn configuration(&self) -> Map<String, Value> {
        self.metadata["configuration"].as_object().cloned().unwrap_or_default()
    }

    /// Whether changes are recorded row by row.
    pub(super) fn has_feed(&self) -> bool {
        super::features::is_on(&self.configuration(), "delta.enableChangeDataFeed")
    }

    pub(super) fn partition_by(&self) -> Vec<String> {
        let names = self.metadata["partitionColumns"].as_array().map(Vec::as_slice).unwrap_or_default();
        names.iter().filter_map(Value::as_str).map(str::to_owned).collect()
    }
}

/// Whether a commit leaves the protocol, the metadata and the clustering columns as they are.
pub(super) fn keeps_definition(actions: &[Value]) -> bool {
    actions.iter().all(|action| ["protocol", "metaData", "domainMetadata"].iter().all(|kind| action[kind].is_null()))
}

/// The line of the log for the fields of an `add`. It has statistics only where a deletion vector requires them.
pub(super) fn add_line(add: &Value) -> String {
    let is_needed = |(key, _): &(&String, &Value)| *key != "stats" || add["deletionVector"].is_object();
    let fields: HashMap<_, _> = add.as_object().into_iter().flatten().filter(is_needed).collect();
    format!("{}\n", json!({"add": fields}))
}

pub(super) fn without_nulls(mut value: Value) -> Value {
    if let Some(object) = value.as_object_mut() {
        object.retain(|_, value| !value.is_null());
    }
    value
}

/// The description of a commit that `DESCRIBE HISTORY` shows.
#[derive(Debug, Clone)]
pub(super) struct Operation {
    pub(super) name: &'static str,
    pub(super) parameters: Vec<(&'static str, String)>,
    pub(super) metrics: Vec<(&'static str, String)>,
    /// It is committed even if it changes nothing.
    pub(super) is_always_committed: bool,
    /// The commit fails if another writer creates the table first.
    pub(super) must_create: bool,
    /// The option `userMetadata`, which overrides the session's setting.
    pub(super) user_metadata: Option<String>,
}

impl Operation {
    /// A statement on an existing table.
    pub(super) fn new(
        name: &'static str,
        parameters: impl IntoIterator<Item = (&'static str, String)>,
        metrics: impl IntoIterator<Item = (&'static str, u64)>,
    ) -> Self {
        Self {
            name,
            parameters: parameters.into_iter().collect(),
            metrics: metrics.into_iter().map(|(name, value)| (name, value.to_string())).collect(),
            is_always_committed: true,
            must_create: false,
            user_metadata: None,
        }
    }

    /// Whether it changes neither rows nor metadata, so that new rows cannot invalidate it.
    pub(super) fn is_maintenance(&self) -> bool {
        self.name == "OPTIMIZE" || self.name.starts_with("VACUUM")
    }

    /// The action `commitInfo`, without the fields that the transaction adds.
    pub(super) fn info(&self, read_version: Option<u64>, timestamp: i64) -> Value {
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
            "operationMetrics": object(&self.metrics),
            "engineInfo": ENGINE_INFO,
        });

        if let Some(version) = read_version {
            info["readVersion"] = version.into();
        }
        info
    }
}

pub(super) fn add(add: &Add) -> Result<Value, SparkError> {
    action("add", add)
}

/// The action `cdc` for a change data file.
pub(super) fn change(change: &Add) -> Result<Value, SparkError> {
    let mut line = action("cdc", change)?;
    if let Some(cdc) = line["cdc"].as_object_mut() {
        cdc.retain(|key, _| matches!(key.as_str(), "path" | "partitionValues" | "size"));
        cdc.insert("dataChange".to_owned(), false.into());
    }
    Ok(line)
}

/// The action `remove`. `raw` maps decoded paths to their spelling in the log, where that differs from ours.
pub(super) fn remove(remove: &Remove, raw: &HashMap<String, String>) -> Result<Value, SparkError> {
    let mut line = action("remove", remove)?;
    if let Some(path) = raw.get(&remove.path) {
        line["remove"]["path"] = path.as_str().into();
    }
    Ok(line)
}

fn action(name: &str, fields: &impl serde::Serialize) -> Result<Value, SparkError> {
    let value = serde_json::to_value(fields).map_err(|e| SparkError::internal(format!("an action of the log: {e}")))?;
    Ok(json!({ name: without_nulls(value) }))
}
