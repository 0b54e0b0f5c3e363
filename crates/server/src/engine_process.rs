//! Runs the engine in a child process of the same binary, so that no query can end the broker (decision 0007).
//!
//! The server accepts the connections of Spark Connect and of the worker port, and passes their descriptors to the
//! child, which it starts when the first request arrives or the cluster has jobs. No request or result passes through the server, unless it
//! terminates TLS.

mod channel;
mod child;
mod exit;
mod jobs_channel;
mod metrics;
mod supervisor;
mod tls_proxy;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::{Arc, LazyLock};

use andiron_connect::Tokens;
use andiron_connect_client::messages;
use andiron_console::host::Engine;
use andiron_engine::EngineOptions;
use andiron_security::secret::Secret;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::{JoinHandle, JoinSet};

use crate::console::LocalEngine;
use crate::jobs::relay::JobRelay;
use crate::jobs::secrets::NodeSecrets;
use crate::limits::{ENGINE_CONNECTIONS_SILENT_MAX, ENGINE_FIRST_BYTE_MAX};
use crate::ports::PortTls;
use crate::{SPARK_CONNECT, Token, WORKER};

use supervisor::Supervisor;

pub use child::run_engine;
pub use messages::EngineLog;
pub use metrics::QueryMetrics;

/// The subcommand with which the binary is started as the engine process. It must call [`run_engine`].
pub const ENGINE_COMMAND: &str = "engine";

/// Where tokens have names, the workers of `foreachBatch` get a random one, so that their code does not see the server's.
pub(crate) const WORKER_TOKEN_NAME: &str = "a Python worker";

/// Logging is a setting of the whole process, so this is too.
static LOG: LazyLock<watch::Sender<EngineLog>> = LazyLock::new(|| watch::Sender::new(EngineLog::default()));

/// Sets how engine processes log. A running one changes only its filter.
pub fn set_engine_log(log: EngineLog) {
    LOG.send_replace(log);
}

/// The working directory and the whole environment that a program gives its engine.
pub struct Launch {
    pub directory: PathBuf,
    pub variables: Vec<(OsString, OsString)>,
}

/// How Spark Connect is protected.
pub struct Protection {
    pub(crate) tokens: Option<Tokens>,
    pub(crate) tls: Option<PortTls>,
    /// The environment variables that the engine process does not inherit.
    pub(crate) withheld_variables: Vec<OsString>,
    /// With it, the engine process inherits neither the directory nor any variable.
    pub(crate) launch: Option<Launch>,
}

impl Protection {
    /// For the server of one script.
    pub fn for_script(token: Option<Token>, launch: Option<Launch>) -> Protection {
        let tokens = token.map(|Token(server)| Tokens { server, named: BTreeMap::new() });
        Protection { tokens, tls: None, withheld_variables: Vec::new(), launch }
    }
}

/// The part of an engine in its cluster. By default it has none.
#[derive(Default)]
pub(crate) struct Cluster {
    /// Those of the worker port.
    pub(crate) sockets: Vec<std::net::TcpListener>,
    pub(crate) settings: Option<messages::ClusterSettings>,
    /// The addresses of the workers that its queries use.
    pub(crate) workers: watch::Sender<Vec<String>>,
    pub(crate) jobs: Option<JobRelay>,
}

/// A connection for the engine process.
struct Accepted {
    connection: TcpStream,
    is_for_worker: bool,
}

/// The engine process and the listeners before it.
pub struct EngineProcess {
    accepting: JoinSet<()>,
    stop: oneshot::Sender<()>,
    supervising: JoinHandle<()>,
    metrics: QueryMetrics,
    /// `None` without Spark Connect.
    local: Option<Arc<LocalEngine>>,
}

impl EngineProcess {
    /// Accepts clients on `sockets`, within the current runtime. Workers of foreachBatch connect to `connect_url`, unless
    /// it has TLS.
    ///
    /// # Errors
    /// When a socket cannot be registered with the runtime.
    pub fn listen(
        sockets: Vec<std::net::TcpListener>,
        options: &EngineOptions,
        connect_url: String,
        protection: Protection,
    ) -> io::Result<Self> {
        let directory = protection.launch.as_ref().map(|launch| launch.directory.clone()).unwrap_or_default();
        andiron_engine::make_entries_private(&directory.join(&options.warehouse_dir));
        let mut options = options.clone();
        let warehouse = crate::iceberg::warehouse_below(&options.warehouse_dir);
        options.settings.entry(andiron_engine::settings::ICEBERG_WAREHOUSE.key.to_owned()).or_insert(warehouse);
        Self::listen_in(Cluster::default(), sockets, &options, connect_url, protection)
    }

    pub(crate) fn listen_in(
        cluster: Cluster,
        sockets: Vec<std::net::TcpListener>,
        options: &EngineOptions,
        mut connect_url: String,
        protection: Protection,
    ) -> io::Result<Self> {
        let Protection { tokens, tls, withheld_variables, launch } = protection;
        let (accepted, connections) = mpsc::channel(1);
        let mut accepting = JoinSet::new();
        let metrics = QueryMetrics::new(&cluster);

        for socket in cluster.sockets {
            accepting.spawn(accept(register(socket)?, WORKER, accepted.clone()));
        }
        if let Some(tls) = tls {
            // Workers use this port too: they would trust neither the certificate's issuer nor its names.
            let plain = register(std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?)?;
            let address = plain.local_addr()?;
            connect_url = format!("sc://{address}");
            accepting.spawn(accept(plain, SPARK_CONNECT, accepted));
            for socket in sockets {
                accepting.spawn(tls_proxy::accept(register(socket)?, tls.clone(), address));
            }
        } else {
            for socket in sockets {
                accepting.spawn(accept(register(socket)?, SPARK_CONNECT, accepted.clone()));
            }
        }

        if let Some(Tokens { server, named }) = &tokens {
            connect_url = Token(named.get(WORKER_TOKEN_NAME).unwrap_or(server).clone()).add_to_url(&connect_url);
        }
        let named_tokens = tokens.iter().flat_map(|tokens| &tokens.named);
        let start = messages::Start {
            memory_bytes_max: options.memory_bytes_max.map(|bytes| bytes as u64),
            local_dirs: options.local_dirs.iter().map(|dir| dir.display().to_string()).collect(),
            warehouse_dir: options.warehouse_dir.display().to_string(),
            connect_url,
            token: tokens.as_ref().map(|tokens| tokens.server.expose().to_owned()),
            named_tokens: named_tokens.map(|(name, token)| (name.clone(), token.expose().to_owned())).collect(),
            cluster: cluster.settings,
            table_options: options.table_options.clone(),
            settings: options.settings.clone(),
            ..Default::default()
        };
        let runs_jobs = cluster.jobs.is_some();
        let local = LocalEngine { url: Secret::new(&start.connect_url), tokens, metrics: metrics.clone(), runs_jobs };
        let local = (!start.connect_url.is_empty()).then(|| Arc::new(local));
        let (stop, stopped) = oneshot::channel();
        let workers = cluster.workers;
        let jobs = cluster.jobs;
        let of_worker = || Arc::new(NodeSecrets::new(None, &withheld_variables));
        let secrets = jobs.as_ref().map_or_else(of_worker, |jobs| Arc::clone(&jobs.secrets));
        let supervise = Supervisor {
            start,
            withheld_variables,
            launch,
            metrics: metrics.clone(),
            workers,
            jobs,
            secrets,
            connections,
        }
        .run(stopped);
        Ok(Self { accepting, stop, supervising: tokio::spawn(supervise), metrics, local })
    }

    /// False until the first client has sent something.
    pub fn is_running(&self) -> bool {
        self.metrics.is_engine_running()
    }

    /// The metrics of the streaming queries.
    pub fn metrics(&self) -> QueryMetrics {
        self.metrics.clone()
    }

    pub(crate) fn for_console(&self) -> Option<Arc<dyn Engine>> {
        Some(self.local.clone()?)
    }

    /// Stops all queries and the engine process, and closes the listener.
    pub async fn shutdown(mut self) {
        let _ = self.stop.send(());
        let _ = self.supervising.await;
        self.accepting.shutdown().await;
    }
}

/// The running binary. On Linux the path also names one that an upgrade has replaced since the start.
pub(crate) fn program() -> io::Result<PathBuf> {
    if cfg!(target_os = "linux") { Ok(PathBuf::from("/proc/self/exe")) } else { std::env::current_exe() }
}

fn register(socket: std::net::TcpListener) -> io::Result<TcpListener> {
    socket.set_nonblocking(true)?;
    TcpListener::from_std(socket)
}

/// Passes on the connections that have sent something. A check of the port alone starts no engine.
async fn accept(listener: TcpListener, name: &str, accepted: mpsc::Sender<Accepted>) {
    let is_for_worker = name == WORKER;
    let mut silent = JoinSet::new();
    loop {
        let next = andiron_network::descriptors::accept(&listener, name, false);
        tokio::select! {
            Some(_) = silent.join_next() => {}
            (connection, _, permit) = next, if silent.len() < ENGINE_CONNECTIONS_SILENT_MAX => {
                let accepted = accepted.clone();
                silent.spawn(async move {
                    let peeked = tokio::time::timeout(ENGINE_FIRST_BYTE_MAX, connection.peek(&mut [0])).await;
                    if matches!(peeked, Ok(Ok(1))) {
                        let _ = accepted.send(Accepted { connection, is_for_worker }).await;
                    }
                    drop(permit);
                });
            }
        }
    }
}
