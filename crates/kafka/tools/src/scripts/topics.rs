//! `kafka-topics` (`org.apache.kafka.tools.TopicCommand`).

use std::collections::{BTreeSet, HashMap};

use andiron_client::admin::{
    ConfigEntry, ConfigKind, ConfigResource, NewPartitions, NewTopic, PartitionDescription, Reassignment,
    TopicDescription,
};
use andiron_client::{Admin, AdminError, TopicPartition};
use andiron_java::base64::{Alphabet, decode};
use andiron_protocol::KafkaUuid as _;
use andiron_protocol::Uuid;
use andiron_protocol::error::ErrorCode;
use andiron_protocol::topic::is_internal;
use serde_json::json;

use crate::args::options::{ParsedArgs, ToolSpec, flag, value};
use crate::clients::session::{admin_of, block_on};
use crate::clients::topic_filter::TopicFilter;
use crate::failure::{JavaException, ToolExit};
use crate::print::{Rows, complain, log_error, say};

const LOGGER: &str = "org.apache.kafka.tools.TopicCommand";
/// Partitions asked for at once when nothing else is said.
const PARTITIONS_PER_ANSWER: i32 = 2000;
const ACTIONS: &[&str] = &["create", "list", "alter", "describe", "delete"];
const REPORTS: &[&str] =
    &["under-replicated-partitions", "under-min-isr-partitions", "at-min-isr-partitions", "unavailable-partitions"];

pub(super) const SPEC: ToolSpec = ToolSpec {
    tool: "kafka-topics",
    about: "This tool helps to create, delete, describe, or change a topic.",
    json: true,
    flags: &[
        value("bootstrap-server", "host:port,...", "Brokers to connect to. Required."),
        value("command-config", "file", "Properties for the admin client."),
        flag("list", "List topics."),
        flag("create", "Create a topic."),
        flag("delete", "Delete topics."),
        flag("alter", "Increase the number of partitions."),
        flag("describe", "Show topics and their partitions."),
        value("topic", "name", "Topic name. Except with --create, a regular expression."),
        value("topic-id", "id", "The id of the topic to describe."),
        value("config", "name=value", "A config of the new topic; may be repeated."),
        value("delete-config", "name", "No longer supported; ignored."),
        value("partitions", "number", "Number of partitions."),
        value("replication-factor", "number", "Number of replicas of each partition."),
        value("replica-assignment", "1:2,2:3,...", "The brokers of each partition."),
        flag("under-replicated-partitions", "Describe only partitions with a replica out of sync."),
        flag("unavailable-partitions", "Describe only partitions whose leader is not available."),
        flag("under-min-isr-partitions", "Describe only partitions whose ISR is smaller than min.insync.replicas."),
        flag("at-min-isr-partitions", "Describe only partitions whose ISR size equals min.insync.replicas."),
        flag("topics-with-overrides", "Describe only topics with config overrides."),
        flag("if-exists", "Alter, delete or describe only if the topic exists."),
        flag("if-not-exists", "Do not fail if the topic exists already."),
        flag("exclude-internal", "Leave internal topics out."),
        value("partition-size-limit-per-response", "number", "Maximum number of partitions in one response."),
    ],
};

pub(super) fn run(args: &[String]) -> u8 {
    // The properties and the client are made before the work begins: what goes wrong there is told in another way.
    let ready = prepare(args).and_then(|given| Ok((admin_of(&given)?, given)));
    let (admin, given) = match ready {
        Ok(ready) => ready,
        Err(stop) => return SPEC.end(Err(stop), JavaException::told),
    };
    let outcome = block_on(act(&given, &admin)).unwrap_or_else(|thrown| Err(thrown.into()));
    SPEC.end(outcome, |thrown| {
        say(format_args!("Error while executing topic command : {}", thrown.text()));
        log_error(LOGGER, format_args!("{}\n", thrown.trace()));
        if let Some(brokers) = given.has("replication-factor").then(|| registered_brokers(thrown.text())).flatten() {
            complain(format_args!("Did you mean --replication-factor {brokers}?"));
            if brokers == 1 {
                complain("More replicas need more brokers: `andiron serve --brokers 3` starts a cluster for development, with data of its own.");
            }
        }
        1
    })
}

/// The number of brokers in the complaint about a replication factor above it.
fn registered_brokers(complaint: &str) -> Option<u16> {
    let (_, behind) = complaint.split_once("cannot be reached because only ")?;
    behind.split(' ').next()?.parse().ok().filter(|brokers| *brokers > 0)
}

fn prepare(args: &[String]) -> Result<ParsedArgs, ToolExit> {
    let given = SPEC.parse(args)?;
    if args.is_empty() {
        return Err(ToolExit::Usage("Create, delete, describe, or change a topic.".to_owned()));
    }
    SPEC.begin(&given)?;
    if given.count(ACTIONS) != 1 {
        return Err(ToolExit::Usage(
            "Command must include exactly one action: --list, --describe, --create, --alter or --delete".to_owned(),
        ));
    }
    if given.has("delete-config") {
        complain(
            "delete-config option is no longer supported and deprecated since version 4.0. The config will be fully removed in future releases.",
        );
    }
    check_required(&given)?;
    check_combinations(&given)?;
    Ok(given)
}

fn check_required(given: &ParsedArgs) -> Result<(), ToolExit> {
    if !given.has("bootstrap-server") {
        return Err(JavaException::illegal("--bootstrap-server must be specified").into());
    }
    if given.has("describe") && given.has("if-exists") {
        if !given.any(&["topic", "topic-id"]) {
            return Err(ToolExit::Usage("--topic or --topic-id is required to describe a topic".to_owned()));
        }
        if given.has("topic") && given.has("topic-id") {
            say(
                "Only topic id will be used when both --topic and --topic-id are specified and topicId is not Uuid.ZERO_UUID",
            );
        }
    }
    if !given.any(&["list", "describe"]) {
        given.require(&["topic"])?;
    }
    if given.has("alter") {
        if given.has("config") {
            return Err(ToolExit::Usage(
                "Option combination \"[[bootstrap-server], [config]]\" can't be used with option \"[alter]\" (To alter topic configurations, the kafka-configs tool can be used.)"
                    .to_owned(),
            ));
        }
        given.require(&["partitions"])?;
    }
    Ok(())
}

fn check_combinations(given: &ParsedArgs) -> Result<(), ToolExit> {
    let but = |allowed: &[&str]| -> Vec<&str> { ACTIONS.iter().copied().filter(|a| !allowed.contains(a)).collect() };
    given.forbid("config", &but(&["alter", "create"]))?;
    given.forbid("partitions", &but(&["alter", "create"]))?;
    given.forbid("replication-factor", &but(&["create"]))?;
    given.forbid("replica-assignment", &but(&["alter", "create"]))?;
    if given.has("create") {
        given.forbid("replica-assignment", &["partitions", "replication-factor"])?;
    }
    for report in REPORTS {
        given.forbid(report, &[but(&["describe"]), vec!["topics-with-overrides"]].concat())?;
    }
    given.forbid("topics-with-overrides", &[but(&["describe"]), REPORTS.to_vec()].concat())?;
    given.forbid("if-exists", &but(&["alter", "delete", "describe"]))?;
    given.forbid("if-not-exists", &but(&["create"]))?;
    given.forbid("exclude-internal", &but(&["list", "describe"]))
}

async fn act(given: &ParsedArgs, admin: &Admin) -> Result<(), ToolExit> {
    if given.has("create") {
        create(given, admin).await
    } else if given.has("alter") {
        alter(given, admin).await
    } else if given.has("list") {
        list(given, admin).await
    } else if given.has("describe") {
        describe(given, admin).await
    } else {
        delete(given, admin).await
    }
}

/// `1:2,2:3`: the brokers of partition 0, of partition 1, and so on.
fn assignment(text: &str) -> Result<Vec<Vec<i32>>, JavaException> {
    let mut all: Vec<Vec<i32>> = Vec::new();
    for (partition, list) in text.split(',').enumerate() {
        let number = |id: &str| {
            let id = id.trim();
            id.parse::<i32>().map_err(|_| {
                JavaException::new("java.lang.NumberFormatException", format!("For input string: \"{id}\""))
            })
        };
        let brokers = list.split(':').map(number).collect::<Result<Vec<i32>, JavaException>>()?;
        let mut seen = BTreeSet::new();
        let twice: BTreeSet<i32> = brokers.iter().copied().filter(|broker| !seen.insert(*broker)).collect();
        if !twice.is_empty() {
            let message =
                format!("Partition replica lists may not contain duplicate entries: {}", joined(twice.iter()));
            return Err(JavaException::new("org.apache.kafka.tools.AdminCommandFailedException", message));
        }
        if all.first().is_some_and(|first| first.len() != brokers.len()) {
            let ids: Vec<String> = brokers.iter().map(i32::to_string).collect();
            let message = format!("Partition {partition} has different replication factor: [{}]", ids.join(", "));
            return Err(JavaException::new("org.apache.kafka.tools.AdminOperationException", message));
        }
        all.push(brokers);
    }
    Ok(all)
}

fn assignments(given: &ParsedArgs) -> Result<Vec<Vec<i32>>, JavaException> {
    match given.one("replica-assignment")? {
        None | Some("") => Ok(Vec::new()),
        Some(text) => assignment(text),
    }
}

fn configs(given: &ParsedArgs) -> Result<Vec<(String, String)>, JavaException> {
    let mut configs = Vec::new();
    for text in given.all("config") {
        // Java's split leaves empty pieces at the end out, so a name without a value is no pair.
        let pieces: Vec<&str> = text.split('=').map(str::trim).collect();
        match pieces.as_slice() {
            [name, value] if !value.is_empty() => configs.push(((*name).to_owned(), (*value).to_owned())),
            _ => {
                return Err(JavaException::illegal(
                    "requirement failed: Invalid topic config: all configs to be added must be in the format \"key=val\".",
                ));
            }
        }
    }
    Ok(configs)
}

async fn create(given: &ParsedArgs, admin: &Admin) -> Result<(), ToolExit> {
    let name = given.one("topic")?.unwrap_or_default().to_owned();
    let (partitions, factor) = (given.int("partitions")?, given.int("replication-factor")?);
    let (assignments, configs) = (assignments(given)?, configs(given)?);
    if name.contains(['.', '_']) {
        say(
            "WARNING: Due to limitations in metric names, topics with a period ('.') or underscore ('_') could collide. To avoid issues it is best to use either, but not both.",
        );
    }
    let replication_factor = match factor.map(i16::try_from) {
        None => None,
        Some(Ok(factor)) if factor >= 1 => Some(factor),
        Some(_) => {
            return Err(JavaException::illegal("The replication factor must be between 1 and 32767 inclusive").into());
        }
    };
    if partitions.is_some_and(|partitions| partitions < 1) {
        return Err(JavaException::illegal("The partitions must be greater than 0").into());
    }
    let topic = NewTopic { name: name.clone(), partitions, replication_factor, assignments, configs };
    for outcome in admin.create_topics(&[topic], false).await? {
        match outcome.result {
            Err((ErrorCode::TopicAlreadyExists, _)) if given.has("if-not-exists") => return Ok(()),
            Err((ErrorCode::TopicAlreadyExists, words)) if words.is_empty() => {
                return Err(JavaException::of(
                    ErrorCode::TopicAlreadyExists,
                    &format!("Topic '{name}' already exists."),
                )
                .into());
            }
            result => result?,
        }
    }
    say(format_args!("Created topic {name}."));
    Ok(())
}

/// The topics that `--topic` means, sorted.
async fn chosen(given: &ParsedArgs, admin: &Admin) -> Result<Vec<String>, ToolExit> {
    let all = admin.list_topics().await?.into_iter().map(|topic| topic.name);
    let hide = given.has("exclude-internal");
    let filter = given.one("topic")?.map(TopicFilter::new).transpose()?;
    let wanted =
        |name: &String| filter.as_ref().is_none_or(|filter| filter.allows(name)) && !(hide && is_internal(name));
    Ok(all.filter(wanted).collect())
}

fn must_exist(given: &ParsedArgs, found: &[String]) -> Result<(), ToolExit> {
    match given.one("topic")? {
        Some(wanted) if !wanted.is_empty() && !given.has("if-exists") && found.is_empty() => {
            Err(JavaException::illegal(format!("Topic '{wanted}' does not exist as expected")).into())
        }
        _ => Ok(()),
    }
}

async fn list(given: &ParsedArgs, admin: &Admin) -> Result<(), ToolExit> {
    let topics = chosen(given, admin).await?;
    if given.json() {
        let mut rows = Rows::default();
        topics.iter().for_each(|topic| rows.row([("topic", json!(topic))]));
        rows.print();
    } else {
        say(topics.join("\n"));
    }
    Ok(())
}

async fn alter(given: &ParsedArgs, admin: &Admin) -> Result<(), ToolExit> {
    let count = given.int("partitions")?.unwrap_or_default();
    let all = assignments(given)?;
    let topics = chosen(given, admin).await?;
    must_exist(given, &topics)?;
    if topics.is_empty() {
        return Ok(());
    }
    let mut wanted = Vec::new();
    for (topic, described) in admin.describe_topics(&topics, PARTITIONS_PER_ANSWER).await? {
        let assignments = if all.is_empty() {
            None
        } else {
            let there = described.map_err(JavaException::from)?.partitions.len();
            Some(all.iter().skip(there).cloned().collect())
        };
        wanted.push(NewPartitions { topic, count, assignments });
    }
    for outcome in admin.create_partitions(&wanted).await? {
        outcome.result?;
    }
    Ok(())
}

async fn delete(given: &ParsedArgs, admin: &Admin) -> Result<(), ToolExit> {
    let topics = chosen(given, admin).await?;
    must_exist(given, &topics)?;
    if topics.is_empty() {
        return Ok(());
    }
    for outcome in admin.delete_topics(&topics).await? {
        outcome.result?;
    }
    Ok(())
}

/// What decides which partitions are shown.
struct PartitionFilter<'a> {
    given: &'a ParsedArgs,
    live: BTreeSet<i32>,
}

/// A partition with the data that the `--describe` filters need.
struct PartitionStatus<'a> {
    partition: &'a PartitionDescription,
    moving: Option<&'a Reassignment>,
    min_isr: usize,
}

/// While replicas are being added, they do not count.
fn replication_factor(partition: &PartitionDescription, moving: Option<&Reassignment>) -> usize {
    let is_moving = |moving: &&Reassignment| {
        partition.replicas.iter().any(|id| moving.adding.contains(id) || moving.removing.contains(id))
    };
    match moving.filter(is_moving) {
        Some(moving) => moving.replicas.len().saturating_sub(moving.adding.len()),
        None => partition.replicas.len(),
    }
}

impl PartitionFilter<'_> {
    /// Without one of the four reports, everything is shown.
    fn all(&self) -> bool {
        !self.given.any(REPORTS)
    }

    fn shows(&self, status: &PartitionStatus<'_>) -> bool {
        let (partition, has) = (status.partition, |report| self.given.has(report));
        let in_sync = partition.isr.len();
        self.all()
            || has("under-replicated-partitions") && replication_factor(partition, status.moving) > in_sync
            || has("unavailable-partitions") && partition.leader.is_none_or(|leader| !self.live.contains(&leader))
            || has("under-min-isr-partitions") && (partition.leader.is_none() || in_sync < status.min_isr)
            || has("at-min-isr-partitions") && in_sync == status.min_isr
    }
}

fn joined<T: ToString>(items: impl IntoIterator<Item = T>) -> String {
    items.into_iter().map(|item| item.to_string()).collect::<Vec<String>>().join(",")
}

async fn described(given: &ParsedArgs, admin: &Admin) -> Result<Vec<TopicDescription>, ToolExit> {
    let id = given.one("topic-id")?.map(topic_id).transpose()?.filter(|id| !id.is_nil());
    if let Some(id) = id {
        let topics = admin.list_topics().await?;
        let known = topics.iter().any(|topic| topic.id == id && !(given.has("exclude-internal") && topic.internal));
        if !known && !given.has("if-exists") {
            let id = given.one("topic-id")?.unwrap_or_default();
            return Err(JavaException::illegal(format!("TopicId '{id}' does not exist as expected")).into());
        }
        return Ok(if known { vec![admin.describe_topic_by_id(id).await??] } else { Vec::new() });
    }
    let names = chosen(given, admin).await?;
    must_exist(given, &names)?;
    let limit = given.int("partition-size-limit-per-response")?.unwrap_or(PARTITIONS_PER_ANSWER);
    let mut topics = Vec::new();
    for (_, topic) in admin.describe_topics(&names, limit).await? {
        topics.push(topic?);
    }
    // The admin client's answer is a map made for as many topics as were asked for.
    Ok(andiron_java::hash::hash_order_with_capacity(names.len(), topics, |topic| {
        andiron_java::hash::string_hash(&topic.name)
    }))
}

/// `Uuid.fromString`.
pub(super) fn topic_id(text: &str) -> Result<Uuid, JavaException> {
    if text.len() > 24 {
        let shown: String = text.chars().take(24).collect();
        return Err(JavaException::illegal(format!(
            "Input string with prefix `{shown}` is too long to be decoded as a base64 UUID"
        )));
    }
    let decoded = decode(text, Alphabet::Url)?;
    let wrong = || {
        let length = decoded.len();
        JavaException::illegal(format!(
            "Input string `{text}` decoded as {length} bytes, which is not equal to the expected 16 bytes of a base64-encoded UUID"
        ))
    };
    Uuid::from_slice(&decoded).map_err(|_| wrong())
}

async fn describe(given: &ParsedArgs, admin: &Admin) -> Result<(), ToolExit> {
    let topics = described(given, admin).await?;
    let resource = |topic: &TopicDescription| ConfigResource { kind: ConfigKind::Topic, name: topic.name.clone() };
    let resources: Vec<ConfigResource> = topics.iter().map(resource).collect();
    let configs = admin.describe_configs(&resources, false).await?;
    let live = admin.describe_cluster(false).await?.brokers.iter().map(|(broker, _)| broker.id).collect();
    let wanted = PartitionFilter { given, live };
    let moving = moving(admin, &topics).await?;
    let mut rows = Rows::default();
    for (topic, configs) in topics.iter().zip(configs) {
        let configs = configs?;
        let own: Vec<&ConfigEntry> = configs.iter().filter(|config| !config.is_default()).collect();
        let of = |partition: &PartitionDescription| {
            moving.get(&TopicPartition::new(topic.name.as_str(), partition.partition))
        };
        let min_isr = configs.iter().find(|config| config.name == "min.insync.replicas");
        let min_isr = min_isr.and_then(|config| config.value.as_deref()?.parse().ok()).unwrap_or(1);
        let show_head = wanted.all() && (!given.has("topics-with-overrides") || !own.is_empty());
        let status =
            topic.partitions.iter().map(|partition| PartitionStatus { partition, moving: of(partition), min_isr });
        let shown: Vec<PartitionStatus<'_>> = if given.has("topics-with-overrides") {
            Vec::new()
        } else {
            status.filter(|status| wanted.shows(status)).collect()
        };
        if given.json() {
            json_topic(&mut rows, topic, &own, show_head, &shown);
            continue;
        }
        if show_head {
            let first = topic.partitions.first();
            let factor = first.map_or(0, |first| replication_factor(first, of(first)));
            say(head_line(topic, factor, &own));
        }
        shown.iter().for_each(|status| say(partition_line(&topic.name, status)));
    }
    if given.json() {
        rows.print();
    }
    Ok(())
}

async fn moving(admin: &Admin, topics: &[TopicDescription]) -> Result<HashMap<TopicPartition, Reassignment>, ToolExit> {
    let of = |topic: &TopicDescription| {
        let name: std::sync::Arc<str> = topic.name.as_str().into();
        topic.partitions.iter().map(move |p| TopicPartition::new(name.clone(), p.partition)).collect::<Vec<_>>()
    };
    let partitions: Vec<TopicPartition> = topics.iter().flat_map(of).collect();
    if partitions.is_empty() {
        return Ok(HashMap::new());
    }
    match admin.list_partition_reassignments(Some(&partitions)).await {
        Ok(moving) => Ok(moving.into_iter().map(|moving| (moving.partition.clone(), moving)).collect()),
        Err(AdminError::Unsupported { .. }) => Ok(HashMap::new()),
        Err(AdminError::Refused { code: ErrorCode::ClusterAuthorizationFailed, .. }) => Ok(HashMap::new()),
        Err(error) => Err(error.into()),
    }
}

fn head_line(topic: &TopicDescription, factor: usize, own: &[&ConfigEntry]) -> String {
    let config = |config: &&ConfigEntry| format!("{}={}", config.name, config.value.as_deref().unwrap_or("null"));
    let id = if topic.id.is_nil() { String::new() } else { format!("\tTopicId: {}", topic.id.to_kafka()) };
    format!(
        "Topic: {}{id}\tPartitionCount: {}\tReplicationFactor: {factor}\tConfigs: {}",
        topic.name,
        topic.partitions.len(),
        joined(own.iter().map(config))
    )
}

fn partition_line(topic: &str, status: &PartitionStatus<'_>) -> String {
    let partition = status.partition;
    let moving = status.moving.map(|moving| {
        format!("\tAdding Replicas: {}\tRemoving Replicas: {}", joined(&moving.adding), joined(&moving.removing))
    });
    let eligible = |nodes: &Option<Vec<i32>>| nodes.as_ref().map_or_else(|| "N/A".to_owned(), joined);
    format!(
        "\tTopic: {topic}\tPartition: {}\tLeader: {}\tReplicas: {}\tIsr: {}{}\tElr: {}\tLastKnownElr: {}",
        partition.partition,
        partition.leader.map_or_else(|| "none".to_owned(), |leader| leader.to_string()),
        joined(&partition.replicas),
        joined(&partition.isr),
        moving.unwrap_or_default(),
        eligible(&partition.elr),
        eligible(&partition.last_known_elr),
    )
}

fn json_topic(
    rows: &mut Rows,
    topic: &TopicDescription,
    own: &[&ConfigEntry],
    head: bool,
    shown: &[PartitionStatus<'_>],
) {
    if !head && shown.is_empty() {
        return;
    }
    let partition = |status: &PartitionStatus<'_>| {
        let p = status.partition;
        json!({"partition": p.partition, "leader": p.leader, "replicas": p.replicas, "isr": p.isr, "elr": p.elr,
            "lastKnownElr": p.last_known_elr, "addingReplicas": status.moving.map(|m| &m.adding),
            "removingReplicas": status.moving.map(|m| &m.removing)})
    };
    let configs: serde_json::Map<String, serde_json::Value> =
        own.iter().map(|config| (config.name.clone(), json!(config.value))).collect();
    rows.row([
        ("topic", json!(topic.name)),
        ("topicId", json!(topic.id.to_kafka())),
        ("partitionCount", json!(topic.partitions.len())),
        ("configs", configs.into()),
        ("partitions", shown.iter().map(partition).collect()),
    ]);
}
