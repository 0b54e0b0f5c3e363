//! One version of a table's metadata, and its JSON.

use std::collections::{BTreeMap, HashMap};
use std::str::FromStr;
use std::sync::Arc;

use andiron_values::SparkError;
use andiron_values::datetime::now_ms;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json, json};

use crate::Properties;
use crate::errors::{damaged, validation};
use crate::partition::{FIRST_FIELD_ID, PartitionField, PartitionSpec, SortOrder};
use crate::schema::{Field, Schema, Type};
use crate::snapshot::{HistoryEntry, MAIN, MetadataLogEntry, Operation, Reference, Snapshot};

/// The lists of files with statistics, which belong to snapshots.
pub(crate) const STATISTICS: [&str; 2] = ["statistics", "partition-statistics"];

/// The current schema, the default spec and the default order always exist. Changes go through [`crate::draft::Draft`].
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct TableMetadata {
    pub format_version: u8,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub table_uuid: String,
    pub location: String,
    #[serde(default)]
    pub last_sequence_number: i64,
    pub last_updated_ms: i64,
    pub last_column_id: i32,
    pub current_schema_id: i32,
    pub schemas: Vec<Schema>,
    pub default_spec_id: i32,
    pub partition_specs: Vec<PartitionSpec>,
    #[serde(default)]
    pub last_partition_id: i32,
    #[serde(default)]
    pub default_sort_order_id: i32,
    #[serde(default)]
    pub sort_orders: Vec<SortOrder>,
    #[serde(default)]
    pub properties: Properties,
    #[serde(default, serialize_with = "or_minus_one")]
    pub current_snapshot_id: Option<i64>,
    #[serde(default)]
    pub refs: BTreeMap<String, Reference>,
    #[serde(default)]
    pub snapshots: Vec<Arc<Snapshot>>,
    #[serde(default)]
    pub snapshot_log: Vec<HistoryEntry>,
    #[serde(default)]
    pub metadata_log: Vec<MetadataLogEntry>,
    /// The first row id that no snapshot has assigned. Only format 3 has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_row_id: Option<i64>,
    /// Whether a transform has several sources. Only the first is kept, so the table cannot be written.
    #[serde(skip)]
    pub has_several_sources: bool,
    /// The other members, which a commit keeps.
    #[serde(flatten)]
    pub other: Map<String, Json>,
}

/// The items of a list of objects.
fn objects<'a>(
    parent: &'a mut Map<String, Json>,
    key: &str,
) -> impl Iterator<Item = &'a mut Map<String, Json>> + use<'a> {
    parent.get_mut(key).and_then(Json::as_array_mut).into_iter().flatten().filter_map(Json::as_object_mut)
}

/// Gives the transforms that have `source-ids` a `source-id`. Returns whether one has several, which makes it an unknown one.
fn take_first_sources(members: &mut Map<String, Json>) -> bool {
    let mut has_several = false;
    for key in ["partition-specs", "sort-orders"] {
        for field in objects(members, key).flat_map(|layout| objects(layout, "fields")) {
            let Some(Json::Array(ids)) = field.remove("source-ids") else { continue };
            field.extend(ids.first().map(|id| ("source-id".to_owned(), id.clone())));
            if ids.len() > 1
                && let Some(Json::String(transform)) = field.get_mut("transform")
            {
                transform.push_str(" of several columns");
                has_several = true;
            }
        }
    }
    has_several
}

/// Older readers fail at a null.
fn or_minus_one<S: serde::Serializer>(id: &Option<i64>, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_i64(id.unwrap_or(-1))
}

impl TableMetadata {
    /// A new table. The caller has assigned the ids of the fields, and has taken the reserved properties out.
    pub fn new(
        format_version: u8,
        location: String,
        schema: Schema,
        spec: PartitionSpec,
        order: SortOrder,
        properties: Properties,
    ) -> Self {
        Self {
            format_version,
            table_uuid: uuid::Uuid::new_v4().to_string(),
            location,
            last_updated_ms: now_ms(),
            last_column_id: schema.highest_id(),
            current_schema_id: schema.schema_id,
            schemas: vec![schema],
            default_spec_id: spec.spec_id,
            last_partition_id: spec.fields.iter().map(|field| field.field_id).max().unwrap_or(FIRST_FIELD_ID - 1),
            partition_specs: vec![spec],
            default_sort_order_id: order.order_id,
            sort_orders: vec![order],
            properties,
            next_row_id: (format_version >= 3).then_some(0),
            ..Self::default()
        }
    }

    /// Reads the uncompressed content of a file. Errors name `path`.
    pub fn parse(content: &[u8], path: &str) -> Result<Self, SparkError> {
        Self::from_json(serde_json::from_slice(content).map_err(|why| damaged(path, why))?, path)
    }

    pub fn from_json(json: Json, path: &str) -> Result<Self, SparkError> {
        let Json::Object(mut members) = json else { return Err(damaged(path, "it is no JSON object")) };
        members.retain(|_, value| !value.is_null());
        if let Some(version @ 4..) = members.get("format-version").and_then(Json::as_u64) {
            return Err(SparkError::unsupported(format!("Iceberg's format version {version}, which {path} has")));
        }
        if let Some(schema) = members.remove("schema").filter(|_| !members.contains_key("schemas")) {
            members.insert("current-schema-id".to_owned(), schema["schema-id"].as_i64().unwrap_or(0).into());
            members.insert("schemas".to_owned(), json!([schema]));
        }
        if let Some(fields) = members.remove("partition-spec").filter(|_| !members.contains_key("partition-specs")) {
            members.insert("default-spec-id".to_owned(), 0.into());
            members.insert("partition-specs".to_owned(), json!([{"spec-id": 0, "fields": fields}]));
        }

        objects(&mut members, "schemas").for_each(|schema| schema.retain(|_, value| !value.is_null()));
        let has_several_sources = take_first_sources(&mut members);
        let mut metadata: Self = serde_json::from_value(members.into()).map_err(|why| damaged(path, why))?;
        metadata.has_several_sources = has_several_sources;
        metadata.complete().map_err(|why| damaged(path, why))?;
        Ok(metadata)
    }

    /// Adds what format 1 may leave out, and checks that the current ids exist.
    fn complete(&mut self) -> Result<(), String> {
        self.last_partition_id = self.last_partition_id.max(FIRST_FIELD_ID - 1);
        for (id, field) in self.partition_specs.iter_mut().flat_map(|spec| (FIRST_FIELD_ID..).zip(&mut spec.fields)) {
            field.field_id = if field.field_id == 0 { id } else { field.field_id };
            self.last_partition_id = self.last_partition_id.max(field.field_id);
        }
        if self.default_sort_order_id == 0 && self.sort_orders.iter().all(|order| order.order_id != 0) {
            self.sort_orders.push(SortOrder::default());
        }

        if self.has_row_lineage() {
            let ends = self.snapshots.iter().filter_map(|it| it.first_row_id?.checked_add(it.added_rows?));
            self.next_row_id = self.next_row_id.max(ends.max()).or(Some(0));
        }
        // As in Iceberg, a summary that names no operation is that of an overwrite.
        for snapshot in &mut self.snapshots {
            if !snapshot.summary.is_empty() && !snapshot.summary.contains_key("operation") {
                Arc::make_mut(snapshot).summary.insert("operation".to_owned(), Operation::Overwrite.name().to_owned());
            }
        }

        self.current_snapshot_id = self.current_snapshot_id.filter(|id| *id != -1);
        if let Some(id) = self.current_snapshot_id {
            self.refs.entry(MAIN.to_owned()).or_insert_with(|| Reference::branch(id));
        }
        if self.refs.get(MAIN).map(|main| main.snapshot_id) != self.current_snapshot_id {
            return Err("the branch main is not at the current snapshot".to_owned());
        }
        if let Some((name, _)) = self.refs.iter().find(|(_, it)| self.snapshot(it.snapshot_id).is_none()) {
            return Err(format!("the snapshot of {name} is missing"));
        }
        let checks = [
            ("format version", self.format_version > 0),
            ("current schema", self.schema_by_id(self.current_schema_id).is_some()),
            ("default partition spec", self.spec_by_id(self.default_spec_id).is_some()),
            ("default sort order", self.sort_orders.iter().any(|it| it.order_id == self.default_sort_order_id)),
        ];
        checks.iter().find(|(_, exists)| !exists).map_or(Ok(()), |(what, _)| Err(format!("the {what} is missing")))
    }

    /// The content of a file.
    pub fn to_bytes(&self) -> Result<Vec<u8>, SparkError> {
        #[derive(Serialize)]
        #[serde(rename_all = "kebab-case")]
        struct Format1<'a> {
            #[serde(flatten)]
            metadata: &'a TableMetadata,
            schema: &'a Schema,
            partition_spec: &'a [PartitionField],
        }
        let content = match self.format_version {
            1 => serde_json::to_vec(&Format1 {
                metadata: self,
                schema: self.schema(),
                partition_spec: &self.spec().fields,
            }),
            3.. if self.current_snapshot_id.is_none() => serde_json::to_value(self).and_then(|mut json| {
                json["current-snapshot-id"] = Json::Null;
                serde_json::to_vec(&json)
            }),
            _ => serde_json::to_vec(self),
        };
        content.map_err(SparkError::unexpected)
    }

    pub fn has_row_lineage(&self) -> bool {
        self.format_version >= 3
    }

    pub fn schema(&self) -> &Schema {
        self.schema_by_id(self.current_schema_id).unwrap_or(&self.schemas[0])
    }

    pub fn schema_by_id(&self, id: i32) -> Option<&Schema> {
        self.schemas.iter().find(|schema| schema.schema_id == id)
    }

    /// A field of the current schema, or else as it was before it was dropped.
    pub fn field(&self, id: i32) -> Option<&Field> {
        self.schema().field(id).or_else(|| self.schemas.iter().rev().find_map(|schema| schema.field(id)))
    }

    /// The spec of new files.
    pub fn spec(&self) -> &PartitionSpec {
        self.spec_by_id(self.default_spec_id).unwrap_or(&self.partition_specs[0])
    }

    pub fn spec_by_id(&self, id: i32) -> Option<&PartitionSpec> {
        self.partition_specs.iter().find(|spec| spec.spec_id == id)
    }

    /// The types of a spec's values, with the promotions of the current schema.
    pub fn partition_types(&self, spec: &PartitionSpec) -> Vec<Type> {
        let source = |field: &PartitionField| self.field(field.source_id).map_or(&Type::Unknown, |it| &it.field_type);
        spec.fields.iter().map(|field| field.transform.result_type(source(field))).collect()
    }

    pub fn sort_order(&self) -> &SortOrder {
        let order = self.sort_orders.iter().find(|order| order.order_id == self.default_sort_order_id);
        order.unwrap_or(&self.sort_orders[0])
    }

    pub fn snapshot(&self, id: i64) -> Option<&Snapshot> {
        self.snapshots.iter().rev().find(|snapshot| snapshot.snapshot_id == id).map(Arc::as_ref)
    }

    pub fn current_snapshot(&self) -> Option<&Snapshot> {
        self.snapshot(self.current_snapshot_id?)
    }

    /// A snapshot and its ancestors, as far as they have not expired.
    pub fn ancestors(&self, mut id: Option<i64>) -> impl Iterator<Item = &Snapshot> {
        // Taking each one out ends a cycle of parents.
        let mut by_id: HashMap<_, _> = self.snapshots.iter().map(|it| (it.snapshot_id, it.as_ref())).collect();
        std::iter::from_fn(move || by_id.remove(&id?).inspect(|snapshot| id = snapshot.parent_snapshot_id))
    }

    /// The snapshots after `start` up to the current one, newest first. None if one of them has expired, or if `start`
    /// is no ancestor. `start` itself may have expired.
    pub fn snapshots_after(&self, start: Option<i64>) -> Option<Vec<&Snapshot>> {
        let later = self.ancestors(self.current_snapshot_id).take_while(|it| Some(it.snapshot_id) != start);
        let later = Vec::from_iter(later);
        if start.is_none() && later.last().is_some_and(|oldest| oldest.has_had_parent()) {
            return None;
        }
        (later.last().map_or(self.current_snapshot_id, |oldest| oldest.parent_snapshot_id) == start).then_some(later)
    }

    /// A property, or `default` if it is not set.
    pub fn property<T: FromStr>(&self, key: &str, default: T) -> Result<T, SparkError> {
        let Some(text) = self.properties.get(key) else { return Ok(default) };
        text.trim().parse().map_err(|_| validation(format!("Invalid value of the table property {key}: {text}")))
    }

    /// A property that is true or false. As in Java, all text but `true` is false.
    pub fn flag(&self, key: &str, default: bool) -> bool {
        self.properties.get(key).map_or(default, |text| text.eq_ignore_ascii_case("true"))
    }

    /// The folder of new data files, if a property names one. Older versions of Iceberg used the last two.
    pub fn data_path(&self) -> Option<&String> {
        let is_hashed = self.flag("write.object-storage.enabled", false);
        (self.properties.get("write.data.path"))
            .or(self.properties.get("write.object-storage.path").filter(|_| is_hashed))
            .or(self.properties.get("write.folder-storage.path"))
    }

    /// The folder below which new data files go, without a final slash.
    pub fn data_folder(&self) -> String {
        match self.data_path() {
            Some(folder) => written_folder(folder),
            None => format!("{}/data", written_folder(&self.location)),
        }
    }

    /// The path of a new manifest or manifest list.
    pub fn metadata_path(&self, name: &str) -> String {
        match self.properties.get("write.metadata.path") {
            Some(folder) => format!("{}/{name}", written_folder(folder)),
            None => format!("{}/metadata/{name}", written_folder(&self.location)),
        }
    }

    pub(crate) fn statistics_files(&self) -> impl Iterator<Item = &str> {
        let files = STATISTICS.iter().filter_map(|key| self.other.get(*key)?.as_array()).flatten();
        files.filter_map(|file| file["statistics-path"].as_str())
    }

    /// Refuses a table that can only be read. Writers call this before they write a file.
    pub fn check_writable(&self) -> Result<(), SparkError> {
        if self.other.get("encryption-keys").and_then(Json::as_array).is_some_and(|keys| !keys.is_empty()) {
            return Err(SparkError::unsupported("writing an Iceberg table with encryption keys"));
        }
        if self.has_several_sources {
            return Err(SparkError::unsupported("writing an Iceberg table with a transform of several columns"));
        }
        if self.format_version > 3 {
            return Err(SparkError::unsupported(format!("writing Iceberg's format version {}", self.format_version)));
        }
        Ok(())
    }
}

/// A folder as the paths of new files have it. Their keys get no empty parts, and Iceberg's readers take a key literally.
pub fn written_folder(path: &str) -> String {
    match path.split_once("://") {
        Some((scheme, rest)) if scheme != "file" => {
            let parts = Vec::from_iter(rest.split('/').filter(|part| !part.is_empty()));
            format!("{scheme}://{}", parts.join("/"))
        }
        _ => path.trim_end_matches('/').to_owned(),
    }
}
