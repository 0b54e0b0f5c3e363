//! Refuses a new version that readers would refuse. What the version before has already does not count, so that a table
//! can always be repaired.

use andiron_values::SparkError;

use super::columns::check_identifier;
use super::{NAME_MAPPING, check_schema, name_mapping};
use crate::errors::validation;
use crate::metadata::TableMetadata;
use crate::schema::{Field, Type};
use crate::value::Value;

/// The numbers that Iceberg's readers parse, each with its least and its greatest value.
const READ_NUMBERS: [(&str, i64, i64); 5] = [
    ("read.split.target-size", 1, i64::MAX),
    ("read.split.metadata-target-size", 1, i64::MAX),
    ("read.split.planning-lookback", 1, i32::MAX as i64),
    ("read.split.open-file-cost", 0, i64::MAX),
    ("read.parquet.vectorization.batch-size", 1, i32::MAX as i64),
];

/// `old` is none for a new table.
pub(crate) fn check_readable(old: Option<&TableMetadata>, new: &TableMetadata) -> Result<(), SparkError> {
    let changed =
        |key: &str| new.properties.get(key).filter(|value| old.and_then(|old| old.properties.get(key)) != Some(value));
    if changed(NAME_MAPPING).is_some() {
        name_mapping(new)?;
    }
    for (key, least, greatest) in READ_NUMBERS {
        if changed(key).is_some_and(|text| !text.parse().is_ok_and(|number: i64| (least..=greatest).contains(&number)))
        {
            return Err(validation(format!("Table property {key} must be an integer from {least} to {greatest}")));
        }
    }

    let schema = new.schema();
    if old.is_some_and(|old| old.current_schema_id == new.current_schema_id) {
        return Ok(());
    }
    check_schema(schema, new.format_version)?;
    schema.identifier_field_ids.iter().try_for_each(|id| check_identifier(schema, *id))?;
    let is_new = |field: &&Field| old.is_none_or(|old| field.id > old.last_column_id);
    schema.all_fields().filter(is_new).try_for_each(check_new_field)
}

fn check_new_field(Field { name, field_type, initial_default, write_default, .. }: &Field) -> Result<(), SparkError> {
    if *field_type == Type::Unknown {
        return Err(SparkError::unsupported(format!("the type VOID for the new field {name} of an Iceberg table")));
    }
    let mut defaults = initial_default.iter().chain(write_default).filter(|_| !field_type.is_nested());
    match defaults.find(|json| Value::from_json(json, field_type).is_none()) {
        Some(json) => {
            Err(SparkError::unsupported(format!("the type {field_type} for {name}, whose default is {json}")))
        }
        None => Ok(()),
    }
}
