//! What must hold in the model when a job gets a new version.

use andiron_jobs::api::{JobError, Request, Response};
use andiron_jobs::coordinator::Call;
use andiron_jobs::job::{Goal, Job};
use andiron_replication::machine::{StateMachine as _, Ticket};

use super::{Model, ask};

/// A version on trial may make only the writes that the coordinator has stored.
pub(super) fn check_writes_are_stored(model: &mut Model) {
    let coordinator = model.leaders.last_mut().unwrap().latest_mut();
    for engine in &model.engines {
        for (id, run) in engine.runs.iter().filter(|(id, _)| engine.may_write(id, model.now)) {
            if let Some(Job { trial: Some(trial), version, .. }) = coordinator.job(&id.job)
                && version.id == run.version.to_string()
            {
                assert!(run.writes.iter().all(|write| trial.writes.contains(write)), "{id:?} writes unannounced");
            }
        }
    }
}

/// Compares a job that was on trial before a request with what it is after it.
pub(super) fn check_trial(model: &mut Model, name: &str, before: &Job) {
    let now = model.now;
    let Some(after) = model.coordinator().job(name).cloned() else { return };
    let trial = before.trial.as_ref().unwrap();
    let Some(earlier) = &trial.earlier else { return };
    if after == *before || after.goal == Goal::Remove {
        return;
    }
    let queries = || earlier.queries.iter().chain(&earlier.unused);
    for (checkpoint, _) in queries() {
        assert!(
            after.queries.contains_key(checkpoint) != after.unused.contains_key(checkpoint),
            "{checkpoint} is lost"
        );
    }

    let is_rejected = after.version == earlier.version;
    if after.goal != Goal::Done && (is_rejected || after.trial.is_some()) {
        let Some(Response::Holds(holds)) = ask(model.coordinator(), now, Request::Holds) else { panic!("no holds") };
        for held in queries().flat_map(|(_, query)| &query.positions) {
            let mut positions = holds.iter().map(|hold| &hold.position);
            assert!(positions.any(|it| it.topic == held.topic && it.offsets <= held.offsets), "{held:?} is released");
        }
    }
    if is_rejected {
        let request = Request::Outcome { name: name.to_owned(), id: before.version.id.clone() };
        let mut decision = model.coordinator().handle(now, Ticket(1), Call { request, is_replicated: false });
        let Err(JobError::Failed(reason)) = decision.parked.remove(0).1 else { panic!("no rejection") };
        assert!(trial.writes.iter().all(|write| reason.contains(write)), "{reason} lacks one of {:?}", trial.writes);
        model.checks.rejected_writers += u64::from(!trial.writes.is_empty());
    }
}
