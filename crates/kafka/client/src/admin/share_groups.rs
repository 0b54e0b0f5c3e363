//! Describes share groups (KIP-932), and lists, alters and deletes their start offsets.

use andiron_protocol::error::ErrorCode;
use andiron_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use andiron_protocol::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use andiron_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use andiron_protocol::messages::share_group_describe_response::Member;
use andiron_protocol::messages::{
    AlterShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequest, GroupId,
    ShareGroupDescribeRequest, TopicName,
};

use super::groups::by_topic;
use super::routing::{call_node, only_group, result_of, text};
use super::{Admin, GroupDescription, GroupMember, Outcome, Refusal};
use crate::cluster::TopicPartition;
use crate::coordinator::CoordinatorType;
use crate::error::AdminError;

/// How far a share group has got in a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShareOffset {
    /// The first record that is neither acknowledged nor archived.
    pub start_offset: i64,
    /// The leader epoch with which the state was last written.
    pub leader_epoch: Option<i32>,
    /// The records that are not yet acknowledged or archived (KIP-1226), if the broker knows.
    pub lag: Option<i64>,
}

/// The partitions of a share group. One that no member has fetched from yet has no offset.
pub type ShareOffsets = Vec<(TopicPartition, Option<ShareOffset>)>;

impl Admin {
    /// Describes a share group. Its members have no target assignment.
    pub async fn describe_share_group(&self, group: &str) -> Result<Result<GroupDescription, Refusal>, AdminError> {
        self.at_coordinator(CoordinatorType::Group, group, |node| async move {
            let request = |_| ShareGroupDescribeRequest::default().with_group_ids(vec![GroupId(text(group))]);
            let response = call_node(&self.client, "describeShareGroups", &node.address, request).await?;
            let found = only_group(response.groups, group)?;
            Ok(result_of(found.error_code, found.error_message).map(|()| GroupDescription {
                group: group.to_owned(),
                state: found.group_state.to_string(),
                protocol_type: "share".to_owned(),
                assignor: found.assignor_name.to_string(),
                coordinator: node,
                members: found.members.iter().map(of_member).collect(),
                epoch: Some(found.group_epoch),
                target_assignment_epoch: Some(found.assignment_epoch),
            }))
        })
        .await
    }

    /// The start offsets of a share group, in order. As in Java, a partition with an error is left out.
    pub async fn share_group_offsets(&self, group: &str) -> Result<Result<ShareOffsets, Refusal>, AdminError> {
        self.at_coordinator(CoordinatorType::Group, group, |node| async move {
            let request = |_| {
                let all = DescribeShareGroupOffsetsRequestGroup::default().with_topics(None);
                DescribeShareGroupOffsetsRequest::default().with_groups(vec![all.with_group_id(GroupId(text(group)))])
            };
            let response = call_node(&self.client, "describeShareGroupOffsets", &node.address, request).await?;
            let found = only_group(response.groups, group)?;

            let mut offsets = ShareOffsets::new();
            for topic in &found.topics {
                for p in topic.partitions.iter().filter(|p| p.error_code == ErrorCode::None.code()) {
                    let offset = (p.start_offset >= 0).then_some(ShareOffset {
                        start_offset: p.start_offset,
                        leader_epoch: (p.leader_epoch >= 0).then_some(p.leader_epoch),
                        lag: (p.lag >= 0).then_some(p.lag),
                    });
                    offsets.push((TopicPartition::new(topic.topic_name.as_str(), p.partition_index), offset));
                }
            }
            offsets.sort_by(|(a, _), (b, _)| a.cmp(b));
            Ok(result_of(found.error_code, found.error_message).map(|()| offsets))
        })
        .await
    }

    /// Sets start offsets of a share group without members, which is created if it does not exist.
    pub async fn alter_share_group_offsets(
        &self,
        group: &str,
        offsets: &[(TopicPartition, i64)],
    ) -> Result<Result<Vec<Outcome<TopicPartition>>, Refusal>, AdminError> {
        let request = |_| {
            let partition = |(index, offset)| {
                AlterShareGroupOffsetsRequestPartition::default().with_partition_index(index).with_start_offset(offset)
            };
            let topics = by_topic(offsets.iter().map(|(partition, offset)| (partition, *offset)));
            let topics = topics.into_iter().map(|(topic, partitions)| {
                AlterShareGroupOffsetsRequestTopic::default()
                    .with_topic_name(TopicName(text(&topic)))
                    .with_partitions(partitions.into_iter().map(partition).collect())
            });
            AlterShareGroupOffsetsRequest::default().with_group_id(GroupId(text(group))).with_topics(topics.collect())
        };

        self.at_coordinator(CoordinatorType::Group, group, |node| async move {
            let response = call_node(&self.client, "alterShareGroupOffsets", &node.address, request).await?;
            let mut outcomes = Vec::new();
            for topic in response.responses {
                outcomes.extend(topic.partitions.into_iter().map(|p| Outcome {
                    resource: TopicPartition::new(topic.topic_name.as_str(), p.partition_index),
                    result: result_of(p.error_code, p.error_message),
                }));
            }
            Ok(result_of(response.error_code, response.error_message).map(|()| outcomes))
        })
        .await
    }

    /// Deletes all that a share group without members has stored about some topics.
    pub async fn delete_share_group_offsets(
        &self,
        group: &str,
        topics: &[String],
    ) -> Result<Result<Vec<Outcome<String>>, Refusal>, AdminError> {
        let request = |_| {
            let topic =
                |name: &String| DeleteShareGroupOffsetsRequestTopic::default().with_topic_name(TopicName(text(name)));
            DeleteShareGroupOffsetsRequest::default()
                .with_group_id(GroupId(text(group)))
                .with_topics(topics.iter().map(topic).collect())
        };

        self.at_coordinator(CoordinatorType::Group, group, |node| async move {
            let response = call_node(&self.client, "deleteShareGroupOffsets", &node.address, request).await?;
            let outcomes = response.responses.into_iter().map(|topic| Outcome {
                resource: topic.topic_name.to_string(),
                result: result_of(topic.error_code, topic.error_message),
            });
            Ok(result_of(response.error_code, response.error_message).map(|()| outcomes.collect()))
        })
        .await
    }
}

fn of_member(member: &Member) -> GroupMember {
    let assignment = member.assignment.topic_partitions.iter().flat_map(|topic| {
        topic.partitions.iter().map(|partition| TopicPartition::new(topic.topic_name.as_str(), *partition))
    });
    GroupMember {
        member_id: member.member_id.to_string(),
        instance_id: None,
        client_id: member.client_id.to_string(),
        client_host: member.client_host.to_string(),
        assignment: assignment.collect(),
        target_assignment: None,
        epoch: Some(member.member_epoch),
        upgraded: None,
    }
}
