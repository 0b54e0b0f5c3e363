//! Groups: their members and lag, and the reset of their offsets.

use std::collections::BTreeMap;

use andiron_client::admin::{GroupMember, RecordsInFlight, Tasks};
use andiron_client::{Isolation, OffsetSpec, TopicPartition};
use andiron_metadata::acl::{Operation, Resource};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{NoParameters, position};
use crate::call::Call;
use crate::inventory::{self, Group, PerPartition};
use crate::reply::{self, Outcome, object};
use crate::{ApiError, Code, Exact};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct OfGroup {
    group: String,
}

/// Only a share group has these.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct InFlight {
    in_flight: Option<Exact>,
    acquired: Option<Exact>,
    delivery_counts: Option<Vec<i64>>,
}

impl InFlight {
    fn of<'a>(partitions: impl IntoIterator<Item = &'a RecordsInFlight>) -> InFlight {
        let total = RecordsInFlight::total(partitions);
        InFlight {
            in_flight: total.as_ref().map(|total| Exact(total.records)),
            acquired: total.as_ref().map(|total| Exact(total.acquired)),
            delivery_counts: total.map(|total| total.by_delivery_count),
        }
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct GroupRow<'a> {
    id: &'a str,
    state: &'a str,
    r#type: &'a str,
    members: usize,
    members_hidden: bool,
    topics: Vec<&'a str>,
    lag: Option<Exact>,
    #[serde(flatten)]
    in_flight: InFlight,
}

impl<'a> GroupRow<'a> {
    /// The figures cover the partitions of `ends`.
    pub(super) fn new(group: &'a Group, ends: &PerPartition) -> Self {
        let in_flight = group.in_flight.iter().filter_map(|(at, records)| ends.get(at).map(|_| records));
        GroupRow {
            id: &group.listing.group,
            state: &group.listing.state,
            r#type: &group.listing.group_type,
            members: group.members().len(),
            members_hidden: group.are_members_hidden(),
            topics: group.topics().into_keys().collect(),
            lag: group.lag(&group.committed, ends).map(Exact),
            in_flight: InFlight::of(in_flight),
        }
    }
}

#[derive(Serialize)]
struct OffsetRow<'a> {
    topic: &'a str,
    partition: i32,
    committed: Option<Exact>,
    end: Option<Exact>,
    lag: Option<Exact>,
    member: Option<&'a str>,
    /// In a share group, several members can have a partition.
    members: usize,
    #[serde(flatten)]
    in_flight: InFlight,
}

fn member_row((member, tasks): &(GroupMember, Option<Tasks>)) -> Value {
    let assignment = member.assignment.iter().map(|at| json!({"topic": *at.topic, "partition": at.partition}));
    let tasks = tasks.as_ref().map(|Tasks { active, standby, warmup, .. }| {
        json!({"active": Tasks::ids(active), "standby": Tasks::ids(standby), "warmup": Tasks::ids(warmup)})
    });
    json!({"id": member.member_id, "clientId": member.client_id, "host": member.client_host.trim_start_matches('/'),
        "partitions": member.assignment.len(), "assignment": assignment.collect::<Vec<_>>(), "tasks": tasks})
}

async fn ends(call: &Call<'_>, groups: &[Group]) -> Result<PerPartition, ApiError> {
    let names = groups.iter().flat_map(|group| group.topics().into_keys()).collect();
    Ok(inventory::offsets(call, &inventory::topics_among(call, names).await?, OffsetSpec::Latest).await)
}

async fn find(call: &Call<'_>, operation: Operation, id: &str) -> Result<Group, ApiError> {
    call.require(operation, Resource::Group(id))?;
    inventory::groups(call, Some(id)).await?.pop().ok_or_else(|| Code::NotFound.with(format!("there is no group {id}")))
}

pub(super) async fn list(call: &Call<'_>, _: NoParameters) -> Outcome {
    let groups = inventory::groups(call, None).await?;
    let ends = ends(call, &groups).await?;
    object! {"groups": groups.iter().map(|group| GroupRow::new(group, &ends)).collect::<Vec<_>>()}
}

pub(super) async fn describe(call: &Call<'_>, OfGroup { group }: OfGroup) -> Outcome {
    let group = find(call, Operation::Describe, &group).await?;
    let ends = ends(call, std::slice::from_ref(&group)).await?;

    let mut partitions: BTreeMap<_, _> =
        group.committed.iter().map(|(at, offset)| (at, (Some(*offset), Vec::new()))).collect();
    for (member, _) in group.members() {
        for partition in &member.assignment {
            partitions.entry(partition).or_default().1.push(member.member_id.as_str());
        }
    }
    let offsets = partitions.into_iter().map(|(at, (committed, members))| OffsetRow {
        topic: &at.topic,
        partition: at.partition,
        committed: committed.map(Exact),
        end: ends.get(at).map(Exact),
        lag: committed.and_then(|offset| group.lag(&[(at.clone(), offset)], &ends)).map(Exact),
        member: members.last().copied().filter(|_| !group.listing.is_share_group()),
        members: members.len(),
        in_flight: InFlight::of(group.in_flight.get(at)),
    });
    object! {
        "group": GroupRow::new(&group, &ends),
        "members": group.members().iter().map(member_row).collect::<Vec<_>>(),
        "offsets": offsets.collect::<Vec<_>>(),
    }
}

pub(super) async fn delete(call: &Call<'_>, OfGroup { group }: OfGroup) -> Outcome {
    find(call, Operation::Delete, &group).await?;
    call.client.admin().delete_group(&group).await??;
    call.log_change("delete group", &group);
    reply::json(json!({}))
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Target {
    Earliest,
    Latest,
    Timestamp,
    Offset,
    Shift,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Reset {
    group: String,
    to: Target,
    /// A number, or a string with one.
    #[serde(default)]
    value: Value,
    topic: Option<String>,
    partitions: Option<Vec<i32>>,
    #[serde(default)]
    execute: bool,
}

impl Reset {
    fn value(&self) -> Result<i64, ApiError> {
        let value = self.value.as_i64().or_else(|| self.value.as_str()?.trim().parse().ok());
        value.ok_or_else(|| ApiError::invalid("value must be a 64-bit integer"))
    }

    async fn scope(&self, call: &Call<'_>, group: &Group) -> Result<Vec<TopicPartition>, ApiError> {
        match (&self.topic, self.partitions.as_deref()) {
            (None, None) => Ok(group.committed.iter().map(|(partition, _)| partition.clone()).collect()),
            (None, Some(_)) | (_, Some([])) => {
                Err(ApiError::invalid("partitions needs a topic and at least one number"))
            }
            (Some(topic), numbers) => {
                inventory::select(&*call.topic(Operation::Describe, topic).await?, numbers.unwrap_or_default())
            }
        }
    }

    /// As `kafka-consumer-groups --reset-offsets`: an offset outside the log becomes its start or end.
    async fn targets(
        &self,
        call: &Call<'_>,
        scope: &[TopicPartition],
        committed: &PerPartition,
    ) -> Result<Vec<i64>, ApiError> {
        let wanted = match self.to {
            Target::Earliest => vec![0; scope.len()],
            Target::Latest => vec![i64::MAX; scope.len()],
            Target::Offset => vec![self.value()?; scope.len()],
            Target::Timestamp => {
                let spec = OffsetSpec::Timestamp(position("value", Some(self.value()?))?);
                let found = call.client.offsets_or_ends(scope, spec, Isolation::ReadUncommitted).await?;
                found.into_iter().map(|(offset, _)| offset).collect()
            }
            Target::Shift => {
                let shift = |partition| match committed.get(partition) {
                    Some(offset) => Ok(offset.saturating_add(self.value()?)),
                    None => Err(ApiError::invalid(format!("{partition} has no committed offset to shift"))),
                };
                scope.iter().map(shift).collect::<Result<_, _>>()?
            }
        };
        let ranges = call.client.offset_ranges(scope, Isolation::ReadUncommitted).await?;
        Ok(wanted.into_iter().zip(ranges).map(|(offset, range)| offset.clamp(range.start, range.end)).collect())
    }
}

pub(super) async fn reset(call: &Call<'_>, reset: Reset) -> Outcome {
    if reset.execute {
        call.require_writable()?.require(Operation::Read, Resource::Group(&reset.group))?;
    }
    let group = find(call, Operation::Describe, &reset.group).await?;
    if !group.members().is_empty() || group.are_members_hidden() {
        return Err(Code::Conflict.with("offsets can be reset only while the group has no members; stop its consumers"));
    }

    let scope = reset.scope(call, &group).await?;
    let committed = PerPartition(group.committed.iter().cloned().collect());
    let targets = reset.targets(call, &scope, &committed).await?;
    let plan: Vec<_> = scope.into_iter().zip(targets).collect();
    if reset.execute {
        commit(call, &group, &plan).await?;
    }

    let offsets = plan.iter().map(|(at, target)| {
        let committed = committed.get(at).map(Exact);
        json!({"topic": *at.topic, "partition": at.partition, "committed": committed, "target": Exact(*target)})
    });
    object! {"executed": reset.execute, "offsets": offsets.collect::<Vec<_>>()}
}

async fn commit(call: &Call<'_>, group: &Group, plan: &[(TopicPartition, i64)]) -> Result<(), ApiError> {
    // The coordinator would commit the permitted part.
    plan.iter().try_for_each(|(partition, _)| call.require(Operation::Read, Resource::Topic(&partition.topic)))?;
    let (admin, id) = (call.client.admin(), &group.listing.group);
    let outcomes = if group.listing.is_share_group() {
        let outcomes = admin.alter_share_group_offsets(id, plan).await??.into_iter();
        outcomes.filter_map(|outcome| Some((outcome.resource, outcome.result.err()?.0))).collect()
    } else {
        admin.alter_group_offsets(id, plan).await??
    };
    call.log_change("reset offsets", id);

    match outcomes.into_iter().find(|(_, code)| !code.is_none()) {
        Some((partition, code)) => Err((code, format!("{partition} was not reset: {}", code.message())).into()),
        None => Ok(()),
    }
}
