//! Replicas with storage in memory on a simulated network. Every message passes through Kafka's wire format, and the safety
//! properties are checked after every step.

use std::collections::{BTreeMap, BTreeSet};

use andiron_protocol::batch::{Batch, BatchBuilder, BatchOptions};
use andiron_protocol::kafka::protocol::{Decodable as _, Encodable as _};
use andiron_protocol::{ErrorCode, Uuid, frame};
use bytes::{Bytes, BytesMut};

use crate::machine::Ticket;
use crate::quorum::wire::{self, QuorumRpc, RpcSender};
use crate::quorum::*;

const INITIAL: SnapshotId = SnapshotId { end_offset: 0, epoch: 0 };
const REQUEST_TIMEOUT_MS: i64 = 2_000;

#[derive(Clone, Debug, Default)]
pub(super) struct MemoryStorage {
    pub(super) state: Option<QuorumState>,
    /// By end offset.
    pub(super) batches: BTreeMap<i64, Bytes>,
    pub(super) is_full: bool,
    pub(super) snapshots_installed: usize,
    snapshots: BTreeMap<SnapshotId, Bytes>,
    durable_end: i64,
    former_end: LogPosition,
}

impl MemoryStorage {
    pub(super) fn sync(&mut self) {
        self.durable_end = self.batches.keys().last().copied().unwrap_or(self.durable_end);
    }

    fn add_snapshot(&mut self, id: SnapshotId, voters: Option<&[Voter]>) {
        self.snapshots.insert(id, SnapshotWriter::new(id.epoch, 0, 0, voters, 100).unwrap().finish(0).unwrap().into());
    }

    pub(super) fn index(&self) -> LogIndex {
        let latest =
            self.snapshots.last_key_value().map(|(id, bytes)| (*id, SnapshotReader::read(bytes).unwrap().voters));
        let (id, voters) = latest.unwrap_or((INITIAL, None));
        let mut index = LogIndex::new(id, voters);
        for (_, batch) in self.batches.range(id.end_offset + 1..) {
            index.extend(batch, i32::MAX).unwrap();
        }
        index
    }

    fn check_space(&self) -> Result<(), StorageError> {
        if self.is_full { Err(StorageError) } else { Ok(()) }
    }
}

impl QuorumStorage for MemoryStorage {
    fn store_state(&mut self, state: &QuorumState) -> Result<(), StorageError> {
        self.check_space().map(|()| self.state = QuorumState::from_json(&state.to_json()).ok())
    }

    fn append(&mut self, bytes: &[u8], _now: i64) -> Result<(), StorageError> {
        let batch = Batch::first(bytes).unwrap();
        assert_eq!(batch.bytes, bytes, "only the append of one batch is atomic");
        self.check_space().map(|()| _ = self.batches.insert(batch.header.next_offset(), Bytes::copy_from_slice(bytes)))
    }

    fn synced_end(&self) -> LogPosition {
        self.former_end
    }

    fn durable_end(&self) -> i64 {
        self.durable_end
    }

    fn read(&mut self, offset: i64, _bytes_max: usize) -> Result<Bytes, StorageError> {
        Ok(self.batches.range(offset + 1..).take(2).flat_map(|(_, batch)| batch.clone()).collect())
    }

    fn truncate(&mut self, offset: i64, _now: i64) -> Result<i64, StorageError> {
        let removed = self.batches.split_off(&(offset + 1));
        let end = removed.values().next().map_or(offset, |first| Batch::first(first).unwrap().header.base_offset);
        self.durable_end = self.durable_end.min(end);
        Ok(end)
    }

    fn read_snapshot(&mut self, id: SnapshotId, position: u64, bytes_max: usize) -> Option<(u64, Bytes)> {
        let bytes = self.snapshots.get(&id)?;
        Some((bytes.len() as u64, bytes.iter().skip(position as usize).take(bytes_max).copied().collect()))
    }

    fn install_snapshot(&mut self, id: SnapshotId, bytes: &[u8], _now: i64) -> Result<(), StorageError> {
        self.check_space()?;
        self.snapshots.insert(id, Bytes::copy_from_slice(bytes));
        self.batches.clear();
        self.durable_end = id.end_offset;
        self.snapshots_installed += 1;
        Ok(())
    }
}

pub(super) fn voter(id: i32) -> Voter {
    let endpoint = VoterEndpoint { name: "CONTROLLER".into(), host: "node".into(), port: id as u16 };
    Voter::new(id, Uuid::from_u128(100 + id as u128), vec![endpoint])
}

type ResponseCodec = fn(Response) -> Response;

/// Receives a request after encoding and decoding, and the function that does the same to its response.
struct Codec<'a>(&'a mut Option<(Request, ResponseCodec)>);

impl RpcSender for Codec<'_> {
    fn send<R: QuorumRpc>(self, request: R) {
        let mut bytes = BytesMut::new();
        request.encode(&mut bytes, R::VERSION).unwrap();
        let request = frame::decode::<R>(R::VERSION, bytes.freeze()).unwrap().read_request().unwrap();
        *self.0 = Some((request, |response| {
            let mut bytes = BytesMut::new();
            R::write_response(response).encode(&mut bytes, R::VERSION).unwrap();
            R::read_response(R::Response::decode(&mut bytes.freeze(), R::VERSION).unwrap())
        }));
    }
}

enum Step {
    Deliver(i32, Ticket, Request),
    Complete(Ticket, Result<Response, SendError>),
    Sync(i32),
    Poll(i32),
}

#[derive(Default)]
pub(super) struct Cluster {
    pub(super) now: i64,
    pub(super) running: BTreeMap<i32, Replica<MemoryStorage>>,
    pub(super) static_voters: Vec<i32>,
    /// The directed links that drop every message.
    pub(super) cut: BTreeSet<(i32, i32)>,
    /// The percentage of messages that are lost, and of those that are delayed or duplicated.
    pub(super) loss: i64,
    pub(super) faults: Vec<(i32, Fault)>,
    pub(super) changes: Vec<Result<(), ErrorCode>>,
    pub(super) committed: BTreeMap<i64, Bytes>,
    pub(super) leaders: BTreeMap<i32, i32>,
    pub(super) stopped: BTreeMap<i32, MemoryStorage>,
    /// The high watermark up to which each replica has been compared with `committed`.
    checked: BTreeMap<i32, i64>,
    steps: BTreeMap<(i64, u64), Step>,
    requests: BTreeMap<Ticket, (i32, i32, RequestId, ResponseCodec)>,
    sequence: u64,
    seed: u64,
}

impl Cluster {
    /// Starts the nodes 1 to `nodes`, of which the first `voters` vote.
    pub(super) fn new(seed: u64, voters: i32, nodes: i32, is_dynamic: bool) -> Cluster {
        let mut cluster = Cluster { seed, now: 1_000_000, ..Cluster::default() };
        let initial: Vec<Voter> = (1..=voters).map(voter).collect();
        for id in 1..=voters {
            if is_dynamic {
                cluster.stopped.entry(id).or_default().add_snapshot(INITIAL, Some(&initial));
            } else {
                cluster.static_voters.push(id);
            }
        }
        (1..=nodes).for_each(|id| cluster.start(id));
        cluster
    }

    pub(super) fn random(&mut self, bound: i64) -> i64 {
        self.seed = self.seed.wrapping_mul(2_862_933_555_777_941_757).wrapping_add(3_037_000_493);
        (self.seed >> 33) as i64 % bound
    }

    pub(super) fn start(&mut self, id: i32) {
        self.kill(id);
        let config = QuorumConfig {
            key: voter(id).key(),
            endpoints: voter(id).endpoints,
            listener: "CONTROLLER".into(),
            static_voters: self
                .static_voters
                .iter()
                .map(|id| Voter { voter_directory_id: Uuid::nil(), ..voter(*id) })
                .collect(),
            bootstrap_servers: (1..=5).map(|port| Address { host: "node".into(), port }).collect(),
            election_timeout_ms: 1_000,
            election_backoff_max_ms: 1_000,
            fetch_timeout_ms: 2_000,
            request_timeout_ms: REQUEST_TIMEOUT_MS,
            retry_backoff_ms: 20,
            fetch_max_bytes: 1,
            fetch_snapshot_max_bytes: 100,
        };
        let (storage, seed) = (self.stopped.remove(&id).unwrap_or_default(), self.random(1 << 30) as u64);
        let (index, state) = (storage.index(), storage.state.clone());
        self.running.insert(id, Replica::new(config, storage, index, state, seed, self.now));
        self.poll(id);
    }

    /// Ends a process with the loss of what it has not synced.
    pub(super) fn kill(&mut self, id: i32) {
        let Some(Replica { mut storage, .. }) = self.running.remove(&id) else { return };
        storage.batches.split_off(&(storage.durable_end + 1));
        self.stopped.insert(id, storage);
        self.checked.remove(&id);
        self.requests.retain(|_, (from, ..)| *from != id);
        for (ticket, _) in self.requests.clone().into_iter().filter(|(_, (_, to, ..))| *to == id) {
            self.schedule(1, Step::Complete(ticket, Err(SendError::Lost)));
        }
    }

    /// A running replica loses its log from `offset` on.
    pub(super) fn corrupt(&mut self, id: i32, offset: i64) {
        let replica = self.running.get_mut(&id).unwrap();
        replica.storage.former_end = replica.log().end();
        replica.storage.truncate(offset, self.now).unwrap();
        replica.replace_log(replica.storage.index());
        self.checked.remove(&id);
        self.poll(id);
    }

    pub(super) fn isolate(&mut self, id: i32) {
        self.cut.extend((1..=5).flat_map(|other| [(id, other), (other, id)]));
    }

    /// The established leader of the latest epoch.
    pub(super) fn leader(&self) -> Option<i32> {
        let leaders = self.running.values().filter(|replica| replica.is_established_leader());
        leaders.max_by_key(|replica| replica.epoch())?.leader()
    }

    /// Appends a record if the node leads.
    pub(super) fn write(&mut self, id: i32) {
        let Some(replica) = self.running.get_mut(&id) else { return };
        let (base_offset, partition_leader_epoch) = (replica.log().end().offset, replica.epoch());
        let mut builder =
            BatchBuilder::new(BatchOptions { base_offset, partition_leader_epoch, ..BatchOptions::default() });
        builder.append(self.now, None, Some(&self.sequence.to_be_bytes()));
        let _ = replica.append(self.now, &builder.build().unwrap());
        self.poll(id);
    }

    pub(super) fn take_snapshot(&mut self, id: i32) {
        let Some(replica) = self.running.get_mut(&id) else { return };
        let end_offset = replica.high_watermark().min(replica.storage.durable_end);
        if end_offset > replica.log().snapshot().end_offset {
            let epoch = Batch::first(&replica.storage.batches[&end_offset]).unwrap().header.partition_leader_epoch;
            replica.storage.add_snapshot(SnapshotId { end_offset, epoch }, replica.log.voters_at(end_offset));
            self.step(id, Event::SnapshotTaken(SnapshotId { end_offset, epoch }));
        }
    }

    pub(super) fn step(&mut self, id: i32, event: Event) {
        if let Some(replica) = self.running.get_mut(&id) {
            replica.step(self.now, event);
            self.poll(id);
        }
    }

    pub(super) fn run(&mut self, ms: i64) -> &mut Cluster {
        let end = self.now + ms;
        while let Some(entry) = self.steps.first_entry().filter(|entry| entry.key().0 <= end) {
            self.now = entry.key().0;
            match entry.remove() {
                Step::Deliver(to, ticket, request) if self.running.contains_key(&to) => {
                    self.step(to, Event::Request(ticket, request))
                }
                Step::Deliver(_, ticket, _) => self.schedule(1, Step::Complete(ticket, Err(SendError::Refused))),
                Step::Complete(ticket, result) => {
                    if let Some((from, _, id, _)) = self.requests.remove(&ticket) {
                        self.step(from, Event::Response(id, result));
                    }
                }
                Step::Sync(id) => {
                    self.running.entry(id).and_modify(|replica| replica.storage.sync());
                    self.poll(id);
                }
                Step::Poll(id) => self.poll(id),
            }
        }
        self.now = end;
        self
    }

    /// Requires that all running replicas have the same leader and the same, committed log.
    pub(super) fn assert_converged(&self) {
        let leader = &self.running[&self.leader().unwrap()];
        for (id, replica) in &self.running {
            let (end, own) = (leader.log().end(), replica.log().end());
            assert_eq!(
                (replica.leader(), own, replica.high_watermark()),
                (leader.leader(), end, end.offset),
                "node {id}"
            );
            assert_eq!(replica.voters(), leader.voters());
        }
        assert_eq!(self.faults, []);
    }

    fn schedule(&mut self, delay: i64, step: Step) {
        self.sequence += 1;
        self.steps.insert((self.now + delay, 100 + self.sequence), step);
    }

    fn transmit(&mut self, from: i32, to: i32, step: Step) {
        if !self.cut.contains(&(from, to)) && self.random(100) >= self.loss {
            let longest = if self.random(100) < self.loss { 3_000 } else { 3 };
            let delay = 1 + self.random(longest);
            self.schedule(delay, step);
        }
    }

    fn send(&mut self, from: i32, id: RequestId, to: i32, request: Request) {
        let (ticket, mut decoded) = (Ticket(self.sequence), None);
        wire::send(request.clone(), "cluster", Codec(&mut decoded));
        let (decoded, codec) = decoded.unwrap();
        assert_eq!(decoded, request);
        self.requests.insert(ticket, (from, to, id, codec));
        self.schedule(REQUEST_TIMEOUT_MS, Step::Complete(ticket, Err(SendError::Lost)));
        self.transmit(from, to, Step::Deliver(to, ticket, decoded));
        if self.random(100) < self.loss {
            self.transmit(from, to, Step::Deliver(to, ticket, request));
        }
    }

    pub(super) fn poll(&mut self, id: i32) {
        let Some(replica) = self.running.get_mut(&id) else { return };
        let effects = replica.poll(self.now);
        assert!(replica.next_deadline() > self.now, "node {id} would spin");
        self.steps.insert((replica.next_deadline(), id as u64), Step::Poll(id));
        if replica.storage.durable_end < replica.log().end().offset {
            let delay = self.random(5 + 10 * self.loss);
            self.schedule(delay, Step::Sync(id));
        }
        for effect in effects {
            match effect {
                Effect::Send(request_id, to, request) => self.send(id, request_id, to.port.into(), request),
                Effect::Respond(ticket, response) => {
                    let Some(&(to, .., codec)) = self.requests.get(&ticket) else { continue };
                    assert_eq!(codec(response.clone()), response);
                    self.transmit(id, to, Step::Complete(ticket, Ok(response)));
                }
                Effect::VotersChanged(_, result) => self.changes.push(result.map_err(|(error, _)| error)),
                Effect::Fault(fault) => self.faults.push((id, fault)),
            }
        }
        self.check(id);
    }

    fn check(&mut self, id: i32) {
        let replica = &self.running[&id];
        if replica.is_leader() {
            assert_eq!(*self.leaders.entry(replica.epoch()).or_insert(id), id, "two leaders in one epoch");
        }
        let checked = self.checked.insert(id, replica.high_watermark()).unwrap_or(0);
        assert!((checked..=replica.log().end().offset).contains(&replica.high_watermark()));
        for (end, batch) in replica.storage.batches.range(checked..=replica.high_watermark()) {
            assert_eq!(self.committed.entry(*end).or_insert_with(|| batch.clone()), batch, "a committed batch changed");
        }
    }
}
