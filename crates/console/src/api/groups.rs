//! Consumer groups: their lag, and the reset of their offsets.

use std::collections::BTreeMap;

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

#[derive(Serialize)]
pub(super) struct GroupRow<'a> {
    id: &'a str,
    state: &'a str,
    r#type: &'a str,
    members: usize,
    topics: Vec<&'a str>,
    lag: Option<Exact>,
}

impl<'a> GroupRow<'a> {
    pub(super) fn new(group: &'a Group, ends: &PerPartition) -> Self {
        GroupRow {
            id: &group.listing.group,
            state: &group.listing.state,
            r#type: &group.listing.group_type,
            members: group.members.len(),
            topics: group.topics().into_keys().collect(),
            lag: inventory::lag(&group.committed, ends).map(Exact),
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
        group.committed.iter().map(|(at, offset)| (at, (Some(*offset), None))).collect();
    for member in &group.members {
        for partition in &member.assignment {
            partitions.entry(partition).or_default().1 = Some(member.member_id.as_str());
        }
    }
    let offsets = partitions.into_iter().map(|(at, (committed, member))| OffsetRow {
        topic: &at.topic,
        partition: at.partition,
        committed: committed.map(Exact),
        end: ends.get(at).map(Exact),
        lag: committed.and_then(|offset| inventory::lag(&[(at.clone(), offset)], &ends)).map(Exact),
        member,
    });
    let members = group.members.iter().map(|member| {
        let host = member.client_host.trim_start_matches('/');
        json!({"id": member.member_id, "clientId": member.client_id, "host": host, "partitions": member.assignment.len()})
    });
    object! {
        "group": GroupRow::new(&group, &ends),
        "members": members.collect::<Vec<_>>(),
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
    if !group.members.is_empty() {
        return Err(Code::Conflict.with("offsets can be reset only while the group has no members; stop its consumers"));
    }

    let scope = reset.scope(call, &group).await?;
    let committed = PerPartition(group.committed.into_iter().collect());
    let targets = reset.targets(call, &scope, &committed).await?;
    let plan: Vec<_> = scope.into_iter().zip(targets).collect();
    if reset.execute {
        commit(call, &reset.group, &plan).await?;
    }

    let offsets = plan.iter().map(|(at, target)| {
        let committed = committed.get(at).map(Exact);
        json!({"topic": *at.topic, "partition": at.partition, "committed": committed, "target": Exact(*target)})
    });
    object! {"executed": reset.execute, "offsets": offsets.collect::<Vec<_>>()}
}

async fn commit(call: &Call<'_>, group: &str, plan: &[(TopicPartition, i64)]) -> Result<(), ApiError> {
    // The coordinator would commit the permitted part.
    plan.iter().try_for_each(|(partition, _)| call.require(Operation::Read, Resource::Topic(&partition.topic)))?;
    let outcomes = call.client.admin().alter_group_offsets(group, plan).await??;
    call.log_change("reset offsets", group);

    match outcomes.into_iter().find(|(_, code)| !code.is_none()) {
        Some((partition, code)) => Err((code, format!("{partition} was not reset: {}", code.message())).into()),
        None => Ok(()),
    }
}
