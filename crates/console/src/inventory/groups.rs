//! Consumer groups, share groups and streams groups, as far as a user may see them.

use std::collections::{BTreeMap, BTreeSet};

use andiron_client::admin::{ConfigKind, ConfigResource, GroupListing, GroupMember, RecordsInFlight, Tasks};
use andiron_client::{Admin, TopicPartition};
use andiron_metadata::acl::{Operation, Resource};
use futures::future::join_all;

use super::PerPartition;
use crate::call::Call;
use crate::{ApiError, Code};

const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";

pub(crate) struct Group {
    pub(crate) listing: GroupListing,
    /// `None` if they read a topic that the user may not describe.
    members: Option<Vec<Member>>,
    /// Sorted. For a share group, its start offsets.
    pub(crate) committed: Vec<(TopicPartition, i64)>,
    /// Only of a share group.
    share_lags: PerPartition,
    pub(crate) in_flight: BTreeMap<TopicPartition, RecordsInFlight>,
}

/// The tasks are those of a member of a streams group.
type Member = (GroupMember, Option<Tasks>);

impl Group {
    pub(crate) fn members(&self) -> &[Member] {
        self.members.as_deref().unwrap_or_default()
    }

    pub(crate) fn are_members_hidden(&self) -> bool {
        self.members.is_none()
    }

    /// The topics with an assignment or a committed offset, and those offsets.
    pub(crate) fn topics(&self) -> BTreeMap<&str, &[(TopicPartition, i64)]> {
        let assigned = self.members().iter().flat_map(|(member, _)| &member.assignment);
        let mut topics: BTreeMap<_, _> = assigned.map(|partition| (&*partition.topic, &[][..])).collect();
        topics.extend(
            self.committed.chunk_by(|a, b| a.0.topic == b.0.topic).map(|offsets| (&*offsets[0].0.topic, offsets)),
        );
        topics
    }

    /// The lag at these of its offsets, in the partitions whose ends are known.
    pub(crate) fn lag(&self, offsets: &[(TopicPartition, i64)], ends: &PerPartition) -> Option<i64> {
        if !self.listing.is_share_group() {
            return super::lag(offsets, ends);
        }
        offsets.iter().filter_map(|(at, _)| ends.get(at).and(self.share_lags.get(at))).reduce(i64::saturating_add)
    }
}

/// All groups or `only` one, sorted by id.
pub(crate) async fn groups(call: &Call<'_>, only: Option<&str>) -> Result<Vec<Group>, ApiError> {
    let admin = call.client.admin();
    let mut listings = admin.list_groups(&[], &[]).await?;
    listings.retain(|listing| {
        (matches!(&*listing.protocol, "" | "consumer") || listing.is_share_group() || listing.is_streams_group())
            && only.is_none_or(|id| id == listing.group)
            && call.may(Operation::Describe, Resource::Group(&listing.group))
    });
    listings.sort_by(|a, b| a.group.cmp(&b.group));

    let has_share_group = listings.iter().any(GroupListing::is_share_group);
    let mut in_flight = if has_share_group { admin.records_in_flight().await? } else { BTreeMap::new() };
    let groups = listings.into_iter().map(|listing| {
        let in_flight = in_flight.remove(&listing.group).unwrap_or_default();
        group(call, listing, in_flight)
    });
    // A group may have been deleted since it was listed.
    let groups = join_all(groups).await;
    groups.into_iter().filter(|group| !matches!(group, Err(ApiError { code: Code::NotFound, .. }))).collect()
}

async fn group(
    call: &Call<'_>,
    listing: GroupListing,
    mut in_flight: BTreeMap<TopicPartition, RecordsInFlight>,
) -> Result<Group, ApiError> {
    let admin = call.client.admin();
    let mut members = match members(&admin, &listing).await {
        Err(ApiError { code: Code::Forbidden, .. }) => None,
        members => Some(members?),
    };

    let (mut committed, mut share_lags) = (Vec::new(), PerPartition::default());
    if listing.is_share_group() {
        for (partition, offset) in admin.share_group_offsets(&listing.group).await?? {
            share_lags.0.extend(offset.and_then(|offset| Some((partition.clone(), offset.lag?))));
            committed.extend(offset.map(|offset| (partition, offset.start_offset)));
        }
    } else {
        let offsets = admin.group_offsets(&listing.group).await??;
        committed.extend(offsets.into_iter().map(|(partition, committed)| (partition, committed.offset)));
        committed.sort_unstable();
    }

    let is_visible = |partition: &TopicPartition| call.may(Operation::Describe, Resource::Topic(&partition.topic));
    members.iter_mut().flatten().for_each(|(member, _)| member.assignment.retain(is_visible));
    committed.retain(|(partition, _)| is_visible(partition));
    in_flight.retain(|partition, _| is_visible(partition));
    Ok(Group { listing, members, committed, share_lags, in_flight })
}

async fn members(admin: &Admin, listing: &GroupListing) -> Result<Vec<Member>, ApiError> {
    let described = if listing.state == "Empty" {
        None
    } else if listing.is_streams_group() {
        let described = admin.describe_streams_group(&listing.group).await??;
        let tasks = described.members.into_iter().map(|member| Some(member.tasks));
        return Ok(described.group.members.into_iter().zip(tasks).collect());
    } else if listing.is_share_group() {
        Some(admin.describe_share_group(&listing.group).await??)
    } else {
        admin.describe_groups(std::slice::from_ref(&listing.group)).await?.pop().transpose()?
    };
    Ok(described.into_iter().flat_map(|group| group.members).map(|member| (member, None)).collect())
}

/// The topics to which these share groups write dead letters, by group, as far as the user may see both.
pub(crate) async fn dead_letter_topics(
    call: &Call<'_>,
    listings: impl Iterator<Item = &GroupListing>,
) -> Result<BTreeMap<String, String>, ApiError> {
    let ids = listings.filter(|listing| listing.is_share_group()).map(|listing| &listing.group);
    let ids: BTreeSet<_> = ids.filter(|id| call.may(Operation::DescribeConfigs, Resource::Group(id))).collect();
    if ids.is_empty() {
        return Ok(BTreeMap::new());
    }

    let resources: Vec<_> =
        ids.into_iter().map(|id| ConfigResource { kind: ConfigKind::Group, name: id.clone() }).collect();
    let described = call.client.admin().describe_configs(&resources, false).await?;
    let topics = resources.into_iter().zip(described).filter_map(|(group, entries)| {
        Some((group.name, entries.ok()?.into_iter().find(|entry| entry.name == DEAD_LETTER_TOPIC)?.value?))
    });
    Ok(topics.filter(|(_, topic)| !topic.is_empty() && call.may(Operation::Describe, Resource::Topic(topic))).collect())
}
