//! The records of small Avro files as trees, whatever their writer's schema is.

use std::collections::BTreeMap;
use std::io::Cursor;

use andiron_codecs::avro::Container;
use andiron_codecs::input::{DecodeError, Input, Read};
use andiron_schemas::avro::{DataField, DataKind, DataSchema};
use andiron_values::SparkError;

use crate::errors::damaged;
use crate::limits::AVRO_DEPTH_MAX;

#[derive(Debug)]
pub(crate) enum Datum<'a> {
    Null,
    Boolean(bool),
    Long(i64),
    Float(f32),
    Double(f64),
    /// Also a string.
    Bytes(&'a [u8]),
    /// The items of an array, or the values of a map.
    List(Vec<Datum<'a>>),
    Record(&'a [DataField], Vec<Datum<'a>>),
}

/// Converts each record of a file. `convert` returns the reason why one is invalid.
pub(crate) fn records<T>(
    content: &[u8],
    path: &str,
    convert: &dyn Fn(&Datum<'_>) -> Result<T, String>,
) -> Result<Vec<T>, SparkError> {
    let mut container = Container::open(Ok(Cursor::new(content)), path.to_owned())?;
    let mut records = Vec::new();
    while let Some((count, block)) = container.block(u64::MAX)? {
        let mut input = Input::of_bytes(&block, 0);
        for _ in 0..count {
            let datum = decode(&container.schema, container.schema.root, &mut input, 0);
            records.push(convert(&datum.map_err(|why| damaged(path, why))?).map_err(|why| damaged(path, why))?);
        }
        if input.left() > 0 {
            return Err(damaged(path, "a block has more bytes than its records"));
        }
    }
    Ok(records)
}

fn bytes<'a>(input: &mut Input<'a>) -> Read<&'a [u8]> {
    let length = usize::try_from(input.zigzag()?).map_err(|_| DecodeError::new("a length is negative"))?;
    Ok(input.take(length)?.bytes)
}

fn decode<'a>(schema: &'a DataSchema, id: usize, input: &mut Input<'a>, depth: usize) -> Read<Datum<'a>> {
    if depth > AVRO_DEPTH_MAX {
        return Err(DecodeError::new("a record is nested too deeply"));
    }
    let kind = &schema.of(id).kind;
    Ok(match kind {
        DataKind::Null => Datum::Null,
        DataKind::Boolean => Datum::Boolean(input.array::<1>()? != [0]),
        DataKind::Int | DataKind::Long | DataKind::Enum { .. } => Datum::Long(input.zigzag()?),
        DataKind::Float => Datum::Float(f32::from_le_bytes(input.array()?)),
        DataKind::Double => Datum::Double(f64::from_le_bytes(input.array()?)),
        DataKind::Bytes | DataKind::String => Datum::Bytes(bytes(input)?),
        DataKind::Fixed { size, .. } => Datum::Bytes(input.take(*size)?.bytes),
        DataKind::Union(branches) => {
            let branch = usize::try_from(input.zigzag()?).ok().and_then(|index| branches.get(index));
            decode(schema, *branch.ok_or_else(|| DecodeError::new("a union has no such branch"))?, input, depth + 1)?
        }
        DataKind::Record { fields, .. } => {
            let mut values = Vec::with_capacity(fields.len());
            for field in fields {
                values.push(decode(schema, field.of, input, depth + 1)?);
            }
            Datum::Record(fields, values)
        }
        DataKind::Array(item) | DataKind::Map(item) => {
            let mut items = Vec::new();
            while let count @ (..=-1 | 1..) = input.zigzag()? {
                if count < 0 {
                    input.zigzag()?;
                }
                if count.unsigned_abs() > input.left() as u64 {
                    return Err(DecodeError::new("a list has more items than bytes"));
                }
                for _ in 0..count.unsigned_abs() {
                    if matches!(kind, DataKind::Map(_)) {
                        bytes(input)?;
                    }
                    items.push(decode(schema, *item, input, depth + 1)?);
                }
            }
            Datum::List(items)
        }
    })
}

impl<'a> Datum<'a> {
    /// A field of a record; null if there is none.
    pub(crate) fn get(&self, name: &str) -> &Self {
        let Self::Record(fields, values) = self else { return &Self::Null };
        fields.iter().position(|field| field.name == name).map_or(&Self::Null, |index| &values[index])
    }

    /// A field that the specification requires.
    pub(crate) fn required<T>(&self, name: &str, read: fn(&Self) -> Option<T>) -> Result<T, String> {
        read(self.get(name)).ok_or_else(|| format!("{name} is missing or invalid"))
    }

    pub(crate) fn long(&self) -> Option<i64> {
        if let Self::Long(value) = self { Some(*value) } else { None }
    }

    pub(crate) fn size(&self) -> Option<u64> {
        self.long()?.try_into().ok()
    }

    pub(crate) fn int(&self) -> Option<i32> {
        self.long()?.try_into().ok()
    }

    pub(crate) fn boolean(&self) -> Option<bool> {
        if let Self::Boolean(value) = self { Some(*value) } else { None }
    }

    pub(crate) fn bytes(&self) -> Option<Vec<u8>> {
        if let Self::Bytes(value) = self { Some(value.to_vec()) } else { None }
    }

    pub(crate) fn text(&self) -> Option<String> {
        String::from_utf8(self.bytes()?).ok()
    }

    /// The items of a list, or the values of a record.
    pub(crate) fn items(&self) -> &[Self] {
        if let Self::List(items) | Self::Record(_, items) = self { items } else { &[] }
    }

    /// A list of records with a field's id and a value.
    pub(crate) fn by_id<T>(&self, read: fn(&Self) -> Option<T>) -> BTreeMap<i32, T> {
        let pair = |item: &Self| Some((item.items().first()?.int()?, read(item.items().get(1)?)?));
        self.items().iter().filter_map(pair).collect()
    }
}
