//! What the kinds of groups have in common whose members are assigned their work by the broker: all but classic ones.

use std::collections::BTreeSet;
use std::sync::Arc;

use uuid::Uuid;

use crate::config::GroupConfig;
use crate::effects::Effects;
use crate::error::CommitError;
use crate::events::GroupEvent;
use crate::group_kind::GroupKind;
use crate::record::Record;
use crate::timers::Timers;
use crate::topic_filter::TopicFilter;
use crate::topic_index::TopicKey;
use crate::topics::Topics;

/// An OffsetCommit or TxnOffsetCommit, as far as its group judges it.
pub(crate) struct Commit<'a> {
    pub member: &'a str,
    pub instance: Option<&'a str>,
    pub epoch: i32,
    pub version: i16,
    pub transactional: bool,
}

/// A group that is not classic, as the requests see it that are for groups of any kind.
pub(crate) trait ModernGroup {
    fn kind(&self) -> GroupKind;

    fn id(&self) -> &Arc<str>;

    /// Kafka's name of its state.
    fn state_name(&self) -> &'static str;

    fn member_count(&self) -> usize;

    /// Whether a member reads the topic, so that its offsets are neither deleted nor expire.
    fn is_subscribed_to(&self, topic: &str) -> bool;

    /// Whether the offsets of all these partitions may be committed. One that may not refuses them all.
    fn check_commit(
        &self,
        commit: &Commit<'_>,
        partitions: &mut dyn Iterator<Item = (Uuid, i32)>,
        topics: &Topics,
    ) -> Result<(), CommitError>;

    /// Validates the member that an OffsetFetch names.
    fn check_fetch(&self, member: Option<&str>, epoch: i32) -> Result<(), CommitError>;

    /// Adds the records that remove the group.
    fn delete(&self, records: &mut Vec<Record>);

    /// The topics that concern it. Only its records change them.
    fn topics(&self) -> BTreeSet<TopicKey>;

    /// A topic whose name is among [`ModernGroup::topics`] came, went or changed.
    fn topics_changed(&mut self);

    /// Sets the group's timers after loading, and after a failed append, whose decision may have cancelled some.
    fn start_sessions(&self, now: i64, config: &GroupConfig, topics: &Topics, timers: &mut Timers);
}

/// The coordinator's state that a group needs, and the group's tentative changes.
pub(crate) struct GroupContext<'a> {
    pub now: i64,
    pub config: &'a GroupConfig,
    pub topics: &'a Topics,
    /// The topics that the client of a joining or heartbeating member may describe.
    pub visible_topics: TopicFilter,
    pub timers: &'a mut Timers,
    pub records: Vec<Record>,
    pub events: Vec<GroupEvent>,
}

impl<'a> GroupContext<'a> {
    pub fn new(now: i64, config: &'a GroupConfig, topics: &'a Topics, timers: &'a mut Timers) -> Self {
        Self {
            now,
            config,
            topics,
            visible_topics: TopicFilter::default(),
            timers,
            records: Vec::new(),
            events: Vec::new(),
        }
    }

    /// Whether a group whose last target assignment has this timestamp (0 for none) may compute another.
    pub fn may_assign(&self, kind: GroupKind, group: &str, made_at: i64) -> bool {
        let interval_ms = self.config.assignment_interval_ms(kind, self.topics.image(), group);
        made_at == 0 || interval_ms == 0 || self.timers.since(made_at, self.now) >= interval_ms.into()
    }

    /// Adds the records and events to the decision. A refused request drops the context instead.
    pub fn finish(self, out: &mut Effects) {
        out.records.extend(self.records);
        out.events.extend(self.events);
    }
}
