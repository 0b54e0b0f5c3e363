//! Exponential backoff: the pause before a retry doubles with each failure, up to a limit.

use std::cell::Cell;
use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

/// The share by which [`Backoff::jittered`] lengthens or shortens a pause, as in Kafka's clients (KIP-144, KIP-580).
const JITTER: f64 = 0.2;

/// Pauses that double from `first_ms` up to `max_ms`. The caller counts the failures and waits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Backoff {
    first_ms: i64,
    max_ms: i64,
}

impl Backoff {
    /// `max_ms` also limits the first pause.
    pub const fn new(first_ms: i64, max_ms: i64) -> Self {
        Self { first_ms, max_ms }
    }

    /// The longest pause.
    pub fn max(self) -> Duration {
        duration(self.max_ms)
    }

    /// The pause after `failures` failures in a row: none after 0, `first_ms` after 1.
    pub fn after_ms(self, failures: u32) -> i64 {
        let Some(doublings) = failures.checked_sub(1) else { return 0 };
        self.first_ms.saturating_mul(2_i64.saturating_pow(doublings)).min(self.max_ms)
    }

    /// [`Self::after_ms`] as a duration.
    pub fn after(self, failures: u32) -> Duration {
        duration(self.after_ms(failures))
    }

    /// A random pause near [`Self::after`] and within the limit, so that clients do not all retry at once. Code that a
    /// seed must reproduce draws its own jitter.
    pub fn jittered(self, failures: u32) -> Duration {
        let factor = 1.0 + JITTER * (2.0 * f64::from(random_u32()) / f64::from(u32::MAX) - 1.0);
        duration(((self.after_ms(failures) as f64 * factor) as i64).min(self.max_ms))
    }
}

fn duration(ms: i64) -> Duration {
    Duration::from_millis(ms.max(0).unsigned_abs())
}

thread_local! {
    static SEED: Cell<u64> = Cell::new(RandomState::new().hash_one(0_u8) | 1);
}

/// A random number for jitter or for the choice of a server or partition, not for secrets (xorshift, seeded per thread).
#[inline]
pub fn random_u32() -> u32 {
    let mut x = SEED.get();
    x ^= x << 13;
    x ^= x >> 7;
    x ^= x << 17;
    SEED.set(x);
    (x >> 32) as u32
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_the_limit() {
        let backoff = Backoff::new(100, 500);
        assert_eq!([0, 1, 2, 3, 4, 70, u32::MAX].map(|n| backoff.after_ms(n)), [0, 100, 200, 400, 500, 500, 500]);
        assert_eq!(Backoff::new(100, 30).after(1), Duration::from_millis(30));
        assert_eq!(Backoff::new(0, 30).after(u32::MAX), Duration::ZERO);
    }

    #[test]
    fn jitter_stays_within_a_fifth_and_below_the_limit() {
        for (failures, range) in [(0, 0..=0), (1, 80..=120), (9, 400..=500)] {
            for _ in 0..100 {
                let pause = Backoff::new(100, 500).jittered(failures);
                assert!(range.contains(&pause.as_millis()), "{pause:?} after {failures}");
            }
        }
    }
}
