//! Counters and histograms that any thread updates without a lock, and sums over the last seconds.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use super::{Exposition, Labels};

#[derive(Default)]
pub struct Counter(AtomicU64);

impl Counter {
    pub fn add(&self, amount: u64) {
        self.0.fetch_add(amount, Ordering::Relaxed);
    }

    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// The upper bounds of a histogram's buckets, in microseconds.
const BOUNDS: [u64; 17] = [
    100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000, 2_500_000,
    5_000_000, 10_000_000, 30_000_000,
];

/// A distribution of durations.
#[derive(Default)]
pub struct Histogram {
    /// Not cumulative. The last has no upper bound.
    buckets: [Counter; BOUNDS.len() + 1],
    sum_micros: Counter,
}

impl Histogram {
    pub fn observe(&self, elapsed: Duration) {
        let micros = elapsed.as_micros() as u64;
        self.buckets[BOUNDS.iter().take_while(|bound| **bound < micros).count()].add(1);
        self.sum_micros.add(micros);
    }

    pub fn count(&self) -> u64 {
        self.buckets.iter().map(Counter::get).sum()
    }
}

impl Exposition {
    /// Writes a family of histograms, without those that are empty.
    pub fn histograms<'a>(&mut self, name: &str, help: &str, all: impl Iterator<Item = (Labels, &'a Histogram)>) {
        let seconds = |micros: u64| micros as f64 / 1e6;
        let mut family = self.family(name, "histogram", help);

        for (labels, histogram) in all.filter(|(_, histogram)| histogram.count() > 0) {
            let bounds = BOUNDS.iter().map(|bound| seconds(*bound).to_string()).chain(["+Inf".to_owned()]);
            let mut count = 0;
            for (bound, bucket) in bounds.zip(&histogram.buckets) {
                count += bucket.get();
                family.sample("_bucket", &labels.and("le", bound), count);
            }
            family.sample("_sum", &labels, seconds(histogram.sum_micros.get()));
            family.sample("_count", &labels, count);
        }
    }
}

/// Kafka's default of `metrics.sample.window.ms`.
const SAMPLE_MS: i64 = 30_000;

/// A sum over the current sample of 30 seconds and the one before, as Kafka's rates and averages use.
#[derive(Default, Clone, Copy)]
pub struct RecentSum {
    sample: i64,
    current: f64,
    previous: f64,
}

impl RecentSum {
    pub fn add(&mut self, amount: f64, now: i64) {
        let sample = now / SAMPLE_MS;
        if sample > self.sample {
            let previous = if sample == self.sample + 1 { self.current } else { 0.0 };
            *self = RecentSum { sample, current: 0.0, previous };
        }
        self.current += amount;
    }

    pub fn get(mut self, now: i64) -> f64 {
        self.add(0.0, now);
        self.previous + self.current
    }

    pub fn per_second(self, now: i64) -> f64 {
        self.get(now) * 1000.0 / (SAMPLE_MS + now % SAMPLE_MS) as f64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buckets_are_cumulative_and_include_their_bound() {
        let (histogram, empty, mut out) = (Histogram::default(), Histogram::default(), Exposition::default());
        for micros in [100, 101, 60_000_000] {
            histogram.observe(Duration::from_micros(micros));
        }

        out.histograms("t", "Help.", [(Labels::default(), &histogram), (Labels::of("a", 1), &empty)].into_iter());
        let text = out.into_text();
        assert!(text.contains("histogram\nt_bucket{le=\"0.0001\"} 1\nt_bucket{le=\"0.00025\"} 2\n"), "{text}");
        assert!(text.ends_with("{le=\"30\"} 2\nt_bucket{le=\"+Inf\"} 3\nt_sum 60.000201\nt_count 3\n"), "{text}");
    }

    #[test]
    fn an_amount_counts_in_its_sample_and_the_next() {
        let mut sum = RecentSum::default();
        sum.add(80.0, 31_000);
        assert_eq!([40_000, 80_000, 90_000].map(|now| sum.per_second(now)), [2.0, 1.6, 0.0]);
    }
}
