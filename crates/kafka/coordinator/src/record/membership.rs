//! The records of a consumer group (KIP-848), key types 3 to 8 and 16: group, members, target and current assignments.

use super::changes::group_changes;
use super::consumer::{
    ConsumerGroupCurrentMemberAssignmentKey, ConsumerGroupCurrentMemberAssignmentValue, ConsumerGroupMemberMetadataKey,
    ConsumerGroupMemberMetadataValue, ConsumerGroupMetadataKey, ConsumerGroupMetadataValue,
    ConsumerGroupPartitionMetadataKey, ConsumerGroupPartitionMetadataValue, ConsumerGroupRegularExpressionKey,
    ConsumerGroupRegularExpressionValue, ConsumerGroupTargetAssignmentMemberKey,
    ConsumerGroupTargetAssignmentMemberValue, ConsumerGroupTargetAssignmentMetadataKey,
    ConsumerGroupTargetAssignmentMetadataValue,
};

group_changes! {
    /// The epoch of the group.
    3 Epoch: ConsumerGroupMetadataKey => ConsumerGroupMetadataValue;
    /// The topics as Kafka before 4.1 wrote them down; only ever removed here.
    4 Topics: ConsumerGroupPartitionMetadataKey => ConsumerGroupPartitionMetadataValue;
    /// A member and what it wants.
    5 Member(member_id): ConsumerGroupMemberMetadataKey => ConsumerGroupMemberMetadataValue;
    /// For which epoch the target assignment was made.
    6 TargetEpoch: ConsumerGroupTargetAssignmentMetadataKey => ConsumerGroupTargetAssignmentMetadataValue;
    /// What a member is to have.
    7 Target(member_id): ConsumerGroupTargetAssignmentMemberKey => ConsumerGroupTargetAssignmentMemberValue;
    /// What a member has.
    8 Current(member_id): ConsumerGroupCurrentMemberAssignmentKey => ConsumerGroupCurrentMemberAssignmentValue;
    /// The topics that a pattern matches.
    16 Pattern(regular_expression): ConsumerGroupRegularExpressionKey => ConsumerGroupRegularExpressionValue;
}
