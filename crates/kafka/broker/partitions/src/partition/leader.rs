//! A partition while this node leads it: appends, follower fetches and ISR changes.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use andiron_broker_context::response::FramePart;
use andiron_protocol::ErrorCode;
use andiron_replication::partition::{Acks, Event, FollowerPosition, IsrProposal, Leadership, Refusal};
use andiron_storage::{
    AppendData, AppendError, AppendInfo, AppendOrigin, Log, ProducerEntry, TransactionProof, VerificationGuard,
};

use super::{
    DeferredActions, FetchPosition, FollowerListener, LogOffsetSnapshot, Partition, PendingAppend, ReadLimits, State,
    check_epoch,
};
use crate::errors::{self, PartitionAppendError};
use crate::limits::REPEATED_REFUSAL_MS;

/// The result of a follower's read.
pub(crate) struct FollowerRead {
    pub(crate) bounds: LogOffsetSnapshot,
    /// The last epoch that both logs may have, and its end offset here, if the follower must truncate.
    pub(crate) diverging: Option<(i32, i64)>,
    pub(crate) parts: Vec<FramePart>,
    /// The follower is in sync and known to be at the log end: its fetches have no effect until the partition changes.
    pub(crate) idle: bool,
}

impl State {
    /// Validates a follower's position. Returns the leader's offsets and where the logs diverge.
    fn check_follower(
        &self,
        replica: i32,
        position: FetchPosition,
    ) -> Result<(LogOffsetSnapshot, Option<(i32, i64)>), ErrorCode> {
        self.online().map_err(|error| errors::log(&error))?;
        let (Some(log), Some(bounds)) = (&self.log, self.bounds()) else { return Err(ErrorCode::NotLeaderOrFollower) };
        check_epoch(bounds.leader_epoch, Some(position.leader_epoch))?;
        // The follower may have seen a reassignment first.
        self.replica.follower(replica).ok_or(ErrorCode::UnknownLeaderEpoch)?;
        if position.offset < bounds.log_start || position.last_epoch > bounds.leader_epoch {
            return Err(ErrorCode::OffsetOutOfRange);
        }
        let common = (position.last_epoch >= 0).then(|| log.epoch_end(position.last_epoch));
        let diverging = common.filter(|(epoch, end)| *epoch < position.last_epoch || *end < position.offset);
        if diverging.is_none() && position.offset > bounds.log_end {
            return Err(ErrorCode::OffsetOutOfRange);
        }
        Ok((bounds, diverging))
    }

    fn add_follower_listener(&mut self, session: &Weak<dyn FollowerListener>) {
        let known = self.followers.as_deref().unwrap_or_default();
        if !known.iter().any(|other| other.ptr_eq(session)) {
            let open = known.iter().filter(|other| other.strong_count() > 0);
            self.followers = Some(open.chain([session]).cloned().collect());
        }
    }
}

impl Partition {
    /// Becomes leader, or applies a change of the ISR or the replicas. The epoch is stored with its first record, so that
    /// taking over many partitions writes nothing.
    pub(crate) fn lead(self: &Arc<Self>, now: i64, leadership: Leadership, checkpointed: i64) {
        self.replicated.store(leadership.replicas.len() > 1, Ordering::Relaxed);
        self.update(now, |core, deferred| {
            if let Some(log) = core.log.as_mut().filter(|log| log.missing_from().is_some()) {
                // This also accepts the gaps. A failure has taken the log offline.
                let _ = log.assign_epoch(leadership.epoch, log.log_end_offset());
            }
            let Some(log) = core.log.as_ref().filter(|log| !log.is_offline()) else { return };
            let (log_end, durable) = (log.log_end_offset(), log.durable_offset());
            let high_watermark = checkpointed.max(log.local_start_offset());
            core.following = None;
            self.change_isr(core, now, Event::Lead { leadership, log_end, durable, high_watermark }, deferred);
            core.restore_unreplicated();
            self.sync_if_required(core);
            deferred.followers.clone_from(&core.followers);
        });
    }

    /// Applies an event that may change the ISR, and counts that change.
    fn change_isr(&self, core: &mut State, now: i64, event: Event<PendingAppend>, deferred: &mut DeferredActions) {
        let before = core.replica.isr_sizes();
        core.step(now, event, deferred);

        if let (Some((before, _)), Some((after, _))) = (before, core.replica.isr_sizes()) {
            self.notify(|node, _| {
                node.metrics().isr_shrinks.add((after < before).into());
                node.metrics().isr_expands.add((after > before).into());
            });
        }
    }

    fn sync_if_required(self: &Arc<Self>, core: &State) {
        // An empty replicated log has nothing to lose, and a failover of many must not wait for their directories' syncs.
        if core.replica.requires_sync() && (core.replica.log_end() > 0 || !self.is_replicated()) {
            self.request_sync();
        }
    }

    /// Appends batches and, with acks=all, leaves `token` waiting for them to be committed. `proof` is what is known of their
    /// transaction. After a client's batches the caller must call [`Partition::poll_followers`].
    pub fn append_in_transaction<'a>(
        self: &Arc<Self>,
        now: i64,
        batches: impl Into<AppendData<'a>>,
        origin: AppendOrigin,
        proof: TransactionProof,
        token: Option<PendingAppend>,
    ) -> Result<AppendInfo, PartitionAppendError> {
        self.update(now, |core, deferred| {
            let acks = if token.is_some() { Acks::All } else { Acks::Leader };
            let appended = check_append(core, acks).and_then(|epoch| {
                self.append_checked(core, deferred, now, batches.into(), epoch, origin, proof, token)
            });
            self.traffic.record_append(&appended);
            appended.map_err(|error| if self.is_replicated() { repeat_refusal(core, error, now) } else { error })
        })
    }

    /// Appends the records of a state machine that was loaded in `leader_epoch`.
    pub fn append_in_epoch(
        self: &Arc<Self>,
        now: i64,
        batch: &[u8],
        proof: TransactionProof,
        leader_epoch: i32,
    ) -> Result<AppendInfo, PartitionAppendError> {
        self.update(now, |core, deferred| {
            if check_append(core, Acks::All)? != leader_epoch {
                return Err(PartitionAppendError::Partition(Refusal::NotLeader));
            }
            let origin = AppendOrigin::Coordinator;
            let appended = self.append_checked(core, deferred, now, batch.into(), leader_epoch, origin, proof, None);
            self.traffic.record_append(&appended);
            appended
        })
    }

    fn append_checked(
        self: &Arc<Self>,
        core: &mut State,
        deferred: &mut DeferredActions,
        now: i64,
        batches: AppendData<'_>,
        epoch: i32,
        origin: AppendOrigin,
        proof: TransactionProof,
        token: Option<PendingAppend>,
    ) -> Result<AppendInfo, PartitionAppendError> {
        core.needs_close = true;
        let log = core.log.as_mut().ok_or(PartitionAppendError::Gone)?;
        let appended = log.append_in_transaction(batches, epoch, origin, proof, self.wall_clock.at(now));
        if origin == AppendOrigin::Client && appended.as_ref().is_err_and(AppendError::is_no_space) {
            core.step(now, Event::DiskFull, deferred);
        }
        let appended = appended.map_err(PartitionAppendError::Log)?;
        // A duplicate waits too: the original may not be committed yet.
        let end = core.replica.log_end().max(appended.last_offset + 1);
        core.step(now, Event::Appended { end, token }, deferred);
        self.sync_if_required(core);
        deferred.appended = Some(origin);
        if origin != AppendOrigin::Client {
            // The state machine holds its own lock here, and reads the committed offset after its append.
            deferred.committed = None;
        }
        Ok(appended)
    }

    /// Completes the followers' waiting fetches. A request does this after all its changes, so that they share one response.
    pub fn poll_followers(&self, now: i64) {
        let sessions = self.core.lock().followers.clone();
        sessions.iter().flat_map(|all| all.iter()).filter_map(Weak::upgrade).for_each(|session| session.poll(now));
    }

    /// Begins to verify that the partition belongs to a producer's transaction; none if that is under way here already.
    pub fn start_verification(
        &self,
        producer_id: i64,
        epoch: i16,
        sequence: i32,
        epoch_bump: bool,
        now: i64,
    ) -> Option<VerificationGuard> {
        let mut core = self.core.lock();
        core.log.as_mut()?.start_verification(producer_id, epoch, sequence, epoch_bump, self.wall_clock.at(now))
    }

    /// See [`Log::coordinator_epoch`].
    pub fn coordinator_epoch(&self, producer_id: i64) -> Option<i32> {
        self.core.lock().log.as_ref()?.coordinator_epoch(producer_id)
    }

    /// The producers that the partition knows, by id. A follower answers from its replica (KIP-664).
    pub fn producers(&self) -> Option<Vec<(i64, ProducerEntry)>> {
        self.core.lock().log.as_ref().map(Log::producers)
    }

    /// Forgets the producers that have been idle for `producer.id.expiration.ms`.
    pub(crate) fn expire_producers(&self, now: i64) {
        self.core.lock().log.iter_mut().for_each(|log| log.expire_producers(self.wall_clock.at(now)));
    }

    /// Notifies `token` when the current high watermark is committed. Returns false, without notifying, if it already is.
    pub fn await_commit(&self, now: i64, token: PendingAppend) -> bool {
        self.update(now, |core, deferred| {
            let end = core.replica.high_watermark();
            let waits = core.replica.committed() < end;
            if waits {
                core.step(now, Event::AwaitCommit { end, token }, deferred);
            }
            waits
        })
    }

    /// The log end offset when this node became leader. The previous leader's high watermark was at most that.
    pub fn epoch_start(&self) -> Option<i64> {
        self.core.lock().replica.epoch_start()
    }

    /// What the leader knows of a follower.
    pub fn follower(&self, replica: i32) -> Option<FollowerPosition> {
        self.core.lock().replica.follower(replica)
    }

    /// Moves the log's start up to `offset`.
    pub fn delete_records(&self, offset: i64, now: i64) -> Result<i64, ErrorCode> {
        self.update(now, |core, deferred| {
            core.needs_close = true;
            deferred.followers.clone_from(&core.followers);
            let log = core.log.as_mut().ok_or(ErrorCode::NotLeaderOrFollower)?;
            log.delete_records(offset).map_err(|error| errors::log(&error))
        })
    }

    /// Records a follower's position if it is valid, which may commit records and change the ISR.
    pub(crate) fn record_fetch(
        self: &Arc<Self>,
        (replica, broker_epoch): (i32, i64),
        eligible: bool,
        from: FetchPosition,
        now: i64,
    ) {
        self.update(now, |core, deferred| {
            if let Ok((_, None)) = core.check_follower(replica, from) {
                let position = FollowerPosition { broker_epoch, log_start: from.log_start, log_end: from.offset };
                if from.disk_full {
                    core.step(now, Event::FollowerDiskFull { replica, position }, deferred);
                    self.sync_if_required(core);
                } else {
                    core.step(now, Event::FollowerFetch { replica, position, eligible }, deferred);
                }
            }
        });
    }

    /// Stops waiting for a follower outside the ISR whose broker can no longer join it.
    pub(crate) fn follower_ineligible(&self, replica: i32, now: i64) {
        self.update(now, |core, deferred| core.step(now, Event::FollowerIneligible { replica }, deferred));
    }

    /// Reads up to the log end for a follower, and registers its session for later changes. A `throttled` follower gets
    /// records only if the high watermark waits for it.
    pub(crate) fn read_for_follower(
        &self,
        replica: i32,
        from: FetchPosition,
        limits: ReadLimits,
        throttled: bool,
        session: &Weak<dyn FollowerListener>,
        now: i64,
    ) -> Result<FollowerRead, ErrorCode> {
        let mut core = self.core.lock();
        let (bounds, diverging) = core.check_follower(replica, from)?;
        if diverging.is_none() && bounds.is_tiered(from.offset) {
            return Err(ErrorCode::OffsetMovedToTieredStorage);
        }
        core.add_follower_listener(session);
        let in_sync = core.replica.is_in_sync(replica);
        let mut parts = Vec::new();
        if diverging.is_none() && (!throttled || core.replica.waits_for(replica, now)) {
            (parts, _) =
                self.read_records(&mut core, from.offset, bounds.log_end, limits).map_err(|e| errors::read(&e))?;
        }
        let recorded = core.replica.follower(replica).is_some_and(|known| known.log_end == from.offset);
        let idle = in_sync && recorded && diverging.is_none() && from.offset == bounds.log_end;
        Ok(FollowerRead { bounds, diverging, parts, idle })
    }

    /// Proposes to remove the followers that lag from the ISR.
    pub(crate) fn check_lag(self: &Arc<Self>, now: i64) {
        self.update(now, |core, deferred| {
            core.step(now, Event::Tick, deferred);
            self.sync_if_required(core);
        });
    }

    /// The ISR change that awaits the controller's decision.
    pub fn isr_proposal(&self) -> Option<IsrProposal> {
        self.core.lock().replica.proposal().cloned()
    }

    /// Applies the controller's decision, unless newer metadata has already settled the proposal.
    pub fn isr_decided(self: &Arc<Self>, proposal: &IsrProposal, decision: Event<PendingAppend>, now: i64) {
        self.update(now, |core, deferred| {
            if core.replica.proposal() == Some(proposal) {
                self.change_isr(core, now, decision, deferred);
                self.sync_if_required(core);
                deferred.followers.clone_from(&core.followers);
            }
        });
    }
}

/// Returns the leader epoch if an append is allowed.
fn check_append(core: &State, acks: Acks) -> Result<i32, PartitionAppendError> {
    core.online().map_err(|error| PartitionAppendError::Log(AppendError::Log(error)))?;
    core.replica.check_append(acks).map_err(PartitionAppendError::Partition)
}

/// Batches that were in flight behind a refused one are out of order if the partition has become writable in between. They get
/// the same retriable error, because after OUT_OF_ORDER_SEQUENCE_NUMBER librdkafka bumps its epoch and sends all unacknowledged
/// batches again, including those that are already in a log.
fn repeat_refusal(core: &mut State, error: PartitionAppendError, now: i64) -> PartitionAppendError {
    match (&error, core.last_refusal) {
        (PartitionAppendError::Partition(refusal), _) => core.last_refusal = Some((*refusal, now)),
        (PartitionAppendError::Log(AppendError::OutOfOrderSequence(_)), Some((refusal, at)))
            if now - at < REPEATED_REFUSAL_MS =>
        {
            return PartitionAppendError::Partition(refusal);
        }
        _ => {}
    }
    error
}
