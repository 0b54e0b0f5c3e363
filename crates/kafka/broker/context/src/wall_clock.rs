//! Converts a node's monotonic time to wall-clock time.
//!
//! Every `now` that a node is given is monotonic, so that setting the system's clock neither delays nor fires a timer. Times
//! that are stored, shown to clients or compared with record timestamps are converted here first.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

/// The difference between the wall clock and the monotonic clock, in milliseconds. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct WallClock(Arc<AtomicI64>);

impl WallClock {
    /// How far the wall clock is ahead. It is 0 when a node is opened.
    pub fn offset(&self) -> i64 {
        self.0.load(Ordering::Relaxed)
    }

    /// Records that the wall clock was set.
    pub fn set_offset(&self, offset_ms: i64) {
        self.0.store(offset_ms, Ordering::Relaxed);
    }

    /// The milliseconds since 1970 at the monotonic time `now`.
    pub fn at(&self, now: i64) -> i64 {
        now.saturating_add(self.offset())
    }
}
