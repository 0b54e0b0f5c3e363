//! Stops runs that belong on another node. A job starts there as after any stop, so it never has two runs.

use std::path::Path;

use super::placement::Loads;
use super::{Draft, NodePolicy};
use crate::endpoint::Endpoint;
use crate::heartbeat::Member;
use crate::job::{Goal, Job, Query};
use crate::limits::{SPREAD_AFTER_FAILURE_MS, STABLE_RUN_MS};

impl Draft<'_> {
    /// Moves all jobs off a drained node, and one at a time off a node that has two runs more than another.
    pub(super) fn move_runs_of(&mut self, member: &Member) {
        let is_on_its_way = |job: &Job| job.needs_run() && job.run.as_ref().is_none_or(|run| run.is_stopping);
        self.soft.moving.retain(|name| self.jobs.get(name).is_some_and(|job| is_on_its_way(job)));

        let policy = self.policy(member.node);
        if policy == NodePolicy::Keep || !self.soft.members.has_heard_all(member, self.now) {
            return;
        }
        let loads = self.lasting_loads();
        for name in self.names(|job| job.node == member.node && can_move_now(job)) {
            let Some(fewest) = self.targets(&name, &loads).into_values().min() else { continue };
            let has_too_many = loads.get(&member.node).is_some_and(|runs| *runs > fewest + 1);
            let evens_out = has_too_many && self.soft.moving.is_empty() && self.is_steady(&name);
            if (policy == NodePolicy::Drain || evens_out)
                && self.may_repeat(&name, member.node)
                && let Ok(job) = self.job_mut(&name)
            {
                job.stop_run();
                self.soft.moving.insert(name);
            }
        }
    }

    pub(super) fn policy(&self, node: i32) -> NodePolicy {
        self.soft.policies.get(&node).copied().unwrap_or_default()
    }

    /// Without the runs of schedules, which come and go.
    pub(super) fn lasting_loads(&self) -> Loads {
        self.loads(|name| !self.has_schedule(name))
    }

    /// The other nodes that could start a job.
    fn other_nodes(&self, name: &str, loads: &Loads) -> Loads {
        let own = self.job(name).ok().map(|job| job.node);
        let mut others = loads.clone();
        others.retain(|node, _| Some(*node) != own && self.policy(*node) != NodePolicy::Drain);
        others
    }

    /// Those of them that share its folders.
    pub(super) fn targets(&self, name: &str, loads: &Loads) -> Loads {
        let mut targets = self.other_nodes(name, loads);
        targets.retain(|node, _| self.shares_folders(*node, name));
        targets
    }

    fn shares_folders(&self, node: i32, name: &str) -> bool {
        let Some(reported) = self.soft.reported.get(&node) else { return true };
        let queries = self.job(name).into_iter().flat_map(|job| job.queries.values().chain(job.unused.values()));
        let mut paths = queries.flat_map(|query| &query.local_paths);
        paths.all(|path| reported.shared_paths.iter().any(|folder| Path::new(path).starts_with(folder)))
    }

    pub(super) fn has_unshared_folders(&self, name: &str) -> bool {
        let live = self.soft.members.live(self.now).into_iter().map(|node| (node, 0)).collect();
        let others = self.other_nodes(name, &live);
        !others.is_empty() && !others.keys().any(|node| self.shares_folders(*node, name))
    }

    fn may_repeat(&self, name: &str, node: i32) -> bool {
        let mut unrepeatable = self.soft.reported.get(&node).into_iter().flat_map(|reported| &reported.unrepeatable);
        self.has_schedule(name) || unrepeatable.all(|run| run.job != name)
    }

    /// A job that has failed lately may have left the other node for that reason. A scheduled run ends by itself. Where a
    /// function writes is unknown.
    fn is_steady(&self, name: &str) -> bool {
        let Ok(job) = self.job(name) else { return false };
        let age_ms = job.run.as_ref().map_or(0, |run| self.wall_ms.saturating_sub(run.started_ms));
        let age_ms_min = if job.failures > 0 { SPREAD_AFTER_FAILURE_MS } else { STABLE_RUN_MS };
        let has_unknown_sink = |query: &Query| {
            query.endpoints.as_ref().is_some_and(|ends| matches!(ends.sink, Endpoint::Function | Endpoint::Other))
        };
        age_ms >= age_ms_min && !self.has_schedule(name) && !job.queries.values().any(has_unknown_sink)
    }
}

/// A script may yet start a query of an earlier version.
fn can_move_now(job: &Job) -> bool {
    let is_running = job.run.as_ref().is_some_and(|run| run.is_ready && !run.is_stopping);
    let is_shared = job.is_movable() && job.unused.values().all(|query| query.is_shared);
    is_running && is_shared && job.goal == Goal::Run && job.trial.is_none() && job.rewind.is_none()
}
