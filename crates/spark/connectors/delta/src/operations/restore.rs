//! RESTORE: a new version with the files and the metadata of an earlier one.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use andiron_connector_api::connector::{ConnectorSession, TargetTable};
use andiron_plan::spec::RestorePoint;
use andiron_store::{Location, catalog};
use andiron_values::{SparkError, settings};
use futures::TryStreamExt as _;
use serde_json::{Map, Value};

use crate::commit::Operation;
use crate::data_file::{DataFile, FileChanges};
use crate::history::{CommitHistory, parse_timestamp_ms};
use crate::log::Table;
use crate::properties::{IN_COMMIT_TIMESTAMPS, IN_COMMIT_TIMESTAMPS_TIMESTAMP, IN_COMMIT_TIMESTAMPS_VERSION};
use crate::reads::{Predicate, ReadFiles};
use crate::transaction::Transaction;
use crate::{clustering, dml, mapping, row_tracking};

const IGNORE_MISSING: &str = settings::IGNORE_MISSING_FILES.key;

/// The columns of the result, each with its name in the table's history.
const METRICS: [(&str, &str); 6] = [
    ("table_size_after_restore", "tableSizeAfterRestore"),
    ("num_of_files_after_restore", "numOfFilesAfterRestore"),
    ("num_removed_files", "numRemovedFiles"),
    ("num_restored_files", "numRestoredFiles"),
    ("removed_files_size", "removedFilesSize"),
    ("restored_files_size", "restoredFilesSize"),
];

/// Does nothing if the version is the current one.
pub(super) async fn restore(
    session: &dyn ConnectorSession,
    target: &TargetTable,
    point: &RestorePoint,
) -> Result<Option<(String, Vec<Value>)>, SparkError> {
    let (table, mut plan) = dml::open(session, target).await?;
    let mut transaction = Transaction::begin_plain(session, &table).await?;
    transaction.record_read(Predicate::All, ReadFiles::Selected);
    let (version, parameter) = version_of(session, &table, point).await?;
    if table.version() == Some(version) {
        return Ok(None);
    }
    let earlier = table.at_version(version).await?;

    // These describe the log, whose later commits stay.
    let (mut state, current) = (earlier.state()?.clone(), plan.after.configuration());
    let mut configuration = state.configuration();
    for key in [IN_COMMIT_TIMESTAMPS, IN_COMMIT_TIMESTAMPS_VERSION, IN_COMMIT_TIMESTAMPS_TIMESTAMP] {
        configuration.remove(key);
        configuration.extend(current.get(key).map(|value| (key.to_owned(), value.clone())));
    }
    mapping::keep_max_id(&mut configuration, &current);
    if clustering::is_supported(&plan.after) {
        plan.clustering = Some(clustering::stored(&earlier, &state).await?);
    }
    let mut schema = state.schema()?;
    mapping::change_mode(&mut schema, &current, &configuration)?;
    state.metadata["configuration"] = configuration.into();
    (plan.partition_by, plan.after.metadata, plan.schema) = (state.partition_by(), state.metadata, schema);
    plan.restore(&target.path, earlier.state()?)?;

    let (files, current_files) = (earlier.files()?, table.files()?);
    let (restored, removed) = (without(files, current_files), without(current_files, files));
    if !session.conf().value(settings::IGNORE_MISSING_FILES)
        && let Some(path) = missing_file(session, &table, &restored).await?
    {
        return Err(SparkError::illegal_argument(format!(
            "Not all files from version {version} are available in file system, for example {path}. Restore a later \
             version, or set {IGNORE_MISSING} to true."
        )));
    }

    let [kept, gone, back] = [files, &removed, &restored].map(|files| (files.len() as u64, dml::bytes(files)));
    let metrics = METRICS.into_iter().zip([kept.1, kept.0, gone.0, back.0, gone.1, back.1]);
    let logged = metrics.clone().map(|((_, name), value)| (name, value));
    let added = with_last_row_ids(&table, restored).await?;
    let operation = Operation::new("RESTORE", [parameter], logged);
    transaction.commit(&plan, &operation, &FileChanges { removed, added, ..FileChanges::default() }).await?;

    let row: Map<_, _> = metrics.map(|((name, _), value)| (name.to_owned(), value.into())).collect();
    Ok(Some((METRICS.map(|(name, _)| format!("{name} long")).join(", "), vec![row.into()])))
}

/// The version to restore, and the parameter by which the history names it.
async fn version_of(
    session: &dyn ConnectorSession,
    table: &Table,
    point: &RestorePoint,
) -> Result<(u64, (&'static str, String)), SparkError> {
    let history = CommitHistory::list(session, table).await?;
    let refused = |kind: &str, what: String, error: SparkError| {
        let message = format!("Cannot restore table to {what}. {}", error.message());
        SparkError::analysis(&format!("DELTA_CANNOT_RESTORE_{kind}"), "22003", message)
    };
    Ok(match point {
        RestorePoint::Version(version) => {
            let found = history.check_version(*version);
            (
                found.map_err(|error| refused("TABLE_VERSION", format!("version {version}"), error))?,
                ("version", version.to_string()),
            )
        }
        RestorePoint::Timestamp(text) => {
            let time_ms = parse_timestamp_ms(session, text)?;
            let commit = history.loadable_at(time_ms).await?;
            let is_late = commit.timestamp_ms < time_ms;
            let kind = if is_late { "TIMESTAMP_GREATER" } else { "TIMESTAMP_EARLIER" };
            let found = history.check_time(commit, time_ms, false);
            let version = found.map_err(|error| refused(kind, format!("timestamp ({text})"), error))?;
            (version, ("timestamp", history.java_text(time_ms)))
        }
    })
}

/// The files that are not among the others.
pub(crate) fn without(files: &[Arc<DataFile>], others: &[Arc<DataFile>]) -> Vec<Arc<DataFile>> {
    let others: HashSet<_> = others.iter().map(|file| file.key()).collect();
    files.iter().filter(|file| !others.contains(&file.key())).cloned().collect()
}

/// A file from before row tracking comes back with the ids that it had when it was removed.
pub(crate) async fn with_last_row_ids(table: &Table, files: Vec<Arc<DataFile>>) -> Result<Vec<DataFile>, SparkError> {
    let mut files = Vec::from_iter(files.into_iter().map(Arc::unwrap_or_clone));
    if !row_tracking::assigns_ids(table.state()?) || files.iter().all(DataFile::has_row_ids) {
        return Ok(files);
    }
    let removed = table.removed_files(0).await?;
    let oldest_first = removed.iter().rev().filter(|file| file.has_row_ids());
    let last: HashMap<_, _> = oldest_first.map(|file| (&file.path, file)).collect();
    for file in files.iter_mut().filter(|file| !file.has_row_ids()) {
        if let Some(last) = last.get(&file.path) {
            file.base_row_id = last.base_row_id;
            file.default_row_commit_version = last.default_row_commit_version;
        }
    }
    Ok(files)
}

/// The path of a data file or deletion vector that these files need and that does not exist. No file is read.
pub(crate) async fn missing_file(
    session: &dyn ConnectorSession,
    table: &Table,
    files: &[Arc<DataFile>],
) -> Result<Option<String>, SparkError> {
    let mut paths = BTreeSet::new();
    for file in files {
        paths.extend(file.needed_paths(table.table_url())?);
    }

    let root = &table.log.root();
    let look_up = |path: String| async move {
        let location = if path.contains(":/") { Location::parse(&path, session.conf())? } else { root.join(&path) };
        let exists = catalog::is_file(&location).await?;
        Ok::<_, SparkError>((path, exists))
    };
    let mut lookups = root.overlapped(paths.into_iter().map(look_up));
    while let Some((path, exists)) = lookups.try_next().await? {
        if !exists {
            return Ok(Some(path));
        }
    }
    Ok(None)
}
