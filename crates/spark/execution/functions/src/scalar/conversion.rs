//! Converts values to the type of a table's column. The table format decides which struct fields correspond.

use std::sync::Arc;

use andiron_values::nulls::masked;
use andiron_values::{Exception, SparkError};
use arrow::array::{Array, ArrayRef, AsArray, ListArray, MapArray, StructArray, new_null_array};
use arrow::datatypes::{DataType, FieldRef, Fields};
use serde::{Deserialize, Serialize};

use super::cast::{CastRules, cast_array};

/// A cast with an explicit mapping of nested fields.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Conversion {
    Cast(DataType),
    /// Takes each field from the input field with the given index, or makes it null. As in Delta 3.2, a null struct
    /// becomes a struct of nulls.
    Struct(Fields, Vec<Option<(usize, Conversion)>>),
    /// The same, but a null struct stays null.
    NullableStruct(Fields, Vec<Option<(usize, Conversion)>>),
    Array(FieldRef, Box<Conversion>),
    /// The field of the entries, and the conversions of keys and values.
    Map(FieldRef, Box<[Conversion; 2]>),
}

impl Conversion {
    /// The type of the result.
    pub fn data_type(&self) -> DataType {
        match self {
            Self::Cast(to) => to.clone(),
            Self::Struct(fields, _) | Self::NullableStruct(fields, _) => DataType::Struct(fields.clone()),
            Self::Array(element, _) => DataType::List(Arc::clone(element)),
            Self::Map(entries, _) => DataType::Map(Arc::clone(entries), false),
        }
    }

    pub fn apply(&self, input: &ArrayRef, rules: CastRules) -> Result<ArrayRef, SparkError> {
        let unexpected = || SparkError::internal(format!("a value of the unexpected type {}", input.data_type()));
        let (input, nulls) = (&masked(input)?, input.nulls().cloned());

        Ok(match self {
            Self::Cast(to) => cast_array(input, to, rules)?,
            Self::Struct(fields, sources) | Self::NullableStruct(fields, sources) => {
                let input = input.as_struct_opt().ok_or_else(unexpected)?;
                let columns = fields.iter().zip(sources).map(|(field, source)| match source {
                    Some((index, conversion)) => conversion.apply(input.column(*index), rules),
                    None => Ok(new_null_array(field.data_type(), input.len())),
                });
                let columns = columns.collect::<Result<_, _>>()?;
                let nulls = nulls.filter(|_| matches!(self, Self::NullableStruct(..)));
                Arc::new(StructArray::try_new_with_length(fields.clone(), columns, nulls, input.len())?)
            }
            Self::Array(element, conversion) => {
                let list = input.as_list_opt::<i32>().ok_or_else(unexpected)?;
                let values = conversion.apply(list.values(), rules)?;
                Arc::new(ListArray::try_new(Arc::clone(element), list.offsets().clone(), values, nulls)?)
            }
            Self::Map(entries, pair) => {
                let map = input.as_map_opt().ok_or_else(unexpected)?;
                let DataType::Struct(fields) = entries.data_type() else { return Err(unexpected()) };
                let columns = vec![pair[0].apply(map.keys(), rules)?, pair[1].apply(map.values(), rules)?];
                let pairs = StructArray::try_new(fields.clone(), columns, None)?;
                Arc::new(MapArray::try_new(Arc::clone(entries), map.offsets().clone(), pairs, nulls, false)?)
            }
        })
    }
}

/// Gives the overflow of a cast the error class that Spark reports for an INSERT.
pub fn insert_overflow(error: SparkError) -> SparkError {
    match error.exception() {
        Exception::Arithmetic => {
            SparkError::new(Exception::Arithmetic, "CAST_OVERFLOW_IN_TABLE_INSERT", "22003", error.message())
        }
        _ => error,
    }
}
