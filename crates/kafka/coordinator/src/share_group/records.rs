//! A share group's records, written and replayed. A compacted log may lack any earlier record.

use super::{Current, Group, Partitions, States, Subscription};
use crate::record::Record;
use crate::record::share::{
    Change, GroupChange, ShareGroupCurrentMemberAssignmentTopicPartitions, ShareGroupCurrentMemberAssignmentValue,
    ShareGroupMemberMetadataValue, ShareGroupMetadataValue, ShareGroupTargetAssignmentMemberTopicPartition,
    ShareGroupTargetAssignmentMemberValue, ShareGroupTargetAssignmentMetadataValue,
};

/// The only state that a member of a share group has.
const STABLE: i8 = 0;

/// The epoch and time of a target assignment that is gone.
const NO_TARGET: (i32, i64) = (-1, 0);

impl Group {
    pub(super) fn record(&self, change: Change) -> Record {
        Record::ShareGroup(GroupChange { group: self.id.to_string(), change })
    }

    pub(super) fn epoch_record(&self, epoch: i32, metadata_hash: i64) -> Record {
        self.record(Change::Epoch(Some(ShareGroupMetadataValue { epoch, metadata_hash })))
    }

    pub(super) fn member_record(&self, member: &str, subscription: &Subscription) -> Record {
        let Subscription { rack_id, client_id, client_host, topics } = subscription.clone();
        let subscribed_topic_names = topics.into_iter().collect();
        let value = ShareGroupMemberMetadataValue { rack_id, client_id, client_host, subscribed_topic_names };
        self.record(Change::Member(member.to_owned(), Some(value)))
    }

    pub(super) fn target_epoch_record(&self, assignment_epoch: i32, assignment_timestamp: i64) -> Record {
        let value = ShareGroupTargetAssignmentMetadataValue { assignment_epoch, assignment_timestamp };
        self.record(Change::TargetEpoch(Some(value)))
    }

    pub(super) fn target_record(&self, member: &str, target: &Partitions) -> Record {
        let topics = target.iter().map(|(topic_id, partitions)| ShareGroupTargetAssignmentMemberTopicPartition {
            topic_id: *topic_id,
            partitions: partitions.iter().copied().collect(),
        });
        let value = ShareGroupTargetAssignmentMemberValue { topic_partitions: topics.collect() };
        self.record(Change::Target(member.to_owned(), Some(value)))
    }

    pub(super) fn current_record(&self, member: &str, current: &Current) -> Record {
        let topics = current.partitions.iter().map(|(topic_id, partitions)| {
            let partitions = partitions.iter().copied().collect();
            ShareGroupCurrentMemberAssignmentTopicPartitions { topic_id: *topic_id, partitions }
        });
        let value = ShareGroupCurrentMemberAssignmentValue {
            member_epoch: current.epoch,
            previous_member_epoch: current.previous_epoch,
            state: STABLE,
            assigned_partitions: topics.collect(),
        };
        self.record(Change::Current(member.to_owned(), Some(value)))
    }

    /// Applies a record. False if it said that the group is gone.
    pub(crate) fn replay(&mut self, change: &Change) -> bool {
        if !matches!(change, Change::Current(..) | Change::Epoch(_) | Change::TargetEpoch(_)) {
            self.coverage.take();
        }
        match change {
            Change::Epoch(None) => return false,
            Change::Epoch(Some(value)) => (self.epoch, self.metadata_hash) = (value.epoch, value.metadata_hash),
            Change::Member(id, Some(value)) => {
                self.members.entry(id.as_str().into()).or_default().subscription = Subscription {
                    rack_id: value.rack_id.clone(),
                    client_id: value.client_id.clone(),
                    client_host: value.client_host.clone(),
                    topics: value.subscribed_topic_names.iter().cloned().collect(),
                };
            }
            Change::Member(id, None) => _ = self.members.remove(id.as_str()),
            Change::TargetEpoch(value) => {
                let made = value.as_ref().map(|value| (value.assignment_epoch, value.assignment_timestamp));
                (self.target_epoch, self.target_made_at) = made.unwrap_or(NO_TARGET);
            }
            Change::Target(id, Some(value)) => {
                let topics = value.topic_partitions.iter().map(|topic| (topic.topic_id, &topic.partitions));
                self.target.insert(id.as_str().into(), partitions(topics));
            }
            Change::Target(id, None) => _ = self.target.remove(id.as_str()),
            Change::Current(id, Some(value)) => {
                let topics = value.assigned_partitions.iter().map(|topic| (topic.topic_id, &topic.partitions));
                self.members.entry(id.as_str().into()).or_default().current = Current {
                    epoch: value.member_epoch,
                    previous_epoch: value.previous_member_epoch,
                    partitions: partitions(topics),
                };
            }
            // The member's other tombstones follow.
            Change::Current(_, None) => {}
            Change::States(value) => self.states = value.as_ref().map(States::from_value).unwrap_or_default(),
        }
        true
    }
}

/// Apache Kafka also lists topics without partitions.
pub(super) fn partitions<'a>(topics: impl Iterator<Item = (uuid::Uuid, &'a Vec<i32>)>) -> Partitions {
    super::by_topic(topics.flat_map(|(topic, indexes)| indexes.iter().map(move |index| (topic, *index))))
}
