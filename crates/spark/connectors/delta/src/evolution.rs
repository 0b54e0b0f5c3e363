//! Whether the files of one version can be read with the columns of another.

use andiron_plan::spec::{DataType, StructType};
use andiron_plan::types::simple_string;
use andiron_values::SparkError;

use super::commit::TableState;
use super::mapping::{is_mapped, physical_name};
use super::schema;
use super::schema::type_changes::Widening;

/// Whether each column and field of `found` is in `known`, with its name and type.
pub fn has_fields_of(known: &StructType, found: &StructType) -> bool {
    found
        .fields
        .iter()
        .all(|field| schema::field(known, &field.name).is_some_and(|known| holds(&known.data_type, &field.data_type)))
}

fn holds(known: &DataType, found: &DataType) -> bool {
    pairwise(known, found, has_fields_of, |known, found| simple_string(known) == simple_string(found))
}

/// [`has_fields_of`] for a table with type widening, in which `known` may have the wider types.
pub fn has_widened_fields_of(known: &StructType, found: &StructType) -> bool {
    let leaves = |known: &DataType, found: &DataType| holds(known, found) || Widening::Always.allows(found, known);
    found.fields.iter().all(|field| {
        let known = schema::field(known, &field.name);
        known.is_some_and(|known| pairwise(&known.data_type, &field.data_type, has_widened_fields_of, leaves))
    })
}

/// False if the table maps its columns, and between the two versions a column or field was renamed or dropped or the
/// partitioning has changed.
pub fn keeps_mapping(old: &TableState, new: &TableState) -> Result<bool, SparkError> {
    if !is_mapped(&new.configuration())? {
        return Ok(!is_mapped(&old.configuration())?);
    }
    Ok(keeps_names(&old.schema()?, &new.schema()?) && old.partition_by() == new.partition_by())
}

fn keeps_names(old: &StructType, new: &StructType) -> bool {
    old.fields.iter().all(|old| {
        let new = new.fields.iter().find(|new| physical_name(new) == physical_name(old) && new.name == old.name);
        new.is_some_and(|new| pairwise(&old.data_type, &new.data_type, keeps_names, |_, _| true))
    })
}

/// Compares what two types have below their arrays and maps.
fn pairwise(
    one: &DataType,
    other: &DataType,
    structs: fn(&StructType, &StructType) -> bool,
    leaves: fn(&DataType, &DataType) -> bool,
) -> bool {
    let below = |one: &DataType, other: &DataType| pairwise(one, other, structs, leaves);
    match (one, other) {
        (DataType::Struct(one), DataType::Struct(other)) => structs(one, other),
        (DataType::Array { element: one, .. }, DataType::Array { element: other, .. }) => below(one, other),
        (DataType::Map { key, value, .. }, DataType::Map { key: other_key, value: other_value, .. }) => {
            below(key, other_key) && below(value, other_value)
        }
        _ => leaves(one, other),
    }
}
