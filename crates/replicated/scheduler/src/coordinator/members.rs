//! The engine processes that the coordinator has heard from, and until when their leases may last.

use std::collections::{BTreeMap, BTreeSet};

use super::suspects::Ages;
use crate::heartbeat::Member;
use crate::job::Job;
use crate::limits::SESSION_MEMORY_MS;

#[derive(Default)]
pub(super) struct Members {
    /// By incarnation.
    sessions: BTreeMap<String, Session>,
    /// When this leader began, if there were jobs by then.
    inherited_at: Option<i64>,
}

struct Session {
    state: SessionState,
    expires_at: i64,
    /// The runs that it has lost by its silence, which may prove to be its end.
    lost: Ages,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum SessionState {
    /// It has not sent a heartbeat to this leader.
    Inherited,
    Heard {
        node: i32,
    },
    /// It has ended or left. A late heartbeat does not change that.
    Gone,
}

impl Session {
    fn new(state: SessionState, expires_at: i64) -> Session {
        Session { state, expires_at, lost: Ages::new() }
    }

    /// Its node, if it takes runs.
    fn live_node(&self, now: i64) -> Option<i32> {
        match self.state {
            SessionState::Heard { node } if now < self.expires_at => Some(node),
            _ => None,
        }
    }
}

impl Members {
    /// The owners of the runs that an earlier leader has assigned.
    pub(super) fn inherited(jobs: &[&Job], now: i64) -> Members {
        let sessions = jobs.iter().flat_map(|job| &job.run).map(|run| {
            (run.incarnation.clone(), Session::new(SessionState::Inherited, now.saturating_add(run.timeout_ms)))
        });
        Members { sessions: sessions.collect(), inherited_at: (!jobs.is_empty()).then_some(now) }
    }

    pub(super) fn renew(&mut self, member: &Member, now: i64) {
        self.sessions.retain(|_, session| now < session.expires_at.saturating_add(SESSION_MEMORY_MS));
        let earlier = self.sessions.get(&member.incarnation);
        if earlier.is_none_or(|earlier| earlier.state != SessionState::Gone) {
            // The threads that call the coordinator may overtake each other.
            let expires_at = now.saturating_add(member.timeout_ms).max(earlier.map_or(now, |it| it.expires_at));
            let session = Session::new(SessionState::Heard { node: member.node }, expires_at);
            self.sessions.insert(member.incarnation.clone(), session);
        }
    }

    /// The process has ended or has given up its lease. If that is news, returns the runs that it had lost before.
    pub(super) fn end(&mut self, incarnation: &str, now: i64) -> Option<Ages> {
        match self.sessions.insert(incarnation.to_owned(), Session::new(SessionState::Gone, now)) {
            Some(Session { state: SessionState::Gone, .. }) => None,
            earlier => Some(earlier.map(|earlier| earlier.lost).unwrap_or_default()),
        }
    }

    pub(super) fn note_lost(&mut self, incarnation: &str, job: &str, age_ms: i64) {
        if let Some(session) = self.sessions.get_mut(incarnation) {
            session.lost.insert(job.to_owned(), age_ms);
        }
    }

    pub(super) fn may_hold_lease(&self, incarnation: &str, now: i64) -> bool {
        self.sessions.get(incarnation).is_some_and(|it| it.state != SessionState::Gone && now < it.expires_at)
    }

    pub(super) fn takes_runs(&self, incarnation: &str, now: i64) -> bool {
        self.sessions.get(incarnation).is_some_and(|session| session.live_node(now).is_some())
    }

    /// The nodes that take runs.
    pub(super) fn live(&self, now: i64) -> BTreeSet<i32> {
        self.sessions.values().filter_map(|session| session.live_node(now)).collect()
    }

    /// Whether nodes like this one have had the time for two heartbeats to this leader.
    pub(super) fn has_heard_all(&self, member: &Member, now: i64) -> bool {
        self.inherited_at.is_none_or(|at| now.saturating_sub(at) >= member.timeout_ms / 3)
    }
}
