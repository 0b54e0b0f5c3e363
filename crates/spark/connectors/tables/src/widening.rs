//! How the type of a table's column grows with the types of the records that it stores.

use std::collections::HashMap;

use andiron_plan::spec::{DataType, StructField, StructType};

/// What may change in a type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Growth {
    Fields,
    Numbers,
    FieldsAndNumbers,
}

/// The type `held`, grown towards `incoming`. Where the two cannot be reconciled it stays. Names ignore case.
pub fn grown(held: &DataType, incoming: &DataType, growth: Growth) -> DataType {
    match (held, incoming) {
        (DataType::Struct(held), DataType::Struct(incoming)) => DataType::Struct(grown_fields(held, incoming, growth)),
        (DataType::Array { element, contains_null }, DataType::Array { element: incoming, .. }) => {
            DataType::array(grown(element, incoming, growth), *contains_null)
        }
        (DataType::Map { key, value, value_contains_null }, DataType::Map { key: new_key, value: new_value, .. }) => {
            DataType::map(grown(key, new_key, growth), grown(value, new_value, growth), *value_contains_null)
        }
        _ => wider(held, incoming).filter(|_| growth != Growth::Fields).unwrap_or_else(|| held.clone()),
    }
}

/// [`grown`] for the columns of a table.
pub fn grown_fields(held: &StructType, incoming: &StructType, growth: Growth) -> StructType {
    let mut fields: Vec<StructField> = held.fields.clone();
    let names: HashMap<_, _> =
        held.fields.iter().enumerate().map(|(at, field)| (field.name.to_lowercase(), at)).collect();
    for new in &incoming.fields {
        match position(held, &names, &new.name) {
            Some(at) => fields[at].data_type = grown(&fields[at].data_type, &new.data_type, growth),
            None if growth != Growth::Numbers => fields.push(new.clone()),
            None => {}
        }
    }
    StructType { fields }
}

/// Finds a field, ignoring case unless there is an exact match. `names` has the positions by lower-case name.
fn position(held: &StructType, names: &HashMap<String, usize>, name: &str) -> Option<usize> {
    let at = *names.get(&name.to_lowercase())?;
    if held.fields[at].name == name {
        return Some(at);
    }
    held.fields.iter().position(|field| field.name == name).or(Some(at))
}

/// The digits before and after the point.
fn digits(data_type: &DataType) -> Option<(i16, i16)> {
    Some(match *data_type {
        DataType::Byte => (3, 0),
        DataType::Short => (5, 0),
        DataType::Integer => (10, 0),
        DataType::Long => (19, 0),
        DataType::Decimal { precision, scale } => (i16::from(precision) - i16::from(scale), scale.into()),
        _ => return None,
    })
}

/// The type for the numbers of both. It holds them exactly, but for DOUBLE and a BIGINT beyond 2^53.
fn wider(held: &DataType, incoming: &DataType) -> Option<DataType> {
    use DataType::{Byte, Decimal, Double, Float, Integer, Long, Short};
    match (held, incoming) {
        (Byte | Short | Integer | Long, Float | Double) | (Float, Double) => Some(Double),
        (Byte | Short | Integer, Short | Integer | Long) => (digits(incoming) > digits(held)).then(|| incoming.clone()),
        (_, Decimal { .. }) => {
            let held = digits(held)?;
            let incoming = digits(incoming)?;
            let scale = held.1.max(incoming.1);
            let precision = u8::try_from(held.0.max(incoming.0) + scale).ok().filter(|precision| *precision <= 38)?;
            Some(Decimal { precision, scale: scale.try_into().ok()? })
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use andiron_plan::types::from_ddl;

    use super::{Growth, grown};

    #[test]
    fn a_type_grows_only_as_far_as_allowed() {
        for (held, incoming, growth, expected) in [
            ("int", "bigint", Growth::Numbers, "bigint"),
            ("int", "bigint", Growth::Fields, "int"),
            ("bigint", "int", Growth::Numbers, "bigint"),
            ("int", "float", Growth::Numbers, "double"),
            ("double", "bigint", Growth::Numbers, "double"),
            ("int", "string", Growth::Numbers, "int"),
            ("decimal(5,2)", "decimal(5,3)", Growth::Numbers, "decimal(6,3)"),
            ("decimal(38,0)", "decimal(5,3)", Growth::Numbers, "decimal(38,0)"),
            ("map<int,array<float>>", "map<bigint,array<double>>", Growth::Numbers, "map<bigint,array<double>>"),
            ("struct<a:int>", "struct<b:int,A:bigint>", Growth::Numbers, "struct<a:bigint>"),
            ("struct<a:int>", "struct<b:int,A:bigint>", Growth::FieldsAndNumbers, "struct<a:bigint,b:int>"),
            ("struct<a:int,A:int>", "struct<a:bigint,A:int>", Growth::Numbers, "struct<a:bigint,A:int>"),
        ] {
            let [held, incoming, expected] = [held, incoming, expected].map(|text| from_ddl(text).unwrap());
            assert_eq!(grown(&held, &incoming, growth), expected);
        }
    }
}
