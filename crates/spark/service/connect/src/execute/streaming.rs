//! The commands for streaming queries. Each runs in its own task, so it may wait indefinitely.

use std::sync::Arc;

use andiron_engine::{
    Exception, SparkError,
    query::{QueryFailure, StreamingQuery},
};
use andiron_plan::proto::{
    self as proto, execute_plan_response::ResponseType, streaming_query_command_result as result,
    streaming_query_manager_command_result as manager_result,
};
use andiron_plan::spec::{StreamingQueryAct, StreamingQueryCommand, StreamingQueryManagerCommand, WriteStreamStart};

use andiron_connect_client::v1::Query;

use crate::{execute::ExecutionEnd, limits::LISTENER_WAIT, session::ConnectSession, session::operation::Operation};

/// `writeStream..start()`.
pub(super) async fn start(
    session: &Arc<ConnectSession>,
    operation: &Operation,
    start: &WriteStreamStart,
) -> Result<(), ExecutionEnd> {
    let started = andiron_engine::query::start(&session.session, start).await?;
    session.add_started(&started.query, operation);
    let result = proto::WriteStreamOperationStartResult {
        query_id: Some(instance_id(&started.query)),
        name: started.query.name().unwrap_or("").to_owned(),
        query_started_event_json: started.event_json,
    };
    Ok(operation.respond(ResponseType::WriteStreamOperationStartResult(result)).await?)
}

/// Runs a method of one `StreamingQuery`.
pub(super) async fn query(
    session: &Arc<ConnectSession>,
    operation: &Operation,
    command: &StreamingQueryCommand,
) -> Result<(), ExecutionEnd> {
    use result::ResultType;
    let id = &command.query;
    let queries = session.session.queries();
    let Some(query) = queries.find(&id.id, &id.run_id) else {
        let lost = session.recovery.lock().lost_queries().iter().find(|lost| lost.run_id == id.run_id).cloned();
        if let Some(lost) = lost {
            return lost_query(operation, lost, &command.act).await;
        }
        return Err(match queries.get(&id.id) {
            Some(_) => SparkError::illegal_argument(format!("Run id mismatch for query id {}. Run id in the request {} does not match one on the server. The query might have restarted.", id.id, id.run_id)),
            None => SparkError::new(
                Exception::Analysis,
                "STREAMING_QUERY_NOT_FOUND",
                "42K0I",
                format!("Streaming query {} is not found", id.id),
            ),
        }
        .into());
    };

    let was_active = query.is_active();
    let outcome = match command.act {
        StreamingQueryAct::Status => {
            let status = query.status();
            Some(ResultType::Status(result::StatusResult {
                status_message: status.message,
                is_data_available: status.is_data_available,
                is_trigger_active: status.is_trigger_active,
                is_active: query.is_active(),
            }))
        }
        StreamingQueryAct::LastProgress => Some(progress(query.last_progress().into_iter().collect())),
        StreamingQueryAct::RecentProgress => Some(progress(query.recent_progress())),
        StreamingQueryAct::Stop => {
            query.stop().await;
            None
        }
        StreamingQueryAct::ProcessAllAvailable => {
            query.process_all_available().await?;
            None
        }
        StreamingQueryAct::Explain { .. } => {
            Some(ResultType::Explain(result::ExplainResult { result: query.explain() }))
        }
        StreamingQueryAct::Exception => {
            let failure = query.exception();
            Some(ResultType::Exception(match failure {
                None => result::ExceptionResult::default(),
                Some(failure) => result::ExceptionResult {
                    exception_message: Some(failure.exception_text()),
                    error_class: Some(QueryFailure::ERROR_CLASS.to_owned()),
                    stack_trace: None,
                },
            }))
        }
        StreamingQueryAct::AwaitTermination { timeout_ms } => {
            let terminated = query.await_termination(timeout_ms).await?;
            Some(ResultType::AwaitTermination(result::AwaitTerminationResult { terminated }))
        }
    };

    if was_active && !query.is_active() {
        await_listeners(session, &query).await;
    }

    let outcome = proto::StreamingQueryCommandResult { query_id: Some(instance_id(&query)), result_type: outcome };
    Ok(operation.respond(ResponseType::StreamingQueryCommandResult(outcome)).await?)
}

/// Lets the client take the event of a query's end first. PySpark's `removeListener` deadlocks if an event arrives during it.
async fn await_listeners(session: &ConnectSession, query: &StreamingQuery) {
    let id = session.listener_bus.lock().clone();
    let Some(bus) = session.operation(&id).filter(|bus| !bus.is_finished()) else { return };
    let taken = async {
        if session.last_termination.subscribe().wait_for(|event| event.contains(query.run_id())).await.is_ok() {
            bus.released().await;
        }
    };
    // The caller may be a listener, which then takes no event.
    let _ = tokio::time::timeout(LISTENER_WAIT, taken).await;
}

/// Responds for a query that ended with the previous engine process, as if it had failed.
async fn lost_query(operation: &Operation, query: Query, method: &StreamingQueryAct) -> Result<(), ExecutionEnd> {
    use result::ResultType;
    let Query { id, run_id, message, error, .. } = query;
    let text = format!("Query [id = {id}, runId = {run_id}] terminated with exception: {}", error.unwrap_or_default());
    let failure = SparkError::new(Exception::StreamingQuery, "STREAM_FAILED", "XXKST", text);

    let outcome = match method {
        StreamingQueryAct::Status => {
            Some(ResultType::Status(result::StatusResult { status_message: message, ..Default::default() }))
        }
        StreamingQueryAct::LastProgress | StreamingQueryAct::RecentProgress => Some(progress(Vec::new())),
        StreamingQueryAct::Stop => None,
        StreamingQueryAct::Exception => Some(ResultType::Exception(result::ExceptionResult {
            exception_message: Some(format!("{}: {failure}", Exception::StreamingQuery.java_classes()[0])),
            error_class: failure.class().map(str::to_owned),
            stack_trace: None,
        })),
        StreamingQueryAct::ProcessAllAvailable
        | StreamingQueryAct::Explain { .. }
        | StreamingQueryAct::AwaitTermination { .. } => return Err(failure.into()),
    };
    let query_id = Some(proto::StreamingQueryInstanceId { id, run_id });
    let outcome = proto::StreamingQueryCommandResult { query_id, result_type: outcome };
    Ok(operation.respond(ResponseType::StreamingQueryCommandResult(outcome)).await?)
}

fn progress(recent_progress_json: Vec<String>) -> result::ResultType {
    result::ResultType::RecentProgress(result::RecentProgressResult { recent_progress_json })
}

/// Runs a method of the session's `StreamingQueryManager`.
pub(super) async fn manager(
    session: &Arc<ConnectSession>,
    operation: &Operation,
    command: &StreamingQueryManagerCommand,
) -> Result<(), ExecutionEnd> {
    use manager_result::ResultType;
    let queries = session.session.queries();
    let instance = |query: &StreamingQuery| manager_result::StreamingQueryInstance {
        id: Some(instance_id(query)),
        name: query.name().map(str::to_owned),
    };

    let outcome = match command {
        StreamingQueryManagerCommand::Active => {
            let active_queries = queries.active().iter().map(|query| instance(query)).collect();
            Some(ResultType::Active(manager_result::ActiveResult { active_queries }))
        }
        StreamingQueryManagerCommand::Get { id } => queries.get(id).map(|query| ResultType::Query(instance(&query))),
        StreamingQueryManagerCommand::AwaitAnyTermination { timeout_ms } => {
            let terminated = queries.await_any_termination(*timeout_ms).await?;
            Some(ResultType::AwaitAnyTermination(manager_result::AwaitAnyTerminationResult { terminated }))
        }
        StreamingQueryManagerCommand::ResetTerminated => {
            queries.reset_terminated();
            Some(ResultType::ResetTerminated(true))
        }
        StreamingQueryManagerCommand::AddListener { id, payload, python_version } => {
            session.session.add_listener(id, payload, python_version).await?;
            Some(ResultType::AddListener(true))
        }
        StreamingQueryManagerCommand::RemoveListener { id } => {
            queries.listeners().remove_worker(id);
            Some(ResultType::RemoveListener(true))
        }
        StreamingQueryManagerCommand::ListListeners => {
            let listener_ids = queries.listeners().worker_ids();
            Some(ResultType::ListListeners(manager_result::ListStreamingQueryListenerResult { listener_ids }))
        }
    };

    let outcome = proto::StreamingQueryManagerCommandResult { result_type: outcome };
    Ok(operation.respond(ResponseType::StreamingQueryManagerCommandResult(outcome)).await?)
}

/// Streams the session's query events until the client unsubscribes.
pub(super) async fn listener_bus(
    session: &Arc<ConnectSession>,
    operation: &Operation,
    add: bool,
) -> Result<(), ExecutionEnd> {
    let bus = session.session.queries().listeners();
    if !add {
        bus.remove();
        return Ok(());
    }

    session.listener_bus.lock().clone_from(&operation.id);
    let mut events = bus.add();
    let added =
        proto::StreamingQueryListenerEventsResult { events: Vec::new(), listener_bus_listener_added: Some(true) };
    operation.respond(ResponseType::StreamingQueryListenerEventsResult(added)).await?;

    while let Some(event) = events.recv().await {
        // The discriminants of the event kinds are the protocol's numbers.
        let event_type = event.kind as i32;
        let termination =
            (event_type == proto::StreamingQueryEventType::QueryTerminatedEvent as i32).then(|| event.json.clone());
        let event = proto::StreamingQueryListenerEvent { event_json: event.json, event_type };
        let events =
            proto::StreamingQueryListenerEventsResult { events: vec![event], listener_bus_listener_added: None };
        operation.respond(ResponseType::StreamingQueryListenerEventsResult(events)).await?;
        if let Some(json) = termination {
            session.last_termination.send_replace(json);
        }
    }
    Ok(())
}

fn instance_id(query: &StreamingQuery) -> proto::StreamingQueryInstanceId {
    proto::StreamingQueryInstanceId { id: query.id().to_owned(), run_id: query.run_id().to_owned() }
}
