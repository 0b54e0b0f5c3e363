//! KLL sketches, which estimate quantiles and ranks.

use std::sync::Arc;

use andiron_function_def::summary::{Summary, SummaryCall, SummaryResult, aggregate};
use andiron_function_def::table::{
    Arg, ArrayResult, Call, ListOffsets, Nulls, ReturnType, bytes, define, each, each_bytes, each_text, numbers, range,
};
use andiron_values::SparkError;
use andiron_values::datetime::Zone;
use andiron_values::print::to_text;
use arrow::array::{Array, ArrayRef, ArrowPrimitiveType, AsArray, PrimitiveArray};
use arrow::datatypes::{Float32Type, Float64Type, Int64Type};
use datasketches::codec::Value;
use datasketches::common::NonNanFloat;
use datasketches::common::SearchCriteria::Inclusive;
use datasketches::kll::{KllSketch, SortedView};

use crate::sketches::input::{self, BINARY, Family, INT, invalid_call, invalid_constant, invalid_sketch, size_in};

const K: Arg = Arg::Constant(&INT, "k");
const RANKS: Arg = Arg::Constant(&Arg::OneOf(&[Arg::Double, Arg::ListOf(&Arg::Double)]), "rank");

macro_rules! family {
    ($suffix:literal, $item:ty, $kind:ident, $input:expr) => {
        (
            &[
                define(
                    concat!("kll_sketch_get_n", $suffix),
                    &[Arg::Bytes],
                    ReturnType::Long,
                    Nulls::Given,
                    count::<$item>,
                ),
                define(
                    concat!("kll_sketch_to_string", $suffix),
                    &[Arg::Bytes],
                    ReturnType::Text,
                    Nulls::Given,
                    describe::<$item>,
                ),
                define(
                    concat!("kll_sketch_merge", $suffix),
                    &[Arg::Bytes; 2],
                    ReturnType::Bytes,
                    Nulls::Given,
                    merge::<$item>,
                ),
                define(
                    concat!("kll_sketch_get_quantile", $suffix),
                    &[Arg::Bytes, RANKS],
                    ReturnType::ForEach(&ReturnType::$kind),
                    Nulls::Given,
                    quantiles::<$item>,
                ),
                define(
                    concat!("kll_sketch_get_rank", $suffix),
                    &[Arg::Bytes, Arg::Constant(&Arg::OneOf(&[Arg::$kind, Arg::ListOf(&Arg::$kind)]), "quantile")],
                    ReturnType::ForEach(&ReturnType::Double),
                    Nulls::Given,
                    ranks::<$item>,
                ),
            ],
            &[
                aggregate(concat!("kll_sketch_agg", $suffix), &[$input, K], ReturnType::Bytes, summary::<$item>)
                    .least(1),
                aggregate(concat!("kll_merge_agg", $suffix), &[BINARY, K], ReturnType::Bytes, summary::<$item>)
                    .least(1),
            ],
        )
    };
}

pub(crate) const BIGINT: Family = family!("_bigint", Int64Type, Long, Arg::Integral);
pub(crate) const FLOAT: Family = family!("_float", Float32Type, Float, input::FLOAT);
pub(crate) const DOUBLE: Family = family!("_double", Float64Type, Double, Arg::OneOf(&[input::DOUBLE, input::FLOAT]));

/// A type of the values in a sketch.
trait Item: ArrowPrimitiveType {
    type Stored: Value + Clone + Ord + Send + Sync;
    const JAVA_CLASS: &str;
    /// `None` for NaN, which a sketch ignores.
    const STORE: fn(Self::Native) -> Option<Self::Stored>;
    const LOAD: fn(Self::Stored) -> Self::Native;
}

impl Item for Int64Type {
    type Stored = i64;
    const JAVA_CLASS: &str = "LongsSketch";
    const STORE: fn(i64) -> Option<i64> = Some;
    const LOAD: fn(i64) -> i64 = |value| value;
}

impl Item for Float32Type {
    type Stored = NonNanFloat<f32>;
    const JAVA_CLASS: &str = "FloatsSketch";
    const STORE: fn(f32) -> Option<Self::Stored> = |value| NonNanFloat::<f32>::new(value).ok();
    const LOAD: fn(Self::Stored) -> f32 = NonNanFloat::into_inner;
}

impl Item for Float64Type {
    type Stored = NonNanFloat<f64>;
    const JAVA_CLASS: &str = "DoublesSketch";
    const STORE: fn(f64) -> Option<Self::Stored> = |value| NonNanFloat::<f64>::new(value).ok();
    const LOAD: fn(Self::Stored) -> f64 = NonNanFloat::into_inner;
}

fn read<T: Item>(sketch: &[u8], function: &str) -> Result<KllSketch<T::Stored>, SparkError> {
    KllSketch::deserialize_frame(sketch).map(|(sketch, _)| sketch).map_err(|_| invalid_sketch("KLL", function))
}

fn count<T: Item>(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let sketches = bytes(&args[0])?;
    let count = |row| Ok(Some(read::<T>(sketches.value(row), call.name)?.total_weight().cast_signed()));
    Ok(Arc::new(each::<Int64Type>(args, count)?))
}

fn merge<T: Item>(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let (left, right) = (bytes(&args[0])?, bytes(&args[1])?);
    each_bytes(args, |row| {
        let mut merged = Merged::<T> { function: call.name, sketch: None };
        merged.add(left.value(row))?;
        merged.add(right.value(row))?;
        merged.result().map(Some)
    })
}

fn quantiles<T: Item>(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    look_up::<T, Float64Type, T>(call, args, |view, rank| {
        let reason = "the quantile value must be between 0.0 and 1.0 (inclusive)";
        let found = view.quantile(rank, Inclusive);
        Ok(found.map_err(|_| invalid_call("KLL_SKETCH_INVALID_QUANTILE_RANGE", call.name, reason))?.map(T::LOAD))
    })
}

fn ranks<T: Item>(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    look_up::<T, T, Float64Type>(call, args, |view, value| Ok(T::STORE(value).and_then(|it| view.rank(&it, Inclusive))))
}

/// Applies `find` to the second argument, or to each of its elements. It finds nothing in an empty sketch.
fn look_up<T: Item, In: ArrowPrimitiveType, Out: ArrowPrimitiveType>(
    call: &Call<'_>,
    args: &[ArrayRef],
    find: impl Fn(&SortedView<T::Stored>, In::Native) -> Result<Option<Out::Native>, SparkError>,
) -> ArrayResult {
    let (sketches, lists) = (bytes(&args[0])?, args[1].as_list_opt::<i32>());
    let inputs = numbers::<In>(lists.map_or(&args[1], |lists| lists.values()))?;
    let view = |row| read::<T>(sketches.value(row), call.name).map(|sketch| sketch.sorted_view());
    let result = |view: &_, index| find(view, inputs.value(index))?.ok_or_else(|| invalid_sketch("KLL", call.name));
    let Some(lists) = lists else { return Ok(Arc::new(each::<Out>(args, |row| result(&view(row)?, row).map(Some))?)) };
    if inputs.null_count() > 0 {
        return Err(andiron_values::error::mismatch("UNEXPECTED_NULL", call.name, "The array must not contain null"));
    }

    let (mut rows, mut results) = (ListOffsets::new(), Vec::new());
    for row in 0..call.rows {
        let is_valid = sketches.is_valid(row) && lists.is_valid(row);
        if is_valid {
            let view = view(row)?;
            for index in range(lists.value_offsets(), row) {
                results.push(result(&view, index)?);
            }
        }
        rows.end(results.len(), is_valid)?;
    }
    rows.finish(Arc::new(PrimitiveArray::<Out>::from_iter_values(results)), call.returns)
}

/// The text of the Java library's `toString`.
fn describe<T: Item>(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    const PREAMBLE_BYTES: usize = 20;
    let sketches = bytes(&args[0])?;
    each_text(args, |row, out| {
        let (stored, sketch) = (sketches.value(row), read::<T>(sketches.value(row), call.name)?);
        let retained = sketch.num_retained();
        // The library does not expose its levels. The preamble has their number, and the first begins after the free space.
        let (levels, free) = match stored.get(PREAMBLE_BYTES - 2..) {
            Some([levels, _, a, b, c, d, ..]) => (usize::from(*levels), u32::from_le_bytes([*a, *b, *c, *d]) as usize),
            _ => (1, usize::from(sketch.k()) - retained),
        };
        let extremes = [sketch.min_item(), sketch.max_item()].map(|item| item.cloned().map(T::LOAD));
        let extremes = to_text(&(Arc::new(PrimitiveArray::<T>::from_iter(extremes)) as ArrayRef), Zone::UTC)?;
        let extreme = |index| if sketch.is_empty() { "NaN" } else { extremes.value(index) };
        let lines: [(&str, &dyn std::fmt::Display); 18] = [
            ("K", &sketch.k()),
            ("Dynamic min K", &sketch.min_k()),
            ("M", &stored[6]),
            ("N", &sketch.total_weight()),
            ("Epsilon", &format!("{:.3}%", sketch.normalized_rank_error() * 100.0)),
            ("Epsilon PMF", &format!("{:.3}%", sketch.normalized_pmf_error() * 100.0)),
            ("Empty", &sketch.is_empty()),
            ("Estimation Mode", &sketch.is_estimation_mode()),
            ("Levels", &levels),
            ("Level 0 Sorted", &(stored[3] & 2 != 0)),
            ("Capacity Items", &(free + retained)),
            ("Retained Items", &retained),
            ("Free Space", &free),
            ("ReadOnly", &false),
            (
                "Updatable Storage Bytes",
                &(PREAMBLE_BYTES + 4 * (levels + 1) + size_of::<T::Native>() * (free + retained + 2)),
            ),
            ("Compact Storage Bytes", &stored.len()),
            ("Min Item", &extreme(0)),
            ("Max Item", &extreme(1)),
        ];
        let lines = lines.map(|(name, value)| format!("   {name:23}: {value}\n")).concat();
        *out = format!("\n### KllKll{} Summary:\n{lines}### End sketch summary\n", T::JAVA_CLASS);
        Ok(true)
    })
}

fn summary<T: Item>(call: &SummaryCall<'_>) -> SummaryResult {
    let sketch = call.constant::<Option<i32>>(0)?.map(|k| {
        let k = size_in(8..=65_535, "k", k).map_err(|reason| invalid_constant(call.name, reason))?;
        KllSketch::new(k).map_err(SparkError::internal)
    });
    Ok(Box::new(Merged::<T> { function: call.name, sketch: sketch.transpose()? }))
}

struct Merged<'a, T: Item> {
    function: &'a str,
    /// Unless the call gives `k`, the first sketch does.
    sketch: Option<KllSketch<T::Stored>>,
}

impl<T: Item> Merged<'_, T> {
    fn add(&mut self, other: &[u8]) -> Result<(), SparkError> {
        let other = read::<T>(other, self.function)?;
        match &mut self.sketch {
            Some(own) if own.total_weight().saturating_add(other.total_weight()) >> 60 != 0 => {
                return Err(invalid_sketch("KLL", self.function));
            }
            Some(own) => own.merge(&other),
            none => *none = Some(other),
        }
        Ok(())
    }
}

impl<T: Item> Summary for Merged<'_, T> {
    fn update(&mut self, args: &[ArrayRef]) -> Result<(), SparkError> {
        if !args[0].data_type().is_numeric() {
            return bytes(&args[0])?.iter().flatten().try_for_each(|sketch| self.add(sketch));
        }
        let sketch = self.sketch.get_or_insert_default();
        numbers::<T>(&args[0])?.iter().flatten().filter_map(T::STORE).for_each(|item| sketch.update(item));
        Ok(())
    }

    fn merge(&mut self, state: &[u8]) -> Result<(), SparkError> {
        if state.is_empty() { Ok(()) } else { self.add(state) }
    }

    fn state(&self) -> Result<Vec<u8>, SparkError> {
        Ok(self.sketch.as_ref().map(KllSketch::serialize).unwrap_or_default())
    }

    fn result(&self) -> Result<Vec<u8>, SparkError> {
        Ok(self.sketch.as_ref().unwrap_or(&KllSketch::default()).serialize())
    }

    fn memory_bytes(&self) -> usize {
        self.sketch.as_ref().map_or(0, KllSketch::estimated_size)
    }
}
