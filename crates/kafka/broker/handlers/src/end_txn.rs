//! EndTxn: commits or aborts a transaction. The response is sent once that decision is committed; the markers follow.

use std::sync::Arc;

use andiron_broker_context::authorize::{Operation, Resource};
use andiron_broker_context::response::Responder;
use andiron_coordinator::transactions::{EndTransaction, Producer, Request, Response};
use andiron_protocol::ErrorCode;
use andiron_protocol::messages::{EndTxnRequest, EndTxnResponse, ProducerId};

use crate::call::Call;
use crate::producer_fenced;

/// The first version whose clients know PRODUCER_FENCED.
const PRODUCER_FENCED_FROM: i16 = 2;

/// The first version of clients whose epoch is bumped with every transaction.
const EPOCH_BUMP_FROM: i16 = 5;

pub(crate) fn handle(call: &Call<'_>, request: EndTxnRequest, responder: Responder) {
    let version = call.version;
    let to_response = move |error: ErrorCode, producer: Producer| {
        let error = producer_fenced::for_version(error, version, PRODUCER_FENCED_FROM);
        let response = EndTxnResponse::default().with_error_code(error.code());
        if version < EPOCH_BUMP_FROM {
            return response;
        }
        response.with_producer_id(ProducerId(producer.id)).with_producer_epoch(producer.epoch)
    };
    if let Err(error) = call.permissions.check(Operation::Write, Resource::TransactionalId(&request.transactional_id)) {
        responder.send(&to_response(error, Producer::NONE));
        return;
    }

    let transactional_id: Arc<str> = Arc::from(request.transactional_id.as_str());
    let id = transactional_id.clone();
    let producer = Producer { id: request.producer_id.0, epoch: request.producer_epoch };
    let client_version = if version >= EPOCH_BUMP_FROM { 2 } else { 0 };
    let to_request = move |fresh_producer_id| {
        Request::EndTransaction(EndTransaction {
            transactional_id: transactional_id.clone(),
            producer,
            commit: request.committed,
            client_version,
            fresh_producer_id,
        })
    };

    let on_response = move |response: Result<Response, ErrorCode>| match response {
        Ok(Response::EndTransaction(Ok(producer))) => responder.send(&to_response(ErrorCode::None, producer)),
        Ok(Response::EndTransaction(Err(error))) => responder.send(&to_response(error.code(), Producer::NONE)),
        Ok(_) => responder.send(&to_response(ErrorCode::UnknownServerError, Producer::NONE)),
        Err(error) => responder.send(&to_response(error, Producer::NONE)),
    };
    call.transactions().submit_with_producer_id(id, call.now, Box::new(to_request), Box::new(on_response));
}
