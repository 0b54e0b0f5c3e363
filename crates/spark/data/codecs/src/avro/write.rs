//! Writes the rows of a column as Avro data.

use std::collections::HashMap;

use andiron_schemas::avro::{DataField, DataKind, DataSchema, Logical};
use andiron_values::{Exception, SparkError, types};
use arrow::array::{
    Array, ArrayRef, AsArray, BinaryViewArray, BinaryViewBuilder, BooleanArray, Float32Array, Float64Array, Int64Array,
    StringViewArray, new_null_array,
};
use arrow::buffer::{NullBuffer, OffsetBuffer};
use arrow::compute::{CastOptions, cast, cast_with_options};
use arrow::datatypes::{DataType, Decimal128Type, Float32Type, Float64Type, Int64Type, TimeUnit};

use super::types::described;
use crate::records::{offset_range, put_varint};

/// Encodes values with a schema.
pub(crate) struct Writer<'a> {
    schema: &'a DataSchema,
}

/// A column, prepared for encoding any of its rows.
struct Node {
    name: String,
    nulls: Option<NullBuffer>,
    /// For a union, the branch indexes of null and of the value. The latter is `usize::MAX` for `Encoding::Members`.
    union: Option<(Option<usize>, usize)>,
    encoding: Encoding,
}

enum Encoding {
    /// The type `null`, which takes no bytes.
    Null,
    /// A column of nulls for a type that requires a value.
    Missing,
    Boolean(BooleanArray),
    /// Integers, and the divisor that converts them to the schema's unit.
    Integer(Int64Array, i64),
    Float(Float32Array),
    Double(Float64Array),
    Bytes(BinaryViewArray),
    Text(StringViewArray),
    Fixed(BinaryViewArray, usize),
    Decimal(arrow::array::Decimal128Array, Option<usize>),
    Enum(StringViewArray, HashMap<String, usize>),
    Array(OffsetBuffer<i32>, Box<Node>),
    Map(OffsetBuffer<i32>, StringViewArray, Box<Node>),
    Record(Vec<Node>),
    /// The fields of a struct, each with its union branch. The first non-null field is written.
    Members(Vec<(usize, Node)>),
}

pub fn put_long(value: i64, out: &mut Vec<u8>) {
    put_varint(((value << 1) ^ (value >> 63)).cast_unsigned(), out);
}

pub fn put_count(count: usize, out: &mut Vec<u8>) {
    put_long(i64::try_from(count).unwrap_or(i64::MAX), out);
}

pub fn put_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    put_count(bytes.len(), out);
    out.extend_from_slice(bytes);
}

fn wrong_value(why: String) -> SparkError {
    SparkError::plain(Exception::Runtime, why)
}

/// The error for a type that the schema's type cannot hold.
fn incompatible(schema: &DataSchema, id: usize, name: &str, values: &DataType) -> SparkError {
    let shown = types::from_arrow_type(values)
        .map_or_else(|_| values.to_string(), |spark| andiron_plan::types::sql_string(&spark));
    SparkError::plain(
        Exception::Analysis,
        format!(
            "Cannot convert SQL field '{name}' to Avro because schema is incompatible (sqlType = {shown}, avroType = {})",
            described(schema, id)
        ),
    )
}

impl<'a> Writer<'a> {
    pub(crate) fn new(schema: &'a DataSchema) -> Self {
        Self { schema }
    }

    /// Returns an error if the schema cannot hold the type.
    pub(crate) fn check(&self, data_type: &DataType) -> Result<(), SparkError> {
        self.node(self.schema.root, &new_null_array(data_type, 0), "value").map(drop)
    }

    /// Encodes each row after `prefix`. Null stays null.
    pub(crate) fn write(&self, values: &ArrayRef, prefix: &[u8]) -> Result<BinaryViewArray, SparkError> {
        let node = self.node(self.schema.root, values, "value")?;
        let mut out = BinaryViewBuilder::with_capacity(values.len());
        let mut row_bytes = Vec::new();
        for row in 0..values.len() {
            // Spark's function returns null for null, even if the schema is nullable.
            if values.is_null(row) {
                out.append_null();
                continue;
            }
            row_bytes.clear();
            row_bytes.extend_from_slice(prefix);
            node.write(row, &mut row_bytes)?;
            out.append_value(&row_bytes);
        }
        Ok(out.finish())
    }

    /// Passes the encoding of each row to `emit`.
    pub(crate) fn write_each(
        &self,
        values: &ArrayRef,
        emit: &mut dyn FnMut(&[u8]) -> Result<(), SparkError>,
    ) -> Result<(), SparkError> {
        let node = self.node(self.schema.root, values, "value")?;
        let mut record = Vec::new();
        for row in 0..values.len() {
            record.clear();
            node.write(row, &mut record)?;
            emit(&record)?;
        }
        Ok(())
    }

    fn node(&self, id: usize, values: &ArrayRef, name: &str) -> Result<Node, SparkError> {
        let nulls = values.logical_nulls().filter(|nulls| nulls.null_count() > 0);
        let node = |union, encoding| Node { name: name.to_owned(), nulls: nulls.clone(), union, encoding };
        let DataKind::Union(branches) = &self.schema.of(id).kind else {
            return Ok(node(None, self.encoding(id, values, name)?));
        };

        let null = branches.iter().position(|branch| self.schema.of(*branch).kind == DataKind::Null);
        let value_branches: Vec<(usize, usize)> =
            branches.iter().copied().enumerate().filter(|(index, _)| Some(*index) != null).collect();
        match value_branches.as_slice() {
            [] => Ok(node(Some((null, 0)), Encoding::Null)),
            [(index, branch)] => Ok(node(Some((null, *index)), self.encoding(*branch, values, name)?)),
            several => {
                // Reading a union gives a struct with a field for each branch, so such a struct is written back as that
                // union. Any other value uses the first branch that can hold it.
                if let DataType::Struct(fields) = values.data_type()
                    && fields.len() == several.len()
                    && fields.iter().all(|field| field.name().starts_with("member"))
                {
                    let members = several.iter().zip(values.as_struct().columns()).zip(fields);
                    let members = members.map(|(((index, branch), column), field)| {
                        let inner = column.logical_nulls().filter(|nulls| nulls.null_count() > 0);
                        let encoding = self.encoding(*branch, column, field.name())?;
                        Ok((*index, Node { name: field.name().clone(), nulls: inner, union: None, encoding }))
                    });
                    return Ok(node(
                        Some((null, usize::MAX)),
                        Encoding::Members(members.collect::<Result<_, SparkError>>()?),
                    ));
                }

                let mut last = None;
                for (index, branch) in several {
                    match self.encoding(*branch, values, name) {
                        Ok(encoding) => return Ok(node(Some((null, *index)), encoding)),
                        Err(error) => last = Some(error),
                    }
                }
                Err(last.unwrap_or_else(|| incompatible(self.schema, id, name, values.data_type())))
            }
        }
    }

    fn encoding(&self, id: usize, values: &ArrayRef, name: &str) -> Result<Encoding, SparkError> {
        let of = self.schema.of(id);
        let data_type = values.data_type();
        let refuse = || Err(incompatible(self.schema, id, name, data_type));
        let as_long = |values: &ArrayRef| -> Result<Int64Array, SparkError> {
            Ok(cast(values, &DataType::Int64)?.as_primitive::<Int64Type>().clone())
        };
        let (is_text, is_bytes) =
            (andiron_values::types::is_text(data_type), andiron_values::types::is_bytes(data_type));
        let text = || -> Result<StringViewArray, SparkError> {
            Ok(cast(values, &DataType::Utf8View)?.as_string_view().clone())
        };
        let bytes = || -> Result<BinaryViewArray, SparkError> {
            Ok(cast(values, &DataType::BinaryView)?.as_binary_view().clone())
        };

        Ok(match (&of.kind, data_type) {
            (DataKind::Null, DataType::Null) => Encoding::Null,
            (_, DataType::Null) => Encoding::Missing,
            (DataKind::Boolean, DataType::Boolean) => Encoding::Boolean(values.as_boolean().clone()),
            (DataKind::Int, DataType::Int8 | DataType::Int16 | DataType::Int32) => {
                Encoding::Integer(as_long(values)?, 1)
            }
            (DataKind::Int, DataType::Date32) if of.logical != Some(Logical::TimeMillis) => {
                Encoding::Integer(as_long(&cast(values, &DataType::Int32)?)?, 1)
            }
            (DataKind::Long, DataType::Int8 | DataType::Int16 | DataType::Int32 | DataType::Int64) => {
                Encoding::Integer(as_long(values)?, 1)
            }
            (DataKind::Long, DataType::Timestamp(_, zone)) => {
                let micros = cast(values, &DataType::Timestamp(TimeUnit::Microsecond, zone.clone()))?;
                match of.logical {
                    Some(Logical::TimestampMicros | Logical::LocalTimestampMicros) => {
                        Encoding::Integer(as_long(&micros)?, 1)
                    }
                    // Spark 2 wrote milliseconds without a logical type.
                    None | Some(Logical::TimestampMillis | Logical::LocalTimestampMillis) => {
                        Encoding::Integer(as_long(&micros)?, 1000)
                    }
                    Some(Logical::TimestampNanos | Logical::LocalTimestampNanos) => {
                        let nanos = DataType::Timestamp(TimeUnit::Nanosecond, zone.clone());
                        let checked = CastOptions { safe: false, ..CastOptions::default() };
                        Encoding::Integer(as_long(&cast_with_options(&micros, &nanos, &checked)?)?, 1)
                    }
                    Some(_) => return refuse(),
                }
            }
            (DataKind::Float, DataType::Float32) => Encoding::Float(values.as_primitive::<Float32Type>().clone()),
            (DataKind::Double, DataType::Float32 | DataType::Float64) => {
                Encoding::Double(cast(values, &DataType::Float64)?.as_primitive::<Float64Type>().clone())
            }
            (DataKind::Bytes | DataKind::Fixed { .. }, DataType::Decimal128(precision, scale)) => {
                let Some(Logical::Decimal { precision: digits, scale: after }) = of.logical else { return refuse() };
                if i64::from(after) != i64::from(*scale) || digits < u32::from(*precision) {
                    return refuse();
                }
                let size = if let DataKind::Fixed { size, .. } = &of.kind { Some(*size) } else { None };
                Encoding::Decimal(values.as_primitive::<Decimal128Type>().clone(), size)
            }
            (DataKind::String, _) if is_text => Encoding::Text(text()?),
            (DataKind::Enum { symbols, .. }, _) if is_text => Encoding::Enum(
                text()?,
                symbols.iter().enumerate().map(|(index, symbol)| (symbol.clone(), index)).collect(),
            ),
            (DataKind::Bytes, _) if is_bytes => Encoding::Bytes(bytes()?),
            (DataKind::Fixed { size, .. }, _) if is_bytes => Encoding::Fixed(bytes()?, *size),
            (DataKind::Array(inner), DataType::List(_)) => {
                let list = values.as_list::<i32>();
                Encoding::Array(list.offsets().clone(), Box::new(self.node(*inner, list.values(), name)?))
            }
            (DataKind::Map(inner), DataType::Map(..)) => {
                let map = values.as_map();
                if !andiron_values::types::is_text(map.keys().data_type()) {
                    return refuse();
                }
                let keys = cast(map.keys(), &DataType::Utf8View)?.as_string_view().clone();
                Encoding::Map(map.offsets().clone(), keys, Box::new(self.node(*inner, map.values(), name)?))
            }
            (DataKind::Record { fields, .. }, DataType::Struct(_)) => Encoding::Record(self.record(fields, values)?),
            _ => return refuse(),
        })
    }

    fn record(&self, fields: &[DataField], values: &ArrayRef) -> Result<Vec<Node>, SparkError> {
        let DataType::Struct(sql_fields) = values.data_type() else { return Err(SparkError::internal("a struct")) };
        if let Some(extra) = sql_fields
            .iter()
            .find(|sql_field| !fields.iter().any(|field| equals_ignore_case(&field.name, sql_field.name())))
        {
            return Err(SparkError::plain(
                Exception::Analysis,
                format!("Cannot find field '{}' in Avro schema", extra.name()),
            ));
        }

        fields
            .iter()
            .map(|field| {
                let exact = sql_fields.iter().position(|sql_field| *sql_field.name() == field.name);
                match exact.or_else(|| {
                    sql_fields.iter().position(|sql_field| equals_ignore_case(&field.name, sql_field.name()))
                }) {
                    Some(index) => self.node(field.of, values.as_struct().column(index), &field.name),
                    None => {
                        let node = self.node(field.of, &new_null_array(&DataType::Null, values.len()), &field.name)?;
                        if matches!(node.union, Some((Some(_), _))) {
                            return Ok(node);
                        }
                        Err(SparkError::plain(
                            Exception::Analysis,
                            format!(
                                "Found field '{}' in Avro schema but there is no match in the SQL schema",
                                field.name
                            ),
                        ))
                    }
                }
            })
            .collect()
    }
}

fn equals_ignore_case(one: &str, other: &str) -> bool {
    one == other || one.to_lowercase() == other.to_lowercase()
}

impl Node {
    fn write(&self, row: usize, out: &mut Vec<u8>) -> Result<(), SparkError> {
        let is_null = self.nulls.as_ref().is_some_and(|nulls| nulls.is_null(row));
        match self.union {
            Some((Some(null), _)) if is_null => {
                put_count(null, out);
                return Ok(());
            }
            _ if matches!(self.encoding, Encoding::Null) && self.union.is_none() => return Ok(()),
            _ if is_null => {
                return Err(wrong_value(format!("the field '{}' is null, and its Avro schema has no null", self.name)));
            }
            Some((_, value)) if value != usize::MAX => put_count(value, out),
            _ => {}
        }

        match &self.encoding {
            Encoding::Null | Encoding::Missing => {}
            Encoding::Boolean(values) => out.push(u8::from(values.value(row))),
            Encoding::Integer(values, 1) => put_long(values.value(row), out),
            Encoding::Integer(values, unit) => put_long(values.value(row).div_euclid(*unit), out),
            Encoding::Float(values) => out.extend_from_slice(&values.value(row).to_le_bytes()),
            Encoding::Double(values) => out.extend_from_slice(&values.value(row).to_le_bytes()),
            Encoding::Bytes(values) => put_bytes(values.value(row), out),
            Encoding::Text(values) => put_bytes(values.value(row).as_bytes(), out),
            Encoding::Fixed(values, size) => {
                let value = values.value(row);
                if value.len() != *size {
                    return Err(wrong_value(format!(
                        "Cannot write {} bytes of binary data into FIXED Type with size of {size} bytes (field '{}')",
                        value.len(),
                        self.name
                    )));
                }
                out.extend_from_slice(value);
            }
            Encoding::Decimal(values, size) => self.decimal(values.value(row), *size, out)?,
            Encoding::Enum(values, symbols) => {
                let value = values.value(row);
                let Some(index) = symbols.get(value) else {
                    return Err(wrong_value(format!(
                        "Cannot write \"{value}\" since it's not defined in enum (field '{}')",
                        self.name
                    )));
                };
                put_count(*index, out);
            }
            Encoding::Array(offsets, element) => {
                let (from, to) = offset_range(offsets, row);
                if to > from {
                    put_count(to - from, out);
                    (from..to).try_for_each(|index| element.write(index, out))?;
                }
                out.push(0);
            }
            Encoding::Map(offsets, keys, value) => {
                let (from, to) = offset_range(offsets, row);
                if to > from {
                    put_count(to - from, out);
                    for index in from..to {
                        put_bytes(keys.value(index).as_bytes(), out);
                        value.write(index, out)?;
                    }
                }
                out.push(0);
            }
            Encoding::Record(fields) => fields.iter().try_for_each(|field| field.write(row, out))?,
            Encoding::Members(members) => {
                let is_valid_member =
                    |node: &&(usize, Node)| node.1.nulls.as_ref().is_none_or(|nulls| nulls.is_valid(row));
                match (members.iter().find(is_valid_member), self.union) {
                    (Some((index, node)), _) => {
                        put_count(*index, out);
                        node.write(row, out)?;
                    }
                    (None, Some((Some(null), _))) => put_count(null, out),
                    (None, _) => {
                        return Err(wrong_value(format!("no member of the union '{}' has a value", self.name)));
                    }
                }
            }
        }
        Ok(())
    }

    fn decimal(&self, value: i128, size: Option<usize>, out: &mut Vec<u8>) -> Result<(), SparkError> {
        let bytes_be = value.to_be_bytes();
        let sign = if value < 0 { 0xFF } else { 0 };
        // Use the shortest two's complement form.
        let redundant =
            bytes_be.windows(2).take_while(|two| two[0] == sign && (two[1] & 0x80 != 0) == (value < 0)).count();
        let minimal = &bytes_be[redundant..];
        match size {
            None => put_bytes(minimal, out),
            Some(size) if size >= minimal.len() => {
                out.resize(out.len() + size - minimal.len(), sign);
                out.extend_from_slice(minimal);
            }
            Some(size) => {
                return Err(wrong_value(format!(
                    "the number in '{}' needs {} bytes, its Avro type has {size}",
                    self.name,
                    minimal.len()
                )));
            }
        }
        Ok(())
    }
}
