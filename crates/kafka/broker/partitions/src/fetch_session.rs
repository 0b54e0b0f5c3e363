//! Incremental fetch sessions (KIP-227): the broker caches a consumer's partitions, so that requests and responses
//! carry only changes. So does the work: a partition at whose end the consumer stands is idle, and is not read again until it
//! changes, a request names it, or the [`ReadScope`] is another.

mod idle;

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Weak};

use indexmap::IndexMap;
use parking_lot::Mutex;

use andiron_broker_context::authorize::Permissions;
use andiron_protocol::frame::fetch::FetchPartition;
use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::FetchRequest;
use andiron_protocol::{ErrorCode, Uuid};

use self::idle::{IdlePartition, Inbox};
use crate::limits::FETCH_SESSION_EVICTION_MS_MIN;
use crate::partition::{Isolation, LogOffsetSnapshot, Partition};

pub use idle::SessionListener;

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

/// What the read of a partition depends on besides that partition and its [`PartitionFetch`].
pub struct ReadScope {
    pub permissions: Permissions,
    pub replica: i32,
    pub version: i16,
    pub isolation: Isolation,
    /// The rack of a consumer that may be sent to a follower, and the offset of the image that decides on it.
    pub rack: Option<(String, i64)>,
}

impl ReadScope {
    fn is_same_as(&self, other: &ReadScope) -> bool {
        (self.replica, self.version, self.isolation, &self.rack)
            == (other.replica, other.version, other.isolation, &other.rack)
            && self.permissions.are_same_as(&other.permissions)
    }
}

/// The read of one partition for a response.
pub struct PartitionRead<'a, F> {
    pub wanted: &'a PartitionFetch,
    pub response: &'a FetchPartition<F>,
    /// The partition and its offsets, if the same read returns nothing for as long as it has these.
    pub idle: Option<(&'a Arc<Partition>, LogOffsetSnapshot)>,
}

/// A partition to read, after its position in the order of a response.
pub type Positioned = (u64, PartitionFetch);

/// What a Fetch request says about its session and its partitions.
pub struct FetchSessionRequest {
    user: Arc<str>,
    scope: ReadScope,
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
    pub fn from_request(request: &FetchRequest, user: Arc<str>, scope: ReadScope) -> FetchSessionRequest {
        let version = scope.version;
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
        FetchSessionRequest { user, scope, session_id, epoch, by_id: version >= 13, partitions, forgotten }
    }
}

/// A partition of a session, with the offsets that the consumer was sent last.
struct CachedPartition {
    wanted: PartitionFetch,
    high_watermark: i64,
    log_start: i64,
    position: u64,
    idle: Option<IdlePartition>,
}

/// A consumer's session.
pub(crate) struct Session {
    id: i32,
    /// Ids are easy to guess, and responses name the topics. For other users the session does not exist.
    user: Arc<str>,
    epoch: i32,
    by_id: bool,
    used_at: i64,
    scope: ReadScope,
    partitions: IndexMap<Key, CachedPartition>,
    /// Those that are not idle, by position.
    active: BTreeMap<u64, Key>,
    next_position: u64,
    inbox: Arc<Inbox>,
}

/// The session that a request runs in.
pub struct FetchContext {
    kind: Kind,
    /// The session's next epoch, for as long as this is its latest request.
    epoch: i32,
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
                return Ok(FetchContext { kind: Kind::Sessionless(request.partitions), epoch: FINAL_EPOCH });
            }
            return Ok(FetchContext {
                kind: Kind::Full(sessions.create(request, now)),
                epoch: next_epoch(INITIAL_EPOCH),
            });
        }

        let session = sessions.by_id.get(&request.session_id).cloned().ok_or(ErrorCode::FetchSessionIdNotFound)?;
        drop(sessions);
        let epoch = next_epoch(request.epoch);
        let earlier = {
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
            session.epoch = epoch;
            session.used_at = now;
            session.update(request);
            session.inbox.waiting.lock().take()
        };
        if let Some(earlier) = earlier.and_then(|fetch| fetch.upgrade()) {
            earlier.superseded(now);
        }
        Ok(FetchContext { kind: Kind::Incremental(session), epoch })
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
            scope: request.scope,
            partitions: IndexMap::new(),
            active: BTreeMap::new(),
            next_position: 0,
            inbox: Arc::default(),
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
    fn update(&mut self, request: FetchSessionRequest) {
        for key in &request.forgotten {
            if let Some(cached) = self.partitions.swap_remove(key) {
                self.active.remove(&cached.position);
            }
        }
        for wanted in request.partitions {
            self.put(wanted);
        }
        self.activate_changed();
        if !self.scope.is_same_as(&request.scope) {
            self.scope = request.scope;
            for (key, cached) in &mut self.partitions {
                cached.idle = None;
                self.active.insert(cached.position, key.clone());
            }
        }
    }

    fn put(&mut self, mut wanted: PartitionFetch) {
        let key = key(&wanted);
        wanted.name = key.0.clone();
        if let Some(cached) = self.partitions.get_mut(&key) {
            cached.wanted = wanted;
            cached.idle = None;
            self.active.insert(cached.position, key);
            return;
        }
        let position = self.next_position;
        self.next_position += 1;
        self.active.insert(position, key.clone());
        self.partitions
            .insert(key, CachedPartition { wanted, high_watermark: -1, log_start: -1, position, idle: None });
    }

    /// Returns the idle partitions that have changed, which are idle no more.
    fn activate_changed(&mut self) -> Vec<(Positioned, Arc<Partition>)> {
        let changed = std::mem::take(&mut *self.inbox.changed.lock());
        let activate = |key: Key| {
            let cached = self.partitions.get_mut(&key)?;
            let idle = cached.idle.take()?;
            self.active.insert(cached.position, key);
            Some(((cached.position, cached.wanted.clone()), idle.partition))
        };
        changed.into_iter().filter_map(activate).collect()
    }

    /// Notes what the consumer is sent. Returns whether it has not been sent that before.
    fn record<F>(&mut self, read: &PartitionRead<'_, F>, is_latest: bool) -> bool {
        let PartitionRead { wanted, response, idle } = *read;
        let key = (wanted.name.clone(), wanted.topic_id, wanted.partition);
        let Some(cached) = self.partitions.get_mut(&key) else { return false };
        let has_records = response.record_bytes() > 0;
        let is_changed = has_records
            || !response.error.is_none()
            || response.diverging.is_some()
            || response.preferred_read_replica.is_some()
            || cached.high_watermark != response.high_watermark
            || cached.log_start != response.log_start_offset;
        // An error is repeated in every response while it lasts.
        cached.high_watermark = if response.error.is_none() { response.high_watermark } else { -1 };
        cached.log_start = response.log_start_offset;

        self.active.remove(&cached.position);
        if has_records {
            // It moves to the end, so that a busy partition cannot starve the others.
            cached.position = self.next_position;
            self.next_position += 1;
        }
        if is_latest {
            cached.idle =
                idle.and_then(|(partition, seen)| IdlePartition::new(partition, seen, key.clone(), &self.inbox));
        } else if cached.idle.is_some() {
            // A newer request has left it idle, and these offsets may be older than that one's.
            self.inbox.changed.lock().push(key.clone());
        }
        if cached.idle.is_none() {
            self.active.insert(cached.position, key);
        }
        is_changed
    }
}

impl FetchContext {
    fn session(&self) -> Option<&Mutex<Session>> {
        match &self.kind {
            Kind::Sessionless(_) => None,
            Kind::Full(session) | Kind::Incremental(session) => Some(session),
        }
    }

    /// The session id of the response; 0 without a session.
    pub fn session_id(&self) -> i32 {
        self.session().map_or(0, |session| session.lock().id)
    }

    /// Whether the request is for no partition, not even an idle one.
    pub fn is_empty(&self) -> bool {
        match &self.kind {
            Kind::Sessionless(wanted) => wanted.is_empty(),
            Kind::Full(session) | Kind::Incremental(session) => session.lock().partitions.is_empty(),
        }
    }

    /// The partitions to read, in order.
    pub fn wanted(&self) -> Vec<Positioned> {
        match &self.kind {
            Kind::Sessionless(wanted) => (0..).zip(wanted.iter().cloned()).collect(),
            Kind::Full(session) | Kind::Incremental(session) => {
                let session = session.lock();
                let active = session.active.values().filter_map(|key| session.partitions.get(key));
                active.map(|cached| (cached.position, cached.wanted.clone())).collect()
            }
        }
    }

    /// Registers the delayed fetch for the idle partitions. Returns false if the session has a newer request.
    pub fn wait(&self, fetch: Weak<dyn SessionListener>) -> bool {
        let Some(session) = self.session().map(Mutex::lock) else { return true };
        if session.epoch == self.epoch {
            *session.inbox.waiting.lock() = Some(fetch);
        }
        session.epoch == self.epoch
    }

    /// The idle partitions that have changed since the request arrived, each once. The caller reads them from now on.
    pub fn take_changed(&self) -> Vec<(Positioned, Arc<Partition>)> {
        let latest = self.session().map(Mutex::lock).filter(|session| session.epoch == self.epoch);
        latest.map(|mut session| session.activate_changed()).unwrap_or_default()
    }

    /// Returns for each partition whether the response must list it, and records its offsets in the session.
    pub fn complete<'a, F: 'a>(&self, reads: impl Iterator<Item = PartitionRead<'a, F>>, now: i64) -> Vec<bool> {
        let Some(mut session) = self.session().map(Mutex::lock) else { return reads.map(|_| true).collect() };
        session.used_at = session.used_at.max(now);
        // A newer request may have another position or scope.
        let is_latest = session.epoch == self.epoch;
        if is_latest {
            *session.inbox.waiting.lock() = None;
        }
        let is_full = matches!(self.kind, Kind::Full(_));
        reads.map(|read| session.record(&read, is_latest) || is_full).collect()
    }
}

#[cfg(test)]
mod tests;
