//! TCP connections to the other nodes. Each request in flight has a connection of its own, so that a long poll delays no other
//! request; connections are reused.

mod addresses;
mod connection;

use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use andiron_broker::{Endpoint, Network, NetworkError, ResponseCallback};
use andiron_metadata::image::Image;

use crate::limits::{PEER_CONNECT_MAX, PEER_CONNECTIONS_MAX};
use crate::security::NodeSecurity;
use addresses::Addresses;
use connection::Connection;

/// The [`Network`] of a running node.
pub struct TcpNetwork {
    runtime: Handle,
    security: Arc<NodeSecurity>,
    peers: Mutex<HashMap<Endpoint, Arc<Peer>>>,
}

struct Peer {
    endpoint: Endpoint,
    addresses: Arc<Addresses>,
    connections: Semaphore,
    security: Arc<NodeSecurity>,
    /// Unused connections with their addresses, the oldest first.
    idle: Mutex<Vec<(SocketAddr, Connection)>>,
    /// Whether a failure of TLS or SASL was logged since the last response.
    is_refused: AtomicBool,
}

impl TcpNetwork {
    /// Must be called within a runtime.
    pub fn new(security: Arc<NodeSecurity>) -> TcpNetwork {
        TcpNetwork { runtime: Handle::current(), security, peers: Mutex::default() }
    }
}

impl Network for TcpNetwork {
    fn send(&self, to: &Endpoint, request: Bytes, timeout_ms: i64, done: ResponseCallback) {
        let peer = Arc::clone(self.peers.lock().entry(to.clone()).or_insert_with(|| {
            Arc::new(Peer {
                endpoint: to.clone(),
                addresses: Arc::new(Addresses::new(to)),
                connections: Semaphore::new(PEER_CONNECTIONS_MAX),
                security: Arc::clone(&self.security),
                idle: Mutex::default(),
                is_refused: AtomicBool::new(false),
            })
        }));
        let timeout = Duration::from_millis(timeout_ms.max(0).unsigned_abs());
        self.runtime.spawn(async move {
            let response = tokio::time::timeout(timeout, peer.call(request, timeout)).await.unwrap_or_else(|_| {
                // A host that lost power closes none of its connections.
                peer.idle.lock().clear();
                Err(NetworkError::TimedOut)
            });
            done(response, crate::now_ms());
        });
    }

    fn apply(&self, image: &Image) {
        self.security.apply(image);
    }

    fn check_stores(&self, proposed: &Image, changed_keys: &[&str]) -> Result<(), String> {
        self.security.check_stores(proposed, changed_keys)
    }
}

impl Peer {
    async fn call(&self, request: Bytes, timeout: Duration) -> Result<Bytes, NetworkError> {
        let _permit = self.connections.acquire().await;
        let (address, mut connection) = match self.take_idle() {
            Some(idle) => idle,
            None => Box::pin(self.open(timeout)).await?,
        };
        let response = connection.exchange(request).await.map_err(|error| self.failed(&error))?;
        self.idle.lock().push((address, connection));
        self.is_refused.store(false, Ordering::Relaxed);
        Ok(response)
    }

    async fn open(&self, timeout: Duration) -> Result<(SocketAddr, Connection), NetworkError> {
        let (address, socket) = self.connect().await?;
        let connector =
            self.security.towards(&self.endpoint).map_err(|reason| self.failed(&connection::refused(reason)))?;
        let connection = Connection::open(socket, &self.endpoint.host, connector, timeout).await;
        Ok((address, connection.map_err(|error| self.failed(&error))?))
    }

    /// Drops the idle connections, so that the next request connects and learns whether the process is gone.
    fn failed(&self, error: &io::Error) -> NetworkError {
        self.idle.lock().clear();
        let reason = error.to_string();
        if error.kind() == io::ErrorKind::PermissionDenied && !self.is_refused.swap(true, Ordering::Relaxed) {
            tracing::warn!(peer = %self.endpoint, "authentication with another node failed: {reason}");
        }
        NetworkError::Disconnected(reason)
    }

    /// The most recently used connection that the peer has not closed, and whose address the peer's name still has.
    fn take_idle(&self) -> Option<(SocketAddr, Connection)> {
        let (mut idle, now) = (self.idle.lock(), Instant::now());
        let current = self.addresses.current(now);
        idle.retain(|(address, connection)| !connection.has_expired(now) && current.contains(address));
        std::iter::from_fn(|| idle.pop()).find_map(|mut idle| idle.1.is_open().then_some(idle))
    }

    /// Tries each address of the host. A refusal is reported only if no other address timed out.
    async fn connect(&self) -> Result<(SocketAddr, TcpStream), NetworkError> {
        let failed = |error: io::Error| NetworkError::Disconnected(error.to_string());
        let (mut refused, mut timed_out, mut other) = (false, false, io::ErrorKind::AddrNotAvailable.into());
        for &address in &*self.addresses.resolve().await.map_err(failed)? {
            match tokio::time::timeout(PEER_CONNECT_MAX, TcpStream::connect(address)).await {
                // TCP connects a socket to itself if it is given the unused local port that it asks for.
                Ok(Ok(stream)) if stream.local_addr().is_ok_and(|local| local == address) => refused = true,
                Ok(Ok(stream)) => return configure(&stream).map(|()| (address, stream)).map_err(failed),
                Ok(Err(error)) if error.kind() == io::ErrorKind::ConnectionRefused => refused = true,
                Ok(Err(error)) => other = error,
                Err(_) => timed_out = true,
            }
        }
        Err(match (timed_out, refused) {
            (true, _) => NetworkError::TimedOut,
            (false, true) => NetworkError::Refused,
            (false, false) => failed(other),
        })
    }
}

/// Closing discards what is unsent. Otherwise a request that timed out could arrive after its retry, when a partition heals.
fn configure(stream: &TcpStream) -> io::Result<()> {
    rustix::net::sockopt::set_socket_linger(stream, Some(Duration::ZERO))?;
    stream.set_nodelay(true)
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;
    use tokio::sync::oneshot;

    use super::*;

    fn send(network: &TcpNetwork, port: u16, timeout_ms: i64) -> oneshot::Receiver<Result<Bytes, NetworkError>> {
        let (done, response) = oneshot::channel();
        let to = Endpoint::new("127.0.0.1", port);
        network.send(&to, Bytes::from_static(b"ping"), timeout_ms, Box::new(|response, _| drop(done.send(response))));
        response
    }

    async fn answer(stream: &mut TcpStream, response: &[u8]) {
        let mut request = [0; 8];
        stream.read_exact(&mut request).await.unwrap();
        assert_eq!(&request, b"\0\0\0\x04ping");
        stream.write_all(response).await.unwrap();
    }

    #[tokio::test]
    async fn a_waiting_request_delays_no_other_and_each_failure_has_its_error() {
        let security =
            NodeSecurity::new(&andiron_broker::config::BrokerConfig::from_properties(None, Vec::new()).unwrap())
                .unwrap();
        let (network, listener) = (TcpNetwork::new(security), TcpListener::bind("127.0.0.1:0").await.unwrap());
        let port = listener.local_addr().unwrap().port();
        let waiting = send(&network, port, 60_000);
        let (first, _) = listener.accept().await.unwrap();
        let quick = send(&network, port, 60_000);
        let (mut second, _) = listener.accept().await.unwrap();
        answer(&mut second, b"\0\0\0\x04pong").await;
        assert_eq!(quick.await.unwrap().unwrap(), "pong");

        let reused = send(&network, port, 60_000);
        answer(&mut second, b"HTTP/1.1 400 Bad Request").await;
        assert_eq!(reused.await.unwrap().unwrap_err().to_string(), "the peer does not speak the Kafka protocol");
        assert_eq!(send(&network, port, 1).await.unwrap(), Err(NetworkError::TimedOut));
        drop((first, listener));
        assert!(matches!(waiting.await.unwrap(), Err(NetworkError::Disconnected(_))));
        assert_eq!(send(&network, port, 60_000).await.unwrap(), Err(NetworkError::Refused));
    }
}
