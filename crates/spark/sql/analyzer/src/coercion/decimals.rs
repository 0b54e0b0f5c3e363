//! The precision and scale of results.

use andiron_functions::scalar::arithmetic::Operator as Arithmetic;
use arrow::datatypes::DataType;

/// The precision and scale of an integer or decimal type.
pub(crate) fn as_decimal(data_type: &DataType) -> Option<(u8, i8)> {
    Some(match data_type {
        DataType::Int8 => (3, 0),
        DataType::Int16 => (5, 0),
        DataType::Int32 => (10, 0),
        DataType::Int64 => (20, 0),
        DataType::Decimal128(p, s) => (*p, *s),
        _ => return None,
    })
}

/// The decimal to which Spark casts a value where it needs any decimal.
pub fn decimal_for(data_type: &DataType) -> DataType {
    let (precision, scale) = as_decimal(data_type).unwrap_or(match data_type {
        DataType::Float32 => (14, 7),
        DataType::Float64 => (30, 15),
        _ => (38, 18),
    });
    DataType::Decimal128(precision, scale)
}

/// The result type of decimal arithmetic. If it needs more than 38 digits, the scale is reduced, but not below six;
/// without `allows_loss` the scale is kept, except that of a quotient.
pub fn decimal_type(operator: Arithmetic, (p1, s1): (i32, i32), (p2, s2): (i32, i32), allows_loss: bool) -> DataType {
    let larger = s1.max(s2);
    let (precision, scale) = match operator {
        Arithmetic::Add | Arithmetic::Subtract => ((p1 - s1).max(p2 - s2) + larger + 1, larger),
        Arithmetic::Multiply => (p1 + p2 + 1, s1 + s2),
        Arithmetic::Divide => {
            let scale = (s1 + p2 + 1).max(6);
            (p1 - s1 + s2 + scale, scale)
        }
        Arithmetic::Whole | Arithmetic::Remainder | Arithmetic::Modulus => ((p1 - s1).min(p2 - s2) + larger, larger),
    };

    let (precision, scale) = match (precision - scale, scale.min(38)) {
        _ if precision <= 38 => (precision, scale),
        (integral, _) if allows_loss => (38, (38 - integral).max(scale.min(6))),
        (integral, scale) if operator == Arithmetic::Divide => match integral.min(38) + scale - 38 {
            excess @ 1.. => (38, scale - excess / 2 - 1),
            _ => (38, scale),
        },
        (_, scale) => (38, scale),
    };
    DataType::Decimal128(u8::try_from(precision).unwrap_or(38), i8::try_from(scale).unwrap_or(38))
}

/// The type of a decimal that is rounded to `places` digits. Rounding up may need one more integer digit.
pub fn rounded_type(precision: u8, scale: i8, places: i64) -> DataType {
    let (precision, scale) = (i64::from(precision), i64::from(scale));
    let integer_digits = precision - scale + 1;
    let (precision, scale) = if places < 0 {
        (integer_digits.max(1 - places), 0)
    } else {
        (integer_digits + scale.min(places), scale.min(places))
    };
    DataType::Decimal128(u8::try_from(precision.min(38)).unwrap_or(38), i8::try_from(scale).unwrap_or(38))
}
