//! One Kafka node: its partitions, coordinators, controller and delayed operations. The caller supplies requests, time
//! and threads.

mod apply;
mod dirs;
mod discard;
mod identity;
mod lost_replicas;
mod maintenance;
mod metadata_log;
mod open;
mod quorum;
mod recovery;
mod strays;

use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use arc_swap::ArcSwap;
use bytes::Bytes;
use parking_lot::{Condvar, Mutex};

use andiron_metadata::config::Effective;
use andiron_metadata::image::Image;
use andiron_storage::{Disk, LogDir, LogError};

use crate::alarm::Alarm;
use crate::authorize::Authorizer;
use crate::auto_topics::AutoTopics;
use crate::cleaner::Cleaners;
use crate::config::BrokerConfig;
use crate::connections::{Admission, Connections};
use crate::environment::Random;
use crate::fetch_session::FetchSessions;
use crate::groups;
use crate::groups::deferred::DeferredRequests;
use crate::handlers::{self, Refusal};
use crate::journal::Journals;
use crate::loggers::Loggers;
use crate::metrics::Metrics;
use crate::network::{Network, PeerVersions};
use crate::partition::Partition;
use crate::producer_ids::ProducerIdManager;
use crate::purgatory::{DelayedOperation, Purgatory, Ticket};
use crate::quotas::Quotas;
use crate::registry::Schemas;
use crate::replication::Replication;
use crate::response::Reply;
use crate::session::{ListenerType, Session};
use crate::sync::SyncQueue;
use crate::timers::Timers;
use crate::topics::MetadataCache;
use crate::transactions;
use crate::transactions::channel::Channels;
use crate::transactions::producer_queue::ProducerQueue;
use crate::wall_clock::WallClock;

pub(crate) use andiron_replication::quorum::wire::TOPIC as METADATA_TOPIC;
pub use open::NodeError;
pub(crate) use quorum::{LeaderRequest, LeaderResponse};
pub use quorum::{NodeStatus, QuorumStatus};

/// A feature of the cluster: what this node can do and what is in force.
pub(crate) struct Feature {
    pub(crate) name: &'static str,
    pub(crate) supported_min: i16,
    pub(crate) supported_max: i16,
    pub(crate) level: i16,
}

/// A node.
pub struct Node {
    /// Weak self-reference for callbacks.
    me: Weak<Node>,
    config: BrokerConfig,
    disk: Arc<dyn Disk>,
    network: Arc<dyn Network>,
    peer_versions: PeerVersions,
    random: Random,
    timers: Timers,
    dirs: Vec<Arc<LogDir>>,
    /// The directories of `log.dirs` that had failed at startup.
    unopened_dirs: Vec<PathBuf>,
    snapshot: ArcSwap<MetadataCache>,
    applying: Mutex<()>,
    syncs: Arc<SyncQueue<Partition>>,
    journals: Journals<Partition>,
    purgatory: Purgatory,
    fetch_sessions: FetchSessions,
    replication: Replication,
    coordinators: groups::Coordinators,
    deferred_group_requests: DeferredRequests,
    transactions: transactions::Coordinators,
    transaction_channels: Channels,
    auto_topics: AutoTopics,
    registry: Schemas,
    producer_queue: ProducerQueue,
    loggers: Loggers,
    metrics: Metrics,
    quotas: Quotas,
    authorizer: Option<Arc<Authorizer>>,
    connections: Connections,
    controller_connections: Connections,
    quorum: quorum::QuorumRuntime,
    producer_ids: ProducerIdManager,
    broker_epoch: AtomicI64,
    /// The time of the last call that brought one, for work that is started without.
    clock: AtomicI64,
    wall_clock: WallClock,
    alarm: Alarm,
    running: AtomicBool,
    draining: AtomicBool,
    stopped: Mutex<bool>,
    stopping: Condvar,
    maintenance: Mutex<maintenance::Maintenance>,
    /// Why a log could not be opened, where it may be possible when there is space.
    unopened: Mutex<Option<LogError>>,
    cleaners: Cleaners,
}

impl Node {
    /// The configuration it was started with.
    pub fn config(&self) -> &BrokerConfig {
        &self.config
    }

    /// Converts `now` to timestamps. The caller keeps its offset up to date.
    pub fn wall_clock(&self) -> &WallClock {
        &self.wall_clock
    }

    /// At which levels this node logs.
    pub fn loggers(&self) -> &Loggers {
        &self.loggers
    }

    /// What this node counts.
    pub fn metrics(&self) -> &Metrics {
        &self.metrics
    }

    /// Handles the next request of a connection. The response goes to `reply`, now or later. On an error there is no
    /// response and the caller must close the connection.
    pub fn handle(
        self: &Arc<Self>,
        session: &Session,
        frame: Bytes,
        now: i64,
        mut reply: Reply,
    ) -> Result<(), Refusal> {
        if self.is_draining() {
            return Err(Refusal::Stopping);
        }
        self.advance_clock(now);
        reply.timer = self.metrics.requests.start(&frame, session.listener_type);
        handlers::handle(self, session, frame, now, reply)
    }

    /// Records a new connection and returns how long (ms) to delay accepting it, to stay within
    /// `max.connection.creation.rate`.
    pub fn arrives(&self, listener_type: ListenerType, listener: &str, now: i64) -> i64 {
        let snapshot = self.snapshot();
        self.connections(listener_type).arrives(&Effective::new(&self.config.settings, &snapshot.image), listener, now)
    }

    /// Admits a connection if the connection limits allow it.
    pub fn admit(&self, listener_type: ListenerType, listener: &str, ip: IpAddr, now: i64) -> Admission {
        let snapshot = self.snapshot();
        let settings = Effective::new(&self.config.settings, &snapshot.image);
        self.connections(listener_type).admit(&settings, &snapshot.image, listener, ip, now)
    }

    /// A connection that was let in is gone.
    pub fn disconnected(&self, session: &Session) {
        self.connections(session.listener_type).left(&session.listener, session.ip);
        if let Some(peer) = session.peer_node() {
            self.peer_disconnected(peer);
        }
    }

    pub(crate) fn connections(&self, listener_type: ListenerType) -> &Connections {
        match listener_type {
            ListenerType::Broker => &self.connections,
            ListenerType::Controller => &self.controller_connections,
        }
    }

    /// The cluster's id.
    pub fn cluster_id(&self) -> String {
        self.snapshot.load().image.cluster_id().to_owned()
    }

    /// Fires due timers and returns the time by which it must be called again.
    pub fn tick(&self, now: i64) -> i64 {
        self.advance_clock(now);
        if let Some(node) = self.me.upgrade() {
            self.timers.run_due(&node, now);
        }
        if self.quorum.next_deadline() <= now {
            self.metadata_due(now);
        }
        self.purgatory.expire(now);
        self.coordinators.deadline(now);
        self.transactions.deadline(now);
        self.alarm.set(|| {
            let deadlines = [
                self.timers.next_deadline(),
                Some(self.quorum.next_deadline()),
                self.purgatory.next_deadline(),
                self.coordinators.next_deadline(),
                self.transactions.next_deadline(),
            ];
            deadlines.into_iter().flatten().min().unwrap_or(i64::MAX)
        })
    }

    /// Runs `task` on the timer thread at `at` or soon after, unless the node stops first.
    pub(crate) fn schedule(&self, at: i64, task: impl FnOnce(&Arc<Node>, i64) + Send + 'static) {
        self.timers.insert(at, Box::new(task));
        self.alarm_before(at);
    }

    /// Wraps a callback so that it is called with the default value at `deadline`, unless it was called before. A response that
    /// waits holds up its whole connection.
    pub(crate) fn with_deadline<T: Default + 'static, F: FnOnce(T) + Send + 'static>(
        &self,
        deadline: i64,
        then: F,
    ) -> impl FnOnce(T) + Send + use<T, F> {
        let pending = Arc::new(Mutex::new(Some(then)));
        let call_once = move |value| {
            let then = pending.lock().take();
            if let Some(then) = then {
                then(value);
            }
        };
        let expire = call_once.clone();
        self.schedule(deadline, move |_, _| expire(T::default()));
        call_once
    }

    /// Sleeps until a deadline is added that is earlier than the last `tick` returned, or `longest` has passed.
    pub fn sleep_until_alarm(&self, longest: Duration) {
        if self.is_running() {
            self.alarm.sleep(longest);
        }
    }

    /// Wakes the timer thread if it would sleep past `deadline`.
    pub(crate) fn alarm_before(&self, deadline: i64) {
        self.alarm.wake_before(deadline);
    }

    /// Runs fdatasync for partitions until the node stops; to be called on threads of its own.
    pub fn run_syncs(&self, now: &dyn Fn() -> i64) {
        self.syncs.run(now);
    }

    /// Runs fdatasync for the partitions that are due now, on this thread; false when none was. For callers that start
    /// no threads for [`Node::run_syncs`], such as the simulator.
    pub fn sync_due(&self, now: i64) -> bool {
        self.syncs.run_round(&|| now)
    }

    /// False once `stop` was called.
    pub fn is_running(&self) -> bool {
        self.running.load(Ordering::Acquire)
    }

    /// Sleeps for so long, or until the node stops.
    pub fn sleep_until_stopped(&self, longest: Duration) {
        let mut stopped = self.stopped.lock();
        if !*stopped {
            self.stopping.wait_for(&mut stopped, longest);
        }
    }

    /// Wakes the maintenance thread.
    pub(crate) fn wake_maintenance(&self) {
        let _between_look_and_sleep = self.stopped.lock();
        self.stopping.notify_all();
    }

    /// Refuses new requests and completes all delayed ones.
    pub fn drain(&self) {
        self.draining.store(true, Ordering::Release);
        self.coordinators.abandon();
        self.deferred_group_requests.abandon(self);
        self.transactions.abandon();
        self.registry.abandon();
        self.purgatory.expire(i64::MAX);
    }

    /// Ends the helper threads' work; what is left to sync is synced first.
    pub fn stop(&self) {
        self.running.store(false, Ordering::Release);
        self.timers.clear();
        self.quorum.stop();
        self.syncs.stop();
        self.transaction_channels.clear();
        self.producer_queue.clear();
        self.producer_ids.clear();
        self.alarm.wake();
        *self.stopped.lock() = true;
        self.stopping.notify_all();
    }

    pub(crate) fn weak(&self) -> Weak<Node> {
        Weak::clone(&self.me)
    }

    pub(crate) fn network(&self) -> &dyn Network {
        &*self.network
    }

    pub(crate) fn peer_versions(&self) -> &PeerVersions {
        &self.peer_versions
    }

    pub(crate) fn random(&self) -> &Random {
        &self.random
    }

    pub(crate) fn advance_clock(&self, now: i64) {
        self.clock.fetch_max(now, Ordering::Relaxed);
    }

    /// The number of threads that open or close so many logs.
    fn log_threads(&self, logs: usize) -> usize {
        if self.random.is_seeded() { 1 } else { crate::limits::log_threads(logs) }
    }

    pub(crate) fn is_draining(&self) -> bool {
        self.draining.load(Ordering::Acquire)
    }

    pub(crate) fn broker_epoch(&self) -> i64 {
        self.broker_epoch.load(Ordering::Acquire)
    }

    pub(crate) fn producer_ids(&self) -> &ProducerIdManager {
        &self.producer_ids
    }

    pub(crate) fn authorizer(&self) -> Option<&Arc<Authorizer>> {
        self.authorizer.as_ref()
    }

    pub(crate) fn quotas(&self) -> &Quotas {
        &self.quotas
    }

    pub(crate) fn snapshot(&self) -> Arc<MetadataCache> {
        self.snapshot.load_full()
    }

    pub(crate) fn purgatory(&self) -> &Purgatory {
        &self.purgatory
    }

    pub(crate) fn replication(&self) -> &Replication {
        &self.replication
    }

    pub(crate) fn fetch_sessions(&self) -> &FetchSessions {
        &self.fetch_sessions
    }

    pub(crate) fn cleaners(&self) -> &Cleaners {
        &self.cleaners
    }

    pub(crate) fn coordinators(&self) -> &groups::Coordinators {
        &self.coordinators
    }

    pub(crate) fn deferred_group_requests(&self) -> &DeferredRequests {
        &self.deferred_group_requests
    }

    pub(crate) fn transactions(&self) -> &transactions::Coordinators {
        &self.transactions
    }

    pub(crate) fn transaction_channels(&self) -> &Channels {
        &self.transaction_channels
    }

    pub(crate) fn auto_topics(&self) -> &AutoTopics {
        &self.auto_topics
    }

    pub(crate) fn registry(&self) -> &Schemas {
        &self.registry
    }

    /// The order of the requests of transactional producers.
    pub(crate) fn producer_queue(&self) -> &ProducerQueue {
        &self.producer_queue
    }

    /// The time of the last call that brought one.
    pub(crate) fn now(&self) -> i64 {
        self.clock.load(Ordering::Relaxed)
    }

    /// Keeps `delayed` until its deadline.
    pub(crate) fn wait_until(&self, deadline: i64, delayed: Arc<dyn DelayedOperation>) -> Ticket {
        let (ticket, first) = self.purgatory.insert(deadline, delayed);
        if self.is_draining() {
            // The request was accepted before `drain`, which has missed it.
            self.schedule(self.now(), |node, _| node.purgatory.expire(i64::MAX));
        } else if first {
            self.alarm_before(deadline);
        }
        ticket
    }

    /// Returns the partition count of a topic if it exists.
    pub(crate) fn partition_count(&self, topic: &str) -> Option<i32> {
        let snapshot = self.snapshot.load();
        snapshot.image.topic(topic).map(|topic| i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX))
    }

    /// Whether an image is being applied.
    pub(crate) fn is_applying(&self) -> bool {
        self.applying.is_locked()
    }

    /// Whether an image has been applied.
    pub(crate) fn has_metadata(&self) -> bool {
        self.snapshot.load().image.offset() >= 0
    }

    /// The offset of the last record of the image that is in force.
    pub(crate) fn metadata_offset(&self) -> i64 {
        self.snapshot.load().image.offset().max(0)
    }

    /// Returns the supported and finalized feature levels.
    pub(crate) fn features(&self, image: &Image) -> Vec<Feature> {
        andiron_metadata::features::SUPPORTED
            .iter()
            .map(|supported| Feature {
                name: supported.name,
                supported_min: supported.min,
                supported_max: supported.max,
                // The quorum's own feature is said by its log, not by metadata records.
                level: if supported.name == andiron_metadata::features::KRAFT_VERSION {
                    self.quorum_status().kraft_version
                } else {
                    image.feature(supported.name)
                },
            })
            .collect()
    }

    /// `transaction.partition.verification.enable`
    pub(crate) fn verifies_transactions(&self) -> bool {
        let snapshot = self.snapshot.load();
        let effective = Effective::new(&self.config.settings, &snapshot.image);
        effective.broker("transaction.partition.verification.enable").as_deref() != Some("false")
    }

    /// Whether a partition exists.
    pub(crate) fn partition_exists(&self, snapshot: &MetadataCache, topic: &str, partition: i32) -> bool {
        snapshot.image.partition(topic, partition).is_some()
    }
}

impl std::fmt::Debug for Node {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Node").field("node_id", &self.config.node_id).finish_non_exhaustive()
    }
}
