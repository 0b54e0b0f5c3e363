//! Brings the node's partitions in line with an image that has been committed: opens what is new, leads what it is to
//! lead, takes over settings, retires what is deleted. The image is published to handlers last, so that every topic in
//! a response already has its logs.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::path::PathBuf;
use std::sync::Arc;

use andiron_metadata::features::TRANSACTION_VERSION;
use andiron_metadata::image::{self, Image, Topic};
use andiron_protocol::Uuid;
use andiron_protocol::topic::{OFFSETS_TOPIC, TRANSACTION_STATE_TOPIC};
use andiron_replication::partition::{Durability, Leadership, ReplicaState};
use andiron_storage::{Log, LogConfig, LogDir, LogError, OpenLog, TopicPartition};

use super::Node;
use super::recovery::RecoveryProgress;
use crate::events::LogEvent;
use crate::groups;
use crate::partition::Partition;
use crate::schema_check::SchemaCheck;
use crate::topics::{MetadataCache, TopicEntry};
use crate::transactions;

/// Logs that were opened ahead, by topic and partition.
type OpenedPartitions = HashMap<(Uuid, i32), Result<Arc<Partition>, LogError>>;

/// What the checkpoints of a log directory said when it was opened.
#[derive(Default)]
pub(super) struct Checkpoints {
    pub(super) recovery_points: BTreeMap<TopicPartition, i64>,
    pub(super) high_watermarks: BTreeMap<TopicPartition, i64>,
    pub(super) log_starts: BTreeMap<TopicPartition, i64>,
    pub(super) clean: bool,
}

/// The topics that came, went or changed between two images, and whether any came.
fn changed_topics<'a>(before: &'a Image, after: &'a Image) -> (BTreeSet<&'a str>, bool) {
    let mut changed = BTreeSet::new();
    let mut grown = false;
    for topic in after.topics() {
        let known = before.topic_by_id(topic.id);
        grown |= known.is_none();
        if known.is_none_or(|known| !Arc::ptr_eq(known, topic)) {
            changed.insert(&*topic.name);
        }
    }
    let gone = before.topics().filter(|topic| after.topic_by_id(topic.id).is_none());
    changed.extend(gone.map(|topic| &*topic.name));
    (changed, grown)
}

impl Node {
    /// Takes over an image.
    pub(super) fn apply(&self, image: &Image, now: i64) {
        let _one_at_a_time = self.applying.lock();
        let before = self.snapshot.load_full();
        if image.offset() <= before.image.offset() && before.image.offset() >= 0 {
            return;
        }
        // The first image is the state at startup, not a change.
        if before.image.offset() >= 0 {
            image.events_since(&before.image).iter().for_each(LogEvent::log);
        }
        self.reconcile(image, &before, now);
    }

    /// Opens new partitions whose logs found no space.
    pub(super) fn open_refused(&self, now: i64) {
        if self.unopened.lock().take().is_none() {
            return;
        }
        let _one_at_a_time = self.applying.lock();
        let before = self.snapshot.load_full();
        // Beside an empty image every topic counts as changed.
        let (image, topics, by_id) =
            (Image::new(before.image.cluster_id()), before.topics.clone(), before.by_id.clone());
        self.reconcile(&before.image, &MetadataCache { image, topics, by_id }, now);
    }

    fn reconcile(&self, image: &Image, before: &MetadataCache, now: i64) {
        let mut opened = self.open_missing(image, before, now);
        let mut topics = HashMap::with_capacity(image.topic_count());
        let mut by_id = HashMap::with_capacity(image.topic_count());
        let mut coordinators = Vec::new();
        for topic in image.topics() {
            let known = before.topic_by_id(topic.id);
            let entry = self.entry(image, topic, known, before, now, &mut opened, &mut coordinators);
            topics.insert(Arc::clone(&topic.name), Arc::clone(&entry));
            by_id.insert(topic.id, entry);
        }
        let gone: Vec<Arc<TopicEntry>> =
            before.topics.values().filter(|entry| !by_id.contains_key(&entry.id)).cloned().collect();
        self.snapshot.store(Arc::new(MetadataCache { image: image.clone(), topics, by_id }));
        let (changed, grown) = changed_topics(&before.image, image);
        groups::image_changed(&self.coordinators, image, &changed, grown);
        // Those of groups first: what the others have to finish may end in their logs.
        let (of_groups, of_transactions): (Vec<_>, Vec<_>) =
            coordinators.into_iter().partition(|partition| &*partition.topic == OFFSETS_TOPIC);
        for partition in of_groups {
            if let Err(error) = groups::load(&self.coordinators, &partition, self.config.group_config(), image, now) {
                tracing::error!(partition = partition.index, error, "failed to load group coordinator state");
            }
        }
        let version = image.feature(TRANSACTION_VERSION);
        for partition in of_transactions {
            let config = self.config.transaction_config();
            if let Err(error) = transactions::load(&self.transactions, &self.me, &partition, config, version, now) {
                tracing::error!(partition = partition.index, error, "failed to load transaction coordinator state");
            }
        }
        for entry in &gone {
            self.retire(entry, now);
        }
        if !gone.is_empty() {
            self.renew_checkpoints();
        }
    }

    fn entry(
        &self,
        image: &Image,
        topic: &Arc<Topic>,
        known: Option<&Arc<TopicEntry>>,
        before: &MetadataCache,
        now: i64,
        opened: &mut OpenedPartitions,
        coordinators: &mut Vec<Arc<Partition>>,
    ) -> Arc<TopicEntry> {
        let unchanged = before.image.topic(&topic.name).is_some_and(|old| Arc::ptr_eq(old, topic));
        if let (true, Some(known)) =
            (unchanged && !self.config.configs_changed(&before.image, image, &topic.name), known)
        {
            return Arc::clone(known);
        }
        let (log_config, min_isr) = self.config.topic(image, &topic.name);
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        let mut unopened = Vec::new();
        for (number, registration) in (0..).zip(&topic.partitions) {
            if !registration.replicas.contains(&self.config.node_id) {
                partitions.push(None);
                continue;
            }
            let known = known.and_then(|entry| entry.partition(number));
            let partition = match known {
                Some(partition) => {
                    partition.set_config(log_config.clone());
                    Ok(Arc::clone(partition))
                }
                None => match opened.remove(&(topic.id, number)) {
                    Some(opened) => opened,
                    None => self.open_partition(&TopicPartition::new(&topic.name, number), topic.id, &log_config, now),
                },
            };
            match partition {
                Ok(partition) => {
                    let leads = self.lead_or_resign(&partition, registration, now);
                    let kept = match &*topic.name {
                        OFFSETS_TOPIC if leads => self.coordinators.has(number),
                        TRANSACTION_STATE_TOPIC if leads => self.transactions.has(number),
                        OFFSETS_TOPIC => {
                            self.coordinators.end(number);
                            true
                        }
                        TRANSACTION_STATE_TOPIC => {
                            self.transactions.end(number);
                            true
                        }
                        _ => true,
                    };
                    if !kept {
                        coordinators.push(Arc::clone(&partition));
                    }
                    partitions.push(Some(partition));
                }
                Err(error) => {
                    if error.is_no_space() {
                        *self.unopened.lock() = Some(error);
                    } else {
                        tracing::error!(topic = %topic.name, partition = number, %error, "cannot open the log");
                    }
                    unopened.push(number);
                    partitions.push(None);
                }
            }
        }
        let schemas = SchemaCheck::new(&topic.name, self.config.schema_validation(image, &topic.name));
        Arc::new(TopicEntry { name: Arc::clone(&topic.name), id: topic.id, min_isr, schemas, partitions, unopened })
    }

    /// Opens the logs that this image has and the one before had not, on several threads if they are many: a log that was
    /// not closed cleanly is read through, and each waits for the disk.
    fn open_missing(&self, image: &Image, before: &MetadataCache, now: i64) -> OpenedPartitions {
        let mut missing = Vec::new();
        for topic in image.topics() {
            let known = before.topic_by_id(topic.id);
            let (log_config, _) = match known {
                Some(entry) if entry.partitions.len() == topic.partitions.len() => continue,
                _ => self.config.topic(image, &topic.name),
            };
            for (number, partition) in (0..).zip(&topic.partitions) {
                let here = partition.replicas.contains(&self.config.node_id);
                if here && known.is_none_or(|entry| entry.partition(number).is_none()) {
                    missing.push((TopicPartition::new(&topic.name, number), topic.id, log_config.clone()));
                }
            }
        }
        let at_startup = self.snapshot.load().image.offset() < 0 && !missing.is_empty();
        let progress =
            at_startup.then(|| RecoveryProgress::start(missing.len(), self.maintenance.lock().checkpoints.clean));
        let open_one = |(name, id, config): &(TopicPartition, Uuid, LogConfig)| {
            let opened = self.open_partition(name, *id, config, now);
            if let Some(progress) = &progress {
                progress.advance();
            }
            ((*id, name.partition), opened)
        };
        let open = |some: &[(TopicPartition, Uuid, LogConfig)]| some.iter().map(open_one).collect::<OpenedPartitions>();
        let threads = self.log_threads(missing.len());
        if threads == 1 {
            return open(&missing);
        }
        let share = missing.len().div_ceil(threads);
        std::thread::scope(|scope| {
            let workers: Vec<_> = missing.chunks(share).map(|some| scope.spawn(move || open(some))).collect();
            // What a thread that died has not opened is opened once more, one by one, and says what is wrong.
            workers.into_iter().filter_map(|worker| worker.join().ok()).flatten().collect()
        })
    }

    fn open_partition(
        &self,
        partition: &TopicPartition,
        topic_id: Uuid,
        config: &LogConfig,
        now: i64,
    ) -> Result<Arc<Partition>, LogError> {
        let known = self.maintenance.lock().homes.contains_key(partition);
        let (home, dir) = self.dir_of(partition);
        let (journal, journal_recovery) = self.journals.of(home);
        let (recovery_point, log_start_offset, clean) = {
            let maintenance = self.maintenance.lock();
            let of = |offsets: &BTreeMap<TopicPartition, i64>| offsets.get(partition).copied().unwrap_or(0);
            let checkpoints = &maintenance.checkpoints;
            (of(&checkpoints.recovery_points), of(&checkpoints.log_starts), checkpoints.clean)
        };
        let open = OpenLog {
            dir: dir.partition_dir(partition),
            config: config.clone(),
            topic_id: Some(topic_id),
            log_start_offset,
            recovery_point,
            clean_shutdown: clean,
            journal: journal_recovery,
            now,
        };
        let (new_dir, space) = (open.dir.clone(), Arc::clone(dir.free_space()));
        let opened = Log::open(Arc::clone(&self.disk), partition.clone(), open);
        if opened.is_err() && !known {
            // Nothing was ever written to it. Remove it, so that the next attempt can choose a directory with free
            // space.
            let _ = self.disk.remove_dir_all(&new_dir);
            self.maintenance.lock().homes.remove(partition);
        }
        let (mut log, recovered) = opened?;
        log.set_free_space(space);
        if recovered.restored_bytes > 0 {
            tracing::info!(%partition, bytes = recovered.restored_bytes, "restored log tail from the journal");
        }
        let durability = if self.config.fsync { Durability::Synced } else { Durability::Appended };
        let replica = ReplicaState::new(self.config.node_id, durability);
        let syncs = self.config.fsync.then(|| Arc::clone(&self.syncs));
        Ok(Partition::new(log, replica, syncs, journal, known && !clean))
    }

    /// Takes over who leads, and says whether it is this node.
    fn lead_or_resign(&self, partition: &Arc<Partition>, registration: &image::Partition, now: i64) -> bool {
        if registration.leader != self.config.node_id {
            partition.resign(now);
            return false;
        }
        let leadership = Leadership {
            epoch: registration.leader_epoch,
            partition_epoch: registration.partition_epoch,
            replicas: registration.replicas.clone(),
            isr: registration.isr.clone(),
        };
        if partition.leadership_is(&leadership) {
            return true;
        }
        let name = TopicPartition::new(&partition.topic, partition.index);
        let checkpointed = self.maintenance.lock().checkpoints.high_watermarks.get(&name).copied().unwrap_or(0);
        partition.lead(now, leadership, checkpointed);
        true
    }

    /// The log directory that has the partition, or the one that is to get it: the emptiest.
    fn dir_of(&self, partition: &TopicPartition) -> (usize, &Arc<LogDir>) {
        let mut maintenance = self.maintenance.lock();
        let home = maintenance.homes.get(partition).copied();
        if let Some((at, dir)) = home.and_then(|at| Some((at, self.dirs.get(at)?))) {
            return (at, dir);
        }
        let mut counts = vec![0usize; self.dirs.len()];
        for at in maintenance.homes.values() {
            if let Some(count) = counts.get_mut(*at) {
                *count += 1;
            }
        }
        let at = (0..counts.len()).min_by_key(|at| counts.get(*at).copied()).unwrap_or(0);
        maintenance.homes.insert(partition.clone(), at);
        (at, &self.dirs[at])
    }

    /// Marks the logs of a deleted topic. Their files are removed after a delay, so that reads in progress can finish.
    fn retire(&self, entry: &TopicEntry, now: i64) {
        let partitions: Vec<&Arc<Partition>> = entry.partitions.iter().flatten().collect();
        let threads = self.log_threads(partitions.len());
        let share = partitions.len().div_ceil(threads).max(1);
        std::thread::scope(|scope| {
            for some in partitions.chunks(share) {
                scope.spawn(move || some.iter().for_each(|partition| self.retire_one(partition, now)));
            }
        });
        let deleted: Vec<(&str, i32)> = partitions.iter().map(|partition| (&*entry.name, partition.index)).collect();
        groups::partitions_deleted(&self.coordinators, &deleted, now);
    }

    fn retire_one(&self, partition: &Partition, now: i64) {
        let Some(mut log) = partition.retire(now, || self.wake_maintenance()) else { return };
        let delay = log.config().file_delete_delay_ms;
        match log.mark_deleted(self.random.uuid()) {
            Ok(dir) => self.remove_later(dir, now + delay),
            Err(error) => {
                tracing::error!(topic = %partition.topic, partition = partition.index, %error, "cannot delete the log");
            }
        }
        self.note_cleaned(partition, None);
        let mut maintenance = self.maintenance.lock();
        let name = TopicPartition::new(&partition.topic, partition.index);
        maintenance.homes.remove(&name);
        maintenance.checkpoints.recovery_points.remove(&name);
        maintenance.checkpoints.high_watermarks.remove(&name);
        maintenance.checkpoints.log_starts.remove(&name);
    }

    pub(super) fn remove_later(&self, dir: PathBuf, at: i64) {
        self.maintenance.lock().deleted_dirs.push((at, dir));
    }
}
