//! The definition of a table and its changes, with Iceberg's rules for ids and names.

mod checks;
mod columns;
mod layout;
mod name_mapping;
mod properties;

use std::collections::{HashMap, HashSet};

use andiron_values::{Exception, SparkError};

pub(crate) use self::checks::check_readable;
pub use self::columns::SchemaUpdate;
pub use self::layout::{Dropped, Term, change_partitioning, partition_fields, sort_source};
pub use self::name_mapping::{Mapped, NAME_MAPPING, name_mapping};
pub use self::properties::{FORMAT_VERSION, set_properties};
use crate::Properties;
use crate::draft::Draft;
use crate::errors::validation;
use crate::metadata::TableMetadata;
use crate::partition::{PartitionSpec, SortOrder};
use crate::schema::{Field, Schema, Type};
use crate::snapshot::MAIN;
use crate::transform::Transform;

const FORMAT_VERSION_DEFAULT: u8 = 2;

/// What CREATE TABLE or REPLACE TABLE says of a table.
#[derive(Debug, Clone, Default)]
pub struct Definition {
    /// Their ids do not count.
    pub fields: Vec<Field>,
    pub partitioning: Vec<Term>,
    pub properties: Properties,
    /// None for the catalog's choice, or the place of the table that is replaced.
    pub location: Option<String>,
}

impl Definition {
    /// The metadata of a new table.
    pub fn metadata(&self) -> Result<TableMetadata, SparkError> {
        let version = properties::format_version(&self.properties)?.unwrap_or(FORMAT_VERSION_DEFAULT);
        let schema = self.schema(Ids { last: 0, known: HashMap::new() }, version)?;
        let spec = PartitionSpec { spec_id: 0, fields: layout::new_fields(&schema, &self.partitioning)? };
        let (location, properties) = (self.location.clone().unwrap_or_default(), self.stored_properties(&schema)?);
        let metadata = TableMetadata::new(version, location, schema, spec, SortOrder::default(), properties);
        metadata.check_writable().map(|()| metadata)
    }

    /// Makes a table empty and gives it this definition. Its snapshots stay, and so do its other properties.
    pub fn replace(&self, draft: &mut Draft) -> Result<(), SparkError> {
        let old = draft.metadata();
        let version = properties::format_version(&self.properties)?.unwrap_or(old.format_version);
        let schema = self.schema(Ids { last: old.last_column_id, known: self.kept_ids(old) }, version)?;
        let spec = layout::replacement(old, layout::new_fields(&schema, &self.partitioning)?)?;
        layout::check_names(&schema, &spec)?;

        draft.upgrade(version)?;
        draft.metadata().partition_specs.iter().try_for_each(|spec| layout::check_names(&schema, &spec.fields))?;
        draft.remove_reference(MAIN);
        draft.set_properties(self.stored_properties(&schema)?);
        draft.set_schema(schema);
        draft.set_spec(spec);
        draft.set_sort_order(Vec::new());
        if let Some(location) = &self.location {
            draft.set_location(location.clone());
        }
        Ok(())
    }

    /// A field keeps the id that its name has, unless an earlier spec or order cannot transform its new type. Iceberg
    /// keeps that one too, and then fails to load the table.
    fn kept_ids(&self, old: &TableMetadata) -> HashMap<String, i32> {
        let specs = old.partition_specs.iter().flat_map(|spec| &spec.fields).map(|it| (it.source_id, &it.transform));
        let orders = old.sort_orders.iter().flat_map(|order| &order.fields).map(|it| (it.source_id, &it.transform));
        let uses = Vec::from_iter(specs.chain(orders.filter(|(_, transform)| **transform != Transform::Identity)));
        let mut taken = HashSet::new();
        let kept = |(name, new): (String, &Field)| {
            let id = find_field(&old.schema().fields, &name)?.id;
            let fits = uses.iter().all(|(source, transform)| *source != id || transform.accepts(&new.field_type));
            (fits && taken.insert(id)).then_some((name, id))
        };
        full_names(&self.fields).into_iter().filter_map(kept).collect()
    }

    fn schema(&self, mut ids: Ids, format_version: u8) -> Result<Schema, SparkError> {
        let mut schema = Schema::new(self.fields.clone());
        ids.assign(&mut schema.fields, "")?;
        check_schema(&schema, format_version).map(|()| schema)
    }

    fn stored_properties(&self, schema: &Schema) -> Result<Properties, SparkError> {
        let mut stored = properties::unreserved(&self.properties)?;
        stored.entry("write.parquet.compression-codec".to_owned()).or_insert_with(|| "zstd".to_owned());
        properties::check_columns(&stored, schema).map(|()| stored)
    }
}

/// The source of the ids of fields.
struct Ids {
    last: i32,
    /// The ids to use again, by full names.
    known: HashMap<String, i32>,
}

impl Ids {
    /// Numbers all fields of a level before their children.
    fn assign(&mut self, fields: &mut [Field], prefix: &str) -> Result<(), SparkError> {
        for field in fields.iter_mut() {
            field.id = match self.known.remove(&format!("{prefix}{}", field.name)) {
                Some(id) => id,
                None => next_id(&mut self.last)?,
            };
        }
        let assign_children =
            |field: &mut Field| self.assign(field.field_type.children_mut(), &format!("{prefix}{}.", field.name));
        fields.iter_mut().try_for_each(assign_children)
    }
}

fn next_id(last: &mut i32) -> Result<i32, SparkError> {
    *last = last.checked_add(1).ok_or_else(|| validation("The table has used all field ids"))?;
    Ok(*last)
}

/// The fields at every depth, with names such as `points.element.x`.
pub fn full_names(fields: &[Field]) -> Vec<(String, &Field)> {
    let mut names = Vec::new();
    for field in fields {
        names.push((field.name.clone(), field));
        let children = full_names(field.field_type.children()).into_iter();
        names.extend(children.map(|(name, child)| (format!("{}.{name}", field.name), child)));
    }
    names
}

/// Finds a field by its full name, in which `element` and `value` may be left out before the field of a struct.
pub fn find_field<'a>(fields: &'a [Field], name: &str) -> Option<&'a Field> {
    let below = |field: &'a Field| {
        let rest = name.strip_prefix(&field.name)?.strip_prefix('.')?;
        let children = field.field_type.children();
        find_field(children, rest).or_else(|| match (&field.field_type, &children.last()?.field_type) {
            (Type::List(_) | Type::Map(_), Type::Struct(fields)) => find_field(fields, rest),
            _ => None,
        })
    };
    fields.iter().find(|field| field.name == name).or_else(|| fields.iter().find_map(below))
}

/// Refuses types that a format version lacks, and two fields with one full name.
pub fn check_schema(schema: &Schema, format_version: u8) -> Result<(), SparkError> {
    let mut ids = HashMap::new();
    for (name, Field { id, field_type, .. }) in full_names(&schema.fields) {
        if format_version < 3 && matches!(field_type, Type::Unknown | Type::Variant) {
            let message = format!(
                "Invalid schema for v{format_version}:\n- Invalid type for {name}: {field_type} is not supported until v3"
            );
            return Err(SparkError::plain(Exception::Spark, message));
        }
        if let Some(other) = ids.insert(name.clone(), id) {
            return Err(validation(format!("Invalid schema: multiple fields for name {name}: {other} and {id}")));
        }
    }
    Ok(())
}
