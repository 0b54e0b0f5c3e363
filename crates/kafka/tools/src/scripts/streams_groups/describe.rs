//! `--describe`: the lag of the active tasks, members, state.

use std::collections::BTreeSet;

use andiron_client::admin::{CommittedOffset, GroupDescription, StreamsGroupDescription, Tasks};
use andiron_client::{Admin, Isolation, TopicPartition};
use andiron_java::hash::{hash_order, partition_hash};
use serde_json::{Value, json};

use super::{description, selected_groups, topology};
use crate::args::options::ParsedArgs;
use crate::failure::{JavaException, ToolExit};
use crate::print::{Rows, print_line};
use crate::scripts::group_tools::cells::{fixed, growing, json_state, or_missing, table};
use crate::scripts::group_tools::error;

pub(super) async fn describe(opts: &ParsedArgs, admin: &Admin) -> Result<(), ToolExit> {
    let groups = if opts.has("group") { opts.all("group").to_vec() } else { selected_groups(opts, admin).await? };
    let (mut rows, verbose, mut outcome) = (Rows::default(), opts.has("verbose"), Ok(()));
    for id in &groups {
        if opts.has("topology") {
            let described = admin.describe_streams_topology(id).await.map_err(JavaException::execution)?;
            let text = topology::format(id, &described.map_err(JavaException::execution)?);
            outcome = outcome.and(text.as_ref().map(drop).map_err(|_| ToolExit::Exit(1)));
            if opts.json() {
                rows.row([("group", json!(id)), ("topology", json!(text.as_ref().ok())), ("error", json!(text.err()))]);
            } else {
                text.map_or_else(error, print_line);
            }
            continue;
        }

        let group = description(admin, id).await?;
        if opts.has("members") {
            if opts.json() { json_members(&mut rows, &group) } else { print_members(&group, verbose) }
        } else if opts.has("state") {
            if opts.json() { json_state(&mut rows, &group.group) } else { print_state(&group.group, verbose) }
        } else if !group.members.is_empty() {
            let lags = lags(admin, &group.group).await?;
            if opts.json() { json_lags(&mut rows, id, &lags) } else { print_lags(id, &lags, verbose) }
        }
    }
    if opts.json() {
        rows.print();
    }
    outcome
}

/// A partition that an active task reads.
struct Lag {
    partition: TopicPartition,
    committed: Option<CommittedOffset>,
    end: i64,
    lag: i64,
}

async fn lags(admin: &Admin, group: &GroupDescription) -> Result<Vec<Lag>, JavaException> {
    let read: BTreeSet<_> = group.members.iter().flat_map(|member| member.assignment.iter().cloned()).collect();
    let read = hash_order(Vec::from_iter(read), |p| partition_hash(&p.topic, p.partition));
    let ranges = admin.client().offset_ranges(&read, Isolation::ReadUncommitted).await;
    let mut offsets = admin.group_offsets(&group.group).await??;
    let lags = read.into_iter().zip(ranges.map_err(JavaException::execution)?).map(|(partition, range)| {
        let committed = offsets.remove(&partition);
        let lag = range.end - committed.as_ref().map_or(range.start, |committed| committed.offset);
        Lag { partition, committed, end: range.end, lag }
    });
    Ok(lags.collect())
}

fn print_lags(group: &str, lags: &[Lag], verbose: bool) {
    let columns = [
        growing("GROUP", 15),
        growing("TOPIC", 15),
        fixed("PARTITION", 10),
        fixed("CURRENT-OFFSET", 15).shown_if(verbose),
        fixed("LEADER-EPOCH", 15).shown_if(verbose),
        fixed("LOG-END-OFFSET", 15).shown_if(verbose),
        fixed("OFFSET-LAG", if verbose { 15 } else { 0 }),
    ];
    let row = |Lag { partition, committed, end, lag }: &Lag| {
        [
            group.to_owned(),
            partition.topic.to_string(),
            partition.partition.to_string(),
            or_missing(committed.as_ref().map(|committed| committed.offset)),
            or_missing(committed.as_ref().and_then(|committed| committed.leader_epoch)),
            end.to_string(),
            lag.to_string(),
        ]
    };
    table(columns, lags.iter().map(row));
}

fn json_lags(rows: &mut Rows, group: &str, lags: &[Lag]) {
    for Lag { partition, committed, end, lag } in lags {
        rows.row([
            ("group", json!(group)),
            ("topic", json!(*partition.topic)),
            ("partition", json!(partition.partition)),
            ("leaderEpoch", json!(committed.as_ref().and_then(|committed| committed.leader_epoch))),
            ("currentOffset", json!(committed.as_ref().map(|committed| committed.offset))),
            ("logEndOffset", json!(end)),
            ("lag", json!(lag)),
        ]);
    }
}

/// `ACTIVE: 0:[0,1]; 1:[0]; STANDBY: 0:[2]; `
fn tasks_cell(prefix: &str, tasks: &Tasks) -> String {
    let mut text = String::new();
    for (role, tasks) in [("ACTIVE", &tasks.active), ("STANDBY", &tasks.standby), ("WARMUP", &tasks.warmup)] {
        if !tasks.is_empty() {
            text += &format!("{prefix}{role}: ");
        }
        for (subtopology, partitions) in tasks {
            let partitions: Vec<String> = partitions.iter().map(i32::to_string).collect();
            text += &format!("{subtopology}:[{}]; ", partitions.join(","));
        }
    }
    text
}

fn print_members(streams: &StreamsGroupDescription, verbose: bool) {
    let columns = [
        growing("GROUP", 15),
        fixed("TARGET-ASSIGNMENT-EPOCH", 25).shown_if(verbose),
        fixed("TOPOLOGY-EPOCH", 14).shown_if(verbose),
        growing("MEMBER", 15),
        fixed("MEMBER-PROTOCOL", 15).shown_if(verbose),
        fixed("MEMBER-EPOCH", 15).shown_if(verbose),
        growing("PROCESS", 15),
        growing("CLIENT-ID", 15),
        fixed("ASSIGNMENTS", 0),
    ];
    let group = &streams.group;
    let rows = group.members.iter().zip(&streams.members).map(|(member, own)| {
        let target = if verbose { tasks_cell("TARGET-", &own.target_tasks) } else { String::new() };
        [
            group.group.clone(),
            or_missing(group.target_assignment_epoch),
            or_missing(streams.topology_epoch),
            member.member_id.clone(),
            if member.upgraded == Some(false) { "classic" } else { "streams" }.to_owned(),
            or_missing(member.epoch),
            own.process_id.clone(),
            member.client_id.clone(),
            tasks_cell("", &own.tasks) + &target,
        ]
    });
    if !group.members.is_empty() {
        table(columns, rows);
    }
}

fn json_members(rows: &mut Rows, streams: &StreamsGroupDescription) {
    let ids = |tasks: &[(String, Vec<i32>)]| -> Value {
        tasks.iter().map(|(id, partitions)| json!({"subtopology": id, "partitions": partitions})).collect()
    };
    let roles =
        |all: &Tasks| json!({"active": ids(&all.active), "standby": ids(&all.standby), "warmup": ids(&all.warmup)});
    for (member, own) in streams.group.members.iter().zip(&streams.members) {
        rows.row([
            ("group", json!(streams.group.group)),
            ("member", json!(member.member_id)),
            ("process", json!(own.process_id)),
            ("clientId", json!(member.client_id)),
            ("memberEpoch", json!(member.epoch)),
            ("tasks", roles(&own.tasks)),
            ("targetTasks", roles(&own.target_tasks)),
        ]);
    }
}

fn print_state(group: &GroupDescription, verbose: bool) {
    if group.state == "Empty" {
        error(format_args!("Streams group '{}' has no active members.", group.group));
    }
    let columns = [
        growing("GROUP", 15),
        growing("COORDINATOR (ID)", 25),
        growing("ASSIGNOR", 15),
        fixed("STATE", 25),
        fixed("GROUP-EPOCH", 15).shown_if(verbose),
        fixed("TARGET-ASSIGNMENT-EPOCH", 25).shown_if(verbose),
        fixed("#MEMBERS", 0),
    ];
    let row = [
        group.group.clone(),
        format!("{} ({})", group.coordinator.address, group.coordinator.id),
        group.assignor.clone(),
        group.state.clone(),
        or_missing(group.epoch),
        or_missing(group.target_assignment_epoch),
        group.members.len().to_string(),
    ];
    table(columns, [row]);
}
