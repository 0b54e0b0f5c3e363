//! Tuple sketches: theta sketches with a number for each key. `INT` says whether that is an INT or a DOUBLE.

use std::sync::Arc;

use andiron_function_def::properties::DefaultArg;
use andiron_function_def::summary::{Summary, SummaryCall, SummaryResult, aggregate};
use andiron_function_def::table::{
    Arg, ArrayResult, Call, FunctionDef, KernelFn, Nulls, ReturnType, bytes, define, each, each_bytes, numbers, text,
};
use andiron_values::SparkError;
use arrow::array::{Array, ArrayRef, AsArray};
use arrow::datatypes::{Float64Type, Int32Type, Int64Type};
use datasketches::codec::{BytesReader, BytesWriter, Value};
use datasketches::error::{Error, ErrorKind};
use datasketches::hash::value::raw_bytes;
use datasketches::tuple::{
    CompactTupleSketch, TupleANotB, TupleIntersection, TupleSketchBuilder, TupleUnion, TupleUnionBuilder,
};

use crate::sketches::input::{
    BINARY, Family, LG_K, LG_K_DEFAULT, check_family, each_key, invalid_constant, invalid_sketch, unsupported_size,
};
use crate::sketches::theta;

const FAMILY: u8 = 9;
const KEY: Arg = Arg::OneOf(&[theta::KEY, Arg::Double, Arg::Text]);
const SIZE: Arg = Arg::Constant(&Arg::Int, "lgNomEntries");
const MODE: Arg = Arg::Constant(&Arg::Text, "mode");
const SUM: DefaultArg = DefaultArg::Text("sum");

macro_rules! family {
    ($suffix:literal, $int:literal, $number:ident, $total:ident) => {
        (
            &[
                define(
                    concat!("tuple_sketch_estimate", $suffix),
                    &[BINARY],
                    ReturnType::Double,
                    Nulls::Given,
                    property::<$int>,
                ),
                define(
                    concat!("tuple_sketch_theta", $suffix),
                    &[BINARY],
                    ReturnType::Double,
                    Nulls::Given,
                    property::<$int>,
                ),
                define(
                    concat!("tuple_sketch_summary", $suffix),
                    &[BINARY, MODE],
                    ReturnType::$total,
                    Nulls::Given,
                    total::<$int>,
                )
                .defaults(&[SUM]),
                union_of(concat!("tuple_union", $suffix), combine::<$int>),
                union_of(concat!("tuple_union_theta", $suffix), combine::<$int>),
                intersection_of(concat!("tuple_intersection", $suffix), combine::<$int>),
                intersection_of(concat!("tuple_intersection_theta", $suffix), combine::<$int>),
                difference_of(concat!("tuple_difference", $suffix), difference::<$int>),
                difference_of(concat!("tuple_difference_theta", $suffix), difference::<$int>),
            ],
            &[
                aggregate(
                    concat!("tuple_sketch_agg", $suffix),
                    &[KEY, Arg::$number, SIZE, MODE],
                    ReturnType::Bytes,
                    summary::<$int>,
                )
                .defaults(&[LG_K_DEFAULT, SUM])
                .parameters(&["key", "summary", "lgNomEntries", "mode"]),
                aggregate(
                    concat!("tuple_union_agg", $suffix),
                    &[BINARY, SIZE, MODE],
                    ReturnType::Bytes,
                    summary::<$int>,
                )
                .defaults(&[LG_K_DEFAULT, SUM])
                .parameters(&["child", "lgNomEntries", "mode"]),
                aggregate(
                    concat!("tuple_intersection_agg", $suffix),
                    &[BINARY, MODE],
                    ReturnType::Bytes,
                    summary::<$int>,
                )
                .defaults(&[SUM]),
            ],
        )
    };
}

pub(crate) const DOUBLE: Family = family!("_double", false, Double, Double);
pub(crate) const INTEGER: Family = family!("_integer", true, Int, Long);

const fn union_of(name: &'static str, run: KernelFn) -> FunctionDef {
    define(name, &[BINARY, BINARY, SIZE, MODE], ReturnType::Bytes, Nulls::Given, run)
        .defaults(&[LG_K_DEFAULT, SUM])
        .parameters(&["first", "second", "lgNomEntries", "mode"])
}

const fn intersection_of(name: &'static str, run: KernelFn) -> FunctionDef {
    define(name, &[BINARY, BINARY, MODE], ReturnType::Bytes, Nulls::Given, run).defaults(&[SUM])
}

const fn difference_of(name: &'static str, run: KernelFn) -> FunctionDef {
    define(name, &[BINARY, BINARY], ReturnType::Bytes, Nulls::Given, run)
}

/// How the numbers of one key are combined. A sketch stores the ordinal.
#[derive(Clone, Copy)]
enum Mode<const INT: bool> {
    Sum,
    Min,
    Max,
    AlwaysOne,
}

impl<const INT: bool> Mode<INT> {
    const ALL: [(Self, &str); 4] =
        [(Self::Sum, "sum"), (Self::Min, "min"), (Self::Max, "max"), (Self::AlwaysOne, "alwaysone")];

    fn parse(text: &str, function: &str) -> Result<Self, SparkError> {
        Self::ALL.iter().find(|(_, name)| name.eq_ignore_ascii_case(text)).map(|(mode, _)| *mode).ok_or_else(|| {
            invalid_constant(
                function,
                format!("mode '{text}' is not supported. Valid modes are: sum, min, max, alwaysone"),
            )
        })
    }
}

/// The Java library's `IntegerSummary` or `DoubleSummary`.
#[derive(Clone, Copy)]
struct Number<const INT: bool>(f64, Mode<INT>);

type Sketch<const INT: bool> = CompactTupleSketch<Number<INT>>;
type Combiner<const INT: bool> = Box<dyn Fn(&mut Number<INT>, &Number<INT>) + Send + Sync>;

impl<const INT: bool> Mode<INT> {
    fn neutral(self) -> Number<INT> {
        Number([0.0, f64::INFINITY, f64::NEG_INFINITY, 1.0][self as usize], self)
    }

    fn update(self, number: &mut Number<INT>, value: f64) {
        let combined = match self {
            Self::Sum if INT => (number.0 as i32).wrapping_add(value as i32).into(),
            Self::Sum => number.0 + value,
            Self::Min => number.0.min(value),
            Self::Max => number.0.max(value),
            Self::AlwaysOne => 1.0,
        };
        *number = Number(combined, self);
    }

    fn combiner(self) -> Combiner<INT> {
        Box::new(move |number, other| self.update(number, other.0))
    }
}

impl<const INT: bool> Value for Number<INT> {
    fn encode(&self, out: &mut BytesWriter) {
        if INT {
            out.write_i32_le(self.0 as i32)
        } else {
            out.write_f64_le(self.0)
        }
        out.write_u8(self.1 as u8);
    }

    fn decode(input: &mut BytesReader<'_>) -> Result<Self, Error> {
        let value = if INT { i32::decode(input)?.into() } else { f64::decode(input)? };
        let mode = input.read_u8().ok().and_then(|ordinal| Mode::ALL.get(usize::from(ordinal)).copied());
        Ok(Self(value, mode.ok_or_else(|| Error::new(ErrorKind::InvalidData, "invalid mode"))?.0))
    }
}

fn read<const INT: bool>(sketch: &[u8], function: &str) -> Result<Sketch<INT>, SparkError> {
    check_family(sketch, FAMILY, "Tuple", function)?;
    Sketch::deserialize_frame(sketch).map(|(sketch, _)| sketch).map_err(|_| invalid_sketch("Tuple", function))
}

/// Reads the second operand of a set operation. The keys of a theta sketch get the mode's neutral number; the library
/// has no such conversion, so this writes the tuple sketch's bytes.
fn read_operand<const INT: bool>(sketch: &[u8], mode: Mode<INT>, function: &str) -> Result<Sketch<INT>, SparkError> {
    if !function.contains("_theta_") {
        return read(sketch, function);
    }
    let keys = theta::read(sketch, function)?;
    if keys.is_empty() {
        let union = TupleUnionBuilder::default().build_with(mode.combiner()).map_err(SparkError::internal)?;
        return Ok(union.to_sketch(true));
    }
    let mut out = BytesWriter::with_capacity(sketch.len());
    // The words of the preamble, the version, the family, the type "compact", an unused byte and the flags.
    out.write_slice(&[3, 3, FAMILY, 1, 0, 0]);
    out.write_u16_le(keys.seed_hash());
    out.write_u64_le(keys.num_retained() as u64);
    out.write_u64_le(keys.theta64());
    for key in keys.iter() {
        out.write_u64_le(key.hash());
        mode.neutral().encode(&mut out);
    }
    read(&out.into_bytes(), function)
}

fn property<const INT: bool>(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let sketches = bytes(&args[0])?;
    let of = if call.name.contains("theta") { Sketch::theta } else { Sketch::estimate };
    Ok(Arc::new(each::<Float64Type>(args, |row| Ok(Some(of(&read::<INT>(sketches.value(row), call.name)?))))?))
}

/// Combines the numbers of all retained keys.
fn total<const INT: bool>(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let sketches = bytes(&args[0])?;
    let modes = text(&args[1])?;
    let totals = each::<Float64Type>(args, |row| {
        let sketch = read::<INT>(sketches.value(row), call.name)?;
        let values = sketch.iter().map(|entry| entry.summary().0);
        Ok(Some(match Mode::<INT>::parse(modes.value(row), call.name)? {
            Mode::Sum => values.fold(0.0, |sum, value| sum + value),
            Mode::Min => values.min_by(f64::total_cmp).unwrap_or(0.0),
            Mode::Max => values.max_by(f64::total_cmp).unwrap_or(0.0),
            Mode::AlwaysOne => sketch.num_retained() as f64,
        }))
    })?;
    Ok(if INT { Arc::new(totals.unary::<_, Int64Type>(|total| total as i64)) } else { Arc::new(totals) })
}

fn combine<const INT: bool>(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let left = bytes(&args[0])?;
    let right = bytes(&args[1])?;
    let modes = text(&args[args.len() - 1])?;
    each_bytes(args, |row| {
        let lg_k = args[2].as_primitive_opt::<Int32Type>().map(|sizes| sizes.value(row));
        let mut combined = Combined::<INT>::new(call.name, lg_k, modes.value(row))?;
        combined.add(&read(left.value(row), call.name)?)?;
        combined.add(&read_operand(right.value(row), combined.mode, call.name)?)?;
        combined.result().map(Some)
    })
}

fn difference<const INT: bool>(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let left = bytes(&args[0])?;
    let right = bytes(&args[1])?;
    each_bytes(args, |row| {
        let left = read::<INT>(left.value(row), call.name)?;
        let rest =
            TupleANotB::default().compute(&left, &read_operand::<INT>(right.value(row), Mode::Sum, call.name)?, true);
        Ok(Some(rest.map_err(|_| invalid_sketch("Tuple", call.name))?.serialize()))
    })
}

fn summary<const INT: bool>(call: &SummaryCall<'_>) -> SummaryResult {
    let (lg_k, mode): (_, String) =
        if call.constants.len() == 2 { (call.constant(0)?, call.constant(1)?) } else { (None, call.constant(0)?) };
    Ok(Box::new(Combined::<INT>::new(call.name, lg_k, &mode)?))
}

enum Operation<const INT: bool> {
    Union(TupleUnion<Number<INT>, Combiner<INT>>, u8),
    Intersection(TupleIntersection<Number<INT>, Combiner<INT>>),
}

struct Combined<'a, const INT: bool> {
    function: &'a str,
    mode: Mode<INT>,
    operation: Operation<INT>,
}

impl<'a, const INT: bool> Combined<'a, INT> {
    /// A union has a size, an intersection has none.
    fn new(function: &'a str, lg_k: Option<i32>, mode: &str) -> Result<Self, SparkError> {
        let mode = Mode::parse(mode, function)?;
        let operation = match lg_k.map(theta::checked_size) {
            Some(Ok(lg_k)) => {
                let union = TupleUnionBuilder::default().lg_k(lg_k).build_with(mode.combiner());
                Operation::Union(union.map_err(unsupported_size)?, lg_k)
            }
            Some(Err(reason)) => return Err(invalid_constant(function, reason)),
            None => Operation::Intersection(TupleIntersection::new(mode.combiner())),
        };
        Ok(Self { function, mode, operation })
    }

    fn add(&mut self, sketch: &Sketch<INT>) -> Result<(), SparkError> {
        let added = match &mut self.operation {
            Operation::Union(union, _) => union.update(sketch),
            Operation::Intersection(intersection) => intersection.update(sketch),
        };
        added.map_err(|_| invalid_sketch("Tuple", self.function))
    }
}

impl<const INT: bool> Summary for Combined<'_, INT> {
    fn update(&mut self, args: &[ArrayRef]) -> Result<(), SparkError> {
        let ([keys, values], Operation::Union(union, lg_k)) = (args, &mut self.operation) else {
            return bytes(&args[0])?.iter().flatten().try_for_each(|sketch| self.add(&read(sketch, self.function)?));
        };
        let values = numbers::<Float64Type>(values)?;
        let mut sketch = TupleSketchBuilder::default()
            .lg_k(*lg_k)
            .build_with(|| self.mode.neutral(), |number, value| self.mode.update(number, value))
            .map_err(SparkError::internal)?;
        each_key(keys, |row, key| {
            if values.is_valid(row) {
                sketch.update(raw_bytes::from_slice(key), values.value(row));
            }
        })?;
        union.update(&sketch).map_err(SparkError::internal)
    }

    fn merge(&mut self, state: &[u8]) -> Result<(), SparkError> {
        if state.is_empty() { Ok(()) } else { self.add(&read(state, self.function)?) }
    }

    /// Empty for an intersection that has had no input.
    fn state(&self) -> Result<Vec<u8>, SparkError> {
        let sketch = match &self.operation {
            Operation::Union(union, _) => Some(union.to_sketch(true)),
            Operation::Intersection(intersection) => intersection.to_sketch(true),
        };
        Ok(sketch.as_ref().map(Sketch::serialize).unwrap_or_default())
    }

    fn result(&self) -> Result<Vec<u8>, SparkError> {
        let state = self.state()?;
        if state.is_empty() { Self::new(self.function, Some(LG_K.into()), "sum")?.state() } else { Ok(state) }
    }

    fn memory_bytes(&self) -> usize {
        match &self.operation {
            Operation::Union(union, _) => union.estimated_size(),
            Operation::Intersection(intersection) => intersection.estimated_size(),
        }
    }
}
