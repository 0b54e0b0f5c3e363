//! The transaction through which every write changes a table; Delta's `OptimisticTransaction`.
//!
//! It reads one version, writes data files, and commits them as the next version. If another writer has taken that
//! version, it checks that writer's commit for conflicts and tries the version after it. A commit is durable when it
//! returns. A transaction that is dropped removes its data files, unless its commit may have succeeded.

use std::collections::BTreeSet;
use std::fs::File;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use andiron_connectors::connector::ConnectorSession;
use andiron_store::durable::{self, StagedFile};
use andiron_values::datetime::now_ms;
use andiron_values::limits::DELTA_COMMIT_BACKOFF_MS_MAX;
use andiron_values::{Exception, SparkError};
use deltalake::DeltaTable;
use deltalake::kernel::{Add, Remove};
use serde_json::{Value, json};

use super::commit::{self, Operation};
use super::conflicts::{ConflictChecker, WinningCommit, concurrent_write};
use super::plan::WritePlan;
use super::properties::{
    IN_COMMIT_TIMESTAMPS, IN_COMMIT_TIMESTAMPS_TIMESTAMP, IN_COMMIT_TIMESTAMPS_VERSION, Properties,
};
use super::reads::{self, Predicate, Read, ReadFiles};
use super::target::NewFiles;
use super::{Txn, checkpoint, features, log, options, replace};

/// What a commit does to the files of a table.
#[derive(Debug, Default)]
pub(super) struct FileChanges {
    pub(super) removed: Vec<Remove>,
    pub(super) added: Vec<Add>,
    /// Files of the change data feed.
    pub(super) change_data: Vec<Add>,
}

/// One change of a table.
pub(super) struct Transaction<'a> {
    session: &'a dyn ConnectorSession,
    table: DeltaTable,
    log: PathBuf,
    /// The log's directory when the table was read. While it is open, a new directory cannot get its inode number.
    opened_log: Option<File>,
    id: String,
    start_ms: i64,
    txn: Option<Txn>,
    reads: Vec<Read>,
    files: Arc<NewFiles>,
}

impl Drop for Transaction<'_> {
    fn drop(&mut self) {
        self.files.discard();
    }
}

/// Whether the table has this version of the application or a later one. If so, that commit is durable on return: its
/// writer may have been killed before it synced the log.
pub(super) async fn is_committed(table: &DeltaTable, txn: &Txn) -> Result<bool, SparkError> {
    let known = checkpoint::transaction_version(table, &txn.app_id).await?;
    let is_committed = known.is_some_and(|known| known >= txn.version);
    if is_committed {
        durable::sync_all(BTreeSet::from([log::directory(table)])).await?;
    }
    Ok(is_committed)
}

impl<'a> Transaction<'a> {
    /// Begins at the table's version, or without one for a new table. None if `txn` is committed already.
    pub(super) async fn begin(
        session: &'a dyn ConnectorSession,
        table: &DeltaTable,
        txn: Option<Txn>,
    ) -> Result<Option<Self>, SparkError> {
        let log = log::directory(table);
        let opened_log = table.version().map(|_| File::open(&log)).transpose()?;
        if let Some(txn) = &txn
            && is_committed(table, txn).await?
        {
            return Ok(None);
        }
        Ok(Some(Self {
            session,
            table: table.clone(),
            log,
            opened_log,
            id: uuid::Uuid::new_v4().to_string(),
            start_ms: now_ms(),
            txn,
            reads: Vec::new(),
            files: Arc::new(NewFiles::new(log::root(table))),
        }))
    }

    /// Where data files are written.
    pub(super) fn files(&self) -> &Arc<NewFiles> {
        &self.files
    }

    /// Records a read of the transaction's version. The scans of the user's queries are recorded by
    /// [`reads::track_reads`].
    pub(super) fn record_read(&mut self, predicate: Predicate, files: ReadFiles) {
        self.reads.push(Read { predicate, files, version: None });
    }

    /// Commits the files and the plan's changes of schema, properties and protocol. Returns the new version, or none if
    /// there was nothing to commit.
    pub(super) async fn commit(
        self,
        plan: &WritePlan,
        operation: &Operation,
        changes: &FileChanges,
    ) -> Result<Option<u64>, SparkError> {
        super::test_hook::pause().await;
        if let Some(before) = plan.before.as_ref().filter(|_| changes.removed.iter().any(|file| file.data_change)) {
            Properties::of(before).check_removable()?;
        }
        let actions = self.actions(changes)?;
        let may_skip = !operation.is_definition && options::skips_empty_commits(self.session);
        if may_skip && actions.is_empty() && plan.actions().is_empty() {
            return Ok(None);
        }

        let mut checker = ConflictChecker {
            session: self.session,
            path: log::root(&self.table).display().to_string(),
            start_ms: self.start_ms,
            plan: plan.clone(),
            isolation: Properties::of(&plan.after).isolation_level()?,
            reads: self.reads.iter().cloned().chain(reads::scans_of(&self.table)).collect(),
            removed: changes.removed.iter().map(|file| file.path.clone()).collect(),
            app_id: self.txn.as_ref().map(|txn| txn.app_id.as_str()),
            must_create: operation.must_create,
        };
        self.check_earlier_commits(&checker).await?;
        let version = self.write_commit(&mut checker, operation, &actions).await?;

        durable::sync_all(BTreeSet::from([self.log.clone()])).await?;
        checkpoint::after_commit(&self.table, &checker.plan.after, version).await;
        Ok(Some(version))
    }

    /// The actions other than `commitInfo`, `protocol` and `metaData`.
    fn actions(&self, changes: &FileChanges) -> Result<Vec<Value>, SparkError> {
        let txn = |txn: &Txn| json!({"txn": {"appId": txn.app_id, "version": txn.version, "lastUpdated": now_ms()}});
        let mut actions: Vec<_> = self.txn.iter().map(txn).map(Ok).collect();
        if !changes.removed.is_empty() {
            let raw = replace::raw_paths(&self.table)?;
            actions.extend(changes.removed.iter().map(|file| commit::remove(file, &raw)));
        }
        actions.extend(changes.added.iter().map(commit::add));
        actions.extend(changes.change_data.iter().map(commit::change));
        actions.into_iter().collect()
    }

    /// Checks the commits between the resolution of the statement's queries and the start of the transaction.
    async fn check_earlier_commits(&self, checker: &ConflictChecker<'_>) -> Result<(), SparkError> {
        let Some(oldest) = checker.reads.iter().filter_map(|read| read.version).min() else { return Ok(()) };
        for version in oldest + 1..=self.table.version().ok_or_else(concurrent_write)? {
            let winner = WinningCommit::read(&self.log, version).await?.ok_or_else(concurrent_write)?;
            checker.check_earlier(&winner).await?;
        }
        Ok(())
    }

    /// Adds the entry to the log under the first free version, and returns that.
    async fn write_commit(
        &self,
        checker: &mut ConflictChecker<'_>,
        operation: &Operation,
        actions: &[Value],
    ) -> Result<u64, SparkError> {
        let (first, start_ms) = (self.table.version().map_or(0, |version| version + 1), now_ms());
        let retries_max = options::commit_retries_max(self.session)?;
        self.check_table_exists()?;
        if first == 0 {
            durable::open_directory(&self.log).await?;
        }
        let mut version = first;
        let mut entry = self.stage(checker, operation, actions, version, self.files.unsynced()).await?;

        for attempt in 0..=retries_max {
            self.check_table_exists()?;
            // Nothing may be awaited between these two steps, or a cancellation would remove committed files.
            let published = entry.publish(&self.log.join(log::commit_name(version)));
            if published != Ok(false) {
                self.files.keep();
                return published.map(|_| version);
            }
            if attempt == retries_max {
                break;
            }
            tokio::time::sleep(backoff(attempt)).await;

            let (taken, mut is_stale) = (version, has_in_commit_timestamps(&checker.plan));
            while let Some(winner) = WinningCommit::read(&self.log, version).await? {
                // NFS can report a link as existing that it has just made.
                if winner.info["txnId"] == self.id.as_str() {
                    self.files.keep();
                    return Ok(version);
                }
                checker.check(&winner).await?;
                is_stale |= winner.changes_metadata();
                version += 1;
            }
            if version == taken {
                return Err(concurrent_write());
            }
            if is_stale {
                entry = self.stage(checker, operation, actions, version, BTreeSet::new()).await?;
            }
        }
        Err(retries_exceeded(retries_max + 1, [first, version], actions.len() + 1, now_ms() - start_ms))
    }

    /// Fails if the table was deleted since it was read: the commit would leave a gap in another table's log.
    fn check_table_exists(&self) -> Result<(), SparkError> {
        let Some(opened) = &self.opened_log else { return Ok(()) };
        let inode = opened.metadata()?.ino();
        match std::fs::metadata(&self.log) {
            Ok(present) if present.ino() == inode => Ok(()),
            _ => Err(WinningCommit::default().metadata_changed()),
        }
    }

    /// Writes the log entry under a temporary name, and syncs it together with `referred`.
    async fn stage(
        &self,
        checker: &ConflictChecker<'_>,
        operation: &Operation,
        actions: &[Value],
        version: u64,
        referred: BTreeSet<PathBuf>,
    ) -> Result<StagedFile, SparkError> {
        let mut plan = checker.plan.clone();
        let mut info = operation.info(self.table.version(), now_ms());
        info["isolationLevel"] = checker.isolation.name().into();
        info["isBlindAppend"] = checker.is_blind_append().into();
        info["txnId"] = self.id.as_str().into();

        if has_in_commit_timestamps(&plan) {
            let timestamp = now_ms().max(self.previous_timestamp(version).await?.saturating_add(1));
            info["inCommitTimestamp"] = timestamp.into();
            if plan
                .before
                .as_ref()
                .is_some_and(|before| !features::is_on(&before.configuration(), IN_COMMIT_TIMESTAMPS))
            {
                let configuration = &mut plan.after.metadata["configuration"];
                configuration[IN_COMMIT_TIMESTAMPS_VERSION] = version.to_string().into();
                configuration[IN_COMMIT_TIMESTAMPS_TIMESTAMP] = timestamp.to_string().into();
            }
        }

        // The protocol requires `commitInfo` to be first if it has an in-commit timestamp.
        let head: Vec<Value> = [json!({ "commitInfo": info })].into_iter().chain(plan.actions()).collect();
        let text: String = head.iter().chain(actions).map(|action| action.to_string() + "\n").collect();
        StagedFile::new(&self.log.join(log::commit_name(version)), text.into_bytes(), referred).await
    }

    /// The in-commit timestamp of the version before this one, or else the time of its file.
    async fn previous_timestamp(&self, version: u64) -> Result<i64, SparkError> {
        let Some(previous) = version.checked_sub(1) else { return Ok(0) };
        let own = WinningCommit::read(&self.log, previous).await?.and_then(|c| c.info["inCommitTimestamp"].as_i64());
        let of_file = || log::LogFile::read(&self.log, log::commit_name(previous)).map(|file| file.modified_ms);
        Ok(own.or_else(of_file).unwrap_or(0))
    }
}

fn has_in_commit_timestamps(plan: &WritePlan) -> bool {
    features::is_on(&plan.after.configuration(), IN_COMMIT_TIMESTAMPS)
}

/// A random pause whose limit doubles with each attempt; none after the first.
fn backoff(attempt: u32) -> Duration {
    let limit_ms = 2u64.saturating_pow(attempt).min(DELTA_COMMIT_BACKOFF_MS_MAX);
    Duration::from_millis(uuid::Uuid::new_v4().as_u64_pair().1 % limit_ms)
}

fn retries_exceeded(attempts: u32, [first, last]: [u64; 2], actions: usize, spent_ms: i64) -> SparkError {
    SparkError::new(
        Exception::Spark,
        "DELTA_MAX_COMMIT_RETRIES_EXCEEDED",
        "40000",
        format!(
            "This commit has failed as it has been tried {attempts} times but did not succeed.\nThis can be caused by the \
             Delta table being committed continuously by many concurrent\ncommits.\n\nCommit started at version: {first}\n\
             Commit failed at version: {last}\nNumber of actions attempted to commit: {actions}\n\
             Total time spent attempting this commit: {spent_ms} ms"
        ),
    )
}
