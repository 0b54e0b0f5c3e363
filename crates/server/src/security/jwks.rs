//! The key set of OAUTHBEARER, from a file or an identity provider. A login fetches it again if it is old or lacks the
//! token's key. While that fails, the last keys stay in use.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Mutex, RwLock};

use andiron_client::http::HttpServer;
use andiron_security::jaas::LoginModule;
use andiron_security::jwt::KeySet;

use super::{Scope, read_text};

pub(super) const URL: &str = "sasl.oauthbearer.jwks.endpoint.url";

/// Half of the time for a login.
const FETCH_TIME_MAX: Duration = Duration::from_secs(5);

pub(crate) struct KeySource {
    pub(super) keys: Arc<RwLock<KeySet>>,
    location: Location,
    age_max: Duration,
    backoff: (Duration, Duration),
    fetched: Mutex<Option<Instant>>,
    /// The end of the last attempt and the pause after it. Locked during a fetch.
    attempt: tokio::sync::Mutex<(Instant, Duration)>,
}

enum Location {
    File(String),
    /// With what follows the server's path: a final slash and the query.
    Http(Box<HttpServer>, String),
}

impl KeySource {
    /// A file must be there. A provider may come up later. Its `ssl.*` are options of the login module.
    pub(super) fn open(scope: Scope<'_>, module: &LoginModule) -> Result<Arc<KeySource>, String> {
        let (url, invalid) = (scope.get(URL), |reason| format!("{reason} ({URL})"));
        let location = match url.strip_prefix("file:") {
            Some(path) => {
                let path = percent_encoding::percent_decode_str(path).decode_utf8_lossy().into_owned();
                read_file(&path).map_err(invalid)?;
                Location::File(path)
            }
            None => {
                let server =
                    HttpServer::new(&url, "application/json", None, |key| module.option(key).map(str::to_owned));
                let base = url.split('?').next().unwrap_or_default().trim_end_matches('/');
                Location::Http(Box::new(server.map_err(invalid)?), url[base.len()..].to_owned())
            }
        };

        let source = Arc::new(KeySource {
            keys: Arc::default(),
            location,
            age_max: scope.millis("sasl.oauthbearer.jwks.endpoint.refresh.ms"),
            backoff: (
                scope.millis("sasl.oauthbearer.jwks.endpoint.retry.backoff.ms"),
                scope.millis("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms"),
            ),
            fetched: Mutex::default(),
            attempt: tokio::sync::Mutex::new((Instant::now(), Duration::ZERO)),
        });
        let first = Arc::clone(&source);
        tokio::spawn(async move { first.fetch().await });
        Ok(source)
    }

    /// Fetches the keys if they are old, and returns whether there are any.
    pub(crate) async fn refresh(&self) -> bool {
        let is_file = matches!(self.location, Location::File(_));
        if is_file || self.fetched.lock().is_none_or(|at| at.elapsed() >= self.age_max) {
            self.fetch().await;
        }
        self.fetched.lock().is_some()
    }

    /// Any client can cause a fetch, so the pauses between those that bring nothing new grow.
    pub(crate) async fn fetch(&self) {
        let mut attempt = self.attempt.lock().await;
        let (last, mut pause) = *attempt;
        let keys = match &self.location {
            Location::File(path) => read_file(path),
            Location::Http(..) if last.elapsed() < pause => return,
            Location::Http(server, rest) => download(server, rest).await,
        };

        match keys {
            Ok(keys) => {
                if *self.keys.read() != keys {
                    (*self.keys.write(), pause) = (keys, Duration::ZERO);
                }
                *self.fetched.lock() = Some(Instant::now());
            }
            Err(reason) => tracing::warn!("cannot get the keys of OAUTHBEARER: {reason} ({URL})"),
        }
        *attempt = (Instant::now(), pause.saturating_mul(2).max(self.backoff.0).min(self.backoff.1));
    }
}

fn read_file(path: &str) -> Result<KeySet, String> {
    KeySet::parse(read_text(path)?.as_bytes())
}

async fn download(server: &HttpServer, rest: &str) -> Result<KeySet, String> {
    match tokio::time::timeout(FETCH_TIME_MAX, server.ask(rest, None)).await.map_err(|_| "no response in time")?? {
        (200, body) => KeySet::parse(&body),
        (status, _) => Err(format!("{} responds with status {status}", server.authority())),
    }
}
