//! What a writer keeps of a table between its writes, so that it reads only the commits that others have made since.
//!
//! Nothing depends on the cache: in every case that it does not cover, the writer loads the table.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use andiron_values::SparkError;
use deltalake::kernel::LogicalFileView;
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::active_files::{all_files, raw_paths};
use super::commit::{self, TableState};
use super::log::{CommitDigest, Log, Table};
use super::transaction::Committed;
use super::{Txn, failed};

const WRITERS_MAX: usize = 256;
/// The files of a larger table are not kept. An append does not need them.
const FILES_MAX: usize = 1000;
/// A writer that is further behind loads the table.
const NEW_COMMITS_MAX: usize = 100;

/// The most recently used first.
static SNAPSHOTS: Mutex<VecDeque<Arc<CachedSnapshot>>> = Mutex::new(VecDeque::new());

/// The `add` actions by their paths as the log spells them.
type Files = BTreeMap<Arc<str>, Arc<str>>;

/// A version of a table, for the writers with one application id or without any.
#[derive(Clone)]
pub(super) struct CachedSnapshot {
    root: String,
    /// The application's last transaction, even if it has expired.
    txn: Option<Txn>,
    pub(super) commit: CommitDigest,
    pub(super) state: Arc<TableState>,
    file_count: usize,
    /// None if there are too many, or one has a deletion vector.
    files: Option<Files>,
}

impl CachedSnapshot {
    /// The newest version. None if it is not known, or `txn` may be committed already.
    pub(super) async fn newest(log: &Log, txn: Option<&Txn>) -> Result<Option<Self>, SparkError> {
        let root = log.root().to_string();
        let found = SNAPSHOTS.lock().iter().find(|cached| cached.is_for(&root, txn)).cloned();
        let Some(mut snapshot) = found.as_deref().cloned() else { return Ok(None) };

        let known = snapshot.commit;
        for _ in 0..=NEW_COMMITS_MAX {
            if let Some((commit, actions)) = log.read_with_digest(snapshot.commit.version + 1).await? {
                if !snapshot.apply(commit, &actions) {
                    break;
                }
                continue;
            }

            // The next commit is also missing if it has expired, or if another table has replaced this one.
            let (is_same, checkpoint) = futures::try_join!(log.has_commit(known), log.last_checkpoint())?;
            let is_newest = is_same && checkpoint.is_none_or(|last| last.version <= snapshot.commit.version);
            let is_new_txn = snapshot.txn.as_ref().zip(txn).is_none_or(|(last, txn)| last.version < txn.version);
            return Ok((is_newest && is_new_txn).then_some(snapshot));
        }
        Ok(None)
    }

    /// A loaded version, on which the writer has committed `txn`.
    pub(super) fn of(log: &Log, table: &Table, txn: Option<Txn>) -> Result<Self, SparkError> {
        let loaded = table.snapshot().map_err(failed)?;
        let file_count = loaded.log_data().num_files();
        Ok(Self {
            root: log.root().to_string(),
            txn,
            commit: CommitDigest::new(loaded.version(), None),
            state: Arc::new(TableState::of(table)?),
            file_count,
            files: if file_count <= FILES_MAX { files_of(table)? } else { None },
        })
    }

    /// Advances to the writer's own commit, and keeps that version for its next write.
    pub(super) async fn keep(mut self, log: &Log, own: &Committed) -> Option<Arc<Self>> {
        for version in self.commit.version + 1..own.commit.version {
            let (commit, actions) = log.read_with_digest(version).await.ok()??;
            self.apply(commit, &actions).then_some(())?;
        }
        self.apply(own.commit, &own.actions).then_some(())?;

        let (kept, mut all) = (Arc::new(self), SNAPSHOTS.lock());
        all.retain(|cached| !cached.is_for(&kept.root, kept.txn.as_ref()));
        all.push_front(Arc::clone(&kept));
        all.truncate(WRITERS_MAX);
        Some(kept)
    }

    /// The table with all its files but without their statistics; none if the files are not kept.
    pub(super) async fn with_files(&self, log: &Log) -> Result<Option<Table>, SparkError> {
        let Some(files) = &self.files else { return Ok(None) };
        let actions = self.state.with_files(files.values().map(AsRef::as_ref));
        log.assemble(self.commit.version, actions).await.map(Some)
    }

    fn is_for(&self, root: &str, txn: Option<&Txn>) -> bool {
        self.root == root && self.txn.as_ref().map(|txn| &txn.app_id) == txn.map(|txn| &txn.app_id)
    }

    /// Advances by one commit. False if the table must be loaded: its definition has changed, or it has become small
    /// enough to keep its files.
    fn apply(&mut self, commit: CommitDigest, actions: &[Value]) -> bool {
        let all = |kind| actions.iter().map(move |action| &action[kind]).filter(|action: &&Value| action.is_object());
        self.commit = commit;
        if let Some(txn) = &mut self.txn {
            let own = all("txn").filter(|action| action["appId"] == txn.app_id.as_str());
            txn.version = own.filter_map(|action| action["version"].as_i64()).fold(txn.version, i64::max);
        }

        let was_large = self.file_count > FILES_MAX;
        self.file_count = (self.file_count + all("add").count()).saturating_sub(all("remove").count());
        self.files = self.files.take().filter(|_| self.file_count <= FILES_MAX).and_then(|mut files| {
            for file in all("remove") {
                files.remove(file["path"].as_str()?)?;
            }
            for file in all("add") {
                let path = file["path"].as_str().filter(|_| file["deletionVector"].is_null())?;
                files.insert(path.into(), commit::add_line(file).into());
            }
            Some(files)
        });
        commit::keeps_definition(actions) && (!was_large || self.file_count > FILES_MAX)
    }
}

fn files_of(table: &Table) -> Result<Option<Files>, SparkError> {
    let raw = raw_paths(table)?;
    let entry = |file: &LogicalFileView| {
        let path = file.path();
        let path = raw.get(&*path).map_or(&*path, String::as_str);
        let add = json!({
            "path": path, "partitionValues": file.partition_values_map(), "size": file.size(),
            "modificationTime": file.modification_time(), "dataChange": true,
        });
        file.deletion_vector_descriptor().is_none().then(|| (path.into(), commit::add_line(&add).into()))
    };
    Ok(all_files(table)?.iter().map(entry).collect())
}
