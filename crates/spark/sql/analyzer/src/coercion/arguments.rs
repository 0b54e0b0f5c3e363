//! The types of a function's arguments and of its result.

use andiron_functions::scalar::table::{Arg, ReturnType, element_of, full_list_of, instant, list_of};
use andiron_values::types::{is_bytes, is_complex, is_text, is_variant, variant_type};
use arrow::datatypes::{DataType, DataType as T, TimeUnit};

pub const TIMESTAMP_NTZ: DataType = DataType::Timestamp(TimeUnit::Microsecond, None);

/// The type to which an argument of this kind is cast. The error is the name of the expected type.
pub fn implicit_type(kind: Arg, from: &DataType, ansi: bool) -> Result<DataType, &'static str> {
    let untyped = is_text(from) || from == &T::Null;
    let number = untyped || from.is_numeric();
    let time = untyped || matches!(from, T::Date32 | T::Timestamp(..));
    let is_list = matches!(from, T::List(_));
    let element = element_of(from);
    let kept_or = |keep: bool, other: T| if keep { from.clone() } else { other };

    let (allowed, to, name) = match kind {
        Arg::Any | Arg::Same | Arg::Element => (true, from.clone(), ""),
        Arg::Only(kind) => {
            let to = implicit_type(*kind, from, ansi)?;
            return if &to == from || from == &T::Null {
                Ok(to)
            } else {
                implicit_type(*kind, &list_of(T::Null), ansi)
            };
        }
        Arg::OneOf(kinds) => {
            return kinds.iter().rfold(Err(""), |later, kind| implicit_type(*kind, from, ansi).or(later));
        }
        Arg::Constant(kind, _) => return implicit_type(*kind, from, ansi),
        Arg::ListOf(kind) => (is_list, list_of(implicit_type(*kind, &element, ansi)?), "ARRAY"),
        Arg::Variant => (is_variant(from) || from.is_null(), variant_type(), "VARIANT"),
        // A cast of these two types would make the result nullable.
        Arg::AsVariant => (true, kept_or(is_text(from) || from == &T::Date32, variant_type()), ""),
        Arg::TextOrTexts if is_list => return implicit_type(Arg::Texts, from, ansi),
        Arg::Text | Arg::Character(_) | Arg::TextOrTexts => {
            (!is_complex(from), kept_or(is_text(from), T::Utf8View), "STRING")
        }
        Arg::TextOrBytes => (!is_complex(from), kept_or(is_text(from) || is_bytes(from), T::Utf8View), "STRING"),
        Arg::Bytes => (untyped || is_bytes(from), kept_or(is_bytes(from), T::BinaryView), "BINARY"),
        Arg::Boolean => (matches!(from, T::Boolean | T::Null) || (ansi && untyped), T::Boolean, "BOOLEAN"),
        Arg::Int => (number, T::Int32, "INT"),
        Arg::Long => (number, T::Int64, "BIGINT"),
        Arg::Float => (number, T::Float32, "FLOAT"),
        Arg::Double => (number, T::Float64, "DOUBLE"),
        Arg::Seconds => (number, T::Decimal128(18, 6), "DECIMAL(18,6)"),
        Arg::Number => (number, kept_or(!untyped, T::Float64), "NUMERIC"),
        Arg::Integral => (from.is_integer() || from == &T::Null, kept_or(!untyped, T::Int32), "INTEGRAL"),
        Arg::Days => (untyped || matches!(from, T::Int8 | T::Int16 | T::Int32), T::Int32, "INT"),
        Arg::Date => (time, T::Date32, "DATE"),
        Arg::AnyTimestamp if matches!(from, T::Timestamp(_, None)) => (true, TIMESTAMP_NTZ, ""),
        Arg::Timestamp | Arg::AnyTimestamp => (time, instant(), "TIMESTAMP"),
        Arg::Map if from == &T::Null => (true, andiron_functions::scalar::table::map_of(T::Null, T::Null), ""),
        Arg::List | Arg::Ordered if from == &T::Null => (true, list_of(T::Null), ""),
        Arg::Map => (matches!(from, T::Map(..)), from.clone(), "MAP"),
        Arg::List | Arg::Ordered => (is_list, from.clone(), "ARRAY"),
        Arg::Lists => (matches!(element, T::List(_)), from.clone(), "ARRAY<ARRAY>"),
        Arg::Vector => (element == T::Float32, from.clone(), "ARRAY<FLOAT>"),
        Arg::Texts => {
            (is_list && !element.is_nested(), kept_or(is_text(&element), list_of(T::Utf8View)), "ARRAY<STRING>")
        }
    };
    if allowed { Ok(to) } else { Err(name) }
}

/// The result type of a function for arguments of these types.
pub fn result_type(returns: ReturnType, values: &[&DataType]) -> DataType {
    let normalized = |value: Option<&&DataType>| match value.map_or(&DataType::Null, |value| *value) {
        data_type if is_text(data_type) => DataType::Utf8View,
        data_type if is_bytes(data_type) => DataType::BinaryView,
        data_type => data_type.clone(),
    };

    match returns {
        ReturnType::Text => DataType::Utf8View,
        ReturnType::Bytes => DataType::BinaryView,
        ReturnType::Boolean => DataType::Boolean,
        ReturnType::Short => DataType::Int16,
        ReturnType::Int => DataType::Int32,
        ReturnType::Long => DataType::Int64,
        ReturnType::Float => DataType::Float32,
        ReturnType::Double => DataType::Float64,
        ReturnType::Date => DataType::Date32,
        ReturnType::Timestamp => instant(),
        ReturnType::Same => normalized(values.first()),
        ReturnType::Last => normalized(values.last()),
        ReturnType::Element => element_of(&normalized(values.first())),
        ReturnType::Extended => list_of(element_of(&normalized(values.first()))),
        ReturnType::Texts => list_of(DataType::Utf8View),
        ReturnType::Parts => full_list_of(DataType::Utf8View),
        ReturnType::Sentences => full_list_of(full_list_of(DataType::Utf8View)),
        ReturnType::ForEach(one) if normalized(values.last()).is_nested() => full_list_of(result_type(*one, values)),
        ReturnType::ForEach(one) => result_type(*one, values),
        ReturnType::Variant => variant_type(),
        ReturnType::Null => DataType::Null,
    }
}
