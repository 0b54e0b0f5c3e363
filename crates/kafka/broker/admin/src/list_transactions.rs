//! ListTransactions: the transactions of all coordinators on this node.

use andiron_broker_context::authorize::{Operation, Resource};
use andiron_broker_context::gather::Gather;
use andiron_broker_context::response::Responder;
use andiron_broker_handlers::call::Call;
use andiron_coordinator::transactions::{ListFilter, Request, Response, TransactionListing, TransactionState as State};
use andiron_protocol::ErrorCode;
use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::list_transactions_response::TransactionState;
use andiron_protocol::messages::{ListTransactionsRequest, ListTransactionsResponse, ProducerId, TransactionalId};

pub(crate) fn handle(call: &Call<'_>, request: ListTransactionsRequest, responder: Responder) {
    if call.transactions().runtimes.is_loading() {
        let code = ErrorCode::CoordinatorLoadInProgress.code();
        return responder.send(&ListTransactionsResponse::default().with_error_code(code));
    }

    let has_state_filter = !request.state_filters.is_empty();
    let (known, unknown): (Vec<StrBytes>, Vec<StrBytes>) =
        request.state_filters.into_iter().partition(|name| State::from_name(name).is_some());
    if has_state_filter && known.is_empty() {
        // No transaction can match an unknown state.
        responder.send(&ListTransactionsResponse::default().with_unknown_state_filters(unknown));
        return;
    }
    let filter = ListFilter {
        states: known.iter().filter_map(|name| State::from_name(name)).collect(),
        producer_ids: request.producer_id_filters.iter().map(|id| id.0).collect(),
        duration_ms: if call.version >= 1 { request.duration_filter } else { -1 },
        pattern: request.transactional_id_pattern.map(|pattern| pattern.to_string()),
    };

    let coordinators = call.transactions().runtimes.all();
    let permissions = call.permissions.clone();
    let gather = Gather::new(coordinators.len(), move |results: Vec<Result<Vec<TransactionListing>, ErrorCode>>| {
        let mut response = ListTransactionsResponse::default().with_unknown_state_filters(unknown);
        let mut states = Vec::new();
        for listed in results {
            match listed {
                Ok(listed) => states.extend(listed.into_iter().filter(|one| {
                    permissions.allows(Operation::Describe, Resource::TransactionalId(&one.transactional_id))
                })),
                Err(error) => response.error_code = error.code(),
            }
        }
        states.sort_by(|a, b| a.transactional_id.cmp(&b.transactional_id));
        if response.error_code == 0 {
            response.transaction_states = states.iter().map(transaction_state).collect();
        }
        responder.send(&response);
    });

    for (slot, coordinator) in coordinators.into_values().enumerate() {
        let gather = gather.clone();
        let on_response = move |response: Result<Response, ErrorCode>| {
            gather.put(
                slot,
                match response {
                    Ok(Response::List(listed)) => listed.map_err(|error| error.code()),
                    Ok(_) => Err(ErrorCode::UnknownServerError),
                    // The new coordinator lists the transactions that have moved.
                    Err(ErrorCode::NotCoordinator) => Ok(Vec::new()),
                    Err(error) => Err(error),
                },
            );
        };
        call.transactions().submit_to(&coordinator, call.now, Request::List(filter.clone()), Box::new(on_response));
    }
}

fn transaction_state(listed: &TransactionListing) -> TransactionState {
    TransactionState::default()
        .with_transactional_id(TransactionalId(StrBytes::from_string(listed.transactional_id.to_string())))
        .with_producer_id(ProducerId(listed.producer_id))
        .with_transaction_state(StrBytes::from_static_str(listed.state.name()))
}
