//! ListOffsets: where a partition begins, ends, and what was written at or after a point in time. The end offset must
//! not go backwards after a leader change or a crash (KIP-207), so the response waits until the log is committed up to
//! it.

use std::collections::BTreeSet;
use std::sync::Arc;

use andiron_broker_context::authorize::{Operation, Resource};
use andiron_broker_context::gather::Gather;
use andiron_broker_context::network::DEBUGGING_REPLICA;
use andiron_broker_context::response::Responder;
use andiron_broker_partitions::partition::{LogOffsetSnapshot, Partition, PendingAppend, check_epoch};
use andiron_broker_partitions::topics::TopicEntry;
use andiron_broker_partitions::{errors, lag};
use andiron_protocol::ErrorCode;
use andiron_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use andiron_protocol::messages::list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
use andiron_protocol::messages::{ListOffsetsRequest, ListOffsetsResponse};
use andiron_protocol::time_bound::{TIME_BOUND_TAG, TimeBoundRequest};

use crate::call::Call;
use crate::duplicates;

const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;

/// The first version whose clients know OFFSET_NOT_AVAILABLE.
const OFFSET_NOT_AVAILABLE_FROM: i16 = 5;

/// The first version in which this special timestamp means something.
fn supported_from(timestamp: i64) -> i16 {
    match timestamp {
        LATEST | EARLIEST => 1,
        MAX_TIMESTAMP => 7,
        EARLIEST_LOCAL => 8,
        LATEST_TIERED => 9,
        0.. => 0,
        _ => i16::MAX,
    }
}

/// What a partition answers: timestamp, offset, leader epoch; -1 where it has none.
type OffsetResult = (i64, i64, i32);
const UNKNOWN: OffsetResult = (-1, -1, -1);

pub(crate) fn handle(call: &Call<'_>, mut request: ListOffsetsRequest, responder: Responder) {
    if let Some(positions) = lag::requested_positions(&request)
        && call.permissions.allows(Operation::ClusterAction, Resource::Cluster)
    {
        return lag::respond(&call.services.replicas, positions, responder);
    }
    if let Some((partition, request)) = time_bound_request(call, &request) {
        return call.services.replicas.spawn_disk_job(move |_, _| {
            let field = partition.time_bound(request).encode();
            responder.send(&ListOffsetsResponse::default().with_unknown_tagged_field(TIME_BOUND_TAG, field));
        });
    }

    let snapshot = call.snapshot();
    let end = match (request.replica_id.0, request.isolation_level) {
        (DEBUGGING_REPLICA, _) => End::Local,
        (replica, _) if replica != call.config().node_id && snapshot.image.broker(replica).is_some() => End::Written,
        (_, 1) => End::Stable,
        _ => End::Committed,
    };
    let is_misaddressed = call.context().is_addressee(&request.unknown_tagged_fields) == Some(false);
    let twice = named_twice(&request.topics);
    duplicates::keep_last(&mut request.topics, |t| (t.name.clone(), &mut t.partitions), |p| p.partition_index);
    let topics = request.topics.iter().map(|topic| {
        let entry = snapshot.topic(&topic.name);
        let allowed = call.permissions.check(Operation::Describe, Resource::Topic(&topic.name)).is_ok();
        let partitions = topic.partitions.iter().map(|asked| {
            let found = if !allowed {
                Err(ErrorCode::TopicAuthorizationFailed)
            } else if is_misaddressed {
                Err(ErrorCode::NotLeaderOrFollower)
            } else if !matches!(request.isolation_level, 0 | 1) {
                Err(ErrorCode::UnknownServerError)
            } else if twice.contains(&(topic.name.to_string(), asked.partition_index)) {
                Err(ErrorCode::InvalidRequest)
            } else if call.version < supported_from(asked.timestamp) {
                Err(ErrorCode::UnsupportedVersion)
            } else {
                one(entry.map(AsRef::as_ref), asked, end, call.version)
            };
            let (error, (timestamp, offset, epoch)) = match found {
                Ok(found) => (ErrorCode::None, found),
                Err(error) => (error, UNKNOWN),
            };
            let answer = ListOffsetsPartitionResponse::default()
                .with_partition_index(asked.partition_index)
                .with_error_code(error.code())
                .with_timestamp(timestamp)
                .with_offset(offset);
            if call.version >= 4 { answer.with_leader_epoch(epoch) } else { answer }
        });
        ListOffsetsTopicResponse::default().with_name(topic.name.clone()).with_partitions(partitions.collect())
    });
    let mut topics: Vec<ListOffsetsTopicResponse> = topics.collect();
    let mut ends = Vec::new();
    for (t, (topic, answer)) in request.topics.iter().zip(&topics).enumerate() {
        for (p, (asked, answer)) in topic.partitions.iter().zip(&answer.partitions).enumerate() {
            let partition = snapshot.topic(&topic.name).and_then(|entry| entry.partition(asked.partition_index));
            if let Some(partition) = partition.filter(|_| asked.timestamp == LATEST && answer.error_code == 0) {
                ends.push((Arc::clone(partition), t, p));
            }
        }
    }
    let places: Vec<(usize, usize)> = ends.iter().map(|(_, t, p)| (*t, *p)).collect();
    let gather = Gather::new(ends.len(), move |errors: Vec<ErrorCode>| {
        for ((t, p), error) in places.into_iter().zip(errors).filter(|(_, error)| !error.is_none()) {
            let answer = &mut topics[t].partitions[p];
            (answer.error_code, answer.offset, answer.leader_epoch) = (error.code(), -1, -1);
        }
        responder.send(&ListOffsetsResponse::default().with_topics(topics));
    });
    for (slot, (partition, ..)) in ends.into_iter().enumerate() {
        if !partition.await_commit(call.now, PendingAppend { waiter: Arc::new(gather.clone()), slot }) {
            gather.put(slot, ErrorCode::None);
        }
    }
}

/// The search reads records, so it needs the right to read them.
fn time_bound_request(call: &Call<'_>, request: &ListOffsetsRequest) -> Option<(Arc<Partition>, TimeBoundRequest)> {
    let bound = TimeBoundRequest::decode(request.unknown_tagged_fields.get(&TIME_BOUND_TAG)?)?;
    let (snapshot, topic) = (call.snapshot(), request.topics.first()?);
    let partition = snapshot.topic(&topic.name)?.partition(topic.partitions.first()?.partition_index)?;
    call.permissions.allows(Operation::Read, Resource::Topic(&topic.name)).then(|| (Arc::clone(partition), bound))
}

/// Which end offset applies to a request.
#[derive(Clone, Copy, PartialEq, Eq)]
enum End {
    /// For consumers of committed records.
    Stable,
    /// For consumers.
    Committed,
    /// For followers.
    Written,
    /// For tools, which may also ask a follower.
    Local,
}

/// The partitions that a request names more than once.
fn named_twice(topics: &[ListOffsetsTopic]) -> BTreeSet<(String, i32)> {
    let mut seen = BTreeSet::new();
    let all = topics.iter().flat_map(|topic| topic.partitions.iter().map(|p| (&topic.name, p.partition_index)));
    all.filter(|partition| !seen.insert(*partition)).map(|(name, index)| (name.to_string(), index)).collect()
}

fn one(
    entry: Option<&TopicEntry>,
    asked: &ListOffsetsPartition,
    end: End,
    version: i16,
) -> Result<OffsetResult, ErrorCode> {
    let partition = entry.ok_or(ErrorCode::UnknownTopicOrPartition)?.served(asked.partition_index)?;
    let bounds = match partition.served_bounds() {
        Err(error @ ErrorCode::NotLeaderOrFollower) if end == End::Local => partition.local_bounds().ok_or(error)?,
        served => served?,
    };
    let epoch = (version >= 4).then_some(asked.current_leader_epoch);
    check_epoch(bounds.leader_epoch, epoch)?;
    // The previous leader may have reported a higher end than this one has reached.
    let lagging = matches!(end, End::Stable | End::Committed) && partition.epoch_start() > Some(bounds.high_watermark);
    let end = match end {
        End::Stable => bounds.last_stable,
        End::Committed => bounds.high_watermark,
        End::Written | End::Local => bounds.log_end,
    };
    let found = match asked.timestamp {
        LATEST => (-1, end, bounds.leader_epoch),
        EARLIEST | EARLIEST_LOCAL => return Ok(earliest(partition, &bounds)),
        // Nothing is tiered.
        LATEST_TIERED => return Ok(UNKNOWN),
        MAX_TIMESTAMP => by_time(partition, None, end, &bounds)?,
        timestamp => by_time(partition, Some(timestamp), end, &bounds)?,
    };
    match lagging && (asked.timestamp == LATEST || found == UNKNOWN) {
        false => Ok(found),
        true if version >= OFFSET_NOT_AVAILABLE_FROM => Err(ErrorCode::OffsetNotAvailable),
        true => Err(ErrorCode::LeaderNotAvailable),
    }
}

fn earliest(partition: &Partition, bounds: &LogOffsetSnapshot) -> OffsetResult {
    // In an empty log the first record will be of the epoch that is now, as Apache Kafka notes when a leader begins.
    let epoch = if bounds.log_start == bounds.log_end {
        bounds.leader_epoch
    } else {
        partition.epoch_for_offset(bounds.log_start).unwrap_or(-1)
    };
    (-1, bounds.log_start, epoch)
}

fn by_time(
    partition: &Partition,
    timestamp: Option<i64>,
    end: i64,
    bounds: &LogOffsetSnapshot,
) -> Result<OffsetResult, ErrorCode> {
    let found = partition.by_time(timestamp).map_err(|e| errors::read(&e))?;
    match found {
        Some(found) if found.offset < end => {
            Ok((found.timestamp, found.offset, found.leader_epoch.unwrap_or(bounds.leader_epoch)))
        }
        // What no reader may see yet is not there.
        _ => Ok(UNKNOWN),
    }
}
