//! Keeps segments that a job has yet to read from retention and compaction, up to `andiron.retention.jobs.bytes`.

use std::ops::Range;

use super::Log;
use crate::cleaner::Cleanable;

/// What retention or compaction leaves alone because it is unread.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Held {
    /// The size of those segments.
    pub bytes: u64,
    /// Set if the limit is exceeded: the unread records below this offset are not held.
    pub exceeded_to: Option<i64>,
}

impl Log {
    /// Holds the newest of the `due` segments that have offsets from `unread` on. Returns the end of those that are not held.
    pub(super) fn hold(&self, due: Range<usize>, unread: i64) -> (usize, Held) {
        let (limit, unread) = (self.config.retention_jobs_bytes, unread.max(self.start));
        let (mut end, mut held) = (due.end, Held::default());
        while limit > 0 && end > due.start && self.segment_end(end - 1) > unread {
            let bytes = held.bytes + u64::from(self.segments[end - 1].size);
            if bytes > limit {
                held.exceeded_to = Some(self.segment_end(end - 1));
                break;
            }
            (end, held.bytes) = (end - 1, bytes);
        }
        (end, held)
    }

    /// Ends a range of [`Log::cleanable`] before the records from `unread` on. If no dirty segment remains, compaction is not due,
    /// so the tombstones of the clean part stay too.
    pub fn hold_cleanable(&self, cleanable: &mut Cleanable, unread: i64) -> Held {
        let due = self.floor_segment(cleanable.first_dirty)..self.floor_segment(cleanable.first_uncleanable);
        let (end, held) = self.hold(due, unread);
        cleanable.first_uncleanable = self.segments[end].base;
        cleanable.cleanable_bytes -= held.bytes;
        held
    }
}
