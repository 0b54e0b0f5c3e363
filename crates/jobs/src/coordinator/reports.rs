//! Handles a heartbeat: takes in how runs and engine processes have fared, and lists the sender's runs.

use super::logs::Log;
use super::{Draft, JobEventKind};
use crate::api::Response;
use crate::heartbeat::{Assignment, Ending, Exit, Heartbeat, Member, Report, RunId, Task};
use crate::job::{Goal, Job, Line, Query, Run};
use crate::limits::{ASSIGNED_BYTES_MAX, RESTART, STABLE_RUN_MS};
use crate::record::Record;

impl Draft<'_> {
    pub(super) fn heartbeat(&mut self, heartbeat: Heartbeat, is_replicated: bool) -> Response {
        let Heartbeat { member, held, reports, is_leaving } = heartbeat;
        member.exits.iter().for_each(|exit| self.engine_ended(member.node, exit));
        self.soft.members.renew(&member, self.now);
        reports.into_iter().for_each(|report| self.report(&member, report));
        if is_leaving {
            self.soft.members.remove(&member.incarnation);
            self.runs_of(&member.incarnation).iter().for_each(|name| self.end_run(name, Ending::Stopped));
        }
        self.soft.searches.values_mut().for_each(|search| search.advance(self.now));
        self.release_silent_runs();
        self.place_on(member.node);

        let assignments = self.assignments(&member, &held);
        if is_replicated && !assignments.is_empty() {
            self.records.push(Record::Lease { node: member.node });
        }
        Response::Assignments(assignments)
    }

    fn runs_of(&self, incarnation: &str) -> Vec<String> {
        self.names(|job| job.run.as_ref().is_some_and(|run| run.incarnation == incarnation))
    }

    fn assignments(&self, member: &Member, held: &[RunId]) -> Vec<Assignment> {
        let mut bytes = 0;
        let assignment = |name: String| {
            let job = self.job(&name).ok()?;
            let Run { epoch, is_stopping, .. } = *job.run.as_ref()?;
            let run = RunId { job: name, epoch };
            let is_new = !is_stopping && held.binary_search(&run).is_err() && bytes < ASSIGNED_BYTES_MAX;
            let task = is_new.then(|| self.definition(&run.job).ok()).flatten().map(|definition| {
                bytes += definition.bytes();
                let (rewind, queries) = (job.rewind.clone(), job.queries.values().cloned().collect());
                Box::new(Task { definition: definition.clone(), version: job.version.number, rewind, queries })
            });
            Some(Assignment { run, is_stopping, task })
        };
        self.runs_of(&member.incarnation).into_iter().filter_map(assignment).collect()
    }

    fn engine_ended(&mut self, node: i32, Exit { incarnation, reason }: &Exit) {
        let names = self.runs_of(incarnation);
        if self.soft.members.remove(incarnation) && !names.is_empty() {
            let age =
                |name: &String| Some((name.clone(), self.wall_ms - self.job(name).ok()?.run.as_ref()?.started_ms));
            let ages: Vec<_> = names.iter().filter_map(age).collect();
            self.soft.searches.entry(node).or_default().engine_ended(self.now, incarnation, &ages);
        }

        let reason = format!("the engine process {reason}");
        for name in names {
            let is_starting = self.job(&name).is_ok_and(|job| job.run.as_ref().is_some_and(|run| !run.is_stopping));
            self.lose_run(&name, reason.clone());
            if is_starting {
                self.reject(&name, &reason);
            }
            let is_culprit = self.soft.searches.get(&node).is_some_and(|search| search.has_found(incarnation, &name));
            if let Some(job) = self.job_mut(&name).ok().filter(|job| is_culprit && job.goal == Goal::Run) {
                job.goal = Goal::SetAside;
                self.event(&name, JobEventKind::SetAside);
            }
        }
    }

    fn report(&mut self, member: &Member, report: Report) {
        let Report { run: RunId { job: name, epoch }, is_ready, ending, queries, first_line, lines } = report;
        let is_current = |run: &Run| run.epoch == epoch && run.incarnation == member.incarnation;
        if !self.job(&name).is_ok_and(|job| job.run.as_ref().is_some_and(is_current)) {
            return;
        }
        self.records.extend(Log::append(self.logs.get(&name), &name, epoch, first_line, lines));
        queries.into_iter().for_each(|query| self.store_query(&name, query));
        if is_ready || ending == Some(Ending::Done) {
            self.mark_ready(&name);
        }
        if let Some(ending) = ending {
            self.end_run(&name, ending);
        }
    }

    /// Fails the run if the checkpoint is that of another job.
    fn store_query(&mut self, name: &str, mut query: Query) {
        let Ok(node) = self.job(name).map(|job| job.node) else { return };
        let shares = |other: &Job| other.queries.get(&query.checkpoint).is_some_and(|other| other.id == query.id);
        let owner = self.names(|other| shares(other) && (query.is_shared || other.node == node));
        let Ok(Job { run: Some(run), queries, .. }) = self.job_mut(name) else { return };
        if let Some(owner) = owner.into_iter().find(|owner| owner != name) {
            let failure = format!("the checkpoint {} belongs to the job {owner}", query.checkpoint);
            if !run.is_stopping {
                (run.is_stopping, run.failure) = (true, Some(failure));
            }
            return;
        }

        if !run.checkpoints.contains(&query.checkpoint) {
            run.checkpoints.push(query.checkpoint.clone());
        }
        // A query is registered before it has read its checkpoint.
        if let Some(earlier) = queries.get(&query.checkpoint).filter(|_| query.positions.is_empty()) {
            query.positions.clone_from(&earlier.positions);
        }
        queries.insert(query.checkpoint.clone(), query);
    }

    /// A new version that runs replaces the earlier one, whose other queries are forgotten.
    fn mark_ready(&mut self, name: &str) {
        let Ok(Job { run: Some(run), trial, queries, .. }) = self.job_mut(name) else { return };
        if !run.is_stopping {
            run.is_ready = true;
            if trial.take().is_some() {
                queries.retain(|checkpoint, _| run.checkpoints.contains(checkpoint));
            }
        }
    }

    fn end_run(&mut self, name: &str, ending: Ending) {
        let Ok(job) = self.job_mut(name) else { return };
        let Some(run) = job.run.take() else { return };
        match (run.failure.clone().map(Ending::Failed).or((!run.is_stopping).then_some(ending)), &job.rewind) {
            (None | Some(Ending::Stopped), _) => self.event(name, JobEventKind::Stopped),
            (Some(Ending::Done), Some(_)) => {
                (job.rewound, job.goal, job.failures) = (job.rewind.take().map(|rewind| rewind.id), Goal::Stop, 0);
                job.reset_positions();
                self.event(name, JobEventKind::Rewound);
            }
            (Some(Ending::Done), None) => {
                job.goal = Goal::Done;
                self.event(name, JobEventKind::Done);
            }
            (Some(Ending::Refused(reason)), Some(rewind)) => {
                let id = rewind.id.clone();
                job.rewind = None;
                self.remember_refusal(id, reason);
            }
            (Some(Ending::Failed(reason) | Ending::Refused(reason)), _) if job.trial.is_some() => {
                self.reject(name, &reason)
            }
            (Some(Ending::Failed(reason) | Ending::Refused(reason)), _) => self.fail(name, &run, reason),
        }
        self.forget_if_removed(name);
    }

    fn fail(&mut self, name: &str, run: &Run, reason: String) {
        let time_ms = self.wall_ms;
        let Ok(job) = self.job_mut(name) else { return };
        let was_stable = run.is_ready && time_ms - run.started_ms >= STABLE_RUN_MS;
        job.failures = if was_stable { 1 } else { job.failures.saturating_add(1) };
        job.restarts = job.restarts.saturating_add(1);
        job.error = Some(Line { time_ms, text: reason.clone() });
        let pause_ms = RESTART.after_ms(job.failures);
        self.soft.restarts_at.insert(name.to_owned(), self.now.saturating_add(pause_ms));
        self.event(name, JobEventKind::Failed { reason });
    }
}
