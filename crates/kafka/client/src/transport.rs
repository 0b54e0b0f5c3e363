//! How requests reach a broker. All I/O of the Kafka client goes through these traits.
//!
//! A transport carries frames without their length prefix: a request or response header with its body. It neither
//! encodes nor decodes them, keeps the order of requests, and matches responses by correlation id. The implementations
//! are TCP, a broker in the same process, and scripted brokers in tests.

mod tcp;

use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use tokio::sync::oneshot;

use crate::error::AuthenticationError;

pub use tcp::{TcpOptions, TcpTransport, over_stream};

/// Where a broker listens, as `bootstrap.servers` or the metadata give it; names are resolved at connect time.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Address {
    /// A host name or a literal address, IPv6 without brackets.
    pub host: String,
    /// The TCP port.
    pub port: u16,
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

/// One request as it goes out: the parts are written one after the other, so that record batches are never copied.
#[derive(Debug, Clone)]
pub struct RequestFrame {
    /// Kafka's number of the API, for logs and in-process dispatch; it is also in the header.
    pub api_key: i16,
    /// The version that header and body are written in.
    pub api_version: i16,
    /// Unique among the in-flight requests of a connection; the response repeats it.
    pub correlation_id: i32,
    /// False only for Produce with acks=0, which has no response.
    pub expects_response: bool,
    /// Request header and body, without the four bytes of length.
    pub parts: Vec<Bytes>,
}

impl RequestFrame {
    /// The value of the length prefix.
    pub fn len(&self) -> usize {
        self.parts.iter().map(Bytes::len).sum()
    }

    /// Whether the frame has no bytes, which is never true of a request.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

/// Opens connections. Cheap to share; knows nothing of clusters or of retries.
#[async_trait::async_trait]
pub trait Transport: Send + Sync + 'static {
    /// Connects to a broker; one attempt, all addresses of the name tried.
    async fn connect(&self, address: &Address) -> Result<Arc<dyn Connection>, TransportError>;

    /// The network address behind a broker's name, for log messages; `None` where there is none.
    async fn resolve(&self, _address: &Address) -> Option<std::net::SocketAddr> {
        None
    }
}

/// An open connection. Requests are sent in the order in which `send` was awaited, and may be pipelined.
#[async_trait::async_trait]
pub trait Connection: Send + Sync + 'static {
    /// Queues the request, and waits only while too many are in flight. The response is awaited separately.
    async fn send(&self, request: RequestFrame) -> Result<PendingResponse, TransportError>;

    /// True once nothing can be sent any more; the pool then reconnects.
    fn is_closed(&self) -> bool;

    /// Closes the connection, which fails its in-flight requests. Called after a timeout, because later requests would
    /// wait behind the one that timed out.
    fn close(&self);
}

/// The future of a response: its header and body, or the connection's error.
#[derive(Debug)]
pub struct PendingResponse(oneshot::Receiver<Result<Bytes, TransportError>>);

impl PendingResponse {
    /// Creates it with its sender, for implementations of [`Connection`].
    pub fn channel() -> (oneshot::Sender<Result<Bytes, TransportError>>, PendingResponse) {
        let (sender, receiver) = oneshot::channel();
        (sender, PendingResponse(receiver))
    }
}

impl Future for PendingResponse {
    type Output = Result<Bytes, TransportError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.0)
            .poll(context)
            .map(|outcome| outcome.unwrap_or_else(|_| Err(TransportError::lost("the connection was dropped"))))
    }
}

/// Why a request has no response.
#[derive(Debug, Clone, thiserror::Error)]
pub enum TransportError {
    /// The connection could not be established, so nothing was sent.
    #[error("Connection to {address} could not be established: {reason}")]
    Connect {
        /// The broker's address.
        address: Address,
        /// The operating system's message.
        reason: Arc<str>,
    },
    /// The connection ended during authentication, or another transient error interrupted that.
    #[error("Connection to {address} terminated during authentication: {reason}")]
    Interrupted {
        /// The broker's address.
        address: Address,
        /// The cause.
        reason: Arc<str>,
    },
    /// Authentication failed, and will fail again.
    #[error(transparent)]
    Authentication(#[from] AuthenticationError),
    /// The connection ended while the request was in flight; it may have been carried out.
    #[error("Connection lost before the response was read: {reason}")]
    Lost {
        /// The cause.
        reason: Arc<str>,
    },
    /// No response within `request.timeout.ms`; the request may have been carried out.
    #[error("Request timed out after {timeout_ms} ms")]
    TimedOut {
        /// The timeout.
        timeout_ms: u64,
    },
}

impl TransportError {
    /// A connection that ended for the given reason.
    pub fn lost(reason: &str) -> Self {
        TransportError::Lost { reason: reason.into() }
    }

    /// False if the broker certainly never received the request.
    pub fn may_have_been_sent(&self) -> bool {
        !matches!(
            self,
            TransportError::Connect { .. } | TransportError::Interrupted { .. } | TransportError::Authentication(_)
        )
    }
}
