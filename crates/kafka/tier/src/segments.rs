//! The segments of one partition, as the committed records describe them. Deleted ones are forgotten.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use andiron_protocol::Uuid;

use crate::records::{LogStart, Record, RemoteLogSegmentMetadataRecord, RemoteLogSegmentMetadataUpdateRecord};
use crate::{Lineage, RemoteSegment, SegmentState, Summary};

/// Stands for the metadata offset of a segment that has none.
pub const FOREIGN: i64 = -1;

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
    /// The keys of `finished`, by the logarithm of the number of their offsets.
    by_length: BTreeMap<u32, BTreeSet<(i64, Uuid)>>,
    /// The finished ones with aborted transactions, by their starts.
    with_aborted: BTreeSet<(i64, Uuid)>,
    /// The ends of finished ones that are in no other.
    gaps: BTreeSet<i64>,
    /// All, by their metadata offsets.
    by_metadata_offset: BTreeSet<(i64, Uuid)>,
    finished_bytes: u64,
    /// The highest that a leader has recorded.
    pub log_start: Option<LogStart>,
    /// An offset of the cluster's metadata log at which the topic existed.
    pub existed_at: Option<i64>,
    /// The highest end of the segments that were deleted because their tier was turned off, or 0.
    pub ended_offset: i64,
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
            metadata_offset: Some(record.metadata_offset).filter(|offset| *offset >= 0),
        };
        self.existed_at = self.existed_at.max(segment.metadata_offset);
        if self.state(id).is_none() {
            self.by_metadata_offset.insert((segment.metadata_offset.unwrap_or(FOREIGN), id));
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
        self.ended_offset = self.ended_offset.max(record.ended_offset);

        let id = record.remote_log_segment_id.id;
        if self.state(id).is_none_or(|before| before >= state) {
            return Some(());
        }
        let mut segment = self.remove(id)?;
        if state == CopyFinished {
            let checksums = <[i32; 6]>::try_from(&record.checksums[..]).map(|all| all.map(i32::cast_unsigned));
            let summary = checksums.map(|checksums| Summary { min_timestamp: record.min_timestamp_ms, checksums });
            Arc::make_mut(&mut segment).summary = summary.ok();
            self.insert_finished(segment);
        } else if state == DeleteStarted {
            self.changing.insert(id, (state, segment));
        } else {
            self.by_metadata_offset.remove(&(segment.metadata_offset.unwrap_or(FOREIGN), id));
        }
        Some(())
    }

    fn insert_finished(&mut self, segment: Arc<RemoteSegment>) {
        let (id, offsets) = (segment.id, segment.offsets.clone());
        self.finished_bytes += segment.bytes;
        self.ends.insert(id, offsets.end);
        self.by_length.entry(length_class(&offsets)).or_default().insert((offsets.end, id));
        self.with_aborted.extend(segment.has_aborted.then_some((offsets.start, id)));
        self.finished.insert((offsets.end, id), segment);
        self.find_gaps(offsets);
    }

    /// Takes a segment out of its present state.
    fn remove(&mut self, id: Uuid) -> Option<Arc<RemoteSegment>> {
        let Some(end) = self.ends.remove(&id) else { return Some(self.changing.remove(&id)?.1) };
        let segment = self.finished.remove(&(end, id))?;
        self.finished_bytes -= segment.bytes;
        self.by_length.entry(length_class(&segment.offsets)).or_default().remove(&(end, id));
        self.by_length.retain(|_, keys| !keys.is_empty());
        self.with_aborted.remove(&(segment.offsets.start, id));
        self.gaps.remove(&end);
        self.find_gaps(segment.offsets.clone());
        Some(segment)
    }

    /// Updates `gaps` after a segment with these offsets has come or gone.
    fn find_gaps(&mut self, offsets: Range<i64>) {
        let near = self.finished.range((offsets.start, Uuid::nil())..=(offsets.end, Uuid::max()));
        for end in near.map(|((end, _), _)| *end) {
            if self.containing(end).next().is_some() {
                self.gaps.remove(&end);
            } else {
                self.gaps.insert(end);
            }
        }
    }

    fn get(&self, id: Uuid) -> Option<(SegmentState, &Arc<RemoteSegment>)> {
        match self.ends.get(&id) {
            Some(end) => Some((SegmentState::CopyFinished, self.finished.get(&(*end, id))?)),
            None => self.changing.get(&id).map(|(state, segment)| (*state, segment)),
        }
    }

    /// `None` if the segment is unknown or deleted.
    pub fn state(&self, id: Uuid) -> Option<SegmentState> {
        Some(self.get(id)?.0)
    }

    /// The segments with these metadata offsets, which may begin with [`FOREIGN`].
    pub fn copied_at(&self, offsets: Range<i64>) -> impl Iterator<Item = (SegmentState, &Arc<RemoteSegment>)> {
        let later = self.by_metadata_offset.range((offsets.start, Uuid::nil())..);
        later.take_while(move |(offset, _)| *offset < offsets.end).filter_map(|(_, id)| self.get(*id))
    }

    /// Whether the topic is known to have existed at or before this offset of the cluster's metadata log. If the image
    /// at that offset lacks the topic, it was deleted.
    pub fn topic_existed_by(&self, image_offset: i64) -> bool {
        self.existed_at.is_some_and(|offset| offset <= image_offset)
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

    /// The finished segments with this offset. The others that it visits are at least half as long as the range that it searches.
    pub fn containing(&self, offset: i64) -> impl Iterator<Item = &Arc<RemoteSegment>> {
        let near = self.by_length.iter().flat_map(move |(class, keys)| {
            let later = keys.range((offset.saturating_add(1), Uuid::nil())..);
            later.take_while(move |(end, _)| end.abs_diff(offset) >> class <= 1)
        });
        near.filter_map(|key| self.finished.get(key)).filter(move |segment| segment.offsets.contains(&offset))
    }

    /// The first offset from `offset` on that may be in a segment with aborted transactions, or in none.
    pub fn next_aborted_or_gap(&self, offset: i64) -> i64 {
        let mut here = self.containing(offset).peekable();
        if here.peek().is_none() || here.any(|segment| segment.has_aborted) {
            return offset;
        }
        let aborted = self.with_aborted.range((offset, Uuid::nil())..).next().map(|(start, _)| *start);
        aborted.into_iter().chain(self.gaps.range(offset..).next().copied()).min().unwrap_or(offset)
    }

    /// Where a log has records again after an offset that the tier lacks.
    pub(crate) fn after_gap(&self, offset: i64, log: &Lineage) -> i64 {
        let later = self.finished.range((offset, Uuid::nil())..).map(|(_, segment)| segment);
        let agreed =
            later.filter(|segment| segment.offsets.start > offset && segment.agreed_end(log) > segment.offsets.start);
        agreed.map(|segment| segment.offsets.start).fold(log.local_start, i64::min)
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

    /// Whether the copies have gone past these offsets of a log, and yet lack some. A replica that was filled after a compaction
    /// knows fewer leader epochs than the others, so that their copies of the compacted part do not count for each other.
    pub fn has_passed_over(&self, offsets: &Range<i64>, log: &Lineage) -> bool {
        let mut later = self.finished.range((offsets.end, Uuid::nil())..).map(|(_, segment)| segment);
        let start = offsets.start.max(log.start).max(self.log_start.map_or(0, |start| start.offset));
        later.any(|segment| segment.agreed_end(log) >= offsets.end.max(segment.offsets.start + 1))
            && self.covered_to(start, log) < offsets.end
    }
}

fn length_class(offsets: &Range<i64>) -> u32 {
    offsets.end.abs_diff(offsets.start).max(1).ilog2()
}
