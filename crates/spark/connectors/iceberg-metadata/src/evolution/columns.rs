//! Changes of a schema. Each keeps the files that were written before it readable.

use std::collections::HashMap;

use andiron_values::SparkError;

use super::{Ids, check_schema, find_field, layout, name_mapping, properties};
use crate::draft::Draft;
use crate::metadata::TableMetadata;
use crate::schema::{Field, Schema, Type};

/// The next schema of a table. Fields are given by their ids.
pub struct SchemaUpdate {
    schema: Schema,
    ids: Ids,
}

fn invalid<T>(message: String) -> Result<T, SparkError> {
    Err(SparkError::illegal_argument(message))
}

fn field_mut(fields: &mut [Field], id: i32) -> Option<&mut Field> {
    fields.iter_mut().find_map(|it| if it.id == id { Some(it) } else { field_mut(it.field_type.children_mut(), id) })
}

fn missing(id: i32) -> SparkError {
    SparkError::internal(format!("the schema has no field {id}"))
}

fn is_promotion(from: &Type, to: &Type) -> bool {
    match (from, to) {
        (Type::Int, Type::Long) | (Type::Float, Type::Double) => true,
        (Type::Decimal { precision, scale }, Type::Decimal { precision: wider, scale: new_scale }) => {
            scale == new_scale && precision <= wider
        }
        _ => from == to,
    }
}

impl SchemaUpdate {
    pub fn new(metadata: &TableMetadata) -> Self {
        Self { schema: metadata.schema().clone(), ids: Ids { last: metadata.last_column_id, known: HashMap::new() } }
    }

    /// The schema with the changes so far.
    pub fn schema(&self) -> &Schema {
        &self.schema
    }

    fn field(&mut self, id: i32) -> Result<&mut Field, SparkError> {
        field_mut(&mut self.schema.fields, id).ok_or_else(|| missing(id))
    }

    fn parent(&self, id: i32) -> Option<&Field> {
        self.schema.path(id)?.into_iter().rev().nth(1)
    }

    /// The fields of a struct, or the columns. `verb` says in the error what is done to them.
    fn members(&mut self, parent: Option<i32>, verb: &str) -> Result<&mut Vec<Field>, SparkError> {
        let Some(id) = parent else { return Ok(&mut self.schema.fields) };
        match &mut self.field(id)?.field_type {
            Type::Struct(fields) => Ok(fields),
            other => invalid(format!("Cannot {verb} fields in non-struct type: {other}")),
        }
    }

    /// Appends an optional field to a struct, or to the columns. Returns its id.
    pub fn add(&mut self, parent: Option<i32>, mut field: Field) -> Result<i32, SparkError> {
        let prefix = parent.and_then(|id| self.schema.name_of(id)).map_or(String::new(), |name| name + ".");
        if find_field(&self.schema.fields, &format!("{prefix}{}", field.name)).is_some() {
            return invalid(format!("Cannot add column, name already exists: {prefix}{}", field.name));
        }
        self.ids.assign(std::slice::from_mut(&mut field), "")?;
        let id = field.id;
        self.members(parent, "add")?.push(Field { required: false, ..field });
        Ok(id)
    }

    /// Does nothing if the field has been deleted already.
    pub fn delete(&mut self, id: i32) -> Result<(), SparkError> {
        for path in self.schema.identifier_field_ids.iter().filter_map(|key| self.schema.path(*key)) {
            match &path[path.iter().position(|field| field.id == id).unwrap_or(path.len())..] {
                [] => {}
                [key] => return invalid(format!("Cannot delete identifier field {key}")),
                [field, .., key] => {
                    return invalid(format!(
                        "Cannot delete field {field} as it will delete nested identifier field {key}"
                    ));
                }
            }
        }
        let parent = self.parent(id);
        match parent.map(|parent| &parent.field_type) {
            Some(list @ Type::List(_)) => invalid(format!("Cannot delete element type from list: {list}")),
            Some(map @ Type::Map(entry)) if entry[0].id == id => invalid(format!("Cannot delete map keys: {map}")),
            Some(map @ Type::Map(_)) => invalid(format!("Cannot delete value type from map: {map}")),
            _ => self.members(parent.map(|it| it.id), "delete").map(|fields| fields.retain(|field| field.id != id)),
        }
    }

    /// The field must be a column or be in a struct.
    pub fn rename(&mut self, id: i32, name: &str) -> Result<(), SparkError> {
        self.field(id).map(|field| name.clone_into(&mut field.name))
    }

    pub fn promote(&mut self, id: i32, to: &Type) -> Result<(), SparkError> {
        let field = self.field(id)?;
        let from = std::mem::replace(&mut field.field_type, to.clone());
        if from == Type::Float && *to == Type::Double {
            // The digits of a float, such as 0.1, are another number as a double.
            for default in field.initial_default.iter_mut().chain(&mut field.write_default) {
                if let Some(number) = default.as_f64() {
                    *default = f64::from(number as f32).into();
                }
            }
        }
        if is_promotion(&from, to) {
            return Ok(());
        }
        invalid(format!("Cannot change column type: {}: {from} -> {to}", self.schema.name_of(id).unwrap_or_default()))
    }

    /// The element of a list and the value of a map have no place for a comment, so it is lost, as in Iceberg.
    pub fn set_doc(&mut self, id: i32, doc: Option<String>) -> Result<(), SparkError> {
        match self.parent(id).map(|parent| &parent.field_type) {
            Some(Type::List(_)) => Ok(()),
            Some(Type::Map(entry)) if entry[1].id == id => Ok(()),
            _ => self.field(id).map(|field| field.doc = doc),
        }
    }

    pub fn make_optional(&mut self, id: i32) -> Result<(), SparkError> {
        self.field(id).map(|field| field.required = false)
    }

    /// Moves a field behind another one of its struct, or to the first place.
    pub fn move_after(&mut self, id: i32, after: Option<i32>) -> Result<(), SparkError> {
        if after == Some(id) {
            return invalid(format!("Cannot move {} after itself", self.schema.name_of(id).unwrap_or_default()));
        }
        let fields = self.members(self.parent(id).map(|parent| parent.id), "move")?;
        let index = |fields: &[Field], id| fields.iter().position(|field| field.id == id).ok_or_else(|| missing(id));
        let field = fields.remove(index(fields, id)?);
        fields.insert(after.map_or(Ok(0), |after| index(fields, after).map(|at| at + 1))?, field);
        Ok(())
    }

    /// Makes the fields with these full names the only identifier fields.
    pub fn set_identifiers(&mut self, names: &[String]) -> Result<(), SparkError> {
        let id = |name: &String| match find_field(&self.schema.fields, name) {
            Some(field) => Ok(field.id),
            None => invalid(format!(
                "Cannot add field {name} as an identifier field: not found in current schema or added columns"
            )),
        };
        let mut ids = names.iter().map(id).collect::<Result<Vec<_>, _>>()?;
        ids.sort_unstable();
        ids.dedup();
        self.schema.identifier_field_ids = ids;
        Ok(())
    }

    pub fn drop_identifiers(&mut self, names: &[String]) -> Result<(), SparkError> {
        let Schema { fields, identifier_field_ids: ids, .. } = &mut self.schema;
        for name in names {
            let reason = match find_field(fields, name).map(|field| ids.iter().position(|id| *id == field.id)) {
                Some(Some(at)) => {
                    ids.remove(at);
                    continue;
                }
                Some(None) => format!("{name} is not an identifier field"),
                None => format!("field {name} not found"),
            };
            return invalid(format!("Cannot complete drop identifier fields operation: {reason}"));
        }
        Ok(())
    }

    /// Adds the columns and fields that the schema lacks, promotes types, and makes fields optional.
    pub fn union(&mut self, columns: &[Field], is_case_sensitive: bool) -> Result<(), SparkError> {
        self.union_fields(None, &self.schema.fields.clone(), columns, is_case_sensitive)
    }

    fn union_fields(
        &mut self,
        parent: Option<i32>,
        held: &[Field],
        incoming: &[Field],
        is_case_sensitive: bool,
    ) -> Result<(), SparkError> {
        let key = |field: &Field| if is_case_sensitive { field.name.clone() } else { field.name.to_lowercase() };
        let by_name: HashMap<_, _> = held.iter().map(|field| (key(field), field)).collect();
        // Iceberg numbers the new fields of nested structs first.
        for (new, old) in incoming.iter().filter_map(|new| Some((new, *by_name.get(&key(new))?))) {
            match (&old.field_type, &new.field_type) {
                (Type::Struct(_), Type::Struct(_)) | (Type::List(_), Type::List(_)) | (Type::Map(_), Type::Map(_)) => {
                    let (held, incoming) = (old.field_type.children(), new.field_type.children());
                    self.union_fields(Some(old.id), held, incoming, is_case_sensitive)?;
                }
                // Spark has one type for each of these pairs.
                (Type::Uuid, Type::String) | (Type::Fixed(_), Type::Binary) => {}
                (Type::Timestamp | Type::TimestampTz, Type::Timestamp | Type::TimestampTz) | (_, Type::Unknown) => {}
                (held, incoming) if is_promotion(incoming, held) => {}
                (_, incoming) => self.promote(old.id, incoming)?,
            }
            if !new.required {
                self.make_optional(old.id)?;
            }
            if new.doc.is_some() {
                self.set_doc(old.id, new.doc.clone())?;
            }
        }
        let mut added = incoming.iter().filter(|new| !by_name.contains_key(&key(new)));
        added.try_for_each(|new| self.add(parent, new.clone()).map(drop))
    }

    /// Checks the schema, and makes it the current one of the draft that it was taken from.
    pub fn apply(self, draft: &mut Draft) -> Result<(), SparkError> {
        let (metadata, schema) = (draft.metadata(), self.schema);
        let old = metadata.schema().clone();
        if schema == old {
            return Ok(());
        }
        check_map_keys(&old, &schema)?;
        schema.identifier_field_ids.iter().try_for_each(|id| check_identifier(&schema, *id))?;
        check_schema(&schema, metadata.format_version)?;
        metadata.partition_specs.iter().try_for_each(|spec| layout::check_names(&schema, &spec.fields))?;

        draft.set_schema(schema);
        name_mapping::follow_columns(draft, &old);
        properties::follow_columns(draft, &old);
        Ok(())
    }
}

/// A change of the keys could make two of them equal.
fn check_map_keys(old: &Schema, new: &Schema) -> Result<(), SparkError> {
    for map in old.all_fields().map(|field| &field.field_type) {
        let Type::Map(entry) = map else { continue };
        let (before, Some(after)) = (&entry[0], new.field(entry[0].id)) else { continue };
        let verb = match (before.field_type.children(), after.field_type.children()) {
            _ if before == after => continue,
            (before, after) if before == after => "update",
            (before, after) if before.len() < after.len() => "add fields to",
            _ => "alter",
        };
        return invalid(format!("Cannot {verb} map keys: {map}"));
    }
    Ok(())
}

pub(super) fn check_identifier(schema: &Schema, id: i32) -> Result<(), SparkError> {
    let path = schema.path(id).unwrap_or_default();
    let Some((field, parents)) = path.split_last() else {
        return invalid(format!("Cannot add fieldId {id} as an identifier field: field does not exist"));
    };
    let is_struct = |parent: &Field| matches!(parent.field_type, Type::Struct(_));
    let reason = match parents.iter().find(|parent| !parent.required || !is_struct(parent)) {
        _ if field.field_type.is_nested() => "not a primitive type field".to_owned(),
        _ if !field.required => "not a required field".to_owned(),
        _ if matches!(field.field_type, Type::Float | Type::Double) => "must not be float or double field".to_owned(),
        Some(parent) if is_struct(parent) => format!("must not be nested in an optional field {parent}"),
        Some(parent) => format!("must not be nested in {parent}"),
        None => return Ok(()),
    };
    invalid(format!("Cannot add field {} as an identifier field: {reason}", field.name))
}
