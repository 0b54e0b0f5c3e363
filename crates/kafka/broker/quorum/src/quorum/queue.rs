//! A queue that one thread waits on.

use std::time::Duration;

use parking_lot::{Condvar, Mutex};

pub(super) struct Queue<T> {
    /// `None` once it is closed.
    items: Mutex<Option<Vec<T>>>,
    changed: Condvar,
}

impl<T> Queue<T> {
    pub(super) fn new() -> Self {
        Queue { items: Mutex::new(Some(Vec::new())), changed: Condvar::new() }
    }

    /// Adds an item, or drops it if the queue is closed.
    pub(super) fn push(&self, item: T) {
        if let Some(items) = &mut *self.items.lock() {
            items.push(item);
        }
        self.changed.notify_one();
    }

    pub(super) fn take(&self) -> Vec<T> {
        self.items.lock().as_mut().map(std::mem::take).unwrap_or_default()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.items.lock().as_ref().is_none_or(Vec::is_empty)
    }

    /// Waits for an item for at most `longest`. Returns false if the queue is closed.
    pub(super) fn wait(&self, longest: Duration) -> bool {
        let mut items = self.items.lock();
        if items.as_ref().is_some_and(Vec::is_empty) {
            self.changed.wait_for(&mut items, longest);
        }
        items.is_some()
    }

    pub(super) fn close(&self) {
        let _dropped_without_the_lock = self.items.lock().take();
        self.changed.notify_all();
    }
}
