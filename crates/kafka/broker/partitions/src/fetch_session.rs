//! Incremental fetch sessions (KIP-227): the broker caches a consumer's partitions, so that requests and responses
//! carry only changes.

use std::collections::HashMap;
use std::sync::Arc;

use indexmap::IndexMap;
use parking_lot::Mutex;

use andiron_protocol::frame::fetch::FetchPartition;
use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::FetchRequest;
use andiron_protocol::{ErrorCode, Uuid};

use crate::limits::FETCH_SESSION_EVICTION_MS_MIN;

/// The epoch of a request that creates a session.
pub(crate) const INITIAL_EPOCH: i32 = 0;
/// The epoch of a request without a session.
pub(crate) const FINAL_EPOCH: i32 = -1;

/// The epoch of a session's next request.
pub(crate) fn next_epoch(epoch: i32) -> i32 {
    epoch.checked_add(1).unwrap_or(1)
}

/// One partition of a Fetch request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionFetch {
    pub name: StrBytes,
    pub topic_id: Uuid,
    pub partition: i32,
    pub offset: i64,
    pub bytes_max: i32,
    pub leader_epoch: i32,
    pub last_fetched_epoch: i32,
}

/// What a Fetch request says about its session and its partitions.
#[derive(Debug)]
pub struct FetchSessionRequest {
    user: Arc<str>,
    session_id: i32,
    epoch: i32,
    by_id: bool,
    partitions: Vec<PartitionFetch>,
    forgotten: Vec<Key>,
}

type Key = (StrBytes, Uuid, i32);

fn key(wanted: &PartitionFetch) -> Key {
    // Copied: the decoded name would keep the whole request frame in memory.
    (StrBytes::from_string(wanted.name.to_string()), wanted.topic_id, wanted.partition)
}

impl FetchSessionRequest {
    /// Reads the request.
    pub fn from_request(request: &FetchRequest, version: i16, user: Arc<str>) -> FetchSessionRequest {
        let mut partitions = Vec::new();
        for topic in &request.topics {
            for partition in &topic.partitions {
                partitions.push(PartitionFetch {
                    name: topic.topic.0.clone(),
                    topic_id: topic.topic_id,
                    partition: partition.partition,
                    offset: partition.fetch_offset,
                    bytes_max: partition.partition_max_bytes,
                    leader_epoch: if version >= 9 { partition.current_leader_epoch } else { -1 },
                    last_fetched_epoch: if version >= 12 { partition.last_fetched_epoch } else { -1 },
                });
            }
        }
        let mut forgotten = Vec::new();
        for topic in &request.forgotten_topics_data {
            let name = StrBytes::from_string(topic.topic.to_string());
            forgotten.extend(topic.partitions.iter().map(|p| (name.clone(), topic.topic_id, *p)));
        }
        let (session_id, epoch) =
            if version >= 7 { (request.session_id, request.session_epoch) } else { (0, FINAL_EPOCH) };
        FetchSessionRequest { user, session_id, epoch, by_id: version >= 13, partitions, forgotten }
    }
}

/// A partition of a session, with the offsets that the consumer was sent last.
#[derive(Debug)]
struct CachedPartition {
    wanted: PartitionFetch,
    high_watermark: i64,
    log_start: i64,
}

/// A consumer's session.
#[derive(Debug)]
pub(crate) struct Session {
    id: i32,
    /// Ids are easy to guess, and responses name the topics. For other users the session does not exist.
    user: Arc<str>,
    epoch: i32,
    by_id: bool,
    used_at: i64,
    partitions: IndexMap<Key, CachedPartition>,
}

/// The session that a request runs in.
pub struct FetchContext {
    kind: Kind,
}

enum Kind {
    /// The request asks for no session, or the cache is full.
    Sessionless(Vec<PartitionFetch>),
    /// The first request of a session. Its response lists all partitions.
    Full(Arc<Mutex<Session>>),
    /// A later request. Its response lists the partitions that changed.
    Incremental(Arc<Mutex<Session>>),
}

/// All sessions of a node.
pub struct FetchSessions {
    sessions: Mutex<Sessions>,
    /// `max.incremental.fetch.session.cache.slots`
    max: usize,
}

struct Sessions {
    by_id: HashMap<i32, Arc<Mutex<Session>>>,
    next_id: i32,
}

impl FetchSessions {
    /// Ids count on from `seed`, so that a session of an earlier process is not mistaken for one of this.
    pub fn new(seed: i32, max: usize) -> FetchSessions {
        let sessions = Sessions { by_id: HashMap::new(), next_id: (seed & i32::MAX).max(1) };
        FetchSessions { sessions: Mutex::new(sessions), max }
    }

    /// Finds or creates the session of a request, and applies the request's changes to it.
    pub fn open(&self, request: FetchSessionRequest, now: i64) -> Result<FetchContext, ErrorCode> {
        let mut sessions = self.sessions.lock();
        if request.epoch == INITIAL_EPOCH || request.epoch == FINAL_EPOCH {
            if sessions.by_id.get(&request.session_id).is_some_and(|session| session.lock().user == request.user) {
                sessions.by_id.remove(&request.session_id);
            }
            if request.epoch == FINAL_EPOCH || !sessions.make_room(now, self.max) {
                return Ok(FetchContext { kind: Kind::Sessionless(request.partitions) });
            }
            return Ok(FetchContext { kind: Kind::Full(sessions.create(request, now)) });
        }

        let session = sessions.by_id.get(&request.session_id).cloned().ok_or(ErrorCode::FetchSessionIdNotFound)?;
        drop(sessions);
        {
            let mut session = session.lock();
            if session.user != request.user {
                return Err(ErrorCode::FetchSessionIdNotFound);
            }
            if session.epoch != request.epoch {
                return Err(ErrorCode::InvalidFetchSessionEpoch);
            }
            if session.by_id != request.by_id {
                return Err(ErrorCode::FetchSessionTopicIdError);
            }
            session.epoch = next_epoch(session.epoch);
            session.used_at = now;
            for key in &request.forgotten {
                session.partitions.shift_remove(key);
            }
            for wanted in request.partitions {
                session.put(wanted);
            }
        }
        Ok(FetchContext { kind: Kind::Incremental(session) })
    }

    /// How many sessions there are.
    #[cfg(test)]
    pub(crate) fn len(&self) -> usize {
        self.sessions.lock().by_id.len()
    }
}

impl Sessions {
    fn make_room(&mut self, now: i64, max: usize) -> bool {
        if self.by_id.len() < max {
            return true;
        }
        let idlest = self.by_id.iter().map(|(id, session)| (session.lock().used_at, *id)).min();
        match idlest {
            Some((used_at, id)) if now - used_at >= FETCH_SESSION_EVICTION_MS_MIN => {
                self.by_id.remove(&id);
                true
            }
            _ => false,
        }
    }

    fn create(&mut self, request: FetchSessionRequest, now: i64) -> Arc<Mutex<Session>> {
        while self.by_id.contains_key(&self.next_id) {
            self.next_id = self.next_id.checked_add(1).unwrap_or(1);
        }
        let id = self.next_id;
        self.next_id = self.next_id.checked_add(1).unwrap_or(1);
        let mut session = Session {
            id,
            user: request.user,
            epoch: 1,
            by_id: request.by_id,
            used_at: now,
            partitions: IndexMap::new(),
        };
        for wanted in request.partitions {
            session.put(wanted);
        }
        let session = Arc::new(Mutex::new(session));
        self.by_id.insert(id, Arc::clone(&session));
        session
    }
}

impl Session {
    fn put(&mut self, mut wanted: PartitionFetch) {
        let key = key(&wanted);
        wanted.name = key.0.clone();
        match self.partitions.get_mut(&key) {
            Some(cached) => cached.wanted = wanted,
            None => {
                self.partitions.insert(key, CachedPartition { wanted, high_watermark: -1, log_start: -1 });
            }
        }
    }
}

impl FetchContext {
    /// The session id of the response; 0 without a session.
    pub fn session_id(&self) -> i32 {
        match &self.kind {
            Kind::Sessionless(_) => 0,
            Kind::Full(session) | Kind::Incremental(session) => session.lock().id,
        }
    }

    /// The partitions to read, in order.
    pub fn wanted(&self) -> Vec<PartitionFetch> {
        match &self.kind {
            Kind::Sessionless(wanted) => wanted.clone(),
            Kind::Full(session) | Kind::Incremental(session) => {
                session.lock().partitions.values().map(|cached| cached.wanted.clone()).collect()
            }
        }
    }

    /// Returns for each partition whether the response must list it, and records its offsets in the session.
    pub fn changed<'w, F>(
        &self,
        found: &[FetchPartition<F>],
        wanted: impl Iterator<Item = &'w PartitionFetch>,
        now: i64,
    ) -> Vec<bool> {
        let (session, full) = match &self.kind {
            Kind::Sessionless(_) => return vec![true; found.len()],
            Kind::Full(session) => (session, true),
            Kind::Incremental(session) => (session, false),
        };
        let mut session = session.lock();
        session.used_at = session.used_at.max(now);

        let mut served = Vec::new();
        let mut changed = Vec::with_capacity(found.len());
        for (partition, wanted) in found.iter().zip(wanted) {
            let key = (wanted.name.clone(), wanted.topic_id, wanted.partition);
            let Some(cached) = session.partitions.get_mut(&key) else {
                changed.push(full);
                continue;
            };
            let records = partition.record_bytes() > 0;
            let is_changed = records
                || !partition.error.is_none()
                || partition.diverging.is_some()
                || partition.preferred_read_replica.is_some()
                || cached.high_watermark != partition.high_watermark
                || cached.log_start != partition.log_start_offset;
            // An error is repeated in every response while it lasts.
            cached.high_watermark = if partition.error.is_none() { partition.high_watermark } else { -1 };
            cached.log_start = partition.log_start_offset;
            if records {
                served.push(key);
            }
            changed.push(full || is_changed);
        }

        // Partitions that returned records move to the end, so that a busy one cannot starve the others.
        for key in served {
            if let Some((key, cached)) = session.partitions.shift_remove_entry(&key) {
                session.partitions.insert(key, cached);
            }
        }
        changed
    }
}

#[cfg(test)]
mod tests;
