//! Gives the files of a commit their `baseRowId` and `defaultRowCommitVersion`, again for each version that it tries.

use std::borrow::Cow;
use std::collections::{HashMap, HashSet};

use andiron_values::{Exception, SparkError};
use futures::TryStreamExt as _;
use serde_json::{Value, json};

use crate::commit::{ROW_TRACKING_DOMAIN, TableState};
use crate::conflicts::{WinningCommit, concurrent_write};
use crate::data_file::{DataFile, FileChanges};
use crate::footers;
use crate::log::Table;
use crate::plan::WritePlan;
use crate::row_tracking::{HIGH_WATER_MARK, assigns_ids, high_water_mark, is_enabled, is_supported, parse_mark};

/// The row ids that a table has used.
pub(crate) struct RowIds {
    /// The highest one.
    mark: Option<i64>,
    /// The commit enables row tracking, but concurrent writers assign no ids.
    excludes_others: bool,
}

impl RowIds {
    /// Reads the mark of the transaction's version. Fails if the commit would leave a table that breaks the protocol.
    pub(crate) async fn read(table: &Table, plan: &WritePlan, changes: &FileChanges) -> Result<Self, SparkError> {
        let is_tracked = is_enabled(&plan.after);
        let Some(before) = &plan.before else { return Ok(Self { mark: None, excludes_others: false }) };
        if is_tracked && !is_enabled(before) {
            let removed: HashSet<_> = changes.removed.iter().map(|file| &file.path).collect();
            if table.files()?.iter().any(|file| !file.has_row_ids() && !removed.contains(&file.path)) {
                return Err(SparkError::unsupported("enabling row tracking for existing rows without ALTER TABLE"));
            }
        }
        let mark = if is_supported(before) && !changes.added.is_empty() { stored_mark(table).await? } else { None };
        Ok(Self { mark, excludes_others: is_tracked && !assigns_ids(before) })
    }

    /// Passes over the ids of a concurrent commit.
    pub(crate) fn follow(&mut self, winner: &WinningCommit) -> Result<(), SparkError> {
        self.mark = self.mark.max(winner.high_water_mark);
        if self.excludes_others { Err(concurrent_write()) } else { Ok(()) }
    }

    /// The added files as this version has them, and the action with the new mark if that has risen.
    pub(crate) async fn assign<'a>(
        &self,
        table: &Table,
        state: &TableState,
        changes: &'a FileChanges,
        version: u64,
    ) -> Result<(Cow<'a, [DataFile]>, Option<Value>), SparkError> {
        if !assigns_ids(state) {
            return Ok((Cow::Borrowed(&changes.added), None));
        }
        let removed: HashMap<_, _> = changes.removed.iter().map(|file| (&file.path, file)).collect();
        let exhausted = || SparkError::plain(Exception::Spark, "The Delta table has no row ids left.");
        let mut mark = self.mark;
        let mut added = changes.added.clone();
        for file in &mut added {
            // RESTORE may bring back an action from before the file got its ids.
            if let Some(last) = removed.get(&file.path).filter(|_| !file.has_row_ids()) {
                file.base_row_id = last.base_row_id;
                file.default_row_commit_version = last.default_row_commit_version;
            }
            file.default_row_commit_version.get_or_insert(version.cast_signed());
        }

        let new = Vec::from_iter(added.iter_mut().filter(|file| file.base_row_id.is_none()));
        let counts = new.iter().map(|file| footers::count_records(file, table));
        let counts: Vec<u64> = table.log.root().overlapped(counts).try_collect().await?;
        for (file, count) in new.into_iter().zip(counts) {
            if file.num_records().is_none() {
                file.stats = Some(format!(r#"{{"numRecords":{count}}}"#));
            }
            let last = mark.unwrap_or(-1);
            file.base_row_id = Some(last.checked_add(1).ok_or_else(exhausted)?);
            mark = Some(last.checked_add_unsigned(count).ok_or_else(exhausted)?);
        }

        let configuration = json!({ HIGH_WATER_MARK: mark }).to_string();
        let action = json!({"domainMetadata": {"domain": ROW_TRACKING_DOMAIN, "configuration": configuration, "removed": false}});
        Ok((Cow::Owned(added), (mark != self.mark).then_some(action)))
    }
}

async fn stored_mark(table: &Table) -> Result<Option<i64>, SparkError> {
    let Some(version) = table.version() else { return Ok(None) };
    // The batches of a stream need not replay the log.
    if table.is_cached()
        && let Some(mark) = high_water_mark(&table.log.read_commit(version).await?.unwrap_or_default())?
    {
        return Ok(Some(mark));
    }
    table.domain(version, ROW_TRACKING_DOMAIN).await?.as_deref().map(parse_mark).transpose()
}
