//! The schema registry's listener: HTTP around the API that the registry crate answers from the broker's state.

use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::header::{ACCEPT, ALLOW, CONTENT_TYPE, HeaderName};
use hyper::{Method, Request, Response};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::TcpListener;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot, watch};

use andiron_broker::config::{BrokerConfig, Listener};
use andiron_broker::{Node, RegistryAnswer};
use andiron_registry::RegistryError;
use andiron_registry::limits::BODY_BYTES_MAX;
use andiron_registry::rest::{self, HttpAnswer, HttpRequest, Media, Next};

use crate::descriptors::{self, Permit};
use crate::limits::{
    REGISTRY_ANSWER_MS_MAX, REGISTRY_BODY_DRAINED_MAX, REGISTRY_BODY_MS_MAX, REGISTRY_CATCH_UP_MAX,
    REGISTRY_CONNECTIONS_MAX, REGISTRY_LEADER_WAIT_MAX, REGISTRY_RETRY, REGISTRY_WORKERS_MAX,
};
use crate::net::{self, ListenerSockets};
use crate::threads::run_blocking;
use crate::{StartError, now_ms};

/// The name of the registry's listener among those of Kafka.
pub const SCHEMA_REGISTRY: &str = "Schema Registry";

/// The setting of where it listens.
pub const SCHEMA_REGISTRY_LISTENERS: &str = "schema.registry.listeners";

/// Binds what the setting names. The port that is the default may be taken, which is told and no error.
pub(crate) fn bind(config: &BrokerConfig) -> Result<Vec<(Listener, ListenerSockets)>, StartError> {
    let is_given = config.settings.given(SCHEMA_REGISTRY_LISTENERS).is_some();
    let value = config.settings.get(SCHEMA_REGISTRY_LISTENERS).unwrap_or_default();
    let mut bound = Vec::new();
    for url in value.split(',').map(str::trim).filter(|url| !url.is_empty()) {
        let listener = listener(url)?;
        match net::bind(&listener) {
            Ok(at) => bound.push((listener, at)),
            Err(StartError::PortInUse { address, .. }) if !is_given => {
                if is_registry(listener.port) {
                    tracing::info!(%address, "another schema registry answers there; this process opens none");
                } else {
                    tracing::warn!(%address, "the port is in use; no schema registry is opened ({SCHEMA_REGISTRY_LISTENERS})");
                }
            }
            Err(error) => return Err(error),
        }
    }
    Ok(bound)
}

fn listener(url: &str) -> Result<Listener, StartError> {
    let refused = |reason: &str| StartError::Bind {
        listener: SCHEMA_REGISTRY.to_owned(),
        address: url.to_owned(),
        reason: reason.to_owned(),
    };
    let (scheme, address) = url.split_once("://").ok_or_else(|| refused("expected http://HOST:PORT"))?;
    if !scheme.eq_ignore_ascii_case("http") {
        return Err(refused("only http:// is supported"));
    }
    let (host, port) = address.trim_end_matches('/').rsplit_once(':').ok_or_else(|| refused("the port is missing"))?;
    let port = port.parse().map_err(|_| refused("not a port"))?;
    let host = match host.trim_matches(['[', ']']) {
        "0.0.0.0" | "::" | "*" => "",
        host => host,
    };
    Ok(Listener { name: SCHEMA_REGISTRY.to_owned(), host: host.to_owned(), port })
}

/// Whether what listens on this machine's port answers as a schema registry.
fn is_registry(port: u16) -> bool {
    const PATIENCE: Duration = Duration::from_millis(500);
    let answer = || -> std::io::Result<bool> {
        let mut socket = TcpStream::connect_timeout(&SocketAddr::from((Ipv4Addr::LOCALHOST, port)), PATIENCE)?;
        socket.set_read_timeout(Some(PATIENCE))?;
        socket.write_all(b"GET / HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")?;
        let mut answer = [0; 1024];
        let length = socket.read(&mut answer)?;
        Ok(String::from_utf8_lossy(&answer[..length]).contains("application/vnd.schemaregistry"))
    };
    answer().unwrap_or_default()
}

/// What all connections share.
pub(crate) struct Context {
    node: Arc<Node>,
    cluster_id: String,
    connections: Arc<Semaphore>,
    /// Who parses and compares schemas: that takes a processor each.
    workers: Arc<Semaphore>,
}

impl Context {
    pub(crate) fn new(node: &Arc<Node>) -> Arc<Context> {
        Arc::new(Context {
            node: Arc::clone(node),
            cluster_id: node.cluster_id(),
            connections: Arc::new(Semaphore::new(REGISTRY_CONNECTIONS_MAX)),
            workers: Arc::new(Semaphore::new(REGISTRY_WORKERS_MAX)),
        })
    }
}

/// Accepts connections until the node drains.
pub(crate) async fn accept(listener: TcpListener, context: Arc<Context>, mut draining: watch::Receiver<bool>) {
    loop {
        let accepted = async {
            let room = Arc::clone(&context.connections).acquire_owned().await.ok();
            (descriptors::accept(&listener, SCHEMA_REGISTRY, false).await, room)
        };
        let ((stream, _, permit), room) = tokio::select! {
            accepted = accepted => accepted,
            () = drained(&mut draining) => return,
        };
        tokio::spawn(connection(stream, Arc::clone(&context), (room, permit), draining.clone()));
    }
}

/// Returns when the node takes no more requests.
async fn drained(draining: &mut watch::Receiver<bool>) {
    let _ = draining.wait_for(|draining| *draining).await;
}

async fn connection(
    stream: tokio::net::TcpStream,
    context: Arc<Context>,
    _room: (Option<OwnedSemaphorePermit>, Permit),
    mut draining: watch::Receiver<bool>,
) {
    let _ = stream.set_nodelay(true);
    let service = hyper::service::service_fn(|request| {
        let context = Arc::clone(&context);
        async move { Ok::<_, std::convert::Infallible>(respond(answer(request, &context).await)) }
    });
    let mut http = hyper::server::conn::http1::Builder::new();
    let connection = http.timer(TokioTimer::new()).serve_connection(TokioIo::new(stream), service);
    tokio::pin!(connection);
    let ended = tokio::select! {
        ended = connection.as_mut() => ended,
        () = drained(&mut draining) => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(error) = ended {
        tracing::debug!(listener = SCHEMA_REGISTRY, %error, "a connection ended badly");
    }
}

fn respond(answer: HttpAnswer) -> Response<Full<Bytes>> {
    let (status, content_type) = (answer.status, answer.content_type);
    let mut response = Response::new(Full::new(Bytes::from(answer.body)));
    *response.status_mut() = hyper::StatusCode::from_u16(status).unwrap_or(hyper::StatusCode::INTERNAL_SERVER_ERROR);
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, hyper::header::HeaderValue::from_static(content_type));
    if status == 405 {
        headers.insert(ALLOW, hyper::header::HeaderValue::from_static("GET, POST, PUT, DELETE"));
    }
    response
}

/// Reads a body up to what the registry takes, and passes over the rest: a client that still sends would miss the answer.
async fn read(mut body: Incoming) -> Result<Vec<u8>, hyper::Error> {
    let (mut read, mut passed) = (Vec::new(), 0);
    while let Some(frame) = body.frame().await {
        let Ok(data) = frame?.into_data() else { continue };
        if read.len() <= BODY_BYTES_MAX {
            read.extend_from_slice(&data);
        } else {
            passed += data.len();
            if passed > REGISTRY_BODY_DRAINED_MAX {
                break;
            }
        }
    }
    Ok(read)
}

async fn answer(request: Request<Incoming>, context: &Arc<Context>) -> HttpAnswer {
    let (head, body) = request.into_parts();
    let body = match tokio::time::timeout(Duration::from_millis(REGISTRY_BODY_MS_MAX), read(body)).await {
        Ok(Ok(body)) => body,
        Ok(Err(error)) => return failed(RegistryError::BadRequest(error.to_string())),
        Err(_) => return failed(RegistryError::BadRequest("the body did not arrive in time".to_owned())),
    };
    let (request, began) = (Arc::new(Request::from_parts(head, body)), Instant::now());
    loop {
        let error = match attempt(&request, context, began).await {
            Ok(answer) => return answer,
            Err(error) => error,
        };
        // After an unknown outcome only DELETE is not repeated: it could remove one more version.
        let may_retry = match error {
            RegistryError::UnknownLeader(_) => true,
            RegistryError::Timeout(_) => request.method() != Method::DELETE,
            _ => false,
        };
        if !may_retry || began.elapsed() >= REGISTRY_LEADER_WAIT_MAX {
            return failed(error);
        }
        tokio::time::sleep(REGISTRY_RETRY).await;
    }
}

/// Catches up with the leader of `_schemas`, then answers from the state or makes the change.
async fn attempt(
    request: &Arc<Request<Vec<u8>>>,
    context: &Arc<Context>,
    began: Instant,
) -> Result<HttpAnswer, RegistryError> {
    let is_current = catch_up(&context.node).await;
    // A lookup is done at once; what parses schemas gets a thread.
    let routing = if request.method() == Method::GET && !request.uri().query().unwrap_or_default().contains("format") {
        decide(&borrowed(request), context)?
    } else {
        let _worker = context.workers.acquire().await;
        let (request, context) = (Arc::clone(request), Arc::clone(context));
        let decided = run_blocking(move || decide(&borrowed(&request), &context)).await;
        decided.map_err(|_| RegistryError::Store("the request could not be handled".to_owned()))??
    };
    match routing {
        Routing::Answer(answer) => {
            let stands = match answer.status {
                _ if is_current => true,
                200 => request.uri().path().starts_with("/schemas/ids/") || began.elapsed() >= REGISTRY_CATCH_UP_MAX,
                // The schema, subject or reference may only be unknown here.
                404 | 422 => false,
                _ => true,
            };
            if stands { Ok(answer) } else { Err(RegistryError::UnknownLeader("Leader not known.".to_owned())) }
        }
        Routing::Changing(media, result) => match receive(result).await {
            Err(RegistryError::UnknownLeader(_)) => {
                let (sender, answer) = oneshot::channel();
                context.node.forward_schema_request(&borrowed(request), media, |answer| drop(sender.send(answer)));
                let answer = receive(answer).await?;
                catch_up(&context.node).await;
                Ok(answer)
            }
            Err(error @ RegistryError::Timeout(_)) => Err(error),
            result => Ok(media.answer(result)),
        },
    }
}

async fn catch_up(node: &Node) -> bool {
    let (sender, succeeded) = oneshot::channel();
    node.catch_up_schemas(now_ms(), |succeeded| _ = sender.send(succeeded));
    matches!(tokio::time::timeout(REGISTRY_CATCH_UP_MAX, succeeded).await, Ok(Ok(true)))
}

async fn receive<T>(result: oneshot::Receiver<Result<T, RegistryError>>) -> Result<T, RegistryError> {
    match tokio::time::timeout(Duration::from_millis(REGISTRY_ANSWER_MS_MAX), result).await {
        Ok(Ok(result)) => result,
        Ok(Err(_)) => Err(RegistryError::Store("the node stops".to_owned())),
        Err(_) => Err(RegistryError::Timeout("the log did not take the change in time".to_owned())),
    }
}

fn borrowed(request: &Request<Vec<u8>>) -> HttpRequest<'_> {
    let header = |name: HeaderName| request.headers().get(name).and_then(|value| value.to_str().ok());
    HttpRequest {
        method: request.method().as_str(),
        path: request.uri().path(),
        query: request.uri().query().unwrap_or_default(),
        accept: header(ACCEPT),
        content_type: header(CONTENT_TYPE),
        body: request.body(),
    }
}

fn failed(error: RegistryError) -> HttpAnswer {
    Media::default().answer(Err(error))
}

enum Routing {
    Answer(HttpAnswer),
    /// The change is under way.
    Changing(Media, oneshot::Receiver<RegistryAnswer>),
}

fn decide(request: &HttpRequest<'_>, context: &Context) -> Result<Routing, RegistryError> {
    let state = context.node.schemas()?;
    Ok(match rest::route(request, &state, &context.cluster_id) {
        Next::Answer(answer) => Routing::Answer(answer),
        Next::Change(change, media) => {
            let (answered, answer) = oneshot::channel();
            context.node.change_schemas(now_ms(), change, move |reply| drop(answered.send(reply)));
            Routing::Changing(media, answer)
        }
    })
}
