//! AddOffsetsToTxn: adds a group's partition of `__consumer_offsets` to a transaction.

use std::collections::BTreeSet;
use std::sync::Arc;

use andiron_broker_context::authorize::{Operation, Resource};
use andiron_broker_context::response::Responder;
use andiron_coordinator::transactions::{AddPartitions, Producer, Request, Response};
use andiron_protocol::ErrorCode;
use andiron_protocol::messages::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};
use andiron_protocol::topic::OFFSETS_TOPIC;

use crate::call::Call;
use crate::producer_fenced;

/// The first version whose clients know PRODUCER_FENCED.
const PRODUCER_FENCED_FROM: i16 = 2;

pub(crate) fn handle(call: &Call<'_>, request: AddOffsetsToTxnRequest, responder: Responder) {
    let version = call.version;
    let respond = move |error: ErrorCode| {
        let error = producer_fenced::for_version(error, version, PRODUCER_FENCED_FROM);
        responder.send(&AddOffsetsToTxnResponse::default().with_error_code(error.code()));
    };
    if let Err(error) = call.permissions.check(Operation::Write, Resource::TransactionalId(&request.transactional_id)) {
        return respond(error);
    }
    if let Err(error) = call.permissions.check(Operation::Read, Resource::Group(&request.group_id)) {
        return respond(error);
    }

    // The offsets topic may not exist yet: this request can precede the first FindCoordinator for a group.
    let (groups, transactions, now) = (Arc::clone(call.groups()), Arc::clone(call.transactions()), call.now);
    call.services.coordinators.auto_topics.ensure_internal(OFFSETS_TOPIC, call.now, move |ready| {
        let partition = match ready {
            Ok(()) => groups.partition_of(&request.group_id).ok_or(ErrorCode::CoordinatorNotAvailable),
            Err(error) => Err(error),
        };
        let partition = match partition {
            Ok(partition) => (Arc::from(OFFSETS_TOPIC), partition),
            Err(error) => return respond(error),
        };

        let addition = Request::AddPartitions(AddPartitions {
            transactional_id: Arc::from(request.transactional_id.as_str()),
            producer: Producer { id: request.producer_id.0, epoch: request.producer_epoch },
            partitions: BTreeSet::from([partition]),
            client_version: 0,
            verify_only: false,
            patient: false,
        });
        let on_response = move |response: Result<Response, ErrorCode>| {
            respond(match response {
                Ok(Response::AddPartitions(Ok(_))) => ErrorCode::None,
                Ok(Response::AddPartitions(Err(error))) => error.code(),
                Ok(_) => ErrorCode::UnknownServerError,
                Err(error) => error,
            });
        };
        transactions.submit(&request.transactional_id, now, addition, Box::new(on_response));
    });
}
