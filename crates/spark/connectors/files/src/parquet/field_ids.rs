//! Matches the fields of a Parquet file with those of a table by their ids. The reader gets a footer in which each field
//! has the name that it has in the table, so everything after it goes by names.

use std::sync::Arc;

use parquet::basic::ConvertedType;
use parquet::errors::{ParquetError, Result};
use parquet::file::metadata::ParquetMetaData;
use parquet::schema::types::{SchemaDescriptor, Type, TypePtr};
use serde::{Deserialize, Serialize};

use super::footer::with_schema;

/// A field of a table.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct NumberedField {
    pub id: i32,
    pub name: String,
    /// Its names in files that have no ids.
    pub mapped_names: Vec<String>,
    /// The fields of a struct, the element of a list, or the key and the value of a map.
    pub children: Vec<NumberedField>,
}

/// The columns that a scan reads.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct FieldIds {
    pub columns: Vec<NumberedField>,
    /// Without a mapping of names, the columns of a file without ids are numbered from 1, as Iceberg does.
    pub has_mapping: bool,
    /// Whether a file that has neither ids nor a mapped name is an error. Otherwise its rows are null.
    pub refuses_unmatched: bool,
}

impl FieldIds {
    pub(super) fn rename(&self, footer: Arc<ParquetMetaData>) -> Result<Arc<ParquetMetaData>> {
        let file = footer.file_metadata();
        let root = file.schema_descr().root_schema_ptr();
        let has_ids = root.get_fields().iter().any(|field| field.get_basic_info().has_id());
        let is_mapped =
            |stored: &TypePtr| self.columns.iter().flat_map(|it| &it.mapped_names).any(|name| name == stored.name());
        if self.refuses_unmatched && !has_ids && !root.get_fields().iter().any(is_mapped) {
            return Err(ParquetError::General(
                "the table finds its columns by field ids, and the file has none".into(),
            ));
        }
        let key = if has_ids || self.has_mapping { Key::Id } else { Key::Position };
        let renamed = with_fields(&root, root.name(), struct_fields(&root, &self.columns, key)?)?;
        if Arc::ptr_eq(&renamed, &root) {
            return Ok(footer);
        }

        // Arrow's schema would have the old names.
        Ok(Arc::new(with_schema(&footer, Arc::new(SchemaDescriptor::new(renamed)), None)))
    }
}

/// What identifies the fields of a struct in a file.
#[derive(Clone, Copy)]
enum Key {
    /// Or a mapped name, for a field without id.
    Id,
    Position,
    Name,
}

fn struct_fields(group: &Type, expected: &[NumberedField], key: Key) -> Result<Vec<TypePtr>> {
    let field = |(stored, position): (&TypePtr, i32)| {
        let (info, name) = (stored.get_basic_info(), stored.name());
        let found = expected.iter().find(|field| match key {
            Key::Id if info.has_id() => field.id == info.id(),
            Key::Id => field.mapped_names.iter().any(|mapped| mapped == name),
            Key::Position => field.id == position,
            Key::Name => field.name == name,
        });
        match found {
            Some(field) => renamed(stored, &field.name, field, if let Key::Id = key { key } else { Key::Name }),
            // Another field has taken its name.
            None if expected.iter().any(|field| field.name == name) => {
                with_fields(stored, &format!("{name}\0{position}"), children(stored).to_vec())
            }
            None => Ok(Arc::clone(stored)),
        }
    };
    group.get_fields().iter().zip(1..).map(field).collect()
}

fn renamed(stored: &TypePtr, name: &str, expected: &NumberedField, key: Key) -> Result<TypePtr> {
    use ConvertedType::{LIST, MAP, MAP_KEY_VALUE};
    let in_place = |(stored, expected): (&TypePtr, _)| renamed(stored, stored.name(), expected, key);
    let fields = match (stored.get_basic_info().converted_type(), children(stored), &expected.children[..]) {
        (_, fields, []) | (_, fields @ [], _) => fields.to_vec(),
        (LIST, [repeated], [element]) if is_element(repeated, stored) => vec![in_place((repeated, element))?],
        (LIST | MAP | MAP_KEY_VALUE, [repeated], parts) if children(repeated).len() == parts.len() => {
            let parts = children(repeated).iter().zip(parts).map(in_place).collect::<Result<_>>()?;
            vec![with_fields(repeated, repeated.name(), parts)?]
        }
        // The adapter reports that the types differ.
        (LIST | MAP | MAP_KEY_VALUE, fields, _) => fields.to_vec(),
        (_, _, fields) => struct_fields(stored, fields, key)?,
    };
    with_fields(stored, name, fields)
}

/// Whether a list has the old form, without a group around its element.
fn is_element(repeated: &Type, list: &Type) -> bool {
    children(repeated).len() != 1
        || repeated.name() == "array"
        || repeated.name().strip_suffix("_tuple") == Some(list.name())
}

fn children(stored: &Type) -> &[TypePtr] {
    if stored.is_group() { stored.get_fields() } else { &[] }
}

/// Returns the same pointer if nothing changes.
fn with_fields(stored: &TypePtr, name: &str, fields: Vec<TypePtr>) -> Result<TypePtr> {
    if name == stored.name() && children(stored).iter().zip(&fields).all(|(old, new)| Arc::ptr_eq(old, new)) {
        return Ok(Arc::clone(stored));
    }
    let info = stored.get_basic_info();
    let (id, converted, logical) =
        (info.has_id().then(|| info.id()), info.converted_type(), info.logical_type_ref().cloned());
    let changed = match **stored {
        Type::PrimitiveType { physical_type, type_length, scale, precision, .. } => {
            let leaf = Type::primitive_type_builder(name, physical_type).with_repetition(info.repetition());
            let leaf = leaf.with_id(id).with_converted_type(converted).with_logical_type(logical);
            leaf.with_length(type_length).with_precision(precision).with_scale(scale).build()
        }
        Type::GroupType { .. } => {
            let group = Type::group_type_builder(name).with_id(id).with_fields(fields);
            let group = group.with_converted_type(converted).with_logical_type(logical);
            if info.has_repetition() { group.with_repetition(info.repetition()) } else { group }.build()
        }
    };
    changed.map(Arc::new)
}
