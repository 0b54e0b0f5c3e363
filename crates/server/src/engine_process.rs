//! Runs the engine in a child process of the same binary, so that no query can end the broker (decision 0007).
//!
//! The server accepts the connections of Spark Connect and passes their descriptors to the child, which it starts when the first
//! request arrives. No request or result passes through the server.

mod channel;
mod child;
mod exit;
mod supervisor;

use std::io;
use std::sync::LazyLock;

use andiron_engine::EngineOptions;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::{JoinHandle, JoinSet};

use crate::limits::{ENGINE_CONNECTIONS_SILENT_MAX, ENGINE_FIRST_BYTE_MAX};
// The generated messages refer to it.
use crate::queries;

pub use child::run_engine;
pub use messages::EngineLog;

#[allow(clippy::all)]
pub(crate) mod messages {
    include!(concat!(env!("OUT_DIR"), "/andiron.engine.rs"));
}

/// The subcommand with which the binary is started as the engine process. It must call [`run_engine`].
pub const ENGINE_COMMAND: &str = "engine";

/// Logging is a setting of the whole process, so this is too.
static LOG: LazyLock<watch::Sender<EngineLog>> = LazyLock::new(|| watch::Sender::new(EngineLog::default()));

/// Sets how engine processes log. A running one changes only its filter.
pub fn set_engine_log(log: EngineLog) {
    LOG.send_replace(log);
}

/// The listener of Spark Connect and the engine process behind it.
pub struct EngineProcess {
    accepting: JoinSet<()>,
    stop: oneshot::Sender<()>,
    supervising: JoinHandle<()>,
}

impl EngineProcess {
    /// Accepts clients on `sockets`, within the current runtime. Workers of foreachBatch connect to `connect_url`.
    ///
    /// # Errors
    /// When a socket cannot be registered with the runtime.
    pub fn listen(
        sockets: Vec<std::net::TcpListener>,
        options: &EngineOptions,
        connect_url: String,
    ) -> io::Result<Self> {
        let (accepted, connections) = mpsc::channel(1);
        let mut accepting = JoinSet::new();
        for socket in sockets {
            socket.set_nonblocking(true)?;
            accepting.spawn(accept(TcpListener::from_std(socket)?, accepted.clone()));
        }

        let start = messages::Start {
            memory_bytes_max: options.memory_bytes_max.map(|bytes| bytes as u64),
            local_dirs: options.local_dirs.iter().map(|dir| dir.display().to_string()).collect(),
            warehouse_dir: options.warehouse_dir.display().to_string(),
            connect_url,
            ..Default::default()
        };
        let (stop, stopped) = oneshot::channel();
        let supervising = tokio::spawn(supervisor::supervise(start, connections, stopped));
        Ok(Self { accepting, stop, supervising })
    }

    /// Stops all queries and the engine process, and closes the listener.
    pub async fn shutdown(mut self) {
        let _ = self.stop.send(());
        let _ = self.supervising.await;
        self.accepting.shutdown().await;
    }
}

/// Passes on the connections that have sent something. A check of the port alone starts no engine.
async fn accept(listener: TcpListener, accepted: mpsc::Sender<TcpStream>) {
    let mut silent = JoinSet::new();
    loop {
        let next = crate::descriptors::accept(&listener, crate::SPARK_CONNECT, false);
        tokio::select! {
            Some(_) = silent.join_next() => {}
            (connection, _, permit) = next, if silent.len() < ENGINE_CONNECTIONS_SILENT_MAX => {
                let accepted = accepted.clone();
                silent.spawn(async move {
                    let peeked = tokio::time::timeout(ENGINE_FIRST_BYTE_MAX, connection.peek(&mut [0])).await;
                    if matches!(peeked, Ok(Ok(1))) {
                        let _ = accepted.send(connection).await;
                    }
                    drop(permit);
                });
            }
        }
    }
}
