//! The metadata of a table before and after a write. It is decided, and checked for unsupported features, before the
//! first row is written.

use std::sync::Arc;

use andiron_connector_api::connector::ConnectorSession;
use andiron_files::parquet::write::parquet_compression;
use andiron_files::table_files::NewFiles;
use andiron_plan::spec::{self, DataType as SparkType, NameParts, SaveMode, StructField, StructType};
use andiron_values::{Options, SparkError, types};
use arrow::datatypes::SchemaRef;
use serde_json::{Map, Value, json};

use super::commit::TableState;
use super::data_file::FileChanges;
use super::identity::{self, UsedValues};
use super::manifest;
use super::options::writing;
use super::properties::{self, IN_COMMIT_TIMESTAMPS, IN_COMMIT_TIMESTAMPS_TIMESTAMP, IN_COMMIT_TIMESTAMPS_VERSION};
use super::row_tracking::MaterializedColumns;
use super::rules::{self, Rules};
use super::schema::type_changes::Widening;
use super::stats::columns::of_clustered;
use super::target::Target;
use super::widening;
use super::{DeltaWrite, change_feed, clustering, features, log, mapping, options, row_tracking, schema};

/// A table before and after a write.
#[derive(Clone)]
pub(super) struct WritePlan {
    /// None if the write creates the table.
    pub(super) before: Option<TableState>,
    pub(super) after: TableState,
    pub(super) schema: StructType,
    pub(super) partition_by: Vec<String>,
    /// The physical names of the clustering columns, if the write sets them.
    pub(super) clustering: Option<Vec<NameParts>>,
    /// Of the identity columns.
    pub(super) used_values: UsedValues,
}

impl WritePlan {
    /// The plan of a write of rows with these columns.
    pub(super) fn new(
        session: &dyn ConnectorSession,
        table: Option<&TableState>,
        incoming: &StructType,
        write: &DeltaWrite,
    ) -> Result<Self, SparkError> {
        let incoming = write.table.declared.as_ref().unwrap_or(incoming);
        schema::check_names(incoming)?;
        let mut incoming = schema::stored(incoming);
        mapping::strip_metadata(&mut incoming, write.table.declared.is_some());

        let mut plan = match table {
            None => plan_new_table(session, &incoming, write)?,
            Some(table) => plan_existing_table(session, table.clone(), &incoming, write)?,
        };

        let old = table.map(TableState::schema).transpose()?.unwrap_or_default();
        schema::check_changed_types(&old, &plan.schema)?;
        if table.is_none() || write.table.replaces {
            properties::Properties::of(&plan.after).check_stats_columns(&plan.schema, &plan.partition_by)?;
        }
        let cluster_by = spec::clustering::columns(&write.table.properties);
        // As in Delta, an overwrite without `clusterBy` removes the clustering columns.
        let overwrites = write.mode == SaveMode::Overwrite && write.replaced.is_none() && write.streaming.is_none();
        if table.is_none() || write.table.replaces || overwrites {
            plan.cluster_by(&cluster_by)?;
        }
        features::check_writable(&write.path, &plan.after.protocol, &plan.schema)?;
        plan.check_definition()?;
        Ok(plan)
    }

    /// A plan that leaves the metadata as it is.
    pub(super) fn unchanged(state: TableState) -> Result<Self, SparkError> {
        Ok(Self {
            schema: state.schema()?,
            partition_by: state.partition_by(),
            before: Some(state.clone()),
            after: state,
            clustering: None,
            used_values: UsedValues::default(),
        })
    }

    /// Changes the schema of the table, and with it the protocol and the column mapping as needed.
    pub(super) fn set_schema(&mut self, schema: StructType) -> Result<(), SparkError> {
        let mut schema = schema::stored(&schema::with_lengths(schema));
        let mut configuration = self.after.configuration();
        if mapping::is_mapped(&configuration)? {
            mapping::assign(&mut schema, &mut configuration);
        }
        self.after.protocol = features::required_protocol(&self.after.protocol, &schema, &configuration);
        configuration.retain(|key, _| !properties::is_protocol_property(key));
        self.after.metadata["schemaString"] = schema_text(&schema);
        self.after.metadata["configuration"] = configuration.into();
        self.schema = schema;
        change_feed::check_columns(&self.schema, self.before.as_ref(), &self.after)
    }

    /// Sets the clustering columns. Without any, a table that was never clustered stays so.
    pub(super) fn cluster_by(&mut self, names: &[String]) -> Result<(), SparkError> {
        if !names.is_empty() || clustering::is_supported(&self.after) {
            self.clustering = Some(clustering::resolved(&self.schema, &self.after, names)?);
            self.after.protocol = features::with_clustering(&self.after.protocol);
        }
        Ok(())
    }

    /// Whether the write changes the protocol or the metadata.
    pub(super) fn changes_definition(&self) -> bool {
        self.before.as_ref() != Some(&self.after)
    }

    /// Refuses a new definition that readers would refuse.
    fn check_definition(&self) -> Result<(), SparkError> {
        if !self.changes_definition() {
            return Ok(());
        }
        manifest::check(&self.after, &[])?;
        identity::check_columns(&self.schema, &self.partition_by)?;
        if row_tracking::is_enabled(&self.after) && row_tracking::is_suspended(&self.after) {
            return Err(row_tracking::enabled_while_suspended());
        }
        log::check_loadable(&self.after)
    }

    /// Fails if a stored property asks for something that a change of the files would not do.
    fn check_properties(&self) -> Result<(), SparkError> {
        manifest::check(&self.after, &[])?;
        properties::Properties::of(&self.after).check_no_other_format()
    }

    /// Completes a plan that has taken the metadata of an earlier version, whose features may have been dropped since.
    pub(super) fn restore(&mut self, path: &str, earlier: &TableState) -> Result<(), SparkError> {
        let mut configuration = self.after.configuration();
        configuration.retain(|key, _| !properties::is_protocol_property(key));
        let protocol = features::with_listed(&self.after.protocol, &features::supported(&earlier.protocol));
        self.after.protocol = features::required_protocol(&protocol, &self.schema, &configuration);
        self.keep_high_water_marks()?;
        features::check_writable(path, &self.after.protocol, &self.schema)
    }

    /// Keeps a plan with an earlier schema from generating the identity values of later versions again.
    pub(super) fn keep_high_water_marks(&mut self) -> Result<(), SparkError> {
        let Some(before) = &self.before else { return Ok(()) };
        self.mark(&UsedValues::of(&before.schema()?))
    }

    fn mark(&mut self, used: &UsedValues) -> Result<(), SparkError> {
        if used.mark(&mut self.schema)? {
            self.after.metadata["schemaString"] = schema_text(&self.schema);
        }
        Ok(())
    }

    /// The plan as it is committed, once the rows are written.
    pub(super) fn finished(&self, changes: &FileChanges) -> Result<Self, SparkError> {
        if !changes.added.is_empty() || !changes.removed.is_empty() {
            self.check_properties()?;
        }
        let mut plan = self.clone();
        plan.mark(&self.used_values)?;
        plan.check_definition()?;
        Ok(plan)
    }

    /// Stores the commit's version where the metadata must have it.
    pub(super) fn set_version(&mut self, version: u64) {
        if self.changes_definition() && features::supported(&self.after.protocol).contains(&"typeWidening-preview") {
            widening::set_version(&mut self.schema, version);
            self.after.metadata["schemaString"] = schema_text(&self.schema);
        }
    }

    /// Adopts the metadata that another writer has committed. The plan then changes no metadata.
    pub(super) fn follow(&mut self, state: TableState) {
        self.before = Some(state.clone());
        self.after = state;
        self.clustering = None;
    }

    /// The actions that change the table's metadata, if any.
    pub(super) fn actions(&self) -> Vec<Value> {
        let mut actions = Vec::new();
        let before = self.before.as_ref();
        if before.is_none_or(|before| before.protocol != self.after.protocol) {
            actions.push(json!({"protocol": self.after.protocol}));
        }
        if before.is_none_or(|before| before.metadata != self.after.metadata) {
            actions.push(json!({"metaData": self.after.metadata}));
        }
        actions.extend(self.clustering.as_deref().map(clustering::action));
        actions
    }

    /// The table's Arrow schema with all fields nullable; [`Rules`] enforces NOT NULL.
    pub(super) fn arrow_schema(&self) -> Result<SchemaRef, SparkError> {
        types::arrow_schema(&types::nullable_schema(&self.schema.without_udts()))
    }

    /// The target for the table's data files, whose rows must satisfy `rules`.
    pub(super) fn target(&self, files: &Arc<NewFiles>, rules: Rules, options: &Options) -> Result<Target, SparkError> {
        self.check_properties()?;
        let partition_by = self
            .partition_by
            .iter()
            .filter_map(|name| self.schema.fields.iter().position(|field| schema::same_name(&field.name, name)));
        let configuration = self.after.configuration();
        let table_codec = configuration.get("delta.parquet.compression.codec").and_then(Value::as_str);
        let compression = options.value(writing::COMPRESSION).or(table_codec);
        parquet_compression(compression)?;
        Ok(Target {
            schema: self.arrow_schema()?,
            stored: mapping::file_schema(&self.schema)?,
            partition_by: partition_by.collect(),
            rules,
            compression: compression.map(str::to_owned),
            folder: String::new(),
            files: Arc::clone(files),
            materialized: None,
            indexed: self.indexed(),
        })
    }

    fn indexed(&self) -> Option<Vec<NameParts>> {
        let leaves = || of_clustered(&self.schema, &properties::Properties::of(&self.after));
        clustering::is_supported(&self.after).then(|| leaves().into_iter().map(|leaf| leaf.physical_name).collect())
    }

    /// The target for rows that already satisfy the table's constraints. They keep their row ids.
    pub(super) fn unchecked_target(&self, files: &Arc<NewFiles>, options: &Options) -> Result<Arc<Target>, SparkError> {
        let target = self.target(files, Rules::none(&self.arrow_schema()?), options)?;
        let materialized = self.before.as_ref().map_or(Ok(None), MaterializedColumns::of)?;
        Ok(Arc::new(Target { materialized, ..target }))
    }

    /// Whether files written for this plan are still valid after another writer's change of the metadata. That writer
    /// may only have added columns that these rows can omit.
    pub(super) fn is_compatible_with(&self, current: &TableState) -> bool {
        let Some(before) = &self.before else { return false };
        if before == current {
            return true;
        }

        let (Ok(existing), Ok(new)) = (before.schema(), current.schema()) else { return false };
        let same = |field: &StructField| new.fields.iter().any(|other| other == field);
        let is_added = |field: &StructField| !existing.fields.iter().any(|other| other.name == field.name);
        let is_optional = |field: &StructField| {
            field.nullable
                && features::check_writable("", &current.protocol, &new).is_ok()
                && !rules::is_computed(field)
        };
        let configuration = |state: &TableState| {
            let mut configuration = state.configuration();
            configuration.remove(mapping::MAX_ID);
            configuration
        };

        self.after == *before
            && self.clustering.is_none()
            && before.protocol == current.protocol
            && before.partition_by() == current.partition_by()
            && configuration(before) == configuration(current)
            && existing.fields.iter().all(same)
            && new.fields.iter().filter(|field| is_added(field)).all(is_optional)
    }

    /// Whether a table that another writer has created concurrently equals the one that this write would create.
    pub(super) fn creates_same_table(&self, current: &TableState) -> bool {
        let has_same_columns = |other: StructType| {
            other.fields.len() == self.schema.fields.len()
                && other.fields.iter().all(|field| self.schema.fields.contains(field))
        };
        self.before.is_none()
            && self.after.protocol == current.protocol
            && self.after.partition_by() == current.partition_by()
            && self.after.configuration() == current.configuration()
            && !mapping::is_mapped(&current.configuration()).unwrap_or(true)
            && current.schema().is_ok_and(has_same_columns)
    }
}

fn schema_text(schema: &StructType) -> Value {
    andiron_plan::types::to_json(&SparkType::Struct(schema.clone())).into()
}

/// Plans a write that creates the table.
fn plan_new_table(
    session: &dyn ConnectorSession,
    incoming: &StructType,
    write: &DeltaWrite,
) -> Result<WritePlan, SparkError> {
    let schema = if write.table.declared.is_some() { incoming.clone() } else { types::nullable_schema(incoming) };
    if schema.fields.is_empty() {
        return Err(SparkError::analysis(
            "DELTA_EMPTY_DATA",
            "428GU",
            "Data used in creating the Delta table doesn't have any columns.",
        ));
    }

    let partition_by = schema::partition_columns(&schema, &write.partition_by)?;
    let metadata = json!({
        "id": uuid::Uuid::new_v4().to_string(),
        "name": null,
        "description": write.table.comment,
        "format": {"provider": "parquet", "options": {}},
        "schemaString": null,
        "partitionColumns": partition_by,
        "createdTime": andiron_values::datetime::now_ms(),
        "configuration": properties::of_new_table(session, &options::table_properties(write))?,
    });
    let after = TableState { metadata, protocol: json!({}) };
    let mut plan = WritePlan {
        before: None,
        after,
        schema: StructType::new([]),
        partition_by,
        clustering: None,
        used_values: UsedValues::default(),
    };
    plan.set_schema(schema)?;
    Ok(plan)
}

/// Plans a write to an existing table, which may add columns or replace the schema.
fn plan_existing_table(
    session: &dyn ConnectorSession,
    before: TableState,
    incoming: &StructType,
    write: &DeltaWrite,
) -> Result<WritePlan, SparkError> {
    let existing = before.schema()?;
    features::check_writable(&write.path, &before.protocol, &existing)?;

    let mut partition_by = before.partition_by();
    let overwrite = write.mode == SaveMode::Overwrite;
    let schema = if overwrite && write.overwrite_schema && write.replaced.is_none() {
        if write.dynamic_partitions && !partition_by.is_empty() {
            return Err(SparkError::illegal_argument(
                "[DELTA_OVERWRITE_SCHEMA_WITH_DYNAMIC_PARTITION_OVERWRITE] 'overwriteSchema' cannot be used in dynamic \
                 partition overwrite mode.",
            ));
        }
        partition_by = schema::partition_columns(incoming, &write.partition_by)?;
        let mut new = if write.table.declared.is_some() { incoming.clone() } else { types::nullable_schema(incoming) };
        if !write.table.replaces {
            mapping::reuse(&mut new, &existing);
        }
        new
    } else {
        let widening = if write.merge_schema { Widening::automatic(session, &before) } else { Widening::Never };
        let merged = schema::merged(&existing, incoming, write.assignment, widening)?;
        let is_missing = |name: &&String| {
            schema::field(incoming, name).is_none() && !schema::field(&existing, name).is_some_and(rules::is_computed)
        };
        if let Some(name) = write.partition_by.iter().find(is_missing) {
            return Err(schema::partition_column_not_found(incoming, name));
        }
        if merged != existing && !write.merge_schema {
            return Err(schema::mismatch(&existing, incoming, overwrite));
        }

        let requested = schema::partition_columns(&merged, &write.partition_by)?;
        if !requested.is_empty() && requested != partition_by {
            return Err(partitions_differ(&requested, &partition_by));
        }
        // INSERT fills in null for a column that is not listed; `save` needs the partition columns.
        if let Some(name) = partition_by.iter().find(is_missing)
            && !write.table.by_name
        {
            return Err(schema::partition_column_not_found(incoming, name));
        }
        widening::evolved(&before, &existing, merged)?
    };

    let is_unchanged = schema == existing && partition_by == before.partition_by() && !write.table.replaces;
    let mut plan = WritePlan {
        after: before.clone(),
        before: Some(before),
        schema: existing,
        partition_by,
        clustering: None,
        used_values: UsedValues::default(),
    };
    if is_unchanged {
        return Ok(plan);
    }

    plan.after.metadata["partitionColumns"] = plan.partition_by.clone().into();
    if write.table.replaces {
        let configuration = replaced_configuration(session, &plan.after.configuration(), write)?;
        plan.after.metadata["configuration"] = configuration.into();
        plan.after.metadata["description"] = write.table.comment.clone().into();
    }
    plan.set_schema(schema)?;
    Ok(plan)
}

/// The properties after REPLACE TABLE: those of a new table, and the ones that writers maintain across versions.
fn replaced_configuration(
    session: &dyn ConnectorSession,
    old: &Map<String, Value>,
    write: &DeltaWrite,
) -> Result<Map<String, Value>, SparkError> {
    let mut new = properties::of_new_table(session, &options::table_properties(write))?;
    let mut kept = Vec::new();
    if mapping::is_mapped(&new)? {
        kept.push(mapping::MAX_ID);
    }
    if features::is_on(&new, IN_COMMIT_TIMESTAMPS) {
        kept.extend([IN_COMMIT_TIMESTAMPS_VERSION, IN_COMMIT_TIMESTAMPS_TIMESTAMP]);
    }
    new.extend(kept.into_iter().filter_map(|key| Some((key.to_owned(), old.get(key)?.clone()))));
    Ok(new)
}

fn partitions_differ(requested: &[String], existing: &[String]) -> SparkError {
    SparkError::analysis(
        "DELTA_METADATA_MISMATCH.PARTITIONING_MISMATCH",
        "42KDG",
        format!(
            "Partition columns do not match the partition columns of the table.\nGiven: [{}]\nTable: [{}]",
            requested.join(", "),
            existing.join(", ")
        ),
    )
}
