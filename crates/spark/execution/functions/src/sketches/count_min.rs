//! `count_min_sketch`, with the hashes and the bytes of Spark's class `CountMinSketch`.

use andiron_function_def::murmur::murmur3;
use andiron_function_def::summary::{Summary, SummaryCall, SummaryDef, SummaryResult, aggregate};
use andiron_function_def::table::{Arg, ReturnType, bytes, numbers};
use andiron_java::random::Random;
use andiron_values::SparkError;
use andiron_values::error::mismatch;
use andiron_values::limits::COUNT_MIN_COUNTERS_MAX;
use arrow::array::ArrayRef;
use arrow::datatypes::Int64Type;

use crate::sketches::input::{BINARY, DOUBLE, INT, LONG, TEXT};

const ARGS: &[Arg] = &[
    Arg::OneOf(&[Arg::Integral, TEXT, BINARY]),
    Arg::Constant(&DOUBLE, "eps"),
    Arg::Constant(&DOUBLE, "confidence"),
    Arg::Constant(&Arg::OneOf(&[INT, LONG]), "seed"),
];

pub(crate) const AGGREGATES: &[SummaryDef] = &[aggregate("count_min_sketch", ARGS, ReturnType::Bytes, create)
    .parameters(&["column", "epsilon", "confidence", "seed"])];

const VERSION: u32 = 1;
/// The version, the total, the depth and the width.
const HEADER_BYTES: usize = 20;

struct CountMin {
    /// For each row of counters, the factor of its hash function for integers.
    factors: Vec<i64>,
    width: usize,
    counters: Vec<i64>,
}

fn create(call: &SummaryCall<'_>) -> SummaryResult {
    let (error, confidence, seed): (f64, f64, i64) = (call.constant(0)?, call.constant(1)?, call.constant(2)?);
    if error <= 0.0 || confidence <= 0.0 || confidence >= 1.0 {
        return Err(mismatch(
            "VALUE_OUT_OF_RANGE",
            call.name,
            "The eps must be positive, and the confidence between 0 and 1",
        ));
    }
    let (width, depth) = ((2.0 / error).ceil() as usize, (-(-confidence).ln_1p() / 2f64.ln()).ceil() as usize);
    if width.saturating_mul(depth) > COUNT_MIN_COUNTERS_MAX {
        return Err(SparkError::unsupported(format!(
            "a count-min sketch of more than {COUNT_MIN_COUNTERS_MAX} counters"
        )));
    }
    let mut random = Random::new(i64::from(seed as i32).cast_unsigned());
    Ok(Box::new(CountMin {
        factors: (0..depth).map(|_| random.below(i32::MAX).into()).collect(),
        width,
        counters: vec![0; width * depth],
    }))
}

impl CountMin {
    /// Counts a value, given its hash for a row's index and factor.
    fn add(&mut self, hash: impl Fn(i32, i64) -> i32) {
        for ((index, factor), row) in (0..).zip(&self.factors).zip(self.counters.chunks_exact_mut(self.width)) {
            row[hash(index, *factor).unsigned_abs() as usize % self.width] += 1;
        }
    }
}

impl Summary for CountMin {
    fn update(&mut self, args: &[ArrayRef]) -> Result<(), SparkError> {
        if args[0].data_type().is_integer() {
            for value in numbers::<Int64Type>(&args[0])?.iter().flatten() {
                self.add(|_, factor| {
                    let product = factor.wrapping_mul(value);
                    product.wrapping_add(product >> 32) as i32 & i32::MAX
                });
            }
            return Ok(());
        }
        for value in bytes(&args[0])?.iter().flatten() {
            let first = murmur3(value, 0);
            let step = murmur3(value, first).cast_signed();
            self.add(|index, _| first.cast_signed().wrapping_add(index.wrapping_mul(step)));
        }
        Ok(())
    }

    fn merge(&mut self, state: &[u8]) -> Result<(), SparkError> {
        let mut words =
            state.get(HEADER_BYTES..).unwrap_or_default().as_chunks().0.iter().map(|word| i64::from_be_bytes(*word));
        if !words.by_ref().take(self.factors.len()).eq(self.factors.iter().copied())
            || words.len() != self.counters.len()
        {
            return Err(SparkError::illegal_argument("Cannot merge count-min sketches of different sizes or seeds."));
        }
        self.counters.iter_mut().zip(words).for_each(|(own, other)| *own += other);
        Ok(())
    }

    fn state(&self) -> Result<Vec<u8>, SparkError> {
        let mut out = VERSION.to_be_bytes().to_vec();
        out.extend(self.counters.iter().take(self.width).sum::<i64>().to_be_bytes());
        out.extend([self.factors.len(), self.width].into_iter().flat_map(|size| (size as u32).to_be_bytes()));
        out.extend(self.factors.iter().chain(&self.counters).flat_map(|word| word.to_be_bytes()));
        Ok(out)
    }

    fn memory_bytes(&self) -> usize {
        size_of_val(self.counters.as_slice())
    }
}
