//! Takes runs from engine processes whose lease is over, and gives jobs without a run to nodes.

use std::collections::BTreeMap;

use super::{Draft, JobEventKind, NodePolicy};
use crate::heartbeat::Member;
use crate::job::{Job, Line, Run};
use crate::limits::FAILURES_ON_NODE_MAX;

/// The nodes that take runs, with the number of their runs.
pub(super) type Loads = BTreeMap<i32, usize>;

impl Draft<'_> {
    /// Ends the runs of silent processes, if they are to stop or could start elsewhere. Other runs go on when their node is back.
    pub(super) fn release_silent_runs(&mut self) {
        let live = self.soft.members.live(self.now);
        let is_released = |job: &Job| {
            let is_silent = |run: &&Run| !self.soft.members.may_hold_lease(&run.incarnation, self.now);
            let can_start = live.contains(&job.node) || (job.is_movable() && !live.is_empty());
            job.run.as_ref().filter(is_silent).is_some_and(|run| run.is_stopping || can_start)
        };
        for name in self.names(is_released) {
            let Some(Job { node, run: Some(run), .. }) = self.jobs.get(&name).map(AsRef::as_ref) else { continue };
            self.soft.members.note_lost(&run.incarnation, &name, self.wall_ms.saturating_sub(run.started_ms));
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
    pub(super) fn place_on(&mut self, member: &Member) {
        if !self.soft.members.takes_runs(&member.incarnation, self.now) {
            return;
        }
        let mut loads = self.loads(|_| true);
        let may_move = self.soft.members.has_heard_all(member, self.now);
        for name in self.names(|job| job.run.is_none() && job.needs_run()) {
            let is_paused = self.soft.restarts_at.get(&name).is_some_and(|at| self.now < *at);
            let due = self.job(&name).ok().filter(|_| !is_paused && !self.soft.searches.holds_back(&name));
            let Some(node) = due.and_then(|job| self.choose(&name, job, &loads, may_move)) else { continue };
            // Also the share of other nodes counts, so that each takes all of its own with one heartbeat.
            loads.entry(node).and_modify(|runs| *runs += 1);
            if node != member.node {
                continue;
            }
            let run = Run {
                epoch: self.epoch,
                incarnation: member.incarnation.clone(),
                timeout_ms: member.timeout_ms,
                started_ms: self.wall_ms,
                is_ready: false,
                is_stopping: false,
                is_rejected: false,
                failure: None,
                checkpoints: Vec::new(),
            };
            let next_run_ms = self.next_run_ms(&name);
            let Ok(job) = self.job_mut(&name) else { continue };
            job.next_run_ms = next_run_ms;
            job.node = node;
            job.run = Some(run);
            self.event(&name, JobEventKind::Assigned { epoch: self.epoch });
        }
    }

    pub(super) fn names(&self, is_wanted: impl Fn(&Job) -> bool) -> Vec<String> {
        self.jobs.iter().filter(|(_, job)| is_wanted(job)).map(|(name, _)| name.clone()).collect()
    }

    pub(super) fn loads(&self, counts: impl Fn(&str) -> bool) -> Loads {
        let mut loads: Loads = self.soft.members.live(self.now).into_iter().map(|node| (node, 0)).collect();
        for (_, job) in self.jobs.iter().filter(|(name, job)| job.run.is_some() && counts(name)) {
            loads.entry(job.node).and_modify(|runs| *runs += 1);
        }
        loads
    }

    /// Its last node, unless that is gone, or the job keeps failing there or is being moved. Then the one with the fewest runs.
    fn choose(&self, name: &str, job: &Job, loads: &Loads, may_move: bool) -> Option<i32> {
        let own = self.soft.members.live(self.now).contains(&job.node).then_some(job.node);
        let keeps_failing = job.failures > 0 && job.failures.is_multiple_of(FAILURES_ON_NODE_MAX);
        let is_moving = self.soft.moving.contains(name) || self.policy(job.node) == NodePolicy::Drain;
        if !may_move || !job.is_movable() || (own.is_some() && !keeps_failing && !is_moving) {
            return own;
        }
        let is_spreading = self.soft.moving.contains(name) && self.policy(job.node) == NodePolicy::Spread;
        let targets = if is_spreading { self.targets(name, &self.lasting_loads()) } else { self.targets(name, loads) };
        targets.into_iter().min_by_key(|(_, runs)| *runs).map(|(node, _)| node).or(own)
    }
}
