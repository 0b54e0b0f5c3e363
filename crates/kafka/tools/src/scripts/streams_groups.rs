//! `kafka-streams-groups` (`org.apache.kafka.tools.streams.StreamsGroupCommand`).

mod describe;
mod internal_topics;
mod topology;

use andiron_client::admin::{GroupListing, StreamsGroupDescription};
use andiron_client::{Admin, TopicPartition};

use super::group_tools::cells::fixed;
use super::group_tools::delete::{self, Deletion};
use super::group_tools::reset::{self, Plan};
use super::group_tools::{
    check_describe, connect, error, exclusive, flags, groups_of, named_groups, partitions, print_list, require_groups,
    require_one, states, usage,
};
use crate::args::options::{ParsedArgs, ToolSpec, flag, value};
use crate::clients::session::block_on;
use crate::failure::{ILLEGAL_ARGUMENT, JavaException, ToolExit};
use crate::print::print_error;

const STATES: &[&str] = &["Stable", "Dead", "Empty", "Assigning", "Reconciling", "NotReady"];
const RUNTIME: &str = "java.lang.RuntimeException";

pub(super) const SPEC: ToolSpec = ToolSpec {
    tool: "kafka-streams-groups",
    about: "This tool helps to list, describe, delete and manage the offsets of streams groups.",
    json: true,
    flags: &[
        value("bootstrap-server", "host:port,...", "Brokers to connect to. Required."),
        flags::COMMAND_CONFIG,
        flags::TIMEOUT,
        flag("list", "List streams groups."),
        flag("describe", "Show groups: their lag, their members, their state or their topology."),
        flag("delete", "Delete groups."),
        flag("reset-offsets", "Plan new offsets for groups without members, and set them with --execute."),
        flag("delete-offsets", "Delete a group's offsets of input topics."),
        flags::GROUP,
        flags::ALL_GROUPS,
        value("input-topic", "topic[:0,1]", "An input topic, or some of its partitions; may be repeated."),
        flag("all-input-topics", "All input topics that the group has offsets of."),
        flags::MEMBERS,
        flags::OFFSETS,
        flags::STATE,
        flag("topology", "Describe the processors, if the broker stores them.").only_with(&["describe"]),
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
        value("delete-internal-topic", "topic", "Delete this topic after a reset; may be repeated."),
        flag(
            "delete-all-internal-topics",
            "Delete the repartition and changelog topics with the group, or after a reset.",
        ),
    ],
};

pub(super) fn run(args: &[String]) -> u8 {
    let opts = match SPEC.parse(args) {
        Ok(opts) => opts,
        Err(exception) => {
            return SPEC.end(Err(exception.into()), |exception| {
                print_error(exception.text());
                1
            });
        }
    };
    SPEC.end(check(&opts).and_then(|()| act(&opts)), |exception| {
        if exception.class == ILLEGAL_ARGUMENT || exception.class.starts_with("joptsimple.") {
            return SPEC.usage(exception.text());
        }
        error(format_args!("Executing streams group command failed due to {}", exception.text()));
        exception.print_trace();
        1
    })
}

fn check(opts: &ParsedArgs) -> Result<(), ToolExit> {
    SPEC.handle_help_and_version(opts)?;
    opts.require(&["bootstrap-server"])?;
    check_describe(opts, &["members", "offsets", "state", "topology"])?;
    let has_topics = opts.any(&["input-topic", "all-input-topics"]);
    if opts.has("delete") {
        require_groups(opts, "delete")?;
        if has_topics {
            return Err(usage("Kafka Streams does not support topic-specific offset deletion from a streams group."));
        }
    }
    if opts.has("delete-offsets") {
        if !(has_topics && opts.has("group")) {
            return Err(usage(
                "Option [delete-offsets] takes the [group] and one of these options: [all-input-topics], [input-topic]",
            ));
        }
        if let groups @ [_, _, ..] = opts.all("group") {
            let found = groups.join(", ");
            return Err(usage(format!(
                "Option [delete-offsets] supports only one [group] at a time, but found: [{found}]"
            )));
        }
    }

    let (resets, executes) = (opts.has("reset-offsets"), opts.has("execute"));
    if resets {
        reset::check_mode(opts, true)?;
        require_groups(opts, "reset-offsets")?;
        exclusive(opts, reset::SCENARIOS)?;
    }
    if opts.has("delete-all-internal-topics") {
        require_one(opts, "delete-all-internal-topics", &["delete", "reset-offsets"])?;
        if resets && !executes {
            return Err(usage("Option [delete-all-internal-topics] takes [execute] when [reset-offsets] is used."));
        }
    } else if opts.has("delete-internal-topic") && !(resets && executes) {
        return Err(usage("Option [delete-internal-topic] takes [reset-offsets] when [execute] is used."));
    }
    if opts.any(&["dry-run", "execute"]) && !resets {
        return Err(usage("Only Option [reset-offsets] accepts [execute] or [dry-run]"));
    }

    opts.forbid("list", &["members", "offsets", "topology"])?;
    opts.forbid("group", &["all-groups", "list"])?;
    opts.forbid("input-topic", &["list", "describe", "delete"])?;
    if opts.count(&["list", "describe", "delete", "reset-offsets", "delete-offsets"]) != 1 {
        return Err(usage(
            "Command must include exactly one action: --list, --describe, --delete, --reset-offsets, or --delete-offsets.",
        ));
    }
    Ok(())
}

fn act(opts: &ParsedArgs) -> Result<(), ToolExit> {
    let admin = connect(opts)?;
    block_on(async {
        if opts.has("list") {
            let groups = groups_of(&admin, "Streams", &states(opts, STATES)?).await.map_err(JavaException::execution);
            print_list(opts, groups.map_err(|e| if opts.has("state") { e } else { e.wrapped_in(RUNTIME) })?);
            Ok(())
        } else if opts.has("describe") {
            describe::describe(opts, &admin).await
        } else if opts.has("delete") {
            delete(opts, &admin).await
        } else if opts.has("reset-offsets") {
            reset(opts, &admin).await
        } else if opts.has("all-input-topics") {
            let partitions = input_partitions(&admin, opts.one("group")?.unwrap_or_default()).await?;
            delete::offsets(opts, &admin, partitions, Vec::new()).await
        } else {
            delete::offsets_of_topics(opts, &admin, opts.all("input-topic")).await
        }
    })?
}

async fn all_groups(admin: &Admin) -> Result<Vec<GroupListing>, JavaException> {
    groups_of(admin, "Streams", &[]).await.map_err(|error| JavaException::from(error).in_runtime_exception())
}

async fn selected_groups(opts: &ParsedArgs, admin: &Admin) -> Result<Vec<String>, JavaException> {
    if !opts.has("all-groups") {
        return Ok(named_groups(opts));
    }
    Ok(all_groups(admin).await?.into_iter().map(|listing| listing.group).collect())
}

async fn description(admin: &Admin, group: &str) -> Result<StreamsGroupDescription, JavaException> {
    let described = admin.describe_streams_group(group).await.map_err(JavaException::execution)?;
    described.map_err(JavaException::execution)
}

/// The partitions of the application's input topics that have a committed offset.
async fn input_partitions(admin: &Admin, group: &str) -> Result<Vec<TopicPartition>, JavaException> {
    let subtopologies = description(admin, group).await.map_err(|e| e.wrapped_in(RUNTIME))?.subtopologies;
    let is_input = |topic: &str| subtopologies.iter().flat_map(|each| &each.source_topics).any(|name| name == topic);
    let committed = reset::committed(admin, group).await?.into_iter();
    Ok(committed.map(|(partition, _)| partition).filter(|partition| is_input(&partition.topic)).collect())
}

async fn delete(opts: &ParsedArgs, admin: &Admin) -> Result<(), ToolExit> {
    let (groups, listed) = (selected_groups(opts, admin).await?, all_groups(admin).await?);
    let unlisted = |group: &str| {
        JavaException::illegal_argument(format!("Group '{group}' does not exist or is not a streams group."))
    };
    let (mut deletion, mut topics) = (Deletion::default(), Vec::new());
    for group in deletion.check(groups, ("Streams", &listed), unlisted) {
        // The topology goes with the group.
        if opts.has("delete-all-internal-topics") {
            topics.push((group.clone(), internal_topics::of_group(opts, admin, &group).await?));
        }
        deletion.delete(admin, group).await;
    }
    deletion.print(opts, "streams", ".");
    topics.retain(|(group, topics)| deletion.deleted.contains(group) && !topics.is_empty());
    internal_topics::delete_with_groups(opts, admin, topics).await;
    Ok(())
}

async fn reset(opts: &ParsedArgs, admin: &Admin) -> Result<(), ToolExit> {
    let mut plans = Vec::new();
    for group in selected_groups(opts, admin).await? {
        let described = admin.describe_streams_group(&group).await;
        let described = described.map_err(|error| JavaException::from(error).in_runtime_exception())?;
        let (exists, mut plan) = (described.is_ok(), Plan::new());
        if reset::is_inactive(&group, described.map(|described| described.group.state))? {
            let scope = scope(opts, admin, &group).await?;
            plan = reset::plan(opts, admin, &group, scope, reset::committed(admin, &group)).await?;
            reset::commit(opts, admin, &group, &plan).await?;
            if exists && opts.has("execute") {
                internal_topics::delete_after_reset(opts, admin, &group).await?;
            }
        }
        plans.push((group, plan));
    }
    reset::print(
        opts,
        plans,
        [fixed("GROUP", 30), fixed("TOPIC", 30), fixed("PARTITION", 10), fixed("NEW-OFFSET", 15)],
    );
    Ok(())
}

/// The partitions to reset; empty if `--from-file` names them.
async fn scope(opts: &ParsedArgs, admin: &Admin, group: &str) -> Result<Vec<TopicPartition>, ToolExit> {
    if opts.has("all-input-topics") {
        return Ok(input_partitions(admin, group).await?);
    }
    if !opts.any(&["input-topic", "from-file"]) {
        return Err(usage("One of the reset scopes should be defined: --all-input-topics, --input-topic."));
    }
    let named = partitions::of_topics(admin, opts.all("input-topic")).await?;
    partitions::check(admin, &named).await?;
    let committed = reset::committed(admin, group).await?;
    if named.iter().all(|partition| committed.iter().any(|(known, _)| known == partition)) {
        return Ok(named);
    }
    error(format_args!("One or more topics are not part of the group '{group}'."));
    Ok(Vec::new())
}
