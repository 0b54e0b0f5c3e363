//! Iceberg's types and values as Spark's and Arrow's.

mod values;

use andiron_iceberg_metadata::schema::{Field, Schema, Type};
use andiron_plan::spec::{DataType, StructField, StructType};
use andiron_plan::types::catalog_string;
use andiron_values::{Exception, SparkError, types};
use arrow::datatypes::{DataType as ArrowType, SchemaRef};

pub(crate) use self::values::{from_scalar, to_array, to_scalar, to_struct};

/// The key of a column's COMMENT in its metadata.
pub(crate) const COMMENT: &str = "comment";

/// The columns as Spark shows them.
pub(crate) fn to_spark(schema: &Schema) -> Result<StructType, SparkError> {
    spark_fields(&schema.fields)
}

/// The columns as the engine computes with them.
pub(crate) fn to_arrow(schema: &Schema) -> Result<SchemaRef, SparkError> {
    types::arrow_schema(&to_spark(schema)?)
}

/// [`to_arrow`] for one type.
pub(crate) fn arrow_type(of: &Type) -> Result<ArrowType, SparkError> {
    types::to_arrow(&spark_type(of)?)
}

/// [`to_spark`] for some columns.
pub(crate) fn spark_fields(fields: &[Field]) -> Result<StructType, SparkError> {
    let spark_field = |field: &Field| {
        let mut column = StructField::new(&field.name, spark_type(&field.field_type)?, !field.required);
        column.metadata.extend(field.doc.as_deref().map(|doc| (COMMENT.to_owned(), doc.into())));
        Ok(column)
    };
    Ok(StructType { fields: fields.iter().map(spark_field).collect::<Result<_, SparkError>>()? })
}

/// Refuses the types that Iceberg's own connector refuses.
pub(crate) fn spark_type(of: &Type) -> Result<DataType, SparkError> {
    Ok(match of {
        Type::Boolean => DataType::Boolean,
        Type::Int => DataType::Integer,
        Type::Long => DataType::Long,
        Type::Float => DataType::Float,
        Type::Double => DataType::Double,
        &Type::Decimal { precision, scale } if scale <= precision => {
            DataType::Decimal { precision, scale: scale.cast_signed() }
        }
        Type::Date => DataType::Date,
        Type::Timestamp => DataType::TimestampNtz,
        Type::TimestampTz => DataType::Timestamp,
        Type::String | Type::Uuid => DataType::String,
        Type::Fixed(_) | Type::Binary => DataType::Binary,
        Type::Unknown => DataType::Null,
        Type::Variant => DataType::Variant,
        Type::Struct(fields) => DataType::Struct(spark_fields(fields)?),
        Type::List(element) => DataType::array(spark_type(&element.field_type)?, !element.required),
        Type::Map(entry) => {
            let [key, value] = &**entry;
            DataType::map(spark_type(&key.field_type)?, spark_type(&value.field_type)?, !value.required)
        }
        Type::Decimal { .. } | Type::Time | Type::TimestampNs | Type::TimestampTzNs | Type::Other(_) => {
            return Err(SparkError::unsupported(format!("Iceberg's type {of}")));
        }
    })
}

/// The fields for Spark's columns. Their ids are 0 at every depth.
pub(crate) fn from_spark(columns: &StructType) -> Result<Vec<Field>, SparkError> {
    columns.fields.iter().map(from_spark_field).collect()
}

/// [`from_spark`] for one column.
pub(crate) fn from_spark_field(column: &StructField) -> Result<Field, SparkError> {
    let doc = column.metadata.get(COMMENT).and_then(|doc| doc.as_str()).map(str::to_owned);
    Ok(Field { doc, ..Field::new(0, &column.name, !column.nullable, from_spark_type(&column.data_type)?) })
}

/// [`from_spark`] for one type.
pub(crate) fn from_spark_type(of: &DataType) -> Result<Type, SparkError> {
    let child = |name, of, is_nullable: bool| from_spark_type(of).map(|of| Field::new(0, name, !is_nullable, of));
    Ok(match of {
        DataType::Boolean => Type::Boolean,
        DataType::Byte | DataType::Short | DataType::Integer => Type::Int,
        DataType::Long => Type::Long,
        DataType::Float => Type::Float,
        DataType::Double => Type::Double,
        &DataType::Decimal { precision, scale: scale @ 0.. } => {
            Type::Decimal { precision, scale: scale.cast_unsigned() }
        }
        DataType::Date => Type::Date,
        DataType::TimestampNtz => Type::Timestamp,
        DataType::Timestamp => Type::TimestampTz,
        DataType::String | DataType::Char(_) | DataType::VarChar(_) => Type::String,
        DataType::Binary => Type::Binary,
        DataType::Null => Type::Unknown,
        DataType::Variant => Type::Variant,
        DataType::Struct(columns) => Type::Struct(from_spark(columns)?),
        DataType::Array { element, contains_null } => Type::List(Box::new(child("element", element, *contains_null)?)),
        DataType::Map { key, value, value_contains_null } => {
            Type::Map(Box::new([child("key", key, false)?, child("value", value, *value_contains_null)?]))
        }
        DataType::Collated(_) => return Err(SparkError::unsupported("collations in an Iceberg table")),
        DataType::Udt(_) => {
            return Err(SparkError::plain(Exception::Unsupported, "User-defined types are not supported"));
        }
        _ => {
            let message = format!("Not a supported type: {}", catalog_string(of));
            return Err(SparkError::plain(Exception::Unsupported, message));
        }
    })
}
