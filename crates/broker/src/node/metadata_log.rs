//! The files of `__cluster_metadata-0` in Kafka's formats: the log, its snapshots and `quorum-state`.

use std::fmt::Display;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;

use andiron_metadata::image::Image;
use andiron_metadata::records::Record;
use andiron_metadata::snapshot::SnapshotContents;
use andiron_metadata::{features, snapshot};
use andiron_protocol::Uuid;
use andiron_protocol::batch::{Batch, Batches};
use andiron_replication::limits::SNAPSHOT_BYTES_MAX;
use andiron_replication::quorum::wire::{TOPIC, TOPIC_ID};
use andiron_replication::quorum::{LogIndex, QuorumState, QuorumStorage, SnapshotId, StorageError, Voter};
use andiron_storage::disk::{OpenMode, is_no_space, read_small, replace_small};
use andiron_storage::{Disk, Log, LogConfig, LogDir, LogError, OpenLog, TopicPartition};

use super::NodeError;
use crate::config::BrokerConfig;
use crate::limits::REPLAY_STEP_BYTES;
use crate::wall_clock::WallClock;

/// The records with which the log begins.
const BOOTSTRAP: &str = "bootstrap.checkpoint";
/// The epoch, its leader and this node's vote.
const QUORUM_STATE: &str = "quorum-state";
/// The checkpoint with the first voters of a dynamic quorum.
const INITIAL: SnapshotId = SnapshotId { end_offset: 0, epoch: 0 };

/// The storage of this node's replica.
pub(super) struct MetadataLog {
    disk: Arc<dyn Disk>,
    log: Log,
    pub(super) wall_clock: WallClock,
    /// Why the files can no longer be used.
    pub(super) failure: Option<String>,
    /// Whether the last write found the disk full.
    pub(super) is_full: bool,
}

/// What a node starts from.
pub(super) struct StoredMetadata {
    pub(super) log: MetadataLog,
    pub(super) index: LogIndex,
    pub(super) state: Option<QuorumState>,
    /// The image of the latest snapshot.
    pub(super) image: Image,
    pub(super) bootstrap: Vec<Record>,
}

fn wrong(path: &Path, reason: impl Display) -> NodeError {
    NodeError::Metadata { path: PathBuf::from(path), reason: reason.to_string() }
}

/// Writes what `kafka-storage format` writes, with `--standalone` unless there is another controller. A crash in between
/// does no harm: `meta.properties` comes last.
pub(super) fn format(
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

/// Opens the log, loads its latest snapshot and indexes the records after it.
pub(super) fn open(
    config: &BrokerConfig,
    dir: &LogDir,
    cluster_id: &str,
    now: i64,
) -> Result<StoredMetadata, NodeError> {
    let disk = Arc::clone(dir.disk());
    let partition = TopicPartition::new(TOPIC, 0);
    let path = dir.partition_dir(&partition);
    let open = OpenLog {
        dir: path.clone(),
        config: log_config(config),
        topic_id: Some(TOPIC_ID),
        log_start_offset: 0,
        recovery_point: 0,
        clean_shutdown: dir.was_clean(),
        replicated: false,
        journal: None,
        now,
    };
    let (mut log, _) = Log::open(Arc::clone(&disk), partition, open)?;
    log.set_free_space(Arc::clone(dir.free_space()));
    let state =
        read_file(&*disk, &path.join(QUORUM_STATE), |bytes| QuorumState::from_json(&String::from_utf8_lossy(bytes)))?;
    let bootstrap = read_file(&*disk, &dir.path().join(BOOTSTRAP), snapshot::read_bootstrap)?;
    let mut log = MetadataLog { disk, log, wall_clock: WallClock::default(), failure: None, is_full: false };
    let (mut index, mut image) = (LogIndex::new(INITIAL, None), Image::new(cluster_id));
    if let Some(id) = log.snapshots().map_err(|e| wrong(&path, e))?.pop() {
        let contents = log.load_snapshot(id, cluster_id)?;
        index = LogIndex::new(id, contents.voters);
        if id != INITIAL {
            image = contents.image;
            log.discard_if_behind(id, now)?;
        }
    }
    while index.end().offset < log.log.log_end_offset() {
        let offset = index.end().offset;
        let batches = log.log.read_batches(offset, REPLAY_STEP_BYTES).map_err(|e| wrong(&path, e))?;
        if index.extend(&batches, i32::MAX).map_err(|e| wrong(&path, e))? == 0 {
            return Err(wrong(&path, format!("nothing can be read at offset {offset}")));
        }
    }
    Ok(StoredMetadata { log, index, state, image, bootstrap: bootstrap.unwrap_or_else(features::fresh) })
}

fn read_file<T, E: Display>(
    disk: &dyn Disk,
    path: &Path,
    parse: impl FnOnce(&[u8]) -> Result<T, E>,
) -> Result<Option<T>, NodeError> {
    let bytes = read_small(disk, path).map_err(|e| wrong(path, e))?;
    bytes.map(|bytes| parse(&bytes).map_err(|e| wrong(path, e))).transpose()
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
    pub(super) fn path(&self) -> &Path {
        self.log.dir()
    }

    /// Makes all appends durable.
    pub(super) fn sync(&mut self) {
        match self.log.sync_ticket().map(|ticket| ticket.run().map(|()| ticket)) {
            Some(Ok(ticket)) => self.log.synced(&ticket),
            Some(Err(error)) => _ = self.fail(error),
            None if self.log.is_offline() => _ = self.fail("the log is offline"),
            None => {}
        }
    }

    /// Closes the log so that the next start needs no recovery.
    pub(super) fn close(&mut self) -> Result<(), LogError> {
        self.log.close_clean()
    }

    /// Reads and decodes a snapshot.
    pub(super) fn load_snapshot(&self, id: SnapshotId, cluster_id: &str) -> Result<SnapshotContents, NodeError> {
        let path = self.path().join(id.file_name());
        let (_, bytes) = self.read_range(id, 0, SNAPSHOT_BYTES_MAX).map_err(|e| wrong(&path, e))?;
        snapshot::read(&bytes, id, cluster_id).map_err(|e| wrong(&path, e))
    }

    /// Stores a snapshot. Of the older ones the latest stays, as does the one that the directory was formatted with.
    pub(super) fn write_snapshot(&mut self, id: SnapshotId, bytes: &[u8]) -> Result<(), StorageError> {
        self.replace(&id.file_name(), bytes)?;
        let removed = self.snapshots().and_then(|all| {
            let mut obsolete = all.iter().filter(|old| **old < id && **old != INITIAL).rev().skip(1);
            obsolete.try_for_each(|old| self.disk.remove_file(&self.path().join(old.file_name())))
        });
        removed.map_err(|error| self.fail(error))
    }

    /// Deletes the segments below `offset` that exceed `metadata.max.retention.bytes` or `metadata.max.retention.ms`.
    pub(super) fn apply_retention(&mut self, offset: i64, now: i64) {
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

    /// The stored snapshots, oldest first.
    fn snapshots(&self) -> io::Result<Vec<SnapshotId>> {
        Ok(self.disk.list(self.path())?.iter().filter_map(|entry| SnapshotId::from_file_name(&entry.name)).collect())
    }

    fn read_range(&self, id: SnapshotId, position: u64, bytes_max: usize) -> io::Result<(u64, Bytes)> {
        let file = self.disk.open(&self.path().join(id.file_name()), OpenMode::Read)?;
        let size = file.size()?;
        let mut bytes = vec![0; size.saturating_sub(position).min(bytes_max as u64) as usize];
        file.read_exact_at(&mut bytes, position)?;
        Ok((size, bytes.into()))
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

    fn append(&mut self, batches: &[u8], now: i64) -> Result<(), StorageError> {
        let appended = self.log.append_as_follower(batches, self.timestamp(now));
        self.is_full = appended.as_ref().is_err_and(|error| error.is_no_space()) && !self.log.is_offline();
        appended.map(drop).map_err(|error| if self.is_full { StorageError } else { self.fail(error) })
    }

    fn timestamp(&self, now: i64) -> i64 {
        self.wall_clock.at(now)
    }

    fn durable_end(&self) -> i64 {
        self.log.synced_offset()
    }

    fn read(&mut self, offset: i64, bytes_max: usize) -> Result<Bytes, StorageError> {
        let bytes = self.log.read_batches(offset, bytes_max).map_err(|error| self.fail(error))?;
        if bytes.is_empty() || Batches::new(&bytes).any(|batch| batch.and_then(|batch| batch.check_crc()).is_err()) {
            return Err(self.fail(format!("a batch at or after offset {offset} is corrupt")));
        }
        Ok(bytes)
    }

    fn truncate(&mut self, offset: i64, now: i64) -> Result<i64, StorageError> {
        tracing::info!(from = self.log.log_end_offset(), to = offset, "metadata log truncated");
        self.log.truncate_to(offset, self.timestamp(now)).map_err(|error| self.fail(error))?;
        Ok(self.log.log_end_offset())
    }

    fn read_snapshot(&mut self, id: SnapshotId, position: u64, bytes_max: usize) -> Option<(u64, Bytes)> {
        self.read_range(id, position, bytes_max).ok()
    }

    fn install_snapshot(&mut self, id: SnapshotId, bytes: &[u8], now: i64) -> Result<(), StorageError> {
        self.write_snapshot(id, bytes)?;
        tracing::info!(end_offset = id.end_offset, bytes = bytes.len(), "metadata snapshot fetched");
        self.log.truncate_fully_and_start_at(id.end_offset, self.timestamp(now)).map_err(|error| self.fail(error))
    }
}
