//! ListOffsets: earliest and latest offsets, and offsets by timestamp.

use std::collections::{HashMap, HashSet};
use std::ops::Range;
use std::time::Duration;

use andiron_protocol::error::ErrorCode;
use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use andiron_protocol::messages::{BrokerId, ListOffsetsRequest, ListOffsetsResponse, TopicName};
use futures::future::{BoxFuture, join_all};
use tokio::time::Instant;

use crate::client::Client;
use crate::cluster::TopicPartition;
use crate::config::Isolation;
use crate::consume::{ListedOffset, OffsetSpec};
use crate::error::{ListOffsetsError, MetadataError};
use crate::metadata::Leader;
use crate::pool::Purpose;
use crate::wire::{CallError, error_code};

/// `MaxTimestamp` is understood from this version on.
const MAX_TIMESTAMP_VERSION: i16 = 7;

fn wire_timestamp(spec: OffsetSpec) -> i64 {
    match spec {
        OffsetSpec::Latest => -1,
        OffsetSpec::Earliest => -2,
        OffsetSpec::MaxTimestamp => -3,
        OffsetSpec::Timestamp(at) => at,
    }
}

type OffsetQuery = (TopicPartition, OffsetSpec);

pub(crate) fn list<'a>(
    client: &'a Client,
    queries: &'a [OffsetQuery],
    isolation: Isolation,
) -> BoxFuture<'a, Result<Vec<ListedOffset>, ListOffsetsError>> {
    Box::pin(async move {
        let deadline = client.deadline();
        let mut found: Vec<Option<ListedOffset>> = vec![None; queries.len()];
        let mut failures = 0;
        loop {
            let mut last = String::new();
            let mut by_leader: HashMap<i32, (Leader, Vec<usize>)> = HashMap::new();
            // Kafka refuses a request that names a partition twice, so two queries of one partition need two rounds.
            let mut named: HashSet<&TopicPartition> = HashSet::new();
            for (at, (partition, _)) in queries.iter().enumerate().filter(|(at, _)| found[*at].is_none()) {
                if !named.insert(partition) {
                    continue;
                }
                match client.leader(partition).await? {
                    Some(leader) => by_leader.entry(leader.node).or_insert_with(|| (leader, Vec::new())).1.push(at),
                    None => {
                        last = format!("{partition} has no leader");
                        client.metadata().invalidate(&partition.topic);
                    }
                }
            }

            let requests = by_leader.values().map(|(leader, indices)| async move {
                let fenced =
                    client.metadata().until_fenced(client.pool(), leader.node, &leader.address, Duration::ZERO);
                tokio::select! {
                    biased;
                    response = request_offsets(client, leader, queries, indices, isolation) => response,
                    error = fenced => Err(error),
                }
            });
            for (response, (_, indices)) in join_all(requests).await.into_iter().zip(by_leader.values()) {
                match response {
                    Ok(response) => apply_response(client, response, queries, indices, &mut found, &mut last)?,
                    Err(CallError::Unsupported(key)) => {
                        return Err(ListOffsetsError::Protocol(CallError::Unsupported(key).to_string()));
                    }
                    Err(CallError::Authentication(error)) => return Err(MetadataError::from(error).into()),
                    Err(error) => {
                        last = error.to_string();
                        indices.iter().for_each(|at| client.metadata().invalidate(&queries[*at].0.topic));
                    }
                }
            }

            if let Some(all) = found.iter().copied().collect::<Option<Vec<ListedOffset>>>() {
                return Ok(all);
            }
            if last.is_empty() {
                continue;
            }

            failures += 1;
            let wait = client.metadata().backoff().jittered(failures);
            if Instant::now() + wait >= deadline {
                let timeout_ms = u64::from(client.config().default_api_timeout_ms.unsigned_abs());
                return Err(ListOffsetsError::TimedOut { timeout_ms, last });
            }
            tokio::time::sleep(wait).await;
        }
    })
}

async fn request_offsets(
    client: &Client,
    leader: &Leader,
    queries: &[OffsetQuery],
    indices: &[usize],
    isolation: Isolation,
) -> Result<ListOffsetsResponse, CallError> {
    let mut topics: Vec<ListOffsetsTopic> = Vec::new();
    let mut topic_indices: HashMap<&str, usize> = HashMap::new();
    for (partition, spec) in indices.iter().map(|at| &queries[*at]) {
        let of_partition = ListOffsetsPartition::default()
            .with_partition_index(partition.partition)
            .with_current_leader_epoch(-1)
            .with_timestamp(wire_timestamp(*spec));
        let topic_index = *topic_indices.entry(&partition.topic).or_insert(topics.len());
        match topics.get_mut(topic_index) {
            Some(topic) => topic.partitions.push(of_partition),
            None => topics.push(
                ListOffsetsTopic::default()
                    .with_name(TopicName(StrBytes::from_string(partition.topic.to_string())))
                    .with_partitions(vec![of_partition]),
            ),
        }
    }

    let connection = client.pool().shared(&leader.address, Purpose::Control).await?;
    let version = connection.version::<ListOffsetsRequest>()?;
    let needs_max_timestamp = indices.iter().any(|at| queries[*at].1 == OffsetSpec::MaxTimestamp);
    if needs_max_timestamp && version < MAX_TIMESTAMP_VERSION {
        return Err(CallError::Unsupported(andiron_protocol::messages::ApiKey::ListOffsets));
    }

    let request = ListOffsetsRequest::default()
        .with_replica_id(BrokerId(-1))
        .with_isolation_level(isolation.wire())
        .with_timeout_ms(client.config().request_timeout_ms)
        .with_topics(topics);
    connection.call_in(version, &request).await
}

fn apply_response(
    client: &Client,
    response: ListOffsetsResponse,
    queries: &[OffsetQuery],
    indices: &[usize],
    found: &mut [Option<ListedOffset>],
    last: &mut String,
) -> Result<(), ListOffsetsError> {
    let mut missing: HashMap<(&str, i32), usize> =
        indices.iter().map(|at| ((&*queries[*at].0.topic, queries[*at].0.partition), *at)).collect();
    for topic in &response.topics {
        for part in &topic.partitions {
            let Some(at) = missing.remove(&(topic.name.as_str(), part.partition_index)) else { continue };
            let partition = &queries[at].0;
            match error_code(part.error_code) {
                ErrorCode::None => {
                    found[at] = Some(ListedOffset {
                        offset: (part.offset >= 0).then_some(part.offset),
                        timestamp: part.timestamp,
                        leader_epoch: part.leader_epoch,
                    });
                }
                code if code.is_retriable() || code == ErrorCode::FencedLeaderEpoch => {
                    *last = format!("{partition}: {code}");
                    client.metadata().invalidate(&partition.topic);
                }
                code => return Err(ListOffsetsError::Refused { partition: partition.clone(), code }),
            }
        }
    }

    if let Some(at) = missing.values().min() {
        *last = format!("{}: not in the answer", queries[*at].0);
    }
    Ok(())
}

impl Client {
    /// Lists the offsets of many partitions, in the given order, with one request per leader.
    pub async fn list_offsets(
        &self,
        queries: &[(TopicPartition, OffsetSpec)],
        isolation: Isolation,
    ) -> Result<Vec<ListedOffset>, ListOffsetsError> {
        list(self, queries, isolation).await
    }

    /// The offset of each partition for `spec`, or else its end. The flag is set if no record is at or after the
    /// timestamp.
    pub async fn offsets_or_ends(
        &self,
        partitions: &[TopicPartition],
        spec: OffsetSpec,
        isolation: Isolation,
    ) -> Result<Vec<(i64, bool)>, ListOffsetsError> {
        let queries: Vec<_> = partitions.iter().map(|partition| (partition.clone(), spec)).collect();
        let found = list(self, &queries, isolation).await?;
        let past_end = partitions.iter().zip(&found).filter(|(_, found)| found.offset.is_none());
        let past_end: Vec<_> = past_end.map(|(partition, _)| (partition.clone(), OffsetSpec::Latest)).collect();

        let mut ends = list(self, &past_end, isolation).await?.into_iter();
        let offsets =
            found.iter().map(|found| Some((found.offset.or_else(|| ends.next()?.offset)?, found.offset.is_none())));
        offsets
            .collect::<Option<_>>()
            .ok_or_else(|| ListOffsetsError::Protocol("a ListOffsets answer without an end offset".to_owned()))
    }

    /// The start and end offset of each partition.
    pub async fn offset_ranges(
        &self,
        partitions: &[TopicPartition],
        isolation: Isolation,
    ) -> Result<Vec<Range<i64>>, ListOffsetsError> {
        let starts = self.offsets_or_ends(partitions, OffsetSpec::Earliest, isolation).await?;
        let ends = self.offsets_or_ends(partitions, OffsetSpec::Latest, isolation).await?;
        Ok(starts.into_iter().zip(ends).map(|((start, _), (end, _))| start.min(end)..end).collect())
    }
}
