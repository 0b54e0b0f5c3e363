//! Mounts the read-only Iceberg REST catalog on the HTTP port, with the console's rules of access.

mod login;

use std::path::Path;
use std::sync::Arc;

use hyper::body::Incoming;
use hyper::header::{CACHE_CONTROL, ETAG, HeaderValue, IF_NONE_MATCH};
use hyper::{Method, Request};

use andiron_broker::config::BrokerConfig;
use andiron_broker::metrics::BrokerState;
use andiron_console::{Admission, ApiError, Console};
use andiron_iceberg_metadata::catalogs::service::{Reader, Reply, Service};

use crate::console;
use crate::http::{self, Answer};
use crate::limits::{ICEBERG_LOGIN_BYTES_MAX, ICEBERG_REQUEST_TIME_MAX};
use login::{Tokens, header};

pub(crate) const PREFIX: &str = "/v1/";

const WAREHOUSE: &str = "andiron.iceberg.warehouse";
/// No table or database of Spark's warehouse has a directory of this name.
const DIRECTORY: &str = "iceberg-catalog";
const SPARK_TOKEN_HEADER: &str = "andiron-spark-token";

/// The warehouse of the catalog `iceberg`.
pub(crate) fn warehouse(config: &BrokerConfig) -> String {
    match config.settings.given(WAREHOUSE).map(str::trim).filter(|given| !given.is_empty()) {
        Some(given) => given.to_owned(),
        None => warehouse_below(&crate::spark_listener::warehouse_dir(config)),
    }
}

/// Its default, for Spark's warehouse.
pub(crate) fn warehouse_below(directory: &Path) -> String {
    directory.join(DIRECTORY).display().to_string()
}

pub(crate) struct RestCatalog {
    service: Service,
    tokens: Tokens,
}

struct User(Admission);

impl Reader for User {
    fn may_read_topic(&self, topic: &str) -> bool {
        self.0.may_read(topic)
    }

    fn may_read_all(&self) -> bool {
        self.0.has_spark_rights
    }
}

impl RestCatalog {
    pub(crate) fn new(config: &BrokerConfig) -> RestCatalog {
        RestCatalog { service: Service::new(warehouse(config)), tokens: Tokens::new() }
    }

    pub(crate) async fn answer(
        self: Arc<Self>,
        console: Option<Arc<Console>>,
        state: BrokerState,
        request: Request<Incoming>,
    ) -> Answer {
        let reply = match console {
            Some(console) => self.handle(console, request).await.unwrap_or_else(|error| refusal(&error)),
            None if state == BrokerState::Running => Reply::error(
                403,
                "the Iceberg catalog is served only by a broker with the console (andiron.console.enable)",
            ),
            None => Reply::error(503, "the broker is starting or stopping"),
        };

        let mut answer = http::answer(reply.status, "application/json", reply.body);
        answer.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
        answer.headers_mut().extend(reply.tag.and_then(|tag| Some((ETAG, tag.parse().ok()?))));
        answer
    }

    async fn handle(self: Arc<Self>, console: Arc<Console>, request: Request<Incoming>) -> Result<Reply, ApiError> {
        let is_login = request.method() == Method::POST && request.uri().path() == "/v1/oauth/tokens";
        let (request, peer) = console::receive(request, is_login.then_some(ICEBERG_LOGIN_BYTES_MAX)).await?;

        let handling = async move {
            if is_login {
                return self.tokens.log_in(&console, &request, peer).await;
            }
            let headers = request.headers();
            let credentials = if console.needs_login() { self.tokens.credentials(headers)? } else { None };
            let user = User(console.admit(headers, credentials, header(headers, SPARK_TOKEN_HEADER), peer).await?);

            let (path, query) = (request.uri().path(), request.uri().query().unwrap_or_default());
            let known_tag = header(headers, IF_NONE_MATCH.as_str());
            Ok(self.service.answer(&user, request.method().as_str(), path, query, known_tag).await)
        };
        let cancelled =
            |_| ApiError::unavailable(format!("the request was cancelled after {ICEBERG_REQUEST_TIME_MAX:?}"));
        tokio::time::timeout(ICEBERG_REQUEST_TIME_MAX, console::run(handling)).await.map_err(cancelled)??
    }
}

fn refusal(error: &ApiError) -> Reply {
    Reply::error(error.status().as_u16(), error.message())
}
