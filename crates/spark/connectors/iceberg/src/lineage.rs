//! The columns of row lineage, which tables of format 3 have. A new row inherits their values from its file. A row that is
//! copied to another file keeps them as that file's last two columns.

use std::sync::Arc;

use andiron_iceberg_metadata::metadata::TableMetadata;
use andiron_iceberg_metadata::schema::{Field, Type};
use andiron_tables::same_name;
use andiron_values::SparkError;

pub(crate) const ROW_ID: &str = "_row_id";
pub(crate) const LAST_UPDATED: &str = "_last_updated_sequence_number";

/// [`ROW_ID`] and [`LAST_UPDATED`] as files store them.
pub(crate) fn fields() -> [Field; 2] {
    [(i32::MAX - 107, ROW_ID), (i32::MAX - 108, LAST_UPDATED)].map(|(id, name)| Field::new(id, name, false, Type::Long))
}

pub(crate) fn check_names(metadata: &TableMetadata) -> Result<(), SparkError> {
    let is_taken = |name: &&str| metadata.schema().fields.iter().any(|field| same_name(&field.name, name));
    match [ROW_ID, LAST_UPDATED].into_iter().find(is_taken) {
        Some(name) => {
            Err(SparkError::unsupported(format!("rewriting an Iceberg table of format 3 with a column {name}")))
        }
        None => Ok(()),
    }
}

/// The metadata for a write of copied rows. In format 3 its schema ends with the columns of row lineage.
pub(crate) fn for_copies(metadata: &Arc<TableMetadata>) -> Arc<TableMetadata> {
    let mut wider = Arc::clone(metadata);
    if metadata.has_row_lineage() {
        let schemas = Arc::make_mut(&mut wider).schemas.iter_mut();
        schemas.filter(|it| it.schema_id == metadata.current_schema_id).for_each(|it| it.fields.extend(fields()));
    }
    wider
}
