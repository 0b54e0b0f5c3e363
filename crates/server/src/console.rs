//! Mounts the web console on the HTTP port.

mod access;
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

use andiron_console::host::Engine;
use andiron_console::{ApiError, Code, Console, Reply};

use crate::http::body::BodyError;
use crate::http::{self, Answer};
use crate::limits::CONSOLE_THREADS;
use crate::monitoring::Monitoring;
use crate::registry::RegistryGate;
use access::Demands;
pub(crate) use access::choose_listener;
use andiron_network::listener::{Context, LocalListener};
use broker::LocalBroker;
#[cfg(feature = "spark")]
pub(crate) use engine::LocalEngine;

/// Started by the first request. A search must not occupy the threads that serve Kafka's clients.
static THREADS: LazyLock<std::io::Result<Runtime>> = LazyLock::new(|| {
    Builder::new_multi_thread().worker_threads(CONSOLE_THREADS).thread_name("andiron-console").enable_all().build()
});

/// Gives each HTTP listener its console, as a client of `kafka`, which is one of `listeners`. The task ends when the node drains.
pub(crate) fn mount(
    monitoring: &mut Monitoring,
    (listeners, kafka): (&[Context], &Context),
    registry: &RegistryGate,
    engine: Option<Arc<dyn Engine>>,
) -> JoinHandle<()> {
    let (demands, (local, accepting)) = (Demands::new(listeners, kafka), LocalListener::open(kafka.clone()));
    for http in &monitoring.listeners {
        let options = demands.options(http);
        let url = format!("{}://{}/", if http.is_https { "https" } else { "http" }, http.address.authority());
        match &options.refusal {
            Some(reason) => tracing::info!(url, "no console is served there: {reason}"),
            None => monitoring.console_urls.push(url),
        }
        let broker = Box::new(LocalBroker::new(kafka, local.clone(), registry.clone()));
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
    let bytes_max = console.body_bytes_max(request.headers());
    let (request, peer) = receive(request, Some(bytes_max)).await?;
    run(async move { console.handle(request, peer).await }).await
}

/// A request and the client's address. Without `bytes_max` the body is passed over.
pub(crate) async fn receive(
    request: Request<Incoming>,
    bytes_max: Option<usize>,
) -> Result<(Request<Vec<u8>>, SocketAddr), ApiError> {
    let peer = request.extensions().get::<SocketAddr>().copied();
    let peer = peer.ok_or_else(|| ApiError::unavailable("the client's address is unknown"))?;
    let Some(bytes_max) = bytes_max else { return Ok((http::body::without_body(request), peer)) };
    let request = http::body::read(request, bytes_max).await.map_err(|error| match error {
        BodyError::TooLarge(_) => Code::TooLarge.with(error),
        _ => ApiError::invalid(error),
    })?;
    Ok((request, peer))
}

/// Handles a request on the console's threads.
pub(crate) async fn run<T: Send + 'static>(handling: impl Future<Output = T> + Send + 'static) -> Result<T, ApiError> {
    // The set cancels the task when the client disconnects.
    let (mut task, threads) = (JoinSet::new(), THREADS.as_ref().map_err(ApiError::unavailable)?);
    task.spawn_on(handling, threads.handle());
    task.join_next().await.and_then(Result::ok).ok_or_else(|| ApiError::unavailable("the request could not be handled"))
}
