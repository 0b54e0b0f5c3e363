//! HyperLogLog sketches, which count distinct values.

use std::sync::Arc;

use andiron_function_def::properties::DefaultArg;
use andiron_function_def::summary::{Summary, SummaryCall, SummaryDef, SummaryResult, aggregate};
use andiron_function_def::table::{
    Arg, ArrayResult, Call, FunctionDef, Nulls, ReturnType, bytes, define, each, each_bytes,
};
use andiron_values::{Exception, SparkError};
use arrow::array::{ArrayRef, AsArray};
use arrow::datatypes::Int64Type;
use datasketches::hash::value::raw_bytes;
use datasketches::hll::{HllSketch, HllType, HllUnion};

use crate::sketches::input::{
    BINARY, INT, LG_K, LG_K_DEFAULT, LONG, TEXT, each_key, invalid_call, invalid_sketch, size_in,
};

const FLAG: Arg = Arg::Only(&Arg::Boolean);
const FALSE: &[DefaultArg] = &[DefaultArg::Boolean(false)];
const KEY: Arg = Arg::OneOf(&[INT, LONG, TEXT, BINARY]);

pub(crate) const TABLE: &[FunctionDef] = &[
    define("hll_sketch_estimate", &[BINARY], ReturnType::Long, Nulls::Given, estimate),
    define("hll_union", &[BINARY, BINARY, FLAG], ReturnType::Bytes, Nulls::Given, union).defaults(FALSE),
];

pub(crate) const AGGREGATES: &[SummaryDef] = &[
    aggregate("hll_sketch_agg", &[KEY, Arg::Constant(&INT, "lgConfigK")], ReturnType::Bytes, of_keys)
        .defaults(&[LG_K_DEFAULT]),
    aggregate("hll_union_agg", &[BINARY, Arg::Constant(&FLAG, "allowDifferentLgConfigK")], ReturnType::Bytes, |call| {
        Ok(Box::new(Union { function: call.name, allows_different_sizes: call.constant(0)?, union: None }))
    })
    .defaults(FALSE),
];

fn read(sketch: &[u8], function: &str) -> Result<HllSketch, SparkError> {
    HllSketch::deserialize_frame(sketch).map(|(sketch, _)| sketch).map_err(|_| invalid_sketch("HLL", function))
}

fn empty(lg_k: u8) -> Result<HllUnion, SparkError> {
    HllUnion::new(lg_k).map_err(SparkError::internal)
}

fn check_same_size(left: u8, right: u8, function: &str) -> Result<(), SparkError> {
    if left == right {
        return Ok(());
    }
    let message = format!(
        "Sketches have different `lgConfigK` values: {left} and {right}. Set the `allowDifferentLgConfigK` parameter \
         to true to call `{function}` with different `lgConfigK` values."
    );
    Err(SparkError::new(Exception::Runtime, "HLL_UNION_DIFFERENT_LG_K", "22000", message))
}

fn estimate(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let sketches = bytes(&args[0])?;
    Ok(Arc::new(each::<Int64Type>(args, |row| {
        Ok(Some(read(sketches.value(row), call.name)?.estimate().round() as i64))
    })?))
}

fn union(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let left = bytes(&args[0])?;
    let right = bytes(&args[1])?;
    each_bytes(args, |row| {
        let left = read(left.value(row), call.name)?;
        let right = read(right.value(row), call.name)?;
        if !args[2].as_boolean().value(row) {
            check_same_size(left.lg_config_k(), right.lg_config_k(), call.name)?;
        }
        let mut union = empty(left.lg_config_k().min(right.lg_config_k()))?;
        union.update(&left);
        union.update(&right);
        Ok(Some(union.serialize(HllType::Hll8)))
    })
}

fn of_keys(call: &SummaryCall<'_>) -> SummaryResult {
    let lg_k = size_in(4..=21, "lgConfigK", call.constant(0)?);
    Ok(Box::new(Keys(empty(lg_k.map_err(|reason| invalid_call("HLL_INVALID_LG_K", call.name, &reason))?)?)))
}

struct Keys(HllUnion);

impl Summary for Keys {
    fn update(&mut self, args: &[ArrayRef]) -> Result<(), SparkError> {
        each_key(&args[0], |_, key| self.0.update_value(raw_bytes::from_slice(key)))
    }

    fn merge(&mut self, state: &[u8]) -> Result<(), SparkError> {
        read(state, "hll_sketch_agg").map(|sketch| self.0.update(&sketch))
    }

    fn state(&self) -> Result<Vec<u8>, SparkError> {
        Ok(self.0.serialize(HllType::Hll8))
    }

    fn memory_bytes(&self) -> usize {
        self.0.estimated_size()
    }
}

struct Union {
    function: &'static str,
    allows_different_sizes: bool,
    /// Has the size of the first sketch.
    union: Option<HllUnion>,
}

impl Union {
    fn add(&mut self, sketch: &[u8]) -> Result<(), SparkError> {
        let sketch = read(sketch, self.function)?;
        let union = match &mut self.union {
            Some(union) => union,
            none => none.insert(empty(sketch.lg_config_k())?),
        };
        if !self.allows_different_sizes {
            check_same_size(union.lg_config_k(), sketch.lg_config_k(), self.function)?;
        }
        union.update(&sketch);
        Ok(())
    }
}

impl Summary for Union {
    fn update(&mut self, args: &[ArrayRef]) -> Result<(), SparkError> {
        bytes(&args[0])?.iter().flatten().try_for_each(|sketch| self.add(sketch))
    }

    fn merge(&mut self, state: &[u8]) -> Result<(), SparkError> {
        if state.is_empty() { Ok(()) } else { self.add(state) }
    }

    fn state(&self) -> Result<Vec<u8>, SparkError> {
        if self.union.is_some() { self.result() } else { Ok(Vec::new()) }
    }

    fn result(&self) -> Result<Vec<u8>, SparkError> {
        Ok(self.union.as_ref().unwrap_or(&empty(LG_K)?).serialize(HllType::Hll8))
    }

    fn memory_bytes(&self) -> usize {
        self.union.as_ref().map_or(0, HllUnion::estimated_size)
    }
}
