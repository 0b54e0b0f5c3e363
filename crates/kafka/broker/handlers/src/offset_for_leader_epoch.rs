//! OffsetForLeaderEpoch: the end offset of a leader epoch, with which consumers detect truncation.

use andiron_broker_context::authorize::{Operation, Resource};
use andiron_broker_context::response::Responder;
use andiron_broker_partitions::partition::Partition;
use andiron_broker_partitions::topics::TopicEntry;
use andiron_protocol::ErrorCode;
use andiron_protocol::messages::offset_for_leader_epoch_request::OffsetForLeaderPartition;
use andiron_protocol::messages::offset_for_leader_epoch_response::{EpochEndOffset, OffsetForLeaderTopicResult};
use andiron_protocol::messages::{OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse};

use crate::call::Call;

/// No epoch, and no offset.
const UNDEFINED: (i32, i64) = (-1, -1);

pub(crate) fn handle(call: &Call<'_>, request: OffsetForLeaderEpochRequest, responder: Responder) {
    let snapshot = call.snapshot();
    let is_broker = call.permissions.allows(Operation::ClusterAction, Resource::Cluster);
    let topics = request.topics.into_iter().map(|topic| {
        let entry = snapshot.topic(&topic.topic);
        let allowed = is_broker || call.permissions.check(Operation::Describe, Resource::Topic(&topic.topic)).is_ok();
        let partitions = topic.partitions.iter().map(|requested| {
            let found = if allowed {
                end_of(entry.map(AsRef::as_ref), requested)
            } else {
                Err(ErrorCode::TopicAuthorizationFailed)
            };
            let (error, (epoch, end)) = match found {
                Ok(found) => (ErrorCode::None, found),
                Err(error) => (error, UNDEFINED),
            };
            EpochEndOffset::default()
                .with_partition(requested.partition)
                .with_error_code(error.code())
                .with_leader_epoch(epoch)
                .with_end_offset(end)
        });
        OffsetForLeaderTopicResult::default().with_topic(topic.topic.clone()).with_partitions(partitions.collect())
    });
    let topics = topics.collect();
    responder.send(&OffsetForLeaderEpochResponse::default().with_topics(topics));
}

fn end_of(entry: Option<&TopicEntry>, requested: &OffsetForLeaderPartition) -> Result<(i32, i64), ErrorCode> {
    let partition = entry.ok_or(ErrorCode::UnknownTopicOrPartition)?.served(requested.partition)?;
    epoch_end(partition, requested.current_leader_epoch, requested.leader_epoch)
}

/// Returns the last epoch up to `epoch` and its end offset, for a client that takes `current_epoch` for the leader's.
pub(crate) fn epoch_end(partition: &Partition, current_epoch: i32, epoch: i32) -> Result<(i32, i64), ErrorCode> {
    let bounds = partition.served_bounds_in(Some(current_epoch))?;
    let (ours, end) = (bounds.leader_epoch, bounds.log_end);
    if epoch < 0 || epoch > ours {
        return Ok(UNDEFINED);
    }
    if epoch == ours {
        return Ok((ours, end));
    }
    let found = partition.end_offset_for_epoch(epoch);
    // The log learns of an epoch with its first record: those after its last, up to ours, have none.
    let found = found.or_else(|| partition.end_offset_for_epoch(partition.epoch_for_offset(end)?));
    // In a log without records, every earlier epoch ends where ours begins.
    Ok(found.unwrap_or((epoch, end)))
}
