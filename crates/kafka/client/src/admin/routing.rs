//! Routing, retries and timeouts of admin requests.

use std::sync::Arc;
use std::time::Duration;

use andiron_protocol::error::ErrorCode;
use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::FindCoordinatorRequest;
use bytes::Bytes;
use futures::future::BoxFuture;
use tokio::time::Instant;

use super::{Admin, Refusal};
use crate::client::Client;
use crate::cluster::BrokerInfo;
use crate::coordinator::CoordinatorType;
use crate::error::{AdminError, Determinacy, MetadataError};
use crate::pool::Purpose;
use crate::requests::{Api, Call, RequestBody};
use crate::transport::Address;
use crate::wire::{BrokerConnection, CallError, error_code};

/// From this version on FindCoordinator takes many keys.
const FIND_COORDINATOR_KEYS_VERSION: i16 = 4;

pub(super) fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

pub(super) fn error_message(message: Option<StrBytes>) -> String {
    message.map(|message| message.to_string()).unwrap_or_default()
}

/// The result for one resource of a response.
pub(super) fn result_of(code: i16, message: Option<StrBytes>) -> Result<(), Refusal> {
    match error_code(code) {
        ErrorCode::None => Ok(()),
        code => Err((code, error_message(message))),
    }
}

/// The response's entry for the one group that the request named.
pub(super) fn only_group<T>(groups: Vec<T>, group: &str) -> Result<T, AdminError> {
    groups.into_iter().next().ok_or_else(|| AdminError::Protocol(format!("an answer without the group {group}")))
}

/// When a request is sent again after its connection has failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Retry {
    /// It changes nothing.
    Always,
    /// It changes something, so only if the broker certainly never received it.
    IfUnsent,
}

/// Builds a request for the version that a connection has negotiated.
type BuildRequest<'a> = &'a (dyn Fn(i16) -> Box<dyn RequestBody> + Sync);

/// A response that is not decoded yet.
struct RawResponse {
    connection: Arc<BrokerConnection>,
    version: i16,
    bytes: Bytes,
}

impl RawResponse {
    fn decode<R: Call>(self) -> Result<R::Response, CallError> {
        self.connection.read_response::<R>(self.bytes, self.version)
    }
}

/// Sends a request to the first broker that responds.
pub(super) async fn call_any_broker<R: Call>(
    client: &Client,
    call: &'static str,
    retry: Retry,
    request: impl Fn(i16) -> R + Sync,
) -> Result<R::Response, AdminError> {
    let response = send_to_any(client, call, retry, Api::of::<R>(), &|version| Box::new(request(version))).await?;
    response.decode::<R>().map_err(|error| failed(call, error))
}

fn send_to_any<'a>(
    client: &'a Client,
    call: &'static str,
    retry: Retry,
    api: Api,
    request: BuildRequest<'a>,
) -> BoxFuture<'a, Result<RawResponse, AdminError>> {
    Box::pin(async move {
        let deadline = client.deadline();
        let mut failures = 0;
        loop {
            let mut last = None;
            for address in client.metadata().addresses() {
                match send(client, &address, api, i16::MAX, request).await {
                    Ok(response) => return Ok(response),
                    Err(CallError::Transport { error, .. })
                        if retry == Retry::Always || !error.may_have_been_sent() =>
                    {
                        last = Some(error.to_string());
                    }
                    Err(error) => return Err(failed(call, error)),
                }
            }

            failures += 1;
            let wait = client.metadata().backoff().jittered(failures);
            if Instant::now() + wait >= deadline {
                let last = last.unwrap_or_else(|| "no address to ask".to_owned());
                return Err(AdminError::TimedOut { call, last, determinacy: Determinacy::DidNotHappen });
            }
            tokio::time::sleep(wait).await;
        }
    })
}

/// Fails if a broker lacks the version that an option of the call needs; an older request would silently drop the option.
pub(super) async fn require_version<R: Call>(
    admin: &Admin,
    call: &'static str,
    version_min: i16,
) -> Result<(), AdminError> {
    for broker in admin.brokers(call).await? {
        if let Ok(connection) = admin.client.pool().shared(&broker.address, Purpose::Control).await
            && connection.version::<R>().is_ok_and(|version| version < version_min)
        {
            return Err(AdminError::Unsupported { call });
        }
    }
    Ok(())
}

/// The error codes of a response's parts, for [`call_controller`].
pub(super) fn codes(each: impl Iterator<Item = i16>) -> Vec<i16> {
    each.collect()
}

/// Sends a request that only the controller handles in a cluster with ZooKeeper (up to Kafka 3.9); with KRaft any
/// broker forwards it. `codes` gives the error codes of a response: after NOT_CONTROLLER the request goes to the
/// controller.
pub(super) async fn call_controller<R: Call, C: IntoIterator<Item = i16>>(
    client: &Client,
    call: &'static str,
    retry: Retry,
    request: impl Fn(i16) -> R + Sync,
    codes: impl Fn(&R::Response) -> C,
) -> Result<R::Response, AdminError> {
    let deadline = client.deadline();
    let mut failures = 0;
    let mut response = call_any_broker(client, call, retry, &request).await?;
    while codes(&response).into_iter().any(|code| error_code(code) == ErrorCode::NotController) {
        // The first retry has no backoff. Later ones wait for the election of a controller.
        let wait = client.metadata().backoff().jittered(failures);
        failures += 1;
        if Instant::now() + wait >= deadline {
            break;
        }
        tokio::time::sleep(wait).await;
        let Some(controller) = client.metadata().controller(client.pool()).await else { continue };
        match call_node(client, call, &controller, &request).await {
            Ok(next) => response = next,
            Err(AdminError::TimedOut { determinacy, .. })
                if retry == Retry::Always || determinacy == Determinacy::DidNotHappen => {}
            Err(error) => return Err(error),
        }
    }
    Ok(response)
}

/// One attempt at one broker, in a version no newer than `version_max`.
pub(super) async fn attempt<R: Call>(
    client: &Client,
    address: &Address,
    version_max: i16,
    request: impl Fn(i16) -> R + Sync,
) -> Result<R::Response, CallError> {
    send(client, address, Api::of::<R>(), version_max, &|version| Box::new(request(version))).await?.decode::<R>()
}

fn send<'a>(
    client: &'a Client,
    address: &'a Address,
    api: Api,
    version_max: i16,
    request: BuildRequest<'a>,
) -> BoxFuture<'a, Result<RawResponse, CallError>> {
    Box::pin(async move {
        let connection = client.pool().shared(address, Purpose::Control).await?;
        let version = connection.common_version(api)?.min(version_max);
        let request = request(version);
        let bytes = connection.exchange(version, &*request, extra_timeout(client)).await.inspect_err(|error| {
            if matches!(error, CallError::Transport { .. }) {
                client.pool().warn_disconnected(address, error);
            }
        })?;
        Ok(RawResponse { connection, version, bytes })
    })
}

/// The timeout that a request gives the broker, which is added to the client's own.
fn extra_timeout(client: &Client) -> Duration {
    Duration::from_millis(u64::from(client.config().request_timeout_ms.unsigned_abs()))
}

/// Sends a request to one broker, without retries.
pub(super) async fn call_node<R: Call>(
    client: &Client,
    call: &'static str,
    address: &Address,
    request: impl Fn(i16) -> R + Sync,
) -> Result<R::Response, AdminError> {
    call_node_up_to(client, call, i16::MAX, address, request).await
}

/// As [`call_node`], in a version no newer than `version_max`.
pub(super) async fn call_node_up_to<R: Call>(
    client: &Client,
    call: &'static str,
    version_max: i16,
    address: &Address,
    request: impl Fn(i16) -> R + Sync,
) -> Result<R::Response, AdminError> {
    attempt(client, address, version_max, request).await.map_err(|error| failed(call, error))
}

/// Converts the error of a request that is not retried.
fn failed(call: &'static str, error: CallError) -> AdminError {
    match error {
        CallError::Unsupported(_) => AdminError::Unsupported { call },
        CallError::Authentication(error) => MetadataError::from(error).into(),
        CallError::Protocol(_) | CallError::Controller(_) => AdminError::Protocol(error.to_string()),
        CallError::Transport { error, .. } => {
            let sent = error.may_have_been_sent();
            let determinacy = if sent { Determinacy::MayHaveHappened } else { Determinacy::DidNotHappen };
            AdminError::TimedOut { call, last: error.to_string(), determinacy }
        }
    }
}

/// Fails if a response has a top-level error.
pub(super) fn refuse(code: i16, message: Option<StrBytes>) -> Result<(), AdminError> {
    match error_code(code) {
        ErrorCode::None => Ok(()),
        code => {
            let message = error_message(message);
            Err(AdminError::Refused { code, detail: if message.is_empty() { message } else { format!(": {message}") } })
        }
    }
}

/// Finds the coordinator of a group or transactional id. Retries while its internal topic is being created.
fn find_coordinator<'a>(
    client: &'a Client,
    kind: CoordinatorType,
    key: &'a str,
) -> BoxFuture<'a, Result<Result<BrokerInfo, Refusal>, AdminError>> {
    Box::pin(async move {
        let deadline = client.deadline();
        let mut failures = 0;
        loop {
            let response = call_any_broker(client, "findCoordinator", Retry::Always, |version| {
                let request = FindCoordinatorRequest::default()
                    .with_key_type(if kind == CoordinatorType::Transaction { 1 } else { 0 });
                if version >= FIND_COORDINATOR_KEYS_VERSION {
                    request.with_coordinator_keys(vec![text(key)])
                } else {
                    request.with_key(text(key))
                }
            })
            .await?;

            let (code, message, node, host, port) = match response.coordinators.into_iter().next() {
                Some(found) => (found.error_code, found.error_message, found.node_id, found.host, found.port),
                None => (response.error_code, response.error_message, response.node_id, response.host, response.port),
            };
            match error_code(code) {
                ErrorCode::None => {
                    let port = u16::try_from(port).unwrap_or(0);
                    let address = Address { host: host.to_string(), port };
                    return Ok(Ok(BrokerInfo { id: node.0, address, rack: None }));
                }
                code if !code.is_retriable() => return Ok(Err((code, error_message(message)))),
                code => {
                    failures += 1;
                    let wait = client.metadata().backoff().jittered(failures);
                    if Instant::now() + wait >= deadline {
                        return Ok(Err((code, error_message(message))));
                    }
                    tokio::time::sleep(wait).await;
                }
            }
        }
    })
}

impl Admin {
    /// Runs `operation` at the coordinator of a group or transactional id. Retries while the coordinator moves or
    /// loads.
    pub(super) async fn at_coordinator<T, F>(
        &self,
        kind: CoordinatorType,
        key: &str,
        operation: impl Fn(BrokerInfo) -> F,
    ) -> Result<Result<T, Refusal>, AdminError>
    where
        F: Future<Output = Result<Result<T, Refusal>, AdminError>>,
    {
        let deadline = self.client.deadline();
        let mut failures = 0;
        loop {
            let node = match find_coordinator(&self.client, kind, key).await? {
                Ok(node) => node,
                Err(refusal) => return Ok(Err(refusal)),
            };
            match operation(node).await? {
                Err((
                    ErrorCode::CoordinatorLoadInProgress
                    | ErrorCode::CoordinatorNotAvailable
                    | ErrorCode::NotCoordinator,
                    _,
                )) if Instant::now() < deadline => {
                    failures += 1;
                    tokio::time::sleep(self.client.metadata().backoff().jittered(failures)).await;
                }
                outcome => return Ok(outcome),
            }
        }
    }
}
