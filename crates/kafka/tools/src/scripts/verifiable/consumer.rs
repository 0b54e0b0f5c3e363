//! `org.apache.kafka.tools.VerifiableConsumer`: reports assignments, consumed records and commits.

use std::collections::BTreeMap;
use std::time::Duration;

use andiron_client::{Consumer, ConsumerRecord, ConsumerRecords, OffsetAndMetadata, RebalanceListener, TopicPartition};
use andiron_java::hash;
use andiron_protocol::schema::Json;

use super::{event, object, text};
use crate::args::arguments::{Arguments, Kind, Parser, arg, switch};
use crate::clients::consuming::{CLOSE_TIMEOUT, consumer};
use crate::clients::session::{block_on, load_optional, with};
use crate::failure::JavaException;
use crate::print::{log_error, print_error, print_line};
use crate::signals::stopped;

const LOGGER: &str = "org.apache.kafka.tools.VerifiableConsumer";
/// The poll timeout: a poll returns only with records.
const FOREVER: Duration = Duration::from_secs(10 * 365 * 86_400);

pub(crate) const PARSER: Parser = Parser {
    tool: "kafka-verifiable-consumer",
    prog: "verifiable-consumer",
    about: "Consume a topic in a group and print each consumer event as JSON.",
    args: &[
        arg(&["--bootstrap-server"], "Brokers to connect to.").required().group("connection"),
        arg(&["--topic"], "The topic to read.").required(),
        arg(&["--group-protocol"], "classic or consumer (classic)."),
        arg(&["--group-remote-assignor"], "The coordinator's assignor."),
        arg(&["--group-id"], "The group.").required(),
        arg(&["--group-instance-id"], "The id of a static member."),
        arg(&["--max-messages"], "Exit after this many records (default: -1, no limit).").kind(Kind::Int),
        arg(&["--session-timeout"], "session.timeout.ms.").kind(Kind::Int),
        switch(&["--verbose"], "Print every record."),
        switch(&["--enable-autocommit"], "Use auto-commit instead of committing after each poll."),
        arg(&["--close-timeout"], "How long closing may take, in ms (default: 30000).").kind(Kind::Int),
        arg(&["--reset-policy"], "earliest, latest or none (earliest)."),
        arg(&["--assignment-strategy"], "The class of the assignor (RangeAssignor)."),
        arg(&["--consumer.config"], "Deprecated: --command-config."),
        arg(&["--command-config"], "A file with properties of the consumer."),
    ],
    required_groups: &["connection"],
    commands: &[],
    json: false,
};

struct Settings {
    topic: String,
    max_messages: Option<usize>,
    verbose: bool,
    auto_commit: bool,
    close_timeout: Duration,
    properties: Vec<(String, String)>,
}

pub(crate) fn run(args: &[String]) -> u8 {
    if args.is_empty() {
        PARSER.help(None);
        return 0;
    }
    let settings = match PARSER.parse_or_exit(args, 0).map(|arguments| settings(&arguments)) {
        Ok(Ok(settings)) => settings,
        Err(code) => return code,
        Ok(Err(message)) => {
            PARSER.print_error(&message);
            return 1;
        }
    };

    match block_on(consume(&settings)).and_then(|done| done) {
        Ok(code) => code,
        Err(exception) => exception.report_uncaught(),
    }
}

fn settings(arguments: &Arguments) -> Result<Settings, String> {
    let (old, new) = (arguments.text("--consumer.config"), arguments.text("--command-config"));
    if old.is_some() && new.is_some() {
        return Err("Options --consumer.config and --command-config are mutually exclusive.".to_owned());
    }
    if old.is_some() {
        print_line(
            "Option --consumer.config has been deprecated and will be removed in a future version. Use --command-config instead.",
        );
    }

    let file = load_optional(old.or(new));
    let mut properties = file.map_err(|exception| exception.text().to_owned())?;
    let auto_commit = arguments.has("--enable-autocommit");
    let protocol = arguments.text("--group-protocol").unwrap_or("classic").to_uppercase();
    let range = "org.apache.kafka.clients.consumer.RangeAssignor";
    let is_consumer = protocol == "CONSUMER";
    let optional = [
        ("group.remote.assignor", arguments.text("--group-remote-assignor").filter(|_| is_consumer)),
        (
            "partition.assignment.strategy",
            (!is_consumer).then(|| arguments.text("--assignment-strategy").unwrap_or(range)),
        ),
        ("session.timeout.ms", arguments.text("--session-timeout")),
        ("group.instance.id", arguments.text("--group-instance-id")),
    ];

    let always = [
        ("group.protocol", protocol.as_str()),
        ("group.id", arguments.text("--group-id").unwrap_or_default()),
        ("bootstrap.servers", arguments.text("--bootstrap-server").unwrap_or_default()),
        ("enable.auto.commit", if auto_commit { "true" } else { "false" }),
        ("auto.offset.reset", arguments.text("--reset-policy").unwrap_or("earliest")),
    ];
    let optional = optional.into_iter().filter_map(|(name, value)| Some((name, value?)));
    for (name, value) in optional.chain(always) {
        properties = with(properties, name, value);
    }

    Ok(Settings {
        topic: arguments.text("--topic").unwrap_or_default().to_owned(),
        max_messages: arguments
            .number::<i32>("--max-messages")
            .and_then(|max_messages| usize::try_from(max_messages).ok()),
        verbose: arguments.has("--verbose"),
        auto_commit,
        close_timeout: arguments.number("--close-timeout").map_or(CLOSE_TIMEOUT, Duration::from_millis),
        properties,
    })
}

/// Reports assigned and revoked partitions.
struct Listener;

#[async_trait::async_trait]
impl RebalanceListener for Listener {
    async fn partitions_revoked(&mut self, _consumer: &mut Consumer, partitions: &[TopicPartition]) {
        event("partitions_revoked", vec![("partitions", partition_list(partitions))]);
    }

    async fn partitions_assigned(&mut self, _consumer: &mut Consumer, partitions: &[TopicPartition]) {
        event("partitions_assigned", vec![("partitions", partition_list(partitions))]);
    }
}

fn partition_list(partitions: &[TopicPartition]) -> Json {
    Json::List(partitions.iter().map(|partition| object(partition_fields(partition))).collect())
}

fn partition_fields(partition: &TopicPartition) -> Vec<(&'static str, Json)> {
    vec![("topic", Json::text(&*partition.topic)), ("partition", Json::Whole(i64::from(partition.partition)))]
}

async fn consume(settings: &Settings) -> Result<u8, JavaException> {
    let mut consumer = consumer(settings.properties.clone())?;
    event("startup_complete", Vec::new());
    consumer.set_rebalance_listener(Some(Box::new(Listener)));
    let code = tokio::select! {
        done = read_all(settings, &mut consumer) => {
            if let Err(exception) = done {
                log_error(LOGGER, "Error during processing, terminating consumer process: ");
                print_error(exception.trace());
            }
            0
        }
        code = stopped() => code,
    };
    if code != 0 {
        event("shutdown_requested", Vec::new());
    }

    // A failed final commit is ignored, as in Java.
    let _ = consumer.close(settings.close_timeout).await;
    event("shutdown_complete", Vec::new());
    if code == 0 {
        // Kafka's tool requests its own shutdown after it has completed it.
        event("shutdown_requested", Vec::new());
    }
    Ok(code)
}

async fn read_all(settings: &Settings, consumer: &mut Consumer) -> Result<(), JavaException> {
    consumer.subscribe([settings.topic.as_str()]).await?;
    let mut consumed = 0;
    while settings.max_messages.is_none_or(|max_messages| consumed < max_messages) {
        let records = consumer.poll(FOREVER).await?;
        let offsets = report_consumed(settings, records, &mut consumed);
        if !settings.auto_commit {
            let committed = consumer.commit_sync_offsets(offsets.clone()).await;
            report_commit(&offsets, committed.err().map(JavaException::from));
        }
    }
    Ok(())
}

/// Reports the consumed records, and returns the offsets to commit.
fn report_consumed(
    settings: &Settings,
    records: ConsumerRecords,
    consumed: &mut usize,
) -> BTreeMap<TopicPartition, OffsetAndMetadata> {
    let count = records.len();
    let mut by_partition: Vec<(TopicPartition, Vec<ConsumerRecord>)> = Vec::new();
    for record in records {
        match by_partition.last_mut() {
            Some((partition, partition_records)) if *partition == record.partition => partition_records.push(record),
            _ => by_partition.push((record.partition.clone(), vec![record])),
        }
    }

    let (mut offsets, mut summaries) = (BTreeMap::new(), Vec::new());
    for (partition, mut partition_records) in by_partition {
        partition_records
            .truncate(settings.max_messages.map_or(usize::MAX, |max_messages| max_messages.saturating_sub(*consumed)));
        let (Some(first), Some(last)) = (partition_records.first(), partition_records.last()) else { continue };
        offsets.insert(partition.clone(), OffsetAndMetadata::from(last.offset + 1));
        let mut summary = partition_fields(&partition);
        summary.push(("count", Json::Whole(partition_records.len() as i64)));
        summary.push(("minOffset", Json::Whole(first.offset)));
        summary.push(("maxOffset", Json::Whole(last.offset)));
        summaries.push(object(summary));
        if settings.verbose {
            partition_records.iter().for_each(report_record);
        }
        *consumed += partition_records.len();
    }
    event("records_consumed", vec![("count", Json::Whole(count as i64)), ("partitions", Json::List(summaries))]);
    offsets
}

fn report_record(record: &ConsumerRecord) {
    let lossy = |bytes: &Option<bytes::Bytes>| bytes.as_ref().map(|bytes| String::from_utf8_lossy(bytes).into_owned());
    let mut fields =
        vec![("key", text(lossy(&record.key).as_deref())), ("value", text(lossy(&record.value).as_deref()))];
    fields.extend(partition_fields(&record.partition));
    fields.push(("offset", Json::Whole(record.offset)));
    event("record_data", fields);
}

fn report_commit(offsets: &BTreeMap<TopicPartition, OffsetAndMetadata>, error: Option<JavaException>) {
    let hash = |(partition, _): &(&TopicPartition, &OffsetAndMetadata)| {
        hash::partition_hash(&partition.topic, partition.partition)
    };
    let committed = hash::hash_order(offsets.iter().collect(), hash).into_iter().map(|(partition, offset)| {
        let mut fields = partition_fields(partition);
        fields.push(("offset", Json::Whole(offset.offset)));
        object(fields)
    });
    let mut fields = vec![("offsets", Json::List(committed.collect()))];
    if let Some(message) = error.as_ref().and_then(|exception| exception.message.as_deref()) {
        fields.push(("error", Json::text(message)));
    }
    fields.push(("success", Json::Bool(error.is_none())));
    event("offsets_committed", fields);
}
