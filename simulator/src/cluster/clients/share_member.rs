//! A member of a share group (KIP-932). It accepts, releases, rejects and renews what it acquires, in both kinds of request.
//! Sometimes it closes its session instead, forgets its records, or stalls for longer than their locks.

use std::collections::BTreeMap;

use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use andiron_protocol::messages::share_acknowledge_request::{self, AcknowledgePartition, AcknowledgeTopic};
use andiron_protocol::messages::share_fetch_request::{self, FetchPartition, FetchTopic, ForgottenTopic};
use andiron_protocol::messages::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse, GroupId, ShareAcknowledgeRequest,
    ShareFetchRequest, ShareGroupHeartbeatRequest, fetch_response, share_fetch_response,
};
use andiron_protocol::{ErrorCode, Uuid};
use anyhow::{Result, ensure};

use super::Phase;
use super::connection::{Client, Route, check_error};
use crate::cluster::invariants::{Acknowledge, Delivery, Fetch, Observation, PartitionId, ShareEvent};
use crate::cluster::plan::{BALANCES, LOCK_MS, ORDERS, PARTITIONS, SHARE_GROUP};
use crate::wire;

const OPEN_SESSION: i32 = 0;
const CLOSE_SESSION: i32 = -1;

const MEMBERSHIP_ERRORS: [ErrorCode; 3] =
    [ErrorCode::UnknownMemberId, ErrorCode::FencedMemberEpoch, ErrorCode::GroupIdNotFound];
/// A leader that has loaded its state again has forgotten its locks. As in Kafka, an offset past that state is an invalid request.
const ACKNOWLEDGE_ERRORS: [ErrorCode; 2] = [ErrorCode::InvalidRecordState, ErrorCode::InvalidRequest];
/// Java's consumer throws at any other error of a fetched partition, even at a retriable one.
const FETCH_ERRORS: [ErrorCode; 10] = [
    ErrorCode::None,
    ErrorCode::NotLeaderOrFollower,
    ErrorCode::ReplicaNotAvailable,
    ErrorCode::KafkaStorageError,
    ErrorCode::FencedLeaderEpoch,
    ErrorCode::UnknownLeaderEpoch,
    ErrorCode::OffsetNotAvailable,
    ErrorCode::UnknownTopicOrPartition,
    ErrorCode::UnknownTopicId,
    ErrorCode::UnknownServerError,
];

/// Acknowledgements of one request, sorted by offset in each partition.
type Acknowledgements = Vec<(Delivery, Acknowledge)>;

#[derive(Default)]
struct Session {
    epoch: i32,
    partitions: Vec<PartitionId>,
}

struct Member {
    client: Client,
    epoch: i32,
    assigned: Vec<PartitionId>,
    /// By broker. A session is dropped at its first error.
    sessions: BTreeMap<i32, Session>,
}

pub(super) async fn run(client: Client) -> Result<()> {
    let mut member = Member::new(client);
    while member.client.phase() < Phase::Finish {
        member.heartbeat().await?;
        member.work().await?;
        member.client.sleep(400).await;
    }
    Ok(())
}

/// Accepts all records, until the group has no lag.
pub(super) async fn drain(client: Client) -> Result<()> {
    let mut member = Member::new(client);
    while member.heartbeat().await? < PARTITIONS.len() || member.has_lag().await? {
        for partition in PARTITIONS {
            let Some(broker) = member.client.find(&Route::Leader(partition)).await? else { continue };
            let mut held = member.fetch(broker, partition, Vec::new()).await?;
            while !held.is_empty() {
                let accepted = decide(held, || Acknowledge::Accept);
                held = member.fetch(broker, partition, accepted).await?;
            }
        }
        member.client.sleep(400).await;
    }
    Ok(())
}

fn group_id() -> GroupId {
    GroupId(wire::text(SHARE_GROUP))
}

fn decide(held: Vec<Delivery>, mut choose: impl FnMut() -> Acknowledge) -> Acknowledgements {
    let decide = |delivery: Delivery| {
        let choice = if delivery.has_record { choose() } else { Acknowledge::Gap };
        (delivery, choice)
    };
    held.into_iter().map(decide).collect()
}

/// The first and last offset and the types of each run of consecutive offsets of a partition.
fn runs(acknowledgements: &Acknowledgements, partition: PartitionId) -> Vec<(i64, i64, Vec<i8>)> {
    let own: Vec<_> = acknowledgements.iter().filter(|(delivery, _)| delivery.partition == partition).collect();
    let run = |run: &[&(Delivery, Acknowledge)]| {
        let mut types: Vec<i8> = run.iter().map(|(_, choice)| *choice as i8).collect();
        if types.iter().all(|it| *it == types[0]) {
            types.truncate(1);
        }
        (run[0].0.offset, run[run.len() - 1].0.offset, types)
    };
    own.chunk_by(|(a, _), (b, _)| a.offset + 1 == b.offset).map(run).collect()
}

fn partitions_of(acknowledgements: &Acknowledgements) -> Vec<PartitionId> {
    let mut partitions: Vec<_> = acknowledgements.iter().map(|(delivery, _)| delivery.partition).collect();
    partitions.dedup();
    partitions
}

/// Groups the entries of partitions by their topics.
fn by_topic<T>(entries: impl Iterator<Item = (PartitionId, T)>) -> BTreeMap<Uuid, Vec<T>> {
    let mut topics: BTreeMap<_, Vec<T>> = BTreeMap::new();
    entries.for_each(|((topic, _), entry)| topics.entry(topic).or_default().push(entry));
    topics
}

impl Member {
    fn new(client: Client) -> Member {
        Member { client, epoch: 0, assigned: Vec::new(), sessions: BTreeMap::new() }
    }

    fn id(&self) -> StrBytes {
        wire::text(&self.client.name)
    }

    fn report(&self, event: ShareEvent) {
        self.client.report(Observation::Share(event));
    }

    /// Returns the number of assigned partitions.
    async fn heartbeat(&mut self) -> Result<usize> {
        let request = ShareGroupHeartbeatRequest::default()
            .with_group_id(group_id())
            .with_member_id(self.id())
            .with_member_epoch(self.epoch)
            .with_subscribed_topic_names(Some(vec![wire::topic(ORDERS), wire::topic(BALANCES)]));
        let route = Route::Group(SHARE_GROUP.to_owned());
        let (error, response) = self.client.call(&route, 1, &request, &MEMBERSHIP_ERRORS, |it| it.error_code).await?;
        self.epoch = if error.is_none() { response.member_epoch } else { 0 };
        if let Some(assignment) = response.assignment {
            let topics = assignment.topic_partitions.iter();
            self.assigned = topics.flat_map(|it| it.partitions.iter().map(|index| (it.topic_id, *index))).collect();
        }
        Ok(self.assigned.len())
    }

    async fn has_lag(&mut self) -> Result<bool> {
        let group = DescribeShareGroupOffsetsRequestGroup::default().with_group_id(group_id()).with_topics(None);
        let request = DescribeShareGroupOffsetsRequest::default().with_groups(vec![group]);
        let code = |response: &DescribeShareGroupOffsetsResponse| response.groups[0].error_code;
        let (_, response) = self.client.call(&Route::Group(SHARE_GROUP.to_owned()), 1, &request, &[], code).await?;
        let partitions = response.groups[0].topics.iter().flat_map(|topic| &topic.partitions);
        Ok(partitions.filter(|partition| partition.error_code == 0 && partition.lag == 0).count() < PARTITIONS.len())
    }

    /// Acquires records of one partition and disposes of them. The partition is not always an assigned one, because a
    /// member may hear of a new assignment late, and because several members then compete for its records.
    async fn work(&mut self) -> Result<()> {
        let partition = self.client.random.pick(&PARTITIONS);
        let leader = self.client.find(&Route::Leader(partition)).await?;
        let Some(broker) = leader.filter(|_| !self.assigned.is_empty()) else { return Ok(()) };
        let mut held = self.fetch(broker, partition, Vec::new()).await?;
        while !held.is_empty() && self.sessions.contains_key(&broker) {
            let pause_ms_max = if self.client.random.one_in(30) { 2 * LOCK_MS } else { 300 };
            self.client.sleep(pause_ms_max).await;
            let random = &mut self.client.random;
            let (action, releases) = (random.below(20), random.pick(&[0, 1, 4, 12]));
            let choose = || match random.below(16) {
                drawn if drawn < releases => Acknowledge::Release,
                15 => Acknowledge::Reject,
                _ => Acknowledge::Accept,
            };
            match action {
                0 => break,
                1 => return self.acknowledge(broker, Vec::new(), true).await,
                2 => {
                    held.retain(|delivery| delivery.has_record);
                    self.acknowledge(broker, decide(held.clone(), || Acknowledge::Renew), false).await?;
                }
                3..10 => {
                    let decided = decide(held, choose);
                    held = self.fetch(broker, partition, decided).await?;
                }
                _ => {
                    let decided = decide(held, choose);
                    return self.acknowledge(broker, decided, action == 10).await;
                }
            }
        }
        Ok(())
    }

    /// Sends a ShareFetch that adds a partition to the session, and returns what it has acquired.
    async fn fetch(
        &mut self,
        broker: i32,
        (topic, index): (&'static str, i32),
        acknowledgements: Acknowledgements,
    ) -> Result<Vec<Delivery>> {
        let mut session = self.sessions.remove(&broker).unwrap_or_default();
        let request = self.fetch_request(&mut session, (self.client.topic_id(topic), index), &acknowledgements);
        self.announce(broker, session.epoch, &acknowledgements);
        let sent_at = self.client.now();
        let response = self.client.send(broker, 2, &request).await?;
        let mut held = Vec::new();
        let Some(response) = response else {
            self.report(ShareEvent::ResponseLost(session.partitions));
            self.client.back_off(&Route::Leader((topic, index))).await;
            return Ok(held);
        };
        let mut has_failed = !check_error::<ShareFetchRequest>(response.error_code, &[])?.is_none();
        for (id, data) in response.responses.iter().flat_map(|it| it.partitions.iter().map(|data| (it.topic_id, data)))
        {
            let partition = (id, data.partition_index);
            self.note_answer(partition, data.acknowledge_error_code, &acknowledgements)?;
            let error = check_error::<ShareFetchRequest>(data.error_code, &FETCH_ERRORS)?;
            ensure!(FETCH_ERRORS.contains(&error), "a partition of ShareFetch got {}", error.name());
            if error == ErrorCode::UnknownServerError {
                self.report(ShareEvent::StateMissing { sent_at });
            }
            has_failed |= !error.is_none();
            held.extend(self.acquire(broker, partition, data, sent_at)?);
        }
        if has_failed {
            self.client.back_off(&Route::Leader((topic, index))).await;
        }
        if !has_failed || !held.is_empty() {
            self.sessions.insert(broker, Session { epoch: session.epoch + 1, ..session });
        }
        Ok(held)
    }

    fn fetch_request(
        &mut self,
        session: &mut Session,
        wanted: PartitionId,
        acknowledgements: &Acknowledgements,
    ) -> ShareFetchRequest {
        let mut named = partitions_of(acknowledgements);
        named.extend((!named.contains(&wanted)).then_some(wanted));
        let random = &mut self.client.random;
        session.partitions.retain(|partition| !named.contains(partition));
        let forgotten = by_topic(session.partitions.extract_if(.., |_| random.one_in(2)).map(|id| (id, id.1)));
        session.partitions.extend(&named);
        let partition = |id: PartitionId| {
            let batches = runs(acknowledgements, id).into_iter().map(|(first, last, types)| {
                let batch = share_fetch_request::AcknowledgementBatch::default();
                batch.with_first_offset(first).with_last_offset(last).with_acknowledge_types(types)
            });
            (id, FetchPartition::default().with_partition_index(id.1).with_acknowledgement_batches(batches.collect()))
        };
        let topic = |(id, partitions)| FetchTopic::default().with_topic_id(id).with_partitions(partitions);
        let forget = |(id, partitions)| ForgottenTopic::default().with_topic_id(id).with_partitions(partitions);
        ShareFetchRequest::default()
            .with_group_id(Some(group_id()))
            .with_share_session_epoch(session.epoch)
            .with_max_wait_ms(200)
            .with_min_bytes(1)
            .with_max_bytes(random.pick(&[1, 500, 1 << 16, 1 << 16]))
            .with_max_records(random.pick(&[1, 5, 20, 500]))
            .with_batch_size(random.pick(&[2, 500]))
            .with_share_acquire_mode(i8::from(random.one_in(2)))
            .with_topics(by_topic(named.into_iter().map(partition)).into_iter().map(topic).collect())
            .with_forgotten_topics_data(forgotten.into_iter().map(forget).collect())
            .with_member_id(Some(self.id()))
    }

    /// Reports the acquired ranges of a partition's response, and returns their offsets.
    fn acquire(
        &self,
        broker: i32,
        partition: PartitionId,
        data: &share_fetch_response::PartitionData,
        sent_at: i64,
    ) -> Result<Vec<Delivery>> {
        let batches = fetch_response::PartitionData::default().with_records(data.records.clone());
        let (mut records, _) = wire::consume(&batches, 0)?;
        let (member, received_at) = (&self.client.name, self.client.now());
        let mut held = Vec::new();
        for range in &data.acquired_records {
            let (offsets, count) = (range.first_offset..range.last_offset + 1, range.delivery_count);
            let records: Vec<_> = records.extract_if(.., |record| offsets.contains(&record.offset)).collect();
            held.extend(offsets.clone().map(|offset| {
                let has_record = records.iter().any(|record| record.offset == offset);
                Delivery { member: member.clone(), broker, partition, offset, has_record, count, sent_at, received_at }
            }));
            let read_committed = self.client.plan().share_group.read_committed;
            self.client.report(Observation::Fetch(Fetch { broker, partition, offsets, read_committed, records }));
        }
        held.iter().for_each(|delivery| self.report(ShareEvent::Acquired(delivery.clone())));
        Ok(held)
    }

    async fn acknowledge(&mut self, broker: i32, acknowledgements: Acknowledgements, closes: bool) -> Result<()> {
        let Some(session) = self.sessions.remove(&broker) else { return Ok(()) };
        let partition = |id: PartitionId| {
            let batches = runs(&acknowledgements, id).into_iter().map(|(first, last, types)| {
                let batch = share_acknowledge_request::AcknowledgementBatch::default();
                batch.with_first_offset(first).with_last_offset(last).with_acknowledge_types(types)
            });
            let partition = AcknowledgePartition::default().with_partition_index(id.1);
            (id, partition.with_acknowledgement_batches(batches.collect()))
        };
        let topics = by_topic(partitions_of(&acknowledgements).into_iter().map(partition));
        let topic = |(id, partitions)| AcknowledgeTopic::default().with_topic_id(id).with_partitions(partitions);
        let request = ShareAcknowledgeRequest::default()
            .with_group_id(Some(group_id()))
            .with_member_id(Some(self.id()))
            .with_share_session_epoch(if closes { CLOSE_SESSION } else { session.epoch })
            .with_is_renew_ack(acknowledgements.iter().any(|(_, choice)| *choice == Acknowledge::Renew))
            .with_topics(topics.into_iter().map(topic).collect());
        self.announce(broker, request.share_session_epoch, &acknowledgements);
        let Some(response) = self.client.send(broker, 2, &request).await? else { return Ok(()) };
        if check_error::<ShareAcknowledgeRequest>(response.error_code, &[])?.is_none() && !closes {
            self.sessions.insert(broker, Session { epoch: session.epoch + 1, ..session });
        }
        for (id, data) in response.responses.iter().flat_map(|it| it.partitions.iter().map(|data| (it.topic_id, data)))
        {
            self.note_answer((id, data.partition_index), data.error_code, &acknowledgements)?;
        }
        Ok(())
    }

    /// Reports what a request is about to give up.
    fn announce(&self, broker: i32, session_epoch: i32, acknowledgements: &Acknowledgements) {
        for (delivery, choice) in acknowledgements {
            self.report(ShareEvent::Acknowledging(delivery.clone(), *choice));
        }
        if matches!(session_epoch, OPEN_SESSION | CLOSE_SESSION) {
            self.report(ShareEvent::SessionEnding { member: self.client.name.clone(), broker });
        }
    }

    fn note_answer(&self, partition: PartitionId, code: i16, sent: &Acknowledgements) -> Result<()> {
        if check_error::<ShareAcknowledgeRequest>(code, &ACKNOWLEDGE_ERRORS)?.is_none() {
            for (delivery, choice) in sent.iter().filter(|(delivery, _)| delivery.partition == partition) {
                self.report(ShareEvent::Acknowledged(delivery.clone(), *choice));
            }
        }
        Ok(())
    }
}
