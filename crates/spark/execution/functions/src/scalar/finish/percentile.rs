//! Exact percentiles of lists of values with their frequencies.

use std::sync::Arc;

use andiron_function_def::table::{ArrayResult, ListOffsets, full_list_of, numbers, range};
use andiron_values::keys::ordered_bits;
use andiron_values::{Exception, SparkError};
use arrow::array::{Array as _, AsArray as _, Float64Array, ListArray};
use arrow::datatypes::{DataType, Float64Type, Int8Type, Int64Type};
use serde::{Deserialize, Serialize};

use super::rebased;

/// Up to this many percentiles are selected one by one. For more, sorting is faster.
const SELECTIONS_MAX: usize = 4;

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Percentiles {
    /// Names the formula.
    pub name: String,
    /// The bits of doubles.
    pub percentages: Vec<u64>,
    pub descends: bool,
}

/// The values of one list, as integers in the order of their ranks.
#[derive(Default)]
struct Ranked {
    keys: Vec<i64>,
    is_sorted: bool,
    /// The cumulative frequencies of the sorted keys. Empty if each counts once.
    ends: Vec<i64>,
}

impl Ranked {
    fn total(&self) -> i64 {
        self.ends.last().copied().unwrap_or(self.keys.len() as i64)
    }

    fn weigh(&mut self, frequencies: &[i64]) -> Result<(), SparkError> {
        let mut pairs = Vec::from_iter(self.keys.drain(..).zip(frequencies.iter().copied()));
        pairs.sort_unstable();
        self.ends.clear();
        let mut total = 0i64;
        for (key, count) in pairs {
            if count < 0 {
                let message = format!(
                    "Found the negative value in the frequency: {count}, but expected a positive integral value."
                );
                let class = "NEGATIVE_VALUES_IN_FREQUENCY_EXPRESSION";
                return Err(SparkError::new(Exception::IllegalArgument, class, "22003", message));
            }
            total = total.saturating_add(count);
            self.ends.push(total);
            self.keys.push(key);
        }
        self.is_sorted = true;
        Ok(())
    }

    /// The keys of the whole ranks around `rank`.
    fn around(&mut self, rank: f64) -> [i64; 2] {
        let [low, high] = [rank.floor(), rank.ceil()].map(|rank| match self.ends.is_empty() {
            true => rank as usize,
            false => self.ends.partition_point(|end| *end <= rank as i64).min(self.keys.len() - 1),
        });
        if self.is_sorted {
            return [self.keys[low], self.keys[high]];
        }
        let (_, &mut key, above) = self.keys.select_nth_unstable(low);
        [key, if high > low { above.iter().copied().min().unwrap_or(key) } else { key }]
    }
}

impl Percentiles {
    /// The percentiles of each list of (value, frequency) structs, or null if it has no values.
    pub fn of(&self, lists: &ListArray) -> ArrayResult {
        let lists = rebased(lists)?;
        let pairs = lists.values().as_struct();
        let values = numbers::<Float64Type>(pairs.column(0))?;
        let are_ones = pairs
            .column(1)
            .as_primitive_opt::<Int8Type>()
            .is_some_and(|all| all.values().iter().fold(true, |are_ones, count| are_ones & (*count == 1)));
        let frequencies = (!are_ones).then(|| numbers::<Int64Type>(pairs.column(1))).transpose()?;

        let inversion = -i64::from(self.descends);
        let (mut out, mut results, mut ranked) = (ListOffsets::new(), Vec::new(), Ranked::default());
        for row in 0..lists.len() {
            let elements = range(lists.value_offsets(), row);
            ranked.keys.clear();
            ranked.keys.extend(
                values.values()[elements.clone()].iter().map(|it| ordered_bits(it.to_bits() as i64) ^ inversion),
            );
            if let Some(frequencies) = &frequencies {
                ranked.weigh(&frequencies.values()[elements])?;
            } else if self.percentages.len() > SELECTIONS_MAX {
                ranked.keys.sort_unstable();
                ranked.is_sorted = true;
            }

            let (total, start) = (ranked.total(), results.len());
            for percentage in self.percentages.iter().filter(|_| total > 0) {
                let rank = self.rank(f64::from_bits(*percentage), total);
                let around = ranked.around(rank).map(|key| f64::from_bits(ordered_bits(key ^ inversion) as u64));
                results.push(self.between(around, rank));
            }
            out.end(results.len(), results.len() > start)?;
        }
        out.finish(Arc::new(Float64Array::from(results)), &full_list_of(DataType::Float64))
    }

    fn rank(&self, percentage: f64, total: i64) -> f64 {
        match self.name.as_str() {
            "percentile_disc" => ((total as f64 * percentage).ceil() - 1.0).max(0.0),
            _ => (total - 1) as f64 * percentage,
        }
    }

    fn between(&self, [low, high]: [f64; 2], rank: f64) -> f64 {
        match self.name.as_str() {
            "percentile_disc" | "percentile_below" => low,
            _ if low == high => low,
            "percentile_by_difference" if (high - low).is_finite() => low + (rank - rank.floor()) * (high - low),
            _ => (rank.ceil() - rank) * low + (rank - rank.floor()) * high,
        }
    }
}
