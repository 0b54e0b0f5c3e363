//! Decides what is to be done next for a partition: for a replica on this broker, or for a deleted partition whose records are in
//! a partition of the metadata topic that this broker leads. One step runs at a time, and the next is chosen only after a round
//! has read what that one wrote.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use parking_lot::Mutex;

use andiron_broker_context::Component as _;
use andiron_metadata::config::Effective;
use andiron_protocol::Uuid;
use andiron_tier::records::LogStart;
use andiron_tier::{RemoteSegment, RemoteSegments, SegmentState, retention};

use super::{Operation, Tier};
use crate::limits::{REPLICATION_RETRY_MS, TIER_DELETIONS_MAX, TIER_GRACE_INTERVALS};
use crate::partition::{Partition, PartitionId, TierStatus};

pub(super) type Segments = Vec<Arc<RemoteSegment>>;

const NOT_LOADED: i64 = i64::MIN;

pub(super) struct Task {
    pub(super) id: PartitionId,
    /// The leader epoch in which the replica has taken in a round.
    loaded_epoch: AtomicI64,
    pub(super) has_wake_timer: AtomicBool,
    pub(super) is_restarting: AtomicBool,
    pub(super) state: Mutex<State>,
}

#[derive(Default)]
pub(super) struct State {
    /// The leader epoch of the replica and the id of the metadata topic, as of the last image.
    role: Option<(i32, Option<Uuid>)>,
    /// The first round that may be used.
    round_needed: u64,
    is_busy: bool,
    /// When each kind of step may run again.
    copy_at: i64,
    deletion_at: i64,
    retention_at: i64,
    /// The copy that this broker has started and does not know to be finished.
    pub(super) attempt: Option<Attempt>,
    /// Since when each unfinished copy is useless.
    useless_since: BTreeMap<Uuid, i64>,
}

/// A failed copy is taken up again under its id, so that a store which is down adds no records.
#[derive(Clone)]
pub(super) struct Attempt {
    /// It has a summary once all objects are stored. They must then not be put again, because the copy may count as finished.
    pub(super) segment: Arc<RemoteSegment>,
    pub(super) leader_epoch: i32,
    /// Whether its first record is known to be committed.
    pub(super) is_recorded: bool,
}

pub(super) enum Step {
    /// Records that segments are being deleted.
    StartDeletion(Segments, Option<LogStart>),
    /// Deletes the objects of such segments, and records that.
    Delete(Segments),
    /// Deletes what this broker may have put after another has deleted the segment.
    Discard(Arc<RemoteSegment>),
    Copy(Arc<Partition>, Range<i64>, LogStart),
}

impl Task {
    fn new(id: PartitionId) -> Arc<Task> {
        let (has_wake_timer, is_restarting, state) = Default::default();
        Arc::new(Task { id, loaded_epoch: AtomicI64::new(NOT_LOADED), has_wake_timer, is_restarting, state })
    }

    pub(super) fn is_loaded_in(&self, leader_epoch: i32) -> bool {
        self.loaded_epoch.load(Ordering::Acquire) == i64::from(leader_epoch)
    }
}

impl Tier {
    fn task(&self, id: PartitionId) -> Arc<Task> {
        Arc::clone(self.tasks.lock().entry(id).or_insert_with(|| Task::new(id)))
    }

    /// This broker's replica, if the tier may have segments of it.
    fn tiered_replica(&self, id: PartitionId) -> Option<Arc<Partition>> {
        let snapshot = self.replicas.snapshot();
        let effective = Effective::new(&self.config().settings, &snapshot.image);
        let is_tiered =
            |it: &&Arc<Partition>| it.has_tier() || effective.topic_bool(&it.topic, "remote.log.delete.on.disable");
        snapshot.partition(id).filter(is_tiered).cloned()
    }

    /// Gives each tiered replica a task. Returns the partitions of the metadata topic in which a task needs a new round.
    pub(super) fn update_tasks(&self) -> BTreeSet<i32> {
        let (snapshot, topic_id) = (self.replicas.snapshot(), self.metadata_topic_id());
        let mut needed = BTreeSet::new();
        for partition in snapshot.partitions().filter_map(|partition| self.tiered_replica(partition.id())) {
            let (task, role) =
                (self.task(partition.id()), partition.local_bounds().map(|it| (it.leader_epoch, topic_id)));
            let mut state = task.state.lock();
            if std::mem::replace(&mut state.role, role) != role {
                task.loaded_epoch.store(NOT_LOADED, Ordering::Release);
                (state.round_needed, state.copy_at, state.deletion_at) = (self.next_round(), 0, 0);
                needed.insert(self.metadata_index(task.id));
            }
        }
        needed
    }

    /// Lets the tasks of one partition of the metadata topic go on after a round.
    pub(super) fn advance_tasks(&self, index: i32, round: u64, now: i64) {
        let mut deleted = self.deleted_partitions(index);
        if !self.leads_metadata(index) {
            deleted.clear();
        }
        deleted.iter().for_each(|id| _ = self.task(*id));
        let mut tasks: Vec<Arc<Task>> = self.tasks.lock().values().cloned().collect();
        tasks.retain(|task| self.metadata_index(task.id) == index);
        for task in tasks {
            let mut state = task.state.lock();
            if round < state.round_needed {
                continue;
            }
            let step = self.decide(&task, &mut state, deleted.contains(&task.id), now);
            state.is_busy |= step.is_some();
            drop(state);
            step.into_iter().for_each(|step| self.run(Arc::clone(&task), step));
        }
    }

    fn decide(&self, task: &Task, state: &mut State, is_deleted: bool, now: i64) -> Option<Step> {
        let (segments, replica) = (self.segments_of(task.id), self.tiered_replica(task.id));
        let epoch = state.role.map(|(leader_epoch, _)| leader_epoch);
        let status =
            replica.as_ref().zip(epoch).and_then(|(replica, epoch)| self.take_in(task, replica, epoch, &segments, now));
        if state.is_busy {
            return None;
        }
        let led = replica.as_ref().zip(status.filter(|status| status.leads));
        let wanted = led.as_ref().and_then(|(_, status)| Some((status.to_copy.clone()?, status.leader_epoch)));
        if let Some(overtaken) = state.settle_attempt(&segments, wanted) {
            return (now >= state.deletion_at).then_some(Step::Discard(overtaken));
        }
        match led {
            Some((replica, status)) => self.decide_as_leader(state, replica, &status, &segments, now),
            None if is_deleted => {
                let mut useless = self.past_grace(state, segments.changing(SegmentState::CopyStarted), now);
                useless.extend(segments.finished().take(TIER_DELETIONS_MAX).cloned());
                state.delete(&segments, now).or_else(|| state.start_deletion(useless, None, now))
            }
            None => {
                // Under this lock, so that the task of a replica that an image has just added stays.
                let mut tasks = self.tasks.lock();
                if self.tiered_replica(task.id).is_none() {
                    tasks.remove(&task.id);
                }
                None
            }
        }
    }

    /// Tells a replica what the metadata says of it. `None` while it cannot take that in, or has left the `epoch` of the round.
    fn take_in(
        &self,
        task: &Task,
        replica: &Partition,
        epoch: i32,
        segments: &RemoteSegments,
        now: i64,
    ) -> Option<TierStatus> {
        let compare = || replica.compare_with_tier(segments, now).filter(|status| status.leader_epoch == epoch);
        let mut status = compare()?;
        // After an unclean election, other records have the offsets that were given up.
        let applies = |start: &LogStart| {
            (status.lineage.start + 1..=status.lineage.end).contains(&start.offset)
                && replica.epoch_for_offset(start.offset - 1) <= Some(start.leader_epoch)
        };
        if let Some(start) = segments.log_start.filter(|start| status.leads && applies(start)) {
            // The high watermark may wait for a follower, which cannot start behind segments that are deleted.
            if start.offset.min(status.committed) > status.lineage.start {
                self.raise_log_start(replica, start.offset.min(status.committed), now);
            }
            if start.offset > status.committed {
                let index = self.metadata_index(task.id);
                self.schedule(now + REPLICATION_RETRY_MS, move |tier, now| tier.read_metadata(index, now));
                return None;
            }
            status = compare()?;
        }
        if task.loaded_epoch.swap(status.leader_epoch.into(), Ordering::AcqRel) != i64::from(status.leader_epoch) {
            replica.wake_readers(now);
        }
        Some(status)
    }

    fn raise_log_start(&self, replica: &Partition, offset: i64, now: i64) {
        if let Ok(log_start_offset) = replica.delete_records(offset, now) {
            let (topic, partition) = (&*replica.topic, replica.index);
            tracing::info!(topic, partition, log_start_offset, "retention deleted tiered segments");
        }
    }

    fn decide_as_leader(
        &self,
        state: &mut State,
        replica: &Arc<Partition>,
        status: &TierStatus,
        segments: &RemoteSegments,
        now: i64,
    ) -> Option<Step> {
        let TierStatus { lineage, leader_epoch, .. } = status;
        let mut start = LogStart { offset: lineage.start, leader_epoch: *leader_epoch };
        let to_copy = status.to_copy.clone().map(|offsets| Step::Copy(Arc::clone(replica), offsets, start));
        if let Some(limits) = status.retention.filter(|_| now >= state.retention_at) {
            state.retention_at = now + self.interval_ms / 2;
            let wall_time = self.context().wall_clock.at(now);
            start.offset = retention::log_start(segments, lineage, &status.untiered, limits, wall_time);
            start.offset = start.offset.min(status.committed).max(lineage.start);
        }
        let mut useless: Segments =
            retention::expired(segments, start.offset, *leader_epoch).take(TIER_DELETIONS_MAX).cloned().collect();
        if useless.is_empty() && start.offset > lineage.start {
            // Only a part of a segment is on this log's lineage, so no record can carry the offset.
            self.raise_log_start(replica, start.offset, now);
        }
        useless.extend(self.past_grace(state, retention::superseded(segments, lineage, *leader_epoch), now));

        let may_copy = now >= state.copy_at && self.metadata_topic_id().is_some();
        (state.start_deletion(useless, Some(start), now))
            .or_else(|| state.delete(segments, now))
            .or_else(|| to_copy.filter(|_| may_copy && !self.copy_quota.is_exceeded(&self.replicas, now)))
    }

    /// Those of the useless unfinished copies to which no put can be on its way any more.
    fn past_grace<'a>(
        &self,
        state: &mut State,
        useless: impl Iterator<Item = &'a Arc<RemoteSegment>>,
        now: i64,
    ) -> Segments {
        let (known, grace_ms) =
            (std::mem::take(&mut state.useless_since), self.interval_ms.saturating_mul(TIER_GRACE_INTERVALS));
        let mut is_due = |id: Uuid| {
            now - *state.useless_since.entry(id).or_insert(known.get(&id).copied().unwrap_or(now)) >= grace_ms
        };
        useless.filter(|segment| is_due(segment.id)).cloned().collect()
    }

    /// Ends a step. After a failure, steps of its kind wait for the next interval.
    pub(super) fn end_step(&self, task: &Task, operation: Operation, result: Result<(), String>, now: i64) {
        let mut state = task.state.lock();
        (state.is_busy, state.round_needed) = (false, self.next_round());
        if result.is_err() {
            let retry_at = if operation == Operation::Copy { &mut state.copy_at } else { &mut state.deletion_at };
            *retry_at = now + self.interval_ms / 2 + 1;
        }
        drop(state);
        self.note_outcome(task.id, operation, result);
        self.read_metadata(self.metadata_index(task.id), now);
    }
}

impl State {
    /// Forgets an attempt that has finished or is not `wanted` any more. Returns its segment if another broker has deleted that.
    fn settle_attempt(
        &mut self,
        segments: &RemoteSegments,
        wanted: Option<(Range<i64>, i32)>,
    ) -> Option<Arc<RemoteSegment>> {
        let attempt = self.attempt.as_mut()?;
        match segments.state(attempt.segment.id) {
            Some(SegmentState::CopyStarted) => attempt.is_recorded = true,
            Some(SegmentState::CopyFinished) => return self.attempt.take().and(None),
            _ if attempt.is_recorded => return Some(Arc::clone(&attempt.segment)),
            _ => {}
        }
        self.attempt.take_if(|attempt| wanted != Some((attempt.segment.offsets.clone(), attempt.leader_epoch)));
        None
    }

    fn start_deletion(&self, mut useless: Segments, start: Option<LogStart>, now: i64) -> Option<Step> {
        useless.truncate(TIER_DELETIONS_MAX);
        (!useless.is_empty() && now >= self.deletion_at).then_some(Step::StartDeletion(useless, start))
    }

    fn delete(&self, segments: &RemoteSegments, now: i64) -> Option<Step> {
        let started: Segments =
            segments.changing(SegmentState::DeleteStarted).take(TIER_DELETIONS_MAX).cloned().collect();
        (!started.is_empty() && now >= self.deletion_at).then_some(Step::Delete(started))
    }
}
