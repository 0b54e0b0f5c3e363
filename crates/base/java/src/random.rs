//! `java.util.Random` and `java.util.SplittableRandom`: the same seed gives the same numbers as in Java.

/// `java.util.Random`, a linear congruential generator.
#[derive(Debug)]
pub struct Random {
    state: u64,
}

impl Random {
    const MULTIPLIER: u64 = 0x5_deec_e66d;

    pub fn new(seed: u64) -> Self {
        Self { state: seed ^ Self::MULTIPLIER }
    }

    #[inline]
    fn next(&mut self, bits: u32) -> u64 {
        self.state = self.state.wrapping_mul(Self::MULTIPLIER).wrapping_add(11) % (1 << 48);
        self.state >> (48 - bits)
    }

    /// `nextDouble`.
    #[inline]
    pub fn double(&mut self) -> f64 {
        ((self.next(26) << 27) + self.next(27)) as f64 / (1u64 << 53) as f64
    }

    /// `nextInt(bound)`; `bound` must be positive.
    #[inline]
    pub fn below(&mut self, bound: i32) -> i32 {
        let max = bound - 1;
        if bound & max == 0 {
            return ((i64::from(bound) * self.next(31).cast_signed()) >> 31) as i32;
        }
        loop {
            let drawn = self.next(31) as i32;
            let rest = drawn % bound;
            if drawn.wrapping_sub(rest).wrapping_add(max) >= 0 {
                return rest;
            }
        }
    }
}

/// `java.util.SplittableRandom`.
#[derive(Debug)]
pub struct SplittableRandom {
    state: u64,
}

impl SplittableRandom {
    const GOLDEN_GAMMA: u64 = 0x9e37_79b9_7f4a_7c15;

    pub fn new(seed: u64) -> Self {
        Self { state: seed }
    }

    #[inline]
    fn next(&mut self) -> u32 {
        self.state = self.state.wrapping_add(Self::GOLDEN_GAMMA);
        let z = (self.state ^ (self.state >> 33)).wrapping_mul(0x62a9_d9ed_7997_05f5);
        ((z ^ (z >> 28)).wrapping_mul(0xcb24_d0a5_c88c_35b3) >> 32) as u32
    }

    /// `nextInt(bound)`; `bound` must be positive.
    #[inline]
    pub fn below(&mut self, bound: u32) -> u32 {
        let first = self.next();
        let max = bound.wrapping_sub(1);
        if bound & max == 0 {
            return first & max;
        }
        let mut drawn = first >> 1;
        loop {
            let rest = drawn % bound;
            // Rejection sampling avoids modulo bias.
            if (drawn.wrapping_add(max).wrapping_sub(rest) as i32) >= 0 {
                return rest;
            }
            drawn = self.next() >> 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn random_matches_java() {
        let mut random = Random::new(0);
        let letters: String = (0..8).map(|_| char::from(b'A' + random.below(26) as u8)).collect();
        assert_eq!(letters, "SSXVNJHP");
        assert_eq!(Random::new(0).double(), 0.730_967_787_376_657);
    }

    #[test]
    fn splittable_random_matches_java() {
        let mut random = SplittableRandom::new(0);
        let letters: String = (0..16).map(|_| char::from(b'A' + random.below(26) as u8)).collect();
        assert_eq!(letters, "YQHHNEBSEPDNSEIF");
    }
}
