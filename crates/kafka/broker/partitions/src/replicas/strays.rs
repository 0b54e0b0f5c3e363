//! Compares the log directories with the first metadata image. While the node was down, replicas may have been reassigned,
//! and topics deleted or created again under the same name.

use std::cmp::Reverse;
use std::sync::Arc;

use andiron_broker_context::Component as _;
use andiron_metadata::image::{Image, Topic};
use andiron_protocol::Uuid;
use andiron_storage::{Log, LogDir, LogDirError, LogError, TopicPartition};

use super::ReplicaManager;
use super::logs::Checkpoints;
use crate::sync::SyncedLog as _;
use crate::topics::MetadataCache;

/// What happens to a partition directory that is found at startup.
enum Disposition {
    Keep,
    Delete,
    /// A crash interrupted the creation of its log, which begins again in the same folder. Without the folder, the replica
    /// would seem to be in a directory that is offline or lost.
    Clear,
    /// It may have the only copy of its records, so it is renamed and left to the operator.
    SetAside,
}

/// A partition's log in one log directory.
pub(super) struct FoundLog {
    pub(super) dir: usize,
    /// The recovery point, high watermark and log start offset in that directory's checkpoints.
    pub(super) offsets: [Option<i64>; 3],
}

impl ReplicaManager {
    /// Removes the logs that `image` does not assign to this node, and their checkpoint entries.
    pub(super) fn remove_strays(&self, image: &Image, now: i64) {
        let found = std::mem::take(&mut self.maintenance.lock().found);
        for (name, copies) in found {
            let has_offsets = copies.iter().any(|copy| copy.offsets.iter().any(|offset| *offset > Some(0)));
            self.keep_current_copy(image, &name, copies);
            let Some(dir) = self.home_of(&name).and_then(|at| self.dirs.get(at)) else { continue };
            self.dispose(dir, &name, self.disposition(image, dir, &name, has_offsets), now);
        }
        self.prune_checkpoints();
    }

    /// A partition is in two directories after an interrupted move, or if it was created again while one of them was away.
    /// Only the checkpoints of the copy's own directory count: another's may be those of an earlier topic.
    fn keep_current_copy(&self, image: &Image, name: &TopicPartition, mut copies: Vec<FoundLog>) {
        let topic_id = image.topic(&name.topic).map(|topic| topic.id);
        let assigned = image.partition(&name.topic, name.partition).and_then(|it| it.directory(self.config().node_id));
        copies.sort_by_cached_key(|copy| {
            let dir = &self.dirs[copy.dir];
            let is_same_topic =
                Log::stored_topic_id(&*self.disk, &dir.partition_dir(name)).is_ok_and(|id| id == topic_id);
            Reverse((is_same_topic, Some(dir.id()) == assigned, copy.offsets))
        });
        let [current, others @ ..] = &copies[..] else { return };
        for other in others {
            match self.dirs[other.dir].set_aside(name, self.context.random.uuid()) {
                Ok(aside) => {
                    tracing::warn!(partition = %name, aside = %aside.display(), "partition found in two log directories; one copy renamed as stray")
                }
                Err(error) => tracing::error!(partition = %name, %error, "cannot rename a stray partition"),
            }
        }
        let mut maintenance = self.maintenance.lock();
        maintenance.homes.insert(name.clone(), current.dir);
        if !others.is_empty() {
            maintenance.moves.remove(name);
        }
        let Checkpoints { recovery_points, high_watermarks, log_starts, .. } = &mut maintenance.checkpoints;
        for (all, offset) in [recovery_points, high_watermarks, log_starts].into_iter().zip(current.offsets) {
            all.insert(name.clone(), offset.unwrap_or(0));
        }
    }

    /// Notes the replicas without a log if a log directory could not be opened. An empty log in their place could become the leader.
    pub(super) fn note_missing_logs(&self, image: &Image) {
        if self.unopened_dirs.is_empty() {
            return;
        }
        let mut maintenance = self.maintenance.lock();
        for topic in image.topics() {
            for (index, partition) in (0..).zip(&topic.partitions) {
                let name = TopicPartition::new(&topic.name, index);
                if partition.replicas.contains(&self.config().node_id) && !maintenance.homes.contains_key(&name) {
                    maintenance.missing.insert(name);
                }
            }
        }
    }

    /// Deletes the directories of replicas that could not be opened and have since been deleted or reassigned.
    pub(super) fn remove_unopened(&self, image: &Image, before: &MetadataCache, changed: &[&Arc<Topic>], now: i64) {
        let unopened = changed.iter().filter_map(|topic| before.topic_by_id(topic.id));
        for (topic, index) in unopened.flat_map(|topic| topic.unopened.iter().map(move |index| (topic, *index))) {
            let name = TopicPartition::new(&topic.name, index);
            let registration = image.topic_by_id(topic.id).and_then(|topic| topic.partition(index));
            if registration.is_some_and(|partition| partition.replicas.contains(&self.config().node_id)) {
                continue;
            }
            self.maintenance.lock().missing.remove(&name);
            let Some(dir) = self.home_of(&name).and_then(|at| self.dirs.get(at)) else { continue };
            // Another topic's directory is one reason why a log does not open.
            let is_own =
                Log::stored_topic_id(&*self.disk, &dir.partition_dir(&name)).is_ok_and(|id| id == Some(topic.id));
            self.dispose(dir, &name, if is_own { Disposition::Delete } else { Disposition::SetAside }, now);
            self.prune_checkpoints();
        }
    }

    /// Whether the partition's folder exists and belongs to another topic.
    pub(super) fn is_foreign(&self, dir: &LogDir, name: &TopicPartition, topic_id: Uuid) -> bool {
        matches!(Log::stored_topic_id(&*self.disk, &dir.partition_dir(name)), Ok(Some(id)) if id != topic_id)
    }

    /// Frees the name for a new log, if another topic's folder has been put there since the start.
    pub(super) fn set_aside_foreign(
        &self,
        dir: &LogDir,
        name: &TopicPartition,
        topic_id: Uuid,
    ) -> Result<(), LogError> {
        if !self.is_foreign(dir, name, topic_id) {
            return Ok(());
        }
        let refused = |message| LogError::Inconsistent { path: dir.partition_dir(name), message };
        if !dir.partitions().map_err(|error| refused(error.to_string()))?.contains(name) {
            let message = "This file system ignores case, and the folder is that of another topic; choose another name";
            return Err(refused(message.to_owned()));
        }
        self.set_aside(dir, name).map_err(|error| refused(error.to_string()))
    }

    fn set_aside(&self, dir: &LogDir, name: &TopicPartition) -> Result<(), LogDirError> {
        let aside = dir.set_aside(name, self.context.random.uuid())?;
        tracing::warn!(partition = %name, aside = %aside.display(), "partition is not in the metadata; renamed as stray");
        Ok(())
    }

    fn dispose(&self, dir: &LogDir, name: &TopicPartition, disposition: Disposition, now: i64) {
        let removed = match disposition {
            Disposition::Keep => return,
            Disposition::Clear => match dir.clear(name) {
                Ok(()) => return,
                Err(_) => return self.dispose(dir, name, Disposition::SetAside, now),
            },
            Disposition::Delete => dir.mark_deleted(name, self.context.random.uuid()).map(|deleted| {
                tracing::info!(partition = %name, "replica is no longer assigned to this broker; deleting it");
                self.remove_later(deleted, now + self.config().settings.long("log.segment.delete.delay.ms"));
            }),
            Disposition::SetAside => self.set_aside(dir, name),
        };
        if let Err(error) = removed {
            tracing::error!(partition = %name, %error, "cannot rename a stray partition");
        }
        let mut maintenance = self.maintenance.lock();
        maintenance.homes.remove(name);
        maintenance.moves.remove(name);
    }

    fn disposition(&self, image: &Image, dir: &LogDir, name: &TopicPartition, has_offsets: bool) -> Disposition {
        let node = self.config().node_id;
        let registration = image.partition(&name.topic, name.partition);
        let assigned = registration.is_some_and(|partition| partition.replicas.contains(&node));
        let alone = self.config().is_controller
            && image.brokers().all(|broker| broker.id == node)
            && image.controllers().count() < 2;
        if alone || !self.config().is_broker {
            // The metadata cannot have changed without this node.
            return if assigned { Disposition::Keep } else { Disposition::SetAside };
        }
        let topic_id = image.topic(&name.topic).map(|topic| topic.id);
        match Log::stored_topic_id(&*self.disk, &dir.partition_dir(name)) {
            Ok(stored) if assigned && stored == topic_id => Disposition::Keep,
            // Opening the log reports the error.
            Err(_) if assigned => Disposition::Keep,
            Ok(None) if assigned && !has_offsets && dir.has_no_records(name) => Disposition::Clear,
            Ok(Some(stored)) if Some(stored) == topic_id => Disposition::Delete,
            // The topic was probably deleted, but it is also unknown if the controllers have lost their metadata.
            Ok(_) | Err(_) => Disposition::SetAside,
        }
    }

    /// Removes the previous run's journals, now that the logs are open.
    pub fn finish_journal_recovery(&self, now: i64) {
        let cache = self.snapshot();
        // After a process crash, the log's copy of the records may be only in the page cache.
        let journaled: Vec<_> =
            self.journals.recovered_logs().into_iter().filter_map(|id| cache.partition(id)).collect();
        if self.map_logs(&journaled, |partition| partition.sync(&|| now)).len() < journaled.len() {
            return;
        }
        self.journals
            .finish_recovery(|id, index| cache.topic_by_id(id).is_none_or(|topic| !topic.unopened.contains(&index)));
    }
}
