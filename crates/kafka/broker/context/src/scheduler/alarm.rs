//! Lets the timer thread sleep until the earliest deadline, and wakes it when an earlier one is added.

use std::time::Duration;

use parking_lot::{Condvar, Mutex};

/// The deadline of an alarm that has been triggered.
const TRIGGERED: i64 = i64::MIN;

#[derive(Default)]
pub(super) struct Alarm {
    deadline: Mutex<i64>,
    earlier: Condvar,
}

impl Alarm {
    /// Sets and returns the next deadline. `earliest` runs under the lock, so that no concurrent `wake_before` is lost.
    pub(super) fn set(&self, earliest: impl FnOnce() -> i64) -> i64 {
        let mut deadline = self.deadline.lock();
        *deadline = earliest();
        *deadline
    }

    /// Sleeps for at most `longest`, unless the alarm was triggered since `set`.
    pub(super) fn sleep(&self, longest: Duration) {
        let mut deadline = self.deadline.lock();
        if *deadline != TRIGGERED {
            self.earlier.wait_for(&mut deadline, longest);
        }
    }

    /// Triggers the alarm if `time` is before its deadline.
    pub(super) fn wake_before(&self, time: i64) {
        let mut deadline = self.deadline.lock();
        if time < *deadline {
            *deadline = TRIGGERED;
            self.earlier.notify_all();
        }
    }

    /// Triggers the alarm.
    pub(super) fn wake(&self) {
        self.wake_before(TRIGGERED);
    }
}
