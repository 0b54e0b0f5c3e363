//! InitProducerId: a producer takes over a transactional id and fences the previous producer.

use andiron_replication::machine::Ticket;

use super::TransactionCoordinator;
use crate::events::TransactionEvent;
use crate::transactions::effects::{Effects, InitProducerId, Response};
use crate::transactions::error::TransactionError;
use crate::transactions::state::{Transaction, TransactionState};

impl TransactionCoordinator {
    pub(super) fn init(&mut self, now: i64, ticket: Ticket, request: &InitProducerId, out: &mut Effects) {
        match self.begun(now, request) {
            Err(error) => out.parked.push((ticket, Response::InitProducerId(Err(error)))),
            Ok(InitOutcome::NeedsProducerId) => out.replies.push((ticket, Response::NeedsProducerId)),
            Ok(InitOutcome::As(next)) => {
                out.parked.push((ticket, Response::InitProducerId(Ok(next.producer()))));
                self.write(&request.transactional_id, *next, out);
            }
            Ok(InitOutcome::Fences(next)) => {
                // The producer is to ask again: it gets another epoch once the transaction is aborted.
                let answer = Response::InitProducerId(Err(TransactionError::Concurrent));
                out.parked.push((ticket, answer));
                out.events.push(TransactionEvent::ProducerFenced {
                    transactional_id: request.transactional_id.clone(),
                    producer_id: next.producer_id,
                });
                self.write_prepared(&request.transactional_id, *next, out);
            }
        }
    }

    fn begun(&self, now: i64, request: &InitProducerId) -> Result<InitOutcome, TransactionError> {
        if request.transactional_id.is_empty() {
            return Err(TransactionError::EmptyId);
        }
        if request.timeout_ms <= 0 || request.timeout_ms > self.config.max_timeout_ms {
            return Err(TransactionError::InvalidTimeout);
        }
        let expected = request.expected;
        let epoch = expected.map(|expected| expected.epoch);
        let Some(known) = self.transactions.get(&request.transactional_id) else {
            let Some(id) = request.fresh_producer_id else { return Ok(InitOutcome::NeedsProducerId) };
            let next = Transaction::new(id, request.timeout_ms, now).begin(request.timeout_ms, epoch, now)?;
            return Ok(InitOutcome::As(Box::new(next)));
        };
        if expected.is_some_and(|expected| !known.may_be(expected)) {
            return Err(TransactionError::Fenced);
        }
        match known.state {
            TransactionState::PrepareCommit | TransactionState::PrepareAbort => Err(TransactionError::Concurrent),
            TransactionState::Ongoing => Ok(InitOutcome::Fences(Box::new(known.fence(self.transaction_version, now)))),
            TransactionState::Empty | TransactionState::CompleteCommit | TransactionState::CompleteAbort => {
                if known.is_epoch_exhausted() && epoch.is_none_or(|epoch| epoch == known.producer_epoch) {
                    let Some(id) = request.fresh_producer_id else { return Ok(InitOutcome::NeedsProducerId) };
                    return Ok(InitOutcome::As(Box::new(known.rotate(id, request.timeout_ms, epoch, now))));
                }
                known.begin(request.timeout_ms, epoch, now).map(|next| InitOutcome::As(Box::new(next)))
            }
            // Nothing is ever in these.
            TransactionState::Dead | TransactionState::PrepareEpochFence => Err(TransactionError::InvalidState),
        }
    }
}

/// What a producer that begins meets.
enum InitOutcome {
    /// The id is its own from now on.
    As(Box<Transaction>),
    /// A transaction is under way, which is aborted first.
    Fences(Box<Transaction>),
    /// It needs a producer id.
    NeedsProducerId,
}
