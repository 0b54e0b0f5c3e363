//! The last step of aggregates, as scalar functions: of a sum and a count, or of the list of all values of a group.

use std::sync::Arc;

use andiron_values::keys::{normalized, reinterpreted};
use andiron_values::{Exception, SparkError};
use arrow::array::{Array, ArrayRef, AsArray, Float32Array, Float64Array, StructArray, UInt32Array};
use arrow::compute::{self, SortOptions};
use arrow::datatypes::{DataType, Decimal128Type, Decimal256Type, Float32Type, Float64Type, Int64Type, i256};
use arrow::row::{RowConverter, Rows, SortField};
use indexmap::{IndexMap, IndexSet};

use super::arithmetic::overflow;
use super::table::{ArrayResult, Call, Lists, bytes, each, each_bytes, element_of, list, numbers, range};

fn keys(columns: &[ArrayRef], options: impl Fn(usize) -> SortOptions) -> Result<Rows, SparkError> {
    let fields =
        columns.iter().enumerate().map(|(i, c)| SortField::new_with_options(c.data_type().clone(), options(i)));
    let columns = columns.iter().map(normalized).collect::<Result<Vec<_>, _>>()?;
    Ok(RowConverter::new(fields.collect())?.convert_columns(&columns)?)
}

fn ascending(values: &ArrayRef) -> Result<Rows, SparkError> {
    keys(std::slice::from_ref(values), |_| SortOptions::default())
}

fn is_set(flag: &ArrayRef) -> bool {
    flag.as_boolean().true_count() > 0
}

/// For each list, those of `values` that `choose` gives for its row and the indexes of its elements.
fn chosen(
    call: &Call<'_>,
    lists: &ArrayRef,
    values: &ArrayRef,
    choose: impl Fn(usize, Vec<usize>) -> Option<Vec<usize>>,
) -> ArrayResult {
    let (lists, mut out, mut places) = (list(lists)?, Lists::new(), Vec::new());
    for row in 0..lists.len() {
        let own = choose(row, range(lists.value_offsets(), row).collect());
        places.extend(own.iter().flatten().map(|at| *at as u32));
        out.end(places.len(), own.is_some())?;
    }
    out.finish(compute::take(values, &UInt32Array::from(places), None)?, call.returns)
}

/// `collect_list` in Spark's type, which has no nulls.
pub fn all_values(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    chosen(call, &args[0], list(&args[0])?.values(), |_, all| Some(all))
}

/// `collect_set`. Spark's order is unspecified; sorting makes ours the same in every run.
pub fn sorted_values(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let lists = list(&args[0])?;
    let keys = ascending(lists.values())?;
    chosen(call, &args[0], lists.values(), |_, mut all| {
        all.sort_by_key(|at| keys.row(*at));
        Some(all)
    })
}

/// The first fields of structs, sorted by the other fields. The further arguments are DISTINCT, and for each sort key
/// whether it descends and whether nulls come first.
pub fn in_order(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let lists = list(&args[0])?;
    let (values, order) = lists.values().as_struct().columns().split_at(1);
    let options = |i: usize| SortOptions::new(is_set(&args[2 + 2 * i]), is_set(&args[3 + 2 * i]));
    let order = (!order.is_empty()).then(|| keys(order, options)).transpose()?;
    let distinct = is_set(&args[1]).then(|| ascending(&values[0])).transpose()?;
    chosen(call, &args[0], &values[0], |_, mut all| {
        if let Some(order) = &order {
            all.sort_by_key(|at| order.row(*at));
        }
        if let Some(keys) = &distinct {
            let mut seen = IndexSet::new();
            all.retain(|at| seen.insert(keys.row(*at)));
        }
        Some(all)
    })
}

/// The first so many values, or null if there is none.
pub fn first_values(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let most = numbers::<Int64Type>(&args[1])?;
    chosen(call, &args[0], list(&args[0])?.values(), |row, mut all| {
        all.truncate(most.value(row) as usize);
        (!all.is_empty()).then_some(all)
    })
}

/// `listagg` of strings or binary values, with a delimiter.
pub fn joined(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let lists = list(&args[0])?;
    let (values, delimiters) = (bytes(lists.values())?, bytes(&args[1])?);
    let joined = each_bytes(&args[..1], |row| {
        let own: Vec<&[u8]> = range(lists.value_offsets(), row).map(|at| values.value(at)).collect();
        let delimiter: &[u8] = if delimiters.is_null(row) { &[] } else { delimiters.value(row) };
        Ok((!own.is_empty()).then(|| own.join(delimiter)))
    })?;
    Ok(compute::cast(&joined, call.returns)?)
}

/// Exact percentiles of structs of a value and its frequency. The further arguments are the list of percentages, and
/// whether the order descends.
pub fn percentiles(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let (lists, percentages, descends) = (list(&args[0])?, list(&args[1])?, is_set(&args[2]));
    let pairs = lists.values().as_struct();
    let (values, counts) = (numbers::<Float64Type>(pairs.column(0))?, numbers::<Int64Type>(pairs.column(1))?);
    let (mut out, mut results) = (Lists::new(), Vec::new());
    for row in 0..lists.len() {
        let mut sorted: Vec<_> =
            range(lists.value_offsets(), row).map(|at| (values.value(at), counts.value(at))).collect();
        sorted.sort_by(|a, b| if descends { b.0.total_cmp(&a.0) } else { a.0.total_cmp(&b.0) });
        let mut total = 0i64;
        for (_, count) in &mut sorted {
            if *count < 0 {
                let message = format!(
                    "Found the negative value in the frequency: {count}, but expected a positive integral value."
                );
                return Err(SparkError::new(
                    Exception::IllegalArgument,
                    "NEGATIVE_VALUES_IN_FREQUENCY_EXPRESSION",
                    "22003",
                    message,
                ));
            }
            total = total.saturating_add(*count);
            *count = total;
        }
        let at = |rank: f64| sorted[sorted.partition_point(|(_, end)| *end <= rank as i64).min(sorted.len() - 1)].0;
        for percentage in numbers::<Float64Type>(&percentages.value(row))?.values().iter().filter(|_| total > 0) {
            let rank = (total - 1) as f64 * percentage;
            results.push(match (at(rank.floor()), at(rank.ceil())) {
                _ if call.name == "percentile_disc" => at(((total as f64 * percentage).ceil() - 1.0).max(0.0)),
                (low, high) if low == high => low,
                (low, high) if call.name == "percentile_by_difference" && (high - low).is_finite() => {
                    low + (rank - rank.floor()) * (high - low)
                }
                (low, high) => (rank.ceil() - rank) * low + (rank - rank.floor()) * high,
            });
        }
        out.end(results.len(), total > 0 && percentages.value_length(row) > 0)?;
    }
    out.finish(Arc::new(Float64Array::from(results)), call.returns)
}

/// `percentile_approx`, without an error: for each percentage the least value that so many values do not exceed.
pub fn quantiles(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let (lists, percentages) = (list(&args[0])?, list(&args[1])?);
    let (keys, shares) = (ascending(lists.values())?, numbers::<Float64Type>(percentages.values())?);
    chosen(call, &args[0], lists.values(), |row, mut all| {
        all.sort_by_key(|at| keys.row(*at));
        let rank = |at: usize| ((shares.value(at) * all.len() as f64).ceil() as usize).saturating_sub(1);
        let found: Option<Vec<_>> =
            range(percentages.value_offsets(), row).map(|at| all.get(rank(at)).copied()).collect();
        found.filter(|found| !found.is_empty())
    })
}

/// The most frequent value, the first of them if there are several.
pub fn mode(_: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let lists = list(&args[0])?;
    let keys = ascending(lists.values())?;
    let places = (0..lists.len()).map(|row| {
        let mut counts = IndexMap::new();
        range(lists.value_offsets(), row).for_each(|at| counts.entry(keys.row(at)).or_insert((0usize, at)).0 += 1);
        counts.values().rev().max_by_key(|(count, _)| *count).map(|(_, at)| *at as u32)
    });
    Ok(compute::take(lists.values(), &places.collect::<UInt32Array>(), None)?)
}

/// With this seed Spark chooses among bins that are equally close.
const HISTOGRAM_SEED: u64 = 31183;

/// The linear congruential generator that `java.util.Random` specifies.
struct JavaRandom(u64);

impl JavaRandom {
    const MULTIPLIER: u64 = 0x5_DEEC_E66D;

    fn new(seed: u64) -> Self {
        Self(seed ^ Self::MULTIPLIER)
    }

    fn double(&mut self) -> f64 {
        let [high, low] = [26, 27].map(|bits| {
            self.0 = self.0.wrapping_mul(Self::MULTIPLIER).wrapping_add(11) % (1 << 48);
            self.0 >> (48 - bits)
        });
        ((high << 27) + low) as f64 / (1u64 << 53) as f64
    }
}

/// The bin that is closest to the one before it.
fn closest(bins: &[(f64, f64)], random: &mut JavaRandom) -> usize {
    let gap = |at: usize| bins[at].0 - bins[at - 1].0;
    let (mut best, mut ties) = (1, 1.0);
    for at in 2..bins.len() {
        if gap(at) < gap(best) {
            (best, ties) = (at, 1.0);
        } else if gap(at) == gap(best) {
            ties += 1.0;
            best = if random.double() <= 1.0 / ties { at } else { best };
        }
    }
    best
}

/// The streaming histogram of Ben-Haim and Tom-Tov: when there is one bin too many, the two closest are merged.
pub fn histogram(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let (lists, sizes) = (list(&args[0])?, numbers::<Int64Type>(&args[1])?);
    let DataType::Struct(fields) = element_of(call.returns) else {
        return Err(SparkError::internal("a histogram's type"));
    };
    let (values, mut out, mut all) = (numbers::<Float64Type>(lists.values())?, Lists::new(), Vec::new());
    for row in 0..lists.len() {
        let mut bins: Vec<(f64, f64)> = Vec::new();
        let mut random = JavaRandom::new(HISTOGRAM_SEED);
        for value in &values.values()[range(lists.value_offsets(), row)] {
            match bins.binary_search_by(|bin| bin.0.total_cmp(value)) {
                Ok(at) => bins[at].1 += 1.0,
                Err(at) => bins.insert(at, (*value, 1.0)),
            }
            if bins.len() as i64 > sizes.value(row) {
                let at = closest(&bins, &mut random);
                let ((a, n), (b, m)) = (bins[at - 1], bins.remove(at));
                bins[at - 1] = (a * (n / (n + m)) + b / (n + m) * m, n + m);
            }
        }
        all.extend_from_slice(&bins);
        out.end(all.len(), !bins.is_empty())?;
    }
    let (x, y): (Vec<f64>, Vec<f64>) = all.into_iter().unzip();
    let x = reinterpreted(&(Arc::new(Float64Array::from(x)) as ArrayRef), fields[0].data_type())?;
    out.finish(Arc::new(StructArray::try_new(fields, vec![x, Arc::new(Float64Array::from(y))], None)?), call.returns)
}

/// `vector_sum` and `vector_avg`. Vectors with a null element are skipped.
pub fn vectors(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let (lists, mut out, mut all) = (list(&args[0])?, Lists::new(), Vec::<f32>::new());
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
            for (own, value) in all[start..].iter_mut().zip(numbers::<Float32Type>(&vector)?.values()) {
                *own += if call.name == "vector_sum" { *value } else { (value - *own) * (1.0 / count as f32) };
            }
        }
        out.end(all.len(), count > 0)?;
    }
    out.finish(Arc::new(Float32Array::from(all)), call.returns)
}

/// A decimal sum, divided by a count if one follows, in the type of the result: a decimal, a BIGINT or an interval.
/// What does not fit is null for `try_sum` and `try_avg`, and for numbers outside ANSI mode.
pub fn narrowed(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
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
