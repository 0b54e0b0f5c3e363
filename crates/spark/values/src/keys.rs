//! Values as keys of groups, joins, sorts and window frames.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, make_array};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Float32Type, Float64Type};

use crate::SparkError;

/// Whether `test` holds for a type or for any type nested in its arrays and structs.
pub fn contains(data_type: &DataType, test: fn(&DataType) -> bool) -> bool {
    match data_type {
        DataType::List(element) => contains(element.data_type(), test),
        DataType::Struct(fields) => fields.iter().any(|field| contains(field.data_type(), test)),
        other => test(other),
    }
}

pub fn has_map(data_type: &DataType) -> bool {
    contains(data_type, |data_type| matches!(data_type, DataType::Map(..)))
}

/// Normalizes -0.0 and NaN. Spark treats both zeros and all NaNs as equal, while Arrow compares their bits.
pub fn normalized(values: &ArrayRef) -> Result<ArrayRef, SparkError> {
    Ok(match values.data_type() {
        DataType::Float64 => Arc::new(
            values
                .as_primitive::<Float64Type>()
                .unary::<_, Float64Type>(|v| if v.is_nan() { f64::NAN } else { v + 0.0 }),
        ),
        DataType::Float32 => Arc::new(
            values
                .as_primitive::<Float32Type>()
                .unary::<_, Float32Type>(|v| if v.is_nan() { f32::NAN } else { v + 0.0 }),
        ),
        nested if contains(nested, DataType::is_floating) => {
            let data = values.to_data();
            let children = data.child_data().iter().map(|child| Ok(normalized(&make_array(child.clone()))?.to_data()));
            let children = children.collect::<Result<_, SparkError>>()?;
            make_array(data.into_builder().child_data(children).build()?)
        }
        _ => Arc::clone(values),
    })
}

/// Encodes arrays or structs as bytes with the same order. Nested nulls are least, wherever the sort puts null rows.
pub fn sortable(values: &ArrayRef) -> Result<ArrayRef, SparkError> {
    let converter = arrow::row::RowConverter::new(vec![arrow::row::SortField::new(values.data_type().clone())])?;
    let (offsets, bytes, _) = converter.convert_columns(std::slice::from_ref(values))?.try_into_binary()?.into_parts();
    Ok(Arc::new(arrow::array::BinaryArray::try_new(offsets, bytes, values.logical_nulls())?))
}

/// A cast that treats dates, timestamps and intervals as their underlying integers.
pub fn reinterpreted(values: &ArrayRef, to: &DataType) -> Result<ArrayRef, SparkError> {
    if let (Some(lists), DataType::List(field)) = (values.as_list_opt::<i32>(), to) {
        let (_, offsets, elements, nulls) = lists.clone().into_parts();
        let elements = reinterpreted(&elements, field.data_type())?;
        return Ok(Arc::new(arrow::array::ListArray::try_new(Arc::clone(field), offsets, elements, nulls)?));
    }

    let stored = |data_type: &DataType| match data_type.primitive_width() {
        Some(4) if data_type.is_temporal() => DataType::Int32,
        Some(8) if data_type.is_temporal() => DataType::Int64,
        _ => data_type.clone(),
    };
    let retyped =
        |values: &ArrayRef, to: DataType| values.to_data().into_builder().data_type(to).build().map(make_array);
    Ok(retyped(&cast(&retyped(values, stored(values.data_type()))?, &stored(to))?, to.clone())?)
}
