//! FindCoordinator: the broker that coordinates a group or a transactional id. The first request creates
//! `__consumer_offsets` or `__transaction_state`.

use std::sync::Arc;

use andiron_broker_context::authorize::{Operation, Resource};
use andiron_broker_context::network::error_code;
use andiron_broker_context::response::Responder;
use andiron_broker_coordinators::loader::find_coordinator;
use andiron_protocol::ErrorCode;
use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::find_coordinator_response::Coordinator;
use andiron_protocol::messages::{BrokerId, FindCoordinatorRequest, FindCoordinatorResponse};
use andiron_protocol::topic::{OFFSETS_TOPIC, TRANSACTION_STATE_TOPIC};

use crate::call::Call;

const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;
const SHARE: i8 = 2;

pub(crate) fn handle(call: &Call<'_>, request: FindCoordinatorRequest, responder: Responder) {
    let keys = if call.version >= 4 { request.coordinator_keys } else { vec![request.key] };
    let key_type = request.key_type;
    let check = |key: &str| match key_type {
        GROUP => call.permissions.check(Operation::Describe, Resource::Group(key)),
        TRANSACTION => call.permissions.check(Operation::Describe, Resource::TransactionalId(key)),
        _ => Err(ErrorCode::InvalidRequest),
    };
    let keys: Vec<_> = keys.into_iter().map(|key| (check(&key), key)).collect();
    let any_allowed = keys.iter().any(|(allowed, _)| allowed.is_ok());

    let listener = call.session.listener.clone();
    let replicas = Arc::clone(&call.services.replicas);
    let topic = if key_type == TRANSACTION { TRANSACTION_STATE_TOPIC } else { OFFSETS_TOPIC };
    let respond = move || {
        let snapshot = replicas.snapshot();
        let locate = |key: &str| {
            let broker = find_coordinator(&snapshot.image, topic, key)?;
            Some((broker.id, broker.endpoint(&listener)?))
        };
        let found = |(allowed, key): (Result<(), ErrorCode>, StrBytes)| {
            let located = allowed.and(locate(&key).ok_or(ErrorCode::CoordinatorNotAvailable));
            let error = located.err().unwrap_or(ErrorCode::None);
            let message = if (GROUP..=SHARE).contains(&key_type) { String::new() } else { error.message() };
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
