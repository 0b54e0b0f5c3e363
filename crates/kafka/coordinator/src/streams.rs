//! A streams group (KIP-1071): the broker assigns the tasks of a Kafka Streams application, which it derives from the
//! application's topology. The three epochs are those of a consumer group. A group is `NotReady`, and assigns nothing,
//! until all topics of its topology exist with fitting numbers of partitions.

mod assign;
mod configure;
mod describe;
mod error;
mod heartbeat;
mod leave;
mod member;
mod reconcile;
mod replay;
mod request;
mod response;
mod target;
mod tasks;
mod topology;

pub(crate) use error::StreamsGroupError;
pub(crate) use request::check;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use uuid::Uuid;

use crate::config::GroupConfig;
use crate::error::{CommitError, MemberError};
use crate::events::{GroupEventKind, RebalanceReason};
use crate::group_kind::GroupKind;
use crate::modern::{Commit, GroupContext, ModernGroup};
use crate::record::Record;
use crate::record::streams::{
    Change, GroupChange, StreamsGroupMetadataValue, StreamsGroupTargetAssignmentMetadataValue,
};
use crate::timers::{Timer, Timers};
use crate::topic_index::TopicKey;
use crate::topics::Topics;
use configure::Configured;
use member::{Member, MemberState};
use tasks::{Replica, Replicas, Role, Task, TaskOffsets};
use topology::Topology;

/// The epochs with which a member joins, leaves, and leaves to come back under its instance id.
pub(crate) const JOINING: i32 = 0;
pub(crate) const LEAVING: i32 = -1;
pub(crate) const LEAVING_FOR_A_WHILE: i32 = -2;

/// The epoch of a new group and of its empty target assignment.
const FIRST_EPOCH: i32 = 1;

/// From this version on an OffsetCommit can be told that its epoch is stale.
const COMMIT_KNOWS_STALE_EPOCH_VERSION: i16 = 9;

/// One group.
#[derive(Debug)]
pub(crate) struct Group {
    id: Arc<str>,
    /// The group's epoch, and the topics and settings that it stands for.
    metadata: StreamsGroupMetadataValue,
    target_metadata: StreamsGroupTargetAssignmentMetadataValue,
    topology: Option<Arc<Topology>>,
    members: BTreeMap<Arc<str>, Arc<Member>>,
    /// The member of each instance id.
    static_members: BTreeMap<String, Arc<str>>,
    target: BTreeMap<Arc<str>, Arc<Replicas>>,
    /// The process of each member that has the replica or has yet to give it up.
    holders: BTreeMap<Replica, Vec<Arc<str>>>,
    soft: Soft,
}

/// What is known of a group besides its records. A new coordinator learns it from heartbeats.
#[derive(Debug, Default)]
struct Soft {
    configured: Option<Arc<Configured>>,
    /// A topic of the topology has changed since `configured` was made.
    topics_changed: bool,
    task_offsets: BTreeMap<Arc<str>, TaskOffsets>,
    /// Grows when the partitions behind an endpoint of interactive queries change.
    endpoint_epoch: i32,
    /// The member that asked all to shut down. The request holds until the group is empty.
    shutdown_by: Option<Arc<str>>,
}

impl Group {
    /// A group without members or topology.
    pub fn new(id: Arc<str>) -> Self {
        Self {
            id,
            metadata: StreamsGroupMetadataValue { epoch: FIRST_EPOCH, ..Default::default() },
            target_metadata: StreamsGroupTargetAssignmentMetadataValue {
                assignment_epoch: FIRST_EPOCH,
                assignment_timestamp: 0,
            },
            topology: None,
            members: BTreeMap::new(),
            static_members: BTreeMap::new(),
            target: BTreeMap::new(),
            holders: BTreeMap::new(),
            soft: Soft::default(),
        }
    }

    fn target_epoch(&self) -> i32 {
        self.target_metadata.assignment_epoch
    }

    fn static_member(&self, instance: &str) -> Option<&Arc<Member>> {
        self.members.get(self.static_members.get(instance)?)
    }

    fn record(&self, change: Change) -> Record {
        Record::StreamsGroup(GroupChange { group: self.id.to_string(), change })
    }

    /// Starts a rebalance by recording `metadata` with the next group epoch, which is returned.
    fn bump_epoch(
        &self,
        metadata: StreamsGroupMetadataValue,
        reason: RebalanceReason,
        cx: &mut GroupContext<'_>,
    ) -> i32 {
        let epoch = self.metadata.epoch.saturating_add(1);
        cx.records.push(self.record(Change::Epoch(Some(StreamsGroupMetadataValue { epoch, ..metadata }))));
        cx.events.push(GroupEventKind::RebalanceStarted { generation: epoch, reason }.of(&self.id));
        epoch
    }

    fn start_session(&self, member: &Member, now: i64, config: &GroupConfig, topics: &Topics, timers: &mut Timers) {
        let timeout_ms = config.session_timeout_ms(GroupKind::Streams, topics.image(), &self.id);
        timers.set(Timer::StreamsSession(self.id.clone(), member.id.clone()), now.saturating_add(timeout_ms.into()));
    }

    /// Gives the member its rebalance timeout from now on if it must give up tasks.
    fn time_revocation(&self, member: &Member, now: i64, timers: &mut Timers) {
        let timer = Timer::StreamsRevocation(self.id.clone(), member.id.clone());
        if member.must_revoke() {
            timers.set(timer, now.saturating_add(member.metadata.rebalance_timeout_ms.into()));
        } else {
            timers.cancel(&timer);
        }
    }

    /// Records that the member is gone, and cancels its timers.
    fn forget(&self, member: &Member, cx: &mut GroupContext<'_>) {
        // Kafka's replay insists on this order.
        let id = || member.id.to_string();
        let tombstones = [Change::Current(id(), None), Change::Target(id(), None), Change::Member(id(), None)];
        cx.records.extend(tombstones.map(|gone| self.record(gone)));
        for timer in [Timer::StreamsSession, Timer::StreamsRevocation] {
            cx.timers.cancel(&timer(self.id.clone(), member.id.clone()));
        }
    }
}

impl ModernGroup for Group {
    fn kind(&self) -> GroupKind {
        GroupKind::Streams
    }

    fn id(&self) -> &Arc<str> {
        &self.id
    }

    fn state_name(&self) -> &'static str {
        let is_reconciled =
            |member: &Arc<Member>| member.state == MemberState::Stable && member.epoch == self.target_epoch();
        if self.members.is_empty() {
            "Empty"
        } else if self.topology.as_ref().is_none_or(|topology| topology.epoch != self.metadata.validated_topology_epoch)
        {
            "NotReady"
        } else if self.metadata.epoch > self.target_epoch() {
            "Assigning"
        } else if self.members.values().all(is_reconciled) {
            "Stable"
        } else {
            "Reconciling"
        }
    }

    fn member_count(&self) -> usize {
        self.members.len()
    }

    fn is_subscribed_to(&self, topic: &str) -> bool {
        !self.members.is_empty() && self.topology.as_ref().is_some_and(|topology| topology.reader_of(topic).is_some())
    }

    fn check_commit(
        &self,
        commit: &Commit<'_>,
        mut partitions: &mut dyn Iterator<Item = (Uuid, i32)>,
        topics: &Topics,
    ) -> Result<(), CommitError> {
        let Commit { member: id, instance, epoch, version, transactional } = *commit;
        let names_no_member = epoch == -1 && id.is_empty() && instance.is_none();
        if (epoch < 0 && self.members.is_empty()) || (transactional && names_no_member) {
            return Ok(());
        }
        let member = self.members.get(id).ok_or(MemberError::UnknownMember)?;
        if !transactional && version < COMMIT_KNOWS_STALE_EPOCH_VERSION {
            return Err(CommitError::UnsupportedVersion);
        }
        // A member that has moved on may commit only for the tasks that it has run since the epoch that it names.
        let runs_since = |(topic, partition)| {
            let subtopology = self.topology.as_ref()?.reader_of(&topics.name(topic)?)?.clone();
            let replica = Task { subtopology, partition }.with(Role::Active);
            member.assigned.get(&replica).or_else(|| member.revoking.get(&replica)).copied()
        };
        let has_run = |place| runs_since(place).is_some_and(|since| since <= epoch);
        if epoch == member.epoch || (epoch < member.epoch && (&mut partitions).all(has_run)) {
            Ok(())
        } else {
            Err(CommitError::StaleEpoch)
        }
    }

    fn check_fetch(&self, member: Option<&str>, epoch: i32) -> Result<(), CommitError> {
        if member.is_none() && epoch < 0 {
            return Ok(());
        }
        let member = self.members.get(member.unwrap_or_default()).ok_or(MemberError::UnknownMember)?;
        if member.epoch == epoch { Ok(()) } else { Err(CommitError::StaleEpoch) }
    }

    /// Only empty groups are deleted.
    fn delete(&self, records: &mut Vec<Record>) {
        records.extend(
            [Change::TargetEpoch(None), Change::Epoch(None), Change::Topology(None)].map(|gone| self.record(gone)),
        );
    }

    fn topics(&self) -> BTreeSet<TopicKey> {
        let required = self.topology.iter().flat_map(|topology| &topology.required_topics);
        required.map(|name| TopicKey::Name(name.as_str().into())).collect()
    }

    fn topics_changed(&mut self) {
        self.soft.topics_changed = true;
    }

    fn start_sessions(&self, now: i64, config: &GroupConfig, topics: &Topics, timers: &mut Timers) {
        for member in self.members.values() {
            self.start_session(member, now, config, topics, timers);
            self.time_revocation(member, now, timers);
        }
    }
}
