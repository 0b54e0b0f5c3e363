//! Per-connection state: the peer, its principal and the listener it connected to.

mod client;

use std::sync::atomic::{AtomicBool, AtomicI32, AtomicI64, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;

use andiron_protocol::kafka::protocol::StrBytes;

pub use client::Client;

/// The authenticated user. Without authentication this is always `User:ANONYMOUS`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Principal {
    /// `User`.
    pub kind: &'static str,
    /// Its name.
    pub name: Arc<str>,
}

impl Principal {
    /// The principal of every connection on a PLAINTEXT listener.
    pub fn anonymous() -> Principal {
        Principal::user("ANONYMOUS")
    }

    /// The principal `User:<name>`.
    pub fn user(name: &str) -> Principal {
        Principal { kind: "User", name: Arc::from(name) }
    }
}

/// The kind of a listener, which decides the APIs that it offers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ListenerType {
    /// A listener for clients.
    Broker,
    /// The listener of the controller quorum.
    Controller,
}

/// A connection.
#[derive(Debug)]
pub struct Session {
    /// The peer's address and port, for log lines.
    pub peer: String,
    /// The peer's address as group descriptions show it: `/127.0.0.1`.
    pub client_host: String,
    /// The peer's IP address.
    pub ip: std::net::IpAddr,
    /// The listener that accepted the connection.
    pub listener: String,
    /// The kind of that listener.
    pub listener_type: ListenerType,
    /// The authenticated user.
    pub principal: Principal,
    /// Set when the connection opens a share session, which ends with it.
    pub share_connection: OnceLock<u64>,
    software: Mutex<Option<(StrBytes, StrBytes)>>,
    muted_until: AtomicI64,
    peer_node: AtomicI32,
    quota_exempt: AtomicBool,
}

impl Session {
    /// A connection that has just been accepted.
    pub fn new(peer: std::net::SocketAddr, listener: &str, listener_type: ListenerType) -> Session {
        let ip = peer.ip().to_canonical();
        Session {
            peer: peer.to_string(),
            client_host: format!("/{ip}"),
            ip,
            listener: listener.to_owned(),
            listener_type,
            principal: Principal::anonymous(),
            share_connection: OnceLock::new(),
            software: Mutex::new(None),
            muted_until: AtomicI64::new(0),
            peer_node: AtomicI32::new(-1),
            quota_exempt: AtomicBool::new(false),
        }
    }

    /// Records that the other end is a node of the cluster.
    pub fn set_peer_node(&self, id: i32) {
        self.peer_node.store(id, Ordering::Relaxed);
    }

    /// The id of the node at the other end, if it has fetched the metadata log.
    pub fn peer_node(&self) -> Option<i32> {
        Some(self.peer_node.load(Ordering::Relaxed)).filter(|id| *id >= 0)
    }

    /// Exempts a follower's connection from client quotas, which would otherwise slow down replication.
    pub fn exempt_from_quotas(&self) {
        self.quota_exempt.store(true, Ordering::Relaxed);
        self.muted_until.store(0, Ordering::Relaxed);
    }

    pub fn is_quota_exempt(&self) -> bool {
        self.quota_exempt.load(Ordering::Relaxed)
    }

    /// Throttles the connection: no request is read before `time`.
    pub fn mute_until(&self, time: i64) {
        self.muted_until.fetch_max(time, Ordering::Relaxed);
    }

    /// The time until which the connection is throttled because its client exceeded a quota.
    pub fn muted_until(&self) -> i64 {
        self.muted_until.load(Ordering::Relaxed)
    }

    /// Remembers the client library's name and version, told by ApiVersions 3 and later.
    pub fn set_software(&self, name: StrBytes, version: StrBytes) {
        *self.software.lock() = Some((name, version));
    }

    /// The client library's name and version, if it sent them.
    pub fn software(&self) -> Option<(StrBytes, StrBytes)> {
        self.software.lock().clone()
    }
}
