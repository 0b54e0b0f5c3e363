//! The columns of a data file: Parquet's types for Iceberg's, and rows in the form that the encoder takes.

use std::sync::Arc;

use andiron_iceberg_metadata::schema::{Field, Type};
use andiron_iceberg_metadata::value::decimal_size;
use andiron_values::{Exception, SparkError, types};
use arrow::array::{
    Array, ArrayRef, AsArray, FixedSizeBinaryArray, ListArray, MapArray, RecordBatch, RecordBatchOptions, StructArray,
};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Field as ArrowField, Fields, Schema, TimeUnit};
use parquet::basic::{LogicalType, Repetition, TimeUnit as ParquetUnit, Type as Physical};
use parquet::errors::ParquetError;
use parquet::schema::types::{ColumnDescriptor, SchemaDescriptor, Type as ParquetType, TypePtr};
use uuid::Uuid;

/// The binary fields of a variant that is not shredded. They have no ids.
const VARIANT_PARTS: [&str; 2] = ["metadata", "value"];

pub(super) fn parquet_schema(columns: &[Field]) -> Result<SchemaDescriptor, ParquetError> {
    let root = ParquetType::group_type_builder("table").with_fields(parquet_fields(columns)?).build()?;
    Ok(SchemaDescriptor::new(Arc::new(root)))
}

/// None for a part of a variant.
pub(super) fn field_id(column: &ColumnDescriptor) -> Option<i32> {
    let info = column.self_type().get_basic_info();
    info.has_id().then(|| info.id())
}

fn parquet_fields(fields: &[Field]) -> Result<Vec<TypePtr>, ParquetError> {
    fields.iter().map(|field| parquet_field(field).map(Arc::new)).collect()
}

fn parquet_field(field: &Field) -> Result<ParquetType, ParquetError> {
    let repetition = if field.required { Repetition::REQUIRED } else { Repetition::OPTIONAL };
    let children = parquet_fields(field.field_type.children())?;
    let group = |name, repetition| ParquetType::group_type_builder(name).with_repetition(repetition);
    let outer = || group(&field.name, repetition).with_id(Some(field.id));
    let repeated = |logical, name, children| {
        let entries = group(name, Repetition::REPEATED).with_fields(children).build()?;
        outer().with_logical_type(Some(logical)).with_fields(vec![Arc::new(entries)]).build()
    };
    let leaf = |physical, logical| {
        let leaf = ParquetType::primitive_type_builder(&field.name, physical);
        leaf.with_repetition(repetition).with_id(Some(field.id)).with_logical_type(logical)
    };
    let fixed = |length: usize, logical| {
        leaf(Physical::FIXED_LEN_BYTE_ARRAY, logical).with_length(length.try_into().unwrap_or(-1))
    };

    let leaf = match &field.field_type {
        Type::Struct(_) => return outer().with_fields(children).build(),
        Type::List(_) => return repeated(LogicalType::List, "list", children),
        Type::Map(_) => return repeated(LogicalType::Map, "key_value", children),
        Type::Variant => {
            let part = |name| {
                ParquetType::primitive_type_builder(name, Physical::BYTE_ARRAY)
                    .with_repetition(Repetition::REQUIRED)
                    .build()
                    .map(Arc::new)
            };
            let parts = VARIANT_PARTS.into_iter().map(part).collect::<Result<_, _>>()?;
            return outer().with_logical_type(Some(LogicalType::variant(Some(1)))).with_fields(parts).build();
        }
        Type::Boolean => leaf(Physical::BOOLEAN, None),
        Type::Int => leaf(Physical::INT32, None),
        Type::Long => leaf(Physical::INT64, None),
        Type::Float => leaf(Physical::FLOAT, None),
        Type::Double => leaf(Physical::DOUBLE, None),
        &Type::Decimal { precision, scale } => {
            let logical = Some(LogicalType::decimal(scale.into(), precision.into()));
            let leaf = match precision {
                ..=9 => leaf(Physical::INT32, logical),
                10..=18 => leaf(Physical::INT64, logical),
                _ => fixed(decimal_size(precision), logical),
            };
            leaf.with_precision(precision.into()).with_scale(scale.into())
        }
        Type::Date => leaf(Physical::INT32, Some(LogicalType::Date)),
        Type::Timestamp => leaf(Physical::INT64, Some(LogicalType::timestamp(false, ParquetUnit::MICROS))),
        Type::TimestampTz => leaf(Physical::INT64, Some(LogicalType::timestamp(true, ParquetUnit::MICROS))),
        Type::String => leaf(Physical::BYTE_ARRAY, Some(LogicalType::String)),
        Type::Binary => leaf(Physical::BYTE_ARRAY, None),
        Type::Uuid => fixed(16, Some(LogicalType::Uuid)),
        Type::Fixed(length) => fixed(*length, None),
        other => return Err(ParquetError::General(format!("the type {other} cannot be written"))),
    };
    leaf.build()
}

/// Converts rows with the engine's types of these columns. Fails for a null in a required field.
pub(super) fn stored_rows(rows: &RecordBatch, columns: &[Field]) -> Result<RecordBatch, SparkError> {
    let (fields, arrays) = stored_fields(rows.columns(), columns, 0, "")?;
    let options = RecordBatchOptions::new().with_row_count(Some(rows.num_rows()));
    Ok(RecordBatch::try_new_with_options(Arc::new(Schema::new(fields)), arrays, &options)?)
}

/// `parent_nulls` counts the null structs, below which all fields are null.
fn stored_fields(
    arrays: &[ArrayRef],
    fields: &[Field],
    parent_nulls: usize,
    prefix: &str,
) -> Result<(Fields, Vec<ArrayRef>), SparkError> {
    if arrays.len() != fields.len() {
        return Err(SparkError::internal(format!("{} values for {} fields of a table", arrays.len(), fields.len())));
    }
    let stored = arrays.iter().zip(fields).map(|(array, field)| {
        let name = format!("{prefix}{}", field.name);
        if field.required && array.logical_null_count() > parent_nulls {
            let message = format!("NULL value appeared in non-nullable field: {name}");
            return Err(SparkError::new(Exception::Runtime, "NOT_NULL_ASSERT_VIOLATION", "42000", message));
        }
        let array = stored(array, &field.field_type, &name)?;
        Ok((ArrowField::new(&field.name, array.data_type().clone(), !field.required), array))
    });
    let (fields, arrays): (Vec<_>, _) = stored.collect::<Result<_, SparkError>>()?;
    Ok((fields.into(), arrays))
}

/// Converts a column that has nothing below its nulls.
pub(super) fn stored(array: &ArrayRef, to: &Type, name: &str) -> Result<ArrayRef, SparkError> {
    let unexpected = || SparkError::internal(format!("values of the type {} for {name}: {to}", array.data_type()));
    let children = |arrays: &[ArrayRef], nulls| stored_fields(arrays, to.children(), nulls, &format!("{name}."));
    let nulls = array.nulls().cloned();
    Ok(match to {
        Type::Struct(_) => {
            let (fields, arrays) =
                children(array.as_struct_opt().ok_or_else(unexpected)?.columns(), array.null_count())?;
            Arc::new(StructArray::try_new_with_length(fields, arrays, nulls, array.len())?)
        }
        Type::List(_) => {
            let lists = array.as_list_opt::<i32>().ok_or_else(unexpected)?;
            let (fields, mut arrays) = children(std::slice::from_ref(lists.values()), 0)?;
            Arc::new(ListArray::try_new(Arc::clone(&fields[0]), lists.offsets().clone(), arrays.swap_remove(0), nulls)?)
        }
        Type::Map(_) => {
            let maps = array.as_map_opt().ok_or_else(unexpected)?;
            let (fields, arrays) = children(maps.entries().columns(), 0)?;
            let entries = StructArray::try_new(fields, arrays, None)?;
            let field = Arc::new(ArrowField::new("key_value", entries.data_type().clone(), false));
            Arc::new(MapArray::try_new(field, maps.offsets().clone(), entries, nulls, false)?)
        }
        Type::Variant => {
            let variants = array.as_struct_opt().ok_or_else(unexpected)?;
            let part = |name| Ok(cast(variants.column_by_name(name).ok_or_else(unexpected)?, &DataType::BinaryView)?);
            let parts = VARIANT_PARTS.into_iter().map(part).collect::<Result<_, SparkError>>()?;
            let fields =
                Fields::from_iter(VARIANT_PARTS.map(|name| ArrowField::new(name, DataType::BinaryView, false)));
            Arc::new(StructArray::try_new(fields, parts, nulls)?)
        }
        Type::Uuid => {
            let invalid = |text| SparkError::illegal_argument(format!("Invalid UUID string for {name}: {text}"));
            let parse = |text| Uuid::try_parse(text).map(Uuid::into_bytes).map_err(|_| invalid(text));
            let texts = cast(array, &DataType::Utf8View)?;
            let ids = texts.as_string_view().iter().map(|text| text.map(parse).transpose());
            let ids = ids.collect::<Result<Vec<_>, _>>()?;
            Arc::new(FixedSizeBinaryArray::try_from_sparse_iter_with_size(ids.into_iter(), 16)?)
        }
        Type::Fixed(length) => {
            let values = cast(array, &DataType::BinaryView)?;
            let values = values.as_binary_view();
            if let Some(other) = values.iter().flatten().map(<[u8]>::len).find(|other| other != length) {
                let message = format!("Cannot write byte buffer of length {other} as {to} to {name}");
                return Err(SparkError::illegal_argument(message));
            }
            let length = i32::try_from(*length).map_err(|_| unexpected())?;
            Arc::new(FixedSizeBinaryArray::try_from_sparse_iter_with_size(values.iter(), length)?)
        }
        // A plan may declare views and produce other strings.
        Type::String => cast(array, &DataType::Utf8View)?,
        Type::Binary => cast(array, &DataType::BinaryView)?,
        Type::TimestampTz => cast(array, &DataType::Timestamp(TimeUnit::Microsecond, Some(types::UTC.into())))?,
        _ => Arc::clone(array),
    })
}
