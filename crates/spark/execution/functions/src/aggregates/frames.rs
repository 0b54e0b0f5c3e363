//! Aggregate functions over the frames of a window. Rows that a function skips are removed first, so the kernels see
//! plain values.

mod folds;

use std::ops::Range;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, Float64Array, Int64Array, PrimitiveArray, UInt64Array};
use arrow::array::{ArrowNativeTypeOp, ArrowPrimitiveType, make_comparator, new_null_array};
use arrow::buffer::{BooleanBuffer, NullBuffer};
use arrow::compute::{SortOptions, cast, concat, filter, take};
use arrow::datatypes::{DataType, Decimal128Type, Decimal256Type, Float64Type, Int64Type};
use datafusion_common::{Result, ScalarValue};
use datafusion_expr::{Accumulator, EmitTo, WindowFrame};
use datafusion_physical_expr::aggregate::AggregateFunctionExpr;

use super::aggregator;
use super::numeric::{CoMoments, Fold, Moments, Reduction, Statistic};
use super::rows::selected;
use super::sliding::Sliding;
use folds::{InOrder, Regrouped, has_exact_sums};

type Frame = Range<usize>;

/// Returns a result for each of the next frames. Neither end of a frame may precede that of an earlier one.
pub type Kernel = Box<dyn FnMut(&[Frame]) -> Result<ArrayRef> + Send>;

/// With fewer frames than this, one accumulator for all groups does not pay.
const GROUPS_MIN: usize = 16;

/// The frames of one such accumulator, and the rows that each may share with others on average.
const GROUPS_MAX: usize = 1024;
const GROUP_ROWS_MAX: usize = 128;

/// The `n`th value of each frame, counted from its end if `n` is negative.
pub fn nth(values: ArrayRef, n: isize, ignore_nulls: bool) -> Result<Kernel> {
    let selected = values.logical_nulls().filter(|_| ignore_nulls);
    over_selected(vec![values], selected, &|args| Ok(picked(&args[0], move |frame| nth_row(frame, n))))
}

/// An aggregate of the rows of each frame that pass the filter.
pub fn aggregate(
    call: &AggregateFunctionExpr,
    frame: &WindowFrame,
    args: Vec<ArrayRef>,
    filter: Option<&BooleanArray>,
) -> Result<Kernel> {
    let function = call.fun().inner().downcast_ref().map_or(call.fun(), |Sliding(function)| function);
    let passed = selected(None, filter);
    let skipping = |with_nulls: &[ArrayRef], kernel: &dyn Fn(&[ArrayRef]) -> Result<Kernel>| {
        let selected = with_nulls.iter().map(|values| values.logical_nulls());
        let selected = selected.fold(passed.clone(), |all, one| NullBuffer::union(all.as_ref(), one.as_ref()));
        over_selected(args.clone(), selected, kernel)
    };

    if call.is_distinct() {
        return skipping(&[], &|args| Ok(accumulated(call.clone(), frame, args.to_vec())));
    } else if let Some(statistic) = aggregator::<Statistic<Reduction, 2>>(function) {
        return skipping(&args, &|args| Ok(reduced(statistic, args)));
    } else if let Some(statistic) = aggregator::<Statistic<Moments, 5>>(function) {
        return skipping(&args, &|args| Ok(folded(statistic, args)));
    } else if let Some(statistic) = aggregator::<Statistic<CoMoments, 6>>(function) {
        return skipping(&args, &|args| Ok(folded(statistic, args)));
    }

    let field = call.field();
    let returns = field.data_type();
    let bits = |combine| skipping(&args, &|args| combined::<Int64Type>(&args[0], returns, combine));
    match (function.name(), &args[..]) {
        ("count", _) => skipping(&args, &|_| {
            Ok(Box::new(|frames| Ok(Arc::new(Int64Array::from_iter_values(frames.iter().map(|it| it.len() as i64))))))
        }),
        ("sum", _) if returns == &DataType::Int64 => bits(i64::wrapping_add),
        ("sum", _) if matches!(returns, DataType::Decimal128(..)) => {
            skipping(&args, &|args| combined::<Decimal128Type>(&args[0], returns, i128::wrapping_add))
        }
        ("sum", _) if matches!(returns, DataType::Decimal256(..)) => {
            skipping(&args, &|args| combined::<Decimal256Type>(&args[0], returns, ArrowNativeTypeOp::add_wrapping))
        }
        ("bit_and", _) => bits(|a, b| a & b),
        ("bit_or", _) => bits(|a, b| a | b),
        ("bit_xor", _) => bits(|a, b| a ^ b),
        (name @ ("min" | "max" | "bool_and" | "bool_or"), [_]) | (name @ ("min_by" | "max_by"), [_, _]) => {
            let is_max = matches!(name, "max" | "max_by" | "bool_or");
            skipping(&args[args.len() - 1..], &|args| extreme(&args[0], &args[args.len() - 1], is_max))
        }
        (name @ ("first_value" | "last_value"), [_]) => {
            let n = if name == "first_value" { 1 } else { -1 };
            let with_nulls = if call.ignore_nulls() { &args[..] } else { &[] };
            skipping(with_nulls, &|args| Ok(picked(&args[0], move |frame| nth_row(frame, n))))
        }
        _ => skipping(&[], &|args| Ok(accumulated(call.clone(), frame, args.to_vec()))),
    }
}

/// Runs a kernel over the selected rows alone.
fn over_selected(
    args: Vec<ArrayRef>,
    selected: Option<NullBuffer>,
    kernel: &dyn Fn(&[ArrayRef]) -> Result<Kernel>,
) -> Result<Kernel> {
    let Some(selected) = selected.filter(|selected| selected.null_count() > 0) else { return kernel(&args) };
    let mask = BooleanArray::from(selected.into_inner());
    let mut kernel = kernel(&args.iter().map(|values| filter(values, &mask)).collect::<Result<Vec<_>, _>>()?)?;

    let mut before = Vec::with_capacity(mask.len() + 1);
    before.push(0);
    mask.values().iter().for_each(|is_selected| before.push(before[before.len() - 1] + usize::from(is_selected)));
    Ok(Box::new(move |frames| kernel(&Vec::from_iter(frames.iter().map(|it| before[it.start]..before[it.end])))))
}

fn nth_row(frame: &Frame, n: isize) -> Option<usize> {
    let distance = n.unsigned_abs();
    (distance <= frame.len()).then(|| if n > 0 { frame.start + distance - 1 } else { frame.end - distance })
}

/// The value of one row of each frame.
fn picked(values: &ArrayRef, mut row: impl FnMut(&Frame) -> Option<usize> + Send + 'static) -> Kernel {
    let values = Arc::clone(values);
    Box::new(move |frames| {
        if values.is_empty() {
            return Ok(new_null_array(values.data_type(), frames.len()));
        }
        Ok(take(&values, &UInt64Array::from_iter(frames.iter().map(|frame| row(frame).map(|row| row as u64))), None)?)
    })
}

/// The value with the greatest or least key. The last of equal keys wins.
fn extreme(values: &ArrayRef, keys: &ArrayRef, is_max: bool) -> Result<Kernel> {
    let compare = make_comparator(keys, keys, SortOptions { descending: !is_max, nulls_first: is_max })?;
    let mut rows = Regrouped::default();
    Ok(picked(values, move |frame| rows.fold(frame, |row| row, |a, b| if compare(a, b).is_gt() { a } else { b })))
}

/// An associative operation on integers or decimals.
fn combined<T: ArrowPrimitiveType>(
    values: &ArrayRef,
    returns: &DataType,
    combine: fn(T::Native, T::Native) -> T::Native,
) -> Result<Kernel> {
    let values = if returns.is_integer() { cast(values, &DataType::Int64)? } else { Arc::clone(values) };
    let (values, returns) = (values.as_primitive::<T>().values().clone(), returns.clone());
    let mut rows = Regrouped::default();
    Ok(Box::new(move |frames| {
        let results = PrimitiveArray::<T>::from_iter(frames.iter().map(|it| rows.fold(it, |row| values[row], combine)));
        Ok(if returns.is_integer() {
            cast(&results, &returns)?
        } else {
            Arc::new(results.with_data_type(returns.clone()))
        })
    }))
}

/// The results of a statistic from its states.
fn finished<const N: usize>(finish: fn([f64; N]) -> Option<f64>, states: impl Iterator<Item = [f64; N]>) -> ArrayRef {
    let results = states.map(|state| if state[0] == 0.0 { None } else { finish(state) });
    Arc::new(Float64Array::from_iter(results.map(|result| result.map(|it| if it.is_nan() { f64::NAN } else { it }))))
}

fn folded<F: Fold<N>, const N: usize>(statistic: &Statistic<F, N>, args: &[ArrayRef]) -> Kernel {
    let [x, y] = [0, args.len() - 1].map(|index| args[index].as_primitive::<Float64Type>().values());
    let (pairs, fold, finish) =
        (Vec::from_iter(x.iter().copied().zip(y.iter().copied())), statistic.fold, statistic.finish);
    let mut rows = InOrder::new([0.0; N]);
    Box::new(move |frames| {
        Ok(finished(finish, rows.fold(&pairs, frames, |state, (x, y)| fold.update(state, x, y)).into_iter()))
    })
}

/// Spark adds the doubles of each frame from first to last. Only where no sum is rounded can they be regrouped.
fn reduced(statistic: &Statistic<Reduction, 2>, args: &[ArrayRef]) -> Kernel {
    let (values, fold, finish) =
        (args[0].as_primitive::<Float64Type>().values().clone(), statistic.fold, statistic.finish);
    match fold {
        Reduction::Product => folded(statistic, args),
        Reduction::Sum if !has_exact_sums(&values) => {
            let mut rows = InOrder::new(0.0);
            Box::new(move |frames| {
                let sums = rows.fold(&values, frames, |sum, value| sum + value);
                Ok(finished(finish, frames.iter().zip(sums).map(|(frame, sum)| [frame.len() as f64, sum])))
            })
        }
        Reduction::Sum | Reduction::Min | Reduction::Max => {
            let mut rows = Regrouped::default();
            let value = move |row: usize| fold.update([0.0; 2], values[row], 0.0)[1];
            Box::new(move |frames| {
                let mut result = |frame| rows.fold(frame, &value, |a, b| fold.merge([1.0, a], [1.0, b])[1]);
                Ok(finished(finish, frames.iter().map(|frame| [frame.len() as f64, result(frame).unwrap_or(0.0)])))
            })
        }
    }
}

/// Any function, by its accumulators. Evaluating a sketch can compress it, so as in Spark a frame continues with the
/// accumulator of the one before it exactly if its start is unbounded.
fn accumulated(call: AggregateFunctionExpr, frame: &WindowFrame, args: Vec<ArrayRef>) -> Kernel {
    let continues = frame.start_bound.is_unbounded();
    let is_exact = matches!(call.fun().name(), "collect_list" | "collect_set" | "percentile" | "mode");
    let may_group = (!continues || frame.end_bound.is_unbounded() || is_exact) && call.groups_accumulator_supported();
    let mut last: Option<(Frame, Box<dyn Accumulator>, ScalarValue)> = None;
    Box::new(move |frames| {
        let runs = Vec::from_iter(frames.chunk_by(|a, b| a == b));
        let distinct = Vec::from_iter(runs.iter().map(|run| run[0].clone()));
        let span = distinct.last().zip(distinct.first()).map_or(0, |(last, first)| last.end - first.start);
        let is_few_rows = distinct.iter().map(Frame::len).sum::<usize>() <= span + distinct.len() * GROUP_ROWS_MAX;

        let results = if distinct.len() >= GROUPS_MIN && is_few_rows && may_group {
            let parts = distinct.chunks(GROUPS_MAX).map(|frames| as_groups(&call, &args, frames));
            concat(&Vec::from_iter(parts.collect::<Result<Vec<_>>>()?.iter().map(AsRef::as_ref)))?
        } else {
            let mut results = Vec::with_capacity(distinct.len());
            for frame in distinct {
                let is_earlier =
                    |(last, ..): &(Frame, _, _)| *last == frame || (continues && last.start == frame.start);
                let (mut accumulator, added, result) = match last.take().filter(is_earlier) {
                    Some((last, accumulator, result)) => (accumulator, last.end..frame.end, Some(result)),
                    None => (call.create_accumulator()?, frame.clone(), None),
                };
                if !added.is_empty() {
                    accumulator
                        .update_batch(&Vec::from_iter(args.iter().map(|it| it.slice(added.start, added.len()))))?;
                }
                let result = result.filter(|_| added.is_empty()).map_or_else(|| accumulator.evaluate(), Ok)?;
                results.push(result.clone());
                last = Some((frame, accumulator, result));
            }
            ScalarValue::iter_to_array(results)?
        };
        let indices = numbered(runs.iter().map(|run| run.len())).map(|index| index as u64);
        Ok(take(&results, &UInt64Array::from(Vec::from_iter(indices)), None)?)
    })
}

/// Aggregates a copy of each frame's rows as a group.
fn as_groups(call: &AggregateFunctionExpr, args: &[ArrayRef], frames: &[Frame]) -> Result<ArrayRef> {
    let rows = UInt64Array::from(Vec::from_iter(frames.iter().cloned().flatten().map(|row| row as u64)));
    let args = args.iter().map(|values| take(values, &rows, None)).collect::<Result<Vec<_>, _>>()?;
    let groups = Vec::from_iter(numbered(frames.iter().map(Frame::len)));
    // Without a filter, DataFusion's accumulators take it that each group has a value.
    let all = BooleanArray::from(BooleanBuffer::new_set(groups.len()));
    let mut accumulator = call.create_groups_accumulator()?;
    accumulator.update_batch(&args, &groups, Some(&all), frames.len())?;
    accumulator.evaluate(EmitTo::All)
}

/// The number of each run, as often as the run is long.
fn numbered(lengths: impl Iterator<Item = usize>) -> impl Iterator<Item = usize> {
    lengths.enumerate().flat_map(|(number, length)| std::iter::repeat_n(number, length))
}
