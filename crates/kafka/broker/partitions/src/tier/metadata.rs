//! Reads and writes `__remote_log_metadata`. A broker reads the partitions that have the records of its replicas, and those that it
//! leads. A round asks the leader for the committed end and reads up to it, so it sees all that was committed before it began.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use andiron_broker_context::Component as _;
use andiron_broker_context::limits::REPLAY_STEP_BYTES;
use andiron_broker_context::network::{Endpoint, LIST_OFFSETS_VERSION, error_code};
use andiron_protocol::batch::{BatchBuilder, BatchOptions, Batches};
use andiron_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use andiron_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use andiron_protocol::messages::{BrokerId, FetchRequest, ListOffsetsRequest, TopicName};
use andiron_protocol::topic::REMOTE_LOG_METADATA_TOPIC as TOPIC;
use andiron_protocol::{ErrorCode, Uuid};
use andiron_tier::RemoteSegments;
use andiron_tier::records::{Author, Record, metadata_partition};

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
    next_offset: i64,
    partitions: BTreeMap<PartitionId, Arc<RemoteSegments>>,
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
        self.metadata.lock().readers.get(&index).and_then(|it| it.partitions.get(&id)).cloned().unwrap_or_default()
    }

    /// The partitions with segments in one partition of the metadata topic, whose topic was deleted. One that the image lacks
    /// may also be newer than the image.
    pub(super) fn deleted_partitions(&self, index: i32) -> Vec<PartitionId> {
        let (image, mut metadata, mut deleted) = (self.replicas.image(), self.metadata.lock(), Vec::new());
        let Some(reader) = metadata.readers.get_mut(&index) else { return deleted };
        reader.partitions.retain(|id, segments| {
            let exists = image.topic_by_id(id.0).is_some();
            if exists && segments.existed_at.is_none() {
                Arc::make_mut(segments).existed_at = Some(image.offset());
            }
            let is_deleted = !exists && segments.existed_at.is_some_and(|offset| offset <= image.offset());
            deleted.extend((is_deleted && !segments.is_empty()).then_some(*id));
            !(is_deleted && segments.is_empty())
        });
        deleted
    }

    /// Starts a round in each partition that this broker needs, and forgets the others.
    pub(super) fn read_all_metadata(&self, now: i64) {
        let ids: Vec<PartitionId> = self.tasks.lock().keys().copied().collect();
        let count = self.replicas.partition_count(TOPIC);
        let led = (0..count.unwrap_or(0)).filter(|index| self.leads_metadata(*index));
        let needed: BTreeSet<i32> = ids.iter().map(|id| self.metadata_index(*id)).chain(led).collect();
        self.metadata.lock().readers.retain(|index, reader| needed.contains(index) || reader.is_reading);
        needed.into_iter().for_each(|index| self.read_metadata(index, now));
    }

    /// Starts a round, at once or after the one that runs.
    pub(super) fn read_metadata(&self, index: i32, now: i64) {
        let image = self.replicas.image();
        let topic_id = image.topic(TOPIC).map_or(Uuid::nil(), |topic| topic.id);
        let mut metadata = self.metadata.lock();
        let Metadata { rounds, readers } = &mut *metadata;
        let reader = readers.entry(index).or_default();
        reader.is_wanted = reader.is_reading;
        if std::mem::replace(&mut reader.is_reading, true) {
            return;
        } else if reader.topic_id != topic_id {
            *reader = Reader { topic_id, is_reading: true, ..Reader::default() };
        }
        *rounds += 1;
        let (leader, leader_epoch) = image.partition(TOPIC, index).map_or((-1, -1), |it| (it.leader, it.leader_epoch));
        let round = Round { number: *rounds, source: (topic_id, index), leader, leader_epoch };
        drop(metadata);

        if topic_id.is_nil() {
            self.schedule(now, move |tier, now| {
                (tier.create_topic)(now);
                tier.end_round(round, Ok(()), now);
            });
        } else if leader == self.config().node_id {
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
                tier.read_metadata(index, now);
            });
        }
        // No record is applied while the tasks decide.
        self.advance_tasks(index, round.number, now);
        let is_wanted = self.with_reader(round, |reader| {
            (reader.is_reading, reader.failures) = (false, 0);
            reader.is_wanted
        });
        if is_wanted {
            self.read_metadata(index, now);
        }
    }

    fn with_reader<T>(&self, round: Round, work: impl FnOnce(&mut Reader) -> T) -> T {
        work(self.metadata.lock().readers.entry(round.source.1).or_default())
    }

    /// The offset to go on from. The partition is read again if it has lost records, as in an unclean election.
    fn resume_at(&self, round: Round, start: i64, end: i64) -> i64 {
        self.with_reader(round, |reader| {
            if reader.next_offset > end {
                (reader.next_offset, reader.partitions) = Default::default();
            }
            reader.next_offset = reader.next_offset.max(start.min(end));
            reader.next_offset
        })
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
            self.replay(round, &batches, offset, end)?;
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
                tier.replay(round, &fetched.records.unwrap_or_default(), offset, end)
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

    /// Applies the whole batches with the offsets from `from` up to `end`. Fails if there is none.
    fn replay(&self, round: Round, batches: &[u8], from: i64, end: i64) -> Result<(), ErrorCode> {
        let mut scratch = Vec::new();
        self.with_reader(round, |reader| {
            for batch in Batches::new(batches).flatten().take_while(|batch| batch.header.next_offset() <= end) {
                let Ok(records) = batch.check_crc().and_then(|()| batch.records(&mut scratch)) else { break };
                for record in records.flatten().filter(|it| it.offset >= from && !batch.header.attributes.is_control())
                {
                    let is_applied = Record::decode(record.value.unwrap_or_default()).is_ok_and(|record| {
                        Arc::make_mut(reader.partitions.entry(record.partition()).or_default()).apply(&record)
                    });
                    if !is_applied {
                        let (partition, offset) = (round.source.1, record.offset);
                        tracing::warn!(partition, offset, "skipped an invalid record of {TOPIC}");
                    }
                }
                reader.next_offset = reader.next_offset.max(batch.header.next_offset());
            }
            if reader.next_offset > from { Ok(()) } else { Err(ErrorCode::CorruptMessage) }
        })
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

pub(super) fn check(code: i16) -> Result<(), ErrorCode> {
    if code == 0 { Ok(()) } else { Err(error_code(code)) }
}
