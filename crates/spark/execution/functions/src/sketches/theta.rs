//! Theta sketches, which count distinct values and have all set operations.

use std::sync::Arc;

use andiron_function_def::summary::{Summary, SummaryCall, SummaryDef, SummaryResult, aggregate};
use andiron_function_def::table::{
    Arg, ArrayResult, Call, FunctionDef, Nulls, ReturnType, bytes, define, each, each_bytes,
};
use andiron_values::SparkError;
use arrow::array::{ArrayRef, AsArray};
use arrow::datatypes::{Int32Type, Int64Type};
use datasketches::hash::value::raw_bytes;
use datasketches::theta::{
    CompactThetaSketch, ThetaANotB, ThetaIntersection, ThetaSketchBuilder, ThetaUnion, ThetaUnionBuilder,
};

use crate::sketches::input::{
    BINARY, DOUBLE, FLOAT, INT, LG_K, LG_K_DEFAULT, LONG, TEXT, check_family, each_key, invalid_call, invalid_sketch,
    size_in, unsupported_size,
};

const FAMILY: u8 = 3;
pub(crate) const KEY: Arg =
    Arg::OneOf(&[INT, LONG, FLOAT, DOUBLE, TEXT, BINARY, Arg::ListOf(&INT), Arg::ListOf(&LONG)]);
const SIZE: Arg = Arg::Constant(&INT, "lgNomEntries");

pub(crate) const TABLE: &[FunctionDef] = &[
    define("theta_sketch_estimate", &[BINARY], ReturnType::Long, Nulls::Given, estimate),
    define("theta_union", &[BINARY, BINARY, INT], ReturnType::Bytes, Nulls::Given, combine).defaults(&[LG_K_DEFAULT]),
    define("theta_intersection", &[BINARY, BINARY], ReturnType::Bytes, Nulls::Given, combine),
    define("theta_difference", &[BINARY, BINARY], ReturnType::Bytes, Nulls::Given, difference),
];

pub(crate) const AGGREGATES: &[SummaryDef] = &[
    aggregate("theta_sketch_agg", &[KEY, SIZE], ReturnType::Bytes, summary).defaults(&[LG_K_DEFAULT]),
    aggregate("theta_union_agg", &[BINARY, SIZE], ReturnType::Bytes, summary).defaults(&[LG_K_DEFAULT]),
    aggregate("theta_intersection_agg", &[BINARY], ReturnType::Bytes, summary),
];

pub(crate) fn read(sketch: &[u8], function: &str) -> Result<CompactThetaSketch, SparkError> {
    check_family(sketch, FAMILY, "Theta", function)?;
    CompactThetaSketch::deserialize_frame(sketch)
        .map(|(sketch, _)| sketch)
        .map_err(|_| invalid_sketch("Theta", function))
}

fn serialize(sketch: &CompactThetaSketch) -> Vec<u8> {
    // Only the Java library sets this flag.
    const SINGLE_ITEM: u8 = 0x20;
    let mut bytes = sketch.serialize_compressed();
    if sketch.num_retained() == 1 && !sketch.is_estimation_mode() {
        bytes[5] |= SINGLE_ITEM;
    }
    bytes
}

pub(crate) fn checked_size(lg_k: i32) -> Result<u8, String> {
    size_in(4..=26, "lgNomEntries", lg_k)
}

fn estimate(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let sketches = bytes(&args[0])?;
    Ok(Arc::new(each::<Int64Type>(args, |row| {
        Ok(Some(read(sketches.value(row), call.name)?.estimate().round() as i64))
    })?))
}

fn combine(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let (left, right) = (bytes(&args[0])?, bytes(&args[1])?);
    each_bytes(args, |row| {
        let mut combined =
            Combined::new(call.name, args.get(2).map(|sizes| sizes.as_primitive::<Int32Type>().value(row)))?;
        combined.add(left.value(row))?;
        combined.add(right.value(row))?;
        combined.result().map(Some)
    })
}

fn difference(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let (left, right) = (bytes(&args[0])?, bytes(&args[1])?);
    each_bytes(args, |row| {
        let (left, right) = (read(left.value(row), call.name)?, read(right.value(row), call.name)?);
        let rest =
            ThetaANotB::default().compute(&left, &right, true).map_err(|_| invalid_sketch("Theta", call.name))?;
        Ok(Some(serialize(&rest)))
    })
}

fn summary(call: &SummaryCall<'_>) -> SummaryResult {
    Ok(Box::new(Combined::new(call.name, call.constant(0)?)?))
}

enum Operation {
    Union(ThetaUnion, u8),
    Intersection(ThetaIntersection),
}

struct Combined<'a> {
    function: &'a str,
    operation: Operation,
}

impl<'a> Combined<'a> {
    /// A union has a size, an intersection has none.
    fn new(function: &'a str, lg_k: Option<i32>) -> Result<Self, SparkError> {
        let operation = match lg_k.map(checked_size) {
            Some(Ok(lg_k)) => {
                Operation::Union(ThetaUnionBuilder::default().lg_k(lg_k).build().map_err(unsupported_size)?, lg_k)
            }
            Some(Err(reason)) => return Err(invalid_call("SKETCH_INVALID_LG_NOM_ENTRIES", function, &reason)),
            None => Operation::Intersection(ThetaIntersection::default()),
        };
        Ok(Self { function, operation })
    }

    fn add(&mut self, sketch: &[u8]) -> Result<(), SparkError> {
        let sketch = read(sketch, self.function)?;
        let added = match &mut self.operation {
            Operation::Union(union, _) => union.update(&sketch),
            Operation::Intersection(intersection) => intersection.update(&sketch),
        };
        added.map_err(|_| invalid_sketch("Theta", self.function))
    }
}

impl Summary for Combined<'_> {
    fn update(&mut self, args: &[ArrayRef]) -> Result<(), SparkError> {
        let ("theta_sketch_agg", Operation::Union(union, lg_k)) = (self.function, &mut self.operation) else {
            return bytes(&args[0])?.iter().flatten().try_for_each(|sketch| self.add(sketch));
        };
        let mut sketch = ThetaSketchBuilder::default().lg_k(*lg_k).build().map_err(SparkError::internal)?;
        each_key(&args[0], |_, key| sketch.update(raw_bytes::from_slice(key)))?;
        union.update(&sketch).map_err(SparkError::internal)
    }

    fn merge(&mut self, state: &[u8]) -> Result<(), SparkError> {
        if state.is_empty() { Ok(()) } else { self.add(state) }
    }

    /// Empty for an intersection that has had no input.
    fn state(&self) -> Result<Vec<u8>, SparkError> {
        let sketch = match &self.operation {
            Operation::Union(union, _) => Some(union.to_sketch(true)),
            Operation::Intersection(intersection) => intersection.to_sketch(true),
        };
        Ok(sketch.as_ref().map(serialize).unwrap_or_default())
    }

    fn result(&self) -> Result<Vec<u8>, SparkError> {
        let state = self.state()?;
        if state.is_empty() { Self::new(self.function, Some(LG_K.into()))?.state() } else { Ok(state) }
    }

    fn memory_bytes(&self) -> usize {
        match &self.operation {
            Operation::Union(union, _) => union.estimated_size(),
            Operation::Intersection(intersection) => intersection.estimated_size(),
        }
    }
}
