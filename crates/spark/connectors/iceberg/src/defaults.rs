//! The default values of fields, which format 3 has: one for the files that lack a field, and one for writes that do.

use andiron_iceberg_metadata::schema::{Field, Schema, Type};
use andiron_iceberg_metadata::value::Value;
use andiron_plan::spec::{CastMode, Expr, StructField, StructType};
use andiron_plan::sql;
use andiron_values::SparkError;
use datafusion::common::ScalarValue;
use serde_json::Value as Json;

use crate::types;

/// Selects one of the two defaults.
type Kind = fn(&Field) -> Option<&Json>;

pub(crate) fn initial(field: &Field) -> Result<Option<ScalarValue>, SparkError> {
    field.initial_default.as_ref().map(|json| scalar(field, json, |it| it.initial_default.as_ref())).transpose()
}

pub(crate) fn written(field: &Field) -> Result<Option<ScalarValue>, SparkError> {
    field.write_default.as_ref().map(|json| scalar(field, json, |it| it.write_default.as_ref())).transpose()
}

/// The default of a struct leaves those of its fields in force.
fn member<'a>(of_struct: &'a Json, field: &'a Field, kind: Kind) -> &'a Json {
    of_struct.get(field.id.to_string()).or(kind(field)).unwrap_or(&Json::Null)
}

fn scalar(field: &Field, json: &Json, kind: Kind) -> Result<ScalarValue, SparkError> {
    let of = &field.field_type;
    match (of, json) {
        (_, Json::Null) => types::to_scalar(None, of),
        (Type::Struct(fields), Json::Object(_)) => {
            let values = fields.iter().map(|field| scalar(field, member(json, field, kind), kind));
            types::to_struct(values.collect::<Result<_, _>>()?, &types::arrow_type(of)?)
        }
        _ => match Value::from_json(json, of) {
            Some(value) => types::to_scalar(Some(&value), of),
            None => Err(SparkError::unsupported(format!("the default {json} of the field {} ({of})", field.name))),
        },
    }
}

/// The default of a write in SQL, before its cast to the type.
fn text(of: &Type, json: &Json) -> String {
    let all = |of: &Type, items: &Json| {
        Vec::from_iter(items.as_array().into_iter().flatten().map(|it| text(of, it))).join(", ")
    };
    match (of, json) {
        (Type::Struct(fields), Json::Object(_)) => {
            let values = fields.iter().map(|it| text(&it.field_type, member(json, it, |it| it.write_default.as_ref())));
            format!("struct({})", Vec::from_iter(values).join(", "))
        }
        (Type::List(element), Json::Array(_)) => format!("array({})", all(&element.field_type, json)),
        (Type::Map(entry), Json::Object(_)) => {
            let keys = all(&entry[0].field_type, &json["keys"]);
            format!("map_from_arrays(array({keys}), array({}))", all(&entry[1].field_type, &json["values"]))
        }
        (Type::Binary | Type::Fixed(_), Json::String(_)) => format!("X{}", text(&Type::String, json)),
        (_, Json::String(value)) => format!("'{}'", value.replace('\\', r"\\").replace('\'', r"\'")),
        _ => json.to_string(),
    }
}

/// The value of the keyword DEFAULT; none for null.
pub(crate) fn expression(field: &Field) -> Result<Option<Expr>, SparkError> {
    let Some(json) = &field.write_default else { return Ok(None) };
    let expr = Box::new(sql::expression(&text(&field.field_type, json))?);
    Ok(Some(Expr::Cast { expr, data_type: types::spark_type(&field.field_type)?, mode: CastMode::Ansi }))
}

/// The columns with the defaults in their metadata, where INSERT finds them.
pub(crate) fn declared_columns(schema: &Schema) -> Result<StructType, SparkError> {
    let mut columns = types::to_spark(schema)?;
    for (column, field) in columns.fields.iter_mut().zip(&schema.fields) {
        if let Some(json) = &field.write_default {
            column.metadata.insert(StructField::DEFAULT.to_owned(), text(&field.field_type, json).into());
        }
    }
    Ok(columns)
}
