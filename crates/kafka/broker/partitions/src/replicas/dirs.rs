//! Describes the log directories, moves partitions between them, and takes failed ones offline.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use andiron_broker_context::Component as _;
use andiron_metadata::balance::settings::Settings;
use andiron_metadata::config::Effective;
use andiron_metadata::image::{DATA_LOSS_DIRECTORY, Image, LOST_DIRECTORY};
use andiron_protocol::{ErrorCode, Uuid};
use andiron_storage::disk::Space;
use andiron_storage::{Log, LogCopy, LogError, OpenLog, TopicPartition};

use super::ReplicaManager;
use super::lost_replicas::stays_reported;
use crate::limits::{MOVE_RETRY_MS, MOVE_STEP_BYTES_MAX, PARTITION_CHANGES_MAX};
use crate::partition::{Partition, PartitionId};

/// A replica's directory, to be reported to the controller.
pub struct Assignment {
    /// The topic's id and the partition's index.
    pub partition: PartitionId,
    /// The id of a log directory, or one that stands for lost records or a failed directory.
    pub directory: Uuid,
    /// The partition epoch in the metadata that this corrects.
    pub partition_epoch: Option<i32>,
}

/// A log directory as DescribeLogDirs reports it.
#[derive(Default)]
pub struct LogDirDescription {
    /// Its absolute path.
    pub path: String,
    /// Whether it has failed.
    pub offline: bool,
    /// How large its file system is, if that is known.
    pub space: Option<Space>,
    /// The partitions in it.
    pub partitions: Vec<Arc<Partition>>,
    /// The partitions that are being moved to it.
    pub future_partitions: Vec<Arc<Partition>>,
}

/// The absolute path, as Java prints it; the path itself if that fails.
fn absolute(path: &Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.to_path_buf())
}

impl ReplicaManager {
    /// The directories of `log.dirs`, without their partitions.
    pub fn log_dirs(&self) -> Vec<LogDirDescription> {
        let offline = self.offline_directories();
        let describe = |path: &Path, offline, space| LogDirDescription {
            path: absolute(path).display().to_string(),
            offline,
            space,
            ..LogDirDescription::default()
        };

        // A directory that has only the metadata log is not listed.
        let opened = self.dirs.iter().take(self.config().log_dirs.len());
        let opened = opened.map(|dir| describe(dir.path(), offline.contains(&dir.id()), self.disk.space(dir.path())));
        opened.chain(self.unopened_dirs.iter().map(|path| describe(path, true, None))).collect()
    }

    /// The directories of `log.dirs` with their partitions.
    pub fn describe_log_dirs(&self) -> Vec<LogDirDescription> {
        let (snapshot, mut described) = (self.snapshot(), self.log_dirs());
        let maintenance = self.maintenance.lock();
        for partition in snapshot.partitions() {
            let name = TopicPartition::new(&partition.topic, partition.index);
            if let Some(dir) = maintenance.homes.get(&name).and_then(|at| described.get_mut(*at)) {
                dir.partitions.push(Arc::clone(partition));
            }
            if let Some(dir) = maintenance.moves.get(&name).and_then(|at| described.get_mut(*at)) {
                dir.future_partitions.push(Arc::clone(partition));
            }
        }
        described
    }

    /// The indexes of the log directories that get no new partitions.
    pub fn cordoned_dirs(&self, image: &Image) -> Vec<usize> {
        let Some(cordoned) = Effective::new(&self.config().settings, image).broker("cordoned.log.dirs") else {
            return Vec::new();
        };
        let entries = || cordoned.split(',').map(str::trim).filter(|entry| !entry.is_empty());
        let is_cordoned = |dir: &Path| entries().any(|entry| entry == "*" || Path::new(entry) == dir);
        (0..self.config().log_dirs.len()).filter(|at| is_cordoned(&self.config().log_dirs[*at])).collect()
    }

    /// Requests the move of a partition to another log directory. The maintenance thread carries it out; until then the
    /// target lists a future replica.
    pub fn begin_move(&self, topic: &str, index: i32, dir: &str) -> Result<(), ErrorCode> {
        let is_named = |known: &PathBuf| absolute(known).as_path() == Path::new(dir);
        if self.unopened_dirs.iter().any(is_named) {
            return Err(ErrorCode::KafkaStorageError);
        }
        let to = self.config().log_dirs.iter().position(is_named).ok_or(ErrorCode::LogDirNotFound)?;
        if self.maintenance.lock().failed_dirs.contains(&to) {
            return Err(ErrorCode::KafkaStorageError);
        }
        let snapshot = self.snapshot();
        if self.cordoned_dirs(&snapshot.image).contains(&to) {
            return Err(ErrorCode::InvalidReplicaAssignment);
        }
        let name = TopicPartition::new(topic, index);
        let mut maintenance = self.maintenance.lock();
        if snapshot.topic(topic).and_then(|topic| topic.partition(index)).is_none() {
            maintenance.homes.prefer(name, to);
            return Err(ErrorCode::ReplicaNotAvailable);
        }
        if maintenance.homes.get(&name) == Some(&to) {
            maintenance.moves.remove(&name);
        } else {
            maintenance.moves.insert(name, to);
            drop(maintenance);
            self.scheduler().wake_maintenance();
        }
        Ok(())
    }

    /// Does the next step of the requested moves, which is postponed during a partition's compaction. `moved` gets the id of the
    /// new directory and the partition.
    pub fn make_moves(&self, now: i64, moved: &dyn Fn(Uuid, PartitionId)) {
        let mut maintenance = self.maintenance.lock();
        if now < maintenance.next_move_step || (maintenance.moves.is_empty() && maintenance.copies.is_empty()) {
            return;
        }
        let due = maintenance.moves.clone();
        let mut begun = std::mem::take(&mut maintenance.copies);
        drop(maintenance);

        let rate = self.move_bytes_per_second();
        let step_bytes = (rate / 4).clamp(1, MOVE_STEP_BYTES_MAX);
        let mut bytes_left = step_bytes;
        for (name, to) in due {
            let mut copy = begun.remove(&(name.clone(), to)).unwrap_or_else(|| {
                let future = self.dirs[to].path().join(name.dir_name_as("future", self.context.random.uuid()));
                LogCopy::new(Arc::clone(&self.disk), future)
            });
            let has_ended = self.make_move(&name, to, &mut copy, &mut bytes_left, now, moved).unwrap_or_else(|error| {
                tracing::error!(partition = %name, %error, "cannot move the log to another directory");
                true
            });
            let mut maintenance = self.maintenance.lock();
            if !has_ended {
                maintenance.copies.insert((name, to), copy);
                continue;
            }
            // A newer request may have changed the destination.
            if maintenance.moves.get(&name) == Some(&to) {
                maintenance.moves.remove(&name);
            }
            begun.insert((name, to), copy);
        }
        // What remains is of moves that have failed or were cancelled.
        for copy in begun.values().filter(|copy| self.disk.exists(copy.dir())) {
            self.remove_later(copy.dir().to_path_buf(), now);
        }

        let mut maintenance = self.maintenance.lock();
        let throttled_ms = ((step_bytes - bytes_left) * 1000 / rate) as i64;
        let is_postponed = bytes_left > 0 && !maintenance.copies.is_empty();
        maintenance.next_move_step = now + if is_postponed { MOVE_RETRY_MS } else { throttled_ms };
    }

    fn move_bytes_per_second(&self) -> u64 {
        let snapshot = self.snapshot();
        let effective = Effective::new(&self.config().settings, &snapshot.image);
        let balancer = Settings::read(&effective);
        let default = if balancer.is_enabled { balancer.bytes_per_second } else { u64::MAX };
        let rate = effective.broker("replica.alter.log.dirs.io.max.bytes.per.second");
        rate.and_then(|rate| rate.parse().ok()).unwrap_or(default).max(1)
    }

    /// Copies records while the partition is in use, and blocks it for the rest. Returns false if the move must be continued later.
    fn make_move(
        &self,
        name: &TopicPartition,
        to: usize,
        copy: &mut LogCopy,
        bytes_left: &mut u64,
        now: i64,
        on_moved: &dyn Fn(Uuid, PartitionId),
    ) -> Result<bool, LogError> {
        if *bytes_left == 0 {
            return Ok(false);
        }
        let snapshot = self.snapshot();
        let topic = snapshot.topic(&name.topic);
        let (Some(topic), Some(target)) = (topic, self.dirs.get(to)) else { return Ok(true) };
        let Some(partition) = topic.partition(name.partition) else { return Ok(true) };
        let Some(_maintenance) = partition.try_lock_maintenance() else { return Ok(false) };
        let files = partition.log_files().ok_or_else(|| LogError::Offline(name.clone()))?;
        let future = copy.dir().to_path_buf();
        let io = |source| LogError::Io { what: "moving", path: future.clone(), source };
        *bytes_left -= copy.advance(&files, *bytes_left).map_err(io)?;
        if *bytes_left == 0 {
            return Ok(false);
        }

        // Entries left in this directory's journal would outlive a truncation in the other one.
        if partition.is_replicated() {
            partition.without_journal_entries(now, || ());
        }
        // The target's checkpoint must have the log start offset before it has the log.
        self.write_log_starts();
        // Opening the log again removes its `.deleted` files.
        self.list_segments();

        let final_dir = target.partition_dir(name);
        let (old, moved) = partition.replace_log(|log, journal| {
            let from = log.dir().to_path_buf();
            log.close_clean()?;
            if let Err(error) = copy.finish(&log.files()).map_err(io) {
                return Ok((self.reopen(name, log, from, now)?, Err(error)));
            }
            // From here on there is no way back. The old directory is renamed before the first write to the new log, so
            // if a crash leaves both, they are identical.
            self.disk.rename(&future, &final_dir).and_then(|()| self.disk.sync_dir(target.path())).map_err(io)?;
            let left = log.mark_deleted(self.context.random.uuid())?;
            *journal = self.journals.of(to).0;
            Ok((self.reopen(name, log, final_dir.clone(), now)?, Ok(left)))
        })?;

        self.remove_later(moved?, now + old.config().file_delete_delay_ms);
        {
            let mut maintenance = self.maintenance.lock();
            // A partition that was deleted meanwhile has no directory.
            if partition.checkpoint().is_some() {
                maintenance.homes.insert(name.clone(), to);
                maintenance.unverified_topics.insert(Arc::clone(&name.topic));
            }
        }

        // Remove the moved partition from the old directory's checkpoints, so that a re-created topic of the same name
        // does not inherit them.
        self.move_cleaned(name, to);
        self.renew_checkpoints();
        on_moved(target.id(), partition.id());
        Ok(true)
    }

    fn reopen(&self, name: &TopicPartition, log: &Log, dir: PathBuf, now: i64) -> Result<Log, LogError> {
        let open = OpenLog {
            dir,
            config: log.config().clone(),
            topic_id: log.topic_id(),
            log_start_offset: log.log_start_offset(),
            recovery_point: log.log_end_offset(),
            clean_shutdown: true,
            replicated: false,
            journal: None,
            now: self.context.wall_clock.at(now),
        };
        let space = self.dirs.iter().find(|home| open.dir.starts_with(home.path())).map(|home| home.free_space());
        let space = space.map(Arc::clone);
        let (mut log, _) = Log::open(Arc::clone(&self.disk), name.clone(), open)?;
        space.into_iter().for_each(|space| log.set_free_space(space));
        // A sync of the old log that is still under way must find nothing to do here.
        if let Some(ticket) = log.sync_ticket() {
            ticket.run().map_err(|source| LogError::Io { what: "syncing", path: log.dir().to_path_buf(), source })?;
            log.synced(&ticket);
        }
        Ok(log)
    }

    /// Makes the folders of new logs durable. Returns false if that fails, as the first sync of such a log then will.
    pub(super) fn sync_log_dirs(&self) -> bool {
        let failed = self.offline_directories();
        self.dirs.iter().all(|dir| failed.contains(&dir.id()) || self.disk.sync_dir(dir.path()).is_ok())
    }

    /// The ids of the log directories that have failed.
    pub fn offline_directories(&self) -> Vec<Uuid> {
        self.maintenance.lock().failed_dirs.iter().filter_map(|at| self.dirs.get(*at)).map(|dir| dir.id()).collect()
    }

    /// Takes the directory of a failed log offline until restart, so that other replicas take over all its partitions.
    /// Returns false if nothing changed.
    pub fn fail_directory_of(&self, id: PartitionId, now: i64) -> bool {
        let snapshot = self.snapshot();
        let home = |partition: &Arc<Partition>| self.home_of(&TopicPartition::new(&partition.topic, partition.index));
        let Some(failed) = snapshot.partition(id).and_then(home) else { return false };
        if !self.maintenance.lock().failed_dirs.insert(failed) {
            return false;
        }
        tracing::error!(dir = %self.dirs[failed].path().display(), "log directory failed; its partitions are offline until restart");
        for partition in snapshot.partitions().filter(|partition| home(partition) == Some(failed)) {
            partition.set_offline(now);
        }
        true
    }

    /// Returns false if misplaced replicas are being reported already.
    pub fn begin_directory_report(&self) -> bool {
        !std::mem::replace(&mut self.maintenance.lock().reporting_directories, true)
    }

    /// The replicas for which the metadata has a wrong directory, each with the right one. `None` ends the report: no
    /// directory differs, and the controller knows all lost replicas.
    pub fn misplaced_replicas(&self) -> Option<Vec<Assignment>> {
        if self.has_lost_replicas() {
            self.store_lost_replicas(&self.snapshot().image);
        }
        let mut maintenance = self.maintenance.lock();
        let snapshot = self.snapshot();
        let mut misplaced = Vec::new();
        let mut unverified = std::mem::take(&mut maintenance.unverified_topics);
        unverified.extend(maintenance.lost.iter().map(|name| Arc::clone(&name.topic)));
        for topic in unverified.iter().filter_map(|name| snapshot.image.topic(name)) {
            for (index, registration) in (0..).zip(&topic.partitions) {
                let Some(assigned) = registration.directory(self.config().node_id) else { continue };
                let name = TopicPartition { topic: Arc::clone(&topic.name), partition: index };
                let home = snapshot.partition((topic.id, index)).and(maintenance.homes.get(&name));
                let actual = if maintenance.lost.contains(&name) || stays_reported(registration, self.config().node_id)
                {
                    DATA_LOSS_DIRECTORY
                } else {
                    home.and_then(|at| self.dirs.get(*at)).map_or(LOST_DIRECTORY, |dir| dir.id())
                };
                if actual != assigned || actual == DATA_LOSS_DIRECTORY {
                    maintenance.unverified_topics.insert(name.topic);
                }
                if actual != assigned && misplaced.len() < PARTITION_CHANGES_MAX {
                    let partition_epoch = Some(registration.partition_epoch);
                    misplaced.push(Assignment { partition: (topic.id, index), directory: actual, partition_epoch });
                }
            }
        }
        if snapshot.image.metadata_version() < andiron_metadata::features::DIRECTORIES_SINCE {
            misplaced.clear();
        }
        maintenance.reporting_directories = !maintenance.lost.is_empty() || !misplaced.is_empty();
        maintenance.reporting_directories.then_some(misplaced)
    }
}
