//! The worker process of a streaming listener of PySpark 3.5. It answers no event, and exits if the listener raises.

use std::time::Duration;

use andiron_values::SparkError;
use andiron_values::limits::LISTENER_CLOSE_SECONDS_MAX;
use tokio::io::AsyncWriteExt as _;

use super::{BatchWorker, WorkerSetup, tail, wait_for_stderr};
use crate::wire::write_text;

/// A running listener. Dropping it kills the process.
pub struct ListenerWorker(BatchWorker);

impl ListenerWorker {
    /// Starts the process, sends it the listener and waits until it is ready.
    pub async fn start(setup: WorkerSetup) -> Result<Self, SparkError> {
        BatchWorker::start_module(setup.launcher.python.clone(), "listener_worker", setup).await.map(Self)
    }

    /// Sends an event as JSON, with the number of its kind. [`Self::failure`] reports a worker that has exited.
    pub async fn send(&mut self, event: &str, kind: i32) {
        let socket = &mut self.0.socket;
        let sent = async {
            write_text(socket, event).await?;
            socket.write_i32(kind).await?;
            socket.flush().await
        };
        let _ = sent.await;
    }

    /// Waits until the process exits, and returns its last output.
    pub async fn failure(&mut self) -> String {
        let _ = self.0.child.wait().await;
        wait_for_stderr().await;
        tail(&self.0.stderr)
    }

    /// Lets the listener handle the events that were sent, and ends the process.
    pub async fn close(mut self) {
        let _ = self.0.socket.shutdown().await;
        let _ = tokio::time::timeout(Duration::from_secs(LISTENER_CLOSE_SECONDS_MAX), self.0.child.wait()).await;
    }
}
