//! The newest versions that this process has loaded. The next load of such a table replays only the commits since.
//!
//! A version is used only if a listing shows each file from which it was loaded unchanged, and after these nothing but
//! commits that keep the table's definition. In every other case the kernel loads the table.

use std::collections::{HashSet, VecDeque};
use std::sync::Arc;
use std::time::Instant;

use andiron_store::{Location, Remote, blocking};
use andiron_values::SparkError;
use delta_kernel::Snapshot;
use parking_lot::Mutex;
use serde_json::Value;

use super::{CommitDigest, CommitReader, Log, LogFile, snapshot};
use crate::commit::{TableState, keeps_definition};
use crate::data_file::{DataFile, DeletionVector, local_path};
use crate::limits::{RECENT_AGE_MAX, RECENT_BYTES_MAX, RECENT_NEW_COMMIT_BYTES_MAX, RECENT_VERSIONS_MAX};

/// The memory for the description of a file, without its path and statistics.
const FILE_BYTES: usize = 512;

/// The most recently loaded first.
static RECENT: Mutex<VecDeque<Arc<RecentVersion>>> = Mutex::new(VecDeque::new());

/// What a replay of the log gives.
#[derive(Clone)]
pub(super) struct Replayed {
    pub snapshot: Arc<Snapshot>,
    pub state: Arc<TableState>,
    pub files: Arc<[Arc<DataFile>]>,
}

impl Replayed {
    /// The version of its checkpoint, or 0.
    fn first_version(&self) -> u64 {
        self.snapshot.log_segment().checkpoint_version.unwrap_or(0)
    }

    /// Whether a file of the log can change this version or a later one.
    fn depends_on(&self, file: &LogFile) -> bool {
        file.version >= self.first_version() && (file.is_commit() || file.is_checkpoint())
    }
}

struct RecentVersion {
    root: Location,
    replayed: Replayed,
    listed: Vec<LogFile>,
    /// The last commit of a local log, whose files have no tags and may have coarse times.
    digest: Option<CommitDigest>,
    bytes: usize,
    loaded: Instant,
}

impl RecentVersion {
    fn is_of(&self, log: &Log) -> bool {
        // Sessions with other credentials have another client.
        let has_same_client = |(a, b): (&Remote, &Remote)| Arc::ptr_eq(&a.client(), &b.client());
        self.root == log.root && self.root.remote().zip(log.root.remote()).is_none_or(has_same_client)
    }
}

/// Keeps the newest version of a listing.
pub(super) async fn keep(log: &Log, replayed: &Replayed, mut listed: Vec<LogFile>) -> Result<(), SparkError> {
    listed.retain(|file| replayed.depends_on(file));
    let texts = replayed.files.iter().map(|file| file.path.len() + file.stats.as_ref().map_or(0, String::len));
    let bytes = texts.sum::<usize>() + (replayed.files.len() + listed.len()) * FILE_BYTES;
    let digest = if log.local().is_some() { log.listed_digest(replayed.snapshot.version()).await? } else { None };
    let new =
        RecentVersion { root: log.root(), replayed: replayed.clone(), listed, digest, bytes, loaded: Instant::now() };

    let mut recent = RECENT.lock();
    recent.retain(|version| !version.is_of(log));
    if bytes <= RECENT_BYTES_MAX {
        recent.push_front(Arc::new(new));
    }
    while recent.len() > RECENT_VERSIONS_MAX || recent.iter().map(|it| it.bytes).sum::<usize>() > RECENT_BYTES_MAX {
        recent.pop_back();
    }
    Ok(())
}

fn find(log: &Log) -> Option<Arc<RecentVersion>> {
    let mut recent = RECENT.lock();
    recent.retain(|version| version.loaded.elapsed() < RECENT_AGE_MAX);
    recent.iter().find(|version| version.is_of(log)).cloned()
}

/// The newest version of a table, if it follows from a recent one.
pub(super) async fn newest(log: &Log) -> Result<Option<Replayed>, SparkError> {
    let Some(known) = find(log) else { return Ok(None) };
    let mut listed = log.list(&format!("{:020}", known.replayed.first_version())).await?;
    listed.retain(|file| known.replayed.depends_on(file));
    let Some(new) = listed.strip_prefix(known.listed.as_slice()) else { return Ok(None) };
    if let Some(digest) = known.digest
        && !log.has_commit(digest).await?
    {
        return Ok(None);
    }

    let newest = advanced(log, known.replayed.clone(), new).await?;
    if let Some(newest) = &newest {
        keep(log, newest, listed).await?;
    }
    Ok(newest)
}

/// The version after these further files of the log. None if the kernel must load it, or report why it cannot.
async fn advanced(log: &Log, known: Replayed, new: &[LogFile]) -> Result<Option<Replayed>, SparkError> {
    let Some(last) = new.last() else { return Ok(Some(known)) };
    let versions = known.snapshot.version() + 1..;
    let are_next_commits = new.iter().zip(versions).all(|(file, version)| file.is_commit() && file.version == version);
    if !are_next_commits || new.iter().map(|file| file.size).sum::<u64>() > RECENT_NEW_COMMIT_BYTES_MAX {
        return Ok(None);
    }

    let mut reader = CommitReader::new(log);
    let mut commits = Vec::new();
    for file in new {
        let Some(content) = reader.content(file.version, last.version).await? else { return Ok(None) };
        commits.push(content);
    }
    let Ok(snapshot) = snapshot::with_commits(&known.snapshot, new) else { return Ok(None) };
    blocking(move || {
        let actions = commits.iter().rev().flat_map(|it| serde_json::Deserializer::from_slice(it).into_iter());
        let actions = actions.collect::<Result<Vec<Value>, _>>().ok().filter(|actions| keeps_definition(actions));
        let files = actions.and_then(|actions| active_files(&known.files, &actions));
        Ok(files.map(|files| Replayed { snapshot, state: known.state, files }))
    })
    .await
}

/// The files after some actions, of which those of the newest commit come first. As in the kernel's replay, the first action
/// for a file decides. None if an action is unusual.
fn active_files(before: &[Arc<DataFile>], actions: &[Value]) -> Option<Arc<[Arc<DataFile>]>> {
    let mut changes = Vec::new();
    for action in actions {
        if !action.is_object() {
            return None;
        }
        if !action["add"].is_null() {
            changes.push((Arc::new(added_file(&action["add"])?), true));
        } else if !action["remove"].is_null() {
            changes.push((Arc::new(DataFile::of_action(&action["remove"]).ok()?), false));
        }
    }
    if changes.iter().any(|(file, _)| local_path(&file.path).is_some()) {
        return None;
    }

    let mut seen = HashSet::new();
    let mut files = Vec::with_capacity(before.len());
    for (file, is_added) in &changes {
        if seen.insert(key(file)) && *is_added {
            files.push(Arc::clone(file));
        }
    }
    files.extend(before.iter().filter(|file| !seen.contains(&key(file))).cloned());
    Some(files.into())
}

fn added_file(action: &Value) -> Option<DataFile> {
    let required = ["partitionValues", "size", "modificationTime", "dataChange"];
    let file = DataFile::of_action(action).ok().filter(|_| required.iter().all(|name| !action[name].is_null()))?;
    Some(DataFile { stats: file.stats.filter(|stats| !stats.is_empty()), ..file })
}

/// Unlike [`DataFile::key`], the kernel compares paths as they are spelled.
fn key(file: &DataFile) -> (&str, Option<(&str, Option<usize>)>) {
    (&file.path, file.deletion_vector.as_ref().map(DeletionVector::id))
}

#[cfg(test)]
mod tests {
    use andiron_store::catalog;
    use serde_json::json;

    use super::*;
    use crate::log::commit_name;
    use crate::log::tests::{add, remove};

    fn with_vector(mut action: Value, kind: &str, offset: u64) -> Value {
        action[kind]["deletionVector"] = json!({"storageType": "p", "pathOrInlineDv": "s3://b/v", "offset": offset, "sizeInBytes": 2, "cardinality": 1});
        action
    }

    #[tokio::test]
    async fn a_recent_version_advances_to_the_files_that_the_kernel_finds() {
        let mut unusual = add("a");
        unusual["add"]["stats"] = "".into();
        unusual["add"]["partitionValues"] = json!({"p": null, "q": ""});
        let commits = [
            vec![add("a"), add("b%20c"), add("d")],
            vec![remove("b c", 1), add("e"), json!({"txn": {"appId": "app", "version": 7}})],
            vec![remove("d", 1), with_vector(add("d"), "add", 1)],
            vec![with_vector(add("d"), "add", 9), with_vector(remove("d", 1), "remove", 1), remove("e", 1)],
            vec![unusual, add("f"), remove("f", 1), remove("g", 1), add("g")],
            vec![add("e"), remove("b%20c", 1)],
        ];
        let described = |files: &[Arc<DataFile>]| Vec::from_iter(files.iter().map(|file| json!(**file)));
        for step in [1, 2, 3, 6] {
            let log = Log::in_memory("advanced", json!({})).await;
            log.open().await.unwrap();
            for (version, actions) in (1..).zip(&commits) {
                log.write(version, actions).await;
                if version % step == 0 {
                    let advanced = newest(&log).await.unwrap().unwrap();
                    let loaded = log.open_at(version).await.unwrap();
                    assert_eq!(described(&advanced.files), described(loaded.files().unwrap()), "{step} {version}");
                }
            }
            let table = log.open().await.unwrap().unwrap();
            assert_eq!(crate::checkpoint::transaction_version(&table, "app").await, Ok(Some(7)));
        }
    }

    #[tokio::test]
    async fn a_recent_version_is_not_used_after_any_other_change_of_the_log() {
        let protocol = json!({"protocol": {"minReaderVersion": 1, "minWriterVersion": 3}});
        for (name, content) in [
            (commit_name(1), add("b")),
            (commit_name(3), add("b")),
            (commit_name(2), protocol),
            (commit_name(2), json!({"add": {"path": "b"}})),
            (commit_name(2), json!(1)),
            (commit_name(1).replace("json", "checkpoint.parquet"), json!(1)),
        ] {
            let log = Log::in_memory("changed", json!({})).await;
            log.write(1, &[add("a")]).await;
            log.open().await.unwrap();
            catalog::replace(&log.files().root().join(&name), format!("{content}\n").into()).await.unwrap();
            assert!(newest(&log).await.unwrap().is_none(), "{name} {content}");
        }
    }
}
