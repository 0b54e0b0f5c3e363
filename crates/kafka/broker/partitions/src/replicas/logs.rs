//! Opens and deletes the logs that an image assigns to this node or takes from it, and publishes the image to handlers.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::path::PathBuf;
use std::sync::Arc;

use andiron_broker_context::Component as _;
use andiron_broker_context::config::BrokerConfig;
use andiron_metadata::balance::settings::without_state;
use andiron_metadata::config::Effective;
use andiron_metadata::image::{self, Image, ImageDelta, ResourceKind, Topic};
use andiron_protocol::Uuid;
use andiron_replication::partition::{Durability, Leadership, ReplicaState};
use andiron_storage::log_dir::SegmentList;
use andiron_storage::{Log, LogConfig, LogDir, LogError, OpenLog, TopicPartition};

use super::ReplicaManager;
use super::recovery::RecoveryProgress;
use crate::limits::log_threads;
use crate::partition::{FlushPolicy, Partition};
use crate::schema_check::SchemaCheck;
use crate::topics::{MetadataCache, ThrottledReplicas, TopicEntry};

/// The local replicas whose metadata changed.
pub type ChangedReplicas<'a> = Vec<(Arc<Partition>, &'a image::Partition)>;

/// Logs that were opened ahead, by topic and partition.
type OpenedPartitions = HashMap<(Uuid, i32), Result<Arc<Partition>, LogError>>;

/// What the checkpoints of a log directory said when it was opened.
#[derive(Default)]
pub(super) struct Checkpoints {
    pub(super) recovery_points: BTreeMap<TopicPartition, i64>,
    pub(super) high_watermarks: BTreeMap<TopicPartition, i64>,
    pub(super) log_starts: BTreeMap<TopicPartition, i64>,
    /// For each log directory, the segments that its logs had in the last run, until they are opened.
    pub(super) segments: Vec<SegmentList>,
    pub(super) clean: bool,
    /// A log ends below its recovery point. Records that are appended there must not count as synced after the next crash.
    pub(super) too_high: bool,
    /// A file could be neither written nor removed, and may have entries that a new log of the same name would inherit.
    pub(super) list_deleted: bool,
}

impl ReplicaManager {
    /// Compares the log directories with the first image, before any log is opened.
    pub fn check_stored_logs(&self, image: &Image, now: i64) {
        self.find_lost_replicas(image);
        self.remove_strays(image, now);
        self.note_missing_logs(image);
    }

    /// Opens the new logs and takes the new leaderships of an image, then publishes it. Returns the replicas whose metadata
    /// changed, and whether any log was to be opened.
    pub fn publish<'a>(&self, image: &'a Image, before: &MetadataCache, now: i64) -> (ChangedReplicas<'a>, bool) {
        let delta = image.delta_since(&before.image);
        self.remove_unopened(image, before, &delta.old_topics, now);
        let mut opened = self.open_missing(image, before, &delta.new_topics, now);
        let any_opened = !opened.is_empty();
        let is_replicated = |&(id, index): &(Uuid, i32)| {
            image.topic_by_id(id).and_then(|topic| topic.partition(index)).is_some_and(|it| it.replicas.len() > 1)
        };
        // The next start takes a replica for lost if the checkpoint lists it and its folder is missing.
        let must_list = opened.keys().any(is_replicated) && self.sync_log_dirs();
        let new_logs = opened.values().flatten().map(|it| TopicPartition::new(&it.topic, it.index));
        let new_logs: Vec<_> = new_logs.collect();
        if before.image.offset() < 0 {
            self.store_lost_replicas(image);
            self.log_lost_replicas();
        }

        let mut cache = MetadataCache { image: image.clone(), ..before.clone() };
        for old in &delta.deleted_topics {
            cache.topics.remove_mut(&old.name);
            cache.by_id.remove_mut(&old.id);
        }
        let mut changed = Vec::new();
        for topic in self.affected_topics(image, &before.image, &delta) {
            let entry = self.entry(image, topic, before, now, &mut opened, &mut changed);
            cache.topics.insert_mut(Arc::clone(&topic.name), Arc::clone(&entry));
            cache.by_id.insert_mut(topic.id, entry);
        }
        self.snapshot.store(Arc::new(cache));

        let mut maintenance = self.maintenance.lock();
        for old in &delta.deleted_topics {
            maintenance.unverified_topics.remove(&old.name);
        }
        maintenance.unverified_topics.extend(delta.new_topics.iter().map(|topic| Arc::clone(&topic.name)));
        maintenance.unverified_topics.extend(changed.iter().map(|(partition, _)| Arc::clone(&partition.topic)));
        let too_high = std::mem::take(&mut maintenance.checkpoints.too_high);
        drop(maintenance);
        if too_high {
            self.renew_checkpoints();
        } else if must_list && before.image.offset() < 0 {
            self.write_recovery_points();
        } else if must_list {
            self.list_new_logs(&new_logs);
        }
        (changed, any_opened)
    }

    /// The topics that are new, or have other partitions or settings, in the order of their names.
    fn affected_topics<'a>(&self, image: &'a Image, before: &Image, delta: &ImageDelta<'_>) -> Vec<&'a Arc<Topic>> {
        let configured = |kind| delta.configs.iter().filter(move |it| it.kind == kind).map(|it| &*it.name);
        let node = self.config().node_id.to_string();
        let has_new_defaults = || !without_state(image).eq(without_state(before));
        if configured(ResourceKind::BROKER).any(|broker| broker == node || (broker.is_empty() && has_new_defaults())) {
            return image.topics().collect();
        }
        let changed = delta.new_topics.iter().map(|topic| &*topic.name);
        let names: BTreeSet<&str> = changed.chain(configured(ResourceKind::TOPIC)).collect();
        names.into_iter().filter_map(|name| image.topic(name)).collect()
    }

    /// The local replicas that were deleted or reassigned.
    pub fn removed_replicas(&self, image: &Image, before: &MetadataCache) -> Vec<Arc<Partition>> {
        let mut removed = Vec::new();
        for old in image.delta_since(&before.image).old_topics {
            let new = image.topic_by_id(old.id);
            let is_removed = |partition: &&Arc<Partition>| {
                let registration = new.and_then(|topic| topic.partition(partition.index));
                registration.is_none_or(|registration| !registration.replicas.contains(&self.config().node_id))
            };
            let local = before.topic_by_id(old.id).into_iter().flat_map(|entry| entry.partitions.iter().flatten());
            removed.extend(local.filter(is_removed).cloned());
        }
        removed
    }

    fn entry<'a>(
        &self,
        image: &Image,
        topic: &'a Arc<Topic>,
        before: &MetadataCache,
        now: i64,
        opened: &mut OpenedPartitions,
        changed: &mut ChangedReplicas<'a>,
    ) -> Arc<TopicEntry> {
        let known = before.topic_by_id(topic.id);
        let same_configs = !self.config().configs_changed(&before.image, image, &topic.name);
        let old = before.image.topic_by_id(topic.id).filter(|_| same_configs);
        let (log_config, min_isr) = self.config().topic(image, &topic.name);
        let flush_policy = FlushPolicy::of_topic(self.config(), image, &topic.name);
        let lag_time_ms_max = self.config().settings.long("replica.lag.time.max.ms");

        let mut partitions = vec![None; topic.partitions.len()];
        let mut unopened = Vec::new();
        for ((number, registration), slot) in (0..).zip(&topic.partitions).zip(&mut partitions) {
            if !registration.replicas.contains(&self.config().node_id) {
                continue;
            }
            *slot = known.and_then(|entry| entry.partition(number)).cloned();
            if slot.is_some() && old.and_then(|old| old.partition(number)) == Some(registration) {
                continue;
            }
            let open = || {
                self.open_partition(
                    image,
                    &TopicPartition::new(&topic.name, number),
                    topic.id,
                    &log_config,
                    registration.replicas.len() > 1,
                    now,
                )
            };
            match slot.take().map(Ok).or_else(|| opened.remove(&(topic.id, number))).unwrap_or_else(open) {
                Ok(partition) => {
                    partition.set_config(log_config.clone());
                    partition.set_flush_policy(flush_policy);
                    if registration.leader == self.config().node_id {
                        let leadership = leadership(registration, min_isr, lag_time_ms_max);
                        partition.lead(now, leadership, self.take_high_watermark(&partition));
                    }
                    changed.push((Arc::clone(slot.insert(partition)), registration));
                }
                Err(error) => {
                    self.record_open_error(&topic.name, number, error);
                    unopened.push(number);
                }
            }
        }

        let effective = Effective::new(&self.config().settings, image);
        let throttled = |key| {
            ThrottledReplicas::parse(&effective.topic(&topic.name, key).unwrap_or_default(), self.config().node_id)
        };
        Arc::new(TopicEntry {
            name: Arc::clone(&topic.name),
            id: topic.id,
            schemas: SchemaCheck::new(&topic.name, self.config().schema_validation(image, &topic.name)),
            throttled_leaders: throttled("leader.replication.throttled.replicas"),
            throttled_followers: throttled("follower.replication.throttled.replicas"),
            partitions,
            unopened,
        })
    }

    fn record_open_error(&self, topic: &str, partition: i32, error: LogError) {
        if error.is_no_space() {
            *self.unopened.lock() = Some(error);
        } else if !matches!(error, LogError::Offline(_)) {
            tracing::error!(%topic, partition, %error, "cannot open the log");
        }
    }

    /// Opens the logs that this image has and the one before had not, on several threads if they are many: a log that was
    /// not closed cleanly is read through, and each waits for the disk.
    fn open_missing(
        &self,
        image: &Image,
        before: &MetadataCache,
        changed: &[&Arc<Topic>],
        now: i64,
    ) -> OpenedPartitions {
        let mut missing = Vec::new();
        for topic in changed {
            let known = before.topic_by_id(topic.id);
            let mut log_config = None;
            for (number, partition) in (0..).zip(&topic.partitions) {
                let here = partition.replicas.contains(&self.config().node_id);
                if here && known.is_none_or(|entry| entry.partition(number).is_none()) {
                    let log_config = log_config.get_or_insert_with(|| self.config().topic(image, &topic.name).0);
                    missing.push((
                        TopicPartition::new(&topic.name, number),
                        topic.id,
                        log_config.clone(),
                        partition.replicas.len() > 1,
                    ));
                }
            }
        }

        if self.checkpoints_list_deleted(missing.iter().map(|(name, ..)| name)) {
            self.renew_checkpoints();
        }
        if !missing.is_empty() && self.maintenance.lock().checkpoints.list_deleted {
            self.prune_checkpoints();
        }
        let at_startup = self.snapshot.load().image.offset() < 0 && !missing.is_empty();
        let progress =
            at_startup.then(|| RecoveryProgress::start(missing.len(), self.maintenance.lock().checkpoints.clean));
        let open_one = |(name, id, config, replicated): &(TopicPartition, Uuid, LogConfig, bool)| {
            let opened = self.open_partition(image, name, *id, config, *replicated, now);
            if let Some(progress) = &progress {
                progress.advance();
            }
            ((*id, name.partition), opened)
        };
        // The logs of a thread that panicked are opened again one by one, which reports the error.
        let opened = self.map_logs(&missing, open_one);
        if at_startup && !self.maintenance.lock().checkpoints.clean {
            self.sync_recovered(opened.iter().filter_map(|(_, opened)| opened.as_ref().ok()));
        }
        opened.into_iter().collect()
    }

    /// Calls `work` for each log, on several threads if they are many. The results of a thread that panics are missing.
    pub(super) fn map_logs<T: Sync, R: Send>(&self, logs: &[T], work: impl Fn(&T) -> R + Sync) -> Vec<R> {
        let run = |some: &[T]| some.iter().map(&work).collect::<Vec<R>>();
        let threads = if self.context.random.is_seeded() { 1 } else { log_threads(logs.len()) };
        if threads == 1 {
            return run(logs);
        }
        std::thread::scope(|scope| {
            let shares = logs.chunks(logs.len().div_ceil(threads));
            let spawn = |some| std::thread::Builder::new().spawn_scoped(scope, move || run(some)).map_err(|_| some);
            let workers: Vec<_> = shares.map(spawn).collect();
            // A share for which no thread can be started is done on this one.
            workers
                .into_iter()
                .flat_map(|worker| worker.map_or_else(run, |own| own.join().unwrap_or_default()))
                .collect()
        })
    }

    fn open_partition(
        &self,
        image: &Image,
        partition: &TopicPartition,
        topic_id: Uuid,
        config: &LogConfig,
        replicated: bool,
        now: i64,
    ) -> Result<Arc<Partition>, LogError> {
        if self.maintenance.lock().missing.contains(partition) {
            return Err(LogError::Offline(partition.clone()));
        }
        let known = self.maintenance.lock().homes.contains_key(partition);
        let (home, dir) = self.dir_of(image, partition);
        let (journal, journal_recovery) = self.journals.of(home);
        let (recovery_point, log_start_offset, clean) = {
            let maintenance = self.maintenance.lock();
            let of = |offsets: &BTreeMap<TopicPartition, i64>| offsets.get(partition).copied().unwrap_or(0);
            let checkpoints = &maintenance.checkpoints;
            (of(&checkpoints.recovery_points), of(&checkpoints.log_starts), checkpoints.clean)
        };

        // If the topic was compacted earlier, recovery would take the gaps and empty segments for a lost tail.
        let cleaned = self.cleaner_checkpoint(partition).filter(|_| known && !config.compact);
        let open = OpenLog {
            dir: dir.partition_dir(partition),
            config: config.clone(),
            topic_id: Some(topic_id),
            log_start_offset,
            recovery_point: recovery_point.max(cleaned.unwrap_or(0)),
            clean_shutdown: clean,
            replicated,
            journal: journal_recovery.filter(|_| known),
            now: self.context.wall_clock.at(now),
        };
        let (new_dir, space) = (open.dir.clone(), Arc::clone(dir.free_space()));
        let listed = self.take_listed_segments(home, partition);
        let is_usable = if known { Ok(()) } else { self.set_aside_foreign(dir, partition, topic_id) };
        let opened = is_usable.and_then(|()| Log::open(Arc::clone(&self.disk), partition.clone(), open));
        if opened.is_err() && !known {
            // The next attempt can then choose a directory with free space.
            if !self.is_foreign(dir, partition, topic_id) && dir.has_no_records(partition) {
                let _ = self.disk.remove_dir_all(&new_dir);
            }
            self.maintenance.lock().homes.remove(partition);
        }

        let (mut log, recovered) = opened?;
        log.set_free_space(space);
        self.limit_cleaned(home, partition, log.log_end_offset());
        self.maintenance.lock().checkpoints.too_high |= log.log_end_offset() < recovery_point;
        // A corrupt batch shortens a log too, but leaves what an unclean recovery compares.
        let is_short = log.log_end_offset() < recovery_point && (clean || recovered.truncated_bytes == 0);
        if is_short && known && replicated && self.snapshot.load().image.offset() < 0 {
            self.maintenance.lock().lost.insert(partition.clone());
        }
        if known && replicated {
            self.check_segments(image, &mut log, &listed)?;
        }
        if recovered.restored_bytes > 0 {
            tracing::info!(%partition, bytes = recovered.restored_bytes, "restored log tail from the journal");
        }

        let mut replica = ReplicaState::new(self.config().node_id, durability(self.config()));
        // The other brokers' registries give out the ids below the high watermark.
        if &*partition.topic == andiron_registry::TOPIC {
            replica.hide_uncommitted();
        }
        let syncs = Arc::clone(&self.syncs);
        let (listener, traffic) = (self.listener.clone(), self.traffic.counters(topic_id));
        Ok(Partition::new(
            log,
            replica,
            listener,
            traffic,
            self.context.wall_clock.clone(),
            syncs,
            journal,
            known && !clean,
        ))
    }

    /// The checkpointed high watermark, which applies only to the log as it was opened; 0 from the second call on.
    pub fn take_high_watermark(&self, partition: &Partition) -> i64 {
        let name = TopicPartition { topic: Arc::clone(&partition.topic), partition: partition.index };
        self.maintenance.lock().checkpoints.high_watermarks.remove(&name).unwrap_or(0)
    }

    /// The partition's log directory. A new partition gets the one that an operator has chosen, or else the one with the
    /// fewest, and a cordoned one only if there is no other.
    fn dir_of(&self, image: &Image, partition: &TopicPartition) -> (usize, &Arc<LogDir>) {
        let mut maintenance = self.maintenance.lock();
        let home = maintenance.homes.get(partition).copied();
        if let Some((at, dir)) = home.and_then(|at| Some((at, self.dirs.get(at)?))) {
            return (at, dir);
        }
        let preferred = maintenance.homes.take_preferred(partition);
        let usable = (0..self.config().log_dirs.len()).filter(|at| !maintenance.failed_dirs.contains(at));
        let cordoned = self.cordoned_dirs(image);
        let rank = |at: &usize| (cordoned.contains(at), preferred != Some(*at), maintenance.homes.count(*at));
        let at = usable.min_by_key(rank).unwrap_or(0);
        maintenance.homes.insert(partition.clone(), at);
        (at, &self.dirs[at])
    }

    /// Deletes replicas. Their files are removed after a delay, so that reads in progress can finish.
    pub fn retire(&self, image: &Image, partitions: &[Arc<Partition>], now: i64) {
        self.map_logs(partitions, |partition| self.retire_one(image, partition, now));
        let names: Vec<_> = partitions.iter().map(|it| TopicPartition::new(&it.topic, it.index)).collect();
        self.unlist_deleted_logs(&names);
    }

    fn retire_one(&self, image: &Image, partition: &Partition, now: i64) {
        let Some(mut log) = partition.retire(now, || self.scheduler().wake_maintenance()) else { return };
        if image.topic_by_id(partition.id().0).is_some() {
            // The replica may be assigned to this node again.
            partition.without_journal_entries(now, || ());
        }
        let delay = log.config().file_delete_delay_ms;
        match log.mark_deleted(self.context.random.uuid()) {
            Ok(dir) => {
                self.remove_later(dir, now + delay);
                // Otherwise the maintenance thread runs early enough. Waking it also makes the cleaners visit all logs.
                if delay < self.config().high_watermark_checkpoint_interval_ms {
                    self.scheduler().wake_maintenance();
                }
            }
            Err(error) => {
                tracing::error!(topic = %partition.topic, partition = partition.index, %error, "cannot delete the log");
            }
        }
        self.note_cleaned(partition, None);
        let mut maintenance = self.maintenance.lock();
        let name = TopicPartition::new(&partition.topic, partition.index);
        maintenance.homes.remove(&name);
        maintenance.moves.remove(&name);
        maintenance.checkpoints.recovery_points.remove(&name);
        maintenance.checkpoints.high_watermarks.remove(&name);
        maintenance.checkpoints.log_starts.remove(&name);
    }

    pub(super) fn remove_later(&self, dir: PathBuf, at: i64) {
        self.maintenance.lock().deleted_dirs.push((at, dir));
    }
}

fn leadership(registration: &image::Partition, min_isr: usize, lag_time_ms_max: i64) -> Leadership {
    Leadership {
        epoch: registration.leader_epoch,
        partition_epoch: registration.partition_epoch,
        replicas: registration.replicas.clone(),
        isr: registration.isr.clone(),
        min_isr,
        lag_time_ms_max,
        recovering: registration.leader_recovery_state != 0,
    }
}

/// When an append counts as committed, by `andiron.fsync`.
fn durability(config: &BrokerConfig) -> Durability {
    match (config.fsync, config.fsync_always) {
        (false, _) => Durability::Appended,
        (true, false) => Durability::Replicated,
        (true, true) => Durability::Synced,
    }
}
