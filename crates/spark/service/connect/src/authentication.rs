//! Checks the token of every call before its message is read, and closes connections that do not present it.

use std::collections::VecDeque;
use std::net::{Shutdown, SocketAddr};
use std::os::fd::AsFd as _;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::net::TcpStream;
use tokio::sync::oneshot;
use tonic::service::Interceptor;
use tonic::{Request, Status};

use andiron_engine::Engine;
use andiron_secret::are_equal;

use crate::access::Access;
use crate::limits::{UNAUTHENTICATED_CONNECTIONS_MAX, UNAUTHENTICATED_MAX};
use crate::tokens::Tokens;

#[derive(Clone)]
pub(super) struct Authenticator {
    tokens: Option<Tokens>,
    /// Knows the runs of jobs, and so their tokens, for as long as they last.
    engine: Arc<Engine>,
    /// Oldest first.
    unauthenticated: Arc<Mutex<VecDeque<Unauthenticated>>>,
}

/// A connection that is closed when this is dropped.
struct Unauthenticated {
    peer: SocketAddr,
    keep: oneshot::Sender<()>,
}

impl Authenticator {
    pub(super) fn new(tokens: Option<Tokens>, engine: Arc<Engine>) -> Self {
        Self { tokens, engine, unauthenticated: Arc::default() }
    }

    /// Closes a new connection unless one of its calls presents the token in time.
    pub(super) fn expect_token(&self, socket: &TcpStream) {
        if self.tokens.is_none() {
            return;
        }
        let (Ok(peer), Ok(socket)) = (socket.peer_addr(), socket.as_fd().try_clone_to_owned()) else { return };

        let (keep, kept) = oneshot::channel();
        tokio::spawn(async move {
            if !matches!(tokio::time::timeout(UNAUTHENTICATED_MAX, kept).await, Ok(Ok(()))) {
                let _ = std::net::TcpStream::from(socket).shutdown(Shutdown::Both);
            }
        });

        let mut unauthenticated = self.unauthenticated.lock();
        if unauthenticated.len() == UNAUTHENTICATED_CONNECTIONS_MAX {
            unauthenticated.pop_front();
        }
        unauthenticated.push_back(Unauthenticated { peer, keep });
    }

    fn access(&self, presented: &str) -> Option<Access> {
        let tokens = self.tokens.as_ref()?;
        if tokens.accepts(presented) {
            return Some(Access::Server(tokens.holder(presented)));
        }
        let (user, _) = presented.rsplit_once(':')?;
        let run = self.engine.job(user)?;
        are_equal(run.token().as_bytes(), presented.as_bytes()).then(|| Access::Run { user: user.to_owned() })
    }

    fn keep_connection(&self, peer: Option<SocketAddr>) {
        let mut unauthenticated = self.unauthenticated.lock();
        let index = unauthenticated.iter().rposition(|connection| Some(connection.peer) == peer);
        if let Some(connection) = index.and_then(|index| unauthenticated.remove(index)) {
            let _ = connection.keep.send(());
        }
    }
}

impl Interceptor for Authenticator {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        let headers = request.metadata();
        // Over TLS a browser speaks HTTP/2, but a page cannot send this type to another site without its consent.
        if !headers.get("content-type").is_some_and(|value| value.as_bytes().starts_with(b"application/grpc")) {
            return Err(Status::invalid_argument("Content-Type must be application/grpc"));
        }
        if self.tokens.is_none() {
            request.extensions_mut().insert(Access::Open);
            return Ok(request);
        }

        // PySpark 4 sends two headers if both the URL and the environment have a token. The one with fewer rights counts.
        let presented =
            headers.get_all("authorization").iter().filter_map(|value| value.to_str().ok()?.strip_prefix("Bearer "));
        let granted = presented.filter_map(|presented| self.access(presented));
        if let Some(access) = granted.min_by_key(Access::rank) {
            request.extensions_mut().insert(access);
            self.keep_connection(request.remote_addr());
            return Ok(request);
        }

        let reason = if headers.contains_key("authorization") {
            "Invalid authentication token"
        } else {
            "No authentication token provided"
        };
        tracing::info!(peer = request.remote_addr().map(tracing::field::display), reason, "Spark Connect call refused");
        Err(Status::unauthenticated(reason))
    }
}
