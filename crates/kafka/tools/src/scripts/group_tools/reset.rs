//! `--reset-offsets`: plans new offsets by one of eight scenarios, prints them as a table or CSV, and commits them with
//! `--execute`.

use andiron_client::admin::Refusal;
use andiron_client::{Admin, Isolation, OffsetSpec, TopicPartition};
use andiron_java::hash::{hash_order, partition_hash, string_hash};
use andiron_protocol::error::ErrorCode;
use serde_json::json;

use super::cells::{self, Column, fixed, growing};
use super::{error, partitions, plan_file, usage, when};
use crate::args::options::{ParsedArgs, unreadable};
use crate::clients::session::read_file;
use crate::failure::{JavaException, ToolExit};
use crate::print::{Rows, log_warn, print_line};

const LOGGER: &str = "org.apache.kafka.tools.GroupOffsetsResetter";
pub(crate) const SCENARIOS: &[&str] =
    &["to-offset", "to-datetime", "by-duration", "to-earliest", "to-latest", "to-current", "shift-by", "from-file"];
pub(crate) const COLUMNS: [Column; 4] =
    [growing("GROUP", 15), growing("TOPIC", 15), fixed("PARTITION", 10), fixed("NEW-OFFSET", 0)];

pub(crate) type Plan = Vec<(TopicPartition, i64)>;

/// Checks `--dry-run` and `--execute`.
pub(crate) fn check_mode(opts: &ParsedArgs, needs_one: bool) -> Result<(), ToolExit> {
    match opts.count(&["dry-run", "execute"]) {
        2 => Err(usage("Option [reset-offsets] only accepts one of [execute] and [dry-run]")),
        0 if needs_one => Err(usage("Option [reset-offsets] takes the option: [execute] or [dry-run]")),
        _ => Ok(()),
    }
}

/// Whether a group in this state can be reset. Prints why if it cannot.
pub(crate) fn is_inactive(group: &str, state: Result<String, Refusal>) -> Result<bool, JavaException> {
    match state {
        Ok(state) if !matches!(state.as_str(), "Empty" | "Dead") => {
            error(format_args!(
                "Assignments can only be reset if the group '{group}' is inactive, but the current state is {state}."
            ));
            Ok(false)
        }
        Ok(_) | Err((ErrorCode::GroupIdNotFound, _)) => Ok(true),
        Err(refusal) => Err(JavaException::from(refusal).in_runtime_exception()),
    }
}

/// Prints the plans of groups: as CSV, as JSON or in these columns.
pub(crate) fn print(opts: &ParsedArgs, plans: Vec<(String, Plan)>, columns: [Column; 4]) {
    let ordered =
        |(group, plan): (String, Plan)| (group, hash_order(plan, |(p, _)| partition_hash(&p.topic, p.partition)));
    let plans = hash_order(plans.into_iter().map(ordered).collect(), |(group, _)| string_hash(group));
    if opts.has("export") {
        export(opts, &plans);
    } else if opts.json() {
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
        print_line("");
        let rows = plans.iter().flat_map(|(group, plan)| {
            plan.iter()
                .map(|(p, offset)| [group.clone(), p.topic.to_string(), p.partition.to_string(), offset.to_string()])
        });
        if !plans.is_empty() {
            cells::table(columns, rows);
        }
    }
}

/// Formats a CSV cell, in quotes if it has special characters.
fn cell(text: &str) -> String {
    let is_plain = text.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c) || !c.is_ascii());
    if is_plain { text.to_owned() } else { format!("\"{}\"", text.replace('"', "\"\"")) }
}

fn export(opts: &ParsedArgs, plans: &[(String, Plan)]) {
    let is_single_group = opts.all("group").len() == 1;
    let mut text = String::new();
    for (group, plan) in plans {
        for (partition, offset) in plan {
            if !is_single_group {
                text.push_str(&format!("{},", cell(group)));
            }
            text.push_str(&format!("{},{},{offset}\n", cell(&partition.topic), partition.partition));
        }
    }
    print_line(text);
}

/// Commits a plan if `--execute` is given.
pub(crate) async fn commit(opts: &ParsedArgs, admin: &Admin, group: &str, plan: &Plan) -> Result<(), ToolExit> {
    if opts.has("execute") {
        let outcomes = admin.alter_group_offsets(group, plan).await?.map_err(JavaException::from)?;
        let failed: Vec<&(TopicPartition, ErrorCode)> = outcomes.iter().filter(|(_, code)| !code.is_none()).collect();
        if let Some((_, code)) = failed.first() {
            let names: Vec<String> = failed.iter().map(|(partition, _)| partition.to_string()).collect();
            let message = format!("Failed altering group offsets for the following partitions: [{}]", names.join(", "));
            return Err(JavaException::from_code(*code, &message).into());
        }
    }
    Ok(())
}

pub(crate) async fn committed(admin: &Admin, group: &str) -> Result<Plan, JavaException> {
    let offsets =
        admin.group_offsets(group).await.map_err(|error| JavaException::from(error).in_runtime_exception())?;
    let offsets = offsets.map_err(|refusal| JavaException::from(refusal).in_runtime_exception())?;
    let offsets: Plan = offsets.into_iter().map(|(partition, committed)| (partition, committed.offset)).collect();
    Ok(hash_order(offsets, |(p, _)| partition_hash(&p.topic, p.partition)))
}

/// Plans the offsets of `scope`, or those that `--from-file` names. `current` is awaited only if the scenario needs it.
pub(crate) async fn plan(
    opts: &ParsedArgs,
    admin: &Admin,
    group: &str,
    scope: Vec<TopicPartition>,
    current: impl Future<Output = Result<Plan, JavaException>>,
) -> Result<Plan, ToolExit> {
    partitions::check(admin, &scope).await?;
    if opts.has("to-offset") {
        let offset = first_number(opts, "to-offset")?.unwrap_or_default();
        return Ok(clamp_to_range(admin, scope.into_iter().map(|partition| (partition, offset)).collect()).await?);
    }
    if opts.has("to-earliest") {
        return offsets_at(admin, &scope, OffsetSpec::Earliest).await;
    }
    if opts.has("to-latest") {
        return offsets_at(admin, &scope, OffsetSpec::Latest).await;
    }

    if let Some(shift) = opts.long("shift-by")? {
        let current = current.await?;
        let mut wanted = Plan::new();
        for partition in scope {
            let Some((_, offset)) = current.iter().find(|(known, _)| *known == partition) else {
                return Err(JavaException::illegal_argument(format!(
                    "Cannot shift offset for partition {partition} since there is no current committed offset"
                ))
                .into());
            };
            wanted.push((partition, offset.saturating_add(shift)));
        }
        return Ok(clamp_to_range(admin, wanted).await?);
    }

    if let Some(text) = opts.all("to-datetime").first() {
        let time = when::datetime(text)?;
        return offsets_at(admin, &scope, OffsetSpec::Timestamp(time)).await;
    }
    if let Some(text) = opts.one("by-duration")? {
        let time = crate::clock::now_ms().saturating_sub(when::duration(text)?);
        return offsets_at(admin, &scope, OffsetSpec::Timestamp(time)).await;
    }
    if let Some(file) = opts.all("from-file").first() {
        return from_file(opts, admin, group, file).await;
    }

    if opts.has("to-current") {
        let current = current.await?;
        let committed_offset = |partition: &TopicPartition| current.iter().find(|(known, _)| known == partition);
        let (with_offset, without_offset): (Vec<_>, Vec<_>) =
            scope.into_iter().partition(|partition| committed_offset(partition).is_some());
        let mut plan: Plan = with_offset.iter().filter_map(committed_offset).cloned().collect();
        plan.extend(offsets_at(admin, &without_offset, OffsetSpec::Latest).await?);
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

/// The first value of an option. All its values must be numbers.
fn first_number(opts: &ParsedArgs, name: &str) -> Result<Option<i64>, JavaException> {
    let number = |text: &String| text.parse().map_err(|_| unreadable(name, text));
    let numbers: Vec<i64> = opts.all(name).iter().map(number).collect::<Result<_, _>>()?;
    Ok(numbers.first().copied())
}

async fn offsets_at(admin: &Admin, scope: &[TopicPartition], spec: OffsetSpec) -> Result<Plan, ToolExit> {
    let offsets = admin.client().offsets_or_ends(scope, spec, Isolation::ReadUncommitted).await;
    let offsets = offsets.map_err(|error| partitions::list_offsets_exception(error, scope).in_runtime_exception())?;
    let (at_end, found): (Vec<_>, Vec<_>) = scope.iter().cloned().zip(offsets).partition(|(_, (_, is_end))| *is_end);
    let at_end = hash_order(at_end, |(p, _)| partition_hash(&p.topic, p.partition));
    for (partition, _) in &at_end {
        print_line(format_args!(
            "\nWarn: Partition {} from topic {} is empty. Falling back to latest known offset.",
            partition.partition, partition.topic
        ));
    }
    Ok(found.into_iter().chain(at_end).map(|(partition, (offset, _))| (partition, offset)).collect())
}

/// Clamps each offset to the range of its partition.
async fn clamp_to_range(admin: &Admin, wanted: Plan) -> Result<Plan, JavaException> {
    let wanted = hash_order(wanted, |(p, _)| partition_hash(&p.topic, p.partition));
    let all: Vec<TopicPartition> = wanted.iter().map(|(partition, _)| partition.clone()).collect();
    let ranges = admin.client().offset_ranges(&all, Isolation::ReadUncommitted).await;
    let ranges = ranges.map_err(|error| partitions::list_offsets_exception(error, &all).in_runtime_exception())?;
    let mut plan = Plan::new();
    for ((partition, offset), range) in wanted.into_iter().zip(ranges) {
        let nearest = offset.clamp(range.start, range.end);
        if nearest != offset {
            let beyond = if offset > nearest { "higher than latest" } else { "lower than earliest" };
            log_warn(
                LOGGER,
                format_args!(
                    "New offset ({offset}) is {beyond} offset for topic partition {partition}. Value will be set to {nearest}."
                ),
            );
        }
        plan.push((partition, nearest));
    }
    Ok(plan)
}

async fn from_file(opts: &ParsedArgs, admin: &Admin, group: &str, file: &str) -> Result<Plan, ToolExit> {
    let text = read_file(file).map_err(|exception| exception.wrapped_in("java.lang.RuntimeException"))?;
    let plan = plan_file::read(&text, (opts.all("group").len() == 1).then_some(group))?;
    let group_plan: Plan =
        plan.into_iter().filter(|(name, ..)| name == group).map(|(_, p, offset)| (p, offset)).collect();
    if group_plan.is_empty() {
        error(format_args!("No reset plan for group {group} found."));
        return Ok(Plan::new());
    }
    Ok(clamp_to_range(admin, group_plan).await?)
}
