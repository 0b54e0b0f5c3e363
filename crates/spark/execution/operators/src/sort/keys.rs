//! Sorts rows by comparing integers. The keys are cut into digits with the same order, and an entry has one digit above
//! the number of its row. Only rows with equal digits are sorted again, by their next digit.

use andiron_values::keys::ordered_integers;
use arrow::array::{Array, ArrayRef, AsArray, BinaryViewArray, RecordBatch, UInt64Array};
use arrow::buffer::NullBuffer;
use arrow::compute::{SortOptions, cast};
use arrow::datatypes::{DataType, Decimal128Type, UInt64Type};
use arrow::row::{RowConverter, Rows, SortField};
use datafusion_common::Result;
use datafusion_physical_expr::PhysicalSortExpr;

use crate::columns::evaluated;

/// The bytes of a string in one digit. A further byte says how many it has, or that more follow. Reading the strings of
/// scattered rows costs more than sorting, so these entries have 128 bits, of which the row takes 32.
const DIGIT_BYTES: usize = 11;

/// The keys of some rows, from the most significant part to the least.
pub(crate) struct SortKeys {
    parts: Vec<Part>,
    rows: usize,
    row_bits: u32,
}

enum Part {
    /// One digit for each row, and the number of bits that it has left. Adjacent keys share a digit.
    Digits(Vec<u64>, u32),
    Bytes(Bytes),
}

enum Bytes {
    /// Strings, and whether they descend.
    Strings(BinaryViewArray, bool),
    /// Any other type in Arrow's row format.
    Encoded(Rows),
}

impl SortKeys {
    pub(crate) fn new(order: &[PhysicalSortExpr], batches: &[RecordBatch]) -> Result<Self> {
        let rows: usize = batches.iter().map(RecordBatch::num_rows).sum();
        let mut keys = Self { parts: Vec::new(), rows, row_bits: rows.max(1).ilog2() + 1 };
        for key in order {
            // Views have no offsets that could overflow.
            let as_views = |values: ArrayRef| match values.data_type() {
                DataType::Binary => Ok(cast(&values, &DataType::BinaryView)?),
                _ => Ok(values),
            };
            keys.add(evaluated(&key.expr, batches, &as_views)?, key.options)?;
        }
        Ok(keys)
    }

    fn add(&mut self, values: ArrayRef, options: SortOptions) -> Result<()> {
        use DataType as T;
        let nulls = values.nulls().filter(|nulls| nulls.null_count() > 0);
        if let Some(nulls) = nulls {
            self.append(&Vec::from_iter(nulls.iter().map(|is_valid| u64::from(is_valid == options.nulls_first))), 1);
        }

        let numbers = match values.data_type() {
            _ if let Some(integers) = ordered_integers(&values) => {
                integers.iter().map(|value| value.cast_unsigned() ^ (1 << 63)).collect()
            }
            T::Boolean => values.as_boolean().values().iter().map(u64::from).collect(),
            T::UInt64 => values.as_primitive::<UInt64Type>().values().to_vec(),
            T::Decimal128(..) => {
                let decimals = values.as_primitive::<Decimal128Type>();
                let least = arrow::compute::min(decimals).unwrap_or(0);
                let distances = decimals.values().iter().map(|value| value.abs_diff(least));
                self.add_numbers(distances.clone().map(|it| (it >> 64) as u64).collect(), nulls, options.descending);
                distances.map(|it| it as u64).collect()
            }
            T::Utf8View | T::BinaryView => {
                let strings = cast(&values, &T::BinaryView)?.as_binary_view().clone();
                self.parts.push(Part::Bytes(Bytes::Strings(strings, options.descending)));
                return Ok(());
            }
            other => {
                let converter = RowConverter::new(vec![SortField::new_with_options(other.clone(), options)])?;
                self.parts.push(Part::Bytes(Bytes::Encoded(converter.convert_columns(&[values])?)));
                return Ok(());
            }
        };
        self.add_numbers(numbers, nulls, options.descending);
        Ok(())
    }

    /// Keeps only as many bits as the distance between the least and the greatest number has.
    fn add_numbers(&mut self, mut numbers: Vec<u64>, nulls: Option<&NullBuffer>, descending: bool) {
        if let Some(nulls) = nulls {
            let any = nulls.valid_indices().next().map_or(0, |row| numbers[row]);
            (!nulls.inner()).set_indices().for_each(|row| numbers[row] = any);
        }
        let (min, max) = numbers.iter().fold((u64::MAX, 0), |(min, max), it| (min.min(*it), max.max(*it)));
        for number in &mut numbers {
            *number = if descending { max - *number } else { *number - min };
        }
        self.append(&numbers, u64::BITS - max.saturating_sub(min).leading_zeros());
    }

    fn append(&mut self, numbers: &[u64], mut bits: u32) {
        while bits > 0 {
            let Some(Part::Digits(digits, free @ 1..)) = self.parts.last_mut() else {
                self.parts.push(Part::Digits(vec![0; self.rows], u64::BITS - self.row_bits));
                continue;
            };
            let taken = bits.min(*free);
            (bits, *free) = (bits - taken, *free - taken);
            for (digit, number) in digits.iter_mut().zip(numbers) {
                *digit = (*digit << taken) | ((number >> bits) & ((1 << taken) - 1));
            }
        }
    }

    /// The first digit of each row, or its first bits. A row with a lesser digit precedes one with a greater.
    pub(crate) fn first_digits(mut self) -> Vec<u64> {
        self.parts.truncate(1);
        match self.parts.pop() {
            Some(Part::Digits(digits, _)) => digits,
            Some(Part::Bytes(bytes)) => {
                let (entries, _) = bytes.entries(&Vec::from_iter(0..self.rows as u64), 0);
                entries.into_iter().map(|entry| (entry >> 64) as u64).collect()
            }
            None => vec![0; self.rows],
        }
    }

    /// The numbers of the rows in the order of their keys. Rows with equal keys keep their order.
    pub(crate) fn order(&self) -> UInt64Array {
        let mut rows = Vec::from_iter(0..self.rows as u64);
        // Ranges of rows that are equal before a part, and in some bytes of it.
        let mut unsorted = vec![(0..self.rows, 0, 0)];
        while let Some((range, part, offset)) = unsorted.pop() {
            let (mut start, rows) = (range.start, &mut rows[range]);
            let mut tied = |count: usize, part: usize, offset: usize| {
                if count > 1 && part < self.parts.len() {
                    unsorted.push((start..start + count, part, offset));
                }
                start += count;
            };
            match self.parts.get(part) {
                Some(Part::Digits(digits, _)) => {
                    rows.iter_mut().for_each(|row| *row |= digits[*row as usize] << self.row_bits);
                    rows.sort_unstable();
                    rows.chunk_by(|a, b| (a ^ b) >> self.row_bits == 0).for_each(|ties| tied(ties.len(), part + 1, 0));
                    rows.iter_mut().for_each(|entry| *entry &= (1 << self.row_bits) - 1);
                }
                Some(Part::Bytes(bytes)) => {
                    let (mut entries, offset) = bytes.entries(rows, offset);
                    entries.sort_unstable();
                    for ties in entries.chunk_by(|a, b| a >> 32 == b >> 32) {
                        match usize::from(((ties[0] >> 32) ^ bytes.inverted()) as u8) > DIGIT_BYTES {
                            true => tied(ties.len(), part, offset + DIGIT_BYTES),
                            false => tied(ties.len(), part + 1, 0),
                        }
                    }
                    rows.iter_mut().zip(entries).for_each(|(row, entry)| *row = u64::from(entry as u32));
                }
                None => {}
            }
        }
        rows.into()
    }
}

impl Bytes {
    /// The bits to flip in each digit.
    fn inverted(&self) -> u128 {
        if let Self::Strings(_, true) = self { u128::MAX } else { 0 }
    }

    /// The entries of rows that have `offset` equal bytes, with the digit after all their equal bytes, and its offset.
    fn entries(&self, rows: &[u64], offset: usize) -> (Vec<u128>, usize) {
        let rest = |row: &u64| match (self, *row as usize) {
            (Self::Strings(strings, _), row) if strings.is_null(row) => &[],
            (Self::Strings(strings, _), row) => &strings.value(row)[offset..],
            (Self::Encoded(rows), row) => &rows.row(row).data()[offset..],
        };
        // A loop of its own has more reads under way at once.
        let values = Vec::from_iter(rows.iter().map(rest));
        let mut common = values.first().copied().unwrap_or_default();
        for value in &values {
            common = &common[..common.iter().zip(*value).take_while(|(a, b)| a == b).count()];
        }

        let (skipped, inverted) = (common.len(), self.inverted());
        let entries = values.into_iter().zip(rows).map(|(value, row)| {
            let value = &value[skipped..];
            let first = match (value.first_chunk(), value.first_chunk(), value.last_chunk()) {
                (Some(first), ..) => u128::from_be_bytes(*first),
                (_, Some(first), Some(last)) => {
                    let [first, last] = [first, last].map(|bytes| u128::from(u64::from_be_bytes(*bytes)));
                    (first << 64) | (last << (128 - 8 * value.len()))
                }
                _ => value.iter().zip(1..).fold(0, |all, (byte, place)| all | (u128::from(*byte) << (128 - 8 * place))),
            };
            let digit = ((first >> (128 - 8 * DIGIT_BYTES)) << 8) | value.len().min(DIGIT_BYTES + 1) as u128;
            ((digit ^ inverted) << 32) | u128::from(*row)
        });
        (entries.collect(), offset + skipped)
    }
}
