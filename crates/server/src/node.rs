//! Starts and stops a node. Ports are bound first, so that a conflict is reported before any log is opened; then the
//! node is opened, its threads (fdatasync, timers, maintenance) start, and connections are accepted.

use std::fs::File;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use tokio::runtime::{Builder, Runtime};
use tokio::sync::watch;

use andiron_broker::config::{BrokerConfig, Listener};
use andiron_broker::{Environment, Node, NodeStatus};
use andiron_network::descriptors::{self, Permit};
use andiron_network::security::NodeSecurity;
use andiron_network::{StatusWatch, TcpNetwork, listener, now_ms, run_blocking, start_threads};

use crate::instance::{self, Instance, Starter};
use crate::limits::DRAIN_MS_MAX;
use crate::monitoring::{HTTP_LISTENERS, Monitoring};
use crate::registry::RegistryListeners;
use crate::sockets::{self, ListenerSockets};
use crate::{StartError, console};

/// The name of Spark Connect's listener among those of Kafka.
pub const SPARK_CONNECT: &str = "Spark Connect";

/// The setting of its port.
pub const SPARK_CONNECT_PORT: &str = "spark.connect.grpc.binding.port";

/// The setting that turns its TLS on.
pub const SPARK_CONNECT_TLS: &str = "spark.connect.ssl.enabled";

/// The name of the worker port among the listeners.
pub const WORKER: &str = "Worker";

/// The address of a listener.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Address {
    /// The listener's name: `PLAINTEXT`, `CONTROLLER`.
    pub listener: String,
    /// The host it is bound to; `*` is every address.
    pub host: String,
    /// The port, also when port 0 was asked for.
    pub port: u16,
}

impl Address {
    /// Whether only programs of this machine reach it.
    pub fn is_loopback(&self) -> bool {
        self.host.eq_ignore_ascii_case("localhost")
            || self.host.parse::<std::net::IpAddr>().is_ok_and(|address| address.is_loopback())
    }

    /// The URL by which Spark's clients on this machine reach Spark Connect here.
    pub fn spark_remote(&self) -> String {
        format!("sc://{}", self.authority())
    }

    /// Host and port for clients on this machine.
    pub(crate) fn authority(&self) -> String {
        let host = match self.host.as_str() {
            "*" => "localhost".to_owned(),
            host if host.contains(':') => format!("[{host}]"),
            host => host.to_owned(),
        };
        format!("{host}:{}", self.port)
    }
}

/// A node that accepts connections.
pub struct Running {
    /// The addresses of its listeners.
    pub addresses: Vec<Address>,
    /// Its port for metrics and health checks.
    pub monitoring: Monitoring,
    node: Arc<Node>,
    status: StatusWatch,
    draining: watch::Sender<bool>,
    accepting: Vec<tokio::task::JoinHandle<()>>,
    helpers: Vec<JoinHandle<()>>,
    /// What tells other processes of this one.
    registrations: Vec<File>,
    _descriptors: Permit,
    #[cfg(feature = "spark")]
    spark: Option<crate::EngineProcess>,
}

impl Running {
    /// The node, for in-process callers.
    pub fn node(&self) -> &Arc<Node> {
        &self.node
    }

    /// The port of the first listener for clients.
    pub fn port(&self) -> u16 {
        self.addresses.iter().find(|a| a.listener != "CONTROLLER").map_or(0, |a| a.port)
    }

    /// Waits until the node has joined its cluster and serves clients. A single node has when it is started.
    pub async fn joined(&self) {
        self.status.joined().await;
    }

    /// Waits until the node cannot go on, for example because the cluster refuses it, and returns the reason.
    pub async fn failed(&self) -> String {
        self.status.wait(|status| if let NodeStatus::Failed(reason) = status { Some(reason) } else { None }).await
    }

    /// Hands leadership to other nodes, closes the listeners, completes pending requests, flushes the logs and writes the
    /// clean-shutdown marker.
    pub async fn shutdown(self) {
        // Queries first: they may still write to Kafka.
        #[cfg(feature = "spark")]
        if let Some(spark) = self.spark {
            spark.shutdown().await;
        }
        let Running { monitoring, node, status, draining, accepting, helpers, registrations, .. } = self;
        node.begin_shutdown(now_ms());
        status.wait(|status| matches!(status, NodeStatus::ShutDown | NodeStatus::Failed(_)).then_some(())).await;
        // It holds the node, and with it the locks of the log directories.
        drop(status);
        let _ = draining.send(true);
        for task in accepting {
            let _ = task.await;
        }
        node.drain();
        // Every reader holds a receiver until its connection has ended.
        let _ = tokio::time::timeout(Duration::from_millis(DRAIN_MS_MAX), draining.closed()).await;
        let closed = run_blocking(move || {
            node.stop();
            for helper in helpers {
                if helper.join().is_err() {
                    tracing::error!("a background thread panicked");
                }
            }
            node.close(now_ms());
        });
        if closed.await.is_err() {
            tracing::error!("the node was not closed cleanly");
        }
        monitoring.close().await;
        tracing::info!("stopped");
        // Last of all: a process that waits for this may open the folder at once.
        drop(registrations);
    }
}

/// The runtime in which nodes are started.
pub fn runtime() -> Result<Runtime, StartError> {
    // Tokio panics if it cannot start its first thread.
    let _ = std::thread::Builder::new().spawn(|| ()).map_err(StartError::Thread)?.join();
    Builder::new_multi_thread().enable_all().thread_name("andiron-net").build().map_err(StartError::Socket)
}

/// Starts a node within the current runtime, until it is stopped.
pub fn start(config: BrokerConfig) -> Result<Running, StartError> {
    start_by(Starter::Serve, config, None)
}

/// Starts a node for as long as a script runs. `spark_connect` is the port of the script's Spark Connect server;
/// the node opens none of its own.
pub fn start_for_script(mut config: BrokerConfig, spark_connect: Option<u16>) -> Result<Running, StartError> {
    Arc::make_mut(&mut config.settings).found(SPARK_CONNECT_PORT, String::new());
    Arc::make_mut(&mut config.settings).found(HTTP_LISTENERS, String::new());
    start_by(Starter::Run, config, spark_connect)
}

/// What keeps a node from starting is told with the process that has its folder.
fn start_by(starter: Starter, config: BrokerConfig, spark_connect: Option<u16>) -> Result<Running, StartError> {
    let log_dirs = config.log_dirs.clone();
    open(starter, config, spark_connect).map_err(|error| match error {
        StartError::PortInUse { .. } | StartError::Node(_) => match instance::find_any(&log_dirs) {
            Some((log_dir, instance)) => StartError::Running { reason: Box::new(error), log_dir, instance },
            None => error,
        },
        other => other,
    })
}

fn open(starter: Starter, mut config: BrokerConfig, spark_connect: Option<u16>) -> Result<Running, StartError> {
    if config.settings.is_worker() && !cfg!(feature = "spark") {
        return Err(StartError::Workers("this binary was built without workers (feature `spark`)".to_owned()));
    }
    let (disk, descriptors) = descriptors::add_node()?;
    let mut endpoints = Vec::new();
    for listener in &config.listeners {
        endpoints.push((listener.clone(), sockets::bind(listener)?));
    }
    let registry = RegistryListeners::bind(&config)?;
    #[cfg(feature = "spark")]
    let spark = crate::spark_listener::SparkListener::bind(&mut config)?;
    #[cfg(feature = "spark")]
    let spark_connect = spark.as_ref().and_then(|spark| spark.connect_port()).or(spark_connect);
    if let Some(port) = spark_connect {
        // `andiron status` asks the broker for it.
        Arc::make_mut(&mut config.settings).found(SPARK_CONNECT_PORT, port.to_string());
    }

    let mut addresses: Vec<Address> = endpoints.iter().map(|(listener, at)| address(listener, at)).collect();
    let ports: Vec<(String, u16)> = addresses.iter().map(|a| (a.listener.clone(), a.port)).collect();
    config.resolve(&ports, &host_name());
    log_starting(&config);
    let mut monitoring = Monitoring::open(&config)?;

    let security = NodeSecurity::new(&config).map_err(StartError::Protection)?;
    // After a failure `endpoints` must close last: the process that gets Kafka's port expects the others to be free.
    let secured: Result<Vec<_>, _> = endpoints.iter().map(|(listener, _)| security.listener(&listener.name)).collect();
    let secured = secured.map_err(StartError::Protection)?;
    let console_listener = console::choose_listener(&config, &secured)?;
    let network = Arc::new(TcpNetwork::new(Arc::clone(&security)));
    let environment =
        Environment { disk: Arc::new(disk), network, remote_store: crate::tier::open(&config)?, seed: None };
    let node = Node::open_in(config, environment, now_ms())?;

    let status = StatusWatch::new(&node);
    let (draining, drained) = watch::channel(false);
    let helpers = start_threads(&node).map_err(StartError::Thread)?;
    let endpoints =
        secured.into_iter().zip(endpoints).map(|(security, (listener, at))| (security, listener, at.sockets));
    let (contexts, mut accepting) =
        listener::accept_all(&node, &security, endpoints.collect(), &status, &drained).map_err(StartError::Socket)?;
    addresses.extend(registry.addresses());
    #[cfg(feature = "spark")]
    let registry_url = registry.url();
    let registry_gate = registry.gate.clone();
    accepting.extend(registry.serve(&node, &status, &drained)?);
    #[cfg(feature = "spark")]
    let spark = {
        addresses.extend(spark.iter().flat_map(|spark| spark.addresses()));
        let kafka = Some((&node, security.own_users()));
        spark.map(|spark| spark.serve(node.config(), kafka, registry_url, &monitoring)).transpose()?
    };

    if let Some(index) = console_listener {
        #[cfg(feature = "spark")]
        let engine = spark.as_ref().and_then(crate::EngineProcess::for_console);
        #[cfg(not(feature = "spark"))]
        let engine = None;
        accepting.push(console::mount(&mut monitoring, (&contexts, &contexts[index]), &registry_gate, engine));
    }
    monitoring.attach(&node);
    log_started(&node, &addresses);
    let instance = Instance { starter, pid: std::process::id(), addresses: addresses.clone() };
    let registrations = node.config().log_dirs.iter().filter_map(|dir| instance.register(dir).ok()).collect();
    Ok(Running {
        addresses,
        monitoring,
        node,
        status,
        draining,
        accepting,
        helpers,
        registrations,
        _descriptors: descriptors,
        #[cfg(feature = "spark")]
        spark,
    })
}

fn log_starting(config: &BrokerConfig) {
    let dirs = config.log_dirs.iter().map(|dir| std::path::absolute(dir).unwrap_or_else(|_| dir.clone()));
    let log_dirs = dirs.map(|dir| dir.display().to_string()).collect::<Vec<_>>().join(",");
    let (version, pid) = (env!("CARGO_PKG_VERSION"), std::process::id());
    tracing::info!(version, node_id = config.node_id, pid, log_dirs, "starting");
}

fn log_started(node: &Node, addresses: &[Address]) {
    let listeners: Vec<_> = addresses.iter().map(|at| format!("{}={}:{}", at.listener, at.host, at.port)).collect();
    tracing::info!(cluster_id = node.cluster_id(), listeners = listeners.join(","), "started");
}

pub(crate) fn address(listener: &Listener, at: &ListenerSockets) -> Address {
    let host = if listener.host.is_empty() { "*".to_owned() } else { listener.host.clone() };
    Address { listener: listener.name.clone(), host, port: at.port }
}

/// What this machine calls itself: advertised by listeners that are bound to every address.
pub(crate) fn host_name() -> String {
    let name = rustix::system::uname().nodename().to_string_lossy().into_owned();
    if name.is_empty() { "localhost".to_owned() } else { name }
}
