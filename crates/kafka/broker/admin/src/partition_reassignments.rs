//! AlterPartitionReassignments, which the controller decides, and ListPartitionReassignments, which reads this node's
//! image.

use andiron_broker_context::response::Responder;
use andiron_broker_handlers::call::Call;
use andiron_metadata::controller::{Request, Response};
use andiron_metadata::image::Topic;
use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::list_partition_reassignments_response::{
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use andiron_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, BrokerId,
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse, TopicName,
};

use crate::forward::forward_whole;

pub(crate) fn alter(call: &Call<'_>, request: AlterPartitionReassignmentsRequest, responder: Responder) {
    if request.topics.is_empty() {
        return responder.send(&AlterPartitionReassignmentsResponse::default());
    }
    let version = call.version;
    let convert = move |result| match result {
        Response::AlterPartitionReassignments(response) => Some(if version >= 1 {
            response.with_error_message(None)
        } else {
            response.with_error_message(None).with_allow_replication_factor_change(true)
        }),
        _ => None,
    };
    forward_whole(call, request, Request::AlterPartitionReassignments, responder, convert);
}

pub(crate) fn list(call: &Call<'_>, request: ListPartitionReassignmentsRequest, responder: Responder) {
    let response = ListPartitionReassignmentsResponse::default();
    let snapshot = call.snapshot();
    let topics: Vec<OngoingTopicReassignment> = match &request.topics {
        Some(requested) => {
            let named = requested.iter().filter_map(|requested| {
                let topic = snapshot.image.topic(&requested.name)?;
                ongoing(topic, &mut requested.partition_indexes.iter().copied())
            });
            named.collect()
        }
        None => snapshot.image.topics().filter_map(|topic| ongoing(topic, &mut (0..count(topic)))).collect(),
    };
    responder.send(&response.with_error_message(None).with_topics(topics));
}

fn count(topic: &Topic) -> i32 {
    i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX)
}

/// The ongoing reassignments among these partitions, if there are any.
fn ongoing(topic: &Topic, numbers: &mut dyn Iterator<Item = i32>) -> Option<OngoingTopicReassignment> {
    let ids = |ids: &[i32]| ids.iter().map(|id| BrokerId(*id)).collect::<Vec<_>>();
    let partitions = numbers.filter_map(|number| {
        let partition = topic.partition(number)?;
        partition.is_reassigning().then(|| {
            OngoingPartitionReassignment::default()
                .with_partition_index(number)
                .with_replicas(ids(&partition.replicas))
                .with_adding_replicas(ids(&partition.adding_replicas))
                .with_removing_replicas(ids(&partition.removing_replicas))
        })
    });
    let partitions: Vec<_> = partitions.collect();
    let name = TopicName(StrBytes::from_string(topic.name.to_string()));
    (!partitions.is_empty()).then(|| OngoingTopicReassignment::default().with_name(name).with_partitions(partitions))
}
