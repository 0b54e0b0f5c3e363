//! The change data feed: the rows that each version inserted, deleted or updated.

use std::collections::HashMap;
use std::sync::Arc;

use andiron_plan::spec::{DataType as SparkType, StructField, StructType};
use andiron_values::{SparkError, types};
use arrow::datatypes::{DataType, Field, FieldRef, Schema};

use super::commit::TableState;
use super::rules::Rules;
use super::schema::same_name;
use super::target::Target;

/// The column with the kind of change: `insert`, `delete`, `update_preimage` or `update_postimage`.
pub(super) const CHANGE_TYPE: &str = "_change_type";
pub(super) const INSERT: &str = "insert";
pub(super) const COMMIT_VERSION: &str = "_commit_version";
pub(super) const COMMIT_TIMESTAMP: &str = "_commit_timestamp";
/// Precedes the name under which a scan has a column of the feed, if one of the table has taken its own.
const SHADOWED: &str = "__andiron_shadowed";

/// The columns that the feed has after those of the table.
pub(super) fn fields() -> [StructField; 3] {
    [(CHANGE_TYPE, SparkType::String), (COMMIT_VERSION, SparkType::Long), (COMMIT_TIMESTAMP, SparkType::Timestamp)]
        .map(|(name, data_type)| StructField::new(name, data_type, true))
}

/// A column that had a name of the feed before its table got column mapping keeps it as its physical name. This gives the
/// feed's column another one in `physical`, which has the stored columns by their logical names.
pub(super) fn rename_shadowed(physical: &mut HashMap<String, FieldRef>) -> Result<(), SparkError> {
    for StructField { name, data_type, .. } in fields() {
        if physical.values().any(|stored| same_name(stored.name(), &name)) {
            let renamed = Field::new(format!("{SHADOWED}{name}"), types::to_arrow(&data_type)?, true);
            physical.entry(name).or_insert(Arc::new(renamed));
        }
    }
    Ok(())
}

/// Refuses to read such a column from a file of change data, which has two of its name.
pub(super) fn check_stored(columns: &[FieldRef]) -> Result<(), SparkError> {
    let Some(name) = columns.iter().find_map(|column| column.name().strip_prefix(SHADOWED)) else { return Ok(()) };
    let error = SparkError::unsupported(format!("the changed rows of a table with a column that was named {name}"));
    Err(error.with_note("Copy the table with CREATE TABLE AS."))
}

/// Refuses a table that has a change feed and uses one of the feed's reserved column names.
pub(super) fn check_columns(
    schema: &StructType,
    before: Option<&TableState>,
    after: &TableState,
) -> Result<(), SparkError> {
    let is_used = |name: &&str| schema.fields.iter().any(|field| field.name == *name);
    let used =
        [CHANGE_TYPE, COMMIT_VERSION, COMMIT_TIMESTAMP].into_iter().filter(is_used).collect::<Vec<_>>().join(",");
    if used.is_empty() || !after.has_feed() {
        return Ok(());
    }

    let (class, state, message) = if before.is_some_and(TableState::has_feed) {
        let message = format!(
            "The write contains reserved columns [{used}] that are used internally as metadata for Change Data Feed. To \
             write to the table either rename/drop these columns or disable Change Data Feed on the table by setting \
             delta.enableChangeDataFeed to false."
        );
        ("RESERVED_CDC_COLUMNS_ON_WRITE", "42939", message)
    } else {
        let message = format!(
            "Unable to enable Change Data Capture on the table. The table already contains reserved columns [{used}] that \
             will be used internally as metadata for the table's Change Data Feed. To enable Change Data Feed on the \
             table rename/drop these columns."
        );
        ("DELTA_TABLE_ALREADY_CONTAINS_CDC_COLUMNS", "42711", message)
    };
    Err(SparkError::new(andiron_values::Exception::Spark, class, state, message))
}

/// The target for change data files. Their rows have the change type as the last column.
pub(super) fn target(data: &Target) -> Result<Target, SparkError> {
    let with_change = |schema: &Schema| {
        let fields = schema.fields().iter().cloned();
        let change = Arc::new(Field::new(CHANGE_TYPE, DataType::Utf8View, true));
        Arc::new(Schema::new(fields.chain([change]).collect::<Vec<_>>()))
    };
    let schema = with_change(&data.schema);
    Ok(Target {
        rules: Rules::none(&schema),
        schema,
        stored: with_change(&data.stored),
        partition_by: data.partition_by.clone(),
        compression: data.compression.clone(),
        folder: "_change_data/".to_owned(),
        files: Arc::clone(&data.files),
        materialized: None,
        indexed: None,
    })
}

/// Fails unless the version, which has this definition, records its changes.
pub(super) fn check_recorded(state: &TableState, version: u64, [start, end]: [u64; 2]) -> Result<(), SparkError> {
    if state.has_feed() {
        return Ok(());
    }
    let message = format!(
        "Error getting change data for range [{start} , {end}] as change data was not recorded for version [{version}]."
    );
    Err(SparkError::analysis("DELTA_MISSING_CHANGE_DATA", "KD002", message))
}
