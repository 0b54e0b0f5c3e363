//! `kafka-reassign-partitions` (`org.apache.kafka.tools.reassign.ReassignPartitionsCommand`).

mod moves;
mod placement;
mod plan;
mod throttles;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt::Display;
use std::hash::{BuildHasher as _, RandomState};

use andiron_client::admin::{Reassignment, TopicDescription};
use andiron_client::{Admin, TopicPartition};
use andiron_java::hash::{hash_order, in_hash_order, partition_hash};
use andiron_java::random::Random;
use andiron_protocol::error::ErrorCode;
use serde_json::json;

use crate::args::options::{ParsedArgs, ToolSpec, flag, maybe_value, value};
use crate::clients::session::{PARTITIONS_PER_RESPONSE, admin, block_on, load_optional, read_file, with, with_default};
use crate::failure::{JavaException, TERSE, ToolExit};
use crate::print::{Rows, print_line, write};
use placement::UsableBroker;
use plan::{Plan, Replica};
use throttles::Moves;

const ADMIN_OPERATION: &str = "org.apache.kafka.tools.AdminOperationException";
const UNKNOWN_TOPIC_OR_PARTITION: &str = "org.apache.kafka.common.errors.UnknownTopicOrPartitionException";

pub(super) const SPEC: ToolSpec = ToolSpec {
    tool: "kafka-reassign-partitions",
    about: "This tool helps to move topic partitions between replicas.",
    json: true,
    flags: &[
        flag("verify", "Show the progress of the file's reassignment; remove throttles once it is complete."),
        flag("generate", "Print a reassignment of topics to brokers, without carrying it out."),
        flag("execute", "Start the file's reassignment."),
        flag("cancel", "Cancel the file's reassignment."),
        flag("list", "List active reassignments."),
        maybe_value(
            "bootstrap-server",
            "host:port,...",
            "Brokers to connect to. This or --bootstrap-controller is required.",
        ),
        maybe_value("bootstrap-controller", "host:port,...", "Controllers to connect to, for --cancel and --list."),
        value("command-config", "file", "Properties for the admin client."),
        value(
            "reassignment-json-file",
            "file",
            "{\"version\": 1, \"partitions\": [{\"topic\": \"t\", \"partition\": 0, \"replicas\": [1, 2], \"log_dirs\": [\"any\", \"/d\"]}]}; log_dirs may be left out.",
        ),
        value(
            "topics-to-move-json-file",
            "file",
            "{\"version\": 1, \"topics\": [{\"topic\": \"t\"}]}, for --generate.",
        ),
        value("broker-list", "id,...", "The brokers that get the replicas, for --generate."),
        flag("disable-rack-aware", "Place replicas without regard to racks."),
        value(
            "throttle",
            "bytes a second",
            "Limit for moves between brokers in bytes per second; --verify removes it.",
        ),
        value(
            "replica-alter-log-dirs-throttle",
            "bytes a second",
            "Limit for moves between log directories in bytes per second.",
        ),
        value("timeout", "ms", "Time to wait for log directory moves to start (default: 10000)."),
        flag("additional", "Execute in addition to active reassignments, or change their throttle."),
        flag("preserve-throttles", "Leave throttles as they are."),
        flag("disallow-replication-factor-change", "Reject changes of the replication factor."),
    ],
};

/// Each action with its required options and its other allowed options.
const ACTIONS: &[(&str, &[&str], &[&str])] = &[
    (
        "generate",
        &["topics-to-move-json-file", "broker-list"],
        &["bootstrap-server", "command-config", "disable-rack-aware"],
    ),
    (
        "execute",
        &["reassignment-json-file"],
        &[
            "additional",
            "bootstrap-server",
            "command-config",
            "throttle",
            "replica-alter-log-dirs-throttle",
            "timeout",
            "disallow-replication-factor-change",
        ],
    ),
    ("verify", &["reassignment-json-file"], &["bootstrap-server", "command-config", "preserve-throttles"]),
    (
        "cancel",
        &["reassignment-json-file"],
        &["bootstrap-server", "bootstrap-controller", "command-config", "preserve-throttles", "timeout"],
    ),
    ("list", &[], &["bootstrap-server", "bootstrap-controller", "command-config"]),
];

pub(super) fn run(args: &[String]) -> u8 {
    let opts = match prepare(args) {
        Ok(opts) => opts,
        Err(exit) => return SPEC.end(Err(exit), JavaException::report_uncaught),
    };
    let outcome = client(&opts).and_then(|admin| block_on(act(&opts, &admin))?).map_err(ToolExit::from);
    SPEC.end(outcome, |exception| {
        if exception.class == TERSE {
            print_line(exception.text());
        } else {
            print_line(format_args!("Error: {}", exception.text()));
            print_line(format_args!("{}\n", exception.trace()));
        }
        1
    })
}

fn failed(message: impl Into<String>) -> JavaException {
    JavaException::new("org.apache.kafka.tools.AdminCommandFailedException", message)
}

fn joined<T: Display>(items: impl IntoIterator<Item = T>, separator: &str) -> String {
    items.into_iter().map(|item| item.to_string()).collect::<Vec<String>>().join(separator)
}

fn plural(count: usize) -> &'static str {
    if count == 1 { "" } else { "s" }
}

fn prepare(args: &[String]) -> Result<ParsedArgs, ToolExit> {
    let opts = SPEC.parse(args)?;
    SPEC.handle_help_and_version(&opts)?;
    let mut actions = ACTIONS.iter().filter(|(action, _, _)| opts.has(action));
    let (Some((action, required, allowed)), None) = (actions.next(), actions.next()) else {
        let actions = joined(ACTIONS.iter().map(|(action, _, _)| format!("--{action}")), ", ");
        return Err(ToolExit::Usage(format!("Command must include exactly one action: {actions}")));
    };
    match opts.count(&["bootstrap-server", "bootstrap-controller"]) {
        0 => {
            return Err(ToolExit::Usage(
                "Please specify either --bootstrap-server or --bootstrap-controller".to_owned(),
            ));
        }
        1 => {}
        _ => {
            let message = "Please don't specify both --bootstrap-server and --bootstrap-controller";
            return Err(ToolExit::Usage(message.to_owned()));
        }
    }

    opts.require(required)?;
    let names: Vec<&str> = SPEC.flags.iter().map(|flag| flag.name).collect();
    let known = |name: &&str| name == action || required.contains(name) || allowed.contains(name);
    match opts.in_order(&names).iter().find(|name| !known(name)) {
        Some(other) => Err(ToolExit::Usage(format!("Option \"[{other}]\" can't be used with action \"[{action}]\""))),
        None => Ok(opts),
    }
}

fn client(opts: &ParsedArgs) -> Result<Admin, JavaException> {
    let mut properties = load_optional(opts.one("command-config")?)?;
    // The client connects to controllers as to brokers.
    let option = if opts.has("bootstrap-controller") { "bootstrap-controller" } else { "bootstrap-server" };
    let servers = opts.one(option)?.ok_or_else(|| JavaException::without_message("java.lang.NullPointerException"))?;
    properties = with(properties, "bootstrap.servers", servers);
    properties = with_default(properties, "client.id", "reassign-partitions-tool");
    admin(properties)
}

async fn act(opts: &ParsedArgs, admin: &Admin) -> Result<(), JavaException> {
    let file = |name: &str| read_file(opts.one(name)?.unwrap_or_default());
    if opts.has("verify") {
        verify(opts, admin, &file("reassignment-json-file")?).await
    } else if opts.has("generate") {
        generate(opts, admin, &file("topics-to-move-json-file")?).await
    } else if opts.has("execute") {
        execute(opts, admin, &file("reassignment-json-file")?).await
    } else if opts.has("cancel") {
        cancel(opts, admin, &file("reassignment-json-file")?).await
    } else {
        list(opts, admin).await
    }
}

async fn list(opts: &ParsedArgs, admin: &Admin) -> Result<(), JavaException> {
    let mut found = admin.list_partition_reassignments(None).await.map_err(JavaException::execution)?;
    found.sort_by(|a, b| a.partition.cmp(&b.partition));
    if opts.json() {
        let mut rows = Rows::default();
        for entry in found {
            rows.row([
                ("topic", json!(*entry.partition.topic)),
                ("partition", json!(entry.partition.partition)),
                ("replicas", json!(entry.replicas)),
                ("adding", json!(entry.adding)),
                ("removing", json!(entry.removing)),
            ]);
        }
        rows.print();
        return Ok(());
    }

    if found.is_empty() {
        print_line("No partition reassignments found.");
        return Ok(());
    }
    print_line("Current partition reassignments:");
    for entry in found {
        let part = |label: &str, ids: &[i32]| match ids {
            [] => String::new(),
            ids => format!(" {label}: {}.", joined(ids, ",")),
        };
        let (adding, removing) = (part("adding", &entry.adding), part("removing", &entry.removing));
        print_line(format_args!("{}: replicas: {}.{adding}{removing}", entry.partition, joined(&entry.replicas, ",")));
    }
    Ok(())
}

/// The progress of one partition's reassignment.
struct State {
    partition: TopicPartition,
    current: Vec<i32>,
    target: Vec<i32>,
    done: bool,
}

impl State {
    fn describe(&self) -> String {
        let partition = &self.partition;
        if !self.done {
            return format!("Reassignment of partition {partition} is still in progress.");
        }
        if self.current == self.target {
            return format!("Reassignment of partition {partition} is completed.");
        }
        let (current, target) = (joined(&self.current, ","), joined(&self.target, ","));
        format!(
            "There is no active reassignment of partition {partition}, but replica set is {current} rather than {target}."
        )
    }
}

async fn verify(opts: &ParsedArgs, admin: &Admin, file: &str) -> Result<(), JavaException> {
    let plan = Plan::read(file)?;
    let in_progress = admin.list_partition_reassignments(None).await.map_err(JavaException::execution)?;
    let mut states = states(admin, &plan, &in_progress).await?;
    states.sort_by(|a, b| a.partition.cmp(&b.partition));
    states.dedup_by(|a, b| a.partition == b.partition);
    if !opts.json() {
        print_line("Status of partition reassignment:");
        states.iter().for_each(|state| print_line(state.describe()));
    }

    let moves = moves::states(admin, &plan.dirs).await?;
    if opts.json() {
        let mut rows = Rows::default();
        for state in &states {
            rows.row([
                ("topic", json!(*state.partition.topic)),
                ("partition", json!(state.partition.partition)),
                ("replicas", json!(state.current)),
                ("target", json!(state.target)),
                ("done", json!(state.done)),
                ("moves", json!(moves::status_lines(&moves, Some(&state.partition)))),
            ]);
        }
        rows.print();
    } else {
        // Without log directories in the plan this prints an empty line.
        print_line(moves::status_lines(&moves, None).join("\n"));
    }

    if in_progress.is_empty() && !moves::any_in_progress(&moves) && !opts.has("preserve-throttles") {
        clear_throttles(admin, &plan, if opts.json() { drop } else { print_line }).await?;
    }
    Ok(())
}

async fn states(admin: &Admin, plan: &Plan, in_progress: &[Reassignment]) -> Result<Vec<State>, JavaException> {
    let moving: HashMap<&TopicPartition, &Reassignment> =
        in_progress.iter().map(|entry| (&entry.partition, entry)).collect();
    let idle = plan.partitions.iter().filter(|(partition, _)| !moving.contains_key(partition));
    let names: BTreeSet<String> = idle.map(|(partition, _)| partition.topic.to_string()).collect();
    let names: Vec<String> = names.into_iter().collect();
    let described = admin.describe_topics(&names, PARTITIONS_PER_RESPONSE).await.map_err(JavaException::execution)?;
    let described: HashMap<String, _> = described.into_iter().collect();

    let mut states = Vec::new();
    // For a repeated partition the last entry counts.
    for (partition, target) in plan.partitions.iter().rev() {
        let (current, done) = match moving.get(partition) {
            Some(moving) => (moving.replicas.clone(), false),
            None => match described.get(&*partition.topic) {
                Some(Ok(topic)) => (replicas_in(topic, partition.partition), true),
                Some(Err((code, message))) if *code != ErrorCode::UnknownTopicOrPartition => {
                    return Err(JavaException::execution((*code, message.clone())));
                }
                _ => (Vec::new(), true),
            },
        };
        states.push(State { partition: partition.clone(), current, target: target.clone(), done });
    }
    Ok(states)
}

fn replicas_in(topic: &TopicDescription, partition: i32) -> Vec<i32> {
    let found = topic.partitions.iter().find(|entry| entry.partition == partition);
    found.map(|found| found.replicas.clone()).unwrap_or_default()
}

async fn clear_throttles(admin: &Admin, plan: &Plan, report: fn(String)) -> Result<(), JavaException> {
    let cluster = admin.describe_cluster(false).await.map_err(JavaException::execution)?;
    let mut brokers: BTreeSet<i32> = cluster.brokers.iter().map(|(broker, _)| broker.id).collect();
    brokers.extend(plan.partitions.iter().flat_map(|(_, replicas)| replicas));
    let brokers = hash_order(brokers.into_iter().collect(), |id| *id);
    report(format!("Clearing broker-level throttles on broker{} {}", plural(brokers.len()), joined(&brokers, ",")));
    throttles::clear_brokers(admin, &brokers).await?;
    let topics: BTreeSet<&str> = plan.partitions.iter().map(|(partition, _)| &*partition.topic).collect();
    let topics = in_hash_order(topics.into_iter().collect());
    report(format!("Clearing topic-level throttles on topic{} {}", plural(topics.len()), topics.join(",")));
    throttles::clear_topics(admin, &topics).await
}

/// The partitions of topics with their replicas.
async fn partitions_of(admin: &Admin, topics: Vec<String>) -> Result<Vec<(TopicPartition, Vec<i32>)>, JavaException> {
    let described = admin.describe_topics(&topics, PARTITIONS_PER_RESPONSE).await.map_err(JavaException::execution)?;
    let mut found = Vec::new();
    for (name, topic) in described {
        match topic {
            Ok(topic) => found.extend(
                topic.partitions.into_iter().map(|p| (TopicPartition::new(name.as_str(), p.partition), p.replicas)),
            ),
            Err((ErrorCode::UnknownTopicOrPartition, _)) => {
                return Err(JavaException::execution(JavaException::new(
                    UNKNOWN_TOPIC_OR_PARTITION,
                    format!("Topic {name} not found."),
                )));
            }
            Err(refusal) => return Err(JavaException::execution(refusal)),
        }
    }
    Ok(found)
}

/// The current log directory of each replica on a live broker.
async fn dirs_of(
    admin: &Admin,
    partitions: &[(TopicPartition, Vec<i32>)],
    alive: &BTreeSet<i32>,
) -> Result<BTreeMap<Replica, String>, JavaException> {
    let all = partitions.iter().flat_map(|(partition, ids)| ids.iter().map(|id| Replica::new(partition, *id)));
    let live: BTreeSet<Replica> = all.filter(|replica| alive.contains(&replica.broker)).collect();
    let found = moves::dirs(admin, live.iter()).await?;
    Ok(found.into_iter().filter_map(|(replica, dirs)| Some((replica, dirs.current?))).collect())
}

async fn generate(opts: &ParsedArgs, admin: &Admin, file: &str) -> Result<(), JavaException> {
    let (brokers, topics) = plan::parse_generate_input(opts.one("broker-list")?.unwrap_or_default(), file)?;
    let current = partitions_of(admin, topics).await?;
    let cluster = admin.describe_cluster(false).await.map_err(JavaException::execution)?;
    let alive = cluster.brokers.iter().map(|(broker, _)| broker.id).collect();
    let dirs = dirs_of(admin, &current, &alive).await?;
    let is_rack_aware = !opts.has("disable-rack-aware");
    let usable: Vec<UsableBroker> = cluster
        .brokers
        .into_iter()
        .filter(|(broker, _)| brokers.contains(&broker.id))
        .map(|(broker, _)| UsableBroker { id: broker.id, rack: broker.rack.filter(|_| is_rack_aware) })
        .collect();
    let without_rack = usable.iter().filter(|broker| broker.rack.is_none()).count();
    if is_rack_aware && without_rack != 0 && without_rack != usable.len() {
        return Err(JavaException::new(
            ADMIN_OPERATION,
            "Not all brokers have rack information. Add --disable-rack-aware in command line to make replica assignment without rack information.",
        ));
    }

    // As in Kafka's tool, the placement starts at random.
    let mut random = Random::new(RandomState::new().hash_one(std::process::id()));
    let mut by_topic: BTreeMap<&str, Vec<&Vec<i32>>> = BTreeMap::new();
    let in_order: Vec<&(TopicPartition, Vec<i32>)> =
        hash_order(current.iter().collect(), |(p, _)| partition_hash(&p.topic, p.partition));
    for (partition, replicas) in in_order {
        by_topic.entry(&partition.topic).or_default().push(replicas);
    }

    let mut proposed = Vec::new();
    for (topic, partitions) in by_topic {
        // All partitions get the replication factor of the first in hash order.
        let factor = partitions.first().map_or(0, |replicas| replicas.len());
        let placed = placement::place(partitions.len(), factor, &usable, &mut random)?;
        proposed.extend((0..).zip(placed).map(|(number, ids)| (TopicPartition::new(topic, number), ids)));
    }

    print_line(format_args!("Current partition replica assignment\n{}\n", plan::write(&current, &dirs)));
    let proposed = plan::write(&proposed, &BTreeMap::new());
    print_line(format_args!("Proposed partition reassignment configuration\n{proposed}"));
    Ok(())
}

async fn execute(opts: &ParsedArgs, admin: &Admin, file: &str) -> Result<(), JavaException> {
    let rate = |name: &str| opts.long(name).map(|rate| rate.unwrap_or(-1));
    let (throttle, dirs_throttle) = (rate("throttle")?, rate("replica-alter-log-dirs-throttle")?);
    let timeout = timeout(opts)?;
    let plan = Plan::read_to_execute(file)?;
    let in_progress = admin.list_partition_reassignments(None).await.map_err(JavaException::execution)?;
    if !opts.has("additional") && !in_progress.is_empty() {
        return Err(JavaException::terse(
            "Cannot execute because there is an existing partition assignment.  Use --additional to override this and create a new partition assignment in addition to the existing one. The --additional flag can also be used to change the throttle by resubmitting the current reassignment.",
        ));
    }

    let cluster = admin.describe_cluster(false).await.map_err(JavaException::execution)?;
    let alive: BTreeSet<i32> = cluster.brokers.iter().map(|(broker, _)| broker.id).collect();
    let named: BTreeSet<i32> = plan.partitions.iter().flat_map(|(_, replicas)| replicas.iter().copied()).collect();
    let named = hash_order(named.into_iter().collect(), |id| *id);
    if let Some(unknown) = named.iter().find(|id| !alive.contains(id)) {
        return Err(failed(format!("Unknown broker id {unknown}")));
    }

    let current = current_of(admin, &plan).await?;
    let dirs = dirs_of(admin, &current, &alive).await?;
    print_line(format_args!(
        "Current partition replica assignment\n\n{}\n\nSave this to use as the --reassignment-json-file option during rollback",
        plan::write(&current, &dirs)
    ));
    if throttle >= 0 || dirs_throttle >= 0 {
        print_line(
            "Warning: You must run --verify periodically, until the reassignment completes, to ensure the throttle is removed.",
        );
    }
    if throttle >= 0 {
        let moves = Moves::new(&in_progress, &plan.partitions, &current);
        throttles::between_brokers(admin, &moves, throttle).await?;
    }
    if dirs_throttle >= 0 {
        let brokers = plan.dirs.keys().map(|replica| replica.broker).collect();
        throttles::between_dirs(admin, &brokers, dirs_throttle).await?;
    }

    let wanted: Vec<_> =
        plan.partitions.iter().map(|(partition, ids)| (partition.clone(), Some(ids.clone()))).collect();
    let errors = alter(admin, &wanted, !opts.has("disallow-replication-factor-change")).await;
    if !errors.is_empty() {
        return Err(JavaException::terse(format!("Error reassigning partition(s):\n{}", errors.join("\n"))));
    }

    let mut names: Vec<&TopicPartition> = plan.partitions.iter().map(|(partition, _)| partition).collect();
    names.sort();
    let s = plural(names.len());
    print_line(format_args!("Successfully started partition reassignment{s} for {}", joined(names, ",")));
    if !plan.dirs.is_empty() {
        moves::execute(admin, plan.dirs, timeout).await?;
    }
    Ok(())
}

fn timeout(opts: &ParsedArgs) -> Result<i64, JavaException> {
    const TIMEOUT_MS: i64 = 10_000;
    Ok(opts.long("timeout")?.unwrap_or(TIMEOUT_MS))
}

/// The current replicas of the plan's partitions. Fails if a partition does not exist.
async fn current_of(admin: &Admin, plan: &Plan) -> Result<Vec<(TopicPartition, Vec<i32>)>, JavaException> {
    let wanted: BTreeSet<&TopicPartition> = plan.partitions.iter().map(|(partition, _)| partition).collect();
    let topics: BTreeSet<String> = wanted.iter().map(|partition| partition.topic.to_string()).collect();
    let mut current = partitions_of(admin, topics.into_iter().collect()).await?;
    current.retain(|(partition, _)| wanted.contains(partition));
    let missing: Vec<&TopicPartition> =
        wanted.into_iter().filter(|wanted| !current.iter().any(|(partition, _)| partition == *wanted)).collect();
    if missing.is_empty() {
        return Ok(current);
    }
    let missing = joined(hash_order(missing, |p| partition_hash(&p.topic, p.partition)), ", ");
    Err(JavaException::execution(JavaException::new(
        UNKNOWN_TOPIC_OR_PARTITION,
        format!("Unable to find partition: {missing}"),
    )))
}

/// Starts or cancels reassignments. Returns an error line for each failed partition, sorted by partition.
async fn alter(admin: &Admin, wanted: &[(TopicPartition, Option<Vec<i32>>)], may_change_factor: bool) -> Vec<String> {
    let mut errors: Vec<(TopicPartition, JavaException)> =
        match admin.alter_partition_reassignments(wanted, may_change_factor).await {
            Ok(outcomes) => {
                let to_exception = |refusal: (ErrorCode, String)| JavaException::from(refusal);
                outcomes
                    .into_iter()
                    .filter_map(|entry| Some((entry.resource, entry.result.err().map(to_exception)?)))
                    .collect()
            }
            // An error of the whole call applies to every partition.
            Err(error) => {
                let exception = JavaException::from(error);
                wanted.iter().map(|(partition, _)| (partition.clone(), exception.clone())).collect()
            }
        };
    errors.sort_by(|a, b| a.0.cmp(&b.0));
    errors.into_iter().map(|(partition, exception)| format!("{partition}: {}", exception.text())).collect()
}

async fn cancel(opts: &ParsedArgs, admin: &Admin, file: &str) -> Result<(), JavaException> {
    let timeout = timeout(opts)?;
    let plan = Plan::read(file)?;
    let named: BTreeSet<TopicPartition> = plan.partitions.iter().map(|(partition, _)| partition.clone()).collect();
    let named: Vec<TopicPartition> = named.into_iter().collect();
    let found = admin.list_partition_reassignments(Some(&named)).await.map_err(JavaException::execution)?;
    let in_progress = found.into_iter().filter(|entry| !entry.adding.is_empty() || !entry.removing.is_empty());
    let in_progress: BTreeSet<TopicPartition> = in_progress.map(|entry| entry.partition).collect();
    if in_progress.is_empty() {
        print_line("None of the specified partition reassignments are active.");
    } else {
        let cancellations: Vec<_> = in_progress.iter().map(|partition| (partition.clone(), None)).collect();
        let errors = alter(admin, &cancellations, true).await;
        if !errors.is_empty() {
            let (s, errors) = (plural(errors.len()), errors.join("\n"));
            return Err(JavaException::terse(format!("Error cancelling partition reassignment{s} for:\n{errors}")));
        }
        let (s, names) = (plural(in_progress.len()), joined(&in_progress, ","));
        print_line(format_args!("Successfully cancelled partition reassignment{s} for: {names}"));
    }

    let rollback_moves = moves::rollback(&moves::states(admin, &plan.dirs).await?);
    if rollback_moves.is_empty() {
        // Without a newline, as in Kafka's tool.
        write("None of the specified partition moves are active.");
    } else {
        moves::execute(admin, rollback_moves, timeout).await?;
    }
    if !opts.has("preserve-throttles") {
        clear_throttles(admin, &plan, print_line).await?;
    }
    Ok(())
}
