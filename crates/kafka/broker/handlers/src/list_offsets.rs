//! ListOffsets: the first or the last offset of a partition, or the first one at or after a timestamp. The last offset
//! must not go backwards after a leader change or a crash (KIP-207), so the response waits until the log is committed
//! up to it.

use std::collections::BTreeSet;
use std::sync::Arc;

use andiron_broker_context::authorize::{Operation, Resource};
use andiron_broker_context::gather::Gather;
use andiron_broker_context::network::DEBUGGING_REPLICA;
use andiron_broker_context::response::Responder;
use andiron_broker_partitions::partition::{LogOffsetSnapshot, Partition, PendingAppend, check_epoch};
use andiron_broker_partitions::topics::{MetadataCache, TopicEntry};
use andiron_broker_partitions::{errors, lag};
use andiron_protocol::ErrorCode;
use andiron_protocol::in_flight::IN_FLIGHT_TAG;
use andiron_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use andiron_protocol::messages::list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
use andiron_protocol::messages::{ListOffsetsRequest, ListOffsetsResponse};
use andiron_protocol::time_bound::{TIME_BOUND_TAG, TimeBoundRequest};

use crate::call::Call;
use crate::{duplicates, in_flight};

const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;
const EARLIEST_PENDING_UPLOAD: i64 = -6;

/// The first version whose clients know OFFSET_NOT_AVAILABLE.
const OFFSET_NOT_AVAILABLE_FROM: i16 = 5;

/// The first version that has a special timestamp.
fn supported_from(timestamp: i64) -> i16 {
    match timestamp {
        LATEST | EARLIEST => 1,
        MAX_TIMESTAMP => 7,
        EARLIEST_LOCAL => 8,
        LATEST_TIERED => 9,
        EARLIEST_PENDING_UPLOAD => 11,
        0.. => 0,
        _ => i16::MAX,
    }
}

/// A timestamp, an offset and a leader epoch; -1 where there is none.
type OffsetResult = (i64, i64, i32);
const UNKNOWN: OffsetResult = (-1, -1, -1);

pub(crate) fn handle(call: &Call<'_>, mut request: ListOffsetsRequest, responder: Responder) {
    if let Some(positions) = lag::requested_positions(&request)
        && call.permissions.allows(Operation::ClusterAction, Resource::Cluster)
    {
        return lag::respond(&call.services.replicas, positions, responder);
    }
    if request.unknown_tagged_fields.contains_key(&IN_FLIGHT_TAG) {
        return in_flight::respond(call, responder);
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
    let duplicated = duplicated_partitions(&request.topics);
    duplicates::keep_last(&mut request.topics, |t| (t.name.clone(), &mut t.partitions), |p| p.partition_index);

    let topics = request.topics.iter().map(|topic| {
        let entry = snapshot.topic(&topic.name);
        let allowed = call.permissions.check(Operation::Describe, Resource::Topic(&topic.name)).is_ok();
        let partitions = topic.partitions.iter().map(|requested| {
            let found = if !allowed {
                Err(ErrorCode::TopicAuthorizationFailed)
            } else if is_misaddressed {
                Err(ErrorCode::NotLeaderOrFollower)
            } else if !matches!(request.isolation_level, 0 | 1) {
                Err(ErrorCode::UnknownServerError)
            } else if duplicated.contains(&(topic.name.to_string(), requested.partition_index)) {
                Err(ErrorCode::InvalidRequest)
            } else if call.version < supported_from(requested.timestamp) {
                Err(ErrorCode::UnsupportedVersion)
            } else {
                list_offset(entry.map(AsRef::as_ref), requested, end, call.version)
            };
            let (error, (timestamp, offset, epoch)) = match found {
                Ok(found) => (ErrorCode::None, found),
                Err(error) => (error, UNKNOWN),
            };
            let result = ListOffsetsPartitionResponse::default()
                .with_partition_index(requested.partition_index)
                .with_error_code(error.code())
                .with_timestamp(timestamp)
                .with_offset(offset);
            if call.version >= 4 { result.with_leader_epoch(epoch) } else { result }
        });
        ListOffsetsTopicResponse::default().with_name(topic.name.clone()).with_partitions(partitions.collect())
    });

    respond_when_committed(&snapshot, &request, topics.collect(), responder, call.now);
}

/// Sends the response once every latest offset in it is committed.
fn respond_when_committed(
    snapshot: &MetadataCache,
    request: &ListOffsetsRequest,
    mut topics: Vec<ListOffsetsTopicResponse>,
    responder: Responder,
    now: i64,
) {
    let mut ends = Vec::new();
    for (t, (topic, result)) in request.topics.iter().zip(&topics).enumerate() {
        for (p, (requested, result)) in topic.partitions.iter().zip(&result.partitions).enumerate() {
            let partition = snapshot.topic(&topic.name).and_then(|entry| entry.partition(requested.partition_index));
            if let Some(partition) = partition.filter(|_| requested.timestamp == LATEST && result.error_code == 0) {
                ends.push((Arc::clone(partition), t, p));
            }
        }
    }

    let positions: Vec<(usize, usize)> = ends.iter().map(|(_, t, p)| (*t, *p)).collect();
    let gather = Gather::new(ends.len(), move |errors: Vec<ErrorCode>| {
        for ((t, p), error) in positions.into_iter().zip(errors).filter(|(_, error)| !error.is_none()) {
            let result = &mut topics[t].partitions[p];
            (result.error_code, result.offset, result.leader_epoch) = (error.code(), -1, -1);
        }
        responder.send(&ListOffsetsResponse::default().with_topics(topics));
    });
    for (slot, (partition, ..)) in ends.into_iter().enumerate() {
        if !partition.await_commit(now, PendingAppend { waiter: Arc::new(gather.clone()), slot }) {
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
fn duplicated_partitions(topics: &[ListOffsetsTopic]) -> BTreeSet<(String, i32)> {
    let mut seen = BTreeSet::new();
    let all = topics.iter().flat_map(|topic| topic.partitions.iter().map(|p| (&topic.name, p.partition_index)));
    all.filter(|partition| !seen.insert(*partition)).map(|(name, index)| (name.to_string(), index)).collect()
}

fn list_offset(
    entry: Option<&TopicEntry>,
    requested: &ListOffsetsPartition,
    end: End,
    version: i16,
) -> Result<OffsetResult, ErrorCode> {
    let partition = entry.ok_or(ErrorCode::UnknownTopicOrPartition)?.served(requested.partition_index)?;
    let bounds = match partition.served_bounds() {
        Err(error @ ErrorCode::NotLeaderOrFollower) if end == End::Local => partition.local_bounds().ok_or(error)?,
        served => served?,
    };
    let epoch = (version >= 4).then_some(requested.current_leader_epoch);
    check_epoch(bounds.leader_epoch, epoch)?;
    // The previous leader may have reported a higher end than this one has reached.
    let lagging = matches!(end, End::Stable | End::Committed) && partition.epoch_start() > Some(bounds.high_watermark);
    let end = match end {
        End::Stable => bounds.last_stable,
        End::Committed => bounds.high_watermark,
        End::Written | End::Local => bounds.log_end,
    };

    let found = match requested.timestamp {
        LATEST => (-1, end, bounds.leader_epoch),
        EARLIEST | EARLIEST_LOCAL => return Ok(earliest(partition, &bounds)),
        // Nothing is tiered.
        LATEST_TIERED | EARLIEST_PENDING_UPLOAD => return Ok(UNKNOWN),
        MAX_TIMESTAMP => by_time(partition, None, end, &bounds)?,
        timestamp => by_time(partition, Some(timestamp), end, &bounds)?,
    };
    match lagging && (requested.timestamp == LATEST || found == UNKNOWN) {
        false => Ok(found),
        true if version >= OFFSET_NOT_AVAILABLE_FROM => Err(ErrorCode::OffsetNotAvailable),
        true => Err(ErrorCode::LeaderNotAvailable),
    }
}

fn earliest(partition: &Partition, bounds: &LogOffsetSnapshot) -> OffsetResult {
    // The first record of an empty log will have the current epoch, which Apache Kafka stores when it becomes leader.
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
        // A record beyond the end offset is not visible yet.
        _ => Ok(UNKNOWN),
    }
}
