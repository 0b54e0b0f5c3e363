//! Functions that depend on the partition and on the row's position in it. With a seed they produce the same values as
//! Spark.

use std::sync::Arc;

use andiron_values::{Exception, SparkError};
use arrow::array::{Array, ArrayRef, AsArray, Float64Array, Int32Array, Int64Array};
use arrow::datatypes::{Int32Type, Int64Type};
use datafusion::logical_expr::Expr;
use datafusion::logical_expr::expr::ScalarFunction;

use super::hash::murmur3;
use super::lists::select_elements;
use super::table::{
    Arg, ArrayResult, Call, FunctionDef, Nulls, ReturnType, define, each_text, invalid_parameter, list, numbers,
    take_index,
};

/// The seed is the last argument; null selects a random seed.
pub const TABLE: &[FunctionDef] = &[
    define("rand", &[Arg::Long], ReturnType::Double, Nulls::Never, rand),
    define("randn", &[Arg::Long], ReturnType::Double, Nulls::Never, rand),
    define("randstr", &[Arg::Int, Arg::Long], ReturnType::Text, Nulls::Never, randstr),
    define("uuid", &[Arg::Long], ReturnType::Text, Nulls::Never, uuid),
    define("shuffle", &[Arg::List, Arg::Long], ReturnType::Same, Nulls::First, shuffle),
    define("monotonically_increasing_id", &[], ReturnType::Long, Nulls::Never, monotonically_increasing_id),
    define("spark_partition_id", &[], ReturnType::Int, Nulls::Never, partition_id),
];

/// The state that a call carries from one batch of a partition to the next.
#[derive(Debug, Default)]
pub struct PartitionState {
    partition: i64,
    rows: i64,
    random: Option<XorShiftRandom>,
    twister: Option<MersenneTwister>,
    /// Gaussian values are generated in pairs.
    next_gaussian: Option<f64>,
}

impl PartitionState {
    pub fn new(partition: usize) -> Self {
        Self { partition: partition as i64, ..Self::default() }
    }

    fn seed(args: &[ArrayRef], partition: i64) -> i64 {
        let seed = args.last().and_then(|seeds| seeds.as_primitive::<Int64Type>().iter().next()?);
        seed.unwrap_or_else(|| ::uuid::Uuid::new_v4().as_u128() as i64).wrapping_add(partition)
    }

    fn random(&mut self, args: &[ArrayRef]) -> &mut XorShiftRandom {
        self.random.get_or_insert_with(|| XorShiftRandom::new(Self::seed(args, self.partition)))
    }

    fn twister(&mut self, args: &[ArrayRef]) -> &mut MersenneTwister {
        self.twister.get_or_insert_with(|| MersenneTwister::new(Self::seed(args, self.partition)))
    }
}

/// Spark's `XORShiftRandom`.
#[derive(Debug)]
struct XorShiftRandom(u64);

impl XorShiftRandom {
    /// Hashes the seed with Murmur3, as Spark does.
    fn new(seed: i64) -> Self {
        let bytes = seed.to_be_bytes();
        let low = murmur3(&bytes, 0x3c07_4a61);
        let high = murmur3(&bytes, low);
        Self(u64::from(high) << 32 | u64::from(low))
    }

    fn next(&mut self, bits: u32) -> u64 {
        let mut next = self.0 ^ (self.0 << 21);
        next ^= next >> 35;
        next ^= next << 4;
        self.0 = next;
        next & ((1 << bits) - 1)
    }

    fn double(&mut self) -> f64 {
        let value = (self.next(26) << 27) + self.next(27);
        #[allow(clippy::cast_precision_loss, reason = "53 bits fit")]
        let value = value as f64;
        value / 9_007_199_254_740_992.0
    }
}

/// MT19937, seeded by the two halves of a long.
#[derive(Debug)]
struct MersenneTwister {
    words: Vec<u32>,
    index: usize,
}

impl MersenneTwister {
    const WORDS: usize = 624;

    fn new(seed: i64) -> Self {
        let spread = |word: u32, factor: u32| (word ^ (word >> 30)).wrapping_mul(factor);
        let mut words = vec![19_650_218; Self::WORDS];
        for i in 1..Self::WORDS {
            words[i] = spread(words[i - 1], 1_812_433_253).wrapping_add(i as u32);
        }

        let key = [(seed >> 32) as u32, (seed as u32).wrapping_add(1)];
        for (step, i) in (1..Self::WORDS).cycle().take(2 * Self::WORDS - 1).enumerate() {
            words[i] = match step < Self::WORDS {
                true => (words[i] ^ spread(words[i - 1], 1_664_525)).wrapping_add(key[step % 2]),
                false => (words[i] ^ spread(words[i - 1], 1_566_083_941)).wrapping_sub(i as u32),
            };
            if i == Self::WORDS - 1 {
                words[0] = words[i];
            }
        }

        words[0] = 1 << 31;
        Self { words, index: 0 }
    }

    fn next(&mut self) -> u32 {
        let word = |ahead: usize| self.words[(self.index + ahead) % Self::WORDS];
        let joined = (word(0) & 0x8000_0000) | (word(1) & 0x7fff_ffff);
        let mut value = word(397) ^ (joined >> 1) ^ ((joined & 1) * 0x9908_b0df);
        self.words[self.index] = value;
        self.index = (self.index + 1) % Self::WORDS;

        value ^= value >> 11;
        value ^= (value << 7) & 0x9d2c_5680;
        value ^= (value << 15) & 0xefc6_0000;
        value ^ (value >> 18)
    }

    /// Equivalent to Java's `nextInt(bound)`.
    fn next_below(&mut self, bound: usize) -> usize {
        loop {
            let bits = (self.next() >> 1) as usize;
            if bound.is_power_of_two() {
                return (bits * bound) >> 31;
            }
            if bits - bits % bound + bound <= 1 << 31 {
                return bits % bound;
            }
        }
    }
}

fn rand(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    if call.rows == 0 {
        return Ok(arrow::array::new_empty_array(call.returns));
    }

    let mut state = call.state.lock();
    let mut second = state.next_gaussian.take();
    let random = state.random(args);
    let values = Float64Array::from_iter_values((0..call.rows).map(|_| {
        if call.name == "rand" {
            return random.double();
        }
        second.take().unwrap_or_else(|| {
            // Marsaglia's polar method, as in Java's `nextGaussian`.
            loop {
                let (x, y) = (2.0 * random.double() - 1.0, 2.0 * random.double() - 1.0);
                let square_sum = x * x + y * y;
                if square_sum < 1.0 && square_sum != 0.0 {
                    let factor = (-2.0 * libm::log(square_sum) / square_sum).sqrt();
                    second = Some(y * factor);
                    break x * factor;
                }
            }
        })
    }));

    state.next_gaussian = second;
    Ok(Arc::new(values))
}

fn randstr(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    const LETTERS: &[u8; 62] = b"0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ";
    let (lengths, mut state) = (numbers::<Int32Type>(&args[0])?, call.state.lock());
    each_text(&all_rows(call), |row, out| {
        let length = if lengths.is_valid(row) { lengths.value(row) } else { 0 };
        if length < 0 {
            return Err(invalid_parameter("LENGTH", call.name, "length", "it must not be negative"));
        }
        let random = state.random(args);
        let letter = |_| char::from(LETTERS[(random.next(32) as i32 % 62).unsigned_abs() as usize]);
        out.extend((0..super::text::check_repetition(" ", length)?).map(letter));
        Ok(true)
    })
}

fn uuid(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let mut state = call.state.lock();
    each_text(&all_rows(call), |_, out| {
        let twister = state.twister(args);
        let bits = (0..4).fold(0u128, |bits, _| bits << 32 | u128::from(twister.next()));
        out.push_str(&::uuid::Builder::from_random_bytes(bits.to_be_bytes()).into_uuid().to_string());
        Ok(true)
    })
}

fn shuffle(call: &Call<'_>, args: &[ArrayRef]) -> ArrayResult {
    let mut state = call.state.lock();
    select_elements(call, &args[..1], &list(&args[0])?, |_, elements, indices| {
        let (first, twister) = (indices.len(), state.twister(args));
        for (i, element) in elements.enumerate() {
            indices.push(take_index(element));
            indices.swap(first + i, first + twister.next_below(i + 1));
        }
        Ok(true)
    })
}

fn monotonically_increasing_id(call: &Call<'_>, _: &[ArrayRef]) -> ArrayResult {
    let mut state = call.state.lock();
    let first = (state.partition << 33) + state.rows;
    state.rows += call.rows as i64;
    Ok(Arc::new(Int64Array::from_iter_values(first..first + call.rows as i64)))
}

fn partition_id(call: &Call<'_>, _: &[ArrayRef]) -> ArrayResult {
    Ok(Arc::new(Int32Array::from_value(call.state.lock().partition as i32, call.rows)))
}

/// A non-null dummy argument, for kernels whose null arguments do not make the result null.
fn all_rows(call: &Call<'_>) -> [ArrayRef; 1] {
    [Arc::new(Int32Array::from_value(0, call.rows))]
}

/// Prepares a call for a micro-batch by removing its seed; otherwise every batch would get the same values.
pub fn in_micro_batch(mut call: ScalarFunction) -> Result<Expr, SparkError> {
    if call.name() == "monotonically_increasing_id" {
        let message =
            "Expression(s): monotonically_increasing_id() is not supported with streaming DataFrames/Datasets";
        return Err(SparkError::plain(Exception::Analysis, message));
    }
    if let Some(seed) = call.args.last_mut() {
        *seed = Expr::Literal(None::<i64>.into(), None);
    }
    Ok(Expr::ScalarFunction(call))
}
