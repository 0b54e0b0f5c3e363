//! From the bytes of values to a column.

use std::sync::Arc;

use arrow::array::{
    ArrayData, ArrayRef, AsArray, BinaryArray, BooleanArray, BooleanBufferBuilder, ListArray, MapArray, NullArray,
    NullBufferBuilder, StringArray, StructArray, make_array,
};
use arrow::buffer::{Buffer, MutableBuffer, NullBuffer, OffsetBuffer};
use arrow::compute::{CastOptions, cast_with_options};
use arrow::datatypes::{DataType, FieldRef, Fields};
use arrow::error::ArrowError;

use super::read_number;

/// A column that grows by one value at a time.
pub(super) struct Builder<'a> {
    data_type: &'a DataType,
    nulls: NullBufferBuilder,
    values: Values<'a>,
}

enum Values<'a> {
    Null,
    Boolean(BooleanBufferBuilder),
    /// The most common width.
    Long(Vec<u64>),
    Fixed {
        width: usize,
        bytes: MutableBuffer,
    },
    Bytes {
        lengths: Vec<usize>,
        bytes: Vec<u8>,
    },
    List {
        lengths: Vec<usize>,
        field: &'a FieldRef,
        elements: Box<Builder<'a>>,
    },
    Struct(&'a Fields, Vec<Builder<'a>>),
}

/// The type of a dictionary's values, and any other type itself.
fn plain(data_type: &DataType) -> &DataType {
    match data_type {
        DataType::Dictionary(_, values) => plain(values),
        other => other,
    }
}

impl<'a> Builder<'a> {
    pub(super) fn new(data_type: &'a DataType) -> Self {
        let values = match plain(data_type) {
            DataType::Null => Values::Null,
            DataType::Boolean => Values::Boolean(BooleanBufferBuilder::new(0)),
            DataType::List(field)
            | DataType::LargeList(field)
            | DataType::FixedSizeList(field, _)
            | DataType::Map(field, _) => {
                Values::List { lengths: Vec::new(), field, elements: Box::new(Self::new(field.data_type())) }
            }
            DataType::Struct(fields) => {
                Values::Struct(fields, fields.iter().map(|field| Self::new(field.data_type())).collect())
            }
            other => match other.primitive_width() {
                Some(8) => Values::Long(Vec::new()),
                Some(width) => Values::Fixed { width, bytes: MutableBuffer::new(0) },
                None => Values::Bytes { lengths: Vec::new(), bytes: Vec::new() },
            },
        };
        Self { data_type, nulls: NullBufferBuilder::new(0), values }
    }

    /// Takes one value from the front of the row; none if the bytes are not a value of this type.
    pub(super) fn read(&mut self, row: &mut &[u8]) -> Option<()> {
        let header = read_number(row)?;
        let length = header.saturating_sub(1);
        self.nulls.append(header > 0);

        match &mut self.values {
            Values::Null => {}
            Values::Boolean(values) => values.append(length > 0),
            Values::Long(numbers) => {
                let unused_bits = 8 * size_of::<u64>().checked_sub(length)? as u32;
                let number = match row.first_chunk() {
                    Some(bytes) => u64::from_le_bytes(*bytes),
                    None => row.iter().rfold(0, |high, byte| high << 8 | u64::from(*byte)),
                };
                row.split_off(..length)?;
                numbers.push((number & u64::MAX.unbounded_shr(unused_bits)).to_le());
            }
            Values::Fixed { width, bytes } => {
                let zeros = width.checked_sub(length)?;
                bytes.extend_from_slice(row.split_off(..length)?);
                bytes.extend_zeros(zeros);
            }
            Values::Bytes { lengths, bytes } => {
                bytes.extend_from_slice(row.split_off(..length)?);
                lengths.push(length);
            }
            Values::List { lengths, elements, .. } => {
                (0..length).try_for_each(|_| elements.read(row))?;
                lengths.push(length);
            }
            Values::Struct(_, fields) if header == 0 => {
                fields.iter_mut().try_for_each(|field| field.read(&mut &[0][..]))?;
            }
            Values::Struct(_, fields) => fields.iter_mut().try_for_each(|field| field.read(row))?,
        }
        Some(())
    }

    pub(super) fn finish(mut self) -> Result<ArrayRef, ArrowError> {
        let length = self.nulls.len();
        let nulls = self.nulls.finish();
        let data_type = plain(self.data_type);

        let array: ArrayRef = match self.values {
            Values::Null => Arc::new(NullArray::new(length)),
            Values::Boolean(mut values) => Arc::new(BooleanArray::new(values.finish(), nulls)),
            Values::Long(numbers) => fixed(data_type, length, Buffer::from_vec(numbers), nulls)?,
            Values::Fixed { bytes, .. } => fixed(data_type, length, bytes.into(), nulls)?,
            Values::Bytes { lengths, bytes } if data_type.is_string() => {
                Arc::new(StringArray::try_new(offsets(lengths)?, bytes.into(), nulls)?)
            }
            Values::Bytes { lengths, bytes } => Arc::new(BinaryArray::try_new(offsets(lengths)?, bytes.into(), nulls)?),
            Values::List { lengths, field, elements } => {
                let (field, offsets, elements) = (Arc::clone(field), offsets(lengths)?, elements.finish()?);
                match (data_type, elements.as_struct_opt()) {
                    (DataType::Map(_, sorted), Some(entries)) => {
                        Arc::new(MapArray::try_new(field, offsets, entries.clone(), nulls, *sorted)?)
                    }
                    _ => Arc::new(ListArray::try_new(field, offsets, elements, nulls)?),
                }
            }
            Values::Struct(fields, builders) => {
                let columns = builders.into_iter().map(Self::finish).collect::<Result<_, _>>()?;
                Arc::new(StructArray::try_new_with_length(fields.clone(), columns, nulls, length)?)
            }
        };

        if array.data_type() == self.data_type {
            return Ok(array);
        }
        cast_with_options(&array, self.data_type, &CastOptions { safe: false, ..CastOptions::default() })
    }
}

fn fixed(
    data_type: &DataType,
    length: usize,
    bytes: Buffer,
    nulls: Option<NullBuffer>,
) -> Result<ArrayRef, ArrowError> {
    let data = ArrayData::builder(data_type.clone()).len(length).nulls(nulls).add_buffer(bytes);
    Ok(make_array(data.align_buffers(true).build()?))
}

fn offsets(lengths: Vec<usize>) -> Result<OffsetBuffer<i32>, ArrowError> {
    let total: usize = lengths.iter().sum();
    i32::try_from(total).map_err(|_| ArrowError::OffsetOverflowError(total))?;
    Ok(OffsetBuffer::from_lengths(lengths))
}
