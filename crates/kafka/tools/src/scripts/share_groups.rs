//! `kafka-share-groups` (`org.apache.kafka.tools.consumer.group.ShareGroupCommand`). As in Java, most errors from the
//! cluster go to standard output with exit code 0.

use std::collections::BTreeSet;

use andiron_client::admin::{GroupDescription, GroupMember, Refusal, ShareOffsets};
use andiron_client::{Admin, TopicPartition};
use andiron_java::hash::{hash_order, partition_hash};
use andiron_protocol::error::ErrorCode;
use serde_json::json;

use super::group_tools::cells::{assignment, fixed, growing, json_members, json_state, or_missing, table};
use super::group_tools::delete::{self, Deletion};
use super::group_tools::reset::{self, Plan};
use super::group_tools::{
    check_describe, connect, end, error, exclusive, flags, groups_of, named_groups, partitions, print_list,
    require_one, states, usage,
};
use crate::args::options::{ParsedArgs, ToolSpec, flag, value};
use crate::clients::session::block_on;
use crate::failure::{JavaException, ToolExit};
use crate::print::{Rows, print_error, print_line};

const STATES: &[&str] = &["Stable", "Dead", "Empty"];
const SCOPES: &[&str] = &["topic", "all-topics", "from-file"];
const SCENARIOS: &[&str] = &["to-offset", "to-datetime", "to-earliest", "to-latest", "to-current", "from-file"];

pub(super) const SPEC: ToolSpec = ToolSpec {
    tool: "kafka-share-groups",
    about: "This tool helps to list, describe, delete and manage the offsets of share groups.",
    json: true,
    flags: &[
        value("bootstrap-server", "host:port,...", "Brokers to connect to. Required."),
        flags::COMMAND_CONFIG,
        flags::TIMEOUT,
        flag("list", "List share groups."),
        flag("describe", "Show groups: their start offsets and lag, their members or their state."),
        flag("delete", "Delete groups."),
        flag("reset-offsets", "Plan new start offsets for a group without members, and set them with --execute."),
        flag("delete-offsets", "Delete a group's offsets of topics."),
        flags::GROUP,
        flags::ALL_GROUPS,
        value("topic", "topic[:0,1]", "A topic, or with --reset-offsets some of its partitions; may be repeated."),
        flag("all-topics", "All topics that the group has offsets of."),
        flags::MEMBERS,
        flags::OFFSETS,
        flags::STATE,
        flags::VERBOSE,
        flags::DRY_RUN,
        flags::EXECUTE,
        flags::EXPORT,
        flags::TO_OFFSET,
        flags::FROM_FILE,
        flags::TO_DATETIME,
        flags::TO_EARLIEST,
        flags::TO_LATEST,
        flags::TO_CURRENT,
    ],
};

pub(super) fn run(args: &[String]) -> u8 {
    let opts = match SPEC.parse(args) {
        Ok(opts) => opts,
        Err(exception) => return SPEC.end(Err(exception.into()), JavaException::report_uncaught),
    };
    match check(&opts) {
        Ok(()) => end(&SPEC, act(&opts), "share"),
        failed => SPEC.end(failed, |exception| SPEC.usage(exception.text())),
    }
}

fn check(opts: &ParsedArgs) -> Result<(), ToolExit> {
    SPEC.handle_help_and_version(opts)?;
    opts.require(&["bootstrap-server"])?;
    check_describe(opts, &["members", "offsets", "state"])?;
    if opts.has("delete") {
        match opts.count(&["group", "all-groups"]) {
            0 => return Err(usage("Option [delete] takes the options [group] or [all-groups].")),
            2 => return Err(usage("Option [delete] takes either [group] or [all-groups], not both.")),
            _ if opts.any(&["topic", "all-topics"]) => {
                return Err(usage("Option [delete] does not take the options [topic] or [all-topics]."));
            }
            _ => {}
        }
    }
    if opts.has("delete-offsets") && !(opts.has("group") && opts.has("topic")) {
        return Err(usage("Option [delete-offsets] takes the following options: [group], [topic]"));
    }
    if opts.has("reset-offsets") {
        reset::check_mode(opts, true)?;
        if !opts.has("group") {
            return Err(usage("Option [reset-offsets] takes the option: [group]"));
        }
        for names in [SCOPES, SCENARIOS] {
            require_one(opts, "reset-offsets", names)?;
            exclusive(opts, names)?;
        }
    }
    opts.forbid("group", &["all-groups", "list"])?;
    opts.forbid("topic", &["list", "describe", "delete"])?;
    if opts.count(&["list", "describe", "delete", "reset-offsets", "delete-offsets"]) != 1 {
        return Err(usage(
            "Command must include exactly one action: --list, --describe, --delete, --reset-offsets, --delete-offsets.",
        ));
    }
    Ok(())
}

fn act(opts: &ParsedArgs) -> Result<(), ToolExit> {
    let admin = connect(opts)?;
    block_on(async {
        if opts.has("list") {
            let groups = groups_of(&admin, "Share", &states(opts, STATES)?).await;
            let wrap = if opts.has("state") { JavaException::execution } else { JavaException::from };
            print_list(opts, groups.map_err(wrap)?);
            Ok(())
        } else if opts.has("describe") {
            describe(opts, &admin).await
        } else if opts.has("delete") {
            delete(opts, &admin).await
        } else if opts.has("reset-offsets") {
            reset(opts, &admin).await
        } else {
            delete_offsets(opts, &admin).await
        }
    })?
}

async fn selected_groups(opts: &ParsedArgs, admin: &Admin) -> Result<Vec<String>, JavaException> {
    if !opts.has("all-groups") {
        return Ok(named_groups(opts));
    }
    Ok(groups_of(admin, "Share", &[]).await?.into_iter().map(|listing| listing.group).collect())
}

async fn offsets(admin: &Admin, group: &str) -> Result<ShareOffsets, JavaException> {
    Ok(admin.share_group_offsets(group).await??)
}

async fn describe(opts: &ParsedArgs, admin: &Admin) -> Result<(), ToolExit> {
    let mut groups = Vec::new();
    for group in selected_groups(opts, admin).await? {
        let described = admin.describe_share_group(&group).await.map_err(JavaException::execution)?;
        groups.push(described.map_err(JavaException::execution)?);
    }
    groups.sort_by(|a, b| a.group.cmp(&b.group));

    let (mut rows, verbose) = (Rows::default(), opts.has("verbose"));
    for group in &groups {
        if opts.has("members") {
            if opts.json() { json_members(&mut rows, group) } else { print_members(group, verbose) }
        } else if opts.has("state") {
            if opts.json() { json_state(&mut rows, group) } else { print_state(group, verbose) }
        } else {
            let (id, offsets) = (&group.group, offsets(admin, &group.group).await?);
            if opts.json() { json_offsets(&mut rows, id, &offsets) } else { print_offsets(id, &offsets, verbose) }
        }
    }
    if opts.json() {
        rows.print();
    }
    Ok(())
}

fn print_offsets(group: &str, offsets: &ShareOffsets, verbose: bool) {
    if offsets.is_empty() {
        return print_line(format_args!("\nShare group '{group}' has no offset information."));
    }
    let columns = [
        growing("GROUP", 15),
        growing("TOPIC", 15),
        fixed("PARTITION", 10),
        fixed("LEADER-EPOCH", 13).shown_if(verbose),
        fixed("START-OFFSET", 13),
        fixed("LAG", 0),
    ];
    let rows = offsets.iter().map(|(partition, offset)| {
        [
            group.to_owned(),
            partition.topic.to_string(),
            partition.partition.to_string(),
            or_missing(offset.and_then(|offset| offset.leader_epoch)),
            or_missing(offset.map(|offset| offset.start_offset)),
            or_missing(offset.and_then(|offset| offset.lag)),
        ]
    });
    print_line("");
    table(columns, rows);
}

fn json_offsets(rows: &mut Rows, group: &str, offsets: &ShareOffsets) {
    for (partition, offset) in offsets {
        rows.row([
            ("group", json!(group)),
            ("topic", json!(*partition.topic)),
            ("partition", json!(partition.partition)),
            ("leaderEpoch", json!(offset.and_then(|offset| offset.leader_epoch))),
            ("startOffset", json!(offset.map(|offset| offset.start_offset))),
            ("lag", json!(offset.and_then(|offset| offset.lag))),
        ]);
    }
}

fn report_empty(group: &GroupDescription) {
    if group.state == "Empty" {
        print_error(format_args!("\nShare group '{}' has no active members.", group.group));
    }
}

fn print_state(group: &GroupDescription, verbose: bool) {
    report_empty(group);
    let columns = [
        growing("GROUP", 15),
        growing("COORDINATOR (ID)", 25),
        fixed("STATE", 15),
        fixed("GROUP-EPOCH", 12).shown_if(verbose),
        fixed("ASSIGNMENT-EPOCH", 17).shown_if(verbose),
        fixed("#MEMBERS", 0),
    ];
    let row = [
        group.group.clone(),
        format!("{}  ({})", group.coordinator.address, group.coordinator.id),
        group.state.clone(),
        or_missing(group.epoch),
        or_missing(group.target_assignment_epoch),
        group.members.len().to_string(),
    ];
    print_line("");
    table(columns, [row]);
}

fn print_members(group: &GroupDescription, verbose: bool) {
    report_empty(group);
    let columns = [
        growing("GROUP", 15),
        growing("CONSUMER-ID", 15),
        growing("HOST", 15),
        growing("CLIENT-ID", 15),
        fixed("#PARTITIONS", 12),
        fixed("MEMBER-EPOCH", 13).shown_if(verbose),
        fixed("ASSIGNMENT", 0),
    ];
    let row = |member: &GroupMember| {
        [
            group.group.clone(),
            member.member_id.clone(),
            member.client_host.clone(),
            member.client_id.clone(),
            member.assignment.len().to_string(),
            or_missing(member.epoch),
            if member.assignment.is_empty() { String::new() } else { assignment(&member.assignment) },
        ]
    };
    let rows: BTreeSet<_> = group.members.iter().map(row).collect();
    if !rows.is_empty() {
        print_line("");
        table(columns, rows);
    }
}

async fn delete(opts: &ParsedArgs, admin: &Admin) -> Result<(), ToolExit> {
    let (groups, listed) = (selected_groups(opts, admin).await?, groups_of(admin, "Share", &[]).await?);
    let unlisted = |group: &str| (ErrorCode::GroupIdNotFound, format!("Group '{group}' is not a share group.")).into();
    let mut deletion = Deletion::default();
    for group in deletion.check(groups, ("Share", &listed), unlisted) {
        deletion.delete(admin, group).await;
    }
    deletion.print(opts, "share", "");
    Ok(())
}

async fn delete_offsets(opts: &ParsedArgs, admin: &Admin) -> Result<(), ToolExit> {
    let group = opts.one("group")?.unwrap_or_default();
    let topics = Vec::from_iter(BTreeSet::from_iter(opts.all("topic").iter().cloned()));
    let outcomes = admin.delete_share_group_offsets(group, &topics).await?;
    let failure = |topic: &String| match &outcomes {
        Ok(outcomes) => outcomes.iter().find(|each| each.resource == *topic).and_then(|each| each.result.clone().err()),
        Err(refusal) => Some(refusal.clone()),
    };
    let reason = |topic: &String| failure(topic).map(|refusal| JavaException::from(refusal).text().to_owned());

    if opts.json() {
        let mut rows = Rows::default();
        topics.iter().for_each(|topic| rows.row([("topic", json!(topic)), ("error", json!(reason(topic)))]));
        rows.print();
        return Ok(());
    }
    if let Some((code, message)) = topics.iter().find_map(failure) {
        let exception = JavaException::from_code(code, &message);
        match code {
            ErrorCode::InvalidGroupId
            | ErrorCode::GroupIdNotFound
            | ErrorCode::GroupAuthorizationFailed
            | ErrorCode::NonEmptyGroup => error(exception.text()),
            ErrorCode::TopicAuthorizationFailed | ErrorCode::UnknownTopicOrPartition => {}
            _ => error(format_args!("Encounter some unknown error: {exception}")),
        }
    }
    print_line("");
    let rows = topics.iter().map(|topic| [topic.clone(), delete::status(reason(topic).as_deref())]);
    table([growing("TOPIC", 15), fixed("STATUS", 0)], rows);
    Ok(())
}

async fn reset(opts: &ParsedArgs, admin: &Admin) -> Result<(), ToolExit> {
    let group = opts.one("group")?.unwrap_or_default();
    let refusal = match admin.describe_share_group(group).await {
        Ok(Ok(found)) if found.state != "Empty" => Some(format!("Share group '{group}' is not empty.")),
        Ok(Ok(_) | Err((ErrorCode::GroupIdNotFound, _))) => None,
        Ok(Err(refusal)) => Some(JavaException::from(refusal).text().to_owned()),
        Err(error) => Some(JavaException::from(error).text().to_owned()),
    };
    if let Some(message) = refusal {
        print_error(message);
        return Err(ToolExit::Exit(1));
    }

    let scope = if opts.has("topic") {
        partitions::of_topics(admin, opts.all("topic")).await?
    } else {
        offsets(admin, group).await?.into_iter().map(|(partition, _)| partition).collect()
    };
    let current = async {
        let offsets = offsets(admin, group).await?.into_iter();
        Ok(offsets.filter_map(|(partition, offset)| Some((partition, offset?.start_offset))).collect::<Plan>())
    };
    let plan = reset::plan(opts, admin, group, scope, current).await?;
    if opts.has("execute") && !plan.is_empty() {
        alter(admin, group, &plan).await?;
    }
    reset::print(opts, Vec::from_iter((!plan.is_empty()).then(|| (group.to_owned(), plan))), reset::COLUMNS);
    Ok(())
}

async fn alter(admin: &Admin, group: &str, plan: &Plan) -> Result<(), JavaException> {
    let failed: Vec<(TopicPartition, Refusal)> = match admin.alter_share_group_offsets(group, plan).await? {
        Ok(outcomes) => outcomes.into_iter().filter_map(|each| Some((each.resource, each.result.err()?))).collect(),
        Err(refusal) => plan.iter().map(|(partition, _)| (partition.clone(), refusal.clone())).collect(),
    };
    let failed = hash_order(failed, |(p, _)| partition_hash(&p.topic, p.partition));
    let Some((_, refusal)) = failed.first() else { return Ok(()) };
    let names: Vec<String> = failed.iter().map(|(partition, _)| partition.to_string()).collect();
    let first = JavaException::from(refusal.clone());
    let message =
        format!("{} Failed altering group offsets for the following partitions: [{}]", first.text(), names.join(", "));
    Err(JavaException::new(first.class, message))
}
