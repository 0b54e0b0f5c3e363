//! ListOffsets: the first or the last offset of a partition, or the first one at or after a timestamp. The last offset
//! must not go backwards after a leader change or a crash (KIP-207), so the response waits until the log is committed
//! up to it.

use std::collections::BTreeSet;
use std::sync::Arc;

use andiron_broker_context::Component as _;
use andiron_broker_context::authorize::{Operation, Resource};
use andiron_broker_context::gather::Gather;
use andiron_broker_context::network::DEBUGGING_REPLICA;
use andiron_broker_context::response::Responder;
use andiron_broker_partitions::partition::{LogOffsetSnapshot, Partition, PendingAppend};
use andiron_broker_partitions::tier::retry_while_loading;
use andiron_broker_partitions::topics::MetadataCache;
use andiron_broker_partitions::{errors, lag};
use andiron_metadata::config::Effective;
use andiron_protocol::ErrorCode;
use andiron_protocol::in_flight::IN_FLIGHT_TAG;
use andiron_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use andiron_protocol::messages::list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
use andiron_protocol::messages::{ListOffsetsRequest, ListOffsetsResponse};
use andiron_protocol::time_bound::{TIME_BOUND_TAG, TimeBound, TimeBoundRequest};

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
        return find_time_bound(call, partition, request, responder);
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

    let mut loading = Vec::new();
    let topics = request.topics.iter().enumerate().map(|(t, topic)| {
        let entry = snapshot.topic(&topic.name);
        let allowed = call.permissions.check(Operation::Describe, Resource::Topic(&topic.name)).is_ok();
        let partitions = topic.partitions.iter().enumerate().map(|(p, requested)| {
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
                let partition =
                    entry.map_or(Err(ErrorCode::UnknownTopicOrPartition), |it| it.served(requested.partition_index));
                partition.and_then(|partition| {
                    let mut search = Search { requested: requested.clone(), end, version: call.version, searched: 0 };
                    let found = search.attempt(partition);
                    loading.extend(found.is_none().then(|| ((t, p), Arc::clone(partition), search)));
                    found.unwrap_or(Err(ErrorCode::RequestTimedOut))
                })
            };
            response(requested.partition_index, found, call.version)
        });
        ListOffsetsTopicResponse::default().with_name(topic.name.clone()).with_partitions(partitions.collect())
    });

    let topics = topics.collect();
    respond_when_loaded(call, request, topics, loading, responder);
}

fn response(index: i32, found: Result<OffsetResult, ErrorCode>, version: i16) -> ListOffsetsPartitionResponse {
    let (timestamp, offset, epoch) = found.unwrap_or(UNKNOWN);
    let result = ListOffsetsPartitionResponse::default()
        .with_partition_index(index)
        .with_error_code(found.err().unwrap_or(ErrorCode::None).code())
        .with_timestamp(timestamp)
        .with_offset(offset);
    if version >= 4 { result.with_leader_epoch(epoch) } else { result }
}

/// When a search gives up on tiered storage.
fn tier_deadline(call: &Call<'_>, timeout_ms: i32) -> i64 {
    let image = call.services.replicas.image();
    let of_broker =
        || Effective::new(&call.config().settings, &image).broker_long("remote.list.offsets.request.timeout.ms");
    call.now.saturating_add(if timeout_ms > 0 { timeout_ms.into() } else { of_broker() })
}

/// Completes the searches that wait for tiered storage. Each has its place in `topics`.
fn respond_when_loaded(
    call: &Call<'_>,
    request: ListOffsetsRequest,
    mut topics: Vec<ListOffsetsTopicResponse>,
    loading: Vec<((usize, usize), Arc<Partition>, Search)>,
    responder: Responder,
) {
    if loading.is_empty() {
        return respond_when_committed(&call.snapshot(), &request, topics, responder, call.now);
    }
    let (replicas, version, deadline) =
        (Arc::clone(&call.services.replicas), call.version, tier_deadline(call, request.timeout_ms));
    let places: Vec<_> = loading.iter().map(|(place, ..)| *place).collect();
    let gather = Gather::new(loading.len(), move |results: Vec<Option<_>>| {
        for ((t, p), found) in places.into_iter().zip(results).filter_map(|(place, found)| Some((place, found?))) {
            topics[t].partitions[p] = response(topics[t].partitions[p].partition_index, found, version);
        }
        respond_when_committed(&replicas.snapshot(), &request, topics, responder, replicas.now());
    });
    for (slot, (_, partition, mut search)) in loading.into_iter().enumerate() {
        let (gather, attempt) = (gather.clone(), move |partition: &Partition| search.attempt(partition));
        retry_while_loading(&call.services.replicas, &partition, deadline, attempt, move |found| {
            gather.put(slot, found)
        });
    }
}

fn find_time_bound(call: &Call<'_>, partition: Arc<Partition>, request: TimeBoundRequest, responder: Responder) {
    let (replicas, local) = (Arc::clone(&call.services.replicas), Arc::clone(&partition));
    let start = TimeBound { end: request.from, examined: request.from };
    let mut bound = start;
    let in_tier =
        move |partition: &Partition| partition.extend_time_bound_in_tier(request, &mut bound).then_some(bound);
    retry_while_loading(&call.services.replicas, &partition, tier_deadline(call, 0), in_tier, move |bound| {
        replicas.spawn_disk_job(move |_, _| {
            let field = local.extend_time_bound(request, bound.unwrap_or(start)).encode();
            responder.send(&ListOffsetsResponse::default().with_unknown_tagged_field(TIME_BOUND_TAG, field));
        });
    });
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

/// The search for one offset.
struct Search {
    requested: ListOffsetsPartition,
    end: End,
    version: i16,
    /// See [`Partition::by_time`].
    searched: i64,
}

/// What [`errors::read`] gives while tiered storage is asked.
const LOADING: ErrorCode = ErrorCode::ReplicaNotAvailable;

impl Search {
    /// `None` while it waits for tiered storage.
    fn attempt(&mut self, partition: &Partition) -> Option<Result<OffsetResult, ErrorCode>> {
        Some(self.find(partition)).filter(|found| *found != Err(LOADING))
    }

    fn bounds(&self, partition: &Partition) -> Result<LogOffsetSnapshot, ErrorCode> {
        match partition.served_bounds_in((self.version >= 4).then_some(self.requested.current_leader_epoch)) {
            Err(error @ ErrorCode::NotLeaderOrFollower) if self.end == End::Local => {
                partition.local_bounds().ok_or(error)
            }
            served => served,
        }
    }

    fn find(&mut self, partition: &Partition) -> Result<OffsetResult, ErrorCode> {
        let (mut bounds, timestamp) = (self.bounds(partition)?, self.requested.timestamp);
        // The request of a follower's fetcher holds up its other partitions.
        let is_exact = matches!(self.end, End::Stable | End::Committed);
        if (is_exact && timestamp == EARLIEST) || matches!(timestamp, LATEST_TIERED | EARLIEST_PENDING_UPLOAD) {
            partition.check_tier_loaded().map_err(|refused| errors::read(&refused))?;
            bounds = self.bounds(partition)?;
        }
        // The previous leader may have reported a higher end than this one has reached.
        let lagging = is_exact && partition.epoch_start() > Some(bounds.high_watermark);
        let end = match self.end {
            End::Stable => bounds.last_stable,
            End::Committed => bounds.high_watermark,
            End::Written | End::Local => bounds.log_end,
        };

        let found = match timestamp {
            LATEST => (-1, end, bounds.leader_epoch),
            EARLIEST => return Ok(at_offset(partition, &bounds, bounds.log_start)),
            EARLIEST_LOCAL => return Ok(at_offset(partition, &bounds, bounds.local_start)),
            LATEST_TIERED | EARLIEST_PENDING_UPLOAD if !partition.has_tier() => return Ok(UNKNOWN),
            LATEST_TIERED if partition.tiered_end() == 0 => return Ok(UNKNOWN),
            LATEST_TIERED => return Ok(at_offset(partition, &bounds, partition.tiered_end() - 1)),
            EARLIEST_PENDING_UPLOAD => {
                return Ok(at_offset(partition, &bounds, partition.tiered_end().max(bounds.log_start)));
            }
            _ => {
                let found = partition.by_time(Some(timestamp).filter(|it| *it != MAX_TIMESTAMP), &mut self.searched);
                // A record beyond the end offset is not visible yet.
                let found = found.map_err(|refused| errors::read(&refused))?.filter(|found| found.offset < end);
                found.map_or(UNKNOWN, |it| (it.timestamp, it.offset, it.leader_epoch.unwrap_or(bounds.leader_epoch)))
            }
        };
        match lagging && (timestamp == LATEST || found == UNKNOWN) {
            false => Ok(found),
            true if self.version >= OFFSET_NOT_AVAILABLE_FROM => Err(ErrorCode::OffsetNotAvailable),
            true => Err(ErrorCode::LeaderNotAvailable),
        }
    }
}

fn at_offset(partition: &Partition, bounds: &LogOffsetSnapshot, offset: i64) -> OffsetResult {
    // The next record will have the current epoch, which Apache Kafka stores when it becomes leader.
    let epoch = if offset == bounds.log_end { Some(bounds.leader_epoch) } else { partition.epoch_for_offset(offset) };
    (-1, offset, epoch.unwrap_or(-1))
}
