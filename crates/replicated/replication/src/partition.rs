//! The replication state of a partition: ISR, log end, durable offset and high watermark. It turns events into effects and
//! has neither a log nor a clock.
//!
//! Records below the high watermark are on all in-sync replicas and readable. They are committed, which is what acks=all
//! waits for, once they also meet the [`Durability`] rule.

use std::collections::VecDeque;

use crate::limits::WAITING_APPENDS_MAX;

mod isr;
#[cfg(test)]
mod tests;

use isr::LeaderState;
pub use isr::{FollowerPosition, IsrProposal};

/// The durability required on the leader before records are committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    /// Synced to disk.
    Synced,
    /// On a second replica, or synced to disk while the leader is the only in-sync replica.
    Replicated,
    /// Appended to the log, as in Kafka.
    Appended,
}

/// A producer's `acks` setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acks {
    /// acks=0 or 1: do not wait for the commit.
    Leader,
    /// acks=all: wait until the records are committed.
    All,
}

/// Why an append is rejected before it reaches the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// This node is not the leader.
    #[error("not the leader")]
    NotLeader,
    /// Fewer in-sync replicas than min.insync.replicas, and acks=all.
    #[error("{isr} in-sync replicas are fewer than the {min} wanted")]
    NotEnoughReplicas {
        /// The ISR size.
        isr: usize,
        /// min.insync.replicas.
        min: usize,
    },
    /// Too many appends are waiting for a commit.
    #[error("too many appends wait to be committed")]
    Busy,
}

/// A partition's epochs, replicas and ISR, from the metadata image.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Leadership {
    /// The leader epoch.
    pub epoch: i32,
    /// The partition epoch, against which changes of the ISR are checked.
    pub partition_epoch: i32,
    /// All replicas.
    pub replicas: Vec<i32>,
    /// The in-sync replicas.
    pub isr: Vec<i32>,
    /// min.insync.replicas.
    pub min_isr: usize,
    /// replica.lag.time.max.ms.
    pub lag_time_ms_max: i64,
    /// The leader was elected uncleanly and has not yet told the controller that it has recovered.
    pub recovering: bool,
}

/// An input to the partition state machine.
#[derive(Clone, Debug)]
pub enum Event<T> {
    /// This node became leader, or the ISR changed while it is leader.
    Lead {
        /// Leader, ISR and replicas from the metadata image.
        leadership: Leadership,
        /// The end of the local log.
        log_end: i64,
        /// The offset below which the local log is durable.
        durable: i64,
        /// The checkpointed high watermark.
        high_watermark: i64,
    },
    /// This node is no longer the leader.
    Resign,
    /// The log grew to `end`. `token` gets a reply once that offset is committed.
    Appended {
        /// The new log end offset.
        end: i64,
        /// The waiting request, for acks=all.
        token: Option<T>,
    },
    /// All records below `to` are durable, as are all records that their producers could have read before writing them.
    Synced {
        /// The durable end.
        to: i64,
    },
    /// `token` gets a reply once the records below `end` are committed.
    AwaitCommit {
        /// An offset up to the log end.
        end: i64,
        /// The waiting request.
        token: T,
    },
    /// The log of this follower grew or was truncated, or the leader reported its high watermark.
    Replicated {
        /// The end of the local log.
        log_end: i64,
        /// The leader's high watermark, or any lower offset.
        high_watermark: i64,
    },
    /// A follower whose log does not diverge has fetched.
    FollowerFetch {
        /// The follower.
        replica: i32,
        /// What it has replicated.
        position: FollowerPosition,
        /// Whether its broker is unfenced, not shutting down, and registered with the epoch of this fetch.
        eligible: bool,
    },
    /// A follower whose log does not diverge has fetched, and reports that its last append failed for lack of space.
    FollowerDiskFull {
        /// The follower.
        replica: i32,
        /// What it has replicated.
        position: FollowerPosition,
    },
    /// A follower's broker was fenced, began to shut down or registered again.
    FollowerIneligible {
        /// The follower.
        replica: i32,
    },
    /// The controller accepted the pending proposal.
    IsrAccepted {
        /// The ISR now in force.
        isr: Vec<i32>,
        /// Its partition epoch.
        partition_epoch: i32,
    },
    /// The controller rejected the pending proposal.
    IsrRefused,
    /// An append failed for lack of space.
    DiskFull,
    /// A periodic check that removes lagging followers from the ISR.
    Tick,
}

/// An action for the caller to perform.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect<T> {
    /// Wake waiting follower fetches: new records are available.
    WakeFetchers,
    /// The high watermark advanced; waiting consumer fetches can proceed.
    HighWatermark(i64),
    /// Everything before this is committed.
    Committed(i64),
    /// The append is committed.
    Reply {
        /// The waiting request.
        token: T,
    },
    /// This node lost leadership, so the append's outcome is unknown.
    Abandon {
        /// The waiting request.
        token: T,
    },
    /// The ISR fell below min.insync.replicas after the append. The records stay in the log and may be committed later.
    UnderReplicated {
        /// The waiting request.
        token: T,
    },
    /// Send [`ReplicaState::proposal`] to the controller, and repeat that for as long as there is one.
    AlterIsr,
}

/// The replication state machine of one partition.
#[derive(Clone, Debug)]
pub struct ReplicaState<T> {
    node: i32,
    durability: Durability,
    /// `flush.messages`: fewer committed records than this may be unsynced.
    flush_messages: i64,
    hides_uncommitted: bool,
    lead: Option<LeaderState>,
    log_end: i64,
    durable: i64,
    high_watermark: i64,
    committed: i64,
    waiting: VecDeque<(i64, T)>,
}

impl<T> ReplicaState<T> {
    /// Creates the initial state: not the leader, with all offsets at 0.
    pub fn new(node: i32, durability: Durability) -> Self {
        let (log_end, durable, high_watermark, committed) = (0, 0, 0, 0);
        Self {
            node,
            durability,
            flush_messages: i64::MAX,
            hides_uncommitted: false,
            lead: None,
            log_end,
            durable,
            high_watermark,
            committed,
            waiting: VecDeque::new(),
        }
    }

    /// Sets `flush.messages`, which is at least 1. It applies whatever the [`Durability`].
    pub fn set_flush_messages(&mut self, flush_messages: i64) {
        self.flush_messages = flush_messages;
    }

    /// Makes the high watermark wait for the [`Durability`] rule too, for a log whose readers take it for the commit.
    pub fn hide_uncommitted(&mut self) {
        self.hides_uncommitted = true;
    }

    /// The leader epoch, while this node leads.
    pub fn leader_epoch(&self) -> Option<i32> {
        self.lead.as_ref().map(|lead| lead.leadership.epoch)
    }

    /// The high watermark. Records below it are on all in-sync replicas and visible to consumers.
    pub fn high_watermark(&self) -> i64 {
        self.high_watermark
    }

    /// The committed offset: at most the high watermark. A follower takes it from its leader's high watermark.
    pub fn committed(&self) -> i64 {
        self.committed
    }

    /// The end of the local log.
    pub fn log_end(&self) -> i64 {
        self.log_end
    }

    /// The number of appends waiting for a commit.
    pub fn waiting(&self) -> usize {
        self.waiting.len()
    }

    /// The log end offset when this node became leader.
    pub fn epoch_start(&self) -> Option<i64> {
        self.lead.as_ref().map(|lead| lead.epoch_start)
    }

    /// What the leader knows of a follower; `None` if `replica` is not one.
    pub fn follower(&self, replica: i32) -> Option<FollowerPosition> {
        self.lead.as_ref()?.position(replica)
    }

    /// The size of the ISR and the size that a commit needs, while this node leads.
    pub fn isr_sizes(&self) -> Option<(usize, usize)> {
        self.lead.as_ref().map(|lead| (lead.leadership.isr.len(), lead.min_isr()))
    }

    /// Whether this node leads and `replica` is in the ISR.
    pub fn is_in_sync(&self, replica: i32) -> bool {
        self.lead.as_ref().is_some_and(|lead| lead.leadership.isr.contains(&replica))
    }

    /// Whether this node leads and its high watermark waits for `replica`, which is in the ISR or about to join it.
    pub fn waits_for(&self, replica: i32, now: i64) -> bool {
        self.lead.as_ref().is_some_and(|lead| lead.waits_for(replica, now))
    }

    /// The ISR change that awaits the controller's decision.
    pub fn proposal(&self) -> Option<&IsrProposal> {
        self.lead.as_ref()?.proposal()
    }

    /// Whether commits wait for [`Event::Synced`].
    pub fn requires_sync(&self) -> bool {
        let flush_due = self.log_end - self.durable >= self.flush_messages;
        self.lead.as_ref().is_some_and(|lead| flush_due || self.effective_durability(lead) == Durability::Synced)
    }

    fn effective_durability(&self, lead: &LeaderState) -> Durability {
        match self.durability {
            Durability::Replicated if lead.may_be_alone() => Durability::Synced,
            configured => configured,
        }
    }

    /// Checks the preconditions of an append and returns the leader epoch.
    pub fn check_append(&self, acks: Acks) -> Result<i32, Refusal> {
        let Some(lead) = &self.lead else { return Err(Refusal::NotLeader) };
        let (isr, min) = (lead.leadership.isr.len(), lead.min_isr());
        if acks == Acks::All && isr < min {
            return Err(Refusal::NotEnoughReplicas { isr, min });
        }
        if acks == Acks::All && self.waiting.len() >= WAITING_APPENDS_MAX {
            return Err(Refusal::Busy);
        }
        Ok(lead.leadership.epoch)
    }

    /// Applies an event and appends the resulting effects.
    pub fn step(&mut self, now: i64, event: Event<T>, effects: &mut Vec<Effect<T>>) {
        match (event, &mut self.lead) {
            (Event::Lead { leadership, .. }, Some(lead)) if lead.leadership.epoch == leadership.epoch => {
                lead.update(leadership, self.log_end, now);
            }
            (Event::Lead { leadership, log_end, durable, high_watermark }, _) => {
                self.log_end = log_end;
                self.durable = durable.min(log_end);
                self.high_watermark = self.high_watermark.max(high_watermark).min(log_end);
                self.committed = self.committed.min(log_end);
                self.lead = Some(LeaderState::new(self.node, leadership, log_end, now));
            }
            (Event::Resign, _) => {
                self.lead = None;
                effects.extend(self.waiting.drain(..).map(|(_, token)| Effect::Abandon { token }));
            }
            (Event::Appended { end, token }, Some(lead)) => {
                lead.before_append(self.log_end, now);
                self.log_end = self.log_end.max(end);
                self.waiting.extend(token.map(|token| (end, token)));
                effects.push(Effect::WakeFetchers);
            }
            (Event::AwaitCommit { end, token }, Some(_)) => {
                let at = self.waiting.partition_point(|(other, _)| *other <= end);
                self.waiting.insert(at, (end, token));
            }
            (Event::Appended { token: Some(token), .. } | Event::AwaitCommit { token, .. }, None) => {
                effects.push(Effect::Abandon { token });
            }
            (Event::Synced { to }, _) => self.durable = self.durable.max(to.min(self.log_end)),
            (Event::Replicated { log_end, high_watermark }, None) => self.replicated(log_end, high_watermark, effects),
            (Event::FollowerFetch { replica, position, eligible }, Some(lead)) => {
                if lead.record_fetch(replica, position, eligible, self.log_end, now) && eligible {
                    lead.expand(replica, position.log_end, self.high_watermark, now);
                }
            }
            (Event::FollowerDiskFull { replica, position }, Some(lead)) => {
                if lead.record_fetch(replica, position, false, self.log_end, now) {
                    lead.evict(replica, self.log_end, now);
                }
            }
            (Event::FollowerIneligible { replica }, Some(lead)) => lead.end_candidacy(replica),
            (Event::IsrAccepted { isr, partition_epoch }, Some(lead)) => lead.accepted(isr, partition_epoch),
            (Event::DiskFull, Some(lead)) => lead.step_down(self.log_end, now),
            (Event::IsrRefused, Some(lead)) => lead.refused(now),
            (Event::Tick, Some(lead)) => lead.shrink(self.log_end, now),
            // The event is for the other role.
            (Event::Replicated { .. }, Some(_)) | (_, None) => {}
        }
        self.advance(now, effects);
        // Records that were committed by replication must be on disk before the leader asks to be their only replica.
        let synced = self.durability == Durability::Appended || self.durable >= self.committed;
        if self.lead.as_mut().is_some_and(|lead| lead.release_proposal(synced)) {
            effects.push(Effect::AlterIsr);
        }
    }

    fn replicated(&mut self, log_end: i64, leader_high_watermark: i64, effects: &mut Vec<Effect<T>>) {
        let high_watermark = self.high_watermark.max(leader_high_watermark).min(log_end);
        if high_watermark > self.high_watermark {
            effects.push(Effect::HighWatermark(high_watermark));
        }
        // What this node served as a leader before it was synced is not committed just because the node now follows.
        self.committed = self.committed.max(leader_high_watermark).min(log_end);
        (self.log_end, self.high_watermark) = (log_end, high_watermark);
    }

    /// Advances the leader's high watermark and committed offset, and completes waiting appends.
    fn advance(&mut self, now: i64, effects: &mut Vec<Effect<T>>) {
        let Some(lead) = &self.lead else { return };
        let replicated = lead.replicated_end(self.log_end, now);
        let durable_enough = match self.effective_durability(lead) {
            Durability::Synced => self.durable,
            Durability::Replicated | Durability::Appended => self.durable.saturating_add(self.flush_messages - 1),
        };
        let readable = if self.hides_uncommitted && replicated > durable_enough { self.durable } else { replicated };
        if lead.is_under_min_isr() {
            // Replicas that leave the ISR now remain eligible as leaders (KIP-966), so nothing may be committed without them.
            let at = self.waiting.partition_point(|(end, _)| *end <= self.high_watermark);
            effects.extend(self.waiting.drain(at..).map(|(_, token)| Effect::UnderReplicated { token }));
        } else if readable > self.high_watermark {
            self.high_watermark = readable;
            effects.push(Effect::HighWatermark(readable));
        }
        let committed = self.high_watermark.min(durable_enough);
        if committed > self.committed {
            self.committed = committed;
            effects.push(Effect::Committed(committed));
        }
        while self.waiting.front().is_some_and(|(end, _)| *end <= self.committed) {
            if let Some((_, token)) = self.waiting.pop_front() {
                effects.push(Effect::Reply { token });
            }
        }
    }
}
