//! What a write finds of a table and what it leaves: decided before the first row is written, refused if anything in it is not
//! done here.

use std::collections::HashMap;

use andiron_plan::spec::{DataType as SparkType, SaveMode, StructField, StructType};
use arrow::datatypes::SchemaRef;
use deltalake::DeltaTable;
use serde_json::{Map, Value, json};

use super::commit::TableState;
use super::files::Target;
use super::rules::Rules;
use super::{DeltaWrite, features, mapping, schema};
use crate::formats::files::write::parquet_compression;
use crate::{Session, SparkError, types};

/// Session settings that new tables take as their properties.
const PROPERTY_DEFAULTS: &str = "spark.databricks.delta.properties.defaults.";

/// A table before and after a write.
pub(super) struct WritePlan {
    /// None if the write makes the table.
    pub(super) before: Option<TableState>,
    pub(super) after: TableState,
    pub(super) schema: StructType,
    pub(super) partition_by: Vec<String>,
}

impl WritePlan {
    /// The plan of a write of rows with these columns.
    pub(super) fn new(
        session: &Session,
        table: Option<&DeltaTable>,
        incoming: &StructType,
        write: &DeltaWrite,
    ) -> Result<Self, SparkError> {
        let incoming = write.table.declared.as_ref().unwrap_or(incoming);
        schema::check_names(incoming)?;
        let mut incoming = schema::stored(incoming);
        mapping::forget(&mut incoming, write.table.declared.is_some());
        let plan = match table {
            None => made(session, &incoming, write)?,
            Some(table) => changed(TableState::of(table)?, &incoming, write)?,
        };
        schema::check_types(&plan.schema)?;
        features::check_writable(&write.path, &plan.after.protocol, &plan.schema)?;
        Ok(plan)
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
        actions
    }

    /// The table's columns for batches: any may be null, since the rules say which may not.
    pub(super) fn arrow_schema(&self) -> Result<SchemaRef, SparkError> {
        types::arrow_schema(&types::nullable_schema(&self.schema))
    }

    /// Where rows of the table are written, under the rules given.
    pub(super) fn target(&self, table: &DeltaTable, rules: Rules, write: &DeltaWrite) -> Result<Target, SparkError> {
        let partition_by = self
            .partition_by
            .iter()
            .filter_map(|name| self.schema.fields.iter().position(|field| schema::same_name(&field.name, name)));
        let configuration = self.after.configuration();
        let own = configuration.get("delta.parquet.compression.codec").and_then(Value::as_str);
        Ok(Target {
            schema: self.arrow_schema()?,
            stored: mapping::file_schema(&self.schema)?,
            partition_by: partition_by.collect(),
            rules,
            compression: parquet_compression(write.options.get("compression").or(own))?,
            folder: "",
            store: table.log_store().object_store(None),
        })
    }

    /// Whether files that were written for this plan are right for what another writer has made of the table since: it may
    /// have added columns, which these rows have not.
    pub(super) fn holds_for(&self, now: &TableState) -> bool {
        let Some(before) = &self.before else { return false };
        if before == now {
            return true;
        }
        let (Ok(own), Ok(new)) = (before.schema(), now.schema()) else { return false };
        let same = |field: &StructField| new.fields.iter().any(|other| other == field);
        let is_added = |field: &StructField| !own.fields.iter().any(|other| other.name == field.name);
        let is_free = |field: &StructField| {
            field.nullable
                && features::check_writable("", &now.protocol, &new).is_ok()
                && !super::rules::is_computed(field)
        };
        let configuration = |state: &TableState| {
            let mut configuration = state.configuration();
            configuration.remove("delta.columnMapping.maxColumnId");
            configuration
        };
        self.after == *before
            && before.protocol == now.protocol
            && before.partition_by() == now.partition_by()
            && configuration(before) == configuration(now)
            && own.fields.iter().all(same)
            && new.fields.iter().filter(|field| is_added(field)).all(is_free)
    }

    /// Whether a table that another writer made meanwhile is the one that this write would have made.
    pub(super) fn same_table(&self, now: &TableState) -> bool {
        let names = |schema: &StructType| -> HashMap<String, SparkType> {
            schema.fields.iter().map(|field| (field.name.clone(), field.data_type.clone())).collect()
        };
        self.before.is_none()
            && self.after.protocol == now.protocol
            && self.after.partition_by() == now.partition_by()
            && self.after.configuration() == now.configuration()
            && !mapping::is_mapped(&now.configuration()).unwrap_or(true)
            && now.schema().is_ok_and(|schema| names(&schema) == names(&self.schema))
    }
}

fn schema_text(schema: &StructType) -> Value {
    andiron_plan::types::to_json(&SparkType::Struct(schema.clone())).into()
}

/// A table that does not exist yet.
fn made(session: &Session, incoming: &StructType, write: &DeltaWrite) -> Result<WritePlan, SparkError> {
    let mut schema = if write.table.declared.is_some() { incoming.clone() } else { types::nullable_schema(incoming) };
    if schema.fields.is_empty() {
        return Err(SparkError::analysis(
            "DELTA_EMPTY_DATA",
            "428GU",
            "Data used in creating the Delta table doesn't have any columns.",
        ));
    }
    let partition_by = schema::partition_columns(&schema, &write.partition_by)?;
    let mut configuration = Map::new();
    for (key, value) in session.conf().all() {
        if let Some(name) = key.strip_prefix(PROPERTY_DEFAULTS) {
            configuration.insert(format!("delta.{name}"), value.into());
        }
    }
    configuration.extend(write.table.properties.iter().map(|(key, value)| (key.clone(), value.clone().into())));
    if mapping::is_mapped(&configuration)? {
        mapping::assign(&mut schema, &mut configuration);
    }
    let protocol = features::needed(&json!({}), &schema, &configuration);
    // These say how the table is made and are not kept.
    configuration.retain(|key, _| {
        !key.starts_with("delta.feature.") && key != "delta.minReaderVersion" && key != "delta.minWriterVersion"
    });
    let metadata = json!({
        "id": uuid::Uuid::new_v4().to_string(),
        "name": null,
        "description": write.table.comment,
        "format": {"provider": "parquet", "options": {}},
        "schemaString": schema_text(&schema),
        "partitionColumns": partition_by,
        "createdTime": chrono::Utc::now().timestamp_millis(),
        "configuration": configuration,
    });
    Ok(WritePlan { before: None, after: TableState { metadata, protocol }, schema, partition_by })
}

/// A table that exists, with the columns that this write adds or puts in the place of its own.
fn changed(before: TableState, incoming: &StructType, write: &DeltaWrite) -> Result<WritePlan, SparkError> {
    let own = before.schema()?;
    features::check_writable(&write.path, &before.protocol, &own)?;
    let mut partition_by = before.partition_by();
    let overwrite = write.mode == SaveMode::Overwrite;
    let mut schema = if overwrite && write.overwrite_schema && write.replaced.is_none() {
        if write.dynamic_partitions && !partition_by.is_empty() {
            return Err(SparkError::illegal_argument(
                "[DELTA_OVERWRITE_SCHEMA_WITH_DYNAMIC_PARTITION_OVERWRITE] 'overwriteSchema' cannot be used in dynamic \
                 partition overwrite mode.",
            ));
        }
        partition_by = schema::partition_columns(incoming, &write.partition_by)?;
        if write.table.declared.is_some() { incoming.clone() } else { types::nullable_schema(incoming) }
    } else {
        let merged = schema::merged(&own, incoming, write.assignment)?;
        if merged != own && !write.merge_schema {
            return Err(schema::mismatch(&own, incoming, overwrite));
        }
        let wanted = schema::partition_columns(&merged, &write.partition_by)?;
        if !wanted.is_empty() && wanted != partition_by {
            return Err(partitions_differ(&wanted, &partition_by));
        }
        merged
    };
    if schema == own && partition_by == before.partition_by() && write.table.declared.is_none() {
        return Ok(WritePlan { after: before.clone(), before: Some(before), schema: own, partition_by });
    }
    let mut configuration = if write.table.replaces { Map::new() } else { before.configuration() };
    configuration.extend(write.table.properties.iter().map(|(key, value)| (key.clone(), value.clone().into())));
    if mapping::is_mapped(&configuration)? {
        mapping::assign(&mut schema, &mut configuration);
    }
    let protocol = features::needed(&before.protocol, &schema, &configuration);
    let mut metadata = before.metadata.clone();
    metadata["schemaString"] = schema_text(&schema);
    metadata["partitionColumns"] = partition_by.clone().into();
    metadata["configuration"] = configuration.into();
    if let Some(comment) = &write.table.comment {
        metadata["description"] = comment.as_str().into();
    }
    Ok(WritePlan { before: Some(before), after: TableState { metadata, protocol }, schema, partition_by })
}

fn partitions_differ(given: &[String], own: &[String]) -> SparkError {
    SparkError::analysis(
        "DELTA_METADATA_MISMATCH.PARTITIONING_MISMATCH",
        "42KDG",
        format!(
            "Partition columns do not match the partition columns of the table.\nGiven: [{}]\nTable: [{}]",
            given.join(", "),
            own.join(", ")
        ),
    )
}
