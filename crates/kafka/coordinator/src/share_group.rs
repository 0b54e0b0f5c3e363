//! A share group (KIP-932). It has the three epochs of a consumer group, but several members may have one partition, so a
//! member takes its target at once and revokes nothing first. It commits no offsets: its progress in each partition is
//! share state, which the share coordinator keeps. A partition is assigned only when that state is initialized.

mod assign;
mod heartbeat;
mod records;
mod states;

pub(crate) use heartbeat::check;
pub(crate) use states::States;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

use andiron_protocol::ErrorCode;
use andiron_protocol::messages::share_group_describe_response as described;
use uuid::Uuid;

use crate::config::GroupConfig;
use crate::effects::{Partitions, text};
use crate::error::CommitError;
use crate::group_kind::GroupKind;
use crate::modern::{Commit, ModernGroup};
use crate::record::Record;
use crate::record::share::Change;
use crate::timers::{Timer, Timers};
use crate::topic_index::TopicKey;
use crate::topics::Topics;

/// The only assignor of share groups.
pub const ASSIGNOR: &str = "simple";

/// The epochs with which a group begins.
const FIRST_EPOCH: i32 = 1;

/// Why a request for a share group is refused; the text goes to the client.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ShareGroupError {
    #[error("{0}")]
    InvalidRequest(&'static str),
    /// There is no such group, or it is of another kind.
    #[error("{0}")]
    NotFound(String),
    #[error("Member {member} is not a member of group {group}.")]
    UnknownMember { member: String, group: Arc<str> },
    #[error(
        "The share group member has a greater member epoch ({asked}) than the one known by the group coordinator ({known}). The member must abandon all its partitions and rejoin."
    )]
    GreaterEpoch { asked: i32, known: i32 },
    #[error(
        "The share group member has a smaller member epoch ({asked}) than the one known by the group coordinator ({known}), and it does not match the previous member epoch ({previous}). The member must abandon all its partitions and rejoin."
    )]
    SmallerEpoch { asked: i32, known: i32, previous: i32 },
    /// `group.share.max.size`.
    #[error("The share group has reached its maximum capacity of {0} members.")]
    Full(i32),
    #[error("The group is not empty.")]
    NotEmpty,
    /// Admin clients try again.
    #[error("Another change of the group's share state is in progress.")]
    Busy,
}

impl ShareGroupError {
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::InvalidRequest(_) => ErrorCode::InvalidRequest,
            Self::NotFound(_) => ErrorCode::GroupIdNotFound,
            Self::UnknownMember { .. } => ErrorCode::UnknownMemberId,
            Self::GreaterEpoch { .. } | Self::SmallerEpoch { .. } => ErrorCode::FencedMemberEpoch,
            Self::Full(_) => ErrorCode::GroupMaxSizeReached,
            Self::NotEmpty => ErrorCode::NonEmptyGroup,
            Self::Busy => ErrorCode::CoordinatorLoadInProgress,
        }
    }
}

/// What a member says of itself.
#[derive(Clone, Debug, Default, PartialEq)]
struct Subscription {
    rack_id: Option<String>,
    client_id: String,
    client_host: String,
    topics: BTreeSet<String>,
}

/// What a member has been told.
#[derive(Clone, Debug, PartialEq)]
struct Current {
    epoch: i32,
    previous_epoch: i32,
    partitions: Partitions,
}

impl Default for Current {
    fn default() -> Self {
        Self { epoch: 0, previous_epoch: -1, partitions: Partitions::new() }
    }
}

#[derive(Debug, Default)]
struct Member {
    subscription: Subscription,
    current: Current,
}

/// How far the share state and the target assignment cover the topics that the members subscribe to.
#[derive(Debug)]
struct Coverage {
    metadata_hash: i64,
    /// The partitions that have share state.
    ready: Partitions,
    missing: Partitions,
    /// The target assignment has exactly the partitions that are ready.
    is_assigned: bool,
}

/// One group. All of it is in the log, or follows from that and the image.
#[derive(Debug)]
pub(crate) struct Group {
    pub id: Arc<str>,
    pub epoch: i32,
    metadata_hash: i64,
    target_epoch: i32,
    target_made_at: i64,
    members: BTreeMap<Arc<str>, Member>,
    target: BTreeMap<Arc<str>, Partitions>,
    pub states: States,
    /// Kept between heartbeats, until a record or an image may change it.
    coverage: OnceLock<Coverage>,
}

impl Group {
    /// A group without members.
    pub fn new(id: Arc<str>) -> Self {
        Self {
            id,
            epoch: FIRST_EPOCH,
            metadata_hash: 0,
            target_epoch: FIRST_EPOCH,
            target_made_at: 0,
            members: BTreeMap::new(),
            target: BTreeMap::new(),
            states: States::default(),
            coverage: OnceLock::new(),
        }
    }

    /// The answer to ShareGroupDescribe.
    pub fn describe(&self, topics: &Topics) -> described::DescribedGroup {
        let named = |(id, partitions): (&Uuid, &BTreeSet<i32>)| {
            let topic = described::TopicPartitions::default()
                .with_topic_id(*id)
                .with_topic_name(text(&topics.name(*id)?).into());
            Some(topic.with_partitions(partitions.iter().copied().collect()))
        };
        let members = self.members.iter().map(|(id, Member { subscription, current })| {
            let assigned = current.partitions.iter().filter_map(named).collect();
            described::Member::default()
                .with_member_id(text(id))
                .with_rack_id(subscription.rack_id.as_deref().map(text))
                .with_member_epoch(current.epoch)
                .with_client_id(text(&subscription.client_id))
                .with_client_host(text(&subscription.client_host))
                .with_subscribed_topic_names(subscription.topics.iter().map(|topic| text(topic).into()).collect())
                .with_assignment(described::Assignment::default().with_topic_partitions(assigned))
        });
        described::DescribedGroup::default()
            .with_group_id(text(&self.id).into())
            .with_group_state(text(self.state_name()))
            .with_group_epoch(self.epoch)
            .with_assignment_epoch(self.target_epoch)
            .with_assignor_name(text(ASSIGNOR))
            .with_members(members.collect())
    }

    fn session(&self, member: &str) -> Timer {
        Timer::ShareSession(self.id.clone(), member.into())
    }
}

impl ModernGroup for Group {
    fn kind(&self) -> GroupKind {
        GroupKind::Share
    }

    fn id(&self) -> &Arc<str> {
        &self.id
    }

    fn state_name(&self) -> &'static str {
        if self.members.is_empty() { "Empty" } else { "Stable" }
    }

    fn member_count(&self) -> usize {
        self.members.len()
    }

    fn is_subscribed_to(&self, topic: &str) -> bool {
        self.members.values().any(|member| member.subscription.topics.contains(topic))
    }

    fn check_commit(
        &self,
        _: &Commit<'_>,
        _: &mut dyn Iterator<Item = (Uuid, i32)>,
        _: &Topics,
    ) -> Result<(), CommitError> {
        Err(CommitError::GroupNotFound)
    }

    /// Its offsets are those of a group that does not exist: none.
    fn check_fetch(&self, _: Option<&str>, _: i32) -> Result<(), CommitError> {
        Ok(())
    }

    fn delete(&self, records: &mut Vec<Record>) {
        let gone = [Change::TargetEpoch(None), Change::States(None), Change::Epoch(None)];
        records.extend(gone.map(|change| self.record(change)));
    }

    fn topics(&self) -> BTreeSet<TopicKey> {
        let names: BTreeSet<_> = self.members.values().flat_map(|member| &member.subscription.topics).collect();
        let names = names.into_iter().map(|name| TopicKey::Name(name.as_str().into()));
        names.chain(self.states.topics().into_iter().map(TopicKey::Id)).collect()
    }

    fn topics_changed(&mut self) {
        self.coverage.take();
    }

    fn start_sessions(&self, now: i64, config: &GroupConfig, topics: &Topics, timers: &mut Timers) {
        let session_ms = config.session_timeout_ms(GroupKind::Share, topics.image(), &self.id);
        for id in self.members.keys() {
            timers.set_if_absent(self.session(id), now.saturating_add(session_ms.into()));
        }
    }
}

/// The partitions one by one.
pub(crate) fn each(partitions: &Partitions) -> impl Iterator<Item = (Uuid, i32)> {
    partitions.iter().flat_map(|(topic, indexes)| indexes.iter().map(|index| (*topic, *index)))
}

/// The opposite of [`each`].
pub(crate) fn by_topic(partitions: impl IntoIterator<Item = (Uuid, i32)>) -> Partitions {
    let mut topics = Partitions::new();
    partitions.into_iter().for_each(|(topic, index)| _ = topics.entry(topic).or_default().insert(index));
    topics
}
