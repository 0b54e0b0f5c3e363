//! The replicated state machine behind the controller, both coordinators and the schema registry: decide, append,
//! replay, and respond once the records are committed.
//!
//! A failed append needs no rollback. A machine has a single writer, the holder of its lock, so no other decision can occur
//! between a decision and its append. [`ReplicatedMachine`] replays records only after the append succeeds and drops the
//! decision otherwise. Kafka replays first and needs timeline collections to roll back.
//!
//! Uncommitted state is never exposed: a deferred response, even one without records, waits until the log is committed up to
//! its end offset at decision time. Other readers use `view()`, a snapshot as of the high watermark. Snapshots are cheap
//! because the state is kept in persistent maps.

use std::collections::VecDeque;
use std::convert::Infallible;

use andiron_protocol::ErrorCode;

use crate::limits::PARKED_ANSWERS_MAX;

#[cfg(test)]
mod tests;

/// The caller's opaque id for a pending request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Ticket(pub u64);

impl Ticket {
    /// Marks a response that belongs to no request: an action for the machine's owner.
    pub const UNSOLICITED: Ticket = Ticket(0);
}

/// The records, responses and events that result from a request or timer.
#[derive(Clone, Debug, PartialEq)]
pub struct Decision<R, A, E = Infallible> {
    /// The changes, in order. All are appended as one batch or none is.
    pub records: Vec<R>,
    /// Responses that do not depend on the log, possibly to earlier requests. They are sent immediately, even if the append
    /// fails.
    pub replies: Vec<(Ticket, A)>,
    /// Responses deferred until these records and all earlier ones are committed.
    pub parked: Vec<(Ticket, A)>,
    /// Events for the operator's log. They are dropped if the append fails.
    pub events: Vec<E>,
}

impl<R, A, E> Default for Decision<R, A, E> {
    fn default() -> Self {
        Self { records: Vec::new(), replies: Vec::new(), parked: Vec::new(), events: Vec::new() }
    }
}

impl<R, A, E> Decision<R, A, E> {
    /// A decision that appends `records` and responds once they are committed.
    pub fn change(ticket: Ticket, records: Vec<R>, answer: A) -> Self {
        Self { records, parked: vec![(ticket, answer)], ..Self::default() }
    }
}

/// A state machine whose durable state is built by replaying a log.
pub trait StateMachine {
    /// The machine's input.
    type Request;
    /// The response to a request.
    type Response;
    /// A record of the machine's log.
    type Record;
    /// A readable snapshot of the state; `()` if all reads are requests.
    type View: Clone;
    /// An event for the operator's log; `Infallible` if the machine reports none.
    type Event;

    /// Handles a request. It may change soft state, which is lost on restart (pending requests, session timers), but not
    /// durable state. `now` is monotonic, in milliseconds.
    fn handle(
        &mut self,
        now: i64,
        ticket: Ticket,
        request: Self::Request,
    ) -> Decision<Self::Record, Self::Response, Self::Event>;

    /// Sets what is to be added to `now` for the timestamps that the machine stores or compares with stored ones.
    fn set_wall_clock_offset(&mut self, _offset_ms: i64) {}

    /// Applies a record: the only way in which durable state changes. Must not fail on a record that `handle` produced.
    fn replay(&mut self, offset: i64, record: &Self::Record);

    /// The records of this decision could not be appended. Parked requests that get no reply here are returned to the
    /// caller, which fails them with the error.
    fn append_failed(
        &mut self,
        _now: i64,
        _decision: Decision<Self::Record, Self::Response, Self::Event>,
        _error: ErrorCode,
    ) -> Vec<(Ticket, Self::Response)> {
        Vec::new()
    }

    /// A snapshot of the current state, published to readers once it is committed.
    fn view(&self) -> Self::View;

    /// When the next timer is due.
    fn next_deadline(&self) -> Option<i64> {
        None
    }

    /// Handles due timers; `None` if none is due.
    fn on_deadline(&mut self, _now: i64) -> Option<Decision<Self::Record, Self::Response, Self::Event>> {
        None
    }
}

/// The result of carrying out a decision.
#[derive(Debug, PartialEq)]
pub struct Outcome<A, E = Infallible> {
    /// Responses to send immediately.
    pub replies: Vec<(Ticket, A)>,
    /// Whether records were appended, in which case `committed` may release responses.
    pub appended: bool,
    /// If the append failed, the error and the requests to fail with it.
    pub failed: Option<(ErrorCode, Vec<Ticket>)>,
    /// The events of the decision, for the caller to log.
    pub events: Vec<E>,
}

struct PendingCommit<A, V> {
    /// The responses are released when the high watermark reaches this offset.
    until: i64,
    decided_at: i64,
    answers: Vec<(Ticket, A)>,
    view: Option<V>,
}

/// A state machine with its deferred responses and committed view.
pub struct ReplicatedMachine<M: StateMachine> {
    machine: M,
    /// The offset after the last replayed record.
    end: i64,
    /// The end of the log when the machine was loaded. No response is sent before it is committed.
    loaded_end: i64,
    high_watermark: i64,
    view: M::View,
    parked: VecDeque<PendingCommit<M::Response, M::View>>,
    waiting: usize,
    /// Whether `replay` applied records that may not be in the view yet.
    followed: bool,
}

impl<M: StateMachine> ReplicatedMachine<M> {
    /// Wraps a machine that has replayed its log up to `end`, all of which counts as committed.
    pub fn new(machine: M, end: i64) -> Self {
        let view = machine.view();
        Self::with_uncommitted(machine, end, view, end)
    }

    /// Wraps a machine that has replayed its log up to `end`, of which only the part below `high_watermark` is known to be
    /// committed, as on a new leader. `view` is the state at the high watermark.
    pub fn with_uncommitted(machine: M, end: i64, view: M::View, high_watermark: i64) -> Self {
        let mut parked = VecDeque::new();
        if high_watermark < end {
            parked.push_back(PendingCommit {
                until: end,
                decided_at: i64::MIN,
                answers: Vec::new(),
                view: Some(machine.view()),
            });
        }
        Self { machine, end, loaded_end: end, high_watermark, view, parked, waiting: 0, followed: false }
    }

    /// Whether all that was loaded is committed, so that the view has every change of earlier leaders.
    pub fn is_caught_up(&self) -> bool {
        self.high_watermark >= self.loaded_end
    }

    /// The latest state, part of which may not be committed.
    pub fn latest(&self) -> &M {
        &self.machine
    }

    /// The latest state, for non-durable updates such as settings. Durable state changes only by `replay`.
    pub fn latest_mut(&mut self) -> &mut M {
        &mut self.machine
    }

    /// The committed state.
    pub fn view(&self) -> &M::View {
        &self.view
    }

    /// The offset after the last replayed record.
    pub fn end(&self) -> i64 {
        self.end
    }

    /// The offset below which the log is known to be committed.
    pub fn high_watermark(&self) -> i64 {
        self.high_watermark
    }

    /// The number of responses that wait for a commit.
    pub fn waiting(&self) -> usize {
        self.waiting
    }

    /// Handles a request, appends and replays its records, and defers the responses. `append` returns the base offset. The
    /// caller must hold the log's lock and call `committed` with the high watermark afterwards.
    pub fn request(
        &mut self,
        now: i64,
        ticket: Ticket,
        request: M::Request,
        append: impl FnOnce(&[M::Record]) -> Result<i64, ErrorCode>,
    ) -> Outcome<M::Response, M::Event> {
        if self.waiting >= PARKED_ANSWERS_MAX {
            let failed = Some((ErrorCode::ThrottlingQuotaExceeded, vec![ticket]));
            return Outcome { replies: Vec::new(), appended: false, failed, events: Vec::new() };
        }
        let decision = self.machine.handle(now, ticket, request);
        self.carry_out(now, decision, append)
    }

    /// Like `request`, but for due timers. Returns `None` if none is due.
    pub fn deadline(
        &mut self,
        now: i64,
        append: impl FnOnce(&[M::Record]) -> Result<i64, ErrorCode>,
    ) -> Option<Outcome<M::Response, M::Event>> {
        let decision = self.machine.on_deadline(now)?;
        Some(self.carry_out(now, decision, append))
    }

    /// When `deadline` is to be called next.
    pub fn next_deadline(&self) -> Option<i64> {
        self.machine.next_deadline()
    }

    /// Executes a decision. Call this directly for machine-specific events that do not go through `request`.
    pub fn carry_out(
        &mut self,
        now: i64,
        decision: Decision<M::Record, M::Response, M::Event>,
        append: impl FnOnce(&[M::Record]) -> Result<i64, ErrorCode>,
    ) -> Outcome<M::Response, M::Event> {
        let Decision { records, mut replies, mut parked, events } = decision;
        let appended = !records.is_empty();
        if appended {
            match append(&records) {
                Ok(base) => {
                    for (offset, record) in (base..).zip(&records) {
                        self.machine.replay(offset, record);
                    }
                    self.end = base + records.len() as i64;
                }
                Err(error) => {
                    let mut tickets: Vec<Ticket> = parked.iter().map(|(ticket, _)| *ticket).collect();
                    let decision = Decision { records, parked, ..Decision::default() };
                    let told = self.machine.append_failed(now, decision, error);
                    tickets.retain(|ticket| told.iter().all(|(told, _)| told != ticket));
                    replies.extend(told);
                    return Outcome { replies, appended: false, failed: Some((error, tickets)), events: Vec::new() };
                }
            }
        }
        if !self.is_caught_up() {
            parked.append(&mut replies);
        }
        if appended || !parked.is_empty() {
            self.waiting += parked.len();
            let view = appended.then(|| self.machine.view());
            self.parked.push_back(PendingCommit { until: self.end, decided_at: now, answers: parked, view });
        }
        Outcome { replies, appended, failed: None, events }
    }

    /// Applies a record read from the log, at startup or as a follower.
    pub fn replay(&mut self, offset: i64, record: &M::Record) {
        self.machine.replay(offset, record);
        self.end = offset + 1;
        self.followed = true;
    }

    /// Advances the high watermark and returns the released responses in order. Records applied by `replay` become visible once
    /// all of them are committed.
    pub fn committed(&mut self, high_watermark: i64) -> Vec<(Ticket, M::Response)> {
        let advanced = high_watermark > self.high_watermark || self.followed;
        self.high_watermark = self.high_watermark.max(high_watermark);
        let mut answers = Vec::new();
        while self.parked.front().is_some_and(|first| first.until <= self.high_watermark) {
            let Some(first) = self.parked.pop_front() else { break };
            if let Some(view) = first.view {
                self.view = view;
            }
            answers.extend(first.answers);
        }
        self.waiting -= answers.len();
        if self.parked.is_empty() && advanced && self.high_watermark >= self.end {
            self.view = self.machine.view();
            self.followed = false;
        }
        answers
    }

    /// Gives up the requests that were decided at or before a time and are not committed. Their records stay in the log,
    /// so unsolicited responses keep waiting.
    pub fn expire(&mut self, decided_by: i64) -> Vec<Ticket> {
        let old = self.parked.iter_mut().take_while(|pending| pending.decided_at <= decided_by);
        let expired =
            old.flat_map(|pending| pending.answers.extract_if(.., |(ticket, _)| *ticket != Ticket::UNSOLICITED));
        let tickets: Vec<Ticket> = expired.map(|(ticket, _)| ticket).collect();
        self.waiting -= tickets.len();
        self.parked.retain(|pending| pending.view.is_some() || !pending.answers.is_empty());
        tickets
    }

    /// When the oldest request that waits for a commit was decided.
    pub fn waiting_since(&self) -> Option<i64> {
        let mut all = self.parked.iter();
        let oldest = all.find(|pending| pending.answers.iter().any(|(ticket, _)| *ticket != Ticket::UNSOLICITED))?;
        Some(oldest.decided_at)
    }

    /// Resigns leadership and returns the pending requests, whose records may or may not be committed. The machine must be
    /// rebuilt from the log, which may have been truncated.
    pub fn resign(self) -> (M, Vec<Ticket>) {
        let tickets = self.parked.into_iter().flat_map(|parked| parked.answers).map(|(ticket, _)| ticket);
        let tickets = tickets.collect();
        (self.machine, tickets)
    }
}
