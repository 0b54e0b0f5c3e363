//! InitProducerId: gives an idempotent producer an id from this node's block, and a transactional producer the next
//! epoch of its id, from its coordinator.

use std::sync::Arc;

use andiron_broker_context::authorize::{Operation, Resource};
use andiron_broker_context::response::Responder;
use andiron_coordinator::transactions::{InitProducerId, Producer, Request, Response};
use andiron_protocol::ErrorCode;
use andiron_protocol::messages::{InitProducerIdRequest, InitProducerIdResponse, ProducerId};

use crate::call::Call;
use crate::producer_fenced;

/// The first version whose clients know PRODUCER_FENCED.
const PRODUCER_FENCED_FROM: i16 = 4;

pub(crate) fn handle(call: &Call<'_>, request: InitProducerIdRequest, responder: Responder) {
    let failure = |error: ErrorCode| {
        InitProducerIdResponse::default()
            .with_error_code(error.code())
            .with_producer_id(ProducerId(-1))
            .with_producer_epoch(-1)
    };
    let success = |id: i64, epoch: i16| {
        InitProducerIdResponse::default().with_producer_id(ProducerId(id)).with_producer_epoch(epoch)
    };

    let authorized = match &request.transactional_id {
        Some(id) => call.permissions.check(Operation::Write, Resource::TransactionalId(id)),
        None if call.permissions.may_write_some_topic() => Ok(()),
        None => call.permissions.check(Operation::IdempotentWrite, Resource::Cluster),
    };
    if let Err(error) = authorized {
        return responder.send(&failure(error));
    }

    let expected = match (request.producer_id.0, request.producer_epoch) {
        (-1, -1) => None,
        (-1, _) | (_, -1) => {
            responder.send(&failure(ErrorCode::InvalidRequest));
            return;
        }
        (id, epoch) => Some(Producer { id, epoch }),
    };
    let Some(transactional_id) = request.transactional_id else {
        call.services.coordinators.producer_ids.next(
            call.now,
            Box::new(move |id| match id {
                Ok(id) => responder.send(&success(id, 0)),
                Err(error) => responder.send(&failure(error)),
            }),
        );
        return;
    };
    let (version, timeout_ms) = (call.version, request.transaction_timeout_ms);
    let transactional_id: Arc<str> = Arc::from(transactional_id.as_str());
    let id = transactional_id.clone();
    let to_request = move |fresh_producer_id| {
        let transactional_id = transactional_id.clone();
        Request::InitProducerId(InitProducerId { transactional_id, timeout_ms, expected, fresh_producer_id })
    };
    let on_response = move |response: Result<Response, ErrorCode>| {
        let error = match response {
            Ok(Response::InitProducerId(Ok(producer))) => return responder.send(&success(producer.id, producer.epoch)),
            Ok(Response::InitProducerId(Err(error))) => error.code(),
            Ok(_) => ErrorCode::UnknownServerError,
            Err(error) => error,
        };
        responder.send(&failure(producer_fenced::for_version(error, version, PRODUCER_FENCED_FROM)));
    };
    call.transactions().submit_with_producer_id(id, call.now, Box::new(to_request), Box::new(on_response));
}
