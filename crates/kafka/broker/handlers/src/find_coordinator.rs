//! FindCoordinator: the broker that coordinates a group, a transactional id or a share partition. The first request creates
//! the coordinators' topic.

use std::sync::Arc;

use andiron_broker_context::authorize::{Operation, Resource};
use andiron_broker_context::network::error_code;
use andiron_broker_context::response::Responder;
use andiron_broker_coordinators::loader::find_coordinator;
use andiron_coordinator::share_state::ShareKey;
use andiron_protocol::ErrorCode;
use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::find_coordinator_response::Coordinator;
use andiron_protocol::messages::{BrokerId, FindCoordinatorRequest, FindCoordinatorResponse};
use andiron_protocol::topic::{OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTION_STATE_TOPIC};

use crate::call::Call;

const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;
const SHARE: i8 = 2;

/// The first version with keys of share partitions.
const SHARE_FROM: i16 = 6;

pub(crate) fn handle(call: &Call<'_>, request: FindCoordinatorRequest, responder: Responder) {
    let keys = if call.version >= 4 { request.coordinator_keys } else { vec![request.key] };
    let key_type = request.key_type;
    let keys: Vec<_> = keys.into_iter().map(|key| (check(call, key_type, &key), key)).collect();
    let any_allowed = keys.iter().any(|(allowed, _)| allowed.is_ok());

    let listener = call.session.listener.clone();
    let replicas = Arc::clone(&call.services.replicas);
    let topic = match key_type {
        TRANSACTION => TRANSACTION_STATE_TOPIC,
        SHARE => SHARE_STATE_TOPIC,
        _ => OFFSETS_TOPIC,
    };
    let respond = move || {
        let snapshot = replicas.snapshot();
        let locate = |key: StrBytes| {
            let broker = find_coordinator(&snapshot.image, topic, &key)?;
            Some((broker.id, broker.endpoint(&listener)?))
        };
        let found = |(allowed, key): (Result<StrBytes, ErrorCode>, StrBytes)| {
            let located = allowed.and_then(|key| locate(key).ok_or(ErrorCode::CoordinatorNotAvailable));
            let error = located.err().unwrap_or(ErrorCode::None);
            let fails_whole = !(GROUP..=SHARE).contains(&key_type) || error == ErrorCode::ClusterAuthorizationFailed;
            let message = if fails_whole { error.message() } else { String::new() };
            let mut coordinator = Coordinator::default()
                .with_key(key)
                .with_node_id(BrokerId(-1))
                .with_port(-1)
                .with_error_code(error.code())
                .with_error_message(Some(StrBytes::from_string(message)));
            if let Ok((id, endpoint)) = located {
                coordinator = coordinator
                    .with_node_id(BrokerId(id))
                    .with_host(StrBytes::from_string(endpoint.host.clone()))
                    .with_port(i32::from(endpoint.port));
            }
            coordinator
        };
        let mut found: Vec<Coordinator> = keys.into_iter().map(found).collect();
        if responder.version >= 4 {
            responder.send(&FindCoordinatorResponse::default().with_coordinators(found));
        } else if let Some(one) = found.pop() {
            let mut response = FindCoordinatorResponse::default()
                .with_error_code(one.error_code)
                .with_node_id(one.node_id)
                .with_host(one.host)
                .with_port(one.port);
            if responder.version >= 1 {
                // These versions have the error's standard text, also for NONE.
                let message = one.error_message.filter(|message| !message.is_empty()).or_else(|| {
                    let error = error_code(one.error_code);
                    Some(StrBytes::from_string(error.message()))
                });
                response = response.with_error_message(message);
            }
            responder.send(&response);
        }
    };

    if any_allowed {
        call.services.coordinators.auto_topics.ensure_internal(topic, call.now, |_| respond());
    } else {
        respond();
    }
}

/// Returns the text whose hash selects the coordinator, if the client may ask for it.
fn check(call: &Call<'_>, key_type: i8, key: &StrBytes) -> Result<StrBytes, ErrorCode> {
    match key_type {
        GROUP => call.permissions.check(Operation::Describe, Resource::Group(key))?,
        TRANSACTION => call.permissions.check(Operation::Describe, Resource::TransactionalId(key))?,
        SHARE if call.version >= SHARE_FROM => {
            call.permissions.check(Operation::ClusterAction, Resource::Cluster)?;
            return ShareKey::parse(key).map(|key| key.to_string().into()).ok_or(ErrorCode::InvalidRequest);
        }
        _ => return Err(ErrorCode::InvalidRequest),
    }
    Ok(key.clone())
}
