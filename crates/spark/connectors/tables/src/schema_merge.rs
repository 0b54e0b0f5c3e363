//! Merges the schema of incoming rows into the one that a table holds, through structs, arrays and maps. What the table holds
//! keeps its order, its names and its nullability.

use std::collections::HashMap;

use andiron_plan::spec::{DataType, StructField, StructType};

/// Two types at the same place that are not both structs, both arrays or both maps.
#[derive(Clone, Copy)]
pub struct Leaves<'a> {
    pub held: &'a DataType,
    pub incoming: &'a DataType,
    /// The innermost field that contains `held`.
    pub held_field: &'a StructField,
    /// The innermost field that contains `incoming`.
    pub incoming_field: &'a StructField,
}

/// The rules of a merge.
pub struct SchemaMerge<'a, E> {
    /// Returns the type for two leaves, or refuses them.
    pub leaf: &'a dyn Fn(Leaves<'_>) -> Result<DataType, E>,
    /// Appends a field that only the rows have to its struct, or leaves it out.
    pub add: &'a dyn Fn(&mut StructType, &StructField),
}

impl<E> SchemaMerge<'_, E> {
    pub fn fields(&self, held: &StructType, incoming: &StructType) -> Result<StructType, E> {
        let names = held.fields.iter().enumerate().map(|(at, field)| (field.name.to_lowercase(), at)).collect();
        let mut all = held.clone();
        for new in &incoming.fields {
            let Some(at) = position(held, &names, &new.name) else {
                (self.add)(&mut all, new);
                continue;
            };
            let field = &mut all.fields[at];
            field.data_type = self.types(&field.data_type, &new.data_type, field, new)?;
        }
        Ok(all)
    }

    fn types(
        &self,
        held: &DataType,
        incoming: &DataType,
        held_field: &StructField,
        incoming_field: &StructField,
    ) -> Result<DataType, E> {
        let merged = |held: &DataType, incoming: &DataType| self.types(held, incoming, held_field, incoming_field);
        Ok(match (held, incoming) {
            (DataType::Struct(held), DataType::Struct(incoming)) => DataType::Struct(self.fields(held, incoming)?),
            (DataType::Array { element, contains_null }, DataType::Array { element: new, .. }) => {
                DataType::array(merged(element, new)?, *contains_null)
            }
            (DataType::Map { key, value, value_contains_null }, DataType::Map { key: new_key, value: new, .. }) => {
                DataType::map(merged(key, new_key)?, merged(value, new)?, *value_contains_null)
            }
            _ => (self.leaf)(Leaves { held, incoming, held_field, incoming_field })?,
        })
    }
}

/// Finds a field, ignoring case unless there is an exact match. `names` has the positions by lower-case name.
fn position(held: &StructType, names: &HashMap<String, usize>, name: &str) -> Option<usize> {
    let at = *names.get(&name.to_lowercase())?;
    if held.fields[at].name == name {
        return Some(at);
    }
    held.fields.iter().position(|field| field.name == name).or(Some(at))
}
