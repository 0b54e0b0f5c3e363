//! ShareGroupHeartbeat: a member joins, stays or leaves, and the group moves to its next epoch and target.

use std::collections::{BTreeMap, BTreeSet};

use andiron_protocol::messages::share_group_heartbeat_response::{Assignment, TopicPartitions};
use andiron_protocol::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use uuid::Uuid;

use super::assign::{MemberSpec, assign};
use super::{ASSIGNOR, Coverage, Current, Group, Member, Partitions, ShareGroupError, Subscription, by_topic, each};
use crate::effects::{RequestContext, StateChange, StateChanges, text};
use crate::events::{GroupEventKind, RebalanceReason, RemovalReason};
use crate::group_kind::GroupKind;
use crate::modern::GroupContext;
use crate::record::share::Change;
use crate::topics::Topics;

/// The epochs with which a member joins and leaves.
const JOINING: i32 = 0;
const LEAVING: i32 = -1;

/// The start offset that leaves the choice to `share.auto.offset.reset`.
const UNCHOSEN_OFFSET: i64 = -1;

/// The topics of each member.
type Subscriptions<'a> = BTreeMap<&'a str, &'a BTreeSet<String>>;

/// What can be said of a request without looking at the group.
pub(crate) fn check(request: &ShareGroupHeartbeatRequest) -> Result<(), ShareGroupError> {
    let blank = |text: &str| text.trim().is_empty();
    Err(ShareGroupError::InvalidRequest(match request.member_epoch {
        _ if blank(&request.member_id) => "MemberId can't be empty.",
        _ if blank(&request.group_id) => "GroupId can't be empty.",
        _ if request.rack_id.as_deref().is_some_and(blank) => "RackId can't be empty.",
        JOINING if request.subscribed_topic_names.as_ref().is_none_or(Vec::is_empty) => {
            "SubscribedTopicNames must be set in first request."
        }
        epoch if epoch < LEAVING => "MemberEpoch is invalid.",
        _ => return Ok(()),
    }))
}

impl Group {
    /// Takes a heartbeat. Returns the response and, if `may_initialize`, the share state that the group's topics lack.
    pub(crate) fn heartbeat(
        &self,
        context: &RequestContext,
        request: &ShareGroupHeartbeatRequest,
        may_initialize: bool,
        cx: &mut GroupContext<'_>,
    ) -> Result<(ShareGroupHeartbeatResponse, StateChanges), ShareGroupError> {
        let id = request.member_id.as_str();
        let response = ShareGroupHeartbeatResponse::default().with_member_id(Some(text(id)));
        let new = Member::default();
        let member = self.admit(id, request.member_epoch, cx)?.unwrap_or(&new);
        if request.member_epoch == LEAVING {
            self.remove(id, RemovalReason::Left, cx);
            return Ok((response.with_member_epoch(LEAVING), StateChanges::new()));
        }

        let subscription = updated(&member.subscription, context, request);
        let reason = self.note_subscription(id, &subscription, cx);
        let subscriptions = || {
            let mut all = self.subscriptions();
            all.insert(id, &subscription.topics);
            all
        };
        // The new subscription counts only if its record is written.
        let tentative = reason.is_some().then(|| self.coverage(&subscriptions(), cx.topics));
        let coverage = match &tentative {
            Some(coverage) => coverage,
            None => self.coverage.get_or_init(|| self.coverage(&self.subscriptions(), cx.topics)),
        };
        let missing = if may_initialize { &coverage.missing } else { &Partitions::new() };
        let reason = reason.or_else(|| self.reason_to_rebalance(coverage, missing));
        let epoch = reason.map_or(self.epoch, |reason| self.bump_epoch(coverage.metadata_hash, reason, cx));

        // A new target needs a new epoch, and the last one must be old enough.
        let (target_epoch, mut target) =
            if self.target_epoch < epoch && cx.may_assign(GroupKind::Share, &self.id, self.target_made_at) {
                (epoch, self.next_target(epoch, id, &subscriptions(), &coverage.ready, cx))
            } else {
                (self.target_epoch, self.target.get(id).cloned().unwrap_or_default())
            };
        target.retain(|topic, _| cx.topics.name(*topic).is_some_and(|name| subscription.topics.contains(&*name)));
        let before = &member.current;
        let previous_epoch = if target_epoch == before.epoch { before.previous_epoch } else { before.epoch };
        let current = Current { epoch: target_epoch, previous_epoch, partitions: target };
        if current != *before {
            cx.records.push(self.current_record(id, &current));
        }
        if !missing.is_empty() {
            cx.records.extend(self.states_record(cx.topics, |states| states.begin_initializing(each(missing))));
        }

        let session_ms = cx.config.session_timeout_ms(GroupKind::Share, cx.topics.image(), &self.id);
        cx.timers.set(self.session(id), cx.now.saturating_add(session_ms.into()));
        // A member with its previous epoch has missed a response, and the assignment in it.
        let tells = request.member_epoch != before.epoch
            || request.subscribed_topic_names.is_some()
            || current.partitions != before.partitions;
        let response = response
            .with_member_epoch(current.epoch)
            .with_heartbeat_interval_ms(cx.config.heartbeat_interval_ms(GroupKind::Share, cx.topics.image(), &self.id))
            .with_assignment(tells.then(|| wire_assignment(&current.partitions)));
        Ok((response, self.initializations(missing, epoch)))
    }

    /// The member that may send a heartbeat with this epoch; none for a new one.
    fn admit(&self, id: &str, asked: i32, cx: &GroupContext<'_>) -> Result<Option<&Member>, ShareGroupError> {
        let Some(member) = self.members.get(id) else {
            let max = cx.config.share_max_size;
            return match asked {
                JOINING.. if self.members.len() >= usize::try_from(max).unwrap_or(0) => Err(ShareGroupError::Full(max)),
                JOINING => Ok(None),
                _ => Err(ShareGroupError::UnknownMember { member: id.to_owned(), group: self.id.clone() }),
            };
        };
        let Current { epoch: known, previous_epoch: previous, .. } = member.current;
        if asked > known.max(JOINING) {
            Err(ShareGroupError::GreaterEpoch { asked, known })
        } else if [LEAVING, JOINING, known, previous].contains(&asked) {
            Ok(Some(member))
        } else {
            Err(ShareGroupError::SmallerEpoch { asked, known, previous })
        }
    }

    fn subscriptions(&self) -> Subscriptions<'_> {
        self.members.iter().map(|(id, member)| (&**id, &member.subscription.topics)).collect()
    }

    /// Writes down what the member says, if that is new. Returns the reason for a new epoch, if it is one.
    fn note_subscription(&self, id: &str, said: &Subscription, cx: &mut GroupContext<'_>) -> Option<RebalanceReason> {
        let known = self.members.get(id).map(|member| &member.subscription);
        if known != Some(said) {
            cx.records.push(self.member_record(id, said));
        }
        if let Some(known) = known {
            return (known.topics != said.topics).then_some(RebalanceReason::SubscriptionChanged);
        }
        let (client_id, client_host) = (said.client_id.as_str().into(), said.client_host.as_str().into());
        let joined = GroupEventKind::MemberJoined { member: id.into(), instance_id: None, client_id, client_host };
        cx.events.push(joined.of(&self.id));
        Some(RebalanceReason::MemberJoined)
    }

    /// Visits all partitions of these subscriptions.
    fn coverage(&self, subscriptions: &Subscriptions<'_>, topics: &Topics) -> Coverage {
        let names = topic_names(subscriptions);
        let all = names.iter().filter_map(|name| topics.id(name)).flat_map(|topic| topics.partitions(topic));
        let (ready, missing): (Vec<_>, Vec<_>) = all.partition(|partition| has(&self.states.initialized, *partition));
        let ready = by_topic(ready);
        let is_assigned = by_topic(self.target.values().flat_map(each)) == ready;
        Coverage { metadata_hash: topics.hash(names.into_iter()), ready, missing: by_topic(missing), is_assigned }
    }

    /// Why the group needs a new epoch although its subscriptions are the same.
    fn reason_to_rebalance(&self, coverage: &Coverage, missing: &Partitions) -> Option<RebalanceReason> {
        if coverage.metadata_hash != self.metadata_hash {
            Some(RebalanceReason::TopicsChanged)
        } else if each(missing).any(|partition| has(&self.states.initializing, partition)) {
            // The group epoch is the state epoch, so a request of the earlier attempt that arrives late is fenced.
            Some(RebalanceReason::InitializationRetried)
        } else if self.target_epoch >= self.epoch && !coverage.is_assigned {
            Some(RebalanceReason::PartitionsInitialized)
        } else {
            None
        }
    }

    /// Records the next group epoch, and returns it.
    fn bump_epoch(&self, metadata_hash: i64, reason: RebalanceReason, cx: &mut GroupContext<'_>) -> i32 {
        let epoch = self.epoch.saturating_add(1);
        cx.records.push(self.epoch_record(epoch, metadata_hash));
        cx.events.push(GroupEventKind::RebalanceStarted { generation: epoch, reason }.of(&self.id));
        epoch
    }

    /// Records the target assignment of this epoch, and returns the member's part.
    fn next_target(
        &self,
        epoch: i32,
        member: &str,
        subscriptions: &Subscriptions<'_>,
        ready: &Partitions,
        cx: &mut GroupContext<'_>,
    ) -> Partitions {
        let specs = subscriptions.iter().map(|(id, names)| MemberSpec {
            topics: names.iter().filter_map(|name| cx.topics.id(name)).collect(),
            had: self.target.get(*id).cloned().unwrap_or_default(),
        });
        let mut own = Partitions::new();
        for (id, target) in subscriptions.keys().zip(assign(&specs.collect::<Vec<_>>(), ready)) {
            if self.target.get(*id) != Some(&target) {
                cx.records.push(self.target_record(id, &target));
            }
            if *id == member {
                own = target;
            }
        }
        cx.records.push(self.target_epoch_record(epoch, cx.timers.timestamp(cx.now)));
        let (members, assignor) = (subscriptions.len(), Some(ASSIGNOR.into()));
        cx.events.push(GroupEventKind::RebalanceCompleted { generation: epoch, members, assignor }.of(&self.id));
        own
    }

    /// Partitions that were added to a topic of the group are read from their start, so that none of their records is missed.
    fn initializations(&self, missing: &Partitions, state_epoch: i32) -> StateChanges {
        let changes = each(missing).map(|(topic, index)| {
            let start_offset = if self.states.initialized.contains_key(&topic) { 0 } else { UNCHOSEN_OFFSET };
            ((topic, index), StateChange::Initialize { state_epoch, start_offset })
        });
        changes.collect()
    }

    /// Takes a member out, if the group has it.
    pub(crate) fn remove(&self, id: &str, reason: RemovalReason, cx: &mut GroupContext<'_>) {
        let mut subscriptions = self.subscriptions();
        if subscriptions.remove(id).is_none() {
            return;
        }
        let gone = [Change::Current(id.into(), None), Change::Target(id.into(), None), Change::Member(id.into(), None)];
        cx.records.extend(gone.map(|change| self.record(change)));
        cx.events.push(reason.of(&self.id, id));
        let hash = cx.topics.hash(topic_names(&subscriptions).into_iter());
        let epoch = self.bump_epoch(hash, RebalanceReason::MemberRemoved(reason), cx);
        if subscriptions.is_empty() {
            cx.records.push(self.target_epoch_record(epoch, 0));
            let emptied = GroupEventKind::RebalanceCompleted { generation: epoch, members: 0, assignor: None };
            cx.events.push(emptied.of(&self.id));
        }
        cx.timers.cancel(&self.session(id));
    }
}

fn has(partitions: &Partitions, (topic, index): (Uuid, i32)) -> bool {
    partitions.get(&topic).is_some_and(|indexes| indexes.contains(&index))
}

fn topic_names<'a>(subscriptions: &Subscriptions<'a>) -> BTreeSet<&'a str> {
    subscriptions.values().copied().flatten().map(String::as_str).collect()
}

/// The subscription with what the request says; what it leaves out is as it was.
fn updated(known: &Subscription, context: &RequestContext, request: &ShareGroupHeartbeatRequest) -> Subscription {
    let names = request.subscribed_topic_names.as_ref();
    Subscription {
        rack_id: request.rack_id.as_deref().or(known.rack_id.as_deref()).map(str::to_owned),
        client_id: context.client_id.to_string(),
        client_host: context.client_host.to_string(),
        topics: names.map_or_else(|| known.topics.clone(), |names| names.iter().map(|name| name.to_string()).collect()),
    }
}

fn wire_assignment(partitions: &Partitions) -> Assignment {
    let topics = partitions.iter().map(|(topic, indexes)| {
        TopicPartitions::default().with_topic_id(*topic).with_partitions(indexes.iter().copied().collect())
    });
    Assignment::default().with_topic_partitions(topics.collect())
}
