//! The connection pool of a client, with reconnect backoff.
//!
//! A broker answers a connection in order, so a fetch that waits for data must not stand before a produce: fetches lease
//! connections of their own, which go back to the pool when the reader ends.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::backoff::Backoff;
use crate::cluster::BrokerInfo;
use crate::config::ClientConfig;
use crate::limits::IDLE_FETCH_CONNECTIONS_PER_ADDRESS_MAX;
use crate::sasl::Sasl;
use crate::transport::{Address, Transport, TransportError};
use crate::wire::{BrokerConnection, CallError};

/// What a shared connection is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Purpose {
    /// Metadata, offsets, admin.
    Control,
    /// One producer's requests; the number tells producers apart, whose order must not depend on one another.
    Produce(u64),
    /// One consumer's JoinGroup, SyncGroup and heartbeats: the coordinator answers a join when all have joined.
    Group(u64),
}

#[derive(Debug, Default)]
struct Peer {
    failures: u32,
    not_before: Option<Instant>,
    idle: Vec<Arc<BrokerConnection>>,
}

type Slot = Arc<tokio::sync::Mutex<Option<Arc<BrokerConnection>>>>;

/// Connections by address and purpose.
pub(crate) struct Pool {
    transport: Arc<dyn Transport>,
    sasl: Option<Arc<Sasl>>,
    client_id: String,
    request_timeout: Duration,
    idle_max: Option<Duration>,
    backoff: Backoff,
    slots: Mutex<HashMap<(Address, Purpose), Slot>>,
    peers: Mutex<HashMap<Address, Peer>>,
    /// Node ids for log messages: those of the brokers, and -1, -2 and so on for the bootstrap addresses, as in Java.
    nodes: Mutex<HashMap<Address, i32>>,
    /// Which client speaks, for log messages.
    log_context: OnceLock<String>,
}

impl Pool {
    pub(crate) fn new(config: &ClientConfig, transport: Arc<dyn Transport>) -> Self {
        Pool {
            transport,
            sasl: config.security.sasl.clone(),
            client_id: config.client_id.clone(),
            request_timeout: Duration::from_millis(u64::from(config.request_timeout_ms.unsigned_abs())),
            idle_max: u64::try_from(config.connections_max_idle_ms).ok().map(Duration::from_millis),
            backoff: Backoff::new(config.reconnect_backoff_ms, config.reconnect_backoff_max_ms),
            slots: Mutex::default(),
            peers: Mutex::default(),
            nodes: Mutex::new(config.bootstrap.iter().cloned().zip((1..).map(|n: i32| -n)).collect()),
            log_context: OnceLock::new(),
        }
    }

    /// Log messages begin with these words from now on, unless others were chosen before.
    pub(crate) fn set_log_context(&self, context: impl FnOnce() -> String) {
        self.log_context.get_or_init(context);
    }

    /// Logs a warning of a client's network layer, as Java's client words it.
    pub(crate) fn warn(&self, text: impl std::fmt::Display) {
        let context = self.log_context.get().map_or("", String::as_str);
        tracing::warn!(target: crate::NETWORK_LOG, "{context}{text}");
    }

    /// The cluster has told where its brokers are.
    pub(crate) fn learn<'a>(&self, brokers: impl Iterator<Item = &'a BrokerInfo>) {
        self.nodes.lock().extend(brokers.map(|broker| (broker.address.clone(), broker.id)));
    }

    /// The shared connection for a purpose; made if there is none. Who comes while it is being made waits for it.
    pub(crate) async fn shared(&self, address: &Address, purpose: Purpose) -> Result<Arc<BrokerConnection>, CallError> {
        let slot = self.slots.lock().entry((address.clone(), purpose)).or_default().clone();
        let mut slot = slot.lock().await;
        if let Some(connection) = slot.as_ref().filter(|connection| self.usable(connection)) {
            return Ok(connection.clone());
        }
        let connection = Arc::new(self.connect(address).await?);
        *slot = Some(connection.clone());
        Ok(connection)
    }

    /// Forgets a purpose's connections: its producer has ended.
    pub(crate) fn forget(&self, purpose: Purpose) {
        self.slots.lock().retain(|(_, of), _| *of != purpose);
    }

    /// A connection for one reader alone.
    pub(crate) async fn lease(&self, address: &Address) -> Result<Arc<BrokerConnection>, CallError> {
        loop {
            let idle = self.peers.lock().get_mut(address).and_then(|peer| peer.idle.pop());
            match idle {
                Some(connection) if self.usable(&connection) => return Ok(connection),
                Some(_) => {}
                None => return Ok(Arc::new(self.connect(address).await?)),
            }
        }
    }

    /// Takes a leased connection back. Only one with nothing unanswered may come back.
    pub(crate) fn give_back(&self, address: &Address, connection: Arc<BrokerConnection>) {
        let mut peers = self.peers.lock();
        let peer = peers.entry(address.clone()).or_default();
        if !connection.is_closed() && peer.idle.len() < IDLE_FETCH_CONNECTIONS_PER_ADDRESS_MAX {
            peer.idle.push(connection);
        }
    }

    /// Brokers close what is idle for ten minutes; one that is about to be closed is not taken for a request.
    pub(crate) fn usable(&self, connection: &BrokerConnection) -> bool {
        !connection.is_closed() && self.idle_max.is_none_or(|most| connection.idle() < most)
    }

    async fn connect(&self, address: &Address) -> Result<BrokerConnection, CallError> {
        let not_before = self.peers.lock().get(address).and_then(|peer| peer.not_before);
        if let Some(not_before) = not_before {
            tokio::time::sleep_until(not_before).await;
        }
        let connected = match self.transport.connect(address).await {
            Ok(connection) => {
                BrokerConnection::negotiate(connection, &self.client_id, self.request_timeout, self.sasl.as_ref()).await
            }
            Err(error) => Err(error.into()),
        };
        if let Err(error) = &connected {
            self.warn_unreached(address, error).await;
        }
        let mut peers = self.peers.lock();
        let peer = peers.entry(address.clone()).or_default();
        match &connected {
            Ok(_) => {
                peer.failures = 0;
                peer.not_before = None;
            }
            Err(error) => {
                peer.failures = peer.failures.saturating_add(1);
                peer.not_before = Some(Instant::now() + self.backoff.after(peer.failures));
                tracing::debug!("Connection to {address} failed ({} times): {error}", peer.failures);
            }
        }
        connected
    }

    /// Says at once, in the words of Java's client, that a broker is not there: the call itself goes on trying for a minute.
    async fn warn_unreached(&self, address: &Address, error: &CallError) {
        let node = self.nodes.lock().get(address).copied().unwrap_or(-1);
        match error {
            CallError::Transport(TransportError::Connect { .. }) => {
                let place = self.place(address).await;
                self.warn(format_args!(
                    "Connection to node {node} ({place}) could not be established. Node may not be available."
                ));
            }
            CallError::Transport(TransportError::Interrupted { reason, .. }) => {
                let place = self.place(address).await;
                self.warn(format_args!(
                    "Connection to node {node} ({place}) terminated during authentication: {reason}"
                ));
            }
            CallError::Authentication(reason) => {
                let (place, context) = (self.place(address).await, self.log_context.get().map_or("", String::as_str));
                tracing::error!(
                    target: crate::NETWORK_LOG,
                    "{context}Connection to node {node} ({place}) failed authentication due to: {reason}"
                );
            }
            error => self.warn_disconnected(address, error),
        }
    }

    /// `InetSocketAddress.toString`: the name, if there is one, and the address.
    async fn place(&self, address: &Address) -> String {
        let name = if address.host.parse::<std::net::IpAddr>().is_ok() { "" } else { &address.host };
        match self.transport.resolve(address).await {
            Some(resolved) => format!("{name}/{resolved}"),
            None => address.to_string(),
        }
    }

    /// Says that a bootstrap broker was reached and has not told of its cluster. The setting to look at comes with it.
    pub(crate) fn warn_disconnected(&self, address: &Address, error: &CallError) {
        let node = self.nodes.lock().get(address).copied().unwrap_or(-1);
        if node < 0 {
            let text = error.to_string();
            let hint = if text.ends_with("(security.protocol)") { format!(": {text}") } else { String::new() };
            self.warn(format_args!(
                "Bootstrap broker {address} (id: {node} rack: null isFenced: false) disconnected{hint}"
            ));
        }
    }
}
