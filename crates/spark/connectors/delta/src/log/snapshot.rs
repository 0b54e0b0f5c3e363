//! The kernel's snapshot of a version, and the definitions of a table that the kernel accepts.

use std::sync::Arc;

use andiron_plan::spec::DataType;
use andiron_plan::types::{schema_from_json, to_json};
use andiron_values::SparkError;
use andiron_values::lengths::as_strings;
use delta_kernel::actions::{Metadata, get_commit_schema};
use delta_kernel::log_segment::LogSegment;
use delta_kernel::log_segment_files::{LogSegmentFiles, list_delta_log_from_storage};
use delta_kernel::path::{LogPathFileType, ParsedLogPath};
use delta_kernel::table_configuration::TableConfiguration;
use delta_kernel::{Engine, FileMeta, KernelError, KernelResult, Snapshot};
use serde_json::Value;
use url::Url;

use super::engine::{kernel_error, without_backtrace};
use super::{DIRECTORY, LogFile, replay};
use crate::commit::{TableState, without_nulls};
use crate::{features, row_tracking};

/// Loads a version, or the newest one, with its definition as the log has it.
pub(super) fn load(url: &Url, version: Option<u64>, engine: &dyn Engine) -> KernelResult<(Arc<Snapshot>, TableState)> {
    let built = match version {
        Some(version) => Snapshot::builder_for(url).at_version(version).build(engine),
        None => Snapshot::builder_for(url).build(engine),
    };
    let snapshot = match built.map_err(kernel_error).map_err(without_backtrace) {
        Err(error) if is_about_definition(&error) => return with_adapted_definition(url, version, engine),
        built => built?,
    };
    let definition = snapshot.table_configuration();
    let state = TableState {
        metadata: serde_json::to_value(definition.metadata())?,
        protocol: without_nulls(serde_json::to_value(definition.protocol())?),
    };
    Ok((snapshot, state))
}

/// The kernel applies some rules of writers to readers too, and only their messages tell them from other errors.
fn is_about_definition(error: &KernelError) -> bool {
    const RULES: [&str; 3] = ["icebergCompatV2 does not support", "parquet.field.nested.ids", "enabled and suspended"];
    let message = error.to_string();
    matches!(error, KernelError::Unsupported(_) | KernelError::Schema(_))
        || RULES.iter().any(|rule| message.contains(rule))
}

/// The snapshot after the next commits, which must keep the table's definition. The log is not read.
pub(super) fn with_commits(earlier: &Snapshot, commits: &[LogFile]) -> KernelResult<Arc<Snapshot>> {
    let mut segment = earlier.log_segment().clone();
    for commit in commits {
        let file = FileMeta::new(segment.log_root.join(&commit.name)?, commit.modified_ms, commit.size);
        let path = ParsedLogPath::new(file).ok_or_else(|| KernelError::generic("a commit has an invalid name"))?;
        segment.listed.ascending_commit_files.push(path.clone());
        segment.listed.latest_commit_file = Some(path);
        segment.listed.max_published_version = Some(commit.version);
        segment.end_version = commit.version;
    }
    redefined(earlier, segment, earlier.table_configuration().metadata().clone())
}

/// The same snapshot with other metadata.
pub fn with_metadata(snapshot: &Snapshot, metadata: Metadata) -> KernelResult<Arc<Snapshot>> {
    redefined(snapshot, snapshot.log_segment().clone(), metadata)
}

fn redefined(earlier: &Snapshot, segment: LogSegment, metadata: Metadata) -> KernelResult<Arc<Snapshot>> {
    let protocol = earlier.table_configuration().protocol().clone();
    let definition = TableConfiguration::try_new(metadata, protocol, earlier.table_root().clone(), segment.end_version);
    of_parts(segment, definition.map_err(kernel_error)?)
}

fn of_parts(segment: LogSegment, definition: TableConfiguration) -> KernelResult<Arc<Snapshot>> {
    Snapshot::new(segment, definition).map(Arc::new).map_err(kernel_error)
}

/// Fails if readers would refuse a version with this definition.
pub fn check_loadable(state: &TableState) -> Result<(), SparkError> {
    let configured = Url::parse("memory:///").map_err(KernelError::from).and_then(|url| configuration(state, url, 0));
    configured.map(drop).map_err(without_backtrace).map_err(|error| {
        SparkError::illegal_argument(format!("The change would leave a Delta table that cannot be read: {error}"))
    })
}

fn configuration(state: &TableState, url: Url, version: u64) -> KernelResult<TableConfiguration> {
    let metadata = serde_json::from_value(without_rules_of_writers(with_kernel_types(state.metadata.clone())))?;
    let protocol = serde_json::from_value(state.protocol.clone())?;
    TableConfiguration::try_new(metadata, protocol, url, version).map_err(kernel_error)
}

/// The kernel knows no user-defined types, such as Spark's vectors. It reads no rows, so a type without statistics stands in.
/// Nor does it know CHAR and VARCHAR, which some writers store as types, and it refuses collations without their feature.
fn with_kernel_types(mut metadata: Value) -> Value {
    if let Ok(schema) = schema_from_json(metadata["schemaString"].as_str().unwrap_or_default()) {
        let strings = as_strings(&DataType::Struct(schema.without_collations()));
        let plain = strings.replaced(&|part| matches!(part, DataType::Udt(_)).then_some(DataType::Binary));
        metadata["schemaString"] = to_json(&plain).into();
    }
    metadata
}

/// These properties bind only writers. With them the kernel refuses valid tables, such as one with `parquet.field.nested.ids`.
fn without_rules_of_writers(mut metadata: Value) -> Value {
    if let Some(properties) = metadata["configuration"].as_object_mut() {
        properties.retain(|key, _| key != "delta.enableIcebergCompatV2" && key != row_tracking::SUSPENDED);
    }
    metadata
}

/// Loads a table that Spark reads and the kernel does not, by giving the kernel another definition. Its protocol has the
/// features of all types, since some writers add a column without that of its type.
fn with_adapted_definition(
    url: &Url,
    version: Option<u64>,
    engine: &dyn Engine,
) -> KernelResult<(Arc<Snapshot>, TableState)> {
    let segment = segment(url.join(&format!("{DIRECTORY}/"))?, version, engine)?;
    let state = definition(&segment, engine)?;
    let protocol = features::with_listed(&state.protocol, &["timestampNtz", "variantType"]);
    let completed = TableState { protocol, metadata: state.metadata.clone() };
    let configuration = configuration(&completed, url.clone(), segment.end_version)?;
    Ok((of_parts(segment, configuration)?, state))
}

/// The last complete checkpoint and the commits after it.
fn segment(log: Url, version: Option<u64>, engine: &dyn Engine) -> KernelResult<LogSegment> {
    let storage = engine.storage_handler();
    let mut listed = LogSegmentFiles::default();
    let mut parts: Vec<ParsedLogPath> = Vec::new();
    for file in list_delta_log_from_storage(&*storage, &log, 0, version.unwrap_or(u64::MAX))? {
        let file = file?;
        if file.is_commit() {
            listed.max_published_version = Some(file.version);
            listed.ascending_commit_files.push(file);
        } else if file.is_checkpoint() && file.location.size > 0 {
            let count = part_count(&file);
            parts.retain(|part| part.version == file.version && part_count(part) == count);
            parts.push(file);
            if parts.len() == count {
                listed.checkpoint_parts = std::mem::take(&mut parts);
                listed.ascending_commit_files.clear();
            }
        }
    }
    listed.latest_commit_file = listed.ascending_commit_files.last().cloned();
    LogSegment::try_new(listed, log, version, None)
}

fn part_count(checkpoint: &ParsedLogPath) -> usize {
    match checkpoint.file_type {
        LogPathFileType::MultiPartCheckpoint { num_parts, .. } => num_parts as usize,
        _ => 1,
    }
}

fn definition(segment: &LogSegment, engine: &dyn Engine) -> KernelResult<TableState> {
    let mut metadata = None;
    let mut protocol = None;
    // The newest actions come first.
    for batch in segment.read_actions(engine, get_commit_schema().project(&["metaData", "protocol"])?)? {
        let actions = batch?.actions;
        metadata = metadata.or(Metadata::try_new_from_data(&*actions)?);
        protocol = protocol.or(replay::protocol(actions)?);
    }
    Ok(TableState {
        metadata: serde_json::to_value(metadata.ok_or(KernelError::MissingMetadata)?)?,
        protocol: without_nulls(protocol.ok_or(KernelError::MissingProtocol)?),
    })
}
