//! Answers the requests that change nothing.

use super::Draft;
use crate::api::{Answer, Hold, JobError, JobStatus, Response, State};
use crate::job::{Goal, Job};
use crate::limits::SCHEDULE_DELAY_MS_MAX;
use crate::schedule::Schedule;

impl Draft<'_> {
    pub(super) fn status(&self, name: &str) -> Result<JobStatus, JobError> {
        let job = self.job(name)?;
        let definition = self.definition(name)?;
        let program = &definition.program;
        let (state, detail) = self.state(name, job);
        let stall = self.stall(name, job);
        Ok(JobStatus {
            name: name.to_owned(),
            kind: program.kind(),
            program: program.summary(),
            version: job.version.number,
            submitted_ms: job.version.submitted_ms,
            state,
            detail: detail.or_else(|| stall.map(str::to_owned)),
            node: job.node,
            is_movable: job.is_movable(),
            has_unshared_folders: self.has_unshared_folders(name),
            epoch: job.run.as_ref().map(|run| run.epoch),
            started_ms: job.run.as_ref().map(|run| run.started_ms),
            restarts: job.restarts,
            error: job.error.clone(),
            queries: job.queries.values().cloned().collect(),
            unused: job.unused.values().cloned().collect(),
            is_stalled: stall.is_some(),
            owner: definition.owner.clone(),
            conflict: self.check_settled(name).err().map(|error| error.to_string()),
            schedule: Schedule::text(&definition.settings),
            next_run_ms: job.next_run_ms.filter(|at| *at < i64::MAX && matches!(job.goal, Goal::Run | Goal::Done)),
        })
    }

    fn stall(&self, name: &str, job: &Job) -> Option<&str> {
        let run = job.run.as_ref().filter(|run| self.soft.members.may_hold_lease(&run.incarnation, self.now))?;
        let mut stalls = self.soft.reported.get(&job.node).into_iter().flat_map(|reported| &reported.stalls);
        let reported = stalls.find(|(id, _)| id.job == name && id.epoch == run.epoch).map(|(_, text)| text.as_str());
        // A script that hangs outside a query would otherwise end its schedule unnoticed.
        let is_overdue = job.next_run_ms.is_some_and(|at| self.wall_ms.saturating_sub(at) >= SCHEDULE_DELAY_MS_MAX);
        reported.or((is_overdue && job.rewind.is_none()).then_some("has not ended an hour after its next run was due"))
    }

    fn state(&self, name: &str, job: &Job) -> (State, Option<String>) {
        let members = &self.soft.members;
        let node = job.node;
        let is_node_missing = match &job.run {
            Some(run) => !members.may_hold_lease(&run.incarnation, self.now),
            None => {
                let live = members.live(self.now);
                let can_move = job.is_movable() && !live.is_empty() && !self.has_unshared_folders(name);
                job.needs_run() && !live.contains(&node) && !can_move
            }
        };
        if is_node_missing {
            let detail = match job.queries.values().find(|query| !query.is_shared) {
                _ if self.has_unshared_folders(name) => {
                    format!("waits for node {node}, or another whose andiron.query.shared.paths have its folders")
                }
                Some(query) => {
                    format!("waits for node {node}, which has the files of the checkpoint {}", query.checkpoint)
                }
                None if job.is_movable() => "waits for a node that runs jobs".to_owned(),
                None => format!("waits for node {node}, where it was submitted"),
            };
            return (State::Waiting, Some(detail));
        }

        let pause_ms = self.soft.restarts_at.get(name).map(|at| at - self.now).filter(|pause_ms| *pause_ms > 0);
        let pause = pause_ms.map(|ms| format!("starts again in {} s", ms.unsigned_abs().div_ceil(1000)));
        match (&job.run, job.goal) {
            (None, _) if job.needs_run() && self.soft.searches.holds_back(name) => {
                (State::Waiting, Some(format!("waits until the job is found that ends the engine of node {node}")))
            }
            _ if job.rewind.is_some() => (State::Rewinding, pause),
            (Some(run), Goal::Run) if run.is_ready && !run.is_stopping => (State::Running, None),
            (None, Goal::Run) if job.failures > 0 => (State::Restarting, pause),
            (_, Goal::Run) => (State::Starting, None),
            (Some(_), _) | (None, Goal::Remove) => (State::Stopping, None),
            (None, Goal::Stop) => (State::Stopped, None),
            (None, Goal::Done) => (State::Done, None),
            (None, Goal::SetAside) => (
                State::SetAside,
                Some(format!("ended the engine again and again; `andiron jobs start {name}` tries again")),
            ),
        }
    }

    pub(super) fn describe(&self, name: &str) -> Answer {
        Ok(Response::Job { job: Box::new(self.status(name)?), definition: Box::new(self.definition(name)?.clone()) })
    }

    pub(super) fn outcome(&self, name: &str, id: &str) -> Answer {
        let is_complete = self.job(name).ok().and_then(|job| match job {
            Job { rewind: Some(rewind), .. } if rewind.id == id => Some(false),
            Job { trial: Some(_), version, .. } if version.id == id => Some(false),
            Job { goal: Goal::Remove, .. } => None,
            _ => job.definitions().chain(&job.rewound).any(|known| known == id).then_some(true),
        });
        match is_complete {
            Some(is_complete) => Ok(Response::Outcome { is_complete, job: Box::new(self.status(name)?) }),
            None => Err(JobError::Failed(self.refusal(id).cloned().unwrap_or_else(|| {
                "the job was removed or replaced meanwhile, or the request failed while the coordinator moved"
                    .to_owned()
            }))),
        }
    }

    pub(super) fn statuses(&self) -> Vec<JobStatus> {
        self.jobs.keys().flat_map(|name| self.status(name)).collect()
    }

    /// A job that is done holds nothing, unless it has a schedule. During a trial the earlier version holds its
    /// records too.
    pub(super) fn holds(&mut self, is_replicated: bool) -> Vec<Hold> {
        let mut holds = Vec::new();
        for (name, job) in &self.jobs {
            if job.goal == Goal::Done && job.rewind.is_none() && !self.has_schedule(name) {
                continue;
            }
            let mut job = Job::clone(job);
            if job.rewind.is_some() {
                job.reset_positions();
            }
            let earlier = job.trial.take().and_then(|trial| trial.earlier).map(|earlier| *earlier);
            let positions = earlier.iter().chain([&job]).flat_map(Job::positions);
            holds.extend(positions.map(|position| Hold { job: name.clone(), position }));
        }
        // Records are deleted on this answer, so a coordinator that no longer leads must not give it.
        self.lease = is_replicated.then_some(-1);
        holds
    }
}
