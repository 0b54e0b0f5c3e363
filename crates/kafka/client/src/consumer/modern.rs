//! The membership state machine for `group.protocol=consumer` (KIP-848): the coordinator assigns partitions through
//! heartbeats, and each member reconciles independently.
//!
//! The coordinator reassigns a partition only after its owner has reported in a heartbeat that it has revoked it. So a
//! reconciliation is one step here: revoke what is not in the target assignment, add what is new, and report the owned
//! partitions in the next heartbeat.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use andiron_backoff::Backoff;
use andiron_protocol::error::ErrorCode;
use tokio::time::Instant;
use uuid::Uuid;

use super::membership::{Change, difference};
use crate::cluster::TopicPartition;

/// The epoch of a heartbeat that joins.
const JOINING: i32 = 0;
/// The epoch of a heartbeat that leaves the group.
const LEAVING: i32 = -1;
/// The epoch with which a static member leaves temporarily.
const LEAVING_TEMPORARILY: i32 = -2;

/// The member's fixed settings.
#[derive(Debug, Clone)]
pub(crate) struct Settings {
    pub(crate) is_static: bool,
    pub(crate) max_poll_interval: Duration,
    pub(crate) backoff: Backoff,
}

/// A member's subscription.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum MemberSubscription {
    Topics(BTreeSet<Arc<str>>),
    /// A pattern that the coordinator matches.
    Pattern(String),
}

/// Partitions by topic id.
pub(crate) type ById = BTreeMap<Uuid, BTreeSet<i32>>;

/// A ConsumerGroupHeartbeat to be sent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct HeartbeatData {
    pub(crate) number: u64,
    pub(crate) epoch: i32,
    /// Whether it carries all fields, also the unchanged ones.
    pub(crate) full: bool,
    /// `None` when it has not changed.
    pub(crate) subscription: Option<MemberSubscription>,
    pub(crate) owned: Option<ById>,
}

/// A successful heartbeat response.
#[derive(Debug, Clone)]
pub(crate) struct HeartbeatResult {
    pub(crate) epoch: i32,
    pub(crate) interval: Duration,
    pub(crate) assignment: Option<ById>,
}

/// The next action.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Next {
    /// Nothing to do until this time or the next event.
    Wait(Instant),
    /// Apply the change in `poll`; then [`Modern::changed`].
    Change(Change),
    /// Send; then [`Modern::on_heartbeat_response`].
    Heartbeat(HeartbeatData),
    /// Fetch the names of the assignment's topic ids; then [`Modern::on_topic_names`].
    ResolveNames,
    /// Send a heartbeat with this epoch, and ignore the response.
    Leave(i32),
}

/// The change that the application is applying.
#[derive(Debug, PartialEq, Eq)]
enum PendingCallback {
    Nothing,
    Lost,
    Target(Vec<TopicPartition>, ById),
}

#[derive(Debug)]
pub(crate) struct Modern {
    settings: Settings,
    member_id: String,
    epoch: i32,
    subscription: Option<MemberSubscription>,
    is_subscription_sent: bool,
    target: ById,
    names: HashMap<Uuid, Arc<str>>,
    is_resolving_names: bool,
    owned: Vec<TopicPartition>,
    owned_by_id: ById,
    is_owned_sent: bool,
    callback: PendingCallback,
    /// The number of the heartbeat in flight.
    heartbeat_in_flight: Option<u64>,
    heartbeats: u64,
    heartbeat_at: Instant,
    interval: Duration,
    /// The next heartbeat must carry all fields, because the last one may have been lost.
    full: bool,
    poll_deadline: Instant,
    is_poll_expired: bool,
    failures: u32,
    fatal: Option<ErrorCode>,
}

impl Modern {
    /// A member with an id that the client has generated (KIP-1082).
    pub(crate) fn new(settings: Settings, member_id: String, now: Instant) -> Self {
        Modern {
            member_id,
            epoch: JOINING,
            subscription: None,
            is_subscription_sent: false,
            target: ById::new(),
            names: HashMap::new(),
            is_resolving_names: false,
            owned: Vec::new(),
            owned_by_id: ById::new(),
            is_owned_sent: false,
            callback: PendingCallback::Nothing,
            heartbeat_in_flight: None,
            heartbeats: 0,
            heartbeat_at: now,
            interval: Duration::ZERO,
            full: true,
            poll_deadline: now + settings.max_poll_interval,
            is_poll_expired: false,
            failures: 0,
            fatal: None,
            settings,
        }
    }

    /// Member id and epoch, -1 while it is no member.
    pub(crate) fn identity(&self) -> (&str, i32) {
        (&self.member_id, if self.epoch == JOINING { -1 } else { self.epoch })
    }

    /// Whether the member is joining or reconciling.
    pub(crate) fn is_rebalancing(&self) -> bool {
        self.subscription.is_some() && (self.epoch == JOINING || self.callback != PendingCallback::Nothing)
    }

    /// Takes the error that ended the membership, and allows the next attempt to join.
    pub(crate) fn take_fatal(&mut self) -> Option<ErrorCode> {
        self.fatal.take()
    }

    /// The application has called `poll`.
    pub(crate) fn polled(&mut self, now: Instant) {
        self.poll_deadline = now + self.settings.max_poll_interval;
        self.is_poll_expired = false;
    }

    /// Sets the subscription.
    pub(crate) fn subscribe(&mut self, subscription: MemberSubscription, now: Instant) {
        if self.subscription.as_ref() != Some(&subscription) {
            self.subscription = Some(subscription);
            self.is_subscription_sent = false;
            self.heartbeat_at = self.heartbeat_at.min(now);
        }
    }

    /// Ends the subscription, after the application has revoked its partitions. Returns the heartbeat that leaves, if
    /// any.
    pub(crate) fn unsubscribe(&mut self) -> Option<Next> {
        self.subscription = None;
        self.owned.clear();
        self.owned_by_id.clear();
        self.callback = PendingCallback::Nothing;
        self.leave(if self.settings.is_static { LEAVING_TEMPORARILY } else { LEAVING })
    }

    fn leave(&mut self, epoch: i32) -> Option<Next> {
        // A heartbeat in flight may have made it a member already.
        let is_member = self.epoch != JOINING || self.heartbeat_in_flight.is_some();
        self.reset();
        is_member.then_some(Next::Leave(epoch))
    }

    /// Resets the membership, so that the next heartbeat rejoins.
    fn reset(&mut self) {
        self.epoch = JOINING;
        self.target.clear();
        self.full = true;
        self.heartbeat_in_flight = None;
    }

    pub(crate) fn next(&mut self, now: Instant) -> Next {
        let idle = now + Duration::from_secs(3_600);
        if self.subscription.is_none() || self.fatal.is_some() {
            return Next::Wait(idle);
        }

        if !self.is_poll_expired && now >= self.poll_deadline {
            self.is_poll_expired = true;
            if let Some(leave) = self.leave(if self.settings.is_static { LEAVING_TEMPORARILY } else { LEAVING }) {
                return leave;
            }
        }

        if self.epoch == JOINING {
            if self.callback != PendingCallback::Nothing || self.is_poll_expired && self.owned.is_empty() {
                return Next::Wait(idle);
            }
            if !self.owned.is_empty() && self.heartbeat_in_flight.is_none() {
                self.callback = PendingCallback::Lost;
                let revoked = std::mem::take(&mut self.owned);
                self.owned_by_id.clear();
                return Next::Change(Change { lost: true, revoked, ..Change::default() });
            }
        } else if self.callback == PendingCallback::Nothing {
            if let Some(change) = self.reconcile() {
                return Next::Change(change);
            }
            if !self.is_resolving_names && self.target.keys().any(|id| !self.names.contains_key(id)) {
                self.is_resolving_names = true;
                return Next::ResolveNames;
            }
        }

        if self.heartbeat_in_flight.is_some() {
            return Next::Wait(self.poll_deadline.max(now + Duration::from_millis(1)));
        }
        if now < self.heartbeat_at {
            let until = self.heartbeat_at;
            return Next::Wait(if self.is_poll_expired { until } else { until.min(self.poll_deadline) });
        }

        self.heartbeats += 1;
        self.heartbeat_in_flight = Some(self.heartbeats);
        let full = self.full || self.epoch == JOINING;
        let heartbeat = HeartbeatData {
            number: self.heartbeats,
            epoch: self.epoch,
            full,
            subscription: self.subscription.clone().filter(|_| full || !self.is_subscription_sent),
            owned: (full || !self.is_owned_sent).then(|| self.owned_by_id.clone()),
        };

        self.is_subscription_sent = true;
        self.is_owned_sent = true;
        self.full = false;
        Next::Heartbeat(heartbeat)
    }

    /// The change to the target assignment, as far as the names of its topics are known.
    fn reconcile(&mut self) -> Option<Change> {
        let mut assigned = Vec::new();
        let mut by_id = ById::new();
        for (id, partitions) in &self.target {
            let Some(name) = self.names.get(id) else { continue };
            assigned.extend(partitions.iter().map(|partition| TopicPartition::new(name.clone(), *partition)));
            by_id.insert(*id, partitions.clone());
        }
        assigned.sort();
        if by_id == self.owned_by_id {
            return None;
        }
        let revoked = difference(&self.owned, &assigned);
        let added = difference(&assigned, &self.owned);
        self.callback = PendingCallback::Target(assigned.clone(), by_id);
        Some(Change { lost: false, revoked, assigned: Some(assigned), added })
    }

    /// Reports that the application has applied the last [`Change`].
    pub(crate) fn changed(&mut self, now: Instant) {
        if let PendingCallback::Target(owned, by_id) = std::mem::replace(&mut self.callback, PendingCallback::Nothing) {
            self.owned = owned;
            self.owned_by_id = by_id;
            self.is_owned_sent = false;
        }
        self.heartbeat_at = self.heartbeat_at.min(now);
    }

    /// Adds the names of topic ids.
    pub(crate) fn on_topic_names(&mut self, names: impl IntoIterator<Item = (Uuid, Arc<str>)>) {
        self.is_resolving_names = false;
        self.names.extend(names);
    }

    /// Applies a heartbeat response. A lost connection is a retriable error. `member_id` is set by an older
    /// coordinator, which generates the id itself.
    pub(crate) fn on_heartbeat_response(
        &mut self,
        number: u64,
        response: Result<HeartbeatResult, ErrorCode>,
        member_id: Option<String>,
        now: Instant,
    ) {
        if self.heartbeat_in_flight != Some(number) {
            return;
        }
        self.heartbeat_in_flight = None;
        if let Some(member_id) = member_id {
            self.member_id = member_id;
        }

        match response {
            Ok(result) => {
                self.failures = 0;
                self.epoch = result.epoch.max(JOINING);
                self.interval = result.interval;
                // Send at once what has changed since the heartbeat was built.
                self.heartbeat_at =
                    if self.is_owned_sent && self.is_subscription_sent { now + self.interval } else { now };
                if let Some(assignment) = result.assignment {
                    self.target = assignment;
                    self.target.retain(|_, partitions| !partitions.is_empty());
                }
            }
            Err(code @ (ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch)) => {
                tracing::info!("member {} of epoch {} must rejoin: {code}", self.member_id, self.epoch);
                self.reset();
                self.heartbeat_at = now;
            }
            Err(code) if code.is_retriable() => {
                self.failures = self.failures.saturating_add(1);
                self.full = true;
                self.heartbeat_at = now + self.settings.backoff.jittered(self.failures);
            }
            Err(code) => {
                self.reset();
                self.heartbeat_at = now;
                self.fatal = Some(code);
            }
        }
    }
}

#[cfg(test)]
mod tests;
