//! The HTTP client for schema registries, OAuth and Elasticsearch: connects, sends one request and reads its response.

mod proxy;

use std::time::{Duration, Instant};

use andiron_security::tls::{Tls, TlsFailure, TlsSettings};
use bytes::Bytes;
use futures::future::BoxFuture;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::client::conn::http1::{self, SendRequest};
use hyper::header::{HeaderName, RETRY_AFTER};
use hyper::{HeaderMap, Method, Request, StatusCode, Uri};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// The default time for a server to accept a connection, and then to respond.
pub const TIMEOUT: Duration = Duration::from_secs(30);

/// An idle connection is reused for as long as in Java.
const IDLE_MAX: Duration = Duration::from_secs(5);

type Sender = SendRequest<Full<Bytes>>;

/// Where a connection goes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Origin {
    /// Whether the connection uses TLS.
    pub is_https: bool,
    pub(crate) host: String,
    pub(crate) port: u16,
    /// Host and port as they stand in the address.
    pub authority: String,
}

impl Origin {
    /// `None` unless the address has a host and the scheme http or https.
    pub fn of(uri: &Uri) -> Option<Origin> {
        let is_https = uri.scheme_str().filter(|scheme| matches!(*scheme, "http" | "https"))? == "https";
        Some(Origin {
            is_https,
            host: uri.host()?.trim_matches(['[', ']']).to_ascii_lowercase(),
            port: uri.port_u16().unwrap_or(if is_https { 443 } else { 80 }),
            authority: uri.authority()?.as_str().rsplit('@').next()?.to_owned(),
        })
    }
}

/// A response, read to its end.
#[derive(Debug)]
pub struct Response {
    /// The status code.
    pub status: StatusCode,
    /// The whole body.
    pub body: Bytes,
    /// All headers.
    pub headers: HeaderMap,
}

impl Response {
    pub(crate) fn header(&self, name: HeaderName) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    /// The header `Retry-After`, if it is a number of seconds.
    pub fn retry_after(&self) -> Option<Duration> {
        self.header(RETRY_AFTER)?.trim().parse().ok().map(Duration::from_secs)
    }
}

/// Why a request has no response.
#[derive(Debug, thiserror::Error)]
pub enum HttpFailure {
    /// The server did not accept the connection in time.
    #[error("no connection within {} s", .0.as_secs_f64())]
    ConnectTimeout(Duration),
    /// The response was not complete in time.
    #[error("no answer within {} s", .0.as_secs_f64())]
    ReadTimeout(Duration),
    /// The connection failed.
    #[error("{0}")]
    Io(String),
    /// The same request would fail again.
    #[error("{0}")]
    Fatal(String),
}

impl HttpFailure {
    fn io(reason: impl ToString) -> Self {
        Self::Io(reason.to_string())
    }

    pub(crate) fn fatal(reason: impl ToString) -> Self {
        Self::Fatal(reason.to_string())
    }

    /// Whether the same request may succeed later.
    pub fn is_retriable(&self) -> bool {
        !matches!(self, Self::Fatal(_))
    }
}

/// Sends requests by HTTP/1.1, without following redirects.
#[derive(Debug)]
pub struct HttpClient {
    tls: Option<Tls>,
    response_bytes_max: usize,
    /// For the TCP connection.
    pub connect_timeout: Duration,
    /// For the TLS handshake, the request and the whole response.
    pub read_timeout: Duration,
    /// Whether HTTPS goes through the proxy of the environment. It is off by default, as in Kafka's clients.
    pub uses_proxy: bool,
    /// Whether the last connection is kept. It is driven by the runtime that opened it, which must keep running.
    pub(crate) keep_alive: bool,
    idle: Mutex<Option<IdleConnection>>,
}

#[derive(Debug)]
struct IdleConnection {
    origin: Origin,
    sender: Sender,
    since: Instant,
}

impl HttpClient {
    /// A client for the scheme of `origin`. `ssl` gives the settings `ssl.*`.
    pub fn new(
        origin: &Origin,
        response_bytes_max: usize,
        ssl: impl FnMut(&'static str) -> Option<String>,
    ) -> Result<HttpClient, String> {
        Ok(HttpClient {
            tls: if origin.is_https { Some(Tls::new(&TlsSettings::read(ssl)?)?) } else { None },
            response_bytes_max,
            connect_timeout: TIMEOUT,
            read_timeout: TIMEOUT,
            uses_proxy: false,
            keep_alive: false,
            idle: Mutex::default(),
        })
    }

    /// Sends a request, which must have the header `Host`. The future is boxed, so that hyper is instantiated only here.
    pub fn send<'a>(
        &'a self,
        origin: &'a Origin,
        request: Request<Full<Bytes>>,
    ) -> BoxFuture<'a, Result<Response, HttpFailure>> {
        Box::pin(async move {
            let read_timeout = |_| HttpFailure::ReadTimeout(self.read_timeout);

            // The server may close an idle connection at any moment, so only a request that can be repeated uses one.
            let idle = self.idle.lock().take().filter(|idle| idle.origin == *origin && idle.since.elapsed() < IDLE_MAX);
            if let Some(mut idle) = idle.filter(|_| request.method() == Method::GET) {
                let exchange = async {
                    idle.sender.ready().await.map_err(HttpFailure::io)?;
                    self.exchange(origin, idle.sender, request.clone()).await
                };
                if let Ok(response) = timeout(self.read_timeout, exchange).await.map_err(read_timeout)? {
                    return Ok(response);
                }
            }

            let connecting = timeout(self.connect_timeout, self.connect(origin));
            let stream = connecting.await.map_err(|_| HttpFailure::ConnectTimeout(self.connect_timeout))??;

            let exchange = async { self.exchange(origin, self.handshake(&origin.host, stream).await?, request).await };
            timeout(self.read_timeout, exchange).await.map_err(read_timeout)?
        })
    }

    async fn connect(&self, origin: &Origin) -> Result<TcpStream, HttpFailure> {
        if self.uses_proxy
            && origin.is_https
            && let Some(tunnel) = proxy::tunnel(origin).await?
        {
            return Ok(tunnel);
        }
        TcpStream::connect((origin.host.as_str(), origin.port)).await.map_err(HttpFailure::io)
    }

    async fn handshake(&self, host: &str, stream: TcpStream) -> Result<Sender, HttpFailure> {
        let Some(tls) = &self.tls else { return start(stream).await };
        match tls.connect(host, stream).await {
            Ok(stream) => start(stream).await,
            Err(TlsFailure::Refused(reason)) => Err(HttpFailure::Fatal(format!("SSL handshake failed: {reason}"))),
            Err(TlsFailure::Ended(reason)) => Err(HttpFailure::Io(reason)),
        }
    }

    async fn exchange(
        &self,
        origin: &Origin,
        mut sender: Sender,
        request: Request<Full<Bytes>>,
    ) -> Result<Response, HttpFailure> {
        let (head, body) = sender.send_request(request).await.map_err(HttpFailure::io)?.into_parts();
        let body = Limited::new(body, self.response_bytes_max).collect().await.map_err(HttpFailure::io)?;

        if self.keep_alive {
            *self.idle.lock() = Some(IdleConnection { origin: origin.clone(), sender, since: Instant::now() });
        }
        Ok(Response { status: head.status, body: body.to_bytes(), headers: head.headers })
    }
}

/// Spawns the task of a connection, which ends when the sender is dropped.
async fn start<S: AsyncRead + AsyncWrite + Unpin + Send + 'static>(stream: S) -> Result<Sender, HttpFailure> {
    let (sender, connection) = http1::handshake(TokioIo::new(stream)).await.map_err(HttpFailure::io)?;
    tokio::spawn(async move {
        if let Err(error) = connection.await {
            tracing::debug!("the connection to an HTTP server ended: {error}");
        }
    });
    Ok(sender)
}
