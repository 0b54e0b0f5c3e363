//! The actions of a commit, as the log has them.

use std::collections::HashMap;

use andiron_plan::spec::StructType;
use andiron_values::SparkError;
use deltalake::kernel::{Add, Remove};
use serde_json::{Map, Value, json};

use super::failed;
use super::log::Table;

/// What the log says of who wrote.
const ENGINE_INFO: &str = concat!("Andiron/", env!("CARGO_PKG_VERSION"));

/// What a version of a table says about it, besides its files.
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

pub(super) fn without_nulls(mut value: Value) -> Value {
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
    /// CREATE or REPLACE TABLE, which is committed even if it changes nothing.
    pub(super) is_definition: bool,
    /// It fails if another writer creates the table first.
    pub(super) must_create: bool,
    /// The option `userMetadata`.
    pub(super) user_metadata: Option<String>,
}

impl Operation {
    /// The action `commitInfo`, without the fields that the transaction knows.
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
