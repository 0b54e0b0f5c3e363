//! Rates from the counters that successive requests see, so that nothing is sampled while no page is open.

use std::collections::HashMap;
use std::time::Instant;

use parking_lot::Mutex;
use uuid::Uuid;

use crate::limits::{RATE_INTERVAL_MAX, RATE_INTERVAL_MIN};

#[derive(PartialEq, Eq, Hash)]
pub(crate) enum Counter {
    /// The sum of a topic's end offsets.
    Records(Uuid),
    BytesIn,
    BytesOut,
}

struct Sample {
    at: Instant,
    count: u64,
    per_second: Option<f64>,
}

#[derive(Default)]
pub(crate) struct Rates(Mutex<HashMap<Counter, Sample>>);

impl Rates {
    pub(crate) fn per_second(&self, counter: Counter, count: u64) -> Option<f64> {
        let (mut samples, now) = (self.0.lock(), Instant::now());
        // Deleted topics are removed before the table grows.
        if samples.len() == samples.capacity() {
            samples.retain(|_, sample| now - sample.at < RATE_INTERVAL_MAX);
            samples.reserve(1);
        }

        let sample = samples.entry(counter).or_insert(Sample { at: now, count, per_second: None });
        let elapsed = now - sample.at;
        if elapsed >= RATE_INTERVAL_MIN {
            let growth = count.checked_sub(sample.count).filter(|_| elapsed < RATE_INTERVAL_MAX);
            *sample = Sample { at: now, count, per_second: growth.map(|growth| growth as f64 / elapsed.as_secs_f64()) };
        }
        sample.per_second
    }
}
