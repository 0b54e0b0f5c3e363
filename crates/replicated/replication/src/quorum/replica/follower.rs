//! Fetching: a follower or observer copies the leader's log or snapshot, and an unattached replica looks for the leader.

use bytes::Bytes;

use andiron_protocol::ErrorCode;

use super::{Effect, Fault, NEVER, Purpose, QuorumStorage, Replica, Role, SendError, StorageError};
use crate::limits::SNAPSHOT_BYTES_MAX;
use crate::quorum::{
    Body, Fetch, LogIndex, LogPosition, ReplicaKey, Request, Response, SnapshotId, SnapshotReader, Voter,
};

/// How long the leader may delay a fetch, as in Kafka.
const FETCH_WAIT_MS_MAX: i64 = 500;

/// The longest pause between two fetches that fail.
const RETRY_MS_MAX: i64 = 200;

#[derive(Debug, Default)]
pub(super) struct Fetcher {
    not_before: i64,
    /// Fetches since the last that succeeded.
    attempts: i64,
    /// Counts the fetches that looked for the leader, to choose the next peer.
    searches: usize,
    download: Option<(SnapshotId, Vec<u8>)>,
    next_voter_update: i64,
}

impl Fetcher {
    pub(super) fn pause_until(&mut self, time: i64) {
        self.not_before = time;
    }

    pub(super) fn cancel_download(&mut self) {
        self.download = None;
    }
}

impl<S: QuorumStorage> Replica<S> {
    /// When the next fetch is due. A fetch acknowledges the whole log, so it waits until that is durable.
    pub(super) fn next_fetch(&self) -> i64 {
        let may_fetch = match self.role {
            Role::Follower { .. } => !self.is_in_flight(Purpose::Fetch),
            Role::Unattached => !self.is_only_voter(),
            _ => false,
        };
        if may_fetch && self.storage.durable_end() >= self.log.end().offset { self.fetcher.not_before } else { NEVER }
    }

    pub(super) fn poll_fetcher(&mut self) {
        if self.now < self.next_fetch() {
            return;
        }
        self.fetcher.attempts += 1;
        let pause = self.config.retry_backoff_ms.saturating_mul(self.fetcher.attempts).clamp(1, RETRY_MS_MAX);
        self.fetcher.not_before = self.now + pause;
        let to = self.leader_address().cloned().or_else(|| {
            // A peer that does not answer must not hold up the search.
            let mut peers = self.peers();
            peers.retain(|peer| self.in_flight.values().all(|(asked, _)| asked != peer));
            self.fetcher.searches += 1;
            peers.iter().cycle().nth(self.fetcher.searches % peers.len().max(1)).cloned()
        });
        if let Some(to) = to {
            self.send(to, Purpose::Fetch, self.fetch_request());
        }
    }

    fn fetch_request(&self) -> Request {
        let (epoch, config) = (self.election.epoch, &self.config);
        let replica = if self.recovery.is_some() { ReplicaKey { id: -1, ..config.key } } else { config.key };
        if let Some((id, bytes)) = &self.fetcher.download {
            let (position, bytes_max) = (bytes.len() as i64, config.fetch_snapshot_max_bytes);
            return Request::FetchSnapshot { epoch, replica, id: *id, position, bytes_max };
        }
        let wait_ms = (config.fetch_timeout_ms.min(config.request_timeout_ms) / 4).clamp(1, FETCH_WAIT_MS_MAX) as i32;
        Request::Fetch(Fetch {
            epoch,
            replica,
            log_end: self.log.end(),
            high_watermark: self.high_watermark,
            wait_ms: if self.has_live_leader() { wait_ms } else { 0 },
            bytes_max: config.fetch_max_bytes,
        })
    }

    pub(super) fn on_fetch_response(&mut self, result: Result<Response, SendError>) -> Result<(), StorageError> {
        let Role::Follower { leader_alive } = &mut self.role else { return Ok(()) };
        let body = match result {
            Ok(Response { error: ErrorCode::None, body, .. }) => body,
            Err(SendError::Refused) | Ok(Response { error: ErrorCode::NotLeaderOrFollower, .. }) => {
                self.on_leader_gone();
                return Ok(());
            }
            Err(SendError::Lost) => return Ok(()),
            Ok(_) => {
                self.fetcher.cancel_download();
                return Ok(());
            }
        };
        *leader_alive = true;
        (self.attempts, self.fetcher.attempts, self.fetcher.not_before) = (0, 0, self.now);
        self.refusing.clear();
        self.deadline = self.now + self.config.fetch_timeout_ms + self.jitter(self.config.fetch_timeout_ms / 10);
        match body {
            Body::Records { high_watermark, batches } => {
                self.append_to_log(&batches)?;
                self.high_watermark = self.high_watermark.max(high_watermark.min(self.log.end().offset));
                self.update_own_endpoints();
            }
            Body::Diverging(leader_end) => self.truncate(leader_end)?,
            Body::Snapshot(id) => {
                self.keep_committed(id.end_offset)?;
                self.fetcher.download = Some((id, Vec::new()));
            }
            Body::Chunk { id, size, position, bytes } => self.on_chunk(id, size, position, &bytes)?,
            Body::Empty | Body::Granted => {}
        }
        Ok(())
    }

    fn truncate(&mut self, leader_end: LogPosition) -> Result<(), StorageError> {
        let offset = self.log.end_of_epoch(leader_end.epoch).map_or(-1, |own| own.offset.min(leader_end.offset));
        self.keep_committed(offset)?;
        let end = self.storage.truncate(offset, self.now)?;
        self.log.truncate(end);
        Ok(())
    }

    /// Refuses to let the log end below the high watermark.
    fn keep_committed(&mut self, new_end: i64) -> Result<(), StorageError> {
        if new_end >= self.high_watermark {
            return Ok(());
        }
        self.effects.extend(self.election.leader.map(|leader| Effect::Fault(Fault::ConflictingLeader(leader))));
        Err(StorageError)
    }

    fn on_chunk(&mut self, id: SnapshotId, size: i64, position: i64, chunk: &Bytes) -> Result<(), StorageError> {
        let (expected, mut bytes) = self.fetcher.download.take().ok_or(StorageError)?;
        if id != expected || position != bytes.len() as i64 || chunk.is_empty() || size > SNAPSHOT_BYTES_MAX as i64 {
            return Err(StorageError);
        }
        bytes.extend_from_slice(chunk);
        if (bytes.len() as i64) < size {
            self.fetcher.download = Some((id, bytes));
            return Ok(());
        }
        let voters = SnapshotReader::read(&bytes).map_err(|_| StorageError)?.voters;
        self.storage.install_snapshot(id, &bytes, self.now)?;
        self.log = LogIndex::new(id, voters);
        self.high_watermark = id.end_offset;
        Ok(())
    }

    /// Tells the leader if the voter set has other endpoints for this voter than it listens on.
    fn update_own_endpoints(&mut self) {
        let key = self.config.key;
        let is_stale = |voter: &Voter| voter.key() == key && voter.endpoints != self.config.endpoints;
        if self.now >= self.fetcher.next_voter_update
            && self.is_voter()
            && self.voters().iter().any(is_stale)
            && let Some(leader) = self.leader_address.clone()
        {
            self.fetcher.next_voter_update = self.now + self.config.fetch_timeout_ms;
            let voter = Voter::new(key.id, key.directory, self.config.endpoints.clone());
            self.send(leader, Purpose::UpdateVoter, Request::UpdateVoter { epoch: self.election.epoch, voter });
        }
    }
}
