//! The commands of `pyspark.pipelines`. A session collects the definitions of a graph, and the engine's runner runs them.

use std::time::SystemTime;

use andiron_engine::{Exception, PipelineRunner, SparkError};
use andiron_plan::proto::execute_plan_response::ResponseType;
use andiron_plan::proto::pipeline_command_result::{
    CreateDataflowGraphResult, DefineFlowResult, DefineOutputResult, ResultType,
};
use andiron_plan::proto::{PipelineCommandResult, PipelineEvent, PipelineEventResult};
use andiron_plan::spec::{
    Command, DataflowGraph, PipelineCommand, PipelineElement, PipelineRun, Statement, TableOperation,
};
use tokio::sync::mpsc;

use super::ExecutionEnd;
use crate::limits::{GRAPH_ELEMENTS_MAX, GRAPHS_MAX};
use crate::session::ConnectSession;
use crate::session::operation::Operation;

pub(super) async fn command(
    runner: &dyn PipelineRunner,
    session: &ConnectSession,
    operation: &Operation,
    command: PipelineCommand,
) -> Result<(), ExecutionEnd> {
    let result_type = match command {
        PipelineCommand::Create(graph) => Some(create(session, graph)?),
        PipelineCommand::Define { graph_id, element } => define(session, &graph_id, element)?,
        PipelineCommand::Drop { graph_id } => {
            session.graphs.lock().remove(&graph_id);
            None
        }
        PipelineCommand::Run { graph_id, run } => {
            let graph = session.graphs.lock().get(&graph_id).cloned().ok_or_else(|| not_found(&graph_id))?;
            start_run(runner, session, operation, &graph, &run).await?;
            None
        }
    };
    Ok(operation.respond(ResponseType::PipelineCommandResult(PipelineCommandResult { result_type })).await?)
}

/// The code that defines a pipeline also runs in a dry run, and before any of its queries is resolved, so its SQL may only read.
pub(super) fn check_in_definition(command: &Command) -> Result<(), SparkError> {
    let Command::Sql(statement) = command else { return Ok(()) };
    match **statement {
        Statement::Query(_)
        | Statement::Show(_)
        | Statement::Describe(_)
        | Statement::OnTable { operation: TableOperation::History { .. } | TableOperation::Detail, .. } => Ok(()),
        _ => {
            let message = "The definitions of a pipeline can run only queries, SHOW and DESCRIBE with spark.sql.";
            Err(SparkError::analysis("UNSUPPORTED_PIPELINE_SPARK_SQL_COMMAND", "0A000", message))
        }
    }
}

fn not_found(id: &str) -> SparkError {
    let message = format!("Dataflow graph with id {id} could not be found");
    SparkError::new(Exception::Spark, "DATAFLOW_GRAPH_NOT_FOUND", "KD011", message).with("graphId", id)
}

fn create(session: &ConnectSession, mut graph: DataflowGraph) -> Result<ResultType, SparkError> {
    let mut graphs = session.graphs.lock();
    if graphs.len() >= GRAPHS_MAX {
        return Err(SparkError::unsupported(format!("more than {GRAPHS_MAX} pipelines in one session")));
    }
    graph.database.get_or_insert_with(|| session.session.catalog().database());
    let id = uuid::Uuid::new_v4().to_string();
    graphs.insert(id.clone(), graph);
    Ok(ResultType::CreateDataflowGraphResult(CreateDataflowGraphResult { dataflow_graph_id: Some(id) }))
}

fn define(session: &ConnectSession, id: &str, element: PipelineElement) -> Result<Option<ResultType>, SparkError> {
    let mut graphs = session.graphs.lock();
    let elements = &mut graphs.get_mut(id).ok_or_else(|| not_found(id))?.elements;
    if elements.len() >= GRAPH_ELEMENTS_MAX {
        return Err(SparkError::unsupported(format!("more than {GRAPH_ELEMENTS_MAX} definitions in one pipeline")));
    }
    let result = match element {
        PipelineElement::Sql { .. } => None,
        PipelineElement::Flow { .. } => Some(ResultType::DefineFlowResult(DefineFlowResult::default())),
        _ => Some(ResultType::DefineOutputResult(DefineOutputResult::default())),
    };
    elements.push(element);
    Ok(result)
}

async fn start_run(
    runner: &dyn PipelineRunner,
    session: &ConnectSession,
    operation: &Operation,
    graph: &DataflowGraph,
    run: &PipelineRun,
) -> Result<(), ExecutionEnd> {
    // A run changes the settings and views of its session while it lasts.
    let Ok(_running) = session.pipeline_run.try_lock() else {
        return Err(SparkError::unsupported("two pipelines at a time in one session").into());
    };
    let (sender, mut events) = mpsc::channel(1);
    let running = async { Ok(runner.run(&session.session, graph, run, sender).await) };
    let sending = async {
        while let Some(message) = events.recv().await {
            let event = PipelineEvent { timestamp: Some(SystemTime::now().into()), message: Some(message) };
            operation.respond(ResponseType::PipelineEventResult(PipelineEventResult { event: Some(event) })).await?;
        }
        Ok::<_, ExecutionEnd>(())
    };
    let (outcome, ()) = futures::future::try_join(running, sending).await?;
    Ok(outcome?)
}
