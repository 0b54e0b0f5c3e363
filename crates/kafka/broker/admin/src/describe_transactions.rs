//! DescribeTransactions: the state of transactional ids.

use std::collections::BTreeMap;
use std::sync::Arc;

use andiron_broker_context::authorize::{Operation, Permissions, Resource};
use andiron_broker_context::gather::Gather;
use andiron_broker_context::response::Responder;
use andiron_broker_handlers::call::Call;
use andiron_coordinator::transactions::{Request, Response, TransactionDescription};
use andiron_protocol::ErrorCode;
use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::describe_transactions_response::{TopicData, TransactionState};
use andiron_protocol::messages::{
    DescribeTransactionsRequest, DescribeTransactionsResponse, ProducerId, TopicName, TransactionalId,
};

pub(crate) fn handle(call: &Call<'_>, request: DescribeTransactionsRequest, responder: Responder) {
    let gather = Gather::new(request.transactional_ids.len(), move |states| {
        responder.send(&DescribeTransactionsResponse::default().with_transaction_states(states));
    });
    for (slot, id) in request.transactional_ids.into_iter().enumerate() {
        let gather = gather.clone();
        if let Err(error) = call.permissions.check(Operation::Describe, Resource::TransactionalId(&id)) {
            gather.put(slot, refused(id, error));
            continue;
        }
        let describe = Request::Describe(Arc::from(id.as_str()));
        let (name, permissions) = (id.clone(), call.permissions.clone());
        let on_response = move |response: Result<Response, ErrorCode>| {
            let state = match response {
                Ok(Response::Describe(Ok(transaction))) => described(id, &transaction, &permissions),
                Ok(Response::Describe(Err(error))) => refused(id, error.code()),
                Ok(_) => refused(id, ErrorCode::UnknownServerError),
                Err(error) => refused(id, error),
            };
            gather.put(slot, state);
        };
        call.transactions().submit(&name, call.now, describe, Box::new(on_response));
    }
}

fn refused(id: TransactionalId, error: ErrorCode) -> TransactionState {
    TransactionState::default().with_transactional_id(id).with_error_code(error.code())
}

fn described(id: TransactionalId, transaction: &TransactionDescription, permissions: &Permissions) -> TransactionState {
    let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for (topic, partition) in &transaction.partitions {
        topics.entry(topic).or_default().push(*partition);
    }
    topics.retain(|topic, _| permissions.allows(Operation::Describe, Resource::Topic(topic)));
    let topics = topics.into_iter().map(|(topic, partitions)| {
        TopicData::default().with_topic(TopicName(StrBytes::from_string(topic.to_owned()))).with_partitions(partitions)
    });
    TransactionState::default()
        .with_transactional_id(id)
        .with_transaction_state(StrBytes::from_static_str(transaction.state.name()))
        .with_transaction_timeout_ms(transaction.timeout_ms)
        .with_transaction_start_time_ms(transaction.start_ms)
        .with_producer_id(ProducerId(transaction.producer_id))
        .with_producer_epoch(transaction.producer_epoch)
        .with_topics(topics.collect())
}
