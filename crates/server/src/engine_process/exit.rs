//! Finds out why an engine process ended, from its exit status, its error output and the kernel's count of OOM kills.

use std::io::{self, Write as _};
use std::os::unix::process::ExitStatusExt as _;
use std::process::ExitStatus;
use std::sync::Arc;

use rustix::process::Signal;
use tokio::io::AsyncReadExt as _;
use tokio::process::ChildStderr;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::jobs::secrets::NodeSecrets;
use crate::limits::{ENGINE_OUTPUT_STEP_BYTES, ENGINE_OUTPUT_WAIT_MAX};

/// What Rust's runtime prints before it aborts, and the cause.
const FATAL_MESSAGES: [(&str, &str); 2] = [
    ("memory allocation of ", "ran out of memory: an allocation failed"),
    ("has overflowed its stack", "overflowed its stack"),
];

/// Copies the error output of an engine process to the server's without the secrets of jobs, and explains its end.
pub(super) struct ExitWatch {
    copying: JoinHandle<()>,
    fatal: watch::Receiver<Option<&'static str>>,
}

impl ExitWatch {
    pub(super) fn new(output: Option<ChildStderr>, secrets: Arc<NodeSecrets>) -> Self {
        let (found, fatal) = watch::channel(None);
        let copying = tokio::spawn(async move {
            let Some(mut output) = output else { return };
            let mut buffer = vec![0; ENGINE_OUTPUT_STEP_BYTES];
            let mut pending = Vec::new();
            while let Ok(count @ 1..) = output.read(&mut buffer).await {
                pending.extend_from_slice(&buffer[..count]);
                let text = String::from_utf8_lossy(&buffer[..count]);
                if let Some((_, cause)) = FATAL_MESSAGES.iter().find(|(message, _)| text.contains(message)) {
                    found.send_replace(Some(*cause));
                }
                pending = copy(pending, false, Arc::clone(&secrets)).await;
            }
            copy(pending, true, secrets).await;
        });
        Self { copying, fatal }
    }

    /// Completes the sentence "The engine process ...". `survived` is the last count of OOM kills that the process outlived.
    pub(super) async fn reason(self, status: io::Result<ExitStatus>, survived: Option<u64>) -> String {
        // A process that a user's function has detached may keep the pipe open.
        let _ = tokio::time::timeout(ENGINE_OUTPUT_WAIT_MAX, self.copying).await;
        match status {
            Ok(status) => describe(status, *self.fatal.borrow(), oom_kills() > survived),
            Err(error) => format!("ended: {error}"),
        }
    }
}

/// Returns the output that is held back.
async fn copy(mut pending: Vec<u8>, has_ended: bool, secrets: Arc<NodeSecrets>) -> Vec<u8> {
    let write = move || {
        let ready = secrets.take_ready(&mut pending, has_ended);
        let _ = io::stderr().write_all(&ready);
        pending
    };
    // A query that prints faster than the log is read must not block a thread that serves Kafka clients.
    andiron_network::run_blocking(write).await.unwrap_or_default()
}

fn describe(status: ExitStatus, fatal: Option<&str>, is_oom_kill: bool) -> String {
    match (status.signal().and_then(Signal::from_named_raw), fatal) {
        (Some(Signal::KILL), _) if is_oom_kill => {
            "probably ran out of memory: it was killed by SIGKILL while the kernel's OOM killer was active".to_owned()
        }
        (Some(Signal::KILL), _) => "was killed by SIGKILL".to_owned(),
        (Some(Signal::ABORT | Signal::SEGV), Some(cause)) => cause.to_owned(),
        _ if status.success() => "was stopped by SIGTERM".to_owned(),
        _ => format!("ended with {status}"),
    }
}

/// How many processes the kernel has killed for lack of memory, in any control group.
pub(super) fn oom_kills() -> Option<u64> {
    let counters = std::fs::read_to_string("/proc/vmstat").ok()?;
    counters.lines().find_map(|line| line.strip_prefix("oom_kill ")?.parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reason_names_signal_and_cause() {
        let signal = |signal: Signal| ExitStatus::from_raw(signal.as_raw());
        assert_eq!(
            describe(signal(Signal::KILL), None, true),
            "probably ran out of memory: it was killed by SIGKILL while the kernel's OOM killer was active"
        );
        assert_eq!(describe(signal(Signal::KILL), Some("overflowed its stack"), false), "was killed by SIGKILL");
        assert_eq!(describe(signal(Signal::ABORT), Some("overflowed its stack"), true), "overflowed its stack");
        assert_eq!(describe(signal(Signal::HUP), None, false), "ended with signal: 1 (SIGHUP)");
        assert_eq!(describe(ExitStatus::from_raw(1 << 8), None, false), "ended with exit status: 1");
    }
}
