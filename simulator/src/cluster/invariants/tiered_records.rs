//! Every record within retention is local on all replicas or in a finished segment, whose objects exist and have the committed
//! records. The log start offset passes only what retention or DeleteRecords gives up, and clients never see it go back. Every
//! object has a record, and in the end every object belongs to a finished segment of an existing topic.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use andiron_broker::ReplicaStatus;
use andiron_metadata::Image;
use andiron_metadata::image::{Resource, ResourceKind};
use andiron_protocol::batch::Batches;
use andiron_protocol::{KafkaUuid as _, Uuid};
use andiron_tier::records::Record;
use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;

use super::PartitionId;
use super::history::{Entry, RecordHistory};
use crate::cluster::plan::{ARCHIVE, ARCHIVE_BYTES, LEDGER};
use crate::cluster::trace::trace;

const COPY_FINISHED: i8 = 1;
const DELETE_FINISHED: i8 = 3;
const SUFFIXES: [&str; 4] = ["log", "indexes", "rsm-manifest", "timestamps"];

type Histories = BTreeMap<PartitionId, RecordHistory>;

pub(super) struct Segment {
    partition: PartitionId,
    pub(super) offsets: Range<i64>,
    pub(super) metadata_offset: i64,
    /// The leader epochs, by their first offsets.
    epochs: BTreeMap<i64, i32>,
    /// The offsets of its records, once it has been finished.
    pub(super) records: Option<BTreeSet<i64>>,
    state: i8,
    broker: i32,
}

impl Segment {
    pub(super) fn is_deleted(&self) -> bool {
        self.state == DELETE_FINISHED
    }

    fn epoch_at(&self, offset: i64) -> Option<i32> {
        self.epochs.range(..=offset).next_back().map(|(_, epoch)| *epoch)
    }
}

/// The highest of each offset so far.
#[derive(Default)]
struct Starts {
    /// On a replica or in a record.
    log: i64,
    local: i64,
    /// In a request of DeleteRecords.
    requested: i64,
    /// In a response to ListOffsets.
    reported: i64,
}

#[derive(Default)]
pub(crate) struct TieredRecords {
    objects: BTreeMap<String, Bytes>,
    /// By their keys without the suffix.
    segments: BTreeMap<String, Segment>,
    stems: BTreeMap<Uuid, String>,
    starts: BTreeMap<PartitionId, Starts>,
}

impl TieredRecords {
    /// All that a partition has ever had, by their keys without the suffix.
    pub(super) fn segments_of(&self, partition: PartitionId) -> impl Iterator<Item = (&String, &Segment)> {
        self.segments.iter().filter(move |(_, segment)| segment.partition == partition)
    }

    fn segment_of(&self, key: &str) -> Result<&Segment> {
        let stem = key.rsplit_once('.').map_or(key, |(stem, _)| stem);
        self.segments.get(stem).with_context(|| format!("no record names the object {key}"))
    }

    pub(crate) fn put(&mut self, key: String, bytes: Bytes) -> Result<()> {
        self.segment_of(&key)?;
        self.objects.insert(key, bytes);
        Ok(())
    }

    pub(crate) fn get(&self, key: &str) -> Option<&Bytes> {
        self.objects.get(key)
    }

    pub(crate) fn delete(&mut self, key: &str) -> Result<()> {
        ensure!(self.segment_of(key)?.state > COPY_FINISHED, "{key} is deleted before a record says so");
        self.objects.remove(key);
        Ok(())
    }

    /// Takes a committed record of the metadata topic. Returns what is to be counted.
    pub(super) fn check_record(
        &mut self,
        value: &[u8],
        histories: &Histories,
        image: &Image,
    ) -> Result<Option<&'static str>> {
        let record = Record::decode(value)?;
        let partition = record.partition();
        trace!("tier: {}", record.to_json());
        let update = match record {
            Record::Update(update) => update,
            Record::PartitionDelete(_) => return Ok(None),
            Record::Segment(started) => {
                let (id, offsets) = (started.remote_log_segment_id.id, started.start_offset..started.end_offset + 1);
                let (topic, topic_id) = (&histories[&partition].topic, partition.0.to_kafka());
                let stem = format!("{topic}-{topic_id}/{}/{:020}-{}", partition.1, offsets.start, id.to_kafka());
                self.stems.insert(id, stem.clone());
                self.segments.entry(stem).or_insert(Segment {
                    partition,
                    offsets,
                    metadata_offset: started.metadata_offset,
                    epochs: started.segment_leader_epochs.iter().map(|it| (it.offset, it.leader_epoch)).collect(),
                    records: None,
                    state: 0,
                    broker: started.broker_id,
                });
                return Ok(None);
            }
        };
        let stem = self.stems.get(&update.remote_log_segment_id.id).context("an update of an unknown segment")?.clone();
        let segment = self.segments.get_mut(&stem).context("an unknown segment")?;
        let (before, state) = (segment.state, update.remote_log_segment_state);
        segment.state = before.max(state);
        if before < state && state == COPY_FINISHED {
            let records = self.check_objects(&stem, &histories[&partition])?;
            self.segments.entry(stem).and_modify(|segment| segment.records = Some(records));
        }
        if histories[&partition].topic != LEDGER {
            self.check_starts(partition, &histories[&partition], (update.log_start_offset, 0), image)?;
        }
        Ok(match state {
            COPY_FINISHED if before < state => Some("copied segments"),
            DELETE_FINISHED if before < state => Some("deleted segments"),
            _ => None,
        })
    }

    /// Returns the offsets of the records.
    fn check_objects(&self, stem: &str, history: &RecordHistory) -> Result<BTreeSet<i64>> {
        let objects = SUFFIXES.map(|suffix| self.get(&format!("{stem}.{suffix}")));
        ensure!(objects.iter().all(Option::is_some), "{stem} is finished without all its objects");
        let offsets = &self.segments[stem].offsets;
        let mut records = BTreeSet::new();
        let mut scratch = Vec::new();
        for batch in Batches::new(objects[0].map_or(&[], |log| &log[..])) {
            let batch = batch?;
            batch.check_crc()?;
            for record in batch.records(&mut scratch)? {
                let entry = Entry::new(&batch.header, &record?);
                let is_next = offsets.contains(&entry.offset) && records.last() < Some(&entry.offset);
                ensure!(is_next && history.get(entry.offset) == Some(&entry), "{stem} has {entry}");
                records.insert(entry.offset);
            }
        }
        for offset in offsets.clone().filter(|offset| !records.contains(offset)) {
            ensure!(
                history.get(offset).is_some_and(|entry| history.is_obsolete(entry)),
                "{stem} lacks the offset {offset}"
            );
        }
        Ok(records)
    }

    pub(super) fn check_replica(
        &mut self,
        partition: PartitionId,
        history: &RecordHistory,
        status: ReplicaStatus,
        image: &Image,
    ) -> Result<()> {
        let starts = self.starts.entry(partition).or_default();
        if status.log_start <= starts.log && status.local_start <= starts.local {
            return Ok(());
        }
        self.check_starts(partition, history, (status.log_start, status.local_start), image)
    }

    fn check_starts(
        &mut self,
        partition: PartitionId,
        history: &RecordHistory,
        (log, local): (i64, i64),
        image: &Image,
    ) -> Result<()> {
        // A broker may learn that the segments of a topic are deleted before it learns that the topic is.
        let is_deleted = image.topic_by_id(partition.0).is_none();
        let starts = self.starts.entry(partition).or_default();
        if log > starts.log.max(starts.requested) && !is_deleted {
            let kept: usize =
                (log..history.end()).filter_map(|offset| history.get(offset)).map(|it| it.batch_bytes).sum();
            ensure!(
                history.topic == ARCHIVE && kept >= ARCHIVE_BYTES,
                "the log starts at {log}, which leaves {kept} bytes"
            );
        }
        (starts.log, starts.local) = (starts.log.max(log), starts.local.max(local));
        let (mut offset, end) = (starts.log, starts.local);
        // The keys of one partition are in the order of their first offsets.
        for segment in self.finished(partition) {
            if segment.offsets.contains(&offset) {
                offset = segment.offsets.end;
            }
        }
        ensure!(
            offset >= end || is_deleted,
            "a replica has deleted offset {offset} of {history}, which the tier lacks"
        );
        Ok(())
    }

    pub(super) fn note_deletion(&mut self, partition: PartitionId, offset: i64) {
        let starts = self.starts.entry(partition).or_default();
        starts.requested = starts.requested.max(offset);
    }

    /// As in Kafka, an offset that DeleteRecords has set may go back, until the segments below it are deleted.
    pub(super) fn check_reported_start(&mut self, partition: PartitionId, offset: i64) -> Result<()> {
        let starts = self.starts.entry(partition).or_default();
        let earlier = std::mem::replace(&mut starts.reported, offset);
        ensure!(
            offset >= earlier || earlier <= starts.requested,
            "the log start offset goes back from {earlier} to {offset}"
        );
        Ok(())
    }

    /// Succeeds if the store has nothing but the finished segments of existing topics, within their retention.
    pub(super) fn check_tidy(&self, image: &Image) -> Result<()> {
        let may_stay =
            |it: &Segment| it.state < COPY_FINISHED && (self.awaits_copy(it, image) || self.has_own_epoch(it));
        let is_left = |segment: &Segment| segment.state != DELETE_FINISHED && !may_stay(segment);
        for (stem, segment) in self.segments.iter().filter(|(_, segment)| is_left(segment)) {
            ensure!(image.topic_by_id(segment.partition.0).is_some(), "{stem} of a deleted topic is left");
            ensure!(segment.state == COPY_FINISHED, "{stem} is left in the state {}", segment.state);
            // An offset that DeleteRecords has set may have gone back.
            let starts = self.starts.get(&segment.partition).filter(|starts| starts.log > starts.requested);
            ensure!(starts.is_none_or(|starts| segment.offsets.end > starts.log), "{stem} is left below the log start");
        }
        for key in self.objects.keys() {
            ensure!(self.segment_of(key)?.state != DELETE_FINISHED, "{key} is left without a record");
        }
        Ok(())
    }

    /// Whether this is the unfinished copy of a former leader, which stays until the tier has its records. The leader may have them
    /// in its active segment. With `remote.log.copy.disable`, the leader's own stays too.
    fn awaits_copy(&self, segment: &Segment, image: &Image) -> bool {
        let (topic_id, index) = segment.partition;
        let Some(topic) = image.topic_by_id(topic_id) else { return false };
        let is_read_only =
            image.config(&Resource::new(ResourceKind::TOPIC, &topic.name), "remote.log.copy.disable") == Some("true");
        (is_read_only || topic.partitions[index as usize].leader != segment.broker)
            && self.finished(segment.partition).all(|it| it.offsets.end < segment.offsets.end)
    }

    /// Whether the finished copies give one of its offsets another leader epoch, as those of a replica do that was filled after a
    /// compaction. A broker cannot tell that from an unclean election, after which it would have other records.
    fn has_own_epoch(&self, segment: &Segment) -> bool {
        segment.offsets.clone().any(|offset| {
            let mut others = self.finished(segment.partition).filter(|it| it.offsets.contains(&offset)).peekable();
            others.peek().is_some() && others.all(|it| it.epoch_at(offset) != segment.epoch_at(offset))
        })
    }

    fn finished(&self, partition: PartitionId) -> impl Iterator<Item = &Segment> {
        self.segments.values().filter(move |it| it.partition == partition && it.state == COPY_FINISHED)
    }

    /// The offset after the last finished segment.
    pub(super) fn end(&self, partition: PartitionId) -> Option<i64> {
        self.finished(partition).map(|segment| segment.offsets.end).max()
    }
}
