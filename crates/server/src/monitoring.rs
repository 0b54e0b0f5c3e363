//! The HTTP port of a node: `/metrics`, `/livez`, `/readyz`, `/insync`, the console and the Iceberg catalog. It answers from before
//! the logs are opened until after they are closed.

mod process;

use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use hyper::body::Incoming;
use hyper::header::{ALLOW, HeaderValue};
use hyper::{Method, Request};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use andiron_broker::Node;
use andiron_broker::config::BrokerConfig;
use andiron_broker::metrics::{BrokerState, Exposition, Labels};
use andiron_console::Console;
use andiron_security::tls::ClientAuth;

use crate::http::{self, Answer, HttpServer};
use crate::limits::MONITORING_BODY_BYTES_MAX;
use crate::ports::PortTls;
use crate::{Address, StartError, console, now_ms, sockets};
use andiron_network::run_blocking;
use process::Process;

/// The setting of where the port listens.
pub(crate) const HTTP_LISTENERS: &str = "andiron.http.listeners";

const NAME: &str = "HTTP";
/// A browser holds up to six, and health checks must still get one.
const CONNECTIONS_MAX: usize = 256;
/// A scrape goes on without a source that takes longer.
const SOURCE_WAIT_MAX: Duration = Duration::from_secs(2);

const TEXT: &str = "text/plain; charset=utf-8";
const PROMETHEUS_TEXT: &str = "text/plain; version=0.0.4; charset=utf-8";

type Source = Box<dyn Fn() -> BoxFuture<'static, String> + Send>;

/// The open port. Dropping this closes it.
pub struct Monitoring {
    /// Where it listens.
    pub addresses: Vec<Address>,
    /// Where it serves the console.
    pub console_urls: Vec<String>,
    pub(crate) listeners: Vec<Arc<HttpListener>>,
    routes: Arc<Routes>,
    closing: watch::Sender<bool>,
    accepting: Vec<JoinHandle<()>>,
}

/// One URL of the port.
pub(crate) struct HttpListener {
    pub(crate) address: Address,
    pub(crate) is_loopback: bool,
    pub(crate) is_https: bool,
    pub(crate) needs_certificate: bool,
    pub(crate) console: OnceLock<Arc<Console>>,
}

struct Routes {
    /// Weak, so that an open connection does not keep the log directories locked.
    node: OnceLock<Weak<Node>>,
    /// The state while there is no `node`.
    state: Mutex<BrokerState>,
    sources: Mutex<Vec<Source>>,
    /// Locked during a scrape, so that any number of clients occupy one thread.
    process: Arc<tokio::sync::Mutex<Process>>,
    #[cfg(feature = "spark")]
    iceberg: Arc<crate::iceberg::RestCatalog>,
}

impl Monitoring {
    /// Starts to answer. A default port that is in use is no error, because several nodes may share a machine.
    pub(crate) fn open(config: &BrokerConfig) -> Result<Monitoring, StartError> {
        let process = Arc::new(Process::new().into());
        let state = Mutex::new(BrokerState::Recovery);
        let routes = Arc::new(Routes {
            node: OnceLock::new(),
            state,
            sources: Mutex::default(),
            process,
            #[cfg(feature = "spark")]
            iceberg: Arc::new(crate::iceberg::RestCatalog::new(config)),
        });
        let (server, closing) =
            (HttpServer::new(NAME, config, CONNECTIONS_MAX, Console::has_path), watch::Sender::new(false));
        let (mut listeners, mut accepting) = (Vec::new(), Vec::new());

        for url in config.settings.list(HTTP_LISTENERS) {
            let (mut listener, is_https) = http::listener(NAME, &url)?;
            if listener.port != 0 {
                listener.port = listener.port.saturating_add(config.http_port_offset);
            }
            let client_auth = is_https.then(|| client_auth(config)).transpose()?;
            let needs_certificate = matches!(client_auth, Some(ClientAuth::Required));
            let tls =
                client_auth.map(|client_auth| PortTls::new(config, "andiron.http.", client_auth, &[])).transpose()?;
            let bound = match sockets::bind(&listener) {
                Err(StartError::PortInUse { address, .. }) if config.settings.given(HTTP_LISTENERS).is_none() => {
                    tracing::info!(%address, "the port is in use; this node serves no metrics or console ({HTTP_LISTENERS})");
                    continue;
                }
                bound => bound?,
            };

            let (address, is_loopback) = (crate::node::address(&listener, &bound), bound.is_loopback());
            let listener =
                Arc::new(HttpListener { address, is_loopback, is_https, needs_certificate, console: OnceLock::new() });
            listeners.push(Arc::clone(&listener));
            for socket in bound.sockets {
                let socket = tokio::net::TcpListener::from_std(socket).map_err(StartError::Socket)?;
                let (server, routes, listener) = (Arc::clone(&server), Arc::clone(&routes), Arc::clone(&listener));
                let handler = move |request| Arc::clone(&routes).answer(request, listener.console.get().cloned());
                accepting.push(tokio::spawn(server.accept(socket, tls.clone(), handler, closing.subscribe())));
            }
        }
        let addresses = listeners.iter().map(|listener| listener.address.clone()).collect();
        Ok(Monitoring { addresses, console_urls: Vec::new(), listeners, routes, closing, accepting })
    }

    /// Reports on this node from now on.
    pub(crate) fn attach(&self, node: &Arc<Node>) {
        self.routes.node.get_or_init(|| Arc::downgrade(node));
    }

    /// Sets the state of a node without Kafka.
    #[cfg(feature = "spark")]
    pub(crate) fn set_state(&self, state: BrokerState) {
        *self.routes.state.lock() = state;
    }

    /// Appends the text of `source`, which must be in Prometheus' format, to every scrape.
    pub fn add_source<F: Future<Output = String> + Send + 'static>(&self, source: impl Fn() -> F + Send + 'static) {
        self.routes.sources.lock().push(Box::new(move || Box::pin(source())));
    }

    /// Returns when the port is free and no scrape holds the node.
    pub(crate) async fn close(self) {
        self.closing.send_replace(true);
        join_all(self.accepting).await;
        drop(self.routes.process.lock().await);
    }
}

fn client_auth(config: &BrokerConfig) -> Result<ClientAuth, StartError> {
    const CLIENT_AUTH: &str = "andiron.http.ssl.client.auth";
    match config.settings.given(CLIENT_AUTH).map(|value| value.trim().to_lowercase()).as_deref() {
        None | Some("none") => Ok(ClientAuth::None),
        Some("required") => Ok(ClientAuth::Required),
        Some(_) => Err(StartError::Protection(format!("{CLIENT_AUTH} must be none or required"))),
    }
}

impl Routes {
    async fn answer(self: Arc<Self>, request: Request<Incoming>, console: Option<Arc<Console>>) -> Answer {
        #[cfg(feature = "spark")]
        if request.uri().path().starts_with(crate::iceberg::PREFIX) {
            return Arc::clone(&self.iceberg).answer(console, self.state(), request).await;
        }
        if let Some(console) = console.filter(|_| Console::has_path(request.uri().path())) {
            return console::answer(console, request).await;
        }
        let request = match http::body::check_length(request, MONITORING_BODY_BYTES_MAX) {
            Ok(request) => request,
            Err(error) => return http::answer(413, TEXT, format!("{error}\n")),
        };
        if ![Method::GET, Method::HEAD].contains(request.method()) {
            let mut answer = http::answer(405, TEXT, "only GET and HEAD are supported\n");
            answer.headers_mut().insert(ALLOW, HeaderValue::from_static("GET, HEAD"));
            return answer;
        }

        let state = self.state();
        let health = |is_good| http::answer(if is_good { 200 } else { 503 }, TEXT, describe(state));
        match request.uri().path() {
            "/livez" => health(state != BrokerState::NotRunning),
            "/readyz" => health(state == BrokerState::Running),
            "/insync" => self.in_sync(state),
            "/metrics" => self.scrape().await,
            _ => http::answer(404, TEXT, "not found; this port serves /metrics, /livez, /readyz and /insync\n"),
        }
    }

    fn state(&self) -> BrokerState {
        match self.node.get().map(Weak::upgrade) {
            None => *self.state.lock(),
            Some(None) => BrokerState::ShuttingDown,
            Some(Some(node)) => node.broker_state(),
        }
    }

    /// A running broker has applied its own registration, so its image has no ISR from before its restart.
    fn in_sync(&self, state: BrokerState) -> Answer {
        if state != BrokerState::Running {
            return http::answer(503, TEXT, describe(state));
        }
        let node = self.node.get().and_then(Weak::upgrade);
        if node.as_ref().is_some_and(|node| node.quorum_status().is_out_of_space) {
            return http::answer(503, TEXT, "no space for the metadata log\n");
        }
        match node.map_or(0, |node| replicas_out_of_sync(&node)) {
            0 => http::answer(200, TEXT, "in sync\n"),
            count => http::answer(503, TEXT, format!("replicas out of sync: {count}\n")),
        }
    }

    async fn scrape(self: Arc<Self>) -> Answer {
        let mut process = Arc::clone(&self.process).lock_owned().await;
        let others = join_all(self.sources.lock().iter().map(|source| tokio::time::timeout(SOURCE_WAIT_MAX, source())));
        let own = run_blocking(move || self.collect(&mut process));

        match tokio::join!(own, others) {
            (Ok(mut text), others) => {
                text.extend(others.into_iter().flatten());
                http::answer(200, PROMETHEUS_TEXT, text)
            }
            (Err(_), _) => http::answer(500, TEXT, "the metrics could not be collected\n"),
        }
    }

    fn collect(&self, process: &mut Process) -> String {
        let mut out = Exposition::with_capacity(process.scrape_bytes * 9 / 8);
        out.gauge("andiron_ready", "1 if /readyz answers 200.").value(u8::from(self.state() == BrokerState::Running));
        process.write(&mut out);

        if let Some(node) = self.node.get().and_then(Weak::upgrade) {
            let labels = Labels::of("cluster_id", node.cluster_id()).and("node_id", node.config().node_id);
            out.gauge("andiron_node_info", "Identifies the node.")
                .series([(labels.and("version", env!("CARGO_PKG_VERSION")), 1)]);
            node.write_metrics(&mut out, now_ms());
        }
        let text = out.into_text();
        process.scrape_bytes = text.len();
        text
    }
}

/// Leaves out the replicas that a reassignment is adding, since their partitions are complete without them.
fn replicas_out_of_sync(node: &Node) -> usize {
    let id = node.config().node_id;
    let image = node.image();
    let partitions = image.topics().flat_map(|topic| &topic.partitions);
    let own =
        partitions.filter(|partition| partition.replicas.contains(&id) && !partition.adding_replicas.contains(&id));
    own.filter(|partition| !partition.isr.contains(&id)).count()
}

fn describe(state: BrokerState) -> &'static str {
    match state {
        BrokerState::NotRunning => "failed\n",
        BrokerState::Starting => "waiting for the controller quorum\n",
        BrokerState::Recovery => "loading logs\n",
        BrokerState::Running => "running\n",
        BrokerState::PendingControlledShutdown | BrokerState::ShuttingDown => "stopping\n",
    }
}
