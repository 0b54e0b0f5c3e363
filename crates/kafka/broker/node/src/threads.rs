//! The work of each of a node's threads, and their end. The caller starts the threads; a simulation calls the same steps on one.

use std::time::Duration;

use andiron_broker_partitions::replicas::Assignment;
use andiron_broker_quorum::directories;

use crate::node::Node;

impl Node {
    /// The timer thread: fires due timers, and returns the time by which it must be called again.
    pub fn tick(&self, now: i64) -> i64 {
        let (scheduler, coordinators) = (&self.context.scheduler, &self.services.coordinators);
        scheduler.advance_clock(now);
        scheduler.run_tasks(now);
        if self.quorum.next_deadline() <= now {
            self.quorum.metadata_due(now);
        }
        scheduler.purgatory.expire(now);
        coordinators.deadline(now);
        scheduler.set_alarm(|| self.quorum.next_deadline().min(coordinators.next_deadline()))
    }

    /// Sleeps until a deadline is added that is earlier than the last `tick` returned, or `longest` has passed.
    pub fn sleep_until_alarm(&self, longest: Duration) {
        self.context.scheduler.sleep_until_alarm(longest);
    }

    /// The metadata thread: runs the quorum until the node stops. It starts the threads that apply images and load coordinators.
    pub fn run_metadata(&self, now: &dyn Fn() -> i64) {
        self.quorum.run_metadata(now);
    }

    /// Does the work of [`Node::run_metadata`] that is due, on this thread; false if there was none. [`Node::tick`] tells when
    /// more is due.
    pub fn metadata_due(&self, now: i64) -> bool {
        self.quorum.metadata_due(now)
    }

    /// A sync thread: runs fdatasync for partitions, and other work that waits for the disk, until the node stops.
    pub fn run_syncs(&self, now: &dyn Fn() -> i64) {
        self.replicas.syncs.run(now);
    }

    /// Does the work of [`Node::run_syncs`] that is due, on this thread; false if there was none.
    pub fn sync_due(&self, now: i64) -> bool {
        self.replicas.syncs.run_round(&|| now)
    }

    /// The number of threads that should call [`Node::run_cleaner`].
    pub fn cleaner_threads(&self) -> usize {
        self.config().cleaner_threads()
    }

    /// A cleaner thread: compacts logs until the node stops.
    pub fn run_cleaner(&self, now: &dyn Fn() -> i64) {
        self.cleaner.run(now);
    }

    /// One step of [`Node::run_cleaner`]. Returns whether a log was compacted.
    pub fn clean_dirtiest(&self, now: &dyn Fn() -> i64) -> bool {
        self.cleaner.clean_dirtiest(now)
    }

    /// The maintenance thread: does the periodic work that is due, and returns the time by which it must be called again.
    pub fn run_maintenance(&self, now: i64) -> i64 {
        self.replicas.balance_disks(now);
        self.replicas.make_moves(now, &|directory, partition| {
            let assignment = Assignment { partition, directory, partition_epoch: None };
            directories::assign(&self.quorum, vec![assignment], now, |_| {});
        });
        self.open_refused(now);
        // The scrub has the interval of the high watermarks' checkpoint.
        if self.replicas.run_periodic_tasks(now) {
            self.scrub.run(&self.replicas, now);
        }
        self.quorum.snapshot_metadata(now);
        self.replicas.remove_deleted(now);
        self.replicas.next_maintenance(now)
    }

    /// Sleeps for `longest`, or until the node stops or has work for the maintenance thread.
    pub fn sleep_until_stopped(&self, longest: Duration) {
        self.context.scheduler.sleep_until_stopped(longest);
    }

    /// False once `stop` was called.
    pub fn is_running(&self) -> bool {
        self.context.scheduler.is_running()
    }

    /// Hands this node's partitions and then the quorum to other nodes. The status becomes `ShutDown` within a bounded time.
    pub fn begin_shutdown(&self, now: i64) {
        self.quorum.begin_shutdown(now);
    }

    /// Refuses new requests and completes all delayed ones.
    pub fn drain(&self) {
        self.context.scheduler.begin_drain();
        self.services.coordinators.abandon();
        self.context.scheduler.purgatory.expire(i64::MAX);
    }

    /// Ends the threads' work. The sync threads first sync what is queued.
    pub fn stop(&self) {
        self.context.scheduler.stop();
        self.quorum.stop();
        self.replicas.syncs.stop();
        self.services.coordinators.clear();
        self.context.scheduler.release_threads();
    }

    /// Closes all logs, so that the next start needs no recovery. To be called when no other thread works for the node any more.
    pub fn close(&self, now: i64) {
        let metadata_closed = self.quorum.close_metadata(now);
        self.replicas.close(now, metadata_closed);
    }

    /// Frees a node that is not closed, after a failed start or a simulated crash. It stops the node and fails everything that
    /// still waits: unanswered requests and queued syncs refer to the partitions, which would otherwise never be freed.
    pub fn discard(&self) {
        let now = self.context.scheduler.now();
        self.drain();
        self.replicas.snapshot().partitions().for_each(|partition| partition.set_offline(now));
        self.stop();
        while self.sync_due(now) {}
        self.run_syncs(&|| now);
        // The syncs may have scheduled more tasks.
        self.context.scheduler.stop();
    }
}
