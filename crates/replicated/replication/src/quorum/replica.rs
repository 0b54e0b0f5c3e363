//! One replica of the metadata log: KRaft's elections (KIP-595, KIP-996), replication by fetching, snapshots (KIP-630) and
//! voter changes (KIP-853).
//!
//! The caller passes events to [`Replica::step`], then calls [`Replica::poll`] and carries out the effects. It syncs the log
//! and polls again. Time, the random seed and the storage are arguments.

mod election;
mod follower;
mod leader;
mod recovery;
mod voter_changes;

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use andiron_protocol::batch::Batches;
use andiron_protocol::{ErrorCode, Uuid};

use self::election::Tally;
use self::follower::Fetcher;
use self::leader::Leadership;
use self::recovery::Recovery;
use super::{
    Address, Body, LogIndex, LogPosition, QuorumState, ReplicaKey, Request, Response, SnapshotId, Voter, VoterEndpoint,
};
use crate::machine::Ticket;

pub use leader::ReplicaProgress;

const NEVER: i64 = i64::MAX;

/// The settings of a replica. Times and sizes are the `controller.quorum.*` settings of the same names.
#[derive(Clone, Debug)]
pub struct QuorumConfig {
    /// This replica.
    pub key: ReplicaKey,
    /// Its controller listeners. Without any it is always an observer.
    pub endpoints: Vec<VoterEndpoint>,
    /// The name of the listener at which the other replicas are reached.
    pub listener: String,
    /// The voters for as long as the log names none.
    pub static_voters: Vec<Voter>,
    pub bootstrap_servers: Vec<Address>,
    pub election_timeout_ms: i64,
    pub election_backoff_max_ms: i64,
    pub fetch_timeout_ms: i64,
    pub request_timeout_ms: i64,
    pub retry_backoff_ms: i64,
    pub fetch_max_bytes: i32,
    pub fetch_snapshot_max_bytes: i32,
}

/// A storage operation failed. The storage keeps the cause; unless the operation had no effect, its owner stops the replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StorageError;

/// A replica's log, snapshots and election state. Every change but an append is durable when the call returns.
pub trait QuorumStorage {
    /// Replaces the election state.
    fn store_state(&mut self, state: &QuorumState) -> Result<(), StorageError>;
    /// Whether the election state could not be parsed at the start.
    fn had_corrupt_state(&self) -> bool {
        false
    }
    /// Appends one batch, which has its offset and epoch.
    fn append(&mut self, batch: &[u8], now: i64) -> Result<(), StorageError>;
    /// The record timestamp for the monotonic time `now`.
    fn timestamp(&self, now: i64) -> i64 {
        now
    }
    /// The furthest that the log was durable since it was last truncated for a leader. It is beyond the end of the log if
    /// records were lost to corruption.
    fn synced_end(&self) -> LogPosition {
        LogPosition::default()
    }
    /// The offset below which the log is durable.
    fn durable_end(&self) -> i64;
    /// Reads complete batches from `offset` on, at least one.
    fn read(&mut self, offset: i64, bytes_max: usize) -> Result<Bytes, StorageError>;
    /// Removes the batch that contains `offset` and all later ones. Returns the new end offset.
    fn truncate(&mut self, offset: i64, now: i64) -> Result<i64, StorageError>;
    /// The size of a snapshot and its bytes from `position` on; `None` if it is gone.
    fn read_snapshot(&mut self, id: SnapshotId, position: u64, bytes_max: usize) -> Option<(u64, Bytes)>;
    /// Stores a snapshot and restarts the log at its end.
    fn install_snapshot(&mut self, id: SnapshotId, bytes: &[u8], now: i64) -> Result<(), StorageError>;
}

/// Pairs a request of this replica with its response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RequestId(u64);

/// Why a request has no response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SendError {
    /// No process listens at the address.
    Refused,
    /// A timeout or a broken connection.
    Lost,
}

/// An input of a replica.
#[derive(Clone, Debug)]
pub enum Event {
    /// A request of another replica, to be answered by [`Effect::Respond`].
    Request(Ticket, Request),
    /// The outcome of an [`Effect::Send`]. Each must have one, at the latest after `request_timeout_ms`.
    Response(RequestId, Result<Response, SendError>),
    /// An operator adds a voter. Answered by [`Effect::VotersChanged`].
    AddVoter {
        /// Identifies the answer.
        ticket: Ticket,
        /// The new voter.
        voter: Voter,
        /// How long the change may take.
        timeout_ms: i64,
        /// Whether the answer waits until the new set of voters is committed, or only until it is appended.
        ack_when_committed: bool,
    },
    /// An operator removes a voter. Answered by [`Effect::VotersChanged`].
    RemoveVoter(Ticket, ReplicaKey),
    /// A connection from this node has closed.
    Disconnected(i32),
    /// The caller has stored a snapshot of committed records.
    SnapshotTaken(SnapshotId),
    /// A leader is to hand over to another voter.
    Resign,
    /// As `Resign`, and the replica is never a candidate again.
    Shutdown,
}

/// An output of a replica.
#[derive(Clone, Debug, PartialEq)]
pub enum Effect {
    /// Send a request.
    Send(RequestId, Address, Request),
    /// Answer a request.
    Respond(Ticket, Response),
    /// A voter change is committed, or has failed with this error and message.
    VotersChanged(Ticket, Result<(), (ErrorCode, String)>),
    /// Report a fault.
    Fault(Fault),
}

/// A sign of a wrong configuration or of lost data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// A majority of the voters or bootstrap servers belongs to another cluster.
    ForeignCluster,
    /// This node acts as a voter and is not among the static voters.
    UnknownVoter(i32),
    /// The leader at this address is said to have this replica's node id.
    LeaderWithOwnId(Address),
    /// This leader lacks records that are committed here.
    ConflictingLeader(i32),
}

/// The part of the state that is stored before the replica acts on it.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct Election {
    epoch: i32,
    leader: Option<i32>,
    voted: Option<ReplicaKey>,
}

/// An observer is a replica that is not a voter; it is only ever unattached or a follower.
#[derive(Debug)]
enum Role {
    /// Looks for the leader by fetching from the voters in turn.
    Unattached,
    Prospective(Tally),
    Candidate(Tally),
    Leader(Box<Leadership>),
    Follower {
        /// Whether the leader has answered a fetch and shown no sign of being gone since.
        leader_alive: bool,
    },
    Resigned,
}

/// Why a request was sent.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Purpose {
    Vote(i32),
    AskEpoch(i32),
    BeginEpoch(ReplicaKey),
    EndEpoch,
    Fetch,
    UpdateVoter,
    CheckNewVoter(ReplicaKey),
}

/// One replica of the metadata log.
#[derive(Debug)]
pub struct Replica<S> {
    config: QuorumConfig,
    storage: S,
    log: LogIndex,
    high_watermark: i64,
    election: Election,
    /// While the election state is lost.
    recovery: Option<Recovery>,
    role: Role,
    /// When the role times out.
    deadline: i64,
    leader_address: Option<Address>,
    fetcher: Fetcher,
    /// The requests of the current role. Responses to earlier ones are ignored.
    in_flight: BTreeMap<RequestId, (Address, Purpose)>,
    requests_sent: u64,
    /// The addresses that refused the last connection, and those that answered for another cluster.
    refusing: BTreeSet<Address>,
    foreign: BTreeSet<Address>,
    /// Elections since a leader was last heard.
    attempts: u32,
    /// This replica was the only static voter and the list has grown. It alone has the committed log, so it must lead next.
    must_lead: bool,
    shutting_down: bool,
    random: u64,
    now: i64,
    effects: Vec<Effect>,
}

impl<S: QuorumStorage> Replica<S> {
    /// Starts a replica from its stored log and election state.
    pub fn new(
        config: QuorumConfig,
        storage: S,
        log: LogIndex,
        state: Option<QuorumState>,
        seed: u64,
        now: i64,
    ) -> Self {
        let was_alone = state.as_ref().is_some_and(|state| state.static_voters.as_deref() == Some(&[config.key.id]));
        let is_controller = !config.endpoints.is_empty();
        // A broker has no vote to remember, and would wait for good for an epoch that is corrupt.
        let possible_epochs = log.end().epoch..=if is_controller { i32::MAX } else { log.end().epoch };
        let stored = state.filter(|state| possible_epochs.contains(&state.leader_epoch)).map(|state| Election {
            epoch: state.leader_epoch,
            leader: Some(state.leader_id).filter(|id| *id >= 0),
            voted: (state.voted_id >= 0)
                .then_some(ReplicaKey { id: state.voted_id, directory: state.voted_directory_id }),
        });
        // A replica stores an epoch before it gets any record of it.
        let LogPosition { epoch, offset } = log.end().max(storage.synced_end());
        let is_lost = stored.is_none() && (offset > 0 || storage.had_corrupt_state());
        let mut replica = Replica {
            recovery: (is_lost && is_controller).then(Recovery::default),
            must_lead: was_alone && log.end().offset > 0 && log.voters().is_none() && config.static_voters.len() > 1,
            high_watermark: log.snapshot().end_offset,
            election: stored.unwrap_or(Election { epoch, ..Election::default() }),
            config,
            storage,
            log,
            role: Role::Unattached,
            deadline: now,
            leader_address: None,
            fetcher: Fetcher::default(),
            in_flight: BTreeMap::new(),
            requests_sent: 0,
            refusing: BTreeSet::new(),
            foreign: BTreeSet::new(),
            attempts: 0,
            shutting_down: false,
            random: seed,
            now,
            effects: Vec::new(),
        };
        if replica.must_lead {
            // Long enough to learn whether the new voters have elected a leader of their own.
            replica.deadline += replica.config.election_timeout_ms;
        } else if !replica.is_only_voter() {
            replica.deadline += replica.backoff();
        }
        replica
    }

    /// Handles an event.
    pub fn step(&mut self, now: i64, event: Event) {
        self.now = now;
        match event {
            Event::Request(ticket, request) => self.on_request(ticket, request),
            Event::Response(id, result) => {
                if self.on_response(id, result).is_err() {
                    self.fetcher.pause_until(now + self.config.fetch_timeout_ms / 4);
                }
            }
            Event::AddVoter { ticket, voter, timeout_ms, ack_when_committed } => {
                self.add_voter(ticket, voter, timeout_ms, ack_when_committed)
            }
            Event::RemoveVoter(ticket, voter) => self.remove_voter(ticket, voter),
            Event::Disconnected(node) => self.announce_soon(node),
            Event::SnapshotTaken(id) => self.log.add_snapshot(id),
            Event::Resign => self.resign(),
            Event::Shutdown => {
                self.shutting_down = true;
                self.resign();
            }
        }
    }

    /// Does what is due and returns all effects since the last call.
    pub fn poll(&mut self, now: i64) -> Vec<Effect> {
        self.now = now;
        self.poll_recovery();
        if now >= self.deadline && self.on_timeout().is_err() {
            self.become_unattached();
        }
        self.poll_leader();
        self.poll_fetcher();
        std::mem::take(&mut self.effects)
    }

    /// When to poll again if no event arrives; `i64::MAX` for never.
    pub fn next_deadline(&self) -> i64 {
        self.deadline.min(self.leader_deadline()).min(self.next_fetch()).min(self.recovery_deadline())
    }

    /// The settings.
    pub fn config(&self) -> &QuorumConfig {
        &self.config
    }

    /// The storage, for syncing, reading and taking snapshots.
    pub fn storage(&mut self) -> &mut S {
        &mut self.storage
    }

    /// The log's epochs, voter sets and latest snapshot.
    pub fn log(&self) -> &LogIndex {
        &self.log
    }

    /// The offset below which the log is known to be committed.
    pub fn high_watermark(&self) -> i64 {
        self.high_watermark
    }

    /// The current epoch.
    pub fn epoch(&self) -> i32 {
        self.election.epoch
    }

    /// This replica if it leads, or the leader that it follows.
    pub fn leader(&self) -> Option<i32> {
        self.election.leader.filter(|_| matches!(self.role, Role::Leader(_) | Role::Follower { .. }))
    }

    /// The node that this replica has voted for in the current epoch.
    pub fn vote(&self) -> Option<i32> {
        if self.is_leader() { self.leader() } else { self.election.voted.map(|key| key.id) }
    }

    /// The address of [`Replica::leader`].
    pub fn leader_address(&self) -> Option<&Address> {
        self.leader().and(self.leader_address.as_ref())
    }

    /// Whether this replica leads.
    pub fn is_leader(&self) -> bool {
        matches!(self.role, Role::Leader(_))
    }

    /// Whether this replica leads or is in contact with the leader.
    pub fn has_live_leader(&self) -> bool {
        matches!(self.role, Role::Leader(_) | Role::Follower { leader_alive: true })
    }

    /// Whether this replica has resigned and is still telling the voters.
    pub fn is_handing_over(&self) -> bool {
        self.is_in_flight(Purpose::EndEpoch)
    }

    /// Kafka's name of the role.
    pub fn role_name(&self) -> &'static str {
        match self.role {
            Role::Unattached => "unattached",
            Role::Prospective(_) => "prospective",
            Role::Candidate(_) => "candidate",
            Role::Leader(_) => "leader",
            Role::Follower { .. } if self.is_voter() => "follower",
            Role::Follower { .. } => "observer",
            Role::Resigned => "resigned",
        }
    }

    /// The voters in force; empty until a new replica of a dynamic quorum has fetched them.
    pub fn voters(&self) -> &[Voter] {
        self.log.voters().unwrap_or(&self.config.static_voters)
    }

    /// Whether this replica is the whole quorum. Records that it has lost may have added voters.
    pub fn is_only_voter(&self) -> bool {
        self.voters().len() == 1 && self.is_voter() && !self.has_lost_records()
    }

    /// Whether the log lacks records that this replica may have acknowledged. Until it has fetched them again it is no candidate,
    /// and votes as if it still had them.
    pub fn has_lost_records(&self) -> bool {
        self.log.end() < self.storage.synced_end()
    }

    /// Continues with a log whose storage was repaired, and which may now start later or end earlier.
    pub fn replace_log(&mut self, log: LogIndex) {
        if log.end() != self.log.end() {
            self.resign();
            if !matches!(self.role, Role::Resigned) {
                self.become_unattached();
            }
        }
        self.high_watermark = self.high_watermark.min(log.end().offset);
        self.log = log;
    }

    /// Whether so many voters refuse connections that the rest are no majority.
    pub fn is_majority_down(&self) -> bool {
        let down = self.other_voters().iter().filter(|(_, address)| self.refusing.contains(address)).count();
        down > 0 && down * 2 >= self.voters().len()
    }

    /// The addresses at which the leader is looked for.
    pub fn peers(&self) -> BTreeSet<Address> {
        let voters = self.other_voters().into_iter().map(|(_, address)| address);
        let own = self.address(&self.config.endpoints);
        let servers = self.config.bootstrap_servers.iter().filter(|server| Some(*server) != own.as_ref());
        voters.chain(servers.cloned()).collect()
    }

    fn is_voter(&self) -> bool {
        self.is_among(self.voters())
    }

    fn is_among(&self, voters: &[Voter]) -> bool {
        !self.config.endpoints.is_empty() && voters.iter().any(|voter| voter.key().matches(self.config.key))
    }

    fn voter(&self, id: i32) -> Option<&Voter> {
        self.voters().iter().find(|voter| voter.voter_id == id)
    }

    fn other_voters(&self) -> Vec<(ReplicaKey, Address)> {
        let others = self.voters().iter().filter(|voter| voter.voter_id != self.config.key.id);
        others.filter_map(|voter| Some((voter.key(), self.address(&voter.endpoints)?))).collect()
    }

    fn address(&self, endpoints: &[VoterEndpoint]) -> Option<Address> {
        Address::of(endpoints, &self.config.listener)
    }

    fn on_request(&mut self, ticket: Ticket, request: Request) {
        let result = match request {
            Request::Vote(vote) => self.on_vote(vote),
            Request::BeginQuorumEpoch { epoch, leader, endpoints, voter } => {
                self.on_begin_epoch(epoch, leader, &endpoints, voter)
            }
            Request::EndQuorumEpoch { epoch, leader, endpoints, successors } => {
                self.on_end_epoch(epoch, leader, &endpoints, &successors)
            }
            Request::Fetch(fetch) => match self.on_fetch(ticket, fetch).transpose() {
                Some(result) => result,
                None => return,
            },
            Request::FetchSnapshot { epoch, replica, id, position, bytes_max } => {
                self.on_fetch_snapshot(epoch, replica, id, position, bytes_max)
            }
            Request::UpdateVoter { epoch, voter } => self.on_update_voter(epoch, voter),
        };
        self.respond(ticket, result);
    }

    fn respond(&mut self, ticket: Ticket, result: Result<Body, ErrorCode>) {
        let response = match result {
            Err(error @ ErrorCode::InconsistentVoterSet) => Response::refusal(error),
            result => Response {
                error: result.as_ref().err().copied().unwrap_or(ErrorCode::None),
                epoch: self.election.epoch,
                leader: self.leader(),
                leader_address: self.leader_address().cloned(),
                body: result.unwrap_or(Body::Empty),
            },
        };
        self.effects.push(Effect::Respond(ticket, response));
    }

    fn send(&mut self, to: Address, purpose: Purpose, request: Request) {
        self.requests_sent += 1;
        let id = RequestId(self.requests_sent);
        self.in_flight.insert(id, (to.clone(), purpose));
        self.effects.push(Effect::Send(id, to, request));
    }

    fn is_in_flight(&self, purpose: Purpose) -> bool {
        self.in_flight.values().any(|(_, sent)| *sent == purpose)
    }

    fn on_response(&mut self, id: RequestId, result: Result<Response, SendError>) -> Result<(), StorageError> {
        let Some((from, purpose)) = self.in_flight.remove(&id) else { return Ok(()) };
        self.note_reachability(from, &result);
        if let (Purpose::AskEpoch(voter), Ok(response)) = (purpose, &result) {
            self.note_epoch_of(voter, response);
        }
        if let Ok(response) = &result
            && self.learn(response.epoch, response.leader, response.leader_address.clone())?
        {
            return Ok(());
        }
        match purpose {
            Purpose::Vote(voter) => self.on_vote_response(voter, result.ok())?,
            Purpose::Fetch => self.on_fetch_response(result)?,
            Purpose::CheckNewVoter(voter) => self.on_new_voter_response(voter, result.ok()),
            Purpose::BeginEpoch(_) if self.is_majority_down() => self.resign(),
            Purpose::AskEpoch(_) | Purpose::BeginEpoch(_) | Purpose::EndEpoch | Purpose::UpdateVoter => {}
        }
        Ok(())
    }

    fn note_reachability(&mut self, from: Address, result: &Result<Response, SendError>) {
        self.refusing.remove(&from);
        self.foreign.remove(&from);
        match result {
            Err(SendError::Refused) => _ = self.refusing.insert(from),
            Ok(response) if response.error == ErrorCode::InconsistentClusterId => {
                self.foreign.insert(from);
                let members = if self.voters().is_empty() { self.peers().len() } else { self.voters().len() };
                if self.foreign.len() * 2 > members {
                    self.effects.push(Effect::Fault(Fault::ForeignCluster));
                }
            }
            _ => {}
        }
    }

    /// A voter that sends a request is up.
    fn heard_from(&mut self, node: i32) {
        if let Some(address) = self.voter(node).and_then(|voter| self.address(&voter.endpoints)) {
            self.refusing.remove(&address);
        }
    }

    fn store(&mut self, election: Election) -> Result<(), StorageError> {
        if self.recovery.is_some() {
            // A restart must find the state still lost.
            self.election = election;
        }
        if election == self.election { Ok(()) } else { self.write_state(election) }
    }

    fn write_state(&mut self, election: Election) -> Result<(), StorageError> {
        let me = self.config.key.id;
        let must_lead = self.must_lead && election.leader != Some(me);
        let ids = self.voters().iter().map(|voter| voter.voter_id).filter(|id| !must_lead || *id == me);
        let state = QuorumState {
            leader_id: election.leader.unwrap_or(-1),
            leader_epoch: election.epoch,
            voted_id: election.voted.map_or(-1, |key| key.id),
            voted_directory_id: election.voted.map_or(Uuid::nil(), |key| key.directory),
            static_voters: self.log.voters().is_none().then(|| ids.collect()),
        };
        self.storage.store_state(&state)?;
        (self.election, self.must_lead) = (election, must_lead);
        Ok(())
    }

    fn set_role(&mut self, role: Role, timeout_ms: i64) {
        self.deadline = self.now.saturating_add(timeout_ms);
        self.in_flight.clear();
        self.fetcher.cancel_download();
        if let Role::Leader(leadership) = std::mem::replace(&mut self.role, role) {
            self.fail_delayed(*leadership);
        }
    }

    /// Appends each batch to both the index and the storage, up to the first that fails.
    fn append_to_log(&mut self, batches: &[u8]) -> Result<(), StorageError> {
        for batch in Batches::new(batches) {
            let (batch, end) = (batch.map_err(|_| StorageError)?.bytes, self.log.end().offset);
            let appended = match self.log.extend(batch, self.election.epoch) {
                Ok(0) => break,
                Ok(_) => self.storage.append(batch, self.now),
                Err(_) => Err(StorageError),
            };
            appended.inspect_err(|_| self.log.truncate(end))?;
        }
        Ok(())
    }

    /// A random number below `bound`, from a linear congruential generator.
    fn jitter(&mut self, bound: i64) -> i64 {
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.random >> 33) as i64 % bound.max(1)
    }
}

impl From<StorageError> for ErrorCode {
    fn from(_: StorageError) -> ErrorCode {
        ErrorCode::KafkaStorageError
    }
}
