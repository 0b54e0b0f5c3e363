//! Converts data types to and from Spark Connect messages.

use crate::proto::{self as proto, data_type as p, data_type::Kind};

use crate::{
    PlanError,
    limits::TYPE_DEPTH_MAX,
    spec::{DataType, StructField, StructType},
    types::{self, Metadata, Udt},
};

pub fn data_type_from_proto(message: &proto::DataType) -> Result<DataType, PlanError> {
    read(message, 0)
}

fn field_range(start: Option<i32>, end: Option<i32>, last: u8) -> Result<(u8, u8), PlanError> {
    let start = start.unwrap_or(0);
    let end = end.unwrap_or(i32::from(last));
    match (u8::try_from(start), u8::try_from(end)) {
        (Ok(start), Ok(end)) if start <= end && end <= last => Ok((start, end)),
        _ => Err(PlanError::invalid(format!("an interval from field {start} to field {end}"))),
    }
}

fn read(message: &proto::DataType, depth: usize) -> Result<DataType, PlanError> {
    let proto::DataType { kind } = message;
    if depth > TYPE_DEPTH_MAX {
        return Err(PlanError::TooDeep { depth_max: TYPE_DEPTH_MAX });
    }

    let part = |part: &Option<Box<proto::DataType>>| read(super::required(part.as_deref(), "a data type")?, depth + 1);
    Ok(match super::required(kind.as_ref(), "the kind of a data type")? {
        Kind::Null(p::Null { type_variation_reference: _ }) => DataType::Null,
        Kind::Binary(p::Binary { type_variation_reference: _ }) => DataType::Binary,
        Kind::Boolean(p::Boolean { type_variation_reference: _ }) => DataType::Boolean,
        Kind::Byte(p::Byte { type_variation_reference: _ }) => DataType::Byte,
        Kind::Short(p::Short { type_variation_reference: _ }) => DataType::Short,
        Kind::Integer(p::Integer { type_variation_reference: _ }) => DataType::Integer,
        Kind::Long(p::Long { type_variation_reference: _ }) => DataType::Long,
        Kind::Float(p::Float { type_variation_reference: _ }) => DataType::Float,
        Kind::Double(p::Double { type_variation_reference: _ }) => DataType::Double,
        Kind::Decimal(p::Decimal { scale, precision, type_variation_reference: _ }) => {
            types::ddl::decimal(precision.unwrap_or(10), scale.unwrap_or(0))?
        }
        Kind::String(p::String { type_variation_reference: _, collation }) => match collation.as_str() {
            "" => DataType::String,
            name => types::collation::string_type(types::collation::named(name)?),
        },
        Kind::Char(p::Char { length, type_variation_reference: _ }) => DataType::Char(*length),
        Kind::VarChar(p::VarChar { length, type_variation_reference: _ }) => DataType::VarChar(*length),
        Kind::Date(p::Date { type_variation_reference: _ }) => DataType::Date,
        Kind::Timestamp(p::Timestamp { type_variation_reference: _ }) => DataType::Timestamp,
        Kind::TimestampNtz(p::TimestampNtz { type_variation_reference: _ }) => DataType::TimestampNtz,
        Kind::CalendarInterval(p::CalendarInterval { type_variation_reference: _ }) => DataType::CalendarInterval,
        Kind::YearMonthInterval(p::YearMonthInterval { start_field, end_field, type_variation_reference: _ }) => {
            let (start, end) = field_range(*start_field, *end_field, 1)?;
            DataType::YearMonthInterval { start, end }
        }
        Kind::DayTimeInterval(p::DayTimeInterval { start_field, end_field, type_variation_reference: _ }) => {
            let (start, end) = field_range(*start_field, *end_field, 3)?;
            DataType::DayTimeInterval { start, end }
        }
        Kind::Array(array) => {
            let p::Array { element_type, contains_null, type_variation_reference: _ } = array.as_ref();
            DataType::array(part(element_type)?, *contains_null)
        }
        Kind::Map(map) => {
            let p::Map { key_type, value_type, value_contains_null, type_variation_reference: _ } = map.as_ref();
            DataType::map(part(key_type)?, part(value_type)?, *value_contains_null)
        }
        Kind::Struct(p::Struct { fields, type_variation_reference: _ }) => {
            let field = |p::StructField { name, data_type, nullable, metadata }: &p::StructField| {
                Ok(StructField {
                    name: name.clone(),
                    data_type: read(super::required(data_type.as_ref(), "a field's type")?, depth + 1)?,
                    nullable: *nullable,
                    metadata: parsed_metadata(metadata.as_deref())?,
                })
            };
            DataType::structure(fields.iter().map(field).collect::<Result<Vec<_>, PlanError>>()?)
        }
        Kind::Variant(p::Variant { type_variation_reference: _ }) => DataType::Variant,
        Kind::Udt(udt) => {
            let p::Udt { r#type: _, jvm_class, python_class, serialized_python_class, sql_type } = udt.as_ref();
            DataType::from(Udt {
                jvm_class: jvm_class.clone(),
                python_class: python_class.clone(),
                serialized_python_class: serialized_python_class.clone(),
                sql_type: part(sql_type)?,
            })
        }
        Kind::Unparsed(p::Unparsed { data_type_string }) => types::schema_from_text(data_type_string)?,
        Kind::Time(p::Time { precision, type_variation_reference: _ }) => match u8::try_from(precision.unwrap_or(6)) {
            Ok(precision @ 0..=6) => DataType::Time { precision },
            _ => return Err(PlanError::invalid("a time's precision must be 0 to 6")),
        },
        Kind::Geometry(_) => return Err(PlanError::unsupported("data type GEOMETRY")),
        Kind::Geography(_) => return Err(PlanError::unsupported("data type GEOGRAPHY")),
        Kind::TimestampNtzNanos(_) | Kind::TimestampLtzNanos(_) => {
            return Err(PlanError::unsupported("timestamps in nanoseconds"));
        }
    })
}

pub(super) fn parsed_metadata(text: Option<&str>) -> Result<Metadata, PlanError> {
    match text {
        None | Some("") => Ok(Metadata::new()),
        Some(text) => {
            serde_json::from_str(text).map_err(|_| PlanError::invalid("a field's metadata is not a JSON object"))
        }
    }
}

#[must_use]
pub fn data_type_to_proto(data_type: &DataType) -> proto::DataType {
    let boxed = |data_type: &DataType| Some(Box::new(data_type_to_proto(data_type)));
    let kind = match data_type {
        DataType::Null => Kind::Null(p::Null::default()),
        DataType::Binary => Kind::Binary(p::Binary::default()),
        DataType::Boolean => Kind::Boolean(p::Boolean::default()),
        DataType::Byte => Kind::Byte(p::Byte::default()),
        DataType::Short => Kind::Short(p::Short::default()),
        DataType::Integer => Kind::Integer(p::Integer::default()),
        DataType::Long => Kind::Long(p::Long::default()),
        DataType::Float => Kind::Float(p::Float::default()),
        DataType::Double => Kind::Double(p::Double::default()),
        DataType::Decimal { precision, scale } => Kind::Decimal(p::Decimal {
            precision: Some(i32::from(*precision)),
            scale: Some(i32::from(*scale)),
            type_variation_reference: 0,
        }),
        DataType::String => Kind::String(p::String::default()),
        DataType::Collated(name) => Kind::String(p::String { collation: name.clone(), type_variation_reference: 0 }),
        DataType::Char(length) => Kind::Char(p::Char { length: *length, type_variation_reference: 0 }),
        DataType::VarChar(length) => Kind::VarChar(p::VarChar { length: *length, type_variation_reference: 0 }),
        DataType::Date => Kind::Date(p::Date::default()),
        DataType::Timestamp => Kind::Timestamp(p::Timestamp::default()),
        DataType::TimestampNtz => Kind::TimestampNtz(p::TimestampNtz::default()),
        DataType::Time { precision } => {
            Kind::Time(p::Time { precision: Some(i32::from(*precision)), type_variation_reference: 0 })
        }
        DataType::CalendarInterval => Kind::CalendarInterval(p::CalendarInterval::default()),
        DataType::YearMonthInterval { start, end } => Kind::YearMonthInterval(p::YearMonthInterval {
            start_field: Some(i32::from(*start)),
            end_field: Some(i32::from(*end)),
            type_variation_reference: 0,
        }),
        DataType::DayTimeInterval { start, end } => Kind::DayTimeInterval(p::DayTimeInterval {
            start_field: Some(i32::from(*start)),
            end_field: Some(i32::from(*end)),
            type_variation_reference: 0,
        }),
        DataType::Array { element, contains_null } => Kind::Array(Box::new(p::Array {
            element_type: boxed(element),
            contains_null: *contains_null,
            type_variation_reference: 0,
        })),
        DataType::Map { key, value, value_contains_null } => Kind::Map(Box::new(p::Map {
            key_type: boxed(key),
            value_type: boxed(value),
            value_contains_null: *value_contains_null,
            type_variation_reference: 0,
        })),
        DataType::Struct(schema) => Kind::Struct(p::Struct {
            fields: schema
                .fields
                .iter()
                .map(|field| p::StructField {
                    name: field.name.clone(),
                    data_type: Some(data_type_to_proto(&field.data_type)),
                    nullable: field.nullable,
                    metadata: (!field.metadata.is_empty())
                        .then(|| serde_json::Value::Object(field.metadata.clone()).to_string()),
                })
                .collect(),
            type_variation_reference: 0,
        }),
        DataType::Variant => Kind::Variant(p::Variant::default()),
        DataType::Udt(udt) => Kind::Udt(Box::new(p::Udt {
            r#type: "udt".to_owned(),
            jvm_class: udt.jvm_class.clone(),
            python_class: udt.python_class.clone(),
            serialized_python_class: udt.serialized_python_class.clone(),
            sql_type: boxed(&udt.sql_type),
        })),
    };
    proto::DataType { kind: Some(kind) }
}

#[must_use]
pub fn schema_to_proto(schema: &StructType) -> proto::DataType {
    data_type_to_proto(&DataType::Struct(schema.clone()))
}
