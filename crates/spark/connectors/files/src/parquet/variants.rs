//! Variants in Parquet files. They are written whole, as a group of `value` and `metadata`. Spark also writes them
//! shredded: the frequent parts are in columns of their own, under `typed_value`.

use std::borrow::Cow;
use std::sync::Arc;

use andiron_plan::spec::{DataType as SparkType, StructType};
use andiron_values::SparkError;
use andiron_values::types::is_bytes;
use andiron_values::variant::{Encoded, Variant, VariantBuilder, has_variant, is_variant, malformed, variant_type};
use arrow::array::{Array, ArrayRef, AsArray, StructArray};
use arrow::datatypes::{DataType, Fields, Schema};
use parquet::arrow::ArrowSchemaConverter;
use parquet::basic::LogicalType;
use parquet::errors::ParquetError;
use parquet::schema::types::{SchemaDescriptor, Type, TypePtr};

/// Whether a struct of a file has the fields of a variant.
pub(super) fn has_variant_fields(data_type: &DataType) -> bool {
    let DataType::Struct(fields) = data_type else { return false };
    fields.len() > 1
        && fields.find("metadata").is_some()
        && fields.iter().all(|field| match field.name().as_str() {
            "metadata" | "value" => is_bytes(field.data_type()),
            other => other == "typed_value",
        })
}

/// For each leaf column, whether its group is annotated as a variant.
pub(super) fn annotated_leaves(group: &Type) -> Vec<bool> {
    let is_annotated = matches!(group.get_basic_info().logical_type_ref(), Some(LogicalType::Variant(_)));
    let leaves = |field: &TypePtr| if field.is_group() { annotated_leaves(field) } else { vec![is_annotated] };
    group.get_fields().iter().flat_map(leaves).collect()
}

/// Replaces the structs of a file's schema that are variants by [`annotated_leaves`], or by the schema that Spark has
/// `stored`; Spark 4.0 writes no annotation. Returns whether the fields themselves are those of an annotated group.
pub(super) fn restore(schema: &mut StructType, stored: Option<&StructType>, leaves: &mut &[bool]) -> bool {
    schema.fields.iter_mut().fold(false, |is_annotated, field| {
        let stored = stored.and_then(|stored| stored.field(&field.name)).map(|field| &field.data_type);
        restore_type(&mut field.data_type, stored, leaves) || is_annotated
    })
}

fn restore_type(data_type: &mut SparkType, stored: Option<&SparkType>, leaves: &mut &[bool]) -> bool {
    let (inner, fields) = match stored {
        Some(SparkType::Array { element: inner, .. } | SparkType::Map { value: inner, .. }) => (Some(&**inner), None),
        Some(SparkType::Struct(fields)) => (None, Some(fields)),
        _ => (None, None),
    };
    match data_type {
        SparkType::Struct(schema) => {
            if restore(schema, fields, leaves) || stored == Some(&SparkType::Variant) {
                *data_type = SparkType::Variant;
            }
            false
        }
        SparkType::Array { element, .. } => restore_type(element, inner, leaves),
        SparkType::Map { key, value, .. } => restore_type(key, None, leaves) | restore_type(value, inner, leaves),
        SparkType::Variant => {
            *leaves = leaves.get(2..).unwrap_or_default();
            false
        }
        _ => leaves.split_off_first() == Some(&true),
    }
}

pub(super) fn has_variants(schema: &Schema) -> bool {
    schema.fields().iter().any(|field| has_variant(field.data_type()))
}

/// The Parquet schema for writing columns with variants.
pub(super) fn annotated_schema(schema: &Schema) -> Result<SchemaDescriptor, ParquetError> {
    let plain = ArrowSchemaConverter::new().convert(schema)?.root_schema_ptr();
    annotated(&plain, &DataType::Struct(schema.fields().clone())).map(SchemaDescriptor::new)
}

/// Annotates the variants in the Parquet type that was derived from an Arrow type.
fn annotated(stored: &TypePtr, data_type: &DataType) -> Result<TypePtr, ParquetError> {
    let children: Vec<DataType> = match data_type {
        DataType::Struct(fields) => fields.iter().map(|field| field.data_type().clone()).collect(),
        DataType::List(element) => vec![DataType::Struct(Fields::from([Arc::clone(element)]))],
        DataType::Map(entries, _) => vec![entries.data_type().clone()],
        _ => return Ok(Arc::clone(stored)),
    };
    let fields = stored.get_fields().iter().zip(&children).map(|(field, child)| annotated(field, child));
    let info = stored.get_basic_info();
    let logical =
        if is_variant(data_type) { Some(LogicalType::variant(Some(1))) } else { info.logical_type_ref().cloned() };
    let group =
        Type::group_type_builder(info.name()).with_logical_type(logical).with_fields(fields.collect::<Result<_, _>>()?);
    if info.has_repetition() { group.with_repetition(info.repetition()) } else { group }.build().map(Arc::new)
}

/// Converts a column that [`has_variant_fields`].
pub(super) fn read(groups: &StructArray) -> Result<ArrayRef, SparkError> {
    if groups.column_by_name("typed_value").is_none() {
        return arrow::compute::cast(groups, &variant_type()).map_err(|_| malformed());
    }
    let mut out = VariantBuilder::new(groups.len());
    for row in 0..groups.len() {
        if groups.is_null(row) {
            out.append_null();
        } else {
            let metadata = bytes_of(groups, "metadata", row).ok_or_else(malformed)?;
            out.append(&rebuilt(groups, row, metadata)?.ok_or_else(malformed)?)?;
        }
    }
    Ok(out.finish())
}

fn bytes_of<'a>(groups: &'a StructArray, name: &str, row: usize) -> Option<&'a [u8]> {
    match Variant::of_row(groups.column_by_name(name)?, row) {
        Ok(Variant::Binary(Cow::Borrowed(bytes))) => Some(bytes),
        _ => None,
    }
}

/// Joins the `value` and `typed_value` of a group. `None` stands for a field that the object lacks.
fn rebuilt<'a>(groups: &'a dyn Array, row: usize, metadata: &'a [u8]) -> Result<Option<Variant<'a>>, SparkError> {
    let groups = groups.as_struct_opt().ok_or_else(malformed)?;
    let rest = bytes_of(groups, "value", row).map(|value| Encoded { value, metadata }.decode()).transpose()?;
    let Some(typed) = groups.column_by_name("typed_value").filter(|typed| typed.is_valid(row)) else { return Ok(rest) };

    Ok(Some(match typed.data_type() {
        DataType::Struct(names) => {
            let mut fields = Vec::new();
            for (field, column) in names.iter().zip(typed.as_struct().columns()) {
                fields.extend(rebuilt(column, row, metadata)?.map(|value| (field.name().into(), value)));
            }
            match rest {
                Some(Variant::Object(others)) => fields.extend(others),
                Some(_) => return Err(malformed()),
                None => {}
            }
            Variant::Object(fields)
        }
        DataType::List(_) => {
            let lists = typed.as_list::<i32>();
            let element = |index| rebuilt(lists.values(), index as usize, metadata)?.ok_or_else(malformed);
            Variant::Array((lists.offsets()[row]..lists.offsets()[row + 1]).map(element).collect::<Result<_, _>>()?)
        }
        DataType::FixedSizeBinary(_) => {
            Variant::Uuid(typed.as_fixed_size_binary().value(row).try_into().map_err(|_| malformed())?)
        }
        _ => Variant::of_row(typed, row)?,
    }))
}
