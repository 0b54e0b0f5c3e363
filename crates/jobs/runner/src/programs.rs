//! Drives one run from its start to its end: a script, a pipeline, a mirror or a rewind.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use andiron_client::{Client, ClientConfig};
use andiron_connect_client::{SparkSession, mirror};
use andiron_engine::Options;
use andiron_engine::job::{JobLease as _, JobRun as _};
use andiron_jobs::definition::{Mirror, Program};
use andiron_jobs::heartbeat::{Ending, RunId, Task};
use andiron_jobs::job::{Query, Rewind};
use futures::FutureExt as _;
use tokio::sync::oneshot;

use crate::checkpoints::Checkpoints;
use crate::empty_topic;
use crate::limits::PACKAGES_MAX;
use crate::lost_changes::{self, DeadLetters};
use crate::pipeline;
use crate::rewind::{self, RewindError};
use crate::run::{RUN_VARIABLE, Run};
use crate::script::{ScriptProcess, write_files};
use crate::shared::Shared;
use crate::watch::{QueryWatch, label, unhandled_failure};

/// Ends when the sender of `stopped` is dropped, if not before.
pub(crate) async fn run(shared: Arc<Shared>, id: RunId, task: Task, stopped: oneshot::Receiver<()>) {
    let Task { definition, version, rewind, queries, unused, .. } = &task;
    let ending = match Run::new(&shared, id.clone(), definition.clone()).await {
        Err(error) => Ending::Failed(error.to_string()),
        Ok(run) => {
            let action = if rewind.is_some() { "Rewinding" } else { "Starting" };
            run.print(&format!("{action} version {version} on node {}", shared.options.member.node));
            if !task.is_trial {
                run.earlier_queries.lock().clone_from(queries);
            }
            if let Program::Python(_) | Program::Mirror(_) = run.definition.program {
                let checkpoints = Checkpoints::inspect([&queries[..], unused].concat()).await;
                *run.checkpoints.lock() = Some(checkpoints);
            }
            drive(&run, &task, stopped).await
        }
    };
    shared.report(|agent| agent.ended(&id, ending));
}

async fn drive(run: &Arc<Run>, task: &Task, stopped: oneshot::Receiver<()>) -> Ending {
    run.open();
    let mut process = None;
    let mut letters = None;
    let work = async {
        match &task.rewind {
            Some(rewind) => execute_rewind(run, &task.queries, rewind).await,
            None => execute(run, task, &mut process, &mut letters).await.map(|()| Ending::Done),
        }
    };
    let mut ending = tokio::select! {
        biased;
        _ = stopped => Ending::Stopped,
        ended = AssertUnwindSafe(work).catch_unwind() => match ended {
            Ok(Ok(ending)) => ending,
            Ok(Err(error)) => Ending::Failed(run.without_secrets(format!("{error:#}"))),
            Err(_) => Ending::Failed("an internal error; the node's log has its cause".to_owned()),
        },
    };
    if let Some(process) = process {
        process.stop().await;
    }
    run.close().await;
    if let Some(letters) = letters.filter(|_| ending == Ending::Stopped)
        && let Some(error) = letters.unreported(run).await
    {
        ending = Ending::Failed(run.without_secrets(error.to_string()));
    }

    run.print(&match &ending {
        Ending::Done => "Done".to_owned(),
        Ending::Stopped => "Stopped".to_owned(),
        Ending::Failed(reason) | Ending::Refused(reason) => format!("Failed: {}", reason.lines().next().unwrap_or("")),
    });
    ending
}

/// Leaves what the end of the run needs in `process` and `letters`.
async fn execute(
    run: &Arc<Run>,
    task: &Task,
    process: &mut Option<ScriptProcess>,
    letters: &mut Option<DeadLetters>,
) -> anyhow::Result<()> {
    if !run.uses_workers() && run.shared.options.engine.node().is_some_and(|node| !node.status().workers.is_empty()) {
        run.print("WARNING: a job with --requirements, --archives or a limit of memory uses no workers");
    }
    match &run.definition.program {
        Program::Python(script) => {
            write_files(run, script).await?;
            if !run.packages().is_empty() {
                install_packages(process.insert(ScriptProcess::prepare(run, script, &task.submissions)?)).await?;
            }
            execute_script(run, process.insert(ScriptProcess::start(run, script)?)).await
        }
        Program::Sql { file, text } => {
            let mut pipeline = pipeline::start(&run.session()?, &run.id.job, file, text).await?;
            let is_complete = !pipeline.is_finite();
            let mut watch = QueryWatch::new(run);
            tokio::select! {
                started = pipeline.start_waiting() => started?,
                error = watch.first_failure(false) => return Err(error),
            }
            tokio::select! {
                started = pipeline.start_rest() => started?,
                error = watch.first_failure(is_complete) => return Err(error),
            }
            watch.until_all_end().await
        }
        Program::Mirror(mirror) => execute_mirror(run, mirror, task, letters).await,
    }
}

async fn install_packages(process: &mut ScriptProcess) -> anyhow::Result<()> {
    let Ok(status) = tokio::time::timeout(PACKAGES_MAX, process.wait()).await else {
        anyhow::bail!("the installation of packages has not ended within {} minutes", PACKAGES_MAX.as_secs() / 60);
    };
    process.finish(status?).await
}

/// A script that exits with 0 has still failed if one of its queries has.
async fn execute_script(run: &Run, process: &mut ScriptProcess) -> anyhow::Result<()> {
    let variable = format!("{RUN_VARIABLE}={}", run.process_mark());
    let group = process.group();
    let status = tokio::select! {
        status = process.wait() => status?,
        error = QueryWatch::new(run).of_script() => return Err(error),
        error = run.limits.python_exceeded(&run.id.job, variable, group) => return Err(error),
    };
    let active = Vec::from_iter(run.queries().into_iter().filter(|query| query.is_active()));
    let failure = unhandled_failure(run);
    process.finish(status).await?;
    for query in active.iter().map(|query| label(query)) {
        run.print(&format!("WARNING: the script has ended, and stops the query {query}; call awaitTermination()"));
    }
    failure.map_or(Ok(()), Err)
}

async fn execute_mirror(
    run: &Arc<Run>,
    mirror: &Mirror,
    task: &Task,
    letters: &mut Option<DeadLetters>,
) -> anyhow::Result<()> {
    let options = Options::new(mirror.options.clone());
    let client = Client::new(ClientConfig::from_properties(run.client_properties(&options)?)?);
    let session = SparkSession::connect(&run.connect_url(), &run.user).await?;
    let on_empty = || {
        run.print(&format!("{} has no records yet", mirror.topic));
        run.await_topics(vec![mirror.topic.clone()]);
        run.report_ready();
    };
    let memory_bytes = run.memory().unwrap_or(run.shared.options.engine.memory()).bytes();
    let was_empty = !task.awaited_topics.is_empty();
    let Some(planned) =
        mirror::plan(mirror, &client.admin(), &session, Some(memory_bytes), was_empty, &on_empty).await?
    else {
        return empty_topic::check(run, &client, &options, task).await;
    };

    let strict_query = planned.strict_query.filter(|_| task.lossless_since_ms.is_some());
    let is_strict = strict_query.is_some();
    if let Some(sign) = &planned.sign {
        if is_strict {
            return Err(lost_changes::failure(run, sign));
        }
        run.print(&format!("WARNING: {sign}"));
    }
    let query = mirror::start(&session, strict_query.unwrap_or(planned.query)).await?;
    run.print(&planned.summary);
    *letters = planned.lost_changes_topic.map(|topic| DeadLetters {
        client,
        topic,
        query_id: query.id,
        since_ms: task.lossless_since_ms,
    });
    let outcome = match letters {
        Some(letters) => {
            letters.check(run).await?;
            lost_changes::watch(run).await
        }
        None => QueryWatch::new(run).until_all_end().await,
    };
    outcome.map_err(|error| if is_strict { lost_changes::with_divergence(run, error) } else { error })
}

async fn execute_rewind(run: &Run, queries: &[Query], rewind: &Rewind) -> anyhow::Result<Ending> {
    match rewind::execute(&run.session()?, queries, rewind).await {
        Ok(queries) => {
            queries.into_iter().for_each(|query| run.register(query));
            Ok(Ending::Done)
        }
        Err(RewindError::Refused(error)) => Ok(Ending::Refused(run.without_secrets(error.to_string()))),
        Err(RewindError::Interrupted(error)) => Err(error.into()),
    }
}
