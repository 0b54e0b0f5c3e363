//! AddPartitionsToTxn: adds a client's partitions to its transaction (versions 0 to 3), or adds or verifies those of
//! several transactions for another broker (versions 4 and 5).

use std::collections::BTreeSet;
use std::sync::Arc;

use andiron_broker_context::authorize::{Operation, Resource};
use andiron_broker_context::gather::Gather;
use andiron_broker_context::response::Responder;
use andiron_broker_coordinators::transactions::verify::expected_coordinator_epoch;
use andiron_coordinator::transactions::effects::TopicPartition;
use andiron_coordinator::transactions::{AddPartitions, Producer, Request, Response};
use andiron_protocol::ErrorCode;
use andiron_protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use andiron_protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult,
};
use andiron_protocol::messages::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse};
use andiron_protocol::topic::is_internal;

use crate::call::Call;
use crate::producer_fenced;

/// The first version that only brokers send.
const BROKERS_FROM: i16 = 4;

/// The first version whose clients know PRODUCER_FENCED.
const PRODUCER_FENCED_FROM: i16 = 2;

pub(crate) fn handle(call: &Call<'_>, request: AddPartitionsToTxnRequest, responder: Responder) {
    if call.version < BROKERS_FROM {
        let transaction = AddPartitionsToTxnTransaction::default()
            .with_transactional_id(request.v3_and_below_transactional_id)
            .with_producer_id(request.v3_and_below_producer_id)
            .with_producer_epoch(request.v3_and_below_producer_epoch)
            .with_topics(request.v3_and_below_topics);
        add_partitions(call, transaction, move |result| {
            responder
                .send(&AddPartitionsToTxnResponse::default().with_results_by_topic_v3_and_below(result.topic_results));
        });
        return;
    }
    if let Err(error) = call.permissions.check(Operation::ClusterAction, Resource::Cluster) {
        let code = error.code();
        responder.send(&AddPartitionsToTxnResponse::default().with_error_code(code));
        return;
    }

    let gather = Gather::new(request.transactions.len(), move |results| {
        responder.send(&AddPartitionsToTxnResponse::default().with_results_by_transaction(results));
    });
    for (slot, transaction) in request.transactions.into_iter().enumerate() {
        let gather = gather.clone();
        add_partitions(call, transaction, move |result| gather.put(slot, result));
    }
}

fn add_partitions(
    call: &Call<'_>,
    transaction: AddPartitionsToTxnTransaction,
    then: impl FnOnce(AddPartitionsToTxnResult) + Send + 'static,
) {
    let expected_epoch = expected_coordinator_epoch(&transaction);
    let AddPartitionsToTxnTransaction { transactional_id, producer_id, producer_epoch, verify_only, topics, .. } =
        transaction;
    let result = {
        let (id, topics) = (transactional_id.clone(), topics.clone());
        move |code: &dyn Fn(&str, i32) -> ErrorCode| {
            AddPartitionsToTxnResult::default()
                .with_transactional_id(id)
                .with_topic_results(topics.iter().map(|topic| topic_result(topic, code)).collect())
        }
    };

    let of_client = call.version < BROKERS_FROM;
    if of_client && call.permissions.check(Operation::Write, Resource::TransactionalId(&transactional_id)).is_err() {
        return then(result(&|_, _| ErrorCode::TransactionalIdAuthorizationFailed));
    }
    let (partitions, refused) = check_partitions(call, &topics, of_client);
    if !refused.is_empty() {
        // No partition is added if one is refused.
        return then(result(&|topic, index| {
            let found = refused.iter().find(|((name, at), _)| **name == *topic && *at == index);
            found.map_or(ErrorCode::OperationNotAttempted, |(_, error)| *error)
        }));
    }

    let version = call.version;
    let id: Arc<str> = Arc::from(transactional_id.as_str());
    let request = Request::AddPartitions(AddPartitions {
        transactional_id: id.clone(),
        producer: Producer { id: producer_id.0, epoch: producer_epoch },
        partitions,
        client_version: if of_client { 0 } else { 2 },
        verify_only,
        patient: !of_client,
    });
    let on_response = move |response: Result<Response, ErrorCode>| {
        let (error, missing) = match response {
            Ok(Response::AddPartitions(Ok(missing))) => (ErrorCode::None, missing),
            Ok(Response::AddPartitions(Err(error))) => (error.code(), BTreeSet::new()),
            Ok(_) => (ErrorCode::UnknownServerError, BTreeSet::new()),
            Err(error) => (error, BTreeSet::new()),
        };
        let error = producer_fenced::for_version(error, version, PRODUCER_FENCED_FROM);
        then(result(&|topic, index| {
            let is_missing = missing.iter().any(|(name, at)| **name == *topic && *at == index);
            if is_missing { ErrorCode::TransactionAbortable } else { error }
        }));
    };

    match call.transactions().find(&id) {
        Ok(found) if Some(found.leader_epoch()) < expected_epoch => {
            on_response(Err(ErrorCode::CoordinatorLoadInProgress))
        }
        Ok(found) => call.transactions().submit_to(&found, call.now, request, Box::new(on_response)),
        Err(error) => on_response(Err(error)),
    }
}

/// Returns the partitions that may be added, and the others with their errors.
fn check_partitions(
    call: &Call<'_>,
    topics: &[AddPartitionsToTxnTopic],
    of_client: bool,
) -> (BTreeSet<TopicPartition>, BTreeSet<(TopicPartition, ErrorCode)>) {
    let (mut partitions, mut refused) = (BTreeSet::new(), BTreeSet::new());
    let snapshot = call.snapshot();
    for topic in topics {
        let name: Arc<str> = Arc::from(topic.name.as_str());
        // Clients may not add internal topics; a broker adds `__consumer_offsets` for them.
        let allowed = !of_client
            || (!is_internal(&name) && call.permissions.check(Operation::Write, Resource::Topic(&name)).is_ok());
        for &index in &topic.partitions {
            let partition = (name.clone(), index);
            if !allowed {
                refused.insert((partition, ErrorCode::TopicAuthorizationFailed));
            } else if snapshot.image.partition(&name, index).is_none() {
                refused.insert((partition, ErrorCode::UnknownTopicOrPartition));
            } else {
                partitions.insert(partition);
            }
        }
    }
    (partitions, refused)
}

fn topic_result(
    topic: &AddPartitionsToTxnTopic,
    code: &dyn Fn(&str, i32) -> ErrorCode,
) -> AddPartitionsToTxnTopicResult {
    let partitions = topic.partitions.iter().map(|&index| {
        AddPartitionsToTxnPartitionResult::default()
            .with_partition_index(index)
            .with_partition_error_code(code(&topic.name, index).code())
    });
    AddPartitionsToTxnTopicResult::default()
        .with_name(topic.name.clone())
        .with_results_by_partition(partitions.collect())
}
