//! DeleteRecords: advances the log start offset of partitions, and responds when all live replicas have followed.

use std::sync::Arc;

use andiron_broker_context::Component as _;
use andiron_broker_context::authorize::{Operation, Resource};
use andiron_broker_context::response::Responder;
use andiron_broker_handlers::call::Call;
use andiron_broker_handlers::duplicates;
use andiron_broker_partitions::replicas::ReplicaManager;
use andiron_broker_partitions::topics::{MetadataCache, TopicEntry};
use andiron_metadata::config::Effective;
use andiron_metadata::internal_topics;
use andiron_protocol::ErrorCode;
use andiron_protocol::messages::delete_records_response::{DeleteRecordsPartitionResult, DeleteRecordsTopicResult};
use andiron_protocol::messages::{DeleteRecordsRequest, DeleteRecordsResponse};
use andiron_protocol::topic::is_internal;

use crate::limits::LOW_WATERMARK_CHECK_MS;

/// Stands for the high watermark.
const HIGH_WATERMARK: i64 = -1;

pub(crate) fn handle(call: &Call<'_>, mut request: DeleteRecordsRequest, responder: Responder) {
    duplicates::keep_last(&mut request.topics, |t| (t.name.clone(), &mut t.partitions), |p| p.partition_index);
    let snapshot = call.snapshot();
    let settings = Effective::new(&call.config().settings, &snapshot.image);
    let topics = request.topics.into_iter().map(|topic| {
        let entry = snapshot.topic(&topic.name);
        let allowed = call.permissions.check(Operation::Delete, Resource::Topic(&topic.name)).is_ok();
        let is_refused =
            internal_topics::refuses(&topic.name, |rules| rules.record_deletion, &snapshot.image, &settings);
        let partitions = topic.partitions.iter().map(|partition| {
            let moved = if allowed {
                delete(entry.map(AsRef::as_ref), is_refused, partition.partition_index, partition.offset, call.now)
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
    let deadline = call.now + i64::from(request.timeout_ms);
    await_followers(
        &call.services.replicas,
        DeleteRecordsResponse::default().with_topics(topics),
        responder,
        deadline,
        call.now,
    );
}

/// Sends `wanted` once the followers have reached its offsets, or their offsets with an error at the deadline.
fn await_followers(
    replicas: &Arc<ReplicaManager>,
    wanted: DeleteRecordsResponse,
    responder: Responder,
    deadline: i64,
    now: i64,
) {
    let (snapshot, mut response, mut behind) = (replicas.snapshot(), wanted.clone(), false);
    for topic in &mut response.topics {
        for result in topic.partitions.iter_mut().filter(|result| result.error_code == 0) {
            match low_watermark(&snapshot, &topic.name, result.partition_index) {
                Ok(reached) if reached >= result.low_watermark => {}
                Ok(reached) => {
                    (result.error_code, result.low_watermark) = (ErrorCode::RequestTimedOut.code(), reached);
                    behind = true;
                }
                Err(error) => (result.error_code, result.low_watermark) = (error.code(), -1),
            }
        }
    }
    if behind && now < deadline && !replicas.scheduler().is_draining() {
        let at = deadline.min(now + LOW_WATERMARK_CHECK_MS);
        replicas.schedule(at, move |replicas, now| await_followers(replicas, wanted, responder, deadline, now));
    } else {
        responder.send(&response);
    }
}

/// The lowest log start offset among the replicas on unfenced brokers.
fn low_watermark(snapshot: &MetadataCache, topic: &str, index: i32) -> Result<i64, ErrorCode> {
    let partition = snapshot.topic(topic).ok_or(ErrorCode::UnknownTopicOrPartition)?.served(index)?;
    let followers = snapshot.image.live_brokers().filter_map(|broker| partition.follower(broker.id));
    let lowest = followers.map(|follower| follower.log_start).min().unwrap_or(i64::MAX);
    Ok(partition.served_bounds()?.log_start.min(lowest))
}

fn delete(entry: Option<&TopicEntry>, is_refused: bool, index: i32, offset: i64, now: i64) -> Result<i64, ErrorCode> {
    let entry = entry.ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let partition = entry.served(index)?;
    if is_refused {
        return Err(if is_internal(&entry.name) {
            ErrorCode::InvalidTopicException
        } else {
            ErrorCode::PolicyViolation
        });
    }
    let bounds = partition.served_bounds()?;
    if partition.is_only_compacted() {
        return Err(ErrorCode::PolicyViolation);
    }
    let to = if offset == HIGH_WATERMARK { bounds.high_watermark } else { offset };
    if to < 0 || to > bounds.high_watermark {
        return Err(ErrorCode::OffsetOutOfRange);
    }
    partition.delete_records(to, now)
}
