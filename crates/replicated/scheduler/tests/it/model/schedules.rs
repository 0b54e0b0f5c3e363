//! What must hold in the model for the versions that have a schedule.

use andiron_jobs::api::{Request, Response};
use andiron_jobs::definition::Definition;
use andiron_jobs::job::{Goal, Job};

use super::{Model, ask};
use crate::stage;

const INTERVAL_MS: i64 = 6_000;

pub(super) fn has_schedule(version: u64) -> bool {
    version.is_multiple_of(3)
}

pub(super) fn definition(id: &str) -> Box<Definition> {
    if has_schedule(id.parse().unwrap()) {
        stage::scheduled(id, &format!("{}s", INTERVAL_MS / 1_000))
    } else {
        stage::definition(id)
    }
}

/// Compares a job before a heartbeat whose records were appended with what it is after it.
pub(super) fn check_heartbeat(model: &mut Model, name: &str, before: &Job) {
    let now = model.now;
    let Some(after) = model.coordinator().job(name).filter(|it| it.version == before.version).cloned() else { return };
    let is_started = before.goal != Goal::Run && after.goal == Goal::Run;
    if !has_schedule(after.version.id.parse().unwrap()) {
        return assert!(!is_started && after.next_run_ms.is_none(), "{name} has no schedule");
    }
    if is_started {
        assert!(before.goal == Goal::Done && before.next_run_ms.unwrap() <= now, "{name} starts early");
        model.checks.scheduled_runs += 1;
    }

    let epoch = |job: &Job| job.run.as_ref().map(|run| run.epoch);
    if epoch(&after) > epoch(before) && after.rewind.is_none() {
        let next = (1..).map(|count| after.version.submitted_ms + count * INTERVAL_MS).find(|at| *at > now);
        assert_eq!(after.next_run_ms, next);
    } else {
        assert_eq!(after.next_run_ms, before.next_run_ms, "{name} loses a time without a run");
    }

    if after.goal == Goal::Done && after.rewind.is_none() {
        assert!(now < after.next_run_ms.unwrap(), "{name} is overdue");
        let Some(Response::Holds(holds)) = ask(model.coordinator(), now, Request::Holds) else { panic!("no holds") };
        for position in after.queries.values().flat_map(|query| &query.positions) {
            assert!(holds.iter().any(|hold| hold.position == *position), "{position:?} is released");
        }
    }
}
