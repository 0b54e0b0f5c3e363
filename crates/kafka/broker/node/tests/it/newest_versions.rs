//! What the newest versions of the APIs mean, beyond their layout.

use andiron_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use andiron_protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use andiron_protocol::messages::{
    ApiVersionsRequest, FindCoordinatorRequest, GroupId, OffsetCommitRequest, OffsetFetchRequest,
    UnregisterControllerRequest,
};
use andiron_protocol::{ErrorCode, Uuid};

use crate::node::{Fixture, text};

#[test]
fn offsets_are_committed_and_fetched_by_topic_id() {
    let f = Fixture::new();
    let (known, unknown) = (f.metadata(&["orders"]).topics[0].topic_id, Uuid::from_u128(7));
    let (group, no_such_id) = (GroupId(text("g")), ErrorCode::UnknownTopicId.code());
    f.ask(0, &FindCoordinatorRequest::default().with_key(text("g")));

    let partition = OffsetCommitRequestPartition::default().with_committed_offset(9);
    let topic = |id| OffsetCommitRequestTopic::default().with_topic_id(id).with_partitions(vec![partition.clone()]);
    let commit = OffsetCommitRequest::default().with_group_id(group.clone());
    let committed = f.ask(10, &commit.with_topics([unknown, known, Uuid::nil()].map(topic).to_vec())).topics;
    let codes: Vec<_> = committed.iter().map(|topic| (topic.topic_id, topic.partitions[0].error_code)).collect();
    assert_eq!(codes, [(unknown, no_such_id), (known, 0), (Uuid::nil(), no_such_id)]);

    let fetch = |topics| {
        let asked = OffsetFetchRequestGroup::default().with_group_id(group.clone()).with_topics(topics);
        let topics = f.ask(10, &OffsetFetchRequest::default().with_groups(vec![asked])).groups.remove(0).topics;
        let found = topics.iter().map(|t| (t.topic_id, t.partitions[0].committed_offset, t.partitions[0].error_code));
        found.collect::<Vec<_>>()
    };
    let topic = |id| OffsetFetchRequestTopics::default().with_topic_id(id).with_partition_indexes(vec![0]);
    assert_eq!(fetch(Some(vec![topic(unknown), topic(known)])), [(known, 9, 0), (unknown, -1, no_such_id)]);
    assert_eq!(fetch(None), [(known, 9, 0)]);
}

#[test]
fn a_client_that_means_another_cluster_or_broker_is_told_to_bootstrap_again() {
    let f = Fixture::new();
    let own = f.metadata(&[]).cluster_id;
    for (cluster, node, expected) in [
        (None, -1, ErrorCode::None),
        (own.clone(), 1, ErrorCode::None),
        (own.clone(), 2, ErrorCode::RebootstrapRequired),
        (Some(text("other")), 1, ErrorCode::RebootstrapRequired),
        (own, -1, ErrorCode::InvalidRequest),
        (None, 1, ErrorCode::InvalidRequest),
    ] {
        let request =
            ApiVersionsRequest::default().with_client_software_name(text("it")).with_client_software_version(text("1"));
        let request = request.with_cluster_id(cluster).with_node_id(node);
        assert_eq!(f.ask(5, &request).error_code, expected.code(), "{request:?}");
    }
}

#[test]
fn the_active_controller_is_not_unregistered() {
    let response = Fixture::new().ask(0, &UnregisterControllerRequest::default().with_controller_id(1));
    assert_eq!(response.error_code, ErrorCode::InvalidRequest.code());
}
