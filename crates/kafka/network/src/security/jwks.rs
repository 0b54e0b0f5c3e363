//! The key set of OAUTHBEARER, from a file or an identity provider. It is fetched again in the background, and by a
//! login whose key it lacks. While that fails, the last keys stay in use.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use parking_lot::RwLock;

use andiron_backoff::Backoff;
use andiron_http::HttpServer;
use andiron_security::jaas::LoginModule;
use andiron_security::jwt::KeySet;

use super::{Scope, read_text};

pub(super) const URL: &str = "sasl.oauthbearer.jwks.endpoint.url";

/// Half of the time for a login.
const FETCH_TIME_MAX: Duration = Duration::from_secs(5);

/// The shortest time between two refreshes, whatever the settings say.
const REFRESH_PAUSE_MIN: Duration = Duration::from_millis(100);

pub(crate) struct KeySource {
    pub(super) keys: Arc<RwLock<KeySet>>,
    location: Location,
    age_max: Duration,
    backoff: Backoff,
    has_keys: AtomicBool,
    /// The end of the last attempt, and the attempts since the keys last changed. Locked during a fetch.
    attempt: tokio::sync::Mutex<(Instant, u32)>,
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
            backoff: Backoff::new(
                scope.number("sasl.oauthbearer.jwks.endpoint.retry.backoff.ms"),
                scope.number("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms"),
            ),
            has_keys: AtomicBool::new(false),
            attempt: tokio::sync::Mutex::new((Instant::now(), 0)),
        });
        if matches!(source.location, Location::Http(..)) {
            tokio::spawn(refresh(Arc::downgrade(&source)));
        }
        Ok(source)
    }

    /// Whether a login has keys to check a token with. It waits for the provider only until that has responded once.
    pub(crate) async fn has_keys(&self) -> bool {
        if matches!(self.location, Location::File(_)) || !self.has_keys.load(Ordering::Acquire) {
            self.fetch().await;
        }
        self.has_keys.load(Ordering::Acquire)
    }

    /// Any client can cause a fetch, so the pauses between those that bring nothing new grow.
    pub(crate) async fn fetch(&self) {
        let mut attempt = self.attempt.lock().await;
        let (last, attempts) = *attempt;
        if matches!(self.location, Location::Http(..)) && last.elapsed() < self.backoff.after(attempts) {
            return;
        }
        let attempts = if self.load().await == Some(true) { 1 } else { attempts.saturating_add(1) };
        *attempt = (Instant::now(), attempts);
    }

    /// Returns whether the keys have changed, or `None` after a failure.
    async fn load(&self) -> Option<bool> {
        let keys = match &self.location {
            Location::File(path) => read_file(path),
            Location::Http(server, rest) => download(server, rest).await,
        };
        let keys =
            keys.inspect_err(|reason| tracing::warn!("cannot get the keys of OAUTHBEARER: {reason} ({URL})")).ok()?;
        let has_changed = *self.keys.read() != keys;
        *self.keys.write() = keys;
        self.has_keys.store(true, Ordering::Release);
        Some(has_changed)
    }
}

/// Fetches the keys until their listener is closed.
async fn refresh(source: Weak<KeySource>) {
    while let Some(source) = source.upgrade() {
        let mut attempt = source.attempt.lock().await;
        let pause =
            if source.load().await.is_some() { source.age_max } else { source.age_max.min(source.backoff.max()) };
        // The logins that have waited for this attempt make no other.
        *attempt = (Instant::now(), attempt.1.max(1));
        drop(attempt);
        drop(source);
        tokio::time::sleep(pause.max(REFRESH_PAUSE_MIN)).await;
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
