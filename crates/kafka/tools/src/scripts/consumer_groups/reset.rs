//! `--reset-offsets`: the plan, from one of eight scenarios, printed as a table or as CSV, and carried out on request.

use andiron_client::{Admin, Isolation, OffsetSpec, TopicPartition};
use andiron_java::hash::{hash_order, partition_hash, string_hash};
use andiron_protocol::error::ErrorCode;
use serde_json::json;

use super::{chosen, error, partitions, plan_file, when};
use crate::args::options::{ParsedArgs, unreadable};
use crate::clients::session::read_file;
use crate::failure::{JavaException, ToolExit};
use crate::print::{Rows, log_warn, pad, say, write};

const LOGGER: &str = "org.apache.kafka.tools.OffsetsUtils";

type Plan = Vec<(TopicPartition, i64)>;

pub(super) async fn reset(given: &ParsedArgs, admin: &Admin) -> Result<(), ToolExit> {
    let groups = chosen(given, admin).await?;
    let mut plans: Vec<(String, Plan)> = Vec::new();
    for (group, described) in groups.iter().zip(admin.describe_groups(&groups).await?) {
        let state = match described {
            Ok(described) => described.state,
            Err((ErrorCode::GroupIdNotFound, _)) => "Dead".to_owned(),
            Err(refusal) => return Err(JavaException::from(refusal).in_runtime().into()),
        };
        let plan = if matches!(state.as_str(), "Empty" | "Dead") {
            of_group(given, admin, group).await?
        } else {
            error(format_args!(
                "Assignments can only be reset if the group '{group}' is inactive, but the current state is {state}."
            ));
            Plan::new()
        };
        plans.push((group.clone(), hash_order(plan, |(p, _)| partition_hash(&p.topic, p.partition))));
    }
    let plans = hash_order(plans, |(group, _)| string_hash(group));
    if given.has("export") {
        export(given, &plans);
    } else if given.json() {
        let mut rows = Rows::default();
        for (group, plan) in &plans {
            for (partition, offset) in plan {
                rows.row([
                    ("group", json!(group)),
                    ("topic", json!(*partition.topic)),
                    ("partition", json!(partition.partition)),
                    ("newOffset", json!(offset)),
                ]);
            }
        }
        rows.print();
    } else {
        table(&plans);
    }
    Ok(())
}

fn table(plans: &[(String, Plan)]) {
    let length = |text: &str| text.encode_utf16().count();
    let group_width = plans.iter().map(|(group, _)| length(group)).max().unwrap_or(0).max(15);
    let topics = plans.iter().flat_map(|(_, plan)| plan.iter().map(|(partition, _)| length(&partition.topic)));
    let topic_width = topics.max().unwrap_or(0).max(15);
    let line = |group: &str, topic: &str, partition: &str, offset: &str| {
        let (group, topic) = (pad(group, group_width), pad(topic, topic_width));
        write(format_args!("\n{group} {topic} {} {offset}", pad(partition, 10)));
    };
    if !plans.is_empty() {
        line("GROUP", "TOPIC", "PARTITION", "NEW-OFFSET");
    }
    for (group, plan) in plans {
        for (partition, offset) in plan {
            line(group, &partition.topic, &partition.partition.to_string(), &offset.to_string());
        }
    }
    say("");
}

/// A CSV cell; names that hold what CSV means something by are quoted.
fn cell(text: &str) -> String {
    let plain = text.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c) || !c.is_ascii());
    if plain { text.to_owned() } else { format!("\"{}\"", text.replace('"', "\"\"")) }
}

fn export(given: &ParsedArgs, plans: &[(String, Plan)]) {
    let single = given.all("group").len() == 1;
    let mut text = String::new();
    for (group, plan) in plans {
        for (partition, offset) in plan {
            if !single {
                text.push_str(&format!("{},", cell(group)));
            }
            text.push_str(&format!("{},{},{offset}\n", cell(&partition.topic), partition.partition));
        }
    }
    say(text);
}

async fn of_group(given: &ParsedArgs, admin: &Admin, group: &str) -> Result<Plan, ToolExit> {
    let scope = scope(given, admin, group).await?;
    let plan = plan(given, admin, group, scope).await?;
    if given.has("execute") && !given.has("dry-run") {
        let outcomes = admin.alter_group_offsets(group, &plan).await?.map_err(JavaException::from)?;
        let failed: Vec<&(TopicPartition, ErrorCode)> = outcomes.iter().filter(|(_, code)| !code.is_none()).collect();
        if let Some((_, code)) = failed.first() {
            let names: Vec<String> = failed.iter().map(|(partition, _)| partition.to_string()).collect();
            let message = format!("Failed altering group offsets for the following partitions: [{}]", names.join(", "));
            return Err(JavaException::of(*code, &message).into());
        }
    }
    Ok(plan)
}

/// The partitions that are meant; none where the file is to name them.
async fn scope(given: &ParsedArgs, admin: &Admin, group: &str) -> Result<Vec<TopicPartition>, ToolExit> {
    if given.has("all-topics") {
        return Ok(committed(admin, group).await?.into_iter().map(|(partition, _)| partition).collect());
    }
    if given.has("topic") {
        return Ok(partitions::of_topics(admin, given.all("topic")).await?);
    }
    if !given.has("from-file") {
        return Err(ToolExit::Usage("One of the reset scopes should be defined: --all-topics, --topic.".to_owned()));
    }
    Ok(Vec::new())
}

async fn committed(admin: &Admin, group: &str) -> Result<Plan, JavaException> {
    let offsets = admin.group_offsets(group).await.map_err(|error| JavaException::from(error).in_runtime())?;
    let offsets = offsets.map_err(|refusal| JavaException::from(refusal).in_runtime())?;
    let offsets: Plan = offsets.into_iter().map(|(partition, committed)| (partition, committed.offset)).collect();
    Ok(hash_order(offsets, |(p, _)| partition_hash(&p.topic, p.partition)))
}

async fn plan(given: &ParsedArgs, admin: &Admin, group: &str, scope: Vec<TopicPartition>) -> Result<Plan, ToolExit> {
    partitions::check(admin, &scope).await?;
    if given.has("to-offset") {
        let offset = first(given, "to-offset")?.unwrap_or_default();
        return Ok(within_range(admin, scope.into_iter().map(|partition| (partition, offset)).collect()).await?);
    }
    if given.has("to-earliest") {
        return at(admin, &scope, OffsetSpec::Earliest).await;
    }
    if given.has("to-latest") {
        return at(admin, &scope, OffsetSpec::Latest).await;
    }
    if let Some(shift) = given.long("shift-by")? {
        let current = committed(admin, group).await?;
        let mut wanted = Plan::new();
        for partition in scope {
            let Some((_, offset)) = current.iter().find(|(known, _)| *known == partition) else {
                return Err(JavaException::illegal(format!(
                    "Cannot shift offset for partition {partition} since there is no current committed offset"
                ))
                .into());
            };
            wanted.push((partition, offset.saturating_add(shift)));
        }
        return Ok(within_range(admin, wanted).await?);
    }
    if let Some(text) = given.all("to-datetime").first() {
        let time = when::datetime(text)?;
        return at(admin, &scope, OffsetSpec::Timestamp(time)).await;
    }
    if let Some(text) = given.one("by-duration")? {
        let time = crate::clock::now_ms().saturating_sub(when::duration(text)?);
        return at(admin, &scope, OffsetSpec::Timestamp(time)).await;
    }
    if let Some(file) = given.all("from-file").first() {
        return from_file(given, admin, group, file).await;
    }
    if given.has("to-current") {
        let current = committed(admin, group).await?;
        let of = |partition: &TopicPartition| current.iter().find(|(known, _)| known == partition);
        let (with, without): (Vec<_>, Vec<_>) = scope.into_iter().partition(|partition| of(partition).is_some());
        let mut plan: Plan = with.iter().filter_map(of).cloned().collect();
        plan.extend(at(admin, &without, OffsetSpec::Latest).await?);
        return Ok(plan);
    }
    let scenarios =
        ["from-file", "to-earliest", "to-offset", "to-latest", "by-duration", "to-current", "shift-by", "to-datetime"];
    let scenarios: Vec<String> = scenarios.iter().map(|scenario| format!("[{scenario}]")).collect();
    Err(ToolExit::Usage(format!(
        "Option '[reset-offsets]' requires one of the following scenarios: [{}]",
        scenarios.join(", ")
    )))
}

/// The first of an option's values, all of which must be numbers.
fn first(given: &ParsedArgs, name: &str) -> Result<Option<i64>, JavaException> {
    let number = |text: &String| text.parse().map_err(|_| unreadable(name, text));
    let numbers: Vec<i64> = given.all(name).iter().map(number).collect::<Result<_, _>>()?;
    Ok(numbers.first().copied())
}

async fn at(admin: &Admin, scope: &[TopicPartition], spec: OffsetSpec) -> Result<Plan, ToolExit> {
    let offsets = admin.client().offsets_or_ends(scope, spec, Isolation::ReadUncommitted).await;
    let offsets = offsets.map_err(|error| partitions::unlisted(error, scope).in_runtime())?;
    let (later, found): (Vec<_>, Vec<_>) = scope.iter().cloned().zip(offsets).partition(|(_, (_, is_end))| *is_end);
    let later = hash_order(later, |(p, _)| partition_hash(&p.topic, p.partition));
    for (partition, _) in &later {
        say(format_args!(
            "\nWarn: Partition {} from topic {} is empty. Falling back to latest known offset.",
            partition.partition, partition.topic
        ));
    }
    Ok(found.into_iter().chain(later).map(|(partition, (offset, _))| (partition, offset)).collect())
}

/// Offsets below the first or above the last record become these.
async fn within_range(admin: &Admin, wanted: Plan) -> Result<Plan, JavaException> {
    let wanted = hash_order(wanted, |(p, _)| partition_hash(&p.topic, p.partition));
    let all: Vec<TopicPartition> = wanted.iter().map(|(partition, _)| partition.clone()).collect();
    let ranges = admin.client().offset_ranges(&all, Isolation::ReadUncommitted).await;
    let ranges = ranges.map_err(|error| partitions::unlisted(error, &all).in_runtime())?;
    let mut plan = Plan::new();
    for ((partition, offset), range) in wanted.into_iter().zip(ranges) {
        let nearest = offset.clamp(range.start, range.end);
        if nearest != offset {
            let beyond = if offset > nearest { "higher than latest" } else { "lower than earliest" };
            log_warn(
                LOGGER,
                format_args!(
                    "New offset ({offset}) is {beyond} offset for topic partition {partition}. Value will be set to {nearest}"
                ),
            );
        }
        plan.push((partition, nearest));
    }
    Ok(plan)
}

async fn from_file(given: &ParsedArgs, admin: &Admin, group: &str, file: &str) -> Result<Plan, ToolExit> {
    let text = read_file(file).map_err(|thrown| thrown.within("java.lang.RuntimeException"))?;
    let plan = plan_file::read(&text, (given.all("group").len() == 1).then_some(group))?;
    let of_group: Plan =
        plan.into_iter().filter(|(name, ..)| name == group).map(|(_, p, offset)| (p, offset)).collect();
    if of_group.is_empty() {
        error(format_args!("No reset plan for group {group} found"));
        return Ok(Plan::new());
    }
    Ok(within_range(admin, of_group).await?)
}
