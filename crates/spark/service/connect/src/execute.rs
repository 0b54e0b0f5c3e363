//! ExecutePlan: runs a relation and streams its rows, or runs a command.

mod pipelines;
mod streaming;

use std::sync::Arc;

use andiron_engine::{
    CommandOutcome, Exception, Observations, SparkError,
    conf::SparkVersion,
    observed::{profile_message, to_message},
};
use andiron_plan::proto::{
    self as proto, execute_plan_response as response, execute_plan_response::ResponseType, plan,
};
use andiron_plan::{
    PlanError, connect,
    spec::{Command, Plugged, Relation, Statement},
};
use bytes::Bytes;
use futures::StreamExt;

use crate::{
    errors::{canceled, invalid_plan, schema_message},
    session::ConnectSession,
    session::operation::{Interruption, Operation},
};

/// Why an execution stopped.
pub(super) enum ExecutionEnd {
    Failed(SparkError),
    /// The operation was interrupted or released.
    Ended,
}

impl From<SparkError> for ExecutionEnd {
    fn from(error: SparkError) -> Self {
        Self::Failed(error)
    }
}

impl From<Interruption> for ExecutionEnd {
    fn from(_: Interruption) -> Self {
        Self::Ended
    }
}

/// Runs an operation to completion.
pub(super) async fn run(session: Arc<ConnectSession>, operation: Arc<Operation>, plan: plan::OpType) {
    let result = match andiron_engine::without_panic(observed(&session, &operation, plan)).await {
        Ok(()) => Ok(()),
        Err(ExecutionEnd::Failed(error)) => Err(error),
        Err(ExecutionEnd::Ended) => Err(canceled(&operation.id)),
    };
    operation.finish(result).await;
}

/// Runs a plan, and then sends the results of its calls of `observe` and of profilers.
async fn observed(
    session: &Arc<ConnectSession>,
    operation: &Operation,
    plan: plan::OpType,
) -> Result<(), ExecutionEnd> {
    let observations = Observations::default();
    observations.during(Box::pin(execute(session, operation, plan))).await?;

    let mut observed_metrics = Vec::new();
    for observation in observations.finish().await? {
        observed_metrics.push(match &observation.values {
            // These clients raise the error in `Observation.get`; for older ones the action fails.
            Err(error) if session.session.conf().version() >= SparkVersion { major: 4, minor: 2 } => {
                response::ObservedMetrics {
                    name: observation.name,
                    plan_id: observation.plan_id.unwrap_or_default(),
                    root_error_idx: Some(0),
                    errors: vec![crate::errors::all_details(&session.readable(error))],
                    ..Default::default()
                }
            }
            _ => to_message(observation)?,
        });
    }

    let profiles =
        session.session.user_code().take_profiles().into_iter().map(|profile| vec![profile_message(profile)]);
    for observed_metrics in profiles.chain([observed_metrics]).filter(|metrics| !metrics.is_empty()) {
        operation.push(proto::ExecutePlanResponse { observed_metrics, ..Default::default() }).await?;
    }
    Ok(())
}

async fn execute(session: &Arc<ConnectSession>, operation: &Operation, plan: plan::OpType) -> Result<(), ExecutionEnd> {
    match plan {
        plan::OpType::Root(root) => {
            let relation = lower(session, &root)?;
            drop(root);
            rows(session, operation, &relation).await
        }
        plan::OpType::Command(message) => {
            if let Some(proto::command::CommandType::PipelineCommand(message)) = &message.command_type
                && let Some(runner) = session.session.engine().options().pipelines
            {
                session.session.conf().check_rejections()?;
                let command = connect::pipeline_command(message, &**session, dialect(session));
                return pipelines::command(runner, session, operation, command.map_err(SparkError::from)?).await;
            }
            let command = connect::command_with(&message, &**session, dialect(session)).map_err(SparkError::from)?;
            if depends_on_settings(&command) {
                session.session.conf().check_rejections()?;
            }
            if operation.defines_pipeline {
                pipelines::check_in_definition(&command)?;
            }
            let mut sql = sql_input(message);
            // The client sends a query again at each action, when the settings may be others. A flow's query waits for
            // the settings of its flow.
            if !operation.defines_pipeline
                && let Some(text) = sql.as_mut().and_then(sql_text)
            {
                *text = session.session.substituted(text, None).map_err(SparkError::from)?;
            }
            run_command(session, operation, command, sql).await
        }
        plan::OpType::CompressedOperation(_) => Err(SparkError::unsupported("compressed plans").into()),
    }
}

/// False for the commands that a session with a rejected setting still needs: to correct it, and to end what it has started.
fn depends_on_settings(command: &Command) -> bool {
    match command {
        Command::Sql(statement) => {
            !matches!(**statement, Statement::Set { .. } | Statement::SetLocalTimeZone | Statement::Reset { .. })
        }
        Command::StreamingQuery(_)
        | Command::StreamingQueryManager(_)
        | Command::StreamingListenerBus { .. }
        | Command::RemoveCachedRemoteRelation { .. } => false,
        _ => true,
    }
}

/// Lowers a relation, with access to the session's artifacts and models.
pub(super) fn lower(session: &ConnectSession, message: &proto::Relation) -> Result<Relation, SparkError> {
    session.session.conf().check_rejections()?;
    Ok(connect::relation_with(message, session, dialect(session))?)
}

fn dialect(session: &ConnectSession) -> andiron_plan::sql::Dialect {
    session.session.conf().dialect()
}

impl connect::SessionObjects for ConnectSession {
    fn artifact(&self, hash: &str) -> Option<Bytes> {
        self.cached_artifact(hash)
    }

    fn transformation(&self, message: &proto::MlRelation) -> Plugged {
        self.session.transformation(message)
    }

    fn dialect_of(&self, plan_id: i64) -> Option<andiron_plan::sql::Dialect> {
        self.session.dialect_of(plan_id)
    }

    fn substituted(
        &self,
        text: &str,
        plan_id: Option<i64>,
        of_flow: &andiron_plan::spec::Options,
    ) -> Result<String, PlanError> {
        if of_flow.is_empty() {
            self.session.substituted(text, plan_id)
        } else {
            self.session.substituted_with(text, of_flow)
        }
    }
}

async fn rows(session: &ConnectSession, operation: &Operation, relation: &Relation) -> Result<(), ExecutionEnd> {
    let execution = session.session.execute_for(operation.client_type.as_deref(), relation).await?;
    let schema = Some(schema_message(&execution.schema));
    operation.push(proto::ExecutePlanResponse { schema, ..Default::default() }).await?;

    let mut chunks = execution.into_chunks();
    let mut start_offset = 0;
    while let Some(chunk) = chunks.next().await {
        let chunk = chunk?;
        let row_count = chunk.rows as i64;
        let batch = response::ArrowBatch {
            row_count,
            data: chunk.data,
            start_offset: Some(start_offset),
            chunk_index: None,
            num_chunks_in_batch: None,
        };
        start_offset += row_count;
        operation.respond(ResponseType::ArrowBatch(batch)).await?;
    }
    Ok(())
}

/// Returns the relation of a `spark.sql` command, which is sent back to the client if it is a query.
#[allow(deprecated, reason = "clients before 4.0 send the text in fields that are now deprecated")]
fn sql_input(message: proto::Command) -> Option<proto::Relation> {
    let Some(proto::command::CommandType::SqlCommand(command)) = message.command_type else { return None };
    Some(command.input.unwrap_or_else(|| proto::Relation {
        common: None,
        rel_type: Some(proto::relation::RelType::Sql(proto::Sql {
            query: command.sql,
            args: command.args,
            pos_args: command.pos_args,
            named_arguments: command.named_arguments,
            pos_arguments: command.pos_arguments,
        })),
    }))
}

fn sql_text(relation: &mut proto::Relation) -> Option<&mut String> {
    match relation.rel_type.as_mut()? {
        proto::relation::RelType::Sql(sql) => Some(&mut sql.query),
        proto::relation::RelType::WithRelations(with) => sql_text(with.root.as_deref_mut()?),
        _ => None,
    }
}

async fn run_command(
    session: &Arc<ConnectSession>,
    operation: &Operation,
    command: Command,
    sql: Option<proto::Relation>,
) -> Result<(), ExecutionEnd> {
    match command {
        Command::WriteStreamStart(start) => streaming::start(session, operation, &start).await,
        Command::StreamingQuery(command) => streaming::query(session, operation, &command).await,
        Command::StreamingQueryManager(command) => streaming::manager(session, operation, &command).await,
        Command::StreamingListenerBus { add } => streaming::listener_bus(session, operation, add).await,
        // Each has a response before ResultComplete. An exiting client clears its models last and reads one response, and
        // Python's gRPC can hang if the end of the stream arrives during the interpreter's shutdown.
        Command::Ml(command) => {
            Ok(operation.respond(ResponseType::MlCommandResult(session.session.ml_command(&command).await?)).await?)
        }
        Command::GetResources => {
            let none = proto::GetResourcesCommandResult::default();
            Ok(operation.respond(ResponseType::GetResourcesCommandResult(none)).await?)
        }
        Command::RemoveCachedRemoteRelation { relation_id } => {
            session.session.catalog().forget(&relation_id);
            Ok(())
        }
        command => match session.session.command_for(operation.client_type.as_deref(), &command).await? {
            CommandOutcome::Done => match sql {
                None => Ok(()),
                // The client gets an empty relation for a statement that returns no rows.
                Some(_) => {
                    let data = proto::LocalRelation { data: None, schema: Some("struct<>".to_owned()) };
                    sql_result(operation, local(data)).await
                }
            },
            CommandOutcome::Query(query) => {
                // As in Spark, `spark.sql` raises for a mistake in the query. Other errors are left to an action.
                if !operation.defines_pipeline
                    && let Err(error) = session.session.resolve(&query).await
                    && error.exception() == Exception::Analysis
                {
                    return Err(error.into());
                }
                sql_result(operation, sql.ok_or_else(|| invalid_plan("a query without its text"))?).await
            }
            CommandOutcome::Rows(relation) => {
                let execution = session.session.execute_for(operation.client_type.as_deref(), &relation).await?;
                let schema =
                    andiron_plan::types::to_json(&andiron_plan::spec::DataType::Struct(execution.schema.clone()));
                let data = Some(execution.into_one_stream().await?);
                sql_result(operation, local(proto::LocalRelation { data, schema: Some(schema) })).await
            }
            CommandOutcome::Remembered { relation_id } => {
                let relation = Some(proto::CachedRemoteRelation { relation_id });
                let result = proto::CheckpointCommandResult { relation };
                Ok(operation.respond(ResponseType::CheckpointCommandResult(result)).await?)
            }
        },
    }
}

fn local(rows: proto::LocalRelation) -> proto::Relation {
    proto::Relation { common: None, rel_type: Some(proto::relation::RelType::LocalRelation(rows)) }
}

async fn sql_result(operation: &Operation, relation: proto::Relation) -> Result<(), ExecutionEnd> {
    let result = response::SqlCommandResult { relation: Some(relation) };
    Ok(operation.respond(ResponseType::SqlCommandResult(result)).await?)
}
