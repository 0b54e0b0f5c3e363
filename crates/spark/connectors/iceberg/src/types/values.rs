//! Single values as the engine's arrays and scalars.

use std::sync::Arc;

use andiron_iceberg_metadata::schema::Type;
use andiron_iceberg_metadata::value::Value;
use andiron_values::SparkError;
use arrow::array::{ArrayRef, StructArray, new_empty_array};
use arrow::datatypes::DataType as ArrowType;
use datafusion::common::ScalarValue;
use uuid::Uuid;

use super::arrow_type;

/// A value or null in the engine's type for `of`. A UUID becomes its text.
pub(crate) fn to_scalar(value: Option<&Value>, of: &Type) -> Result<ScalarValue, SparkError> {
    let engine_type = arrow_type(of)?;
    let Some(value) = value else { return Ok(ScalarValue::try_from(&engine_type)?) };
    Ok(match (value, engine_type) {
        (&Value::Boolean(value), ArrowType::Boolean) => value.into(),
        (&Value::Int(value), ArrowType::Int32) => value.into(),
        (&Value::Int(value), ArrowType::Int64) => i64::from(value).into(),
        (&Value::Int(days), ArrowType::Date32) => ScalarValue::Date32(Some(days)),
        (&Value::Long(value), ArrowType::Int64) => value.into(),
        (&Value::Long(time), ArrowType::Timestamp(_, zone)) => ScalarValue::TimestampMicrosecond(Some(time), zone),
        (&Value::Float(value), ArrowType::Float32) => value.into(),
        (&Value::Float(value), ArrowType::Float64) => f64::from(value).into(),
        (&Value::Double(value), ArrowType::Float64) => value.into(),
        (&Value::Decimal(value), ArrowType::Decimal128(precision, scale)) => {
            ScalarValue::Decimal128(Some(value), precision, scale)
        }
        (Value::String(text), ArrowType::Utf8View) => ScalarValue::Utf8View(Some(text.clone())),
        (Value::Bytes(bytes), ArrowType::Utf8View) if let Ok(id) = Uuid::from_slice(bytes) => {
            ScalarValue::Utf8View(Some(id.to_string()))
        }
        (Value::Bytes(bytes), ArrowType::BinaryView) => ScalarValue::BinaryView(Some(bytes.clone())),
        _ => return Err(SparkError::illegal_argument(format!("Invalid value of Iceberg's type {of}: {value:?}"))),
    })
}

pub(crate) fn to_struct(values: Vec<ScalarValue>, data_type: &ArrowType) -> Result<ScalarValue, SparkError> {
    let ArrowType::Struct(fields) = data_type else { return Err(SparkError::internal("a struct has another type")) };
    let values = values.iter().map(ScalarValue::to_array).collect::<Result<_, _>>()?;
    Ok(ScalarValue::Struct(Arc::new(StructArray::try_new_with_length(fields.clone(), values, None, 1)?)))
}

/// [`to_scalar`] for a column.
pub(crate) fn to_array(values: &[Option<Value>], of: &Type) -> Result<ArrayRef, SparkError> {
    if values.is_empty() {
        return Ok(new_empty_array(&arrow_type(of)?));
    }
    let scalars = values.iter().map(|value| to_scalar(value.as_ref(), of)).collect::<Result<Vec<_>, _>>()?;
    Ok(ScalarValue::iter_to_array(scalars)?)
}

/// The value of the type `of` that is exactly this scalar. None for null, and if the type has no such value.
pub(crate) fn from_scalar(scalar: &ScalarValue, of: &Type) -> Option<Value> {
    use ScalarValue as Scalar;
    let integer = || match *scalar {
        Scalar::Int8(value) => value.map(i64::from),
        Scalar::Int16(value) => value.map(i64::from),
        Scalar::Int32(value) => value.map(i64::from),
        Scalar::Int64(value) => value,
        _ => None,
    };
    Some(match (scalar, of) {
        (Scalar::Boolean(value), Type::Boolean) => Value::Boolean((*value)?),
        (_, Type::Int) => Value::Int(integer()?.try_into().ok()?),
        (_, Type::Long) => Value::Long(integer()?),
        (Scalar::Float32(value), Type::Float) => Value::Float((*value)?),
        (Scalar::Float32(value), Type::Double) => Value::Double((*value)?.into()),
        (Scalar::Float64(value), Type::Double) => Value::Double((*value)?),
        (Scalar::Decimal128(value, _, given), Type::Decimal { scale, .. }) if *given == scale.cast_signed() => {
            Value::Decimal((*value)?)
        }
        (Scalar::Date32(days), Type::Date) => Value::Int((*days)?),
        (Scalar::TimestampMicrosecond(time, None), Type::Timestamp)
        | (Scalar::TimestampMicrosecond(time, Some(_)), Type::TimestampTz) => Value::Long((*time)?),
        (_, Type::String) => Value::String(scalar.try_as_str()??.to_owned()),
        (
            Scalar::Binary(bytes) | Scalar::LargeBinary(bytes) | Scalar::BinaryView(bytes),
            Type::Binary | Type::Fixed(_),
        )
        | (Scalar::FixedSizeBinary(_, bytes), Type::Binary | Type::Fixed(_) | Type::Uuid) => {
            Value::Bytes(bytes.clone()?)
        }
        (_, Type::Uuid) => {
            let text = scalar.try_as_str()??;
            Value::Bytes(Uuid::try_parse(text).ok().filter(|id| id.to_string() == text)?.into())
        }
        _ => return None,
    })
}
