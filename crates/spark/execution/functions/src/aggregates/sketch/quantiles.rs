//! The quantile summary of Greenwald and Khanna. Which samples remain depends on when values are inserted and the
//! summary is compressed, so both happen when they do in Spark.

use andiron_values::SparkError;
use arrow::array::ArrayRef;
use arrow::datatypes::DataType;

use super::{Summary, from_doubles, take};

/// Values are sorted and inserted this many at a time.
const PENDING_MAX: usize = 50_000;

/// The first number of an encoded summary. It has no effect, being less than [`PENDING_MAX`].
const COMPRESS_THRESHOLD: u32 = 10_000;

/// Merging equally accurate summaries uses up the tolerance that it gains, so Spark's summary grows with each merge.
/// Beyond this many samples for each unit of accuracy ours allows a larger error, which leaves room to compress.
const SAMPLES_PER_ACCURACY: f64 = 10.0;
const ERROR_WIDENING: f64 = 1.25;

#[derive(Debug, Clone, Copy)]
struct Sample {
    value: f64,
    /// Its least possible rank, less that of the sample before.
    gap: u64,
    /// Its greatest possible rank, less its least.
    spread: u64,
}

/// Sorted samples of `count` values.
#[derive(Debug)]
struct Samples {
    relative_error: f64,
    count: u64,
    list: Vec<Sample>,
}

impl Samples {
    /// The width of the range of ranks that a sample may stand for.
    fn tolerance(&self) -> f64 {
        2.0 * self.relative_error * self.count as f64
    }

    fn insert(&mut self, sorted: &[f64]) {
        let mut old = std::mem::take(&mut self.list).into_iter().peekable();
        self.list.reserve_exact(old.len() + sorted.len());

        for (index, &value) in sorted.iter().enumerate() {
            self.list.extend(std::iter::from_fn(|| old.next_if(|sample| sample.value <= value)));
            self.count += 1;
            let is_extreme = self.list.is_empty() || (old.len() == 0 && index + 1 == sorted.len());
            let spread = if is_extreme { 0 } else { self.tolerance() as u64 };
            self.list.push(Sample { value, gap: 1, spread });
        }
        self.list.extend(old);
    }

    /// From the greatest down, a sample absorbs those before it as far as the tolerance allows. The least one stays.
    fn compress(&mut self) {
        let [least, between @ .., greatest] = self.list.as_slice() else { return };
        let (mut kept, mut current) = (Vec::new(), *greatest);
        for sample in between.iter().rev() {
            if ((sample.gap + current.gap + current.spread) as f64) < self.tolerance() {
                current.gap += sample.gap;
            } else {
                kept.push(std::mem::replace(&mut current, *sample));
            }
        }

        // Spark loses the least sample if the next one is NaN.
        kept.push(current);
        kept.extend((least.value <= current.value).then_some(*least));
        kept.reverse();
        self.list = kept;
    }

    fn merge(&mut self, other: Self) {
        if other.count == 0 {
            return;
        }
        if self.count == 0 {
            *self = other;
            return;
        }

        // A sample that lies between two of the other summary also gets the uncertainty of that one.
        let (mut merged, mut next) = (Vec::with_capacity(self.list.len() + other.list.len()), [0, 0]);
        while let (Some(own), Some(theirs)) = (self.list.get(next[0]), other.list.get(next[1])) {
            let (side, sample, around) = if own.value < theirs.value { (0, own, &other) } else { (1, theirs, &*self) };
            let added = if next[1 - side] > 0 { around.tolerance() as u64 } else { 0 };
            merged.push(Sample { spread: sample.spread + added, ..*sample });
            next[side] += 1;
        }
        merged.extend(self.list[next[0]..].iter().chain(&other.list[next[1]..]));

        let mut relative_error = self.relative_error.max(other.relative_error);
        if self.relative_error == other.relative_error && merged.len() as f64 > SAMPLES_PER_ACCURACY / relative_error {
            relative_error *= ERROR_WIDENING;
        }
        *self = Self { relative_error, count: self.count + other.count, list: merged };
        self.compress();
    }

    /// The first sample whose rank is close enough to that of the percentage; none without values.
    fn quantile(&self, percentage: f64) -> Option<f64> {
        let (least, greatest) = (self.list.first()?, self.list.last()?);
        if percentage <= self.relative_error {
            return Some(least.value);
        }
        if percentage >= 1.0 - self.relative_error {
            return Some(greatest.value);
        }

        let error = self.list.iter().map(|sample| sample.gap + sample.spread).max()? / 2;
        let (wanted, mut rank) = ((percentage * self.count as f64).ceil() as u64, 0);
        let found = self.list.iter().find(|sample| {
            rank += sample.gap;
            rank + sample.spread <= wanted + error && wanted <= rank + error
        });
        Some(found.unwrap_or(greatest).value)
    }

    fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::from(COMPRESS_THRESHOLD.to_be_bytes());
        bytes.extend(self.relative_error.to_be_bytes());
        bytes.extend(self.count.to_be_bytes());
        bytes.extend((self.list.len() as u32).to_be_bytes());
        for Sample { value, gap, spread } in &self.list {
            bytes.extend([value.to_be_bytes(), gap.to_be_bytes(), spread.to_be_bytes()].as_flattened());
        }
        bytes
    }

    fn decode(mut bytes: &[u8]) -> Option<Self> {
        let bytes = &mut bytes;
        take::<4>(bytes)?;
        let (relative_error, count) = (f64::from_be_bytes(take(bytes)?), u64::from_be_bytes(take(bytes)?));
        let list = (0..u32::from_be_bytes(take(bytes)?)).map(|_| {
            let value = f64::from_be_bytes(take(bytes)?);
            Some(Sample { value, gap: u64::from_be_bytes(take(bytes)?), spread: u64::from_be_bytes(take(bytes)?) })
        });
        Some(Self { relative_error, count, list: list.collect::<Option<_>>()? })
    }
}

#[derive(Debug)]
pub(super) struct Quantiles {
    percentages: Vec<f64>,
    samples: Samples,
    /// The values that are not inserted yet.
    pending: Vec<f64>,
}

impl Quantiles {
    pub(super) fn new(accuracy: u32, percentages: Vec<f64>) -> Self {
        let samples = Samples { relative_error: 1.0 / f64::from(accuracy), count: 0, list: Vec::new() };
        Self { percentages, samples, pending: Vec::new() }
    }

    fn insert_pending(&mut self) {
        if self.pending.is_empty() {
            return;
        }
        self.pending.sort_unstable_by(f64::total_cmp);
        self.samples.insert(&self.pending);
        self.samples.compress();
        self.pending.clear();
    }
}

impl Summary for Quantiles {
    fn add(&mut self, value: f64) {
        self.pending.push(value);
        if self.pending.len() == PENDING_MAX {
            self.insert_pending();
        }
    }

    fn merge(&mut self, encoded: &[u8]) -> Option<()> {
        self.insert_pending();
        self.samples.merge(Samples::decode(encoded)?);
        Some(())
    }

    fn encode(&mut self) -> Vec<u8> {
        self.insert_pending();
        self.samples.encode()
    }

    fn result(&mut self, element: &DataType) -> Result<ArrayRef, SparkError> {
        self.insert_pending();
        from_doubles(self.percentages.iter().filter_map(|share| self.samples.quantile(*share)).collect(), element)
    }

    fn memory_bytes(&self) -> usize {
        let doubles = self.percentages.capacity() + self.pending.capacity();
        doubles * size_of::<f64>() + self.samples.list.capacity() * size_of::<Sample>()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_summary_of_many_batches_stays_small_and_accurate() {
        const COUNT: u64 = 200_000;
        let mut all = Quantiles::new(100, Vec::new());
        for batch in 0..COUNT / 500 {
            let mut part = Quantiles::new(100, Vec::new());
            // Each number below COUNT occurs once.
            (batch * 500..(batch + 1) * 500).for_each(|index| part.add((index * 7919 % COUNT) as f64));
            all.merge(&part.encode()).unwrap();
        }

        // Without the wider error it has 73,000 samples.
        assert!(all.samples.list.len() < 500, "{}", all.samples.list.len());
        assert_eq!(all.samples.relative_error, 0.01 * ERROR_WIDENING);
        for percentage in [0.05, 0.25, 0.5, 0.9] {
            let found = all.samples.quantile(percentage).unwrap() / COUNT as f64;
            assert!((found - percentage).abs() <= 0.01 * ERROR_WIDENING, "{found} for {percentage}");
        }
    }
}
