//! How the type of a table's column grows with the types of the records that it stores.

use std::convert::Infallible;

use andiron_plan::spec::{DataType, StructField, StructType};

use crate::schema_merge::{Leaves, SchemaMerge};

/// What may change in a type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Growth {
    Fields,
    Numbers,
    FieldsAndNumbers,
}

/// The type `held`, grown towards `incoming`. Where the two cannot be reconciled it stays. Names ignore case.
pub fn grown(held: &DataType, incoming: &DataType, growth: Growth) -> DataType {
    let column = |data_type: &DataType| StructType::new([StructField::new("", data_type.clone(), true)]);
    grown_fields(&column(held), &column(incoming), growth).fields.remove(0).data_type
}

/// [`grown`] for the columns of a table.
pub fn grown_fields(held: &StructType, incoming: &StructType, growth: Growth) -> StructType {
    let leaf = |Leaves { held, incoming, .. }: Leaves<'_>| {
        let wide = if growth == Growth::Fields { None } else { wider(held, incoming) };
        Ok::<_, Infallible>(wide.unwrap_or_else(|| held.clone()))
    };
    let add = |all: &mut StructType, new: &StructField| {
        if growth != Growth::Numbers {
            all.fields.push(new.clone());
        }
    };
    let Ok(grown) = SchemaMerge { leaf: &leaf, add: &add }.fields(held, incoming);
    grown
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
        (Byte | Short | Integer, Short | Integer | Long) => {
            (digits(incoming)? > digits(held)?).then(|| incoming.clone())
        }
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
            let parsed = |text| from_ddl(text).unwrap();
            assert_eq!(grown(&parsed(held), &parsed(incoming), growth), parsed(expected));
        }
    }
}
