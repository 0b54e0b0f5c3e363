//! Reads a record of Avro by Connect's schema.

use andiron_plan::spec::DataType as SparkType;

use super::schema::{Kind, Schema};
use super::value::{DEPTH_MAX, Value};
use crate::failures::NOT_UTF8;
use crate::input::{DecodeError, Input, Read};

pub(super) fn read(schema: &Schema, input: &mut Input<'_>, depth: usize) -> Read<Value> {
    if depth >= DEPTH_MAX {
        return Err(DecodeError::new("the record is nested too deeply"));
    }
    let before = input.at();
    let value = match &schema.kind {
        Kind::Null => Value::Null,
        Kind::Scalar(SparkType::Boolean) => Value::Bool(input.array()? == [1]),
        Kind::Scalar(SparkType::Float) => Value::Float(f32::from_le_bytes(input.array()?).into()),
        Kind::Scalar(SparkType::Double) => Value::Float(f64::from_le_bytes(input.array()?)),
        Kind::Scalar(SparkType::Binary) => Value::Bytes(bytes(input)?),
        Kind::Scalar(SparkType::String) => Value::Text(text(input)?),
        Kind::Scalar(_) => Value::Int(input.zigzag()?),
        Kind::Optional { null_index, of } => match input.zigzag()? {
            index if index == *null_index => Value::Null,
            0 | 1 => read(of, input, depth + 1)?,
            _ => return Err(DecodeError::new("a union index is out of range")),
        },
        Kind::Array(of) => Value::List(blocks(input, |input| read(of, input, depth + 1))?),
        Kind::Map(of) => Value::Object(blocks(input, |input| Ok((text(input)?, read(of, input, depth + 1)?)))?),
        Kind::Struct(fields) => {
            let fields = fields.iter().map(|(name, of)| Ok((name.clone(), read(of, input, depth + 1)?)));
            Value::Object(fields.collect::<Read<_>>()?)
        }
    };
    if input.at() == before {
        input.free_element()?;
    }
    Ok(value)
}

fn bytes(input: &mut Input<'_>) -> Read<Vec<u8>> {
    let count = usize::try_from(input.zigzag()?).map_err(|_| DecodeError::new("a length is negative"))?;
    Ok(input.take(count)?.bytes.to_vec())
}

fn text(input: &mut Input<'_>) -> Read<String> {
    String::from_utf8(bytes(input)?).map_err(|_| DecodeError::new(NOT_UTF8))
}

fn blocks<T>(input: &mut Input<'_>, element: impl Fn(&mut Input<'_>) -> Read<T>) -> Read<Vec<T>> {
    let mut elements = Vec::new();
    loop {
        let count = input.zigzag()?;
        if count == 0 {
            return Ok(elements);
        }
        if count < 0 {
            // The size of the block in bytes.
            input.zigzag()?;
        }
        for _ in 0..count.unsigned_abs() {
            elements.push(element(input)?);
        }
    }
}
