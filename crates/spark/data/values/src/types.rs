//! The mapping between Spark's types and Arrow's, inside the engine and towards clients.
//!
//! The engine produces strings as `Utf8View` and binary values as `BinaryView`, so that Kafka records and parsed fields
//! need not be copied. The `Utf8` and `LargeUtf8` results of DataFusion's functions are strings too. Timestamps are
//! microseconds in UTC.

use std::collections::HashMap;
use std::sync::Arc;

use andiron_plan::spec::{DataType as SparkType, StructField, StructType};
use arrow::array::{Array, ArrayRef, RecordBatch, RecordBatchOptions};
use arrow::datatypes::{DataType, Field, FieldRef, Fields, IntervalUnit, Schema, SchemaRef, TimeUnit};

use crate::SparkError;
use crate::collation;
use crate::datetime::Zone;

/// The time zone of the Arrow type of every TIMESTAMP in the engine.
pub const UTC: &str = "UTC";

/// Makes a type nullable at every depth, as for parsed text and for a table that is created from rows.
pub fn nullable(data_type: &SparkType) -> SparkType {
    match data_type {
        SparkType::Array { element, .. } => SparkType::array(nullable(element), true),
        SparkType::Map { key, value, .. } => SparkType::map(nullable(key), nullable(value), true),
        SparkType::Struct(schema) => SparkType::Struct(nullable_schema(schema)),
        other => other.clone(),
    }
}

/// [`nullable`] for all columns.
pub fn nullable_schema(schema: &StructType) -> StructType {
    let field =
        |field: &StructField| StructField { data_type: nullable(&field.data_type), nullable: true, ..field.clone() };
    StructType::new(schema.fields.iter().map(field))
}

/// Compares the names of columns, ignoring case.
pub fn same_name(a: &str, b: &str) -> bool {
    a.eq_ignore_ascii_case(b) || !(a.is_ascii() && b.is_ascii()) && a.to_lowercase() == b.to_lowercase()
}

/// Compares the names of columns as `spark.sql.caseSensitive` says.
pub fn is_same_name(a: &str, b: &str, case_sensitive: bool) -> bool {
    if case_sensitive { a == b } else { same_name(a, b) }
}

/// Finds a field of a file by name. A field with exactly this name is preferred to those that differ in case.
pub fn position_by_name<'a>(
    names: impl Iterator<Item = &'a str> + Clone,
    name: &str,
    case_sensitive: bool,
) -> Result<Option<usize>, SparkError> {
    let exact = names.clone().position(|candidate| candidate == name);
    if exact.is_some() || case_sensitive {
        return Ok(exact);
    }

    let lower = name.to_lowercase();
    let (indexes, found): (Vec<_>, Vec<_>) =
        names.enumerate().filter(|(_, candidate)| candidate.to_lowercase() == lower).unzip();
    if found.len() > 1 {
        let message = format!("Found duplicate field(s) \"{name}\": [{}] in case-insensitive mode.", found.join(", "));
        return Err(SparkError::plain(crate::Exception::Runtime, message));
    }
    Ok(indexes.first().copied())
}

/// The ordinals of an interval type's start and end fields.
pub type IntervalFields = [u8; 2];

/// The fields of a type, if it is a year-month or day-time interval.
pub fn interval_fields(data_type: &SparkType) -> Option<IntervalFields> {
    match *data_type {
        SparkType::YearMonthInterval { start, end } | SparkType::DayTimeInterval { start, end } => Some([start, end]),
        _ => None,
    }
}

/// Sets the fields of an interval type. Other types are returned unchanged.
pub fn with_interval_fields(data_type: SparkType, fields: Option<IntervalFields>) -> SparkType {
    match (data_type, fields) {
        (SparkType::YearMonthInterval { .. }, Some([start, end])) => SparkType::YearMonthInterval { start, end },
        (SparkType::DayTimeInterval { .. }, Some([start, end])) => SparkType::DayTimeInterval { start, end },
        (other, _) => other,
    }
}

pub fn to_arrow(data_type: &SparkType) -> Result<DataType, SparkError> {
    Ok(match data_type {
        SparkType::Null => DataType::Null,
        SparkType::Binary => DataType::BinaryView,
        SparkType::Boolean => DataType::Boolean,
        SparkType::Byte => DataType::Int8,
        SparkType::Short => DataType::Int16,
        SparkType::Integer => DataType::Int32,
        SparkType::Long => DataType::Int64,
        SparkType::Float => DataType::Float32,
        SparkType::Double => DataType::Float64,
        SparkType::Decimal { precision, scale } => DataType::Decimal128(*precision, *scale),
        SparkType::String | SparkType::Char(_) | SparkType::VarChar(_) => DataType::Utf8View,
        SparkType::Collated(name) => collation::string_type(name),
        SparkType::Date => DataType::Date32,
        SparkType::Timestamp => DataType::Timestamp(TimeUnit::Microsecond, Some(UTC.into())),
        SparkType::TimestampNtz => DataType::Timestamp(TimeUnit::Microsecond, None),
        SparkType::Time { .. } => DataType::Time64(TimeUnit::Nanosecond),
        SparkType::CalendarInterval => DataType::Interval(IntervalUnit::MonthDayNano),
        SparkType::YearMonthInterval { .. } => DataType::Interval(IntervalUnit::YearMonth),
        // The unit distinguishes intervals of whole days from other day-time intervals.
        SparkType::DayTimeInterval { start: 0, end: 0 } => DataType::Duration(TimeUnit::Second),
        SparkType::DayTimeInterval { .. } => DataType::Duration(TimeUnit::Microsecond),
        SparkType::Array { element, contains_null } => {
            DataType::List(Arc::new(Field::new("element", to_arrow(element)?, *contains_null)))
        }
        SparkType::Struct(fields) => DataType::Struct(arrow_fields(fields)?),
        SparkType::Map { key, value, value_contains_null } => {
            let entries = Fields::from(vec![
                Field::new("key", to_arrow(key)?, false),
                Field::new("value", to_arrow(value)?, *value_contains_null),
            ]);
            DataType::Map(Arc::new(Field::new("entries", DataType::Struct(entries), false)), false)
        }
        SparkType::Udt(udt) => to_arrow(&udt.sql_type)?,
        SparkType::Variant => variant_type(),
    })
}

pub fn arrow_fields(fields: &StructType) -> Result<Fields, SparkError> {
    fields.fields.iter().map(|f| Ok(Arc::new(Field::new(&f.name, to_arrow(&f.data_type)?, f.nullable)))).collect()
}

pub fn arrow_schema(schema: &StructType) -> Result<SchemaRef, SparkError> {
    Ok(Arc::new(Schema::new(arrow_fields(schema)?)))
}

pub fn from_arrow(field: &Field) -> Result<SparkType, SparkError> {
    from_arrow_type(field.data_type())
}

pub fn from_arrow_type(data_type: &DataType) -> Result<SparkType, SparkError> {
    Ok(match data_type {
        DataType::Null => SparkType::Null,
        DataType::Boolean => SparkType::Boolean,
        DataType::Int8 => SparkType::Byte,
        DataType::Int16 | DataType::UInt8 => SparkType::Short,
        DataType::Int32 | DataType::UInt16 => SparkType::Integer,
        DataType::Int64 | DataType::UInt32 => SparkType::Long,
        DataType::UInt64 => SparkType::Decimal { precision: 20, scale: 0 },
        DataType::Float16 | DataType::Float32 => SparkType::Float,
        DataType::Float64 => SparkType::Double,
        DataType::Decimal32(precision, scale)
        | DataType::Decimal64(precision, scale)
        | DataType::Decimal128(precision, scale) => SparkType::Decimal { precision: *precision, scale: *scale },
        DataType::Utf8 | DataType::LargeUtf8 | DataType::Utf8View => SparkType::String,
        DataType::Binary | DataType::LargeBinary | DataType::BinaryView | DataType::FixedSizeBinary(_) => {
            SparkType::Binary
        }
        DataType::Date32 | DataType::Date64 => SparkType::Date,
        DataType::Timestamp(_, Some(_)) => SparkType::Timestamp,
        DataType::Timestamp(_, None) => SparkType::TimestampNtz,
        DataType::Time32(_) | DataType::Time64(_) => SparkType::Time { precision: 6 },
        DataType::Interval(IntervalUnit::MonthDayNano) => SparkType::CalendarInterval,
        DataType::Interval(IntervalUnit::YearMonth) => SparkType::YearMonthInterval { start: 0, end: 1 },
        DataType::Duration(TimeUnit::Second) => SparkType::DayTimeInterval { start: 0, end: 0 },
        DataType::Interval(IntervalUnit::DayTime) | DataType::Duration(_) => {
            SparkType::DayTimeInterval { start: 0, end: 3 }
        }
        DataType::List(element)
        | DataType::LargeList(element)
        | DataType::ListView(element)
        | DataType::LargeListView(element)
        | DataType::FixedSizeList(element, _) => SparkType::array(from_arrow(element)?, element.is_nullable()),
        _ if is_variant(data_type) => SparkType::Variant,
        _ if let Some(name) = collation::of(data_type) => SparkType::Collated(name.to_owned()),
        DataType::Struct(fields) => SparkType::Struct(struct_from_arrow(fields)?),
        DataType::Map(entries, _) => match entries.data_type() {
            DataType::Struct(pair) if pair.len() == 2 => {
                SparkType::map(from_arrow(&pair[0])?, from_arrow(&pair[1])?, pair[1].is_nullable())
            }
            other => return Err(SparkError::internal(format!("a map's entries are {other}"))),
        },
        DataType::Dictionary(_, value) => from_arrow_type(value)?,
        DataType::RunEndEncoded(_, value) => from_arrow(value)?,
        other => return Err(SparkError::unsupported(format!("the Arrow type {other}"))),
    })
}

/// Spark's name of a type in messages.
pub fn type_name(data_type: &DataType) -> String {
    from_arrow_type(data_type).map_or_else(|_| data_type.to_string(), |spark| andiron_plan::types::sql_string(&spark))
}

pub fn struct_from_arrow(fields: &Fields) -> Result<StructType, SparkError> {
    let fields = fields.iter().map(|f| Ok(StructField::new(f.name(), from_arrow(f)?, f.is_nullable())));
    Ok(StructType { fields: fields.collect::<Result<_, SparkError>>()? })
}

/// Renames a batch's columns, keeping their types.
pub fn under_names(batch: &RecordBatch, names: &Schema) -> Result<RecordBatch, SparkError> {
    let original = batch.schema();
    let fields = original
        .fields()
        .iter()
        .zip(names.fields())
        .map(|(field, name)| Field::new(name.name(), field.data_type().clone(), field.is_nullable()));
    let schema = Arc::new(Schema::new(fields.collect::<Vec<_>>()));
    let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
    Ok(RecordBatch::try_new_with_options(schema, batch.columns().to_vec(), &options)?)
}

/// The Arrow schema that Spark's clients expect: `Utf8` and `Binary` instead of views, timestamps in the session
/// time zone, and distinct names within a struct.
pub fn client_schema(engine: &Schema, time_zone: &str) -> SchemaRef {
    let java_zone = Zone::of_session(time_zone).ok().filter(|_| time_zone.parse::<chrono_tz::Tz>().is_err());
    let time_zone = java_zone.map_or_else(|| time_zone.to_owned(), Zone::arrow_name);
    let fields = engine.fields().iter().map(|f| client_field(f, &time_zone));
    Arc::new(Schema::new(fields.collect::<Vec<_>>()))
}

fn client_field(field: &FieldRef, time_zone: &str) -> FieldRef {
    Arc::new(Field::new(field.name(), client_type(field.data_type(), time_zone), field.is_nullable()))
}

fn client_type(data_type: &DataType, time_zone: &str) -> DataType {
    match data_type {
        DataType::Utf8View | DataType::LargeUtf8 => DataType::Utf8,
        DataType::BinaryView | DataType::LargeBinary | DataType::FixedSizeBinary(_) => DataType::Binary,
        DataType::Timestamp(_, Some(_)) => DataType::Timestamp(TimeUnit::Microsecond, Some(time_zone.into())),
        DataType::Timestamp(_, None) => DataType::Timestamp(TimeUnit::Microsecond, None),
        DataType::Duration(_) => DataType::Duration(TimeUnit::Microsecond),
        DataType::UInt8 => DataType::Int16,
        DataType::UInt16 => DataType::Int32,
        DataType::UInt32 => DataType::Int64,
        DataType::UInt64 => DataType::Decimal128(20, 0),
        DataType::Float16 => DataType::Float32,
        DataType::Date64 => DataType::Date32,
        DataType::Dictionary(_, value) => client_type(value, time_zone),
        DataType::List(f)
        | DataType::LargeList(f)
        | DataType::ListView(f)
        | DataType::LargeListView(f)
        | DataType::FixedSizeList(f, _) => DataType::List(client_field(f, time_zone)),
        _ if is_variant(data_type) => DataType::Struct(variant_fields(&DataType::Binary)),
        _ if collation::is_collated(data_type) => DataType::Utf8,
        DataType::Struct(fields) => {
            DataType::Struct(numbered_duplicates(fields.iter().map(|f| client_field(f, time_zone)).collect()))
        }
        DataType::Map(f, sorted) => DataType::Map(client_field(f, time_zone), *sorted),
        other => other.clone(),
    }
}

/// Renames the fields that share a name `x` to `x_0`, `x_1` and so on.
fn numbered_duplicates(fields: Fields) -> Fields {
    let mut last_numbers: HashMap<&str, usize> = HashMap::new();
    let numbers: Vec<usize> =
        fields.iter().map(|f| *last_numbers.entry(f.name()).and_modify(|last| *last += 1).or_default()).collect();
    let renamed = fields.iter().zip(numbers).map(|(field, number)| match last_numbers[field.name().as_str()] {
        0 => Arc::clone(field),
        _ => Arc::new(field.as_ref().clone().with_name(format!("{}_{number}", field.name()))),
    });
    renamed.collect()
}

/// Casts a batch's columns to the types of [`client_schema`].
pub fn to_client(batch: &RecordBatch, schema: &SchemaRef) -> Result<RecordBatch, SparkError> {
    let columns = batch.columns().iter().zip(schema.fields());
    let columns = columns.map(|(column, field)| conform(&collation::stripped(column)?, field));
    let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
    Ok(RecordBatch::try_new_with_options(Arc::clone(schema), columns.collect::<Result<_, SparkError>>()?, &options)?)
}

/// Casts a column to the type of `field`, which must be able to hold its values.
pub fn conform(column: &ArrayRef, field: &Field) -> Result<ArrayRef, SparkError> {
    if column.data_type() == field.data_type() {
        return Ok(Arc::clone(column));
    }
    Ok(arrow::compute::cast(column, field.data_type())?)
}

/// Casts a batch to exactly this schema: a plan may declare `Utf8View` and produce `Utf8`.
pub fn conformed(batch: &RecordBatch, schema: &SchemaRef) -> Result<RecordBatch, SparkError> {
    let columns = batch.columns().iter().zip(schema.fields()).map(|(column, field)| conform(column, field));
    let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
    Ok(RecordBatch::try_new_with_options(Arc::clone(schema), columns.collect::<Result<_, _>>()?, &options)?)
}

/// The key in the metadata of the field `metadata` that marks a struct as a variant.
const VARIANT_TAG: &str = "variant";

/// The fields of a variant's struct, with one of Arrow's binary types.
pub(crate) fn variant_fields(binary: &DataType) -> Fields {
    let [value, metadata] = ["value", "metadata"].map(|name| Field::new(name, binary.clone(), false));
    vec![value, metadata.with_metadata([(VARIANT_TAG.to_owned(), "true".to_owned())].into())].into()
}

/// The Arrow type of VARIANT in the engine.
pub fn variant_type() -> DataType {
    DataType::Struct(variant_fields(&DataType::BinaryView))
}

pub fn is_variant(data_type: &DataType) -> bool {
    let DataType::Struct(fields) = data_type else { return false };
    fields.len() == 2
        && fields.iter().any(|field| field.name() == "metadata" && field.metadata().contains_key(VARIANT_TAG))
}

/// Whether a type is VARIANT or contains it at any depth.
pub fn has_variant(data_type: &DataType) -> bool {
    match data_type {
        DataType::List(inner) | DataType::Map(inner, _) => has_variant(inner.data_type()),
        DataType::Struct(fields) => is_variant(data_type) || fields.iter().any(|field| has_variant(field.data_type())),
        _ => false,
    }
}

/// The fields of a STRUCT. A VARIANT and a collated string, which are structs in Arrow too, have none.
pub fn struct_fields(data_type: &DataType) -> Option<&Fields> {
    match data_type {
        DataType::Struct(fields) if !is_variant(data_type) && !collation::is_collated(data_type) => Some(fields),
        _ => None,
    }
}

/// Whether a type is an ARRAY, a MAP or a STRUCT.
pub fn is_complex(data_type: &DataType) -> bool {
    data_type.is_nested() && !is_variant(data_type)
}

pub fn is_text(data_type: &DataType) -> bool {
    matches!(data_type, DataType::Utf8 | DataType::LargeUtf8 | DataType::Utf8View)
}

pub fn is_bytes(data_type: &DataType) -> bool {
    matches!(data_type, DataType::Binary | DataType::LargeBinary | DataType::BinaryView | DataType::FixedSizeBinary(_))
}

/// A Spark type in Spark's JSON, for `#[serde(with = "types::as_json")]`.
pub mod as_json {
    use andiron_plan::spec::{DataType, StructField, StructType};
    use andiron_plan::types::{schema_from_json, to_json};
    use serde::de::Error as _;
    use serde::{Deserialize as _, Deserializer, Serializer};

    pub fn serialize<S: Serializer>(data_type: &DataType, serializer: S) -> Result<S::Ok, S::Error> {
        let fields = vec![StructField::new("value", data_type.clone(), true)];
        serializer.serialize_str(&to_json(&DataType::Struct(StructType { fields })))
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<DataType, D::Error> {
        let mut schema = schema_from_json(&String::deserialize(deserializer)?).map_err(D::Error::custom)?;
        schema.fields.pop().map(|field| field.data_type).ok_or_else(|| D::Error::missing_field("value"))
    }
}
