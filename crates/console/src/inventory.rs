//! Topics, offsets and groups as far as a user may see them. The number of requests does not grow with the partitions,
//! and a broker that does not answer leaves only its own offsets unknown.

mod groups;

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use andiron_client::{Isolation, OffsetSpec, TopicInfo, TopicPartition, Topics};
use andiron_metadata::acl::{Operation, Resource};
use futures::future::join_all;

use crate::call::Call;
use crate::rates::Counter;
use crate::{ApiError, Code};

pub(crate) use groups::{Group, dead_letter_topics, groups};

pub(crate) async fn topics(call: &Call<'_>) -> Result<Vec<Arc<TopicInfo>>, ApiError> {
    let mut topics = call.client.topics(&Topics::All).await?;
    topics.retain(|topic| call.may(Operation::Describe, Resource::Topic(&topic.name)));
    Ok(topics)
}

/// Those of the named topics that exist.
pub(crate) async fn topics_among(call: &Call<'_>, names: HashSet<&str>) -> Result<Vec<Arc<TopicInfo>>, ApiError> {
    if names.is_empty() {
        return Ok(Vec::new());
    }
    Ok(topics(call).await?.into_iter().filter(|topic| names.contains(&*topic.name)).collect())
}

pub(crate) fn partitions(topic: &TopicInfo) -> impl Iterator<Item = TopicPartition> {
    topic.partitions.iter().map(|info| TopicPartition::new(Arc::clone(&topic.name), info.partition))
}

/// The partitions with these numbers, or else all. Each must have a leader.
pub(crate) fn select(topic: &TopicInfo, numbers: &[i32]) -> Result<Vec<TopicPartition>, ApiError> {
    let info = |number: i32| topic.partitions.get(usize::try_from(number).ok()?);
    if let Some(number) = numbers.iter().find(|number| info(**number).is_none()) {
        return Err(Code::NotFound.with(format!("the topic {} has no partition {number}", topic.name)));
    }

    let numbers: HashSet<_> = numbers.iter().collect();
    let selected: Vec<_> =
        partitions(topic).filter(|at| numbers.is_empty() || numbers.contains(&at.partition)).collect();
    match selected.iter().find(|at| info(at.partition).is_some_and(|info| info.leader < 0)) {
        Some(offline) => Err(ApiError::unavailable(format!("the partition {offline} has no leader"))),
        None => Ok(selected),
    }
}

/// An offset or a size for each partition where it is known.
#[derive(Default)]
pub(crate) struct PerPartition(pub(crate) HashMap<TopicPartition, i64>);

impl PerPartition {
    pub(crate) fn get(&self, partition: &TopicPartition) -> Option<i64> {
        self.0.get(partition).copied()
    }

    pub(crate) fn total(&self, topic: &TopicInfo) -> Option<i64> {
        partitions(topic).try_fold(0, |sum: i64, partition| sum.checked_add(self.get(&partition)?))
    }
}

pub(crate) async fn offsets(call: &Call<'_>, topics: &[Arc<TopicInfo>], spec: OffsetSpec) -> PerPartition {
    let mut by_leader: BTreeMap<i32, Vec<_>> = BTreeMap::new();
    for topic in topics {
        for (partition, info) in partitions(topic).zip(&topic.partitions).filter(|(_, info)| info.leader >= 0) {
            by_leader.entry(info.leader).or_default().push((partition, spec));
        }
    }

    let listed =
        join_all(by_leader.values().map(|asked| call.client.list_offsets(asked, Isolation::ReadUncommitted))).await;
    let pairs = by_leader
        .into_values()
        .zip(listed)
        .flat_map(|(asked, listed)| asked.into_iter().zip(listed.unwrap_or_default()));
    PerPartition(pairs.filter_map(|((partition, _), listed)| Some((partition, listed.offset?))).collect())
}

/// The start and the end offsets.
pub(crate) async fn bounds(call: &Call<'_>, topics: &[Arc<TopicInfo>]) -> (PerPartition, PerPartition) {
    tokio::join!(offsets(call, topics, OffsetSpec::Earliest), offsets(call, topics, OffsetSpec::Latest))
}

pub(crate) fn record_count(topic: &TopicInfo, starts: &PerPartition, ends: &PerPartition) -> Option<i64> {
    Some(ends.total(topic)? - starts.total(topic)?)
}

pub(crate) fn records_per_second(call: &Call<'_>, topic: &TopicInfo, ends: &PerPartition) -> Option<f64> {
    call.console.rates.per_second(Counter::Records(topic.id), ends.total(topic)?.unsigned_abs())
}

/// The offsets after these positions, in the partitions whose ends are known.
pub(crate) fn lag(positions: &[(TopicPartition, i64)], ends: &PerPartition) -> Option<i64> {
    let lags =
        positions.iter().filter_map(|(partition, offset)| Some(ends.get(partition)?.saturating_sub(*offset).max(0)));
    lags.reduce(i64::saturating_add)
}
