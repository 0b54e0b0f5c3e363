//! Column mapping: data files identify columns by physical names and ids instead of their logical names.
//!
//! The schema of a `TableState` has passed [`apply_mode`]. Readers and writers take from it alone how a column is known in
//! files, statistics and partition values.

use std::collections::HashMap;
use std::sync::Arc;

use andiron_files::parquet::conversion::Matching;
use andiron_files::parquet::field_ids::{FieldIds, NumberedField};
use andiron_plan::spec::{DataType as SparkType, StructField, StructType};
use andiron_plan::types::catalog_string;
use andiron_values::{Exception, SparkError, types};
use arrow::datatypes::{DataType, Field, Fields, Schema, SchemaRef};
use parquet::arrow::PARQUET_FIELD_ID_META_KEY;
use serde_json::{Map, Value};

use super::schema::type_changes::TYPE_CHANGES;
use super::schema::{HIGH_WATER_MARK, for_each_field};

const PREFIX: &str = "delta.columnMapping.";
const MODE: &str = "delta.columnMapping.mode";
pub const MAX_ID: &str = "delta.columnMapping.maxColumnId";
const ID: &str = "delta.columnMapping.id";
const PHYSICAL_NAME: &str = "delta.columnMapping.physicalName";

fn mode(configuration: &Map<String, Value>) -> String {
    configuration.get(MODE).and_then(Value::as_str).unwrap_or("none").to_ascii_lowercase()
}

/// Whether a table with this configuration maps its columns, by name or by id.
pub fn is_mapped(configuration: &Map<String, Value>) -> Result<bool, SparkError> {
    match mode(configuration).as_str() {
        "none" => Ok(false),
        "name" | "id" => Ok(true),
        other => Err(SparkError::unsupported(format!("the value {other} of {MODE}"))),
    }
}

/// Makes a stored schema agree with the table's mode. Old versions of Delta left physical names and ids in the copies of
/// mapped tables, whose files do not have them.
pub fn apply_mode(schema: &mut StructType, configuration: &Map<String, Value>) {
    if mode(configuration) == "none" {
        for_each_field(schema, &mut |field| field.metadata.retain(|key, _| !key.starts_with(PREFIX)));
    } else {
        for_each_field(schema, &mut |field| {
            field.metadata.entry(PHYSICAL_NAME).or_insert_with(|| field.name.clone().into());
        });
    }
}

/// Checks a change of the mode. A table that begins to map its columns keeps their names as the physical ones.
pub fn change_mode(
    schema: &mut StructType,
    before: &Map<String, Value>,
    after: &Map<String, Value>,
) -> Result<(), SparkError> {
    match (mode(before).as_str(), mode(after).as_str()) {
        (old, new) if old == new => {}
        ("none", "name") => apply_mode(schema, after),
        (old, new) => {
            let message = format!("Changing column mapping mode from '{old}' to '{new}' is not supported.");
            let class = "DELTA_UNSUPPORTED_COLUMN_MAPPING_MODE_CHANGE";
            return Err(SparkError::new(Exception::Unsupported, class, "0AKDC", message));
        }
    }
    Ok(())
}

/// The name of a column in the files, the statistics and the partition values of the log.
pub fn physical_name(field: &StructField) -> &str {
    field.metadata.get(PHYSICAL_NAME).and_then(Value::as_str).unwrap_or(&field.name)
}

/// Removes the metadata that describes the files of the table that the rows came from. Also removes other
/// Delta metadata and defaults, unless the user has `declared` the columns.
pub fn strip_metadata(schema: &mut StructType, declared: bool) {
    for_each_field(schema, &mut |field| {
        field.metadata.retain(|key, _| {
            let is_rule = key.starts_with("delta.") || key == "CURRENT_DEFAULT" || key == "EXISTS_DEFAULT";
            let is_of_files = key.starts_with(PREFIX) || key == TYPE_CHANGES || key == HIGH_WATER_MARK;
            !is_of_files && (declared || !is_rule)
        });
    });
}

fn max_id(configuration: &Map<String, Value>) -> Option<i64> {
    configuration.get(MAX_ID)?.as_str()?.parse().ok()
}

/// Gives a restored configuration the higher of the two last ids. After REPLACE TABLE, that can be the earlier one.
pub fn keep_max_id(restored: &mut Map<String, Value>, current: &Map<String, Value>) {
    if let Some(id) = max_id(restored).max(max_id(current)) {
        restored.insert(MAX_ID.to_owned(), id.to_string().into());
    }
}

/// Assigns a physical name and the next id to each column and field that has none.
pub fn assign(schema: &mut StructType, configuration: &mut Map<String, Value>) {
    let mut last = max_id(configuration).unwrap_or(0);
    for_each_field(schema, &mut |field| last = last.max(field.metadata.get(ID).and_then(Value::as_i64).unwrap_or(0)));
    for_each_field(schema, &mut |field| {
        if !field.metadata.contains_key(ID) {
            last += 1;
            field.metadata.insert(ID.to_owned(), last.into());
        }
        if !field.metadata.contains_key(PHYSICAL_NAME) {
            field.metadata.insert(PHYSICAL_NAME.to_owned(), format!("col-{}", uuid::Uuid::new_v4()).into());
        }
    });
    configuration.insert(MAX_ID.to_owned(), last.to_string().into());
}

/// Copies the old physical names and ids to the columns and fields that `overwriteSchema` leaves unchanged.
pub fn reuse(schema: &mut StructType, old: &StructType) {
    fn within(data_type: &mut SparkType, old: &SparkType) {
        match (data_type, old) {
            (SparkType::Struct(fields), SparkType::Struct(old)) => reuse(fields, old),
            (SparkType::Array { element, .. }, SparkType::Array { element: old, .. }) => within(element, old),
            (SparkType::Map { key, value, .. }, SparkType::Map { key: old_key, value: old_value, .. }) => {
                within(key, old_key);
                within(value, old_value);
            }
            _ => {}
        }
    }

    for field in &mut schema.fields {
        let Some(old) = super::schema::field(old, &field.name) else { continue };
        if catalog_string(&old.data_type) == catalog_string(&field.data_type) {
            let mapping = [ID, PHYSICAL_NAME]
                .into_iter()
                .filter_map(|key| Some((key.to_owned(), old.metadata.get(key)?.clone())));
            field.metadata.extend(mapping);
        }
        within(&mut field.data_type, &old.data_type);
    }
}

/// The schema of the data files, with physical names and field ids if the columns are mapped.
pub fn file_schema(schema: &StructType) -> Result<SchemaRef, SparkError> {
    Ok(Arc::new(Schema::new(file_fields(schema)?)))
}

fn file_fields(schema: &StructType) -> Result<Fields, SparkError> {
    schema.fields.iter().map(|field| Ok(Arc::new(file_field(field)?))).collect()
}

fn file_field(field: &StructField) -> Result<Field, SparkError> {
    let named = Field::new(physical_name(field), file_type(&field.data_type)?, true);
    Ok(match field.metadata.get(ID).and_then(Value::as_i64) {
        Some(id) => named.with_metadata(HashMap::from([(PARQUET_FIELD_ID_META_KEY.to_owned(), id.to_string())])),
        None => named,
    })
}

fn file_type(data_type: &SparkType) -> Result<DataType, SparkError> {
    Ok(match data_type {
        SparkType::Struct(fields) => DataType::Struct(file_fields(fields)?),
        SparkType::Array { element, .. } => DataType::List(Arc::new(Field::new("element", file_type(element)?, true))),
        SparkType::Map { key, value, .. } => {
            let pair = [Field::new("key", file_type(key)?, false), Field::new("value", file_type(value)?, true)];
            DataType::Map(Arc::new(Field::new("entries", DataType::Struct(Fields::from(pair.to_vec())), false)), false)
        }
        SparkType::Udt(udt) => file_type(&udt.sql_type)?,
        other => types::to_arrow(other)?,
    })
}

/// How a scan finds the columns of [`file_schema`]. In the mode `id` the files may have other names for them.
pub fn matching(schema: &StructType, configuration: &Map<String, Value>) -> Matching {
    let columns = if mode(configuration) == "id" { numbered_fields(schema) } else { Vec::new() };
    if columns.is_empty() {
        return Matching::default();
    }
    let ids = FieldIds { columns, has_mapping: true, refuses_unmatched: true };
    Matching { case_sensitive: true, ids: Some(Arc::new(ids)), ..Matching::default() }
}

fn numbered_fields(schema: &StructType) -> Vec<NumberedField> {
    let numbered = |field: &StructField| {
        let id = field.metadata.get(ID)?.as_i64()?.try_into().ok()?;
        Some(numbered(id, physical_name(field), &field.data_type))
    };
    schema.fields.iter().filter_map(numbered).collect()
}

fn numbered(id: i32, name: &str, data_type: &SparkType) -> NumberedField {
    // The parts of arrays and maps are matched by position.
    let children = match data_type {
        SparkType::Struct(fields) => numbered_fields(fields),
        SparkType::Array { element, .. } => vec![numbered(id, "element", element)],
        SparkType::Map { key, value, .. } => vec![numbered(id, "key", key), numbered(id, "value", value)],
        _ => Vec::new(),
    };
    NumberedField { id, name: name.to_owned(), mapped_names: vec![name.to_owned()], children }
}

#[cfg(test)]
mod tests {
    use andiron_plan::types::schema_from_ddl;
    use serde_json::{Map, json};

    use super::{assign, file_schema, physical_name, strip_metadata};

    #[test]
    fn only_new_columns_get_physical_names_and_ids() {
        let mut schema = schema_from_ddl("a INT, s STRUCT<b: INT, c: ARRAY<STRUCT<d: INT>>>").unwrap();
        let mut configuration = Map::new();
        assign(&mut schema, &mut configuration);
        assert_eq!(configuration["delta.columnMapping.maxColumnId"], json!("5"));
        let first = physical_name(&schema.fields[0]).to_owned();
        assert!(first.starts_with("col-"), "{first}");

        schema.fields.push(schema_from_ddl("e INT").unwrap().fields.remove(0));
        assign(&mut schema, &mut configuration);
        assert_eq!(physical_name(&schema.fields[0]), first);
        assert_eq!(schema.fields[2].metadata["delta.columnMapping.id"], json!(6));

        let stored = file_schema(&schema).unwrap();
        assert_eq!(stored.field(0).name(), &first);
        assert_eq!(stored.field(2).metadata()["PARQUET:field_id"], "6");

        strip_metadata(&mut schema, false);
        assert_eq!(file_schema(&schema).unwrap().field(0).name(), "a");
    }
}
