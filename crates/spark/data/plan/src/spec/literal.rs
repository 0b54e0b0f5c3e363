//! Typed literals.

use bytes::Bytes;

use super::{DataType, StructType};

#[derive(Debug, Clone, PartialEq)]
pub enum Literal {
    /// NULL of a type, which is `DataType::Null` if none was given.
    Null(DataType),
    Binary(Bytes),
    Boolean(bool),
    Byte(i8),
    Short(i16),
    Integer(i32),
    Long(i64),
    Float(f32),
    Double(f64),
    /// The value `unscaled * 10^-scale`. The precision is at most 38.
    Decimal {
        unscaled: i128,
        precision: u8,
        scale: i8,
    },
    String(String),
    /// Days since 1970-01-01.
    Date(i32),
    /// Microseconds since 1970-01-01 UTC.
    Timestamp(i64),
    /// Microseconds since 1970-01-01, without a time zone.
    TimestampNtz(i64),
    /// A timestamp from SQL text that has no time zone, and so is read in the session's.
    TimestampText(String),
    /// Nanoseconds since midnight. `precision` is the number of fractional digits.
    Time {
        nanos: i64,
        precision: u8,
    },
    /// An interval that mixes months with smaller units.
    CalendarInterval {
        months: i32,
        days: i32,
        microseconds: i64,
    },
    /// INTERVAL YEAR TO MONTH, in months.
    YearMonthInterval(i32),
    /// INTERVAL DAY TO SECOND, in microseconds.
    DayTimeInterval(i64),
    Array {
        element_type: DataType,
        elements: Vec<Literal>,
    },
    Map {
        key_type: DataType,
        value_type: DataType,
        entries: Vec<(Literal, Literal)>,
    },
    Struct {
        struct_type: StructType,
        values: Vec<Literal>,
    },
}

impl Literal {
    #[must_use]
    pub fn data_type(&self) -> DataType {
        match self {
            Self::Null(data_type) => data_type.clone(),
            Self::Binary(_) => DataType::Binary,
            Self::Boolean(_) => DataType::Boolean,
            Self::Byte(_) => DataType::Byte,
            Self::Short(_) => DataType::Short,
            Self::Integer(_) => DataType::Integer,
            Self::Long(_) => DataType::Long,
            Self::Float(_) => DataType::Float,
            Self::Double(_) => DataType::Double,
            Self::Decimal { precision, scale, .. } => DataType::Decimal { precision: *precision, scale: *scale },
            Self::String(_) => DataType::String,
            Self::Date(_) => DataType::Date,
            Self::Timestamp(_) | Self::TimestampText(_) => DataType::Timestamp,
            Self::TimestampNtz(_) => DataType::TimestampNtz,
            Self::Time { precision, .. } => DataType::Time { precision: *precision },
            Self::CalendarInterval { .. } => DataType::CalendarInterval,
            Self::YearMonthInterval(_) => DataType::YearMonthInterval { start: 0, end: 1 },
            Self::DayTimeInterval(_) => DataType::DayTimeInterval { start: 0, end: 3 },
            Self::Array { element_type, .. } => DataType::array(element_type.clone(), true),
            Self::Map { key_type, value_type, .. } => DataType::map(key_type.clone(), value_type.clone(), true),
            Self::Struct { struct_type, .. } => DataType::Struct(struct_type.clone()),
        }
    }
}

/// Parses a decimal such as `-12.50`, with the precision and scale of its digits.
pub(crate) fn parse_decimal(text: &str) -> Option<Literal> {
    let (mantissa, exponent) = match text.split_once(['e', 'E']) {
        Some((mantissa, exponent)) => (mantissa, exponent.parse::<i32>().ok()?),
        None => (text, 0),
    };
    let (negative, digits) = match mantissa.as_bytes().first()? {
        b'-' => (true, &mantissa[1..]),
        b'+' => (false, &mantissa[1..]),
        _ => (false, mantissa),
    };
    let (integer, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    if integer.is_empty() && fraction.is_empty()
        || !(integer.bytes().chain(fraction.bytes())).all(|b| b.is_ascii_digit())
    {
        return None;
    }

    let mut unscaled: i128 = 0;
    for digit in integer.bytes().chain(fraction.bytes()) {
        unscaled = unscaled.checked_mul(10)?.checked_add(i128::from(digit - b'0'))?;
    }
    let scale = i32::try_from(fraction.len()).ok()?.checked_sub(exponent)?;
    // A negative scale stands for zeros before the point.
    let precision = i32::try_from(unscaled.to_string().len()).ok()?.max(scale).checked_sub(scale.min(0))?;
    let precision = u8::try_from(precision).ok().filter(|p| *p <= 38)?;
    let (unscaled, scale) = (unscaled * 10i128.pow(scale.min(0).unsigned_abs()), i8::try_from(scale.max(0)).ok()?);
    Some(Literal::Decimal { unscaled: if negative { -unscaled } else { unscaled }, precision, scale })
}
