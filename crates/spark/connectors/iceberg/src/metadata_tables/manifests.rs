//! The metadata tables `manifests` and `all_manifests`.

use std::sync::Arc;

use andiron_iceberg_metadata::manifest::{FieldSummary, Manifest, Status};
use andiron_iceberg_metadata::metadata::TableMetadata;
use andiron_iceberg_metadata::schema::{Field, Type};
use andiron_iceberg_metadata::value::Value;
use andiron_values::SparkError;

use super::Selection;
use super::columns::{Cell, Column, MetadataTable, list_of, optional, required};

/// A manifest, and the id of a snapshot that lists it.
pub(super) type Listed = (Manifest, i64);

/// In Iceberg the two tables differ in which columns are optional.
pub(super) fn manifests(selection: Selection, is_all: bool) -> Result<MetadataTable, SparkError> {
    let mut columns = vec![
        required("content", Type::Int, |it: &Listed| i32::from(it.0.has_deletes)),
        required("path", Type::String, |it: &Listed| it.0.path.clone()),
        required("length", Type::Long, |it: &Listed| it.0.length),
        required("partition_spec_id", Type::Int, |it: &Listed| it.0.spec_id).required_if(!is_all),
        required("added_snapshot_id", Type::Long, |it: &Listed| it.0.added_snapshot_id).required_if(!is_all),
    ];
    for (has_deletes, content) in [(false, "data"), (true, "delete")] {
        for (status, verb) in [(Status::Added, "added"), (Status::Existing, "existing"), (Status::Deleted, "deleted")] {
            let is_required = has_deletes || !is_all;
            let count = move |(manifest, _): &Listed| match manifest.has_deletes == has_deletes {
                true => manifest.file_count(status).map(|count| count as i32).or(is_required.then_some(0)),
                false => Some(0),
            };
            columns.push(required(&format!("{verb}_{content}_files_count"), Type::Int, count).required_if(is_required));
        }
    }
    columns.push(summaries(Arc::clone(&selection.table.metadata), is_all));
    if is_all {
        columns.push(required("reference_snapshot_id", Type::Long, |it: &Listed| it.1));
        columns.push(optional("key_metadata", Type::Binary, |it: &Listed| it.0.key_metadata.clone()));
    }
    MetadataTable::new(columns, move || selection.lists())
}

/// The bounds are shown as in the names of folders, so a missing one is the text `null`.
fn summaries(metadata: Arc<TableMetadata>, is_all: bool) -> Column<Listed> {
    let summary = Type::Struct(vec![
        Field::new(0, "contains_null", true, Type::Boolean),
        Field::new(0, "contains_nan", is_all, Type::Boolean),
        Field::new(0, "lower_bound", false, Type::String),
        Field::new(0, "upper_bound", false, Type::String),
    ]);
    let read = move |(manifest, _): &Listed| {
        let spec = metadata.spec_by_id(manifest.spec_id).into_iter();
        let fields = spec.flat_map(|spec| spec.fields.iter().zip(metadata.partition_types(spec)));
        Cell::parts(fields.zip(&manifest.partitions).map(|((field, of), summary)| {
            let FieldSummary { contains_null, contains_nan, lower_bound, upper_bound } = summary;
            let text = |bound: &Option<Vec<u8>>| {
                field
                    .transform
                    .text(bound.as_ref().and_then(|bytes| Value::from_bytes(bytes, &of)).as_ref(), &of)
                    .into()
            };
            let contains_nan = contains_nan.or(is_all.then_some(false));
            Cell::Parts(vec![(*contains_null).into(), contains_nan.into(), text(lower_bound), text(upper_bound)])
        }))
    };
    required("partition_summaries", list_of(summary), read).required_if(!is_all)
}
