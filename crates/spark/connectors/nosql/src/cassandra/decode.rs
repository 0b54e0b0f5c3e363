//! Converts CQL types to Spark's, and the values of a result to Arrow columns.

use std::borrow::Cow;
use std::net::IpAddr;
use std::sync::Arc;

use andiron_plan::spec::{DataType as SparkType, StructField};
use andiron_values::SparkError;
use andiron_values::number::parse_decimal;
use arrow::array::{
    ArrayRef, BinaryViewArray, BooleanArray, ListArray, MapArray, PrimitiveArray, StringViewArray, StructArray,
};
use arrow::buffer::{NullBuffer, OffsetBuffer};
use arrow::datatypes::{
    ArrowPrimitiveType, DataType, Date32Type, Decimal128Type, FieldRef, Fields, Float32Type, Float64Type, Int8Type,
    Int16Type, Int32Type, Int64Type, TimestampMicrosecondType,
};
use bigdecimal::num_bigint::BigInt;
use scylla::frame::response::result::{CollectionType, ColumnType, NativeType};
use scylla::value::CqlValue;

use super::duration;
use super::encode::type_name;
use crate::destination::{excerpt, failure};
use crate::limits::NUMBER_BYTES_MAX;
use crate::value::joined;

pub(super) fn spark_type(cql_type: &ColumnType<'_>) -> Result<SparkType, SparkError> {
    use CollectionType::{List, Map, Set};
    use ColumnType::{Collection, Native};
    use NativeType as Cql;

    let field = |name: String, cql_type| Ok::<_, SparkError>(StructField::new(name, spark_type(cql_type)?, true));
    Ok(match cql_type {
        Native(Cql::Ascii | Cql::Text | Cql::Duration | Cql::Inet | Cql::Uuid | Cql::Timeuuid) => SparkType::String,
        Native(Cql::Boolean) => SparkType::Boolean,
        Native(Cql::Blob) => SparkType::Binary,
        Native(Cql::TinyInt) => SparkType::Byte,
        Native(Cql::SmallInt) => SparkType::Short,
        Native(Cql::Int) => SparkType::Integer,
        Native(Cql::BigInt | Cql::Counter | Cql::Time) => SparkType::Long,
        Native(Cql::Float) => SparkType::Float,
        Native(Cql::Double) => SparkType::Double,
        Native(Cql::Decimal) => SparkType::Decimal { precision: 38, scale: 18 },
        Native(Cql::Varint) => SparkType::Decimal { precision: 38, scale: 0 },
        Native(Cql::Date) => SparkType::Date,
        Native(Cql::Timestamp) => SparkType::Timestamp,
        Collection { typ: List(element) | Set(element), .. } | ColumnType::Vector { typ: element, .. } => {
            SparkType::array(spark_type(element)?, true)
        }
        Collection { typ: Map(key, value), .. } => SparkType::map(spark_type(key)?, spark_type(value)?, true),
        ColumnType::Tuple(types) => {
            let fields = types.iter().enumerate().map(|(index, cql_type)| field(index.to_string(), cql_type));
            SparkType::structure(fields.collect::<Result<Vec<_>, _>>()?)
        }
        ColumnType::UserDefinedType { definition, .. } => {
            let fields = definition.field_types.iter().map(|(name, cql_type)| field(name.to_string(), cql_type));
            SparkType::structure(fields.collect::<Result<Vec<_>, _>>()?)
        }
        other => return Err(SparkError::unsupported(format!("the Cassandra type {}", type_name(other)))),
    })
}

type Values<'a> = [Option<&'a CqlValue>];

/// `data_type` is the Arrow type of [`spark_type`].
pub(super) fn column(values: &Values<'_>, data_type: &DataType) -> Result<ArrayRef, SparkError> {
    match data_type {
        DataType::Boolean => Ok(Arc::new(converted::<_, BooleanArray>(values, CqlValue::as_boolean)?)),
        DataType::Utf8View => Ok(Arc::new(converted::<_, StringViewArray>(values, text)?)),
        DataType::BinaryView => Ok(Arc::new(converted::<_, BinaryViewArray>(values, CqlValue::as_blob)?)),
        DataType::Int8 => primitive::<Int8Type>(values, data_type, CqlValue::as_tinyint),
        DataType::Int16 => primitive::<Int16Type>(values, data_type, CqlValue::as_smallint),
        DataType::Int32 => primitive::<Int32Type>(values, data_type, CqlValue::as_int),
        DataType::Int64 => primitive::<Int64Type>(values, data_type, |value| match value {
            CqlValue::Counter(counter) => Some(counter.0),
            CqlValue::Time(time) => Some(time.0),
            _ => value.as_bigint(),
        }),
        DataType::Float32 => primitive::<Float32Type>(values, data_type, CqlValue::as_float),
        DataType::Float64 => primitive::<Float64Type>(values, data_type, CqlValue::as_double),
        DataType::Date32 => {
            primitive::<Date32Type>(values, data_type, |value| Some(value.as_cql_date()?.0.cast_signed() ^ i32::MIN))
        }
        DataType::Timestamp(..) => primitive::<TimestampMicrosecondType>(values, data_type, |value| {
            value.as_cql_timestamp()?.0.checked_mul(1000)
        }),
        DataType::Decimal128(precision, scale) => {
            // As in the original, a number with too many digits becomes null.
            let numbers = values.iter().map(|value| decimal((*value)?, *precision, *scale));
            Ok(Arc::new(numbers.collect::<PrimitiveArray<Decimal128Type>>().with_data_type(data_type.clone())))
        }
        DataType::List(element) => list(values, element),
        DataType::Map(entry, _) => map(values, entry),
        DataType::Struct(fields) => structure(values, fields),
        other => Err(SparkError::internal(format!("no CQL type is read as {other}"))),
    }
}

fn converted<'a, T, A: FromIterator<Option<T>>>(
    values: &Values<'a>,
    convert: impl Fn(&'a CqlValue) -> Option<T>,
) -> Result<A, SparkError> {
    let unreadable =
        |value: &CqlValue| failure(format!("Cannot convert {} to the column's type", excerpt(&format!("{value:?}"))));
    let present = values.iter().map(|value| value.filter(|value| !matches!(value, CqlValue::Empty)));
    present.map(|value| value.map(|value| convert(value).ok_or_else(|| unreadable(value))).transpose()).collect()
}

fn primitive<T: ArrowPrimitiveType>(
    values: &Values<'_>,
    data_type: &DataType,
    convert: fn(&CqlValue) -> Option<T::Native>,
) -> Result<ArrayRef, SparkError> {
    Ok(Arc::new(converted::<_, PrimitiveArray<T>>(values, convert)?.with_data_type(data_type.clone())))
}

fn text(value: &CqlValue) -> Option<Cow<'_, str>> {
    Some(match value {
        CqlValue::Ascii(text) | CqlValue::Text(text) => text.into(),
        CqlValue::Duration(value) => duration::format(*value).into(),
        // Java does not abbreviate zeros.
        CqlValue::Inet(IpAddr::V6(address)) => {
            joined(address.segments().iter().map(|group| format!("{group:x}")), ":").into()
        }
        CqlValue::Inet(address) => address.to_string().into(),
        CqlValue::Uuid(uuid) => uuid.to_string().into(),
        CqlValue::Timeuuid(uuid) => uuid.to_string().into(),
        _ => return None,
    })
}

fn decimal(value: &CqlValue, precision: u8, scale: i8) -> Option<i128> {
    let (bytes, own_scale) = match value {
        CqlValue::Decimal(decimal) => decimal.as_signed_be_bytes_slice_and_exponent(),
        CqlValue::Varint(varint) => (varint.as_signed_bytes_be_slice(), 0),
        _ => return None,
    };
    let unscaled = (bytes.len() <= NUMBER_BYTES_MAX).then(|| BigInt::from_signed_bytes_be(bytes))?;
    parse_decimal(&format!("{unscaled}e{}", -i64::from(own_scale)), precision, scale)
}

/// Cassandra stores an empty collection as null, and the original reads it as empty.
fn list(values: &Values<'_>, element: &FieldRef) -> Result<ArrayRef, SparkError> {
    let lists = values.iter().map(|value| match value {
        Some(CqlValue::List(items) | CqlValue::Set(items) | CqlValue::Vector(items)) => items.as_slice(),
        _ => &[],
    });
    let items = column(&lists.clone().flatten().map(Some).collect::<Vec<_>>(), element.data_type())?;
    Ok(Arc::new(ListArray::try_new(
        Arc::clone(element),
        OffsetBuffer::from_lengths(lists.map(<[_]>::len)),
        items,
        None,
    )?))
}

fn map(values: &Values<'_>, entry: &FieldRef) -> Result<ArrayRef, SparkError> {
    let DataType::Struct(fields) = entry.data_type() else { return Err(SparkError::internal("a map has no entries")) };
    let maps = values.iter().map(|value| value.and_then(CqlValue::as_map).map_or(&[][..], Vec::as_slice));
    let (keys, items): (Vec<_>, Vec<_>) = maps.clone().flatten().map(|(key, item)| (Some(key), Some(item))).unzip();

    let columns = vec![column(&keys, fields[0].data_type())?, column(&items, fields[1].data_type())?];
    let entries = StructArray::try_new(fields.clone(), columns, None)?;
    Ok(Arc::new(MapArray::try_new(
        Arc::clone(entry),
        OffsetBuffer::from_lengths(maps.map(<[_]>::len)),
        entries,
        None,
        false,
    )?))
}

fn structure(values: &Values<'_>, fields: &Fields) -> Result<ArrayRef, SparkError> {
    let columns = fields.iter().enumerate().map(|(index, field)| {
        let children = values.iter().map(|value| match (*value)? {
            CqlValue::Tuple(items) => items.get(index)?.as_ref(),
            CqlValue::UserDefinedType { fields, .. } => fields.get(index)?.1.as_ref(),
            _ => None,
        });
        column(&children.collect::<Vec<_>>(), field.data_type())
    });
    let nulls: NullBuffer = values.iter().map(Option::is_some).collect();
    Ok(Arc::new(StructArray::try_new(fields.clone(), columns.collect::<Result<_, _>>()?, Some(nulls))?))
}
