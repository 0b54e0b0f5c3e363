//! `kafka-console-producer`: a record for each line of standard input (`org.apache.kafka.tools.ConsoleProducer`).

mod line_reader;
mod serializer;

use std::collections::BTreeMap;
use std::io::{IsTerminal as _, Write as _};

use andiron_client::producer::Header;
use andiron_client::{ProduceError, ProducerRecord, RecordMetadata};

use crate::args::options::{ParsedArgs, ToolSpec, flag, maybe_value, value};
use crate::clients::pairs::{key_values, merge};
use crate::clients::sending::{InFlight, producer};
use crate::clients::session::{block_on, load_optional, load_properties, with, with_default};
use crate::failure::{JavaException, ToolExit};
use crate::input::lines;
use crate::print::{log_error, print_error, print_line};
use line_reader::LineReader;
use serializer::{Record, Serializer};

const LOGGER: &str = "org.apache.kafka.clients.producer.internals.ErrorLoggingCallback";
const READER: &str = "org.apache.kafka.tools.LineMessageReader";

pub(super) const SPEC: ToolSpec = ToolSpec {
    tool: "kafka-console-producer",
    about: "This tool helps to read data from standard input and publish it to Kafka.",
    json: false,
    flags: &[
        value("topic", "topic", "REQUIRED: the topic to write to."),
        value("bootstrap-server", "host:port,...", "REQUIRED: brokers to connect to."),
        flag("sync", "Wait for each record before the next is sent."),
        maybe_value("compression-codec", "codec", "none, gzip, snappy, lz4 or zstd; gzip if it is not named."),
        value("batch-size", "bytes", "batch.size (16384)."),
        value("message-send-max-retries", "number", "retries (3)."),
        value("retry-backoff-ms", "ms", "retry.backoff.ms (100)."),
        value("timeout", "ms", "linger.ms (1000)."),
        value("request-required-acks", "acks", "acks (-1)."),
        value("request-timeout-ms", "ms", "request.timeout.ms (1500)."),
        value("metadata-expiry-ms", "ms", "metadata.max.age.ms (300000)."),
        value("max-block-ms", "ms", "max.block.ms (60000)."),
        value("max-memory-bytes", "bytes", "buffer.memory (33554432)."),
        value("max-partition-memory-bytes", "bytes", "Deprecated: --batch-size."),
        value("line-reader", "class", "Class that turns lines into records; only LineMessageReader is supported."),
        value("socket-buffer-size", "bytes", "send.buffer.bytes (102400)."),
        value("property", "name=value", "Deprecated: --reader-property."),
        value(
            "reader-property",
            "name=value",
            "parse.key, key.separator, parse.headers, headers.delimiter, headers.separator, headers.key.separator, ignore.error, null.marker; with --schema-registry also value.schema, value.schema.file, value.schema.id, value.subject, and the same for key.",
        ),
        value("reader-config", "file", "A file with properties of the formatter."),
        value("producer-property", "name=value", "Deprecated: --command-property."),
        value("command-property", "name=value", "A property of the producer."),
        value("producer.config", "file", "Deprecated: --command-config."),
        value("command-config", "file", "A file with properties of the producer."),
        value(
            "schema-registry",
            "url",
            "Read JSON and write Avro, Protobuf or JSON Schema records, by default with the latest schema of TOPIC-value.",
        ),
    ],
};

pub(super) fn run(args: &[String]) -> u8 {
    let settings = match prepare(args) {
        Ok(settings) => settings,
        Err(ToolExit::Exit(code)) => return code,
        Err(ToolExit::Usage(message)) => return SPEC.usage(&message),
        Err(ToolExit::Exception(exception)) => {
            exception.print_trace();
            return 1;
        }
    };
    let done = block_on(produce(settings)).and_then(|done| done);
    match done {
        Ok(()) => 0,
        Err(exception) => {
            exception.print_trace();
            1
        }
    }
}

struct Settings {
    topic: String,
    sync: bool,
    registry: Option<String>,
    reader: BTreeMap<String, String>,
    producer: Vec<(String, String)>,
}

fn prepare(args: &[String]) -> Result<Settings, ToolExit> {
    let opts = SPEC.parse_or_usage(args)?;
    SPEC.handle_help_and_version(&opts)?;
    opts.require(&["topic"])?;
    let alternatives = [
        ("command-config", "producer.config"),
        ("command-property", "producer-property"),
        ("reader-property", "property"),
    ];
    for (new, old) in alternatives {
        if opts.has(new) && opts.has(old) {
            return Err(ToolExit::Usage(format!("Options --{new} and --{old} cannot be specified together.")));
        }
    }

    for (new, old) in [
        ("command-property", "producer-property"),
        ("command-config", "producer.config"),
        ("reader-property", "property"),
    ] {
        if opts.has(old) {
            print_line(format_args!(
                "Warning: --{old} is deprecated and will be removed in a future version. Use --{new} instead."
            ));
        }
    }

    if opts.has("max-partition-memory-bytes") {
        print_line(
            "Warning: --max-partition-memory-bytes is deprecated and will be removed in Apache Kafka 5.0. Use --batch-size instead.",
        );
    }
    crate::clients::session::validate_bootstrap_servers(opts.one("bootstrap-server")?.unwrap_or_default())?;
    settings(&opts).map_err(ToolExit::Exception)
}

fn settings(opts: &ParsedArgs) -> Result<Settings, JavaException> {
    let class = opts.one("line-reader")?.unwrap_or(READER);
    if class != READER {
        return Err(JavaException::new("java.lang.ClassNotFoundException", class));
    }
    let topic = opts.one("topic")?.unwrap_or_default().to_owned();
    let mut reader = BTreeMap::new();
    if let Some(file) = opts.one("reader-config")? {
        reader.extend(load_properties(file)?);
    }
    reader.insert("topic".to_owned(), topic.clone());
    reader.extend(key_values(values_of_either(opts, "reader-property", "property")));
    LineReader::new(&reader)?;
    let registry = opts.one("schema-registry")?.map(str::to_owned);
    Ok(Settings { topic, registry, sync: opts.has("sync"), reader, producer: producer_properties(opts)? })
}

fn values_of_either<'g>(opts: &'g ParsedArgs, new: &str, old: &str) -> &'g [String] {
    opts.all(if opts.has(old) { old } else { new })
}

fn producer_properties(opts: &ParsedArgs) -> Result<Vec<(String, String)>, JavaException> {
    let file = opts.one(if opts.has("producer.config") { "producer.config" } else { "command-config" })?;
    let mut properties = load_optional(file)?;
    for (name, value) in key_values(values_of_either(opts, "command-property", "producer-property")) {
        properties = with(properties, &name, &value);
    }
    properties = with(properties, "bootstrap.servers", opts.one("bootstrap-server")?.unwrap_or_default());
    let codec = match opts.one("compression-codec")? {
        _ if !opts.has("compression-codec") => "none",
        None | Some("") => "gzip",
        Some(codec) => codec,
    };
    properties = with(properties, "compression.type", codec);
    properties = with_default(properties, "client.id", "console-producer");

    for (name, option, default) in [
        ("linger.ms", "timeout", 1_000),
        ("request.timeout.ms", "request-timeout-ms", 1_500),
        ("retries", "message-send-max-retries", 3),
        ("retry.backoff.ms", "retry-backoff-ms", 100),
        ("send.buffer.bytes", "socket-buffer-size", 102_400),
        ("buffer.memory", "max-memory-bytes", 32 << 20),
        ("batch.size", "batch-size", 16_384),
        ("batch.size", "max-partition-memory-bytes", 16_384),
        ("metadata.max.age.ms", "metadata-expiry-ms", 300_000),
        ("max.block.ms", "max-block-ms", 60_000),
    ] {
        let value = opts.long(option)?.unwrap_or(default);
        properties = merge(properties, name, opts.has(option), &value.to_string());
    }
    let acks = opts.one("request-required-acks")?.unwrap_or("-1");
    Ok(merge(properties, "acks", opts.has("request-required-acks"), acks))
}

async fn produce(settings: Settings) -> Result<(), JavaException> {
    let mut serializer = Serializer::new(&settings)?;
    let producer = producer(settings.producer)?;
    let mut lines = lines::read_ahead(std::io::stdin(), prompt);
    let mut in_flight = InFlight::default();
    let mut outcome = Ok(());
    while let Some(line) = lines.recv().await {
        let line =
            line.map_err(|error| JavaException::new("org.apache.kafka.common.KafkaException", error.to_string()));
        let line = match line.and_then(|line| serializer.record(&line)) {
            Ok(Some(record)) => record,
            Ok(None) => continue,
            Err(exception) => {
                outcome = Err(exception);
                break;
            }
        };
        let sizes = (line.key.as_ref().map(Vec::len), line.value.as_ref().map(Vec::len));
        let sent = send(&producer, &settings.topic, &line).await;
        match sent {
            Ok(delivery) if settings.sync => {
                if let Err(error) = delivery.wait().await {
                    outcome = Err(JavaException::execution(error));
                    break;
                }
            }
            Ok(delivery) => {
                in_flight.add(delivery, sizes);
                in_flight.complete_ready(|outcome, sizes| on_completion(&settings.topic, outcome, sizes));
            }
            Err(exception) if settings.sync => {
                outcome = Err(exception.in_execution_exception());
                break;
            }
            Err(exception) => log_failure(&settings.topic, sizes, &exception),
        }
    }

    // Records that were already sent are delivered, even after an error.
    let _ = producer.flush().await;
    in_flight.complete_all(|outcome, sizes| on_completion(&settings.topic, outcome, sizes)).await;
    outcome
}

async fn send(
    producer: &andiron_client::Producer,
    topic: &str,
    line: &Record,
) -> Result<andiron_client::Delivery, JavaException> {
    let headers: Vec<Header<'_>> =
        line.headers.iter().map(|(key, value)| Header { key, value: value.as_deref().map(str::as_bytes) }).collect();
    let record = ProducerRecord {
        topic,
        key: line.key.as_deref(),
        value: line.value.as_deref(),
        headers: &headers,
        ..ProducerRecord::default()
    };
    Ok(producer.send(&record).await?)
}

type Sizes = (Option<usize>, Option<usize>);

fn on_completion(topic: &str, outcome: Result<RecordMetadata, ProduceError>, sizes: Sizes) {
    if let Err(error) = outcome {
        log_failure(topic, sizes, &error.into());
    }
}

fn log_failure(topic: &str, (key, value): Sizes, exception: &JavaException) {
    let size = |bytes: Option<usize>| bytes.map_or("null".to_owned(), |bytes| format!("{bytes} bytes"));
    let (key, value) = (size(key), size(value));
    let text = format!("Error when sending message to topic {topic} with key: {key}, value: {value} with error:");
    log_error(LOGGER, text);
    print_error(exception.trace());
}

/// Prints the prompt if standard input and output are terminals.
fn prompt() {
    let mut out = std::io::stdout();
    if std::io::stdin().is_terminal() && out.is_terminal() {
        let _ = out.write_all(b">").and_then(|()| out.flush());
    }
}
