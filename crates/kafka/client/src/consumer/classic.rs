//! The membership state machine of a classic group. It does no I/O: the caller passes in the time and the responses,
//! and sends the requests.
//!
//! ```text
//! Unjoined -> Revoking -> Joining -> [leader: FetchingMetadata] -> Syncing -> Assigning -> Stable -> Revoking ...
//! ```
//! An eager member revokes all partitions before it joins. A cooperative one joins with the partitions that it owns,
//! revokes those that are not in its new assignment, and then rejoins so that other members can get them.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use andiron_backoff::Backoff;
use andiron_protocol::error::ErrorCode;
use bytes::Bytes;
use tokio::time::Instant;

use super::assignor::{Assignor, Member, PartitionCounts};
use super::membership::{Change, Timeouts, difference};
use super::protocol;
use crate::cluster::TopicPartition;

/// The member's fixed settings.
#[derive(Debug, Clone)]
pub(crate) struct Settings {
    pub(crate) instance_id: Option<String>,
    pub(crate) rack: String,
    pub(crate) assignors: Vec<Assignor>,
    pub(crate) timeouts: Timeouts,
    pub(crate) backoff: Backoff,
}

/// A JoinGroup to be sent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Join {
    pub(crate) member_id: String,
    pub(crate) protocols: Vec<(&'static str, Bytes)>,
    pub(crate) reason: String,
}

/// A SyncGroup to be sent; only a leader's has assignments.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Sync {
    pub(crate) member_id: String,
    pub(crate) generation: i32,
    pub(crate) protocol: &'static str,
    pub(crate) assignments: Vec<(String, Bytes)>,
}

/// A successful JoinGroup response.
#[derive(Debug, Clone)]
pub(crate) struct JoinResult {
    pub(crate) member_id: String,
    pub(crate) generation: i32,
    pub(crate) protocol: String,
    pub(crate) leader: String,
    pub(crate) skip_assignment: bool,
    /// For the leader: the member id, instance id and subscription of each member.
    pub(crate) members: Vec<(String, Option<String>, Bytes)>,
}

/// The next action. Except after `Wait` and `Heartbeat`, no other is returned until its outcome is reported.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Next {
    /// Nothing to do until this time or the next event.
    Wait(Instant),
    /// Apply the change in `poll`; then [`Classic::changed`].
    Change(Change),
    /// Send; then [`Classic::joined`].
    Join(Join),
    /// Fetch the partition counts of these topics; then [`Classic::on_partition_counts`].
    FetchMetadata(Vec<Arc<str>>),
    /// Send; then [`Classic::synced`].
    Sync(Sync),
    /// Send, concurrently with any other action; then [`Classic::on_heartbeat_response`].
    Heartbeat,
    /// Send, and ignore the response.
    Leave { member_id: String, reason: &'static str },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    /// Not in a group, or about to rejoin.
    Unjoined,
    /// The application revokes partitions before the join.
    Revoking,
    /// JoinGroup is to be sent, or sent again.
    ToJoin,
    Joining,
    /// The leader needs the partition counts of the group's topics.
    ToFetchMetadata,
    FetchingMetadata,
    ToSync,
    Syncing,
    /// The application applies its new assignment.
    Assigning,
    Stable,
}

#[derive(Debug)]
pub(crate) struct Classic {
    settings: Settings,
    state: State,
    member_id: String,
    generation: i32,
    protocol: Option<Assignor>,
    /// The subscribed topics; `None` without a subscription.
    topics: Option<BTreeSet<Arc<str>>>,
    /// The subscription of the last JoinGroup.
    joined_subscription: BTreeSet<Arc<str>>,
    /// Why a join is needed, if it is.
    rejoin_reason: Option<String>,
    /// The partitions that the application owns.
    owned: Vec<TopicPartition>,
    /// The last assignment, for the sticky assignor.
    last_assignment: Vec<TopicPartition>,
    last_generation: i32,
    members: Vec<Member>,
    /// The partition counts from which this member, as leader, computed the assignment.
    assignment_counts: Option<PartitionCounts>,
    assignments: Vec<(String, Bytes)>,
    heartbeat_in_flight: bool,
    heartbeat_at: Instant,
    poll_deadline: Instant,
    /// `max.poll.interval.ms` has passed; the member does not rejoin before the next `poll`.
    is_poll_expired: bool,
    failures: u32,
    not_before: Option<Instant>,
    fatal: Option<ErrorCode>,
}

impl Classic {
    pub(crate) fn new(settings: Settings, now: Instant) -> Self {
        Classic {
            state: State::Unjoined,
            member_id: String::new(),
            generation: -1,
            protocol: None,
            topics: None,
            joined_subscription: BTreeSet::new(),
            rejoin_reason: None,
            owned: Vec::new(),
            last_assignment: Vec::new(),
            last_generation: -1,
            members: Vec::new(),
            assignment_counts: None,
            assignments: Vec::new(),
            heartbeat_in_flight: false,
            heartbeat_at: now,
            poll_deadline: now + settings.timeouts.max_poll_interval,
            is_poll_expired: false,
            failures: 0,
            not_before: None,
            fatal: None,
            settings,
        }
    }

    /// The member id and generation; empty and -1 while it has no generation.
    pub(crate) fn identity(&self) -> (&str, i32) {
        (&self.member_id, self.generation)
    }

    /// Whether a rebalance is in progress, so that a commit of this generation may have to be repeated in the next.
    pub(crate) fn is_rebalancing(&self) -> bool {
        self.topics.is_some() && self.state != State::Stable
    }

    /// Takes the error that ended the membership, and allows the next attempt to join.
    pub(crate) fn take_fatal(&mut self) -> Option<ErrorCode> {
        self.fatal.take()
    }

    fn is_cooperative(&self) -> bool {
        self.settings.assignors.iter().all(|assignor| assignor.is_cooperative())
    }

    /// The application has called `poll`.
    pub(crate) fn polled(&mut self, now: Instant) {
        self.poll_deadline = now + self.settings.timeouts.max_poll_interval;
        self.is_poll_expired = false;
    }

    /// Sets the subscribed topics, resolved from names or a pattern.
    pub(crate) fn subscribe(&mut self, topics: BTreeSet<Arc<str>>) {
        if topics != self.joined_subscription && self.generation >= 0 {
            self.rejoin_reason.get_or_insert_with(|| "subscription has changed".to_owned());
        }
        self.topics = Some(topics);
    }

    /// Requests a rebalance.
    pub(crate) fn enforce(&mut self, reason: String) {
        self.rejoin_reason = Some(reason);
    }

    /// Ends the subscription, after the application has revoked its partitions. Returns the LeaveGroup to send, if any.
    pub(crate) fn unsubscribe(&mut self, reason: &'static str) -> Option<Next> {
        self.topics = None;
        self.rejoin_reason = None;
        self.owned.clear();
        self.leave(reason)
    }

    /// A static member sends no LeaveGroup: it rejoins under its instance id.
    fn leave(&mut self, reason: &'static str) -> Option<Next> {
        let member_id = std::mem::take(&mut self.member_id);
        self.forget_generation();
        self.state = State::Unjoined;
        (!member_id.is_empty() && self.settings.instance_id.is_none()).then_some(Next::Leave { member_id, reason })
    }

    /// Updates the partition counts; the leader starts a rebalance if they changed.
    pub(crate) fn counts_changed(&mut self, counts: &PartitionCounts) {
        let Some(assignment_counts) = &self.assignment_counts else { return };
        let differs = assignment_counts.iter().any(|(topic, count)| counts.get(topic).is_some_and(|now| now != count))
            || self
                .joined_subscription
                .iter()
                .any(|topic| counts.contains_key(topic) && !assignment_counts.contains_key(topic));
        if differs {
            self.assignment_counts = None;
            self.rejoin_reason.get_or_insert_with(|| "cached metadata has changed".to_owned());
        }
    }

    pub(crate) fn next(&mut self, now: Instant) -> Next {
        let idle = now + Duration::from_secs(3_600);
        if self.topics.is_none() || self.fatal.is_some() {
            return Next::Wait(idle);
        }

        if !self.is_poll_expired
            && now >= self.poll_deadline
            && !matches!(self.state, State::Unjoined | State::Joining | State::Syncing)
        {
            self.is_poll_expired = true;
            self.rejoin_reason.get_or_insert_with(|| "consumer poll timeout has expired.".to_owned());
            if let Some(leave) = self.leave("consumer poll timeout has expired.") {
                return leave;
            }
        }

        match self.state {
            State::Joining | State::FetchingMetadata => Next::Wait(idle),
            State::Revoking | State::Assigning | State::Syncing => self.heartbeat_or(now, idle),
            _ if self.not_before.is_some_and(|at| at > now) => self.not_before.map_or(Next::Wait(idle), Next::Wait),
            State::Unjoined if self.is_poll_expired => Next::Wait(idle),
            State::Unjoined => self.prepare_join(now),
            State::Stable
                if self.rejoin_reason.is_some() || self.topics.as_ref() != Some(&self.joined_subscription) =>
            {
                self.prepare_join(now)
            }
            State::Stable => self.heartbeat_or(now, self.poll_deadline),
            State::ToJoin => match self.join() {
                Some(join) => {
                    self.state = State::Joining;
                    Next::Join(join)
                }
                None => self.fail(ErrorCode::InconsistentGroupProtocol, idle),
            },
            State::ToFetchMetadata => {
                self.state = State::FetchingMetadata;
                let topics: BTreeSet<&Arc<str>> = self.members.iter().flat_map(|member| &member.topics).collect();
                Next::FetchMetadata(topics.into_iter().cloned().collect())
            }
            State::ToSync => {
                self.state = State::Syncing;
                Next::Sync(Sync {
                    member_id: self.member_id.clone(),
                    generation: self.generation,
                    protocol: self.protocol.map_or("", Assignor::name),
                    assignments: std::mem::take(&mut self.assignments),
                })
            }
        }
    }

    fn heartbeat_or(&mut self, now: Instant, wake_at: Instant) -> Next {
        if self.generation < 0 || self.heartbeat_in_flight || self.state == State::Syncing {
            return Next::Wait(wake_at);
        }
        if now >= self.heartbeat_at {
            self.heartbeat_in_flight = true;
            return Next::Heartbeat;
        }
        Next::Wait(wake_at.min(self.heartbeat_at).min(self.poll_deadline.max(now + Duration::from_millis(1))))
    }

    /// Revokes the partitions that the member must not own while it joins.
    fn prepare_join(&mut self, now: Instant) -> Next {
        let lost = self.generation < 0;
        let revoked: Vec<TopicPartition> = if lost || !self.is_cooperative() {
            std::mem::take(&mut self.owned)
        } else {
            let subscribed = self.topics.clone().unwrap_or_default();
            let (kept, revoked) =
                std::mem::take(&mut self.owned).into_iter().partition(|p| subscribed.contains(&p.topic));
            self.owned = kept;
            revoked
        };
        if revoked.is_empty() {
            self.state = State::ToJoin;
            return self.next(now);
        }
        self.state = State::Revoking;
        Next::Change(Change { lost, revoked, assigned: None, added: Vec::new() })
    }

    /// Reports that the application has applied the last [`Change`].
    pub(crate) fn changed(&mut self) {
        match self.state {
            State::Revoking => self.state = State::ToJoin,
            State::Assigning => self.state = State::Stable,
            // The member was removed from the group meanwhile.
            _ => {}
        }
    }

    fn join(&mut self) -> Option<Join> {
        let topics: Vec<Arc<str>> = self.topics.iter().flatten().cloned().collect();
        self.joined_subscription = self.topics.clone().unwrap_or_default();
        let mut protocols = Vec::new();
        for assignor in &self.settings.assignors {
            // The sticky assignor needs the previous assignment, because an eager member owns nothing while it joins.
            let generation = match assignor {
                Assignor::Sticky => self.last_generation,
                _ => self.generation,
            };
            let subscription = assignor
                .subscription(&topics, &self.owned, &self.last_assignment, generation, &self.settings.rack)
                .ok()?;
            protocols.push((assignor.name(), subscription));
        }
        let reason = self.rejoin_reason.take().unwrap_or_default();
        Some(Join { member_id: self.member_id.clone(), protocols, reason })
    }

    /// Applies a JoinGroup response. A lost connection is a retriable error.
    pub(crate) fn joined(&mut self, response: Result<JoinResult, (ErrorCode, String)>, now: Instant) {
        if self.state != State::Joining {
            return;
        }
        match response {
            Ok(joined) => {
                self.failures = 0;
                self.member_id = joined.member_id;
                self.generation = joined.generation;
                self.protocol = Assignor::from_name(&joined.protocol);
                self.schedule_heartbeat(now);
                let Some(protocol) = self.protocol else {
                    self.fatal = Some(ErrorCode::InconsistentGroupProtocol);
                    self.state = State::Unjoined;
                    return;
                };
                self.assignment_counts = None;
                self.assignments = Vec::new();
                if joined.leader == self.member_id && !joined.skip_assignment {
                    let read = |(id, instance, bytes): (String, Option<String>, Bytes)| {
                        // A member with an invalid subscription gets no partitions, and does not fail the rebalance.
                        protocol.member(id.clone(), instance, &bytes).unwrap_or(Member { id, ..Member::default() })
                    };
                    self.members = joined.members.into_iter().map(read).collect();
                    self.state = State::ToFetchMetadata;
                } else {
                    self.state = State::ToSync;
                }
            }
            Err((ErrorCode::MemberIdRequired, member_id)) => {
                self.member_id = member_id;
                self.rejoin_reason = Some(format!("need to re-join with the given member-id: {}", self.member_id));
                self.state = State::ToJoin;
            }
            Err((code, _)) => self.failed(code, now),
        }
    }

    /// Computes the assignment from the partition counts; `None` if they could not be fetched.
    pub(crate) fn on_partition_counts(&mut self, counts: Option<PartitionCounts>, now: Instant) {
        let (State::FetchingMetadata, Some(protocol)) = (self.state, self.protocol) else { return };
        let Some(counts) = counts else { return self.failed(ErrorCode::RebalanceInProgress, now) };
        let assigned = protocol.assign(&self.members, &counts);
        self.members.clear();
        let mut assignments = Vec::with_capacity(assigned.len());
        for (member, partitions) in assigned {
            let assignment =
                protocol::Assignment { assigned_partitions: protocol::by_topic(&partitions), user_data: None };
            match protocol::write(&assignment) {
                Ok(bytes) => assignments.push((member, bytes)),
                Err(error) => {
                    tracing::error!("an assignment cannot be written: {error}");
                    return self.failed(ErrorCode::UnknownServerError, now);
                }
            }
        }
        self.assignments = assignments;
        self.assignment_counts = Some(counts);
        self.state = State::ToSync;
    }

    /// Applies a SyncGroup response.
    pub(crate) fn synced(&mut self, response: Result<Bytes, ErrorCode>, now: Instant) -> Option<Change> {
        if self.state != State::Syncing {
            return None;
        }
        let bytes = match response {
            Ok(bytes) => bytes,
            Err(code) => {
                self.failed(code, now);
                return None;
            }
        };

        self.schedule_heartbeat(now);
        let Ok(mut assigned) = protocol::read_assignment(&bytes) else {
            self.failed(ErrorCode::UnknownServerError, now);
            return None;
        };
        assigned.sort();
        assigned.dedup();
        self.failures = 0;
        self.not_before = None;
        self.last_assignment.clone_from(&assigned);
        self.last_generation = self.generation;
        let revoked = difference(&self.owned, &assigned);
        let added = difference(&assigned, &self.owned);
        if self.is_cooperative() && !revoked.is_empty() {
            self.rejoin_reason = Some("need to revoke partitions and re-join".to_owned());
        }

        self.owned.clone_from(&assigned);
        self.state = State::Assigning;
        Some(Change { lost: false, revoked, assigned: Some(assigned), added })
    }

    /// Applies a Heartbeat response.
    pub(crate) fn on_heartbeat_response(&mut self, generation: i32, code: ErrorCode, now: Instant) {
        self.heartbeat_in_flight = false;
        if self.generation != generation {
            return;
        }
        match code {
            ErrorCode::None => self.schedule_heartbeat(now),
            ErrorCode::RebalanceInProgress => {
                self.schedule_heartbeat(now);
                if self.state == State::Stable || self.state == State::Assigning {
                    self.rejoin_reason.get_or_insert_with(|| "group is already rebalancing".to_owned());
                }
            }
            ErrorCode::IllegalGeneration | ErrorCode::UnknownMemberId => {
                self.removed_from_group(code);
            }
            code if code.is_retriable() => {
                // The coordinator has moved or is loading. Retry soon, while the session lasts.
                self.failures = self.failures.saturating_add(1);
                self.heartbeat_at = now + self.settings.backoff.jittered(self.failures);
            }
            code => self.set_fatal(code),
        }
    }

    fn schedule_heartbeat(&mut self, now: Instant) {
        self.heartbeat_at = now + self.settings.timeouts.heartbeat_interval;
    }

    fn failed(&mut self, code: ErrorCode, now: Instant) {
        match code {
            ErrorCode::RebalanceInProgress => {
                self.state = State::ToJoin;
                self.rejoin_reason.get_or_insert_with(|| "group is already rebalancing".to_owned());
                self.back_off(now);
            }
            ErrorCode::UnknownMemberId | ErrorCode::IllegalGeneration => {
                self.removed_from_group(code);
                self.back_off(now);
            }
            ErrorCode::MemberIdRequired => self.state = State::ToJoin,
            code if code.is_retriable() => {
                self.state = State::ToJoin;
                self.back_off(now);
            }
            code => self.set_fatal(code),
        }
    }

    fn back_off(&mut self, now: Instant) {
        self.failures = self.failures.saturating_add(1);
        self.not_before = Some(now + self.settings.backoff.jittered(self.failures));
    }

    fn removed_from_group(&mut self, code: ErrorCode) {
        tracing::info!("member {} of generation {} must rejoin: {code}", self.member_id, self.generation);
        if code == ErrorCode::UnknownMemberId {
            self.member_id.clear();
        }
        self.forget_generation();
        self.rejoin_reason.get_or_insert_with(|| format!("encountered {code}"));
        self.state = State::Unjoined;
    }

    fn forget_generation(&mut self) {
        self.generation = -1;
        self.assignment_counts = None;
        self.members.clear();
    }

    /// Handles an error that is not retriable. The application gets it, and its next `poll` tries again.
    fn set_fatal(&mut self, code: ErrorCode) {
        self.forget_generation();
        self.member_id.clear();
        self.rejoin_reason.get_or_insert_with(String::new);
        self.state = State::Unjoined;
        self.fatal = Some(code);
    }

    fn fail(&mut self, code: ErrorCode, idle: Instant) -> Next {
        self.set_fatal(code);
        Next::Wait(idle)
    }
}

#[cfg(test)]
mod tests;
