//! A node's part in the controller quorum and its membership of the cluster.
//!
//! All of that state belongs to the [`Driver`], which one thread runs; other threads post tasks to it. A second thread applies
//! committed images and calls waiters, so that opening many logs delays no election and no heartbeat. A third loads
//! coordinators, so that a large log delays no image.

mod active;
mod auto_join;
mod calls;
mod checks;
mod driver;
mod forwarding;
mod lifecycle;
mod loader;
mod probes;
mod queue;
mod unclean_recovery;

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

use andiron_metadata::controller;
use andiron_metadata::image::Image;
use andiron_protocol::{ErrorCode, Uuid};
use andiron_replication::quorum::{self, Event};

use self::queue::Queue;
use super::{Node, NodeError};
use crate::machine_runtime::Waiter;
use crate::wall_clock::WallClock;

pub(crate) use calls::{LeaderRequest, LeaderResponse};
pub(super) use driver::Driver;

const NEVER: i64 = i64::MAX;

/// The state of a node's membership of its cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NodeStatus {
    /// The node has not joined the cluster yet.
    Starting,
    /// The broker has been unfenced, or a node that is only a controller has found the quorum's leader.
    Ready,
    /// The controlled shutdown is over.
    ShutDown,
    /// The node cannot go on, for this reason.
    Failed(String),
}

/// What a node knows of the quorum.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct QuorumStatus {
    /// The current epoch.
    pub epoch: i32,
    /// Its leader, if known.
    pub leader: Option<i32>,
    /// Whether this node leads.
    pub is_leader: bool,
    /// Whether this node, with its current metadata directory, is a voter.
    pub is_voter: bool,
    /// The offset below which the metadata log is known to be committed.
    pub high_watermark: i64,
    /// The end offset of this node's metadata log.
    pub log_end: i64,
    /// 1 if the log names the voters, 0 if they are static.
    pub kraft_version: i16,
}

type Task = Box<dyn FnOnce(&mut Driver, &Node) + Send>;

type Load = Box<dyn FnOnce(&Node) + Send>;

/// Work for the publishing thread.
enum Publication {
    Image(Box<Image>),
    /// Runs after the images before it are applied.
    Callback(Box<dyn FnOnce() + Send>),
}

/// The driver, its queues, and what other threads may read of its state.
pub(super) struct QuorumRuntime {
    driver: Mutex<Driver>,
    tasks: Queue<Task>,
    publications: Queue<Publication>,
    loads: Queue<Load>,
    /// Held by the caller that runs the queues.
    runner: Mutex<()>,
    /// When the driver is due without a task, unless it has a thread.
    deadline: AtomicI64,
    /// Whether a task is run by the thread that posts it.
    inline: AtomicBool,
    quorum_status: Mutex<QuorumStatus>,
    status: Mutex<NodeStatus>,
    status_listeners: Mutex<Vec<Box<dyn Fn() + Send + Sync>>>,
    pub(super) image_listeners: Mutex<Vec<ImageListener>>,
    /// Identifies this run of the process.
    incarnation: Uuid,
}

type ImageListener = Box<dyn Fn(&Image) + Send>;

impl QuorumRuntime {
    pub(super) fn new(driver: Driver, incarnation: Uuid) -> QuorumRuntime {
        QuorumRuntime {
            driver: Mutex::new(driver),
            tasks: Queue::new(),
            publications: Queue::new(),
            loads: Queue::new(),
            runner: Mutex::new(()),
            deadline: AtomicI64::new(i64::MIN),
            inline: AtomicBool::new(false),
            quorum_status: Mutex::default(),
            status: Mutex::new(NodeStatus::Starting),
            status_listeners: Mutex::default(),
            image_listeners: Mutex::default(),
            incarnation,
        }
    }

    /// The clock of the metadata log, which the rest of the node shares.
    pub(super) fn wall_clock(&self) -> WallClock {
        self.driver.lock().replica.storage().wall_clock.clone()
    }

    pub(super) fn run_inline(&self) {
        self.inline.store(true, Ordering::Release);
    }

    pub(super) fn next_deadline(&self) -> i64 {
        self.deadline.load(Ordering::Acquire)
    }

    /// Drops all pending work, whose callbacks may hold the node.
    pub(super) fn stop(&self) {
        self.tasks.close();
        self.publications.close();
        self.loads.close();
        self.driver.lock().drop_pending();
        self.deadline.store(NEVER, Ordering::Release);
    }
}

/// Fails the node if one of its metadata threads panics: it would otherwise serve stale metadata.
struct PanicGuard<'a>(&'a Node);

impl Drop for PanicGuard<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.set_status(NodeStatus::Failed("a metadata thread panicked".to_owned()));
        }
    }
}

impl Node {
    /// The state of this node's membership.
    pub fn status(&self) -> NodeStatus {
        self.quorum.status.lock().clone()
    }

    /// Calls `listener` after each change of [`Node::status`]. It must not block.
    pub fn on_status_change(&self, listener: Box<dyn Fn() + Send + Sync>) {
        self.quorum.status_listeners.lock().push(listener);
    }

    fn set_status(&self, status: NodeStatus) {
        *self.quorum.status.lock() = status;
        self.quorum.status_listeners.lock().iter().for_each(|listener| listener());
    }

    /// Identifies this run of the process.
    pub(super) fn incarnation(&self) -> Uuid {
        self.quorum.incarnation
    }

    /// What this node knows of the quorum.
    pub fn quorum_status(&self) -> QuorumStatus {
        *self.quorum.quorum_status.lock()
    }

    /// The committed metadata that is in force on this node.
    pub fn image(&self) -> Image {
        self.snapshot.load().image.clone()
    }

    /// Calls `listener` with [`Node::image`], and with each later one. It must not block.
    pub fn watch_image(&self, listener: impl Fn(&Image) + Send + 'static) {
        let mut listeners = self.quorum.image_listeners.lock();
        listener(&self.image());
        listeners.push(Box::new(listener));
    }

    /// Hands this node's partitions and then the quorum to other nodes. The status becomes `ShutDown` within a bounded time.
    pub fn begin_shutdown(&self, now: i64) {
        self.advance_clock(now);
        self.metrics.record_shutdown();
        self.post(|driver, _| driver.begin_shutdown());
    }

    /// Runs the quorum and applies metadata until the node stops; to be called on a thread of its own.
    pub fn run_metadata(&self, now: &dyn Fn() -> i64) {
        let _runner = self.quorum.runner.lock();
        self.quorum.deadline.store(NEVER, Ordering::Release);
        std::thread::scope(|scope| {
            let publisher =
                std::thread::Builder::new().name("andiron-publisher".to_owned()).spawn_scoped(scope, || {
                    let _guard = PanicGuard(self);
                    while self.quorum.publications.wait(Duration::MAX) {
                        self.run_publications();
                    }
                });
            let loader = std::thread::Builder::new().name("andiron-loader".to_owned()).spawn_scoped(scope, || {
                let _guard = PanicGuard(self);
                while self.quorum.loads.wait(Duration::MAX) {
                    self.run_loads();
                }
            });
            if let Err(error) = publisher.and(loader) {
                return self.set_status(NodeStatus::Failed(format!("cannot start a thread: {error}")));
            }
            let _guard = PanicGuard(self);
            let mut deadline = 0;
            while self.quorum.tasks.wait(Duration::from_millis((deadline - now()).max(0).unsigned_abs())) {
                let time = now();
                self.advance_clock(time);
                deadline = self.run_driver(time);
            }
        });
    }

    /// Does the work of [`Node::run_metadata`] that is due, on this thread; false if there was none. [`Node::tick`] tells when
    /// more is due.
    pub fn metadata_due(&self, now: i64) -> bool {
        self.advance_clock(now);
        let quorum = &self.quorum;
        let mut worked = false;
        while !quorum.tasks.is_empty() || (!worked && quorum.next_deadline() <= now) {
            let Some(_runner) = quorum.runner.try_lock() else { break };
            // Loads wait for the next call, so that simulations see requests arrive while they are pending.
            if !worked {
                self.run_loads();
            }
            let deadline = self.run_driver(now);
            let deadline = if quorum.loads.is_empty() { deadline } else { now };
            quorum.deadline.store(deadline, Ordering::Release);
            self.alarm_before(deadline);
            self.run_publications();
            if quorum.inline.load(Ordering::Acquire) {
                self.run_loads();
            }
            worked = true;
        }
        worked
    }

    fn run_driver(&self, now: i64) -> i64 {
        self.quorum.driver.lock().run(self, now, self.quorum.tasks.take())
    }

    /// Applies the latest of the queued images, then runs the callbacks.
    fn run_publications(&self) {
        let (mut latest, mut callbacks) = (None, Vec::new());
        for publication in self.quorum.publications.take() {
            match publication {
                Publication::Image(image) => latest = Some(image),
                Publication::Callback(callback) => callbacks.push(callback),
            }
        }
        if let Some(image) = latest {
            self.apply(&image, self.now());
            self.post(Driver::on_image_applied);
        }
        callbacks.into_iter().for_each(|callback| callback());
    }

    /// Hands the load of a coordinator to its thread. After `stop` it is dropped.
    pub(crate) fn load_in_background(&self, load: impl FnOnce(&Node) + Send + 'static) {
        self.quorum.loads.push(Box::new(load));
        let now = self.now();
        let due = |deadline: i64| (deadline != NEVER).then_some(deadline.min(now));
        if self.quorum.deadline.fetch_update(Ordering::AcqRel, Ordering::Acquire, due).is_ok() {
            self.alarm_before(now);
        }
    }

    fn run_loads(&self) {
        self.quorum.loads.take().into_iter().for_each(|load| load(self));
    }

    /// Hands a task to the driver. After `stop` it is dropped.
    fn post(&self, task: impl FnOnce(&mut Driver, &Node) + Send + 'static) {
        self.quorum.tasks.push(Box::new(task));
        if self.quorum.inline.load(Ordering::Acquire) {
            self.metadata_due(self.now());
        }
    }

    fn publish_callback(&self, callback: impl FnOnce() + Send + 'static) {
        self.quorum.publications.push(Publication::Callback(Box::new(callback)));
    }

    /// Starts to join the cluster. The only voter needs no other node, and has joined when this returns.
    pub(super) fn join_cluster(&self, now: i64) -> Result<(), NodeError> {
        self.post(Driver::check_own_address);
        self.metadata_due(now);
        self.run_loads();
        let mut driver = self.quorum.driver.lock();
        let is_alone = driver.replica.is_only_voter();
        let log = driver.replica.storage();
        match self.status() {
            NodeStatus::Failed(reason) => Err(NodeError::Cluster(reason)),
            NodeStatus::Starting if is_alone && log.is_full => {
                Err(NodeError::Metadata { path: log.path().to_owned(), reason: "No space left on device".to_owned() })
            }
            _ => Ok(()),
        }
    }

    /// Closes the metadata log; false if the next start must recover it.
    pub(super) fn close_metadata(&self, now: i64) -> bool {
        let image = self.quorum.driver.lock().leave_alone(self, now);
        if let Some(image) = image {
            self.apply(&image, now);
        }
        let closed = self.quorum.driver.lock().replica.storage().close();
        if let Some(error) = closed.as_ref().err().filter(|error| !error.is_no_space()) {
            tracing::error!(%error, "cannot close the metadata log");
        }
        closed.is_ok()
    }

    /// Takes a snapshot of the metadata if one is due, and deletes the log that snapshots have replaced.
    pub(super) fn snapshot_metadata(&self, now: i64) {
        self.post(move |driver, node| driver.maintain_log(node, now));
    }

    /// Sends the next heartbeat at once, because what it reports has changed.
    pub(crate) fn heartbeat_soon(&self) {
        self.post(|driver, _| driver.heartbeat_soon());
    }

    /// Submits a request to the active controller, wherever it is, and retries while there is none. The waiter of an admin
    /// request runs once this node's image has the change.
    pub(crate) fn submit_to_controller(
        &self,
        now: i64,
        request: controller::Request,
        waiter: Waiter<controller::Response>,
    ) {
        self.advance_clock(now);
        self.post(|driver, node| driver.submit(node, request, waiter));
    }

    /// Calls `then` with an image that has all that the quorum has committed by now; with `None` if that takes too long.
    pub(crate) fn with_current_metadata(&self, then: impl FnOnce(Option<Image>) + Send + 'static) {
        self.post(|driver, node| driver.catch_up(node, then));
    }

    /// Submits another node's request, which fails with NOT_CONTROLLER unless this node is the active controller. The waiter
    /// must not block.
    pub(crate) fn submit_to_own_controller(&self, request: controller::Request, waiter: Waiter<controller::Response>) {
        self.post(|driver, node| driver.call_own_controller(node, request, waiter));
    }

    /// Submits a request to the quorum's leader, wherever it is. The waiter must not block.
    pub(crate) fn submit_to_leader(&self, request: LeaderRequest, waiter: Waiter<LeaderResponse>) {
        self.post(|driver, node| driver.call(node, request, driver.call_timeout_ms, |_, _, result| waiter(result)));
    }

    /// Passes another replica's request to this node's. `respond` must not block.
    pub(crate) fn submit_to_replica(
        &self,
        cluster_id: Option<&str>,
        request: Option<quorum::Request>,
        respond: impl FnOnce(quorum::Response) + Send + 'static,
    ) {
        match request {
            _ if self.is_foreign(cluster_id) => respond(quorum::Response::refusal(ErrorCode::InconsistentClusterId)),
            None => respond(quorum::Response::refusal(ErrorCode::InvalidRequest)),
            Some(request) => self.post(|driver, _| driver.on_request(request, Box::new(respond))),
        }
    }

    /// Whether a request's cluster id is that of another cluster.
    pub(crate) fn is_foreign(&self, cluster_id: Option<&str>) -> bool {
        cluster_id.is_some_and(|id| id != self.snapshot.load().image.cluster_id())
    }

    /// A connection from another node has closed, perhaps because its process has ended.
    pub(super) fn peer_disconnected(&self, peer: i32) {
        self.post(move |driver, _| {
            driver.step(Event::Disconnected(peer));
            driver.probes.suspect(peer, driver.now);
        });
    }
}
