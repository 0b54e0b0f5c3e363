//! The process's limit of open files, and the log lines about running out of files or threads.

use std::fmt::Display;
use std::io;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rustix::io::Errno;
use rustix::process::{Resource, getrlimit};

use crate::limits::SHORTAGE_LOG_INTERVAL_MS;

/// The soft limit of open files that is in force now.
pub fn open_files_limit() -> usize {
    getrlimit(Resource::Nofile).current.and_then(|limit| usize::try_from(limit).ok()).unwrap_or(usize::MAX)
}

/// Whether a file could not be opened for lack of descriptors or kernel memory. That says nothing about the disk.
pub(super) fn is_shortage(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::MFILE | Errno::NFILE | Errno::NOMEM))
}

/// Logs one kind of shortage at a bounded rate.
#[derive(Debug, Default)]
pub struct ShortageLog(Mutex<Option<Instant>>);

impl ShortageLog {
    /// A log that has written nothing yet.
    pub const fn new() -> Self {
        ShortageLog(Mutex::new(None))
    }

    /// Logs a warning, unless the last one is recent.
    pub fn warn(&self, message: impl Display) {
        let mut last = self.0.lock();
        if last.is_none_or(|last| last.elapsed() >= Duration::from_millis(SHORTAGE_LOG_INTERVAL_MS)) {
            *last = Some(Instant::now());
            tracing::warn!("{message}");
        }
    }
}
