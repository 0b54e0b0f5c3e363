//! A node as a worker and as a driver of workers: checks the settings, binds the worker port, and finds the workers.

mod build_id;
pub(crate) mod membership;
mod transport;

use std::net::{IpAddr, Ipv6Addr};
use std::path::Path;

use tokio::sync::watch;

use andiron_broker::Node;
use andiron_broker::config::{BrokerConfig, Listener};
use andiron_metadata::config::WORKER_LISTENER;
use andiron_metadata::image::{Image, WORKER_ENDPOINT};

use crate::engine_process::Cluster;
use crate::sockets::{self, ListenerSockets};
use crate::{Address, StartError, WORKER, node, ports};
use andiron_connect_client::messages::ClusterSettings;
use transport::SET_STORES;

const ADVERTISED: &str = "andiron.worker.advertised.listener";
const LIST: &str = "andiron.workers";
const SHARED_PATHS: &str = "andiron.query.shared.paths";

pub(crate) struct Workers {
    /// None unless the node is a worker.
    pub(crate) port: Option<(Address, ListenerSockets)>,
    settings: ClusterSettings,
    listed: Vec<String>,
    /// Whether the workers in the cluster's metadata are used.
    discovers: bool,
}

impl Workers {
    /// Also sets the endpoint that the broker registers. `has_token` is about Spark Connect.
    pub(crate) fn bind(config: &mut BrokerConfig, has_token: bool) -> Result<Workers, StartError> {
        let tls = transport::settings(config).map_err(StartError::Protection)?;
        let has_tls = !tls.is_empty();
        // Without TLS, any user of the machine could run code as this node, or take a worker's port and get plans.
        let needs_tls = !has_tls && (has_token || config.is_secured());
        if needs_tls && config.settings.is_worker() {
            let protected = if has_token { "Spark Connect has a token" } else { "a Kafka listener is secured" };
            return Err(StartError::Protection(format!(
                "{protected}, but the worker port would run code without authentication: {SET_STORES}"
            )));
        }

        let listed = config.settings.list(LIST).into_iter().filter(|address| !address.is_empty());
        let listed = listed.map(|address| peer(LIST, &address, has_tls).map(|(host, port)| authority(&host, port)));
        let listed = listed.collect::<Result<_, _>>()?;
        let shared_paths = config.settings.list(SHARED_PATHS);
        if let Some(path) = shared_paths.iter().find(|path| Path::new(path).is_relative()) {
            return Err(invalid(SHARED_PATHS, path, "an absolute path"));
        }

        let port = config.settings.is_worker().then(|| bind_port(config, has_tls)).transpose()?;
        let settings = ClusterSettings {
            broker: None,
            bytes_min: config.settings.long("andiron.query.distribute.min.bytes").unsigned_abs(),
            shared_paths,
            timeout_ms: config.settings.long("andiron.worker.timeout.ms").unsigned_abs(),
            tls,
            expects_workers: port.is_some() || has_tls || config.has_peers(),
        };
        Ok(Workers { port, settings, listed, discovers: !needs_tls })
    }

    /// Starts to follow the metadata of `kafka`.
    pub(crate) fn into_cluster(self, kafka: Option<&Node>) -> Cluster {
        let Workers { port, mut settings, listed, discovers } = self;
        let broker = kafka.filter(|node| node.config().is_broker);
        settings.broker = broker.map(|node| format!("{}/{}", node.cluster_id(), node.config().node_id));

        let workers = watch::Sender::new(listed.clone());
        if let Some(node) = kafka.filter(|_| discovers) {
            let workers = workers.clone();
            node.watch_image(move |image| {
                let found: Vec<String> = listed.iter().cloned().chain(registered(image)).collect();
                if *workers.borrow() != found {
                    workers.send_replace(found);
                }
            });
        }
        let sockets = port.map(|(_, at)| at.sockets).unwrap_or_default();
        Cluster { sockets, settings: Some(settings), workers, jobs: None }
    }
}

fn bind_port(config: &mut BrokerConfig, has_tls: bool) -> Result<(Address, ListenerSockets), StartError> {
    let given = config.settings.get(WORKER_LISTENER).unwrap_or_default();
    let listener = parse(WORKER_LISTENER, &given)?;
    let at = sockets::bind(&listener)?;
    if !has_tls && !at.is_loopback() {
        return Err(beyond_loopback(WORKER_LISTENER, &given));
    }

    config.worker_endpoint = Some(match config.settings.get(ADVERTISED).filter(|address| !address.is_empty()) {
        Some(address) => peer(ADVERTISED, &address, has_tls)?,
        None if listener.host.is_empty() => (node::host_name(), at.port),
        None => (listener.host.clone(), at.port),
    });
    Ok((node::address(&listener, &at), at))
}

/// The worker ports of the unfenced brokers.
fn registered(image: &Image) -> impl Iterator<Item = String> {
    image.live_brokers().filter_map(|broker| broker.endpoint(WORKER_ENDPOINT)).map(|at| authority(&at.host, at.port))
}

fn authority(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

fn parse(key: &str, address: &str) -> Result<Listener, StartError> {
    let is_host = |host: &str| {
        host.parse::<Ipv6Addr>().is_ok() || host.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c))
    };
    let parsed =
        address.rsplit_once(':').and_then(|(host, port)| Some(ports::listener(WORKER, host, port.parse().ok()?)));
    parsed.filter(|listener| is_host(&listener.host)).ok_or_else(|| invalid(key, address, "host:port"))
}

/// Parses an address to connect to. Whether a name stands for loopback is checked for each connection.
fn peer(key: &str, address: &str, has_tls: bool) -> Result<(String, u16), StartError> {
    let Listener { host, port, .. } = parse(key, address)?;
    if host.is_empty() || port == 0 {
        return Err(invalid(key, address, "a host and a port to which nodes can connect"));
    }
    if !has_tls && host.parse::<IpAddr>().is_ok_and(|ip| !ip.is_loopback()) {
        return Err(beyond_loopback(key, address));
    }
    Ok((host, port))
}

fn invalid(key: &str, value: &str, expected: &str) -> StartError {
    StartError::Workers(format!("Invalid value {value} for configuration {key}: expected {expected}"))
}

fn beyond_loopback(key: &str, address: &str) -> StartError {
    StartError::Protection(format!("{address} ({key}) is beyond loopback and needs mutual TLS: {SET_STORES}"))
}
