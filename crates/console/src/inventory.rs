//! Topics, offsets and groups as far as a user may see them. The number of requests does not grow with the partitions,
//! and a broker that does not answer leaves only its own offsets unknown.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use andiron_client::admin::{GroupListing, GroupMember};
use andiron_client::{Isolation, OffsetSpec, TopicInfo, TopicPartition, Topics};
use andiron_metadata::acl::{Operation, Resource};
use futures::future::join_all;

use crate::call::Call;
use crate::rates::Counter;
use crate::{ApiError, Code};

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

pub(crate) struct Group {
    pub(crate) listing: GroupListing,
    pub(crate) members: Vec<GroupMember>,
    /// Sorted.
    pub(crate) committed: Vec<(TopicPartition, i64)>,
}

impl Group {
    /// The topics with an assignment or a committed offset, and those offsets.
    pub(crate) fn topics(&self) -> BTreeMap<&str, &[(TopicPartition, i64)]> {
        let assigned = self.members.iter().flat_map(|member| &member.assignment);
        let mut topics: BTreeMap<_, _> = assigned.map(|partition| (&*partition.topic, &[][..])).collect();
        topics.extend(
            self.committed.chunk_by(|a, b| a.0.topic == b.0.topic).map(|offsets| (&*offsets[0].0.topic, offsets)),
        );
        topics
    }
}

/// All consumer groups or `only` one, sorted by id.
pub(crate) async fn groups(call: &Call<'_>, only: Option<&str>) -> Result<Vec<Group>, ApiError> {
    let mut listings = call.client.admin().list_groups(&[], &[]).await?;
    listings.retain(|listing| {
        matches!(&*listing.protocol, "" | "consumer")
            && only.is_none_or(|id| id == listing.group)
            && call.may(Operation::Describe, Resource::Group(&listing.group))
    });
    listings.sort_by(|a, b| a.group.cmp(&b.group));

    let groups = join_all(listings.into_iter().map(|listing| group(call, listing))).await;
    // A group may have been deleted since it was listed.
    groups.into_iter().filter(|group| !matches!(group, Err(ApiError { code: Code::NotFound, .. }))).collect()
}

async fn group(call: &Call<'_>, listing: GroupListing) -> Result<Group, ApiError> {
    let (admin, mut members) = (call.client.admin(), Vec::new());
    if listing.state != "Empty"
        && let Some(described) = admin.describe_groups(std::slice::from_ref(&listing.group)).await?.pop()
    {
        members = described?.members;
    }
    let committed = admin.group_offsets(&listing.group).await??;

    let is_visible = |partition: &TopicPartition| call.may(Operation::Describe, Resource::Topic(&partition.topic));
    members.iter_mut().for_each(|member| member.assignment.retain(is_visible));
    let committed = committed.into_iter().filter(|(partition, _)| is_visible(partition));
    let mut committed: Vec<_> = committed.map(|(partition, committed)| (partition, committed.offset)).collect();
    committed.sort_unstable();
    Ok(Group { listing, members, committed })
}
