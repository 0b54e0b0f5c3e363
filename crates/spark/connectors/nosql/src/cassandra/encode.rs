//! Converts Spark's values to the bytes of a CQL type, with the rules of the original's `TypeConverter`.

use std::net::IpAddr;
use std::ops::Range;
use std::str::FromStr;
use std::sync::LazyLock;

use andiron_values::datetime::{DAY_US, parse_date, parse_timestamp, write_local_timestamp};
use bigdecimal::BigDecimal;
use bigdecimal::num_bigint::BigInt;
use chrono::{NaiveTime, Timelike as _};
use regex::Regex;
use scylla::frame::response::result::{CollectionType, ColumnType, NativeType};
use scylla::serialize::SerializationError;
use scylla::serialize::row::{RowSerializationContext, SerializeRow};
use scylla::serialize::writers::RowWriter;

use super::duration;
use crate::limits::NUMBER_BYTES_MAX;
use crate::value::{MACHINE_ZONE, Value, joined};

/// The values that are bound to a statement.
#[derive(Debug, Clone, Default)]
pub(super) struct Cells {
    pub(super) bytes: Vec<u8>,
    cells: Vec<Cell>,
}

#[derive(Debug, Clone)]
enum Cell {
    Null,
    Unset,
    Bytes(Range<usize>),
}

impl Cells {
    pub(super) fn with_capacity(cells: usize) -> Self {
        Self { bytes: Vec::with_capacity(8 * cells), cells: Vec::with_capacity(cells) }
    }

    /// Returns none if the value cannot be converted to the type.
    pub(super) fn push(&mut self, value: Value<'_>, cql_type: &ColumnType<'_>) -> Option<()> {
        let start = self.bytes.len();
        if value.is_null() {
            self.cells.push(Cell::Null);
        } else {
            encode(value, cql_type, &mut self.bytes)?;
            self.cells.push(Cell::Bytes(start..self.bytes.len()));
        }
        Some(())
    }

    pub(super) fn push_bytes(&mut self, bytes: &[u8]) {
        self.cells.push(Cell::Bytes(self.bytes.len()..self.bytes.len() + bytes.len()));
        self.bytes.extend(bytes);
    }

    /// Leaves a column as it is.
    pub(super) fn push_unset(&mut self) {
        self.cells.push(Cell::Unset);
    }
}

impl SerializeRow for Cells {
    fn serialize(
        &self,
        _context: &RowSerializationContext<'_>,
        writer: &mut RowWriter<'_>,
    ) -> Result<(), SerializationError> {
        for cell in &self.cells {
            let writer = writer.make_cell_writer();
            match cell {
                Cell::Null => writer.set_null(),
                Cell::Unset => writer.set_unset(),
                Cell::Bytes(range) => writer.set_value(&self.bytes[range.clone()]).map_err(SerializationError::new)?,
            };
        }
        Ok(())
    }

    fn is_empty(&self) -> bool {
        self.cells.is_empty()
    }
}

/// Appends a value without its length. Returns none for null, which a collection cannot hold.
pub(super) fn encode(value: Value<'_>, cql_type: &ColumnType<'_>, out: &mut Vec<u8>) -> Option<()> {
    use CollectionType::{List, Map, Set};
    match (cql_type, value) {
        (_, Value::Null) => None,
        (ColumnType::Native(native_type), _) => native(value, native_type, out),
        (ColumnType::Collection { typ: List(element) | Set(element), .. }, Value::Array(items)) => {
            out.extend((items.iter().len() as i32).to_be_bytes());
            items.iter().try_for_each(|item| with_length(item, element, out))
        }
        (ColumnType::Collection { typ: Map(key_type, value_type), .. }, Value::Map(keys, values)) => {
            out.extend((keys.iter().len() as i32).to_be_bytes());
            keys.iter().zip(values.iter()).try_for_each(|(key, value)| {
                with_length(key, key_type, out)?;
                with_length(value, value_type, out)
            })
        }
        (ColumnType::Vector { typ, dimensions }, Value::Array(items))
            if items.iter().len() == usize::from(*dimensions) =>
        {
            use NativeType::{BigInt, Double, Float, Int};
            matches!(**typ, ColumnType::Native(Int | BigInt | Float | Double)).then_some(())?;
            items.iter().try_for_each(|item| encode(item, typ, out))
        }
        (ColumnType::Tuple(types), Value::Struct(row)) if row.iter().len() == types.len() => {
            row.iter().zip(types).try_for_each(|((_, value), cql_type)| field(value, cql_type, out))
        }
        (ColumnType::UserDefinedType { definition, .. }, Value::Struct(row)) => {
            definition.field_types.iter().try_for_each(|(name, cql_type)| field(row.get(name)?, cql_type, out))
        }
        _ => None,
    }
}

fn field(value: Value<'_>, cql_type: &ColumnType<'_>, out: &mut Vec<u8>) -> Option<()> {
    if value.is_null() {
        out.extend((-1i32).to_be_bytes());
        return Some(());
    }
    with_length(value, cql_type, out)
}

fn with_length(value: Value<'_>, cql_type: &ColumnType<'_>, out: &mut Vec<u8>) -> Option<()> {
    out.extend([0; 4]);
    let start = out.len();
    encode(value, cql_type, out)?;
    let length = i32::try_from(out.len() - start).ok()?;
    out[start - 4..start].copy_from_slice(&length.to_be_bytes());
    Some(())
}

fn native(value: Value<'_>, cql_type: &NativeType, out: &mut Vec<u8>) -> Option<()> {
    use NativeType as Cql;
    match (cql_type, value) {
        (Cql::Text, Value::Text(text)) => out.extend(text.as_bytes()),
        (Cql::Text, _) => out.extend(text(value)?.as_bytes()),
        (Cql::Ascii, _) => out.extend(text(value).filter(|text| text.is_ascii())?.as_bytes()),
        (Cql::Boolean, Value::Boolean(value)) => out.push(value.into()),
        (Cql::Boolean, Value::Int(_) | Value::Long(_)) => out.push((long(value)? != 0).into()),
        (Cql::Boolean, Value::Text(text)) => out.push(text.to_ascii_lowercase().parse::<bool>().ok()?.into()),
        (Cql::TinyInt, _) => out.extend(narrow(value, |int| int as i8)?.to_be_bytes()),
        (Cql::SmallInt, _) => out.extend(narrow(value, |int| int as i16)?.to_be_bytes()),
        (Cql::Int, _) => out.extend(narrow(value, |int| int)?.to_be_bytes()),
        (Cql::BigInt | Cql::Counter | Cql::Timestamp, Value::Date(_) | Value::Timestamp(_)) => {
            out.extend(value.epoch_ms()?.to_be_bytes());
        }
        (Cql::BigInt | Cql::Counter, _) | (Cql::Timestamp, Value::Long(_)) => out.extend(long(value)?.to_be_bytes()),
        (Cql::Timestamp, Value::Text(text)) => out.extend(timestamp_ms(text)?.to_be_bytes()),
        (Cql::Float, _) => out.extend(floating(value, |double| double as f32)?.to_be_bytes()),
        (Cql::Double, _) => out.extend(floating(value, |double| double)?.to_be_bytes()),
        (Cql::Varint, Value::Int(_) | Value::Long(_) | Value::Decimal(_, 0) | Value::Text(_)) => {
            out.extend(big_number::<BigInt>(value)?.to_signed_bytes_be());
        }
        (Cql::Decimal, _) => {
            let (unscaled, scale) = big_number::<BigDecimal>(value)?.into_bigint_and_exponent();
            out.extend(i32::try_from(scale).ok()?.to_be_bytes());
            out.extend(unscaled.to_signed_bytes_be());
        }
        (Cql::Blob, Value::Binary(bytes)) => out.extend(bytes),
        (Cql::Blob, Value::Text(text)) => {
            out.extend(BigInt::parse_bytes(text.strip_prefix("0x")?.as_bytes(), 16)?.to_signed_bytes_be());
        }
        (Cql::Date, _) => out.extend((days(value)? ^ i32::MIN).to_be_bytes()),
        (Cql::Time, _) => out.extend(time_ns(value).filter(|ns| (0..DAY_US * 1000).contains(ns))?.to_be_bytes()),
        (Cql::Uuid | Cql::Timeuuid, Value::Text(text)) => out.extend(uuid(text)?.to_be_bytes()),
        (Cql::Inet, Value::Text(text)) => match text.trim_start_matches('/').parse::<IpAddr>().ok()?.to_canonical() {
            IpAddr::V4(address) => out.extend(address.octets()),
            IpAddr::V6(address) => out.extend(address.octets()),
        },
        (Cql::Duration, Value::Long(ns)) => duration::encode([0, 0, ns], out),
        (Cql::Duration, Value::Text(text)) => duration::encode(duration::parse(text)?, out),
        _ => return None,
    }
    Some(())
}

fn text(value: Value<'_>) -> Option<String> {
    Some(match value {
        Value::Date(_) | Value::Timestamp(_) => {
            let (us, mut out) = (value.epoch_ms()?.div_euclid(1000).checked_mul(1_000_000)?, String::new());
            write_local_timestamp(&mut out, MACHINE_ZONE.to_local(us));
            let minutes = MACHINE_ZONE.offset_at(us) / 60;
            format!("{out}{:+05}", minutes / 60 * 100 + minutes % 60)
        }
        Value::Array(items) => format!("[{}]", items.iter().map(text).collect::<Option<Vec<_>>>()?.join(",")),
        Value::Map(keys, values) => {
            let entries = keys.iter().zip(values.iter()).map(|(key, value)| Some(text(key)? + ": " + &text(value)?));
            format!("{{{}}}", entries.collect::<Option<Vec<_>>>()?.join(","))
        }
        _ => value.java_text(),
    })
}

/// Java's `longValue`.
fn long(value: Value<'_>) -> Option<i64> {
    Some(match value {
        Value::Short(value) => value.into(),
        Value::Int(value) => value.into(),
        Value::Long(value) => value,
        Value::Float(value) => value as i64,
        Value::Double(value) => value as i64,
        Value::Decimal(unscaled, scale) => (unscaled / 10i128.checked_pow(scale.try_into().ok()?)?) as i64,
        Value::Text(text) => text.parse().ok()?,
        _ => return None,
    })
}

/// As in Java, a number that is too large keeps its low bits, while such a text is an error.
fn narrow<T: FromStr>(value: Value<'_>, from_int: fn(i32) -> T) -> Option<T> {
    match value {
        Value::Text(text) => text.parse().ok(),
        Value::Float(value) => Some(from_int(value as i32)),
        Value::Double(value) => Some(from_int(value as i32)),
        _ => Some(from_int(long(value)? as i32)),
    }
}

fn floating<T: FromStr>(value: Value<'_>, from_double: fn(f64) -> T) -> Option<T> {
    match value {
        Value::Float(value) => Some(from_double(value.into())),
        Value::Double(value) => Some(from_double(value)),
        Value::Short(_) | Value::Int(_) | Value::Long(_) | Value::Decimal(..) => value.java_text().parse().ok(),
        Value::Text(text) => {
            let text = text.trim_ascii();
            text.strip_suffix(['d', 'D', 'f', 'F']).unwrap_or(text).parse().ok()
        }
        _ => None,
    }
}

fn big_number<T: FromStr>(value: Value<'_>) -> Option<T> {
    Some(value.java_text()).filter(|text| text.len() <= NUMBER_BYTES_MAX && !text.contains('_'))?.parse().ok()
}

fn timestamp_ms(text: &str) -> Option<i64> {
    const SYNTAX: &str = r"(?-u)^\d{4}-\d\d-\d\d([ T]\d\d:\d\d(:\d\d(\.\d{1,3})?)?(Z|[+-]\d\d(:?\d\d){0,2})?)?$";
    static PATTERN: LazyLock<Option<Regex>> = LazyLock::new(|| Regex::new(SYNTAX).ok());
    PATTERN.as_ref()?.is_match(text).then_some(())?;
    // Spark's parser needs seconds before a zone.
    let us = match text.split_at_checked(16) {
        Some((minutes, zone)) if !zone.starts_with(':') => {
            parse_timestamp(&format!("{minutes}:00{zone}"), *MACHINE_ZONE)
        }
        _ => parse_timestamp(text, *MACHINE_ZONE),
    };
    Some(us?.div_euclid(1000))
}

fn days(value: Value<'_>) -> Option<i32> {
    match value {
        Value::Date(days) | Value::Int(days) => Some(days),
        Value::Long(days) => days.try_into().ok(),
        Value::Timestamp(us) => MACHINE_ZONE.to_local(us).div_euclid(DAY_US).try_into().ok(),
        Value::Text(text) if matches!(text.len(), 4 | 10) => parse_date(text),
        _ => None,
    }
}

fn time_ns(value: Value<'_>) -> Option<i64> {
    match value {
        Value::Text(text) if text.contains(':') => {
            let time: NaiveTime = text.parse().ok()?;
            Some(i64::from(time.num_seconds_from_midnight()) * 1_000_000_000 + i64::from(time.nanosecond()))
        }
        Value::Int(_) | Value::Long(_) | Value::Text(_) => long(value),
        _ => None,
    }
}

/// As in Java, a group may lack its leading zeros.
fn uuid(text: &str) -> Option<u128> {
    let mut groups = text.split('-');
    let uuid = [32, 16, 16, 16, 48].into_iter().try_fold(0, |uuid, bits| {
        let group = u128::from_str_radix(groups.next()?, 16).ok().filter(|group| group >> bits == 0)?;
        Some(uuid << bits | group)
    });
    uuid.filter(|_| groups.next().is_none())
}

/// The type as CQL writes it, for messages.
pub(super) fn type_name(cql_type: &ColumnType<'_>) -> String {
    match cql_type {
        ColumnType::Native(native) => format!("{native:?}").to_lowercase(),
        ColumnType::Collection { typ: CollectionType::List(element), .. } => format!("list<{}>", type_name(element)),
        ColumnType::Collection { typ: CollectionType::Set(element), .. } => format!("set<{}>", type_name(element)),
        ColumnType::Collection { typ: CollectionType::Map(key, value), .. } => {
            format!("map<{}, {}>", type_name(key), type_name(value))
        }
        ColumnType::Vector { typ, dimensions } => format!("vector<{}, {dimensions}>", type_name(typ)),
        ColumnType::Tuple(types) => format!("tuple<{}>", joined(types.iter().map(type_name), ", ")),
        ColumnType::UserDefinedType { definition, .. } => definition.name.to_string(),
        other => format!("{other:?}"),
    }
}
