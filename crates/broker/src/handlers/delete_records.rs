//! DeleteRecords: moves the start of partitions up.

use andiron_protocol::ErrorCode;
use andiron_protocol::messages::delete_records_response::{DeleteRecordsPartitionResult, DeleteRecordsTopicResult};
use andiron_protocol::messages::{DeleteRecordsRequest, DeleteRecordsResponse};
use andiron_protocol::topic::is_internal;

use super::{Call, Responder, duplicates};
use crate::authorize::{Operation, Resource, authorize};
use crate::errors;
use crate::topics::TopicEntry;

/// Stands for the high watermark.
const HIGH_WATERMARK: i64 = -1;

pub(super) fn handle(call: &Call<'_>, mut request: DeleteRecordsRequest, responder: Responder) {
    duplicates::keep_last(&mut request.topics, |t| (t.name.clone(), &mut t.partitions), |p| p.partition_index);
    let snapshot = call.node.snapshot();
    let topics = request.topics.into_iter().map(|topic| {
        let entry = snapshot.topic(&topic.name);
        let allowed = authorize(&call.session.principal, Operation::Delete, Resource::Topic(&topic.name));
        let partitions = topic.partitions.iter().map(|partition| {
            let moved = if allowed {
                delete(entry.map(AsRef::as_ref), partition.partition_index, partition.offset)
            } else {
                Err(ErrorCode::TopicAuthorizationFailed)
            };
            let (error, low_watermark) = match moved {
                Ok(start) => (ErrorCode::None, start),
                Err(error) => (error, -1),
            };
            DeleteRecordsPartitionResult::default()
                .with_partition_index(partition.partition_index)
                .with_low_watermark(low_watermark)
                .with_error_code(error.code())
        });
        DeleteRecordsTopicResult::default().with_name(topic.name.clone()).with_partitions(partitions.collect())
    });
    let topics = topics.collect();
    responder.send(&DeleteRecordsResponse::default().with_topics(topics));
}

fn delete(entry: Option<&TopicEntry>, index: i32, offset: i64) -> Result<i64, ErrorCode> {
    let entry = entry.ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let partition = entry.served(index)?;
    if is_internal(&entry.name) {
        return Err(ErrorCode::InvalidTopicException);
    }
    let bounds = partition.served_bounds()?;
    if partition.is_only_compacted() {
        return Err(ErrorCode::PolicyViolation);
    }
    let to = if offset == HIGH_WATERMARK { bounds.high_watermark } else { offset };
    if to < 0 || to > bounds.high_watermark {
        return Err(ErrorCode::OffsetOutOfRange);
    }
    partition.delete_records(to).map_err(|e| errors::log(&e))
}
