//! Collects the idle partitions of a session that have changed, and wakes the session's delayed fetch.

use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use super::Key;
use crate::partition::{ChangeListener, LogOffsetSnapshot, Partition, ReadListener};

/// The delayed fetch of a session.
pub trait SessionListener: Send + Sync {
    /// An idle partition may have records or an error. [`super::FetchContext::take_changed`] returns it.
    fn idle_partition_readable(self: Arc<Self>, now: i64);
    /// The session has a newer request, which gets the changes from now on.
    fn superseded(&self, now: i64);
}

/// What partitions tell a session. No other lock is taken while one of these is held.
#[derive(Debug, Default)]
pub(super) struct Inbox {
    pub(super) changed: Mutex<Vec<Key>>,
    pub(super) waiting: Mutex<Option<Weak<dyn SessionListener>>>,
}

/// A partition that is not read until it changes. Dropping it ends the watch.
pub(super) struct IdlePartition {
    pub(super) partition: Arc<Partition>,
    _watch: Arc<Watch>,
}

impl IdlePartition {
    /// `None` if the partition has changed since it had these offsets.
    pub(super) fn new(
        partition: &Arc<Partition>,
        seen: LogOffsetSnapshot,
        key: Key,
        inbox: &Arc<Inbox>,
    ) -> Option<Self> {
        let watch = Arc::new(Watch { key, inbox: Arc::clone(inbox) });
        partition.watch(&watch, seen).then(|| IdlePartition { partition: Arc::clone(partition), _watch: watch })
    }
}

struct Watch {
    key: Key,
    inbox: Arc<Inbox>,
}

impl ChangeListener for Watch {
    fn changed(&self) {
        self.inbox.changed.lock().push(self.key.clone());
    }
}

impl ReadListener for Watch {
    fn readable(self: Arc<Self>, _: &Partition, now: i64) {
        // Also if nothing has changed: the partition would not wake this watch again.
        self.changed();
        let waiting = self.inbox.waiting.lock().clone();
        if let Some(fetch) = waiting.and_then(|fetch| fetch.upgrade()) {
            fetch.idle_partition_readable(now);
        }
    }
}
