//! Reads and writes `__remote_log_metadata`. A broker reads the partitions that have the records of its replicas, and those that it
//! leads. A round asks the leader for the committed end and reads up to it, so it sees all that was committed before it began.

mod reader;
mod snapshots;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use andiron_broker_context::Component as _;
use andiron_broker_context::limits::REPLAY_STEP_BYTES;
use andiron_broker_context::network::{Endpoint, LIST_OFFSETS_VERSION, error_code};
use andiron_metadata::image::Image;
use andiron_protocol::batch::{BatchBuilder, BatchOptions};
use andiron_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use andiron_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use andiron_protocol::messages::{BrokerId, FetchRequest, ListOffsetsRequest, TopicName};
use andiron_protocol::topic::REMOTE_LOG_METADATA_TOPIC as TOPIC;
use andiron_protocol::{ErrorCode, Uuid};
use andiron_tier::RemoteSegments;
use andiron_tier::records::{Author, Record, metadata_partition};

use self::reader::Progress;
use super::Tier;
use crate::limits::{OWN_REQUEST_MS_MAX, TIER_METADATA_RETRY};
use crate::partition::PartitionId;

const FETCH_VERSION: i16 = 13;
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const CONSUMER: BrokerId = BrokerId(-1);

#[derive(Default)]
pub(super) struct Metadata {
    /// The number of the last round that has begun, in any partition.
    rounds: u64,
    readers: BTreeMap<i32, Reader>,
}

#[derive(Default)]
struct Reader {
    topic_id: Uuid,
    progress: Progress,
    /// The partitions whose tasks go on after the next round.
    due: BTreeSet<PartitionId>,
    has_looked_for_snapshot: bool,
    is_saving: bool,
    is_reading: bool,
    /// Another round is to follow the one that runs.
    is_wanted: bool,
    failures: u32,
}

#[derive(Clone, Copy)]
struct Round {
    number: u64,
    source: PartitionId,
    leader: i32,
    leader_epoch: i32,
}

/// A request for one offset of a partition.
pub(super) struct OffsetRequest<'a> {
    pub(super) topic: &'a str,
    pub(super) index: i32,
    pub(super) leader_epoch: i32,
    pub(super) timestamp: i64,
    pub(super) replica: BrokerId,
    pub(super) version: i16,
}

impl Tier {
    /// The partition of the metadata topic that has a partition's records. While there is no such topic, it is an empty one.
    pub(super) fn metadata_index(&self, id: PartitionId) -> i32 {
        metadata_partition(id, self.replicas.partition_count(TOPIC).unwrap_or(1))
    }

    pub(super) fn metadata_topic_id(&self) -> Option<Uuid> {
        self.replicas.snapshot().image.topic(TOPIC).map(|topic| topic.id)
    }

    pub(super) fn leads_metadata(&self, index: i32) -> bool {
        self.metadata_topic_id().is_some_and(|id| self.replicas.leader_of((id, index)) == self.config().node_id)
    }

    /// The number of the next round that begins.
    pub(super) fn next_round(&self) -> u64 {
        self.metadata.lock().rounds + 1
    }

    pub(super) fn segments_of(&self, id: PartitionId) -> Arc<RemoteSegments> {
        let index = self.metadata_index(id);
        self.metadata
            .lock()
            .readers
            .get(&index)
            .and_then(|it| it.progress.partitions.get(&id))
            .cloned()
            .unwrap_or_default()
    }

    /// As [`Tier::segments_of`], after it has noted that the topic exists, or has forgotten a deleted one without segments.
    pub(super) fn settled_segments_of(&self, id: PartitionId) -> Arc<RemoteSegments> {
        let (image, index) = (self.replicas.image(), self.metadata_index(id));
        let mut metadata = self.metadata.lock();
        let Some(Reader { progress, .. }) = metadata.readers.get_mut(&index) else { return Arc::default() };
        let Some(segments) = progress.partitions.get_mut(&id) else { return Arc::default() };
        if segments.existed_at.is_none() && image.topic_by_id(id.0).is_some() {
            Arc::make_mut(segments).existed_at = Some(image.offset());
        }
        let segments = Arc::clone(segments);
        if segments.is_empty() && is_deleted(id, &segments, &image) {
            progress.partitions.remove(&id);
        }
        segments
    }

    /// The partitions that have new records, or whose tasks have asked for a round.
    pub(super) fn take_due(&self, index: i32) -> BTreeSet<PartitionId> {
        self.metadata.lock().readers.get_mut(&index).map(|reader| std::mem::take(&mut reader.due)).unwrap_or_default()
    }

    pub(super) fn keep_due(&self, index: i32, id: PartitionId) {
        self.metadata.lock().readers.entry(index).or_default().due.insert(id);
    }

    fn by_metadata_index(&self, ids: impl IntoIterator<Item = PartitionId>) -> BTreeMap<i32, Vec<PartitionId>> {
        let mut by_index = BTreeMap::<_, Vec<_>>::new();
        ids.into_iter().for_each(|id| by_index.entry(self.metadata_index(id)).or_default().push(id));
        by_index
    }

    /// Starts a round for the tasks of some partitions.
    pub(super) fn read_metadata_of(&self, ids: impl IntoIterator<Item = PartitionId>, now: i64) {
        self.by_metadata_index(ids).into_iter().for_each(|(index, due)| self.read_metadata(index, due, now));
    }

    /// Starts a round for all that is in the partitions which this broker needs, and forgets the others.
    pub(super) fn read_all_metadata(&self, now: i64) {
        let mut needed = self.by_metadata_index(self.task_ids());
        let led = (0..self.replicas.partition_count(TOPIC).unwrap_or(0)).filter(|index| self.leads_metadata(*index));
        led.for_each(|index| _ = needed.entry(index).or_default());
        self.metadata.lock().readers.retain(|index, reader| {
            reader.due.extend(reader.progress.partitions.keys());
            needed.contains_key(index) || reader.is_reading
        });
        needed.into_iter().for_each(|(index, due)| self.read_metadata(index, due, now));
    }

    /// Starts a round, at once or after the one that runs. The tasks of `due` go on after it.
    fn read_metadata(&self, index: i32, due: Vec<PartitionId>, now: i64) {
        let image = self.replicas.image();
        let topic_id = image.topic(TOPIC).map_or(Uuid::nil(), |topic| topic.id);
        let mut metadata = self.metadata.lock();
        let Metadata { rounds, readers } = &mut *metadata;
        let reader = readers.entry(index).or_default();
        reader.due.extend(due);
        reader.is_wanted = reader.is_reading;
        if std::mem::replace(&mut reader.is_reading, true) {
            return;
        } else if reader.topic_id != topic_id {
            *reader = Reader { topic_id, is_reading: true, due: std::mem::take(&mut reader.due), ..Reader::default() };
        }
        let has_looked_for_snapshot = std::mem::replace(&mut reader.has_looked_for_snapshot, true);
        *rounds += 1;
        let (leader, leader_epoch) = image.partition(TOPIC, index).map_or((-1, -1), |it| (it.leader, it.leader_epoch));
        let round = Round { number: *rounds, source: (topic_id, index), leader, leader_epoch };
        drop(metadata);

        if topic_id.is_nil() {
            self.schedule(now, move |tier, now| {
                (tier.create_topic)(now);
                tier.end_round(round, Ok(()), now);
            });
        } else if has_looked_for_snapshot {
            self.read_to_end(round);
        } else {
            self.spawn_disk_job(move |tier, _| {
                tier.load_snapshot(round);
                tier.read_to_end(round);
            });
        }
    }

    fn read_to_end(&self, round: Round) {
        if round.leader == self.config().node_id {
            self.spawn_disk_job(move |tier, now| tier.end_round(round, tier.read_own_replica(round), now));
        } else {
            self.list_metadata_offset(round, LATEST, move |tier, end, now| tier.fetch_metadata(round, end, now));
        }
    }

    fn end_round(&self, round: Round, result: Result<(), ErrorCode>, now: i64) {
        let index = round.source.1;
        self.note_round(round.source, result);
        if result.is_err() {
            let failures = self.with_reader(round, |reader| {
                reader.failures = reader.failures.saturating_add(1);
                reader.failures
            });
            // Until then the reader counts as reading, so that no request makes it try sooner.
            return self.schedule(now + TIER_METADATA_RETRY.after_ms(failures), move |tier, now| {
                tier.with_reader(round, |reader| reader.is_reading = false);
                tier.read_metadata(index, Vec::new(), now);
            });
        }
        // No record is applied while the tasks decide.
        self.advance_tasks(index, round.number, now);
        self.save_snapshot_if_due(round);
        let is_wanted = self.with_reader(round, |reader| {
            (reader.is_reading, reader.failures) = (false, 0);
            reader.is_wanted
        });
        if is_wanted {
            self.read_metadata(index, Vec::new(), now);
        }
    }

    fn with_reader<T>(&self, round: Round, work: impl FnOnce(&mut Reader) -> T) -> T {
        work(self.metadata.lock().readers.entry(round.source.1).or_default())
    }

    fn resume_at(&self, round: Round, start: i64, end: i64) -> i64 {
        self.with_reader(round, |reader| reader.progress.resume_at(start, end))
    }

    fn read_own_replica(&self, round: Round) -> Result<(), ErrorCode> {
        let snapshot = self.replicas.snapshot();
        let replica = snapshot.partition(round.source).ok_or(ErrorCode::KafkaStorageError)?;
        let (bounds, end) = (replica.served_bounds()?, replica.committed());
        if replica.epoch_start().is_none_or(|epoch_start| end < epoch_start) {
            return Err(ErrorCode::OffsetNotAvailable);
        }
        loop {
            let offset = self.resume_at(round, bounds.log_start, end);
            if offset >= end {
                return Ok(());
            }
            let batches = replica.read_batches(offset, REPLAY_STEP_BYTES).map_err(|it| crate::errors::read(&it))?;
            self.replay(round, &batches, end)?;
        }
    }

    fn list_metadata_offset(&self, round: Round, timestamp: i64, then: impl FnOnce(&Tier, i64, i64) + Send + 'static) {
        let (index, leader_epoch) = (round.source.1, round.leader_epoch);
        let request = OffsetRequest {
            topic: TOPIC,
            index,
            leader_epoch,
            timestamp,
            replica: CONSUMER,
            version: LIST_OFFSETS_VERSION,
        };
        self.list_offset(round.leader, &request, move |tier, listed, now| match listed {
            Ok((offset, _)) => then(tier, offset, now),
            Err(error) => tier.end_round(round, Err(error), now),
        });
    }

    /// Asks a broker for an offset and its leader epoch. `done` may be called before this returns.
    pub(super) fn list_offset(
        &self,
        broker: i32,
        request: &OffsetRequest<'_>,
        done: impl FnOnce(&Tier, Result<(i64, i32), ErrorCode>, i64) + Send + 'static,
    ) {
        let endpoint = match self.endpoint(broker) {
            Ok(endpoint) => endpoint,
            Err(error) => return done(self, Err(error), self.now()),
        };
        let partition = ListOffsetsPartition::default()
            .with_partition_index(request.index)
            .with_current_leader_epoch(request.leader_epoch)
            .with_timestamp(request.timestamp);
        let name = TopicName(request.topic.to_owned().into());
        let topic = ListOffsetsTopic::default().with_name(name).with_partitions(vec![partition]);
        let message = ListOffsetsRequest::default().with_replica_id(request.replica).with_topics(vec![topic]);
        self.send(&endpoint, request.version, &message, OWN_REQUEST_MS_MAX, move |tier, response, now| {
            let listed = response.ok().and_then(|mut response| response.topics.pop()?.partitions.pop());
            let listed = listed.ok_or(ErrorCode::NetworkException);
            done(tier, listed.and_then(|it| check(it.error_code).map(|()| (it.offset, it.leader_epoch))), now);
        });
    }

    pub(super) fn endpoint(&self, broker: i32) -> Result<Endpoint, ErrorCode> {
        self.replicas.broker_endpoint(broker).ok_or(ErrorCode::LeaderNotAvailable)
    }

    fn fetch_metadata(&self, round: Round, end: i64, now: i64) {
        let offset = self.resume_at(round, 0, end);
        let endpoint = match self.endpoint(round.leader) {
            Ok(endpoint) if offset < end => endpoint,
            result => return self.end_round(round, result.map(drop), now),
        };
        let partition = FetchPartition::default()
            .with_partition(round.source.1)
            .with_current_leader_epoch(round.leader_epoch)
            .with_fetch_offset(offset)
            .with_partition_max_bytes(REPLAY_STEP_BYTES as i32);
        let topic = FetchTopic::default().with_topic_id(round.source.0).with_partitions(vec![partition]);
        let request = FetchRequest::default().with_replica_id(CONSUMER).with_topics(vec![topic]);
        self.send(&endpoint, FETCH_VERSION, &request, OWN_REQUEST_MS_MAX, move |tier, response, now| {
            let fetched = response.ok().and_then(|mut response| response.responses.pop()?.partitions.pop());
            let replayed = fetched.ok_or(ErrorCode::NetworkException).and_then(|fetched| {
                check(fetched.error_code)?;
                tier.replay(round, &fetched.records.unwrap_or_default(), end)
            });
            match replayed {
                Ok(()) => tier.fetch_metadata(round, end, now),
                Err(ErrorCode::OffsetOutOfRange) => {
                    tier.list_metadata_offset(round, EARLIEST, move |tier, start, now| {
                        match tier.resume_at(round, start, end) > offset {
                            true => tier.fetch_metadata(round, end, now),
                            false => tier.end_round(round, Err(ErrorCode::OffsetOutOfRange), now),
                        }
                    })
                }
                Err(error) => tier.end_round(round, Err(error), now),
            }
        });
    }

    fn replay(&self, round: Round, batches: &[u8], end: i64) -> Result<(), ErrorCode> {
        self.with_reader(round, |reader| reader.progress.replay(round.source.1, batches, end, &mut reader.due))
    }

    pub(super) fn author(&self) -> Author {
        Author { broker_id: self.config().node_id, timestamp: self.context().wall_clock.at(self.now()) }
    }

    /// Appends records of one partition as one batch. `done` is told on the timer thread whether they are committed.
    pub(super) fn write_metadata(
        &self,
        id: PartitionId,
        records: &[Record],
        done: impl FnOnce(&Tier, Result<(), String>, i64) + Send + 'static,
    ) {
        let me = self.weak();
        let done = move |error: ErrorCode| {
            let result =
                if error.is_none() { Ok(()) } else { Err(format!("cannot write to {TOPIC}: {}", error.name())) };
            if let Some(tier) = me.upgrade() {
                tier.schedule(tier.now(), move |tier, now| done(tier, result, now));
            }
        };
        let (mut builder, timestamp) = (BatchBuilder::new(BatchOptions::default()), self.author().timestamp);
        let encoded =
            records.iter().try_for_each(|it| it.encode().map(|value| builder.append(timestamp, None, Some(&value))));
        match (self.metadata_topic_id(), encoded.ok().and_then(|()| builder.build().ok())) {
            (Some(topic), Some(batch)) => {
                self.replicas.produce((topic, self.metadata_index(id)), batch, self.now(), done)
            }
            (None, _) => done(ErrorCode::UnknownTopicOrPartition),
            (_, None) => done(ErrorCode::InvalidRecord),
        }
    }
}

/// A topic that the image lacks may also be newer than the image.
fn is_deleted(id: PartitionId, segments: &RemoteSegments, image: &Image) -> bool {
    image.topic_by_id(id.0).is_none() && segments.topic_existed_by(image.offset())
}

pub(super) fn check(code: i16) -> Result<(), ErrorCode> {
    if code == 0 { Ok(()) } else { Err(error_code(code)) }
}
