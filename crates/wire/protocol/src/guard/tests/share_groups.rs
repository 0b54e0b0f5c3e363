//! Requests for share groups in which every array has elements.

use super::*;

pub(super) fn sample(key: ApiKey) -> Option<crate::messages::RequestKind> {
    use crate::messages::{
        alter_share_group_offsets_request as alter, describe_share_group_offsets_request as describe,
    };
    Some(match key {
        ApiKey::ShareGroupHeartbeat => {
            ShareGroupHeartbeatRequest::default().with_subscribed_topic_names(Some(vec![text("jobs").into()])).into()
        }
        ApiKey::ShareGroupDescribe => {
            ShareGroupDescribeRequest::default().with_group_ids(vec![text("g").into()]).into()
        }
        ApiKey::DescribeShareGroupOffsets => {
            let topic = describe::DescribeShareGroupOffsetsRequestTopic::default().with_partitions(vec![1, 2]);
            let group = |topics| describe::DescribeShareGroupOffsetsRequestGroup::default().with_topics(topics);
            DescribeShareGroupOffsetsRequest::default().with_groups(vec![group(None), group(Some(vec![topic]))]).into()
        }
        ApiKey::AlterShareGroupOffsets => {
            let topic =
                alter::AlterShareGroupOffsetsRequestTopic::default().with_partitions(vec![Default::default(); 2]);
            AlterShareGroupOffsetsRequest::default().with_topics(vec![topic]).into()
        }
        ApiKey::DeleteShareGroupOffsets => {
            DeleteShareGroupOffsetsRequest::default().with_topics(vec![Default::default(); 2]).into()
        }
        _ => return None,
    })
}
