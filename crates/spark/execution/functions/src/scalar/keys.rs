//! Compares the elements of arrays and the keys of maps as Spark does: nulls are equal and least, -0.0 equals 0.0, and NaN
//! is the greatest.

use std::cmp::Ordering;
use std::hint::select_unpredictable;
use std::sync::Arc;

use andiron_values::keys::{integers, normalized};
use andiron_values::types::{is_bytes, is_text};
use andiron_values::{SparkError, collation};
use arrow::array::{Array, ArrayRef, AsArray, BinaryViewArray};
use arrow::datatypes::{DataType, Decimal128Type, Float64Type};
use arrow::row::{RowConverter, Rows, SortField};
use datafusion_common::HashMap;

use super::table::{bytes, cast_if_needed, numbers};

/// A number that orders values, and the bytes that decide between values that it does not tell apart.
pub(super) type Key<'a> = (i128, Option<&'a [u8]>);

const NULL: i128 = i128::MIN;
/// The bytes of a string that fit into its view, and into the number of its key.
const HEAD_BYTES: usize = 12;
/// The last byte of a number is the length of the string, or this if the key has bytes.
const HAS_TAIL: u8 = HEAD_BYTES as u8 + 1;

/// The keys of a column of any type except maps. They can be compared with those of other columns of the same type.
pub(super) struct Keys {
    heads: Vec<i128>,
    tails: Tails,
}

enum Tails {
    None,
    Strings(BinaryViewArray),
    Rows(Rows),
}

impl Keys {
    pub(super) fn new(values: &ArrayRef) -> Result<Self, SparkError> {
        let values = &collation::keys(values)?;
        let (mut heads, tails): (Vec<i128>, _) = match values.data_type() {
            DataType::Decimal128(..) => (values.as_primitive::<Decimal128Type>().values().to_vec(), Tails::None),
            _ if let Some(integers) = integers(values) => {
                (integers.iter().copied().map(i128::from).collect(), Tails::None)
            }
            of if of.is_floating() => {
                (numbers::<Float64Type>(values)?.values().iter().copied().map(float_head).collect(), Tails::None)
            }
            of if is_text(of) || is_bytes(of) => {
                let strings = bytes(values)?;
                ((0..strings.len()).map(|row| string_head(&strings, row)).collect(), Tails::Strings(strings))
            }
            other => {
                let converter = RowConverter::new(vec![SortField::new(other.clone())])?;
                (vec![HAS_TAIL.into(); values.len()], Tails::Rows(converter.convert_columns(&[normalized(values)?])?))
            }
        };
        if let Some(nulls) = values.logical_nulls() {
            (!nulls.inner()).set_indices().for_each(|row| heads[row] = NULL);
        }
        Ok(Self { heads, tails })
    }

    /// The keys of two columns, in the type of the first.
    pub(super) fn of_both(first: &ArrayRef, second: &ArrayRef) -> Result<(Self, Self), SparkError> {
        Ok((Self::new(first)?, Self::new(&cast_if_needed(Arc::clone(second), first.data_type())?)?))
    }

    #[inline]
    pub(super) fn get(&self, row: usize) -> Key<'_> {
        let head = self.heads[row];
        match &self.tails {
            Tails::Strings(strings) if head as u8 == HAS_TAIL => (head, Some(strings.value(row))),
            Tails::Rows(rows) if head != NULL => (head, Some(rows.row(row).data())),
            _ => (head, None),
        }
    }

    #[inline]
    pub(super) fn compare(&self, a: usize, b: usize) -> Ordering {
        self.heads[a].cmp(&self.heads[b]).then_with(|| self.get(a).1.cmp(&self.get(b).1))
    }

    /// The first of some rows with the greatest or least key that is not null.
    #[inline]
    pub(super) fn extreme(&self, mut rows: impl Iterator<Item = usize>, is_greatest: bool) -> Option<usize> {
        let better = if is_greatest { Ordering::Greater } else { Ordering::Less };
        let mut best = rows.find(|row| !self.is_null(*row))?;
        for row in rows {
            best = select_unpredictable((self.compare(row, best) == better) & !self.is_null(row), row, best);
        }
        Some(best)
    }

    /// Whether a row has this key.
    #[inline]
    pub(super) fn has(&self, row: usize, key: Key<'_>) -> bool {
        self.heads[row] == key.0 && (key.1.is_none() || self.get(row) == key)
    }

    #[inline]
    pub(super) fn is_null(&self, row: usize) -> bool {
        self.heads[row] == NULL
    }
}

fn float_head(value: f64) -> i128 {
    let magnitude = if value.is_nan() { i64::MAX } else { value.abs().to_bits().cast_signed() };
    i128::from(if value < 0.0 { -magnitude } else { magnitude })
}

/// The first bytes, padded with zeros, and then the length.
#[inline]
fn string_head(strings: &BinaryViewArray, row: usize) -> i128 {
    let view = strings.views()[row];
    let (first, length) = match view as u32 as usize {
        length @ ..=HEAD_BYTES => ((view >> 32).swap_bytes(), length as u8),
        _ => {
            let mut first = [0; 16];
            first[..HEAD_BYTES].copy_from_slice(&strings.value(row)[..HEAD_BYTES]);
            (u128::from_be_bytes(first), HAS_TAIL)
        }
    };
    (first >> 24 | u128::from(length)).cast_signed()
}

/// Up to this many keys are searched one by one.
const LINEAR_KEYS_MAX: usize = 16;

/// The distinct keys of one row, each with the number that it was inserted with.
#[derive(Default)]
pub(super) struct KeyMap<'a> {
    first: Vec<(Key<'a>, usize)>,
    further: HashMap<Key<'a>, usize>,
}

impl<'a> KeyMap<'a> {
    #[inline]
    pub(super) fn get(&self, key: Key<'a>) -> Option<usize> {
        if self.further.is_empty() {
            return self.first.iter().find(|known| known.0 == key).map(|known| known.1);
        }
        self.further.get(&key).copied()
    }

    /// Inserts a key unless it is present, in which case its number is returned.
    #[inline]
    pub(super) fn insert(&mut self, key: Key<'a>, number: usize) -> Option<usize> {
        let known = self.get(key);
        match known {
            Some(_) => {}
            None if self.first.len() < LINEAR_KEYS_MAX => self.first.push((key, number)),
            None => self.insert_hashed(key, number),
        }
        known
    }

    fn insert_hashed(&mut self, key: Key<'a>, number: usize) {
        if self.further.is_empty() {
            self.further.extend(self.first.iter().copied());
        }
        self.further.insert(key, number);
    }

    #[inline]
    pub(super) fn clear(&mut self) {
        self.first.clear();
        // Clearing takes time for the whole capacity, which one long row must not raise for all later ones.
        if let length @ 1.. = self.further.len() {
            self.further.clear();
            self.further.shrink_to(4 * length);
        }
    }

    /// Replaces the contents with the keys of some rows, each with the first row that has it.
    pub(super) fn fill(&mut self, keys: &'a Keys, rows: std::ops::Range<usize>) {
        self.clear();
        for row in rows {
            self.insert(keys.get(row), row);
        }
    }
}
