//! Nested types apart from their names and nullability.

use andiron_functions::scalar::table::{list_of, map_of, pair_of};
use andiron_values::types::{is_text, struct_fields};
use arrow::datatypes::{DataType, Field};

/// Makes all nested types nullable, apart from the keys of maps.
pub fn deeply_nullable(data_type: &DataType) -> DataType {
    match data_type {
        DataType::List(element) => list_of(deeply_nullable(element.data_type())),
        DataType::Map(..) => {
            let (key, value) = pair_of(data_type);
            map_of(key, deeply_nullable(&value))
        }
        _ if let Some(fields) = struct_fields(data_type) => DataType::Struct(
            fields
                .iter()
                .map(|f| Field::clone(f).with_data_type(deeply_nullable(f.data_type())).with_nullable(true))
                .collect(),
        ),
        other => other.clone(),
    }
}

/// Whether two types differ only in field names and nullability.
pub fn same_shape(a: &DataType, b: &DataType) -> bool {
    match (a, b) {
        (DataType::List(a), DataType::List(b)) => same_shape(a.data_type(), b.data_type()),
        (DataType::Map(..), DataType::Map(..)) => {
            let ((k1, v1), (k2, v2)) = (pair_of(a), pair_of(b));
            same_shape(&k1, &k2) && same_shape(&v1, &v2)
        }
        (DataType::Struct(a), DataType::Struct(b)) => {
            a.len() == b.len() && a.iter().zip(b).all(|(a, b)| same_shape(a.data_type(), b.data_type()))
        }
        _ => a == b || (is_text(a) && is_text(b)),
    }
}
