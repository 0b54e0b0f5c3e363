//! The leader: serves fetches, advances the high watermark, and resigns when it loses contact with a majority.

use std::cmp::{Ordering, Reverse};
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use andiron_protocol::{ErrorCode, Uuid};

use super::voter_changes::VoterChange;
use super::{Effect, Election, NEVER, Purpose, QuorumStorage, Replica, Role, StorageError};
use crate::limits::QUORUM_REPLICAS_MAX;
use crate::machine::Ticket;
use crate::quorum::voters::reached_by_majority;
use crate::quorum::{
    Body, ControlRecord, Fetch, ReplicaKey, Request, SnapshotId, Voter, VoterEndpoint, control_batch, dynamic_voters,
    leader_change,
};

/// An observer that has not fetched for so long is forgotten, as in Kafka.
const OBSERVER_SESSION_MS: i64 = 300_000;

/// What the leader knows of a replica. Unknown offsets and times are -1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaProgress {
    /// The replica, as the voter set names it if it is a voter.
    pub key: ReplicaKey,
    /// The offset up to which its log is durable and equal to the leader's.
    pub end_offset: i64,
    /// The time of its last fetch.
    pub last_fetch: i64,
    /// The latest time for which it has all that the leader had then.
    pub last_caught_up: i64,
    leader_end_at_last_fetch: i64,
    /// The directory id in its last fetch.
    pub(super) directory: Uuid,
}

impl ReplicaProgress {
    fn unknown(key: ReplicaKey) -> Self {
        let directory = key.directory;
        Self { key, end_offset: -1, last_fetch: -1, last_caught_up: -1, leader_end_at_last_fetch: NEVER, directory }
    }
}

#[derive(Debug, Default)]
pub(super) struct Leadership {
    /// The offset of the epoch's first record.
    epoch_start: i64,
    elected_at: i64,
    pub(super) replicas: BTreeMap<ReplicaKey, ReplicaProgress>,
    /// When each voter is next sent BeginQuorumEpoch unless it fetches; at once if it has no entry.
    announcements: BTreeMap<i32, i64>,
    /// Fetches that wait for records or for a higher high watermark, with their deadlines.
    delayed: Vec<(Ticket, Fetch, i64)>,
    pub(super) change: Option<VoterChange>,
}

impl<S: QuorumStorage> Replica<S> {
    /// Whether this replica leads and has committed a record of its own epoch, and with it all earlier ones.
    pub fn is_established_leader(&self) -> bool {
        matches!(&self.role, Role::Leader(leadership) if self.high_watermark > leadership.epoch_start)
    }

    /// Appends batches as the leader. They must have the current epoch and start at the end of the log. If only some
    /// can be stored, the leadership ends.
    pub fn append(&mut self, now: i64, batches: &[u8]) -> Result<(), ErrorCode> {
        self.now = now;
        self.check_leader(self.election.epoch)?;
        let end = self.log.end();
        let appended = self.append_to_log(batches);
        if appended.is_err() && self.log.end() != end {
            self.become_unattached();
        }
        Ok(appended?)
    }

    /// The progress of the voters and of the observers, in wall-clock time; `None` unless this replica leads.
    pub fn describe(&self, now: i64) -> Option<(Vec<ReplicaProgress>, Vec<ReplicaProgress>)> {
        let Role::Leader(leadership) = &self.role else { return None };
        let voters = self.voters().iter().map(|voter| match self.progress(voter.key()) {
            own if own.last_fetch == NEVER => ReplicaProgress { last_fetch: now, last_caught_up: now, ..own },
            other => other,
        });
        let observers = leadership.replicas.values().filter(|replica| {
            now - replica.last_fetch < OBSERVER_SESSION_MS
                && self.voters().iter().all(|voter| voter.key() != replica.key)
        });
        let timestamp = |time: i64| if time < 0 { time } else { self.storage.timestamp(time) };
        let with_timestamps = |replica: ReplicaProgress| ReplicaProgress {
            last_fetch: timestamp(replica.last_fetch),
            last_caught_up: timestamp(replica.last_caught_up),
            ..replica
        };
        Some((voters.map(with_timestamps).collect(), observers.copied().map(with_timestamps).collect()))
    }

    pub(super) fn progress(&self, key: ReplicaKey) -> ReplicaProgress {
        let unknown = ReplicaProgress::unknown(key);
        match &self.role {
            _ if key.matches(self.config.key) => {
                let (end_offset, directory) = (self.storage.durable_end(), self.config.key.directory);
                ReplicaProgress { end_offset, directory, last_fetch: NEVER, ..unknown }
            }
            Role::Leader(leadership) => leadership.replicas.get(&key).copied().unwrap_or(unknown),
            _ => unknown,
        }
    }

    pub(super) fn become_leader(&mut self, epoch: i32, granting: BTreeSet<i32>) -> Result<(), StorageError> {
        let me = self.config.key;
        self.store(Election { epoch, leader: Some(me.id), voted: None })?;
        let mut records = vec![leader_change(me.id, self.voters(), granting)];
        if let Some(listed) = self.log.voters() {
            let mut voters = listed.to_vec();
            for own in voters.iter_mut().filter(|voter| voter.key() == me) {
                own.endpoints.clone_from(&self.config.endpoints);
            }
            // The voters of the bootstrap checkpoint reach the other replicas through the log.
            if self.log.voters_end() == 0 || voters != listed {
                records.extend(dynamic_voters(&voters));
            }
        }
        let leadership =
            Leadership { epoch_start: self.log.end().offset, elected_at: self.now, ..Leadership::default() };
        self.append_control(&records).inspect_err(|_| self.become_unattached())?;
        self.leader_address = self.address(self.own_endpoints());
        self.attempts = 0;
        self.set_role(Role::Leader(Box::new(leadership)), NEVER);
        Ok(())
    }

    pub(super) fn append_control(&mut self, records: &[ControlRecord]) -> Result<(), StorageError> {
        let batch =
            control_batch(self.log.end().offset, self.election.epoch, self.storage.timestamp(self.now), records);
        self.append_to_log(&batch.map_err(|_| StorageError)?)
    }

    /// Ends the leadership and names the voters with the longest logs as successors.
    pub(super) fn resign(&mut self) {
        if !self.is_leader() || self.is_only_voter() {
            return;
        }
        let mut voters = self.other_voters();
        voters.sort_by_key(|(key, address)| (self.refusing.contains(address), Reverse(self.progress(*key).end_offset)));
        let request = Request::EndQuorumEpoch {
            epoch: self.election.epoch,
            leader: self.config.key.id,
            endpoints: self.own_endpoints().to_vec(),
            successors: voters.iter().map(|(key, _)| *key).collect(),
        };
        self.set_role(Role::Resigned, self.config.election_timeout_ms);
        for (_, address) in voters {
            self.send(address, Purpose::EndEpoch, request.clone());
        }
    }

    /// Answers the requests that waited for a leadership that has ended.
    pub(super) fn fail_delayed(&mut self, leadership: Leadership) {
        let error = ErrorCode::NotLeaderOrFollower;
        for (ticket, ..) in leadership.delayed {
            self.respond(ticket, Err(error));
        }
        let failed =
            leadership.change.map(|change| Effect::VotersChanged(change.ticket, Err((error, error.message()))));
        self.effects.extend(failed);
    }

    pub(super) fn poll_leader(&mut self) {
        let Role::Leader(leadership) = &self.role else { return };
        let replicated = reached_by_majority(self.voters().iter().map(|voter| self.progress(voter.key()).end_offset));
        // Records of earlier epochs can still be overwritten, even on a majority, until one of this epoch has joined them.
        if let Some(replicated) = replicated.filter(|offset| *offset > leadership.epoch_start) {
            self.high_watermark = self.high_watermark.max(replicated);
        }
        self.poll_voter_change();
        self.complete_fetches();
        let is_removed = !self.is_voter() && self.high_watermark >= self.log.voters_end();
        if is_removed || self.shutting_down || self.now >= self.check_quorum_deadline() {
            self.resign();
        }
        for (voter, address) in self.other_voters() {
            if self.now >= self.next_announcement(voter) {
                self.postpone_announcement(voter.id);
                self.send(address, Purpose::BeginEpoch(voter), self.announcement(voter));
            }
        }
    }

    pub(super) fn leader_deadline(&self) -> i64 {
        let Role::Leader(leadership) = &self.role else { return NEVER };
        let announcements = self.other_voters().into_iter().map(|(voter, _)| self.next_announcement(voter));
        let fetches = leadership.delayed.iter().map(|(.., deadline)| *deadline);
        let change = leadership.change.as_ref().map(|change| change.deadline);
        announcements.chain(fetches).chain(change).fold(self.check_quorum_deadline(), i64::min)
    }

    /// When a majority will not have fetched for one and a half fetch timeouts.
    fn check_quorum_deadline(&self) -> i64 {
        let Role::Leader(leadership) = &self.role else { return NEVER };
        let contact = reached_by_majority(self.voters().iter().map(|voter| self.progress(voter.key()).last_fetch));
        contact.unwrap_or(NEVER).max(leadership.elected_at).saturating_add(self.config.fetch_timeout_ms * 3 / 2)
    }

    fn own_endpoints(&self) -> &[VoterEndpoint] {
        self.voter(self.config.key.id).map_or(&self.config.endpoints, |own| &own.endpoints)
    }

    pub(super) fn announcement(&self, voter: ReplicaKey) -> Request {
        let (epoch, leader) = (self.election.epoch, self.config.key.id);
        let endpoints = self.own_endpoints().to_vec();
        Request::BeginQuorumEpoch { epoch, leader, endpoints, voter }
    }

    fn next_announcement(&self, voter: ReplicaKey) -> i64 {
        match &self.role {
            Role::Leader(leadership) if !self.is_in_flight(Purpose::BeginEpoch(voter)) => {
                leadership.announcements.get(&voter.id).copied().unwrap_or(self.now)
            }
            _ => NEVER,
        }
    }

    fn postpone_announcement(&mut self, voter: i32) {
        if let Role::Leader(leadership) = &mut self.role {
            leadership.announcements.insert(voter, self.now + (self.config.fetch_timeout_ms / 2).max(1));
        }
    }

    /// An announcement shows whether a voter's process is still there.
    pub(super) fn announce_soon(&mut self, voter: i32) {
        if let Role::Leader(leadership) = &mut self.role
            && let Some(due) = leadership.announcements.get_mut(&voter)
        {
            *due = (self.now + self.config.retry_backoff_ms).min(*due);
        }
    }

    pub(super) fn check_leader(&self, epoch: i32) -> Result<(), ErrorCode> {
        match epoch.cmp(&self.election.epoch) {
            Ordering::Less => Err(ErrorCode::FencedLeaderEpoch),
            Ordering::Greater => Err(ErrorCode::UnknownLeaderEpoch),
            Ordering::Equal if self.is_leader() => Ok(()),
            Ordering::Equal => Err(ErrorCode::NotLeaderOrFollower),
        }
    }

    /// Returns `None` if the response is left to `complete_fetches`.
    pub(super) fn on_fetch(&mut self, ticket: Ticket, mut fetch: Fetch) -> Result<Option<Body>, ErrorCode> {
        let end = fetch.log_end;
        if fetch.wait_ms < 0 || end.offset < 0 || end.epoch < 0 || end.epoch > fetch.epoch {
            return Err(ErrorCode::InvalidRequest);
        }
        self.check_leader(fetch.epoch)?;
        let mismatch = match self.log.end_of_epoch(end.epoch).filter(|_| end.offset >= self.log.start_offset()) {
            None => Some(Body::Snapshot(self.log.snapshot())),
            Some(own) if own.epoch != end.epoch || own.offset < end.offset => Some(Body::Diverging(own)),
            Some(_) => None,
        };
        self.note_fetch(fetch.replica, mismatch.is_none().then_some(end.offset));
        if let (None, Role::Leader(leadership)) = (&mismatch, &mut self.role) {
            let wait_ms = if leadership.delayed.len() < QUORUM_REPLICAS_MAX { i64::from(fetch.wait_ms) } else { 0 };
            fetch.high_watermark = fetch.high_watermark.min(self.high_watermark);
            leadership.delayed.push((ticket, fetch, self.now + wait_ms.min(self.config.fetch_timeout_ms)));
        }
        Ok(mismatch)
    }

    fn note_fetch(&mut self, replica: ReplicaKey, matched: Option<i64>) {
        let (now, log_end) = (self.now, self.log.end().offset);
        // A second process with the id of a running static voter counts as an observer.
        let voter = self.voter(replica.id).map(Voter::key).filter(|key| key.matches(replica)).filter(|key| {
            let known = self.progress(*key);
            known.directory == replica.directory || known.last_fetch < (now - self.config.fetch_timeout_ms).max(0)
        });
        if voter.is_some() {
            self.postpone_announcement(replica.id);
            self.heard_from(replica.id);
        }
        let Role::Leader(leadership) = &mut self.role else { return };
        let (key, replicas) = (voter.unwrap_or(replica), &mut leadership.replicas);
        if key != replica {
            replicas.remove(&replica);
        } else if voter.is_none() && !replicas.contains_key(&key) {
            replicas.retain(|_, known| now - known.last_fetch < OBSERVER_SESSION_MS);
            if key.id < 0 || replicas.len() >= QUORUM_REPLICAS_MAX {
                return;
            }
        }
        let progress = replicas.entry(key).or_insert(ReplicaProgress::unknown(key));
        if let Some(offset) = matched {
            if offset >= log_end {
                progress.last_caught_up = now;
            } else if offset >= progress.leader_end_at_last_fetch {
                progress.last_caught_up = progress.last_fetch;
            }
            progress.end_offset = offset;
        }
        (progress.last_fetch, progress.leader_end_at_last_fetch, progress.directory) =
            (now, log_end, replica.directory);
    }

    fn complete_fetches(&mut self) {
        let high_watermark = if self.is_established_leader() { self.high_watermark } else { -1 };
        let (now, end) = (self.now, self.log.end().offset);
        let Role::Leader(leadership) = &mut self.role else { return };
        let due = leadership.delayed.extract_if(.., |(_, fetch, deadline)| {
            fetch.log_end.offset < end || fetch.high_watermark < high_watermark || *deadline <= now
        });
        for (ticket, fetch, _) in due.collect::<Vec<_>>() {
            let bytes_max = fetch.bytes_max.min(self.config.fetch_max_bytes).max(1) as usize;
            let offset = fetch.log_end.offset;
            if offset < self.log.start_offset() {
                // A snapshot was taken while the fetch waited.
                self.respond(ticket, Ok(Body::Snapshot(self.log.snapshot())));
                continue;
            }
            let read = if offset < end { self.storage.read(offset, bytes_max) } else { Ok(Bytes::new()) };
            self.respond(
                ticket,
                read.map(|batches| Body::Records { high_watermark, batches }).map_err(ErrorCode::from),
            );
        }
    }

    pub(super) fn on_fetch_snapshot(
        &mut self,
        epoch: i32,
        replica: ReplicaKey,
        id: SnapshotId,
        position: i64,
        bytes_max: i32,
    ) -> Result<Body, ErrorCode> {
        self.check_leader(epoch)?;
        self.note_fetch(replica, None);
        let from = u64::try_from(position).map_err(|_| ErrorCode::PositionOutOfRange)?;
        let bytes_max = bytes_max.min(self.config.fetch_snapshot_max_bytes).max(1) as usize;
        // The bootstrap checkpoint is not replicated.
        match self.storage.read_snapshot(id, from, bytes_max).filter(|_| id.end_offset > 0) {
            None => Err(ErrorCode::SnapshotNotFound),
            Some((size, _)) if from >= size => Err(ErrorCode::PositionOutOfRange),
            Some((size, bytes)) => Ok(Body::Chunk { id, size: size as i64, position, bytes }),
        }
    }
}
