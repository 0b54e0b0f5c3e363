//! The segments of one partition, as the committed records describe them. Deleted ones are forgotten.

use std::collections::BTreeMap;
use std::sync::Arc;

use andiron_protocol::Uuid;

use crate::records::{LogStart, Record, RemoteLogSegmentMetadataRecord, RemoteLogSegmentMetadataUpdateRecord};
use crate::{Lineage, RemoteSegment, SegmentState, Summary};

/// A finished segment, and the offset below which it has the records of a log.
#[derive(Clone, Copy, Debug)]
pub struct Piece<'a> {
    pub segment: &'a Arc<RemoteSegment>,
    pub end: i64,
}

#[derive(Clone, Debug, Default)]
pub struct RemoteSegments {
    /// By their ends.
    finished: BTreeMap<(i64, Uuid), Arc<RemoteSegment>>,
    /// The ends of the finished ones.
    ends: BTreeMap<Uuid, i64>,
    /// Those that are being copied or deleted.
    changing: BTreeMap<Uuid, (SegmentState, Arc<RemoteSegment>)>,
    /// The most offsets that a finished one has had.
    longest: i64,
    finished_bytes: u64,
    /// The highest that a leader has recorded.
    pub log_start: Option<LogStart>,
    /// An offset of the cluster's metadata log at which the topic existed.
    pub existed_at: Option<i64>,
}

impl RemoteSegments {
    /// A state only advances, so a record that was written twice changes nothing. Returns false for an invalid record.
    pub fn apply(&mut self, record: &Record) -> bool {
        match record {
            Record::Segment(record) => self.add(record).is_some(),
            Record::Update(record) => self.update(record).is_some(),
            Record::PartitionDelete(_) => true,
        }
    }

    fn add(&mut self, record: &RemoteLogSegmentMetadataRecord) -> Option<()> {
        let (id, named) = (record.remote_log_segment_id.id, &record.remote_log_segment_id.topic_id_partition);
        let mut epochs: Vec<_> = record.segment_leader_epochs.iter().map(|it| (it.leader_epoch, it.offset)).collect();
        epochs.sort_unstable();
        // The name becomes a part of keys and paths.
        let is_name = named.name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
        if !is_name || !(0..=record.end_offset).contains(&record.start_offset) || record.remote_log_segment_state != 0 {
            return None;
        }
        let segment = RemoteSegment {
            id,
            topic: named.name.as_str().into(),
            partition: (named.id, named.partition),
            offsets: record.start_offset..record.end_offset.checked_add(1)?,
            max_timestamp: record.max_timestamp_ms,
            epochs,
            bytes: record.segment_size_in_bytes.try_into().ok()?,
            has_aborted: !record.txn_index_empty,
            summary: None,
        };
        self.existed_at = self.existed_at.max(Some(record.metadata_offset).filter(|offset| *offset >= 0));
        if self.state(id).is_none() {
            self.changing.insert(id, (SegmentState::CopyStarted, Arc::new(segment)));
        }
        Some(())
    }

    fn update(&mut self, record: &RemoteLogSegmentMetadataUpdateRecord) -> Option<()> {
        use SegmentState::{CopyFinished, CopyStarted, DeleteFinished, DeleteStarted};
        let states = [CopyStarted, CopyFinished, DeleteStarted, DeleteFinished];
        let state = *states.get(usize::try_from(record.remote_log_segment_state).ok()?)?;
        let start = LogStart { offset: record.log_start_offset, leader_epoch: record.leader_epoch };
        self.log_start = self.log_start.max(Some(start).filter(|start| start.offset > 0));

        let id = record.remote_log_segment_id.id;
        if self.state(id).is_none_or(|before| before >= state) {
            return Some(());
        }
        let mut segment = self.remove(id)?;
        if state == CopyFinished {
            let checksums = <[i32; 6]>::try_from(&record.checksums[..]).map(|all| all.map(i32::cast_unsigned));
            let summary = checksums.map(|checksums| Summary { min_timestamp: record.min_timestamp_ms, checksums });
            Arc::make_mut(&mut segment).summary = summary.ok();
            self.longest = self.longest.max(segment.offsets.end - segment.offsets.start);
            self.finished_bytes += segment.bytes;
            self.ends.insert(id, segment.offsets.end);
            self.finished.insert((segment.offsets.end, id), segment);
        } else if state == DeleteStarted {
            self.changing.insert(id, (state, segment));
        }
        Some(())
    }

    fn remove(&mut self, id: Uuid) -> Option<Arc<RemoteSegment>> {
        let Some(end) = self.ends.remove(&id) else { return Some(self.changing.remove(&id)?.1) };
        self.finished.remove(&(end, id)).inspect(|segment| self.finished_bytes -= segment.bytes)
    }

    /// `None` if the segment is unknown or deleted.
    pub fn state(&self, id: Uuid) -> Option<SegmentState> {
        let finished = self.ends.contains_key(&id).then_some(SegmentState::CopyFinished);
        finished.or_else(|| Some(self.changing.get(&id)?.0))
    }

    pub fn is_empty(&self) -> bool {
        self.finished.is_empty() && self.changing.is_empty()
    }

    /// In the order of their ends.
    pub fn finished(&self) -> impl ExactSizeIterator<Item = &Arc<RemoteSegment>> {
        self.finished.values()
    }

    pub fn finished_bytes(&self) -> u64 {
        self.finished_bytes
    }

    /// The segments whose copy, or else whose deletion, has started and not finished.
    pub fn changing(&self, wanted: SegmentState) -> impl Iterator<Item = &Arc<RemoteSegment>> {
        self.changing.values().filter(move |(state, _)| *state == wanted).map(|(_, segment)| segment)
    }

    /// The finished segments with this offset, in the order of their ends.
    pub fn containing(&self, offset: i64) -> impl Iterator<Item = &Arc<RemoteSegment>> {
        let near = self.ending_after(offset).take_while(move |it| it.offsets.end - self.longest <= offset);
        near.filter(move |segment| segment.offsets.start <= offset)
    }

    pub(crate) fn ending_after(&self, offset: i64) -> impl Iterator<Item = &Arc<RemoteSegment>> {
        self.finished.range((offset.saturating_add(1), Uuid::nil())..).map(|(_, segment)| segment)
    }

    /// The finished segment that has the most of a log's records from `offset` on.
    pub fn piece_at(&self, offset: i64, log: &Lineage) -> Option<Piece<'_>> {
        let pieces = self.containing(offset).map(|segment| Piece { segment, end: segment.agreed_end(log) });
        pieces.filter(|piece| piece.end > offset).max_by_key(|piece| (piece.end, piece.segment.last_epoch()))
    }

    /// The first offset from `offset` on whose record the tier lacks.
    pub fn covered_to(&self, mut offset: i64, log: &Lineage) -> i64 {
        while let Some(piece) = self.piece_at(offset, log) {
            offset = piece.end;
        }
        offset
    }
}
