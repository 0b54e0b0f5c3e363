//! The HTTP and HTTPS server behind the schema registry and the monitoring port.

pub(crate) mod body;
mod browser;

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::header::{CONTENT_TYPE, HeaderValue, X_CONTENT_TYPE_OPTIONS};
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;
use tokio::sync::{Semaphore, watch};

use andiron_broker::config::{BrokerConfig, Listener};

use crate::StartError;
use crate::limits::{HTTP_HEAD_BYTES_MAX, HTTP_HEAD_MAX};
use crate::ports::{self, PortTls};
use andiron_network::descriptors;
use browser::BrowserGuard;

pub(crate) type Answer = Response<Full<Bytes>>;

pub(crate) fn answer(status: u16, content_type: &'static str, body: impl Into<Bytes>) -> Answer {
    let mut response = Response::new(Full::new(body.into()));
    *response.status_mut() = StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);

    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    // A browser does not mark every GET from another site. These keep the page from using the response.
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.insert("cross-origin-resource-policy", HeaderValue::from_static("same-origin"));
    response
}

/// Parses the URL of the listener `name`. The flag is set for `https://`.
pub(crate) fn listener(name: &str, url: &str) -> Result<(Listener, bool), StartError> {
    let refused = |reason: &str| StartError::Bind {
        listener: name.to_owned(),
        address: url.to_owned(),
        reason: reason.to_owned(),
    };
    let (scheme, address) = url.split_once("://").ok_or_else(|| refused("expected http://HOST:PORT"))?;
    let is_https = scheme.eq_ignore_ascii_case("https");
    if !is_https && !scheme.eq_ignore_ascii_case("http") {
        return Err(refused("only http:// and https:// are supported"));
    }

    let (host, port) = address.trim_end_matches('/').rsplit_once(':').ok_or_else(|| refused("the port is missing"))?;
    let port = port.parse().map_err(|_| refused("not a port"))?;
    Ok((ports::listener(name, host, port), is_https))
}

/// What the sockets of one service share.
pub(crate) struct HttpServer {
    name: &'static str,
    guard: BrowserGuard,
    connections: Arc<Semaphore>,
}

impl HttpServer {
    /// A connection beyond `connections_max` waits until another one ends. Every request to a path that `is_page`
    /// is checked as that of a browser.
    pub(crate) fn new(
        name: &'static str,
        config: &BrokerConfig,
        connections_max: usize,
        is_page: fn(&str) -> bool,
    ) -> Arc<HttpServer> {
        let connections = Arc::new(Semaphore::new(connections_max));
        Arc::new(HttpServer { name, guard: BrowserGuard::new(config, is_page), connections })
    }

    /// Accepts connections until the node drains, and passes their requests to `handler`. Their extensions hold the
    /// client's `SocketAddr`.
    pub(crate) async fn accept<F: Future<Output = Answer> + Send + 'static>(
        self: Arc<Self>,
        socket: TcpListener,
        tls: Option<PortTls>,
        handler: impl Fn(Request<Incoming>) -> F + Clone + Send + Sync + 'static,
        mut draining: watch::Receiver<bool>,
    ) {
        loop {
            let accepted = async {
                let room = Arc::clone(&self.connections).acquire_owned().await.ok();
                (descriptors::accept(&socket, self.name, false).await, room)
            };
            let ((stream, peer, permit), room) = tokio::select! {
                accepted = accepted => accepted,
                () = drained(&mut draining) => return,
            };

            let _ = stream.set_nodelay(true);
            let (server, tls, handler, mut draining) =
                (Arc::clone(&self), tls.clone(), handler.clone(), draining.clone());
            tokio::spawn(async move {
                let _held = (room, permit);
                let Some(tls) = tls else { return server.serve(stream, peer, false, handler, draining).await };
                let secured = tokio::select! {
                    secured = tls.accept(stream) => secured,
                    () = drained(&mut draining) => None,
                };
                if let Some(stream) = secured {
                    server.serve(stream, peer, true, handler, draining).await;
                }
            });
        }
    }

    async fn serve<F: Future<Output = Answer>>(
        &self,
        stream: impl AsyncRead + AsyncWrite + Unpin,
        peer: SocketAddr,
        is_https: bool,
        handler: impl Fn(Request<Incoming>) -> F,
        mut draining: watch::Receiver<bool>,
    ) {
        let service = hyper::service::service_fn(|mut request: Request<Incoming>| {
            request.extensions_mut().insert(peer);
            let handling = self.guard.check(&request, is_https).map(|()| handler(request));
            async move {
                Ok::<_, Infallible>(match handling {
                    Ok(handling) => handling.await,
                    Err(refusal) => answer(403, "text/plain", format!("{refusal}\n")),
                })
            }
        });
        let mut http = hyper::server::conn::http1::Builder::new();
        http.timer(TokioTimer::new()).header_read_timeout(HTTP_HEAD_MAX).max_buf_size(HTTP_HEAD_BYTES_MAX);
        let connection = http.serve_connection(TokioIo::new(stream), service);
        tokio::pin!(connection);

        let ended = tokio::select! {
            ended = connection.as_mut() => ended,
            () = drained(&mut draining) => {
                connection.as_mut().graceful_shutdown();
                connection.await
            }
        };
        if let Err(error) = ended {
            tracing::debug!(listener = self.name, %error, "a connection ended badly");
        }
    }
}

/// Returns when the node takes no more requests.
async fn drained(draining: &mut watch::Receiver<bool>) {
    let _ = draining.wait_for(|draining| *draining).await;
}
