//! Runs DataFusion's `AggregateExec` with a faster table of keys, and with filters that cost time only for the rows that
//! pass them. Groups keep the order of their first rows.

mod calls;
mod index;
mod keys;
mod sets;
mod spill;
mod structs;
#[cfg(test)]
mod tests;
mod words;

use std::fmt;
use std::mem::replace;
use std::sync::Arc;

use andiron_values::limits::{GROUP_LEVELS_MAX, GROUPS_MAX};
use arrow::array::{ArrayRef, RecordBatch};
use arrow::datatypes::{FieldRef, Schema, SchemaRef};
use datafusion_common::Result;
use datafusion_common::tree_node::TreeNodeRecursion;
use datafusion_execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion_execution::{SendableRecordBatchStream, TaskContext};
use datafusion_expr::EmitTo;
use datafusion_physical_expr::PhysicalExpr;
use datafusion_physical_plan::aggregates::group_values::{GroupValues, new_group_values};
use datafusion_physical_plan::aggregates::order::GroupOrdering;
use datafusion_physical_plan::aggregates::{AggregateExec, AggregateMode, evaluate_group_by};
use datafusion_physical_plan::stream::RecordBatchStreamAdapter;
use datafusion_physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, InputOrderMode, PlanProperties};
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};

use calls::{Calls, reads_states, writes_states};
use keys::GroupKeys;

pub(crate) use sets::expanded;

type Plan = Arc<dyn ExecutionPlan>;
type Rows = BoxStream<'static, Result<RecordBatch>>;

/// The pool knows aggregations by the end of this name.
const CONSUMER: &str = "GroupingAggregateStream";

/// Does the work of the aggregation that is its child.
#[derive(Debug)]
pub(crate) struct GroupingExec(Plan);

impl GroupingExec {
    /// Wraps an aggregation that it can run, and returns any other plan as it is.
    pub(crate) fn around(plan: Plan) -> Plan {
        if plan.downcast_ref().is_some_and(is_supported) { Arc::new(Self(plan)) } else { plan }
    }
}

fn is_supported(aggregate: &AggregateExec) -> bool {
    let keys = aggregate.group_expr();
    let is_plain = keys.is_single()
        && *aggregate.mode() != AggregateMode::PartialReduce
        && *aggregate.input_order_mode() == InputOrderMode::Linear
        && aggregate.limit_options().is_none()
        && aggregate.aggr_expr().iter().all(|call| call.order_bys().is_empty());
    is_plain && (!keys.is_empty() || calls::has_filtered_columns(aggregate))
}

impl DisplayAs for GroupingExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for GroupingExec {
    fn name(&self) -> &str {
        "GroupingExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.0.properties()
    }

    fn children(&self) -> Vec<&Plan> {
        vec![&self.0]
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(self: Arc<Self>, mut children: Vec<Plan>) -> Result<Plan> {
        Ok(Self::around(children.swap_remove(0)))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let Some(aggregate) = self.0.downcast_ref::<AggregateExec>() else { return self.0.execute(partition, context) };
        let input = aggregate.input().execute(partition, Arc::clone(&context))?;
        let rows = match aggregate.group_expr().is_empty() {
            true => {
                let reservation = MemoryConsumer::new(CONSUMER).register(context.memory_pool());
                stream::once(calls::over_all_rows(aggregate.clone(), input, reservation)).boxed()
            }
            false => Grouping::new(aggregate.clone(), input, self.schema(), context, 0)?.rows(),
        };
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows)))
    }
}

/// The aggregation of one partition or spill file.
struct Grouping {
    aggregate: AggregateExec,
    input: SendableRecordBatchStream,
    /// That of the output.
    schema: SchemaRef,
    keys: Keys,
    calls: Calls,
    reservation: MemoryReservation,
    context: Arc<TaskContext>,
    /// How often the input has been spilled.
    level: u32,
    rows_read: usize,
    /// Whether rows may pass without being grouped.
    may_skip: bool,
}

impl Grouping {
    fn new(
        aggregate: AggregateExec,
        input: SendableRecordBatchStream,
        schema: SchemaRef,
        context: Arc<TaskContext>,
        level: u32,
    ) -> Result<Self> {
        let consumer = MemoryConsumer::new(CONSUMER).with_can_spill(level < GROUP_LEVELS_MAX);
        let reservation = consumer.register(context.memory_pool());
        let (keys, calls) = (Keys::new(&aggregate)?, Calls::new(&aggregate)?);
        let may_skip = writes_states(&aggregate);
        Ok(Self { aggregate, input, schema, keys, calls, reservation, context, level, rows_read: 0, may_skip })
    }

    fn rows(self) -> Rows {
        let next = |grouping: Option<Self>| async move {
            let Some(grouping) = grouping else { return Ok(None) };
            grouping.next_rows().await.map(Some)
        };
        stream::try_unfold(Some(self), next).try_flatten().boxed()
    }

    /// Returns itself too if more rows follow these.
    async fn next_rows(mut self) -> Result<(Rows, Option<Self>)> {
        Ok(match self.fill().await? {
            false => (self.emitted()?, None),
            true if self.has_few_duplicates() => (self.emitted()?.chain(self.row_states()).boxed(), None),
            true if writes_states(&self.aggregate) => (self.emitted()?, Some(self)),
            true => (self.spilled().await?, None),
        })
    }

    /// Reads until the groups must leave memory. Returns false if the input has ended first.
    async fn fill(&mut self) -> Result<bool> {
        let mut groups = Vec::new();
        while let Some(batch) = self.input.try_next().await? {
            if batch.num_rows() == 0 {
                continue;
            }
            self.keys.intern(&evaluate_group_by(self.aggregate.group_expr(), &batch)?.concat(), &mut groups)?;
            self.calls.update(&batch, &groups, self.keys.len())?;
            self.rows_read += batch.num_rows();

            let reserved = self.reservation.try_resize(self.keys.size() + self.calls.size());
            if !self.reservation.consumer().can_spill() {
                reserved?;
            } else if reserved.is_err() || self.keys.len() >= GROUPS_MAX || self.has_few_duplicates() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether grouping removes too few rows to pay, by DataFusion's measure.
    fn has_few_duplicates(&self) -> bool {
        let options = &self.context.session_config().options().execution;
        let ratio = self.keys.len() as f64 / self.rows_read as f64;
        self.may_skip
            && self.rows_read >= options.skip_partial_aggregation_probe_rows_threshold
            && ratio > options.skip_partial_aggregation_probe_ratio_threshold
    }

    /// Removes all groups, and returns their results or their states. None if there are no groups.
    fn take_groups(&mut self, schema: SchemaRef, as_results: bool) -> Result<Option<RecordBatch>> {
        if self.keys.len() == 0 {
            return Ok(None);
        }
        let mut columns = replace(&mut self.keys, Keys::new(&self.aggregate)?).into_columns()?;
        columns.extend(replace(&mut self.calls, Calls::new(&self.aggregate)?).into_columns(as_results)?);
        Ok(Some(RecordBatch::try_new(schema, columns)?))
    }

    /// Removes all groups, and returns them as output.
    fn emitted(&mut self) -> Result<Rows> {
        let Some(all) = self.take_groups(Arc::clone(&self.schema), !writes_states(&self.aggregate))? else {
            return Ok(stream::empty().boxed());
        };
        // The rows exist whether or not the pool grants their size.
        let reservation = self.reservation.take();
        let _ = reservation.try_resize(all.get_array_memory_size());
        let rows = self.context.session_config().batch_size();
        let slices = (0..all.num_rows()).step_by(rows).map(move |start| {
            let _held = &reservation;
            Ok(all.slice(start, rows.min(all.num_rows() - start)))
        });
        Ok(stream::iter(slices).boxed())
    }

    /// The rest of the input, with each row as a group of its own.
    fn row_states(self) -> Rows {
        let Self { aggregate, input, schema, calls, .. } = self;
        if reads_states(&aggregate) {
            return input.boxed();
        }
        let states = move |batch: Result<RecordBatch>| {
            let batch = batch?;
            let mut columns = evaluate_group_by(aggregate.group_expr(), &batch)?.concat();
            columns.extend(calls.row_states(&batch)?);
            Ok(RecordBatch::try_new(Arc::clone(&schema), columns)?)
        };
        input.map(states).boxed()
    }
}

/// The keys of the groups, in DataFusion's table if words cannot encode them.
pub(crate) enum Keys {
    /// With the fields of the keys before their structs are flattened.
    Words(GroupKeys, Vec<FieldRef>),
    Other(Box<dyn GroupValues>),
}

impl Keys {
    fn new(aggregate: &AggregateExec) -> Result<Self> {
        Self::of(aggregate.schema().fields()[..aggregate.group_expr().expr().len()].to_vec())
    }

    pub(crate) fn of(keys: Vec<FieldRef>) -> Result<Self> {
        let flat = structs::flat_fields(&keys);
        Ok(match words::can_encode(&flat) {
            true => Self::Words(GroupKeys::new(&flat), keys),
            false => Self::Other(new_group_values(Arc::new(Schema::new(keys)), &GroupOrdering::None)?),
        })
    }

    pub(crate) fn intern(&mut self, columns: &[ArrayRef], groups: &mut Vec<usize>) -> Result<()> {
        match self {
            Self::Words(keys, _) => keys.intern(&structs::flattened(columns)?, groups),
            Self::Other(keys) => keys.intern(columns, groups),
        }
    }

    pub(crate) fn len(&self) -> usize {
        match self {
            Self::Words(keys, _) => keys.len(),
            Self::Other(keys) => keys.len(),
        }
    }

    pub(crate) fn size(&self) -> usize {
        match self {
            Self::Words(keys, _) => keys.size(),
            Self::Other(keys) => keys.size(),
        }
    }

    fn into_columns(self) -> Result<Vec<ArrayRef>> {
        match self {
            Self::Words(keys, fields) => structs::restored(&fields, keys.into_columns()?),
            Self::Other(mut keys) => keys.emit(EmitTo::All),
        }
    }
}
