//! The metadata tables with a row for each entry of a manifest, and their sums by partition.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use andiron_iceberg_metadata::evolution::{full_names, partition_fields};
use andiron_iceberg_metadata::manifest::{Content, DataFile, Entry};
use andiron_iceberg_metadata::metadata::TableMetadata;
use andiron_iceberg_metadata::schema::{Field, Type};
use andiron_iceberg_metadata::value::Value;
use andiron_values::SparkError;
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _};

use super::Selection;
use super::columns::{Cell, Column, MetadataTable, list_of, map_of, nested, optional, required};
use crate::types;

/// The live files: only data files or only delete files if `has_deletes` says so.
pub(super) fn files(selection: Selection, has_deletes: Option<bool>) -> Result<MetadataTable, SparkError> {
    let mut columns = file_columns(&selection.table.metadata)?;
    columns.push(readable_metrics(&selection.table.metadata));
    let live = |entries: Vec<Entry>| entries.into_iter().filter(Entry::is_live).collect();
    MetadataTable::new(columns, move || selection.entries(has_deletes).map_ok(live).boxed())
}

pub(super) fn entries(selection: Selection) -> Result<MetadataTable, SparkError> {
    let columns = vec![
        required("status", Type::Int, |it: &Entry| it.status as i32),
        optional("snapshot_id", Type::Long, |it: &Entry| it.snapshot_id),
        optional("sequence_number", Type::Long, |it: &Entry| it.sequence_number),
        optional("file_sequence_number", Type::Long, |it: &Entry| it.file_sequence_number),
        nested("data_file", file_columns(&selection.table.metadata)?).required_if(true),
        readable_metrics(&selection.table.metadata),
    ];
    MetadataTable::new(columns, move || selection.entries(None))
}

/// The value of each of the table's partition fields; none for a field that the file's spec lacks.
type Tuple = Vec<Option<Option<Value>>>;

fn tuple(metadata: &TableMetadata, fields: &[Field], file: &DataFile) -> Tuple {
    let own = metadata.spec_by_id(file.spec_id).map_or(&[][..], |spec| &spec.fields);
    let value = |field: &Field| {
        let (_, value) = own.iter().zip(&file.partition).find(|(own, _)| own.field_id == field.id)?;
        // A value from before REPLACE TABLE may have another type.
        Some(value.clone().filter(|value| types::to_scalar(Some(value), &field.field_type).is_ok()))
    };
    fields.iter().map(value).collect()
}

fn file_columns(metadata: &Arc<TableMetadata>) -> Result<Vec<Column<Entry>>, SparkError> {
    let counts = |name, map: fn(&DataFile) -> &BTreeMap<i32, i64>| {
        optional(name, map_of(Type::Int, Type::Long), move |Entry { file, .. }: &Entry| {
            file.stored_counts(map(file)).map(Cell::map)
        })
    };
    let bounds = |name, map: fn(&DataFile) -> &BTreeMap<i32, Vec<u8>>| {
        optional(name, map_of(Type::Int, Type::Binary), move |Entry { file, .. }: &Entry| {
            file.stored_bounds(map(file)).map(Cell::map)
        })
    };
    fn list<T: Into<Cell> + Copy>(items: &[T]) -> Option<Cell> {
        (!items.is_empty()).then(|| Cell::parts(items.iter().copied()))
    }

    let mut columns = vec![
        optional("content", Type::Int, |it: &Entry| it.file.content as i32),
        required("file_path", Type::String, |it: &Entry| it.file.path.clone()),
        required("file_format", Type::String, |it: &Entry| it.file.format.clone()),
        optional("spec_id", Type::Int, |it: &Entry| it.file.spec_id),
    ];
    let (fields, metadata) = (partition_fields(metadata)?, Arc::clone(metadata));
    if !fields.is_empty() {
        let of = Type::Struct(fields.clone());
        columns.push(required("partition", of, move |it: &Entry| Cell::parts(tuple(&metadata, &fields, &it.file))));
    }
    columns.extend([
        required("record_count", Type::Long, |it: &Entry| it.file.record_count),
        required("file_size_in_bytes", Type::Long, |it: &Entry| it.file.size),
        counts("column_sizes", |file| &file.column_sizes),
        counts("value_counts", |file| &file.value_counts),
        counts("null_value_counts", |file| &file.null_value_counts),
        counts("nan_value_counts", |file| &file.nan_value_counts),
        bounds("lower_bounds", |file| &file.lower_bounds),
        bounds("upper_bounds", |file| &file.upper_bounds),
        optional("key_metadata", Type::Binary, |it: &Entry| it.file.key_metadata.clone()),
        optional("split_offsets", list_of(Type::Long), |it: &Entry| list(&it.file.split_offsets)),
        optional("equality_ids", list_of(Type::Int), |it: &Entry| list(&it.file.equality_ids)),
        optional("sort_order_id", Type::Int, |it: &Entry| it.file.sort_order_id),
        optional("first_row_id", Type::Long, |it: &Entry| it.file.first_row_id),
        optional("referenced_data_file", Type::String, |it: &Entry| it.file.referenced_data_file.clone()),
        optional("content_offset", Type::Long, |it: &Entry| it.file.content_offset),
        optional("content_size_in_bytes", Type::Long, |it: &Entry| it.file.content_size),
    ]);
    Ok(columns)
}

/// The metrics of each field without parts, by its full name in the current schema.
fn readable_metrics(metadata: &TableMetadata) -> Column<Entry> {
    let mut leaves = full_names(&metadata.schema().fields);
    leaves.retain(|(_, field)| !field.field_type.is_nested() && field.field_type != Type::Variant);
    leaves.sort_by(|(a, _), (b, _)| a.encode_utf16().cmp(b.encode_utf16()));

    let of_field = |(name, field): (String, &Field)| {
        let id = field.id;
        let count = |name, map: fn(&DataFile) -> &BTreeMap<i32, i64>| {
            optional(name, Type::Long, move |it: &Entry| map(&it.file).get(&id).copied())
        };
        let bound = |name, map: fn(&DataFile) -> &BTreeMap<i32, Vec<u8>>| {
            let of = field.field_type.clone();
            let read = move |it: &Entry| Value::from_bytes(map(&it.file).get(&id)?, &of);
            optional(name, field.field_type.clone(), read)
        };
        let metrics = vec![
            count("column_size", |file| &file.column_sizes),
            count("value_count", |file| &file.value_counts),
            count("null_value_count", |file| &file.null_value_counts),
            count("nan_value_count", |file| &file.nan_value_counts),
            bound("lower_bound", |file| &file.lower_bounds),
            bound("upper_bound", |file| &file.upper_bounds),
        ];
        nested(&name, metrics)
    };
    nested("readable_metrics", leaves.into_iter().map(of_field).collect())
}

/// The live files of a partition.
#[derive(Default)]
struct Partition {
    values: Vec<Option<Value>>,
    /// By [`Content`].
    records: [u64; 3],
    files: [i32; 3],
    data_size: u64,
    /// The time and id of the last snapshot that has added one of the files and has not expired.
    updated: Option<(i64, i64)>,
    /// That of this file.
    spec_id: i32,
}

pub(super) fn partitions(selection: Selection) -> Result<MetadataTable, SparkError> {
    let (fields, mut columns) = (partition_fields(&selection.table.metadata)?, Vec::new());
    if !fields.is_empty() {
        columns
            .push(required("partition", Type::Struct(fields.clone()), |it: &Partition| Cell::parts(it.values.clone())));
        columns.push(required("spec_id", Type::Int, |it: &Partition| it.spec_id));
    }
    for (at, prefix) in ["", "position_delete_", "equality_delete_"].into_iter().enumerate() {
        columns.push(required(&format!("{prefix}record_count"), Type::Long, move |it: &Partition| it.records[at]));
        columns.push(required(&format!("{prefix}file_count"), Type::Int, move |it: &Partition| it.files[at]));
        if at == Content::Data as usize {
            columns.push(required("total_data_file_size_in_bytes", Type::Long, |it: &Partition| it.data_size));
        }
    }
    columns.extend([
        optional("last_updated_at", Type::TimestampTz, |it: &Partition| it.updated.map(|it| Cell::timestamp(it.0))),
        optional("last_updated_snapshot_id", Type::Long, |it: &Partition| it.updated.map(|it| it.1)),
    ]);
    MetadataTable::new(columns, move || sums(selection.clone(), fields.clone()).into_stream().boxed())
}

async fn sums(selection: Selection, fields: Vec<Field>) -> Result<Vec<Partition>, SparkError> {
    let metadata = &selection.table.metadata;
    let times: HashMap<_, _> = metadata.snapshots.iter().map(|it| (it.snapshot_id, it.timestamp_ms)).collect();
    let (mut manifests, mut partitions) = (selection.entries(None), BTreeMap::new());
    while let Some(entries) = manifests.try_next().await? {
        for Entry { file, snapshot_id, .. } in entries.into_iter().filter(Entry::is_live) {
            // Iceberg tells a null from a missing field only by the number of fields.
            let tuple = tuple(metadata, &fields, &file);
            let key = (tuple.iter().flatten().count(), Vec::from_iter(tuple.into_iter().map(Option::flatten)));
            let sum = partitions
                .entry(key)
                .or_insert_with_key(|key| Partition { values: key.1.clone(), ..Partition::default() });

            let at = file.content as usize;
            sum.records[at] = sum.records[at].saturating_add(file.record_count);
            sum.files[at] += 1;
            sum.data_size = sum.data_size.saturating_add(if file.content == Content::Data { file.size } else { 0 });
            if let Some(&time) = times.get(&snapshot_id).filter(|time| sum.updated.is_none_or(|it| it.0 < **time)) {
                (sum.updated, sum.spec_id) = (Some((time, snapshot_id)), file.spec_id);
            }
        }
    }
    Ok(partitions.into_values().collect())
}
