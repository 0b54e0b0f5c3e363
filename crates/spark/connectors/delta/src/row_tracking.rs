//! Row tracking: each row has an id, and the version that last inserted or updated it.
//!
//! By default both follow from the `add` action of the row's file. A statement that copies or updates a row stores
//! them in two hidden columns of the new file.

use std::sync::Arc;

use andiron_plan::spec::StructType;
use andiron_values::{Exception, SparkError};
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use uuid::Uuid;

use crate::commit::{ROW_TRACKING_DOMAIN, TableState};
use crate::features;

pub(crate) const HIGH_WATER_MARK: &str = "rowIdHighWaterMark";
pub(crate) const FEATURE: &str = "rowTracking";
pub(crate) const ENABLED: &str = "delta.enableRowTracking";
pub(crate) const SUSPENDED: &str = "delta.rowTrackingSuspended";
const ID_COLUMN: &str = "delta.rowTracking.materializedRowIdColumnName";
const VERSION_COLUMN: &str = "delta.rowTracking.materializedRowCommitVersionColumnName";

/// The tag of a commit that has kept the ids and versions of all rows that it has copied or updated.
pub(crate) const PRESERVED: &str = "delta.rowTracking.preserved";

pub(crate) fn is_supported(state: &TableState) -> bool {
    features::supported(&state.protocol).contains(&FEATURE)
}

pub(crate) fn is_suspended(state: &TableState) -> bool {
    features::is_on(&state.configuration(), SUSPENDED)
}

/// Whether new files get row ids.
pub(crate) fn assigns_ids(state: &TableState) -> bool {
    is_supported(state) && !is_suspended(state)
}

/// Whether all rows have ids, which can be read and must be preserved.
pub(crate) fn is_enabled(state: &TableState) -> bool {
    is_supported(state) && features::is_on(&state.configuration(), ENABLED)
}

pub(crate) fn enabled_while_suspended() -> SparkError {
    let message = format!("The table properties `{ENABLED}` and `{SUSPENDED}` cannot both be true. Unset one first.");
    SparkError::new(Exception::Spark, "DELTA_ROW_TRACKING_ILLEGAL_PROPERTY_COMBINATION", "55000", message)
}

/// The high-water mark that a commit sets.
pub(crate) fn high_water_mark(actions: &[Value]) -> Result<Option<i64>, SparkError> {
    let mut domains = actions.iter().map(|action| &action["domainMetadata"]);
    let own = domains.find(|domain| domain["domain"] == ROW_TRACKING_DOMAIN && domain["removed"] != true);
    own.map(|domain| parse_mark(domain["configuration"].as_str().unwrap_or_default())).transpose()
}

pub(crate) fn parse_mark(configuration: &str) -> Result<i64, SparkError> {
    let parsed: Value = serde_json::from_str(configuration).unwrap_or_default();
    parsed[HIGH_WATER_MARK].as_i64().ok_or_else(|| {
        SparkError::plain(
            Exception::Spark,
            format!("The domain {ROW_TRACKING_DOMAIN} of a Delta table is invalid: {configuration}"),
        )
    })
}

/// Names the materialized columns in the metadata that a commit sets. The names outlast REPLACE and RESTORE.
pub(crate) fn name_columns(
    before: Option<&TableState>,
    after: &mut TableState,
    schema: &StructType,
) -> Result<(), SparkError> {
    if !is_supported(after) || before.is_some_and(|before| before.metadata == after.metadata) {
        return Ok(());
    }
    let before = before.map(TableState::configuration).unwrap_or_default();
    for (key, prefix) in [(ID_COLUMN, "_row-id-col-"), (VERSION_COLUMN, "_row-commit-version-col-")] {
        let kept = before.get(key).and_then(Value::as_str).map(str::to_owned);
        let name = kept.unwrap_or_else(|| format!("{prefix}{}", Uuid::new_v4()));
        if crate::schema::field(schema, &name).is_some() {
            let message = format!("Row tracking has reserved the name of the column {name}.");
            let class = "DELTA_ADDING_COLUMN_WITH_INTERNAL_NAME_FAILED";
            return Err(SparkError::new(Exception::Runtime, class, "42000", message));
        }
        after.metadata["configuration"][key] = name.into();
    }
    Ok(())
}

/// The names of the hidden columns in data files. A null in them stands for the file's default.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct MaterializedColumns {
    pub(crate) id: String,
    pub(crate) commit_version: String,
}

impl MaterializedColumns {
    /// None unless row tracking is enabled.
    pub(crate) fn of(state: &TableState) -> Result<Option<Self>, SparkError> {
        if !is_enabled(state) {
            return Ok(None);
        }
        let name = |key: &str| {
            state.metadata["configuration"][key].as_str().map(str::to_owned).ok_or_else(|| {
                let class = "DELTA_MATERIALIZED_ROW_TRACKING_COLUMN_NAME_MISSING";
                SparkError::new(Exception::Spark, class, "22000", format!("The table lacks the property {key}."))
            })
        };
        Ok(Some(Self { id: name(ID_COLUMN)?, commit_version: name(VERSION_COLUMN)? }))
    }

    pub(crate) fn appended_to(&self, schema: &Schema) -> SchemaRef {
        let own = [&self.id, &self.commit_version].map(|name| Arc::new(Field::new(name, DataType::Int64, true)));
        let fields = Vec::from_iter(schema.fields().iter().cloned().chain(own));
        Arc::new(Schema::new_with_metadata(fields, schema.metadata().clone()))
    }
}
