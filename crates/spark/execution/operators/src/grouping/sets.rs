//! Derives the states of grouping sets from those of the groups of all keys. The states of each set are merged before
//! they go to the final aggregation, since most sets have far fewer groups.

use std::sync::Arc;

use andiron_values::limits::GROUPING_SETS_CHUNK_BATCHES;
use arrow::array::{RecordBatch, new_null_array};
use arrow::datatypes::SchemaRef;
use datafusion_common::{Result, ScalarValue};
use datafusion_execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion_execution::{SendableRecordBatchStream, TaskContext};
use datafusion_physical_plan::ExecutionPlan as _;
use datafusion_physical_plan::aggregates::{AggregateExec, AggregateMode, PhysicalGroupBy, evaluate_group_by};
use datafusion_physical_plan::empty::EmptyExec;
use datafusion_physical_plan::stream::RecordBatchStreamAdapter;
use futures::{StreamExt as _, TryStreamExt as _, stream};

use super::{Grouping, GroupingExec, Plan, Rows};
use crate::used_bytes;

/// From so many sets on, the rows are grouped by all keys even if few are equal: each duplicate costs time in every set.
const SETS_ALWAYS_GROUPED: usize = 4;

struct Expansion {
    sets: PhysicalGroupBy,
    /// The keys, the id of the set, and the states.
    schema: SchemaRef,
    /// None if DataFusion's operator makes the states.
    merge: Option<AggregateExec>,
    context: Arc<TaskContext>,
}

/// Runs a partition of `input`, the partial aggregation by all keys.
pub(crate) fn expanded(
    input: &Plan,
    sets: PhysicalGroupBy,
    schema: SchemaRef,
    partition: usize,
    context: Arc<TaskContext>,
) -> Result<Rows> {
    let partial = input.downcast_ref::<GroupingExec>().and_then(|grouping| grouping.0.downcast_ref::<AggregateExec>());
    let (states, merge) = match partial {
        None => (input.execute(partition, Arc::clone(&context))?.boxed(), None),
        Some(partial) => {
            let rows = partial.input().execute(partition, Arc::clone(&context))?;
            let grouping = Grouping::new(partial.clone(), rows, partial.schema(), Arc::clone(&context), 0)?;
            let (calls, input) = (partial.aggr_expr().to_vec(), Arc::new(EmptyExec::new(Arc::clone(&schema))));
            let (mode, filters) = (AggregateMode::PartialReduce, vec![None; calls.len()]);
            let merge = AggregateExec::try_new(mode, sets.as_final(), calls, filters, input, partial.input_schema())?;
            let may_skip = sets.groups().len() < SETS_ALWAYS_GROUPED;
            (Grouping { may_skip, ..grouping }.rows(), Some(merge))
        }
    };

    let memory = MemoryConsumer::new("ExpandExec").with_can_spill(true).register(context.memory_pool());
    let expansion = Arc::new(Expansion { sets, schema, merge, context });
    let next = move |(states, memory)| Arc::clone(&expansion).next_chunk(states, memory);
    Ok(stream::try_unfold((states.fuse().boxed(), memory), next).try_flatten().boxed())
}

impl Expansion {
    /// Reads some states, and returns those of each set in turn.
    async fn next_chunk(
        self: Arc<Self>,
        mut states: Rows,
        memory: MemoryReservation,
    ) -> Result<Option<(Rows, (Rows, MemoryReservation))>> {
        let (mut chunk, mut fits) = (Vec::new(), true);
        memory.free();
        while fits && let Some(batch) = states.try_next().await? {
            if batch.num_rows() > 0 {
                fits = memory.try_grow(used_bytes(&batch)).is_ok() && chunk.len() + 1 < GROUPING_SETS_CHUNK_BATCHES;
                chunk.push(batch);
            }
        }
        let Some(first) = chunk.first() else { return Ok(None) };

        let of_first_row = evaluate_group_by(&self.sets, &first.slice(0, 1))?;
        let ids = of_first_row.iter().filter_map(|keys| keys.last()).map(|id| ScalarValue::try_from_array(id, 0));
        let ids = stream::iter(ids.collect::<Result<Vec<_>>>()?.into_iter().enumerate());
        let rows = ids.map(move |(set, id)| self.of_set(set, id, chunk.clone())).try_flatten();
        Ok(Some((rows.boxed(), (states, memory))))
    }

    fn of_set(&self, set: usize, id: ScalarValue, states: Vec<RecordBatch>) -> Result<Rows> {
        let (are_null, schema) = (self.sets.groups()[set].clone(), Arc::clone(&self.schema));
        let merge = self.merge.as_ref().filter(|_| are_null.contains(&true));
        let repeated = move |states: RecordBatch| {
            let (mut columns, rows) = (states.columns().to_vec(), states.num_rows());
            for (key, _) in columns.iter_mut().zip(&are_null).filter(|(_, is_null)| **is_null) {
                *key = new_null_array(key.data_type(), rows);
            }
            columns.insert(are_null.len(), id.to_array_of_size(rows)?);
            Ok(RecordBatch::try_new(Arc::clone(&schema), columns)?)
        };
        let rows: SendableRecordBatchStream =
            Box::pin(RecordBatchStreamAdapter::new(Arc::clone(&self.schema), stream::iter(states).map(repeated)));

        let Some(merge) = merge else { return Ok(rows.boxed()) };
        Grouping::new(merge.clone(), rows, Arc::clone(&self.schema), Arc::clone(&self.context), 0).map(Grouping::rows)
    }
}
