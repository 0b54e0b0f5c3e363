//! The files of `__cluster_metadata-0` in Kafka's formats: the log, its snapshots and `quorum-state`.

mod repair;
mod survey;
mod synced_end;

use std::fmt::Display;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;

use andiron_broker_context::config::BrokerConfig;
use andiron_broker_context::limits::REPLAY_STEP_BYTES;
use andiron_broker_context::wall_clock::WallClock;
use andiron_metadata::features;
use andiron_metadata::image::Image;
use andiron_metadata::records::Record;
use andiron_metadata::snapshot::{self, SnapshotContents};
use andiron_protocol::Uuid;
use andiron_protocol::batch::{Batch, Batches};
use andiron_replication::limits::SNAPSHOT_BYTES_MAX;
use andiron_replication::quorum::wire::{TOPIC, TOPIC_ID};
use andiron_replication::quorum::{
    LogIndex, LogPosition, QuorumState, QuorumStorage, SnapshotId, SnapshotReader, StorageError, Voter,
};
use andiron_storage::disk::{OpenMode, is_no_space, read_small, replace_small};
use andiron_storage::{Disk, FreeSpace, Log, LogConfig, LogDir, LogError, OpenLog, TopicPartition};

use self::repair::{BACKUP, Repair};
use self::synced_end::SyncedEnd;
use crate::error::NodeError;

/// The records with which the log begins.
const BOOTSTRAP: &str = "bootstrap.checkpoint";
/// The epoch, its leader and this node's vote.
pub const QUORUM_STATE: &str = "quorum-state";
/// The checkpoint with the first voters of a dynamic quorum. From Kafka 4.4 on it also takes the place of [`BOOTSTRAP`].
const INITIAL: SnapshotId = SnapshotId { end_offset: 0, epoch: 0 };

/// The storage of this node's replica.
pub struct MetadataLog {
    disk: Arc<dyn Disk>,
    space: Arc<FreeSpace>,
    log: Log,
    synced_end: SyncedEnd,
    pub wall_clock: WallClock,
    /// Why the files can no longer be used.
    pub failure: Option<String>,
    /// Whether the last write found the disk full.
    pub(crate) is_full: bool,
    /// A read has failed, and [`MetadataLog::repair`] is due.
    pub(crate) is_corrupt: bool,
    /// Records that were lost have not been fetched again yet.
    is_incomplete: bool,
    had_corrupt_state: bool,
}

/// What a node starts from.
pub struct StoredMetadata {
    pub log: MetadataLog,
    pub index: LogIndex,
    pub state: Option<QuorumState>,
    /// The image of the latest snapshot.
    pub image: Image,
    /// The records with which a new cluster begins, or why they cannot be read. No other cluster needs them.
    pub bootstrap: Result<Vec<Record>, String>,
}

fn wrong(path: &Path, reason: impl Display) -> NodeError {
    NodeError::Metadata { path: PathBuf::from(path), reason: reason.to_string() }
}

/// Writes what `kafka-storage format` writes, with `--standalone` unless there is another controller. A crash in between
/// does no harm: `meta.properties` comes last.
pub fn format(
    config: &BrokerConfig,
    dir: &LogDir,
    directory_id: Uuid,
    has_peers: bool,
    now: i64,
) -> Result<(), NodeError> {
    let disk = &**dir.disk();
    let path = dir.path().join(BOOTSTRAP);
    let is_cluster = has_peers || config.cluster_id.is_some();
    let records = if is_cluster { features::fresh_cluster() } else { features::fresh() };
    let bytes = snapshot::bootstrap(&records, now).map_err(|e| wrong(&path, e))?;
    replace_small(disk, &path, &bytes).map_err(|e| wrong(&path, e))?;
    let log_dir = dir.partition_dir(&TopicPartition::new(TOPIC, 0));
    disk.create_dir_all(&log_dir).map_err(|e| wrong(&log_dir, e))?;
    if !config.static_voters().is_empty() || (has_peers && config.has_other_bootstrap_server()) {
        return Ok(());
    }
    let voter = Voter::new(config.node_id, directory_id, config.voter_endpoints(&[]));
    let path = log_dir.join(INITIAL.file_name());
    let bytes = snapshot::standalone(&[voter], now).map_err(|e| wrong(&path, e))?;
    replace_small(disk, &path, &bytes).map_err(|e| wrong(&path, e))
}

/// Opens the log, after a repair if it is corrupt, loads its latest snapshot and indexes the records after it.
pub fn open(config: &BrokerConfig, dir: &LogDir, cluster_id: &str, now: i64) -> Result<StoredMetadata, NodeError> {
    let (disk, space) = (Arc::clone(dir.disk()), Arc::clone(dir.free_space()));
    let path = dir.partition_dir(&TopicPartition::new(TOPIC, 0));
    let state = read_state(&*disk, &path)?;
    let had_corrupt_state = state.is_none() && disk.exists(&path.join(QUORUM_STATE));
    let bootstrap = read_if_valid(&*disk, &dir.path().join(BOOTSTRAP), snapshot::read_bootstrap)?;
    let mut synced_end = SyncedEnd::read(&disk, &path).map_err(|e| wrong(&path, e))?;

    let is_clean = dir.was_clean();
    let repair =
        Repair { config, disk: &*disk, dir: &path, state: state.as_ref(), synced_end: &mut synced_end, is_clean };
    let is_repaired = disk.exists(&path) && repair.run()?;

    let log = open_log(config, &disk, &space, path, is_clean && !is_repaired, now)?;
    let mut log = MetadataLog {
        disk,
        space,
        log,
        synced_end,
        wall_clock: WallClock::default(),
        failure: None,
        is_full: false,
        is_corrupt: false,
        is_incomplete: false,
        had_corrupt_state,
    };
    let (index, image) = log.load(cluster_id, now)?;
    // After a later snapshot the records are not needed, and this file has not been checked.
    let initial = log.path().join(INITIAL.file_name());
    let initial =
        if image.offset() < 0 { read_if_valid(&*log.disk, &initial, snapshot::read_bootstrap)? } else { None };
    let initial = initial.filter(|records| !records.as_ref().is_ok_and(Vec::is_empty));
    let bootstrap = initial.or(bootstrap).unwrap_or_else(|| Ok(features::fresh()));
    Ok(StoredMetadata { log, index, state, image, bootstrap })
}

fn open_log(
    config: &BrokerConfig,
    disk: &Arc<dyn Disk>,
    space: &Arc<FreeSpace>,
    dir: PathBuf,
    clean_shutdown: bool,
    now: i64,
) -> Result<Log, LogError> {
    let open = OpenLog {
        dir,
        config: log_config(config),
        topic_id: Some(TOPIC_ID),
        log_start_offset: 0,
        recovery_point: 0,
        clean_shutdown,
        replicated: false,
        journal: None,
        now,
    };
    let (mut log, _) = Log::open(Arc::clone(disk), TopicPartition::new(TOPIC, 0), open)?;
    log.set_free_space(Arc::clone(space));
    Ok(log)
}

/// `None` if the file is missing or corrupt. The replica then recovers the state from the other voters.
fn read_state(disk: &dyn Disk, dir: &Path) -> Result<Option<QuorumState>, NodeError> {
    let parse = |bytes: &[u8]| QuorumState::from_json(&String::from_utf8_lossy(bytes));
    Ok(read_if_valid(disk, &dir.join(QUORUM_STATE), parse)?.and_then(Result::ok))
}

/// The stored snapshots, oldest first.
fn list_snapshots(disk: &dyn Disk, dir: &Path) -> io::Result<Vec<SnapshotId>> {
    Ok(disk.list(dir)?.iter().filter_map(|entry| SnapshotId::from_file_name(&entry.name)).collect())
}

/// The size of a file and its bytes from `position` on.
fn read_range(disk: &dyn Disk, path: &Path, position: u64, bytes_max: usize) -> io::Result<(u64, Bytes)> {
    let file = disk.open(path, OpenMode::Read)?;
    let size = file.size()?;
    let mut bytes = vec![0; size.saturating_sub(position).min(bytes_max as u64) as usize];
    file.read_exact_at(&mut bytes, position)?;
    Ok((size, bytes.into()))
}

fn read_snapshot_file(disk: &dyn Disk, dir: &Path, id: SnapshotId) -> io::Result<Bytes> {
    read_range(disk, &dir.join(id.file_name()), 0, SNAPSHOT_BYTES_MAX).map(|(_, bytes)| bytes)
}

/// Fails only if the disk does. What is wrong with the content is logged, and returned with the path.
fn read_if_valid<T, E: Display>(
    disk: &dyn Disk,
    path: &Path,
    parse: impl FnOnce(&[u8]) -> Result<T, E>,
) -> Result<Option<Result<T, String>>, NodeError> {
    let bytes = read_small(disk, path).map_err(|e| wrong(path, e))?;
    Ok(bytes.map(|bytes| {
        parse(&bytes).map_err(|error| {
            tracing::warn!(file = %path.display(), %error, "a file of the controller quorum is corrupt, and is not used");
            wrong(path, error).to_string()
        })
    }))
}

fn log_config(config: &BrokerConfig) -> LogConfig {
    let long = |key: &str| config.settings.long(key);
    LogConfig {
        segment_bytes: u32::try_from(long("metadata.log.segment.bytes")).unwrap_or(1 << 30),
        segment_ms: long("metadata.log.segment.ms"),
        retention_ms: long("metadata.max.retention.ms"),
        retention_bytes: long("metadata.max.retention.bytes"),
        ..LogConfig::default()
    }
}

impl MetadataLog {
    /// The directory of the log.
    pub(crate) fn path(&self) -> &Path {
        self.log.dir()
    }

    /// Makes all appends durable. `end` is the end of the log. If the node `votes` with others, it must know that end after a
    /// power loss: it would take a corrupt batch for an incomplete write, and vote for a node without committed records.
    pub(crate) fn sync(&mut self, end: LogPosition, votes: bool) {
        match self.log.sync_ticket().map(|ticket| ticket.run().map(|()| ticket)) {
            Some(Ok(ticket)) => self.log.synced(&ticket),
            Some(Err(error)) => _ = self.fail(error),
            None if self.log.is_offline() => _ = self.fail("the log is offline"),
            None => {}
        }
        if self.failure.is_some() || end < self.synced_end() {
            return;
        }

        self.synced_end.advance(end, votes);
        if std::mem::take(&mut self.is_incomplete) {
            tracing::info!(end_offset = end.offset, "the lost records of the metadata log were fetched again");
            let _ = self.disk.remove_dir_all(&self.path().join(BACKUP));
        }
    }

    /// Repairs the files of a log that is synced, and opens it again. Returns the index of the records that are left.
    pub(crate) fn repair(
        &mut self,
        config: &BrokerConfig,
        cluster_id: &str,
        now: i64,
    ) -> Result<LogIndex, StorageError> {
        self.is_corrupt = false;
        let (dir, now) = (self.path().to_owned(), self.timestamp(now));
        let mut reopen = || {
            let (disk, state) = (&*self.disk, read_state(&*self.disk, &dir)?);
            Repair { config, disk, dir: &dir, state: state.as_ref(), synced_end: &mut self.synced_end, is_clean: true }
                .run()?;
            self.log = open_log(config, &self.disk, &self.space, dir.clone(), false, now)?;
            self.load(cluster_id, now)
        };
        let (index, _) = reopen().map_err(|error| self.fail(error))?;

        self.sync(index.end(), true);
        Ok(index)
    }

    /// Whether a snapshot is complete and has valid checksums.
    pub(crate) fn verify_snapshot(&mut self, id: SnapshotId) -> bool {
        let bytes = read_snapshot_file(&*self.disk, self.path(), id);
        let is_valid = bytes.is_ok_and(|bytes| SnapshotReader::read(&bytes).is_ok());

        let is_replaced = || list_snapshots(&*self.disk, self.path()).is_ok_and(|all| all.last() > Some(&id));
        self.is_corrupt |= !is_valid && !is_replaced();
        is_valid
    }

    /// Closes the log so that the next start needs no recovery.
    pub(crate) fn close(&mut self) -> Result<(), LogError> {
        self.log.close_clean()
    }

    /// Reads and decodes a snapshot.
    pub(crate) fn load_snapshot(&self, id: SnapshotId, cluster_id: &str) -> Result<SnapshotContents, NodeError> {
        let path = self.path().join(id.file_name());
        let bytes = read_snapshot_file(&*self.disk, self.path(), id).map_err(|e| wrong(&path, e))?;
        snapshot::read(&bytes, id, cluster_id).map_err(|e| wrong(&path, e))
    }

    /// Stores a snapshot. Of the older ones the latest stays, as does the one that the directory was formatted with.
    pub(crate) fn write_snapshot(&mut self, id: SnapshotId, bytes: &[u8]) -> Result<(), StorageError> {
        self.replace(&id.file_name(), bytes)?;
        let removed = list_snapshots(&*self.disk, self.path()).and_then(|all| {
            let mut obsolete = all.iter().filter(|old| **old < id && **old != INITIAL).rev().skip(1);
            obsolete.try_for_each(|old| self.disk.remove_file(&self.path().join(old.file_name())))
        });
        removed.map_err(|error| self.fail(error))
    }

    /// Deletes the segments below `offset` that exceed `metadata.max.retention.bytes` or `metadata.max.retention.ms`.
    pub(crate) fn apply_retention(&mut self, offset: i64, now: i64) {
        let deleted = self.log.delete_old_segments(offset, self.timestamp(now));
        let removed = deleted
            .and_then(|files| files.map_or(Ok(()), |files| andiron_storage::log::remove_deleted(&*self.disk, &files)));
        if let Some(error) = removed.err().filter(|error| !error.is_no_space()) {
            self.fail(error);
        }
    }

    /// Completes the installation of a fetched snapshot that a crash interrupted.
    fn discard_if_behind(&mut self, id: SnapshotId, now: i64) -> Result<(), LogError> {
        let last = self.log.read_batches(id.end_offset - 1, 1).unwrap_or_default();
        let diverges = Batch::first(&last).is_ok_and(|batch| batch.header.partition_leader_epoch < id.epoch);
        if diverges || self.log.log_end_offset() < id.end_offset {
            self.log.truncate_fully_and_start_at(id.end_offset, now)?;
        }
        Ok(())
    }

    /// Loads the latest snapshot and indexes the records after it.
    fn load(&mut self, cluster_id: &str, now: i64) -> Result<(LogIndex, Image), NodeError> {
        let path = self.path().to_owned();
        let (mut index, mut image) = (LogIndex::new(INITIAL, None), Image::new(cluster_id));
        if let Some(id) = list_snapshots(&*self.disk, &path).map_err(|e| wrong(&path, e))?.pop() {
            let contents = self.load_snapshot(id, cluster_id)?;
            index = LogIndex::new(id, contents.voters);
            if id != INITIAL {
                image = contents.image;
                self.discard_if_behind(id, now)?;
            }
        }

        while index.end().offset < self.log.log_end_offset() {
            let offset = index.end().offset;
            let batches = self.log.read_batches(offset, REPLAY_STEP_BYTES).map_err(|e| wrong(&path, e))?;
            if index.extend(&batches, i32::MAX).map_err(|e| wrong(&path, e))? == 0 {
                return Err(wrong(&path, format!("nothing can be read at offset {offset}")));
            }
        }

        self.is_incomplete = index.end() < self.synced_end();
        Ok((index, image))
    }

    /// Whether these are whole batches from `offset` on, as they were appended.
    fn are_valid(&self, batches: &[u8], offset: i64) -> bool {
        let mut next = None;
        let is_valid = |batch: Batch<'_>| {
            let (base, end) = (batch.header.base_offset, batch.header.next_offset());
            next.replace(end).map_or_else(|| self.has_offset(&batch, offset), |next| next == base)
                && self.log.epoch_for_offset(base).is_none_or(|epoch| epoch == batch.header.partition_leader_epoch)
                && batch.check_crc().is_ok()
        };
        !batches.is_empty() && Batches::new(batches).map_while(Result::ok).all(is_valid)
    }

    /// Whether the record at `offset` is in this batch. A base offset that a flipped bit has lowered belongs to another batch.
    fn has_offset(&self, batch: &Batch<'_>, offset: i64) -> bool {
        let (base, end) = (batch.header.base_offset, batch.header.next_offset());
        let is_at_base = || self.log.read_batches(base, 1).is_ok_and(|found| found == batch.bytes);
        base == offset || ((base..end).contains(&offset) && is_at_base())
    }

    /// To be called before the end of the log goes back at the leader's demand.
    fn forget_synced_end(&mut self) -> Result<(), StorageError> {
        if self.is_incomplete { Ok(()) } else { self.synced_end.clear().map_err(|error| self.fail(error)) }
    }

    fn replace(&mut self, name: &str, bytes: &[u8]) -> Result<(), StorageError> {
        let written = replace_small(&*self.disk, &self.path().join(name), bytes);
        self.is_full = written.as_ref().is_err_and(is_no_space);
        written.map_err(|error| if self.is_full { StorageError } else { self.fail(error) })
    }

    fn fail(&mut self, reason: impl Display) -> StorageError {
        self.log.set_offline();
        self.failure.get_or_insert_with(|| reason.to_string());
        StorageError
    }
}

impl QuorumStorage for MetadataLog {
    fn store_state(&mut self, state: &QuorumState) -> Result<(), StorageError> {
        self.replace(QUORUM_STATE, state.to_json().as_bytes())
    }

    fn had_corrupt_state(&self) -> bool {
        self.had_corrupt_state
    }

    fn append(&mut self, batches: &[u8], now: i64) -> Result<(), StorageError> {
        let appended = self.log.append_as_follower(batches, self.timestamp(now));
        self.is_full = appended.as_ref().is_err_and(|error| error.is_no_space()) && !self.log.is_offline();
        appended.map(drop).map_err(|error| if self.is_full { StorageError } else { self.fail(error) })
    }

    fn timestamp(&self, now: i64) -> i64 {
        self.wall_clock.at(now)
    }

    fn synced_end(&self) -> LogPosition {
        self.synced_end.position.unwrap_or_default()
    }

    fn durable_end(&self) -> i64 {
        self.log.synced_offset()
    }

    fn read(&mut self, offset: i64, bytes_max: usize) -> Result<Bytes, StorageError> {
        let batches = self.log.read_batches(offset, bytes_max).ok().filter(|batches| self.are_valid(batches, offset));
        self.is_corrupt |= batches.is_none();
        batches.ok_or(StorageError)
    }

    fn truncate(&mut self, offset: i64, now: i64) -> Result<i64, StorageError> {
        if !matches!(self.log.corrupt_offset_at_cut(offset), Ok(None)) {
            self.is_corrupt = true;
            return Err(StorageError);
        }
        tracing::info!(from = self.log.log_end_offset(), to = offset, "metadata log truncated");
        self.forget_synced_end()?;
        self.log.truncate_to(offset, self.timestamp(now)).map_err(|error| self.fail(error))?;
        Ok(self.log.log_end_offset())
    }

    fn read_snapshot(&mut self, id: SnapshotId, position: u64, bytes_max: usize) -> Option<(u64, Bytes)> {
        // A replica that got a corrupt snapshot would ask for it for ever.
        if position == 0 && id != INITIAL && !self.verify_snapshot(id) {
            return None;
        }
        read_range(&*self.disk, &self.path().join(id.file_name()), position, bytes_max).ok()
    }

    fn install_snapshot(&mut self, id: SnapshotId, bytes: &[u8], now: i64) -> Result<(), StorageError> {
        self.forget_synced_end()?;
        self.write_snapshot(id, bytes)?;
        tracing::info!(end_offset = id.end_offset, bytes = bytes.len(), "metadata snapshot fetched");
        self.log.truncate_fully_and_start_at(id.end_offset, self.timestamp(now)).map_err(|error| self.fail(error))
    }
}

#[cfg(test)]
mod tests {
    use andiron_protocol::batch::{BatchBuilder, BatchOptions};
    use andiron_storage::disk::RealDisk;

    use super::*;

    #[test]
    fn a_corrupt_header_is_repaired_before_a_truncation() {
        let folder = tempfile::tempdir().unwrap();
        let voters = ("controller.quorum.bootstrap.servers".to_owned(), "127.0.0.1:1,127.0.0.1:2".to_owned());
        let config = BrokerConfig::from_properties(None, vec![voters]).unwrap();
        let dir = LogDir::open(Arc::new(RealDisk::new()), folder.path()).unwrap();
        let mut log = open(&config, &dir, "cluster", 0).unwrap().log;
        for base_offset in 0..4 {
            let options = BatchOptions { base_offset, partition_leader_epoch: 1, ..BatchOptions::default() };
            let mut batch = BatchBuilder::new(options);
            batch.append(0, None, Some(b"record"));
            log.append(&batch.build().unwrap(), 0).unwrap();
        }
        log.sync(LogPosition { epoch: 1, offset: 4 }, true);

        let segment = log.path().join(andiron_storage::file_name(0, "log"));
        let mut bytes = std::fs::read(&segment).unwrap();
        let size = bytes.len() / 4;
        // The length of the second batch.
        bytes[size + 9] ^= 1;
        std::fs::write(&segment, bytes).unwrap();

        assert!(log.truncate(3, 0).is_err() && log.is_corrupt && log.failure.is_none());
        assert_eq!(log.repair(&config, "cluster", 0).unwrap().end().offset, 1);
        assert_eq!(std::fs::metadata(segment).unwrap().len(), size as u64);
    }
}
