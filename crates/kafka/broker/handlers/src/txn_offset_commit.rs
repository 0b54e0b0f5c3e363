//! TxnOffsetCommit: offsets that take effect when a producer's transaction commits. As with Produce, the group's
//! partition of `__consumer_offsets` must be in the transaction.

use std::sync::Arc;

use andiron_broker_context::authorize::{Operation, Resource};
use andiron_broker_context::response::Responder;
use andiron_broker_coordinators::groups::CoordinatorResult;
use andiron_broker_coordinators::transactions::verify::{
    TransactionSupportedOperation, VerificationRequest, verify_partitions,
};
use andiron_coordinator::transactions::Producer;
use andiron_coordinator::{Request, Response};
use andiron_protocol::ErrorCode;
use andiron_protocol::batch::NO_SEQUENCE;
use andiron_protocol::messages::{TxnOffsetCommitRequest, TxnOffsetCommitResponse};
use andiron_protocol::topic::OFFSETS_TOPIC;

use crate::call::Call;
use crate::partition_results::{PartitionResults, resolve_topic};

/// The first version with topic ids in the place of names (KIP-1319).
const BY_TOPIC_ID_FROM: i16 = 6;

pub(crate) fn handle(call: &Call<'_>, mut request: TxnOffsetCommitRequest, responder: Responder) {
    let snapshot = call.snapshot();
    request.topics.iter_mut().for_each(|topic| resolve_topic(&snapshot, &mut topic.name, &mut topic.topic_id));
    let mut results = PartitionResults::of(&request.topics).by_id(call.version >= BY_TOPIC_ID_FROM);
    let to_response = |topics| TxnOffsetCommitResponse::default().with_topics(topics);
    let authorized = call.permissions.check(Operation::Write, Resource::TransactionalId(&request.transactional_id));
    if let Err(error) =
        authorized.and_then(|()| call.permissions.check(Operation::Read, Resource::Group(&request.group_id)))
    {
        responder.send(&to_response(results.with_error(error)));
        return;
    }

    results.remove_refused(call, &snapshot, &mut request.topics);
    if request.topics.is_empty() {
        responder.send(&to_response(results.with_error(ErrorCode::None)));
        return;
    }

    let found = call.groups().partition_of(&request.group_id).ok_or(ErrorCode::NotCoordinator).and_then(|index| {
        call.groups().runtimes.get(index)?;
        let partition = snapshot.topic(OFFSETS_TOPIC).and_then(|topic| topic.partition(index));
        Ok((index, Arc::clone(partition.ok_or(ErrorCode::NotCoordinator)?)))
    });
    let (index, partition) = match found {
        Ok(found) => found,
        Err(error) => return responder.send(&to_response(results.with_error(error))),
    };

    let verification = VerificationRequest {
        transactions: Arc::clone(call.transactions()),
        transactional_id: Arc::from(request.transactional_id.as_str()),
        producer: Producer { id: request.producer_id.0, epoch: request.producer_epoch },
        support: TransactionSupportedOperation::of_offset_commit(call.version),
        now: call.now,
    };
    let (groups, now) = (Arc::clone(call.groups()), call.now);
    let group_call = call.group_call(Request::TxnOffsetCommit(request));
    let on_response = move |result: CoordinatorResult| match result {
        Ok(Response::TxnOffsetCommit(response)) => responder.send(&to_response(results.merged(&response.topics))),
        Ok(_) => tracing::error!("unexpected response type from the group coordinator"),
        Err(error) => responder.send(&to_response(results.with_error(error))),
    };

    verify_partitions(verification, vec![(partition, NO_SEQUENCE)], move |mut proofs| {
        match proofs.pop().unwrap_or(Err(ErrorCode::UnknownServerError)) {
            Ok(proof) => groups.submit_to(index, now, group_call, proof, Box::new(on_response)),
            Err(error) => on_response(Err(error)),
        }
    });
}
