//! Tasks that a node runs at a later time, on its timer thread.

use std::collections::BTreeMap;

use parking_lot::Mutex;

pub(super) type Task = Box<dyn FnOnce(i64) + Send>;

/// Tasks by their time. Unlike delayed requests they keep running while the node drains.
#[derive(Default)]
pub(super) struct Timers(Mutex<BTreeMap<i64, Vec<Task>>>);

impl Timers {
    pub(super) fn insert(&self, at: i64, task: Task) {
        self.0.lock().entry(at).or_default().push(task);
    }

    pub(super) fn next_deadline(&self) -> Option<i64> {
        self.0.lock().keys().next().copied()
    }

    /// Runs the tasks that are due. Tasks that these add wait for the next call.
    pub(super) fn run_due(&self, now: i64) {
        let due = {
            let mut tasks = self.0.lock();
            if tasks.first_key_value().is_none_or(|(at, _)| now < *at) {
                return;
            }
            let later = tasks.split_off(&now.saturating_add(1));
            std::mem::replace(&mut *tasks, later)
        };
        due.into_values().flatten().for_each(|task| task(now));
    }

    /// Drops all tasks.
    pub(super) fn clear(&self) {
        let tasks = std::mem::take(&mut *self.0.lock());
        drop(tasks);
    }
}
