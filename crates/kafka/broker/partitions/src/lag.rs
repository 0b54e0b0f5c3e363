//! Finds what follows committed offsets. A group's coordinator has the offsets, but the partitions' leaders have the records,
//! so a scrape sends each leader one ListOffsets request. A tagged field carries the offsets, and in the response their
//! backlogs. Apache Kafka ignores the field and answers with the latest offsets, which gives the lag in records only.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::mpsc;
use std::time::Instant;

use bytes::{Buf as _, BufMut as _, Bytes};

use andiron_broker_context::Component as _;
use andiron_broker_context::network::{LIST_OFFSETS_VERSION, by_topic};
use andiron_broker_context::response::Responder;
use andiron_metadata::image::Image;
use andiron_protocol::Uuid;
use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use andiron_protocol::messages::{BrokerId, ListOffsetsRequest, ListOffsetsResponse};

use crate::limits::{GROUP_OFFSETS_MAX, LEADER_WAIT_MAX};
use crate::partition::{Backlog, PartitionId, ReadBudget};
use crate::replicas::ReplicaManager;
use crate::topics::MetadataCache;

/// Far above the tags of Apache Kafka.
const BACKLOG_TAG: i32 = 32_002;
const LATEST_TIMESTAMP: i64 = -1;
const UNKNOWN: i64 = -1;

/// A committed offset.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Position {
    pub partition: PartitionId,
    pub offset: i64,
}

/// The backlogs of those positions whose leaders answer in time.
pub fn backlogs(
    replicas: &ReplicaManager,
    snapshot: &MetadataCache,
    positions: BTreeSet<Position>,
) -> HashMap<Position, Backlog> {
    let mut by_leader: BTreeMap<i32, Vec<Position>> = BTreeMap::new();
    for position @ Position { partition: (topic, index), .. } in positions {
        if let Some(registration) = snapshot.image.topic_by_id(topic).and_then(|topic| topic.partition(index)) {
            by_leader.entry(registration.leader).or_default().push(position);
        }
    }
    let local = by_leader.remove(&replicas.config().node_id).unwrap_or_default();

    let ((sender, responses), began) = (mpsc::channel(), Instant::now());
    for (leader, positions) in by_leader {
        let Some(endpoint) = replicas.broker_endpoint(leader) else { continue };
        let (request, sender) = (request(&snapshot.image, &positions), sender.clone());
        replicas.send(
            &endpoint,
            LIST_OFFSETS_VERSION,
            &request,
            LEADER_WAIT_MAX.as_millis() as i64,
            move |_, result, _| {
                let _ = sender.send((positions, result.unwrap_or_default()));
            },
        );
    }
    drop(sender);

    let mut found = HashMap::new();
    let mut add = |positions: &[Position], backlogs: Vec<Option<Backlog>>| {
        found.extend(positions.iter().zip(backlogs).filter_map(|(position, backlog)| Some((*position, backlog?))));
    };
    add(&local, read_local(snapshot, local.iter().copied()));
    while let Ok((positions, response)) = responses.recv_timeout(LEADER_WAIT_MAX.saturating_sub(began.elapsed())) {
        add(&positions, read_response(&snapshot.image, &positions, response));
    }
    found
}

fn read_local(snapshot: &MetadataCache, positions: impl Iterator<Item = Position>) -> Vec<Option<Backlog>> {
    let mut budget = ReadBudget::new();
    positions.map(|position| snapshot.partition(position.partition)?.backlog(position.offset, &mut budget)).collect()
}

/// `positions` are sorted.
fn request(image: &Image, positions: &[Position]) -> ListOffsetsRequest {
    let mut field = Vec::new();
    for Position { partition: (topic, index), offset } in positions {
        field.put_u128(topic.as_u128());
        field.put_i32(*index);
        field.put_i64(*offset);
    }

    let request = latest_offsets_request(image, positions.iter().map(|position| position.partition));
    request.with_unknown_tagged_field(BACKLOG_TAG, field.into())
}

/// A consumer's request for the latest offsets of these sorted partitions.
pub fn latest_offsets_request(image: &Image, partitions: impl Iterator<Item = PartitionId>) -> ListOffsetsRequest {
    let latest = |index| ListOffsetsPartition::default().with_partition_index(index).with_timestamp(LATEST_TIMESTAMP);
    let topics = by_topic(partitions).filter_map(|(id, mut indexes)| {
        let name = StrBytes::from_string(image.topic_by_id(id)?.name.to_string());
        indexes.dedup();
        let partitions = indexes.into_iter().map(latest).collect();
        Some(ListOffsetsTopic::default().with_name(name.into()).with_partitions(partitions))
    });
    ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(topics.collect())
}

/// The positions of which a request asks the backlogs, if it is that of a scrape.
pub fn requested_positions(request: &ListOffsetsRequest) -> Option<Bytes> {
    request.unknown_tagged_fields.get(&BACKLOG_TAG).cloned()
}

/// Answers another node's scrape. The caller has checked that the sender is a node.
pub fn respond(replicas: &ReplicaManager, mut positions: Bytes, responder: Responder) {
    let positions = std::iter::from_fn(move || {
        let partition = (Uuid::from_u128(positions.try_get_u128().ok()?), positions.try_get_i32().ok()?);
        Some(Position { partition, offset: positions.try_get_i64().ok()? })
    });

    replicas.spawn_disk_job(move |replicas, _| {
        let mut field = Vec::new();
        for backlog in read_local(&replicas.snapshot(), positions.take(GROUP_OFFSETS_MAX)) {
            field.put_i64(backlog.map_or(UNKNOWN, |backlog| backlog.end));
            field.put_i64(backlog.and_then(|backlog| backlog.since).unwrap_or(UNKNOWN));
        }
        responder.send(&ListOffsetsResponse::default().with_unknown_tagged_field(BACKLOG_TAG, field.into()));
    });
}

fn read_response(image: &Image, positions: &[Position], mut response: ListOffsetsResponse) -> Vec<Option<Backlog>> {
    if let Some(mut field) = response.unknown_tagged_fields.remove(&BACKLOG_TAG) {
        let mut next = || field.try_get_i64().ok().filter(|value| *value != UNKNOWN);
        let pairs = positions.iter().map(|_| (next(), next()));
        return pairs.map(|(end, since)| Some(Backlog { end: end?, since })).collect();
    }

    let mut ends = HashMap::new();
    for listed in &response.topics {
        let Some(topic) = image.topic(&listed.name) else { continue };
        let partitions = listed.partitions.iter().filter(|partition| partition.error_code == 0);
        ends.extend(partitions.map(|partition| ((topic.id, partition.partition_index), partition.offset)));
    }
    positions.iter().map(|position| Some(Backlog { end: *ends.get(&position.partition)?, since: None })).collect()
}
