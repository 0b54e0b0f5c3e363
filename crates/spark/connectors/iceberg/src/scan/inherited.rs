//! Computes the columns of row lineage: the value that a file stores for a row, or else the one that the row inherits.

use andiron_iceberg_metadata::schema::Field;
use andiron_values::SparkError;
use arrow::datatypes::Schema;
use datafusion::common::Result;
use datafusion::logical_expr::{Expr, ident, when};

use super::reader::{Added, Reader};
use crate::lineage;

const STORED_ROW_ID: &str = "__andiron_stored_row_id";
const STORED_LAST_UPDATED: &str = "__andiron_stored_last_updated";
const FIRST_ROW_ID: &str = "__andiron_first_row_id";
const FILE_LAST_UPDATED: &str = "__andiron_file_last_updated";
const POSITION: &str = "__andiron_position";

pub(super) fn is_computed(reader: &Reader, name: &str) -> bool {
    matches!(reader.added(name), Some(Added::RowId | Added::LastUpdated))
}

/// A reader with the columns from which the values are computed.
pub(super) fn with_sources(reader: &Reader) -> Result<Reader, SparkError> {
    let stored = lineage::fields().into_iter().zip([STORED_ROW_ID, STORED_LAST_UPDATED]);
    reader
        .with_columns(stored.map(|(field, name)| Field { name: name.to_owned(), ..field }).collect())?
        .with(FIRST_ROW_ID, Added::FirstRowId)?
        .with(FILE_LAST_UPDATED, Added::SequenceNumber)?
        .with(POSITION, Added::Position)
}

/// The columns `output` in terms of those of [`with_sources`].
pub(super) fn values(reader: &Reader, output: &Schema) -> Result<Vec<Expr>> {
    let stored_or = |stored, inherited| {
        when(ident(stored).is_not_null(), ident(stored)).when(ident(FIRST_ROW_ID).is_not_null(), inherited).end()
    };
    let values = output.fields().iter().map(|field| match reader.added(field.name()) {
        Some(Added::RowId) => stored_or(STORED_ROW_ID, ident(FIRST_ROW_ID) + ident(POSITION)),
        Some(Added::LastUpdated) => stored_or(STORED_LAST_UPDATED, ident(FILE_LAST_UPDATED)),
        Some(Added::Position) => Ok(ident(POSITION)),
        _ => Ok(ident(field.name())),
    });
    values.collect()
}
