//! One connection to another node: its TLS handshake, its login, and one request at a time.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf as _, Bytes, BytesMut};
use futures::FutureExt as _;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::time::Instant;

use andiron_client::transport::{self, PendingResponse, RequestFrame, TransportError};
use andiron_security::tls::{Tls, TlsFailure};

use crate::limits::{
    PEER_IDLE_MAX, PEER_READ_BYTES_FIRST, PEER_READ_BYTES_MAX, PEER_RESPONSE_BYTES_MAX, READ_STEP_BYTES,
};
use crate::security::Connector;

trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

pub(super) struct Connection {
    stream: Box<dyn Stream>,
    tls: Option<Tls>,
    used: Instant,
    /// Near the end of its session a connection is replaced, not re-authenticated.
    expiry: Option<Instant>,
}

impl Connection {
    /// A refusal by either side is `PermissionDenied`, here and in [`Connection::exchange`].
    pub(super) async fn open(
        socket: TcpStream,
        host: &str,
        connector: Connector,
        timeout: Duration,
    ) -> io::Result<Connection> {
        let Connector { tls, login } = connector;
        let stream: Box<dyn Stream> = match &tls {
            None => Box::new(socket),
            Some(tls) => match tls.connect(host, BufReader::with_capacity(READ_STEP_BYTES, socket)).await {
                Ok(stream) => Box::new(stream),
                Err(TlsFailure::Refused(reason)) => return Err(refused(reason)),
                Err(TlsFailure::Ended(reason)) => return Err(io::Error::other(reason)),
            },
        };
        let connection = Connection { stream, tls, used: Instant::now(), expiry: None };
        let Some(login) = login else { return Ok(connection) };

        let shared = Arc::new(DuringLogin(connection.into()));
        let expiry = login.log_in(shared.clone(), timeout).await.map_err(refused)?;
        let connection = Arc::into_inner(shared).ok_or(io::ErrorKind::ResourceBusy)?.0.into_inner();
        Ok(Connection { expiry, ..connection })
    }

    pub(super) fn has_expired(&self, now: Instant) -> bool {
        now - self.used >= PEER_IDLE_MAX || self.expiry.is_some_and(|expiry| now >= expiry)
    }

    /// Whether the peer has not closed an idle connection.
    pub(super) fn is_open(&mut self) -> bool {
        self.stream.read(&mut [0]).now_or_never().is_none()
    }

    /// Writes a request and reads its response.
    pub(super) async fn exchange(&mut self, request: Bytes) -> io::Result<Bytes> {
        let response = exchange(&mut self.stream, request).await;
        self.used = Instant::now();
        response.map_err(|error| self.tls.as_ref().and_then(|tls| tls.refusal(&error)).map_or(error, refused))
    }
}

pub(super) fn refused(reason: String) -> io::Error {
    io::Error::new(io::ErrorKind::PermissionDenied, reason)
}

/// The connection as the client's login needs it.
struct DuringLogin(tokio::sync::Mutex<Connection>);

#[async_trait::async_trait]
impl transport::Connection for DuringLogin {
    async fn send(&self, request: RequestFrame) -> Result<PendingResponse, TransportError> {
        let response = self.0.lock().await.exchange(request.parts.concat().into()).await;
        let (answer, pending) = PendingResponse::channel();
        let _ = answer.send(response.map_err(|error| TransportError::lost(&error.to_string())));
        Ok(pending)
    }

    fn is_closed(&self) -> bool {
        false
    }

    /// The socket closes when the failed login drops it.
    fn close(&self) {}
}

async fn exchange(stream: &mut Box<dyn Stream>, request: Bytes) -> io::Result<Bytes> {
    let prefix = i32::try_from(request.len()).map_err(io::Error::other)?.to_be_bytes();
    stream.write_all_buf(&mut bytes::Buf::chain(&prefix[..], request)).await?;
    stream.flush().await?;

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
