//! The columns of a mirror's table, and how they grow.
//!
//! Iceberg widens INT to BIGINT, FLOAT to DOUBLE and the precision of a DECIMAL in the metadata alone. For any other wider
//! type a column with new ids takes the place of the old one, in a commit that rewrites all files.

use std::collections::HashMap;

use andiron_connector_api::connector::{ConnectorSession, REPEATED_PATHS, WriteInput};
use andiron_iceberg_metadata::catalog::Table;
use andiron_iceberg_metadata::commit::{self, Change, ReadSet, Removal};
use andiron_iceberg_metadata::draft::Draft;
use andiron_iceberg_metadata::errors::validation;
use andiron_iceberg_metadata::evolution::check_schema;
use andiron_iceberg_metadata::metadata::TableMetadata;
use andiron_iceberg_metadata::predicate::Predicate;
use andiron_iceberg_metadata::schema::{Field, Type};
use andiron_iceberg_metadata::snapshot::Operation;
use andiron_iceberg_metadata::transform::Transform;
use andiron_plan::spec::{DataType, StructField, StructType};
use andiron_plan::types::catalog_string;
use andiron_tables::debezium::retyped;
use andiron_tables::rewrite::with_rescued;
use andiron_tables::same_name;
use andiron_tables::widening::{Growth, grown, grown_fields};
use andiron_values::types::{nullable, nullable_schema};
use andiron_values::{Options, SparkError};
use serde_json::{Map, Value};

use super::all_rows;
use crate::{files, types, write};

/// Followed by the id of a column, the property with our keys of its metadata, for which Iceberg has no place.
const METADATA_PROPERTY: &str = "andiron.column-metadata.";
const OWN_KEYS: &str = "andiron.";

/// Iceberg's metadata columns. Spark refuses to read a column that has such a name.
const RESERVED: [&str; 7] =
    ["_file", "_pos", "_deleted", "_spec_id", "_partition", "_row_id", "_last_updated_sequence_number"];

/// The columns with their metadata.
pub(super) fn stored(metadata: &TableMetadata) -> Result<StructType, SparkError> {
    let mut columns = types::to_spark(metadata.schema())?;
    for (column, field) in columns.fields.iter_mut().zip(&metadata.schema().fields) {
        let own: Value = metadata.property(&format!("{METADATA_PROPERTY}{}", field.id), Value::Null)?;
        column.metadata.extend(own.as_object().cloned().unwrap_or_default());
    }
    Ok(columns)
}

/// Adds the names that a table cannot have, with the type NULL.
pub(super) fn with_reserved(mut columns: StructType) -> StructType {
    for name in RESERVED.into_iter().chain([REPEATED_PATHS]) {
        if columns.field(name).is_none() {
            columns.fields.push(StructField::new(name, DataType::Null, true));
        }
    }
    columns
}

/// Changes the table so that it holds all values of `incoming`, as far as `growth` allows. Returns the latest version.
pub(super) async fn fit(
    session: &dyn ConnectorSession,
    table: Table,
    incoming: &StructType,
    growth: Option<Growth>,
) -> Result<Table, SparkError> {
    let held = stored(&table.metadata)?;
    let wanted = wanted(&held, incoming, growth)?;
    if wanted == held {
        return Ok(table);
    }
    if !evolve(&mut table.draft(), &wanted)? {
        let edit = |draft: &mut Draft| {
            if draft.metadata().schema() != table.metadata.schema() {
                return Err(validation("The schema has changed during the write"));
            }
            evolve(draft, &wanted).map(drop)
        };
        return Ok(commit::update(&table, &edit).await?);
    }
    Box::pin(rewrite(session, &table, &held, wanted)).await
}

/// The columns that the table needs.
fn wanted(held: &StructType, incoming: &StructType, growth: Option<Growth>) -> Result<StructType, SparkError> {
    let held = &if growth == Some(Growth::FieldsAndNumbers) { retyped(held, incoming) } else { held.clone() };
    let mut wanted =
        growth.map_or_else(|| held.clone(), |growth| grown_fields(held, &nullable_schema(incoming), growth));
    for new in &incoming.fields {
        let column = wanted.fields.iter_mut().find(|column| same_name(&column.name, &new.name));
        let Some(column) = column.filter(|column| holds(&column.data_type, &new.data_type)) else {
            let name = &new.name;
            let of = catalog_string(&new.data_type);
            return Err(SparkError::illegal_argument(format!(
                "The table has no column that holds `{name}` of the type {of}."
            )));
        };
        for (key, value) in new.metadata.iter().filter(|(key, _)| key.starts_with(OWN_KEYS)) {
            column.metadata.entry(key.clone()).or_insert_with(|| value.clone());
        }
    }
    Ok(wanted)
}

/// Whether a column needs no other conversion of such values than to a wider number.
fn holds(column: &DataType, values: &DataType) -> bool {
    match (column, values) {
        (DataType::Struct(column), DataType::Struct(values)) => values.fields.iter().all(|new| {
            column
                .fields
                .iter()
                .any(|field| same_name(&field.name, &new.name) && holds(&field.data_type, &new.data_type))
        }),
        (DataType::Array { element, .. }, DataType::Array { element: new, .. }) => holds(element, new),
        (DataType::Map { key, value, .. }, DataType::Map { key: new_key, value: new_value, .. }) => {
            holds(key, new_key) && holds(value, new_value)
        }
        (_, DataType::Null) | (DataType::String, DataType::Char(_) | DataType::VarChar(_)) => true,
        _ => grown(values, column, Growth::Numbers) == *column,
    }
}

/// Gives the table the columns `wanted`, of which the first are its own. Returns whether its files must be rewritten.
fn evolve(draft: &mut Draft, wanted: &StructType) -> Result<bool, SparkError> {
    let before = draft.metadata().clone();
    let mut schema = before.schema().clone();
    let mut last_id = before.last_column_id;
    let mut new_ids = HashMap::new();
    for (at, column) in wanted.fields.iter().enumerate() {
        match schema.fields.get_mut(at) {
            None => schema.fields.push(new_field(column, &mut last_id)?),
            Some(field) => {
                if !grow(&mut field.field_type, &column.data_type, &mut last_id)? {
                    renumber(field, &mut last_id, &mut new_ids);
                }
            }
        }
    }
    let new_id = |id: i32| new_ids.get(&id).copied().unwrap_or(id);
    schema.identifier_field_ids.retain(|id| !new_ids.contains_key(id));
    check_schema(&schema, before.format_version)?;

    let described = schema.fields.iter().zip(&wanted.fields).filter_map(|(field, column)| {
        let own = Map::from_iter(column.metadata.clone().into_iter().filter(|(key, _)| key.starts_with(OWN_KEYS)));
        (!own.is_empty()).then(|| (format!("{METADATA_PROPERTY}{}", field.id), Value::Object(own).to_string()))
    });
    draft.set_properties(described.filter(|(key, value)| before.properties.get(key) != Some(value)).collect());

    // A DOUBLE has no buckets, for example.
    let applies = |id: i32, transform: &Transform| {
        !new_ids.contains_key(&id) || schema.field(new_id(id)).is_some_and(|field| transform.accepts(&field.field_type))
    };
    let mut spec = before.spec().fields.clone();
    let mut order = before.sort_order().fields.clone();
    spec.retain(|field| applies(field.source_id, &field.transform));
    order.retain(|field| applies(field.source_id, &field.transform));
    let moved = spec.iter_mut().filter(|field| new_ids.contains_key(&field.source_id));
    for (field, id) in moved.zip(before.last_partition_id + 1..) {
        field.source_id = new_id(field.source_id);
        field.field_id = id;
    }
    order.iter_mut().for_each(|field| field.source_id = new_id(field.source_id));
    draft.set_schema(schema);
    draft.set_spec(spec);
    draft.set_sort_order(order);
    Ok(!new_ids.is_empty())
}

/// Makes a type the wanted one. Returns whether the files that were written before can still be read.
fn grow(held: &mut Type, wanted: &DataType, last_id: &mut i32) -> Result<bool, SparkError> {
    if types::spark_type(held)? == *wanted {
        return Ok(true);
    }
    Ok(match (&mut *held, wanted) {
        (Type::Struct(fields), DataType::Struct(wanted)) => {
            let mut is_readable = true;
            for (at, wanted) in wanted.fields.iter().enumerate() {
                match fields.get_mut(at) {
                    Some(field) => is_readable &= grow(&mut field.field_type, &wanted.data_type, last_id)?,
                    None => fields.push(new_field(wanted, last_id)?),
                }
            }
            is_readable
        }
        (Type::List(held), DataType::Array { element, .. }) => grow(&mut held.field_type, element, last_id)?,
        (Type::Map(entry), DataType::Map { key, value, .. }) => {
            let old_key = entry[0].clone();
            grow(&mut entry[0].field_type, key, last_id)?;
            grow(&mut entry[1].field_type, value, last_id)? && entry[0] == old_key
        }
        _ => match (std::mem::replace(held, types::from_spark_type(wanted)?), &*held) {
            (Type::Int, Type::Int | Type::Long) | (Type::Float, Type::Double) => true,
            (Type::Decimal { scale, .. }, Type::Decimal { scale: new_scale, .. }) => scale == *new_scale,
            _ => false,
        },
    })
}

fn new_field(column: &StructField, last_id: &mut i32) -> Result<Field, SparkError> {
    let optional = StructField { data_type: nullable(&column.data_type), nullable: true, ..column.clone() };
    let mut field = types::from_spark_field(&optional)?;
    renumber(&mut field, last_id, &mut HashMap::new());
    Ok(field)
}

/// Gives a field and all below it new ids, and records them by the old ones.
fn renumber(field: &mut Field, last_id: &mut i32, new_ids: &mut HashMap<i32, i32>) {
    *last_id += 1;
    new_ids.insert(std::mem::replace(&mut field.id, *last_id), *last_id);
    field.field_type.children_mut().iter_mut().for_each(|child| renumber(child, last_id, new_ids));
}

/// Changes the columns and rewrites all files, in one commit. It is no `replace`, which a stream from the table would pass
/// over, only to read nulls from then on.
async fn rewrite(
    session: &dyn ConnectorSession,
    table: &Table,
    held: &StructType,
    mut wanted: StructType,
) -> Result<Table, SparkError> {
    // The new columns come last, and have no values yet.
    let mut wide = grown_fields(&retyped(held, &wanted), &wanted, Growth::Numbers);
    wide.fields.extend_from_slice(&wanted.fields[held.fields.len()..]);
    let (rows, mut rescued) = with_rescued(session, all_rows(session, table).await?, held, &wide).await?;
    wanted.fields.append(&mut rescued.fields);

    let edit = |draft: &mut Draft| evolve(draft, &wanted).map(drop);
    let mut draft = table.draft();
    edit(&mut draft)?;
    let converted = write::completed(session, draft.metadata(), &rows)?;
    let rows = WriteInput::new(session, &converted.unwrap_or(rows)).await?;
    let snapshot_id = table.metadata.current_snapshot_id;
    let change = Change {
        operation: Operation::Overwrite,
        added: files::write(session, table, draft.metadata(), rows, &Options::default()).await?,
        removed: Removal::Rows(Predicate::True),
        read: Some(ReadSet { snapshot_id, filter: Predicate::True, is_serializable: true }),
        edit: Some(&edit),
        ..Change::default()
    };
    files::commit(table, &change).await
}
