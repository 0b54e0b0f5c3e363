//! Values as keys of groups, joins, sorts and window frames.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, MapArray, StructArray, UInt32Array, make_array};
use arrow::buffer::{BooleanBuffer, ScalarBuffer};
use arrow::compute::{cast, take};
use arrow::datatypes::{DataType, FieldRef, Float32Type, Float64Type, IntervalUnit};

use crate::SparkError;
use crate::types::type_name;
use crate::variant::has_variant;

/// Whether `test` holds for a type or for any type nested in its arrays and structs.
pub fn contains(data_type: &DataType, test: fn(&DataType) -> bool) -> bool {
    match data_type {
        DataType::List(element) => contains(element.data_type(), test),
        DataType::Struct(fields) => fields.iter().any(|field| contains(field.data_type(), test)),
        other => test(other),
    }
}

/// The numbers that represent integers, dates, times and intervals. Those of nulls are arbitrary.
pub fn integers(values: &ArrayRef) -> Option<ScalarBuffer<i64>> {
    use DataType::{Date32, Duration, Int8, Int16, Int32, Int64, Interval, Time64, Timestamp};
    fn widened<T: Copy + Into<i64>>(values: &[T]) -> ScalarBuffer<i64> {
        values.iter().map(|value| (*value).into()).collect::<Vec<i64>>().into()
    }
    let data = values.data_type().is_primitive().then(|| values.to_data())?;
    Some(match data.data_type() {
        Int8 => widened(&data.buffer::<i8>(0)[..data.len()]),
        Int16 => widened(&data.buffer::<i16>(0)[..data.len()]),
        Int32 | Date32 | Interval(IntervalUnit::YearMonth) => widened(&data.buffer::<i32>(0)[..data.len()]),
        Int64 | Timestamp(..) | Duration(_) | Time64(_) => {
            ScalarBuffer::new(data.buffers()[0].clone(), data.offset(), data.len())
        }
        _ => return None,
    })
}

/// Like [`integers`], and for floats numbers with their total order, in which -0.0 is less than 0.0.
pub fn ordered_integers(values: &ArrayRef) -> Option<ScalarBuffer<i64>> {
    if let Some(floats) = values.as_primitive_opt::<Float32Type>() {
        let bits = floats.values().iter().map(|value| value.to_bits().cast_signed());
        return Some(Vec::from_iter(bits.map(|bits| i64::from(bits ^ ((bits >> 31) & i32::MAX)))).into());
    }
    let Some(doubles) = values.as_primitive_opt::<Float64Type>() else { return integers(values) };
    Some(Vec::from_iter(doubles.values().iter().map(|value| ordered_bits(value.to_bits().cast_signed()))).into())
}

/// Converts the bits of a double to an integer with its total order, and back. The bits of a negative double grow with
/// its magnitude.
#[inline]
pub fn ordered_bits(bits: i64) -> i64 {
    bits ^ ((bits >> 63) & i64::MAX)
}

pub fn has_map(data_type: &DataType) -> bool {
    contains(data_type, |data_type| matches!(data_type, DataType::Map(..)))
}

pub fn is_orderable(data_type: &DataType) -> bool {
    !has_map(data_type) && !has_variant(data_type)
}

/// Refuses a variant as the key of a group: equal variants can have different bytes.
pub fn check_group_key(sql: &str, data_type: &DataType) -> Result<(), SparkError> {
    refuse_variant(data_type, "GROUP_EXPRESSION_TYPE_IS_NOT_ORDERABLE", "42822", |name| {
        format!(
            "The expression \"{sql}\" cannot be used as a grouping expression because its data type {name} is not an orderable data type."
        )
    })
}

/// Refuses a variant in a column that DISTINCT or a set operation compares.
pub fn check_set_column(column: &str, data_type: &DataType) -> Result<(), SparkError> {
    refuse_variant(data_type, "UNSUPPORTED_FEATURE.SET_OPERATION_ON_VARIANT_TYPE", "0A000", |name| {
        format!(
            "The feature is not supported: Cannot have VARIANT type columns in a set operation (INTERSECT, EXCEPT, etc.), but the type of column `{column}` is {name}."
        )
    })
}

/// Refuses a variant or a collated string as the key of `repartition`.
pub fn check_partition_key(sql: &str, data_type: &DataType) -> Result<(), SparkError> {
    crate::collation::refuse("repartition by a string", [data_type])?;
    refuse_variant(data_type, "UNSUPPORTED_FEATURE.PARTITION_BY_VARIANT", "0A000", |name| {
        format!(
            "The feature is not supported: Cannot use VARIANT producing expressions to partition a DataFrame, but the type of expression \"{sql}\" is {name}."
        )
    })
}

/// Refuses a variant in the PARTITION BY of a window.
pub fn check_window_key(sql: &str, data_type: &DataType) -> Result<(), SparkError> {
    refuse_variant(data_type, "EXPRESSION_TYPE_IS_NOT_ORDERABLE", "42822", |name| {
        format!("Column expression \"{sql}\" cannot be sorted because its type {name} is not orderable.")
    })
}

fn refuse_variant(
    data_type: &DataType,
    class: &str,
    state: &'static str,
    message: impl Fn(&str) -> String,
) -> Result<(), SparkError> {
    if !has_variant(data_type) {
        return Ok(());
    }
    Err(SparkError::analysis(class, state, message(&format!("\"{}\"", type_name(data_type)))))
}

/// Whether equal values of a type can differ for Arrow.
pub fn needs_normalizing(data_type: &DataType) -> bool {
    contains(data_type, |part| part.is_floating() || matches!(part, DataType::Map(..)))
}

/// Normalizes -0.0 and NaN, and sorts maps by their keys. Spark treats both zeros and all NaNs as equal, and maps with
/// the same entries, while Arrow compares bits.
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
        DataType::Map(field, _) => {
            let (_, offsets, entries, nulls, is_sorted) = values.as_map().clone().into_parts();
            let entries = normalized(&(Arc::new(entries) as ArrayRef))?;
            let keys = sortable(entries.as_struct().column(0))?;
            let mut order: Vec<u32> = (0..entries.len() as u32).collect();
            for bounds in offsets.windows(2) {
                order[bounds[0] as usize..bounds[1] as usize]
                    .sort_by_key(|at| keys.as_binary::<i32>().value(*at as usize));
            }
            let entries = take(&entries, &UInt32Array::from(order), None)?.as_struct().clone();
            Arc::new(MapArray::try_new(Arc::clone(field), offsets, entries, nulls, is_sorted)?)
        }
        nested if needs_normalizing(nested) => {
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

/// The type with BOOLEAN in place of each struct without fields.
pub fn without_empty_structs(data_type: &DataType) -> DataType {
    let field =
        |field: &FieldRef| Arc::new(field.as_ref().clone().with_data_type(without_empty_structs(field.data_type())));
    match data_type {
        DataType::Struct(fields) if fields.is_empty() => DataType::Boolean,
        DataType::Struct(fields) => DataType::Struct(fields.iter().map(field).collect()),
        DataType::List(element) => DataType::List(field(element)),
        other => other.clone(),
    }
}

/// A cast that treats dates, timestamps and intervals as their underlying integers, and a struct without fields as true.
pub fn reinterpreted(values: &ArrayRef, to: &DataType) -> Result<ArrayRef, SparkError> {
    let (rows, nulls) = (values.len(), values.nulls().cloned());
    match (values.data_type(), to) {
        (from, to) if from == to => return Ok(Arc::clone(values)),
        (DataType::Struct(_), DataType::Boolean) => {
            return Ok(Arc::new(BooleanArray::new(BooleanBuffer::new_set(rows), nulls)));
        }
        (DataType::Boolean, DataType::Struct(_)) => return Ok(Arc::new(StructArray::new_empty_fields(rows, nulls))),
        (DataType::Struct(_), DataType::Struct(fields)) => {
            let columns = values.as_struct().columns().iter().zip(fields);
            let columns = columns.map(|(column, field)| reinterpreted(column, field.data_type()));
            return Ok(Arc::new(StructArray::try_new(fields.clone(), columns.collect::<Result<_, _>>()?, nulls)?));
        }
        _ => {}
    }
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
