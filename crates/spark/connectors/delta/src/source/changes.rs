//! The files that one version gives a stream.

use std::sync::Arc;

use andiron_values::{Exception, SparkError};
use serde_json::Value;

use super::options::{StreamOptions, streaming};
use crate::commit::TableState;
use crate::commit_times::in_commit_timestamp;
use crate::data_file::DataFile;
use crate::feed_reader::{Kind, changed_files, feed_files};
use crate::log::Table;

#[derive(Default)]
pub(super) struct Changes {
    /// In the order of their indexes in offsets.
    pub(super) files: Vec<(Kind, Arc<DataFile>)>,
    /// In a change feed: the files are those of change data, or have deletion vectors, and so must be in one batch.
    pub(super) is_whole: bool,
    /// The table's definition, unless the version is a commit that leaves it as it is.
    pub(super) definition: Option<TableState>,
    /// For a change feed: the in-commit timestamp, if the commit has one.
    pub(super) timestamp_ms: Option<i64>,
}

impl Changes {
    /// All files of a table, oldest first.
    pub(super) fn of_snapshot(table: &Table) -> Result<Self, SparkError> {
        let mut files: Vec<_> = table.files()?.iter().map(|file| (Kind::Add, Arc::clone(file))).collect();
        files.sort_by_cached_key(|(_, file)| (file.modification_time, file.unescaped_path()));
        Ok(Self { files, is_whole: false, definition: Some(table.state()?.clone()), timestamp_ms: None })
    }

    /// The files of a commit. Fails if it removes rows and the options do not allow that.
    pub(super) fn of_commit(
        actions: &[Value],
        version: u64,
        table: &str,
        options: &StreamOptions,
    ) -> Result<Self, SparkError> {
        let definition = TableState::set_by(actions);
        if options.change_feed {
            let files = feed_files(actions)?;
            let is_whole = files.iter().any(|(kind, file)| *kind == Kind::ChangeData || file.deletion_vector.is_some());
            return Ok(Self { files, is_whole, definition, timestamp_ms: in_commit_timestamp(actions) });
        }

        let (mut files, removed): (Vec<_>, Vec<_>) =
            changed_files(actions)?.into_iter().partition(|(kind, _)| *kind == Kind::Add);
        if let Some(path) = removed.first().map(|(_, file)| file.unescaped_path()) {
            let refused = |class: &str, what: &str, option: &str| {
                let message = format!(
                    "Detected {what} (for example {path}) in the source table {table} at version {version}. To skip such \
                     commits, set the option '{option}' to 'true'; to read the table again, use a new checkpoint."
                );
                Err(SparkError::new(Exception::Unsupported, class, "0A000", message))
            };
            if files.is_empty() && !options.allows_deletes {
                return refused("DELTA_SOURCE_IGNORE_DELETE", "deleted data", streaming::IGNORE_DELETES.key);
            } else if !files.is_empty() && !options.allows_changes {
                return refused(
                    "DELTA_SOURCE_TABLE_IGNORE_CHANGES",
                    "a data update",
                    streaming::SKIP_CHANGE_COMMITS.key,
                );
            } else if options.skips_changes {
                files.clear();
            }
        }
        Ok(Self { files, is_whole: false, definition, timestamp_ms: None })
    }
}
