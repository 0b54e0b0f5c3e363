//! The columns of a table as Arrow fields, from the types and the names in a manifest.
//!
//! The names are one list: that of each column, followed by those of the fields of its structs, depth first.

use std::sync::Arc;

use andiron_values::types::UTC;
use arrow::datatypes::{DataType, Field, Fields, IntervalUnit, TimeUnit};

use crate::types;

/// Appends the name of a column and the names within its type.
pub(crate) fn push_names(name: &str, data_type: &DataType, names: &mut Vec<String>) {
    names.push(name.to_owned());
    push_inner_names(data_type, names);
}

fn push_inner_names(data_type: &DataType, names: &mut Vec<String>) {
    match data_type {
        DataType::Struct(fields) => fields.iter().for_each(|field| push_names(field.name(), field.data_type(), names)),
        DataType::List(item) | DataType::LargeList(item) | DataType::FixedSizeList(item, _) => {
            push_inner_names(item.data_type(), names);
        }
        DataType::Map(entries, _) => {
            if let DataType::Struct(pair) = entries.data_type() {
                pair.iter().for_each(|field| push_inner_names(field.data_type(), names));
            }
        }
        DataType::Dictionary(_, values) => push_inner_names(values, names),
        _ => {}
    }
}

/// Nullable fields of the engine's layout. Those for which no name is left are numbered after `prefix`. None if a type
/// is invalid.
pub(crate) fn parse(types: &[impl AsRef<str>], names: &mut &[String], prefix: &str) -> Option<Fields> {
    let fields = types.iter().enumerate().map(|(index, text)| {
        let name = names.split_off_first().cloned().unwrap_or_else(|| format!("{prefix}{index}"));
        Some(Field::new(name, parse_type(text.as_ref(), names)?, true))
    });
    fields.collect()
}

fn parse_type(text: &str, names: &mut &[String]) -> Option<DataType> {
    let Some((outer, inner)) = text.strip_suffix('>').and_then(|text| text.split_once('<')) else {
        return parse_flat(text);
    };

    Some(match (outer, split(inner).as_slice()) {
        ("struct", fields) => DataType::Struct(parse(fields, names, "field")?),
        ("array", [element]) => DataType::List(Arc::new(Field::new("element", parse_type(element, names)?, true))),
        ("map", [key, value]) => {
            let key = Field::new("key", parse_type(key, names)?, false);
            let value = Field::new("value", parse_type(value, names)?, true);
            DataType::Map(Arc::new(Field::new_struct("entries", vec![key, value], false)), false)
        }
        _ => return None,
    })
}

/// Splits a list of types at the commas outside brackets.
fn split(list: &str) -> Vec<&str> {
    let mut depth = 0;
    let parts = list.split_terminator(|c| {
        depth += i32::from(matches!(c, '<' | '(')) - i32::from(matches!(c, '>' | ')'));
        c == ',' && depth == 0
    });
    parts.collect()
}

fn parse_flat(text: &str) -> Option<DataType> {
    use DataType as T;
    use TimeUnit::{Microsecond, Millisecond, Nanosecond, Second};

    let mut known = vec![T::Null, T::Boolean, T::Float32, T::Float64, T::Date32, T::Utf8View, T::BinaryView];
    known.extend([T::Int8, T::Int16, T::Int32, T::Int64, T::UInt8, T::UInt16, T::UInt32, T::UInt64]);
    known.extend([IntervalUnit::YearMonth, IntervalUnit::DayTime, IntervalUnit::MonthDayNano].map(T::Interval));
    known.extend([T::Time32(Second), T::Time32(Millisecond), T::Time64(Microsecond), T::Time64(Nanosecond)]);
    for unit in [Second, Millisecond, Microsecond, Nanosecond] {
        known.extend([T::Timestamp(unit, Some(UTC.into())), T::Timestamp(unit, None), T::Duration(unit)]);
    }
    if let Some((precision, scale)) = decimal_parameters(text) {
        known.extend([T::Decimal128(precision, scale), T::Decimal256(precision, scale)]);
    }

    known.into_iter().find(|data_type| types::name(data_type).is_ok_and(|name| name == text))
}

fn decimal_parameters(text: &str) -> Option<(u8, i8)> {
    let (precision, scale) = text.strip_suffix(')')?.split_once('(')?.1.split_once(',')?;
    Some((precision.parse().ok()?, scale.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::tests::columns;

    #[test]
    fn every_type_is_parsed_with_its_names() {
        for (text, column) in columns() {
            let mut names = Vec::new();
            push_names("column", column.data_type(), &mut names);
            let fields = parse(&[text], &mut names.as_slice(), "key").expect(text);

            let mut parsed_names = Vec::new();
            push_names(fields[0].name(), fields[0].data_type(), &mut parsed_names);
            assert_eq!((types::name(fields[0].data_type()).unwrap().as_str(), parsed_names), (text, names));
        }

        for text in ["", "int", "array<>", "map<int8>", "struct<int8", "decimal(9)"] {
            assert_eq!(parse(&[text], &mut &[][..], "key"), None, "{text}");
        }
    }
}
