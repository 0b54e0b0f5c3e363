//! Stores committed offsets, including those of open transactions. Membership is validated elsewhere.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use andiron_protocol::ErrorCode;
use andiron_protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartitions, OffsetFetchResponseTopics,
};
use uuid::Uuid;

use crate::effects::{GroupOffsets, text};
use crate::record::Record;
use crate::record::classic::{OffsetCommitKey, OffsetCommitValue};

/// The offset that stands for none.
const NO_OFFSET: i64 = -1;

/// The leader epoch that stands for none.
const NO_EPOCH: i32 = -1;

/// In memory, the topic id of an offset whose topic was deleted. No topic has it.
const DELETED_TOPIC: Uuid = Uuid::max();

/// One committed offset.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct CommittedOffset {
    pub offset: i64,
    leader_epoch: i32,
    metadata: Arc<str>,
    pub commit_timestamp: i64,
    /// -1 unless the client asked for a retention of its own.
    pub expire_timestamp: i64,
    topic_id: Uuid,
    /// Where in the log it lies: of two commits the later one counts, also if a transaction ends in between.
    record_offset: i64,
}

impl CommittedOffset {
    fn from_value(record_offset: i64, value: &OffsetCommitValue) -> Self {
        Self {
            offset: value.offset,
            leader_epoch: value.leader_epoch,
            metadata: value.metadata.as_str().into(),
            commit_timestamp: value.commit_timestamp,
            expire_timestamp: value.expire_timestamp,
            topic_id: value.topic_id,
            record_offset,
        }
    }

    /// False if it was committed for another topic of the same name. A nil id stands for any.
    pub fn is_of(&self, topic_id: Uuid) -> bool {
        self.topic_id.is_nil() || topic_id.is_nil() || self.topic_id == topic_id
    }
}

type Partitions = BTreeMap<i32, CommittedOffset>;
type Topics = BTreeMap<Arc<str>, Partitions>;
type OffsetKey = (Arc<str>, Arc<str>, i32);

/// The offsets of all groups of a coordinator.
#[derive(Debug, Default)]
pub(crate) struct Offsets {
    groups: BTreeMap<Arc<str>, Topics>,
    /// The groups that have an offset of each topic.
    by_topic: BTreeMap<Arc<str>, BTreeSet<Arc<str>>>,
    /// Written by producers whose transaction is open.
    open: BTreeMap<i64, BTreeMap<OffsetKey, CommittedOffset>>,
    /// Where offsets may have [`DELETED_TOPIC`].
    marked: BTreeSet<OffsetKey>,
}

impl Offsets {
    /// A record of the log, with its place there.
    pub fn replay(&mut self, record_offset: i64, key: &OffsetCommitKey, value: Option<&OffsetCommitValue>) {
        match value {
            Some(value) => self.put(
                key.group.as_str().into(),
                key.topic.as_str().into(),
                key.partition,
                CommittedOffset::from_value(record_offset, value),
            ),
            None => {
                self.take(&key.group, &key.topic, key.partition);
                // What open transactions have written before goes with it.
                let place = (key.group.as_str().into(), key.topic.as_str().into(), key.partition);
                self.open.values_mut().for_each(|offsets| _ = offsets.remove(&place));
                self.open.retain(|_, offsets| !offsets.is_empty());
                self.marked.remove(&place);
            }
        }
    }

    /// Replays a transactional offset, which becomes visible when the transaction commits.
    pub fn replay_open(&mut self, record_offset: i64, producer: i64, key: &OffsetCommitKey, value: &OffsetCommitValue) {
        let place = (key.group.as_str().into(), key.topic.as_str().into(), key.partition);
        self.open.entry(producer).or_default().insert(place, CommittedOffset::from_value(record_offset, value));
    }

    /// The producer's transaction has ended. Names the groups that have offsets by it.
    pub fn end_transaction(&mut self, producer: i64, committed: bool) -> BTreeSet<Arc<str>> {
        let mut groups = BTreeSet::new();
        for ((group, topic, partition), offset) in self.open.remove(&producer).unwrap_or_default() {
            let earlier = self.get(&group, &topic, partition);
            if committed && earlier.is_none_or(|earlier| earlier.record_offset < offset.record_offset) {
                groups.insert(group.clone());
                self.put(group, topic, partition, offset);
            }
        }
        groups
    }

    fn put(&mut self, group: Arc<str>, topic: Arc<str>, partition: i32, offset: CommittedOffset) {
        let partitions = self.groups.entry(group.clone()).or_default().entry(topic.clone()).or_default();
        if partitions.is_empty() {
            self.by_topic.entry(topic).or_default().insert(group);
        }
        partitions.insert(partition, offset);
    }

    fn take(&mut self, group: &str, topic: &str, partition: i32) {
        let Some(topics) = self.groups.get_mut(group) else { return };
        if let Some(partitions) = topics.get_mut(topic) {
            partitions.remove(&partition);
            if partitions.is_empty() {
                topics.remove(topic);
                if self.by_topic.get_mut(topic).is_some_and(|groups| groups.remove(group) && groups.is_empty()) {
                    self.by_topic.remove(topic);
                }
            }
        }
        if topics.is_empty() {
            self.groups.remove(group);
        }
    }

    /// The offset, if one is committed.
    pub fn get(&self, group: &str, topic: &str, partition: i32) -> Option<&CommittedOffset> {
        self.groups.get(group)?.get(topic)?.get(&partition)
    }

    /// All offsets of a group.
    pub fn of_group(&self, group: &str) -> impl Iterator<Item = (&Arc<str>, i32, &CommittedOffset)> {
        let topics = self.groups.get(group).into_iter().flatten();
        topics.flat_map(|(topic, partitions)| partitions.iter().map(move |(at, offset)| (topic, *at, offset)))
    }

    /// Whether a transaction that has not ended has offsets of the group.
    pub fn has_open(&self, group: &str) -> bool {
        self.open.values().any(|offsets| offsets.keys().any(|(owner, ..)| &**owner == group))
    }

    /// Whether a transaction that has not ended has an offset of the partition.
    pub fn is_open(&self, group: &str, topic: &str, partition: i32) -> bool {
        let here = |(owner, of, at): &OffsetKey| *at == partition && &**owner == group && &**of == topic;
        self.open.values().any(|offsets| offsets.keys().any(here))
    }

    /// Removes the committed offsets of topics that are gone or were created again. `topic_id` looks up a name.
    pub fn tombstones_of_deleted_topics(
        &self,
        topic_id: impl Fn(&str) -> Option<Uuid>,
    ) -> impl Iterator<Item = Record> {
        let all = self.groups.keys().flat_map(|group| self.of_group(group).map(move |offset| (group, offset)));
        all.filter_map(move |(group, (topic, partition, offset))| {
            // A tombstone would also remove what an open transaction has committed for the new topic.
            let is_kept = |id| offset.is_of(id) || self.is_open(group, topic, partition);
            (!topic_id(topic).is_some_and(is_kept)).then(|| Record::offset_tombstone(group, topic, partition))
        })
    }

    /// Removes what the partition has, in every group and in open transactions.
    pub fn tombstones_of_partition(&self, topic: &str, partition: i32, records: &mut Vec<Record>) {
        let committed = self.by_topic.get(topic).into_iter().flatten();
        let committed = committed.filter(|group| self.get(group, topic, partition).is_some());
        let open = self.open.values().flat_map(BTreeMap::keys);
        let open = open.filter(|(_, of, at)| *at == partition && &**of == topic);
        let groups: BTreeSet<_> = committed.chain(open.map(|(group, ..)| group)).collect();
        records.extend(groups.into_iter().map(|group| Record::offset_tombstone(group, topic, partition)));
    }

    /// Marks the offsets that [`Offsets::tombstones_of_partition`] removes. Until the log has accepted that, they do not count
    /// for a new topic of the same name, even if they were committed without a topic id.
    pub fn mark_deleted(&mut self, key: &OffsetCommitKey) {
        let place = (key.group.as_str().into(), key.topic.as_str().into(), key.partition);
        let topics = self.groups.get_mut(key.group.as_str());
        let committed = topics.and_then(|topics| topics.get_mut(key.topic.as_str())?.get_mut(&key.partition));
        let open = self.open.values_mut().filter_map(|offsets| offsets.get_mut(&place));
        open.chain(committed).for_each(|offset| offset.topic_id = DELETED_TOPIC);
        self.marked.insert(place);
    }

    /// Whether a marked offset may still lack its tombstone.
    pub fn has_marked(&self) -> bool {
        !self.marked.is_empty()
    }

    /// Removes up to `count_max` of the marked offsets that are left.
    pub fn tombstones_of_marked(&mut self, count_max: usize) -> Vec<Record> {
        let mut marked = std::mem::take(&mut self.marked);
        let mut records = Vec::new();
        marked.retain(|place @ (group, topic, partition)| {
            let open = self.open.values().filter_map(|offsets| offsets.get(place));
            let all = open.chain(self.get(group, topic, *partition));
            let (old, new): (Vec<_>, Vec<_>) = all.partition(|offset| offset.topic_id == DELETED_TOPIC);
            // A tombstone would also remove what was committed for the new topic.
            if !old.is_empty() && new.is_empty() && records.len() < count_max {
                records.push(Record::offset_tombstone(group, topic, *partition));
            }
            !old.is_empty()
        });
        self.marked = marked;
        records
    }

    /// Removes all that a group has, also in open transactions.
    pub fn tombstones_of_group(&self, group: &str, records: &mut Vec<Record>) {
        let open = self.open.values().flat_map(BTreeMap::keys).filter(|(owner, ..)| &**owner == group);
        let open = open.map(|(_, topic, at)| (topic, *at));
        let places: BTreeSet<_> = self.of_group(group).map(|(topic, at, _)| (topic, at)).chain(open).collect();
        records.extend(places.into_iter().map(|(topic, at)| Record::offset_tombstone(group, topic, at)));
    }

    /// The answer to OffsetFetch: the partitions asked for, or all that have an offset. It leaves out the offsets of an
    /// earlier topic of the same name, whose tombstones the log may have refused. `topic_id` looks up a name.
    pub fn fetch(&self, asked: &GroupOffsets, topic_id: impl Fn(&str) -> Option<Uuid>) -> OffsetFetchResponseGroup {
        let group = asked.group.group_id.as_str();
        let answer = |topic: &str, partition: i32, offset: Option<&CommittedOffset>| {
            let plain = OffsetFetchResponsePartitions::default()
                .with_partition_index(partition)
                .with_committed_offset(NO_OFFSET)
                .with_committed_leader_epoch(NO_EPOCH)
                .with_metadata(Some(text("")));
            match offset {
                _ if asked.require_stable && self.is_open(group, topic, partition) => {
                    plain.with_error_code(ErrorCode::UnstableOffsetCommit.code())
                }
                Some(offset) => plain
                    .with_committed_offset(offset.offset)
                    .with_committed_leader_epoch(offset.leader_epoch)
                    .with_metadata(Some(text(&offset.metadata))),
                None => plain,
            }
        };
        let topics = match &asked.group.topics {
            Some(topics) => topics
                .iter()
                .map(|topic| {
                    let id = if topic.topic_id.is_nil() {
                        topic_id(topic.name.as_str()).unwrap_or_default()
                    } else {
                        topic.topic_id
                    };
                    let offset = |at| self.get(group, &topic.name, at).filter(|offset| offset.is_of(id));
                    let each = topic.partition_indexes.iter().map(|at| answer(&topic.name, *at, offset(*at)));
                    OffsetFetchResponseTopics::default()
                        .with_name(topic.name.clone())
                        .with_topic_id(topic.topic_id)
                        .with_partitions(each.collect())
                })
                .collect(),
            None => self
                .groups
                .get(group)
                .into_iter()
                .flatten()
                .map(|(topic, partitions)| {
                    let id = topic_id(topic).unwrap_or_default();
                    let current = partitions.iter().filter(|(_, offset)| offset.is_of(id));
                    let each = current.map(|(at, offset)| answer(topic, *at, Some(offset)));
                    OffsetFetchResponseTopics::default().with_name(text(topic).into()).with_partitions(each.collect())
                })
                .filter(|topic| !topic.partitions.is_empty())
                .collect(),
        };
        OffsetFetchResponseGroup::default().with_group_id(asked.group.group_id.clone()).with_topics(topics)
    }

    /// Forgets everything.
    pub fn clear(&mut self) {
        *self = Self::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offsets_of_deleted_and_recreated_topics_get_tombstones() {
        let mut offsets = Offsets::default();
        for (topic, id) in [("deleted", 0), ("recreated", 1), ("unchanged", 2), ("without-id", 0)] {
            let value = OffsetCommitValue { topic_id: Uuid::from_u128(id), ..OffsetCommitValue::default() };
            offsets.replay(0, &OffsetCommitKey::new("g", topic, 0), Some(&value));
        }
        let tombstones = offsets.tombstones_of_deleted_topics(|name| (name != "deleted").then(|| Uuid::from_u128(2)));
        let expected = ["deleted", "recreated"].map(|topic| Record::offset_tombstone("g", topic, 0));
        assert_eq!(tombstones.collect::<Vec<_>>(), expected);
    }

    #[test]
    fn a_marked_offset_is_of_no_new_topic_and_is_removed_after_the_abort_of_its_successor() {
        let mut offsets = Offsets::default();
        let key = OffsetCommitKey::new("g", "t", 0);
        offsets.replay(0, &key, Some(&OffsetCommitValue::default()));
        offsets.mark_deleted(&key);
        assert!(!offsets.get("g", "t", 0).unwrap().is_of(Uuid::from_u128(2)));

        offsets.replay_open(1, 7, &key, &OffsetCommitValue::default());
        assert_eq!(offsets.tombstones_of_marked(9), []);
        offsets.end_transaction(7, false);
        assert_eq!(offsets.tombstones_of_marked(9), [Record::offset_tombstone("g", "t", 0)]);
        offsets.replay(2, &key, None);
        assert!(!offsets.has_marked());
    }
}
