//! What the quorum knows of its log without reading it: where each epoch starts and where the voter set changes.

use andiron_protocol::batch::Batches;

use super::{ControlRecord, SnapshotId, Voter};

/// The end of a log or of an epoch. Of two logs, the one with the greater position is more up to date.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogPosition {
    /// The epoch of the last record.
    pub epoch: i32,
    /// The offset after the last record.
    pub offset: i64,
}

/// A batch that is corrupt or does not continue the log.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid batch at offset {offset}: {reason}")]
pub struct InvalidBatch {
    offset: i64,
    reason: String,
}

/// The epochs and voter sets of the log from a snapshot on.
#[derive(Clone, Debug)]
pub struct LogIndex {
    /// Records before this position are replicated only as a snapshot.
    start: LogPosition,
    end: LogPosition,
    /// The end of each epoch before the last, ascending.
    epoch_ends: Vec<LogPosition>,
    /// Each voter set with the offset after its record, ascending. That of the bootstrap checkpoint has offset 0.
    voter_sets: Vec<(i64, Vec<Voter>)>,
    snapshot: SnapshotId,
}

impl LogIndex {
    /// The index of an empty log that follows a snapshot with these voters. A new log follows offset 0 and epoch 0.
    pub fn new(snapshot: SnapshotId, voters: Option<Vec<Voter>>) -> Self {
        let start = LogPosition { epoch: snapshot.epoch, offset: snapshot.end_offset };
        let voter_sets = voters.map(|voters| (start.offset, voters)).into_iter().collect();
        Self { start, end: start, epoch_ends: Vec::new(), voter_sets, snapshot }
    }

    /// The end of the log.
    pub fn end(&self) -> LogPosition {
        self.end
    }

    /// The offset from which records are kept for other replicas.
    pub fn start_offset(&self) -> i64 {
        self.start.offset
    }

    /// The latest snapshot.
    pub fn snapshot(&self) -> SnapshotId {
        self.snapshot
    }

    /// The latest voter set, which is in force even before it is committed; `None` in a static quorum.
    pub fn voters(&self) -> Option<&[Voter]> {
        self.voters_at(i64::MAX)
    }

    /// The voter set of the log that ends at `end_offset`.
    pub fn voters_at(&self, end_offset: i64) -> Option<&[Voter]> {
        self.voter_sets.iter().rfind(|(end, _)| *end <= end_offset).map(|(_, voters)| voters.as_slice())
    }

    /// The offset after the latest voters record; 0 if none was written.
    pub(super) fn voters_end(&self) -> i64 {
        self.voter_sets.last().map_or(0, |(end, _)| *end)
    }

    /// Adds the complete batches up to epoch `epoch_max` and returns their size. After an error some may have been added.
    pub fn extend(&mut self, batches: &[u8], epoch_max: i32) -> Result<usize, InvalidBatch> {
        let (mut size, mut scratch) = (0, Vec::new());
        for batch in Batches::new(batches) {
            let offset = self.end.offset;
            let invalid = |reason: &dyn ToString| InvalidBatch { offset, reason: reason.to_string() };
            let batch = batch.map_err(|error| invalid(&error))?;
            batch.check_crc().map_err(|error| invalid(&error))?;
            let end = LogPosition { epoch: batch.header.partition_leader_epoch, offset: batch.header.next_offset() };
            if end.epoch > epoch_max {
                break;
            }
            if batch.header.base_offset != offset || end.offset <= offset || end.epoch < self.end.epoch {
                return Err(invalid(&"its offset or epoch is out of order"));
            }
            if batch.header.attributes.is_control() {
                for record in batch.records(&mut scratch).map_err(|error| invalid(&error))? {
                    let record = record.map_err(|error| invalid(&error))?;
                    let control = ControlRecord::decode(record.key, record.value).map_err(|error| invalid(&error))?;
                    if let ControlRecord::Voters(set) = control {
                        self.voter_sets.push((end.offset, set.voters));
                    }
                }
            }
            if end.epoch > self.end.epoch {
                self.epoch_ends.push(self.end);
            }
            self.end = end;
            size += batch.bytes.len();
        }
        Ok(size)
    }

    /// Removes the records from `offset` on, which restores the voter set before them.
    pub(super) fn truncate(&mut self, offset: i64) {
        while let Some(earlier) = self.epoch_ends.pop_if(|end| end.offset >= offset) {
            self.end = earlier;
        }
        self.end.offset = self.end.offset.min(offset);
        self.voter_sets.retain(|(end, _)| *end <= offset);
    }

    /// The end of the greatest epoch up to `epoch`; `None` if that lies before the start.
    pub(super) fn end_of_epoch(&self, epoch: i32) -> Option<LogPosition> {
        self.epoch_ends.iter().chain([&self.end]).rfind(|end| end.epoch <= epoch).copied()
    }

    /// Records a new snapshot. The records since the previous one stay, so that a follower just behind needs no snapshot.
    pub(super) fn add_snapshot(&mut self, snapshot: SnapshotId) {
        let previous = std::mem::replace(&mut self.snapshot, snapshot);
        self.start = LogPosition { epoch: previous.epoch, offset: previous.end_offset };
        self.epoch_ends.retain(|end| end.epoch >= previous.epoch);
        let covered = self.voter_sets.partition_point(|(end, _)| *end <= previous.end_offset);
        self.voter_sets.drain(..covered.saturating_sub(1));
    }
}
