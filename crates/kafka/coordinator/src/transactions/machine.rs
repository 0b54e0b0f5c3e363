//! The machine of one partition of `__transaction_state`: which transactional id a request, a record or a deadline is for.

mod add;
mod end;
mod expire;
mod init;
mod show;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use andiron_protocol::ErrorCode;
use andiron_replication::machine::{StateMachine, Ticket};

use super::config::TransactionConfig;
use super::effects::{Call, Effects, Markers, Request, Response};
use super::error::TransactionError;
use super::limits::EPOCH_BUMP_FROM;
use super::record::TransactionRecord;
use super::state::{Transaction, TransactionState};
use crate::error::of_failed_append;
use crate::events::TransactionEvent;
use add::PendingAdd;

/// All transactional ids of one partition of `__transaction_state`. Make one when the partition's leadership is won,
/// `replay` the partition, call `loaded`, wrap it in a `ReplicatedMachine`, then feed it requests.
#[derive(Debug)]
pub struct TransactionCoordinator {
    config: TransactionConfig,
    /// The cluster's `transaction.version` as of the last request.
    transaction_version: i16,
    /// [`Call::replicated`] of the last request.
    replicated: bool,
    transactions: BTreeMap<Arc<str>, Transaction>,
    /// Who waits for a prepared transaction to complete, in the order they came.
    waiting: BTreeMap<Arc<str>, VecDeque<PendingAdd>>,
    next_abort_check: i64,
    next_expiry_check: i64,
    wall_clock_offset: i64,
}

impl TransactionCoordinator {
    /// A coordinator that knows of nothing.
    pub fn new(config: TransactionConfig, transaction_version: i16) -> Self {
        Self {
            config,
            transaction_version,
            replicated: false,
            transactions: BTreeMap::new(),
            waiting: BTreeMap::new(),
            next_abort_check: i64::MAX,
            next_expiry_check: i64::MAX,
            wall_clock_offset: 0,
        }
    }

    /// The wall-clock time at `now`. The times of a transaction are stored, so they are of that clock.
    fn timestamp(&self, now: i64) -> i64 {
        now.saturating_add(self.wall_clock_offset)
    }

    /// The log has been read: what was prepared and is not complete is to be finished. The effects go to
    /// `ReplicatedMachine::carry_out`.
    pub fn loaded(&mut self, now: i64) -> Effects {
        self.next_abort_check = now.saturating_add(self.config.abort_check_interval_ms);
        self.next_expiry_check = now.saturating_add(self.config.expiry_check_interval_ms);
        let prepared = self.transactions.iter().filter(|(_, transaction)| transaction.state.is_prepared());
        let parked = prepared.map(|(id, transaction)| {
            let needs_confirmation = transaction.client_version < EPOCH_BUMP_FROM;
            (Ticket::UNSOLICITED, Response::WriteMarkers(Markers { needs_confirmation, ..markers(id, transaction) }))
        });
        Effects { parked: parked.collect(), ..Effects::default() }
    }

    /// What is known of a transactional id.
    pub fn get(&self, transactional_id: &str) -> Option<&Transaction> {
        self.transactions.get(transactional_id)
    }

    /// Writes a step.
    fn write(&self, id: &Arc<str>, next: Transaction, out: &mut Effects) {
        out.records.push(TransactionRecord::new(id, next, self.transaction_version));
    }

    /// Writes the unchanged state, which a deposed coordinator cannot commit. Before `transaction.version` 2 it could not tell a retry
    /// from a request of a later transaction.
    fn confirm(&self, id: &Arc<str>, out: &mut Effects) {
        if let Some(known) = self.transactions.get(id).filter(|_| self.replicated) {
            self.write(id, known.clone(), out);
        }
    }

    /// Writes that a transaction will end so, and has its markers written once that is committed.
    fn write_prepared(&self, id: &Arc<str>, next: Transaction, out: &mut Effects) {
        out.parked.push((Ticket::UNSOLICITED, Response::WriteMarkers(markers(id, &next))));
        self.write(id, next, out);
    }
}

fn markers(id: &Arc<str>, prepared: &Transaction) -> Markers {
    Markers {
        transactional_id: id.clone(),
        producer: prepared.producer(),
        commit: prepared.state == TransactionState::PrepareCommit,
        partitions: prepared.partitions.clone(),
        transaction_version: prepared.client_version,
        needs_confirmation: false,
    }
}

impl StateMachine for TransactionCoordinator {
    type Request = Call;
    type Response = Response;
    type Record = TransactionRecord;
    type View = ();
    type Event = TransactionEvent;

    fn handle(&mut self, now: i64, ticket: Ticket, call: Call) -> Effects {
        let mut out = Effects::default();
        self.transaction_version = call.transaction_version;
        self.replicated = call.replicated;
        match call.request {
            Request::InitProducerId(request) => self.init(self.timestamp(now), ticket, &request, &mut out),
            Request::AddPartitions(request) => self.add(now, ticket, request, &mut out),
            Request::EndTransaction(request) => self.end(self.timestamp(now), ticket, &request, &mut out),
            Request::Completed { transactional_id, producer } => {
                self.completed(self.timestamp(now), ticket, &transactional_id, producer, &mut out);
            }
            Request::Confirm(id) => {
                out.parked.push((ticket, Response::Completed));
                self.confirm(&id, &mut out);
            }
            Request::Describe(id) => self.describe(ticket, &id, &mut out),
            Request::List(filter) => self.list(self.timestamp(now), ticket, &filter, &mut out),
        }
        out
    }

    fn set_wall_clock_offset(&mut self, offset_ms: i64) {
        self.wall_clock_offset = offset_ms;
    }

    fn replay(&mut self, _offset: i64, record: &TransactionRecord) {
        match &record.value {
            Some(value) => _ = self.transactions.insert(record.transactional_id.clone(), value.clone()),
            None => _ = self.transactions.remove(&record.transactional_id),
        }
    }

    fn append_failed(&mut self, _now: i64, effects: Effects, error: ErrorCode) -> Vec<(Ticket, Response)> {
        let error = TransactionError::NotWritten(of_failed_append(error));
        let asked = effects.parked.into_iter().filter(|(_, response)| {
            // These two responses cannot carry an error; the caller reports the failure.
            !matches!(response, Response::WriteMarkers(_) | Response::Completed)
        });
        asked.map(|(ticket, response)| (ticket, response.failed(error))).collect()
    }

    fn view(&self) {}

    fn next_deadline(&self) -> Option<i64> {
        let waiting = self.waiting.values().filter_map(|waiting| waiting.front().map(|first| first.until)).min();
        let checks = (!self.transactions.is_empty()).then(|| self.next_abort_check.min(self.next_expiry_check));
        waiting.into_iter().chain(checks).min()
    }

    fn on_deadline(&mut self, now: i64) -> Option<Effects> {
        if self.next_deadline()? > now {
            return None;
        }
        let mut out = Effects::default();
        self.give_up_waiting(now, &mut out);
        if self.next_abort_check <= now {
            self.abort_timed_out(now, &mut out);
        } else if self.next_expiry_check <= now {
            self.forget_expired(now, &mut out);
        }
        Some(out)
    }
}
