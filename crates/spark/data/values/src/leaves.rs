//! Replaces the atomic values within arrays, maps and structs.

use std::sync::Arc;

use andiron_plan::spec::DataType as SparkType;
use arrow::array::{Array, ArrayRef, AsArray, ListArray, MapArray, RecordBatch, StructArray};
use arrow::datatypes::{DataType, FieldRef};

use crate::SparkError;
use crate::linalg::is_vector_or_matrix;
use crate::types::is_variant;

/// Whether an atomic type at any depth passes the test.
pub fn has_leaf(data_type: &DataType, test: fn(&DataType) -> bool) -> bool {
    match data_type {
        DataType::List(inner) | DataType::Map(inner, _) => has_leaf(inner.data_type(), test),
        DataType::Struct(fields) => fields.iter().any(|field| has_leaf(field.data_type(), test)),
        other => test(other),
    }
}

/// Converts a column of an atomic type, of vectors or of matrices, given its Spark type.
pub type MapLeaf<'a> = &'a dyn Fn(&ArrayRef, &SparkType) -> Result<ArrayRef, SparkError>;

/// Converts each atomic part of a column of the type `declared`.
pub fn map_leaves(column: &ArrayRef, declared: &SparkType, map: MapLeaf<'_>) -> Result<ArrayRef, SparkError> {
    let retyped = |field: &FieldRef, values: &dyn Array| {
        Arc::new(field.as_ref().clone().with_data_type(values.data_type().clone()))
    };
    let members = |input: &StructArray, types: &mut dyn Iterator<Item = &SparkType>| {
        let columns = input.columns().iter().zip(types).map(|(column, declared)| map_leaves(column, declared, map));
        let columns = columns.collect::<Result<Vec<_>, _>>()?;
        let fields = input.fields().iter().zip(&columns).map(|(field, column)| retyped(field, column)).collect();
        Ok::<_, SparkError>(StructArray::try_new_with_length(fields, columns, input.nulls().cloned(), input.len())?)
    };

    let nulls = column.nulls().cloned();
    Ok(match (column.data_type(), declared) {
        (_, SparkType::Udt(udt)) if !is_vector_or_matrix(declared) => map_leaves(column, &udt.sql_type, map)?,
        (DataType::List(field), SparkType::Array { element, .. }) => {
            let list = column.as_list::<i32>();
            let values = map_leaves(list.values(), element, map)?;
            Arc::new(ListArray::try_new(retyped(field, &values), list.offsets().clone(), values, nulls)?)
        }
        (DataType::Map(field, sorted), SparkType::Map { key, value, .. }) => {
            let entries = members(column.as_map().entries(), &mut [&**key, &**value].into_iter())?;
            Arc::new(MapArray::try_new(
                retyped(field, &entries),
                column.as_map().offsets().clone(),
                entries,
                nulls,
                *sorted,
            )?)
        }
        (of @ DataType::Struct(_), SparkType::Struct(schema)) if !is_variant(of) => {
            Arc::new(members(column.as_struct(), &mut schema.fields.iter().map(|field| &field.data_type))?)
        }
        _ => map(column, declared)?,
    })
}

/// [`map_leaves`] for all columns. `declared` is their struct.
pub fn map_rows(batch: &RecordBatch, declared: &SparkType, map: MapLeaf<'_>) -> Result<RecordBatch, SparkError> {
    let rows: ArrayRef = Arc::new(StructArray::from(batch.clone()));
    Ok(map_leaves(&rows, declared, map)?.as_struct().into())
}
