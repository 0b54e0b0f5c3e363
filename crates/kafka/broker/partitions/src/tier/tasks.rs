//! Advances each partition's task after a round of metadata reads: gathers the facts, lets [`TaskState`] decide, and
//! starts the step. A partition has a task if this broker has a tiered replica of it, or leads the metadata partition
//! that lists its ended copies.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use parking_lot::Mutex;

use andiron_broker_context::Component as _;
use andiron_metadata::config::{Effective, TOPIC_TIER_ENABLE};
use andiron_tier::RemoteSegments;
use andiron_tier::ended::{EndedCopies, TopicState};
use andiron_tier::replica::{Epochs, StartAdoption, TierStatus};
use andiron_tier::task::{Facts, Outcome, Role, TaskState};

use super::{Operation, Tier};
use crate::limits::REPLICATION_RETRY_MS;
use crate::partition::{Partition, PartitionId};

pub(super) struct Task {
    pub(super) id: PartitionId,
    /// The epochs in which the replica has applied a round. Remote reads check this without locking `state`.
    loaded: Mutex<Option<Epochs>>,
    pub(super) is_recording_start: AtomicBool,
    pub(super) is_restarting: AtomicBool,
    pub(super) state: Mutex<TaskState>,
}

impl Task {
    fn new(id: PartitionId, interval_ms: i64) -> Arc<Task> {
        Arc::new(Task {
            id,
            loaded: Mutex::new(None),
            is_recording_start: AtomicBool::new(false),
            is_restarting: AtomicBool::new(false),
            state: Mutex::new(TaskState::new(interval_ms)),
        })
    }

    pub(super) fn is_loaded_in(&self, epochs: Epochs) -> bool {
        *self.loaded.lock() == Some(epochs)
    }
}

impl Tier {
    fn task(&self, id: PartitionId) -> Arc<Task> {
        Arc::clone(self.tasks.lock().entry(id).or_insert_with(|| Task::new(id, self.interval_ms)))
    }

    pub(super) fn task_ids(&self) -> Vec<PartitionId> {
        self.tasks.lock().keys().copied().collect()
    }

    /// This broker's replica, if its tier is on.
    fn tiered_replica(&self, id: PartitionId) -> Option<Arc<Partition>> {
        self.replicas.snapshot().partition(id).filter(|replica| replica.has_tier()).cloned()
    }

    /// Gives a tiered replica a task. Returns whether the task needs a new round.
    pub(super) fn update_task(&self, id: PartitionId) -> bool {
        let Some(replica) = self.tiered_replica(id) else { return false };
        let task = self.task(id);
        let mut state = task.state.lock();
        let role = self.role_of(&replica);
        if role == state.role() {
            return false;
        }
        *task.loaded.lock() = None;
        state.change_role(role, self.next_round());
        true
    }

    fn role_of(&self, replica: &Partition) -> Option<Role> {
        let bounds = replica.local_bounds()?;
        let epochs = Epochs { leader: bounds.leader_epoch, tier: replica.tier_epoch()? };
        Some(Role { epochs, metadata_topic: self.metadata_topic_id() })
    }

    /// Advances the tasks that are due after a round in one partition of the metadata topic.
    pub(super) fn advance_tasks(&self, index: i32, round: u64, now: i64) {
        let leads_metadata = self.leads_metadata(index);
        for id in self.take_due(index).into_iter().filter(|id| self.metadata_index(*id) == index) {
            let segments = self.settled_segments_of(id);
            let ended = if leads_metadata { self.ended_copies(id, &segments) } else { None };
            let task = if ended.is_some() { Some(self.task(id)) } else { self.tasks.lock().get(&id).cloned() };
            let Some(task) = task else { continue };

            let mut state = task.state.lock();
            if !state.accepts_round(round) {
                self.keep_due(index, id);
                continue;
            }
            let replica = self.tiered_replica(id);
            let status = self.update_replica(&task, &mut state, replica.as_deref(), &segments, now);
            let facts = Facts {
                segments: &segments,
                replica: status.as_ref(),
                ended: ended.as_ref(),
                now,
                wall_time: self.context().wall_clock.at(now),
            };

            let decision = state.decide(facts, || self.may_copy(now));

            if let Some(start) = decision.start_to_record
                && let Some(replica) = &replica
                && let Some(status) = &status
            {
                self.record_log_start(&task, replica, &status.lineage, start);
            }
            if replica.is_none() && ended.is_none() && state.is_idle() {
                self.remove_task(id);
            }
            // A step may end before `run` returns, which locks the state.
            drop(state);
            if let Some(step) = decision.step {
                self.run(task, replica, step);
            }
        }
    }

    fn ended_copies(&self, id: PartitionId, segments: &RemoteSegments) -> Option<EndedCopies> {
        let image = self.replicas.image();
        let effective = Effective::new(&self.config().settings, &image);
        let topic = match image.topic_by_id(id.0) {
            None => TopicState::Missing,
            Some(topic) if effective.topic_bool(&topic.name, TOPIC_TIER_ENABLE) => {
                TopicState::Tiered { tier_epoch: topic.tier_epoch }
            }
            Some(topic) => {
                let deletes_on_disable = effective.topic_bool(&topic.name, "remote.log.delete.on.disable");
                TopicState::Untiered { deletes_on_disable }
            }
        };
        EndedCopies::find(segments, topic, image.offset())
    }

    fn may_copy(&self, now: i64) -> bool {
        self.metadata_topic_id().is_some() && !self.copy_quota.is_exceeded(&self.replicas, now)
    }

    fn remove_task(&self, id: PartitionId) {
        // Check again under the lock, so that a replica which an image has just added keeps its task.
        let mut tasks = self.tasks.lock();
        if self.tiered_replica(id).is_none() {
            tasks.remove(&id);
        }
    }

    /// Applies a round to the replica and returns its status. Returns `None` if there is no replica, if it has to wait,
    /// or if its epochs have changed since the round began.
    fn update_replica(
        &self,
        task: &Task,
        state: &mut TaskState,
        replica: Option<&Partition>,
        segments: &RemoteSegments,
        now: i64,
    ) -> Option<TierStatus> {
        let Some(replica) = replica else {
            state.clear_role();
            *task.loaded.lock() = None;
            return None;
        };
        let epochs = state.role()?.epochs;
        let image_offset = self.replicas.snapshot().image.offset();
        let mut status = replica.compare_with_tier(segments, epochs, image_offset, now)?;

        match status.adopt_recorded_start(segments) {
            None => {}
            Some(StartAdoption::Raise(offset)) => {
                self.raise_log_start(replica, offset, now);
                status = replica.compare_with_tier(segments, epochs, image_offset, now)?;
            }
            Some(StartAdoption::RaiseAndWait(offset)) => {
                self.raise_log_start(replica, offset, now);
                self.read_metadata_later(task.id, now);
                return None;
            }
            Some(StartAdoption::Wait) => {
                self.read_metadata_later(task.id, now);
                return None;
            }
        }
        if let Some(offset) = status.start_after_removed(segments) {
            self.raise_log_start(replica, offset, now);
            status = replica.compare_with_tier(segments, epochs, image_offset, now)?;
        }

        let loaded_before = task.loaded.lock().replace(epochs);
        if loaded_before != Some(epochs) {
            replica.wake_readers(now);
        }
        Some(status)
    }

    fn read_metadata_later(&self, id: PartitionId, now: i64) {
        self.schedule(now + REPLICATION_RETRY_MS, move |tier, now| tier.read_metadata_of([id], now));
    }

    pub(super) fn raise_log_start(&self, replica: &Partition, offset: i64, now: i64) {
        if let Ok(log_start_offset) = replica.delete_records(offset, now) {
            let topic = &*replica.topic;
            tracing::info!(topic, partition = replica.index, log_start_offset, "retention deleted tiered segments");
        }
    }

    /// Ends a step, and starts the round that reads its records.
    pub(super) fn end_step(&self, task: &Task, operation: Operation, result: Result<(), String>, now: i64) {
        let outcome = match result {
            Ok(()) => Outcome::Succeeded,
            Err(_) if operation == Operation::Copy => Outcome::CopyFailed,
            Err(_) => Outcome::DeletionFailed,
        };
        let mut state = task.state.lock();
        state.end_step(outcome, self.next_round(), now);
        drop(state);
        self.note_outcome(task.id, operation, result);
        self.read_metadata_of([task.id], now);
    }
}
