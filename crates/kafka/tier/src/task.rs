//! Decides the next step of a partition's task: for a replica on this broker, for ended copies, or for both. One step
//! runs at a time, and the next is chosen only after a round of metadata reads has seen the records of the last.
//!
//! The first of these that applies is chosen:
//!
//! 1. Discard the objects of this broker's copy if another broker has deleted its segment.
//! 2. Start the deletion of ended copies, or delete their objects.
//! 3. On a leader, start the deletion of expired and superseded copies, or delete their objects.
//! 4. Copy a segment.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use andiron_protocol::Uuid;

use crate::ended::EndedCopies;
use crate::limits::{DELETIONS_MAX, GRACE_INTERVALS, UNCOPIED_MS};
use crate::records::LogStart;
use crate::replica::{Epochs, TierStatus};
use crate::retention::{self, Expiry, Sizes};
use crate::{RemoteSegment, RemoteSegments, SegmentState};

pub type Segments = Vec<Arc<RemoteSegment>>;

/// The conditions under which a replica has read the metadata. When they change, it must read the metadata again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Role {
    pub epochs: Epochs,
    /// The id of `__remote_log_metadata`, if that topic exists.
    pub metadata_topic: Option<Uuid>,
}

/// What the broker knows about a partition after a round.
#[derive(Clone, Copy)]
pub struct Facts<'a> {
    pub segments: &'a RemoteSegments,
    /// `None` unless this broker has a tiered replica that has applied the round.
    pub replica: Option<&'a TierStatus>,
    /// `None` unless this broker leads the metadata partition.
    pub ended: Option<&'a EndedCopies>,
    /// The monotonic time, for delays.
    pub now: i64,
    /// The wall-clock time, for `retention.ms`.
    pub wall_time: i64,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Decision {
    /// The caller runs this step and then calls [`TaskState::end_step`].
    pub step: Option<Step>,
    /// A new log start offset that the step does not carry. The caller records and then applies it, concurrently with
    /// any step.
    pub start_to_record: Option<LogStart>,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    /// Records that segments are being deleted, together with the new log start offset.
    StartDeletion(Segments, LogStart),
    /// Records that ended copies are being deleted.
    End(Segments),
    /// Deletes the objects of segments whose deletion is recorded, and then records that it has finished.
    Delete(Segments),
    /// Deletes the objects that this broker may have put after another broker deleted the segment.
    Discard(Arc<RemoteSegment>),
    /// Copies the local segment with these offsets. The record that finishes the copy carries the log start offset.
    Copy(Range<i64>, LogStart),
}

/// The result of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    Succeeded,
    CopyFailed,
    DeletionFailed,
}

/// A copy in progress. A failed copy is retried under the same id, so that an outage of the store adds no records.
#[derive(Clone, Debug)]
pub struct Attempt {
    /// Has a summary once all objects are stored. They must not be put again then, because the copy may already count
    /// as finished.
    pub segment: Arc<RemoteSegment>,
    pub leader_epoch: i32,
    /// Whether the record that starts the copy is known to be committed.
    pub is_recorded: bool,
}

/// What a task remembers between rounds.
#[derive(Default)]
pub struct TaskState {
    /// `remote.log.manager.task.interval.ms`
    interval_ms: i64,
    /// The replica's role as of the last metadata image.
    role: Option<Role>,
    /// The first round that is recent enough to decide on.
    round_needed: u64,
    is_busy: bool,
    /// When each kind of work may run again.
    copy_at: i64,
    deletion_at: i64,
    retention_at: i64,
    /// The copy that this broker has started and does not know to be finished.
    pub attempt: Option<Attempt>,
    superseded: GracePeriods,
    ended: GracePeriods,
    uncopied: Option<Uncopied>,
    sizes: Sizes,
}

/// Expired local segments that are waiting for their copies.
struct Uncopied {
    end_offset: i64,
    /// When they are deleted without a copy.
    deadline: i64,
}

/// Delays the deletion of obsolete copies until no put to their objects can be in flight.
#[derive(Default)]
struct GracePeriods {
    obsolete_since: BTreeMap<Uuid, i64>,
}

/// A replica that may copy: the leader, or a follower with a segment that no leader's copy covers.
#[derive(Clone, Copy)]
struct Copier<'a> {
    status: &'a TierStatus,
    /// The log start offset after retention. On a follower it is 0, which is never recorded.
    start: LogStart,
}

impl TaskState {
    pub fn new(interval_ms: i64) -> TaskState {
        TaskState { interval_ms, ..TaskState::default() }
    }

    pub fn role(&self) -> Option<Role> {
        self.role
    }

    /// Cancels the backoffs of the previous role, and ignores the rounds before `next_round`.
    pub fn change_role(&mut self, role: Option<Role>, next_round: u64) {
        self.role = role;
        self.round_needed = next_round;
        self.copy_at = 0;
        self.deletion_at = 0;
        self.sizes = Sizes::default();
    }

    /// Notes that the broker no longer has a tiered replica of the partition.
    pub fn clear_role(&mut self) {
        self.role = None;
    }

    /// Whether a round began after the last step and the last change of role.
    pub fn accepts_round(&self, round: u64) -> bool {
        round >= self.round_needed
    }

    /// Whether no step is running and no copy is unfinished.
    pub fn is_idle(&self) -> bool {
        !self.is_busy && self.attempt.is_none()
    }

    /// Decides what to do after an accepted round. `may_copy` tells whether the broker can start a copy; it is called
    /// only if a copy is the next step, because checking the quota is expensive.
    pub fn decide(&mut self, facts: Facts<'_>, may_copy: impl FnOnce() -> bool) -> Decision {
        let copier = self.find_copier(facts);
        let step = self.next_step(facts, copier, may_copy);
        self.is_busy |= step.is_some();

        let step_carries_start = matches!(step, Some(Step::StartDeletion(..)));
        let start_to_record = match copier {
            Some(Copier { status, start }) if start.offset > status.lineage.start && !step_carries_start => Some(start),
            _ => None,
        };
        Decision { step, start_to_record }
    }

    /// Ends the running step. After a failure, steps of the same kind wait for the next interval.
    pub fn end_step(&mut self, outcome: Outcome, next_round: u64, now: i64) {
        self.is_busy = false;
        self.round_needed = next_round;
        match outcome {
            Outcome::Succeeded => {}
            Outcome::CopyFailed => self.copy_at = self.retry_at(now),
            Outcome::DeletionFailed => self.deletion_at = self.retry_at(now),
        }
    }

    fn retry_at(&self, now: i64) -> i64 {
        now + self.interval_ms / 2 + 1
    }

    fn grace_ms(&self) -> i64 {
        self.interval_ms.saturating_mul(GRACE_INTERVALS)
    }

    fn find_copier<'a>(&mut self, facts: Facts<'a>) -> Option<Copier<'a>> {
        let status = facts.replica?;
        let offset = if status.leads {
            self.apply_retention(status, facts)
        } else if facts.segments.has_passed_over(status.to_copy.as_ref()?, &status.lineage) {
            0
        } else {
            return None;
        };
        let start = LogStart { offset, leader_epoch: status.leader_epoch };
        Some(Copier { status, start })
    }

    /// Returns the log start offset that a leader is to have.
    fn apply_retention(&mut self, status: &TierStatus, facts: Facts<'_>) -> i64 {
        let log = &status.lineage;
        let Some(limits) = status.retention else { return log.start };
        if facts.now < self.retention_at {
            return log.start;
        }
        self.retention_at = facts.now + self.interval_ms / 2;

        let expiry =
            retention::log_start(facts.segments, log, &status.untiered, limits, &mut self.sizes, facts.wall_time);
        let expired_end = self.expire(expiry, facts.now);
        expired_end.min(status.committed).max(log.start)
    }

    /// Returns the offset below which records are deleted now. Expired segments that the tier lacks wait briefly,
    /// because their copies usually arrive.
    fn expire(&mut self, expiry: Expiry, now: i64) -> i64 {
        let overdue = self.uncopied.take_if(|uncopied| now >= uncopied.deadline);
        let due_end = overdue.map_or(expiry.tiered, |uncopied| uncopied.end_offset);
        let offset = due_end.min(expiry.all).max(expiry.tiered);
        if expiry.all > offset && self.uncopied.is_none() {
            self.uncopied = Some(Uncopied { end_offset: expiry.all, deadline: now + UNCOPIED_MS });
        }
        offset
    }

    fn next_step(
        &mut self,
        facts: Facts<'_>,
        copier: Option<Copier<'_>>,
        may_copy: impl FnOnce() -> bool,
    ) -> Option<Step> {
        if self.is_busy {
            return None;
        }
        if let Some(deleted) = self.settle_attempt(facts.segments, copier) {
            return (facts.now >= self.deletion_at).then_some(Step::Discard(deleted));
        }
        if let Some(ended) = facts.ended
            && let Some(step) = self.end_copies(ended, facts)
        {
            return Some(step);
        }

        let copier = copier?;
        if copier.status.leads
            && let Some(step) = self.next_deletion(copier, facts)
        {
            return Some(step);
        }
        let copy = self.next_copy(copier, facts.now)?;
        may_copy().then_some(copy)
    }

    /// Forgets an attempt that has finished or that the replica no longer needs. Returns the attempt's segment if
    /// another broker has deleted it.
    fn settle_attempt(&mut self, segments: &RemoteSegments, copier: Option<Copier<'_>>) -> Option<Arc<RemoteSegment>> {
        let attempt = self.attempt.as_mut()?;
        match segments.state(attempt.segment.id) {
            Some(SegmentState::CopyStarted) => attempt.is_recorded = true,
            Some(SegmentState::CopyFinished) => {
                self.attempt = None;
                return None;
            }
            _ if attempt.is_recorded => return Some(Arc::clone(&attempt.segment)),
            _ => {}
        }
        let is_needed = copier.is_some_and(|copier| attempt.is_needed_by(copier.status));
        if !is_needed {
            self.attempt = None;
        }
        None
    }

    fn end_copies(&mut self, ended: &EndedCopies, facts: Facts<'_>) -> Option<Step> {
        let mut obsolete = Segments::new();
        let mut delayed = Vec::new();
        for (state, segment) in facts.segments.copied_at(ended.metadata_offsets.clone()) {
            match state {
                SegmentState::CopyFinished if segment.metadata_offset.is_some() || !ended.delays_foreign => {
                    obsolete.push(Arc::clone(segment));
                }
                SegmentState::CopyStarted | SegmentState::CopyFinished => delayed.push(segment),
                SegmentState::DeleteStarted | SegmentState::DeleteFinished => {}
            }
            if obsolete.len() == DELETIONS_MAX {
                break;
            }
        }
        let grace_ms = self.grace_ms();
        obsolete.extend(self.ended.select_due(delayed, grace_ms, facts.now));

        // All records come before any object, so that an outage of the store leaves no copy that could count again.
        if let Some(batch) = self.deletion_batch(obsolete, facts.now) {
            return Some(Step::End(batch));
        }
        if ended.is_tiered {
            return None;
        }
        self.delete_objects(facts)
    }

    fn next_deletion(&mut self, leader: Copier<'_>, facts: Facts<'_>) -> Option<Step> {
        let status = leader.status;
        let expired = retention::expired(facts.segments, leader.start.offset, status.leader_epoch);
        let mut obsolete: Segments = expired.take(DELETIONS_MAX).cloned().collect();

        let superseded = retention::superseded(facts.segments, &status.lineage, status.leader_epoch);
        let grace_ms = self.grace_ms();
        obsolete.extend(self.superseded.select_due(superseded, grace_ms, facts.now));

        match self.deletion_batch(obsolete, facts.now) {
            Some(batch) => Some(Step::StartDeletion(batch, leader.start)),
            None => self.delete_objects(facts),
        }
    }

    fn delete_objects(&self, facts: Facts<'_>) -> Option<Step> {
        let started = facts.segments.changing(SegmentState::DeleteStarted);
        let started = started.take(DELETIONS_MAX).cloned().collect();
        self.deletion_batch(started, facts.now).map(Step::Delete)
    }

    /// Limits the segments to one batch. Returns `None` if there are none, or while deletions back off.
    fn deletion_batch(&self, mut segments: Segments, now: i64) -> Option<Segments> {
        if segments.is_empty() || now < self.deletion_at {
            return None;
        }
        segments.truncate(DELETIONS_MAX);
        Some(segments)
    }

    fn next_copy(&self, copier: Copier<'_>, now: i64) -> Option<Step> {
        let offsets = copier.status.to_copy.clone()?;
        let is_expired = offsets.end <= copier.start.offset;
        if is_expired || now < self.copy_at {
            return None;
        }
        // A copy repeats the current log start offset. It does not announce the one that retention has just chosen.
        let offset = copier.start.offset.min(copier.status.lineage.start);
        Some(Step::Copy(offsets, LogStart { offset, ..copier.start }))
    }
}

impl Attempt {
    fn is_needed_by(&self, status: &TierStatus) -> bool {
        status.to_copy.as_ref() == Some(&self.segment.offsets)
            && status.leader_epoch == self.leader_epoch
            && !self.segment.is_before(status.lineage.tier_epoch)
    }
}

impl GracePeriods {
    /// Returns the copies that have been obsolete for `grace_ms`, and forgets the copies that are no longer obsolete.
    fn select_due<'a>(
        &mut self,
        obsolete: impl IntoIterator<Item = &'a Arc<RemoteSegment>>,
        grace_ms: i64,
        now: i64,
    ) -> Segments {
        let known = std::mem::take(&mut self.obsolete_since);
        let mut due = Segments::new();
        for segment in obsolete {
            let since = known.get(&segment.id).copied().unwrap_or(now);
            self.obsolete_since.insert(segment.id, since);
            if now - since >= grace_ms {
                due.push(Arc::clone(segment));
            }
        }
        due
    }
}
