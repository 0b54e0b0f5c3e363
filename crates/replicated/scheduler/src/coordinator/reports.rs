//! Handles a heartbeat: takes in how runs and engine processes have fared, and lists the sender's runs.

use super::logs::Log;
use super::{Draft, JobEventKind, Reported};
use crate::api::Response;
use crate::heartbeat::{Assignment, Ending, Exit, Heartbeat, Member, Report, RunId, Task};
use crate::job::{Goal, Job, Line, Run, shortened};
use crate::limits::{ASSIGNED_BYTES_MAX, CULPRIT_REWIND_PAUSE_MS, RESTART, STABLE_RUN_MS};

impl Draft<'_> {
    pub(super) fn heartbeat(&mut self, heartbeat: Heartbeat, is_replicated: bool) -> Response {
        let Heartbeat { member, held, level: _, reports, is_leaving, stalls, unrepeatable, shared_paths } = heartbeat;
        self.soft.reported.insert(member.node, Reported { stalls, unrepeatable, shared_paths });
        member.exits.iter().for_each(|exit| self.engine_ended(member.node, exit));
        self.soft.members.renew(&member, self.now);
        reports.into_iter().for_each(|report| self.report(&member, report));
        if is_leaving {
            self.soft.members.end(&member.incarnation, self.now);
            self.runs_of(&member.incarnation).iter().for_each(|name| self.end_run(name, Ending::Stopped));
        }
        self.soft.searches.advance(self.now);
        self.set_culprits_aside();
        self.release_silent_runs();
        self.start_scheduled();
        self.move_runs_of(&member);
        self.place_on(&member);

        let assignments = self.assignments(&member, &held);
        // The agent also acts on what a response lacks: it stops those runs, and forgets the exits.
        let is_idle = assignments.is_empty() && held.is_empty() && member.exits.is_empty();
        self.lease = (is_replicated && !is_idle).then_some(member.node);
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
            let task = is_new.then(|| self.sized_definition(&run.job).ok()).flatten().map(|(definition, size)| {
                bytes += size;
                Box::new(Task {
                    definition: definition.as_ref().clone(),
                    version: job.version.number,
                    submissions: job.definitions().cloned().collect(),
                    lossless_since_ms: (!job.has_lost_changes()).then_some(job.version.submitted_ms),
                    rewind: job.rewind.clone(),
                    queries: job.queries.values().cloned().collect(),
                    unused: job.unused.values().cloned().collect(),
                    awaited_topics: job.awaited_topics.clone(),
                    is_trial: job.trial.is_some(),
                })
            });
            Some(Assignment { run, is_stopping, task })
        };
        self.runs_of(&member.incarnation).into_iter().filter_map(assignment).collect()
    }

    fn engine_ended(&mut self, node: i32, Exit { incarnation, reason }: &Exit) {
        let names = self.runs_of(incarnation);
        if let Some(mut ages) = self.soft.members.end(incarnation, self.now) {
            let runs = names.iter().filter_map(|name| Some((name, self.job(name).ok()?.run.as_ref()?)));
            ages.extend(runs.map(|(name, run)| (name.clone(), self.wall_ms.saturating_sub(run.started_ms))));
            self.soft.searches.engine_ended(self.now, node, &ages);
        }

        let reason = shortened(format!("the engine process {reason}"));
        for name in names {
            let is_starting = self.job(&name).is_ok_and(|job| job.run.as_ref().is_some_and(|run| !run.is_stopping));
            self.lose_run(&name, reason.clone());
            if is_starting {
                self.reject(&name, &reason);
            }
        }
    }

    /// A culprit is forgotten only by a later request that finds it set aside, because the append may fail.
    pub(super) fn set_culprits_aside(&mut self) {
        for name in std::mem::take(&mut self.soft.searches.culprits) {
            match self.job_mut(&name) {
                Ok(Job { rewind: Some(_), .. }) => {
                    self.soft.restarts_at.insert(name, self.now.saturating_add(CULPRIT_REWIND_PAUSE_MS));
                }
                Ok(job) if job.goal == Goal::Run && job.trial.is_none() => {
                    job.goal = Goal::SetAside;
                    job.stop_run();
                    self.event(&name, JobEventKind::SetAside);
                    self.soft.searches.culprits.insert(name);
                }
                _ => {}
            }
        }
    }

    fn report(&mut self, member: &Member, report: Report) {
        let Report { run, is_ready, ending, queries, claims, writes, awaited_topics, first_line, lines } = report;
        let RunId { job: name, epoch } = run;
        let is_current = |run: &Run| run.epoch == epoch && run.incarnation == member.incarnation;
        if !self.job(&name).is_ok_and(|job| job.run.as_ref().is_some_and(is_current)) {
            return;
        }
        self.parts.insert(name.clone(), Log::append(self.logs.get(&name), &name, epoch, first_line, lines));
        let has_queries = !queries.is_empty();
        self.check_claims(&name, &claims);
        self.store_queries(&name, queries);
        self.store_writes(&name, &writes);
        self.store_awaited_topics(&name, awaited_topics);
        let is_done = ending == Some(Ending::Done);
        if is_ready || is_done {
            self.mark_ready(&name);
            self.mark_skipped(&name, is_done);
        }
        if has_queries {
            self.take_over_unused(&name);
        }
        if let Some(ending) = ending {
            self.end_run(&name, ending);
        }
    }

    fn end_run(&mut self, name: &str, ending: Ending) {
        let time_ms = self.wall_ms;
        let Ok(job) = self.job_mut(name) else { return };
        let Some(run) = job.run.take() else { return };
        // This counts also for a run that was told to stop, unless it may be of another version.
        if let Ending::Failed(error) = &ending
            && job.trial.is_none()
            && !run.is_rejected
        {
            job.note_loss(time_ms, error);
        }
        match (run.failure.clone().map(Ending::Failed).or((!run.is_stopping).then_some(ending)), &job.rewind) {
            (None | Some(Ending::Stopped), _) => self.event(name, JobEventKind::Stopped),
            (Some(Ending::Done), Some(_)) => {
                job.rewound = job.rewind.take().map(|rewind| rewind.id);
                job.goal = Goal::Stop;
                job.failures = 0;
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
        let was_stable = run.is_ready && time_ms.saturating_sub(run.started_ms) >= STABLE_RUN_MS;
        job.failures = if was_stable { 1 } else { job.failures.saturating_add(1) };
        job.restarts = job.restarts.saturating_add(1);
        job.error = Some(Line { time_ms, text: reason.clone() });
        let pause_ms = RESTART.after_ms(job.failures);
        self.soft.restarts_at.insert(name.to_owned(), self.now.saturating_add(pause_ms));
        self.event(name, JobEventKind::Failed { reason });
    }
}
