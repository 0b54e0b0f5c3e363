//! Keys as rows of 64-bit words, which are equal if the keys are.
//!
//! | type | words |
//! | --- | --- |
//! | Boolean, integer, date, time, float | the value; -0.0 is 0.0 |
//! | decimal | the low half and the high half |
//! | string or binary of up to 12 bytes | its view, with the length in the high half of the first word |
//! | a longer one | its length and first four bytes; zero in a batch, and the place of the bytes in a stored key |
//!
//! From the first null on, a last word has a bit for each column that is null.

use std::sync::Arc;

use arrow::array::{
    Array as _, ArrayData, ArrayRef, AsArray as _, BinaryViewArray, BooleanArray, StringViewArray, make_array,
};
use arrow::buffer::{BooleanBuffer, Buffer, NullBuffer};
use arrow::datatypes::{DataType, FieldRef, IntervalUnit};
use datafusion_common::Result;

const INLINE_BYTES_MAX: u64 = 12;

/// The size up to which the blocks of long values double.
const BLOCK_BYTES_MAX: usize = 1 << 20;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Boolean,
    /// Of so many bytes.
    Integer(usize),
    Float32,
    Float64,
    Decimal,
    Bytes,
}

fn kind(data_type: &DataType) -> Option<Kind> {
    use DataType::{Date32, Duration, Interval, Time64, Timestamp};
    Some(match data_type {
        DataType::Boolean => Kind::Boolean,
        DataType::Float32 => Kind::Float32,
        DataType::Float64 => Kind::Float64,
        DataType::Decimal128(..) => Kind::Decimal,
        DataType::Utf8View | DataType::BinaryView => Kind::Bytes,
        Date32 | Interval(IntervalUnit::YearMonth) => Kind::Integer(4),
        Timestamp(..) | Time64(_) | Duration(_) => Kind::Integer(8),
        other => Kind::Integer(other.primitive_width().filter(|_| other.is_integer())?),
    })
}

pub(super) fn can_encode(keys: &[FieldRef]) -> bool {
    keys.len() <= u64::BITS as usize && keys.iter().all(|key| kind(key.data_type()).is_some())
}

/// Whether this first word is that of a value whose bytes are elsewhere.
pub(super) fn is_long(word: u64) -> bool {
    word >> 32 > INLINE_BYTES_MAX
}

/// One column of the keys.
pub(super) struct KeyColumn {
    data_type: DataType,
    kind: Kind,
    /// The position of its first word in a key.
    pub(super) word: usize,
    /// The first word of a null. For numbers it is one of the values, so that it does not widen their range.
    filler: Option<u64>,
    /// The long values of the stored keys.
    blocks: Vec<Vec<u8>>,
}

impl KeyColumn {
    /// The columns of keys that can be encoded, and the number of their words.
    pub(super) fn all(keys: &[FieldRef]) -> (Vec<Self>, usize) {
        let mut width = 0;
        let column = |key: &FieldRef| {
            let (kind, word) = (kind(key.data_type())?, width);
            width += if matches!(kind, Kind::Decimal | Kind::Bytes) { 2 } else { 1 };
            let filler = (kind == Kind::Bytes).then_some(0);
            Some(Self { data_type: key.data_type().clone(), kind, word, filler, blocks: Vec::new() })
        };
        (keys.iter().filter_map(column).collect(), width)
    }

    pub(super) fn accepts(&self, values: &ArrayRef) -> bool {
        kind(values.data_type()) == Some(self.kind)
    }

    /// Writes the values into rows of `width` words. Returns them if some are long.
    pub(super) fn encode(&self, values: &ArrayRef, keys: &mut [u64], width: usize) -> Option<BinaryViewArray> {
        fn write(keys: &mut [u64], width: usize, word: usize, values: impl Iterator<Item = u64>) {
            match width {
                1 => keys.iter_mut().zip(values).for_each(|(key, value)| *key = value),
                _ => keys.chunks_exact_mut(width).zip(values).for_each(|(key, value)| key[word] = value),
            }
        }
        let (data, word) = (values.to_data(), self.word);
        match self.kind {
            Kind::Boolean => write(keys, width, word, values.as_boolean().values().iter().map(u64::from)),
            Kind::Integer(1) => write(keys, width, word, data.buffer::<i8>(0).iter().map(|value| *value as u64)),
            Kind::Integer(2) => write(keys, width, word, data.buffer::<i16>(0).iter().map(|value| *value as u64)),
            Kind::Integer(4) => write(keys, width, word, data.buffer::<i32>(0).iter().map(|value| *value as u64)),
            Kind::Integer(_) => write(keys, width, word, data.buffer::<u64>(0).iter().copied()),
            Kind::Float32 => {
                let bits = data.buffer::<u32>(0).iter().map(|bits| if bits << 1 == 0 { 0 } else { u64::from(*bits) });
                write(keys, width, word, bits);
            }
            Kind::Float64 => {
                let bits = data.buffer::<u64>(0).iter().map(|bits| if bits << 1 == 0 { 0 } else { *bits });
                write(keys, width, word, bits);
            }
            Kind::Decimal => {
                for (key, value) in keys.chunks_exact_mut(width).zip(data.buffer::<i128>(0)) {
                    key[word..word + 2].copy_from_slice(&[*value as u64, (value >> 64) as u64]);
                }
            }
            Kind::Bytes => {
                let mut has_long = false;
                for (key, view) in keys.chunks_exact_mut(width).zip(data.buffer::<u128>(0)) {
                    let first = (*view as u64).rotate_left(32);
                    key[word..word + 2].copy_from_slice(&[first, if is_long(first) { 0 } else { (view >> 64) as u64 }]);
                    has_long |= is_long(first);
                }
                return has_long.then(|| match values.as_string_view_opt() {
                    Some(strings) => strings.clone().to_binary_view(),
                    None => values.as_binary_view().clone(),
                });
            }
        }
        None
    }

    /// Replaces the arbitrary words of nulls, and sets their `bit` in the last word.
    pub(super) fn encode_nulls(&mut self, nulls: &NullBuffer, bit: u64, keys: &mut [u64], width: usize) {
        let first_value = || nulls.valid_indices().next().map_or(0, |row| keys[row * width + self.word]);
        let filler = *self.filler.get_or_insert_with(first_value);
        let last_word = self.word + usize::from(matches!(self.kind, Kind::Decimal | Kind::Bytes));
        for row in (!nulls.inner()).set_indices() {
            let key = &mut keys[row * width..][..width];
            key[last_word] = 0;
            key[self.word] = filler;
            key[width - 1] |= bit;
        }
    }

    /// Copies a long value, and returns its place as a view has it.
    pub(super) fn store(&mut self, value: &[u8]) -> u64 {
        if self.blocks.last().is_none_or(|block| block.capacity() - block.len() < value.len()) {
            let doubled = self.blocks.last().map_or(1 << 10, |block| 2 * block.capacity());
            self.blocks.push(Vec::with_capacity(doubled.min(BLOCK_BYTES_MAX).max(value.len())));
        }
        let number = self.blocks.len() - 1;
        let block = &mut self.blocks[number];
        let place = (block.len() as u64) << 32 | number as u64;
        block.extend_from_slice(value);
        place
    }

    /// The stored bytes from a place on.
    pub(super) fn bytes_from(&self, place: u64) -> Option<&[u8]> {
        self.blocks.get(place as u32 as usize)?.get((place >> 32) as usize..)
    }

    pub(super) fn size(&self) -> usize {
        self.blocks.iter().map(Vec::capacity).sum()
    }

    /// The values in stored keys. `null_bit` is None if they have no word for nulls.
    pub(super) fn decode(self, keys: &[u64], width: usize, null_bit: Option<u64>) -> Result<ArrayRef> {
        let (rows, word) = (keys.len() / width, self.word);
        let valid = null_bit.map(|bit| BooleanBuffer::collect_bool(rows, |row| keys[(row + 1) * width - 1] & bit == 0));
        let nulls = valid.map(NullBuffer::new).filter(|nulls| nulls.null_count() > 0);

        let firsts = keys.chunks_exact(width).map(|key| key[word]);
        let wide = |rotation| {
            let joined =
                move |key: &[u64]| u128::from(key[word].rotate_left(rotation)) | u128::from(key[word + 1]) << 64;
            keys.chunks_exact(width).map(joined).collect::<Vec<_>>()
        };
        let values = match self.kind {
            Kind::Boolean => return Ok(Arc::new(BooleanArray::new(firsts.map(|value| value != 0).collect(), nulls))),
            Kind::Integer(1) => Buffer::from_vec(firsts.map(|value| value as u8).collect()),
            Kind::Integer(2) => Buffer::from_vec(firsts.map(|value| value as u16).collect()),
            Kind::Integer(4) | Kind::Float32 => Buffer::from_vec(firsts.map(|value| value as u32).collect()),
            Kind::Integer(_) | Kind::Float64 => Buffer::from_vec(firsts.collect()),
            Kind::Decimal => Buffer::from_vec(wide(0)),
            Kind::Bytes => {
                let blocks: Vec<_> = self.blocks.into_iter().map(Buffer::from_vec).collect();
                return Ok(match self.data_type {
                    DataType::Utf8View => Arc::new(StringViewArray::try_new(wide(32).into(), blocks, nulls)?),
                    _ => Arc::new(BinaryViewArray::try_new(wide(32).into(), blocks, nulls)?),
                });
            }
        };
        Ok(make_array(ArrayData::builder(self.data_type).len(rows).add_buffer(values).nulls(nulls).build()?))
    }
}
