//! The metadata tables that need no file but the table's metadata.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use andiron_iceberg_metadata::catalog::Table;
use andiron_iceberg_metadata::metadata::TableMetadata;
use andiron_iceberg_metadata::schema::Type;
use andiron_iceberg_metadata::snapshot::{HistoryEntry, MetadataLogEntry, Reference, ReferenceKind, Snapshot};
use andiron_values::SparkError;
use futures::StreamExt as _;

use super::columns::{Cell, Column, MetadataTable, map_of, optional, required};

fn of_rows<R: Clone + Send + Sync + 'static>(
    columns: Vec<Column<R>>,
    rows: Vec<R>,
) -> Result<MetadataTable, SparkError> {
    MetadataTable::new(columns, move || futures::stream::iter([Ok(rows.clone())]).boxed())
}

pub(super) fn snapshots(metadata: &TableMetadata) -> Result<MetadataTable, SparkError> {
    type Row = Arc<Snapshot>;
    let summary = |it: &Row| {
        let mut summary = it.summary.clone();
        summary.remove("operation");
        (!it.summary.is_empty()).then(|| Cell::map(&summary))
    };
    let columns = vec![
        required("committed_at", Type::TimestampTz, |it: &Row| Cell::timestamp(it.timestamp_ms)),
        required("snapshot_id", Type::Long, |it: &Row| it.snapshot_id),
        optional("parent_id", Type::Long, |it: &Row| it.parent_snapshot_id),
        optional("operation", Type::String, |it: &Row| it.summary.get("operation").cloned()),
        optional("manifest_list", Type::String, |it: &Row| it.manifest_list.clone()),
        optional("summary", map_of(Type::String, Type::String), summary),
    ];
    of_rows(columns, metadata.snapshots.clone())
}

pub(super) fn history(metadata: &TableMetadata) -> Result<MetadataTable, SparkError> {
    let parents: HashMap<_, _> = metadata.snapshots.iter().map(|it| (it.snapshot_id, it.parent_snapshot_id)).collect();
    let ancestors: HashSet<_> = metadata.ancestors(metadata.current_snapshot_id).map(|it| it.snapshot_id).collect();
    let columns = vec![
        required("made_current_at", Type::TimestampTz, |it: &HistoryEntry| Cell::timestamp(it.timestamp_ms)),
        required("snapshot_id", Type::Long, |it: &HistoryEntry| it.snapshot_id),
        optional("parent_id", Type::Long, move |it: &HistoryEntry| parents.get(&it.snapshot_id).copied()),
        required("is_current_ancestor", Type::Boolean, move |it: &HistoryEntry| ancestors.contains(&it.snapshot_id)),
    ];
    of_rows(columns, metadata.snapshot_log.clone())
}

/// Each file has the snapshot that was the current one at its time.
pub(super) fn metadata_log_entries(table: &Table) -> Result<MetadataTable, SparkError> {
    type Row = (MetadataLogEntry, Option<Snapshot>);
    let metadata = &table.metadata;
    let metadata_file = table.metadata_file.clone().unwrap_or_default();
    let current = MetadataLogEntry { timestamp_ms: metadata.last_updated_ms, metadata_file };
    let rows = metadata.metadata_log.iter().cloned().chain([current]).map(|file| {
        let latest = metadata.snapshot_log.iter().rfind(|entry| entry.timestamp_ms <= file.timestamp_ms);
        (file, latest.and_then(|entry| metadata.snapshot(entry.snapshot_id)).cloned())
    });
    let columns = vec![
        required("timestamp", Type::TimestampTz, |it: &Row| Cell::timestamp(it.0.timestamp_ms)),
        required("file", Type::String, |it: &Row| it.0.metadata_file.clone()),
        optional("latest_snapshot_id", Type::Long, |it: &Row| it.1.as_ref().map(|it| it.snapshot_id)),
        optional("latest_schema_id", Type::Int, |it: &Row| it.1.as_ref().map(|it| it.schema_id)),
        optional("latest_sequence_number", Type::Long, |it: &Row| it.1.as_ref().map(|it| it.sequence_number)),
    ];
    of_rows(columns, rows.collect())
}

pub(super) fn refs(metadata: &TableMetadata) -> Result<MetadataTable, SparkError> {
    type Row = (String, Reference);
    let kind = |it: &Row| if it.1.kind == ReferenceKind::Branch { "BRANCH" } else { "TAG" }.to_owned();
    let columns = vec![
        required("name", Type::String, |it: &Row| it.0.clone()),
        required("type", Type::String, kind),
        required("snapshot_id", Type::Long, |it: &Row| it.1.snapshot_id),
        optional("max_reference_age_in_ms", Type::Long, |it: &Row| it.1.max_ref_age_ms),
        optional("min_snapshots_to_keep", Type::Int, |it: &Row| it.1.min_snapshots_to_keep),
        optional("max_snapshot_age_in_ms", Type::Long, |it: &Row| it.1.max_snapshot_age_ms),
    ];
    of_rows(columns, metadata.refs.clone().into_iter().collect())
}
