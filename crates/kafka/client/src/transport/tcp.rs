//! Kafka's framing over TCP: a length of four bytes before every request and response.
//!
//! One task per connection writes frames in the order in which they were queued, and matches each response to the
//! oldest in-flight request, because a broker responds in order. The parts of a frame go to the kernel in one vectored
//! write, so a batch is copied only from its builder to the socket.

use std::collections::VecDeque;
use std::io::IoSlice;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use andiron_security::tls::{Tls, TlsFailure};
use bytes::{Bytes, BytesMut};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use rustix::net::sockopt::{set_socket_keepalive, set_tcp_keepidle, set_tcp_keepintvl};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::{TcpSocket, TcpStream};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, mpsc, oneshot};

use super::{Address, Connection, PendingResponse, RequestFrame, Transport, TransportError};
use crate::error::AuthenticationError;
use crate::limits::{REQUESTS_UNANSWERED_PER_CONNECTION_MAX, RESPONSE_BYTES_MAX, RESPONSE_BYTES_RESERVED_MAX};

/// The read buffer. It holds small responses; large ones are read straight into their own buffer.
const READ_BUFFER_BYTES: usize = 16 * 1024;

/// How long an attempt to connect runs alone before the name's next address is tried too (RFC 8305).
const NEXT_ADDRESS_AFTER: Duration = Duration::from_millis(250);
/// TCP keepalive: the idle time before the first probe, and the interval between probes. Load balancers silently drop
/// connections that are idle for four minutes or more.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(60);
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
const CLOSED_BY_CLIENT: &str = "closed by this client";
/// The first bytes of a TLS alert of any version. A TLS port sends one where a plaintext client expects a length
/// prefix.
const TLS_ALERT: [u8; 2] = [0x15, 0x03];
/// After a failed write, how long the client waits for what the broker sent before it closed the connection.
const FINAL_READ_TIMEOUT: Duration = Duration::from_secs(1);

/// Socket options.
#[derive(Debug, Clone)]
pub struct TcpOptions {
    /// How long one attempt to connect may take, for each address of a name.
    pub connect_timeout: Duration,
    /// `SO_SNDBUF`; `None` for the system's.
    pub send_buffer_bytes: Option<u32>,
    /// `SO_RCVBUF`; `None` for the system's.
    pub receive_buffer_bytes: Option<u32>,
}

/// Connects by TCP, with `TCP_NODELAY`, to the first address of a name that accepts.
#[derive(Debug)]
pub struct TcpTransport {
    options: TcpOptions,
    tls: Option<Tls>,
}

impl TcpTransport {
    /// Creates a transport without TLS.
    pub fn new(options: TcpOptions) -> Self {
        TcpTransport { options, tls: None }
    }

    /// Creates a transport that uses TLS if `tls` is set.
    pub fn secured(options: TcpOptions, tls: Option<Tls>) -> Self {
        TcpTransport { options, tls }
    }

    async fn handshake(
        &self,
        address: &Address,
        tls: &Tls,
        stream: TcpStream,
    ) -> Result<TcpConnection, TransportError> {
        let interrupted =
            |reason: String| TransportError::Interrupted { address: address.clone(), reason: reason.into() };
        match tokio::time::timeout(self.options.connect_timeout, tls.connect(&address.host, stream)).await {
            Ok(Ok(stream)) => {
                let (reader, writer) = tokio::io::split(stream);
                Ok(TcpConnection::start(reader, writer, Some(tls.clone())))
            }
            Ok(Err(TlsFailure::Refused(reason))) => Err(AuthenticationError::Ssl(reason).into()),
            Ok(Err(TlsFailure::Ended(reason))) => Err(interrupted(reason)),
            Err(_) => Err(interrupted("no answer to the TLS handshake".to_owned())),
        }
    }

    async fn open(&self, address: SocketAddr) -> std::io::Result<TcpStream> {
        let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
        if let Some(bytes) = self.options.send_buffer_bytes {
            socket.set_send_buffer_size(bytes)?;
        }
        if let Some(bytes) = self.options.receive_buffer_bytes {
            socket.set_recv_buffer_size(bytes)?;
        }
        set_socket_keepalive(&socket, true)?;
        set_tcp_keepidle(&socket, KEEPALIVE_IDLE)?;
        set_tcp_keepintvl(&socket, KEEPALIVE_INTERVAL)?;
        let stream = socket.connect(address).await?;
        stream.set_nodelay(true)?;
        Ok(stream)
    }

    async fn open_in_time(&self, address: SocketAddr) -> Result<TcpStream, String> {
        match tokio::time::timeout(self.options.connect_timeout, self.open(address)).await {
            Ok(opened) => opened.map_err(|error| error.to_string()),
            Err(_) => Err(format!("no answer within {} ms", self.options.connect_timeout.as_millis())),
        }
    }

    async fn open_any(&self, address: &Address) -> Result<TcpStream, String> {
        let unresolved = |why: String| format!("Couldn't resolve server {address} as DNS resolution failed: {why}");
        let lookup = tokio::net::lookup_host((address.host.as_str(), address.port));
        let resolved = match tokio::time::timeout(self.options.connect_timeout, lookup).await {
            Ok(resolved) => resolved.map_err(|e| unresolved(e.to_string()))?,
            Err(_) => return Err(unresolved("no answer".to_owned())),
        };
        self.open_first(resolved.collect())
            .await
            .map_err(|last| last.unwrap_or_else(|| format!("no address is known for {address}")))
    }

    /// Connects to the first address that accepts, or returns the last error.
    async fn open_first(&self, mut untried: VecDeque<SocketAddr>) -> Result<TcpStream, Option<String>> {
        let mut attempts = FuturesUnordered::new();
        let mut last = None;
        loop {
            if let Some(next) = untried.pop_front() {
                attempts.push(self.open_in_time(next));
            }
            tokio::select! {
                attempt = attempts.next() => match attempt {
                    Some(Ok(stream)) => return Ok(stream),
                    Some(Err(error)) => last = Some(error),
                    None => return Err(last),
                },
                () = tokio::time::sleep(NEXT_ADDRESS_AFTER), if !untried.is_empty() => {}
            }
        }
    }
}

#[async_trait::async_trait]
impl Transport for TcpTransport {
    async fn connect(&self, address: &Address) -> Result<Arc<dyn Connection>, TransportError> {
        let refused = |reason: String| TransportError::Connect { address: address.clone(), reason: reason.into() };
        let stream = self.open_any(address).await.map_err(refused)?;
        match &self.tls {
            Some(tls) => Ok(Arc::new(self.handshake(address, tls, stream).await?)),
            None => {
                let (reader, writer) = stream.into_split();
                Ok(Arc::new(TcpConnection::start(reader, writer, None)))
            }
        }
    }

    async fn resolve(&self, address: &Address) -> Option<SocketAddr> {
        let lookup = tokio::net::lookup_host((address.host.as_str(), address.port));
        tokio::time::timeout(NEXT_ADDRESS_AFTER, lookup).await.ok()?.ok()?.next()
    }
}

/// A connection over a stream that is open, such as a pipe to a broker in this process. Must be called within a runtime.
pub fn over_stream(stream: impl AsyncRead + AsyncWrite + Send + 'static) -> Arc<dyn Connection> {
    let (reader, writer) = tokio::io::split(stream);
    Arc::new(TcpConnection::start(reader, writer, None))
}

struct OutgoingRequest {
    frame: RequestFrame,
    responder: oneshot::Sender<Result<Bytes, TransportError>>,
    permit: OwnedSemaphorePermit,
}

struct InFlightRequest {
    correlation_id: i32,
    responder: oneshot::Sender<Result<Bytes, TransportError>>,
    _permit: OwnedSemaphorePermit,
}

#[derive(Default)]
struct State {
    in_flight: Mutex<VecDeque<InFlightRequest>>,
    closed: AtomicBool,
    close: Notify,
}

struct TcpConnection {
    outgoing: mpsc::UnboundedSender<OutgoingRequest>,
    in_flight_permits: Arc<Semaphore>,
    state: Arc<State>,
}

impl TcpConnection {
    fn start<R, W>(reader: R, writer: W, tls: Option<Tls>) -> Self
    where
        R: AsyncRead + Unpin + Send + 'static,
        W: AsyncWrite + Unpin + Send + 'static,
    {
        // The queue is bounded by the semaphore: every entry holds a permit.
        let (outgoing, incoming) = mpsc::unbounded_channel();
        let state = Arc::new(State::default());
        let connection = TcpConnection {
            outgoing,
            in_flight_permits: Arc::new(Semaphore::new(REQUESTS_UNANSWERED_PER_CONNECTION_MAX)),
            state: state.clone(),
        };
        tokio::spawn(run(reader, writer, tls, incoming, state));
        connection
    }
}

impl Drop for TcpConnection {
    fn drop(&mut self) {
        self.close();
    }
}

#[async_trait::async_trait]
impl Connection for TcpConnection {
    async fn send(&self, frame: RequestFrame) -> Result<PendingResponse, TransportError> {
        let permit = self.in_flight_permits.clone().acquire_owned().await;
        let permit = permit.map_err(|_| TransportError::lost("the connection is closed"))?;
        let (responder, pending) = PendingResponse::channel();
        self.outgoing
            .send(OutgoingRequest { frame, responder, permit })
            .map_err(|_| TransportError::lost("the connection is closed"))?;
        Ok(pending)
    }

    fn is_closed(&self) -> bool {
        // The channel is also closed when the runtime has shut down and dropped the task.
        self.state.closed.load(Ordering::Acquire) || self.outgoing.is_closed()
    }

    fn close(&self) {
        self.state.closed.store(true, Ordering::Release);
        self.state.close.notify_one();
    }
}

async fn run<R: AsyncRead + Unpin, W: AsyncWrite + Unpin>(
    reader: R,
    writer: W,
    tls: Option<Tls>,
    mut incoming: mpsc::UnboundedReceiver<OutgoingRequest>,
    state: Arc<State>,
) {
    let lost = {
        let reading = read_frames(reader, tls.as_ref(), &state);
        tokio::pin!(reading);
        tokio::select! {
            ended = write_frames(writer, &mut incoming, &state) => match ended {
                Ok(()) => TransportError::lost(CLOSED_BY_CLIENT),
                Err(error) => {
                    let read_error = tokio::time::timeout(FINAL_READ_TIMEOUT, &mut reading).await;
                    read_error.unwrap_or_else(|_| TransportError::lost(&error.to_string()))
                }
            },
            ended = &mut reading => ended,
            () = state.close.notified() => TransportError::lost(CLOSED_BY_CLIENT),
        }
    };

    state.closed.store(true, Ordering::Release);
    incoming.close();
    for request in std::mem::take(&mut *state.in_flight.lock()) {
        let _ = request.responder.send(Err(lost.clone()));
    }

    while let Ok(unsent) = incoming.try_recv() {
        let _ = unsent.responder.send(Err(lost.clone()));
    }
}

/// Writes requests until this client closes the connection or a write fails.
async fn write_frames<W: AsyncWrite + Unpin>(
    mut writer: W,
    incoming: &mut mpsc::UnboundedReceiver<OutgoingRequest>,
    state: &State,
) -> std::io::Result<()> {
    while let Some(OutgoingRequest { frame, responder, permit }) = incoming.recv().await {
        let length = frame.len() as u32;
        let mut parts: VecDeque<Bytes> = VecDeque::with_capacity(frame.parts.len() + 1);
        parts.push_back(Bytes::copy_from_slice(&length.to_be_bytes()));
        parts.extend(frame.parts);
        let without_response = if frame.expects_response {
            let request = InFlightRequest { correlation_id: frame.correlation_id, responder, _permit: permit };
            state.in_flight.lock().push_back(request);
            None
        } else {
            Some(responder)
        };
        let written = write_parts(&mut writer, parts).await;
        if let Some(responder) = without_response {
            let outcome = written.as_ref().map(|()| Bytes::new());
            let _ = responder.send(outcome.map_err(|error| TransportError::lost(&error.to_string())));
        }
        written?;
    }
    Ok(())
}

async fn write_parts<W: AsyncWrite + Unpin>(writer: &mut W, mut parts: VecDeque<Bytes>) -> std::io::Result<()> {
    const PARTS_PER_WRITE: usize = 64;
    parts.retain(|part| !part.is_empty());
    while !parts.is_empty() {
        let slices: Vec<IoSlice<'_>> = parts.iter().take(PARTS_PER_WRITE).map(|part| IoSlice::new(part)).collect();
        let mut written = writer.write_vectored(&slices).await?;
        if written == 0 {
            return Err(std::io::ErrorKind::WriteZero.into());
        }
        while let Some(first) = parts.front_mut() {
            if first.len() > written {
                drop(first.split_to(written));
                break;
            }
            written -= first.len();
            parts.pop_front();
        }
    }
    // TLS buffers what does not fill a record.
    writer.flush().await
}

/// Dispatches responses until the connection ends, and returns the cause.
async fn read_frames<R: AsyncRead + Unpin>(reader: R, tls: Option<&Tls>, state: &State) -> TransportError {
    let mut reader = BufReader::with_capacity(READ_BUFFER_BYTES, reader);
    let mut is_first = true;
    loop {
        let frame = match read_frame(&mut reader, is_first && tls.is_none()).await {
            Ok(frame) => frame,
            Err(error) => return read_error(&error, tls.filter(|_| is_first)),
        };
        is_first = false;
        let Some(correlation_id) = frame.first_chunk::<4>().map(|id| i32::from_be_bytes(*id)) else {
            return TransportError::lost("a response without a header");
        };
        let Some(request) = state.in_flight.lock().pop_front() else {
            let reason = format!("a response with unexpected correlation id {correlation_id}");
            return TransportError::lost(&reason);
        };
        if request.correlation_id != correlation_id {
            let expected = request.correlation_id;
            let _ = request.responder.send(Err(TransportError::lost("an answer to another request")));
            return TransportError::lost(&format!(
                "Correlation id for response ({correlation_id}) does not match request ({expected})"
            ));
        }
        // The caller may have stopped waiting.
        let _ = request.responder.send(Ok(frame));
    }
}

/// Converts a read error. Before the first response it may be the broker's rejection of `tls`: with TLS 1.3 a server
/// checks the client's certificate after the client has finished its handshake.
fn read_error(error: &std::io::Error, tls: Option<&Tls>) -> TransportError {
    if let Some(refusal) = error.get_ref().and_then(|inner| inner.downcast_ref::<AuthenticationError>()) {
        return refusal.clone().into();
    }
    if let Some(reason) = tls.and_then(|tls| tls.refusal(error)) {
        return AuthenticationError::Ssl(reason).into();
    }
    match error.kind() {
        std::io::ErrorKind::UnexpectedEof => TransportError::lost("the broker closed the connection"),
        _ => TransportError::lost(&error.to_string()),
    }
}

async fn read_frame<R: AsyncRead + Unpin>(reader: &mut BufReader<R>, may_be_tls: bool) -> std::io::Result<Bytes> {
    let length = reader.read_i32().await?;
    if may_be_tls && length.to_be_bytes().starts_with(&TLS_ALERT) {
        let reason = "the port speaks TLS, which security.protocol=PLAINTEXT and SASL_PLAINTEXT do not";
        return Err(std::io::Error::other(AuthenticationError::Ssl(reason.to_owned())));
    }
    let invalid = |what: String| std::io::Error::new(std::io::ErrorKind::InvalidData, what);
    let length = usize::try_from(length).map_err(|_| invalid(format!("Invalid response (size = {length})")))?;
    if length > RESPONSE_BYTES_MAX {
        return Err(invalid(format!("Invalid response (size = {length} larger than {RESPONSE_BYTES_MAX})")));
    }
    let mut frame = BytesMut::with_capacity(length.min(RESPONSE_BYTES_RESERVED_MAX));
    while frame.len() < length {
        let rest = (length - frame.len()) as u64;
        if frame.capacity() == frame.len() {
            frame.reserve(frame.len().min(rest as usize));
        }
        if (&mut *reader).take(rest).read_buf(&mut frame).await? == 0 {
            return Err(std::io::ErrorKind::UnexpectedEof.into());
        }
    }
    Ok(frame.freeze())
}

#[cfg(test)]
mod tests;
