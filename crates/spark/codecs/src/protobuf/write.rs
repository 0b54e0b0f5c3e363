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

/// A column with all that is needed to write any of its rows as a field.
struct Node {
    name: String,
    number: u32,
    nulls: Option<NullBuffer>,
    is_required: bool,
    /// A default need not be written.
    hides_default: bool,
    put: Encoding,
}

enum Encoding {
    Varint(Int64Array),
    /// With the sign in the lowest bit.
    Zigzag(Int64Array),
    Four(Int64Array),
    Eight(Int64Array),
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

/// Writes messages.
pub(super) struct Writer<'a> {
    schema: &'a Schema,
}

fn varint(mut rest: u64, out: &mut Vec<u8>) {
    while rest >= 0x80 {
        out.push(rest.to_le_bytes()[0] | 0x80);
        rest >>= 7;
    }
    out.push(rest.to_le_bytes()[0]);
}

/// Writes what `content` writes after its length.
fn sized(out: &mut Vec<u8>, content: impl FnOnce(&mut Vec<u8>) -> Result<(), SparkError>) -> Result<(), SparkError> {
    let start = out.len();
    content(out)?;
    let mut length = Vec::with_capacity(5);
    varint((out.len() - start) as u64, &mut length);
    out.splice(start..start, length);
    Ok(())
}

impl<'a> Writer<'a> {
    pub(super) fn new(schema: &'a Schema) -> Self {
        Self { schema }
    }

    /// Every row of a column of structs as a message, after `prefix`; null stays null.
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

    /// Refuses a type that the message cannot hold, before there are rows.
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
                format!("Unable to convert SQL type {} to Protobuf type {}.", shown(values.data_type()), of.name),
            ));
        };
        let mut nodes = Vec::new();
        for (column, own) in structs.columns().iter().zip(structs.fields()) {
            let path = if path.is_empty() { own.name().clone() } else { format!("{path}.{}", own.name()) };
            let exact = of.fields.iter().find(|field| field.name == *own.name());
            let found = exact.or_else(|| of.fields.iter().find(|f| f.name.eq_ignore_ascii_case(own.name())));
            let Some(field) = found else {
                if own.name() == super::types::DUMMY {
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
        let put = match (field.kind, values.data_type()) {
            (Kind::Message(id), DataType::Map(..)) if self.schema.messages[id].is_map_entry => {
                let map = values.as_map();
                let [key, value] = self.schema.messages[id].fields.as_slice() else {
                    return Err(SparkError::internal("the entries of a map without key and value"));
                };
                let entry = [self.one(key, map.keys(), path)?, self.one(value, map.values(), path)?];
                Encoding::Map(map.offsets().clone(), Box::new(entry))
            }
            (_, DataType::List(_)) if field.is_repeated => {
                let list = values.as_list::<i32>();
                let element = self.one(field, list.values(), path)?;
                Encoding::List(list.offsets().clone(), Box::new(element), field.is_packed)
            }
            _ if field.is_repeated && values.data_type() != &DataType::Null => {
                return Err(self.incompatible(field, values, path));
            }
            _ => return self.one(field, values, path),
        };
        Ok(Node { put, ..self.node(field, values, path) })
    }

    fn node(&self, field: &Field, values: &ArrayRef, path: &str) -> Node {
        Node {
            name: path.to_owned(),
            number: field.number,
            nulls: values.logical_nulls().filter(|nulls| nulls.null_count() > 0),
            is_required: field.is_required,
            hides_default: !field.has_presence && !field.is_repeated,
            put: Encoding::Message(Vec::new()),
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
                shown(values.data_type())
            ),
        )
    }

    /// A single value, or the elements of a list.
    fn one(&self, field: &Field, values: &ArrayRef, path: &str) -> Result<Node, SparkError> {
        let long = |values: &ArrayRef| -> Result<Int64Array, SparkError> {
            Ok(cast(values, &DataType::Int64)?.as_primitive::<Int64Type>().clone())
        };
        let of = values.data_type();
        let is_small = matches!(of, DataType::Int8 | DataType::Int16 | DataType::Int32);
        let is_whole = is_small || of == &DataType::Int64;
        let put = match field.kind {
            _ if of == &DataType::Null => Encoding::Message(Vec::new()),
            Kind::Int32 if is_small => Encoding::Varint(long(values)?),
            Kind::Sint32 if is_small => Encoding::Zigzag(long(values)?),
            Kind::Sfixed32 if is_small => Encoding::Four(long(values)?),
            // Written without a sign; Spark's INT has the same 32 bits.
            Kind::Uint32 if is_whole => {
                let bits = long(values)?.unary::<_, Int64Type>(|value| value & i64::from(u32::MAX));
                Encoding::Varint(bits)
            }
            Kind::Fixed32 if is_whole => Encoding::Four(long(values)?),
            Kind::Int64 | Kind::Uint64 if is_whole => Encoding::Varint(long(values)?),
            Kind::Sint64 if is_whole => Encoding::Zigzag(long(values)?),
            Kind::Fixed64 | Kind::Sfixed64 if is_whole => Encoding::Eight(long(values)?),
            Kind::Uint64 | Kind::Fixed64 if matches!(of, DataType::Decimal128(_, 0)) => {
                #[allow(clippy::cast_possible_truncation, reason = "the field has 64 bits")]
                let bits = values.as_primitive::<Decimal128Type>().unary::<_, Int64Type>(|value| value as i64);
                if field.kind == Kind::Uint64 { Encoding::Varint(bits) } else { Encoding::Eight(bits) }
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
            Kind::Enum(_) if is_small => Encoding::Varint(long(values)?),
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
                // A wrapper around the value.
                (name, _) if name.starts_with("google.protobuf.") && super::types::is_wrapper(self.schema, id) => {
                    let mut value = self.one(&self.schema.messages[id].fields[0], values, path)?;
                    value.hides_default = true;
                    Encoding::Message(vec![value])
                }
                _ => return Err(self.incompatible(field, values, path)),
            },
            _ => return Err(self.incompatible(field, values, path)),
        };
        Ok(Node { put, ..self.node(field, values, path) })
    }
}

fn shown(data_type: &DataType) -> String {
    types::from_arrow_type(data_type)
        .map_or_else(|_| data_type.to_string(), |spark| andiron_plan::types::sql_string(&spark))
}

impl Node {
    fn key(&self, wire: u64, out: &mut Vec<u8>) {
        varint(u64::from(self.number) << 3 | wire, out);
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
        match &self.put {
            Encoding::List(offsets, element, is_packed) => {
                let (from, to) = range(offsets, row);
                if let Some(at) = (from..to).find(|at| element.is_null(*at)) {
                    return Err(SparkError::plain(
                        Exception::Runtime,
                        format!("the list {} has null at {}, and Protobuf has none", self.name, at - from),
                    ));
                }
                if *is_packed && to > from {
                    self.key(2, out);
                    return sized(out, |out| (from..to).try_for_each(|at| element.value(at, out)));
                }
                for at in from..to {
                    element.key(element.wire(), out);
                    element.value(at, out)?;
                }
                Ok(())
            }
            Encoding::Map(offsets, entry) => {
                let (from, to) = range(offsets, row);
                for at in from..to {
                    self.key(2, out);
                    sized(out, |out| entry.iter().try_for_each(|node| node.write(at, out)))?;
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
        match &self.put {
            Encoding::Varint(values) | Encoding::Zigzag(values) | Encoding::Four(values) | Encoding::Eight(values) => {
                values.value(row) == 0
            }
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
        match &self.put {
            Encoding::Varint(_) | Encoding::Zigzag(_) | Encoding::Boolean(_) | Encoding::Enum(..) => 0,
            Encoding::Eight(_) | Encoding::Double(_) => 1,
            Encoding::Four(_) | Encoding::Float(_) => 5,
            _ => 2,
        }
    }

    /// The value without its key.
    fn value(&self, row: usize, out: &mut Vec<u8>) -> Result<(), SparkError> {
        match &self.put {
            Encoding::Varint(values) => varint(values.value(row).cast_unsigned(), out),
            Encoding::Zigzag(values) => {
                let value = values.value(row);
                varint(((value << 1) ^ (value >> 63)).cast_unsigned(), out);
            }
            Encoding::Four(values) => out.extend_from_slice(&values.value(row).to_le_bytes()[..4]),
            Encoding::Eight(values) => out.extend_from_slice(&values.value(row).to_le_bytes()),
            Encoding::Float(values) => out.extend_from_slice(&values.value(row).to_le_bytes()),
            Encoding::Double(values) => out.extend_from_slice(&values.value(row).to_le_bytes()),
            Encoding::Boolean(values) => out.push(u8::from(values.value(row))),
            Encoding::Text(values) => {
                varint(values.value(row).len() as u64, out);
                out.extend_from_slice(values.value(row).as_bytes());
            }
            Encoding::Bytes(values) => {
                varint(values.value(row).len() as u64, out);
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
                varint(i64::from(*number).cast_unsigned(), out);
            }
            Encoding::Message(fields) => sized(out, |out| fields.iter().try_for_each(|field| field.write(row, out)))?,
            time @ (Encoding::Timestamp(values) | Encoding::Duration(values)) => {
                let micros = values.value(row);
                // A duration's parts have one sign, a timestamp's nanoseconds are never negative.
                let (seconds, nanos) = match time {
                    Encoding::Duration(_) => (micros / 1_000_000, micros % 1_000_000 * 1000),
                    _ => (micros.div_euclid(1_000_000), micros.rem_euclid(1_000_000) * 1000),
                };
                sized(out, |out| {
                    for (key, part) in [(8, seconds), (16, nanos)] {
                        if part != 0 {
                            out.push(key);
                            varint(part.cast_unsigned(), out);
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

fn range(offsets: &OffsetBuffer<i32>, row: usize) -> (usize, usize) {
    let at = |row: usize| usize::try_from(offsets[row]).unwrap_or_default();
    (at(row), at(row + 1))
}
