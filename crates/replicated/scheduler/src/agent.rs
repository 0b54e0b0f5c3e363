//! A node's side of the heartbeats: which runs it holds, what it has yet to report of them, and until when they may commit.
//!
//! One heartbeat is under way at a time. The caller passes on only the response to the latest.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::heartbeat::{Assignment, Ending, Heartbeat, Member, Report, RunId, Task};
use crate::job::{Line, Position, Query, add_write, shortened};
use crate::limits::{LOG_BYTES_MAX, POSITIONS_INTERVAL_MS, REPORT_BYTES_MAX, RUN_REPORT_BYTES_MAX};

pub struct Agent {
    member: Member,
    runs: BTreeMap<RunId, HeldRun>,
    /// When the latest heartbeat was sent.
    sent_at: i64,
    lease_until: i64,
    is_leaving: bool,
    shared_paths: Vec<String>,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Effect {
    Start(RunId, Box<Task>),
    /// The caller reports the end with [`Agent::ended`].
    Stop(RunId),
}

/// Whether a run may write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Permission {
    Granted,
    /// Not before a heartbeat is answered.
    Pending,
    Revoked,
}

#[derive(Default)]
struct HeldRun {
    is_stopping: bool,
    is_ready: bool,
    ending: Option<Ending>,
    queries: BTreeMap<String, Query>,
    awaited_topics: Vec<String>,
    /// Set until the coordinator has confirmed that a new version is ready.
    trial: Option<HeldTrial>,
    stall: Option<String>,
    is_unrepeatable: bool,
    /// The number of changes, that of the last one that must precede a write, and how many were sent and confirmed.
    changes: u64,
    registered: u64,
    sent: u64,
    confirmed: u64,
    has_new_positions: bool,
    positions_due: i64,
    log: UnconfirmedLog,
}

#[derive(Default)]
struct HeldTrial {
    claims: BTreeMap<String, String>,
    writes: Vec<String>,
    /// The number of the change with which the run became ready.
    ready: Option<u64>,
}

#[derive(Default)]
struct UnconfirmedLog {
    first: u64,
    lines: VecDeque<Line>,
    bytes: usize,
    /// The number after the last line that was sent.
    sent: u64,
}

impl Agent {
    pub fn new(member: Member) -> Agent {
        Agent {
            member,
            runs: BTreeMap::new(),
            sent_at: i64::MIN,
            lease_until: i64::MIN,
            is_leaving: false,
            shared_paths: Vec::new(),
        }
    }

    /// Jobs with local files outside these folders do not move to its node.
    pub fn with_shared_paths(self, paths: Vec<String>) -> Agent {
        Agent { shared_paths: paths, ..self }
    }

    pub fn member(&self) -> &Member {
        &self.member
    }

    /// The time between heartbeats.
    pub fn interval_ms(&self) -> i64 {
        self.member.timeout_ms / 6
    }

    /// The next heartbeat, which must be sent no earlier than `now`.
    pub fn heartbeat(&mut self, now: i64) -> Heartbeat {
        self.sent_at = now;
        let mut budget = REPORT_BYTES_MAX;
        // The end of a run waits for its lines, which those of other runs must not hold up.
        let mut runs: Vec<_> = self.runs.iter_mut().collect();
        runs.sort_by_key(|(_, run)| run.ending.is_none());
        let reports =
            runs.into_iter().filter_map(|(id, run)| run.report(id, now, self.is_leaving, &mut budget)).collect();
        let held = self.runs.keys().cloned().collect();
        let stalls = self.runs.iter().filter_map(|(id, run)| Some((id.clone(), run.stall.clone()?))).collect();
        let unrepeatable = self.runs.iter().filter(|(_, run)| run.is_unrepeatable).map(|(id, _)| id.clone()).collect();
        let shared_paths = self.shared_paths.clone();
        Heartbeat {
            member: self.member.clone(),
            held,
            level: 1,
            reports,
            is_leaving: self.is_leaving,
            stalls,
            unrepeatable,
            shared_paths,
        }
    }

    /// Takes the response to the latest heartbeat.
    pub fn assigned(&mut self, assignments: Vec<Assignment>) -> Vec<Effect> {
        // The coordinator counts the whole timeout from the heartbeat's arrival. The rest is for clocks of different speed.
        self.lease_until = self.sent_at.saturating_add(self.member.timeout_ms / 10 * 9);
        self.member.exits.clear();
        self.runs.values_mut().for_each(HeldRun::confirm);

        let mut effects = Vec::new();
        let mut assigned = BTreeSet::new();
        for Assignment { run: id, is_stopping, task } in assignments {
            assigned.insert(id.clone());
            match (self.runs.get_mut(&id), task) {
                (Some(run), _) if is_stopping => effects.extend(run.stop().then_some(Effect::Stop(id))),
                (None, _) if is_stopping => {
                    let run = HeldRun { is_stopping, ending: Some(Ending::Stopped), changes: 1, ..HeldRun::default() };
                    self.runs.insert(id, run);
                }
                (None, Some(task)) if !self.is_leaving => {
                    let trial = task.is_trial.then(HeldTrial::default);
                    self.runs.insert(id.clone(), HeldRun { trial, ..HeldRun::default() });
                    effects.push(Effect::Start(id, task));
                }
                _ => {}
            }
        }
        let revoked = self.runs.extract_if(.., |id, _| !assigned.contains(id));
        let stops = revoked.filter_map(|(id, mut run)| run.stop().then_some(Effect::Stop(id)));
        stops.chain(effects).collect()
    }

    /// Gives up all runs. The next heartbeat tells the coordinator that they can start elsewhere.
    pub fn leave(&mut self) -> Vec<Effect> {
        self.is_leaving = true;
        self.runs.iter_mut().filter_map(|(id, run)| run.stop().then(|| Effect::Stop(id.clone()))).collect()
    }

    /// A run may write while its lease lasts, once the coordinator has stored all its queries and announcements.
    pub fn permission(&self, id: &RunId, now: i64) -> Permission {
        match self.runs.get(id).filter(|run| !run.is_stopping && run.ending.is_none()) {
            None => Permission::Revoked,
            Some(run) if now < self.lease_until && run.registered <= run.confirmed => Permission::Granted,
            Some(_) => Permission::Pending,
        }
    }

    /// Adds a query that is about to start.
    pub fn register(&mut self, id: &RunId, query: Query) {
        self.change(id, |run| {
            run.queries.insert(query.checkpoint.clone(), query);
            run.registered = run.changes;
            run.positions_due = i64::MIN;
        });
    }

    /// Has the coordinator reject a version on trial, before its next write, if another job has this query.
    pub fn claim(&mut self, id: &RunId, checkpoint: &str, query_id: &str) {
        self.change_trial(id, |trial| trial.claims.insert(checkpoint.to_owned(), query_id.to_owned()).is_none());
    }

    /// Names a write that a version on trial is about to make. Returns whether the caller must now wait for the permission.
    pub fn announce(&mut self, id: &RunId, write: &str) -> bool {
        self.change_trial(id, |trial| add_write(&mut trial.writes, write));
        self.is_trial(id)
    }

    /// Whether the run's version may still be rejected.
    pub fn is_trial(&self, id: &RunId) -> bool {
        self.runs.get(id).is_some_and(|run| run.trial.is_some())
    }

    /// `change` returns whether it has changed anything.
    fn change_trial(&mut self, id: &RunId, change: impl FnOnce(&mut HeldTrial) -> bool) {
        if self.runs.get_mut(id).and_then(|run| run.trial.as_mut()).is_some_and(change) {
            self.change(id, |run| run.registered = run.changes);
        }
    }

    /// Has the job hold the records of topics whose queries cannot start yet.
    pub fn await_topics(&mut self, id: &RunId, topics: Vec<String>) {
        self.change(id, |run| run.awaited_topics = topics);
    }

    /// A query has committed its first batch.
    pub fn set_has_batches(&mut self, id: &RunId, checkpoint: &str) {
        self.change(id, |run| {
            if let Some(query) = run.queries.get_mut(checkpoint) {
                query.has_batches = true;
            }
        });
    }

    /// Says which batch takes unusually long, if any.
    pub fn set_stall(&mut self, id: &RunId, stall: Option<String>) {
        if let Some(run) = self.runs.get_mut(id) {
            run.stall = stall.map(shortened);
        }
    }

    /// Says whether a script would write rows again if it were restarted.
    pub fn set_unrepeatable(&mut self, id: &RunId, is_unrepeatable: bool) {
        if let Some(run) = self.runs.get_mut(id) {
            run.is_unrepeatable = is_unrepeatable;
        }
    }

    pub fn set_positions(&mut self, id: &RunId, checkpoint: &str, positions: Vec<Position>) {
        if let Some(run) = self.runs.get_mut(id)
            && let Some(query) = run.queries.get_mut(checkpoint).filter(|query| query.positions != positions)
        {
            query.positions = positions;
            run.has_new_positions = true;
        }
    }

    /// The run has shown that it can start.
    pub fn ready(&mut self, id: &RunId) {
        self.change(id, |run| {
            run.is_ready = true;
            if let Some(trial) = &mut run.trial {
                trial.ready.get_or_insert(run.changes);
            }
        });
    }

    pub fn ended(&mut self, id: &RunId, ending: Ending) {
        let ending = match ending {
            Ending::Failed(reason) => Ending::Failed(shortened(reason)),
            Ending::Refused(reason) => Ending::Refused(shortened(reason)),
            other => other,
        };
        self.change(id, |run| run.ending = Some(ending));
    }

    /// Adds a line to the job's log. If lines come faster than they are stored, the oldest are dropped.
    pub fn print(&mut self, id: &RunId, time_ms: i64, text: String) {
        let Some(HeldRun { log, .. }) = self.runs.get_mut(id) else { return };
        let line = Line { time_ms, text: shortened(text) };
        log.bytes += line.bytes();
        log.lines.push_back(line);
        while log.bytes > LOG_BYTES_MAX {
            log.drop_first();
        }
    }

    fn change(&mut self, id: &RunId, change: impl FnOnce(&mut HeldRun)) {
        if let Some(run) = self.runs.get_mut(id) {
            run.changes += 1;
            change(run);
        }
    }
}

impl HeldRun {
    /// Returns whether the caller has to stop it.
    fn stop(&mut self) -> bool {
        !std::mem::replace(&mut self.is_stopping, true) && self.ending.is_none()
    }

    fn report(&mut self, id: &RunId, now: i64, is_last: bool, budget: &mut usize) -> Option<Report> {
        if self.has_new_positions && now >= self.positions_due {
            self.has_new_positions = false;
            self.positions_due = now.saturating_add(POSITIONS_INTERVAL_MS);
            self.changes += 1;
        }
        let mut room = RUN_REPORT_BYTES_MAX.min(*budget);
        let fits = |line: &&Line| room.checked_sub(line.bytes()).map(|rest| room = rest).is_some();
        let lines: Vec<Line> = self.log.lines.iter().take_while(fits).cloned().collect();
        *budget -= lines.iter().map(Line::bytes).sum::<usize>();
        self.log.sent = self.log.first + lines.len() as u64;

        // The coordinator takes no lines after the end.
        let is_held_back = !is_last && self.ending.is_some() && lines.len() < self.log.lines.len();
        self.sent = if is_held_back { self.confirmed } else { self.changes };
        let has_changed = self.sent > self.confirmed;
        let trial = if has_changed { self.trial.as_ref() } else { None };
        (has_changed || !lines.is_empty()).then(|| Report {
            run: id.clone(),
            is_ready: self.is_ready && has_changed,
            ending: self.ending.clone().filter(|_| !is_held_back),
            queries: self.queries.values().filter(|_| has_changed).cloned().collect(),
            claims: trial.map(|trial| trial.claims.clone()).unwrap_or_default(),
            writes: trial.map(|trial| trial.writes.clone()).unwrap_or_default(),
            awaited_topics: if has_changed { self.awaited_topics.clone() } else { Vec::new() },
            first_line: self.log.first,
            lines,
        })
    }

    fn confirm(&mut self) {
        self.confirmed = self.sent;
        self.trial.take_if(|trial| trial.ready.is_some_and(|ready| ready <= self.confirmed));
        while self.log.first < self.log.sent {
            self.log.drop_first();
        }
    }
}

impl UnconfirmedLog {
    fn drop_first(&mut self) {
        self.bytes -= self.lines.pop_front().map_or(0, |line| line.bytes());
        self.first += 1;
    }
}
