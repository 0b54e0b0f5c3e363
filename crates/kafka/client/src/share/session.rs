//! The share session with one leader: ShareFetch and ShareAcknowledge, one request at a time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use andiron_protocol::error::ErrorCode;
use andiron_protocol::messages::share_acknowledge_request::{self, AcknowledgePartition, AcknowledgeTopic};
use andiron_protocol::messages::share_fetch_request::{self, FetchPartition, FetchTopic, ForgottenTopic};
use andiron_protocol::messages::{ApiKey, GroupId, ShareAcknowledgeRequest, ShareFetchRequest, ShareFetchResponse};
use uuid::Uuid;

use super::held::{Acknowledgements, Held};
use super::member::{Led, Member, PartitionId};
use super::{ShareRecord, Unacknowledged};
use crate::consumer::ConsumerError;
use crate::coordinator::text;
use crate::error::{FetchError, MetadataError};
use crate::requests::Call;
use crate::transport::{Address, TransportError};
use crate::wire::{BrokerConnection, CallError, error_code};

const OPEN_EPOCH: i32 = 0;
const CLOSE_EPOCH: i32 = -1;
/// From this version on ShareFetch can have an exact limit of records (KIP-1206).
const ACQUIRE_MODE_VERSION: i16 = 2;

type Sent = BTreeMap<PartitionId, Acknowledgements>;

/// The result of a fetch. An error of one partition does not hold back the records of the others.
#[derive(Debug, Default)]
pub(super) struct Delivered {
    pub(super) records: Vec<ShareRecord>,
    pub(super) error: Option<ConsumerError>,
}

pub(super) struct Session {
    pub(super) node: i32,
    pub(super) held: Held,
    member: Arc<Member>,
    /// Its own connection: the broker ends a session with it.
    connection: Option<(Address, Arc<BrokerConnection>)>,
    /// The epoch of the next request.
    epoch: i32,
    /// The partitions that the broker has in the session.
    partitions: BTreeSet<PartitionId>,
    /// Fetches in a row that have failed.
    failures: u32,
}

impl Session {
    pub(super) fn new(node: i32, member: Arc<Member>) -> Session {
        let (held, partitions) = (Held::default(), BTreeSet::new());
        Session { node, held, member, connection: None, epoch: OPEN_EPOCH, partitions, failures: 0 }
    }

    pub(super) fn is_open(&self) -> bool {
        self.epoch != OPEN_EPOCH
    }

    /// Sends the acknowledgements and acquires records. After a failure it pauses while the leaders are looked up.
    pub(super) async fn fetch(&mut self, led: &Led) -> Delivered {
        let (sent, mut failed) = self.take_acknowledgements();
        let mut delivered = Delivered::default();
        let code = match self.request_records(led, &sent).await {
            Ok(response) if error_code(response.error_code).is_none() => {
                let is_whole = self.receive(response, led, &sent, &mut delivered, &mut failed);
                self.warn(&failed);
                if is_whole {
                    self.failures = 0;
                    return delivered;
                }
                return self.back_off(delivered).await;
            }
            Ok(response) => {
                let code = error_code(response.error_code);
                if !code.is_retriable() && code != ErrorCode::UnknownServerError {
                    delivered.error = Some(ConsumerError::group(code, self.member.group()));
                }
                code
            }
            Err(error) => {
                delivered.error = error.is_final().then(|| MetadataError::from(error).into());
                ErrorCode::NetworkException
            }
        };
        failed.extend(self.reset(sent, code));
        self.warn(&failed);
        self.back_off(delivered).await
    }

    async fn back_off(&mut self, delivered: Delivered) -> Delivered {
        self.member.stale.notify_one();
        if delivered.records.is_empty() && delivered.error.is_none() {
            self.failures += 1;
            tokio::time::sleep(self.member.client().metadata().backoff().jittered(self.failures)).await;
        }
        delivered
    }

    async fn request_records(&mut self, led: &Led, sent: &Sent) -> Result<ShareFetchResponse, CallError> {
        let member = self.member.clone();
        let config = member.client().config();
        if !self.is_open() {
            let connection = member.client().pool().lease(&led.address).await?;
            if member.config.limits_records && connection.version::<ShareFetchRequest>()? < ACQUIRE_MODE_VERSION {
                return Err(CallError::Unsupported(ApiKey::ShareFetch));
            }
            self.connection = Some((led.address.clone(), connection));
            self.partitions.clear();
        }

        // Naming a partition adds it to the session, so one that is named only to be acknowledged is forgotten too.
        let wanted: BTreeSet<PartitionId> = led.partitions.keys().copied().collect();
        let named: BTreeSet<PartitionId> = wanted.difference(&self.partitions).chain(sent.keys()).copied().collect();
        let known = std::mem::replace(&mut self.partitions, wanted);
        let forgotten = known.union(&named).filter(|id| !self.partitions.contains(id)).map(|id| (id.0, id.1));

        let batch = |&(first, last, kind): &(i64, i64, i8)| {
            let batch = share_fetch_request::AcknowledgementBatch::default();
            batch.with_first_offset(first).with_last_offset(last).with_acknowledge_types(vec![kind])
        };
        let named = named.iter().map(|id| {
            let batches = sent.get(id).iter().flat_map(|each| &each.runs).map(batch).collect();
            (id.0, FetchPartition::default().with_partition_index(id.1).with_acknowledgement_batches(batches))
        });
        let request = ShareFetchRequest::default()
            .with_group_id(Some(GroupId(text(member.group()))))
            .with_member_id(Some(member.id.clone()))
            .with_share_session_epoch(self.epoch)
            .with_max_wait_ms(config.fetch_max_wait_ms)
            .with_min_bytes(config.fetch_min_bytes)
            .with_max_bytes(config.fetch_max_bytes)
            .with_max_records(config.consumer.max_poll_records)
            .with_batch_size(config.consumer.max_poll_records)
            .with_share_acquire_mode(member.config.limits_records.into())
            .with_topics(by_topic(named, |id, all| FetchTopic::default().with_topic_id(id).with_partitions(all)))
            .with_forgotten_topics_data(by_topic(forgotten, |id, all| {
                ForgottenTopic::default().with_topic_id(id).with_partitions(all)
            }));
        self.call(&request, Duration::from_millis(config.fetch_max_wait_ms.unsigned_abs().into())).await
    }

    /// Takes the records and the errors of a response. Returns false if a partition has failed.
    fn receive(
        &mut self,
        response: ShareFetchResponse,
        led: &Led,
        sent: &Sent,
        delivered: &mut Delivered,
        failed: &mut Unacknowledged,
    ) -> bool {
        let check_crcs = self.member.client().config().check_crcs;
        let mut is_whole = true;
        for topic in response.responses {
            for data in topic.partitions {
                let id = (topic.topic_id, data.partition_index);
                failed.extend(failure(sent, id, data.acknowledge_error_code));
                let Some(partition) = led.partitions.get(&id) else { continue };
                let records = match error_code(data.error_code) {
                    ErrorCode::None => {
                        let batches = data.records.unwrap_or_default();
                        self.held.acquire((id, partition), &batches, data.acquired_records, check_crcs)
                    }
                    code if code.is_retriable() || code == ErrorCode::UnknownServerError => {
                        is_whole = false;
                        continue;
                    }
                    code => Err(FetchError::Refused { partition: partition.clone(), code }),
                };
                match records {
                    Ok(mut records) => delivered.records.append(&mut records),
                    Err(error) => delivered.error = Some(error.into()),
                }
            }
        }
        is_whole
    }

    /// Sends the acknowledgements, if there are any.
    pub(super) async fn commit(&mut self) -> Unacknowledged {
        let (sent, failed) = self.take_acknowledgements();
        if sent.is_empty() { failed } else { self.acknowledge(sent).await }
    }

    /// Sends the acknowledgements and ends the session, which releases the other records.
    pub(super) async fn close(&mut self) -> Delivered {
        let (sent, mut failed) = self.take_acknowledgements();
        if self.is_open() {
            self.epoch = CLOSE_EPOCH;
            failed = self.acknowledge(sent).await;
        }
        self.warn(&failed);
        Delivered::default()
    }

    async fn acknowledge(&mut self, sent: Sent) -> Unacknowledged {
        let batch = |&(first, last, kind): &(i64, i64, i8)| {
            let batch = share_acknowledge_request::AcknowledgementBatch::default();
            batch.with_first_offset(first).with_last_offset(last).with_acknowledge_types(vec![kind])
        };
        let partitions = sent.iter().map(|(id, each)| {
            let batches = each.runs.iter().map(batch).collect();
            (id.0, AcknowledgePartition::default().with_partition_index(id.1).with_acknowledgement_batches(batches))
        });
        let topic = |id, all| AcknowledgeTopic::default().with_topic_id(id).with_partitions(all);
        let request = ShareAcknowledgeRequest::default()
            .with_group_id(Some(GroupId(text(self.member.group()))))
            .with_member_id(Some(self.member.id.clone()))
            .with_share_session_epoch(self.epoch)
            .with_topics(by_topic(partitions, topic));

        let response = match self.call(&request, Duration::ZERO).await {
            Ok(response) if error_code(response.error_code).is_none() => response,
            Ok(response) => return self.reset(sent, error_code(response.error_code)),
            Err(_) => return self.reset(sent, ErrorCode::NetworkException),
        };
        let outcomes = response.responses.iter().flat_map(|topic| topic.partitions.iter().map(|p| (topic.topic_id, p)));
        outcomes.filter_map(|(id, p)| failure(&sent, (id, p.partition_index), p.error_code)).collect()
    }

    /// Sends the request that has the current epoch, and steps to the next epoch.
    async fn call<R: Call>(&mut self, request: &R, wait: Duration) -> Result<R::Response, CallError> {
        self.epoch = self.epoch.checked_add(1).unwrap_or(1);
        let (address, connection) = self.connection.as_ref().ok_or_else(|| TransportError::lost("no session"))?;
        let client = self.member.client();
        tokio::select! {
            biased;
            response = connection.call_with_extra_timeout(connection.version::<R>()?, request, wait) => response,
            error = client.metadata().until_fenced(client.pool(), self.node, address, wait) => Err(error),
        }
    }

    /// The acknowledgements to send, and those that have failed because their session has ended.
    fn take_acknowledgements(&mut self) -> (Sent, Unacknowledged) {
        let sent = self.held.take_acknowledgements();
        if self.is_open() {
            (sent, Vec::new())
        } else {
            (Sent::new(), self.reset(sent, ErrorCode::ShareSessionNotFound))
        }
    }

    /// Gives up the session, with the acknowledgements that were sent in it. The next fetch opens another.
    fn reset(&mut self, sent: Sent, code: ErrorCode) -> Unacknowledged {
        self.epoch = OPEN_EPOCH;
        if let Some((_, connection)) = self.connection.take() {
            connection.close();
        }
        sent.into_values().map(|each| (each.partition, code)).collect()
    }

    fn warn(&self, failed: &Unacknowledged) {
        for (partition, code) in failed {
            let pool = self.member.client().pool();
            pool.warn(format_args!("Acknowledging records of {partition} failed, and they may come again: {code}"));
        }
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.reset(Sent::new(), ErrorCode::None);
    }
}

fn failure(sent: &Sent, id: PartitionId, code: i16) -> Option<(crate::TopicPartition, ErrorCode)> {
    let code = error_code(code);
    sent.get(&id).filter(|_| !code.is_none()).map(|each| (each.partition.clone(), code))
}

/// Makes the topics of a request from its partitions.
fn by_topic<P, T>(partitions: impl Iterator<Item = (Uuid, P)>, topic: impl Fn(Uuid, Vec<P>) -> T) -> Vec<T> {
    let mut topics: BTreeMap<Uuid, Vec<P>> = BTreeMap::new();
    partitions.for_each(|(id, partition)| topics.entry(id).or_default().push(partition));
    topics.into_iter().map(|(id, partitions)| topic(id, partitions)).collect()
}
