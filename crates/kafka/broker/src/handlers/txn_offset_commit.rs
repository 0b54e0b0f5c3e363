//! TxnOffsetCommit: offsets that count when a producer's transaction commits. As with Produce, the partition that keeps the group
//! must be in the transaction.

use std::sync::Arc;

use andiron_coordinator::transactions::Producer;
use andiron_coordinator::{Request, Response};
use andiron_protocol::ErrorCode;
use andiron_protocol::batch::NO_SEQUENCE;
use andiron_protocol::messages::{TxnOffsetCommitRequest, TxnOffsetCommitResponse};
use andiron_protocol::topic::OFFSETS_TOPIC;

use super::named::Order;
use super::{Call, Responder};
use crate::authorize::{Operation, Resource};
use crate::groups::{self, CoordinatorResult};
use crate::transactions::verify::{TransactionSupportedOperation, VerificationRequest, verify_partitions};

pub(super) fn handle(call: &Call<'_>, mut request: TxnOffsetCommitRequest, responder: Responder) {
    let mut order = Order::of(&request.topics);
    let answer = |topics| TxnOffsetCommitResponse::default().with_topics(topics);
    let authorized = call.permissions.check(Operation::Write, Resource::TransactionalId(&request.transactional_id));
    if let Err(error) =
        authorized.and_then(|()| call.permissions.check(Operation::Read, Resource::Group(&request.group_id)))
    {
        responder.send(&answer(order.all(error)));
        return;
    }
    let snapshot = call.node.snapshot();
    order.sort(call, &snapshot, &mut request.topics);
    if request.topics.is_empty() {
        responder.send(&answer(order.all(ErrorCode::None)));
        return;
    }
    let found = groups::partition_of(call.node, &request.group_id).ok_or(ErrorCode::NotCoordinator).and_then(|index| {
        call.node.coordinators().get(index)?;
        let partition = snapshot.topic(OFFSETS_TOPIC).and_then(|topic| topic.partition(index));
        Ok((index, Arc::clone(partition.ok_or(ErrorCode::NotCoordinator)?)))
    });
    let (index, partition) = match found {
        Ok(found) => found,
        Err(error) => return responder.send(&answer(order.all(error))),
    };
    let verification = VerificationRequest {
        node: Arc::clone(call.node),
        transactional_id: Arc::from(request.transactional_id.as_str()),
        producer: Producer { id: request.producer_id.0, epoch: request.producer_epoch },
        support: TransactionSupportedOperation::of_offset_commit(call.version),
        now: call.now,
    };
    let (node, now) = (Arc::clone(call.node), call.now);
    let group_call = groups::call(call, Request::TxnOffsetCommit(request));
    let answered = move |asked: CoordinatorResult| match asked {
        Ok(Response::TxnOffsetCommit(told)) => responder.send(&answer(order.merged(&told.topics))),
        Ok(_) => tracing::error!("unexpected response type from the group coordinator"),
        Err(error) => responder.send(&answer(order.all(error))),
    };
    verify_partitions(verification, vec![(partition, NO_SEQUENCE)], move |mut proofs| {
        match proofs.pop().unwrap_or(Err(ErrorCode::UnknownServerError)) {
            Ok(proof) => groups::submit_to(&node, index, now, group_call, proof, Box::new(answered)),
            Err(error) => answered(Err(error)),
        }
    });
}
