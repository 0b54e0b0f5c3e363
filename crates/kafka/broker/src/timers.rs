//! Tasks that a node runs at a later time, on its timer thread.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::node::Node;

pub(crate) type Task = Box<dyn FnOnce(&Arc<Node>, i64) + Send>;

/// Tasks by their time. Unlike delayed requests they keep running while the node drains.
#[derive(Default)]
pub(crate) struct Timers(Mutex<BTreeMap<i64, Vec<Task>>>);

impl Timers {
    pub(crate) fn insert(&self, at: i64, task: Task) {
        self.0.lock().entry(at).or_default().push(task);
    }

    pub(crate) fn next_deadline(&self) -> Option<i64> {
        self.0.lock().keys().next().copied()
    }

    /// Runs the tasks that are due. Tasks that these add wait for the next call.
    pub(crate) fn run_due(&self, node: &Arc<Node>, now: i64) {
        let due = {
            let mut tasks = self.0.lock();
            let later = tasks.split_off(&now.saturating_add(1));
            std::mem::replace(&mut *tasks, later)
        };
        due.into_values().flatten().for_each(|task| task(node, now));
    }

    /// Drops all tasks.
    pub(crate) fn clear(&self) {
        let tasks = std::mem::take(&mut *self.0.lock());
        drop(tasks);
    }
}
