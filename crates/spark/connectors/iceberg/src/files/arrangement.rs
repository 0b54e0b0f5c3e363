//! Distributes and sorts the rows of a write as the table asks.

use std::sync::Arc;

use andiron_connector_api::connector::WriteInput;
use andiron_iceberg_metadata::partition::{Direction, NullOrder};
use andiron_iceberg_metadata::schema::Schema;
use andiron_iceberg_metadata::transform::Transform;
use andiron_operators::shuffle::{ShuffleExec, Target};
use andiron_operators::sort::SortWithinExec;
use andiron_values::SparkError;
use andiron_values::nulls::masked;
use arrow::array::{ArrayRef, new_empty_array};
use arrow::compute::SortOptions;
use arrow::datatypes::Field;
use datafusion::logical_expr::{ColumnarValue, Volatility, create_udf};
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::{PhysicalExpr, PhysicalSortExpr, ScalarFunctionExpr};
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;

use super::columns::stored;
use super::keys::Key;
use super::settings::Settings;
use crate::options::writing;

/// The rows as the tasks write them, and the id of their sort order. `partition` has the fields of the spec.
///
/// Rows on workers stay where they are, which only gives more files.
pub(super) fn arranged(
    mut rows: WriteInput,
    settings: Settings<'_>,
    partition: &[Key],
) -> Result<(WriteInput, i32), SparkError> {
    if !settings.options.value(writing::USE_TABLE_DISTRIBUTION_AND_ORDERING)? {
        return Ok((rows, 0));
    }
    let schema = settings.metadata.schema();
    let order = settings.metadata.sort_order();
    let mode = settings.text(writing::DISTRIBUTION_MODE, "write.distribution-mode");
    if let Some(mode) = mode.as_deref().filter(|mode| !["none", "hash", "range"].contains(mode)) {
        return Err(SparkError::illegal_argument(format!("Invalid distribution mode: {mode}")));
    }

    let tasks = rows.plan.properties().output_partitioning().partition_count();
    if tasks > 1 && mode.as_deref() != Some("none") && !rows.is_distributed() {
        let keys = partition.iter().filter(|key| key.transform != Transform::Void);
        let keys = keys.map(|key| expression(key, schema, &rows)).collect::<Result<Vec<_>, _>>()?;
        if !keys.is_empty() {
            rows.plan = Arc::new(ShuffleExec::new(rows.plan, tasks, Target::Hash(keys)));
        } else if !order.fields.is_empty() && mode.as_deref() != Some("hash") {
            rows.plan = Arc::new(CoalescePartitionsExec::new(rows.plan));
        }
    }

    let sorted = order.fields.iter().map(|field| {
        let key = expression(&Key::new(schema, field.source_id, &field.transform)?, schema, &rows)?;
        let descending = field.direction == Direction::Desc;
        let nulls_first = field.null_order == NullOrder::NullsFirst;
        Ok(PhysicalSortExpr::new(key, SortOptions { descending, nulls_first }))
    });
    rows.plan = SortWithinExec::above(sorted.collect::<Result<_, SparkError>>()?, rows.plan);
    Ok((rows, order.order_id))
}

/// Only a key that is a column can be sent to workers.
fn expression(key: &Key, schema: &Schema, rows: &WriteInput) -> Result<Arc<dyn PhysicalExpr>, SparkError> {
    let input = rows.plan.schema();
    let (Some(input), Some(field)) = (input.fields().get(key.column), schema.fields.get(key.column).cloned()) else {
        return Err(SparkError::internal("the rows lack a column of their table"));
    };
    let column = Arc::new(Column::new(input.name(), key.column));
    if key.is_column() {
        return Ok(column);
    }

    let name = key.transform.to_string();
    let key = key.clone();
    let values = move |column: &ArrayRef| key.values(&stored(&masked(column)?, &field.field_type, &field.name)?);
    let result = values(&new_empty_array(input.data_type()))?.data_type().clone();
    let kernel = move |arguments: &[ColumnarValue]| {
        values(&arguments[0].to_array(1)?).map(ColumnarValue::Array).map_err(SparkError::into_datafusion)
    };
    let function =
        create_udf(&name, vec![input.data_type().clone()], result.clone(), Volatility::Immutable, Arc::new(kernel));
    let result = Arc::new(Field::new(&name, result, true));
    let options = rows.context.session_config().options();
    Ok(Arc::new(ScalarFunctionExpr::new(&name, Arc::new(function), vec![column], result, Arc::clone(options))))
}
