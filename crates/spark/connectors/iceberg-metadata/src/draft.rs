//! The next version of a table's metadata, and the same changes as a REST catalog takes them.

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

use andiron_values::SparkError;
use andiron_values::datetime::now_ms;
use serde_json::{Value as Json, json};

use crate::Properties;
use crate::errors::validation;
use crate::metadata::{STATISTICS, TableMetadata};
use crate::partition::{PartitionField, PartitionSpec, SortField, SortOrder};
use crate::schema::Schema;
use crate::snapshot::{HistoryEntry, MAIN, MetadataLogEntry, Reference, Snapshot};
use crate::transform::Transform;

/// In an update, the schema, spec or order that the commit has added.
const LAST_ADDED: i32 = -1;

/// A change that leaves the metadata as it is makes no update.
#[derive(Debug, Clone)]
pub struct Draft {
    base: Arc<TableMetadata>,
    /// The file of `base`; none for a table that the commit creates.
    base_file: Option<String>,
    metadata: TableMetadata,
    updates: Vec<Json>,
}

impl Draft {
    pub(crate) fn new(base: &Arc<TableMetadata>, base_file: Option<String>) -> Self {
        // Readers refuse a history whose times go back, and time travel needs them distinct.
        let logged = base.snapshot_log.last().map_or(0, |entry| entry.timestamp_ms + 1);
        let last_updated_ms = now_ms().max(base.last_updated_ms).max(logged);
        let metadata = TableMetadata { last_updated_ms, ..TableMetadata::clone(base) };
        Self { base: Arc::clone(base), base_file, metadata, updates: Vec::new() }
    }

    /// The metadata with the changes so far.
    pub fn metadata(&self) -> &TableMetadata {
        &self.metadata
    }

    pub fn has_changes(&self) -> bool {
        self.base_file.is_none() || !self.updates.is_empty()
    }

    pub fn upgrade(&mut self, format_version: u8) -> Result<(), SparkError> {
        let before = std::mem::replace(&mut self.metadata.format_version, format_version);
        if format_version < before {
            return Err(SparkError::illegal_argument(format!("Cannot downgrade v{before} table to v{format_version}")));
        }
        if format_version > before {
            self.updates.push(json!({"action": "upgrade-format-version", "format-version": format_version}));
        }
        // Only format 1 may lack a UUID.
        if format_version > 1 && self.metadata.table_uuid.is_empty() {
            self.metadata.table_uuid = uuid::Uuid::new_v4().to_string();
            self.updates.push(json!({"action": "assign-uuid", "uuid": self.metadata.table_uuid}));
        }
        if self.metadata.has_row_lineage() {
            self.metadata.next_row_id.get_or_insert(0);
        }
        self.metadata.check_writable()
    }

    /// Makes a schema the current one. Its id is that of an equal earlier one, or else the next.
    pub fn set_schema(&mut self, mut schema: Schema) {
        let (metadata, keys) = (&mut self.metadata, |it: &Schema| BTreeSet::from_iter(it.identifier_field_ids.clone()));
        let known = metadata.schemas.iter().find(|it| it.fields == schema.fields && keys(it) == keys(&schema));
        let known = known.map(|it| it.schema_id);
        if known == Some(metadata.current_schema_id) {
            return;
        }
        schema.schema_id = known.unwrap_or(metadata.schemas.iter().map(|it| it.schema_id + 1).max().unwrap_or(0));
        metadata.current_schema_id = schema.schema_id;
        if known.is_none() {
            metadata.last_column_id = metadata.last_column_id.max(schema.highest_id());
            self.updates
                .push(json!({"action": "add-schema", "schema": schema, "last-column-id": metadata.last_column_id}));
            metadata.schemas.push(schema);
        }
        self.updates.push(json!({"action": "set-current-schema", "schema-id": known.unwrap_or(LAST_ADDED)}));
    }

    /// Makes a spec the default, like [`Draft::set_schema`]. The ids of fields do not count in the comparison.
    pub fn set_spec(&mut self, fields: Vec<PartitionField>) {
        let metadata = &mut self.metadata;
        let key = |it: &PartitionField| (it.source_id, it.transform.clone(), it.name.clone());
        let known = metadata.partition_specs.iter().find(|it| it.fields.iter().map(key).eq(fields.iter().map(key)));
        let known = known.map(|it| it.spec_id);
        if known == Some(metadata.default_spec_id) {
            return;
        }
        let spec_id = known.unwrap_or(metadata.partition_specs.iter().map(|it| it.spec_id + 1).max().unwrap_or(0));
        metadata.default_spec_id = spec_id;
        if known.is_none() {
            metadata.last_partition_id = fields.iter().map(|it| it.field_id).fold(metadata.last_partition_id, i32::max);
            let spec = PartitionSpec { spec_id, fields };
            self.updates.push(json!({"action": "add-spec", "spec": spec}));
            metadata.partition_specs.push(spec);
        }
        self.updates.push(json!({"action": "set-default-spec", "spec-id": known.unwrap_or(LAST_ADDED)}));
    }

    /// Makes an order the default, like [`Draft::set_schema`].
    pub fn set_sort_order(&mut self, fields: Vec<SortField>) {
        let metadata = &mut self.metadata;
        let known = metadata.sort_orders.iter().find(|it| it.fields == fields).map(|it| it.order_id);
        if known == Some(metadata.default_sort_order_id) {
            return;
        }
        let next = metadata.sort_orders.iter().map(|it| it.order_id + 1).fold(1, i32::max);
        let order_id = known.unwrap_or(if fields.is_empty() { 0 } else { next });
        metadata.default_sort_order_id = order_id;
        if known.is_none() {
            let order = SortOrder { order_id, fields };
            self.updates.push(json!({"action": "add-sort-order", "sort-order": order}));
            metadata.sort_orders.push(order);
        }
        self.updates.push(json!({"action": "set-default-sort-order", "sort-order-id": known.unwrap_or(LAST_ADDED)}));
    }

    pub fn set_properties(&mut self, properties: Properties) {
        if !properties.is_empty() {
            self.updates.push(json!({"action": "set-properties", "updates": properties}));
            self.metadata.properties.extend(properties);
        }
    }

    pub fn remove_properties(&mut self, keys: &[String]) {
        if !keys.is_empty() {
            self.updates.push(json!({"action": "remove-properties", "removals": keys}));
            self.metadata.properties.retain(|key, _| !keys.contains(key));
        }
    }

    pub fn set_location(&mut self, location: String) {
        if location != self.metadata.location {
            self.updates.push(json!({"action": "set-location", "location": location}));
            self.metadata.location = location;
        }
    }

    /// Adds a snapshot and makes it the current one.
    pub(crate) fn add_snapshot(&mut self, snapshot: Snapshot) {
        let id = snapshot.snapshot_id;
        self.updates.push(json!({"action": "add-snapshot", "snapshot": snapshot}));
        self.metadata.last_sequence_number = snapshot.sequence_number;
        if let Some((first, count)) = snapshot.first_row_id.zip(snapshot.added_rows) {
            self.metadata.next_row_id = Some(first + count);
        }
        self.metadata.snapshots.push(Arc::new(snapshot));
        self.set_current_snapshot(id);
    }

    /// Gives the snapshot that the commit adds another parent than the current snapshot, or none. The parent must exist.
    pub fn set_parent(&mut self, snapshot_id: Option<i64>) {
        self.metadata.current_snapshot_id = snapshot_id;
    }

    pub(crate) fn check_snapshot(&self, id: i64) -> Result<(), SparkError> {
        let unknown = || validation(format!("Cannot roll back to unknown snapshot id: {id}"));
        self.metadata.snapshot(id).map(drop).ok_or_else(unknown)
    }

    /// The snapshot must exist.
    pub(crate) fn set_current_snapshot(&mut self, snapshot_id: i64) {
        let metadata = &mut self.metadata;
        if metadata.current_snapshot_id.replace(snapshot_id) == Some(snapshot_id) {
            return;
        }
        metadata.snapshot_log.push(HistoryEntry { timestamp_ms: metadata.last_updated_ms, snapshot_id });
        let main = metadata.refs.entry(MAIN.to_owned()).or_insert_with(|| Reference::branch(snapshot_id));
        main.snapshot_id = snapshot_id;
        let mut update = json!(main);
        (update["action"], update["ref-name"]) = ("set-snapshot-ref".into(), MAIN.into());
        self.updates.push(update);
    }

    /// Removes a branch or tag. Without [`MAIN`] the table is empty, and its next snapshot has no parent.
    pub fn remove_reference(&mut self, name: &str) {
        if self.metadata.refs.remove(name).is_some() {
            self.updates.push(json!({"action": "remove-snapshot-ref", "ref-name": name}));
            self.metadata.current_snapshot_id.take_if(|_| name == MAIN);
        }
    }

    /// No reference may name one of them.
    pub(crate) fn remove_snapshots(&mut self, ids: &BTreeSet<i64>) {
        if ids.is_empty() {
            return;
        }
        // Older servers take one id in each update.
        self.updates.extend(ids.iter().map(|id| json!({"action": "remove-snapshots", "snapshot-ids": [id]})));
        let metadata = &mut self.metadata;
        metadata.snapshots.retain(|snapshot| !ids.contains(&snapshot.snapshot_id));
        for key in STATISTICS {
            if let Some(Json::Array(files)) = metadata.other.get_mut(key) {
                files.retain(|file| file["snapshot-id"].as_i64().is_none_or(|id| !ids.contains(&id)));
            }
        }
        // With a gap in the history, time travel would find a snapshot that was not the current one at that time.
        let kept: HashSet<i64> = metadata.snapshots.iter().map(|snapshot| snapshot.snapshot_id).collect();
        if let Some(gap) = metadata.snapshot_log.iter().rposition(|entry| !kept.contains(&entry.snapshot_id)) {
            metadata.snapshot_log.drain(..=gap);
        }
    }

    /// Checks that the default spec and order fit the current schema.
    pub(crate) fn check(&self) -> Result<(), SparkError> {
        let metadata = &self.metadata;
        let partitions = metadata.spec().fields.iter().map(|it| ("partition", it.source_id, &it.transform));
        let keys = metadata.sort_order().fields.iter().map(|it| ("sort", it.source_id, &it.transform));
        for (kind, id, transform) in partitions.chain(keys) {
            match (metadata.schema().field(id), transform) {
                (_, Transform::Void | Transform::Unknown(_)) => {}
                (None, _) => {
                    return Err(validation(format!("Cannot find source column for {kind} field: {transform}({id})")));
                }
                (Some(source), _) if !transform.accepts(&source.field_type) => {
                    return Err(validation(format!(
                        "Invalid source type {} for transform: {transform}",
                        source.field_type
                    )));
                }
                _ => {}
            }
        }
        metadata.check_writable()
    }

    /// The metadata for a catalog that stores the file itself, and the earlier files that its log no longer lists.
    pub fn finish(&self) -> Result<(TableMetadata, Vec<String>), SparkError> {
        let mut metadata = self.metadata.clone();
        let Some(metadata_file) = self.base_file.clone() else { return Ok((metadata, Vec::new())) };
        metadata.metadata_log.push(MetadataLogEntry { timestamp_ms: self.base.last_updated_ms, metadata_file });
        let kept = metadata.property("write.metadata.previous-versions-max", 100_i64)?.max(1) as usize;
        let dropped = metadata.metadata_log.drain(..metadata.metadata_log.len().saturating_sub(kept));
        let dropped = dropped.map(|entry| entry.metadata_file).collect();
        Ok((metadata, dropped))
    }

    /// The body of a commit to a REST catalog.
    pub fn request(&self) -> Json {
        let base = &self.base;
        if self.base_file.is_none() {
            let mut updates = vec![
                json!({"action": "assign-uuid", "uuid": base.table_uuid}),
                json!({"action": "upgrade-format-version", "format-version": base.format_version}),
                json!({"action": "add-schema", "schema": base.schema(), "last-column-id": base.last_column_id}),
                json!({"action": "set-current-schema", "schema-id": LAST_ADDED}),
                json!({"action": "add-spec", "spec": base.spec()}),
                json!({"action": "set-default-spec", "spec-id": LAST_ADDED}),
                json!({"action": "add-sort-order", "sort-order": base.sort_order()}),
                json!({"action": "set-default-sort-order", "sort-order-id": LAST_ADDED}),
                json!({"action": "set-location", "location": base.location}),
                json!({"action": "set-properties", "updates": base.properties}),
            ];
            updates.extend(self.updates.iter().cloned());
            return json!({"requirements": [{"type": "assert-create"}], "updates": updates});
        }

        let mut requirements = vec![json!({"type": "assert-table-uuid", "uuid": base.table_uuid})];
        let has = |action: &str| self.updates.iter().any(|update| update["action"] == action);
        let ids = [
            ("add-schema", "last-assigned-field-id", base.last_column_id),
            ("set-current-schema", "current-schema-id", base.current_schema_id),
            ("add-spec", "last-assigned-partition-id", base.last_partition_id),
            ("set-default-spec", "default-spec-id", base.default_spec_id),
            ("set-default-sort-order", "default-sort-order-id", base.default_sort_order_id),
        ];
        for (_, key, id) in ids.into_iter().filter(|(action, ..)| has(action)) {
            requirements.push(json!({"type": format!("assert-{key}"), key: id}));
        }
        // Which snapshots may expire depends on all references.
        let mut names = BTreeSet::from_iter(self.updates.iter().filter_map(|update| update["ref-name"].as_str()));
        names.extend(base.refs.keys().filter(|_| has("remove-snapshots")).map(String::as_str));
        for name in names {
            let id = base.refs.get(name).map(|reference| reference.snapshot_id);
            requirements.push(json!({"type": "assert-ref-snapshot-id", "ref": name, "snapshot-id": id}));
        }
        json!({"requirements": requirements, "updates": self.updates})
    }
}
