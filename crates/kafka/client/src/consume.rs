//! Reading: offsets, raw batches, and readers that run through a range of offsets.
//!
//! Batches are slices of the socket's buffer. A reader yields whole batches: the first may begin below the range and
//! the last may end above it, because only a decoder can cut between two records.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use tokio::sync::{mpsc, watch};

use crate::cluster::TopicPartition;
use crate::error::FetchError;

/// Which offset of a partition to look up.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum OffsetSpec {
    /// The log start offset.
    Earliest,
    /// The high watermark, or under `read_committed` the last stable offset.
    Latest,
    /// The first record whose timestamp is at or after this many ms since the epoch.
    Timestamp(i64),
    /// The record with the largest timestamp.
    MaxTimestamp,
}

/// The result of looking up an [`OffsetSpec`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ListedOffset {
    /// The offset, or `None` if no record is at or after the requested timestamp.
    pub offset: Option<i64>,
    /// The timestamp of that record; -1 unless the lookup was by timestamp.
    pub timestamp: i64,
    /// The epoch of the leader that wrote it, -1 if unknown.
    pub leader_epoch: i32,
}

/// An aborted transaction. Its records, from `first_offset` to the producer's next abort marker, are hidden.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AbortedTransaction {
    /// Its producer.
    pub producer_id: i64,
    /// Its first record in this partition.
    pub first_offset: i64,
}

/// One partition of a Fetch response, neither filtered nor decoded.
#[derive(Debug, Clone)]
pub struct Fetched {
    /// Record batches, the last one possibly truncated, for `protocol::batch::Batches`. They are a slice of the
    /// response, unless the log holds messages from before Kafka 0.11, which are converted to batches.
    pub records: Bytes,
    /// The offset after the last record that consumers may see.
    pub high_watermark: i64,
    /// The offset below which no transaction is open.
    pub last_stable_offset: i64,
    /// The first offset of the log.
    pub log_start_offset: i64,
    /// Under `read_committed`, the aborted transactions that overlap `records`; otherwise empty.
    pub aborted: Vec<AbortedTransaction>,
}

pub use crate::visible::{VisibleRun, visible_runs};

/// A range of offsets of one partition, end excluded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReadRange {
    /// The partition to read.
    pub partition: TopicPartition,
    /// The first offset to read.
    pub start: i64,
    /// The offset to stop before; `i64::MAX` to follow the partition without end.
    pub end: i64,
}

/// Consecutive whole batches, all visible under the reader's isolation level.
#[derive(Debug, Clone)]
pub struct BatchRun {
    /// Whole data batches; empty if the offsets had only markers, or aborted or compacted records. Checksums are
    /// verified if `check.crcs` is true. Skip the records outside `from..until`.
    pub records: Bytes,
    /// The first offset of this run that is in the range.
    pub from: i64,
    /// The reader's next offset; every record of the range below it has been yielded.
    pub until: i64,
    /// The high watermark at the time of the fetch. Its distance from `until` is the lag.
    pub high_watermark: i64,
}

/// Yields one partition's range, with bounded read-ahead. The readers of one call share a fetch loop; dropping a reader
/// stops the fetches of its partition.
#[derive(Debug)]
pub struct PartitionReader {
    pub(crate) range: ReadRange,
    pub(crate) position: i64,
    pub(crate) runs: mpsc::Receiver<Result<BatchRun, FetchError>>,
    pub(crate) ahead: Arc<ReadAhead>,
}

/// What a reader has buffered, which its fetch loop keeps within the limit.
#[derive(Debug)]
pub(crate) struct ReadAhead {
    /// Bytes fetched and not yet taken.
    pub(crate) bytes: AtomicUsize,
    /// Wakes the fetch loop when a run is taken. Shared by all readers of one `read`.
    pub(crate) taken: Arc<watch::Sender<u64>>,
}

impl PartitionReader {
    /// Its range.
    pub fn range(&self) -> &ReadRange {
        &self.range
    }

    /// The next offset that it yields.
    pub fn position(&self) -> i64 {
        self.position
    }

    /// The next batches, `None` once `end` is reached. After an error nothing follows.
    pub async fn next(&mut self) -> Option<Result<BatchRun, FetchError>> {
        let run = self.runs.recv().await;
        if let Some(Ok(run)) = &run {
            self.position = run.until;
            self.ahead.bytes.fetch_sub(run.records.len(), Ordering::AcqRel);
            self.ahead.taken.send_modify(|times| *times += 1);
        }
        run
    }
}

impl Drop for PartitionReader {
    fn drop(&mut self) {
        self.runs.close();
        self.ahead.taken.send_modify(|times| *times += 1);
    }
}
