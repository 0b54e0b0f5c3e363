//! The leader's view of its followers, and the ISR changes that it proposes to the controller.

use super::Leadership;
use crate::limits::{ISR_EXPANSION_BACKOFF_MS, STEP_DOWN_INTERVAL_MS};

/// A time that is longer ago than any lag limit.
const NEVER: i64 = i64::MIN;

/// What a follower reported in its last fetch. All fields are -1 before its first fetch in a leader epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FollowerPosition {
    /// The epoch of its broker's registration.
    pub broker_epoch: i64,
    /// Its log start offset.
    pub log_start: i64,
    /// Its log end offset.
    pub log_end: i64,
}

/// The contents of an AlterPartition request for one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IsrProposal {
    /// The epoch of the proposing leader.
    pub leader_epoch: i32,
    /// The partition epoch that the proposal is based on.
    pub partition_epoch: i32,
    /// The replicas with their broker epochs, -1 where the leader has seen no fetch.
    pub isr: Vec<(i32, i64)>,
}

#[derive(Clone, Debug)]
struct Follower {
    id: i32,
    position: FollowerPosition,
    /// When the follower last had the leader's whole log.
    caught_up_at: i64,
    /// The time of the last fetch; `end_at_fetch` is the leader's log end offset at that time.
    fetched_at: i64,
    end_at_fetch: i64,
    /// The follower is outside the ISR, fetches, and may join it.
    is_candidate: bool,
}

impl Follower {
    fn lags(&self, lag_time_ms_max: i64, now: i64) -> bool {
        self.caught_up_at == NEVER || now - self.caught_up_at > lag_time_ms_max
    }
}

#[derive(Clone, Debug)]
struct PendingChange {
    proposal: IsrProposal,
    /// A replica that the controller may already have added. The high watermark waits for it.
    joining: Option<i32>,
    /// Whether the proposal may be sent.
    released: bool,
}

/// The state of one leader epoch.
#[derive(Clone, Debug)]
pub(super) struct LeaderState {
    node: i32,
    pub(super) leadership: Leadership,
    /// The log end offset when the epoch began. The previous leader may have committed everything below it.
    pub(super) epoch_start: i64,
    followers: Vec<Follower>,
    pending: Option<PendingChange>,
    next_expansion: i64,
    next_step_down: i64,
}

impl LeaderState {
    pub(super) fn new(node: i32, leadership: Leadership, log_end: i64, now: i64) -> Self {
        let (followers, next_expansion, next_step_down) = (Vec::new(), now, now);
        let mut state =
            Self { node, leadership, epoch_start: log_end, followers, pending: None, next_expansion, next_step_down };
        state.adopt_leadership(log_end, now);
        state
    }

    /// Applies metadata of the same leader epoch, which may be older than the controller's last response.
    pub(super) fn update(&mut self, leadership: Leadership, log_end: i64, now: i64) {
        self.leadership.min_isr = leadership.min_isr;
        if leadership.partition_epoch > self.leadership.partition_epoch {
            self.pending = None;
        }
        if leadership.partition_epoch >= self.leadership.partition_epoch {
            self.leadership = leadership;
            self.adopt_leadership(log_end, now);
        }
    }

    fn adopt_leadership(&mut self, log_end: i64, now: i64) {
        self.followers.retain(|follower| self.leadership.replicas.contains(&follower.id));
        for &id in &self.leadership.replicas {
            if id != self.node && self.position(id).is_none() {
                let position = FollowerPosition { broker_epoch: -1, log_start: -1, log_end: -1 };
                self.followers.push(Follower {
                    id,
                    position,
                    caught_up_at: now,
                    fetched_at: now,
                    end_at_fetch: log_end,
                    is_candidate: false,
                });
            }
        }
        self.end_candidacies_of_isr();
        if self.leadership.recovering && self.pending.is_none() {
            // Any proposal reports the leader as recovered.
            self.propose(self.leadership.isr.clone(), None);
        }
    }

    /// A member that later leaves the ISR must not hold back the high watermark until it fetches again.
    fn end_candidacies_of_isr(&mut self) {
        for follower in &mut self.followers {
            follower.is_candidate &= !self.leadership.isr.contains(&follower.id);
        }
    }

    pub(super) fn end_candidacy(&mut self, replica: i32) {
        if let Some(follower) = self.follower_mut(replica) {
            follower.is_candidate = false;
        }
    }

    fn follower_mut(&mut self, replica: i32) -> Option<&mut Follower> {
        self.followers.iter_mut().find(|follower| follower.id == replica)
    }

    pub(super) fn position(&self, replica: i32) -> Option<FollowerPosition> {
        self.followers.iter().find(|follower| follower.id == replica).map(|follower| follower.position)
    }

    pub(super) fn proposal(&self) -> Option<&IsrProposal> {
        self.pending.as_ref().filter(|pending| pending.released).map(|pending| &pending.proposal)
    }

    /// Kafka caps min.insync.replicas at the replication factor.
    pub(super) fn min_isr(&self) -> usize {
        self.leadership.min_isr.min(self.leadership.replicas.len())
    }

    pub(super) fn is_under_min_isr(&self) -> bool {
        self.leadership.isr.len() < self.min_isr()
    }

    /// Whether the current or the proposed ISR has no follower.
    pub(super) fn may_be_alone(&self) -> bool {
        self.leadership.isr.len() < 2 || self.pending.as_ref().is_some_and(|pending| pending.proposal.isr.len() < 2)
    }

    /// The lowest log end offset of the replicas that the high watermark waits for.
    pub(super) fn replicated_end(&self, log_end: i64, now: i64) -> i64 {
        let awaited = self.followers.iter().filter(|follower| self.is_awaited(follower, now));
        awaited.map(|follower| follower.position.log_end).fold(log_end, i64::min)
    }

    pub(super) fn waits_for(&self, replica: i32, now: i64) -> bool {
        self.followers.iter().any(|follower| follower.id == replica && self.is_awaited(follower, now))
    }

    /// The high watermark waits for all replicas that the controller may regard as in sync (the maximal ISR). It also waits
    /// for candidates that keep up, which under steady writes would otherwise never reach it.
    fn is_awaited(&self, follower: &Follower, now: i64) -> bool {
        self.leadership.isr.contains(&follower.id)
            || self.pending.as_ref().is_some_and(|pending| pending.joining == Some(follower.id))
            || (follower.is_candidate && !follower.lags(self.leadership.lag_time_ms_max, now))
    }

    /// Followers at the log end were caught up until now, so fetches of idle partitions need not be recorded.
    pub(super) fn before_append(&mut self, log_end: i64, now: i64) {
        for follower in self.followers.iter_mut().filter(|follower| follower.position.log_end >= log_end) {
            follower.caught_up_at = now;
        }
    }

    /// Returns false for a fetch that is not from the latest known run of a follower.
    pub(super) fn record_fetch(
        &mut self,
        replica: i32,
        position: FollowerPosition,
        eligible: bool,
        log_end: i64,
        now: i64,
    ) -> bool {
        let is_candidate = eligible && !self.leadership.isr.contains(&replica);
        let Some(follower) = self.follower_mut(replica) else { return false };
        if position.broker_epoch < follower.position.broker_epoch || position.log_end > log_end {
            return false;
        }

        if is_candidate && !follower.is_candidate {
            // A follower that returns may be far behind, however recently it was in sync.
            (follower.caught_up_at, follower.fetched_at) = (NEVER, NEVER);
        }
        follower.is_candidate = is_candidate;

        if position.log_end == log_end {
            follower.caught_up_at = now;
        } else if position.log_end >= follower.end_at_fetch {
            // The follower has reached the log end offset as of its previous fetch, so it was caught up at that time.
            follower.caught_up_at = follower.caught_up_at.max(follower.fetched_at);
        }
        (follower.position, follower.fetched_at, follower.end_at_fetch) = (position, now, log_end);
        true
    }

    /// Proposes to add `replica` if it has every record that may be committed.
    pub(super) fn expand(&mut self, replica: i32, offset: i64, high_watermark: i64, now: i64) {
        let caught_up = offset >= high_watermark && offset >= self.epoch_start;
        let may_propose = self.pending.is_none() && now >= self.next_expansion;
        if caught_up && may_propose && !self.leadership.isr.contains(&replica) {
            self.propose(self.leadership.isr.iter().copied().chain([replica]).collect(), Some(replica));
        }
    }

    /// Proposes to remove the followers that have been behind for too long.
    pub(super) fn shrink(&mut self, log_end: i64, now: i64) {
        let lags = |id: &i32| {
            let follower = self.followers.iter().find(|follower| follower.id == *id);
            follower.is_some_and(|f| f.position.log_end < log_end && f.lags(self.leadership.lag_time_ms_max, now))
        };
        if self.pending.is_none() && self.leadership.isr.iter().any(lags) {
            let isr = self.leadership.isr.iter().copied().filter(|id| !lags(id)).collect();
            self.propose(isr, None);
        }
    }

    /// Proposes to remove a follower that cannot append, without waiting for its lag to reach the limit.
    pub(super) fn evict(&mut self, replica: i32, log_end: i64, now: i64) {
        if let Some(follower) = self.follower_mut(replica).filter(|follower| follower.position.log_end < log_end) {
            follower.caught_up_at = NEVER;
            self.shrink(log_end, now);
        }
    }

    /// Proposes an ISR without the leader, if the followers have its whole log and are enough to commit by replication.
    pub(super) fn step_down(&mut self, log_end: i64, now: i64) {
        let replaceable =
            self.leadership.isr.len() > self.min_isr().max(2) && self.replicated_end(log_end, now) == log_end;
        if replaceable && self.pending.is_none() && now >= self.next_step_down {
            self.next_step_down = now + STEP_DOWN_INTERVAL_MS;
            self.propose(self.leadership.isr.iter().copied().filter(|id| *id != self.node).collect(), None);
        }
    }

    fn propose(&mut self, isr: Vec<i32>, joining: Option<i32>) {
        let with_epoch = |id| (id, self.position(id).map_or(-1, |position| position.broker_epoch));
        let proposal = IsrProposal {
            leader_epoch: self.leadership.epoch,
            partition_epoch: self.leadership.partition_epoch,
            isr: isr.into_iter().map(with_epoch).collect(),
        };
        self.pending = Some(PendingChange { proposal, joining, released: false });
    }

    /// Returns true once for each proposal, when it may be sent. One that removes all followers waits for `synced`.
    pub(super) fn release_proposal(&mut self, synced: bool) -> bool {
        let Some(pending) = self.pending.as_mut().filter(|pending| !pending.released) else { return false };
        pending.released = synced || pending.proposal.isr.len() > 1;
        pending.released
    }

    pub(super) fn accepted(&mut self, isr: Vec<i32>, partition_epoch: i32) {
        self.pending = None;
        self.leadership.isr = isr;
        self.leadership.partition_epoch = partition_epoch;
        self.leadership.recovering = false;
        self.end_candidacies_of_isr();
    }

    pub(super) fn refused(&mut self, now: i64) {
        self.next_expansion = now + ISR_EXPANSION_BACKOFF_MS;
        let Some(PendingChange { proposal, joining, .. }) = self.pending.take() else { return };
        joining.into_iter().for_each(|replica| self.end_candidacy(replica));
        if proposal.isr.len() > self.leadership.isr.len() {
            // A delayed copy of the request could still succeed. Proposing the current ISR uses up its partition epoch.
            self.propose(self.leadership.isr.clone(), joining);
        }
    }
}
