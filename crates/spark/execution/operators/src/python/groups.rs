//! Sorts the input of a Python function into groups.

use std::sync::Arc;

use andiron_python::Grouping;
use arrow::array::{ArrayRef, AsArray as _, BooleanArray, NullArray, RecordBatch, UInt64Array};
use arrow::compute::{SortOptions, concat_batches};
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use arrow::row::{OwnedRow, RowConverter, SortField};
use datafusion_common::{Result, internal_datafusion_err};
use datafusion_execution::{SendableRecordBatchStream, TaskContext};
use datafusion_physical_expr::expressions::Column;
use datafusion_physical_expr::{LexOrdering, PhysicalExpr, PhysicalSortExpr};
use datafusion_physical_plan::stream::RecordBatchStreamAdapter;
use datafusion_physical_plan::{ExecutionPlan, ExecutionPlanProperties as _};
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};

use super::buckets::sorted_by_buckets;
use crate::sort::sorted;
use crate::used_bytes;

/// Up to this size Spark coalesces the partitions of a shuffle into one, so that groups come in the order of their keys.
const COALESCED_BYTES_MAX: usize = 1 << 20;

pub type Batches = BoxStream<'static, Result<RecordBatch>>;

/// The groups of each partition of an input that is partitioned by their keys; `group` calls [`in_groups`]. A small input
/// is instead divided into ranges of keys, which gives Spark's order and still runs in parallel.
pub(super) async fn partitions_in_groups(
    input: Arc<dyn ExecutionPlan>,
    context: Arc<TaskContext>,
    group: impl Fn(SendableRecordBatchStream) -> Result<Batches>,
) -> Result<Vec<Batches>> {
    let count = input.output_partitioning().partition_count();
    let partitions = (0..count).map(|number| Ok(input.execute(number, Arc::clone(&context))?.fuse()));
    let mut partitions = partitions.collect::<Result<Vec<_>>>()?;

    let (mut read, mut bytes) = (vec![Vec::new(); count], 0);
    let mut arriving = stream::SelectAll::new();
    for (number, rows) in partitions.iter_mut().enumerate() {
        arriving.push(rows.map_ok(move |batch| (number, batch)));
    }
    while bytes <= COALESCED_BYTES_MAX
        && let Some((number, batch)) = arriving.try_next().await?
    {
        bytes += used_bytes(&batch);
        read[number].push(batch);
    }
    drop(arriving);

    let grouped = |read: Vec<RecordBatch>, rest: Batches| {
        group(Box::pin(RecordBatchStreamAdapter::new(input.schema(), stream::iter(read).map(Ok).chain(rest))))
    };
    if bytes > COALESCED_BYTES_MAX {
        return read.into_iter().zip(partitions).map(|(read, rest)| grouped(read, rest.boxed())).collect();
    }

    let all: Vec<_> = grouped(read.concat(), stream::empty().boxed())?.try_collect().await?;
    Ok(ranges(&all, count)?.into_iter().map(|range| stream::iter([Ok(range)]).boxed()).collect())
}

/// Divides the output of [`in_groups`] into `count` batches with equal numbers of groups; none if it is empty.
fn ranges(batches: &[RecordBatch], count: usize) -> Result<Vec<RecordBatch>> {
    let Some(first) = batches.first() else { return Ok(Vec::new()) };
    let all = concat_batches(first.schema_ref(), batches)?;
    let starts: Vec<usize> = all.column(all.num_columns() - 1).as_boolean().values().set_indices().collect();

    let bound = |number: usize| starts.get((number * starts.len()).div_ceil(count)).map_or(all.num_rows(), |row| *row);
    Ok((0..count).map(|number| all.slice(bound(number), bound(number + 1) - bound(number))).collect())
}

/// Sorts the rows into groups. After the sent columns comes one that is true for the first row of a group.
pub fn in_groups(
    rows: SendableRecordBatchStream,
    grouping: &Grouping,
    grouping_columns: &[usize],
    sent_columns: Vec<usize>,
    context: Arc<TaskContext>,
) -> Result<Batches> {
    let (schema, keys) = (rows.schema(), grouping_columns[..grouping.keys].to_vec());
    let order = grouping.order.iter().map(|(ascends, nulls_first)| SortOptions::new(!ascends, *nulls_first));
    let options = std::iter::repeat_n(SortOptions::default(), grouping.keys).chain(order);
    let order = grouping_columns.iter().copied().zip(options).collect();

    let pool = Arc::clone(context.memory_pool());
    let spilling = move |rows| stably_sorted(rows, order, context);
    let rows = if grouping.order.is_empty() && !keys.is_empty() {
        stream::once(sorted_by_buckets(rows, keys.clone(), pool, spilling)).try_flatten().boxed()
    } else {
        spilling(rows)?
    };

    // The column of nulls gives the rows a length even without keys.
    let types = keys.iter().map(|key| schema.field(*key).data_type().clone()).chain([DataType::Null]);
    let converter = RowConverter::new(types.map(SortField::new).collect())?;

    let mut last_key = None;
    let mark = move |batch: Result<RecordBatch>| {
        let batch = batch?;
        let nulls: ArrayRef = Arc::new(NullArray::new(batch.num_rows()));
        let columns: Vec<_> = keys.iter().map(|key| Arc::clone(batch.column(*key))).chain([nulls]).collect();

        let mut starts = Vec::with_capacity(batch.num_rows());
        for key in &converter.convert_columns(&columns)? {
            let is_new = last_key.as_ref().is_none_or(|last: &OwnedRow| last.row() != key);
            if is_new {
                last_key = Some(key.owned());
            }
            starts.push(is_new);
        }
        with_column(&batch.project(&sent_columns)?, Arc::new(BooleanArray::from(starts)))
    };
    Ok(rows.map(mark).boxed())
}

/// Sorts by the given columns, and then by the number of the row, which stays as a last column.
fn stably_sorted(
    rows: SendableRecordBatchStream,
    mut order: Vec<(usize, SortOptions)>,
    context: Arc<TaskContext>,
) -> Result<Batches> {
    order.push((rows.schema().fields().len(), SortOptions::default()));
    let rows = numbered(rows);
    let order = order.into_iter().map(|(index, options)| PhysicalSortExpr::new(column(&rows.schema(), index), options));
    let order = LexOrdering::new(order).ok_or_else(|| internal_datafusion_err!("groups have no order"))?;
    Ok(sorted(rows, order, context).boxed())
}

/// Appends the number of each row.
fn numbered(rows: SendableRecordBatchStream) -> SendableRecordBatchStream {
    let (schema, mut count) = (with_field(&rows.schema(), DataType::UInt64), 0);
    let rows = rows.map(move |batch| {
        let (batch, first) = (batch?, count);
        count += batch.num_rows() as u64;
        with_column(&batch, Arc::new(UInt64Array::from_iter_values(first..count)))
    });
    Box::pin(RecordBatchStreamAdapter::new(schema, rows))
}

fn with_field(schema: &Schema, data_type: DataType) -> SchemaRef {
    let added = Arc::new(Field::new("added", data_type, false));
    Arc::new(Schema::new(schema.fields().iter().cloned().chain([added]).collect::<Vec<_>>()))
}

fn with_column(batch: &RecordBatch, added: ArrayRef) -> Result<RecordBatch> {
    let schema = with_field(&batch.schema(), added.data_type().clone());
    Ok(RecordBatch::try_new(schema, batch.columns().iter().cloned().chain([added]).collect())?)
}

pub(super) fn column(schema: &Schema, index: usize) -> Arc<dyn PhysicalExpr> {
    Arc::new(Column::new(schema.field(index).name(), index))
}
