//! The leader's state of a partition: ISR, log end, durable offset and high watermark. It turns events into effects and
//! has neither a log nor a clock.
//!
//! As in Kafka, the leader contributes its log end offset to the high watermark, and records below the high watermark are
//! readable. They are committed, which is what acks=all waits for, once the leader has also synced them, or immediately with
//! `andiron.fsync=false`.

use std::collections::BTreeMap;
use std::collections::VecDeque;

use crate::limits::WAITING_APPENDS_MAX;

#[cfg(test)]
mod tests;

/// The durability required on the leader before records are committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    /// Synced to disk.
    Synced,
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
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leadership {
    /// The leader epoch.
    pub epoch: i32,
    /// The partition epoch, against which changes of the ISR are checked.
    pub partition_epoch: i32,
    /// All replicas.
    pub replicas: Vec<i32>,
    /// The in-sync replicas.
    pub isr: Vec<i32>,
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
    /// A follower fetched from `offset`, so it has replicated all earlier records.
    FollowerFetch {
        /// The follower.
        replica: i32,
        /// The fetch offset.
        offset: i64,
    },
    /// The controller rejected the proposed ISR.
    IsrRefused,
    /// A periodic check that removes lagging followers from the ISR.
    Tick {
        /// replica.lag.time.max.ms.
        lag_time_ms_max: i64,
    },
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
    /// Ask the controller for this ISR.
    AlterIsr {
        /// The proposed ISR.
        isr: Vec<i32>,
        /// The partition epoch that it is based on.
        partition_epoch: i32,
    },
}

#[derive(Clone, Debug)]
struct Follower {
    end: i64,
    /// When the follower was last caught up with the leader's log end offset.
    caught_up_at: i64,
    /// The time of the last fetch; `end_at_fetch` is the leader's log end offset at that time.
    fetched_at: i64,
    end_at_fetch: i64,
}

#[derive(Clone, Debug)]
struct Lead {
    leadership: Leadership,
    followers: BTreeMap<i32, Follower>,
    /// A pending ISR proposal. Until the controller responds, the high watermark uses the union of the current and proposed
    /// ISR.
    asked: Option<Vec<i32>>,
    /// The leader epoch's start offset. A replica must reach it to join the ISR.
    start: i64,
}

/// The replication state machine of one partition.
#[derive(Clone, Debug)]
pub struct ReplicaState<T> {
    node: i32,
    durability: Durability,
    lead: Option<Lead>,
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
        Self { node, durability, lead: None, log_end, durable, high_watermark, committed, waiting: VecDeque::new() }
    }

    /// The leader epoch, while this node leads.
    pub fn leader_epoch(&self) -> Option<i32> {
        self.lead.as_ref().map(|lead| lead.leadership.epoch)
    }

    /// The high watermark. Records below it are on all in-sync replicas and visible to consumers.
    pub fn high_watermark(&self) -> i64 {
        self.high_watermark
    }

    /// The committed offset: at most the high watermark and, with `Durability::Synced`, at most the durable offset.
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

    /// Checks the preconditions of an append and returns the leader epoch.
    pub fn check_append(&self, acks: Acks, min_isr: usize) -> Result<i32, Refusal> {
        let Some(lead) = &self.lead else { return Err(Refusal::NotLeader) };
        let isr = lead.leadership.isr.len();
        // Kafka caps min.insync.replicas at the replication factor.
        let min = min_isr.min(lead.leadership.replicas.len());
        if acks == Acks::All && isr < min {
            return Err(Refusal::NotEnoughReplicas { isr, min });
        }
        if self.waiting.len() >= WAITING_APPENDS_MAX {
            return Err(Refusal::Busy);
        }
        Ok(lead.leadership.epoch)
    }

    /// Applies an event and appends the resulting effects.
    pub fn step(&mut self, now: i64, event: Event<T>, effects: &mut Vec<Effect<T>>) {
        match event {
            Event::Lead { leadership, log_end, durable, high_watermark } => {
                self.lead(now, leadership, log_end, durable, high_watermark);
            }
            Event::Resign => {
                self.lead = None;
                effects.extend(self.waiting.drain(..).map(|(_, token)| Effect::Abandon { token }));
                return;
            }
            Event::Appended { end, token } => {
                self.log_end = self.log_end.max(end);
                if let Some(token) = token {
                    self.waiting.push_back((end, token));
                }
                effects.push(Effect::WakeFetchers);
            }
            Event::Synced { to } => self.durable = self.durable.max(to.min(self.log_end)),
            Event::FollowerFetch { replica, offset } => self.follower_fetch(now, replica, offset, effects),
            Event::IsrRefused => {
                if let Some(lead) = &mut self.lead {
                    lead.asked = None;
                }
            }
            Event::Tick { lag_time_ms_max } => self.shrink(now, lag_time_ms_max, effects),
        }
        self.advance(effects);
    }

    fn lead(&mut self, now: i64, leadership: Leadership, log_end: i64, durable: i64, high_watermark: i64) {
        let node = self.node;
        let new_epoch = self.leader_epoch() != Some(leadership.epoch);
        self.log_end = log_end;
        self.durable = durable.min(log_end);
        self.high_watermark = self.high_watermark.max(high_watermark).min(log_end);
        self.committed = self.committed.min(log_end);
        let old = if new_epoch { None } else { self.lead.take() };
        let (mut known, start) = old.map_or((BTreeMap::new(), log_end), |lead| (lead.followers, lead.start));
        let followers = leadership.replicas.iter().filter(|id| **id != node);
        let followers = followers
            .map(|id| {
                let unknown = Follower { end: -1, caught_up_at: now, fetched_at: now, end_at_fetch: log_end };
                (*id, known.remove(id).unwrap_or(unknown))
            })
            .collect();
        self.lead = Some(Lead { leadership, followers, asked: None, start });
    }

    fn follower_fetch(&mut self, now: i64, replica: i32, offset: i64, effects: &mut Vec<Effect<T>>) {
        let (log_end, high_watermark) = (self.log_end, self.high_watermark);
        let Some(lead) = &mut self.lead else { return };
        let Some(follower) = lead.followers.get_mut(&replica) else { return };
        if offset >= log_end {
            follower.caught_up_at = now;
        } else if offset >= follower.end_at_fetch {
            // The follower has reached the log end offset as of its previous fetch, so it was caught up at that time.
            follower.caught_up_at = follower.caught_up_at.max(follower.fetched_at);
        }
        follower.end = offset.min(log_end);
        follower.fetched_at = now;
        follower.end_at_fetch = log_end;
        let in_sync = lead.leadership.isr.contains(&replica);
        if !in_sync && lead.asked.is_none() && offset >= high_watermark && offset >= lead.start {
            let mut isr = lead.leadership.isr.clone();
            isr.push(replica);
            effects.push(Effect::AlterIsr { isr: isr.clone(), partition_epoch: lead.leadership.partition_epoch });
            lead.asked = Some(isr);
        }
    }

    fn shrink(&mut self, now: i64, lag_time_ms_max: i64, effects: &mut Vec<Effect<T>>) {
        let log_end = self.log_end;
        let Some(lead) = &mut self.lead else { return };
        if lead.asked.is_some() {
            return;
        }
        let lags = |id: &i32| {
            lead.followers.get(id).is_some_and(|f| f.end < log_end && now - f.caught_up_at > lag_time_ms_max)
        };
        let isr: Vec<i32> = lead.leadership.isr.iter().copied().filter(|id| !lags(id)).collect();
        if isr.len() < lead.leadership.isr.len() {
            effects.push(Effect::AlterIsr { isr: isr.clone(), partition_epoch: lead.leadership.partition_epoch });
            lead.asked = Some(isr);
        }
    }

    /// Advances the high watermark to the minimum log end offset in the current and proposed ISR, and completes committed
    /// appends.
    fn advance(&mut self, effects: &mut Vec<Effect<T>>) {
        let Some(lead) = &self.lead else { return };
        let in_sync = lead.leadership.isr.iter().chain(lead.asked.iter().flatten());
        let others = in_sync.filter_map(|id| lead.followers.get(id)).map(|follower| follower.end);
        let least = others.min().unwrap_or(self.log_end).min(self.log_end);
        if least > self.high_watermark {
            self.high_watermark = least;
            effects.push(Effect::HighWatermark(least));
        }
        let committed = match self.durability {
            Durability::Synced => self.durable.min(self.high_watermark),
            Durability::Appended => self.high_watermark,
        };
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
