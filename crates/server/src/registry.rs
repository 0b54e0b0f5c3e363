//! The schema registry's listener: HTTP around the API that the registry crate answers from the broker's state.

mod listeners;
mod login;

use std::sync::Arc;
use std::time::{Duration, Instant};

use hyper::body::Incoming;
use hyper::header::{ACCEPT, ALLOW, CONTENT_TYPE, HeaderName, HeaderValue};
use hyper::{Method, Request};
use tokio::sync::{Semaphore, oneshot};

use andiron_broker::{Node, RegistryAnswer};
use andiron_registry::RegistryError;
use andiron_registry::limits::BODY_BYTES_MAX;
use andiron_registry::rest::{self, HttpAnswer, HttpRequest, Media, Next};

use crate::http::body::{self, BodyError};
use crate::limits::{
    REGISTRY_ANSWER_MS_MAX, REGISTRY_CATCH_UP_MAX, REGISTRY_LEADER_WAIT_MAX, REGISTRY_RETRY, REGISTRY_WORKERS_MAX,
};
use crate::{http, now_ms};
use andiron_network::run_blocking;
pub(crate) use listeners::{RegistryGate, RegistryListeners};
use login::Login;

/// The name of the registry's listener among those of Kafka.
pub const SCHEMA_REGISTRY: &str = "Schema Registry";

/// The setting of where it listens.
pub const SCHEMA_REGISTRY_LISTENERS: &str = "schema.registry.listeners";

/// What all connections share.
struct Context {
    node: Arc<Node>,
    cluster_id: String,
    login: Option<Arc<Login>>,
    /// Who parses and compares schemas: that takes a processor each.
    workers: Semaphore,
}

impl Context {
    fn new(node: &Arc<Node>, login: Option<Arc<Login>>) -> Arc<Context> {
        let workers = Semaphore::new(REGISTRY_WORKERS_MAX);
        Arc::new(Context { node: Arc::clone(node), cluster_id: node.cluster_id(), login, workers })
    }
}

async fn handle(request: Request<Incoming>, context: Arc<Context>) -> http::Answer {
    let began = Instant::now();
    let response = match body::check_length(request, BODY_BYTES_MAX) {
        Ok(request) => match context.login.as_ref().and_then(|login| login.refusal(&request)) {
            Some(refusal) => {
                body::discard(request);
                refusal
            }
            None => respond(answer(request, &context).await),
        },
        Err(error) => respond(unreadable(&error)),
    };

    context.node.metrics().record_registry_request(response.status().as_u16(), began.elapsed());
    response
}

fn respond(answer: HttpAnswer) -> http::Answer {
    let mut response = http::answer(answer.status, answer.content_type, answer.body);
    if answer.status == 405 {
        response.headers_mut().insert(ALLOW, HeaderValue::from_static("GET, POST, PUT, DELETE"));
    }
    response
}

async fn answer(request: Request<Incoming>, context: &Arc<Context>) -> HttpAnswer {
    let (request, began) = match body::read(request, BODY_BYTES_MAX).await {
        Ok(request) => (Arc::new(request), Instant::now()),
        Err(error) => return unreadable(&error),
    };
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

pub(crate) async fn catch_up(node: &Node) -> bool {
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

fn unreadable(error: &BodyError) -> HttpAnswer {
    match error {
        BodyError::TooLarge(_) => failed(RegistryError::SchemaTooLarge),
        _ => failed(RegistryError::BadRequest(error.to_string())),
    }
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
