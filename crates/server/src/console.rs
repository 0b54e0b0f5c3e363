//! Mounts the web console on the HTTP port, and decides where and for whom it is served.

mod broker;
#[cfg(feature = "spark")]
mod engine;
#[cfg(feature = "spark")]
mod progress;

use std::net::SocketAddr;
use std::sync::{Arc, LazyLock};

use hyper::Request;
use hyper::body::Incoming;
use tokio::runtime::{Builder, Runtime};
use tokio::task::{JoinHandle, JoinSet};

use andiron_broker::config::BrokerConfig;
use andiron_console::host::Engine;
use andiron_console::{ApiError, Console, Options, Reply};

use crate::http::{self, Answer};
use crate::limits::CONSOLE_THREADS;
use crate::monitoring::{HttpListener, Monitoring};
use crate::security::ListenerSecurity;
use crate::{StartError, net};
use broker::LocalBroker;
#[cfg(feature = "spark")]
pub(crate) use engine::LocalEngine;

const LISTENER_NAME: &str = "andiron.console.listener.name";

/// Started by the first request. A search must not occupy the threads that serve Kafka's clients.
static THREADS: LazyLock<std::io::Result<Runtime>> = LazyLock::new(|| {
    Builder::new_multi_thread().worker_threads(CONSOLE_THREADS).thread_name("andiron-console").enable_all().build()
});

/// The index of the Kafka listener whose users the console has, or `None` if it is off. `secured` is in the order of the listeners.
pub(crate) fn choose_listener(
    config: &BrokerConfig,
    secured: &[ListenerSecurity],
) -> Result<Option<usize>, StartError> {
    if !config.is_broker || !config.settings.bool("andiron.console.enable") {
        return Ok(None);
    }
    let wanted = config.settings.given(LISTENER_NAME).map(str::trim).filter(|name| !name.is_empty());
    let candidates = config.listeners.iter().enumerate().filter(|(_, listener)| {
        !config.is_controller_listener(&listener.name)
            && wanted.is_none_or(|name| name.eq_ignore_ascii_case(&listener.name))
    });
    let chosen = candidates.map(|(index, _)| index).min_by_key(|index| Login::of(&secured[*index]));
    match (chosen, wanted) {
        (None, Some(name)) => {
            Err(StartError::Protection(format!("{LISTENER_NAME}={name} names no listener of this broker")))
        }
        _ => Ok(chosen),
    }
}

/// How a browser's user can become a client of a Kafka listener, in the order of preference.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Login {
    Password,
    Anonymous,
    /// It takes a certificate or a token. Other brokers would take the node's own certificate for the user's.
    Unsupported,
}

impl Login {
    fn of(security: &ListenerSecurity) -> Login {
        match (&security.sasl, &security.tls) {
            (Some(sasl), _) if sasl.password_methods().next().is_some() => Login::Password,
            (None, None) => Login::Anonymous,
            _ => Login::Unsupported,
        }
    }
}

/// Why an HTTP listener would protect the broker less than its Kafka listener does.
fn refusal(kafka: &net::Context, http: &HttpListener) -> Option<String> {
    let name = &kafka.listener;
    let client_auth = kafka.node.config().settings.of_listener(name, "ssl.client.auth");
    let needs = match Login::of(&kafka.security) {
        Login::Unsupported => {
            return Some(format!("the console needs a Kafka listener with PLAIN or SCRAM, which {name} is not"));
        }
        _ if http.is_loopback => return None,
        Login::Anonymous => "a login, and so a Kafka listener with PLAIN or SCRAM".to_owned(),
        Login::Password if kafka.security.tls.is_none() => return None,
        Login::Password if !http.is_https => format!("https://, because the listener {name} has TLS"),
        Login::Password if client_auth.as_deref() == Some("required") && !http.needs_certificate => {
            format!("andiron.http.ssl.client.auth=required, because the listener {name} requires certificates")
        }
        Login::Password => return None,
    };
    Some(format!("beyond loopback the console needs {needs}"))
}

/// Gives each HTTP listener its console. The task ends when the node drains.
pub(crate) fn mount(
    monitoring: &mut Monitoring,
    kafka: &net::Context,
    engine: Option<Arc<dyn Engine>>,
) -> JoinHandle<()> {
    let (local, accepting) = net::LocalListener::open(kafka.clone());
    for http in &monitoring.listeners {
        let options = Options {
            port: http.address.port,
            is_loopback: http.is_loopback,
            is_https: http.is_https,
            is_read_only: kafka.node.config().settings.bool("andiron.console.read.only"),
            needs_login: Login::of(&kafka.security) != Login::Anonymous,
            refusal: refusal(kafka, http),
        };
        let url = format!("{}://{}/", if http.is_https { "https" } else { "http" }, http.address.authority());
        match &options.refusal {
            Some(reason) => tracing::info!(url, "no console is served there: {reason}"),
            None => monitoring.console_urls.push(url),
        }
        let broker = Box::new(LocalBroker::new(kafka, local.clone()));
        http.console.get_or_init(|| Arc::new(Console::new(options, broker, engine.clone())));
    }
    accepting
}

pub(crate) async fn answer(console: Arc<Console>, request: Request<Incoming>) -> Answer {
    let (head, body) = handle(console, request).await.unwrap_or_else(ApiError::into_reply).into_parts();
    let mut answer = http::answer(head.status.as_u16(), "application/json", body);
    answer.headers_mut().extend(head.headers);
    answer
}

async fn handle(console: Arc<Console>, request: Request<Incoming>) -> Result<Reply, ApiError> {
    let (head, body) = request.into_parts();
    let peer =
        *head.extensions.get::<SocketAddr>().ok_or_else(|| ApiError::unavailable("the client's address is unknown"))?;
    let body = http::read_body(body, console.body_bytes_max(&head.headers)).await.map_err(ApiError::invalid)?;

    // The set cancels the task when the client disconnects.
    let (mut task, threads) = (JoinSet::new(), THREADS.as_ref().map_err(ApiError::unavailable)?);
    task.spawn_on(async move { console.handle(Request::from_parts(head, body), peer).await }, threads.handle());
    task.join_next().await.and_then(Result::ok).ok_or_else(|| ApiError::unavailable("the request could not be handled"))
}
