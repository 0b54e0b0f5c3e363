//! Sorts and deduplicates elements of an array, which are given by their indices.

use std::hash::BuildHasher as _;

use andiron_function_def::table::bytes;
use andiron_values::SparkError;
use andiron_values::keys::ordered_integers;
use arrow::array::{Array, ArrayRef, AsArray as _, BinaryViewArray};
use arrow::buffer::ScalarBuffer;
use arrow::compute::SortOptions;
use arrow::datatypes::{DataType, Decimal128Type};
use arrow::row::{RowConverter, Rows, SortField};
use datafusion_common::hash_utils::RandomState;
use hashbrown::HashTable;

/// Values in a form that compares as they do.
enum Encoded {
    Integers(ScalarBuffer<i64>),
    Bytes(Bytes),
}

enum Bytes {
    Strings(BinaryViewArray),
    Rows(Rows),
}

/// Compares values by their bits, so the caller must normalize floats and collated strings.
pub struct Keys {
    encoded: Encoded,
    /// The integer or the hash of each distinct element, and its position.
    seen: HashTable<(i64, u32)>,
    counts: Vec<u32>,
}

/// Numbers with the order of the values, if there are such.
fn integers(values: &ArrayRef) -> Option<ScalarBuffer<i64>> {
    let Some(decimals) = values.as_primitive_opt::<Decimal128Type>() else { return ordered_integers(values) };
    let fit = decimals.values().iter().all(|value| i64::try_from(*value).is_ok());
    fit.then(|| decimals.values().iter().map(|value| *value as i64).collect())
}

/// For each value an integer that is no less than that of any lesser value, and whether equal ones mean equal values.
pub fn prefixes(values: &ArrayRef) -> (Vec<i64>, bool) {
    let inexact = match values.data_type() {
        DataType::Decimal128(..) => {
            let decimals = values.as_primitive::<Decimal128Type>().values().iter();
            decimals.map(|value| (*value).clamp(i64::MIN.into(), i64::MAX.into()) as i64).collect()
        }
        DataType::Utf8View => {
            let prefix = |text: &[u8]| match text.first_chunk() {
                Some(first) => i64::from_be_bytes(*first),
                None => text.iter().zip((0..8).rev()).map(|(byte, place)| i64::from(*byte) << (8 * place)).sum(),
            };
            values.as_string_view().bytes_iter().map(|text| prefix(text) ^ i64::MIN).collect()
        }
        DataType::Struct(fields) if !fields.is_empty() => {
            let first = values.as_struct().column(0);
            let mut prefixes = prefixes(first).0;
            if let Some(nulls) = first.logical_nulls() {
                (!nulls.inner()).set_indices().for_each(|row| prefixes[row] = i64::MIN);
            }
            prefixes
        }
        _ => {
            return integers(values).map_or_else(|| (vec![0; values.len()], false), |integers| (integers.into(), true));
        }
    };
    (inexact, false)
}

impl Encoded {
    fn new(columns: &[ArrayRef], options: &dyn Fn(usize) -> SortOptions) -> Result<Self, SparkError> {
        if let [values] = columns
            && values.null_count() == 0
        {
            let descends = options(0).descending;
            if let Some(integers) = integers(values) {
                return Ok(Self::Integers(if descends {
                    integers.iter().map(|value| !value).collect()
                } else {
                    integers
                }));
            }
            if matches!(values.data_type(), DataType::Utf8View | DataType::BinaryView) && !descends {
                return Ok(Self::Bytes(Bytes::Strings(bytes(values)?)));
            }
        }
        let field =
            |(i, column): (usize, &ArrayRef)| SortField::new_with_options(column.data_type().clone(), options(i));
        let converter = RowConverter::new(columns.iter().enumerate().map(field).collect())?;
        Ok(Self::Bytes(Bytes::Rows(converter.convert_columns(columns)?)))
    }
}

impl Bytes {
    #[inline]
    fn get(&self, element: u32) -> &[u8] {
        match self {
            Self::Strings(strings) => strings.value(element as usize),
            Self::Rows(rows) => rows.row(element as usize).data(),
        }
    }
}

impl Keys {
    pub fn new(columns: &[ArrayRef], options: &dyn Fn(usize) -> SortOptions) -> Result<Self, SparkError> {
        Ok(Self { encoded: Encoded::new(columns, options)?, seen: HashTable::new(), counts: Vec::new() })
    }

    pub fn ascending(values: &ArrayRef) -> Result<Self, SparkError> {
        Self::new(std::slice::from_ref(values), &|_| SortOptions::default())
    }

    /// Equal elements are sorted by their indices.
    pub fn sort(&self, elements: &mut [u32]) {
        fn by<K: Ord>(elements: &mut [u32], key: impl Fn(u32) -> K) {
            let mut keyed = Vec::from_iter(elements.iter().map(|element| (key(*element), *element)));
            keyed.sort_unstable();
            elements.iter_mut().zip(keyed).for_each(|(element, (_, sorted))| *element = sorted);
        }
        match &self.encoded {
            Encoded::Integers(integers) => by(elements, |element| integers[element as usize]),
            Encoded::Bytes(bytes) => by(elements, |element| bytes.get(element)),
        }
    }

    /// Keeps the first of equal elements, and returns how often each of those occurred.
    pub fn deduplicate(&mut self, elements: &mut Vec<u32>) -> &[u32] {
        fn by(
            elements: &mut [u32],
            (seen, counts): (&mut HashTable<(i64, u32)>, &mut Vec<u32>),
            word: impl Fn(u32) -> i64,
            are_equal: impl Fn(u32, u32) -> bool,
        ) {
            let hash = |word: i64| RandomState::default().hash_one(word);
            for index in 0..elements.len() {
                let (element, own) = (elements[index], word(elements[index]));
                let is_equal = |(word, at): &(i64, u32)| *word == own && are_equal(elements[*at as usize], element);
                if let Some((_, at)) = seen.find(hash(own), is_equal) {
                    counts[*at as usize] += 1;
                } else {
                    seen.insert_unique(hash(own), (own, counts.len() as u32), |(word, _)| hash(*word));
                    elements[counts.len()] = element;
                    counts.push(1);
                }
            }
        }

        // Clearing takes as long as the table is large.
        if self.seen.capacity() > 256 + 16 * elements.len() {
            self.seen = HashTable::new();
        }
        self.seen.clear();
        self.counts.clear();
        let (state, hasher) = ((&mut self.seen, &mut self.counts), RandomState::default());
        match &self.encoded {
            Encoded::Integers(integers) => by(elements, state, |element| integers[element as usize], |_, _| true),
            // Without buffers, each string lies within its view.
            Encoded::Bytes(Bytes::Strings(strings)) if strings.data_buffers().is_empty() => {
                let view = |element: u32| strings.views()[element as usize];
                by(elements, state, |element| hasher.hash_one(view(element)) as i64, |a, b| view(a) == view(b));
            }
            Encoded::Bytes(bytes) => {
                let hash = |element| hasher.hash_one(bytes.get(element)) as i64;
                by(elements, state, hash, |a, b| bytes.get(a) == bytes.get(b));
            }
        }
        elements.truncate(self.counts.len());
        &self.counts
    }
}
