//! The engine processes that the coordinator has heard from, and until when their leases may last.

use std::collections::BTreeMap;

use crate::heartbeat::Member;
use crate::job::Job;

#[derive(Default)]
pub(super) struct Members {
    /// By incarnation.
    sessions: BTreeMap<String, Session>,
}

struct Session {
    node: i32,
    timeout_ms: i64,
    expires_at: i64,
    /// Whether it has sent a heartbeat to this leader and has not left since.
    takes_runs: bool,
}

impl Members {
    /// The owners of the runs that an earlier leader has assigned.
    pub(super) fn inherited<'a>(jobs: impl Iterator<Item = &'a Job>, now: i64) -> Members {
        let session = |job: &Job| {
            let run = job.run.as_ref()?;
            let (timeout_ms, expires_at) = (run.timeout_ms, now.saturating_add(run.timeout_ms));
            Some((run.incarnation.clone(), Session { node: job.node, timeout_ms, expires_at, takes_runs: false }))
        };
        Members { sessions: jobs.filter_map(session).collect() }
    }

    pub(super) fn renew(&mut self, member: &Member, now: i64) {
        self.sessions.retain(|_, session| now < session.expires_at);
        let Member { node, timeout_ms, .. } = *member;
        let earlier = self.sessions.get(&member.incarnation).map_or(i64::MIN, |session| session.expires_at);
        // The threads that call the coordinator may overtake each other.
        let expires_at = now.saturating_add(timeout_ms).max(earlier);
        self.sessions.insert(member.incarnation.clone(), Session { node, timeout_ms, expires_at, takes_runs: true });
    }

    /// The process has ended or has given up its lease. Returns whether that is news.
    pub(super) fn remove(&mut self, incarnation: &str) -> bool {
        self.sessions.remove(incarnation).is_some()
    }

    pub(super) fn may_hold_lease(&self, incarnation: &str, now: i64) -> bool {
        self.sessions.get(incarnation).is_some_and(|session| now < session.expires_at)
    }

    /// The nodes that take runs, each with the incarnation that was heard last and its timeout.
    pub(super) fn live(&self, now: i64) -> BTreeMap<i32, (String, i64)> {
        let mut live: Vec<_> = self.sessions.iter().filter(|(_, it)| it.takes_runs && now < it.expires_at).collect();
        live.sort_by_key(|(_, session)| session.expires_at);
        live.into_iter().map(|(incarnation, it)| (it.node, (incarnation.clone(), it.timeout_ms))).collect()
    }
}
