//! Initial positions: committed offsets, offset resets and truncation detection.

use std::collections::{BTreeMap, HashMap};
use std::time::{SystemTime, UNIX_EPOCH};

use andiron_protocol::error::ErrorCode;
use andiron_protocol::messages::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use andiron_protocol::messages::{BrokerId, OffsetForLeaderEpochRequest, TopicName};
use tokio::time::Instant;

use super::{Worker, wake_by};
use crate::client::Client;
use crate::cluster::TopicPartition;
use crate::config::{Isolation, OffsetReset};
use crate::consume::OffsetSpec;
use crate::consumer::OffsetAndMetadata;
use crate::consumer::error::ConsumerError;
use crate::consumer::positions::{PartitionState, Position, Stage};
use crate::coordinator::text;
use crate::error::{ListOffsetsError, MetadataError};
use crate::metadata::Leader;
use crate::pool::Purpose;
use crate::wire::{CallError, error_code};

/// A partition with its number at the time of a request.
type NumberedPartition = (TopicPartition, u64);
/// A partition with the epoch of its position and the current leader epoch.
type ByEpoch = (NumberedPartition, i32, i32);

pub(super) enum Event {
    Committed {
        requested: Vec<NumberedPartition>,
        result: Result<BTreeMap<TopicPartition, OffsetAndMetadata>, ErrorCode>,
    },
    Reset {
        requested: Vec<NumberedPartition>,
        result: Result<Vec<Position>, ListOffsetsError>,
    },
    Validated {
        requested: Vec<NumberedPartition>,
        result: HashMap<TopicPartition, Result<EpochEnd, ErrorCode>>,
    },
}

/// The end of an epoch in a leader's log.
#[derive(Debug, Clone, Copy)]
pub(super) struct EpochEnd {
    epoch: i32,
    offset: i64,
}

/// Which lookups are in flight.
#[derive(Debug, Default)]
pub(super) struct PendingLookups {
    committed: bool,
    reset: bool,
    validation: bool,
}

impl Worker {
    pub(super) fn learn_positions(&mut self, now: Instant, wake_at: &mut Instant) {
        self.fetch_committed(now, wake_at);
        self.look_up_resets(now, wake_at);
        self.validate_positions(now, wake_at);
    }

    fn fetch_committed(&mut self, now: Instant, wake_at: &mut Instant) {
        if self.lookups.committed {
            return;
        }
        let reset = self.client.config().consumer.auto_offset_reset;
        let mut state = self.shared.state.lock();
        let is_waiting = |assigned: &PartitionState| assigned.announced && assigned.stage == Stage::Committed;
        let (requested, next_retry) = state.positions.waiting(now, is_waiting);
        if let Some(next_retry) = next_retry {
            wake_by(wake_at, next_retry);
        }

        if requested.is_empty() {
            return;
        }
        let Some(coordinator) = self.coordinator.clone() else {
            for (partition, _) in requested {
                if let Some(assigned) = state.positions.get_mut(&partition) {
                    assigned.reset_to(reset);
                }
            }
            self.shared.application.notify_one();
            return;
        };

        self.lookups.committed = true;
        let identity = self.group.offset_fetch_identity(&state.identity);
        self.events.push(Box::pin(async move {
            let partitions: Vec<TopicPartition> = requested.iter().map(|(partition, _)| partition.clone()).collect();
            let result = coordinator.committed(&identity, &partitions).await;
            super::Event::Offsets(Event::Committed { requested, result })
        }));
    }

    fn look_up_resets(&mut self, now: Instant, wake_at: &mut Instant) {
        if self.lookups.reset {
            return;
        }
        let state = self.shared.state.lock();
        let is_waiting =
            |assigned: &PartitionState| matches!(assigned.stage, Stage::Reset(to) if to != OffsetReset::None);
        let (ready, next_retry) = state.positions.waiting(now, is_waiting);
        if let Some(next_retry) = next_retry {
            wake_by(wake_at, next_retry);
        }

        let to = |partition: &TopicPartition| match state.positions.get(partition).map(|assigned| assigned.stage) {
            Some(Stage::Reset(to)) => to,
            _ => OffsetReset::None,
        };
        let resets: Vec<(NumberedPartition, OffsetReset)> = ready
            .into_iter()
            .map(|(partition, number)| {
                let to = to(&partition);
                ((partition, number), to)
            })
            .collect();

        drop(state);
        if resets.is_empty() {
            return;
        }

        self.lookups.reset = true;
        let client = self.client.clone();
        self.events.push(Box::pin(async move {
            let result = find_resets(&client, &resets).await;
            let requested = resets.into_iter().map(|(requested, _)| requested).collect();
            super::Event::Offsets(Event::Reset { requested, result })
        }));
    }

    fn validate_positions(&mut self, now: Instant, wake_at: &mut Instant) {
        if self.lookups.validation {
            return;
        }
        let (waiting, next_retry) = {
            let state = self.shared.state.lock();
            let (ready, next_retry) = state.positions.waiting(now, |assigned| assigned.stage == Stage::Validation);
            let with_epoch = |(partition, number): NumberedPartition| {
                let epoch = state.positions.get(&partition)?.position?.offset_epoch?;
                Some(((partition, number), epoch))
            };
            (ready.into_iter().filter_map(with_epoch).collect::<Vec<(NumberedPartition, i32)>>(), next_retry)
        };

        if let Some(next_retry) = next_retry {
            wake_by(wake_at, next_retry);
        }
        let mut by_leader: HashMap<i32, (Leader, Vec<ByEpoch>)> = HashMap::new();
        let mut leaderless = Vec::new();

        for (requested, epoch) in waiting {
            match self.client.metadata().leader(&requested.0) {
                Some(leader) => {
                    let current = leader.epoch;
                    let (_, of_leader) = by_leader.entry(leader.node).or_insert_with(|| (leader, Vec::new()));
                    of_leader.push((requested, epoch, current));
                }
                None => leaderless.push(requested.0.topic.to_string()),
            }
        }

        if !leaderless.is_empty() {
            self.refresh(leaderless, now, wake_at);
        }
        // Validate at one leader at a time: leaders change rarely, and one after the other.
        let Some((leader, partitions)) = by_leader.into_values().next() else { return };
        self.lookups.validation = true;
        let client = self.client.clone();
        self.events.push(Box::pin(async move {
            let result = epoch_ends(&client, &leader, &partitions).await;
            let requested = partitions.into_iter().map(|(requested, _, _)| requested).collect();
            super::Event::Offsets(Event::Validated { requested, result })
        }));
    }

    pub(super) fn offsets_event(&mut self, event: Event, now: Instant) {
        match event {
            Event::Committed { requested, result } => {
                self.lookups.committed = false;
                self.committed(&requested, result, now);
            }
            Event::Reset { requested, result } => {
                self.lookups.reset = false;
                self.resets(&requested, result, now);
            }
            Event::Validated { requested, result } => {
                self.lookups.validation = false;
                self.validated(&requested, &result, now);
            }
        }
        self.shared.application.notify_one();
    }

    fn committed(
        &mut self,
        requested: &[NumberedPartition],
        result: Result<BTreeMap<TopicPartition, OffsetAndMetadata>, ErrorCode>,
        now: Instant,
    ) {
        let reset = self.client.config().consumer.auto_offset_reset;

        let mut state = self.shared.state.lock();
        if let Err(code) = &result
            && !code.is_retriable()
            && !matches!(code, ErrorCode::StaleMemberEpoch | ErrorCode::UnknownMemberId)
            && state.errors.is_empty()
        {
            let group = self.client.config().consumer.group_id.clone().unwrap_or_default();
            state.fail(ConsumerError::group(*code, &group));
        }
        for (partition, number) in requested {
            let Some(assigned) = state.positions.numbered(partition, *number) else { continue };
            match &result {
                Ok(offsets) => match offsets.get(partition) {
                    Some(found) => assigned.begin(Position { offset: found.offset, offset_epoch: found.leader_epoch }),
                    None => assigned.reset_to(reset),
                },
                Err(_) => assigned.back_off(now, self.backoff),
            }
        }
    }

    fn resets(
        &mut self,
        requested: &[NumberedPartition],
        result: Result<Vec<Position>, ListOffsetsError>,
        now: Instant,
    ) {
        let mut state = self.shared.state.lock();
        if let Err(error) = &result {
            tracing::debug!("offsets to begin at are not known yet: {error}");
            let is_final = matches!(
                error,
                ListOffsetsError::Refused { .. }
                    | ListOffsetsError::Metadata(MetadataError::Protocol(_) | MetadataError::Authentication(_))
            );
            if is_final && state.errors.is_empty() {
                state.fail(error.clone().into());
            }
        }

        for (at, (partition, number)) in requested.iter().enumerate() {
            let Some(assigned) = state.positions.numbered(partition, *number) else { continue };
            match result.as_ref().ok().and_then(|found| found.get(at)) {
                Some(position) => {
                    tracing::info!("Resetting offset for partition {partition} to position {}.", position.offset);
                    assigned.begin(*position);
                }
                None => assigned.back_off(now, self.backoff),
            }
        }
    }

    fn validated(
        &mut self,
        requested: &[NumberedPartition],
        result: &HashMap<TopicPartition, Result<EpochEnd, ErrorCode>>,
        now: Instant,
    ) {
        let reset = self.client.config().consumer.auto_offset_reset;

        let mut state = self.shared.state.lock();
        let mut truncated = None;
        for (partition, number) in requested {
            let Some(assigned) = state.positions.numbered(partition, *number) else { continue };
            let Some(position) = assigned.position else { continue };
            match result.get(partition) {
                // A broker without OffsetForLeaderEpoch cannot validate.
                Some(Err(ErrorCode::UnsupportedVersion)) => assigned.stage = Stage::Fetching,
                Some(Ok(end)) => match validate_position(position, *end, reset) {
                    Validation::Valid => {
                        assigned.stage = Stage::Fetching;
                        assigned.failures = 0;
                    }
                    Validation::Diverged(divergence) => {
                        tracing::info!(
                            "Truncation detected for partition {partition} at offset {}, resetting offset to the first offset known to diverge {}",
                            position.offset,
                            divergence.offset
                        );
                        assigned.begin(divergence);
                    }
                    Validation::Reset => assigned.reset_to(reset),
                    Validation::Truncated(divergent_offset) => {
                        let (partition, offset) = (partition.clone(), position.offset);
                        truncated = Some(ConsumerError::LogTruncation { partition, offset, divergent_offset });
                        assigned.back_off(now, self.backoff);
                    }
                },
                Some(Err(_)) | None => {
                    self.client.metadata().invalidate(&partition.topic);
                    assigned.back_off(now, self.backoff);
                }
            }
        }

        if let Some(truncated) = truncated
            && state.errors.is_empty()
        {
            state.fail(truncated);
        }
    }
}

#[derive(Debug, PartialEq, Eq)]
enum Validation {
    Valid,
    /// The log was truncated, and differs from what was read from this position on.
    Diverged(Position),
    Reset,
    Truncated(Option<i64>),
}

/// Validates a position by the end offset of its epoch in the leader's log.
fn validate_position(position: Position, end: EpochEnd, reset: OffsetReset) -> Validation {
    if end.offset < 0 || end.epoch < 0 {
        // The leader does not know the epoch.
        return if reset == OffsetReset::None { Validation::Truncated(None) } else { Validation::Reset };
    }
    if end.offset >= position.offset {
        return Validation::Valid;
    }
    match reset {
        OffsetReset::None => Validation::Truncated(Some(end.offset)),
        _ => Validation::Diverged(Position { offset: end.offset, offset_epoch: Some(end.epoch) }),
    }
}

/// Looks up the offsets of resets, in the given order.
async fn find_resets(
    client: &Client,
    resets: &[(NumberedPartition, OffsetReset)],
) -> Result<Vec<Position>, ListOffsetsError> {
    let now_ms = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as i64);
    let spec = |to: OffsetReset| match to {
        OffsetReset::Earliest => OffsetSpec::Earliest,
        OffsetReset::Latest | OffsetReset::None => OffsetSpec::Latest,
        OffsetReset::ByDuration(age) => OffsetSpec::Timestamp((now_ms - age.as_millis() as i64).max(0)),
    };
    let isolation = client.config().isolation;
    let queries: Vec<_> = resets.iter().map(|((partition, _), to)| (partition.clone(), spec(*to))).collect();
    let listed = client.list_offsets(&queries, isolation).await?;
    let mut found = Vec::with_capacity(listed.len());
    for (offset, (partition, _)) in listed.into_iter().zip(&queries) {
        let offset = match offset.offset {
            // No epoch, as in Java: the offset comes from the leader's log and needs no validation.
            Some(at) => Position { offset: at, offset_epoch: None },
            // No record is at or after the timestamp, so start at the end.
            None => latest(client, partition, isolation).await?,
        };
        found.push(offset);
    }
    Ok(found)
}

async fn latest(
    client: &Client,
    partition: &TopicPartition,
    isolation: Isolation,
) -> Result<Position, ListOffsetsError> {
    let listed = client.list_offsets(&[(partition.clone(), OffsetSpec::Latest)], isolation).await?;
    let offset = listed.first().and_then(|listed| listed.offset).unwrap_or(0);
    Ok(Position { offset, offset_epoch: None })
}

/// Fetches the end offsets of epochs from a leader.
async fn epoch_ends(
    client: &Client,
    leader: &Leader,
    partitions: &[ByEpoch],
) -> HashMap<TopicPartition, Result<EpochEnd, ErrorCode>> {
    let mut topics: Vec<OffsetForLeaderTopic> = Vec::new();
    for ((partition, _), epoch, current) in partitions {
        let part = OffsetForLeaderPartition::default()
            .with_partition(partition.partition)
            .with_current_leader_epoch(*current)
            .with_leader_epoch(*epoch);
        match topics.iter_mut().find(|topic| topic.topic.as_str() == &*partition.topic) {
            Some(topic) => topic.partitions.push(part),
            None => topics.push(
                OffsetForLeaderTopic::default()
                    .with_topic(TopicName(text(&partition.topic)))
                    .with_partitions(vec![part]),
            ),
        }
    }

    // A consumer's replica id is -1. Before version 3 the field does not exist and must have its default.
    let consumer = |version| BrokerId(if version >= 3 { -1 } else { -2 });
    let sent = async {
        let connection = client.pool().shared(&leader.address, Purpose::Control).await?;
        let request =
            |version| OffsetForLeaderEpochRequest::default().with_replica_id(consumer(version)).with_topics(topics);
        connection.call_with::<OffsetForLeaderEpochRequest>(request).await
    };

    match sent.await {
        Ok(result) => {
            let each = result.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |part| (topic, part)));
            each.map(|(topic, part)| {
                let end = match error_code(part.error_code) {
                    ErrorCode::None => Ok(EpochEnd { epoch: part.leader_epoch, offset: part.end_offset }),
                    code => Err(code),
                };
                (TopicPartition::new(topic.topic.as_str(), part.partition), end)
            })
            .collect()
        }
        Err(error) => {
            let code = match error {
                CallError::Unsupported(_) => ErrorCode::UnsupportedVersion,
                _ => ErrorCode::NetworkException,
            };
            partitions.iter().map(|((partition, _), _, _)| (partition.clone(), Err(code))).collect()
        }
    }
}

#[cfg(test)]
mod tests;
