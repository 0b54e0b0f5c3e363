//! Converts a value to the type of its column, if that loses nothing and can mean only one thing.

use std::ops::Range;

use andiron_plan::spec::{DataType as SparkType, StructField};
use andiron_values::options::OptionalText;
use andiron_values::{Options, SparkError, types};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE;
use base64::prelude::BASE64_STANDARD;

use super::position;
use super::schema::{Schema, date, timestamp, variable_decimal};
use super::value::{DAY_NS, Value, decimal_text, significand, unscaled};
use crate::options::change_records;

/// In an array of UUIDs the placeholder is the UUID of its default text.
const PLACEHOLDER_UUID: &str = "b68a35a7-17ad-35b3-af2a-ae46edb4545a";

/// The hexadecimal digits of a shorter placeholder may well be an ordinary text.
const HEX_PLACEHOLDER_BYTES_MIN: usize = 6;

/// Java prints a double with at most so many digits.
const DOUBLE_DIGITS_MAX: usize = 18;

/// Java prints a double with an exponent if it has more digits before its point.
const DOUBLE_WHOLE_DIGITS_MAX: usize = 7;

const UNITS_NS: [(&str, i128); 3] = [("milliseconds", 1_000_000), ("microseconds", 1000), ("nanoseconds", 1)];

/// The years 2000 to 2059, in days since 1970.
const RECENT_DAYS: Range<i128> = 10_957..32_872;

/// Connect's JSON has these doubles as text.
pub(super) const NOT_FINITE: [&str; 3] = ["NaN", "Infinity", "-Infinity"];

#[derive(Debug, Clone)]
pub(super) struct Rules {
    placeholders: Vec<String>,
    /// The unit of timestamps that are numbers without a schema.
    unit_ns: Option<i128>,
    /// Whether decimals that are text without a schema are in base64.
    has_precise_decimals: Option<bool>,
    /// The scale of those in base64. That of the table's column can be larger.
    hinted_scale: Option<i8>,
}

fn choice<T: Copy>(given: &str, option: OptionalText, values: &[(&str, T)]) -> Result<T, SparkError> {
    let found = values.iter().find(|(word, _)| word.eq_ignore_ascii_case(given)).map(|(_, value)| *value);
    let words = Vec::from_iter(values.iter().map(|(word, _)| *word)).join(", ");
    found.ok_or_else(|| SparkError::illegal_argument(format!("the option `{option}` is one of {words}, not {given}")))
}

fn scale_of(hint: &SparkType) -> Option<i8> {
    match hint {
        SparkType::Decimal { scale, .. } => Some(*scale),
        SparkType::Array { element, .. } => scale_of(element),
        _ => None,
    }
}

/// The placeholder as text, as the JSON of an hstore, and as each `binary.handling.mode` writes its bytes.
pub fn placeholders(options: &Options) -> Result<Vec<String>, SparkError> {
    let text = options.value(change_records::PLACEHOLDER);
    if text.is_empty() || text.starts_with("hex:") {
        return Err(SparkError::unsupported("an `unavailable.value.placeholder` that is empty or in hex"));
    }
    let hstore = serde_json::json!({text: text}).to_string();
    let mut placeholders = vec![text.to_owned(), hstore, BASE64_STANDARD.encode(text), URL_SAFE.encode(text)];
    if text.len() >= HEX_PLACEHOLDER_BYTES_MIN {
        placeholders.push(text.bytes().map(|byte| format!("{byte:02x}")).collect());
    }
    Ok(placeholders)
}

impl Rules {
    /// The rules of each column. `timestampUnit` is a list, in which a unit without a column is that of all others.
    pub(super) fn of_columns(
        options: &Options,
        columns: &[StructField],
        hints: &[StructField],
    ) -> Result<Vec<Self>, SparkError> {
        let shared = Self::parse(options)?;
        let mut all = Vec::from_iter(columns.iter().map(|column| {
            let hinted_scale = position(hints, &column.name).and_then(|at| scale_of(&hints[at].data_type));
            Self { hinted_scale, ..shared.clone() }
        }));

        let option = change_records::TIMESTAMP_UNIT;
        for entry in options.value(option).into_iter().flat_map(|list| list.split(',')).map(str::trim) {
            let (name, unit) = entry.rsplit_once(' ').unwrap_or(("", entry));
            let unit_ns = choice(unit, option, &UNITS_NS)?;
            if name.is_empty() {
                for rules in &mut all {
                    rules.unit_ns.get_or_insert(unit_ns);
                }
            } else if let Some(at) = position(columns, name.trim_matches([' ', '`'])) {
                all[at].unit_ns = Some(unit_ns);
            } else {
                return Err(SparkError::illegal_argument(format!(
                    "the option `{option}` names the unknown column {name}"
                )));
            }
        }
        Ok(all)
    }

    /// The rules that all columns share.
    pub(super) fn parse(options: &Options) -> Result<Self, SparkError> {
        let placeholders = placeholders(options)?;
        let modes = [("precise", true), ("string", false), ("double", false)];
        let option = change_records::DECIMAL_HANDLING_MODE;
        let has_precise_decimals = options.value(option).map(|mode| choice(mode, option, &modes)).transpose()?;
        Ok(Self { placeholders, unit_ns: None, has_precise_decimals, hinted_scale: None })
    }

    /// Whether Debezium has written this instead of a large value that did not change.
    pub(super) fn is_placeholder(&self, value: &Value) -> bool {
        let bytes = self.placeholders[0].as_bytes();
        match value {
            Value::Text(text) => self.placeholders.contains(text),
            Value::Bytes(own) => own == bytes,
            Value::List(values) => match &values[..] {
                [Value::Text(text)] if text == PLACEHOLDER_UUID => true,
                [only] => self.is_placeholder(only),
                _ => {
                    values.len() == bytes.len()
                        && values.iter().zip(bytes).all(|(it, byte)| *it == Value::Int((*byte).into()))
                }
            },
            Value::Object(entries) => matches!(&entries[..], [(key, _)] if key.as_bytes() == bytes),
            _ => false,
        }
    }

    /// The error continues a sentence about the column.
    pub(super) fn fit(
        &self,
        value: Value,
        schema: Option<&Schema>,
        to: &SparkType,
        is_hinted: bool,
    ) -> Result<Value, String> {
        let value = match schema {
            Some(schema) => schema.meaning(value).ok_or("has a value that does not match its schema")?,
            None => value,
        };
        self.converted(value, schema.is_some(), to, is_hinted)
    }

    fn converted(&self, value: Value, has_schema: bool, to: &SparkType, is_hinted: bool) -> Result<Value, String> {
        let inner = |value, to: &SparkType| self.converted(value, has_schema, to, is_hinted);
        match (value, to) {
            (value @ Value::Null, _) | (value @ Value::Text(_), SparkType::String) => Ok(value),
            (Value::List(values), SparkType::Array { element, .. }) => {
                Ok(Value::List(values.into_iter().map(|value| inner(value, element)).collect::<Result<_, _>>()?))
            }
            (Value::Object(entries), SparkType::Map { key, value: of, .. }) if **key == SparkType::String => {
                let entry = |(name, value)| Ok(Value::List(vec![Value::Text(name), inner(value, of)?]));
                Ok(Value::List(entries.into_iter().map(entry).collect::<Result<_, String>>()?))
            }
            (Value::Object(entries), SparkType::Struct(of)) => {
                let mut cells = vec![Value::Null; of.fields.len()];
                for (name, value) in entries.into_iter().filter(|(_, value)| *value != Value::Null) {
                    let at = of.fields.iter().position(|field| field.name.eq_ignore_ascii_case(&name));
                    let at =
                        at.filter(|at| cells[*at] == Value::Null).ok_or_else(|| format!("has no field for {name}"))?;
                    cells[at] = inner(value, &of.fields[at].data_type)?;
                }
                Ok(Value::List(cells))
            }
            (value, _) if !is_hinted && needs_hint(&value, has_schema, to) => Err(misfit(&value, to)),
            (Value::Int(number), SparkType::Timestamp | SparkType::TimestampNtz) if !self.has_unit_of(number) => {
                Err("has a number for a timestamp; give its unit in the option `timestampUnit`".to_owned())
            }
            (Value::Text(text), SparkType::Decimal { scale, .. }) if !has_schema => {
                let may_be_digits = !self.has_precise_decimals.unwrap_or(false);
                let may_be_base64 = self.has_precise_decimals.unwrap_or(true);
                let number = if may_be_digits { significand(&text).map(|_| text.clone()) } else { None };
                let bytes = if may_be_base64 { BASE64_STANDARD.decode(&text).ok() } else { None };
                let scale = self.hinted_scale.unwrap_or(*scale);
                match (number, bytes.and_then(|bytes| decimal_text(&bytes, scale.into()))) {
                    (Some(_), Some(_)) => Err(format!(
                        "has {text}, which may be digits or base64; set the option `decimal.handling.mode`"
                    )),
                    (Some(number), None) | (None, Some(number)) => inner(Value::Number(number), to),
                    (None, None) => Err(misfit(&Value::Text(text), to)),
                }
            }
            (value, _) => self.scalar(&value, has_schema, to).ok_or_else(|| misfit(&value, to)),
        }
    }

    /// A number that is a recent time in the next finer unit shows that its column has got that unit.
    fn has_unit_of(&self, number: i64) -> bool {
        self.unit_ns.is_some_and(|unit_ns| !RECENT_DAYS.contains(&(i128::from(number) * unit_ns / (1000 * DAY_NS))))
    }

    fn scalar(&self, value: &Value, has_schema: bool, to: &SparkType) -> Option<Value> {
        let digits = || match value {
            Value::Int(number) => Some(number.to_string()),
            Value::Float(number) => Some(number.to_string()),
            Value::Number(text) | Value::Text(text) => Some(text.clone()),
            _ => None,
        };
        let integer = |bits: u32| {
            let number = match value {
                Value::Int(number) => *number,
                Value::Bool(flag) => (*flag).into(),
                _ => i64::try_from(unscaled(&digits()?, 19, 0)?).ok()?,
            };
            matches!(number >> (bits - 1), 0 | -1).then_some(Value::Int(number))
        };
        match (to, value) {
            (SparkType::Boolean, Value::Bool(_))
            | (SparkType::Binary, Value::Bytes(_))
            | (SparkType::Date, Value::Date(_)) => Some(value.clone()),
            (SparkType::Binary, Value::Text(_)) if !has_schema => value.bytes().map(Value::Bytes),
            (SparkType::Boolean, Value::Int(number @ (0 | 1))) => Some(Value::Bool(*number == 1)),
            (_, Value::Object(_)) => self.scalar(&variable_decimal(value)?, has_schema, to),
            (SparkType::Byte, _) => integer(8),
            (SparkType::Short, _) => integer(16),
            (SparkType::Integer, _) => integer(32),
            (SparkType::Long, _) => integer(64),
            (SparkType::Double, _) => double(value).map(Value::Float),
            (SparkType::Float, _) => {
                let wide = double(value)?;
                let narrow = wide as f32;
                let is_kept = wide.is_nan() || f64::from(narrow) == wide || narrow.to_string().parse() == Ok(wide);
                is_kept.then_some(Value::Float(narrow.into()))
            }
            (SparkType::Decimal { precision, scale }, _) => {
                unscaled(&digits()?, *precision, *scale).map(Value::Unscaled)
            }
            (SparkType::String, Value::Bool(_) | Value::Date(_) | Value::Timestamp { .. }) => {
                Some(Value::Text(value.to_json().to_string().trim_matches('"').to_owned()))
            }
            (SparkType::String, _) => digits().map(Value::Text),
            (SparkType::Date, _) => self.scalar(&date(value)?, has_schema, to),
            (SparkType::Timestamp | SparkType::TimestampNtz, Value::Timestamp { ns, has_zone }) => {
                // Debezium's number for a local time is that of the same time in UTC.
                let is_kept = ns % 1000 == 0 && (!has_zone || *to == SparkType::Timestamp);
                if is_kept { i64::try_from(ns / 1000).ok().map(Value::Int) } else { None }
            }
            (SparkType::Timestamp | SparkType::TimestampNtz, Value::Date(days)) => {
                self.scalar(&Value::Timestamp { ns: i128::from(*days) * DAY_NS, has_zone: false }, has_schema, to)
            }
            (SparkType::Timestamp | SparkType::TimestampNtz, _) => {
                let time = timestamp(value, self.unit_ns.unwrap_or(1), *to == SparkType::Timestamp)?;
                self.scalar(&time, has_schema, to)
            }
            _ => None,
        }
    }
}

/// Whether the column would show the value otherwise than the database does, as a column of numbers would the text `00501`.
/// Without a schema only a hint can have made a column DECIMAL, DATE or a timestamp.
fn needs_hint(value: &Value, has_schema: bool, to: &SparkType) -> bool {
    use SparkType::{Byte, Date, Decimal, Double, Float, Integer, Long, Short, Timestamp, TimestampNtz};
    match (value, to) {
        (Value::Text(text), Byte | Short | Integer | Long) => {
            !text.parse::<i64>().is_ok_and(|it| it.to_string() == *text)
        }
        (Value::Text(text), Float | Double) => {
            !NOT_FINITE.contains(&text.as_str()) && !text.parse::<f64>().is_ok_and(|it| format!("{it:?}") == *text)
        }
        _ if is_other_flag(value, to) => true,
        (Value::Number(text), Float | Double) if has_schema || !may_be_double(text) => {
            double(value).is_none_or(|it| significand(&it.to_string()) != significand(text))
        }
        _ if !has_schema => false,
        (Value::Text(text), Decimal { precision, scale }) => {
            let shown =
                unscaled(text, *precision, *scale).and_then(|it| decimal_text(&it.to_be_bytes(), (*scale).into()));
            shown.is_none_or(|shown| shown != *text)
        }
        (Value::Text(text), Date) => date(value).is_none_or(|day| day.to_json() != text.as_str()),
        (Value::Text(_) | Value::Int(_), Date | Timestamp | TimestampNtz) => true,
        _ => false,
    }
}

/// Java can print a double with more digits than it needs, so these do not show that a number is a decimal.
fn may_be_double(text: &str) -> bool {
    text.trim_start_matches('-').bytes().take_while(u8::is_ascii_digit).count() <= DOUBLE_WHOLE_DIGITS_MAX
}

/// Whether it is a boolean for a column of integers, or the reverse.
pub(super) fn is_other_flag(value: &Value, to: &SparkType) -> bool {
    use SparkType::{Boolean, Byte, Integer, Long, Short};
    matches!((value, to), (Value::Bool(_), Byte | Short | Integer | Long) | (Value::Int(_), Boolean))
}

fn double(value: &Value) -> Option<f64> {
    match value {
        Value::Float(number) => Some(*number),
        Value::Int(number) => Some(*number as f64).filter(|double| *double as i128 == i128::from(*number)),
        Value::Text(text) if NOT_FINITE.contains(&text.as_str()) => text.parse().ok(),
        Value::Number(text) | Value::Text(text) => {
            let is_short = significand(text)?.0.trim_start_matches('-').len() <= DOUBLE_DIGITS_MAX;
            text.parse().ok().filter(|double: &f64| is_short && double.is_finite())
        }
        _ => None,
    }
}

fn misfit(value: &Value, to: &SparkType) -> String {
    let name = types::to_arrow(to).map(|of| types::type_name(&of)).unwrap_or_default();
    let shown = if let Value::Number(text) = value { text.clone() } else { value.to_json().to_string() };
    format!("has the type {name}, which cannot hold {shown:.100}; give its type in the option `schemaHints`")
}
