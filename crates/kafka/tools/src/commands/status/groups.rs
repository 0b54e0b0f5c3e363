//! The consumer groups, share groups and streams groups of `andiron status`.

use std::collections::{BTreeMap, BTreeSet};

use andiron_client::admin::{GroupListing, GroupMember, RecordsInFlight, Tasks};
use andiron_client::{Admin, TopicPartition};
use serde_json::{Value, json};

use super::describe::Topic;
use crate::print::print_line;
use crate::print::table::{Cell, table};

/// Each list is sorted by name.
#[derive(Default)]
pub(super) struct Groups {
    pub(super) consumer: Vec<Group>,
    pub(super) share: Vec<Group>,
    pub(super) streams: Vec<Group>,
}

pub(super) struct Group {
    name: String,
    state: String,
    /// `None` if the group has no offsets.
    lag: Option<i64>,
    topics: BTreeSet<String>,
    /// `None` for a consumer group, and if they read a topic that the user may not describe.
    members: Option<Vec<GroupMember>>,
    /// Of a streams group, in the order of its members.
    tasks: Vec<Tasks>,
    in_flight: Option<RecordsInFlight>,
}

impl Groups {
    /// A group that is deleted meanwhile has no offsets and no members.
    pub(super) async fn ask(admin: &Admin, topics: &[Topic]) -> anyhow::Result<Groups> {
        let mut listings = admin.list_groups(&[], &[]).await?;
        listings.sort_by(|a, b| a.group.cmp(&b.group));
        let has_share_group = listings.iter().any(GroupListing::is_share_group);
        let in_flight = if has_share_group { admin.records_in_flight().await? } else { BTreeMap::new() };

        let mut groups = Groups::default();
        for listing in &listings {
            if listing.is_share_group() {
                let offsets = admin.share_group_offsets(&listing.group).await?.unwrap_or_default();
                groups.share.push(Group {
                    members: admin.describe_share_group(&listing.group).await?.ok().map(|group| group.members),
                    in_flight: in_flight.get(&listing.group).and_then(|all| RecordsInFlight::total(all.values())),
                    ..Group::new(listing, offsets.iter().map(|(at, offset)| (at, offset.and_then(|offset| offset.lag))))
                });
            } else if listing.is_streams_group() {
                let mut group = Group::with_commits(admin, listing, topics).await?;
                if let Ok(described) = admin.describe_streams_group(&listing.group).await? {
                    group.topics.extend(described.subtopologies.iter().flat_map(|part| part.read_topics()).cloned());
                    group.members = Some(described.group.members);
                    group.tasks = described.members.into_iter().map(|member| member.tasks).collect();
                }
                groups.streams.push(group);
            } else if matches!(&*listing.protocol, "" | "consumer") {
                groups.consumer.push(Group::with_commits(admin, listing, topics).await?);
            }
        }
        Ok(groups)
    }

    pub(super) fn print(&self) {
        if self.consumer.is_empty() {
            print_line("No consumer groups");
        } else {
            print_table(&["GROUP", "STATE", "LAG", "TOPICS"], &self.consumer, |_| Vec::new());
        }
        if !self.share.is_empty() {
            print_line("");
            let headers =
                ["SHARE GROUP", "STATE", "LAG", "MEMBERS", "IN FLIGHT", "ACQUIRED", "DELIVERY COUNTS", "TOPICS"];
            print_table(&headers, &self.share, Group::share_cells);
        }
        if !self.streams.is_empty() {
            print_line("");
            let headers = ["STREAMS GROUP", "STATE", "LAG", "MEMBERS", "ACTIVE TASKS", "STANDBY TASKS", "TOPICS"];
            print_table(&headers, &self.streams, Group::streams_cells);
        }
    }
}

fn number(value: Option<impl ToString>) -> Cell {
    Cell::number(value.map_or_else(|| "-".to_owned(), |value| value.to_string()))
}

/// `more` gives the cells between the lag and the topics.
fn print_table(headers: &[&str], groups: &[Group], more: fn(&Group) -> Vec<Cell>) {
    let row = |group: &Group| {
        let first = vec![Cell::text(&group.name), Cell::text(&group.state), number(group.lag)];
        [first, more(group), vec![Cell::text(Vec::from_iter(group.topics.iter().cloned()).join(", "))]].concat()
    };
    table(headers, &groups.iter().map(row).collect::<Vec<_>>());
}

impl Group {
    fn new<'a>(listing: &GroupListing, lags: impl Iterator<Item = (&'a TopicPartition, Option<i64>)> + Clone) -> Group {
        Group {
            name: listing.group.clone(),
            state: listing.state.clone(),
            lag: lags.clone().filter_map(|(_, lag)| lag).reduce(i64::saturating_add),
            topics: lags.map(|(at, _)| at.topic.to_string()).collect(),
            members: None,
            tasks: Vec::new(),
            in_flight: None,
        }
    }

    async fn with_commits(admin: &Admin, listing: &GroupListing, topics: &[Topic]) -> anyhow::Result<Group> {
        let end = |at: &TopicPartition| {
            let topic = topics.iter().find(|topic| *topic.name == *at.topic)?;
            topic.partitions.iter().find(|partition| partition.number == at.partition)?.end
        };
        let committed = admin.group_offsets(&listing.group).await?.unwrap_or_default();
        Ok(Group::new(listing, committed.iter().map(|(at, commit)| (at, end(at).map(|end| end - commit.offset)))))
    }

    fn share_cells(&self) -> Vec<Cell> {
        let in_flight = self.in_flight.as_ref();
        let counts = (1..).zip(in_flight.into_iter().flat_map(|all| &all.by_delivery_count));
        let counts: Vec<_> =
            counts.filter(|(_, records)| **records > 0).map(|(count, records)| format!("{count}:{records}")).collect();
        vec![
            number(self.members.as_ref().map(Vec::len)),
            number(in_flight.map(|all| all.records)),
            number(in_flight.map(|all| all.acquired)),
            Cell::text(if counts.is_empty() { "-".to_owned() } else { counts.join(" ") }),
        ]
    }

    fn streams_cells(&self) -> Vec<Cell> {
        let active = self.tasks.iter().map(|tasks| Tasks::ids(&tasks.active).len()).sum();
        let standby = self.tasks.iter().map(|tasks| Tasks::ids(&tasks.standby).len()).sum();
        let members = self.members.as_ref().map(Vec::len);
        vec![number(members), number(members.and(Some::<usize>(active))), number(members.and(Some::<usize>(standby)))]
    }

    pub(super) fn to_json(&self) -> Value {
        json!({"group": self.name, "state": self.state, "lag": self.lag, "topics": self.topics})
    }

    pub(super) fn share_to_json(&self) -> Value {
        let (mut group, in_flight) = (self.with_members_to_json(), self.in_flight.as_ref());
        group["inFlight"] = json!(in_flight.map(|all| all.records));
        group["acquired"] = json!(in_flight.map(|all| all.acquired));
        group["deliveryCounts"] = json!(in_flight.map(|all| &all.by_delivery_count));
        group
    }

    pub(super) fn with_members_to_json(&self) -> Value {
        let member = |(index, member): (usize, &GroupMember)| {
            let partitions = member.assignment.iter().map(|at| json!({"topic": *at.topic, "partition": at.partition}));
            let mut value = json!({"id": member.member_id, "clientId": member.client_id,
                "host": member.client_host.trim_start_matches('/'), "partitions": partitions.collect::<Vec<_>>()});
            if let Some(Tasks { active, standby, warmup, .. }) = self.tasks.get(index) {
                value["tasks"] =
                    json!({"active": Tasks::ids(active), "standby": Tasks::ids(standby), "warmup": Tasks::ids(warmup)});
            }
            value
        };
        let mut group = self.to_json();
        group["members"] =
            json!(self.members.as_ref().map(|all| all.iter().enumerate().map(member).collect::<Vec<_>>()));
        group
    }
}
