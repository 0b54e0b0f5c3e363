//! New partition specs and sort keys. In format 1 the id of a partition field is its position, so a field that is
//! dropped stays with the transform `void`.

use std::collections::{BTreeMap, HashSet};

use andiron_values::SparkError;

use super::{find_field, full_names, next_id};
use crate::draft::Draft;
use crate::errors::validation;
use crate::metadata::TableMetadata;
use crate::partition::{FIRST_FIELD_ID, PartitionField};
use crate::schema::{Field, Schema, Type};
use crate::transform::Transform;

/// A transform of the field with a full name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Term {
    pub transform: Transform,
    pub column: String,
}

impl Term {
    fn source<'a>(&self, schema: &'a Schema) -> Result<&'a Field, SparkError> {
        let Self { transform, column } = self;
        let source = find_field(&schema.fields, column).ok_or_else(|| {
            validation(format!("Cannot find field '{column}' in struct: {}", Type::Struct(schema.fields.clone())))
        })?;
        if *transform != Transform::Identity && !transform.accepts(&source.field_type) {
            return Err(validation(format!("Invalid source type {} for transform: {transform}", source.field_type)));
        }
        Ok(source)
    }

    /// The id of a field that has one value in each row. `verb` says in the error what it is for.
    fn single_source(&self, schema: &Schema, verb: &str) -> Result<i32, SparkError> {
        let Field { id, field_type, .. } = self.source(schema)?;
        if !self.transform.accepts(field_type) {
            return Err(validation(format!("Cannot {verb} by non-primitive source field: {field_type}")));
        }
        let mut types = schema.path(*id).into_iter().flatten().map(|field| &field.field_type);
        match types.find(|of| matches!(of, Type::List(_) | Type::Map(_))) {
            Some(parent) => Err(validation(format!("Invalid {verb} field parent: {parent}"))),
            None => Ok(*id),
        }
    }

    /// A field that ALTER TABLE adds has the number of its transform in its name, and one of CREATE TABLE has not.
    fn field_name(&self, has_number: bool) -> String {
        let column = &self.column;
        match self.transform {
            Transform::Identity => column.clone(),
            Transform::Bucket(count) if has_number => format!("{column}_bucket_{count}"),
            Transform::Bucket(_) => format!("{column}_bucket"),
            Transform::Truncate(width) if has_number => format!("{column}_trunc_{width}"),
            Transform::Truncate(_) => format!("{column}_trunc"),
            ref other => format!("{column}_{other}"),
        }
    }

    fn shown(&self) -> String {
        match &self.transform {
            Transform::Identity => format!("ref(name=\"{}\")", self.column),
            transform => format!("{transform}(ref(name=\"{}\"))", self.column),
        }
    }
}

fn shown(PartitionField { name, transform, source_id, field_id }: &PartitionField) -> String {
    format!("{field_id}: {name}: {transform}({source_id})")
}

fn is_same(a: &PartitionField, b: &PartitionField) -> bool {
    a.source_id == b.source_id && a.transform == b.transform
}

/// Gives the name of a void field to another one.
fn release_name(fields: &mut [PartitionField], name: &str) {
    for field in fields.iter_mut().filter(|field| field.transform == Transform::Void && field.name == name) {
        field.name = format!("{name}_{}", field.field_id);
    }
}

/// The source id of a sort key.
pub fn sort_source(schema: &Schema, term: &Term, is_case_sensitive: bool) -> Result<i32, SparkError> {
    let mut names = full_names(&schema.fields).into_iter().map(|(name, _)| name);
    let is_exact = is_case_sensitive || find_field(&schema.fields, &term.column).is_some();
    let other = names.find(|name| !is_exact && name.to_lowercase() == term.column.to_lowercase());
    Term { column: other.unwrap_or_else(|| term.column.clone()), ..term.clone() }.single_source(schema, "sort")
}

/// The partition fields of a new table.
pub(super) fn new_fields(schema: &Schema, terms: &[Term]) -> Result<Vec<PartitionField>, SparkError> {
    let is_time = |it: &Transform| matches!(it, Transform::Year | Transform::Month | Transform::Day | Transform::Hour);
    let mut fields: Vec<PartitionField> = Vec::new();
    for (field_id, term) in (FIRST_FIELD_ID..).zip(terms) {
        let (name, transform) = (term.field_name(false), term.transform.clone());
        if transform != Transform::Identity && find_field(&schema.fields, &name).is_some() {
            let message = format!("Cannot create partition from name that exists in schema: {name}");
            return Err(SparkError::illegal_argument(message));
        }
        // Here a nested source is reported as such, whatever the transform.
        Term { transform: Transform::Identity, ..term.clone() }.single_source(schema, "partition")?;
        let new = PartitionField { name, transform, source_id: term.single_source(schema, "partition")?, field_id };
        let is_redundant = |it: &&PartitionField| it.source_id == new.source_id && is_time(&it.transform);
        if let Some(old) = fields.iter().find(is_redundant).filter(|_| is_time(&new.transform)) {
            let message = format!("Cannot add redundant partition: {} conflicts with {}", shown(old), shown(&new));
            return Err(SparkError::illegal_argument(message));
        }
        fields.push(new);
    }
    check_names(schema, &fields).map(|()| fields)
}

/// Fails if names are not distinct, or if a partition field has the name of a column other than its source.
pub(super) fn check_names(schema: &Schema, fields: &[PartitionField]) -> Result<(), SparkError> {
    let mut names = HashSet::new();
    for PartitionField { name, source_id, .. } in fields {
        let is_other = find_field(&schema.fields, name).is_some_and(|column| column.id != *source_id);
        let message = if is_other && schema.field(*source_id).is_some() {
            "Cannot create identity partition sourced from different field in schema"
        } else if name.is_empty() {
            "Cannot use empty partition name"
        } else if !names.insert(name) {
            "Cannot use partition name more than once"
        } else {
            continue;
        };
        return Err(SparkError::illegal_argument(format!("{message}: {name}")));
    }
    Ok(())
}

/// Fits the ids of a replaced table's new fields to those of its earlier specs.
pub(super) fn replacement(
    old: &TableMetadata,
    new_fields: Vec<PartitionField>,
) -> Result<Vec<PartitionField>, SparkError> {
    let mut last_id = old.last_partition_id;
    let kept = if old.format_version == 1 { &old.spec().fields[..] } else { &[] };
    let mut fields = Vec::from_iter(kept.iter().map(|it| PartitionField { transform: Transform::Void, ..it.clone() }));
    for mut new in new_fields {
        let at = kept.iter().position(|field| is_same(field, &new));
        let earlier = old.partition_specs.iter().flat_map(|spec| &spec.fields).filter(|field| is_same(field, &new));
        let earlier = earlier.map(|field| field.field_id).max().filter(|_| old.format_version > 1);
        new.field_id = at.map(|at| kept[at].field_id).or(earlier).map_or_else(|| next_id(&mut last_id), Ok)?;
        release_name(&mut fields, &new.name);
        match at {
            Some(at) => fields[at] = new,
            None => fields.push(new),
        }
    }
    Ok(fields)
}

/// A partition field to drop.
pub enum Dropped {
    Name(String),
    Term(Term),
}

/// Drops a partition field, adds one with an optional name, or both.
pub fn change_partitioning(
    draft: &mut Draft,
    dropped: Option<Dropped>,
    added: Option<(&Term, Option<&str>)>,
) -> Result<(), SparkError> {
    let metadata = draft.metadata();
    let (schema, old) = (metadata.schema(), &metadata.spec().fields);
    if let Some(field) = old.iter().find(|field| matches!(field.transform, Transform::Unknown(_))) {
        let message = format!("Cannot update partition spec with unknown transform: {}", shown(field));
        return Err(SparkError::illegal_argument(message));
    }
    let dropped = dropped.map(|dropped| dropped_index(schema, old, dropped)).transpose()?;
    let mut fields = old.clone();
    match dropped {
        Some(at) if metadata.format_version == 1 => fields[at].transform = Transform::Void,
        Some(at) => drop(fields.remove(at)),
        None => {}
    }

    if let Some((term, name)) = added {
        let (source_id, transform) = (term.single_source(schema, "partition")?, term.transform.clone());
        match old.iter().position(|field| field.source_id == source_id && field.transform == transform) {
            // Replacing a field by itself renames it.
            Some(at) if dropped == Some(at) => {
                fields.clone_from(old);
                if let Some(name) = name {
                    release_name(&mut fields, name);
                    name.clone_into(&mut fields[at].name);
                }
            }
            Some(at) => {
                let (name, term, other) = (name.unwrap_or("null"), term.shown(), shown(&old[at]));
                let message = format!("Cannot add duplicate partition field {name}={term}, conflicts with {other}");
                return Err(SparkError::illegal_argument(message));
            }
            None => {
                let given = name.map_or_else(|| term.field_name(true), str::to_owned);
                let new = PartitionField { name: given, transform, source_id, field_id: 0 };
                append(metadata, &mut fields, new, name.is_some())?;
            }
        }
    }
    check_names(schema, &fields)?;
    draft.set_spec(fields);
    Ok(())
}

fn dropped_index(schema: &Schema, fields: &[PartitionField], dropped: Dropped) -> Result<usize, SparkError> {
    let (found, shown) = match dropped {
        Dropped::Name(name) => (fields.iter().position(|field| field.name == name), name),
        Dropped::Term(term) => {
            let id = term.source(schema)?.id;
            (fields.iter().position(|field| field.source_id == id && field.transform == term.transform), term.shown())
        }
    };
    found.ok_or_else(|| SparkError::illegal_argument(format!("Cannot find partition field to remove: {shown}")))
}

/// From format 2 on, a field that an earlier spec had comes back with its id and name.
fn append(
    metadata: &TableMetadata,
    fields: &mut Vec<PartitionField>,
    mut new: PartitionField,
    is_named: bool,
) -> Result<(), SparkError> {
    // A table that had format 1 may still have the id in a void field.
    let is_free = |id| metadata.format_version > 1 && fields.iter().all(|field| field.field_id != id);
    let mut earlier = metadata.partition_specs.iter().flat_map(|spec| &spec.fields);
    match earlier.find(|old| is_same(old, &new) && (!is_named || old.name == new.name) && is_free(old.field_id)) {
        Some(old) => new.clone_from(old),
        None => new.field_id = next_id(&mut { metadata.last_partition_id })?,
    }
    release_name(fields, &new.name);
    if fields.iter().any(|field| field.name == new.name) {
        return Err(SparkError::illegal_argument(format!("Cannot add duplicate partition field name: {}", new.name)));
    }
    fields.push(new);
    Ok(())
}

/// The partition fields of all specs whose sources the table still has, each with its latest name, by their ids.
pub fn partition_fields(metadata: &TableMetadata) -> Result<Vec<Field>, SparkError> {
    let mut specs = Vec::from_iter(&metadata.partition_specs);
    specs.sort_by_key(|spec| std::cmp::Reverse(spec.spec_id));
    let mut by_id: BTreeMap<i32, (&PartitionField, Field)> = BTreeMap::new();
    for field in specs.iter().flat_map(|spec| &spec.fields) {
        if let Transform::Unknown(name) = &field.transform {
            return Err(validation(format!("Cannot build table partition type, unknown transforms: [{name}]")));
        }
        let Some(source) = metadata.schema().field(field.source_id) else { continue };
        let result = field.transform.result_type(&source.field_type);
        let column = || (field, Field::new(field.field_id, &field.name, false, result.clone()));
        let (later, column) = by_id.entry(field.field_id).or_insert_with(column);
        let has_void = later.transform == Transform::Void || field.transform == Transform::Void;
        if later.source_id != field.source_id || (!has_void && later.transform != field.transform) {
            return Err(validation(format!("Conflicting partition fields: ['{}', '{}']", shown(field), shown(later))));
        }
        if later.transform == Transform::Void {
            (*later, column.field_type) = (field, result);
        }
    }
    Ok(by_id.into_values().map(|(_, column)| column).collect())
}
