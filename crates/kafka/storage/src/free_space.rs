//! Free space of a log directory. Producers are refused while it is low, which reserves space for metadata, committed
//! offsets, checkpoints and recovery. If it is unknown or runs out between two checks, the write itself fails.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicUsize, Ordering};

use crate::disk::Disk;
use crate::limits::{FREE_SPACE_BYTES_MIN, FREE_SPACE_CHECK_BYTES, FREE_SPACE_CHECK_MS, FREE_SPACE_SHARE};

/// Whether a log directory has space for clients' records. All logs of the directory share it.
#[derive(Debug)]
pub struct FreeSpace {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    is_full: AtomicBool,
    next_check: AtomicI64,
    /// Bytes that were admitted since the last check.
    admitted: AtomicUsize,
}

impl FreeSpace {
    /// Creates a monitor for the file system that contains `dir`.
    pub fn new(disk: Arc<dyn Disk>, dir: &Path) -> Arc<FreeSpace> {
        let (is_full, next_check, admitted) = Default::default();
        Arc::new(FreeSpace { disk, dir: dir.to_path_buf(), is_full, next_check, admitted })
    }

    /// Whether a client append of `bytes` is allowed. Polls the file system periodically.
    pub(crate) fn admits(&self, bytes: usize, now: i64) -> bool {
        let admitted = self.admitted.fetch_add(bytes, Ordering::Relaxed);
        let next = self.next_check.load(Ordering::Relaxed);
        // A backward clock jump must not delay the next check.
        if now < next && next - now <= FREE_SPACE_CHECK_MS && (admitted < FREE_SPACE_CHECK_BYTES || self.is_full()) {
            return !self.is_full();
        }
        self.next_check.store(now.saturating_add(FREE_SPACE_CHECK_MS), Ordering::Relaxed);
        self.admitted.store(0, Ordering::Relaxed);
        let Some(space) = self.disk.space(&self.dir) else { return true };
        let least = (space.total / FREE_SPACE_SHARE).min(FREE_SPACE_BYTES_MIN);
        // Hysteresis: resuming requires twice the threshold, so that the state does not flap.
        if space.usable < if self.is_full() { least * 2 } else { least } {
            self.exhausted();
            return false;
        }
        true
    }

    /// Whether the last check or write found insufficient space.
    pub fn is_full(&self) -> bool {
        self.is_full.load(Ordering::Relaxed)
    }

    /// Marks the disk as full, logging only the transition.
    pub(crate) fn exhausted(&self) {
        if !self.is_full.swap(true, Ordering::Relaxed) {
            tracing::error!(
                dir = %self.dir.display(),
                free_bytes = self.disk.space(&self.dir).map(|space| space.usable),
                "no space left on device: records of producers are refused until there is space again; \
                 delete topics or records, lower their retention, or free space otherwise"
            );
        }
    }

    /// Clears the full state after a successful client append.
    pub(crate) fn found(&self) {
        if self.is_full() && self.is_full.swap(false, Ordering::Relaxed) {
            tracing::info!(dir = %self.dir.display(), "there is space again: records of producers are accepted");
        }
    }
}
