//! SIGINT and SIGTERM end a tool that runs indefinitely. As in Java, the tool prints its final output first.

use tokio::signal::unix::{SignalKind, signal};

/// Waits for either signal, and returns the exit code of a process that it has ended.
pub async fn stopped() -> u8 {
    let (Ok(mut term), Ok(mut int)) = (signal(SignalKind::terminate()), signal(SignalKind::interrupt())) else {
        return std::future::pending().await;
    };
    tokio::select! {
        _ = term.recv() => 143,
        _ = int.recv() => 130,
    }
}
