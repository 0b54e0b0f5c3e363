//! `kafka-leader-election` (`org.apache.kafka.tools.LeaderElectionCommand`).

use andiron_client::admin::Election;
use andiron_client::{Admin, AdminError, TopicPartition};
use andiron_java::hash::{hash_order, partition_hash};
use andiron_protocol::error::ErrorCode;
use serde_json::{Value, json};

use crate::args::options::{ParsedArgs, ToolSpec, flag, value};
use crate::clients::session::{admin, block_on, load_optional, read_file, with, with_default};
use crate::failure::{JavaException, ToolExit};
use crate::input::json;
use crate::print::{Rows, print_line};

const FAILED: &str = "org.apache.kafka.tools.AdminCommandFailedException";
const OPERATION: &str = "org.apache.kafka.tools.AdminOperationException";
const TIMEOUT_MS: i32 = 30_000;

pub(super) const SPEC: ToolSpec = ToolSpec {
    tool: "kafka-leader-election",
    about: "This tool attempts to elect a new leader for a set of topic partitions. The type of elections supported are preferred replicas and unclean replicas.",
    json: true,
    flags: &[
        value("bootstrap-server", "host:port,...", "Brokers to connect to. Required."),
        value("admin.config", "file", "Deprecated: --command-config."),
        value("command-config", "file", "Properties for the admin client."),
        value("path-to-json-file", "file", "{\"partitions\": [{\"topic\": \"t\", \"partition\": 0}]}"),
        value("topic", "topic", "A topic, with --partition."),
        value("partition", "number", "The partition of --topic."),
        flag("all-topic-partitions", "Run the election for all eligible partitions."),
        value("election-type", "type", "preferred or unclean. Required."),
    ],
};

pub(super) fn run(args: &[String]) -> u8 {
    let outcome = prepare(args).and_then(|(opts, admin, election, partitions)| {
        block_on(elect(&opts, &admin, election, partitions)).unwrap_or_else(|exception| Err(exception.into()))
    });
    SPEC.end(outcome, JavaException::report)
}

fn failed(message: impl Into<String>) -> JavaException {
    JavaException::new(FAILED, message)
}

type ElectionPlan = (ParsedArgs, Admin, Election, Option<Vec<TopicPartition>>);

fn prepare(args: &[String]) -> Result<ElectionPlan, ToolExit> {
    let opts = SPEC.parse(args)?;
    SPEC.handle_help_and_version(&opts)?;
    let missing: Vec<&str> = ["bootstrap-server", "election-type"].into_iter().filter(|name| !opts.has(name)).collect();
    if !missing.is_empty() {
        return Err(failed(format!("Missing required option(s): {}", missing.join(", "))).into());
    }

    opts.forbid("admin.config", &["command-config"])?;
    let selectors = ["topic", "all-topic-partitions", "path-to-json-file"];
    if opts.count(&selectors) != 1 {
        let selectors = selectors.join(", ");
        return Err(failed(format!("One and only one of the following options is required: {selectors}")).into());
    }
    if opts.has("topic") && !opts.has("partition") {
        return Err(failed("Missing required option(s): partition").into());
    }
    if !opts.has("topic") && opts.has("partition") {
        return Err(failed("Option partition is only allowed if topic is used").into());
    }

    let election = election(&opts)?;
    let partitions = match opts.one("path-to-json-file")? {
        Some(file) => Some(from_file(file)?),
        None => match (opts.one("topic")?, opts.int("partition")?) {
            (Some(topic), Some(partition)) => Some(vec![TopicPartition::new(topic, partition)]),
            _ => None,
        },
    };

    let old = opts.one("admin.config")?;
    if old.is_some() {
        print_line(
            "Option --admin.config has been deprecated and will be removed in a future version. Use --command-config instead.",
        );
    }

    let file = old.or(opts.one("command-config")?);
    let mut properties = load_optional(file)?;
    for (name, ms) in [("default.api.timeout.ms", TIMEOUT_MS), ("request.timeout.ms", TIMEOUT_MS / 2)] {
        properties = with_default(properties, name, &ms.to_string());
    }
    let admin = admin(with(properties, "bootstrap.servers", opts.one("bootstrap-server")?.unwrap_or_default()))?;
    Ok((opts, admin, election, partitions))
}

fn election(opts: &ParsedArgs) -> Result<Election, JavaException> {
    let text = opts.one("election-type")?.unwrap_or_default();
    match text.to_ascii_uppercase().as_str() {
        "PREFERRED" => Ok(Election::Preferred),
        "UNCLEAN" => Ok(Election::Unclean),
        _ => Err(JavaException {
            cause: Some(Box::new(JavaException::new(
                "joptsimple.ValueConversionException",
                format!("Value [{text}] is not one of [[PREFERRED,UNCLEAN]]"),
            ))),
            ..JavaException::new(
                "joptsimple.OptionArgumentConversionException",
                format!("Cannot parse argument '{text}' of option election-type"),
            )
        }),
    }
}

fn from_file(file: &str) -> Result<Vec<TopicPartition>, JavaException> {
    let text = read_file(file).map_err(|exception| exception.wrapped_in("java.lang.RuntimeException"))?;
    let empty = || JavaException::new(OPERATION, "Replica election data is empty");
    let file: Value = serde_json::from_str(&text).map_err(|_| empty())?;
    let missing = || JavaException::new(OPERATION, "Replica election data is missing \"partitions\" field");
    let list = file.get("partitions").ok_or_else(missing)?;
    let unchecked = |exception: JavaException| exception.wrapped_in("java.lang.RuntimeException");
    let mut partitions = Vec::new();
    for entry in json::array(list).map_err(unchecked)? {
        let topic = json::text(entry, "topic").map_err(unchecked)?;
        partitions.push(TopicPartition::new(topic, json::int(entry, "partition").map_err(unchecked)?));
    }

    let mut unique: Vec<TopicPartition> = Vec::new();
    let mut duplicates: Vec<String> = Vec::new();
    for partition in partitions {
        if !unique.contains(&partition) {
            unique.push(partition);
        } else if !duplicates.contains(&partition.to_string()) {
            duplicates.push(partition.to_string());
        }
    }

    if !duplicates.is_empty() {
        let message = format!("Replica election data contains duplicate partitions: [{}]", duplicates.join(", "));
        return Err(JavaException::new(OPERATION, message));
    }
    Ok(unique)
}

async fn elect(
    opts: &ParsedArgs,
    admin: &Admin,
    election: Election,
    partitions: Option<Vec<TopicPartition>>,
) -> Result<(), ToolExit> {
    let outcomes = match admin.elect_leaders(election, partitions.as_deref()).await {
        Ok(outcomes) => outcomes,
        Err(error @ AdminError::TimedOut { .. }) => {
            let message = "Timeout waiting for election results";
            print_line(message);
            return Err(JavaException { cause: Some(Box::new(error.into())), ..failed(message) }.into());
        }
        Err(AdminError::Refused { code: ErrorCode::ClusterAuthorizationFailed, .. }) => {
            let message = "Not authorized to perform leader election";
            print_line(message);
            return Err(failed(message).into());
        }
        Err(error) => return Err(JavaException::from(error).in_runtime_exception().into()),
    };

    let kind = if election == Election::Preferred { "PREFERRED" } else { "UNCLEAN" };
    let outcomes = hash_order(outcomes, |o| partition_hash(&o.resource.topic, o.resource.partition));
    let (mut elected, mut not_needed, mut failures) = (Vec::new(), Vec::new(), Vec::new());
    let mut rows = Rows::default();
    for outcome in outcomes {
        let partition = outcome.resource;
        let reason = outcome.result.err();
        rows.row([
            ("topic", json!(*partition.topic)),
            ("partition", json!(partition.partition)),
            ("error", json!(reason.as_ref().map(|(code, _)| code.name()))),
        ]);
        match reason {
            None => elected.push(partition.to_string()),
            Some((ErrorCode::ElectionNotNeeded, _)) => not_needed.push(partition.to_string()),
            Some(refusal) => failures.push((partition, JavaException::from(refusal))),
        }
    }

    if opts.json() {
        rows.print();
    } else {
        if !elected.is_empty() {
            let elected = elected.join(", ");
            print_line(format_args!("Successfully completed leader election ({kind}) for partitions {elected}"));
        }
        if !not_needed.is_empty() {
            print_line(format_args!("Valid replica already elected for partitions {}", not_needed.join(", ")));
        }
        for (partition, reason) in &failures {
            print_line(format_args!("Error completing leader election ({kind}) for partition: {partition}: {reason}"));
        }
    }

    if failures.is_empty() {
        return Ok(());
    }
    let summary = failed(format!("{} replica(s) could not be elected", failures.len()));
    Err(JavaException { suppressed: failures.into_iter().map(|(_, reason)| reason).collect(), ..summary }.into())
}
