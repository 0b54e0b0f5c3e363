//! The changes that one commit has made, as rows of files.

use std::collections::HashMap;
use std::sync::Arc;

use andiron_values::{Exception, SparkError, types};
use datafusion::common::ScalarValue;
use serde_json::Value;

use crate::change_feed::{CHANGE_TYPE, COMMIT_TIMESTAMP, COMMIT_VERSION, INSERT};
use crate::commit::TableState;
use crate::commit_times::Commit;
use crate::data_file::DataFile;
use crate::scan::FileRows;

/// The action that names a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Kind {
    Add,
    Remove,
    ChangeData,
}

/// The files whose rows a commit adds or removes, in its order.
pub(crate) fn changed_files(actions: &[Value]) -> Result<Vec<(Kind, Arc<DataFile>)>, SparkError> {
    let changing = actions.iter().flat_map(|action| [(Kind::Add, &action["add"]), (Kind::Remove, &action["remove"])]);
    let changing = changing.filter(|(_, file)| file["dataChange"] == true);
    changing.map(|(kind, file)| Ok((kind, Arc::new(DataFile::of_action(file)?)))).collect()
}

/// The files that the feed reads for a commit: its change data if it has any.
pub(crate) fn feed_files(actions: &[Value]) -> Result<Vec<(Kind, Arc<DataFile>)>, SparkError> {
    let recorded = actions.iter().map(|action| &action["cdc"]).filter(|file| file.is_object());
    let recorded = recorded.map(|file| Ok((Kind::ChangeData, Arc::new(DataFile::of_action(file)?))));
    let recorded = recorded.collect::<Result<Vec<_>, SparkError>>()?;

    // A MERGE may rewrite files without changing a row, and then it has no change data.
    let is_idle_merge = |info: &Value| {
        let counts = ["numTargetRowsInserted", "numTargetRowsUpdated", "numTargetRowsDeleted"];
        info["operation"] == "MERGE" && counts.iter().all(|name| info["operationMetrics"][name] == "0")
    };
    if !recorded.is_empty() || actions.iter().any(|action| is_idle_merge(&action["commitInfo"])) {
        return Ok(recorded);
    }
    changed_files(actions)
}

/// The rows of the feed in some of a commit's [`feed_files`]. Of a file that is removed and added with another deletion
/// vector, the rows that only the new vector has are deleted, and those that only the old one has are inserted.
pub(crate) fn changed_rows(
    files: &[(Kind, Arc<DataFile>)],
    commit: Commit,
    definition: &TableState,
) -> Result<Vec<FileRows>, SparkError> {
    let by_path: HashMap<_, _> = files.iter().map(|(kind, file)| ((*kind, &file.path), file)).collect();
    let timestamp = ScalarValue::TimestampMicrosecond(commit.timestamp_ms.checked_mul(1000), Some(types::UTC.into()));
    let of_commit = [(COMMIT_VERSION, i64::try_from(commit.version).ok().into()), (COMMIT_TIMESTAMP, timestamp)];

    let mut changed = Vec::with_capacity(files.len());
    for (kind, file) in files {
        if file.partition_values.is_empty() && !definition.partition_by().is_empty() {
            let message = format!("The log has no partition values for the removed file {}.", file.path);
            let class = "DELTA_REMOVE_FILE_CDC_MISSING_EXTENDED_METADATA";
            return Err(SparkError::new(Exception::Spark, class, "XXKDS", message));
        }
        let (change, counterpart) = match kind {
            Kind::Add => (Some(INSERT), by_path.get(&(Kind::Remove, &file.path))),
            Kind::Remove => (Some("delete"), by_path.get(&(Kind::Add, &file.path))),
            Kind::ChangeData => (None, None),
        };
        let only = counterpart.and_then(|other| other.deletion_vector.clone());
        if counterpart.is_none() || only.is_some() {
            let constants = change.map(|change| (CHANGE_TYPE, change.into())).into_iter().chain(of_commit.clone());
            changed.push(FileRows { file: Arc::clone(file), only, constants: constants.collect() });
        }
    }
    Ok(changed)
}
