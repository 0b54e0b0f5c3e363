//! Takes runs from engine processes whose lease is over, and gives jobs without a run to nodes.

use std::collections::BTreeMap;

use super::{Draft, JobEventKind};
use crate::job::{Job, Line, Run};
use crate::limits::FAILURES_ON_NODE_MAX;

/// The nodes that take runs, with incarnation and timeout.
type Live = BTreeMap<i32, (String, i64)>;

impl Draft<'_> {
    /// Ends the runs of silent processes, if they are to stop or could start elsewhere. Other runs go on when their node is back.
    pub(super) fn release_silent_runs(&mut self) {
        let live = self.soft.members.live(self.now);
        let is_released = |job: &Job| {
            let is_silent = |run: &&Run| !self.soft.members.may_hold_lease(&run.incarnation, self.now);
            let can_start = live.contains_key(&job.node) || (job.is_movable() && !live.is_empty());
            job.run.as_ref().filter(is_silent).is_some_and(|run| run.is_stopping || can_start)
        };
        for name in self.names(is_released) {
            let Ok(node) = self.job(&name).map(|job| job.node) else { continue };
            self.lose_run(&name, format!("node {node} stopped answering"));
        }
    }

    /// Ends a run whose process is gone. Its job starts again without a pause.
    pub(super) fn lose_run(&mut self, name: &str, reason: String) {
        let time_ms = self.wall_ms;
        let Ok(job) = self.job_mut(name) else { return };
        if job.run.take().is_some_and(|run| !run.is_stopping) {
            job.restarts = job.restarts.saturating_add(1);
            job.error = Some(Line { time_ms, text: reason.clone() });
            self.event(name, JobEventKind::Failed { reason });
        }
        self.forget_if_removed(name);
    }

    /// Assigns the jobs that are due and belong on this node. A node that has just been heard is not about to be lost.
    pub(super) fn place_on(&mut self, node: i32) {
        let live = self.soft.members.live(self.now);
        let Some((incarnation, timeout_ms)) = live.get(&node).cloned() else { return };
        for name in self.names(|job| job.run.is_none() && job.needs_run()) {
            let is_paused = self.soft.restarts_at.get(&name).is_some_and(|at| self.now < *at);
            if is_paused || self.is_held_back(&name) || self.choose(&name, &live) != Some(node) {
                continue;
            }
            let run = Run {
                epoch: self.epoch,
                incarnation: incarnation.clone(),
                timeout_ms,
                started_ms: self.wall_ms,
                is_ready: false,
                is_stopping: false,
                failure: None,
                checkpoints: Vec::new(),
            };
            let Ok(job) = self.job_mut(&name) else { continue };
            (job.node, job.run) = (node, Some(run));
            self.event(&name, JobEventKind::Assigned { epoch: self.epoch });
        }
    }

    /// Its last node, unless that is gone or the job keeps failing there. Then the one with the fewest runs.
    fn choose(&self, name: &str, live: &Live) -> Option<i32> {
        let job = self.job(name).ok()?;
        let own = live.contains_key(&job.node).then_some(job.node);
        let keeps_failing = job.failures > 0 && job.failures % FAILURES_ON_NODE_MAX == 0;
        if !job.is_movable() || (own.is_some() && !keeps_failing) {
            return own;
        }
        let runs = |node: &i32| self.jobs.values().filter(|job| job.node == *node && job.run.is_some()).count();
        live.keys().copied().filter(|node| *node != job.node).min_by_key(runs).or(own)
    }

    pub(super) fn is_held_back(&self, name: &str) -> bool {
        self.soft.searches.values().any(|search| search.holds_back(name))
    }

    pub(super) fn names(&self, is_wanted: impl Fn(&Job) -> bool) -> Vec<String> {
        self.jobs.iter().filter(|(_, job)| is_wanted(job)).map(|(name, _)| name.clone()).collect()
    }
}
