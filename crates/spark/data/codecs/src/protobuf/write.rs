//! Writes the rows of a column as messages.

use std::collections::HashMap;

use andiron_schemas::protobuf::data::{Field, Kind, Schema};
use andiron_values::types::{self, is_bytes, is_text};
use andiron_values::{Exception, SparkError};
use arrow::array::{
    Array, ArrayRef, AsArray, BinaryViewArray, BinaryViewBuilder, BooleanArray, Float32Array, Float64Array, Int64Array,
    StringViewArray,
};
use arrow::buffer::{NullBuffer, OffsetBuffer};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Decimal128Type, Float32Type, Float64Type, Int64Type, TimeUnit};

use super::wire::{I32, I64, LEN, VARINT};
use crate::records::{offset_range, put_varint};

/// A column, prepared for encoding any of its rows as a field.
struct Node {
    name: String,
    number: u32,
    nulls: Option<NullBuffer>,
    is_required: bool,
    /// Whether a default value is omitted.
    hides_default: bool,
    encoding: Encoding,
}

enum Encoding {
    Varint(Int64Array),
    Zigzag(Int64Array),
    Fixed32(Int64Array),
    Fixed64(Int64Array),
    Float(Float32Array),
    Double(Float64Array),
    Boolean(BooleanArray),
    Text(StringViewArray),
    Bytes(BinaryViewArray),
    Enum(StringViewArray, HashMap<String, i32>, String),
    Message(Vec<Node>),
    /// Microseconds as seconds and nanoseconds.
    Timestamp(Int64Array),
    Duration(Int64Array),
    List(OffsetBuffer<i32>, Box<Node>, bool),
    Map(OffsetBuffer<i32>, Box<[Node; 2]>),
}

pub(super) struct Writer<'a> {
    schema: &'a Schema,
}

/// Writes the output of `content`, prefixed with its length.
fn length_delimited(
    out: &mut Vec<u8>,
    content: impl FnOnce(&mut Vec<u8>) -> Result<(), SparkError>,
) -> Result<(), SparkError> {
    let start = out.len();
    content(out)?;
    let mut length = Vec::with_capacity(5);
    put_varint((out.len() - start) as u64, &mut length);
    out.splice(start..start, length);
    Ok(())
}

impl<'a> Writer<'a> {
    pub(super) fn new(schema: &'a Schema) -> Self {
        Self { schema }
    }

    /// Encodes each struct as a message after `prefix`. Null stays null.
    pub(super) fn write(&self, message: usize, values: &ArrayRef, prefix: &[u8]) -> Result<ArrayRef, SparkError> {
        let nodes = self.message(message, values, "")?;
        let mut out = BinaryViewBuilder::with_capacity(values.len());
        let mut bytes = Vec::new();
        for row in 0..values.len() {
            if values.is_null(row) {
                out.append_null();
                continue;
            }
            bytes.clear();
            bytes.extend_from_slice(prefix);
            nodes.iter().try_for_each(|node| node.write(row, &mut bytes))?;
            out.append_value(&bytes);
        }
        Ok(std::sync::Arc::new(out.finish()))
    }

    /// Returns an error if the message cannot hold the type.
    pub(super) fn check(&self, message: usize, data_type: &DataType) -> Result<(), SparkError> {
        self.message(message, &arrow::array::new_null_array(data_type, 0), "").map(drop)
    }

    fn message(&self, message: usize, values: &ArrayRef, path: &str) -> Result<Vec<Node>, SparkError> {
        let of = &self.schema.messages[message];
        let Some(structs) = values.as_struct_opt() else {
            return Err(SparkError::new(
                Exception::Analysis,
                "UNABLE_TO_CONVERT_TO_PROTOBUF_MESSAGE_TYPE",
                "42K0G",
                format!("Unable to convert SQL type {} to Protobuf type {}.", sql_name(values.data_type()), of.name),
            ));
        };

        let mut nodes = Vec::new();
        for (column, sql_field) in structs.columns().iter().zip(structs.fields()) {
            let path = if path.is_empty() { sql_field.name().clone() } else { format!("{path}.{}", sql_field.name()) };
            let exact = of.fields.iter().find(|field| field.name == *sql_field.name());
            let found = exact.or_else(|| of.fields.iter().find(|f| f.name.eq_ignore_ascii_case(sql_field.name())));
            let Some(field) = found else {
                if sql_field.name() == super::types::DUMMY {
                    continue;
                }
                return Err(SparkError::new(
                    Exception::Analysis,
                    "NO_SQL_TYPE_IN_PROTOBUF_SCHEMA",
                    "42S22",
                    format!("Cannot find {path} in Protobuf schema."),
                )
                .with("catalystFieldPath", path));
            };
            nodes.push((field.number, self.field(field, column, &path)?));
        }

        if let Some(missing) =
            of.fields.iter().find(|field| field.is_required && !nodes.iter().any(|(number, _)| *number == field.number))
        {
            return Err(SparkError::new(
                Exception::Analysis,
                "PROTOBUF_FIELD_MISSING_IN_SQL_SCHEMA",
                "42K0G",
                format!("Found {} in Protobuf schema but there is no match in the SQL schema.", missing.name),
            )
            .with("field", &missing.name));
        }

        nodes.sort_by_key(|(number, _)| *number);
        Ok(nodes.into_iter().map(|(_, node)| node).collect())
    }

    fn field(&self, field: &Field, values: &ArrayRef, path: &str) -> Result<Node, SparkError> {
        let encoding = match (field.kind, values.data_type()) {
            (Kind::Message(id), DataType::Map(..)) if self.schema.messages[id].is_map_entry => {
                let map = values.as_map();
                let [key, value] = self.schema.messages[id].fields.as_slice() else {
                    return Err(SparkError::internal("the entries of a map without key and value"));
                };
                let entry = [self.singular(key, map.keys(), path)?, self.singular(value, map.values(), path)?];
                Encoding::Map(map.offsets().clone(), Box::new(entry))
            }
            (_, DataType::List(_)) if field.is_repeated => {
                let list = values.as_list::<i32>();
                let element = self.singular(field, list.values(), path)?;
                Encoding::List(list.offsets().clone(), Box::new(element), field.is_packed)
            }
            _ if field.is_repeated && values.data_type() != &DataType::Null => {
                return Err(self.incompatible(field, values, path));
            }
            _ => return self.singular(field, values, path),
        };
        Ok(Node { encoding, ..self.node(field, values, path) })
    }

    fn node(&self, field: &Field, values: &ArrayRef, path: &str) -> Node {
        Node {
            name: path.to_owned(),
            number: field.number,
            nulls: values.logical_nulls().filter(|nulls| nulls.null_count() > 0),
            is_required: field.is_required,
            hides_default: !field.has_presence && !field.is_repeated,
            encoding: Encoding::Message(Vec::new()),
        }
    }

    fn incompatible(&self, field: &Field, values: &ArrayRef, path: &str) -> SparkError {
        let kind = match field.kind {
            Kind::Message(id) => self.schema.messages[id].name.clone(),
            Kind::Enum(id) => self.schema.enums[id].name.clone(),
            other => format!("{other:?}").to_uppercase(),
        };
        SparkError::new(
            Exception::Analysis,
            "CANNOT_CONVERT_SQL_TYPE_TO_PROTOBUF_FIELD_TYPE",
            "42846",
            format!(
                "Cannot convert SQL {path} to Protobuf {} because schema is incompatible (protobufType = {kind}, sqlType = {}).",
                field.name,
                sql_name(values.data_type())
            ),
        )
    }

    /// Prepares a singular field, or the elements of a repeated one.
    fn singular(&self, field: &Field, values: &ArrayRef, path: &str) -> Result<Node, SparkError> {
        let long = |values: &ArrayRef| -> Result<Int64Array, SparkError> {
            Ok(cast(values, &DataType::Int64)?.as_primitive::<Int64Type>().clone())
        };
        let of = values.data_type();
        let fits_int32 = matches!(of, DataType::Int8 | DataType::Int16 | DataType::Int32);
        let is_integer = fits_int32 || of == &DataType::Int64;

        let encoding = match field.kind {
            _ if of == &DataType::Null => Encoding::Message(Vec::new()),
            Kind::Int32 if fits_int32 => Encoding::Varint(long(values)?),
            Kind::Sint32 if fits_int32 => Encoding::Zigzag(long(values)?),
            Kind::Sfixed32 if fits_int32 => Encoding::Fixed32(long(values)?),
            // The field is unsigned, and Spark's INT holds the same 32 bits.
            Kind::Uint32 if is_integer => {
                let bits = long(values)?.unary::<_, Int64Type>(|value| value & i64::from(u32::MAX));
                Encoding::Varint(bits)
            }
            Kind::Fixed32 if is_integer => Encoding::Fixed32(long(values)?),
            Kind::Int64 | Kind::Uint64 if is_integer => Encoding::Varint(long(values)?),
            Kind::Sint64 if is_integer => Encoding::Zigzag(long(values)?),
            Kind::Fixed64 | Kind::Sfixed64 if is_integer => Encoding::Fixed64(long(values)?),
            Kind::Uint64 | Kind::Fixed64 if matches!(of, DataType::Decimal128(_, 0)) => {
                #[allow(clippy::cast_possible_truncation, reason = "the field has 64 bits")]
                let bits = values.as_primitive::<Decimal128Type>().unary::<_, Int64Type>(|value| value as i64);
                if field.kind == Kind::Uint64 { Encoding::Varint(bits) } else { Encoding::Fixed64(bits) }
            }
            Kind::Float if of == &DataType::Float32 => Encoding::Float(values.as_primitive::<Float32Type>().clone()),
            Kind::Double if of.is_floating() => {
                Encoding::Double(cast(values, &DataType::Float64)?.as_primitive::<Float64Type>().clone())
            }
            Kind::Bool if of == &DataType::Boolean => Encoding::Boolean(values.as_boolean().clone()),
            Kind::String if is_text(of) => Encoding::Text(cast(values, &DataType::Utf8View)?.as_string_view().clone()),
            Kind::Bytes if is_bytes(of) => {
                Encoding::Bytes(cast(values, &DataType::BinaryView)?.as_binary_view().clone())
            }
            Kind::Enum(_) if fits_int32 => Encoding::Varint(long(values)?),
            Kind::Enum(id) if is_text(of) => {
                let known = &self.schema.enums[id];
                let names = known.values.iter().cloned().collect();
                let texts = cast(values, &DataType::Utf8View)?.as_string_view().clone();
                Encoding::Enum(texts, names, known.name.clone())
            }
            Kind::Message(id) => match (self.schema.name(id), of) {
                ("google.protobuf.Timestamp", DataType::Timestamp(_, zone)) => Encoding::Timestamp(long(&cast(
                    values,
                    &DataType::Timestamp(TimeUnit::Microsecond, zone.clone()),
                )?)?),
                ("google.protobuf.Duration", DataType::Duration(_)) => {
                    Encoding::Duration(long(&cast(values, &DataType::Duration(TimeUnit::Microsecond))?)?)
                }
                (_, DataType::Struct(_)) => Encoding::Message(self.message(id, values, path)?),
                // The value goes into a well-known wrapper type.
                (name, _) if name.starts_with("google.protobuf.") && super::types::is_wrapper(self.schema, id) => {
                    let mut value = self.singular(&self.schema.messages[id].fields[0], values, path)?;
                    value.hides_default = true;
                    Encoding::Message(vec![value])
                }
                _ => return Err(self.incompatible(field, values, path)),
            },
            _ => return Err(self.incompatible(field, values, path)),
        };
        Ok(Node { encoding, ..self.node(field, values, path) })
    }
}

fn sql_name(data_type: &DataType) -> String {
    types::from_arrow_type(data_type)
        .map_or_else(|_| data_type.to_string(), |spark| andiron_plan::types::sql_string(&spark))
}

impl Node {
    fn key(&self, wire: u64, out: &mut Vec<u8>) {
        put_varint(u64::from(self.number) << 3 | wire, out);
    }

    fn is_null(&self, row: usize) -> bool {
        self.nulls.as_ref().is_some_and(|nulls| nulls.is_null(row))
    }

    fn write(&self, row: usize, out: &mut Vec<u8>) -> Result<(), SparkError> {
        if self.is_null(row) {
            if self.is_required {
                return Err(SparkError::plain(
                    Exception::Runtime,
                    format!("the field {} is null, and its Protobuf field is required", self.name),
                ));
            }
            return Ok(());
        }

        match &self.encoding {
            Encoding::List(offsets, element, is_packed) => {
                let (from, to) = offset_range(offsets, row);
                if let Some(index) = (from..to).find(|index| element.is_null(*index)) {
                    return Err(SparkError::plain(
                        Exception::Runtime,
                        format!("the list {} has null at {}, and Protobuf has none", self.name, index - from),
                    ));
                }
                if *is_packed && to > from {
                    self.key(LEN, out);
                    return length_delimited(out, |out| (from..to).try_for_each(|index| element.value(index, out)));
                }
                for index in from..to {
                    element.key(element.wire(), out);
                    element.value(index, out)?;
                }
                Ok(())
            }
            Encoding::Map(offsets, entry) => {
                let (from, to) = offset_range(offsets, row);
                for index in from..to {
                    self.key(LEN, out);
                    length_delimited(out, |out| entry.iter().try_for_each(|node| node.write(index, out)))?;
                }
                Ok(())
            }
            _ if self.hides_default && self.is_default(row) => Ok(()),
            _ => {
                self.key(self.wire(), out);
                self.value(row, out)
            }
        }
    }

    fn is_default(&self, row: usize) -> bool {
        match &self.encoding {
            Encoding::Varint(values)
            | Encoding::Zigzag(values)
            | Encoding::Fixed32(values)
            | Encoding::Fixed64(values) => values.value(row) == 0,
            Encoding::Float(values) => values.value(row).to_bits() == 0,
            Encoding::Double(values) => values.value(row).to_bits() == 0,
            Encoding::Boolean(values) => !values.value(row),
            Encoding::Text(values) => values.value(row).is_empty(),
            Encoding::Bytes(values) => values.value(row).is_empty(),
            Encoding::Enum(values, names, _) => names.get(values.value(row)) == Some(&0),
            _ => false,
        }
    }

    fn wire(&self) -> u64 {
        match &self.encoding {
            Encoding::Varint(_) | Encoding::Zigzag(_) | Encoding::Boolean(_) | Encoding::Enum(..) => VARINT,
            Encoding::Fixed64(_) | Encoding::Double(_) => I64,
            Encoding::Fixed32(_) | Encoding::Float(_) => I32,
            _ => LEN,
        }
    }

    /// Writes the value without its tag.
    fn value(&self, row: usize, out: &mut Vec<u8>) -> Result<(), SparkError> {
        match &self.encoding {
            Encoding::Varint(values) => put_varint(values.value(row).cast_unsigned(), out),
            Encoding::Zigzag(values) => {
                let value = values.value(row);
                put_varint(((value << 1) ^ (value >> 63)).cast_unsigned(), out);
            }
            Encoding::Fixed32(values) => out.extend_from_slice(&values.value(row).to_le_bytes()[..4]),
            Encoding::Fixed64(values) => out.extend_from_slice(&values.value(row).to_le_bytes()),
            Encoding::Float(values) => out.extend_from_slice(&values.value(row).to_le_bytes()),
            Encoding::Double(values) => out.extend_from_slice(&values.value(row).to_le_bytes()),
            Encoding::Boolean(values) => out.push(u8::from(values.value(row))),
            Encoding::Text(values) => {
                put_varint(values.value(row).len() as u64, out);
                out.extend_from_slice(values.value(row).as_bytes());
            }
            Encoding::Bytes(values) => {
                put_varint(values.value(row).len() as u64, out);
                out.extend_from_slice(values.value(row));
            }
            Encoding::Enum(values, names, of) => {
                let value = values.value(row);
                let Some(number) = names.get(value) else {
                    return Err(SparkError::new(
                        Exception::Runtime,
                        "CANNOT_CONVERT_SQL_VALUE_TO_PROTOBUF_ENUM_TYPE",
                        "42846",
                        format!(
                            "Cannot convert SQL {} to Protobuf {of} because {value} is not in defined values for enum.",
                            self.name
                        ),
                    ));
                };
                put_varint(i64::from(*number).cast_unsigned(), out);
            }
            Encoding::Message(fields) => {
                length_delimited(out, |out| fields.iter().try_for_each(|field| field.write(row, out)))?
            }
            time @ (Encoding::Timestamp(values) | Encoding::Duration(values)) => {
                let micros = values.value(row);
                // The parts of a duration have the same sign. The nanoseconds of a timestamp are never negative.
                let (seconds, nanos) = match time {
                    Encoding::Duration(_) => (micros / 1_000_000, micros % 1_000_000 * 1000),
                    _ => (micros.div_euclid(1_000_000), micros.rem_euclid(1_000_000) * 1000),
                };
                length_delimited(out, |out| {
                    for (key, part) in [(8, seconds), (16, nanos)] {
                        if part != 0 {
                            out.push(key);
                            put_varint(part.cast_unsigned(), out);
                        }
                    }
                    Ok(())
                })?;
            }
            Encoding::List(..) | Encoding::Map(..) => return Err(SparkError::internal("a list within a list")),
        }
        Ok(())
    }
}
