//! Undoes the commits that the queries of a job have made after some batch, by one new commit.

mod later;
pub(crate) mod summary;
mod undo;

use std::collections::BTreeMap;
use std::sync::Arc;

use andiron_connector_api::connector::rewind::{
    Drift, FoundTable, Repetition, RewindableFormat, TableChange, TableRewind, Versions, obstacle,
};
use andiron_connector_api::connector::{ConnectorSession, Pending};
use andiron_values::SparkError;
use andiron_values::limits::TABLE_REQUESTS_CONCURRENT_MAX;
use futures::{StreamExt as _, TryStreamExt as _};
use serde_json::json;

use self::summary::{FULL_REFRESH, Summary, UNDONE_VERSIONS, contains};
pub(crate) use self::undo::ranges;
use self::undo::{Commit, Contents, Scan};
use crate::commit::{Operation, TableState};
use crate::data_file::{DataFile, FileChanges};
use crate::log::{self, Log, Table};
use crate::operations::REMOVED_FILES;
use crate::operations::restore::{missing_file, with_last_row_ids, without};
use crate::plan::WritePlan;
use crate::properties::Properties;
use crate::reads::{self, Predicate, ReadFiles};
use crate::rules::Rules;
use crate::transaction::{REWIND, Transaction, rerun_after_conflict};
use crate::{Delta, clustering, features, not_a_table};

/// A rewind's commit before it is made.
struct Prepared {
    table: Table,
    plan: WritePlan,
    files: FileChanges,
    change: TableChange,
}

impl RewindableFormat for Delta {
    fn find<'a>(&'a self, session: &'a dyn ConnectorSession, path: &'a str) -> Pending<'a, Option<FoundTable>> {
        Box::pin(async move {
            let Some(table) = log::open(path, session.conf()).await? else { return Ok(None) };
            let id = table.state()?.id().to_owned();
            Ok(Some(FoundTable { url: reads::url_of(&table), id, version: table.version().unwrap_or(0) }))
        })
    }

    fn repetition<'a>(
        &'a self,
        session: &'a dyn ConnectorSession,
        path: &'a str,
        query_id: &'a str,
        batch: i64,
    ) -> Pending<'a, Option<Repetition>> {
        Box::pin(later::repetition(session, path, query_id, batch))
    }

    fn plan<'a>(&'a self, session: &'a dyn ConnectorSession, wanted: &'a TableRewind) -> Pending<'a, TableChange> {
        Box::pin(async move {
            let rewind = Rewind { session, wanted };
            Ok(rewind.prepare(rewind.open().await?).await?.change)
        })
    }

    fn execute<'a>(
        &'a self,
        session: &'a dyn ConnectorSession,
        wanted: &'a TableRewind,
        id: &'a str,
    ) -> Pending<'a, Versions> {
        Box::pin(async move {
            let rewind = Rewind { session, wanted };
            rerun_after_conflict(session, || Box::pin(rewind.commit(id))).await
        })
    }

    fn drift<'a>(
        &'a self,
        session: &'a dyn ConnectorSession,
        path: &'a str,
        since_ms: i64,
        undone: &'a [u64],
    ) -> Pending<'a, Drift> {
        Box::pin(async move {
            let Some(table) = log::open(path, session.conf()).await? else { return Ok(Drift::Possible) };
            let mut void = ranges(undone);
            let mut drift = if undone.is_empty() { Drift::Unchanged } else { Drift::Possible };
            let mut commits = Summary::newest_first(&table.log, 0..table.version().unwrap_or(0) + 1);
            while let Some(commit) = commits.try_next().await?
                && commit.time_ms.is_none_or(|time_ms| time_ms > since_ms)
            {
                // Version 0 shows that the query has read another table at this path.
                if commit.is_expired || commit.version == 0 {
                    return Ok(Drift::Possible);
                }
                // The rows that a rewind has removed are computed again. Those of a full refresh may not be.
                if !commit.is_full_refresh {
                    void.extend(commit.void_versions());
                }
                if commit.deletes_rows && !contains(&void, commit.version) {
                    return Ok(Drift::Deleted(commit.version));
                }
                if commit.changes_rows {
                    drift = Drift::Possible;
                }
            }
            Ok(drift)
        })
    }
}

struct Rewind<'a> {
    session: &'a dyn ConnectorSession,
    wanted: &'a TableRewind,
}

impl Rewind<'_> {
    async fn commit(&self, id: &str) -> Result<Versions, SparkError> {
        let _no_vacuum = REMOVED_FILES.write().await;
        let newest = self.open().await?;
        if let Some(versions) = self.earlier_result(&newest, id).await? {
            return Ok(versions);
        }
        let Prepared { table, plan, files, change } = self.prepare(newest).await?;
        let mut transaction = Transaction::begin_plain(self.session, &table).await?;
        transaction.record_read(Predicate::All, ReadFiles::Selected);
        transaction.exclude(self.wanted.cuts.iter().map(|cut| cut.query_id.clone()).collect());

        let mut versions = ranges(&change.undone);
        let batches: BTreeMap<_, _> = self.wanted.cuts.iter().map(|cut| (&cut.query_id, cut.batch)).collect();
        let undone = Vec::from_iter(versions.iter().map(|range| [*range.start(), *range.end()]));
        let parameters = [
            ("rewindId", id.to_owned()),
            ("batches", json!(batches).to_string()),
            (UNDONE_VERSIONS, json!(undone).to_string()),
            (FULL_REFRESH, self.wanted.empties.to_string()),
        ];
        let metrics = [("numRemovedFiles", files.removed.len() as u64), ("numRestoredFiles", files.added.len() as u64)];
        let committed = transaction.commit(&plan, &Operation::new(REWIND, parameters, metrics), &files).await?;
        versions.extend(committed.map(|own| own.commit.version..=own.commit.version));
        Ok(versions)
    }

    /// The result of an earlier attempt, if the table has its commit.
    async fn earlier_result(&self, table: &Table, id: &str) -> Result<Option<Versions>, SparkError> {
        let Some(newest) = table.version() else { return Ok(None) };
        for version in self.wanted.version.map_or(0, |version| version + 1)..=newest {
            let Some(actions) = table.log.read_commit(version).await? else { continue };
            if let Some(rewind) = Commit::new(version, &actions)?.rewind.filter(|rewind| rewind.id == id) {
                // That attempt may have ended before it synced the log.
                table.log.sync().await?;
                return Ok(Some(rewind.undone.into_iter().chain(std::iter::once(version..=version)).collect()));
            }
        }
        Ok(None)
    }

    async fn open(&self) -> Result<Table, SparkError> {
        let log = Log::at(&self.wanted.path, self.session.conf())?;
        match log.open().await? {
            Some(table) => Ok(table),
            None if self.wanted.definition.is_some() => log.unloaded(),
            None => Err(not_a_table(&self.wanted.path)),
        }
    }

    async fn prepare(&self, table: Table) -> Result<Prepared, SparkError> {
        let files = FileChanges::default();
        let change = TableChange::default();
        if let (None, Some(definition)) = (table.version(), &self.wanted.definition) {
            let state = TableState { metadata: definition[0].clone(), protocol: definition[1].clone() };
            // An empty table takes version 0 from a run that was paused before its first commit.
            let plan = WritePlan { before: None, ..WritePlan::unchanged(state)? };
            return Ok(Prepared { table, plan, files, change });
        }
        let mut plan = WritePlan::unchanged(table.state()?.clone())?;
        features::check_writable(&self.wanted.path, &plan.after.protocol, &plan.schema)?;
        if self.wanted.empties {
            return self.emptied(table, plan);
        }
        let scan = self.scan(&table).await?;
        let Some(first) = scan.first_replayed() else { return Ok(Prepared { table, plan, files, change }) };

        let gone = |error: SparkError| self.refusal(&format!("version {} is gone ({})", first - 1, error.message()));
        let before = match first.checked_sub(1) {
            Some(version) => Contents::of(&table.at_version(version).await.map_err(gone)?)?,
            None => Contents::default(),
        };
        let remaining = scan.replay(before).map_err(|reason| self.refusal(&reason))?;
        let kept = Vec::from_iter(remaining.files.into_values());
        let current = table.files()?;
        let restored = without(&kept, current);
        let removed = without(current, &kept);
        if let Some(path) = missing_file(self.session, &table, &restored).await? {
            return Err(self.refusal(&format!("its file {path} is gone, as after VACUUM")));
        }
        self.check_removable(&plan, &removed)?;
        if let Some(earlier) = remaining.state {
            for field in undo::LAYOUT {
                plan.after.metadata[field] = earlier.metadata[field].clone();
            }
            plan.schema = plan.after.schema()?;
            plan.partition_by = plan.after.partition_by();
            plan.keep_high_water_marks()?;
            let checked = check_columns(self.session, &table, &plan).await;
            checked.map_err(|error| self.refusal(&format!("its earlier columns do not fit: {}", error.message())))?;
        }

        let change = TableChange {
            undone: scan.undone(),
            kept_commits: remaining.kept_commits,
            removed_files: removed.len(),
            restored_files: restored.len(),
            changes_columns: !plan.actions().is_empty(),
            is_emptied: false,
        };
        let added = with_last_row_ids(&table, restored).await?;
        Ok(Prepared { table, plan, files: FileChanges { removed, added, ..files }, change })
    }

    /// A full refresh undoes all versions, and leaves the table's definition as it is.
    fn emptied(&self, table: Table, plan: WritePlan) -> Result<Prepared, SparkError> {
        let removed = table.files()?.to_vec();
        self.check_removable(&plan, &removed)?;
        let undone = Vec::from_iter(0..=table.version().unwrap_or(0));
        let change = TableChange { undone, removed_files: removed.len(), is_emptied: true, ..TableChange::default() };
        Ok(Prepared { table, plan, files: FileChanges { removed, ..FileChanges::default() }, change })
    }

    fn check_removable(&self, plan: &WritePlan, removed: &[Arc<DataFile>]) -> Result<(), SparkError> {
        if removed.is_empty() {
            return Ok(());
        }
        Properties::of(&plan.after).check_removable().map_err(|_| self.refusal("it has delta.appendOnly"))
    }

    /// Reads the log backwards, as far as it may have commits to undo.
    async fn scan(&self, table: &Table) -> Result<Scan, SparkError> {
        let mut scan = Scan::new(&self.wanted.cuts);
        let log = &table.log;
        let read = |version| async move { log.read_commit(version).await.map(|actions| (version, actions)) };
        let versions = futures::stream::iter((0..=table.version().unwrap_or(0)).rev());
        let mut commits = versions.map(read).buffered(TABLE_REQUESTS_CONCURRENT_MAX).boxed();
        while let Some((version, actions)) = commits.try_next().await? {
            if !scan.needs(version) {
                break;
            }
            let gone = || self.refusal(&format!("version {version} has expired from its log"));
            scan.add(Commit::new(version, &actions.ok_or_else(gone)?)?);
        }
        Ok(scan)
    }

    fn refusal(&self, reason: &str) -> SparkError {
        obstacle(format!("the table {} cannot go back: {reason}", self.wanted.path))
    }
}

/// Fails if a constraint or the clustering needs a column that the plan lacks.
async fn check_columns(session: &dyn ConnectorSession, table: &Table, plan: &WritePlan) -> Result<(), SparkError> {
    if clustering::is_supported(&plan.after) {
        clustering::check(&clustering::stored(table, &plan.after).await?, &plan.schema, &plan.after)?;
    }
    let arrow = plan.arrow_schema()?;
    let provided = Vec::from_iter(plan.schema.fields.iter().map(|field| field.name.clone()));
    Rules::new(session, &plan.schema, &arrow, &plan.after, &provided, Vec::new()).await.map(drop)
}
