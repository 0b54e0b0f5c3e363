//! The producer's transaction state machine: allowed calls, pending requests and error states. Pure.
//!
//! Under transaction version 1 a partition must be added to the transaction before anything is sent to it. Under
//! version 2 (KIP-890) the broker adds it implicitly, and the end of every transaction bumps the producer's epoch.

use std::collections::{BTreeSet, HashSet};

use andiron_protocol::error::ErrorCode;

use super::queue::ProducerId;
use crate::cluster::TopicPartition;
use crate::coordinator::CoordinatorType;
use crate::error::TransactionError;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Uninitialized,
    Initializing,
    Ready,
    InTransaction,
    Committing,
    Aborting,
    /// The transaction must be aborted.
    Abortable,
    /// The producer must be closed.
    Fatal,
}

/// The level of the cluster's feature `transaction.version`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TransactionVersion {
    V1,
    /// KIP-890.
    V2,
}

/// What an error means for the transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ErrorClass {
    /// The same call may succeed later.
    Retriable,
    Abortable,
    Fatal,
}

/// Classifies an error of the transaction coordinator, or of the coordinator of the group whose offsets are sent.
pub(crate) fn classify_error(code: ErrorCode, from: CoordinatorType) -> ErrorClass {
    let in_group = from == CoordinatorType::Group;
    match code {
        ErrorCode::ConcurrentTransactions => ErrorClass::Retriable,
        ErrorCode::InvalidProducerEpoch | ErrorCode::ProducerFenced => ErrorClass::Fatal,
        ErrorCode::TransactionAbortable
        | ErrorCode::UnknownProducerId
        | ErrorCode::InvalidProducerIdMapping
        | ErrorCode::TopicAuthorizationFailed
        | ErrorCode::OperationNotAttempted
        | ErrorCode::GroupAuthorizationFailed => ErrorClass::Abortable,
        ErrorCode::IllegalGeneration | ErrorCode::UnknownMemberId | ErrorCode::FencedInstanceId if in_group => {
            ErrorClass::Abortable
        }
        ErrorCode::StaleMemberEpoch | ErrorCode::FencedMemberEpoch if in_group => ErrorClass::Abortable,
        code if code.is_retriable() => ErrorClass::Retriable,
        _ => ErrorClass::Fatal,
    }
}

/// A transactional producer's state.
#[derive(Debug)]
pub(crate) struct Transaction {
    state: State,
    producer: Option<ProducerId>,
    version: TransactionVersion,
    added: HashSet<TopicPartition>,
    pending: BTreeSet<TopicPartition>,
    /// AddPartitionsToTxn is in flight.
    adding: bool,
    /// The coordinator knows of the transaction, or soon will.
    started: bool,
    /// A failed batch has left a sequence gap, so the epoch must be bumped before the next transaction.
    needs_epoch_bump: bool,
    error: Option<TransactionError>,
}

impl Default for Transaction {
    fn default() -> Self {
        Transaction {
            state: State::Uninitialized,
            producer: None,
            version: TransactionVersion::V1,
            added: HashSet::new(),
            pending: BTreeSet::new(),
            adding: false,
            started: false,
            needs_epoch_bump: false,
            error: None,
        }
    }
}

impl Transaction {
    /// The producer id and epoch; `None` before InitProducerId has succeeded.
    pub(crate) fn producer(&self) -> Option<ProducerId> {
        self.producer
    }

    pub(crate) fn version(&self) -> TransactionVersion {
        self.version
    }

    /// Whether unsent batches are failed, because the transaction cannot commit.
    pub(crate) fn is_aborting(&self) -> bool {
        matches!(self.state, State::Aborting | State::Abortable)
    }

    fn wrong_state(&self, what: &str) -> TransactionError {
        match (&self.error, self.state) {
            (Some(error), _) => error.clone(),
            (None, state) => TransactionError::IllegalState(format!("{what} in state {}", state_name(state))),
        }
    }

    fn transition(&mut self, from: &[State], to: State, what: &str) -> Result<(), TransactionError> {
        if !from.contains(&self.state) {
            return Err(self.wrong_state(what));
        }
        self.state = to;
        Ok(())
    }

    pub(crate) fn begin_init(&mut self) -> Result<(), TransactionError> {
        // A second call continues after a timeout.
        self.transition(
            &[State::Uninitialized, State::Initializing],
            State::Initializing,
            "Cannot initialize transactions",
        )
    }

    /// Applies a successful InitProducerId.
    pub(crate) fn initialized(&mut self, producer: ProducerId, version: TransactionVersion) {
        if self.state != State::Fatal {
            self.producer = Some(producer);
            self.version = version;
            self.needs_epoch_bump = false;
            self.state = State::Ready;
        }
    }

    pub(crate) fn begin(&mut self) -> Result<(), TransactionError> {
        self.transition(&[State::Ready], State::InTransaction, "Cannot begin a transaction")
    }

    /// Whether records and offsets may be sent.
    pub(crate) fn check_sending(&self) -> Result<(), TransactionError> {
        if self.state == State::InTransaction { Ok(()) } else { Err(self.wrong_state("Cannot send")) }
    }

    /// Records that a record was appended for the partition.
    pub(crate) fn writes_to(&mut self, partition: &TopicPartition) {
        if self.version == TransactionVersion::V2 {
            self.started = true;
        } else if !self.added.contains(partition) {
            self.pending.insert(partition.clone());
        }
    }

    /// Whether batches of the partition may be sent.
    pub(crate) fn may_send(&self, partition: &TopicPartition) -> bool {
        self.version == TransactionVersion::V2 || self.added.contains(partition)
    }

    /// Starts AddPartitionsToTxn if it is needed, and returns its producer and partitions.
    pub(crate) fn begin_adding(&mut self) -> Option<(ProducerId, Vec<TopicPartition>)> {
        let producer = self.producer?;
        if self.adding || self.pending.is_empty() || !matches!(self.state, State::InTransaction | State::Committing) {
            return None;
        }
        self.adding = true;
        Some((producer, self.pending.iter().cloned().collect()))
    }

    /// Applies the result of AddPartitionsToTxn.
    pub(crate) fn added(&mut self, partitions: Vec<TopicPartition>, outcome: Result<(), ErrorCode>) {
        self.adding = false;
        match outcome {
            Ok(()) => {
                self.started = true;
                for partition in partitions {
                    self.pending.remove(&partition);
                    self.added.insert(partition);
                }
            }
            // The request may have started the transaction even though its response was lost.
            Err(code) => {
                self.started |= classify_error(code, CoordinatorType::Transaction) == ErrorClass::Retriable;
                self.failed(code, CoordinatorType::Transaction);
            }
        }
    }

    /// Records that offsets are about to be added to the transaction.
    pub(crate) fn sends_offsets(&mut self) {
        self.started = true;
    }

    /// Applies the error of a request to a coordinator.
    pub(crate) fn failed(&mut self, code: ErrorCode, from: CoordinatorType) -> ErrorClass {
        let class = classify_error(code, from);
        match class {
            ErrorClass::Retriable => {}
            ErrorClass::Abortable => self.abortable(TransactionError::Abortable(abortable_message(code))),
            ErrorClass::Fatal => self.fatal(match code {
                ErrorCode::InvalidProducerEpoch | ErrorCode::ProducerFenced => TransactionError::Fenced,
                code => TransactionError::Fatal(code.to_string()),
            }),
        }
        class
    }

    /// A batch was not written: the transaction cannot be committed.
    pub(crate) fn batch_failed(&mut self, code: Option<ErrorCode>, error: &dyn std::fmt::Display) {
        self.needs_epoch_bump = true;
        match code {
            Some(ErrorCode::ProducerFenced) => self.fatal(TransactionError::Fenced),
            Some(ErrorCode::TransactionalIdAuthorizationFailed | ErrorCode::ClusterAuthorizationFailed) => {
                self.fatal(TransactionError::Fatal(error.to_string()));
            }
            _ => self.abortable(TransactionError::Abortable(error.to_string())),
        }
    }

    fn abortable(&mut self, error: TransactionError) {
        match self.state {
            State::InTransaction | State::Committing => {
                self.state = State::Abortable;
                self.error = Some(error);
            }
            // Other states have no transaction, or one that has failed or is being aborted already.
            _ => {}
        }
    }

    fn fatal(&mut self, error: TransactionError) {
        self.state = State::Fatal;
        self.error = Some(error);
    }

    /// Whether a transaction is open and neither committing nor aborting.
    pub(crate) fn is_open(&self) -> bool {
        matches!(self.state, State::InTransaction | State::Abortable)
    }

    /// The error that has put the producer into the fatal state.
    pub(crate) fn fatal_error(&self) -> Option<TransactionError> {
        if self.state == State::Fatal { self.error.clone() } else { None }
    }

    pub(crate) fn begin_commit(&mut self) -> Result<(), TransactionError> {
        // A second call continues after a timeout.
        self.transition(&[State::InTransaction, State::Committing], State::Committing, "Cannot commit a transaction")
    }

    /// Fails if a batch has failed since the commit began.
    pub(crate) fn check_committing(&self) -> Result<(), TransactionError> {
        if self.state == State::Committing { Ok(()) } else { Err(self.wrong_state("Cannot commit a transaction")) }
    }

    pub(crate) fn begin_abort(&mut self) -> Result<(), TransactionError> {
        let from = [State::InTransaction, State::Abortable, State::Aborting];
        self.transition(&from, State::Aborting, "Cannot abort a transaction")?;
        self.error = None;
        self.pending.clear();
        Ok(())
    }

    /// Whether EndTxn must be sent.
    pub(crate) fn is_started(&self) -> bool {
        self.started
    }

    /// Whether the epoch must be bumped before the next transaction.
    pub(crate) fn needs_epoch_bump(&self) -> bool {
        self.needs_epoch_bump
    }

    /// Applies a successful EndTxn. Under transaction version 2 it returns the `next` producer id and epoch.
    pub(crate) fn ended(&mut self, next: Option<ProducerId>) {
        self.started = false;
        self.added.clear();
        self.pending.clear();
        self.adding = false;
        if next.is_some_and(|next| self.producer != Some(next)) {
            self.needs_epoch_bump = false;
            self.producer = next;
        }
    }

    /// Allows the next transaction to begin.
    pub(crate) fn finish(&mut self) {
        if matches!(self.state, State::Committing | State::Aborting) {
            self.state = State::Ready;
        }
    }
}

fn abortable_message(code: ErrorCode) -> String {
    match code {
        ErrorCode::IllegalGeneration | ErrorCode::UnknownMemberId | ErrorCode::FencedInstanceId => {
            format!("Transaction offset Commit failed due to consumer group metadata mismatch: {code}")
        }
        ErrorCode::TransactionAbortable => {
            "The server encountered an error with the transaction. The client can abort the transaction to continue using this transactional ID.".to_owned()
        }
        code => code.to_string(),
    }
}

fn state_name(state: State) -> &'static str {
    match state {
        State::Uninitialized => "UNINITIALIZED",
        State::Initializing => "INITIALIZING",
        State::Ready => "READY",
        State::InTransaction => "IN_TRANSACTION",
        State::Committing => "COMMITTING_TRANSACTION",
        State::Aborting => "ABORTING_TRANSACTION",
        State::Abortable => "ABORTABLE_ERROR",
        State::Fatal => "FATAL_ERROR",
    }
}

#[cfg(test)]
mod tests;
