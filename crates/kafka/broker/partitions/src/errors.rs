//! The errors of a partition, and Kafka's codes for them. The matches are exhaustive, so that a new variant needs a code.

use andiron_protocol::ErrorCode;
use andiron_replication::partition::Refusal;
use andiron_storage::{AppendError, LogError, ReadError, RecordError};

/// Why an append was refused.
#[derive(Debug)]
pub enum PartitionAppendError {
    Partition(Refusal),
    Log(AppendError),
    Gone,
}

impl PartitionAppendError {
    /// Whether the file system is full, which has its own line in the log of the node.
    pub fn is_no_space(&self) -> bool {
        matches!(self, PartitionAppendError::Log(error) if error.is_no_space())
    }
}

/// Why a read was refused.
#[derive(Debug)]
pub enum PartitionReadError {
    NotLeader,
    /// The reader's epoch is older, or newer, than this leader's.
    Epoch(ErrorCode),
    Log(ReadError),
    /// The only replica has a corrupt header where the read begins.
    Corrupt,
    Tier(andiron_tier::read::ReadError),
}

impl PartitionReadError {
    /// Whether the read waits for tiered storage. The partition's readers are woken when it can go on.
    pub fn is_loading(&self) -> bool {
        matches!(self, PartitionReadError::Tier(andiron_tier::read::ReadError::Loading))
    }
}

impl From<LogError> for PartitionReadError {
    fn from(error: LogError) -> Self {
        PartitionReadError::Log(ReadError::Log(error))
    }
}

/// The code and message of a refused append, and the records at fault.
pub fn append(refused: &PartitionAppendError) -> (ErrorCode, Option<String>, Vec<RecordError>) {
    match refused {
        PartitionAppendError::Partition(refusal) => {
            let code = match refusal {
                Refusal::NotLeader => ErrorCode::NotLeaderOrFollower,
                Refusal::NotEnoughReplicas { .. } => ErrorCode::NotEnoughReplicas,
                Refusal::Busy => ErrorCode::ThrottlingQuotaExceeded,
            };
            (code, None, Vec::new())
        }
        PartitionAppendError::Gone => (ErrorCode::UnknownTopicOrPartition, None, Vec::new()),
        PartitionAppendError::Log(error) => log_append(error),
    }
}

fn log_append(error: &AppendError) -> (ErrorCode, Option<String>, Vec<RecordError>) {
    let code = match error {
        AppendError::Corrupt(_) => ErrorCode::CorruptMessage,
        AppendError::UnsupportedCompression(_) => ErrorCode::UnsupportedCompressionType,
        AppendError::TooLarge { .. } => ErrorCode::MessageTooLarge,
        AppendError::LargerThanSegment { .. } => ErrorCode::RecordListTooLarge,
        // Kafka sends a message only if it names records.
        AppendError::InvalidRecord { records, .. } if records.is_empty() => ErrorCode::InvalidRecord,
        AppendError::InvalidRecord { message, records } => {
            return (ErrorCode::InvalidRecord, Some(message.clone()), records.clone());
        }
        AppendError::InvalidTimestamp { message, records } => {
            return (ErrorCode::InvalidTimestamp, Some(message.clone()), records.clone());
        }
        AppendError::OutOfOrderSequence(_) => ErrorCode::OutOfOrderSequenceNumber,
        AppendError::InvalidProducerEpoch(_) => ErrorCode::InvalidProducerEpoch,
        AppendError::InvalidTxnState(_) => ErrorCode::InvalidTxnState,
        AppendError::TransactionCoordinatorFenced(_) => ErrorCode::TransactionCoordinatorFenced,
        AppendError::Log(error) => {
            return (log(error), error.is_no_space().then(|| error.to_string()), Vec::new());
        }
    };
    (code, None, Vec::new())
}

/// Whether the response to a refused append has the log start offset (ReplicaManager.appendToLocalLog).
pub fn tells_log_start(refused: &PartitionAppendError) -> bool {
    match refused {
        PartitionAppendError::Partition(Refusal::NotEnoughReplicas { .. }) => true,
        PartitionAppendError::Partition(Refusal::NotLeader | Refusal::Busy) | PartitionAppendError::Gone => false,
        PartitionAppendError::Log(error) => match error {
            AppendError::Corrupt(_)
            | AppendError::TooLarge { .. }
            | AppendError::LargerThanSegment { .. }
            | AppendError::Log(_) => false,
            AppendError::UnsupportedCompression(_)
            | AppendError::InvalidRecord { .. }
            | AppendError::InvalidTimestamp { .. }
            | AppendError::OutOfOrderSequence(_)
            | AppendError::InvalidProducerEpoch(_)
            | AppendError::InvalidTxnState(_)
            | AppendError::TransactionCoordinatorFenced(_) => true,
        },
    }
}

/// The code of a refused read.
pub fn read(refused: &PartitionReadError) -> ErrorCode {
    match refused {
        PartitionReadError::NotLeader => ErrorCode::NotLeaderOrFollower,
        PartitionReadError::Epoch(code) => *code,
        PartitionReadError::Corrupt => ErrorCode::CorruptMessage,
        PartitionReadError::Log(ReadError::OffsetOutOfRange { .. }) => ErrorCode::OffsetOutOfRange,
        // Clients retry this error until the batch is repaired.
        PartitionReadError::Log(ReadError::Corrupt { .. }) => ErrorCode::KafkaStorageError,
        PartitionReadError::Log(ReadError::Log(error)) => log(error),
        PartitionReadError::Tier(_) if refused.is_loading() => ErrorCode::ReplicaNotAvailable,
        PartitionReadError::Tier(_) => ErrorCode::KafkaStorageError,
    }
}

/// The code of a failed log operation.
pub fn log(error: &LogError) -> ErrorCode {
    match error {
        // Clients retry this error, so writes resume when there is space.
        LogError::NoSpace(_) => ErrorCode::KafkaStorageError,
        LogError::Io { .. } | LogError::Offline(_) | LogError::Inconsistent { .. } => ErrorCode::KafkaStorageError,
    }
}
