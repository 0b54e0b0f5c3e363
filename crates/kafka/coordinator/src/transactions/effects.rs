//! The requests, responses and effects of the state machine.

use std::collections::BTreeSet;
use std::sync::Arc;

use andiron_replication::machine::Decision;

use super::error::TransactionError;
use super::record::TransactionRecord;
pub use super::state::{Producer, TopicPartition};
use super::state::{Transaction, TransactionState};
use crate::events::TransactionEvent;

/// A request, and what the cluster has agreed on when it came.
#[derive(Clone, Debug)]
pub struct Call {
    /// The finalised level of `transaction.version`: how records are written, and how the coordinator aborts.
    pub transaction_version: i16,
    /// Whether the log has other replicas, one of which may have become the coordinator.
    pub replicated: bool,
    /// What is asked.
    pub request: Request,
}

/// A request to the coordinator.
#[derive(Clone, Debug)]
pub enum Request {
    /// InitProducerId of a transactional producer.
    InitProducerId(InitProducerId),
    /// AddPartitionsToTxn of one transaction, AddOffsetsToTxn (the partition is the group's of `__consumer_offsets`), and what
    /// a Produce or a TxnOffsetCommit adds or has verified.
    AddPartitions(AddPartitions),
    /// EndTxn.
    EndTransaction(EndTransaction),
    /// The markers of a [`Response::WriteMarkers`] are written and committed.
    Completed {
        /// Whose.
        transactional_id: Arc<str>,
        /// The producer that the markers name.
        producer: Producer,
    },
    /// DescribeTransactions of one id.
    Describe(Arc<str>),
    /// Is answered with [`Response::Completed`] only if this is still the coordinator of the transactional id.
    Confirm(Arc<str>),
    /// ListTransactions.
    List(ListFilter),
}

/// What a producer says when it begins.
#[derive(Clone, Debug)]
pub struct InitProducerId {
    /// Its transactional id.
    pub transactional_id: Arc<str>,
    /// `transaction.timeout.ms`.
    pub timeout_ms: i32,
    /// The id and epoch that it has, if it goes on after an error (KIP-360).
    pub expected: Option<Producer>,
    /// An unused producer id. It is rarely needed, so it is supplied only after [`Response::NeedsProducerId`].
    pub fresh_producer_id: Option<i64>,
}

/// Partitions for a transaction.
#[derive(Clone, Debug)]
pub struct AddPartitions {
    /// Whose transaction.
    pub transactional_id: Arc<str>,
    /// Who asks.
    pub producer: Producer,
    /// The partitions.
    pub partitions: BTreeSet<TopicPartition>,
    /// The client's version of transactions.
    pub client_version: i16,
    /// Whether to say only if they are in the transaction.
    pub verify_only: bool,
    /// Whether to wait a little for the transaction before to complete, as a producer of version 2 does not know of it.
    pub patient: bool,
}

/// How a transaction is to end.
#[derive(Clone, Debug)]
pub struct EndTransaction {
    /// Whose transaction.
    pub transactional_id: Arc<str>,
    /// Who asks.
    pub producer: Producer,
    /// Whether it is to take effect.
    pub commit: bool,
    /// The client's version of transactions.
    pub client_version: i16,
    /// As in [`InitProducerId`]: for the transaction after the last epoch.
    pub fresh_producer_id: Option<i64>,
}

/// Which transactions are listed.
#[derive(Clone, Debug, Default)]
pub struct ListFilter {
    /// In these states; in all if none is named.
    pub states: BTreeSet<TransactionState>,
    /// Of these producers; of all if none is named.
    pub producer_ids: BTreeSet<i64>,
    /// Begun longer ago than this many milliseconds; negative: whenever.
    pub duration_ms: i64,
    /// Of ids that this regular expression matches as a whole.
    pub pattern: Option<String>,
}

/// The markers that end a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Markers {
    /// Whose transaction.
    pub transactional_id: Arc<str>,
    /// The producer and epoch that the markers carry.
    pub producer: Producer,
    /// Whether it took effect.
    pub commit: bool,
    /// Where to write them.
    pub partitions: BTreeSet<TopicPartition>,
    /// The transaction version that determines how the marker's epoch is validated.
    pub transaction_version: i16,
    /// Whether [`Request::Confirm`] must succeed first. A later coordinator may have found the transaction complete, and without an
    /// epoch bump the markers would end the producer's next one.
    pub needs_confirmation: bool,
}

/// A transaction as DescribeTransactions shows it.
pub type TransactionDescription = Transaction;

/// A transaction as ListTransactions shows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionListing {
    /// Its id.
    pub transactional_id: Arc<str>,
    /// Its producer.
    pub producer_id: i64,
    /// Its state.
    pub state: TransactionState,
}

/// The answer to the request of the same name.
#[derive(Clone, Debug, PartialEq)]
pub enum Response {
    /// The producer, or why there is none.
    InitProducerId(Result<Producer, TransactionError>),
    /// The request needs a producer id: it is to be asked again with one. Nothing has happened.
    NeedsProducerId,
    /// The partitions are in the transaction; or those that are not, if they were to be verified.
    AddPartitions(Result<BTreeSet<TopicPartition>, TransactionError>),
    /// The producer as it goes on; its epoch has changed from version 2 on, and none is named before.
    EndTransaction(Result<Producer, TransactionError>),
    /// The transaction is complete, or the coordinator confirmed.
    Completed,
    /// The transaction.
    Describe(Result<TransactionDescription, TransactionError>),
    /// The transactions.
    List(Result<Vec<TransactionListing>, TransactionError>),
    /// Unsolicited: a transaction is prepared and its markers must be written.
    WriteMarkers(Markers),
}

impl Response {
    /// Converts the response to an error response.
    pub(crate) fn failed(self, error: TransactionError) -> Self {
        match self {
            Self::InitProducerId(Ok(_)) => Self::InitProducerId(Err(error)),
            Self::AddPartitions(Ok(_)) => Self::AddPartitions(Err(error)),
            Self::EndTransaction(Ok(_)) => Self::EndTransaction(Err(error)),
            Self::Describe(Ok(_)) => Self::Describe(Err(error)),
            Self::List(Ok(_)) => Self::List(Err(error)),
            refused => refused,
        }
    }
}

/// The records to append and the responses to send.
pub type Effects = Decision<TransactionRecord, Response, TransactionEvent>;
