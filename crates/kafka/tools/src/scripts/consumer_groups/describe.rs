//! `--describe`: offsets with their lag, members, state.

use std::collections::BTreeMap;

use andiron_client::admin::{GroupDescription, GroupMember};
use andiron_client::{Admin, OffsetSpec, TopicPartition};
use serde_json::json;

use super::selected_groups;
use crate::args::options::ParsedArgs;
use crate::failure::{JavaException, ToolExit};
use crate::print::{Rows, pad, print_error, print_line, write};
use crate::scripts::group_tools::cells::{MISSING, assignment, json_members, json_state, or_missing, widest};
use crate::scripts::group_tools::{error, partitions};

pub(super) async fn describe(opts: &ParsedArgs, admin: &Admin) -> Result<(), ToolExit> {
    let groups = selected_groups(opts, admin).await?;
    let mut described: BTreeMap<String, GroupDescription> = BTreeMap::new();
    for (group, found) in groups.iter().zip(admin.describe_groups(&groups).await?) {
        let found = found.map_err(JavaException::execution)?;
        if !(found.protocol_type.is_empty() || found.protocol_type == "consumer") {
            let message = format!("GroupId {group} is not a consumer group ({}).", found.protocol_type);
            return Err(JavaException::illegal_argument(message).in_execution_exception().into());
        }
        described.insert(group.clone(), found);
    }

    let mut rows = Rows::default();
    let verbose = opts.has("verbose");
    for group in described.values() {
        if opts.has("members") {
            if opts.json() { json_members(&mut rows, group) } else { members(group, verbose)? }
        } else if opts.has("state") {
            if opts.json() { json_state(&mut rows, group) } else { state(group, verbose)? }
        } else {
            let lines = offset_lines(admin, group).await?;
            if opts.json() { json_offsets(&mut rows, &lines) } else { offsets(group, &lines, verbose)? }
        }
    }

    if opts.json() {
        rows.print();
    }
    Ok(())
}

/// Prints the notice for a group's state, and returns whether its `count` rows should be printed.
fn report_state(group: &GroupDescription, count: usize) -> Result<bool, JavaException> {
    let id = &group.group;
    match group.state.as_str() {
        "Dead" => error(format_args!("Consumer group '{id}' does not exist.")),
        "Empty" => print_error(format_args!("\nConsumer group '{id}' has no active members.")),
        "PreparingRebalance" | "CompletingRebalance" | "Assigning" | "Reconciling" => {
            print_error(format_args!("\nWarning: Consumer group '{id}' is rebalancing."));
        }
        "Stable" => {}
        other => {
            let message = format!("Expected a valid consumer group state, but found '{other}'.");
            return Err(JavaException::new("org.apache.kafka.common.KafkaException", message));
        }
    }
    Ok(group.state != "Dead" && count > 0)
}

/// One row of the offsets table.
struct Line<'a> {
    group: &'a str,
    partition: TopicPartition,
    epoch: Option<i32>,
    offset: Option<i64>,
    end: Option<i64>,
    member: Option<&'a GroupMember>,
}

impl Line<'_> {
    fn lag(&self) -> Option<i64> {
        Some(self.end? - self.offset?)
    }
}

async fn offset_lines<'a>(admin: &Admin, group: &'a GroupDescription) -> Result<Vec<Line<'a>>, ToolExit> {
    let committed =
        admin.group_offsets(&group.group).await.map_err(|error| JavaException::from(error).in_runtime_exception())?;
    let committed = committed.map_err(|refusal| JavaException::from(refusal).in_runtime_exception())?;
    let mut members: Vec<&GroupMember> = group.members.iter().filter(|member| !member.assignment.is_empty()).collect();
    members.sort_by_key(|member| std::cmp::Reverse(member.assignment.len()));
    let assigned = |partition: &TopicPartition| members.iter().any(|member| member.assignment.contains(partition));
    let unassigned: Vec<TopicPartition> = committed.keys().filter(|partition| !assigned(partition)).cloned().collect();
    let by_member = members.iter().map(|member| (Some(*member), member.assignment.clone()));
    let without_member = (!unassigned.is_empty()).then_some((None, unassigned));

    let mut lines = Vec::new();
    for (member, mut assignment) in by_member.chain(without_member) {
        assignment.sort();
        let leaderless = partitions::leaderless(admin, &assignment).await?;
        let with_leader: Vec<TopicPartition> = assignment.iter().filter(|p| !leaderless.contains(p)).cloned().collect();
        let ends = partitions::offsets(admin, &with_leader, OffsetSpec::Latest).await?;
        for partition in assignment {
            let end = ends.iter().find(|(known, _)| *known == partition).and_then(|(_, end)| *end);
            let commit = committed.get(&partition);
            let (offset, epoch) = (commit.map(|c| c.offset), commit.and_then(|c| c.leader_epoch));
            lines.push(Line { group: &group.group, partition, epoch, offset, end, member });
        }
    }
    Ok(lines)
}

fn offsets(group: &GroupDescription, lines: &[Line<'_>], verbose: bool) -> Result<(), JavaException> {
    if !report_state(group, lines.len())? {
        return Ok(());
    }
    let member_cell = |line: &Line<'_>, field: fn(&GroupMember) -> &str| line.member.map_or(MISSING, field).to_owned();
    let cells = |line: &Line<'_>| {
        [
            line.group.to_owned(),
            line.partition.topic.to_string(),
            line.partition.partition.to_string(),
            or_missing(line.epoch),
            or_missing(line.offset),
            or_missing(line.end),
            or_missing(line.lag()),
            member_cell(line, |m| &m.member_id),
            member_cell(line, |m| &m.client_host),
            member_cell(line, |m| &m.client_id),
        ]
    };
    let rows: Vec<[String; 10]> = lines.iter().map(cells).collect();
    let width = |column: usize| widest(15, rows.iter().map(|row| row[column].as_str()));
    let widths = [width(0), width(1), 10, 15, 15, 15, 15, width(7), width(8)];

    let print = |row: &[String; 10]| {
        let kept = row.iter().zip(widths).enumerate().filter(|(column, _)| verbose || *column != 3);
        let cells: String = kept.map(|(_, (cell, width))| format!("{} ", pad(cell, width))).collect();
        write(format_args!("\n{cells}{}", row[9]));
    };
    print(
        &[
            "GROUP",
            "TOPIC",
            "PARTITION",
            "LEADER-EPOCH",
            "CURRENT-OFFSET",
            "LOG-END-OFFSET",
            "LAG",
            "CONSUMER-ID",
            "HOST",
            "CLIENT-ID",
        ]
        .map(str::to_owned),
    );
    rows.iter().for_each(print);
    print_line("");
    Ok(())
}

fn members(group: &GroupDescription, verbose: bool) -> Result<(), JavaException> {
    let all = &group.members;
    // Kafka's tool widens the columns and looks for static members only in a group that it prints.
    let printed: &[GroupMember] = if report_state(group, all.len())? { all } else { &[] };
    let is_static = printed.iter().any(|member| member.instance_id.as_ref().is_some_and(|id| !id.is_empty()));
    let upgraded = |is_upgraded| printed.iter().any(|member| member.upgraded == Some(is_upgraded));
    let has_both_protocols = upgraded(false) && upgraded(true);
    let target = |member: &GroupMember| assignment(member.target_assignment.as_deref().unwrap_or_default());
    let widths = [
        widest(15, printed.iter().map(|_| group.group.as_str())),
        widest(15, printed.iter().map(|member| member.member_id.as_str())),
        widest(17, printed.iter().map(|member| member.instance_id.as_deref().unwrap_or_default())),
        widest(15, printed.iter().map(|member| member.client_host.as_str())),
        widest(15, printed.iter().map(|member| member.client_id.as_str())),
        15,
        15,
        printed.iter().map(|member| assignment(&member.assignment).len()).max().unwrap_or(0).max(20),
        15,
        printed.iter().map(|member| target(member).len()).max().unwrap_or(0).max(20),
    ];

    let line = |cells: [String; 11]| {
        let mut line = String::new();
        for (column, (cell, width)) in cells.iter().zip(widths).enumerate() {
            let shown = match column {
                2 => is_static,
                6.. => verbose,
                _ => true,
            };
            if shown {
                let gap = if column == 9 && !has_both_protocols { "" } else { " " };
                line.push_str(&format!("{}{gap}", pad(cell, width)));
            }
        }
        if verbose && has_both_protocols {
            line.push_str(&cells[10]);
        }
        print_line(line);
    };
    print_line("");
    line(
        [
            "GROUP",
            "CONSUMER-ID",
            "GROUP-INSTANCE-ID",
            "HOST",
            "CLIENT-ID",
            "#PARTITIONS",
            "CURRENT-EPOCH",
            "CURRENT-ASSIGNMENT",
            "TARGET-EPOCH",
            "TARGET-ASSIGNMENT",
            "UPGRADED",
        ]
        .map(str::to_owned),
    );

    for member in all {
        line([
            group.group.clone(),
            member.member_id.clone(),
            member.instance_id.clone().unwrap_or_default(),
            member.client_host.clone(),
            member.client_id.clone(),
            member.assignment.len().to_string(),
            or_missing(member.epoch),
            assignment(&member.assignment),
            or_missing(group.target_assignment_epoch),
            target(member),
            or_missing(member.upgraded),
        ]);
    }
    Ok(())
}

fn state(group: &GroupDescription, verbose: bool) -> Result<(), JavaException> {
    if !report_state(group, 1)? {
        return Ok(());
    }
    let address = &group.coordinator.address;
    let coordinator = format!("{}:{}  ({})", address.host, address.port, group.coordinator.id);
    let assignor = if group.assignor.is_empty() { MISSING } else { &group.assignor };
    let widths = [
        widest(15, [group.group.as_str()].into_iter()),
        widest(25, [coordinator.as_str()].into_iter()),
        20,
        20,
        15,
        25,
    ];

    let line = |cells: [&str; 7]| {
        let kept = cells.iter().zip(widths).enumerate().filter(|(column, _)| verbose || *column < 4);
        let line: String = kept.map(|(_, (cell, width))| format!("{} ", pad(cell, width))).collect();
        write(format_args!("\n{line}{}", cells[6]));
    };
    line([
        "GROUP",
        "COORDINATOR (ID)",
        "ASSIGNMENT-STRATEGY",
        "STATE",
        "GROUP-EPOCH",
        "TARGET-ASSIGNMENT-EPOCH",
        "#MEMBERS",
    ]);

    let (epoch, target) = (or_missing(group.epoch), or_missing(group.target_assignment_epoch));
    let count = group.members.len().to_string();
    line([&group.group, &coordinator, assignor, &group.state, &epoch, &target, &count]);
    print_line("");
    Ok(())
}

fn json_offsets(rows: &mut Rows, lines: &[Line<'_>]) {
    for line in lines {
        rows.row([
            ("group", json!(line.group)),
            ("topic", json!(*line.partition.topic)),
            ("partition", json!(line.partition.partition)),
            ("leaderEpoch", json!(line.epoch)),
            ("currentOffset", json!(line.offset)),
            ("logEndOffset", json!(line.end)),
            ("lag", json!(line.lag())),
            ("consumerId", json!(line.member.map(|member| &member.member_id))),
            ("host", json!(line.member.map(|member| &member.client_host))),
            ("clientId", json!(line.member.map(|member| &member.client_id))),
        ]);
    }
}
