//! Keeps a table's name mapping current. It gives ids to the columns of files that have none.

use andiron_values::SparkError;
use serde::Deserialize;
use serde_json::{Value as Json, json};

use crate::draft::Draft;
use crate::errors::validation;
use crate::metadata::TableMetadata;
use crate::schema::{Field, Schema};

/// The property with the ids of the fields in files that have none.
pub const NAME_MAPPING: &str = "schema.name-mapping.default";

/// An entry of a name mapping.
#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Mapped {
    pub field_id: Option<i32>,
    #[serde(default)]
    pub names: Vec<String>,
    #[serde(default)]
    pub fields: Vec<Mapped>,
}

pub fn name_mapping(metadata: &TableMetadata) -> Result<Option<Vec<Mapped>>, SparkError> {
    let parsed = metadata.properties.get(NAME_MAPPING).map(|text| serde_json::from_str(text)).transpose();
    parsed.map_err(|why| {
        validation(format!("Invalid value of the property {NAME_MAPPING} of {}: {why}", metadata.location))
    })
}

/// Adds the names that the current schema has and `old` lacks. Earlier names stay until another field takes them. As in
/// Iceberg, a mapping that cannot be parsed stays as it is.
pub(super) fn follow_columns(draft: &mut Draft, old: &Schema) {
    let metadata = draft.metadata();
    let parsed = metadata.properties.get(NAME_MAPPING).and_then(|text| serde_json::from_str::<Vec<Json>>(text).ok());
    let Some(before) = parsed else { return };
    let mut mapping = before.clone();
    update(&mut mapping, &metadata.schema().fields, &old.fields);
    if mapping != before {
        draft.set_properties([(NAME_MAPPING.to_owned(), Json::from(mapping).to_string())].into());
    }
}

fn update(mapping: &mut Vec<Json>, fields: &[Field], old_fields: &[Field]) {
    for field in fields {
        let Some(old) = old_fields.iter().find(|old| old.id == field.id) else {
            release(mapping, &field.name);
            mapping.push(entry(field));
            continue;
        };
        let Some(at) = mapping.iter().position(|mapped| mapped["field-id"] == field.id) else { continue };
        if old.name != field.name {
            release(mapping, &field.name);
            let names = mapping[at]["names"].as_array().into_iter().flatten().cloned();
            mapping[at]["names"] = names.chain([field.name.as_str().into()]).collect();
        }

        let mut children = mapping[at]["fields"].as_array().cloned().unwrap_or_default();
        update(&mut children, field.field_type.children(), old.field_type.children());
        if !children.is_empty() {
            mapping[at]["fields"] = children.into();
        }
    }
}

fn release(mapping: &mut [Json], name: &str) {
    for names in mapping.iter_mut().filter_map(|mapped| mapped.get_mut("names")?.as_array_mut()) {
        names.retain(|known| known != name);
    }
}

fn entry(field: &Field) -> Json {
    let mut mapped = json!({"field-id": field.id, "names": [field.name]});
    if field.field_type.is_nested() {
        mapped["fields"] = field.field_type.children().iter().map(entry).collect();
    }
    mapped
}
