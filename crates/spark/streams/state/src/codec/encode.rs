//! From a column to the bytes of its values.

use std::ops::Range;

use andiron_values::SparkError;
use arrow::array::{Array, ArrayAccessor, AsArray, OffsetSizeTrait};
use arrow::datatypes::DataType;

use super::write_number;
use crate::types;

/// Appends the value at an index.
pub(super) type Writer<'a> = Box<dyn Fn(usize, &mut Vec<u8>) + 'a>;

pub(super) fn writer(array: &dyn Array) -> Result<Writer<'_>, SparkError> {
    let write = writer_of_valid(array)?;

    Ok(match array.nulls().filter(|nulls| nulls.null_count() > 0) {
        Some(nulls) => Box::new(move |index, out| if nulls.is_null(index) { out.push(0) } else { write(index, out) }),
        None => write,
    })
}

fn writer_of_valid(array: &dyn Array) -> Result<Writer<'_>, SparkError> {
    Ok(match array.data_type() {
        DataType::Null => Box::new(|_, out| out.push(0)),
        DataType::Boolean => {
            let array = array.as_boolean();
            Box::new(move |index, out| out.push(1 + u8::from(array.value(index))))
        }
        DataType::Utf8 => bytes(array.as_string::<i32>()),
        DataType::LargeUtf8 => bytes(array.as_string::<i64>()),
        DataType::Utf8View => bytes(array.as_string_view()),
        DataType::Binary => bytes(array.as_binary::<i32>()),
        DataType::LargeBinary => bytes(array.as_binary::<i64>()),
        DataType::BinaryView => bytes(array.as_binary_view()),
        DataType::FixedSizeBinary(_) => bytes(array.as_fixed_size_binary()),
        DataType::List(_) => list(array.as_list::<i32>().values(), between(array.as_list::<i32>().value_offsets()))?,
        DataType::LargeList(_) => {
            list(array.as_list::<i64>().values(), between(array.as_list::<i64>().value_offsets()))?
        }
        DataType::FixedSizeList(_, size) => {
            let size = *size as usize;
            list(array.as_fixed_size_list().values(), move |index| index * size..(index + 1) * size)?
        }
        DataType::Map(..) => list(array.as_map().entries(), between(array.as_map().value_offsets()))?,
        DataType::Struct(_) => {
            let fields = array.as_struct().columns().iter().map(|field| writer(field));
            let fields = fields.collect::<Result<Vec<_>, _>>()?;
            Box::new(move |index, out| {
                out.push(1);
                fields.iter().for_each(|write| write(index, out));
            })
        }
        DataType::Dictionary(..) => {
            let array = array.as_any_dictionary();
            // Without values all keys are null, and Arrow refuses to normalise them.
            let keys = if array.values().is_empty() { Vec::new() } else { array.normalized_keys() };
            let write = writer(array.values())?;
            Box::new(move |index, out| write(keys[index], out))
        }
        other => fixed(array, other.primitive_width().ok_or_else(|| types::unsupported(other))?),
    })
}

fn write_bytes(value: &[u8], out: &mut Vec<u8>) {
    write_number(value.len() + 1, out);
    out.extend_from_slice(value);
}

fn bytes<'a>(array: impl ArrayAccessor<Item: AsRef<[u8]>> + 'a) -> Writer<'a> {
    Box::new(move |index, out| write_bytes(array.value(index).as_ref(), out))
}

fn fixed(array: &dyn Array, width: usize) -> Writer<'_> {
    let data = array.to_data();
    let values = data.buffers()[0].slice(data.offset() * width);

    // The most common width needs no loop and no copy of a variable length.
    if width == size_of::<u64>() {
        return Box::new(move |index, out| {
            let value = values.as_chunks().0[index];
            let zeros = u64::from_le_bytes(value).leading_zeros() as usize / 8;
            out.push((value.len() - zeros + 1) as u8);
            out.extend_from_slice(&value);
            out.truncate(out.len() - zeros);
        });
    }

    Box::new(move |index, out| {
        let value = &values[index * width..][..width];
        let length = value.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
        write_bytes(&value[..length], out);
    })
}

fn between<O: OffsetSizeTrait>(offsets: &[O]) -> impl Fn(usize) -> Range<usize> {
    move |index| offsets[index].as_usize()..offsets[index + 1].as_usize()
}

fn list<'a>(elements: &'a dyn Array, range: impl Fn(usize) -> Range<usize> + 'a) -> Result<Writer<'a>, SparkError> {
    let write = writer(elements)?;

    Ok(Box::new(move |index, out| {
        let range = range(index);
        write_number(range.len() + 1, out);
        range.for_each(|element| write(element, out));
    }))
}
