//! The most frequent values of lists. Among equally frequent ones, Spark takes the first in its hash table.

use andiron_function_def::murmur::murmur3;
use andiron_function_def::table::{ArrayResult, bytes, numbers};
use andiron_values::keys::normalized;
use andiron_values::types::is_text;
use andiron_values::{SparkError, collation};
use arrow::array::{Array, ArrayRef, ListArray, UInt32Array};
use arrow::buffer::NullBuffer;
use arrow::compute::take;
use arrow::datatypes::Int64Type;

use super::keys::Keys;
use super::rebased;

type HashCodes = Box<dyn Fn(usize) -> u32>;

pub struct Modes {
    keys: Keys,
    nulls: Option<NullBuffer>,
    /// Without them, equally frequent values have the order of their first occurrence.
    hash_codes: Option<HashCodes>,
    is_occupied: Vec<bool>,
    found: Vec<(usize, u32)>,
}

impl Modes {
    pub fn new(values: &ArrayRef, is_sorted: bool) -> Result<Self, SparkError> {
        Ok(Self {
            keys: Keys::ascending(&collation::keys(&normalized(values)?)?)?,
            nulls: values.nulls().cloned(),
            hash_codes: if is_sorted { None } else { java_hash_codes(values)? },
            is_occupied: Vec::new(),
            found: Vec::new(),
        })
    }

    /// The most frequent elements, each after its rank among them. Null has the first rank.
    pub fn find(&mut self, elements: &mut Vec<u32>) -> &mut [(usize, u32)] {
        let counts = self.keys.deduplicate(elements);
        let most = counts.iter().copied().max().unwrap_or(0);
        let has_tie = counts.iter().filter(|count| **count == most).count() > 1;
        let is_null = |element: u32| self.nulls.as_ref().is_some_and(|nulls| nulls.is_null(element as usize));

        // Spark's `OpenHashSet` has at least 64 slots, fills 70 % of them and probes in growing steps.
        let entries = elements.iter().filter(|element| !is_null(**element)).count();
        let mask = (entries * 10).div_ceil(7).next_power_of_two().max(64) - 1;
        self.is_occupied.clear();
        self.is_occupied.resize(mask + 1, false);

        self.found.clear();
        for (position, (&element, &count)) in elements.iter().zip(counts).enumerate() {
            let rank = match &self.hash_codes {
                _ if is_null(element) => 0,
                Some(hash_code) if has_tie => {
                    let (mut slot, mut step) = (murmur3(&hash_code(element as usize).to_le_bytes(), 0) as usize, 0);
                    while std::mem::replace(&mut self.is_occupied[slot & mask], true) {
                        step += 1;
                        slot += step;
                    }
                    1 + (slot & mask)
                }
                _ => 1 + position,
            };
            self.found.extend((count == most).then_some((rank, element)));
        }
        &mut self.found
    }
}

/// The first of the most frequent values of each list.
pub fn mode(lists: &ListArray, is_sorted: bool) -> ArrayResult {
    let lists = rebased(lists)?;
    let (mut modes, mut elements) = (Modes::new(lists.values(), is_sorted)?, Vec::new());
    let of_list = |bounds: &[i32]| {
        elements.clear();
        elements.extend(bounds[0] as u32..bounds[1] as u32);
        modes.find(&mut elements).iter().min().map(|(_, element)| *element)
    };
    Ok(take(lists.values(), &UInt32Array::from_iter(lists.offsets().windows(2).map(of_list)), None)?)
}

/// The `hashCode` of strings, and of the types that Spark keeps in a Java number.
fn java_hash_codes(values: &ArrayRef) -> Result<Option<HashCodes>, SparkError> {
    let data = values.to_data();
    Ok(Some(match values.data_type().primitive_width() {
        Some(1 | 2) => {
            let values = numbers::<Int64Type>(values)?;
            Box::new(move |index| values.value(index) as u32)
        }
        Some(4) => Box::new(move |index| data.buffer::<u32>(0)[index]),
        Some(8) => Box::new(move |index| {
            let bits = data.buffer::<u64>(0)[index];
            (bits ^ (bits >> 32)) as u32
        }),
        _ if is_text(values.data_type()) => {
            let values = bytes(values)?;
            Box::new(move |index| murmur3(values.value(index), 42))
        }
        _ => return Ok(None),
    }))
}
