//! The streaming histogram of Ben-Haim and Tom-Tov: while there are too many bins, the two closest are merged.

use std::sync::Arc;

use andiron_java::random::Random;
use andiron_values::SparkError;
use arrow::array::{ArrayRef, Float64Array, StructArray};
use arrow::datatypes::DataType;

use super::{Summary, from_doubles, take};

/// The seed with which Spark breaks ties between equally close bins.
const SEED: u64 = 31183;

/// Returns the index of the bin that is closest to its predecessor.
fn closest(bins: &[(f64, f64)], random: &mut Random) -> usize {
    let gap = |index: usize| bins[index].0 - bins[index - 1].0;
    let (mut best, mut ties) = (1, 1.0);
    for index in 2..bins.len() {
        if gap(index) < gap(best) {
            (best, ties) = (index, 1.0);
        } else if gap(index) == gap(best) {
            ties += 1.0;
            best = if random.double() <= 1.0 / ties { index } else { best };
        }
    }
    best
}

#[derive(Debug)]
pub(super) struct Histogram {
    bins_max: u32,
    /// The centre and the height of each bin, sorted.
    bins: Vec<(f64, f64)>,
    random: Random,
}

impl Histogram {
    pub(super) fn new(bins_max: u32) -> Self {
        Self { bins_max, bins: Vec::new(), random: Random::new(SEED) }
    }

    fn trim(&mut self) {
        while self.bins.len() > self.bins_max as usize {
            let index = closest(&self.bins, &mut self.random);
            let ((a, n), (b, m)) = (self.bins[index - 1], self.bins.remove(index));
            self.bins[index - 1] = (a * (n / (n + m)) + b / (n + m) * m, n + m);
        }
    }
}

impl Summary for Histogram {
    fn add(&mut self, value: f64) {
        match self.bins.binary_search_by(|bin| bin.0.total_cmp(&value)) {
            Ok(index) => self.bins[index].1 += 1.0,
            Err(index) => self.bins.insert(index, (value, 1.0)),
        }
        self.trim();
    }

    /// As in Spark, bins with the same centre stay apart while there is room.
    fn merge(&mut self, mut encoded: &[u8]) -> Option<()> {
        let bytes = &mut encoded;
        take::<4>(bytes)?;
        for _ in 0..u32::from_be_bytes(take(bytes)?) {
            self.bins.push((f64::from_be_bytes(take(bytes)?), f64::from_be_bytes(take(bytes)?)));
        }

        self.bins.sort_by(|a, b| a.0.total_cmp(&b.0));
        self.trim();
        Some(())
    }

    fn encode(&mut self) -> Vec<u8> {
        let mut bytes = [self.bins_max, self.bins.len() as u32].map(u32::to_be_bytes).concat();
        bytes.extend(self.bins.iter().flat_map(|&(centre, height)| [centre, height]).flat_map(f64::to_be_bytes));
        bytes
    }

    fn result(&mut self, element: &DataType) -> Result<ArrayRef, SparkError> {
        let DataType::Struct(fields) = element else {
            return Err(SparkError::internal("a histogram must be a list of structs"));
        };
        let (centres, heights): (Vec<f64>, Vec<f64>) = self.bins.iter().copied().unzip();
        let columns = vec![from_doubles(centres, fields[0].data_type())?, Arc::new(Float64Array::from(heights))];
        Ok(Arc::new(StructArray::try_new(fields.clone(), columns, None)?))
    }

    fn memory_bytes(&self) -> usize {
        self.bins.capacity() * size_of::<(f64, f64)>()
    }
}
