//! DescribeQuorum: the voters of the metadata log, its leader and each replica's log end offset.

use andiron_broker_context::response::Responder;
use andiron_broker_handlers::call::Call;
use andiron_broker_quorum::{LeaderRequest, LeaderResponse};
use andiron_metadata::controller::METADATA_TOPIC;
use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::describe_quorum_request::TopicData as RequestedTopic;
use andiron_protocol::messages::describe_quorum_response::{PartitionData, TopicData};
use andiron_protocol::messages::{DescribeQuorumRequest, DescribeQuorumResponse};
use andiron_protocol::{ErrorCode, Uuid};
use andiron_replication::quorum::wire;

pub(crate) fn handle(call: &Call<'_>, request: DescribeQuorumRequest, responder: Responder) {
    // Errors have a message from version 2 on.
    let message = |error: ErrorCode| (call.version >= 2).then(|| StrBytes::from_string(error.message()));
    let is_metadata_log = matches!(
        request.topics.as_slice(),
        [topic] if topic.topic_name.as_str() == METADATA_TOPIC
            && matches!(topic.partitions.as_slice(), [partition] if partition.partition_index == 0)
    );
    if !is_metadata_log {
        let error = ErrorCode::UnknownTopicOrPartition;
        let topic = |topic: &RequestedTopic| {
            let partition = |p: &andiron_protocol::messages::describe_quorum_request::PartitionData| {
                PartitionData::default()
                    .with_partition_index(p.partition_index)
                    .with_error_code(error.code())
                    .with_error_message(message(error))
            };
            TopicData::default()
                .with_topic_name(topic.topic_name.clone())
                .with_partitions(topic.partitions.iter().map(partition).collect())
        };
        responder.send(&DescribeQuorumResponse::default().with_topics(request.topics.iter().map(topic).collect()));
        return;
    }

    let version = call.version;
    call.services.quorum.submit_to_leader(
        LeaderRequest::DescribeQuorum.of(call.client()),
        Box::new(move |result| responder.send(&response(result, version))),
    );
}

fn response(result: Result<LeaderResponse, ErrorCode>, version: i16) -> DescribeQuorumResponse {
    let Ok(LeaderResponse::Quorum(mut partition, mut nodes)) = result else {
        let error = result.err().unwrap_or(ErrorCode::UnknownServerError);
        let message = Some(StrBytes::from_string(error.message()));
        return DescribeQuorumResponse::default().with_error_code(error.code()).with_error_message(message);
    };
    if version < 2 {
        nodes.clear();
        for replica in partition.current_voters.iter_mut().chain(&mut partition.observers) {
            replica.replica_directory_id = Uuid::nil();
        }
    }
    let topic = TopicData::default().with_topic_name(wire::topic_name()).with_partitions(vec![partition]);
    DescribeQuorumResponse::default().with_topics(vec![topic]).with_nodes(nodes)
}
