//! A node's monotonic time, the tasks and requests that wait for a deadline, and whether the node drains or has stopped.

mod alarm;
mod timers;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

use self::alarm::Alarm;
use self::timers::Timers;
use crate::purgatory::{DelayedOperation, Purgatory, Ticket};

/// The state of the timer thread.
pub struct Scheduler {
    /// The delayed requests.
    pub purgatory: Arc<Purgatory>,
    clock: AtomicI64,
    timers: Timers,
    alarm: Alarm,
    running: AtomicBool,
    draining: AtomicBool,
    stopped: Mutex<bool>,
    stopping: Condvar,
}

impl Scheduler {
    pub(crate) fn new(now: i64) -> Scheduler {
        Scheduler {
            purgatory: Arc::default(),
            clock: AtomicI64::new(now),
            timers: Timers::default(),
            alarm: Alarm::default(),
            running: AtomicBool::new(true),
            draining: AtomicBool::new(false),
            stopped: Mutex::new(false),
            stopping: Condvar::new(),
        }
    }

    /// The latest time that a caller has passed to the node.
    pub fn now(&self) -> i64 {
        self.clock.load(Ordering::Relaxed)
    }

    pub fn advance_clock(&self, now: i64) {
        self.clock.fetch_max(now, Ordering::Relaxed);
    }

    /// Runs `task` on the timer thread at `at` or soon after, unless the node stops first.
    pub fn schedule(&self, at: i64, task: Box<dyn FnOnce(i64) + Send>) {
        self.timers.insert(at, task);
        self.alarm_before(at);
    }

    /// Runs the scheduled tasks that are due.
    pub fn run_tasks(&self, now: i64) {
        self.timers.run_due(now);
    }

    /// Wraps a callback so that it is called with the default value at `deadline`, unless it was called before. A response that
    /// waits holds up its whole connection.
    pub fn with_deadline<T: Default + 'static, F: FnOnce(T) + Send + 'static>(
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
        self.schedule(deadline, Box::new(move |_| expire(T::default())));
        call_once
    }

    /// Keeps `delayed` until its deadline.
    pub fn wait_until(&self, deadline: i64, delayed: Arc<dyn DelayedOperation>) -> Ticket {
        let (ticket, first) = self.purgatory.insert(deadline, delayed);
        if self.is_draining() {
            // The request was accepted before `drain`, which has missed it.
            let purgatory = Arc::downgrade(&self.purgatory);
            self.schedule(
                self.now(),
                Box::new(move |_| purgatory.upgrade().iter().for_each(|all| all.expire(i64::MAX))),
            );
        } else if first {
            self.alarm_before(deadline);
        }
        ticket
    }

    /// Sets the alarm to the earliest deadline of the tasks, the delayed requests and `other`, and returns it.
    pub fn set_alarm(&self, other: impl FnOnce() -> i64) -> i64 {
        self.alarm.set(|| {
            let own = [self.timers.next_deadline(), self.purgatory.next_deadline()];
            own.into_iter().flatten().fold(other(), i64::min)
        })
    }

    /// Sleeps until a deadline is added that is earlier than `set_alarm` returned, or `longest` has passed.
    pub fn sleep_until_alarm(&self, longest: Duration) {
        if self.is_running() {
            self.alarm.sleep(longest);
        }
    }

    /// Wakes the timer thread if it would sleep past `deadline`.
    pub fn alarm_before(&self, deadline: i64) {
        self.alarm.wake_before(deadline);
    }

    /// Sleeps for so long, or until the node stops.
    pub fn sleep_until_stopped(&self, longest: Duration) {
        let mut stopped = self.stopped.lock();
        if !*stopped {
            self.stopping.wait_for(&mut stopped, longest);
        }
    }

    /// Wakes the maintenance thread.
    pub fn wake_maintenance(&self) {
        let _between_look_and_sleep = self.stopped.lock();
        self.stopping.notify_all();
    }

    pub fn is_draining(&self) -> bool {
        self.draining.load(Ordering::Acquire)
    }

    /// False once `stop` was called.
    pub fn is_running(&self) -> bool {
        self.running.load(Ordering::Acquire)
    }

    /// From now on the node refuses requests, and none waits.
    pub fn begin_drain(&self) {
        self.draining.store(true, Ordering::Release);
    }

    /// Drops the scheduled tasks. From now on no callback of the network or of a sync thread runs.
    pub fn stop(&self) {
        self.running.store(false, Ordering::Release);
        self.timers.clear();
    }

    /// Wakes the threads that sleep here, after [`Scheduler::stop`].
    pub fn release_threads(&self) {
        self.alarm.wake();
        *self.stopped.lock() = true;
        self.stopping.notify_all();
    }
}
