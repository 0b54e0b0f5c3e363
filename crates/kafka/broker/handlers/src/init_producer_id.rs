//! InitProducerId: an id for an idempotent producer, from a block that the controller gave this node; or, for a transactional id,
//! the next epoch of the one it has, from its coordinator.

use std::sync::Arc;

use andiron_broker_context::authorize::{Operation, Resource};
use andiron_broker_context::response::Responder;
use andiron_coordinator::transactions::{InitProducerId, Producer, Request, Response};
use andiron_protocol::ErrorCode;
use andiron_protocol::messages::{InitProducerIdRequest, InitProducerIdResponse, ProducerId};

use crate::call::Call;

/// The first version whose clients know PRODUCER_FENCED.
const PRODUCER_FENCED_FROM: i16 = 4;

pub(crate) fn handle(call: &Call<'_>, request: InitProducerIdRequest, responder: Responder) {
    let refused = |error: ErrorCode| {
        InitProducerIdResponse::default()
            .with_error_code(error.code())
            .with_producer_id(ProducerId(-1))
            .with_producer_epoch(-1)
    };
    let given = |id: i64, epoch: i16| {
        InitProducerIdResponse::default().with_producer_id(ProducerId(id)).with_producer_epoch(epoch)
    };

    let authorized = match &request.transactional_id {
        Some(id) => call.permissions.check(Operation::Write, Resource::TransactionalId(id)),
        None if call.permissions.may_write_some_topic() => Ok(()),
        None => call.permissions.check(Operation::IdempotentWrite, Resource::Cluster),
    };
    if let Err(error) = authorized {
        return responder.send(&refused(error));
    }

    let expected = match (request.producer_id.0, request.producer_epoch) {
        (-1, -1) => None,
        (-1, _) | (_, -1) => {
            responder.send(&refused(ErrorCode::InvalidRequest));
            return;
        }
        (id, epoch) => Some(Producer { id, epoch }),
    };
    let Some(transactional_id) = request.transactional_id else {
        call.services.coordinators.producer_ids.next(
            call.now,
            Box::new(move |id| match id {
                Ok(id) => responder.send(&given(id, 0)),
                Err(error) => responder.send(&refused(error)),
            }),
        );
        return;
    };
    let (version, timeout_ms) = (call.version, request.transaction_timeout_ms);
    let transactional_id: Arc<str> = Arc::from(transactional_id.as_str());
    let id = transactional_id.clone();
    let submit = move |fresh_producer_id| {
        let transactional_id = transactional_id.clone();
        Request::InitProducerId(InitProducerId { transactional_id, timeout_ms, expected, fresh_producer_id })
    };
    let answer = move |answer: Result<Response, ErrorCode>| {
        let error = match answer {
            Ok(Response::InitProducerId(Ok(producer))) => return responder.send(&given(producer.id, producer.epoch)),
            Ok(Response::InitProducerId(Err(error))) => error.code(),
            Ok(_) => ErrorCode::UnknownServerError,
            Err(error) => error,
        };
        let old = error == ErrorCode::ProducerFenced && version < PRODUCER_FENCED_FROM;
        responder.send(&refused(if old { ErrorCode::InvalidProducerEpoch } else { error }));
    };
    call.transactions().submit_with_producer_id(id, call.now, Box::new(submit), Box::new(answer));
}
