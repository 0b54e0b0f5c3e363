//! The routes, and how their parameters are read.

mod cluster;
mod dead_letters;
mod graph;
mod groups;
mod jobs;
mod login;
mod produce;
mod queries;
mod records;
mod replay;
mod retention;
mod schemas;
mod tier;

use std::net::SocketAddr;

use hyper::Method;
use hyper::header::CONTENT_TYPE;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::call::Call;
use crate::reply::Outcome;
use crate::{ApiError, Code, Console, Request};

pub(crate) const PREFIX: &str = "/api/v1/";

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NoParameters {}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct OfTopic {
    topic: String,
}

pub(crate) async fn route(console: &Console, request: &Request, peer: SocketAddr) -> Outcome {
    check_form(request)?;
    let (headers, path) = (request.headers(), request.uri().path());
    let route = (request.method().as_str(), path.strip_prefix(PREFIX).unwrap_or_default());
    let session = console.sessions.find(headers);

    match route {
        ("GET", "session") => return login::describe(console, &session, peer),
        ("POST", "login") => return login::log_in(console, headers, peer, parse(request)?).await,
        ("POST", "logout") => return login::replace(console, headers, peer, None),
        _ => {}
    }

    let call = &match Call::authenticate(console, session, peer).await {
        Err(error) if error.code == Code::LoginFailed => {
            console.sessions.replace(headers, None);
            return Err(Code::LoginRequired.with("the broker no longer accepts the password; log in again"));
        }
        call => call?,
    };
    match route {
        ("GET", "overview") => cluster::overview(call, parse(request)?).await,
        ("GET", "broker") => cluster::broker(call, parse(request)?).await,
        ("GET", "topics") => cluster::topics(call, parse(request)?).await,
        ("GET", "topic") => cluster::topic(call, parse(request)?).await,
        ("GET", "records") => records::page(call, parse(request)?).await,
        ("GET", "records/export") => records::export(call, parse(request)?).await,
        ("GET", "groups") => groups::list(call, parse(request)?).await,
        ("GET", "group") => groups::describe(call, parse(request)?).await,
        ("GET", "subjects") => schemas::list(call, parse(request)?).await,
        ("GET", "subject") => schemas::describe(call, parse(request)?).await,
        ("GET", "subject/diff") => schemas::diff(call, parse(request)?).await,
        ("GET", "queries") => queries::list(call, parse(request)?).await,
        ("GET", "query") => queries::describe(call, parse(request)?).await,
        ("GET", "jobs") => jobs::list(call, parse(request)?).await,
        ("GET", "job") => jobs::describe(call, parse(request)?).await,
        ("GET", "job/definition") => jobs::definition(call, parse(request)?).await,
        ("GET", "job/log") => jobs::log(call, parse(request)?).await,
        ("GET", "job/rewind") => jobs::rewind_outcome(call, parse(request)?).await,
        ("GET", "dead-letters") => dead_letters::topics(call, parse(request)?).await,
        ("GET", "dead-letters/reasons") => dead_letters::reasons(call, parse(request)?).await,
        ("GET", "graph") => graph::draw(call, parse(request)?).await,

        ("POST", "login/spark") => login::present_token(call, headers, parse(request)?),
        ("POST", "subject/check") => schemas::check(call, parse(request)?).await,
        // A read-only console still has the dry runs.
        ("POST", "group/reset") => groups::reset(call, parse(request)?).await,
        ("POST", "job/rewind") => jobs::rewind(call, parse(request)?).await,
        ("POST", "dead-letters/replay") => replay::run(call, parse(request)?).await,
        ("POST", "topics") => cluster::create_topic(call.require_writable()?, parse(request)?).await,
        ("POST", "job/stop") => jobs::stop(call.require_writable()?, parse(request)?).await,
        ("POST", "job/start") => jobs::start(call.require_writable()?, parse(request)?).await,
        ("POST", "job/remove") => jobs::remove(call.require_writable()?, parse(request)?).await,
        ("POST", "group/delete") => groups::delete(call.require_writable()?, parse(request)?).await,
        ("POST", "records") => produce::send(call.require_writable()?, parse(request)?).await,
        ("POST", "query/stop") => queries::stop(call.require_writable()?, parse(request)?).await,
        ("POST", "sql") => queries::sql(call.require_writable()?, parse(request)?).await,
        (method, _) => Err(Code::NotFound.with(format!("there is no route {method} {path}"))),
    }
}

/// A page of another site cannot send JSON without a preflight request, which is never granted.
fn check_form(request: &Request) -> Result<(), ApiError> {
    let content_type = request.headers().get(CONTENT_TYPE).and_then(|value| value.to_str().ok()?.split(';').next());
    let is_json = content_type.is_some_and(|name| name.trim().eq_ignore_ascii_case("application/json"));

    match *request.method() {
        Method::GET => Ok(()),
        Method::POST if !is_json => Err(Code::NotJson.with("a POST needs Content-Type: application/json")),
        Method::POST if request.uri().query().is_some() => {
            Err(ApiError::invalid("a POST takes its parameters in the body"))
        }
        Method::POST => Ok(()),
        _ => Err(Code::MethodNotAllowed.with("only GET and POST are supported")),
    }
}

fn parse<T: DeserializeOwned>(request: &Request) -> Result<T, ApiError> {
    let (query, body) = (request.uri().query().unwrap_or_default(), request.body());
    let parsed = match *request.method() {
        Method::GET => serde_urlencoded::from_str(query).map_err(|error| error.to_string()),
        _ => serde_json::from_slice(body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body))
            .map_err(|error| error.to_string()),
    };
    parsed.map_err(|reason| ApiError::invalid(format!("invalid parameters: {reason}")))
}

fn limit(given: Option<usize>, default: usize, max: usize) -> Result<usize, ApiError> {
    let limit = Some(given.unwrap_or(default)).filter(|limit| (1..=max).contains(limit));
    limit.ok_or_else(|| ApiError::invalid(format!("limit must be from 1 to {max}")))
}

/// An offset or timestamp. ListOffsets would give a negative timestamp a special meaning.
fn position(name: &str, value: Option<i64>) -> Result<i64, ApiError> {
    value.filter(|value| *value >= 0).ok_or_else(|| ApiError::invalid(format!("{name} must be given, and at least 0")))
}
