//! Finds the coordinator of a group or transactional id, and commits and fetches offsets there.

use std::collections::BTreeMap;

use andiron_protocol::error::ErrorCode;
use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use andiron_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use andiron_protocol::messages::{
    FindCoordinatorRequest, GroupId, OffsetCommitRequest, OffsetCommitResponse, OffsetFetchRequest,
    OffsetFetchResponse, TopicName,
};
use futures::future::BoxFuture;
use parking_lot::Mutex;

use crate::client::Client;
use crate::cluster::TopicPartition;
use crate::consumer::OffsetAndMetadata;
use crate::metadata;
use crate::pool::Purpose;
use crate::requests::Call;
use crate::transport::Address;
use crate::wire::{CallError, error_code};

/// From this version on FindCoordinator takes many keys.
const FIND_KEYS_VERSION: i16 = 4;
/// From this version on OffsetFetch takes many groups.
const FETCH_GROUPS_VERSION: i16 = 8;
/// From this version on OffsetFetch has `require_stable`.
const FETCH_STABLE_VERSION: i16 = 7;
/// From this version on OffsetFetch has the member's id and epoch.
const FETCH_MEMBER_VERSION: i16 = 9;
/// From this version on OffsetCommit knows static members.
const COMMIT_INSTANCE_VERSION: i16 = 7;

/// What a coordinator coordinates.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CoordinatorType {
    Group,
    Transaction,
}

/// The identity in an offset commit: a member with its generation or member epoch, or no member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Identity {
    pub(crate) member_id: String,
    pub(crate) generation: i32,
    pub(crate) instance_id: Option<String>,
}

impl Default for Identity {
    fn default() -> Self {
        Identity { member_id: String::new(), generation: -1, instance_id: None }
    }
}

pub(crate) fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

/// One coordinator, found when it is needed and forgotten when it has moved.
pub(crate) struct Coordinator {
    client: Client,
    kind: CoordinatorType,
    key: String,
    address_cache: Mutex<Option<Address>>,
}

impl Coordinator {
    pub(crate) fn new(client: &Client, kind: CoordinatorType, key: &str) -> Self {
        Coordinator { client: client.clone(), kind, key: key.to_owned(), address_cache: Mutex::new(None) }
    }

    /// The group id or transactional id.
    pub(crate) fn key(&self) -> &str {
        &self.key
    }

    pub(crate) fn client(&self) -> &Client {
        &self.client
    }

    /// Makes the next request find the coordinator again.
    pub(crate) fn forget(&self) {
        *self.address_cache.lock() = None;
    }

    /// The coordinator; one attempt. If no broker is reachable, returns a retriable network error.
    pub(crate) fn address(&self) -> BoxFuture<'_, Result<Address, ErrorCode>> {
        Box::pin(async move {
            if let Some(address) = self.address_cache.lock().clone() {
                return Ok(address);
            }
            let key_type = match self.kind {
                CoordinatorType::Group => 0,
                CoordinatorType::Transaction => 1,
            };

            for address in self.client.metadata().addresses() {
                let request = |version| {
                    let request = FindCoordinatorRequest::default().with_key_type(key_type);
                    if version >= FIND_KEYS_VERSION {
                        request.with_coordinator_keys(vec![text(&self.key)])
                    } else {
                        request.with_key(text(&self.key))
                    }
                };

                let response = match metadata::broker(self.client.pool(), &address).await {
                    Ok(connection) => connection.call_with::<FindCoordinatorRequest>(request).await,
                    Err(error) => Err(error),
                };
                match response {
                    Ok(response) => {
                        let found = match response.coordinators.into_iter().next() {
                            Some(one) => (one.error_code, one.host, one.port),
                            None => (response.error_code, response.host, response.port),
                        };
                        let (code, host, port) = (error_code(found.0), found.1, found.2);
                        if !code.is_none() {
                            return Err(code);
                        }
                        let port = u16::try_from(port).map_err(|_| ErrorCode::CoordinatorNotAvailable)?;
                        let address = Address { host: host.to_string(), port };
                        *self.address_cache.lock() = Some(address.clone());
                        return Ok(address);
                    }
                    Err(CallError::Unsupported(_)) => return Err(ErrorCode::UnsupportedVersion),
                    Err(CallError::Authentication(_)) => return Err(ErrorCode::SaslAuthenticationFailed),
                    Err(error) => tracing::debug!("no coordinator of {} from {address}: {error}", self.key),
                }
            }
            Err(ErrorCode::NetworkException)
        })
    }

    /// The finalized level of a feature, as the coordinator has it; 0 if it does not know it.
    pub(crate) async fn feature(&self, name: &str) -> Result<i16, ErrorCode> {
        let address = self.address().await?;
        match self.client.pool().shared(&address, Purpose::Control).await {
            Ok(connection) => Ok(connection.feature(name)),
            Err(_) => Err(ErrorCode::NetworkException),
        }
    }

    /// Sends a request to the coordinator; one attempt. `extra_timeout` is added to `request.timeout.ms`.
    pub(crate) async fn call<R: Call>(
        &self,
        purpose: Purpose,
        extra_timeout: std::time::Duration,
        request: impl FnOnce(i16) -> R,
    ) -> Result<R::Response, ErrorCode> {
        self.call_up_to(i16::MAX, purpose, extra_timeout, request).await
    }

    /// As [`Coordinator::call`], in no version newer than `newest`.
    pub(crate) async fn call_up_to<R: Call>(
        &self,
        newest: i16,
        purpose: Purpose,
        extra_timeout: std::time::Duration,
        request: impl FnOnce(i16) -> R,
    ) -> Result<R::Response, ErrorCode> {
        let address = self.address().await?;
        let sent = async {
            let connection = self.client.pool().shared(&address, purpose).await?;
            let version = connection.version::<R>()?.min(newest);
            connection.call_with_extra_timeout(version, &request(version), extra_timeout).await
        };
        match sent.await {
            Ok(response) => Ok(response),
            Err(CallError::Unsupported(_)) => Err(ErrorCode::UnsupportedVersion),
            Err(CallError::Authentication(_)) => Err(ErrorCode::SaslAuthenticationFailed),
            Err(error) => {
                tracing::debug!("the coordinator of {} at {address}: {error}", self.key);
                self.forget();
                Err(ErrorCode::NetworkException)
            }
        }
    }

    /// Forgets the coordinator if `code` says that it has moved. Returns `code`.
    pub(crate) fn check_moved(&self, code: ErrorCode) -> ErrorCode {
        if matches!(code, ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable) {
            self.forget();
        }
        code
    }

    /// Commits offsets; one attempt. The first partition's error is the error.
    pub(crate) async fn commit(
        &self,
        identity: &Identity,
        offsets: &BTreeMap<TopicPartition, OffsetAndMetadata>,
    ) -> Result<(), (ErrorCode, Option<TopicPartition>)> {
        let request = |version| {
            let mut topics: Vec<OffsetCommitRequestTopic> = Vec::new();
            for (partition, offset) in offsets {
                let part = OffsetCommitRequestPartition::default()
                    .with_partition_index(partition.partition)
                    .with_committed_offset(offset.offset)
                    .with_committed_leader_epoch(offset.leader_epoch.unwrap_or(-1))
                    .with_committed_metadata(Some(text(&offset.metadata)));
                match topics.last_mut() {
                    Some(topic) if topic.name.as_str() == &*partition.topic => topic.partitions.push(part),
                    _ => topics.push(
                        OffsetCommitRequestTopic::default()
                            .with_name(TopicName(text(&partition.topic)))
                            .with_partitions(vec![part]),
                    ),
                }
            }

            let instance = identity.instance_id.as_deref().filter(|_| version >= COMMIT_INSTANCE_VERSION);
            OffsetCommitRequest::default()
                .with_group_id(GroupId(text(&self.key)))
                .with_generation_id_or_member_epoch(identity.generation)
                .with_member_id(text(&identity.member_id))
                .with_group_instance_id(instance.map(text))
                .with_topics(topics)
        };

        let sent = self.call::<OffsetCommitRequest>(Purpose::Control, std::time::Duration::ZERO, request).await;
        let response: OffsetCommitResponse = sent.map_err(|code| (code, None))?;
        for topic in &response.topics {
            for part in &topic.partitions {
                let code = self.check_moved(error_code(part.error_code));
                if !code.is_none() {
                    return Err((code, Some(TopicPartition::new(topic.name.as_str(), part.partition_index))));
                }
            }
        }
        Ok(())
    }

    /// Fetches committed offsets; one attempt. Offsets that an open transaction has written give a retriable error.
    pub(crate) async fn committed(
        &self,
        identity: &Identity,
        partitions: &[TopicPartition],
    ) -> Result<BTreeMap<TopicPartition, OffsetAndMetadata>, ErrorCode> {
        let mut by_topic: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
        for partition in partitions {
            by_topic.entry(&partition.topic).or_default().push(partition.partition);
        }

        let request = |version| {
            let request = OffsetFetchRequest::default().with_require_stable(version >= FETCH_STABLE_VERSION);
            let names = by_topic.iter().map(|(topic, partitions)| (TopicName(text(topic)), partitions.clone()));
            if version < FETCH_GROUPS_VERSION {
                let topic = |(name, partitions)| {
                    OffsetFetchRequestTopic::default().with_name(name).with_partition_indexes(partitions)
                };
                return request.with_group_id(GroupId(text(&self.key))).with_topics(Some(names.map(topic).collect()));
            }

            let topic = |(name, partitions)| {
                OffsetFetchRequestTopics::default().with_name(name).with_partition_indexes(partitions)
            };
            let mut group = OffsetFetchRequestGroup::default()
                .with_group_id(GroupId(text(&self.key)))
                .with_topics(Some(names.map(topic).collect()));
            if version >= FETCH_MEMBER_VERSION && identity.generation >= 0 {
                group.member_id = Some(text(&identity.member_id));
                group.member_epoch = identity.generation;
            }
            request.with_groups(vec![group])
        };

        let response: OffsetFetchResponse =
            self.call::<OffsetFetchRequest>(Purpose::Control, std::time::Duration::ZERO, request).await?;
        let mut found = BTreeMap::new();
        let mut add = |topic: &str, partition: i32, offset: i64, epoch: i32, metadata: Option<StrBytes>, code: i16| {
            match error_code(code) {
                ErrorCode::None if offset >= 0 => {
                    let metadata = metadata.map(|metadata| metadata.to_string()).unwrap_or_default();
                    let leader_epoch = (epoch >= 0).then_some(epoch);
                    found.insert(
                        TopicPartition::new(topic, partition),
                        OffsetAndMetadata { offset, leader_epoch, metadata },
                    );
                    Ok(())
                }
                ErrorCode::None => Ok(()),
                code => Err(code),
            }
        };

        let code = response.groups.first().map_or(response.error_code, |group| group.error_code);
        match self.check_moved(error_code(code)) {
            ErrorCode::None => {}
            code => return Err(code),
        }

        for topic in response.topics {
            for p in topic.partitions {
                add(
                    &topic.name,
                    p.partition_index,
                    p.committed_offset,
                    p.committed_leader_epoch,
                    p.metadata,
                    p.error_code,
                )?;
            }
        }

        for topic in response.groups.into_iter().flat_map(|group| group.topics) {
            for p in topic.partitions {
                add(
                    &topic.name,
                    p.partition_index,
                    p.committed_offset,
                    p.committed_leader_epoch,
                    p.metadata,
                    p.error_code,
                )?;
            }
        }
        Ok(found)
    }
}
