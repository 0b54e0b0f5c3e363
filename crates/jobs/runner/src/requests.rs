//! The requests of `andiron jobs` and `andiron submit`. Most go to the coordinator as they are.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use andiron_engine::conf::Conf;
use andiron_engine::job::JobRun as _;
use andiron_engine::without_panic;
use andiron_jobs::api::{Answer, JobError, Request, Response};
use andiron_jobs::definition::{Definition, Program, check_name};
use andiron_jobs::heartbeat::RunId;

use crate::pipeline;
use crate::rewind;
use crate::run::Run;
use crate::script;
use crate::secrets;
use crate::shared::Shared;

pub(crate) async fn answer(shared: Arc<Shared>, request: String) -> String {
    let answer = match serde_json::from_str(&request) {
        // A client that disconnects must not leave a session open.
        Ok(request) => tokio::spawn(handle(shared, request)).await.unwrap_or_else(|error| Err(failed(error))),
        Err(error) => Err(JobError::Invalid(format!("the server cannot read the request: {error}"))),
    };
    serde_json::to_string(&answer).unwrap_or_default()
}

fn failed(error: impl ToString) -> JobError {
    JobError::Failed(error.to_string())
}

async fn handle(shared: Arc<Shared>, mut request: Request) -> Answer {
    match &mut request {
        Request::Heartbeat(_) => return Err(JobError::Invalid("only a node sends heartbeats".to_owned())),
        Request::PlanRewind { name, to_ms } => return plan_rewind(&shared, name, *to_ms).await,
        Request::Submit { name, node, definition, .. } => {
            *node = shared.options.member.node;
            definition.check()?;
            shared.options.server.sign(name, definition).await?;
            check(&shared, name, definition).await?;
        }
        _ => {}
    }
    let is_change =
        !matches!(request, Request::List | Request::Outcome { .. } | Request::Describe { .. } | Request::Log { .. });
    let answer = shared.options.server.coordinator(request).await;
    if is_change {
        shared.news.notify_one();
    }
    answer.map(secrets::without_literals)
}

/// A run that the coordinator has not assigned. It has no lease, so it cannot write.
async fn unassigned(shared: &Arc<Shared>, name: &str, definition: Definition) -> Result<Arc<Run>, JobError> {
    static EPOCH: AtomicI64 = AtomicI64::new(-1);
    Run::new(shared, RunId { job: name.to_owned(), epoch: EPOCH.fetch_sub(1, Ordering::Relaxed) }, definition).await
}

/// Finds the mistakes for which an earlier version need not stop.
async fn check(shared: &Arc<Shared>, name: &str, definition: &Definition) -> Result<(), JobError> {
    check_name(name)?;
    let run = unassigned(shared, name, definition.clone()).await?;
    match &definition.program {
        Program::Python(script) => script::check_syntax(script).await.map_err(|error| failed(format!("{error:#}"))),
        Program::Sql { file, text } => {
            let conf = Conf::default();
            conf.start_with(&shared.options.engine.options().settings);
            conf.start_with(run.settings());
            pipeline::check(file, text, &conf).map_err(|error| failed(run.without_secrets(error.to_string())))
        }
        Program::Mirror(_) => Ok(()),
    }
}

async fn plan_rewind(shared: &Arc<Shared>, name: &str, to_ms: i64) -> Answer {
    let described = shared.options.server.coordinator(Request::Describe { name: name.to_owned() }).await?;
    let Response::Job { job, definition } = described else { return Err(failed("the coordinator sent no job")) };
    if job.queries.is_empty() {
        return Err(failed(format!("{name} has not started a query with a checkpoint, so there is nothing to rewind")));
    }
    if !job.is_movable && job.node != shared.options.member.node {
        return Err(failed(format!(
            "the checkpoints of {name} are on node {}; send the command to that node",
            job.node
        )));
    }

    let run = unassigned(shared, name, *definition).await?;
    run.open();
    let plan = without_panic(async { rewind::plan(&run.session()?, &job.queries, to_ms).await }).await;
    run.close().await;
    plan.map(Response::Plan).map_err(|error| failed(run.without_secrets(error.to_string())))
}
