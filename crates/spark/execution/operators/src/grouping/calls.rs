//! Passes the rows of a batch to the accumulators of an aggregation.

use std::sync::Arc;

use arrow::array::{Array as _, ArrayRef, BooleanArray, RecordBatch, UInt32Array};
use arrow::buffer::BooleanBuffer;
use arrow::compute::{prep_null_mask_filter, take};
use datafusion_common::Result;
use datafusion_common::cast::as_boolean_array;
use datafusion_execution::SendableRecordBatchStream;
use datafusion_execution::memory_pool::MemoryReservation;
use datafusion_expr::{ColumnarValue, EmitTo, GroupsAccumulator};
use datafusion_physical_expr::aggregate::AggregateFunctionExpr;
use datafusion_physical_expr::expressions::{CastExpr, Column, Literal};
use datafusion_physical_expr::{GroupsAccumulatorAdapter, PhysicalExpr};
use datafusion_physical_plan::ExecutionPlan as _;
use datafusion_physical_plan::aggregates::{
    AggregateExec, AggregateInputMode, AggregateOutputMode, aggregate_expressions, create_accumulators,
    finalize_aggregation,
};
use futures::TryStreamExt as _;

type Expr = Arc<dyn PhysicalExpr>;

pub(super) fn reads_states(aggregate: &AggregateExec) -> bool {
    aggregate.mode().input_mode() == AggregateInputMode::Partial
}

pub(super) fn writes_states(aggregate: &AggregateExec) -> bool {
    aggregate.mode().output_mode() == AggregateOutputMode::Partial
}

/// The arguments and the filter of each call.
struct Inputs(Vec<(Vec<Expr>, Option<Expr>)>);

impl Inputs {
    fn of(aggregate: &AggregateExec) -> Result<Self> {
        let keys = aggregate.group_expr().num_group_exprs();
        let arguments = aggregate_expressions(aggregate.aggr_expr(), aggregate.mode(), keys)?;
        let filters = aggregate.filter_expr().iter().map(|filter| filter.clone().filter(|_| !reads_states(aggregate)));
        Ok(Self(arguments.into_iter().zip(filters).collect()))
    }
}

/// The result of a filter, with false for null.
fn passed(filter: Option<&Expr>, batch: &RecordBatch) -> Result<Option<BooleanArray>> {
    let Some(filter) = filter else { return Ok(None) };
    let values = filter.evaluate(batch)?.into_array(batch.num_rows())?;
    let values = as_boolean_array(&values)?;
    Ok(Some(if values.null_count() > 0 { prep_null_mask_filter(values) } else { values.clone() }))
}

fn positions(passed: &BooleanArray) -> UInt32Array {
    let mut rows = Vec::with_capacity(passed.true_count());
    rows.extend(passed.values().set_indices_u32());
    rows.into()
}

/// The values of the arguments in some rows, or in all.
fn values(arguments: &[Expr], batch: &RecordBatch, rows: Option<&UInt32Array>) -> Result<Vec<ArrayRef>> {
    let count = rows.map_or(batch.num_rows(), UInt32Array::len);
    arguments.iter().map(|argument| value(argument, batch, rows)?.into_array(count)).collect()
}

fn value(argument: &Expr, batch: &RecordBatch, rows: Option<&UInt32Array>) -> Result<ColumnarValue> {
    let Some(selected) = rows else { return argument.evaluate(batch) };
    if let Some(cast) = argument.downcast_ref::<CastExpr>() {
        return value(cast.expr(), batch, rows)?.cast_to(cast.cast_type(), Some(cast.cast_options()));
    }
    Ok(match argument.evaluate(batch)? {
        ColumnarValue::Array(values) => ColumnarValue::Array(take(&values, selected, None)?),
        constant => constant,
    })
}

/// Whether [`value`] computes nothing for the other rows.
fn is_plain(argument: &Expr) -> bool {
    let cast = argument.downcast_ref::<CastExpr>();
    cast.is_some_and(|cast| is_plain(cast.expr())) || argument.is::<Column>() || argument.is::<Literal>()
}

/// The calls of an aggregation with keys.
pub(super) struct Calls {
    inputs: Inputs,
    accumulators: Vec<Box<dyn GroupsAccumulator>>,
    reads_states: bool,
}

impl Calls {
    pub(super) fn new(aggregate: &AggregateExec) -> Result<Self> {
        let accumulator = |call: &Arc<AggregateFunctionExpr>| {
            if call.groups_accumulator_supported() {
                return call.create_groups_accumulator();
            }
            let call = Arc::clone(call);
            Ok(Box::new(GroupsAccumulatorAdapter::new(move || call.create_accumulator())) as Box<dyn GroupsAccumulator>)
        };
        let accumulators = aggregate.aggr_expr().iter().map(accumulator).collect::<Result<_>>()?;
        Ok(Self { inputs: Inputs::of(aggregate)?, accumulators, reads_states: reads_states(aggregate) })
    }

    /// `groups` has the group of each row, and `total` is the number of all groups.
    pub(super) fn update(&mut self, batch: &RecordBatch, groups: &[usize], total: usize) -> Result<()> {
        for ((arguments, filter), accumulator) in self.inputs.0.iter().zip(&mut self.accumulators) {
            match passed(filter.as_ref(), batch)? {
                Some(passed) if passed.true_count() < groups.len() / 2 => {
                    let rows = positions(&passed);
                    let groups: Vec<_> = rows.values().iter().map(|row| groups[*row as usize]).collect();
                    // Without a filter, DataFusion's accumulators take it that every group has got a value.
                    let all = BooleanArray::from(BooleanBuffer::new_set(rows.len()));
                    accumulator.update_batch(&values(arguments, batch, Some(&rows))?, &groups, Some(&all), total)?;
                }
                _ if self.reads_states => accumulator.merge_batch(&values(arguments, batch, None)?, groups, total)?,
                passed => accumulator.update_batch(&values(arguments, batch, None)?, groups, passed.as_ref(), total)?,
            }
        }
        Ok(())
    }

    /// The state of each row as a group of its own.
    pub(super) fn row_states(&self, batch: &RecordBatch) -> Result<Vec<ArrayRef>> {
        let mut columns = Vec::new();
        for ((arguments, filter), accumulator) in self.inputs.0.iter().zip(&self.accumulators) {
            let passed = passed(filter.as_ref(), batch)?;
            columns.extend(accumulator.convert_to_state(&values(arguments, batch, None)?, passed.as_ref())?);
        }
        Ok(columns)
    }

    pub(super) fn size(&self) -> usize {
        self.accumulators.iter().map(|accumulator| accumulator.size()).sum()
    }

    /// The results or the states of all groups.
    pub(super) fn into_columns(self, as_results: bool) -> Result<Vec<ArrayRef>> {
        let mut columns = Vec::new();
        for mut accumulator in self.accumulators {
            match as_results {
                true => columns.push(accumulator.evaluate(EmitTo::All)?),
                false => columns.extend(accumulator.state(EmitTo::All)?),
            }
        }
        Ok(columns)
    }
}

/// Whether several calls have a filter, and these have only columns, constants and their casts as arguments. Without keys,
/// DataFusion would filter all columns of the input for each of them.
pub(super) fn has_filtered_columns(aggregate: &AggregateExec) -> bool {
    let Ok(Inputs(mut calls)) = Inputs::of(aggregate) else { return false };
    calls.retain(|(_, filter)| filter.is_some());
    calls.len() > 1 && calls.iter().flat_map(|(arguments, _)| arguments).all(is_plain)
}

/// Runs an aggregation without keys whose input is not states.
pub(super) async fn over_all_rows(
    aggregate: AggregateExec,
    mut input: SendableRecordBatchStream,
    reservation: MemoryReservation,
) -> Result<RecordBatch> {
    let (Inputs(calls), mut accumulators) = (Inputs::of(&aggregate)?, create_accumulators(aggregate.aggr_expr())?);
    while let Some(batch) = input.try_next().await? {
        for ((arguments, filter), accumulator) in calls.iter().zip(&mut accumulators) {
            let rows = passed(filter.as_ref(), &batch)?.as_ref().map(positions);
            accumulator.update_batch(&values(arguments, &batch, rows.as_ref())?)?;
        }
        reservation.try_resize(accumulators.iter().map(|accumulator| accumulator.size()).sum())?;
    }
    Ok(RecordBatch::try_new(aggregate.schema(), finalize_aggregation(&mut accumulators, aggregate.mode())?)?)
}
