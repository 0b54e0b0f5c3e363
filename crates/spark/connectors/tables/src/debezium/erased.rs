//! Finds the updates that may have erased a large value.
//!
//! For vectors, geometries and some arrays of PostgreSQL, Debezium has no placeholder. It sends null for such a value that did
//! not change, as it does for one that was set to null.

use std::collections::BTreeMap;

use andiron_plan::spec::{DataType, StructType};
use andiron_plan::types::quoted;
use andiron_values::SparkError;

use super::checks::Checks;
use super::divergence::Divergence;
use super::fold::{Change, IsNull, Row};
use super::rows::{Output, Rows};
use super::run::Flag;

/// The length of a large value in JSON. PostgreSQL moves the largest values out of a row that has more than 2 kB.
const LARGE_CHARS_MIN: usize = 1000;

fn lacks_placeholder(of: &DataType) -> bool {
    use DataType::{Array, Binary, Date, Integer, Long, Struct};
    match of {
        Array { element, .. } => !matches!(**element, DataType::String | Binary | Integer | Long | Date),
        Struct(parts) => parts.field("wkb").is_some() || parts.field("dimensions").is_some(),
        _ => false,
    }
}

/// By the position of each column without a placeholder, the rows whose value an update has replaced by null.
#[derive(Default)]
pub(super) struct ErasedValues(BTreeMap<usize, Vec<Output>>);

impl ErasedValues {
    pub(super) fn new(columns: &StructType) -> Self {
        let columns = columns.fields.iter().enumerate().filter(|(_, column)| lacks_placeholder(&column.data_type));
        Self(columns.map(|(at, _)| (at, Vec::new())).collect())
    }

    /// Whether [`Self::add`] needs the values of the change's earlier row.
    pub(super) fn concerns(&self, change: &Change, is_null: IsNull<'_>) -> bool {
        self.0.keys().any(|column| is_unsure(change, *column, is_null))
    }

    pub(super) fn add(&mut self, earlier: &Row, change: &Change, is_null: IsNull<'_>) {
        for (&column, rows) in &mut self.0 {
            if is_unsure(change, column, is_null) && !is_null(earlier.place_of(column), column) {
                rows.push(("u", earlier.clone()));
            }
        }
    }

    /// A small value is never left out, so its null is certain.
    pub(super) async fn sign(&self, checks: &Checks<'_>, rows: &Rows<'_>) -> Result<Option<Divergence>, SparkError> {
        for (column, earlier) in &self.0 {
            let name = &rows.columns.fields[*column].name;
            let is_large = format!("length(to_json({})) >= {LARGE_CHARS_MIN}", quoted(name));
            if !earlier.is_empty() && checks.is_in(&rows.assembled(earlier).await?, &is_large).await? {
                return Ok(Some(Divergence::ErasedValue(name.clone())));
            }
        }
        Ok(None)
    }
}

fn is_unsure(change: &Change, column: usize, is_null: IsNull<'_>) -> bool {
    change.source.run.has(Flag::UnsureNulls) && is_null(change.row.place_of(column), column)
}
