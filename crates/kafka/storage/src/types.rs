//! Arguments, results and errors of log operations.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use andiron_protocol::Uuid;
use andiron_protocol::batch::BatchError;

use crate::disk::{Disk, DiskFile, FileRange, is_no_space};
use crate::limits::RECORD_ERRORS_MAX;

/// The maximum file name length in bytes (`NAME_MAX`).
const FILE_NAME_BYTES_MAX: usize = 255;

/// A partition of a topic.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct TopicPartition {
    /// The topic's name.
    pub topic: Arc<str>,
    /// The partition's number.
    pub partition: i32,
}

impl TopicPartition {
    /// Names a partition.
    pub fn new(topic: &str, partition: i32) -> Self {
        TopicPartition { topic: topic.into(), partition }
    }

    /// The name of its directory: `topic-partition`.
    pub fn dir_name(&self) -> String {
        format!("{}-{}", self.topic, self.partition)
    }

    /// The name of a deleted, future or stray directory: `topic-partition.UNIQUE-KIND` (`LocalLog.logDirNameWithSuffixCap`).
    pub fn dir_name_as(&self, kind: &str, unique: Uuid) -> String {
        let suffix = format!(".{}-{kind}", unique.simple());
        let mut name = self.dir_name();
        // Shorten a long name so that the suffix fits.
        while name.len() + suffix.len() > FILE_NAME_BYTES_MAX {
            name.pop();
        }
        name + &suffix
    }

    /// The partition whose directory has this name; None for names of other kinds (`-delete`, `-future`, `-stray`).
    pub fn from_dir_name(name: &str) -> Option<Self> {
        let (topic, partition) = name.rsplit_once('-')?;
        if topic.is_empty() || partition.is_empty() || !partition.bytes().all(|b| b.is_ascii_digit()) {
            return None;
        }
        Some(TopicPartition::new(topic, partition.parse().ok()?))
    }
}

impl std::fmt::Display for TopicPartition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}

/// The origin of an append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AppendOrigin {
    /// A client's Produce request: everything is checked.
    Client,
    /// A coordinator of this node: offsets, transaction markers.
    Coordinator,
    /// The leader of the metadata quorum.
    RaftLeader,
}

/// Identifies a verification started by [`crate::Log::start_verification`]. It becomes invalid when the producer's transaction
/// ends in the partition, so that it cannot authorize writes to a later one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VerificationGuard(pub(crate) u64);

/// The transaction verification status of an append (KIP-890).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TransactionProof {
    /// Not verified: the transaction must already be ongoing in the partition.
    #[default]
    None,
    /// The coordinator confirmed that the partition is part of the transaction.
    Verified(VerificationGuard),
    /// The batch is a marker that ends a transaction of this `transaction.version`.
    Marker(i16),
}

/// The result of an append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AppendInfo {
    /// Offset of the first record.
    pub base_offset: i64,
    /// Offset of the last record.
    pub last_offset: i64,
    /// For the Produce response: the append time if `message.timestamp.type` is LogAppendTime, otherwise -1.
    pub log_append_time: i64,
    /// The log start offset.
    pub log_start_offset: i64,
    /// The batch had been appended before; nothing was written now.
    pub duplicate: bool,
    /// Records appended (0 for a duplicate).
    pub records: u32,
    /// Bytes appended (0 for a duplicate).
    pub bytes: u64,
}

/// A rejected record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordError {
    /// The record's zero-based index in the batch.
    pub batch_index: i32,
    /// The error message.
    pub message: String,
}

/// Collects the per-record errors of a batch.
#[derive(Debug, Default)]
pub struct RecordErrors {
    count: usize,
    /// The errors to include in the response.
    first: Vec<RecordError>,
}

impl RecordErrors {
    /// Adds an error for one record.
    pub fn add(&mut self, batch_index: i32, message: &str) {
        self.count += 1;
        if self.first.len() < RECORD_ERRORS_MAX {
            self.first.push(RecordError { batch_index, message: message.to_owned() });
        }
    }

    /// The batch-level error, or `None` if there are no record errors.
    pub fn refusal(self) -> Option<AppendError> {
        let told = self.first.iter().take(3);
        let told: Vec<String> =
            told.map(|e| format!("RecordError(batchIndex={}, message='{}')", e.batch_index, e.message)).collect();
        let message = format!(
            "One or more records have been rejected due to {} record errors in total, and only showing the first three errors at most: [{}]",
            self.count,
            told.join(", ")
        );
        (self.count > 0).then_some(AppendError::InvalidRecord { message, records: self.first })
    }
}

/// An append error. For every variant except `Log`, nothing was written.
#[derive(Debug, thiserror::Error)]
pub enum AppendError {
    /// CORRUPT_MESSAGE
    #[error("{0}")]
    Corrupt(BatchError),
    /// UNSUPPORTED_COMPRESSION_TYPE
    #[error("{0}")]
    UnsupportedCompression(String),
    /// MESSAGE_TOO_LARGE
    #[error(
        "The record batch size in the append to {partition} is {size} bytes which exceeds the maximum configured value of {max}."
    )]
    TooLarge {
        /// The partition.
        partition: TopicPartition,
        /// Bytes of the batch.
        size: usize,
        /// `max.message.bytes`
        max: u32,
    },
    /// RECORD_LIST_TOO_LARGE
    #[error(
        "Message batch size is {size} bytes in append to partition {partition}, which exceeds the maximum configured segment size of {max}."
    )]
    LargerThanSegment {
        /// The partition.
        partition: TopicPartition,
        /// Bytes of all batches.
        size: usize,
        /// `segment.bytes`
        max: u32,
    },
    /// INVALID_RECORD
    #[error("{message}")]
    InvalidRecord {
        /// The error message.
        message: String,
        /// The per-record errors, if any.
        records: Vec<RecordError>,
    },
    /// INVALID_TIMESTAMP
    #[error("{message}")]
    InvalidTimestamp {
        /// The error message.
        message: String,
        /// The per-record errors.
        records: Vec<RecordError>,
    },
    /// OUT_OF_ORDER_SEQUENCE_NUMBER
    #[error("{0}")]
    OutOfOrderSequence(String),
    /// INVALID_PRODUCER_EPOCH
    #[error("{0}")]
    InvalidProducerEpoch(String),
    /// INVALID_TXN_STATE
    #[error("{0}")]
    InvalidTxnState(String),
    /// TRANSACTION_COORDINATOR_FENCED
    #[error("{0}")]
    TransactionCoordinatorFenced(String),
    /// KAFKA_STORAGE_ERROR. Unless the cause is a full disk, the batch may have been written and the log is offline.
    #[error(transparent)]
    Log(#[from] LogError),
}

impl AppendError {
    /// Whether the batch may be in the log despite the error.
    pub fn may_have_happened(&self) -> bool {
        matches!(self, AppendError::Log(error) if !matches!(error, LogError::NoSpace(_)))
    }

    /// Whether the disk is full, a transient condition.
    pub fn is_no_space(&self) -> bool {
        matches!(self, AppendError::Log(error) if error.is_no_space())
    }
}

/// The log or its directory is not usable.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// A file operation failed; the log directory must be taken offline.
    #[error("Error while {what} in {path}: {source}")]
    Io {
        /// The operation that failed.
        what: &'static str,
        /// The affected path.
        path: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// The disk is full. Nothing was written, and the operation can be retried once space is available.
    #[error("No space left on device for {0}")]
    NoSpace(TopicPartition),
    /// An earlier failure took the log offline.
    #[error("The log of {0} is offline after a failed write or sync")]
    Offline(TopicPartition),
    /// Files that contradict each other in a way that must not be repaired silently.
    #[error("{path}: {message}")]
    Inconsistent {
        /// The affected path.
        path: PathBuf,
        /// What is wrong.
        message: String,
    },
}

impl LogError {
    /// Whether the disk is full, a transient condition.
    pub fn is_no_space(&self) -> bool {
        match self {
            LogError::NoSpace(_) => true,
            LogError::Io { source, .. } => is_no_space(source),
            LogError::Offline(_) | LogError::Inconsistent { .. } => false,
        }
    }
}

/// Why a read was refused.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// OFFSET_OUT_OF_RANGE
    #[error(
        "Received request for offset {offset} for partition {partition}, but we only have log segments from offset {start} to {end}."
    )]
    OffsetOutOfRange {
        /// The partition.
        partition: TopicPartition,
        /// The requested offset.
        offset: i64,
        /// Log start offset.
        start: i64,
        /// Log end offset.
        end: i64,
    },
    /// A read cannot pass this batch until it is repaired.
    #[error("the batch at offset {offset} of {partition} is corrupt")]
    Corrupt {
        /// The partition.
        partition: TopicPartition,
        /// The lowest offset that the batch can have.
        offset: i64,
    },
    /// KAFKA_STORAGE_ERROR
    #[error(transparent)]
    Log(#[from] LogError),
}

/// The result of a read: file ranges that start with the batch containing the requested offset and end before the upper bound.
/// As in Kafka, the size limit may truncate the last batch.
#[derive(Clone, Debug, Default)]
pub struct ReadOutcome {
    /// The file ranges, in offset order.
    pub ranges: Vec<FileRange>,
    /// The total size in bytes.
    pub len: usize,
    /// Whether the first batch exceeded the size limit and was returned in full.
    pub first_batch_exceeds: bool,
    /// The base offset of the segment, and the position in it, at which the size limit ended the read.
    pub(crate) cut: Option<(i64, u64)>,
}

impl ReadOutcome {
    /// The bytes, copied: for coordinators and the quorum, which replay them.
    pub fn to_vec(&self) -> io::Result<Vec<u8>> {
        let mut out = Vec::with_capacity(self.len);
        for range in &self.ranges {
            range.read_into(&mut out)?;
        }
        Ok(out)
    }
}

/// A timestamp found in a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimestampAndOffset {
    /// The record's timestamp.
    pub timestamp: i64,
    /// The record's offset.
    pub offset: i64,
    /// Epoch of the leader that appended it, if known.
    pub leader_epoch: Option<i32>,
}

/// The files and directories to sync to make a log durable up to an offset. Created under the log's lock and run without it.
#[derive(Clone, Debug)]
pub struct SyncTicket {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) files: Vec<Arc<dyn DiskFile>>,
    pub(crate) dirs: Vec<PathBuf>,
    pub(crate) end_offset: i64,
    pub(crate) end_segment: i64,
    pub(crate) end_position: u32,
    pub(crate) generation: u64,
    pub(crate) pending: u64,
}

impl SyncTicket {
    /// Everything below this offset is durable once the ticket has run.
    pub fn end_offset(&self) -> i64 {
        self.end_offset
    }

    /// How many files will be synced.
    pub fn files(&self) -> usize {
        self.files.len()
    }

    /// The directories that will be synced.
    pub fn dirs(&self) -> &[PathBuf] {
        &self.dirs
    }

    /// Runs the syncs. This blocks, so call it on a helper thread. Never retry after an error; take the log directory offline.
    pub fn run(&self) -> io::Result<()> {
        self.files.iter().try_for_each(|file| unless_gone(file.sync_data()))?;
        self.dirs.iter().try_for_each(|dir| unless_gone(self.disk.sync_dir(dir)))
    }
}

/// Ignores `NotFound`: a file removed by retention, truncation or topic deletion needs no sync.
pub(crate) fn unless_gone(synced: io::Result<()>) -> io::Result<()> {
    match synced {
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

/// The recovery work done while opening a log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecoveryInfo {
    /// The log was scanned because the last shutdown was not clean.
    pub scanned: bool,
    /// Bytes truncated after the last valid batch.
    pub truncated_bytes: u64,
    /// Bytes restored from the journal.
    pub restored_bytes: u64,
    /// Base offset of the first segment that was scanned.
    pub first_scanned: Option<i64>,
    /// Base offsets of segments whose indexes were rebuilt.
    pub rebuilt_indexes: Vec<i64>,
    /// Base offsets of segments dropped because they followed a torn segment or an offset gap.
    pub dropped_segments: Vec<i64>,
}

/// Files renamed to `.deleted`, to be removed after `file.delete.delay.ms`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeletedFiles {
    /// The files.
    pub paths: Vec<PathBuf>,
    /// The earliest removal time, on the same clock as `now`.
    pub remove_at: i64,
}
