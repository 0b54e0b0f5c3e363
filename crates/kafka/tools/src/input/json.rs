//! Reads fields of JSON files, with the error messages of Kafka's decoder (`org.apache.kafka.server.util.json`).

use serde_json::Value;

use crate::failure::JavaException;

const MAPPING: &str = "com.fasterxml.jackson.databind.JsonMappingException";

/// The exception for a value of the wrong type.
pub(crate) fn expected(kind: &str, value: &Value) -> JavaException {
    JavaException::new(MAPPING, format!("Expected `{kind}` value, received {value}"))
}

/// An optional field. Fails if the value is not an object.
pub(crate) fn maybe<'a>(object: &'a Value, name: &str) -> Result<Option<&'a Value>, JavaException> {
    let not_an_object = || JavaException::new(MAPPING, format!("Expected JSON object, received {object}"));
    Ok(object.as_object().ok_or_else(not_an_object)?.get(name))
}

/// A required field.
pub(crate) fn field<'a>(object: &'a Value, name: &str) -> Result<&'a Value, JavaException> {
    maybe(object, name)?.ok_or_else(|| JavaException::new(MAPPING, format!("No such field exists: `{name}`")))
}

pub(crate) fn array(value: &Value) -> Result<&Vec<Value>, JavaException> {
    value.as_array().ok_or_else(|| JavaException::new(MAPPING, format!("Expected JSON array, received {value}")))
}

pub(crate) fn text<'a>(object: &'a Value, name: &str) -> Result<&'a str, JavaException> {
    let value = field(object, name)?;
    value.as_str().ok_or_else(|| expected("String", value))
}

pub(crate) fn int(object: &Value, name: &str) -> Result<i32, JavaException> {
    as_int(field(object, name)?)
}

pub(crate) fn as_int(value: &Value) -> Result<i32, JavaException> {
    value.as_i64().and_then(|number| i32::try_from(number).ok()).ok_or_else(|| expected("Integer", value))
}

pub(crate) fn long(object: &Value, name: &str) -> Result<i64, JavaException> {
    let value = field(object, name)?;
    value.as_i64().ok_or_else(|| expected("Long", value))
}
