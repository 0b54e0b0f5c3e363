//! Routing, retries and timeouts of admin requests.

use std::time::Duration;

use andiron_protocol::error::ErrorCode;
use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::FindCoordinatorRequest;
use tokio::time::Instant;

use super::{Admin, Refusal};
use crate::client::Client;
use crate::cluster::BrokerInfo;
use crate::coordinator::CoordinatorType;
use crate::error::{AdminError, Determinacy, MetadataError};
use crate::pool::Purpose;
use crate::throttle::Call;
use crate::transport::Address;
use crate::wire::{CallError, error_code};

/// From this version on FindCoordinator takes many keys.
const FIND_COORDINATOR_KEYS_VERSION: i16 = 4;

pub(super) fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

pub(super) fn words(message: Option<StrBytes>) -> String {
    message.map(|message| message.to_string()).unwrap_or_default()
}

/// Asks whichever broker answers. A call that `changes` something is repeated only while it surely was not carried out.
pub(super) async fn call_any_broker<R: Call>(
    client: &Client,
    call: &'static str,
    changes: bool,
    request: impl Fn(i16) -> R,
) -> Result<R::Response, AdminError> {
    let deadline = client.deadline();
    let extra_timeout = Duration::from_millis(u64::from(client.config().request_timeout_ms.unsigned_abs()));
    let mut failures = 0;
    loop {
        let mut last = None;
        for address in client.metadata().addresses() {
            match ask::<R>(client, &address, extra_timeout, &request).await {
                Ok(answer) => return Ok(answer),
                Err(CallError::Unsupported(_)) => return Err(AdminError::Unsupported { call }),
                Err(CallError::Authentication(error)) => return Err(MetadataError::from(error).into()),
                Err(error @ (CallError::Protocol(_) | CallError::Controller(_))) => {
                    return Err(AdminError::Protocol(error.to_string()));
                }
                Err(CallError::Transport { error, .. }) => {
                    if changes && error.may_have_been_sent() {
                        let determinacy = Determinacy::MayHaveHappened;
                        return Err(AdminError::TimedOut { call, last: error.to_string(), determinacy });
                    }
                    last = Some(error.to_string());
                }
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
}

/// Fails if a broker lacks the version that an option of the call needs; an older request would silently drop the option.
pub(super) async fn require_version<R: Call>(admin: &Admin, call: &'static str, least: i16) -> Result<(), AdminError> {
    for broker in admin.brokers(call).await? {
        if let Ok(connection) = admin.client.pool().shared(&broker.address, Purpose::Control).await
            && connection.version::<R>().is_ok_and(|version| version < least)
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

/// Asks for something that only the controller does in a cluster with ZooKeeper (up to Kafka 3.9); with KRaft any broker passes
/// it on. `codes` gives the error codes of a response: NOT_CONTROLLER among them sends the request to the controller.
pub(super) async fn call_controller<R: Call, C: IntoIterator<Item = i16>>(
    client: &Client,
    call: &'static str,
    changes: bool,
    request: impl Fn(i16) -> R,
    codes: impl Fn(&R::Response) -> C,
) -> Result<R::Response, AdminError> {
    let deadline = client.deadline();
    let mut failures = 0;
    let mut answer = call_any_broker(client, call, changes, &request).await?;
    while codes(&answer).into_iter().any(|code| error_code(code) == ErrorCode::NotController) {
        // The first look-up is free; after that the cluster is choosing another controller.
        let wait = client.metadata().backoff().jittered(failures);
        failures += 1;
        if Instant::now() + wait >= deadline {
            break;
        }
        tokio::time::sleep(wait).await;
        let Some(controller) = client.metadata().controller(client.pool()).await else { continue };
        match call_node(client, call, &controller, &request).await {
            Ok(next) => answer = next,
            Err(AdminError::TimedOut { determinacy, .. }) if !changes || determinacy == Determinacy::DidNotHappen => {}
            Err(error) => return Err(error),
        }
    }
    Ok(answer)
}

pub(super) async fn ask<R: Call>(
    client: &Client,
    address: &Address,
    extra_timeout: Duration,
    request: &impl Fn(i16) -> R,
) -> Result<R::Response, CallError> {
    let connection = client.pool().shared(address, Purpose::Control).await?;
    let version = connection.version::<R>()?;
    let answer = connection.call_with_extra_timeout(version, &request(version), extra_timeout).await;
    answer.inspect_err(|error| {
        if matches!(error, CallError::Transport { .. }) {
            client.pool().warn_disconnected(address, error);
        }
    })
}

/// How long a broker may think about a change before the request's own time is counted.
pub(super) fn extra_timeout(client: &Client) -> Duration {
    Duration::from_millis(u64::from(client.config().request_timeout_ms.unsigned_abs()))
}

/// Asks one broker and no other; nothing is repeated.
pub(super) async fn call_node<R: Call>(
    client: &Client,
    call: &'static str,
    address: &Address,
    request: impl Fn(i16) -> R,
) -> Result<R::Response, AdminError> {
    ask::<R>(client, address, extra_timeout(client), &request).await.map_err(|error| failed(call, error))
}

/// Asks one broker in a version no newer than `most`.
pub(super) async fn call_node_up_to<R: Call>(
    client: &Client,
    call: &'static str,
    most: i16,
    address: &Address,
    request: impl Fn(i16) -> R,
) -> Result<R::Response, AdminError> {
    let asked = async {
        let connection = client.pool().shared(address, Purpose::Control).await?;
        let version = connection.version::<R>()?.min(most);
        connection.call_with_extra_timeout(version, &request(version), extra_timeout(client)).await
    };
    asked.await.map_err(|error| failed(call, error))
}

/// What a call that is not repeated reports of the attempt that failed.
pub(super) fn failed(call: &'static str, error: CallError) -> AdminError {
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

/// An answer's own error, for the whole call.
pub(super) fn refuse(code: i16, message: Option<StrBytes>) -> Result<(), AdminError> {
    match error_code(code) {
        ErrorCode::None => Ok(()),
        code => {
            let words = words(message);
            Err(AdminError::Refused { code, detail: if words.is_empty() { words } else { format!(": {words}") } })
        }
    }
}

/// Who coordinates a group or a transactional id. Asked again while the coordinator's own topic is being made.
async fn coordinator(
    client: &Client,
    what: CoordinatorType,
    key: &str,
) -> Result<Result<BrokerInfo, Refusal>, AdminError> {
    let deadline = client.deadline();
    let mut failures = 0;
    loop {
        let answer =
            call_any_broker(client, "findCoordinator", false, |version| {
                let request = FindCoordinatorRequest::default()
                    .with_key_type(if what == CoordinatorType::Transaction { 1 } else { 0 });
                if version >= FIND_COORDINATOR_KEYS_VERSION {
                    request.with_coordinator_keys(vec![text(key)])
                } else {
                    request.with_key(text(key))
                }
            })
            .await?;
        let (code, message, node, host, port) = match answer.coordinators.into_iter().next() {
            Some(found) => (found.error_code, found.error_message, found.node_id, found.host, found.port),
            None => (answer.error_code, answer.error_message, answer.node_id, answer.host, answer.port),
        };
        match error_code(code) {
            ErrorCode::None => {
                let port = u16::try_from(port).unwrap_or(0);
                let address = Address { host: host.to_string(), port };
                return Ok(Ok(BrokerInfo { id: node.0, address, rack: None }));
            }
            code if !code.is_retriable() => return Ok(Err((code, words(message)))),
            code => {
                failures += 1;
                let wait = client.metadata().backoff().jittered(failures);
                if Instant::now() + wait >= deadline {
                    return Ok(Err((code, words(message))));
                }
                tokio::time::sleep(wait).await;
            }
        }
    }
}

impl Admin {
    /// Does something at the coordinator of a group or a transactional id, again while it is being found or loads.
    pub(super) async fn at_coordinator<T, F>(
        &self,
        what: CoordinatorType,
        key: &str,
        act: impl Fn(BrokerInfo) -> F,
    ) -> Result<Result<T, Refusal>, AdminError>
    where
        F: Future<Output = Result<Result<T, Refusal>, AdminError>>,
    {
        let deadline = self.client.deadline();
        let mut failures = 0;
        loop {
            let node = match coordinator(&self.client, what, key).await? {
                Ok(node) => node,
                Err(refusal) => return Ok(Err(refusal)),
            };
            match act(node).await? {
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
