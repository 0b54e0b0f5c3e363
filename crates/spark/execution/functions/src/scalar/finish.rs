//! The final step of aggregates, as scalar functions over a sum and a count, or over the list of a group's values.

pub mod keys;
pub mod mode;
pub mod percentile;

use std::sync::Arc;

use andiron_values::collation;
use andiron_values::keys::{normalized, reinterpreted};
use andiron_values::{Exception, SparkError};
use arrow::array::{Array, ArrayRef, AsArray, Float32Array, ListArray, UInt32Array};
use arrow::buffer::OffsetBuffer;
use arrow::compute::{self, SortOptions};
use arrow::datatypes::{DataType, Decimal128Type, Decimal256Type, Float32Type, Float64Type, Int64Type, i256};

use self::keys::Keys;
use self::mode::Modes;
use self::percentile::Percentiles;
use super::arithmetic::overflow;
use super::table::{ArrayResult, Call, ListOffsets, bytes, each, each_bytes, list, numbers, range};

/// The same lists over a child array that has only their elements. A slice keeps those of all rows.
pub fn rebased(lists: &ListArray) -> Result<ListArray, SparkError> {
    let (field, offsets, values, nulls) = lists.clone().into_parts();
    let (start, end) = (offsets[0], offsets[lists.len()]);
    let offsets = OffsetBuffer::new(offsets.iter().map(|offset| offset - start).collect());
    Ok(ListArray::try_new(field, offsets, values.slice(start as usize, (end - start) as usize), nulls)?)
}

fn sort_keys(columns: &[ArrayRef], options: &dyn Fn(usize) -> SortOptions) -> Result<Keys, SparkError> {
    let columns = columns.iter().map(|c| collation::keys(&normalized(c)?)).collect::<Result<Vec<_>, _>>()?;
    Keys::new(&columns, options)
}

fn ascending(values: &ArrayRef) -> Result<Keys, SparkError> {
    sort_keys(std::slice::from_ref(values), &|_| SortOptions::default())
}

fn is_set(flag: &ArrayRef) -> bool {
    flag.as_boolean().true_count() > 0
}

/// Builds lists from `values`. `choose` receives a row and its element indices, leaves the indices to keep, and returns
/// false for a null list.
fn select_elements(
    call: &Call<'_>,
    lists: &ListArray,
    values: &ArrayRef,
    choose: &mut dyn FnMut(usize, &mut Vec<u32>) -> bool,
) -> ArrayResult {
    let (mut out, mut indices, mut elements) = (ListOffsets::new(), Vec::new(), Vec::new());
    for (row, bounds) in lists.offsets().windows(2).enumerate() {
        elements.extend(bounds[0] as u32..bounds[1] as u32);
        let is_valid = choose(row, &mut elements);
        indices.append(&mut elements);
        out.end(indices.len(), is_valid)?;
    }
    if indices.len() == values.len() && indices.is_sorted() {
        return out.finish(Arc::clone(values), call.returns);
    }
    out.finish(compute::take(values, &UInt32Array::from(indices), None)?, call.returns)
}

/// `collect_list` with Spark's result type, whose elements are not nullable.
pub(super) fn all_values(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let lists = list(&args[0])?;
    select_elements(call, &lists, lists.values(), &mut |_, _| true)
}

/// `collect_set`. Spark's order is unspecified; sorting makes ours deterministic.
pub(super) fn sorted_values(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let lists = rebased(&list(&args[0])?)?;
    let keys = ascending(lists.values())?;
    select_elements(call, &lists, lists.values(), &mut |_, elements| {
        keys.sort(elements);
        true
    })
}

/// Returns the first field of each struct, ordered by the other fields. The remaining arguments are the DISTINCT flag
/// and, for each sort key, the flags for descending order and nulls first.
pub(super) fn in_order(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let lists = rebased(&list(&args[0])?)?;
    let (values, order) = lists.values().as_struct().columns().split_at(1);
    let options = |i: usize| SortOptions::new(is_set(&args[2 + 2 * i]), is_set(&args[3 + 2 * i]));
    let order = (!order.is_empty()).then(|| sort_keys(order, &options)).transpose()?;
    let mut distinct = is_set(&args[1]).then(|| ascending(&values[0])).transpose()?;

    select_elements(call, &lists, &values[0], &mut |_, elements| {
        if let Some(order) = &order {
            order.sort(elements);
        }
        if let Some(keys) = &mut distinct {
            keys.deduplicate(elements);
        }
        true
    })
}

/// The first `args[1]` values, or null if there are none.
pub(super) fn first_values(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let (lists, limits) = (list(&args[0])?, numbers::<Int64Type>(&args[1])?);
    select_elements(call, &lists, lists.values(), &mut |row, elements| {
        elements.truncate(limits.value(row) as usize);
        !elements.is_empty()
    })
}

/// `listagg` of strings or binary values, with a delimiter.
pub(super) fn joined(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let lists = list(&args[0])?;
    let (values, delimiters) = (bytes(lists.values())?, bytes(&args[1])?);
    let joined = each_bytes(&args[..1], |row| {
        let mut parts = range(lists.value_offsets(), row).map(|index| values.value(index));
        let delimiter: &[u8] = if delimiters.is_null(row) { &[] } else { delimiters.value(row) };
        let Some(mut joined) = parts.next().map(<[u8]>::to_vec) else { return Ok(None) };
        parts.for_each(|part| [delimiter, part].into_iter().for_each(|piece| joined.extend_from_slice(piece)));
        Ok(Some(joined))
    })?;
    Ok(compute::cast(&joined, call.returns)?)
}

/// Exact percentiles over (value, frequency) structs. The remaining arguments are the list of percentages and the flag
/// for descending order.
pub(super) fn percentiles(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let given = list(&args[1])?.iter().flatten().next().map(|given| numbers::<Float64Type>(&given)).transpose()?;
    let percentages = given.iter().flat_map(|given| given.values()).map(|percentage| percentage.to_bits()).collect();
    Percentiles { name: call.name.to_owned(), percentages, descends: is_set(&args[2]) }.of(&list(&args[0])?)
}

/// The first of the most frequent values.
pub(super) fn mode(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    mode::mode(&list(&args[0])?, call.name != "mode")
}

/// All of the most frequent values.
pub(super) fn modes(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let lists = rebased(&list(&args[0])?)?;
    let mut modes = Modes::new(lists.values(), false)?;
    select_elements(call, &lists, lists.values(), &mut |_, elements| {
        let found = modes.find(elements);
        found.sort_unstable();
        *elements = found.iter().map(|(_, element)| *element).collect();
        true
    })
}

/// `vector_sum` and `vector_avg`. Vectors with a null element are skipped.
pub(super) fn vectors(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let (lists, mut out, mut all) = (list(&args[0])?, ListOffsets::new(), Vec::<f32>::new());

    for row in 0..lists.len() {
        let (start, mut count) = (all.len(), 0usize);
        for vector in list(&lists.value(row))?.iter().flatten().filter(|vector| vector.null_count() == 0) {
            if count > 0 && all.len() - start != vector.len() {
                let (name, first, other) = (call.name, all.len() - start, vector.len());
                let message =
                    format!("Vectors passed to `{name}` must have the same dimension, but got {first} and {other}.");
                return Err(SparkError::new(Exception::Runtime, "VECTOR_DIMENSION_MISMATCH", "22000", message));
            }
            all.resize(start + vector.len(), 0.0);
            count += 1;
            for (total, value) in all[start..].iter_mut().zip(numbers::<Float32Type>(&vector)?.values()) {
                *total += if call.name == "vector_sum" { *value } else { (value - *total) * (1.0 / count as f32) };
            }
        }
        out.end(all.len(), count > 0)?;
    }

    out.finish(Arc::new(Float32Array::from(all)), call.returns)
}

/// Converts a decimal sum, divided by the optional count, to the result type: a decimal, BIGINT or an interval. An
/// overflow gives null for `try_sum` and `try_avg`, and for numbers outside ANSI mode.
pub(super) fn narrowed(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let scale_of = |data_type: &DataType| match data_type {
        DataType::Decimal128(_, scale) | DataType::Decimal256(_, scale) => *scale,
        _ => 0,
    };
    let (from, to) = (scale_of(args[0].data_type()), scale_of(call.returns));
    let sums = compute::cast(&args[0], &DataType::Decimal256(76, from))?;
    let (sums, counts) = (sums.as_primitive::<Decimal256Type>(), args.get(1).map(numbers::<Int64Type>).transpose()?);

    let fits = |value: &i128| match call.returns {
        DataType::Decimal128(precision, _) => value.unsigned_abs() < 10u128.pow(u32::from(*precision)),
        other if other.primitive_width() == Some(4) => i32::try_from(*value).is_ok(),
        _ => i64::try_from(*value).is_ok(),
    };
    let is_lenient = call.name.starts_with("try_") || (!call.rules.ansi && call.returns.is_numeric());

    let results = each::<Decimal128Type>(args, |row| {
        let mut value = sums.value(row);
        if is_lenient && !call.returns.is_numeric() && value.to_i128().filter(fits).is_none() {
            // Spark sums intervals in their own type.
            return Ok(None);
        }
        if let Some(counts) = &counts {
            let count = i256::from(counts.value(row).max(1));
            value =
                (value * i256::from(10i64.pow(u32::from(to.abs_diff(from)))) + (count >> 1u8) * value.signum()) / count;
        }
        match value.to_i128().filter(fits) {
            None if !is_lenient => {
                Err(overflow(if call.returns.is_integer() { "long" } else { "sum" }, Some("try_sum")))
            }
            value => Ok(value),
        }
    })?;

    match call.returns {
        DataType::Decimal128(..) => Ok(Arc::new(results.with_data_type(call.returns.clone()))),
        other => reinterpreted(&(Arc::new(results.unary::<_, Int64Type>(|value| value as i64)) as ArrayRef), other),
    }
}
