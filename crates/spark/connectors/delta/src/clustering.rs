//! Clustered tables. The log has their columns in a metadata domain, and OPTIMIZE orders the rows by them.

use andiron_plan::spec::{DataType, NameParts, StructType};
use andiron_values::{Exception, SparkError};
use serde_json::{Map, Value, json};

use super::commit::TableState;
use super::log::Table;
use super::properties::{Properties, STATS_COLUMNS};
use super::schema::same_name;
use super::stats::columns::{Leaf, leaves, of_clustered};
use super::{features, stats};

const COLUMNS_MAX: usize = 4;
pub(super) const DOMAIN: &str = "delta.clustering";

pub(super) fn is_supported(state: &TableState) -> bool {
    features::supported(&state.protocol).contains(&"clustering")
}

/// The physical names of a table's clustering columns.
pub(super) async fn stored(table: &Table, state: &TableState) -> Result<Vec<NameParts>, SparkError> {
    let Some(version) = table.version().filter(|_| is_supported(state)) else { return Ok(Vec::new()) };
    let Some(configuration) = table.domain(version, DOMAIN).await? else { return Ok(Vec::new()) };
    let columns = serde_json::from_str(&configuration).and_then(|mut it: Map<String, Value>| {
        serde_json::from_value(it.remove("clusteringColumns").unwrap_or_default())
    });
    columns.map_err(|error| {
        SparkError::plain(Exception::Spark, format!("The table's domain {DOMAIN} is invalid: {error}"))
    })
}

/// The same under the names that the user sees.
pub(super) async fn columns(table: &Table, state: &TableState) -> Result<Vec<NameParts>, SparkError> {
    let schema = state.schema()?;
    Ok(stored(table, state).await?.iter().filter_map(|path| logical_name(&schema, path)).collect())
}

fn logical_name(schema: &StructType, path: &[String]) -> Option<NameParts> {
    leaves(schema).into_iter().find(|leaf| leaf.physical_name == path).map(|leaf| leaf.name)
}

/// The protocol requires statistics of each clustering column.
fn with_statistics<'a>(schema: &'a StructType, state: &TableState) -> Vec<Leaf<'a>> {
    use DataType::{Array, Binary, Boolean, Map, Null, Variant};
    let mut leaves = of_clustered(schema, &Properties::of(state));
    leaves.retain(|leaf| !matches!(leaf.data_type, Array { .. } | Binary | Boolean | Map { .. } | Null | Variant));
    leaves
}

fn missing_statistics(name: &str) -> SparkError {
    let message = format!(
        "Cannot cluster by `{name}`: it must be one of the table's first {} columns or be in {STATS_COLUMNS}, and be a \
         number, string, date or timestamp.",
        stats::COLUMNS_MAX
    );
    SparkError::analysis("DELTA_CLUSTERING_COLUMN_MISSING_STATS", "22000", message)
}

/// Checks the columns of CLUSTER BY, and returns their physical names.
pub(super) fn resolved(
    schema: &StructType,
    state: &TableState,
    names: &[String],
) -> Result<Vec<NameParts>, SparkError> {
    if names.len() > COLUMNS_MAX {
        let message = format!("CLUSTER BY supports up to {COLUMNS_MAX} clustering columns, but got {}.", names.len());
        return Err(SparkError::analysis("DELTA_CLUSTER_BY_INVALID_NUM_COLUMNS", "54000", message));
    }
    let leaves = with_statistics(schema, state);
    let physical = |name: &String| {
        let leaf = leaves.iter().find(|leaf| same_name(&leaf.name.join("."), name));
        Ok(leaf.ok_or_else(|| missing_statistics(name))?.physical_name.clone())
    };
    names.iter().map(physical).collect()
}

/// Fails unless a table of this schema and definition can have these clustering columns.
pub(super) fn check(columns: &[NameParts], schema: &StructType, state: &TableState) -> Result<(), SparkError> {
    if !state.partition_by().is_empty() {
        return Err(SparkError::analysis(
            "DELTA_CLUSTER_BY_WITH_PARTITIONED_BY",
            "42613",
            "A table cannot be both clustered and partitioned.",
        ));
    }
    let leaves = with_statistics(schema, state);
    let Some(path) = columns.iter().find(|path| leaves.iter().all(|leaf| leaf.physical_name != **path)) else {
        return Ok(());
    };
    Err(match logical_name(schema, path) {
        Some(name) => missing_statistics(&name.join(".")),
        None => SparkError::analysis(
            "DELTA_UNSUPPORTED_DROP_CLUSTERING_COLUMN",
            "0AKDC",
            "Dropping a clustering column is not allowed. Change CLUSTER BY first.",
        ),
    })
}

pub(super) fn action(columns: &[NameParts]) -> Value {
    let configuration = json!({"clusteringColumns": columns, "domainName": DOMAIN}).to_string();
    json!({"domainMetadata": {"domain": DOMAIN, "configuration": configuration, "removed": false}})
}
