//! TxnOffsetCommit: offsets that count when a producer's transaction commits. As with Produce, the partition that keeps the group
//! must be in the transaction.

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
use crate::named::Order;

pub(crate) fn handle(call: &Call<'_>, mut request: TxnOffsetCommitRequest, responder: Responder) {
    let mut order = Order::of(&request.topics);
    let answer = |topics| TxnOffsetCommitResponse::default().with_topics(topics);
    let authorized = call.permissions.check(Operation::Write, Resource::TransactionalId(&request.transactional_id));
    if let Err(error) =
        authorized.and_then(|()| call.permissions.check(Operation::Read, Resource::Group(&request.group_id)))
    {
        responder.send(&answer(order.all(error)));
        return;
    }
    let snapshot = call.snapshot();
    order.sort(call, &snapshot, &mut request.topics);
    if request.topics.is_empty() {
        responder.send(&answer(order.all(ErrorCode::None)));
        return;
    }
    let found = call.groups().partition_of(&request.group_id).ok_or(ErrorCode::NotCoordinator).and_then(|index| {
        call.groups().runtimes.get(index)?;
        let partition = snapshot.topic(OFFSETS_TOPIC).and_then(|topic| topic.partition(index));
        Ok((index, Arc::clone(partition.ok_or(ErrorCode::NotCoordinator)?)))
    });
    let (index, partition) = match found {
        Ok(found) => found,
        Err(error) => return responder.send(&answer(order.all(error))),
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
    let answered = move |asked: CoordinatorResult| match asked {
        Ok(Response::TxnOffsetCommit(told)) => responder.send(&answer(order.merged(&told.topics))),
        Ok(_) => tracing::error!("unexpected response type from the group coordinator"),
        Err(error) => responder.send(&answer(order.all(error))),
    };
    verify_partitions(verification, vec![(partition, NO_SEQUENCE)], move |mut proofs| {
        match proofs.pop().unwrap_or(Err(ErrorCode::UnknownServerError)) {
            Ok(proof) => groups.submit_to(index, now, group_call, proof, Box::new(answered)),
            Err(error) => answered(Err(error)),
        }
    });
}
