//! Row tracking: each row has an id, and the version that last inserted or updated it.
//!
//! By default both follow from the `add` action of the row's file. A statement that copies or updates a row stores
//! them in two hidden columns of the new file.

mod assignment;
pub(crate) mod backfill;

use std::sync::Arc;

use andiron_tables::assignments::Action;
use andiron_values::{Exception, SparkError};
use arrow::array::{ArrayRef, AsArray, Int64Array, RecordBatch, new_null_array};
use arrow::datatypes::{DataType, Field, Int64Type, Schema, SchemaRef};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use uuid::Uuid;

pub(crate) use self::assignment::{DOMAIN, RowIds, high_water_mark};
use crate::clause::{Clauses, Outcome};
use crate::commit::TableState;
use crate::features;
use crate::plan::WritePlan;
use crate::scan::RowColumn;

const FEATURE: &str = "rowTracking";
const ENABLED: &str = "delta.enableRowTracking";
pub(crate) const SUSPENDED: &str = "delta.rowTrackingSuspended";
const ID_COLUMN: &str = "delta.rowTracking.materializedRowIdColumnName";
const VERSION_COLUMN: &str = "delta.rowTracking.materializedRowCommitVersionColumnName";

/// The tag of a commit that has kept the ids and versions of all rows that it has copied or updated.
pub(crate) const PRESERVED: &str = "delta.rowTracking.preserved";

fn is_supported(state: &TableState) -> bool {
    features::supported(&state.protocol).contains(&FEATURE)
}

fn is_suspended(state: &TableState) -> bool {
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

fn enabled_while_suspended() -> SparkError {
    let message = format!("The table properties `{ENABLED}` and `{SUSPENDED}` cannot both be true. Unset one first.");
    SparkError::new(Exception::Spark, "DELTA_ROW_TRACKING_ILLEGAL_PROPERTY_COMBINATION", "55000", message)
}

/// Names the materialized columns in the metadata that a commit sets. The names outlast REPLACE and RESTORE.
pub(crate) fn name_columns(plan: &mut WritePlan) -> Result<(), SparkError> {
    if !is_supported(&plan.after) || plan.before.as_ref().is_some_and(|before| before.metadata == plan.after.metadata) {
        return Ok(());
    }
    let before = plan.before.as_ref().map(TableState::configuration).unwrap_or_default();
    for (key, prefix) in [(ID_COLUMN, "_row-id-col-"), (VERSION_COLUMN, "_row-commit-version-col-")] {
        let kept = before.get(key).and_then(Value::as_str).map(str::to_owned);
        let name = kept.unwrap_or_else(|| format!("{prefix}{}", Uuid::new_v4()));
        if crate::schema::field(&plan.schema, &name).is_some() {
            let message = format!("Row tracking has reserved the name of the column {name}.");
            let class = "DELTA_ADDING_COLUMN_WITH_INTERNAL_NAME_FAILED";
            return Err(SparkError::new(Exception::Runtime, class, "42000", message));
        }
        plan.after.metadata["configuration"][key] = name.into();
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

    /// Appends the columns to the rows that were made of `input`, by these clauses or as copies.
    pub(crate) fn preserved(
        &self,
        rows: &RecordBatch,
        input: &RecordBatch,
        clauses: Option<&Clauses>,
    ) -> Result<RecordBatch, SparkError> {
        let kept = RowColumn::TRACKED.map(|column| -> ArrayRef {
            let Some(values) = input.column_by_name(column.name()).and_then(|it| it.as_primitive_opt::<Int64Type>())
            else {
                return new_null_array(&DataType::Int64, rows.num_rows());
            };
            let Some(clauses) = clauses else { return Arc::new(values.clone()) };
            let outcomes = clauses.outcomes(input).zip(values);
            let written = outcomes.filter_map(|(outcome, value)| match outcome {
                Outcome::Copied => Some(value),
                Outcome::Changed(Action::Update) if column == RowColumn::Id => Some(value),
                Outcome::Changed(Action::Update | Action::Insert) => Some(None),
                Outcome::Changed(Action::Delete) | Outcome::Skipped => None,
            });
            Arc::new(Int64Array::from_iter(written))
        });
        let columns = rows.columns().iter().cloned().chain(kept).collect();
        Ok(RecordBatch::try_new(self.appended_to(rows.schema_ref()), columns)?)
    }
}
