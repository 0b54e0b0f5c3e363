//! `kafka-consumer-groups` (`org.apache.kafka.tools.consumer.group.ConsumerGroupCommand`). As in Java, errors from the
//! cluster go to standard output with exit code 0; only usage errors exit with 1.

mod describe;
mod partitions;
mod plan_file;
mod re2;
mod reset;
mod when;

use std::collections::BTreeSet;

use andiron_client::admin::GroupListing;
use andiron_client::{Admin, TopicPartition};
use andiron_java::hash::{hash_order, in_hash_order, string_hash};
use andiron_protocol::error::ErrorCode;
use andiron_protocol::error::exceptions;
use serde_json::json;

use crate::args::options::{ParsedArgs, ToolSpec, flag, maybe_value, value};
use crate::clients::session::{PARTITIONS_PER_RESPONSE, admin, block_on, command_config, with};
use crate::failure::{ILLEGAL_ARGUMENT, JavaException, ToolExit};
use crate::print::{Rows, pad, print_error, print_line, write};

/// The cell for a missing value.
const MISSING: &str = "-";
const TIMEOUT_MS: i64 = 30_000;
const ACTIONS: &[&str] = &["list", "describe", "delete", "reset-offsets", "delete-offsets", "validate-regex"];
const SCENARIOS: &[&str] =
    &["to-offset", "to-datetime", "by-duration", "to-earliest", "to-latest", "to-current", "shift-by", "from-file"];
const STATES: &[&str] =
    &["PreparingRebalance", "CompletingRebalance", "Stable", "Dead", "Empty", "Assigning", "Reconciling"];

pub(super) const SPEC: ToolSpec = ToolSpec {
    tool: "kafka-consumer-groups",
    about: "This tool helps to list all consumer groups, describe a consumer group, delete consumer group info, or reset consumer group offsets.",
    json: true,
    flags: &[
        value("bootstrap-server", "host:port,...", "Brokers to connect to. Required except with --validate-regex."),
        value("command-config", "file", "Properties for the admin client."),
        value("timeout", "ms", "Timeout of each call (default: 30000)."),
        flag("list", "List consumer groups."),
        flag("describe", "Show groups: their offsets and lag, their members or their state."),
        flag("delete", "Delete groups."),
        flag("reset-offsets", "Plan new offsets for groups without members, and set them with --execute."),
        flag("delete-offsets", "Delete a group's offsets of topics."),
        value("validate-regex", "regex", "Check whether an RE2 expression is valid."),
        value("group", "group", "The group; may be repeated."),
        flag("all-groups", "All groups."),
        value("topic", "topic[:0,1]", "A topic, or some of its partitions; may be repeated."),
        flag("all-topics", "All topics that the group has offsets of."),
        flag("members", "Describe the members.").only_with(&["describe"]),
        flag("offsets", "Describe offsets and lag; the default of --describe.").only_with(&["describe"]),
        maybe_value("state", "states", "Describe the state; with --list show it, and only groups in these states.")
            .only_with(&["describe", "list"]),
        maybe_value("type", "types", "With --list show the type, and only groups of these types.").only_with(&["list"]),
        flag("verbose", "Show additional columns.").only_with(&["describe"]),
        flag("dry-run", "Show new offsets without setting them."),
        flag("execute", "Set the new offsets."),
        flag("export", "Print the new offsets as CSV."),
        value("to-offset", "offset", "Reset to this offset."),
        value("from-file", "file", "Reset to the offsets of a CSV file."),
        value("to-datetime", "YYYY-MM-DDThh:mm:ss.sss", "Reset to the first offset at or after this time."),
        value("by-duration", "PnDTnHnMnS", "Reset to the offset at this duration before now."),
        flag("to-earliest", "Reset to the earliest offset."),
        flag("to-latest", "Reset to the latest offset."),
        flag("to-current", "Reset to the current committed offset."),
        value("shift-by", "number", "Shift the offsets by this number, which may be negative."),
    ],
};

pub(super) fn run(args: &[String]) -> u8 {
    let opts = match SPEC.parse(args) {
        Ok(opts) => opts,
        Err(exception) => return SPEC.end(Err(exception.into()), JavaException::report_uncaught),
    };
    // An invalid option value is an uncaught exception during the checks, and a usage error after them.
    if let Err(exit) = check(&opts) {
        return SPEC.end(Err(exit), JavaException::report_uncaught);
    }
    match act(&opts) {
        Err(ToolExit::Exception(exception)) if exception.class == ILLEGAL_ARGUMENT => SPEC.usage(exception.text()),
        outcome => SPEC.end(outcome, |exception| {
            error(format_args!("Executing consumer group command failed due to {}", exception.text()));
            exception.print_trace();
            0
        }),
    }
}

/// `printError`, which prints to standard output.
fn error(text: impl std::fmt::Display) {
    print_line(format_args!("\nError: {text}"));
}

fn usage(text: impl Into<String>) -> ToolExit {
    ToolExit::Usage(text.into())
}

fn check(opts: &ParsedArgs) -> Result<(), ToolExit> {
    SPEC.handle_help_and_version(opts)?;
    if !opts.has("validate-regex") {
        opts.require(&["bootstrap-server"])?;
    }
    let has_groups = opts.any(&["group", "all-groups"]);
    let needs_groups =
        |action: &str| usage(format!("Option [{action}] takes one of these options: [all-groups], [group]"));
    if opts.has("describe") {
        if !has_groups {
            return Err(needs_groups("describe"));
        }
        if opts.count(&["members", "offsets", "state"]) > 1 {
            return Err(usage("Option [describe] takes at most one of these options: [members], [offsets], [state]"));
        }
        if opts.one("state")?.is_some() {
            return Err(usage("Option [describe] does not take a value for [state]"));
        }
    }

    if opts.has("delete") {
        if !has_groups {
            return Err(needs_groups("delete"));
        }
        if opts.has("topic") {
            return Err(usage("The consumer does not support topic-specific offset deletion from a consumer group."));
        }
    }

    if opts.has("delete-offsets") && !(opts.has("group") && opts.has("topic")) {
        return Err(usage("Option [delete-offsets] takes the following options: [topic], [group]"));
    }
    if opts.has("reset-offsets") {
        if opts.has("dry-run") && opts.has("execute") {
            return Err(usage("Option [reset-offsets] only accepts one of [execute] and [dry-run]"));
        }
        if !opts.any(&["dry-run", "execute"]) {
            print_error(
                "WARN: No action will be performed as the --execute option is missing. In version 5.0, this command will require either --dry-run or --execute to be specified. You should add the --dry-run option explicitly if you are scripting this command and want to keep the current default behavior without prompting.",
            );
        }
        if !has_groups {
            return Err(needs_groups("reset-offsets"));
        }
        for scenario in SCENARIOS {
            opts.forbid(scenario, SCENARIOS)?;
        }
    }
    opts.forbid("group", &["all-groups"])?;
    opts.forbid("group", &["list"])?;
    opts.forbid("topic", &["list", "describe"])
}

fn act(opts: &ParsedArgs) -> Result<(), ToolExit> {
    if opts.count(ACTIONS) != 1 {
        let actions: Vec<String> = ACTIONS.iter().map(|action| format!("--{action}")).collect();
        return Err(usage(format!("Command must include exactly one action: {}", actions.join(", "))));
    }
    if let Some(regex) = opts.one("validate-regex")? {
        match re2::syntax_error(regex) {
            None => print_line(format_args!("The regular expression `{regex}` is valid.")),
            Some(message) => print_line(format_args!("The regular expression `{regex}` is invalid: {message}.")),
        }
        return Ok(());
    }

    let timeout = opts.long("timeout")?.unwrap_or(TIMEOUT_MS);
    let servers = opts.one("bootstrap-server")?.unwrap_or_default();
    let properties = with(
        command_config(opts).map_err(|e| e.wrapped_in("java.lang.RuntimeException"))?,
        "bootstrap.servers",
        servers,
    );
    let admin = admin(with(properties, "default.api.timeout.ms", &timeout.to_string()))?;
    block_on(async {
        if opts.has("list") {
            list(opts, &admin).await
        } else if opts.has("describe") {
            describe::describe(opts, &admin).await
        } else if opts.has("delete") {
            delete(opts, &admin).await
        } else if opts.has("reset-offsets") {
            reset::reset(opts, &admin).await
        } else {
            delete_offsets(opts, &admin).await
        }
    })?
}

/// Lists the consumer groups of both protocols, and the groups that only commit offsets.
async fn list_groups(admin: &Admin, states: &[String], types: &[String]) -> Result<Vec<GroupListing>, JavaException> {
    let both = ["Classic".to_owned(), "Consumer".to_owned()];
    let types = if types.is_empty() { &both[..] } else { types };
    let groups = admin.list_groups(states, types).await.map_err(JavaException::execution)?;
    let groups = groups.into_iter().filter(|group| group.protocol == "consumer" || group.protocol.is_empty());
    Ok(hash_order(groups.collect(), |group| string_hash(&group.group)))
}

/// The groups that the options select, without duplicates.
async fn selected_groups(opts: &ParsedArgs, admin: &Admin) -> Result<Vec<String>, JavaException> {
    if opts.has("all-groups") {
        let groups = list_groups(admin, &[], &[])
            .await
            .map_err(|exception| exception.wrapped_in("java.lang.RuntimeException"))?;
        return Ok(groups.into_iter().map(|group| group.group).collect());
    }
    let unique: BTreeSet<&String> = opts.all("group").iter().collect();
    Ok(in_hash_order(unique.into_iter().cloned().collect()))
}

fn split_list(text: Option<&str>) -> Vec<String> {
    text.unwrap_or_default().split(',').map(|word| word.trim().to_owned()).filter(|_| text != Some("")).collect()
}

fn states(opts: &ParsedArgs) -> Result<Vec<String>, JavaException> {
    let Some(text) = opts.one("state")?.filter(|text| !text.is_empty()) else { return Ok(Vec::new()) };
    let known = |word: &String| STATES.iter().find(|state| state.eq_ignore_ascii_case(word)).map(|s| (*s).to_owned());
    let invalid = || {
        JavaException::illegal_argument(format!("Invalid state list '{text}'. Valid states are: {}", STATES.join(", ")))
    };
    split_list(Some(text)).iter().map(|word| known(word).ok_or_else(invalid)).collect()
}

fn types(opts: &ParsedArgs) -> Result<Vec<String>, JavaException> {
    let Some(text) = opts.one("type")?.filter(|text| !text.is_empty()) else { return Ok(Vec::new()) };
    let known =
        |word: &String| ["Classic", "Consumer"].iter().find(|t| t.eq_ignore_ascii_case(word)).map(|t| (*t).to_owned());
    let invalid =
        || JavaException::illegal_argument(format!("Invalid types list '{text}'. Valid types are: Consumer, Classic"));
    split_list(Some(text)).iter().map(|word| known(word).ok_or_else(invalid)).collect()
}

async fn list(opts: &ParsedArgs, admin: &Admin) -> Result<(), ToolExit> {
    let (show_type, show_state) = (opts.has("type"), opts.has("state"));
    let groups = if show_type || show_state {
        let (types, states) = (types(opts)?, states(opts)?);
        list_groups(admin, &states, &types).await?
    } else {
        list_groups(admin, &[], &[]).await.map_err(|exception| exception.wrapped_in("java.lang.RuntimeException"))?
    };
    if opts.json() {
        let mut rows = Rows::default();
        for group in &groups {
            let (group_type, state) = (json!(super::groups::shown_type(&group.group_type)), json!(group.state));
            rows.row([("group", json!(group.group)), ("type", group_type), ("state", state)]);
        }
        rows.print();
        return Ok(());
    }

    if !(show_type || show_state) {
        groups.iter().for_each(|group| print_line(&group.group));
        return Ok(());
    }
    let width = groups.iter().map(|group| group.group.encode_utf16().count()).max().unwrap_or(0).max(15) + 10;
    let line = |group: &str, group_type: &str, state: &str| {
        let mut line = pad(group, width);
        if show_type {
            line = format!("{line} {}", pad(group_type, 20));
        }
        if show_state {
            line = format!("{line} {}", pad(state, 20));
        }
        print_line(line);
    };
    line("GROUP", "TYPE", "STATE");

    for group in &groups {
        line(&group.group, super::groups::shown_type(&group.group_type), &group.state);
    }
    Ok(())
}

async fn delete(opts: &ParsedArgs, admin: &Admin) -> Result<(), ToolExit> {
    let (mut deleted, mut failed) = (Vec::new(), Vec::new());
    for group in selected_groups(opts, admin).await? {
        match admin.delete_group(&group).await {
            Ok(Ok(())) => deleted.push(group),
            Ok(Err(refusal)) => failed.push((group, JavaException::from(refusal))),
            Err(error) => failed.push((group, JavaException::from(error))),
        }
    }

    let quoted = |groups: &[String]| groups.iter().map(|g| format!("'{g}'")).collect::<Vec<String>>().join(", ");
    if opts.json() {
        let mut rows = Rows::default();
        deleted.iter().for_each(|group| rows.row([("group", json!(group)), ("error", json!(null))]));
        failed
            .iter()
            .for_each(|(group, reason)| rows.row([("group", json!(group)), ("error", json!(reason.to_string()))]));
        rows.print();
    } else if failed.is_empty() {
        print_line(format_args!("Deletion of requested consumer groups ({}) was successful.", quoted(&deleted)));
    } else {
        error("Deletion of some consumer groups failed:");
        failed.iter().for_each(|(group, reason)| {
            print_line(format_args!("* Group '{group}' could not be deleted due to: {reason}"))
        });
        if !deleted.is_empty() {
            print_line(format_args!("\nThese consumer groups were deleted successfully: {}", quoted(&deleted)));
        }
    }
    Ok(())
}

async fn delete_offsets(opts: &ParsedArgs, admin: &Admin) -> Result<(), ToolExit> {
    let group = opts.one("group")?.unwrap_or_default();
    let mut outcomes: Vec<(TopicPartition, Option<String>)> = Vec::new();
    let (with_partitions, whole_topics): (Vec<&String>, Vec<&String>) =
        opts.all("topic").iter().partition(|topic| topic.contains(':'));
    let mut wanted = BTreeSet::new();
    for text in with_partitions {
        wanted.extend(partitions::parse(text)?);
    }

    let whole_topics: Vec<String> = whole_topics.into_iter().cloned().collect();
    for (name, topic) in admin.describe_topics(&whole_topics, PARTITIONS_PER_RESPONSE).await? {
        match topic {
            Ok(topic) => {
                wanted.extend(topic.partitions.iter().map(|p| TopicPartition::new(name.as_str(), p.partition)))
            }
            Err(refusal) => {
                let reason = JavaException::execution(refusal).text().to_owned();
                outcomes.push((TopicPartition::new(name.as_str(), -1), Some(reason)));
            }
        }
    }

    let wanted: Vec<TopicPartition> = wanted.into_iter().collect();
    let mut top_level_error = ErrorCode::None;
    match admin.delete_group_offsets(group, &wanted).await? {
        Ok(partition_errors) => {
            for (partition, code) in partition_errors {
                if !code.is_none() {
                    top_level_error = code;
                }
                outcomes.push((partition, (!code.is_none()).then(|| JavaException::from_code(code, "").to_string())));
            }
        }
        Err((code, message)) => {
            top_level_error = code;
            let reason = JavaException::from_code(code, &message).to_string();
            outcomes.extend(wanted.into_iter().map(|partition| (partition, Some(reason.clone()))));
        }
    }

    outcomes.sort_by_key(|(partition, _)| format!("{}{}", partition.topic, partition.partition));
    if opts.json() {
        let mut rows = Rows::default();
        for (partition, reason) in &outcomes {
            let number = (partition.partition >= 0).then_some(partition.partition);
            rows.row([("topic", json!(*partition.topic)), ("partition", json!(number)), ("error", json!(reason))]);
        }
        rows.print();
        return Ok(());
    }

    match top_level_error {
        ErrorCode::None => print_line(format_args!("Request succeeded for deleting offsets from group {group}.")),
        ErrorCode::InvalidGroupId
        | ErrorCode::GroupIdNotFound
        | ErrorCode::GroupAuthorizationFailed
        | ErrorCode::NonEmptyGroup => error(exceptions::message(top_level_error)),
        ErrorCode::GroupSubscribedToTopic
        | ErrorCode::TopicAuthorizationFailed
        | ErrorCode::UnknownTopicOrPartition => {
            error("Encountered some partition-level error, see the follow-up details.");
        }
        code => error(format_args!("Encountered some unknown error: {code}")),
    }

    let width = outcomes.iter().map(|(p, _)| p.topic.encode_utf16().count()).max().unwrap_or(0).max(15);
    let line = |topic: &str, partition: &str, status: &str| {
        write(format_args!("\n{} {} {}", pad(topic, width), pad(partition, 10), pad(status, 15)));
    };
    line("TOPIC", "PARTITION", "STATUS");
    for (partition, reason) in &outcomes {
        let number = if partition.partition >= 0 { partition.partition.to_string() } else { MISSING.to_owned() };
        let status = reason.as_ref().map_or_else(|| "Successful".to_owned(), |reason| format!("Error: {reason}"));
        line(&partition.topic, &number, &status);
    }
    print_line("");
    Ok(())
}
