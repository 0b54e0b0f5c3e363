//! Aggregates that need all their values: they are gathered in a list first, and what makes the result of the list is here.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, Float64Array, UInt32Array};
use arrow::compute::{self, SortOptions};
use arrow::datatypes::{DataType, Decimal128Type, Decimal256Type, Float64Type, Int64Type, i256};

use super::arithmetic::{out_of_range, overflow};
use super::lists::Keys;
use super::table::{Call, Lists, Out, each, element_of, list, numbers, range};
use crate::SparkError;

/// The values of every row's list, each list by itself.
fn of_each(lists: &ArrayRef, make: impl Fn(&[f64]) -> Option<f64>) -> Out {
    let lists = list(lists)?;
    let values = numbers::<Float64Type>(lists.values())?;
    let results: Float64Array = (0..lists.len())
        .map(|row| if lists.is_null(row) { None } else { make(&values.values()[range(lists.value_offsets(), row)]) })
        .collect();
    Ok(Arc::new(results))
}

/// How many values there are, and the sums of the second to fourth powers of their distances from the mean, gathered value by
/// value as Spark gathers them.
fn moments(values: &[f64]) -> (f64, [f64; 3]) {
    let (mut n, mut mean, mut m2, mut m3, mut m4) = (0.0f64, 0.0f64, 0.0f64, 0.0f64, 0.0f64);
    for value in values {
        n += 1.0;
        let delta = value - mean;
        let step = delta / n;
        mean += step;
        let second = m2 + delta * (delta - step);
        let third = m3 - 3.0 * step * second + delta * (delta * delta - step * step);
        m4 += -4.0 * step * third - 6.0 * step * step * second + delta * (delta * delta * delta - step * step * step);
        (m2, m3) = (second, third);
    }
    (n, [m2, m3, m4])
}

pub(crate) fn skewness(_: &Call<'_>, args: &[ArrayRef]) -> Out {
    of_each(&args[0], |values| {
        let (n, [m2, m3, _]) = moments(values);
        (n > 0.0 && m2 != 0.0).then(|| n.sqrt() * m3 / (m2 * m2 * m2).sqrt())
    })
}

pub(crate) fn kurtosis(_: &Call<'_>, args: &[ArrayRef]) -> Out {
    of_each(&args[0], |values| {
        let (n, [m2, _, m4]) = moments(values);
        (n > 0.0 && m2 != 0.0).then(|| n * m4 / (m2 * m2) - 3.0)
    })
}

pub(crate) fn product(_: &Call<'_>, args: &[ArrayRef]) -> Out {
    of_each(&args[0], |values| if values.is_empty() { None } else { Some(values.iter().product()) })
}

/// The shares that are asked for: one, or several for a list of results.
fn shares(array: &ArrayRef) -> Result<Vec<f64>, SparkError> {
    if array.is_empty() {
        return Ok(Vec::new());
    }
    let values = match array.data_type() {
        DataType::List(_) => numbers::<Float64Type>(&list(array)?.value(0))?,
        _ => numbers::<Float64Type>(&array.slice(0, 1))?,
    };
    match values.iter().flatten().find(|share| !(0.0..=1.0).contains(share)) {
        Some(wrong) => Err(SparkError::analysis(
            "DATATYPE_MISMATCH.VALUE_OUT_OF_RANGE",
            "42K09",
            format!("The `percentage` must be between [0.0, 1.0] (current value = {wrong})."),
        )),
        None => Ok(values.values().to_vec()),
    }
}

/// `percentile` and `median`: between two values the result lies between them.
pub(crate) fn percentile(call: &Call<'_>, args: &[ArrayRef]) -> Out {
    let shares = shares(&args[1])?;
    let lists = list(&args[0])?;
    let values = numbers::<Float64Type>(lists.values())?;
    let several = matches!(call.returns, DataType::List(_));
    let (mut out, mut rows): (Vec<Option<f64>>, Lists) = (Vec::new(), Lists::new());
    for row in 0..lists.len() {
        let mut sorted = values.values()[range(lists.value_offsets(), row)].to_vec();
        sorted.sort_by(f64::total_cmp);
        let known = !sorted.is_empty();
        for share in &shares {
            #[allow(clippy::cast_precision_loss, reason = "as Java does it")]
            let position = sorted.len().saturating_sub(1) as f64 * share;
            #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a place within the list")]
            let (low, high) = (position.floor() as usize, position.ceil() as usize);
            if known {
                let (a, b) = (sorted[low], sorted[high]);
                let exact = if low == high { a } else { (high as f64 - position) * a + (position - low as f64) * b };
                out.push(Some(exact));
            } else if !several {
                out.push(None);
            }
        }
        rows.end(out.len(), known)?;
    }
    let out: ArrayRef = Arc::new(Float64Array::from(out));
    if several { rows.finish(out, call.returns) } else { Ok(out) }
}

/// `percentile_approx`: a value that is there, the first one that so many values do not pass.
pub(crate) fn percentile_approx(call: &Call<'_>, args: &[ArrayRef]) -> Out {
    let shares = shares(&args[1])?;
    let lists = list(&args[0])?;
    let keys = Keys::new(lists.values().data_type(), SortOptions::default())?.of(lists.values())?;
    let several = matches!(call.returns, DataType::List(_)) && !matches!(lists.values().data_type(), DataType::List(_));
    let (mut places, mut rows): (Vec<Option<u32>>, Lists) = (Vec::new(), Lists::new());
    for row in 0..lists.len() {
        let mut sorted: Vec<usize> = range(lists.value_offsets(), row).collect();
        sorted.sort_by(|a, b| keys.row(*a).cmp(&keys.row(*b)));
        for share in &shares {
            #[allow(
                clippy::cast_precision_loss,
                clippy::cast_possible_truncation,
                clippy::cast_sign_loss,
                reason = "a rank"
            )]
            let rank = (share * sorted.len() as f64).ceil() as usize;
            match sorted.get(rank.saturating_sub(1)) {
                Some(at) => places.push(u32::try_from(*at).ok()),
                None if several => {}
                None => places.push(None),
            }
        }
        rows.end(places.len(), !sorted.is_empty())?;
    }
    let values = compute::take(lists.values(), &UInt32Array::from(places), None)?;
    if several { rows.finish(values, call.returns) } else { Ok(values) }
}

/// The most frequent value, the first of them if there are several.
pub(crate) fn mode(_: &Call<'_>, args: &[ArrayRef]) -> Out {
    let lists = list(&args[0])?;
    let keys = Keys::new(lists.values().data_type(), SortOptions::default())?.of(lists.values())?;
    let places: UInt32Array = (0..lists.len())
        .map(|row| {
            let mut counts: HashMap<_, (usize, usize)> = HashMap::new();
            for i in range(lists.value_offsets(), row) {
                counts.entry(keys.row(i)).or_insert((0, i)).0 += 1;
            }
            let most = counts.values().max_by(|a, b| a.0.cmp(&b.0).then(b.1.cmp(&a.1)));
            most.and_then(|(_, at)| u32::try_from(*at).ok())
        })
        .collect();
    Ok(compute::take(lists.values(), &places, None)?)
}

/// `max_by` and `min_by` of structs with the order first and the value second; among equals the last one counts.
pub(crate) fn by_extreme(call: &Call<'_>, args: &[ArrayRef]) -> Out {
    let lists = list(&args[0])?;
    let pairs = lists.values().as_struct();
    let (orders, values) = (pairs.column(0), pairs.column(1));
    let keys = Keys::new(orders.data_type(), SortOptions::default())?.of(orders)?;
    let nulls = orders.logical_nulls();
    let places: UInt32Array = (0..lists.len())
        .map(|row| {
            let known =
                range(lists.value_offsets(), row).filter(|i| nulls.as_ref().is_none_or(|nulls| nulls.is_valid(*i)));
            let best = known.reduce(|best, next| {
                let order = keys.row(best).cmp(&keys.row(next));
                let keep = if call.name == "max_by" { order.is_gt() } else { order.is_lt() };
                if keep { best } else { next }
            });
            best.and_then(|at| u32::try_from(at).ok())
        })
        .collect();
    Ok(compute::take(values, &places, None)?)
}

/// A sum of 256 bits as the decimal or BIGINT that it should be: null or, in ANSI mode, an error if it does not fit.
pub(crate) fn narrowed_sum(call: &Call<'_>, args: &[ArrayRef]) -> Out {
    let lenient = call.name == "try_sum" || !call.rules.ansi;
    match (args[0].data_type(), call.returns) {
        (DataType::Decimal256(..), DataType::Decimal128(precision, scale)) => {
            let (values, limit) = (args[0].as_primitive::<Decimal256Type>(), 10i128.pow(u32::from(*precision)));
            let sums = each::<Decimal128Type>(args, |row| {
                let sum = i256::to_i128(values.value(row)).filter(|sum| sum.abs() < limit);
                if sum.is_none() && !lenient { Err(out_of_range(*precision, *scale)) } else { Ok(sum) }
            })?;
            Ok(Arc::new(sums.with_data_type(call.returns.clone())))
        }
        (DataType::Decimal128(..), DataType::Int64) => {
            let values = args[0].as_primitive::<Decimal128Type>();
            let sums = each::<Int64Type>(args, |row| match i64::try_from(values.value(row)) {
                Ok(sum) => Ok(Some(sum)),
                Err(_) if lenient => Ok(None),
                Err(_) => Err(overflow("long", Some("try_sum"))),
            })?;
            Ok(Arc::new(sums))
        }
        (other, _) => Err(SparkError::internal(format!("a sum of {other} of {}", element_of(other)))),
    }
}

/// `corr` of its sums and the number of rows; a single row has none.
pub(crate) fn correlation(_: &Call<'_>, args: &[ArrayRef]) -> Out {
    let [xy, xx, yy] = [0, 1, 2].map(|i| numbers::<Float64Type>(&args[i]));
    let (xy, xx, yy, count) = (xy?, xx?, yy?, numbers::<Int64Type>(&args[3])?);
    Ok(Arc::new(each::<Float64Type>(args, |row| {
        Ok((count.value(row) > 1).then(|| xy.value(row) / (xx.value(row) * yy.value(row)).sqrt()))
    })?))
}
