//! Jobs, their logs and the plans of rewinds, as text and as JSON.

use andiron_jobs::api::{JobStatus, RewindPlan, State};
use andiron_jobs::definition::{Definition, Mirror, Program};
use andiron_jobs::job::{Line, Query};
use andiron_tools::print::table::{Cell, printable, table};
use andiron_tools::print::{print_json, print_line};
use serde_json::{Value, json};

use super::time;

/// Completes "The job is ...".
pub(crate) fn state(job: &JobStatus) -> String {
    match (job.state, &job.detail) {
        (State::Running, Some(detail)) => format!("running on node {}, but it {}", job.node, printable(detail)),
        (State::Running, None) => format!("running on node {}", job.node),
        (State::Done, None) if let Some(at) = job.next_run_ms => format!("done, and runs next at {}", time::text(at)),
        (state, Some(detail)) => format!("{}: it {}", state.name(), printable(detail)),
        (state, None) => state.name().to_owned(),
    }
}

fn next_run(job: &JobStatus) -> Option<String> {
    let condition = if job.state == State::Done { "" } else { ", or once the current run is done" };
    Some(format!("at {}{condition}", time::text(job.next_run_ms?)))
}

pub(crate) fn to_json(job: &JobStatus) -> Value {
    let query = |query: &Query| json!({"id": query.id, "name": query.name, "checkpoint": query.checkpoint, "sources": query.sources, "sink": query.sink});
    json!({"name": job.name, "kind": job.kind, "program": job.program, "version": job.version, "state": job.state,
        "detail": job.detail, "node": job.node, "movable": job.is_movable, "restarts": job.restarts,
        "submittedMs": job.submitted_ms, "startedMs": job.started_ms, "error": job.error.as_ref().map(|error| &error.text),
        "errorMs": job.error.as_ref().map(|error| error.time_ms), "queries": Vec::from_iter(job.queries.iter().map(query)),
        "unusedQueries": Vec::from_iter(job.unused.iter().map(query)), "stalled": job.is_stalled,
        "schedule": job.schedule, "nextRunMs": job.next_run_ms, "owner": job.owner})
}

/// The table, and below it why jobs do not run.
pub(crate) fn print_table(jobs: &[JobStatus]) {
    if jobs.is_empty() {
        return print_line("No jobs; `andiron submit` adds one");
    }
    let row = |job: &JobStatus| {
        let numbers = [i64::from(job.node), job.version.into(), job.restarts.into()]
            .map(|number| Cell::number(number.to_string()));
        let names = [&job.name, job.kind.name(), job.state.name()].map(Cell::text);
        names.into_iter().chain(numbers).chain([Cell::text(&job.program)]).collect()
    };
    table(&["JOB", "KIND", "STATE", "NODE", "VERSION", "RESTARTS", "PROGRAM"], &Vec::from_iter(jobs.iter().map(row)));

    for job in jobs {
        if let Some(detail) = &job.detail {
            print_line(format_args!("{} {}", job.name, printable(detail)));
        }
        if let Some(next) = next_run(job) {
            print_line(format_args!("{} runs next {next}", job.name));
        }
        let is_current = |error: &&Line| {
            error.text.starts_with(Mirror::LOST_CHANGES) || ![State::Running, State::Done].contains(&job.state)
        };
        if let Some(error) = job.error.as_ref().filter(is_current) {
            let first = printable(error.text.lines().next().unwrap_or_default());
            print_line(format_args!("{} failed at {}: {first}", job.name, time::text(error.time_ms)));
        }
    }
}

pub(super) fn print_job(job: &JobStatus, definition: &Definition, json: bool) {
    if json {
        let mut object = to_json(job);
        object["definition"] = json!(definition);
        return print_json(&object);
    }
    let field = |name: &str, value: &str| print_line(format_args!("{name:<11} {}", printable(value)));
    field("Job", &format!("{}, version {} of {}", job.name, job.version, time::text(job.submitted_ms)));
    job.owner.iter().for_each(|owner| field("Owner", owner));
    field("Program", &format!("{} ({})", job.program, job.kind.name()));
    if let Program::Python(script) = &definition.program {
        script.arguments.iter().for_each(|argument| field("Argument", argument));
    }
    definition.settings.iter().for_each(|(key, value)| field("Setting", &format!("{key}={value}")));
    field("State", &state(job));
    job.schedule.iter().for_each(|schedule| field("Schedule", schedule));
    next_run(job).iter().for_each(|next| field("Next run", next));
    field("Node", &format!("{}, {}", job.node, if job.is_movable { "or any other" } else { "and no other" }));
    field("Restarts", &job.restarts.to_string());
    let unused = job.unused.iter().map(|query| ("Unused", query));
    for (label, query) in job.queries.iter().map(|query| ("Query", query)).chain(unused) {
        let name = query.name.as_ref().unwrap_or(&query.id);
        field(
            label,
            &format!("{name}: {} to {}", query.sources.join(", "), query.sink_topic.as_ref().unwrap_or(&query.sink)),
        );
        field("Checkpoint", &query.checkpoint);
    }
    if let Some(error) = &job.error {
        field("Last error", &time::text(error.time_ms));
        error.text.lines().for_each(|line| field("", line));
    }
}

/// As JSON, a line is an object on a line of its own.
pub(super) fn print_log_line(line: &Line, json: bool) {
    match json {
        true => print_line(json!(line)),
        false => {
            print_line(format_args!("{} {}", time::text(line.time_ms), printable(&line.text.replace('\t', "    "))))
        }
    }
}

pub(super) fn print_plan(plan: &RewindPlan) {
    for query in &plan.queries {
        let target = match query.batch.zip(query.time_ms) {
            Some((batch, time_ms)) => format!("the end of batch {batch} of {}", time::text(time_ms)),
            None => "its start".to_owned(),
        };
        print_line(format_args!("Query {} goes back to {target}", printable(&query.query)));
        query.changes.iter().for_each(|change| print_line(format_args!("  {}", printable(change))));
        query.warnings.iter().for_each(|warning| print_line(format_args!("  NOT UNDONE: {}", printable(warning))));
    }
}
