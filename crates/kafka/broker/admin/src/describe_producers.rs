//! DescribeProducers: the producer state of partitions, with the first offset of each open transaction.

use andiron_broker_context::authorize::{Operation, Resource};
use andiron_broker_context::response::Responder;
use andiron_broker_handlers::call::Call;
use andiron_metadata::controller::invalid_topic_name;
use andiron_protocol::ErrorCode;
use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::describe_producers_response::{PartitionResponse, ProducerState, TopicResponse};
use andiron_protocol::messages::{DescribeProducersRequest, DescribeProducersResponse, ProducerId};
use andiron_storage::ProducerEntry;

pub(crate) fn handle(call: &Call<'_>, request: DescribeProducersRequest, responder: Responder) {
    let snapshot = call.snapshot();
    let topics = request.topics.into_iter().map(|topic| {
        let invalid = invalid_topic_name(&topic.name);
        let entry = if invalid.is_some() {
            Err(ErrorCode::InvalidTopicException)
        } else if call.permissions.check(Operation::Read, Resource::Topic(&topic.name)).is_ok() {
            snapshot.topic(&topic.name).ok_or(ErrorCode::UnknownTopicOrPartition)
        } else {
            Err(ErrorCode::TopicAuthorizationFailed)
        };
        let message = invalid.or_else(|| entry.err().map(ErrorCode::message)).map(StrBytes::from_string);
        let partitions = topic.partition_indexes.into_iter().map(|index| {
            let response = PartitionResponse::default().with_partition_index(index);
            let producers = entry.and_then(|entry| {
                let partition = entry.served(index)?;
                partition.producers().ok_or(ErrorCode::NotLeaderOrFollower)
            });
            match producers {
                Ok(producers) => response.with_active_producers(producers.iter().map(producer_state).collect()),
                Err(error) => response.with_error_code(error.code()).with_error_message(message.clone()),
            }
        });
        TopicResponse::default().with_name(topic.name.clone()).with_partitions(partitions.collect())
    });
    responder.send(&DescribeProducersResponse::default().with_topics(topics.collect()));
}

fn producer_state((id, entry): &(i64, ProducerEntry)) -> ProducerState {
    ProducerState::default()
        .with_producer_id(ProducerId(*id))
        .with_producer_epoch(i32::from(entry.epoch))
        .with_last_sequence(entry.last_sequence())
        .with_last_timestamp(entry.last_timestamp)
        .with_coordinator_epoch(entry.coordinator_epoch)
        .with_current_txn_start_offset(entry.current_txn_first_offset.unwrap_or(-1))
}
