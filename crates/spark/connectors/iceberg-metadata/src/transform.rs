//! The functions from a column's values to those of a partition field or sort key.

use std::fmt;

use andiron_java::date::civil;
use andiron_java::number;
use andiron_values::datetime::{self, DAY_US, SECOND_US};
use andiron_values::number::write_java_decimal;
use base64::Engine as _;
use serde::{Deserialize, Serialize};

use crate::schema::Type;
use crate::value::{Value, sign_bytes};

pub const HOUR_US: i64 = 3600 * SECOND_US;

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
pub enum Transform {
    Identity,
    /// The number is positive.
    Bucket(i32),
    /// The width is positive.
    Truncate(i32),
    Year,
    Month,
    Day,
    Hour,
    Void,
    /// A table with such a transform can be read, but not written.
    Unknown(String),
}

impl From<String> for Transform {
    fn from(text: String) -> Self {
        let lower = text.to_ascii_lowercase();
        let argument = |prefix| lower.strip_prefix(prefix)?.strip_suffix(']')?.parse().ok().filter(|it| *it > 0);
        let plain = [Self::Identity, Self::Year, Self::Month, Self::Day, Self::Hour, Self::Void];
        let known = plain.into_iter().find(|known| known.to_string() == lower);
        let known = known.or(argument("bucket[").map(Self::Bucket)).or(argument("truncate[").map(Self::Truncate));
        known.unwrap_or(Self::Unknown(text))
    }
}

impl From<Transform> for String {
    fn from(transform: Transform) -> Self {
        transform.to_string()
    }
}

impl fmt::Display for Transform {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Bucket(count) => return write!(f, "bucket[{count}]"),
            Self::Truncate(width) => return write!(f, "truncate[{width}]"),
            Self::Identity => "identity",
            Self::Year => "year",
            Self::Month => "month",
            Self::Day => "day",
            Self::Hour => "hour",
            Self::Void => "void",
            Self::Unknown(text) => text,
        })
    }
}

impl Transform {
    pub fn accepts(&self, source: &Type) -> bool {
        let is_timestamp =
            matches!(source, Type::Timestamp | Type::TimestampTz | Type::TimestampNs | Type::TimestampTzNs);
        let has_width = matches!(source, Type::Int | Type::Long | Type::Decimal { .. } | Type::String | Type::Binary);
        match self {
            Self::Identity => !source.is_nested() && !matches!(source, Type::Variant | Type::Other(_)),
            Self::Bucket(_) => {
                has_width || is_timestamp || matches!(source, Type::Date | Type::Time | Type::Uuid | Type::Fixed(_))
            }
            Self::Truncate(_) => has_width,
            Self::Year | Self::Month | Self::Day => is_timestamp || *source == Type::Date,
            Self::Hour => is_timestamp,
            Self::Void => true,
            Self::Unknown(_) => false,
        }
    }

    pub fn result_type(&self, source: &Type) -> Type {
        match self {
            Self::Identity | Self::Truncate(_) | Self::Void => source.clone(),
            Self::Bucket(_) | Self::Year | Self::Month | Self::Hour => Type::Int,
            Self::Day => Type::Date,
            Self::Unknown(_) => Type::String,
        }
    }

    /// None for `void`, and for a value that the transform does not accept.
    pub fn apply(&self, value: &Value, source: &Type) -> Option<Value> {
        let micros = |time: i64| match source {
            Type::TimestampNs | Type::TimestampTzNs => time.div_euclid(1000),
            _ => time,
        };
        Some(match (self, value) {
            (Self::Identity, _) => value.clone(),
            (Self::Bucket(count), _) => {
                let hash = match value {
                    Value::Int(value) => hash_long(i64::from(*value)),
                    Value::Long(value) => hash_long(micros(*value)),
                    Value::Decimal(value) => hash_decimal(*value),
                    Value::String(value) => hash(value.as_bytes()),
                    Value::Bytes(value) => hash(value),
                    Value::Boolean(_) | Value::Float(_) | Value::Double(_) => return None,
                };
                Value::Int(bucket(hash, *count))
            }
            (&Self::Truncate(width), _) => match value {
                Value::Int(value) => Value::Int(value.wrapping_sub(value.rem_euclid(width))),
                Value::Long(value) => Value::Long(value.wrapping_sub(value.rem_euclid(width.into()))),
                Value::Decimal(value) => Value::Decimal(value.wrapping_sub(value.rem_euclid(width.into()))),
                Value::String(value) => Value::String(value.chars().take(width as usize).collect()),
                Value::Bytes(value) => Value::Bytes(value[..value.len().min(width as usize)].to_vec()),
                Value::Boolean(_) | Value::Float(_) | Value::Double(_) => return None,
            },
            (Self::Year | Self::Month | Self::Day, Value::Int(days)) => Value::Int(self.of_day(i64::from(*days))),
            (Self::Year | Self::Month | Self::Day, Value::Long(time)) => {
                Value::Int(self.of_day(micros(*time).div_euclid(DAY_US)))
            }
            (Self::Hour, Value::Long(time)) => Value::Int(micros(*time).div_euclid(HOUR_US) as i32),
            _ => return None,
        })
    }

    /// The years, months or days from 1970 to a day.
    pub fn of_day(&self, days: i64) -> i32 {
        let ordinal = match self {
            Self::Year => civil(days).0 - 1970,
            Self::Month => {
                let (year, month, _) = civil(days);
                (year - 1970) * 12 + i64::from(month) - 1
            }
            _ => days,
        };
        ordinal as i32
    }

    /// A result as the name of its folder shows it.
    pub fn text(&self, value: Option<&Value>, result: &Type) -> String {
        let mut out = String::new();
        let Some(value) = value else { return "null".to_owned() };
        match (self, value, result) {
            (Self::Year, Value::Int(years), _) => return format!("{:04}", 1970 + i64::from(*years)),
            (Self::Month, Value::Int(months), _) => {
                return format!("{:04}-{:02}", 1970 + months.div_euclid(12), 1 + months.rem_euclid(12));
            }
            (Self::Hour, Value::Int(hours), _) => {
                datetime::write_date(&mut out, hours.div_euclid(24).into());
                out += &format!("-{:02}", hours.rem_euclid(24));
            }
            (_, Value::Int(days), Type::Date) => datetime::write_date(&mut out, (*days).into()),
            (_, Value::Long(time), Type::Timestamp | Type::TimestampTz) => {
                datetime::write_local_timestamp(&mut out, *time);
                return out.replace(' ', "T") + if *result == Type::TimestampTz { "+00:00" } else { "" };
            }
            (_, Value::Decimal(unscaled), Type::Decimal { scale: scale @ 1..=38, .. }) => {
                write_java_decimal(&mut out, *unscaled, scale.cast_signed());
            }
            (_, Value::Bytes(bytes), Type::Uuid) if let Ok(id) = uuid::Uuid::from_slice(bytes) => {
                return id.to_string();
            }
            (_, Value::Bytes(bytes), _) => return base64::engine::general_purpose::STANDARD.encode(bytes),
            (_, Value::Float(value), _) => number::write_float(&mut out, *value),
            (_, Value::Double(value), _) => number::write_double(&mut out, *value),
            (_, Value::Boolean(value), _) => return value.to_string(),
            (_, Value::Int(value), _) => return value.to_string(),
            (_, Value::Long(value), _) => return value.to_string(),
            (_, Value::Decimal(value), _) => return value.to_string(),
            (_, Value::String(value), _) => return value.clone(),
        }
        out
    }
}

#[inline]
pub fn bucket(hash: i32, count: i32) -> i32 {
    (hash & i32::MAX) % count
}

/// The hash of an int, long, date, time or timestamp.
#[inline]
pub fn hash_long(value: i64) -> i32 {
    hash(&value.to_le_bytes())
}

#[inline]
pub fn hash_decimal(unscaled: i128) -> i32 {
    hash(&unscaled.to_be_bytes()[sign_bytes(unscaled)..])
}

/// Murmur3 of 32 bits with the seed 0. Spark's own differs in the last bytes.
#[inline]
pub fn hash(bytes: &[u8]) -> i32 {
    let scrambled = |word: u32| word.wrapping_mul(0xcc9e_2d51).rotate_left(15).wrapping_mul(0x1b87_3593);
    let (words, rest) = bytes.as_chunks::<4>();
    let mut hash = 0_u32;
    for word in words {
        hash = (hash ^ scrambled(u32::from_le_bytes(*word))).rotate_left(13).wrapping_mul(5).wrapping_add(0xe654_6b64);
    }
    hash ^= scrambled(rest.iter().rev().fold(0, |word, byte| word << 8 | u32::from(*byte))) ^ bytes.len() as u32;
    hash = (hash ^ (hash >> 16)).wrapping_mul(0x85eb_ca6b);
    hash = (hash ^ (hash >> 13)).wrapping_mul(0xc2b2_ae35);
    (hash ^ (hash >> 16)).cast_signed()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hashes_are_those_of_the_specification() {
        assert_eq!(hash_long(34), 2_017_239_379);
        assert_eq!(hash_decimal(1420), -500_754_589);
        assert_eq!(hash_long(17486), -653_330_422);
        assert_eq!(hash(b"iceberg"), 1_210_000_089);
        assert_eq!(hash(&[0, 1, 2, 3]), -188_683_207);
    }

    #[test]
    fn times_before_1970_are_rounded_down() {
        let results = [Transform::Year, Transform::Month, Transform::Day, Transform::Hour].map(|transform| {
            let result = transform.apply(&Value::Long(-1), &Type::Timestamp);
            assert_eq!(result, Some(Value::Int(-1)));
            transform.text(result.as_ref(), &transform.result_type(&Type::Timestamp))
        });
        assert_eq!(results, ["1969", "1969-12", "1969-12-31", "1969-12-31-23"]);
    }
}
