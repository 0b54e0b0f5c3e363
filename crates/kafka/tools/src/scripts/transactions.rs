//! `kafka-transactions` (`org.apache.kafka.tools.TransactionsCommand`).

use std::collections::HashMap;

use andiron_client::admin::{ActiveProducer, TransactionFilter};
use andiron_client::{Admin, TopicPartition};
use andiron_java::hash::{hash_order, partition_hash};
use andiron_protocol::error::ErrorCode;
use serde_json::{Value, json};

use crate::args::arguments::{Arguments, Command, Kind, Parser, arg, switch};
use crate::clients::session::{PARTITIONS_PER_RESPONSE, admin, block_on, load_properties, with};
use crate::clock::now_ms;
use crate::failure::{JavaException, ToolExit};
use crate::print::{print_error, print_json, print_line, tab_table};

const MAX_TIMEOUT_MINUTES: i64 = 15;

pub(super) const PARSER: Parser = Parser {
    tool: "kafka-transactions",
    prog: "kafka-transactions.sh",
    about: "Inspect transactions and producers; find and abort hanging transactions.",
    args: &[
        switch(&["-v", "--version"], "Print the version."),
        arg(&["--command-config"], "Properties for the admin client."),
        arg(&["--bootstrap-server"], "Brokers to connect to.").required(),
    ],
    required_groups: &[],
    commands: &[
        Command {
            name: "list",
            about: "List transactional ids.",
            args: &[
                arg(&["--duration-filter"], "Only transactions open for more milliseconds than this.").kind(Kind::Long),
                arg(&["--transactional-id-pattern"], "Only ids that match this regular expression."),
            ],
        },
        Command {
            name: "describe",
            about: "Show a transactional id.",
            args: &[arg(&["--transactional-id"], "The transactional id.").required()],
        },
        Command {
            name: "describe-producers",
            about: "Show the producers of a partition.",
            args: &[
                arg(&["--broker-id"], "The replica to query (default: the leader).").kind(Kind::Int),
                arg(&["--topic"], "The topic.").required(),
                arg(&["--partition"], "The partition.").kind(Kind::Int).required(),
            ],
        },
        Command {
            name: "abort",
            about: "Abort a hanging transaction of a partition.",
            args: &[
                arg(&["--topic"], "The topic.").required(),
                arg(&["--partition"], "The partition.").kind(Kind::Int).required(),
                arg(&["--start-offset"], "First offset of the transaction.").kind(Kind::Long),
                arg(&["--producer-id"], "Producer id, for brokers older than 3.0.").kind(Kind::Long),
                arg(&["--producer-epoch"], "Producer epoch, for brokers older than 3.0.").kind(Kind::Short),
                arg(&["--coordinator-epoch"], "Coordinator epoch, for brokers older than 3.0.").kind(Kind::Int),
            ],
        },
        Command {
            name: "find-hanging",
            about: "Find hanging transactions.",
            args: &[
                arg(&["--broker-id"], "Only partitions of this broker.").kind(Kind::Int),
                arg(&["--max-transaction-timeout"], "Maximum transaction timeout in minutes (default: 15).")
                    .kind(Kind::Int),
                arg(&["--topic"], "Only this topic."),
                arg(&["--partition"], "Only this partition of it.").kind(Kind::Int),
            ],
        },
        Command {
            name: "forceTerminateTransaction",
            about: "Abort the open transaction of a transactional id.",
            args: &[arg(&["--transactionalId"], "The transactional id.").required()],
        },
    ],
    json: true,
};

pub(super) fn run(args: &[String]) -> u8 {
    if args.iter().take_while(|word| word.starts_with('-')).any(|word| word == "-v" || word == "--version") {
        print_line(format_args!("{} (Commit:{})", crate::KAFKA_VERSION, crate::KAFKA_COMMIT));
        return 0;
    }
    let arguments = match PARSER.parse_or_exit(args, 1) {
        Ok(arguments) => arguments,
        Err(code) => return code,
    };
    match act(&arguments) {
        Ok(()) => 0,
        Err(ToolExit::Exit(code)) => code,
        Err(ToolExit::Exception(exception)) => exception.report_uncaught(),
        Err(ToolExit::Usage(message)) => {
            print_error(message);
            1
        }
    }
}

/// `printErrorAndExit`.
fn failure(message: impl std::fmt::Display, cause: impl Into<JavaException>) -> ToolExit {
    ToolExit::Usage(format!("{message}: {}. Enable debug logging for additional detail.", cause.into().text()))
}

fn act(arguments: &Arguments) -> Result<(), ToolExit> {
    let properties = match arguments.text("--command-config") {
        Some(file) => {
            load_properties(file).map_err(|cause| failure("Failed to load admin client properties", cause))?
        }
        None => Vec::new(),
    };
    let admin = admin(with(properties, "bootstrap.servers", arguments.text("--bootstrap-server").unwrap_or_default()))?;
    block_on(async {
        match arguments.command {
            Some("describe") => describe(arguments, &admin).await,
            Some("describe-producers") => producers(arguments, &admin).await,
            Some("abort") => abort(arguments, &admin).await,
            Some("find-hanging") => find_hanging(arguments, &admin).await,
            Some("forceTerminateTransaction") => terminate(arguments, &admin).await,
            _ => list(arguments, &admin).await,
        }
    })?
}

/// Prints a table, or with `--json` its rows as objects whose keys are the headers.
fn show(arguments: &Arguments, headers: &[&str], table: &[Vec<String>]) {
    if !arguments.json() {
        return tab_table(headers, table);
    }
    let field = |header: &str| {
        let name: String = header.chars().filter(char::is_ascii_alphanumeric).collect();
        let mut letters = name.chars();
        letters.next().map(|first| first.to_ascii_lowercase().to_string() + letters.as_str()).unwrap_or_default()
    };
    let cell = |text: &String| text.parse::<i64>().map_or_else(|_| json!(text), |number| json!(number));
    let row = |row: &Vec<String>| -> Value {
        Value::Object(headers.iter().map(|header| field(header)).zip(row.iter().map(cell)).collect())
    };
    print_json(&table.iter().map(row).collect());
}

async fn list(arguments: &Arguments, admin: &Admin) -> Result<(), ToolExit> {
    let filter = TransactionFilter {
        duration_ms: arguments.number("--duration-filter"),
        id_pattern: arguments.text("--transactional-id-pattern").map(str::to_owned),
        ..TransactionFilter::default()
    };
    let listed =
        admin.list_transactions(&filter).await.map_err(|cause| failure("Failed to list transactions", cause))?;
    let row = |t: &andiron_client::admin::TransactionListing| {
        vec![t.transactional_id.clone(), t.coordinator.to_string(), t.producer_id.to_string(), t.state.clone()]
    };
    let table: Vec<Vec<String>> = listed.iter().map(row).collect();
    show(arguments, &["TransactionalId", "Coordinator", "ProducerId", "TransactionState"], &table);
    Ok(())
}

async fn describe(arguments: &Arguments, admin: &Admin) -> Result<(), ToolExit> {
    let id = arguments.text("--transactional-id").unwrap_or_default();
    let failed = |cause: JavaException| {
        failure(format_args!("Failed to describe transaction state of transactional-id `{id}`"), cause)
    };
    let found = admin.describe_transaction(id).await.map_err(|error| failed(error.into()))?;
    let found = found.map_err(|(code, message)| {
        let unknown =
            format!("DescribeTransactions request for transactionalId `{id}` failed because the ID could not be found");
        failed(JavaException::from_code(
            code,
            if code == ErrorCode::TransactionalIdNotFound { &unknown } else { &message },
        ))
    })?;
    let (started, duration) = match found.started_ms {
        Some(at) => (at.to_string(), (now_ms() - at).to_string()),
        None => ("None".to_owned(), "None".to_owned()),
    };
    let partitions = hash_order(found.partitions, |p| partition_hash(&p.topic, p.partition));
    let partitions: Vec<String> = partitions.iter().map(TopicPartition::to_string).collect();
    let row = vec![
        found.coordinator.to_string(),
        id.to_owned(),
        found.producer_id.to_string(),
        found.producer_epoch.to_string(),
        found.state,
        found.timeout_ms.to_string(),
        started,
        duration,
        partitions.join(","),
    ];

    let headers = [
        "CoordinatorId",
        "TransactionalId",
        "ProducerId",
        "ProducerEpoch",
        "TransactionState",
        "TransactionTimeoutMs",
        "CurrentTransactionStartTimeMs",
        "TransactionDurationMs",
        "TopicPartitions",
    ];
    show(arguments, &headers, &[row]);
    Ok(())
}

fn partition(arguments: &Arguments) -> TopicPartition {
    let topic = arguments.text("--topic").unwrap_or_default();
    TopicPartition::new(topic, arguments.number("--partition").unwrap_or_default())
}

async fn active_producers(
    admin: &Admin,
    partition: &TopicPartition,
    broker: Option<i32>,
) -> Result<Vec<ActiveProducer>, JavaException> {
    Ok(admin.describe_producers(partition, broker).await??)
}

async fn producers(arguments: &Arguments, admin: &Admin) -> Result<(), ToolExit> {
    let (partition, broker) = (partition(arguments), arguments.number::<i32>("--broker-id"));
    let from = broker.map_or_else(|| "leader".to_owned(), |broker| format!("broker {broker}"));
    let found = active_producers(admin, &partition, broker).await;
    let found = found.map_err(|cause| {
        failure(format_args!("Failed to describe producers for partition {partition} on {from}"), cause)
    })?;
    let row = |producer: &ActiveProducer| {
        vec![
            producer.producer_id.to_string(),
            producer.producer_epoch.to_string(),
            producer.coordinator_epoch.to_string(),
            producer.last_sequence.to_string(),
            producer.last_timestamp.to_string(),
            producer.open_since.map_or_else(|| "None".to_owned(), |offset| offset.to_string()),
        ]
    };
    let table: Vec<Vec<String>> = found.iter().map(row).collect();
    let headers = [
        "ProducerId",
        "ProducerEpoch",
        "LatestCoordinatorEpoch",
        "LastSequence",
        "LastTimestamp",
        "CurrentTransactionStartOffset",
    ];
    show(arguments, &headers, &table);
    Ok(())
}

async fn abort(arguments: &Arguments, admin: &Admin) -> Result<(), ToolExit> {
    let partition = partition(arguments);
    let (producer_id, epoch, coordinator) = match (
        arguments.number::<i64>("--start-offset"),
        arguments.number("--producer-id"),
    ) {
        (None, None) => {
            return Err(ToolExit::Usage(
                "The transaction to abort must be identified either with --start-offset (for brokers on 3.0 or above) or with --producer-id, --producer-epoch, and --coordinator-epoch (for older brokers)"
                    .to_owned(),
            ));
        }
        (None, Some(producer_id)) => {
            let missing = |name: &str| ToolExit::Usage(format!("Missing required argument {name}"));
            let epoch: i16 = arguments.number("--producer-epoch").ok_or_else(|| missing("--producer-epoch"))?;
            let coordinator: i32 =
                arguments.number("--coordinator-epoch").ok_or_else(|| missing("--coordinator-epoch"))?;
            (producer_id, epoch, coordinator.max(0))
        }
        (Some(start), _) => {
            let found = active_producers(admin, &partition, None).await;
            let found = found.map_err(|cause| {
                failure(format_args!("Failed to validate producer state for partition {partition}"), cause)
            })?;
            let Some(producer) = found.iter().find(|producer| producer.open_since == Some(start)) else {
                return Err(ToolExit::Usage(format!(
                    "Could not find any open transactions starting at offset {start} on partition {partition}"
                )));
            };
            (producer.producer_id, producer.producer_epoch as i16, producer.coordinator_epoch.max(0))
        }
    };

    let failed = |cause: JavaException| {
        failure(
            format_args!(
                "Failed to abort transaction AbortTransactionSpec(topicPartition={partition}, producerId={producer_id}, producerEpoch={epoch}, coordinatorEpoch={coordinator})"
            ),
            cause,
        )
    };
    let outcome = admin.abort_transaction(&partition, producer_id, epoch, coordinator).await;
    outcome.map_err(|error| failed(error.into()))?.map_err(|refusal| failed(refusal.into()))
}

async fn partitions_to_search(arguments: &Arguments, admin: &Admin) -> Result<Vec<TopicPartition>, ToolExit> {
    if arguments.has("--topic") && arguments.has("--partition") {
        return Ok(vec![partition(arguments)]);
    }
    let topics = match arguments.text("--topic") {
        Some(topic) => vec![topic.to_owned()],
        None => {
            let topics = admin.list_topics().await.map_err(|cause| failure("Failed to list topics", cause))?;
            topics.into_iter().map(|topic| topic.name).collect()
        }
    };
    let broker = arguments.number::<i32>("--broker-id");
    let failed = |cause: JavaException| failure(format_args!("Failed to describe {} topics", topics.len()), cause);
    let mut partitions = Vec::new();
    for (name, topic) in admin.describe_topics(&topics, PARTITIONS_PER_RESPONSE).await.map_err(|e| failed(e.into()))? {
        for p in topic.map_err(|refusal| failed(refusal.into()))?.partitions {
            if broker.is_none_or(|broker| p.replicas.contains(&broker)) {
                partitions.push(TopicPartition::new(name.as_str(), p.partition));
            }
        }
    }
    Ok(partitions)
}

async fn find_hanging(arguments: &Arguments, admin: &Admin) -> Result<(), ToolExit> {
    if !arguments.has("--topic") && !arguments.has("--broker-id") {
        return Err(ToolExit::Usage(
            "The `find-hanging` command requires either --topic or --broker-id to limit the scope of the search"
                .to_owned(),
        ));
    }
    if arguments.has("--partition") && !arguments.has("--topic") {
        return Err(ToolExit::Usage("The --partition argument requires --topic to be provided".to_owned()));
    }

    let broker = arguments.number::<i32>("--broker-id");
    let timeout_ms_max = arguments.number("--max-transaction-timeout").unwrap_or(MAX_TIMEOUT_MINUTES) * 60_000;
    let partitions = partitions_to_search(arguments, admin).await?;
    let mut open: Vec<(TopicPartition, ActiveProducer)> = Vec::new();
    for partition in &partitions {
        let found = active_producers(admin, partition, broker).await.map_err(|cause| {
            let on = broker.map_or_else(|| "Optional.empty".to_owned(), |broker| format!("Optional[{broker}]"));
            failure(
                format_args!("Failed to describe producers for {} partitions on broker {on}", partitions.len()),
                cause,
            )
        })?;
        let old = found.into_iter().filter(|p| p.open_since.is_some() && now_ms() - p.last_timestamp > timeout_ms_max);
        open.extend(old.map(|producer| (partition.clone(), producer)));
    }

    let mut hanging = Vec::new();
    if !open.is_empty() {
        let ids: Vec<i64> = open.iter().map(|(_, producer)| producer.producer_id).collect();
        let filter = TransactionFilter { producer_ids: ids.clone(), ..TransactionFilter::default() };
        let listed = admin.list_transactions(&filter).await;
        let listed = listed
            .map_err(|cause| failure(format_args!("Failed to list transactions for {} producers", ids.len()), cause))?;
        let mut known: HashMap<i64, Vec<TopicPartition>> = HashMap::new();
        for transaction in listed {
            let failed = |cause: JavaException| failure("Failed to describe 1 transactions", cause);
            let described = admin.describe_transaction(&transaction.transactional_id).await;
            match described.map_err(|error| failed(error.into()))? {
                Ok(described) => {
                    known.insert(transaction.producer_id, described.partitions);
                }
                Err((ErrorCode::TransactionalIdNotFound, _)) => {}
                Err(refusal) => return Err(failed(refusal.into())),
            }
        }

        let is_hanging = |(partition, producer): &(TopicPartition, ActiveProducer)| {
            known.get(&producer.producer_id).is_none_or(|partitions| !partitions.contains(partition))
        };
        hanging = open.into_iter().filter(is_hanging).collect();
    }

    let row = |(partition, producer): &(TopicPartition, ActiveProducer)| {
        vec![
            partition.topic.to_string(),
            partition.partition.to_string(),
            producer.producer_id.to_string(),
            producer.producer_epoch.to_string(),
            producer.coordinator_epoch.to_string(),
            producer.open_since.unwrap_or(-1).to_string(),
            producer.last_timestamp.to_string(),
            ((now_ms() - producer.last_timestamp) / 60_000).to_string(),
        ]
    };
    let table: Vec<Vec<String>> = hanging.iter().map(row).collect();
    let headers = [
        "Topic",
        "Partition",
        "ProducerId",
        "ProducerEpoch",
        "CoordinatorEpoch",
        "StartOffset",
        "LastTimestamp",
        "Duration(min)",
    ];
    show(arguments, &headers, &table);
    Ok(())
}

async fn terminate(arguments: &Arguments, admin: &Admin) -> Result<(), ToolExit> {
    let id = arguments.text("--transactionalId").unwrap_or_default();
    let failed =
        |cause: JavaException| failure(format_args!("Failed to force terminate transactionalId `{id}`"), cause);
    let outcome = admin.fence_producer(id).await;
    outcome.map_err(|error| failed(error.into()))?.map_err(|refusal| failed(refusal.into()))
}
