//! The registry's state on a broker that does not lead `_schemas`. It is read from the local replica up to the high
//! watermark, and from the leader as far as that replica lags or is missing.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use andiron_broker_context::Component as _;
use andiron_broker_context::limits::REPLAY_STEP_BYTES;
use andiron_broker_context::network::LIST_OFFSETS_VERSION;
use andiron_broker_partitions::partition::Partition;
use andiron_metadata::controller;
use andiron_protocol::batch::Batches;
use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::create_topics_request::CreatableTopic;
use andiron_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use andiron_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use andiron_protocol::messages::{BrokerId, CreateTopicsRequest, FetchRequest, ListOffsetsRequest, TopicName};
use andiron_protocol::{ErrorCode, Uuid};
use andiron_registry::{Registry, RegistryError, State, TOPIC};
use andiron_replication::machine::StateMachine as _;

use super::{Location, RemoteLeader, Schemas, decode, unknown_leader};
use crate::limits::{REGISTRY_READ_MS_MAX, REGISTRY_REFRESH_MS, REGISTRY_REFUSALS_MAX, REGISTRY_REREAD_MS};

const FETCH_VERSION: i16 = 13;
const LATEST_TIMESTAMP: i64 = -1;
const CONSUMER: BrokerId = BrokerId(-1);

/// Told whether the catch-up succeeded.
type Callback = Box<dyn FnOnce(bool) + Send>;

#[derive(Default)]
pub(super) struct Follower {
    reader: Mutex<Reader>,
    rounds: Mutex<Rounds>,
}

#[derive(Default)]
struct Reader {
    /// The topic id and leader epoch in which `machine` was read.
    source: (Uuid, i32),
    machine: Registry,
    next_offset: i64,
    used_at: i64,
    /// The state that requests see, and its end offset. It stays while the log is read again.
    published: Option<(Arc<State>, i64)>,
}

/// One catch-up runs at a time. A caller waits for a round that begins after its call.
#[derive(Default)]
struct Rounds {
    started: u64,
    started_at: i64,
    last_successful: u64,
    current: Vec<Callback>,
    next: Vec<Callback>,
    /// The checksums of refused batches, and the round after which each refusal is final.
    refusals: BTreeMap<u32, u64>,
}

impl Reader {
    /// Reads what the local replica has committed. It begins again under a new leader, whose election may have been
    /// unclean, and after a long pause, in which compaction may have removed tombstones.
    fn refresh(&mut self, leader: &RemoteLeader, now: i64) {
        if self.source.0 != leader.topic_id {
            *self = Self::default();
        }
        if self.source != leader.source() || now.saturating_sub(self.used_at) > REGISTRY_REREAD_MS {
            *self = Self { source: leader.source(), published: self.published.take(), ..Self::default() };
        }
        self.used_at = now;
        if let Some(replica) = &leader.replica {
            self.read_replica(replica);
            if self.next_offset > self.published.as_ref().map_or(0, |(_, end)| *end) {
                self.publish();
            }
        }
    }

    /// What cannot be read here is fetched from the leader by the next catch-up.
    fn read_replica(&mut self, replica: &Partition) {
        let committed = replica.committed();
        while self.next_offset < committed
            && let Ok(batches) = replica.read_batches(self.next_offset, REPLAY_STEP_BYTES)
            && self.replay(&batches, committed)
        {}
    }

    /// Replays the whole batches below `end`, and returns whether any was new.
    fn replay(&mut self, batches: &[u8], end: i64) -> bool {
        let (from, mut scratch) = (self.next_offset, Vec::new());
        for batch in Batches::new(batches).map_while(Result::ok) {
            if batch.header.next_offset() > end || batch.check_crc().is_err() {
                break;
            }
            let Ok(records) = batch.records(&mut scratch) else { break };
            for record in records.map_while(Result::ok).filter(|record| record.offset >= from) {
                self.machine.replay(record.offset, &decode(&record));
            }
            self.next_offset = self.next_offset.max(batch.header.next_offset());
        }
        self.next_offset > from
    }

    fn publish(&mut self) {
        self.published = Some((Arc::new(self.machine.view()), self.next_offset));
    }
}

impl Follower {
    /// The latest state known here. Without a replica it is renewed in the background while it is in use.
    pub(super) fn state(&self, schemas: &Schemas, leader: &RemoteLeader) -> Result<Arc<State>, RegistryError> {
        let state = {
            let mut reader = self.reader.lock();
            reader.refresh(leader, schemas.now());
            reader.published.as_ref().map(|(state, _)| Arc::clone(state))
        };
        if state.is_none() || leader.replica.is_none() {
            let is_due = {
                let rounds = self.rounds.lock();
                rounds.current.is_empty() && schemas.now().saturating_sub(rounds.started_at) >= REGISTRY_REFRESH_MS
            };
            if is_due {
                self.catch_up(schemas, Box::new(drop));
            }
        }
        state.ok_or_else(unknown_leader)
    }

    /// The state that this node read as a follower, while its own high watermark as the new leader is behind that. Once
    /// it is not, the state is dropped, so that a later time as a follower does not begin with it.
    pub(super) fn state_ahead_of(&self, led: &Partition) -> Option<Arc<State>> {
        let mut reader = self.reader.lock();
        let (state, end) = reader.published.as_ref()?;
        if reader.source.0 == led.id().0 && led.committed() < *end && *end <= led.log_end() {
            return Some(Arc::clone(state));
        }
        *reader = Reader::default();
        None
    }

    /// Whether the state has caught up since this batch was first refused.
    pub(super) fn has_caught_up_for(&self, checksum: u32) -> bool {
        let rounds = self.rounds.lock();
        rounds.refusals.get(&checksum).is_some_and(|round| *round <= rounds.last_successful)
    }

    pub(super) fn catch_up_for(&self, schemas: &Schemas, checksum: u32) {
        let is_requested = {
            let mut rounds = self.rounds.lock();
            if rounds.refusals.len() >= REGISTRY_REFUSALS_MAX {
                rounds.refusals.clear();
            }
            let next = rounds.started + 1;
            rounds.refusals.entry(checksum).or_insert(next);
            !rounds.next.is_empty()
        };
        if !is_requested {
            self.catch_up(schemas, Box::new(drop));
        }
    }

    /// Tries once to read all that was committed before this call.
    pub(super) fn catch_up(&self, schemas: &Schemas, done: Callback) {
        self.rounds.lock().next.push(done);
        self.start_round(schemas);
    }

    fn start_round(&self, schemas: &Schemas) {
        {
            let mut rounds = self.rounds.lock();
            if !rounds.current.is_empty() || rounds.next.is_empty() {
                return;
            }
            rounds.current = std::mem::take(&mut rounds.next);
            (rounds.started, rounds.started_at) = (rounds.started + 1, schemas.now());
        }
        match schemas.locate() {
            Ok(Location::Missing) => confirm_missing(schemas),
            Ok(Location::Remote(leader)) => list_end_offset(schemas, leader),
            Ok(Location::Local(_)) | Err(_) => end_round(schemas, false),
        }
    }
}

fn end_round(schemas: &Schemas, succeeded: bool) {
    let follower = &schemas.follower;
    let callbacks = {
        let mut rounds = follower.rounds.lock();
        if succeeded {
            rounds.last_successful = rounds.started;
        }
        std::mem::take(&mut rounds.current)
    };
    callbacks.into_iter().for_each(|done| done(succeeded));
    follower.start_round(schemas);
}

fn topic_name() -> TopicName {
    TopicName(StrBytes::from_static_str(TOPIC))
}

/// This node's image may lag, so it asks the controller whether `_schemas` could still be created.
fn confirm_missing(schemas: &Schemas) {
    let topic = CreatableTopic::default().with_name(topic_name()).with_num_partitions(1).with_replication_factor(1);
    let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_validate_only(true);
    let request = controller::Request::CreateTopics { request, ids: vec![schemas.context().random.uuid()] };
    let weak = schemas.weak();
    let answered = move |response| {
        let is_missing = matches!(response, Ok(controller::Response::CreateTopics(response))
            if response.topics.iter().all(|topic| topic.error_code == 0));
        if let Some(schemas) = weak.upgrade() {
            end_round(&schemas, is_missing);
        }
    };
    schemas.quorum.submit_to_controller(schemas.now(), request, Box::new(answered));
}

fn list_end_offset(schemas: &Schemas, leader: RemoteLeader) {
    let Some(endpoint) = schemas.replicas.broker_endpoint(leader.id) else { return end_round(schemas, false) };
    let partition =
        ListOffsetsPartition::default().with_current_leader_epoch(leader.epoch).with_timestamp(LATEST_TIMESTAMP);
    let topic = ListOffsetsTopic::default().with_name(topic_name()).with_partitions(vec![partition]);
    let request = ListOffsetsRequest::default().with_replica_id(CONSUMER).with_topics(vec![topic]);
    schemas.send(&endpoint, LIST_OFFSETS_VERSION, &request, REGISTRY_READ_MS_MAX, move |schemas, response, _| {
        match response.ok().and_then(|mut response| response.topics.pop()?.partitions.pop()) {
            Some(listed) if listed.error_code == 0 => read_up_to(schemas, leader, listed.offset),
            _ => end_round(schemas, false),
        }
    });
}

fn read_up_to(schemas: &Schemas, leader: RemoteLeader, end: i64) {
    let mut reader = schemas.follower.reader.lock();
    reader.refresh(&leader, schemas.now());
    let offset = reader.next_offset;
    if offset >= end {
        reader.publish();
        drop(reader);
        return end_round(schemas, true);
    }
    drop(reader);
    let Some(endpoint) = schemas.replicas.broker_endpoint(leader.id) else { return end_round(schemas, false) };
    let partition = FetchPartition::default()
        .with_current_leader_epoch(leader.epoch)
        .with_fetch_offset(offset)
        .with_partition_max_bytes(REPLAY_STEP_BYTES as i32);
    let topic = FetchTopic::default().with_topic_id(leader.topic_id).with_partitions(vec![partition]);
    let request = FetchRequest::default().with_replica_id(CONSUMER).with_topics(vec![topic]);
    schemas.send(&endpoint, FETCH_VERSION, &request, REGISTRY_READ_MS_MAX, move |schemas, response, _| {
        let fetched = response.ok().and_then(|mut response| response.responses.pop()?.partitions.pop());
        let mut reader = schemas.follower.reader.lock();
        let continues = reader.source == leader.source() && reader.next_offset >= offset;
        if let Some(fetched) = fetched.filter(|fetched| continues && fetched.error_code == ErrorCode::None.code()) {
            reader.replay(&fetched.records.unwrap_or_default(), fetched.high_watermark);
        }
        let has_advanced = continues && reader.next_offset > offset;
        drop(reader);
        if has_advanced { read_up_to(schemas, leader, end) } else { end_round(schemas, false) }
    });
}
