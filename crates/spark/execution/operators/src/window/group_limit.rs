//! Drops rows before a sort if its limit, or a filter on their rank in a window, will remove them. Those operators
//! stay, so it may keep more rows than needed: it compares only the first digit of their sort keys.

use std::fmt;
use std::sync::Arc;

use andiron_traversal::Traverse as _;
use andiron_values::limits::{GROUP_LIMIT_GROUPS_MAX, GROUP_LIMIT_ROWS_MAX, SORT_LIMIT_ROWS_MIN};
use arrow::array::{BooleanArray, RecordBatch};
use arrow::buffer::BooleanBuffer;
use arrow::compute::filter_record_batch;
use arrow::datatypes::Field;
use datafusion_common::tree_node::Transformed;
use datafusion_common::utils::memory::RecordBatchMemoryCounter;
use datafusion_common::{Result, ScalarValue};
use datafusion_execution::memory_pool::MemoryConsumer;
use datafusion_execution::{SendableRecordBatchStream, TaskContext};
use datafusion_expr::Operator as Comparison;
use datafusion_physical_expr::expressions::{BinaryExpr, Column, Literal};
use datafusion_physical_expr::{PhysicalExpr, PhysicalSortExpr, split_conjunction};
use datafusion_physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion_physical_plan::filter::FilterExec;
use datafusion_physical_plan::projection::ProjectionExec;
use datafusion_physical_plan::repartition::RepartitionExec;
use datafusion_physical_plan::sorts::sort::SortExec;
use datafusion_physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use datafusion_physical_plan::stream::RecordBatchStreamAdapter;
use datafusion_physical_plan::{ExecutionPlanProperties as _, replace_children_if_necessary};
use futures::{StreamExt as _, TryStreamExt as _, stream};

use super::Batches;
use crate::codec::{Blob, Decoder, Encoder, NodeCodec, Plan, window_calls, window_function};
use crate::grouping::Keys;
use crate::operator::{Exec, Operator};
use crate::sort::SortKeys;

/// The bytes for each row: its group, and its digit in three forms.
const ROW_BYTES: usize = 4 * size_of::<u64>();

/// Rows are compared as soon as there are this many for each that may remain.
const ROWS_PER_KEPT: usize = 64;

pub struct GroupLimit {
    keys: Vec<Arc<dyn PhysicalExpr>>,
    order: Vec<PhysicalSortExpr>,
    rank_max: usize,
    is_dense: bool,
}

impl GroupLimit {
    /// Adds the operator if the plan is a filter with an upper bound for the rank of a window.
    pub fn below_filter(plan: Plan) -> Result<Transformed<Plan>> {
        let conditions = plan.downcast_ref::<FilterExec>().map(|filter| split_conjunction(filter.predicate()));
        for (column, rank_max) in conditions.into_iter().flatten().filter_map(upper_bound) {
            if let Some(limited) = with_child(&plan, Self::below_window(plan.children()[0], column, rank_max)?)? {
                return Ok(Transformed::yes(limited));
            }
        }
        Ok(Transformed::no(plan))
    }

    /// Adds the operator if the plan is a sort with a large limit, whose heap would take many rows and drop them again.
    /// Must run after the sort has passed its dynamic filter to the scan.
    pub fn below_limited_sort(plan: Plan) -> Result<Transformed<Plan>> {
        let sort = plan.downcast_ref::<SortExec>().filter(|sort| sort.input().output_ordering().is_none());
        let limited = sort.and_then(|sort| {
            let rank_max = sort.fetch().filter(|rows| *rows >= SORT_LIMIT_ROWS_MIN)?;
            let limit = Self { keys: Vec::new(), order: sort.expr().to_vec(), rank_max, is_dense: false };
            Some(limit.above(Arc::clone(sort.input())))
        });
        Ok(with_child(&plan, limited)?.map_or(Transformed::no(plan), Transformed::yes))
    }

    fn below_window(plan: &Plan, column: usize, rank_max: usize) -> Result<Option<Plan>> {
        if let Some(columns) = selected_columns(plan) {
            return with_child(plan, Self::below_window(plan.children()[0], columns[column].index(), rank_max)?);
        }
        // Other functions would see that later rows are missing.
        let calls = window_calls(plan);
        let names = Vec::from_iter(calls.iter().map(|call| window_function(call).map(|it| it.fun().name())));
        let are_ranks = names.iter().all(|name| matches!(name, Some("row_number" | "rank" | "dense_rank")));
        let index = (column + calls.len()).checked_sub(plan.schema().fields().len());
        let Some(index) = index.filter(|index| are_ranks && !calls[*index].order_by().is_empty()) else {
            return Ok(None);
        };
        let (keys, order) = (calls[index].partition_by().to_vec(), calls[index].order_by().to_vec());
        let limit = Self { keys, order, rank_max, is_dense: names[index] == Some("dense_rank") };
        with_child(plan, limit.below_sort(plan.children()[0], false)?)
    }

    /// Goes below the operators that bring the rows into the window's order.
    fn below_sort(mut self, plan: &Plan, has_sort: bool) -> Result<Option<Plan>> {
        let moves_rows = plan.is::<SortExec>()
            || plan.is::<SortPreservingMergeExec>()
            || plan.is::<RepartitionExec>()
            || plan.is::<CoalescePartitionsExec>();
        if let Some(columns) = selected_columns(plan) {
            for key in self.keys.iter_mut().chain(self.order.iter_mut().map(|key| &mut key.expr)) {
                let renamed = Arc::clone(key).transform_up(|part| {
                    Ok(match part.downcast_ref::<Column>() {
                        Some(column) => Transformed::yes(Arc::new(columns[column.index()].clone()) as _),
                        None => Transformed::no(part),
                    })
                });
                *key = renamed?.data;
            }
        } else if !moves_rows || plan.fetch().is_some() {
            return Ok(has_sort.then(|| self.above(Arc::clone(plan))));
        }
        with_child(plan, self.below_sort(plan.children()[0], has_sort || plan.is::<SortExec>())?)
    }

    fn above(self, input: Plan) -> Plan {
        let properties = Arc::clone(input.properties());
        self.into_plan(vec![input], properties)
    }

    /// Reads and filters the next rows. Also returns the input, unless it has ended or too few rows were dropped.
    async fn next(&self, mut input: SendableRecordBatchStream, context: &TaskContext) -> Result<(Batches, Input)> {
        let schema = input.schema();
        let fields = self
            .keys
            .iter()
            .map(|key| Ok(Arc::new(Field::new("key", key.data_type(&schema)?, true))))
            .collect::<Result<_>>()?;
        let mut table = (!self.keys.is_empty()).then(|| Keys::of(fields)).transpose()?;
        let memory = MemoryConsumer::new(Self::NAME).with_can_spill(true).register(context.memory_pool());

        let (mut batches, mut counter) = (Vec::new(), RecordBatchMemoryCounter::new());
        let (mut groups, mut found, mut count, mut table_bytes) = (Vec::new(), Vec::new(), 1, 0);
        let has_ended = loop {
            let Some(batch) = input.try_next().await? else { break true };
            if let Some(table) = &mut table {
                let keys = self.keys.iter().map(|key| key.evaluate(&batch)?.into_array(batch.num_rows()));
                table.intern(&keys.collect::<Result<Vec<_>>>()?, &mut found)?;
                (count, table_bytes) = (table.len(), table.size());
            }
            found.resize(batch.num_rows(), 0);
            groups.append(&mut found);
            counter.count_batch(&batch);
            batches.push(batch);

            let enough = count.saturating_mul(self.rank_max).saturating_mul(ROWS_PER_KEPT).min(GROUP_LIMIT_ROWS_MAX);
            let bytes = counter.memory_usage() + table_bytes + groups.len() * ROW_BYTES;
            if groups.len() > enough || count >= GROUP_LIMIT_GROUPS_MAX || memory.try_resize(bytes).is_err() {
                break false;
            }
        };
        if groups.is_empty() {
            return Ok((stream::empty().boxed(), (!has_ended).then_some(input)));
        }

        let kept = self.kept(&SortKeys::new(&self.order, &batches)?.first_digits(), &groups, count);
        let (pays, mut start) = (kept.true_count() <= kept.len() / 2, 0);
        let output = stream::iter(batches).map(move |batch: RecordBatch| {
            memory.shrink(batch.get_array_memory_size().min(memory.size()));
            start += batch.num_rows();
            Ok(filter_record_batch(&batch, &kept.slice(start - batch.num_rows(), batch.num_rows()))?)
        });
        let output = output.try_filter(|batch| std::future::ready(batch.num_rows() > 0));
        Ok(match (has_ended, pays) {
            (true, _) => (output.boxed(), None),
            (false, true) => (output.boxed(), Some(input)),
            (false, false) => (output.chain(input).boxed(), None),
        })
    }

    /// Whether each row has one of the least digits of its group.
    fn kept(&self, digits: &[u64], groups: &[usize], count: usize) -> BooleanArray {
        let mut starts = vec![0; count + 1];
        groups.iter().for_each(|group| starts[*group] += 1);
        (0..count).for_each(|group| starts[group + 1] += starts[group]);
        let mut grouped = vec![0; digits.len()];
        for (digit, group) in digits.iter().zip(groups) {
            starts[*group] -= 1;
            grouped[starts[*group]] = *digit;
        }

        let greatest = |bounds: &[usize]| match &mut grouped[bounds[0]..bounds[1]] {
            digits if digits.len() <= self.rank_max => u64::MAX,
            digits if self.rank_max == 1 => digits.iter().copied().fold(u64::MAX, u64::min),
            digits if self.is_dense => {
                digits.sort_unstable();
                digits.chunk_by(u64::eq).nth(self.rank_max - 1).map_or(u64::MAX, |equal| equal[0])
            }
            digits => *digits.select_nth_unstable(self.rank_max - 1).1,
        };
        let greatest = Vec::from_iter(starts.windows(2).map(greatest));
        BooleanBuffer::collect_bool(digits.len(), |row| digits[row] <= greatest[groups[row]]).into()
    }
}

type Input = Option<SendableRecordBatchStream>;

/// The column and the greatest value that a condition allows for it, if that is positive.
fn upper_bound(condition: &Arc<dyn PhysicalExpr>) -> Option<(usize, usize)> {
    let binary = condition.downcast_ref::<BinaryExpr>()?;
    let ScalarValue::UInt64(Some(bound)) = binary.right().downcast_ref::<Literal>()?.value() else { return None };
    let greatest = match binary.op() {
        Comparison::Eq | Comparison::LtEq => *bound,
        Comparison::Lt => bound.saturating_sub(1),
        _ => return None,
    };
    Some((binary.left().downcast_ref::<Column>()?.index(), usize::try_from(greatest).ok().filter(|it| *it > 0)?))
}

/// The columns of a projection that computes nothing.
fn selected_columns(plan: &Plan) -> Option<Vec<&Column>> {
    plan.downcast_ref::<ProjectionExec>()?.expr().iter().map(|output| output.expr.downcast_ref()).collect()
}

fn with_child(plan: &Plan, child: Option<Plan>) -> Result<Option<Plan>> {
    child.map(|child| replace_children_if_necessary(Arc::clone(plan), vec![child])).transpose()
}

impl Operator for GroupLimit {
    const NAME: &'static str = "GroupLimitExec";
    const IS_FILTER: bool = true;

    fn describe(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, ": {}", self.rank_max)
    }

    fn execute(node: &Exec<Self>, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let (limit, input) = (Arc::clone(&node.operator), node.inputs[0].execute(partition, Arc::clone(&context))?);
        let rows = stream::try_unfold(Some(input), move |input| {
            let (limit, context) = (Arc::clone(&limit), Arc::clone(&context));
            async move {
                match input {
                    Some(input) => limit.next(input, &context).await.map(Some),
                    None => Ok(None),
                }
            }
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(node.inputs[0].schema(), rows.try_flatten())))
    }
}

impl NodeCodec for GroupLimit {
    type Node = Exec<Self>;
    type Spec = (Vec<Blob>, Blob, usize, bool);

    fn encode(node: &Exec<Self>, encoder: &Encoder<'_>) -> Result<Self::Spec> {
        Ok((encoder.exprs(&node.keys)?, encoder.order(&node.order)?, node.rank_max, node.is_dense))
    }

    fn decode(
        (keys, order, rank_max, is_dense): Self::Spec,
        mut inputs: Vec<Plan>,
        decoder: &Decoder<'_>,
    ) -> Result<Plan> {
        let input = inputs.swap_remove(0);
        let (keys, order) = (decoder.exprs(&keys, &input.schema())?, decoder.order(order, &input.schema())?);
        Ok(Self { keys, order, rank_max, is_dense }.above(input))
    }
}
