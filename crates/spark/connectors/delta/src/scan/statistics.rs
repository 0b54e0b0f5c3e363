//! Reads the statistics of files from their JSON in the log. Writers truncate and round them, so a bound is widened
//! until it holds for every writer, or else is null.

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;

use andiron_functions::scalar::cast::{CastRules, cast_array};
use andiron_values::datetime::Zone;
use arrow::array::{ArrayRef, AsArray, StringViewArray, UInt64Array};
use arrow::datatypes::{DataType, Float64Type, TimestampMicrosecondType};
use serde::Deserialize;
use serde::de::{DeserializeSeed, Deserializer, IgnoredAny, MapAccess, Visitor};
use serde_json::{Map, Value};

const MIN: &str = "minValues";
const MAX: &str = "maxValues";
const NULLS: &str = "nullCount";

/// A string bound of this length may be the prefix of a value.
const PREFIX_BYTES: usize = 32;

/// The relative error of a number that a writer or the parser has kept in a double.
const NUMBER_ERROR: f64 = 1e-14;

/// Earlier dates and times may have been stored in the Julian calendar, and then differ from their statistics.
const DATE_MIN: &str = "1900-01-02";

/// The statistics of some columns in each of some files.
pub(super) struct Statistics(Vec<Value>);

impl Statistics {
    /// `columns` are physical names. A file with malformed statistics has none.
    pub(super) fn parse(files: &[Option<&str>], columns: &[&str]) -> Self {
        let only = Only(&[&[MIN, MAX, NULLS], columns]);
        let parse = |text: &str| only.deserialize(&mut serde_json::Deserializer::from_str(text)).ok();
        Self(files.iter().map(|text| text.and_then(parse).unwrap_or_default()).collect())
    }

    fn values<'a>(&'a self, kind: &'a str, path: &'a [&str]) -> impl Iterator<Item = &'a Value> {
        self.0.iter().map(move |file| path.iter().fold(&file[kind], |parent, name| &parent[*name]))
    }

    /// The nulls of a column or field. With a deletion vector, only 0 and the number of all rows are meaningful.
    pub(super) fn null_counts(&self, path: &[&str]) -> UInt64Array {
        self.values(NULLS, path).map(Value::as_u64).collect()
    }

    /// The upper or the lower bounds of a column or field.
    pub(super) fn bounds(&self, path: &[&str], data_type: &DataType, is_upper: bool) -> Option<ArrayRef> {
        let values = self.values(if is_upper { MAX } else { MIN }, path);
        let texts: StringViewArray = values.map(|value| bound_text(value, data_type, is_upper)).collect();
        let rules = CastRules { ansi: false, zone: Zone::UTC };
        let bounds = cast_array(&(Arc::new(texts) as ArrayRef), data_type, rules).ok()?;

        Some(match bounds.as_primitive_opt::<TimestampMicrosecondType>().filter(|_| is_upper) {
            // Times are truncated to milliseconds.
            Some(times) => {
                let times = times.unary::<_, TimestampMicrosecondType>(|us| us.saturating_add(999));
                Arc::new(times.with_data_type(data_type.clone()))
            }
            None => bounds,
        })
    }
}

/// Moves the bounds of a DOUBLE outwards to the next FLOAT. The bound `0.1` of a FLOAT stands for 0.10000000149.
pub(super) fn covering_floats(bounds: ArrayRef, is_upper: bool) -> ArrayRef {
    let Some(doubles) = bounds.as_primitive_opt::<Float64Type>() else { return bounds };
    let next = if is_upper { f32::next_up } else { f32::next_down };
    Arc::new(doubles.unary::<_, Float64Type>(|bound| next(bound as f32).into()))
}

/// A bound in the form from which it is cast to its type.
fn bound_text<'a>(value: &'a Value, data_type: &DataType, is_upper: bool) -> Option<Cow<'a, str>> {
    Some(match (value, data_type) {
        (Value::Number(number), _) if data_type.is_integer() => number.as_i64()?.to_string().into(),
        (Value::Number(number), _) if data_type.is_numeric() => {
            // The cast rounds it back to the same decimal unless that has more digits than a double.
            let number = number.as_f64()?;
            (number + number.abs() * if is_upper { NUMBER_ERROR } else { -NUMBER_ERROR }).to_string().into()
        }
        (Value::String(text), DataType::Utf8View) if is_upper && text.len() >= PREFIX_BYTES => {
            // Spark ends a prefix with U+FFFD, which is less than the characters that have four bytes.
            format!("{}{}", text.trim_end_matches(char::REPLACEMENT_CHARACTER), char::MAX).into()
        }
        (Value::String(text), DataType::Utf8View) => text.into(),
        (Value::String(text), DataType::Date32 | DataType::Timestamp(..)) if text.as_str() >= DATE_MIN => text.into(),
        _ => return None,
    })
}

/// Parses the entries of an object that have one of the first keys, of their values those with the next, and so on.
#[derive(Clone, Copy)]
struct Only<'a>(&'a [&'a [&'a str]]);

#[derive(Deserialize)]
struct Key<'a>(#[serde(borrow)] Cow<'a, str>);

impl<'de> DeserializeSeed<'de> for Only<'_> {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, input: D) -> Result<Value, D::Error> {
        if self.0.is_empty() { Value::deserialize(input) } else { input.deserialize_any(self) }
    }
}

impl<'de> Visitor<'de> for Only<'_> {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Value, A::Error> {
        let mut kept = Map::new();
        while let Some(Key(key)) = entries.next_key()? {
            if self.0[0].contains(&&*key) {
                kept.insert(key.into_owned(), entries.next_value_seed(Only(&self.0[1..]))?);
            } else {
                entries.next_value::<IgnoredAny>()?;
            }
        }
        Ok(kept.into())
    }
}
