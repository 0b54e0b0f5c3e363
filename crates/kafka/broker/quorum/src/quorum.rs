//! A node's part in the controller quorum and its membership of the cluster.
//!
//! All of that state belongs to the [`Driver`], which one thread runs; other threads post tasks to it. A second thread applies
//! committed images and calls waiters, so that opening many logs delays no election and no heartbeat. A third loads
//! coordinators, so that a large log delays no image.

mod active;
mod auto_join;
mod balancer;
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
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;

use andiron_broker_context::response::Waiter;
use andiron_broker_context::{Component, Context};
use andiron_broker_partitions::replicas::ReplicaManager;
use andiron_metadata::controller;
use andiron_metadata::image::Image;
use andiron_protocol::ErrorCode;
use andiron_replication::quorum::{self, Event};

use self::queue::Queue;
use crate::error::NodeError;
use crate::metrics::QuorumMetrics;
use crate::status::{NodeStatus, QuorumStatus};

pub use calls::{LeaderRequest, LeaderResponse};
pub use driver::Driver;

const NEVER: i64 = i64::MAX;

type Task = Box<dyn FnOnce(&mut Driver, &Quorum) + Send>;

type Load = Box<dyn FnOnce() + Send>;

/// Brings the rest of the node in line with the committed metadata.
pub trait ImageApplier: Send + Sync {
    fn apply(&self, image: &Image, now: i64);
}

/// Work for the publishing thread.
enum Publication {
    Image(Box<Image>),
    /// Runs after the images before it are applied.
    Callback(Box<dyn FnOnce() + Send>),
}

/// The driver, its queues, and what other threads may read of its state.
pub struct Quorum {
    me: Weak<Quorum>,
    pub replicas: Arc<ReplicaManager>,
    applier: Weak<dyn ImageApplier>,
    pub metrics: QuorumMetrics,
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
}

impl Component for Quorum {
    fn context(&self) -> &Context {
        self.replicas.context()
    }

    fn weak(&self) -> Weak<Self> {
        Weak::clone(&self.me)
    }
}

impl Quorum {
    pub fn new(driver: Driver, replicas: Arc<ReplicaManager>, applier: Weak<dyn ImageApplier>) -> Arc<Quorum> {
        Arc::new_cyclic(|me| Quorum {
            me: me.clone(),
            replicas,
            applier,
            metrics: QuorumMetrics::default(),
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
        })
    }

    pub fn run_inline(&self) {
        self.inline.store(true, Ordering::Release);
    }

    pub fn next_deadline(&self) -> i64 {
        self.deadline.load(Ordering::Acquire)
    }

    /// Drops all pending work, whose callbacks may hold the node.
    pub fn stop(&self) {
        self.tasks.close();
        self.publications.close();
        self.loads.close();
        self.driver.lock().drop_pending();
        self.deadline.store(NEVER, Ordering::Release);
    }

    /// The state of this node's membership.
    pub fn status(&self) -> NodeStatus {
        self.status.lock().clone()
    }

    /// Calls `listener` after each change of [`Quorum::status`]. It must not block.
    pub fn on_status_change(&self, listener: Box<dyn Fn() + Send + Sync>) {
        self.status_listeners.lock().push(listener);
    }

    fn set_status(&self, status: NodeStatus) {
        *self.status.lock() = status;
        self.status_listeners.lock().iter().for_each(|listener| listener());
    }

    /// What this node knows of the quorum.
    pub fn quorum_status(&self) -> QuorumStatus {
        *self.quorum_status.lock()
    }

    /// Hands this node's partitions and then the quorum to other nodes. The status becomes `ShutDown` within a bounded time.
    pub fn begin_shutdown(&self, now: i64) {
        self.scheduler().advance_clock(now);
        self.context().metrics.record_shutdown();
        self.post(|driver, _| driver.begin_shutdown());
    }

    /// Runs the quorum and applies metadata until the node stops; to be called on a thread of its own.
    pub fn run_metadata(&self, now: &dyn Fn() -> i64) {
        let _runner = self.runner.lock();
        self.deadline.store(NEVER, Ordering::Release);
        std::thread::scope(|scope| {
            let publisher =
                std::thread::Builder::new().name("andiron-publisher".to_owned()).spawn_scoped(scope, || {
                    let _guard = PanicGuard(self);
                    while self.publications.wait(Duration::MAX) {
                        self.run_publications();
                    }
                });
            let loader = std::thread::Builder::new().name("andiron-loader".to_owned()).spawn_scoped(scope, || {
                let _guard = PanicGuard(self);
                while self.loads.wait(Duration::MAX) {
                    self.run_loads();
                }
            });
            if let Err(error) = publisher.and(loader) {
                return self.set_status(NodeStatus::Failed(format!("cannot start a thread: {error}")));
            }
            let _guard = PanicGuard(self);
            let mut deadline = 0;
            while self.tasks.wait(Duration::from_millis((deadline - now()).max(0).unsigned_abs())) {
                let time = now();
                self.scheduler().advance_clock(time);
                deadline = self.run_driver(time);
            }
        });
    }

    /// Does the work of [`Quorum::run_metadata`] that is due, on this thread; false if there was none. [`Quorum::next_deadline`] tells when
    /// more is due.
    pub fn metadata_due(&self, now: i64) -> bool {
        self.scheduler().advance_clock(now);

        let mut worked = false;
        while !self.tasks.is_empty() || (!worked && self.next_deadline() <= now) {
            let Some(_runner) = self.runner.try_lock() else { break };
            // Loads wait for the next call, so that simulations see requests arrive while they are pending.
            if !worked {
                self.run_loads();
            }
            let deadline = self.run_driver(now);
            let deadline = if self.loads.is_empty() { deadline } else { now };
            self.deadline.store(deadline, Ordering::Release);
            self.scheduler().alarm_before(deadline);
            self.run_publications();
            if self.inline.load(Ordering::Acquire) {
                self.run_loads();
            }
            worked = true;
        }
        worked
    }

    fn run_driver(&self, now: i64) -> i64 {
        self.driver.lock().run(self, now, self.tasks.take())
    }

    /// Applies the latest of the queued images, then runs the callbacks.
    fn run_publications(&self) {
        let (mut latest, mut callbacks) = (None, Vec::new());
        for publication in self.publications.take() {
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

    fn apply(&self, image: &Image, now: i64) {
        if let Some(applier) = self.applier.upgrade() {
            applier.apply(image, now);
        }
    }

    /// Hands the load of a coordinator, or the balancer's planning, to its thread. After `stop` it is dropped.
    pub fn load_in_background(&self, load: Load) {
        self.loads.push(load);
        let now = self.now();
        let due = |deadline: i64| (deadline != NEVER).then_some(deadline.min(now));
        if self.deadline.try_update(Ordering::AcqRel, Ordering::Acquire, due).is_ok() {
            self.scheduler().alarm_before(now);
        }
    }

    fn run_loads(&self) {
        self.loads.take().into_iter().for_each(|load| load());
    }

    /// Hands a task to the driver. After `stop` it is dropped.
    fn post(&self, task: impl FnOnce(&mut Driver, &Quorum) + Send + 'static) {
        self.post_boxed(Box::new(task));
    }

    fn post_boxed(&self, task: Task) {
        self.tasks.push(task);
        if self.inline.load(Ordering::Acquire) {
            self.metadata_due(self.now());
        }
    }

    fn publish_callback(&self, callback: impl FnOnce() + Send + 'static) {
        self.publications.push(Publication::Callback(Box::new(callback)));
    }

    /// Starts to join the cluster. The only voter needs no other node, and has joined when this returns.
    pub fn join_cluster(&self, now: i64) -> Result<(), NodeError> {
        self.post(Driver::check_own_address);
        self.metadata_due(now);
        self.run_loads();
        let mut driver = self.driver.lock();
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
    pub fn close_metadata(&self, now: i64) -> bool {
        let image = self.driver.lock().leave_alone(self, now);
        if let Some(image) = image {
            self.apply(&image, now);
        }
        let closed = self.driver.lock().replica.storage().close();
        if let Some(error) = closed.as_ref().err().filter(|error| !error.is_no_space()) {
            tracing::error!(%error, "cannot close the metadata log");
        }
        closed.is_ok()
    }

    /// Takes a snapshot of the metadata if one is due, and deletes the log that snapshots have replaced.
    pub fn snapshot_metadata(&self, now: i64) {
        self.post(move |driver, quorum| driver.maintain_log(quorum, now));
    }

    /// Sends the next heartbeat at once, because what it reports has changed.
    pub fn heartbeat_soon(&self) {
        self.post(|driver, _| driver.heartbeat_soon());
    }

    /// Submits a request to the active controller, wherever it is, and retries while there is none. The waiter of an admin
    /// request runs once this node's image has the change.
    pub fn submit_to_controller(&self, now: i64, request: controller::Request, waiter: Waiter<controller::Response>) {
        self.scheduler().advance_clock(now);
        self.post(|driver, quorum| driver.submit(quorum, request, waiter));
    }

    /// Calls `then` with an image that has all that the quorum has committed by now; with `None` if that takes too long.
    pub fn with_current_metadata(&self, then: impl FnOnce(Option<Image>) + Send + 'static) {
        self.post(|driver, quorum| driver.catch_up(quorum, then));
    }

    /// Submits another node's request, which fails with NOT_CONTROLLER unless this node is the active controller. The waiter
    /// must not block.
    pub fn submit_to_own_controller(&self, request: controller::Request, waiter: Waiter<controller::Response>) {
        self.post(|driver, quorum| driver.call_own_controller(quorum, request, waiter));
    }

    /// Submits a request to the quorum's leader, wherever it is. The waiter must not block.
    pub fn submit_to_leader(&self, request: LeaderRequest, waiter: Waiter<LeaderResponse>) {
        self.post(|driver, quorum| driver.call(quorum, request, driver.call_timeout_ms, |_, _, result| waiter(result)));
    }

    /// Passes another replica's request to this node's. `respond` must not block.
    pub fn submit_to_replica(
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
    pub fn is_foreign(&self, cluster_id: Option<&str>) -> bool {
        cluster_id.is_some_and(|id| id != self.context().cluster_id)
    }

    /// A connection from another node has closed, perhaps because its process has ended.
    pub fn peer_disconnected(&self, peer: i32) {
        self.post(move |driver, _| {
            driver.step(Event::Disconnected(peer));
            driver.probes.suspect(peer, driver.now);
        });
    }
}

/// Fails the node if one of its metadata threads panics: it would otherwise serve stale metadata.
struct PanicGuard<'a>(&'a Quorum);

impl Drop for PanicGuard<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.set_status(NodeStatus::Failed("a metadata thread panicked".to_owned()));
        }
    }
}
