//! Maps storage and replication errors to Kafka's error codes. The matches are exhaustive, so that a new variant needs
//! a code.

use andiron_protocol::ErrorCode;
use andiron_replication::partition::Refusal;
use andiron_storage::{AppendError, LogError, ReadError, RecordError};

use crate::partition::{PartitionAppendError, PartitionReadError};

/// The error in a response. An unknown code counts as UNKNOWN_SERVER_ERROR, as in Kafka.
pub(crate) fn error_code(code: i16) -> ErrorCode {
    ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError)
}

/// The code of a refused append, what to say about it, and which records are to blame.
pub(crate) fn append(refused: &PartitionAppendError) -> (ErrorCode, Option<String>, Vec<RecordError>) {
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
        // Kafka has words for a client only where it names records.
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

/// Whether the answer to a refused append says where the log begins (ReplicaManager.appendToLocalLog).
pub(crate) fn tells_log_start(refused: &PartitionAppendError) -> bool {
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
pub(crate) fn read(refused: &PartitionReadError) -> ErrorCode {
    match refused {
        PartitionReadError::NotLeader => ErrorCode::NotLeaderOrFollower,
        PartitionReadError::Epoch(code) => *code,
        PartitionReadError::Log(ReadError::OffsetOutOfRange { .. }) => ErrorCode::OffsetOutOfRange,
        PartitionReadError::Log(ReadError::Log(error)) => log(error),
    }
}

/// The code of a log that does not work.
pub(crate) fn log(error: &LogError) -> ErrorCode {
    match error {
        // Clients try again after it, so that writes go on when there is space.
        LogError::NoSpace(_) => ErrorCode::KafkaStorageError,
        LogError::Io { .. } | LogError::Offline(_) | LogError::Inconsistent { .. } => ErrorCode::KafkaStorageError,
    }
}
