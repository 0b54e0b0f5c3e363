//! Jobs: their states, programs and logs, and the changes that `andiron jobs` makes. The console submits none.

use std::time::{SystemTime, UNIX_EPOCH};

use andiron_jobs::api::{JobError, JobStatus, QueryRewind, Request, Response, State, session_user};
use andiron_jobs::definition::{self, Content, Definition, Program, check_name};
use andiron_jobs::endpoint::Endpoint;
use andiron_jobs::job::{self, Line, Rewind};
use andiron_protocol::{KafkaUuid as _, Uuid};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{NoParameters, position, retention};
use crate::call::Call;
use crate::host::{Dataset, Query};
use crate::limits::{JOBS_CHANGE_TIME_MAX, JOBS_READ_TIME_MAX};
use crate::reply::{self, Outcome, object};
use crate::{ApiError, Exact};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct OfJob {
    job: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct OfLog {
    job: String,
    #[serde(default)]
    from: u64,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NewRewind {
    job: String,
    to: i64,
    #[serde(default)]
    execute: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct OfRewind {
    job: String,
    id: String,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct JobRow<'a> {
    name: &'a str,
    kind: definition::Kind,
    program: &'a str,
    state: State,
    detail: Option<&'a str>,
    node: i32,
    movable: bool,
    version: u32,
    restarts: u32,
    submitted: i64,
    started: Option<i64>,
    error: Option<Value>,
    schedule: Option<&'a str>,
    next_run: Option<i64>,
    owner: Option<&'a str>,
}

impl<'a> JobRow<'a> {
    fn new(job: &'a JobStatus) -> Self {
        JobRow {
            name: &job.name,
            kind: job.kind,
            program: &job.program,
            state: job.state,
            detail: job.detail.as_deref(),
            node: job.node,
            movable: job.is_movable,
            version: job.version,
            restarts: job.restarts,
            submitted: job.submitted_ms,
            started: job.started_ms,
            error: job.error.as_ref().map(line),
            schedule: job.schedule.as_deref(),
            next_run: job.next_run_ms,
            owner: job.owner.as_deref(),
        }
    }
}

fn line(Line { time_ms, text }: &Line) -> Value {
    json!({"time": time_ms, "text": text})
}

/// A query that the coordinator knows, or that has no lasting checkpoint and runs on this node.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct JobQuery<'a> {
    pub(super) id: &'a str,
    pub(super) name: Option<&'a str>,
    checkpoint: Option<&'a str>,
    pub(super) sources: Vec<Dataset>,
    pub(super) sinks: Vec<Dataset>,
    pub(super) run_id: Option<&'a str>,
    /// Its latest run, if that was on this node.
    #[serde(skip)]
    pub(super) run: Option<&'a Query>,
}

impl<'a> JobQuery<'a> {
    fn of_run(run: &'a Query) -> Self {
        let sources = run.sources.clone();
        let sinks = run.sinks.clone();
        let run_id = Some(&*run.run_id);
        JobQuery { id: &run.id, name: run.name.as_deref(), checkpoint: None, sources, sinks, run_id, run: Some(run) }
    }

    fn stored(query: &'a job::Query, run: Option<&'a Query>) -> Self {
        // The positions also name the topics that a pattern has matched.
        let topics = query.positions.iter().map(|at| Dataset::topic(&at.topic, at.offsets.iter().copied()));
        let endpoints = query.endpoints();
        let is_covered = |source: &Endpoint| !query.positions.is_empty() && matches!(source, Endpoint::Topics { .. });
        let others = endpoints.sources.iter().zip(&query.sources).filter(|(source, _)| !is_covered(source));
        JobQuery {
            id: &query.id,
            name: query.name.as_deref(),
            checkpoint: Some(&query.checkpoint),
            sources: topics.chain(others.flat_map(|(source, description)| Dataset::of(source, description))).collect(),
            sinks: Dataset::of(&endpoints.sink, &query.sink),
            run_id: run.map(|run| &*run.run_id),
            run,
        }
    }

    /// Only a run knows them.
    pub(super) fn dead_letter_topics(&self) -> &'a [String] {
        self.run.map_or(&[], |run| &run.dead_letter_topics)
    }
}

/// `runs` has the latest run of each query on this node, whose id is `node`.
pub(super) fn queries_of<'a>(job: &'a JobStatus, runs: &'a [Query], node: i32) -> Vec<JobQuery<'a>> {
    let user = job.epoch.map(|epoch| session_user(&job.name, epoch));
    let is_latest = |run: &&Query| match &user {
        Some(user) => run.user == *user,
        None => job.node == node && run.job.as_ref() == Some(&job.name),
    };
    let runs = runs.iter().filter(is_latest);
    let stored = job.queries.iter().map(|query| JobQuery::stored(query, runs.clone().find(|run| run.id == query.id)));
    let others =
        runs.clone().filter(|run| run.state == "running" && job.queries.iter().all(|query| query.id != run.id));
    stored.chain(others.map(JobQuery::of_run)).collect()
}

/// Checks the user's rights first, and the name before it goes into a request or the log.
fn checked(call: &Call<'_>, name: &str) -> Result<String, ApiError> {
    call.require_jobs()?;
    check_name(name)?;
    Ok(name.to_owned())
}

pub(super) async fn list(call: &Call<'_>, _: NoParameters) -> Outcome {
    let jobs = call.jobs().await?;
    object! {"jobs": jobs.iter().map(JobRow::new).collect::<Vec<_>>()}
}

pub(super) async fn describe(call: &Call<'_>, OfJob { job }: OfJob) -> Outcome {
    let name = checked(call, &job)?;
    // `Describe` would carry the job's files, at every refresh of the page.
    let (jobs, runs) = tokio::join!(call.jobs(), call.visible_queries());
    let job = jobs?.into_iter().find(|job| job.name == name).ok_or(JobError::NotFound(name))?;
    object! {
        "job": JobRow::new(&job),
        "queries": queries_of(&job, &runs, call.console.broker.status()?.node_id),
        "retention": retention::warnings(call, |hold| hold.job.as_ref() == Some(&job.name))?,
    }
}

pub(super) async fn definition(call: &Call<'_>, OfJob { job }: OfJob) -> Outcome {
    let request = Request::Describe { name: checked(call, &job)? };
    let Response::Job { job, definition } = call.call_jobs(request, JOBS_READ_TIME_MAX).await? else {
        return Err(ApiError::unexpected_response());
    };
    let Definition { program, settings, .. } = *definition;
    let file = |name: &str, text: Option<&str>| json!({"name": name, "text": text});
    let (files, arguments, mirror) = match &program {
        Program::Python(script) => {
            let mut files = Vec::from_iter(&script.files);
            files.sort_by_key(|(name, _)| **name != script.main);
            let files = files.into_iter().map(|(name, content)| match content {
                Content::Text(text) => file(name, Some(text)),
                Content::Base64(_) => file(name, None),
            });
            (files.collect(), &script.arguments[..], None)
        }
        Program::Sql { file: name, text } => (vec![file(name, Some(text))], &[][..], None),
        Program::Mirror(mirror) => (Vec::new(), &[][..], Some(mirror)),
    };
    object! {"version": job.version, "files": files, "arguments": arguments, "mirror": mirror, "settings": settings}
}

pub(super) async fn log(call: &Call<'_>, OfLog { job, from }: OfLog) -> Outcome {
    let request = Request::Log { name: checked(call, &job)?, from };
    let Response::Log { lines, next } = call.call_jobs(request, JOBS_READ_TIME_MAX).await? else {
        return Err(ApiError::unexpected_response());
    };
    object! {"lines": lines.iter().map(line).collect::<Vec<_>>(), "next": Exact(next.cast_signed())}
}

/// Returns when the coordinator has stored the change. A node carries it out later.
async fn change(call: &Call<'_>, action: &str, job: &str, request: Request) -> Result<(), ApiError> {
    call.call_jobs(request, JOBS_CHANGE_TIME_MAX).await?;
    call.log_change(action, job);
    Ok(())
}

pub(super) async fn stop(call: &Call<'_>, OfJob { job }: OfJob) -> Outcome {
    change(call, "stop job", &job, Request::Stop { name: checked(call, &job)? }).await?;
    reply::json(json!({}))
}

pub(super) async fn start(call: &Call<'_>, OfJob { job }: OfJob) -> Outcome {
    change(call, "start job", &job, Request::Start { name: checked(call, &job)? }).await?;
    reply::json(json!({}))
}

pub(super) async fn remove(call: &Call<'_>, OfJob { job }: OfJob) -> Outcome {
    change(call, "remove job", &job, Request::Remove { name: checked(call, &job)? }).await?;
    reply::json(json!({}))
}

/// The plan always comes first, so that a job is not stopped for a rewind that is impossible.
pub(super) async fn rewind(call: &Call<'_>, NewRewind { job, to, execute }: NewRewind) -> Outcome {
    if execute {
        call.require_writable()?;
    }
    let name = checked(call, &job)?;
    let to_ms = position("to", Some(to))?;
    if SystemTime::now().duration_since(UNIX_EPOCH).is_ok_and(|now| now.as_millis() < to_ms.unsigned_abs().into()) {
        return Err(ApiError::invalid("that time is in the future, by the clock of the node"));
    }
    if call.jobs().await?.iter().all(|job| job.name != name) {
        return Err(JobError::NotFound(name).into());
    }
    let plan = call.engine()?.plan_rewind(&name, to_ms).await?;

    let id = execute.then(|| Uuid::random().to_kafka());
    if let Some(id) = id.clone() {
        change(call, "rewind job", &job, Request::Rewind { name, rewind: Rewind::new(id, to_ms) }).await?;
    }
    let row = |QueryRewind { query, checkpoint, batch, time_ms, changes, warnings }| json!({"query": query, "checkpoint": checkpoint, "batch": batch.map(Exact), "time": time_ms, "changes": changes, "warnings": warnings});
    object! {"id": id, "queries": plan.queries.into_iter().map(row).collect::<Vec<_>>()}
}

pub(super) async fn rewind_outcome(call: &Call<'_>, OfRewind { job, id }: OfRewind) -> Outcome {
    let request = Request::Outcome { name: checked(call, &job)?, id };
    match call.call_jobs(request, JOBS_READ_TIME_MAX).await? {
        Response::Outcome { is_complete, job } => object! {"complete": is_complete, "job": JobRow::new(&job)},
        _ => Err(ApiError::unexpected_response()),
    }
}
