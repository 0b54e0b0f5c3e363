//! `kafka-topics` (`org.apache.kafka.tools.TopicCommand`).

use std::collections::{BTreeSet, HashMap};

use andiron_client::admin::{
    ConfigEntry, ConfigKind, ConfigResource, NewPartitions, NewTopic, PartitionDescription, Reassignment,
    TopicDescription,
};
use andiron_client::{Admin, AdminError, TopicPartition};
use andiron_java::base64::{Alphabet, decode};
use andiron_java::hash::{hash_order_with_capacity, string_hash};
use andiron_protocol::KafkaUuid as _;
use andiron_protocol::Uuid;
use andiron_protocol::error::ErrorCode;
use andiron_protocol::error::exceptions;
use andiron_protocol::topic::is_internal;
use serde_json::json;

use crate::args::options::{ParsedArgs, ToolSpec, flag, value};
use crate::clients::session::{PARTITIONS_PER_RESPONSE, admin_of, block_on};
use crate::clients::topic_filter::TopicFilter;
use crate::failure::{JavaException, ToolExit};
use crate::print::{Rows, log_error, print_error, print_line};

const LOGGER: &str = "org.apache.kafka.tools.TopicCommand";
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
    // Errors from reading the properties and creating the client are reported in another format than later ones.
    let ready = prepare(args).and_then(|opts| Ok((admin_of(&opts)?, opts)));
    let (admin, opts) = match ready {
        Ok(ready) => ready,
        Err(exit) => return SPEC.end(Err(exit), JavaException::report),
    };

    let work = async {
        let outcome = act(&opts, &admin).await;
        let brokers = too_few_brokers(&opts, &admin, &outcome).await;
        (outcome, brokers)
    };
    let (outcome, too_few_brokers) = block_on(work).unwrap_or_else(|exception| (Err(exception.into()), None));
    SPEC.end(outcome, |exception| {
        print_line(format_args!("Error while executing topic command : {}", exception.text()));
        log_error(LOGGER, format_args!("{}\n", exception.trace()));
        if let Some(brokers) = too_few_brokers {
            print_error(format_args!("Did you mean --replication-factor {brokers}?"));
            if brokers == 1 {
                print_error("More replicas need more brokers: `andiron serve --brokers 3` starts a cluster for development, with data of its own.");
            }
        }
        1
    })
}

/// The number of brokers, if the command failed because `--replication-factor` exceeds it.
async fn too_few_brokers(opts: &ParsedArgs, admin: &Admin, outcome: &Result<(), ToolExit>) -> Option<usize> {
    let Err(ToolExit::Exception(exception)) = outcome else { return None };
    if exception.class != exceptions::class(ErrorCode::InvalidReplicationFactor) {
        return None;
    }
    let factor = usize::try_from(opts.int("replication-factor").ok()??).ok()?;
    let brokers = admin.describe_cluster(false).await.ok()?.brokers.len();
    (1..factor).contains(&brokers).then_some(brokers)
}

fn prepare(args: &[String]) -> Result<ParsedArgs, ToolExit> {
    let opts = SPEC.parse(args)?;
    if args.is_empty() {
        return Err(ToolExit::Usage("Create, delete, describe, or change a topic.".to_owned()));
    }
    SPEC.handle_help_and_version(&opts)?;
    if opts.count(ACTIONS) != 1 {
        return Err(ToolExit::Usage(
            "Command must include exactly one action: --list, --describe, --create, --alter or --delete".to_owned(),
        ));
    }
    if opts.has("delete-config") {
        print_error(
            "delete-config option is no longer supported and deprecated since version 4.0. The config will be fully removed in future releases.",
        );
    }
    check_required(&opts)?;
    check_combinations(&opts)?;
    Ok(opts)
}

fn check_required(opts: &ParsedArgs) -> Result<(), ToolExit> {
    if !opts.has("bootstrap-server") {
        return Err(JavaException::illegal_argument("--bootstrap-server must be specified").into());
    }
    if opts.has("describe") && opts.has("if-exists") {
        if !opts.any(&["topic", "topic-id"]) {
            return Err(ToolExit::Usage("--topic or --topic-id is required to describe a topic".to_owned()));
        }
        if opts.has("topic") && opts.has("topic-id") {
            print_line(
                "Only topic id will be used when both --topic and --topic-id are specified and topicId is not Uuid.ZERO_UUID",
            );
        }
    }

    if !opts.any(&["list", "describe"]) {
        opts.require(&["topic"])?;
    }
    if opts.has("alter") {
        if opts.has("config") {
            return Err(ToolExit::Usage(
                "Option combination \"[[bootstrap-server], [config]]\" can't be used with option \"[alter]\" (To alter topic configurations, the kafka-configs tool can be used.)"
                    .to_owned(),
            ));
        }
        opts.require(&["partitions"])?;
    }
    Ok(())
}

fn check_combinations(opts: &ParsedArgs) -> Result<(), ToolExit> {
    let actions_except =
        |allowed: &[&str]| -> Vec<&str> { ACTIONS.iter().copied().filter(|a| !allowed.contains(a)).collect() };
    opts.forbid("config", &actions_except(&["alter", "create"]))?;
    opts.forbid("partitions", &actions_except(&["alter", "create"]))?;
    opts.forbid("replication-factor", &actions_except(&["create"]))?;
    opts.forbid("replica-assignment", &actions_except(&["alter", "create"]))?;
    if opts.has("create") {
        opts.forbid("replica-assignment", &["partitions", "replication-factor"])?;
    }
    for report in REPORTS {
        opts.forbid(report, &[actions_except(&["describe"]), vec!["topics-with-overrides"]].concat())?;
    }
    opts.forbid("topics-with-overrides", &[actions_except(&["describe"]), REPORTS.to_vec()].concat())?;
    opts.forbid("if-exists", &actions_except(&["alter", "delete", "describe"]))?;
    opts.forbid("if-not-exists", &actions_except(&["create"]))?;
    opts.forbid("exclude-internal", &actions_except(&["list", "describe"]))
}

async fn act(opts: &ParsedArgs, admin: &Admin) -> Result<(), ToolExit> {
    if opts.has("create") {
        create(opts, admin).await
    } else if opts.has("alter") {
        alter(opts, admin).await
    } else if opts.has("list") {
        list(opts, admin).await
    } else if opts.has("describe") {
        describe(opts, admin).await
    } else {
        delete(opts, admin).await
    }
}

/// Parses `1:2,2:3`: the brokers of partition 0, of partition 1, and so on.
fn assignment(text: &str) -> Result<Vec<Vec<i32>>, JavaException> {
    let mut all: Vec<Vec<i32>> = Vec::new();
    for (partition, list) in text.split(',').enumerate() {
        let number = |id: &str| {
            let id = id.trim();
            id.parse::<i32>().map_err(|_| JavaException::number_format(id))
        };
        let brokers = list.split(':').map(number).collect::<Result<Vec<i32>, JavaException>>()?;
        let mut seen = BTreeSet::new();
        let duplicates: BTreeSet<i32> = brokers.iter().copied().filter(|broker| !seen.insert(*broker)).collect();
        if !duplicates.is_empty() {
            let message =
                format!("Partition replica lists may not contain duplicate entries: {}", joined(duplicates.iter()));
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

fn assignments(opts: &ParsedArgs) -> Result<Vec<Vec<i32>>, JavaException> {
    match opts.one("replica-assignment")? {
        None | Some("") => Ok(Vec::new()),
        Some(text) => assignment(text),
    }
}

fn configs(opts: &ParsedArgs) -> Result<Vec<(String, String)>, JavaException> {
    let mut configs = Vec::new();
    for text in opts.all("config") {
        // Java's `split` drops trailing empty strings, so a name without a value is invalid.
        let pieces: Vec<&str> = text.split('=').map(str::trim).collect();
        match pieces.as_slice() {
            [name, value] if !value.is_empty() => configs.push(((*name).to_owned(), (*value).to_owned())),
            _ => {
                return Err(JavaException::illegal_argument(
                    "requirement failed: Invalid topic config: all configs to be added must be in the format \"key=val\".",
                ));
            }
        }
    }
    Ok(configs)
}

async fn create(opts: &ParsedArgs, admin: &Admin) -> Result<(), ToolExit> {
    let name = opts.one("topic")?.unwrap_or_default().to_owned();
    let (partitions, factor) = (opts.int("partitions")?, opts.int("replication-factor")?);
    let (assignments, configs) = (assignments(opts)?, configs(opts)?);
    if name.contains(['.', '_']) {
        print_line(
            "WARNING: Due to limitations in metric names, topics with a period ('.') or underscore ('_') could collide. To avoid issues it is best to use either, but not both.",
        );
    }

    let replication_factor = match factor.map(i16::try_from) {
        None => None,
        Some(Ok(factor)) if factor >= 1 => Some(factor),
        Some(_) => {
            return Err(JavaException::illegal_argument(
                "The replication factor must be between 1 and 32767 inclusive",
            )
            .into());
        }
    };

    if partitions.is_some_and(|partitions| partitions < 1) {
        return Err(JavaException::illegal_argument("The partitions must be greater than 0").into());
    }
    let topic = NewTopic { name: name.clone(), partitions, replication_factor, assignments, configs };
    for outcome in admin.create_topics(&[topic], false).await? {
        match outcome.result {
            Err((ErrorCode::TopicAlreadyExists, _)) if opts.has("if-not-exists") => return Ok(()),
            Err((ErrorCode::TopicAlreadyExists, message)) if message.is_empty() => {
                return Err(JavaException::from_code(
                    ErrorCode::TopicAlreadyExists,
                    &format!("Topic '{name}' already exists."),
                )
                .into());
            }
            result => result?,
        }
    }
    print_line(format_args!("Created topic {name}."));
    Ok(())
}

/// The sorted topics that match `--topic`.
async fn selected_topics(opts: &ParsedArgs, admin: &Admin) -> Result<Vec<String>, ToolExit> {
    let all = admin.list_topics().await?.into_iter().map(|topic| topic.name);
    let excludes_internal = opts.has("exclude-internal");
    let filter = opts.one("topic")?.map(TopicFilter::new).transpose()?;
    let wanted = |name: &String| {
        filter.as_ref().is_none_or(|filter| filter.allows(name)) && !(excludes_internal && is_internal(name))
    };
    Ok(all.filter(wanted).collect())
}

fn must_exist(opts: &ParsedArgs, found: &[String]) -> Result<(), ToolExit> {
    match opts.one("topic")? {
        Some(wanted) if !wanted.is_empty() && !opts.has("if-exists") && found.is_empty() => {
            Err(JavaException::illegal_argument(format!("Topic '{wanted}' does not exist as expected")).into())
        }
        _ => Ok(()),
    }
}

async fn list(opts: &ParsedArgs, admin: &Admin) -> Result<(), ToolExit> {
    let topics = selected_topics(opts, admin).await?;
    if opts.json() {
        let mut rows = Rows::default();
        topics.iter().for_each(|topic| rows.row([("topic", json!(topic))]));
        rows.print();
    } else {
        print_line(topics.join("\n"));
    }
    Ok(())
}

async fn alter(opts: &ParsedArgs, admin: &Admin) -> Result<(), ToolExit> {
    let count = opts.int("partitions")?.unwrap_or_default();
    let all = assignments(opts)?;
    let topics = selected_topics(opts, admin).await?;
    must_exist(opts, &topics)?;
    if topics.is_empty() {
        return Ok(());
    }
    let mut wanted = Vec::new();
    for (topic, description) in admin.describe_topics(&topics, PARTITIONS_PER_RESPONSE).await? {
        let assignments = if all.is_empty() {
            None
        } else {
            let existing = description.map_err(JavaException::from)?.partitions.len();
            Some(all.iter().skip(existing).cloned().collect())
        };
        wanted.push(NewPartitions { topic, count, assignments });
    }
    for outcome in admin.create_partitions(&wanted).await? {
        outcome.result?;
    }
    Ok(())
}

async fn delete(opts: &ParsedArgs, admin: &Admin) -> Result<(), ToolExit> {
    let topics = selected_topics(opts, admin).await?;
    must_exist(opts, &topics)?;
    if topics.is_empty() {
        return Ok(());
    }
    for outcome in admin.delete_topics(&topics).await? {
        outcome.result?;
    }
    Ok(())
}

/// Selects the partitions that `--describe` prints.
struct PartitionFilter<'a> {
    opts: &'a ParsedArgs,
    live: BTreeSet<i32>,
}

/// A partition with the data that the `--describe` filters need.
struct PartitionStatus<'a> {
    partition: &'a PartitionDescription,
    reassignment: Option<&'a Reassignment>,
    min_isr: usize,
}

/// Replicas that are being added do not count.
fn replication_factor(partition: &PartitionDescription, reassignment: Option<&Reassignment>) -> usize {
    let is_in_progress = |reassignment: &&Reassignment| {
        partition.replicas.iter().any(|id| reassignment.adding.contains(id) || reassignment.removing.contains(id))
    };
    match reassignment.filter(is_in_progress) {
        Some(reassignment) => reassignment.replicas.len().saturating_sub(reassignment.adding.len()),
        None => partition.replicas.len(),
    }
}

impl PartitionFilter<'_> {
    /// Whether all partitions are printed, which is the case without any of the four filter options.
    fn all(&self) -> bool {
        !self.opts.any(REPORTS)
    }

    fn shows(&self, status: &PartitionStatus<'_>) -> bool {
        let (partition, has) = (status.partition, |report| self.opts.has(report));
        let in_sync = partition.isr.len();
        self.all()
            || has("under-replicated-partitions") && replication_factor(partition, status.reassignment) > in_sync
            || has("unavailable-partitions") && partition.leader.is_none_or(|leader| !self.live.contains(&leader))
            || has("under-min-isr-partitions") && (partition.leader.is_none() || in_sync < status.min_isr)
            || has("at-min-isr-partitions") && in_sync == status.min_isr
    }
}

fn joined<T: ToString>(items: impl IntoIterator<Item = T>) -> String {
    items.into_iter().map(|item| item.to_string()).collect::<Vec<String>>().join(",")
}

async fn describe_selected(opts: &ParsedArgs, admin: &Admin) -> Result<Vec<TopicDescription>, ToolExit> {
    let id = opts.one("topic-id")?.map(topic_id).transpose()?.filter(|id| !id.is_nil());
    if let Some(id) = id {
        let topics = admin.list_topics().await?;
        let known = topics.iter().any(|topic| topic.id == id && !(opts.has("exclude-internal") && topic.internal));
        if !known && !opts.has("if-exists") {
            let id = opts.one("topic-id")?.unwrap_or_default();
            return Err(JavaException::illegal_argument(format!("TopicId '{id}' does not exist as expected")).into());
        }
        return Ok(if known { vec![admin.describe_topic_by_id(id).await??] } else { Vec::new() });
    }
    let names = selected_topics(opts, admin).await?;
    must_exist(opts, &names)?;
    let limit = opts.int("partition-size-limit-per-response")?.unwrap_or(PARTITIONS_PER_RESPONSE);
    let mut topics = Vec::new();
    for (_, topic) in admin.describe_topics(&names, limit).await? {
        topics.push(topic?);
    }
    // Java's admin client returns a map that is sized for the requested topics.
    Ok(hash_order_with_capacity(names.len(), topics, |topic| string_hash(&topic.name)))
}

/// `Uuid.fromString`.
pub(super) fn topic_id(text: &str) -> Result<Uuid, JavaException> {
    if text.len() > 24 {
        let shown: String = text.chars().take(24).collect();
        return Err(JavaException::illegal_argument(format!(
            "Input string with prefix `{shown}` is too long to be decoded as a base64 UUID"
        )));
    }
    let decoded = decode(text, Alphabet::Url)?;
    let wrong_length = || {
        let length = decoded.len();
        JavaException::illegal_argument(format!(
            "Input string `{text}` decoded as {length} bytes, which is not equal to the expected 16 bytes of a base64-encoded UUID"
        ))
    };
    Uuid::from_slice(&decoded).map_err(|_| wrong_length())
}

async fn describe(opts: &ParsedArgs, admin: &Admin) -> Result<(), ToolExit> {
    let topics = describe_selected(opts, admin).await?;
    let resource = |topic: &TopicDescription| ConfigResource { kind: ConfigKind::Topic, name: topic.name.clone() };
    let resources: Vec<ConfigResource> = topics.iter().map(resource).collect();
    let configs = admin.describe_configs(&resources, false).await?;
    let live = admin.describe_cluster(false).await?.brokers.iter().map(|(broker, _)| broker.id).collect();
    let wanted = PartitionFilter { opts, live };
    let reassignments = reassignments(admin, &topics).await?;

    let mut rows = Rows::default();
    for (topic, configs) in topics.iter().zip(configs) {
        let configs = configs?;
        let overrides: Vec<&ConfigEntry> = configs.iter().filter(|config| !config.is_default()).collect();
        let reassignment_of = |partition: &PartitionDescription| {
            reassignments.get(&TopicPartition::new(topic.name.as_str(), partition.partition))
        };
        let min_isr = configs.iter().find(|config| config.name == "min.insync.replicas");
        let min_isr = min_isr.and_then(|config| config.value.as_deref()?.parse().ok()).unwrap_or(1);
        let shows_header = wanted.all() && (!opts.has("topics-with-overrides") || !overrides.is_empty());
        let status = topic.partitions.iter().map(|partition| PartitionStatus {
            partition,
            reassignment: reassignment_of(partition),
            min_isr,
        });
        let shown: Vec<PartitionStatus<'_>> = if opts.has("topics-with-overrides") {
            Vec::new()
        } else {
            status.filter(|status| wanted.shows(status)).collect()
        };

        if opts.json() {
            json_topic(&mut rows, topic, &overrides, shows_header, &shown);
            continue;
        }
        if shows_header {
            let first = topic.partitions.first();
            let factor = first.map_or(0, |first| replication_factor(first, reassignment_of(first)));
            print_line(header_line(topic, factor, &overrides));
        }
        shown.iter().for_each(|status| print_line(partition_line(&topic.name, status)));
    }

    if opts.json() {
        rows.print();
    }
    Ok(())
}

async fn reassignments(
    admin: &Admin,
    topics: &[TopicDescription],
) -> Result<HashMap<TopicPartition, Reassignment>, ToolExit> {
    let partitions_of = |topic: &TopicDescription| {
        let name: std::sync::Arc<str> = topic.name.as_str().into();
        topic.partitions.iter().map(move |p| TopicPartition::new(name.clone(), p.partition)).collect::<Vec<_>>()
    };
    let partitions: Vec<TopicPartition> = topics.iter().flat_map(partitions_of).collect();
    if partitions.is_empty() {
        return Ok(HashMap::new());
    }
    match admin.list_partition_reassignments(Some(&partitions)).await {
        Ok(reassignment) => {
            Ok(reassignment.into_iter().map(|reassignment| (reassignment.partition.clone(), reassignment)).collect())
        }
        Err(AdminError::Unsupported { .. }) => Ok(HashMap::new()),
        Err(AdminError::Refused { code: ErrorCode::ClusterAuthorizationFailed, .. }) => Ok(HashMap::new()),
        Err(error) => Err(error.into()),
    }
}

fn header_line(topic: &TopicDescription, factor: usize, overrides: &[&ConfigEntry]) -> String {
    let config = |config: &&ConfigEntry| format!("{}={}", config.name, config.value.as_deref().unwrap_or("null"));
    let id = if topic.id.is_nil() { String::new() } else { format!("\tTopicId: {}", topic.id.to_kafka()) };
    format!(
        "Topic: {}{id}\tPartitionCount: {}\tReplicationFactor: {factor}\tConfigs: {}",
        topic.name,
        topic.partitions.len(),
        joined(overrides.iter().map(config))
    )
}

fn partition_line(topic: &str, status: &PartitionStatus<'_>) -> String {
    let partition = status.partition;
    let reassignment = status.reassignment.map(|reassignment| {
        format!(
            "\tAdding Replicas: {}\tRemoving Replicas: {}",
            joined(&reassignment.adding),
            joined(&reassignment.removing)
        )
    });
    let eligible = |nodes: &Option<Vec<i32>>| nodes.as_ref().map_or_else(|| "N/A".to_owned(), joined);
    format!(
        "\tTopic: {topic}\tPartition: {}\tLeader: {}\tReplicas: {}\tIsr: {}{}\tElr: {}\tLastKnownElr: {}",
        partition.partition,
        partition.leader.map_or_else(|| "none".to_owned(), |leader| leader.to_string()),
        joined(&partition.replicas),
        joined(&partition.isr),
        reassignment.unwrap_or_default(),
        eligible(&partition.elr),
        eligible(&partition.last_known_elr),
    )
}

fn json_topic(
    rows: &mut Rows,
    topic: &TopicDescription,
    overrides: &[&ConfigEntry],
    shows_header: bool,
    shown: &[PartitionStatus<'_>],
) {
    if !shows_header && shown.is_empty() {
        return;
    }
    let partition = |status: &PartitionStatus<'_>| {
        let p = status.partition;
        json!({"partition": p.partition, "leader": p.leader, "replicas": p.replicas, "isr": p.isr, "elr": p.elr,
            "lastKnownElr": p.last_known_elr, "addingReplicas": status.reassignment.map(|m| &m.adding),
            "removingReplicas": status.reassignment.map(|m| &m.removing)})
    };
    let configs: serde_json::Map<String, serde_json::Value> =
        overrides.iter().map(|config| (config.name.clone(), json!(config.value))).collect();
    rows.row([
        ("topic", json!(topic.name)),
        ("topicId", json!(topic.id.to_kafka())),
        ("partitionCount", json!(topic.partitions.len())),
        ("configs", configs.into()),
        ("partitions", shown.iter().map(partition).collect()),
    ]);
}
