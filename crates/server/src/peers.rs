//! TCP connections to the other nodes. Each request in flight has a connection of its own, so that a long poll delays no other
//! request; connections are reused.

use std::collections::HashMap;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs as _};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::{Buf as _, Bytes, BytesMut};
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;

use andiron_broker::{Endpoint, Network, NetworkError, ResponseCallback};

use crate::limits::{
    PEER_CONNECT_MAX, PEER_CONNECTIONS_MAX, PEER_IDLE_MAX, PEER_READ_BYTES_FIRST, PEER_READ_BYTES_MAX,
    PEER_RESPONSE_BYTES_MAX,
};
use crate::threads::run_blocking;

/// The [`Network`] of a running node.
pub(crate) struct TcpNetwork {
    runtime: Handle,
    peers: Mutex<HashMap<Endpoint, Arc<Peer>>>,
}

struct Peer {
    endpoint: Endpoint,
    connections: Semaphore,
    /// Unused connections and when each was last used, the oldest first.
    idle: Mutex<Vec<(TcpStream, Instant)>>,
}

impl TcpNetwork {
    /// Must be called within a runtime.
    pub(crate) fn new() -> TcpNetwork {
        TcpNetwork { runtime: Handle::current(), peers: Mutex::default() }
    }
}

impl Network for TcpNetwork {
    fn send(&self, to: &Endpoint, request: Bytes, timeout_ms: i64, done: ResponseCallback) {
        let peer = Arc::clone(self.peers.lock().entry(to.clone()).or_insert_with(|| {
            Arc::new(Peer {
                endpoint: to.clone(),
                connections: Semaphore::new(PEER_CONNECTIONS_MAX),
                idle: Mutex::default(),
            })
        }));
        let timeout = Duration::from_millis(timeout_ms.max(0).unsigned_abs());
        self.runtime.spawn(async move {
            let response = tokio::time::timeout(timeout, peer.call(request)).await.unwrap_or_else(|_| {
                // A host that lost power closes none of its connections.
                peer.idle.lock().clear();
                Err(NetworkError::TimedOut)
            });
            done(response, crate::now_ms());
        });
    }
}

impl Peer {
    async fn call(&self, request: Bytes) -> Result<Bytes, NetworkError> {
        let _connection = self.connections.acquire().await;
        let mut stream = match self.take_idle() {
            Some(stream) => stream,
            None => self.connect().await?,
        };
        match exchange(&mut stream, request).await {
            Ok(response) => {
                self.idle.lock().push((stream, Instant::now()));
                Ok(response)
            }
            Err(error) => {
                // The next request then connects, and learns whether the process is gone.
                self.idle.lock().clear();
                Err(NetworkError::Disconnected(error.to_string()))
            }
        }
    }

    /// The most recently used connection that the peer has not closed.
    fn take_idle(&self) -> Option<TcpStream> {
        let mut idle = self.idle.lock();
        idle.retain(|(_, used)| used.elapsed() < PEER_IDLE_MAX);
        let is_open = |stream: &TcpStream| {
            stream.try_read(&mut [0]).is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
        };
        std::iter::from_fn(|| idle.pop()).map(|(stream, _)| stream).find(is_open)
    }

    async fn resolve(&self) -> io::Result<Vec<SocketAddr>> {
        let Endpoint { host, port } = self.endpoint.clone();
        match host.parse() {
            Ok(ip) => Ok(vec![SocketAddr::new(ip, port)]),
            Err(_) => run_blocking(move || (&*host, port).to_socket_addrs().map(Iterator::collect)).await?,
        }
    }

    /// Tries each address of the host. A refusal is reported only if no other address timed out.
    async fn connect(&self) -> Result<TcpStream, NetworkError> {
        let failed = |error: io::Error| NetworkError::Disconnected(error.to_string());
        let (mut refused, mut timed_out, mut other) = (false, false, io::ErrorKind::AddrNotAvailable.into());
        for address in self.resolve().await.map_err(failed)? {
            match tokio::time::timeout(PEER_CONNECT_MAX, TcpStream::connect(address)).await {
                // TCP connects a socket to itself if it is given the unused local port that it asks for.
                Ok(Ok(stream)) if stream.local_addr().is_ok_and(|local| local == address) => refused = true,
                Ok(Ok(stream)) => return configure(&stream).map(|()| stream).map_err(failed),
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

/// Writes a request and reads its response.
async fn exchange(stream: &mut TcpStream, request: Bytes) -> io::Result<Bytes> {
    let prefix = i32::try_from(request.len()).map_err(io::Error::other)?.to_be_bytes();
    stream.write_all_buf(&mut bytes::Buf::chain(&prefix[..], request)).await?;
    let mut buffer = BytesMut::with_capacity(PEER_READ_BYTES_FIRST);
    loop {
        if stream.read_buf(&mut buffer).await? == 0 {
            return Err(io::Error::other("connection closed by the peer"));
        }
        let Some(prefix) = buffer.first_chunk() else { continue };
        let size = u32::from_be_bytes(*prefix) as usize;
        match size.checked_sub(buffer.len() - 4).filter(|_| size <= PEER_RESPONSE_BYTES_MAX) {
            Some(0) => break,
            Some(missing) => buffer.reserve(missing.min(PEER_READ_BYTES_MAX)),
            None => return Err(io::Error::other("the peer does not speak the Kafka protocol")),
        }
    }
    buffer.advance(4);
    Ok(buffer.freeze())
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;
    use tokio::sync::oneshot;

    use super::*;

    fn send(network: &TcpNetwork, port: u16, timeout_ms: i64) -> oneshot::Receiver<Result<Bytes, NetworkError>> {
        let (done, response) = oneshot::channel();
        let to = Endpoint { host: "127.0.0.1".into(), port };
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
        let (network, listener) = (TcpNetwork::new(), TcpListener::bind("127.0.0.1:0").await.unwrap());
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
