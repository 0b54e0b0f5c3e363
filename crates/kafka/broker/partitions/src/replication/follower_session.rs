//! The leader's side of replica fetches. A session subscribes to its partitions and visits only those that changed, so a
//! fetch costs nothing for idle ones.
//!
//! A session's lock may be held while a partition's is taken, but not while a partition runs callbacks.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::{Mutex, MutexGuard};

use andiron_broker_context::Component as _;
use andiron_broker_context::config::BrokerConfig;
use andiron_broker_context::network::by_topic;
use andiron_broker_context::purgatory::{DelayedOperation, Ticket};
use andiron_broker_context::response::{Responder, ResponseFrame};
use andiron_protocol::ErrorCode;
use andiron_protocol::frame::fetch::{FetchPartition, FetchResponseData, FetchTopic, encode};
use andiron_protocol::messages::FetchRequest;
use andiron_storage::DiskFile;

use super::DISK_FULL_TAG;
use super::throttle::Throttle;
use crate::fetch_session::{FINAL_EPOCH, INITIAL_EPOCH, next_epoch};
use crate::limits::{
    FETCH_SESSION_EVICTION_MS_MIN, FOLLOWER_DEADLINE_STEP_MS, FOLLOWER_SESSIONS_MAX, HIGH_WATERMARK_LINGER_MS,
    NEW_PARTITION_WAIT_MS,
};
use crate::partition::{FetchPosition, FollowerListener, FollowerRead, PartitionId, ReadLimits};
use crate::replicas::ReplicaManager;
use crate::topics::MetadataCache;

type PartitionResponse = FetchPartition<Arc<dyn DiskFile>>;

/// A replica id and a session id.
type SessionKey = (i32, i32);

/// The only `replica.selector.class` that Apache Kafka ships.
const RACK_AWARE_SELECTOR: &str = "org.apache.kafka.common.replica.RackAwareReplicaSelector";

/// The fetch sessions of all followers.
pub struct FollowerSessions {
    /// Each with the time of its last request.
    sessions: Mutex<BTreeMap<SessionKey, (i64, Arc<FollowerSession>)>>,
    throttle: Arc<Throttle>,
    checks_started: AtomicBool,
    /// Whether consumers are sent to a replica in their rack (KIP-392).
    pub rack_aware: bool,
}

struct FollowerSession {
    me: Weak<FollowerSession>,
    replicas: Weak<ReplicaManager>,
    throttle: Arc<Throttle>,
    rack_aware: bool,
    replica: i32,
    /// 0 for a fetch without a session.
    id: i32,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The epoch that the next request must have.
    epoch: i32,
    partitions: BTreeMap<PartitionId, CachedPartition>,
    /// The partitions that are not known to be idle, in the order in which they get their share of a response.
    active: Vec<PartitionId>,
    waiting: Option<WaitingFetch>,
    /// A deadline no later than the waiting fetch's. It outlives fetches, so that few of them wake the timer thread.
    timer: Option<(i64, Ticket)>,
    expected: Option<ExpectedPartition>,
}

/// The latest partition that the follower is about to add to one of its sessions.
#[derive(Clone, Copy)]
struct ExpectedPartition {
    id: PartitionId,
    leader_epoch: i32,
    until: i64,
}

struct CachedPartition {
    position: FetchPosition,
    bytes_max: usize,
    /// The high watermark and log start offset that the follower was told last.
    sent: Option<(i64, i64)>,
    active: bool,
}

struct WaitingFetch {
    responder: Responder,
    deadline: i64,
    bytes_min: usize,
    bytes_max: usize,
}

impl FollowerSessions {
    pub fn new(config: &BrokerConfig) -> FollowerSessions {
        let selector = config.settings.get("replica.selector.class").filter(|class| !class.is_empty());
        if let Some(class) = selector.as_deref().filter(|class| *class != RACK_AWARE_SELECTOR) {
            tracing::warn!(class, "replica.selector.class is ignored: only {RACK_AWARE_SELECTOR} is supported");
        }
        FollowerSessions {
            sessions: Mutex::default(),
            throttle: Arc::new(Throttle::new(config, "leader.replication.throttled.rate")),
            checks_started: AtomicBool::new(false),
            rack_aware: selector.as_deref() == Some(RACK_AWARE_SELECTOR),
        }
    }

    /// Handles a Fetch of version 13 or later from the broker `replica`.
    pub fn fetch(
        &self,
        replicas: &ReplicaManager,
        replica: i32,
        request: &FetchRequest,
        mut responder: Responder,
        now: i64,
    ) {
        replicas.context().metrics.requests.attribute_to_follower(&mut responder.reply.timer);
        match self.open(replicas, replica, request, now) {
            Some(session) => session.fetch(replicas, request, responder, now),
            None => responder.send_empty_fetch(ErrorCode::FetchSessionIdNotFound, 0),
        }
    }

    fn open(
        &self,
        replicas: &ReplicaManager,
        replica: i32,
        request: &FetchRequest,
        now: i64,
    ) -> Option<Arc<FollowerSession>> {
        let (key, epoch) = ((replica, request.session_id), request.session_epoch);
        let mut sessions = self.sessions.lock();
        if epoch != INITIAL_EPOCH && epoch != FINAL_EPOCH {
            let (used_at, session) = sessions.get_mut(&key)?;
            *used_at = now;
            return Some(Arc::clone(session));
        }

        let closed = sessions.remove(&key);
        if sessions.len() >= FOLLOWER_SESSIONS_MAX {
            let oldest = sessions.iter().map(|(key, (used_at, _))| (*used_at, *key)).min();
            oldest.and_then(|(_, key)| sessions.remove(&key));
        }
        let id = if epoch == FINAL_EPOCH { 0 } else { (replicas.context().random.number() as i32 & i32::MAX).max(1) };
        let state = Mutex::new(State { epoch, ..State::default() });
        let session = Arc::new_cyclic(|me| FollowerSession {
            me: me.clone(),
            replicas: replicas.weak(),
            throttle: Arc::clone(&self.throttle),
            rack_aware: self.rack_aware,
            replica,
            id,
            state,
        });
        if id != 0 {
            sessions.insert((replica, id), (now, Arc::clone(&session)));
        }
        drop(sessions);

        if let Some(abandoned) = closed.and_then(|(_, closed)| closed.state.lock().waiting.take()) {
            abandoned.responder.send_empty_fetch(ErrorCode::FetchSessionIdNotFound, 0);
        }
        Some(session)
    }

    /// Shortens the waits of a follower's fetches until it has asked for a partition that this node leads. It can then add the
    /// partition to its session, whereas it must send all its partitions again if it abandons a fetch.
    pub fn expect_partition(&self, replica: i32, id: PartitionId, leader_epoch: i32, now: i64) {
        let expected = ExpectedPartition { id, leader_epoch, until: now + NEW_PARTITION_WAIT_MS };
        let keys = (replica, 0)..=(replica, i32::MAX);
        let sessions: Vec<_> = self.sessions.lock().range(keys).map(|(_, (_, session))| Arc::clone(session)).collect();
        if sessions.iter().any(|session| session.state.lock().has(expected)) {
            return;
        }
        for session in sessions {
            session.state.lock().expected = Some(expected);
            session.shorten_wait(now);
        }
    }

    /// Starts the periodic check for lagging followers and idle sessions, unless it runs already.
    pub fn start_lag_checks(self: &Arc<Self>, replicas: &ReplicaManager, now: i64) {
        if !self.checks_started.swap(true, Ordering::Relaxed) {
            Arc::clone(self).check_lag_at(replicas, now);
        }
    }

    fn check_lag_at(self: Arc<Self>, replicas: &ReplicaManager, at: i64) {
        replicas.schedule(at, move |replicas, now| {
            let lag_time_ms_max = replicas.config().settings.long("replica.lag.time.max.ms");
            for partition in replicas.snapshot().partitions().filter(|partition| partition.is_replicated()) {
                partition.check_lag(now);
            }
            self.evict_idle(now);
            self.check_lag_at(replicas, now.saturating_add((lag_time_ms_max / 4).max(1)));
        });
    }

    fn evict_idle(&self, now: i64) {
        self.sessions.lock().retain(|_, (used_at, _)| now - *used_at < FETCH_SESSION_EVICTION_MS_MIN);
    }
}

impl State {
    fn has(&self, expected: ExpectedPartition) -> bool {
        self.partitions.get(&expected.id).is_some_and(|cached| cached.position.leader_epoch >= expected.leader_epoch)
    }

    fn activate(&mut self, id: PartitionId) {
        if self.partitions.get_mut(&id).is_some_and(|cached| !std::mem::replace(&mut cached.active, true)) {
            self.active.push(id);
        }
    }

    /// Applies the changes that a request lists.
    fn update(&mut self, request: &FetchRequest) {
        self.epoch = next_epoch(self.epoch);
        for topic in &request.forgotten_topics_data {
            for index in &topic.partitions {
                self.partitions.remove(&(topic.topic_id, *index));
            }
        }
        if !request.forgotten_topics_data.is_empty() {
            self.active.retain(|id| self.partitions.contains_key(id));
        }

        for topic in &request.topics {
            for entry in &topic.partitions {
                let id = (topic.topic_id, entry.partition);
                let position = FetchPosition {
                    leader_epoch: entry.current_leader_epoch,
                    log_start: entry.log_start_offset,
                    offset: entry.fetch_offset,
                    last_epoch: entry.last_fetched_epoch,
                    disk_full: entry.unknown_tagged_fields.contains_key(&DISK_FULL_TAG),
                };
                let bytes_max = usize::try_from(entry.partition_max_bytes).unwrap_or(0);
                let new = CachedPartition { position, bytes_max, sent: None, active: false };
                let cached = self.partitions.entry(id).or_insert(new);
                if cached.position.leader_epoch != position.leader_epoch {
                    cached.sent = None;
                }
                (cached.position, cached.bytes_max) = (position, bytes_max);
                self.activate(id);
            }
        }
    }
}

impl FollowerSession {
    fn fetch(self: &Arc<Self>, replicas: &ReplicaManager, request: &FetchRequest, responder: Responder, now: i64) {
        let mut state = self.state.lock();
        if state.epoch != request.session_epoch || state.waiting.is_some() {
            drop(state);
            return responder.send_empty_fetch(ErrorCode::InvalidFetchSessionEpoch, 0);
        }
        state.update(request);
        let position = |id: &PartitionId| Some((*id, state.partitions.get(id)?.position));
        let positions: Vec<(PartitionId, FetchPosition)> = state.active.iter().filter_map(position).collect();
        drop(state);
        self.record_positions(&replicas.snapshot(), request.replica_state.replica_epoch, positions, now);
        let bytes_max = usize::try_from(request.max_bytes).unwrap_or(0).min(replicas.config().fetch_max_bytes);
        let bytes_min = usize::try_from(request.min_bytes).unwrap_or(0).min(bytes_max);
        let mut deadline = now + i64::from(request.max_wait_ms);
        if deadline - now >= FOLLOWER_DEADLINE_STEP_MS {
            deadline -= deadline.rem_euclid(FOLLOWER_DEADLINE_STEP_MS);
        }
        let mut state = self.state.lock();
        if state.expected.is_some_and(|expected| now < expected.until && !state.has(expected)) {
            deadline = deadline.min(now + HIGH_WATERMARK_LINGER_MS);
        }
        state.waiting = Some(WaitingFetch { responder, deadline, bytes_min, bytes_max });
        self.try_complete(replicas, state, now);
    }

    fn record_positions(
        &self,
        snapshot: &MetadataCache,
        broker_epoch: i64,
        positions: Vec<(PartitionId, FetchPosition)>,
        now: i64,
    ) {
        let Some(broker) = snapshot.image.broker(self.replica) else { return };
        // A delayed request of the broker's previous run says nothing about its logs now. Old versions send no epoch.
        if (0..broker.epoch).contains(&broker_epoch) {
            return;
        }
        let eligible = broker.is_active() && (broker_epoch < 0 || broker_epoch == broker.epoch);
        for (id, position) in positions {
            if let Some(partition) = snapshot.partition(id) {
                partition.record_fetch((self.replica, broker_epoch), eligible, position, now);
            }
        }
    }

    /// Responds to the waiting fetch if it has enough to report or its time is up.
    fn try_complete(self: &Arc<Self>, replicas: &ReplicaManager, mut state: MutexGuard<'_, State>, now: i64) {
        let Some(mut fetch) = state.waiting.take() else { return };
        let snapshot = replicas.snapshot();
        let changes = self.read_changes(replicas, &snapshot, &mut state, fetch.bytes_max, now);
        let bytes: usize = changes.iter().map(|(_, response)| response.record_bytes()).sum();
        let urgent = changes.iter().any(|(_, response)| !response.error.is_none() || response.diverging.is_some());
        if bytes == 0 && !changes.is_empty() {
            // Consumers that read from followers wait for the high watermark.
            let linger = if self.rack_aware { 0 } else { HIGH_WATERMARK_LINGER_MS };
            fetch.deadline = fetch.deadline.min(now + linger);
        }
        if !urgent && bytes < fetch.bytes_min && now < fetch.deadline && !replicas.scheduler().is_draining() {
            return self.wait(replicas, &mut state, fetch);
        }

        for (id, response) in &changes {
            if let Some(cached) = state.partitions.get_mut(id) {
                let adopted = response.error.is_none() && response.diverging.is_none();
                cached.sent = adopted.then_some((response.high_watermark, response.log_start_offset));
            }
            if snapshot.topic_by_id(id.0).is_some_and(|topic| topic.throttled_leaders.contains(id.1)) {
                self.throttle.record(response.record_bytes(), now);
            }
        }
        // The next response starts after the last partition that got records, so that none is starved.
        let last = changes.iter().rfind(|(_, response)| response.record_bytes() > 0);
        if let Some(at) = last.and_then(|(id, _)| state.active.iter().position(|other| other == id)) {
            state.active.rotate_left(at + 1);
        }
        drop(state);
        replicas.context().metrics.replication_bytes_out.add(bytes as u64);
        self.respond(fetch.responder, changes);
    }

    fn wait(self: &Arc<Self>, replicas: &ReplicaManager, state: &mut State, fetch: WaitingFetch) {
        if state.timer.is_none_or(|(at, _)| at > fetch.deadline) {
            state.timer.iter().for_each(|(_, ticket)| replicas.scheduler().purgatory.remove(*ticket));
            state.timer =
                Some((fetch.deadline, replicas.scheduler().wait_until(fetch.deadline, Arc::<Self>::clone(self))));
        }
        state.waiting = Some(fetch);
    }

    fn shorten_wait(self: &Arc<Self>, now: i64) {
        let Some(replicas) = self.replicas.upgrade() else { return };
        let mut state = self.state.lock();
        if let Some(mut fetch) = state.waiting.take() {
            fetch.deadline = fetch.deadline.min(now + HIGH_WATERMARK_LINGER_MS);
            self.wait(&replicas, &mut state, fetch);
        }
    }

    /// Reads the active partitions. Returns those with something to report, and deactivates the idle ones.
    fn read_changes(
        &self,
        replicas: &ReplicaManager,
        snapshot: &MetadataCache,
        state: &mut State,
        bytes_max: usize,
        now: i64,
    ) -> Vec<(PartitionId, PartitionResponse)> {
        let listener: Weak<dyn FollowerListener> = Weak::<Self>::clone(&self.me);
        let (mut changes, mut bytes, mut over_quota) = (Vec::new(), 0, None);
        state.active.retain(|&(topic_id, index)| {
            let Some(cached) = state.partitions.get_mut(&(topic_id, index)) else { return false };
            let read = snapshot.topic_by_id(topic_id).ok_or(ErrorCode::UnknownTopicId).and_then(|topic| {
                let throttled = topic.throttled_leaders.contains(index)
                    && *over_quota.get_or_insert_with(|| self.throttle.is_exceeded(replicas, now));
                let bytes_max = cached.bytes_max.min(bytes_max.saturating_sub(bytes));
                let limits = ReadLimits { bytes_max, at_least_one: bytes == 0, size_only: false };
                topic.served(index)?.read_for_follower(self.replica, cached.position, limits, throttled, &listener, now)
            });

            let response = match read {
                Ok(FollowerRead { bounds, diverging: None, parts, idle })
                    if parts.is_empty() && cached.sent == Some((bounds.high_watermark, bounds.log_start)) =>
                {
                    cached.active = !idle;
                    return cached.active;
                }
                Ok(read) => {
                    PartitionResponse { diverging: read.diverging, records: read.parts, ..read.bounds.response(index) }
                }
                Err(error) => PartitionResponse::refused(index, error),
            };
            bytes += response.record_bytes();
            changes.push(((topic_id, index), response));
            true
        });
        changes
    }

    fn respond(&self, responder: Responder, changes: Vec<(PartitionId, PartitionResponse)>) {
        let topics = by_topic(changes.into_iter().map(|((topic, _), response)| (topic, response)));
        let response = FetchResponseData {
            throttle_time_ms: 0,
            error: ErrorCode::None,
            session_id: self.id,
            topics: topics.map(|(id, partitions)| FetchTopic { name: Default::default(), id, partitions }).collect(),
            node_endpoints: Vec::new(),
        };
        responder.reply.send(ResponseFrame::Frame(encode(responder.correlation_id, responder.version, response)));
    }
}

impl FollowerListener for FollowerSession {
    fn changed(&self, id: PartitionId) {
        self.state.lock().activate(id);
    }

    fn poll(self: Arc<Self>, now: i64) {
        let Some(replicas) = self.replicas.upgrade() else { return };
        self.try_complete(&replicas, self.state.lock(), now);
    }

    fn poll_soon(self: Arc<Self>, now: i64) {
        if self.rack_aware { self.poll(now) } else { self.shorten_wait(now) }
    }
}

impl DelayedOperation for FollowerSession {
    fn expire(&self, now: i64) {
        let (Some(replicas), Some(session)) = (self.replicas.upgrade(), self.me.upgrade()) else { return };
        let mut state = self.state.lock();
        state.timer.take_if(|(at, _)| *at <= now);
        // A draining node expires everything with a time that is not the clock's.
        session.try_complete(&replicas, state, now.min(replicas.now()));
    }
}
