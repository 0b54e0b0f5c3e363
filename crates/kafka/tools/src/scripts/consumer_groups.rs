//! `kafka-consumer-groups` (`org.apache.kafka.tools.consumer.group.ConsumerGroupCommand`). As in Java, errors from the
//! cluster go to standard output with exit code 0; only usage errors exit with 1.

mod describe;
mod re2;

use andiron_client::Admin;
use andiron_client::admin::GroupListing;
use andiron_java::hash::{hash_order, string_hash};
use serde_json::json;

use super::group_tools::delete::{self, Deletion};
use super::group_tools::reset::{self, Plan};
use super::group_tools::{
    check_describe, choices, connect, end, exclusive, flags, named_groups, partitions, require_groups, states, usage,
};
use crate::args::options::{ParsedArgs, ToolSpec, flag, maybe_value, value};
use crate::clients::session::block_on;
use crate::failure::{JavaException, ToolExit};
use crate::print::{Rows, pad, print_error, print_line};

const ACTIONS: &[&str] = &["list", "describe", "delete", "reset-offsets", "delete-offsets", "validate-regex"];
const STATES: &[&str] =
    &["PreparingRebalance", "CompletingRebalance", "Stable", "Dead", "Empty", "Assigning", "Reconciling"];

pub(super) const SPEC: ToolSpec = ToolSpec {
    tool: "kafka-consumer-groups",
    about: "This tool helps to list, describe, delete and manage the offsets of consumer groups.",
    json: true,
    flags: &[
        value("bootstrap-server", "host:port,...", "Brokers to connect to. Required except with --validate-regex."),
        flags::COMMAND_CONFIG,
        flags::TIMEOUT,
        flag("list", "List consumer groups."),
        flag("describe", "Show groups: their offsets and lag, their members or their state."),
        flag("delete", "Delete groups."),
        flag("reset-offsets", "Plan new offsets for groups without members, and set them with --execute."),
        flag("delete-offsets", "Delete a group's offsets of topics."),
        value("validate-regex", "regex", "Check whether an RE2 expression is valid."),
        flags::GROUP,
        flags::ALL_GROUPS,
        value("topic", "topic[:0,1]", "A topic, or some of its partitions; may be repeated."),
        flag("all-topics", "All topics that the group has offsets of."),
        flags::MEMBERS,
        flags::OFFSETS,
        flags::STATE,
        maybe_value("type", "types", "With --list show the type, and only groups of these types.").only_with(&["list"]),
        flags::VERBOSE,
        flags::DRY_RUN,
        flags::EXECUTE,
        flags::EXPORT,
        flags::TO_OFFSET,
        flags::FROM_FILE,
        flags::TO_DATETIME,
        flags::BY_DURATION,
        flags::TO_EARLIEST,
        flags::TO_LATEST,
        flags::TO_CURRENT,
        flags::SHIFT_BY,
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
    end(&SPEC, act(&opts), "consumer")
}

fn check(opts: &ParsedArgs) -> Result<(), ToolExit> {
    SPEC.handle_help_and_version(opts)?;
    if !opts.has("validate-regex") {
        opts.require(&["bootstrap-server"])?;
    }
    check_describe(opts, &["members", "offsets", "state"])?;
    if opts.has("delete") {
        require_groups(opts, "delete")?;
        if opts.has("topic") {
            return Err(usage("The consumer does not support topic-specific offset deletion from a consumer group."));
        }
    }

    if opts.has("delete-offsets") && !(opts.has("group") && opts.has("topic")) {
        return Err(usage("Option [delete-offsets] takes the following options: [topic], [group]"));
    }
    if opts.has("reset-offsets") {
        reset::check_mode(opts, false)?;
        if !opts.any(&["dry-run", "execute"]) {
            print_error(
                "WARN: No action will be performed as the --execute option is missing. In version 5.0, this command will require either --dry-run or --execute to be specified. You should add the --dry-run option explicitly if you are scripting this command and want to keep the current default behavior without prompting.",
            );
        }
        require_groups(opts, "reset-offsets")?;
        exclusive(opts, reset::SCENARIOS)?;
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

    let admin = connect(opts)?;
    block_on(async {
        if opts.has("list") {
            list(opts, &admin).await
        } else if opts.has("describe") {
            describe::describe(opts, &admin).await
        } else if opts.has("delete") {
            delete(opts, &admin).await
        } else if opts.has("reset-offsets") {
            reset(opts, &admin).await
        } else {
            delete::offsets_of_topics(opts, &admin, opts.all("topic")).await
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
    Ok(named_groups(opts))
}

async fn list(opts: &ParsedArgs, admin: &Admin) -> Result<(), ToolExit> {
    let (show_type, show_state) = (opts.has("type"), opts.has("state"));
    let groups = if show_type || show_state {
        let invalid = |text: &str| format!("Invalid types list '{text}'. Valid types are: Consumer, Classic");
        let (types, states) = (choices(opts, "type", &["Classic", "Consumer"], invalid)?, states(opts, STATES)?);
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
    let mut deletion = Deletion::default();
    for group in selected_groups(opts, admin).await? {
        deletion.delete(admin, group).await;
    }
    deletion.print(opts, "consumer", "");
    Ok(())
}

async fn reset(opts: &ParsedArgs, admin: &Admin) -> Result<(), ToolExit> {
    let groups = selected_groups(opts, admin).await?;
    let mut plans = Vec::new();
    for (group, described) in groups.iter().zip(admin.describe_groups(&groups).await?) {
        let mut plan = Plan::new();
        if reset::is_inactive(group, described.map(|described| described.state))? {
            let scope = if opts.has("all-topics") {
                reset::committed(admin, group).await?.into_iter().map(|(partition, _)| partition).collect()
            } else if opts.any(&["topic", "from-file"]) {
                partitions::of_topics(admin, opts.all("topic")).await?
            } else {
                return Err(usage("One of the reset scopes should be defined: --all-topics, --topic."));
            };
            plan = reset::plan(opts, admin, group, scope, reset::committed(admin, group)).await?;
            reset::commit(opts, admin, group, &plan).await?;
        }
        plans.push((group.clone(), plan));
    }
    reset::print(opts, plans, reset::COLUMNS);
    Ok(())
}
