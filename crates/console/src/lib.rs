//! The web console: its page, and the JSON API of docs/reference/console-api.md, as a function from a request to a
//! response.
//!
//! For each request the console is a new Kafka client with the user's password, so the brokers authenticate and authorize
//! it like any other. Nothing runs between requests.

mod admission;
mod api;
mod assets;
mod call;
mod datasets;
mod error;
pub mod host;
mod inventory;
pub mod limits;
mod rates;
mod records;
mod registry;
mod reply;
mod sessions;

use std::net::SocketAddr;
use std::sync::Arc;

use futures::future::BoxFuture;
use hyper::{HeaderMap, Method};
use tokio::sync::Semaphore;

pub use admission::Admission;
pub use error::{ApiError, Code};
use host::{Broker, Engine};
use limits::{BODY_BYTES_MAX, LOGIN_BODY_BYTES_MAX, REQUEST_TIME_MAX, SCANS_MAX};
pub use reply::{Exact, Reply, without_formula};

type Request = hyper::Request<Vec<u8>>;

/// How the console is served on one HTTP listener.
pub struct Options {
    pub port: u16,
    pub is_loopback: bool,
    pub is_https: bool,
    pub is_read_only: bool,
    pub needs_login: bool,
    /// Whether Kafka's clients need TLS.
    pub needs_tls: bool,
    /// Why the API is not served on this listener. The page is, and shows the reason.
    pub refusal: Option<String>,
}

/// The console of one HTTP listener.
pub struct Console {
    options: Options,
    broker: Box<dyn Broker>,
    engine: Option<Arc<dyn Engine>>,
    sessions: sessions::Sessions,
    rates: rates::Rates,
    cursors: records::Cursors,
    scans: Arc<Semaphore>,
}

impl Console {
    pub fn new(options: Options, broker: Box<dyn Broker>, engine: Option<Arc<dyn Engine>>) -> Console {
        let (sessions, scans) = (sessions::Sessions::new(&options), Arc::new(Semaphore::new(SCANS_MAX)));
        Console { options, broker, engine, sessions, scans, rates: Default::default(), cursors: Default::default() }
    }

    pub fn has_path(path: &str) -> bool {
        path.starts_with(api::PREFIX) || assets::find(path).is_some()
    }

    /// The caller refuses a request with a longer body.
    pub fn body_bytes_max(&self, headers: &HeaderMap) -> usize {
        let is_admitted = !self.options.needs_login || self.sessions.find(headers).credentials.is_some();
        if is_admitted && self.options.refusal.is_none() { BODY_BYTES_MAX } else { LOGIN_BODY_BYTES_MAX }
    }

    /// Answers a request whose `Host` and `Origin` the caller has checked. This can keep its thread busy for seconds.
    pub fn handle(&self, request: Request, peer: SocketAddr) -> BoxFuture<'_, Reply> {
        Box::pin(self.reply(request, peer))
    }

    async fn reply(&self, request: Request, peer: SocketAddr) -> Reply {
        let outcome = match (assets::find(request.uri().path()), self.check_served(request.headers())) {
            (Some(file), _) if [Method::GET, Method::HEAD].contains(request.method()) => Ok(file),
            (Some(_), _) => Err(Code::MethodNotAllowed.with("only GET and HEAD are supported")),
            (None, Err(refusal)) => Err(refusal),
            (None, Ok(())) => {
                let cancelled =
                    |_| Err(ApiError::unavailable(format!("the request was cancelled after {REQUEST_TIME_MAX:?}")));
                tokio::time::timeout(REQUEST_TIME_MAX, api::route(self, &request, peer)).await.unwrap_or_else(cancelled)
            }
        };
        outcome.unwrap_or_else(ApiError::into_reply)
    }

    /// Fails if the request came in a way that protects it less than Kafka's listeners do.
    fn check_served(&self, headers: &HeaderMap) -> Result<(), ApiError> {
        match &self.options.refusal {
            Some(refusal) => Err(Code::NotServed.with(refusal)),
            None if self.options.needs_login && self.options.needs_tls && was_in_clear(headers) => {
                Err(Code::NotServed.with("the proxy must be reached by https://, because Kafka's clients need TLS"))
            }
            None => Ok(()),
        }
    }
}

/// Whether a proxy reports that it has received the request without TLS.
fn was_in_clear(headers: &HeaderMap) -> bool {
    let has = |name: &str, wanted: &str| {
        let lines = headers.get_all(name).iter().filter_map(|line| line.to_str().ok());
        lines
            .flat_map(|line| line.split([',', ';']))
            .any(|part| part.trim().replace('"', "").eq_ignore_ascii_case(wanted))
    };
    has("x-forwarded-proto", "http") || has("forwarded", "proto=http")
}
