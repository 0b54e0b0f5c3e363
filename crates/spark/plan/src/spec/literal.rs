//! Constants with their types.

use bytes::Bytes;

use super::{DataType, StructType};

/// A constant.
#[derive(Debug, Clone, PartialEq)]
pub enum Literal {
    /// NULL of a type; `DataType::Null` if none was given.
    Null(DataType),
    /// Bytes.
    Binary(Bytes),
    /// A truth value.
    Boolean(bool),
    /// TINYINT.
    Byte(i8),
    /// SMALLINT.
    Short(i16),
    /// INT.
    Integer(i32),
    /// BIGINT.
    Long(i64),
    /// FLOAT.
    Float(f32),
    /// DOUBLE.
    Double(f64),
    /// DECIMAL: `unscaled * 10^-scale`.
    Decimal {
        /// All digits.
        unscaled: i128,
        /// How many digits the type holds, at most 38.
        precision: u8,
        /// How many of them are behind the point.
        scale: i8,
    },
    /// Text.
    String(String),
    /// Days since 1970-01-01.
    Date(i32),
    /// Microseconds since 1970-01-01 UTC.
    Timestamp(i64),
    /// Microseconds since 1970-01-01 without a zone.
    TimestampNtz(i64),
    /// A timestamp in SQL text without a zone of its own: to be read in the session's zone.
    TimestampText(String),
    /// Nanoseconds since midnight.
    Time {
        /// Nanoseconds.
        nanos: i64,
        /// Digits behind the second.
        precision: u8,
    },
    /// INTERVAL of mixed units.
    CalendarInterval {
        /// Months.
        months: i32,
        /// Days.
        days: i32,
        /// Microseconds.
        microseconds: i64,
    },
    /// INTERVAL YEAR TO MONTH, in months.
    YearMonthInterval(i32),
    /// INTERVAL DAY TO SECOND, in microseconds.
    DayTimeInterval(i64),
    /// ARRAY.
    Array {
        /// The type of the elements.
        element_type: DataType,
        /// The elements.
        elements: Vec<Literal>,
    },
    /// MAP.
    Map {
        /// The type of the keys.
        key_type: DataType,
        /// The type of the values.
        value_type: DataType,
        /// Key and value.
        entries: Vec<(Literal, Literal)>,
    },
    /// STRUCT.
    Struct {
        /// The fields.
        struct_type: StructType,
        /// One value for each.
        values: Vec<Literal>,
    },
}

impl Literal {
    /// The type of the constant.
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

/// `-12.50` as a decimal of its own precision and scale, or of the given ones.
pub(crate) fn parse_decimal(text: &str, precision_and_scale: Option<(i32, i32)>) -> Option<Literal> {
    let (mantissa, exponent) = match text.split_once(['e', 'E']) {
        Some((mantissa, exponent)) => (mantissa, exponent.parse::<i32>().ok()?),
        None => (text, 0),
    };
    let (negative, digits) = match mantissa.as_bytes().first()? {
        b'-' => (true, &mantissa[1..]),
        b'+' => (false, &mantissa[1..]),
        _ => (false, mantissa),
    };
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    if whole.is_empty() && fraction.is_empty() || !(whole.bytes().chain(fraction.bytes())).all(|b| b.is_ascii_digit()) {
        return None;
    }
    let mut unscaled: i128 = 0;
    for digit in whole.bytes().chain(fraction.bytes()) {
        unscaled = unscaled.checked_mul(10)?.checked_add(i128::from(digit - b'0'))?;
    }
    let mut scale = i32::try_from(fraction.len()).ok()?.checked_sub(exponent)?;
    while scale < 0 {
        unscaled = unscaled.checked_mul(10)?;
        scale += 1;
    }
    let precision = match precision_and_scale {
        None => i32::try_from(unscaled.to_string().len()).ok()?.max(scale),
        Some((precision, wanted)) => {
            while scale < wanted {
                unscaled = unscaled.checked_mul(10)?;
                scale += 1;
            }
            while scale > wanted && unscaled % 10 == 0 {
                unscaled /= 10;
                scale -= 1;
            }
            if scale > wanted {
                return None;
            }
            precision
        }
    };
    let precision = u8::try_from(precision).ok().filter(|p| (1..=38).contains(p))?;
    let scale = i8::try_from(scale).ok().filter(|s| *s <= 38)?;
    if unscaled.to_string().len() > 38 {
        return None;
    }
    Some(Literal::Decimal { unscaled: if negative { -unscaled } else { unscaled }, precision, scale })
}
