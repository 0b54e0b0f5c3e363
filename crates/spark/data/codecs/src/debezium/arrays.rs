//! Builds Arrow arrays from values that fit their type. A struct is a list of its fields, and a map a list of pairs.

use std::sync::Arc;

use andiron_values::SparkError;
use arrow::array::{
    ArrayRef, AsArray as _, BinaryViewArray, BooleanArray, Date32Array, Decimal128Array, Float64Array, Int64Array,
    ListArray, MapArray, StringViewArray, StructArray, new_null_array,
};
use arrow::buffer::{NullBuffer, OffsetBuffer};
use arrow::compute::cast;
use arrow::datatypes::DataType;

use super::value::Value;

pub(super) fn of(values: Vec<Value>, to: &DataType) -> Result<ArrayRef, SparkError> {
    macro_rules! array {
        ($array:ty, $pattern:pat => $value:expr) => {
            values.iter().map(|value| if let $pattern = value { Some($value) } else { None }).collect::<$array>()
        };
    }
    if values.iter().all(|value| *value == Value::Null) {
        return Ok(new_null_array(to, values.len()));
    }
    Ok(match to {
        DataType::Boolean => Arc::new(array!(BooleanArray, Value::Bool(it) => *it)),
        DataType::Float32 | DataType::Float64 => cast(&array!(Float64Array, Value::Float(it) => *it), to)?,
        DataType::Decimal128(..) => {
            Arc::new(array!(Decimal128Array, Value::Unscaled(it) => *it).with_data_type(to.clone()))
        }
        DataType::Utf8View => Arc::new(array!(StringViewArray, Value::Text(it) => it)),
        DataType::BinaryView => Arc::new(array!(BinaryViewArray, Value::Bytes(it) => it)),
        DataType::Date32 => Arc::new(array!(Date32Array, Value::Date(it) => *it)),
        DataType::List(inner) | DataType::Map(inner, _) => {
            let (lists, nulls) = lists(values);
            let offsets = OffsetBuffer::from_lengths(lists.iter().map(Vec::len));
            let elements = of(lists.into_iter().flatten().collect(), inner.data_type())?;
            match to {
                DataType::List(_) => Arc::new(ListArray::try_new(Arc::clone(inner), offsets, elements, nulls)?),
                _ => {
                    Arc::new(MapArray::try_new(Arc::clone(inner), offsets, elements.as_struct().clone(), nulls, false)?)
                }
            }
        }
        DataType::Struct(fields) => {
            let (mut rows, nulls) = lists(values);
            let mut columns = Vec::with_capacity(fields.len());
            for (at, field) in fields.iter().enumerate() {
                let cells = rows.iter_mut().map(|row| row.get_mut(at).map(std::mem::take).unwrap_or_default());
                columns.push(of(cells.collect(), field.data_type())?);
            }
            Arc::new(StructArray::try_new_with_length(fields.clone(), columns, nulls, rows.len())?)
        }
        _ => cast(&array!(Int64Array, Value::Int(it) => *it), to)?,
    })
}

fn lists(values: Vec<Value>) -> (Vec<Vec<Value>>, Option<NullBuffer>) {
    let nulls: NullBuffer = values.iter().map(|value| matches!(value, Value::List(_))).collect();
    let lists = values.into_iter().map(|value| if let Value::List(list) = value { list } else { Vec::new() });
    (lists.collect(), Some(nulls).filter(|nulls| nulls.null_count() > 0))
}
