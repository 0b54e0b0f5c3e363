//! The state of nondeterministic functions, with Spark's generators of random numbers.

use arrow::array::{ArrayRef, AsArray};
use arrow::datatypes::Int64Type;

use crate::murmur::murmur3;

/// The state that a call carries from one batch of a partition to the next.
#[derive(Debug, Default)]
pub struct PartitionState {
    pub partition: i64,
    pub rows: i64,
    random: Option<XorShiftRandom>,
    twister: Option<MersenneTwister>,
    /// Gaussian values are generated in pairs.
    pub next_gaussian: Option<f64>,
}

impl PartitionState {
    pub fn new(partition: usize) -> Self {
        Self { partition: partition as i64, ..Self::default() }
    }

    fn seed(args: &[ArrayRef], partition: i64) -> i64 {
        let seed = args.last().and_then(|seeds| seeds.as_primitive::<Int64Type>().iter().next()?);
        seed.unwrap_or_else(|| uuid::Uuid::new_v4().as_u128() as i64).wrapping_add(partition)
    }

    pub fn random(&mut self, args: &[ArrayRef]) -> &mut XorShiftRandom {
        self.random.get_or_insert_with(|| XorShiftRandom::new(Self::seed(args, self.partition)))
    }

    pub fn twister(&mut self, args: &[ArrayRef]) -> &mut MersenneTwister {
        self.twister.get_or_insert_with(|| MersenneTwister::new(Self::seed(args, self.partition)))
    }
}

/// Spark's `XORShiftRandom`.
#[derive(Debug)]
pub struct XorShiftRandom(u64);

impl XorShiftRandom {
    /// Hashes the seed with Murmur3, as Spark does.
    fn new(seed: i64) -> Self {
        let bytes = seed.to_be_bytes();
        let low = murmur3(&bytes, 0x3c07_4a61);
        let high = murmur3(&bytes, low);
        Self(u64::from(high) << 32 | u64::from(low))
    }

    pub fn next_bits(&mut self, bits: u32) -> u64 {
        let mut next = self.0 ^ (self.0 << 21);
        next ^= next >> 35;
        next ^= next << 4;
        self.0 = next;
        next & ((1 << bits) - 1)
    }

    pub fn double(&mut self) -> f64 {
        let value = (self.next_bits(26) << 27) + self.next_bits(27);
        #[allow(clippy::cast_precision_loss, reason = "53 bits fit")]
        let value = value as f64;
        value / 9_007_199_254_740_992.0
    }
}

/// MT19937, seeded by the two halves of a long.
#[derive(Debug)]
pub struct MersenneTwister {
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

    pub fn next_bits(&mut self) -> u32 {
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
    pub fn next_below(&mut self, bound: usize) -> usize {
        loop {
            let bits = (self.next_bits() >> 1) as usize;
            if bound.is_power_of_two() {
                return (bits * bound) >> 31;
            }
            if bits - bits % bound + bound <= 1 << 31 {
                return bits % bound;
            }
        }
    }
}
