//! `andiron serve` takes a data folder over from the broker of an `andiron run`, whose script goes on with the server's broker.
//!
//! The server locks the log directory itself and signals the run, which then stops its broker. No run starts a broker while the
//! directory is locked. If the server fails to start, its lock is released and a run opens the folder again.

use std::fs::{File, TryLockError};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use andiron_server::{Instance, Starter};
use rustix::process::{Pid, Signal, kill_process};
use tokio::signal::unix::{SignalKind, signal};

/// Ignored by default, so it cannot harm a process that does not expect it.
const SIGNAL: Signal = Signal::URG;
/// How long a run may take to close the folder.
const RELEASE_MAX: Duration = Duration::from_secs(30);
/// The signal is repeated, because a run that has only just started does not listen for it yet.
const SIGNAL_INTERVAL: Duration = Duration::from_millis(20);

/// Makes a run that has one of these directories open close it. Runs leave the directory alone until the returned lock is dropped.
/// If the run does not close it, the start of the server reports the process.
pub(crate) fn request(log_dirs: &[PathBuf]) -> Option<File> {
    let run_of = |dir: &Path| Instance::find(dir).filter(|instance| instance.starter == Starter::Run);
    let (dir, first) = log_dirs.iter().find_map(|dir| Some((dir, run_of(dir)?)))?;
    let lock = File::open(dir).ok()?;
    lock.lock().ok()?;
    tracing::info!(
        pid = first.pid,
        "taking the data folder over from andiron run, whose script continues with this broker"
    );
    let deadline = Instant::now() + RELEASE_MAX;
    while let Some(run) = run_of(dir).filter(|_| Instant::now() < deadline) {
        let pid = i32::try_from(run.pid).ok().and_then(Pid::from_raw);
        if pid.is_none_or(|pid| kill_process(pid, SIGNAL).is_err()) {
            break;
        }
        std::thread::sleep(SIGNAL_INTERVAL);
    }
    Some(lock)
}

/// Whether a server is about to open this directory.
pub(crate) fn is_requested(log_dir: &Path) -> bool {
    File::open(log_dir).is_ok_and(|dir| matches!(dir.try_lock_shared(), Err(TryLockError::WouldBlock)))
}

/// Waits until a server requests one of these directories, and returns it.
pub(crate) async fn requested(log_dirs: &[PathBuf]) -> PathBuf {
    if let Ok(mut signals) = signal(SignalKind::from_raw(SIGNAL.as_raw())) {
        while signals.recv().await.is_some() {
            if let Some(dir) = log_dirs.iter().find(|dir| is_requested(dir)) {
                return dir.clone();
            }
        }
    }
    std::future::pending().await
}
