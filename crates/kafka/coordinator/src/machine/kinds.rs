//! Which kind of group an id has. The only file that lists all the coordinator's maps of groups.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::GroupCoordinator;
use crate::group_kind::GroupKind;
use crate::modern::ModernGroup;
use crate::record::Record;
use crate::topic_index::{TopicIndex, TopicKey};

impl GroupCoordinator {
    /// The kind of the group with this id, if there is one.
    pub fn kind_of(&self, id: &str) -> Option<GroupKind> {
        self.modern(id).map(ModernGroup::kind).or_else(|| self.groups.contains_key(id).then_some(GroupKind::Classic))
    }

    /// The group with this id, unless it is a classic one.
    pub(super) fn modern(&self, id: &str) -> Option<&dyn ModernGroup> {
        (self.consumer_groups.get(id).map(|group| group as &dyn ModernGroup))
            .or_else(|| Some(self.share_groups.get(id)?))
            .or_else(|| Some(self.streams_groups.get(id)?))
    }

    pub(super) fn modern_groups(&self) -> impl Iterator<Item = &dyn ModernGroup> {
        (self.consumer_groups.values().map(|group| group as &dyn ModernGroup))
            .chain(self.share_groups.values().map(|group| group as &dyn ModernGroup))
            .chain(self.streams_groups.values().map(|group| group as &dyn ModernGroup))
    }

    pub(super) fn modern_mut(&mut self, id: &str) -> Option<&mut dyn ModernGroup> {
        (self.consumer_groups.get_mut(id).map(|group| group as &mut dyn ModernGroup))
            .or(self.share_groups.get_mut(id).map(|group| group as &mut dyn ModernGroup))
            .or(self.streams_groups.get_mut(id).map(|group| group as &mut dyn ModernGroup))
    }

    /// A record may have changed the topics of this group, or removed it.
    pub(super) fn note_replayed(&mut self, id: &str) {
        match self.modern(id) {
            Some(_) => self.topic_index.mark_outdated(id),
            None => self.topic_index.remove(id),
        }
    }

    /// The groups that one of these topics concerns, apart from classic ones.
    pub(super) fn groups_of_topics(&mut self, topics: Vec<TopicKey>) -> BTreeSet<Arc<str>> {
        if topics.is_empty() {
            return BTreeSet::new();
        }
        for id in self.topic_index.take_outdated() {
            let topics = self.modern(&id).map(ModernGroup::topics).unwrap_or_default();
            self.topic_index.set(id, topics);
        }
        self.topic_index.groups_of(topics.into_iter())
    }

    pub(super) fn clear_modern_groups(&mut self) {
        self.topic_index = TopicIndex::default();
        self.consumer_groups.clear();
        self.share_groups.clear();
        self.streams_groups.clear();
    }

    /// Sets the timers of the group with this id, unless it is a classic one.
    pub(super) fn start_modern_sessions(&mut self, id: &str, now: i64) {
        let mut timers = std::mem::take(&mut self.timers);
        if let Some(group) = self.modern(id) {
            group.start_sessions(now, &self.config, &self.topics, &mut timers);
        }
        self.timers = timers;
    }

    /// The first record of a group that is not classic is replayed: returns its id. Offsets alone, which compaction may
    /// have left in front of it, made a classic group of it.
    pub(super) fn displace_classic(&mut self, id: &str) -> Arc<str> {
        if let Some(classic) = self.groups.remove(id) {
            classic.cancel_timers(&mut self.timers);
        }
        id.into()
    }

    /// The tombstones of an empty group that expires, or that a classic group replaces.
    pub(super) fn tombstones_if_empty(&self, id: &str) -> Vec<Record> {
        let mut records = Vec::new();
        if let Some(group) = self.modern(id).filter(|group| group.kind().has_offsets() && group.member_count() == 0) {
            group.delete(&mut records);
        }
        records
    }
}

#[cfg(test)]
mod tests {
    use andiron_replication::machine::StateMachine as _;
    use andiron_simulator::Random;

    use super::*;
    use crate::record::consumer::ConsumerGroupMemberMetadataValue;
    use crate::record::share::ShareGroupMemberMetadataValue;
    use crate::record::{membership, share};

    /// A member subscribes or leaves, or its group is deleted. Groups with even numbers are share groups.
    fn arbitrary_record(random: &mut Random) -> Record {
        let (number, member) = (random.below(6), random.below(3).to_string());
        let topics = (!random.one_in(3)).then(|| vec![random.below(8).to_string()]);
        let (group, is_deleted) = (number.to_string(), random.one_in(10));
        if number % 2 == 0 {
            let value = topics.map(|subscribed_topic_names| ShareGroupMemberMetadataValue {
                subscribed_topic_names,
                ..Default::default()
            });
            let change = if is_deleted { share::Change::Epoch(None) } else { share::Change::Member(member, value) };
            return Record::ShareGroup(share::GroupChange { group, change });
        }
        let value = topics.map(|subscribed_topic_names| ConsumerGroupMemberMetadataValue {
            subscribed_topic_names,
            ..Default::default()
        });
        let change =
            if is_deleted { membership::Change::Epoch(None) } else { membership::Change::Member(member, value) };
        Record::ConsumerGroup(membership::GroupChange { group, change })
    }

    #[test]
    fn a_topic_that_changes_visits_exactly_the_groups_that_read_it() {
        let (mut machine, mut random) = (GroupCoordinator::new(Default::default()), Random::new(1));
        for offset in 0..5_000 {
            machine.replay(offset, &arbitrary_record(&mut random));
            if random.one_in(3) {
                let topic = random.below(8).to_string();
                let readers = machine.modern_groups().filter(|group| group.is_subscribed_to(&topic));
                let readers: BTreeSet<_> = readers.map(|group| group.id().clone()).collect();
                assert_eq!(machine.groups_of_topics(vec![TopicKey::Name(topic.into())]), readers);
            }
        }
    }
}
