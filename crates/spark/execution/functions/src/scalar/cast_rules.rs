//! The rules that decide which casts are allowed and which can return null.

use andiron_values::SparkError;
use andiron_values::collation::{is_collated, plain};
use andiron_values::error::mismatch;
use andiron_values::types::{is_bytes, is_text, is_variant};
use arrow::datatypes::DataType;

use super::cast::type_name;
use super::intervals::is_ansi_interval;
use crate::variant::cast::is_convertible;

/// Whether DataFusion's cast has Spark's semantics, so that it can be used and optimized directly.
pub fn is_plain(from: &DataType, to: &DataType) -> bool {
    use DataType::{Boolean, Decimal128, Float32, Float64, Int8, Int16, Int32, Int64, Null};
    if from == to || from == &Null || (is_text(from) && is_text(to)) || (is_bytes(from) && is_bytes(to)) {
        return true;
    }

    match (from, to) {
        (Int8, Int16 | Int32 | Int64 | Float32 | Float64)
        | (Int16, Int32 | Int64 | Float32 | Float64)
        | (Int32, Int64 | Float32 | Float64)
        | (Int64, Float32 | Float64)
        | (Float32, Float64)
        | (Float64, Float32)
        | (Boolean, Int8 | Int16 | Int32 | Int64 | Float32 | Float64) => true,
        // Both the digits and the power of ten are exact doubles.
        (Decimal128(..=15, _), Float64) => true,
        (Int8 | Int16 | Int32 | Int64, Decimal128(p, s)) => {
            // Wide enough for any value of the type, so that nothing can overflow.
            let digits = match from {
                Int8 => 3,
                Int16 => 5,
                Int32 => 10,
                _ => 19,
            };
            i16::from(*p) - i16::from(*s) >= digits
        }
        (Decimal128(p1, s1), Decimal128(p2, s2)) => {
            s2 >= s1 && i16::from(*p2) - i16::from(*s2) >= i16::from(*p1) - i16::from(*s1)
        }
        _ => false,
    }
}

/// Whether Spark allows the cast in any mode.
pub fn can_cast(from: &DataType, to: &DataType) -> bool {
    use DataType::{Boolean, Date32, List, Map, Null, Struct, Timestamp};
    if from == to || from == &Null || is_text(to) || (is_text(from) && !to.is_nested()) {
        return true;
    }
    match (from, to) {
        _ if is_collated(from) || is_collated(to) => can_cast(&plain(from), &plain(to)),
        _ if is_variant(from) => is_convertible(to, true),
        _ if is_variant(to) => is_convertible(from, false),
        (f, t) if is_bytes(t) => is_bytes(f) || f.is_integer(),
        (f, t) if is_ansi_interval(f) && t.is_numeric() => !t.is_floating(),
        (f, t) if f.is_numeric() && is_ansi_interval(t) => !f.is_floating(),
        (f, t) if f.is_numeric() && (t.is_numeric() || matches!(t, Boolean | Timestamp(_, Some(_)))) => true,
        (Boolean, t) => t.is_numeric() || matches!(t, Timestamp(_, Some(_))),
        (Date32, Timestamp(..)) => true,
        (Timestamp(..), Date32 | Timestamp(..)) => true,
        (Timestamp(_, Some(_)) | Date32, t) => t.is_numeric() || t == &Boolean,
        (DataType::Duration(_), DataType::Duration(_)) => true,
        (List(f), List(t)) => can_cast(f.data_type(), t.data_type()),
        (Map(f, _), Map(t, _)) => can_cast(f.data_type(), t.data_type()),
        (Struct(f), Struct(t)) => {
            f.len() == t.len() && f.iter().zip(t).all(|(f, t)| can_cast(f.data_type(), t.data_type()))
        }
        _ => false,
    }
}

/// Whether ANSI mode and `try_cast` allow a cast that [`can_cast`] allows.
pub fn is_ansi_cast(from: &DataType, to: &DataType) -> bool {
    use DataType::{Boolean, Date32, List, Map, Struct, Timestamp};
    match (from, to) {
        (Boolean, Timestamp(..)) | (Timestamp(..) | Date32, Boolean) => false,
        (Date32, to) => !to.is_numeric(),
        (List(f), List(t)) | (Map(f, _), Map(t, _)) => is_ansi_cast(f.data_type(), t.data_type()),
        (Struct(f), Struct(t)) => f.iter().zip(t).all(|(f, t)| is_ansi_cast(f.data_type(), t.data_type())),
        _ => !(from.is_integer() && is_bytes(to)),
    }
}

/// Whether Spark marks the result of a cast as nullable even if its input is not.
pub fn forces_nullable(from: &DataType, to: &DataType) -> bool {
    use DataType::{Boolean, Date32, Decimal128, Int8, Int16, Int32, Timestamp};
    let integral_digits = |precision: &u8, scale: &i8| i16::from(*precision) - i16::from(*scale);
    match (from, to) {
        _ if is_variant(from) => from != to,
        _ if is_text(to) || is_bytes(to) || is_plain(from, to) => false,
        (Timestamp(_, Some(_)), Date32) | (Date32, Timestamp(_, Some(_))) => false,
        (Decimal128(p1, s1), Decimal128(p2, s2)) => integral_digits(p2, s2) <= integral_digits(p1, s1),
        (Boolean, Decimal128(precision, scale)) => integral_digits(precision, scale) < 1,
        (Date32, _) | (_, Date32 | Decimal128(..)) | (Timestamp(..), Int8 | Int16 | Int32) => true,
        (Decimal128(..), to) => to.is_integer(),
        _ => is_text(from) || (from.is_floating() && (to.is_integer() || to.is_temporal())),
    }
}

/// Whether Spark considers the cast lossless.
pub fn is_up_cast(from: &DataType, to: &DataType) -> bool {
    use DataType::{Boolean, Date32, Float32, Float64, Int64, List, Timestamp};
    match (from, to) {
        (List(f), List(t)) => is_up_cast(f.data_type(), t.data_type()),
        _ if is_text(to) => !from.is_nested(),
        (Timestamp(..), Timestamp(..) | Int64) => true,
        (Date32 | Int64, Timestamp(..)) => true,
        (Boolean, _) | (Float64, Float32) | (DataType::Decimal128(..), Float64) => from == to,
        _ => is_plain(from, to) || (is_text(from) && is_bytes(to)),
    }
}

/// Whether the ANSI policy for store assignments allows the cast. Nested types must be equal.
pub fn is_store_assignment(from: &DataType, to: &DataType) -> bool {
    use DataType::{Date32, Duration, Null, Timestamp};
    match (from, to) {
        (Null, _) | (Date32 | Timestamp(..), Date32 | Timestamp(..)) | (Duration(_), Duration(_)) => true,
        _ if is_collated(from) || is_collated(to) => is_store_assignment(&plain(from), &plain(to)),
        _ if is_text(to) => !from.is_nested(),
        _ => from == to || (from.is_numeric() && to.is_numeric()),
    }
}

/// Fails if Spark does not allow the cast in this mode.
pub fn check_cast(from: &DataType, to: &DataType, ansi: bool, is_try: bool) -> Result<(), SparkError> {
    if can_cast(from, to) && (!ansi || is_ansi_cast(from, to)) {
        return Ok(());
    }
    let kind = match (from, to) {
        (DataType::Date32, other) | (other, DataType::Date32) if other.is_numeric() && ansi => {
            "CAST_WITH_FUNC_SUGGESTION"
        }
        _ if can_cast(from, to) && !is_try => "CAST_WITH_CONF_SUGGESTION",
        _ => "CAST_WITHOUT_SUGGESTION",
    };
    Err(cannot_cast(kind, from, to))
}

pub fn cannot_cast(kind: &str, from: &DataType, to: &DataType) -> SparkError {
    let [from, to] = [from, to].map(|own| format!("\"{}\"", type_name(own)));
    let mode = if kind == "CAST_WITH_CONF_SUGGESTION" { " with ANSI mode on" } else { "" };
    mismatch(kind, "CAST", format!("cannot cast {from} to {to}{mode}")).with("srcType", from).with("targetType", to)
}
