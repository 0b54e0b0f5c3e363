//! Clustered tables. The log has their columns in a metadata domain, and OPTIMIZE orders the rows by them.

use andiron_plan::spec::{DataType, NameParts, StructField, StructType};
use andiron_values::SparkError;
use serde_json::{Value, json};

use super::commit::TableState;
use super::log::Table;
use super::mapping::physical_name;
use super::schema::same_name;
use super::{features, stats};

const COLUMNS_MAX: usize = 4;
const DOMAIN: &str = "delta.clustering";

pub(super) fn is_supported(state: &TableState) -> bool {
    features::supported(&state.protocol).contains(&"clustering")
}

/// The physical names of a table's clustering columns.
pub(super) async fn stored(table: &Table, state: &TableState) -> Result<Vec<NameParts>, SparkError> {
    let Some(version) = table.version().filter(|_| is_supported(state)) else { return Ok(Vec::new()) };
    let columns = table.with_snapshot(version, |snapshot, engine| snapshot.get_physical_clustering_columns(engine));
    Ok(columns.await?.iter().flatten().map(|name| name.path().to_vec()).collect())
}

/// The same under the names that the user sees.
pub(super) async fn columns(table: &Table, state: &TableState) -> Result<Vec<NameParts>, SparkError> {
    let schema = state.schema()?;
    Ok(stored(table, state).await?.iter().filter_map(|path| logical_name(&schema, path)).collect())
}

fn logical_name(schema: &StructType, path: &[String]) -> Option<NameParts> {
    let (first, rest) = path.split_first()?;
    let field = schema.fields.iter().find(|field| physical_name(field) == first)?;
    let inner = if let DataType::Struct(fields) = &field.data_type { logical_name(fields, rest)? } else { Vec::new() };
    Some([vec![field.name.clone()], inner].concat())
}

/// The protocol requires statistics of each clustering column.
fn with_statistics(schema: &StructType) -> impl Iterator<Item = &StructField> {
    use DataType::{Array, Binary, Boolean, Map, Struct, Variant};
    schema
        .fields
        .iter()
        .take(stats::COLUMNS_MAX)
        .filter(|field| !matches!(field.data_type, Array { .. } | Binary | Boolean | Map { .. } | Struct(_) | Variant))
}

fn missing_statistics(name: &str) -> SparkError {
    let message = format!(
        "Cannot cluster by `{name}`: it must be one of the table's first {} columns, and a number, string, date or timestamp.",
        stats::COLUMNS_MAX
    );
    SparkError::analysis("DELTA_CLUSTERING_COLUMN_MISSING_STATS", "22000", message)
}

/// Checks the columns of CLUSTER BY, and returns their physical names.
pub(super) fn resolved(schema: &StructType, names: &[String]) -> Result<Vec<NameParts>, SparkError> {
    if names.len() > COLUMNS_MAX {
        let message = format!("CLUSTER BY supports up to {COLUMNS_MAX} clustering columns, but got {}.", names.len());
        return Err(SparkError::analysis("DELTA_CLUSTER_BY_INVALID_NUM_COLUMNS", "54000", message));
    }
    let physical = |name: &String| {
        let field = with_statistics(schema).find(|field| same_name(&field.name, name));
        Ok(vec![physical_name(field.ok_or_else(|| missing_statistics(name))?).to_owned()])
    };
    names.iter().map(physical).collect()
}

/// Fails unless a table of this schema and partitioning can have these clustering columns.
pub(super) fn check(columns: &[NameParts], schema: &StructType, partition_by: &[String]) -> Result<(), SparkError> {
    if !partition_by.is_empty() {
        return Err(SparkError::analysis(
            "DELTA_CLUSTER_BY_WITH_PARTITIONED_BY",
            "42613",
            "A table cannot be both clustered and partitioned.",
        ));
    }
    let Some(path) = columns.iter().find(|path| with_statistics(schema).all(|field| **path != [physical_name(field)]))
    else {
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
