//! `kafka-console-consumer`: records on standard output (`org.apache.kafka.tools.consumer.ConsoleConsumer`).

mod deserializer;
mod flags;
mod formatter;
pub(super) mod share;

use std::collections::{BTreeMap, VecDeque};
use std::io::{self, BufWriter, Write};
use std::time::{Duration, Instant};

use andiron_client::{Consumer, ConsumerRecord, TopicPartition};
use andiron_java::hash::in_hash_order;

use crate::args::options::{ParsedArgs, ToolSpec, flag, value};
use crate::clients::consuming::{close, consumer};
use crate::clients::pairs::{key_values, merge};
use crate::clients::schema_records;
use crate::clients::session::{block_on, load_optional, load_properties, with, with_default};
use crate::failure::{JavaException, ToolExit};
use crate::print::{log_error, print_error, print_line};
use crate::signals::stopped;
use formatter::Formatter;

const LOGGER: &str = "org.apache.kafka.tools.consumer.ConsoleConsumer";
/// The timeout without `--timeout-ms`. It must not overflow when added to an `Instant`.
const FOREVER: Duration = Duration::from_secs(10 * 365 * 86_400);
const FORMATTER: &str = "org.apache.kafka.tools.consumer.DefaultMessageFormatter";

pub(super) const SPEC: ToolSpec = ToolSpec {
    tool: "kafka-console-consumer",
    about: "This tool helps to read data from Kafka topics and outputs it to standard output.",
    json: false,
    flags: &[
        flags::TOPIC,
        value("include", "regex", "The topics to read."),
        value("partition", "number", "Read only this partition, from its end unless --offset is given."),
        value("offset", "offset", "Start offset: a number, earliest or latest (default: latest)."),
        flags::CONSUMER_PROPERTY,
        flags::COMMAND_PROPERTY,
        value("consumer.config", "file", "Deprecated: --command-config."),
        flags::COMMAND_CONFIG,
        flags::FORMATTER,
        flags::PROPERTY,
        flags::FORMATTER_PROPERTY,
        flags::FORMATTER_CONFIG,
        flag("from-beginning", "Start at the earliest offset if the group has no committed offset."),
        flags::MAX_MESSAGES,
        flags::TIMEOUT_MS,
        flag("skip-message-on-error", "Skip records that cannot be formatted instead of exiting."),
        flags::BOOTSTRAP_SERVER,
        flags::KEY_DESERIALIZER,
        flags::VALUE_DESERIALIZER,
        flags::ENABLE_SYSTEST_EVENTS,
        value("isolation-level", "level", "read_committed or read_uncommitted (read_uncommitted)."),
        value("group", "id", "The consumer group."),
        flags::SCHEMA_REGISTRY,
    ],
};

/// The start position in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Start {
    Earliest,
    Latest,
    Offset(i64),
}

#[derive(Debug)]
enum Subscription {
    Topic(String),
    Pattern(String),
    Partition(TopicPartition, Start),
}

struct Settings {
    subscription: Subscription,
    properties: Vec<(String, String)>,
    formatter: Formatter,
    max_messages: i64,
    timeout: Duration,
    skip_errors: bool,
    prints_systest_events: bool,
}

pub(super) fn run(args: &[String]) -> u8 {
    match prepare(args) {
        Ok(settings) => finish(LOGGER, settings.prints_systest_events, consume(settings)),
        Err(exit) => SPEC.end(Err(exit), JavaException::report_uncaught),
    }
}

/// Runs a consumer to its end, and returns the exit code.
fn finish(logger: &str, prints_systest_events: bool, consuming: impl Future<Output = Result<u8, JavaException>>) -> u8 {
    let code = block_on(consuming).and_then(|done| done).unwrap_or_else(|exception| {
        log_exception(logger, "Unknown error when running consumer: ", &exception);
        1
    });
    if prints_systest_events {
        print_line("shutdown_complete");
    }
    code
}

fn log_exception(logger: &str, text: &str, exception: &JavaException) {
    log_error(logger, text);
    exception.print_trace();
}

/// The exception after `--timeout-ms`. log4j prints "null" for an exception without a message.
fn timed_out() -> JavaException {
    JavaException::new("org.apache.kafka.common.errors.TimeoutException", "null")
}

fn prepare(args: &[String]) -> Result<Settings, ToolExit> {
    let opts = SPEC.parse_or_usage(args)?;
    SPEC.handle_help_and_version(&opts)?;
    opts.exactly_one(&["topic", "include"])?;
    let partition = opts.int("partition")?;
    let from_beginning = opts.has("from-beginning");
    let usage = |message: &str| Err(ToolExit::Usage(message.to_owned()));
    if partition.is_some() {
        if !opts.has("topic") {
            return usage("The topic is required when partition is specified.");
        }
        if from_beginning && opts.has("offset") {
            return usage("Options from-beginning and offset cannot be specified together.");
        }
    } else if opts.has("offset") {
        return usage("The partition is required when offset is specified.");
    }

    opts.require(&["bootstrap-server"])?;
    report_deprecated(&opts, "consumer.config")?;
    let properties = consumer_properties(&opts, partition.is_some())?;
    let from = offset(&opts)?;
    let timeout = timeout(opts.long("timeout-ms")?);
    let formatter = formatter(&opts, &properties)?;
    let topic = opts.one("topic")?.unwrap_or_default().to_owned();
    let subscription = match (partition, opts.one("include")?) {
        (Some(partition), _) => Subscription::Partition(TopicPartition::new(topic, partition), from),
        (None, Some(pattern)) => Subscription::Pattern(pattern.to_owned()),
        (None, None) => Subscription::Topic(topic),
    };
    Ok(Settings {
        subscription,
        properties,
        formatter,
        max_messages: opts.int("max-messages")?.map_or(-1, i64::from),
        timeout,
        skip_errors: opts.has("skip-message-on-error"),
        prints_systest_events: opts.has("enable-systest-events"),
    })
}

/// Warns of the old names of two options. `old_config` is that of `--command-config`.
fn report_deprecated(opts: &ParsedArgs, old_config: &str) -> Result<(), ToolExit> {
    let renamed = [("consumer-property", "command-property"), (old_config, "command-config")];
    if let Some((old, new)) = renamed.iter().find(|(old, new)| opts.has(old) && opts.has(new)) {
        return Err(ToolExit::Usage(format!("Options --{old} and --{new} cannot be specified together.")));
    }
    for (old, new) in renamed.iter().filter(|(old, _)| opts.has(old)) {
        print_line(format_args!(
            "Option --{old} is deprecated and will be removed in a future version. Use --{new} instead."
        ));
    }
    Ok(())
}

fn timeout(timeout_ms: Option<i64>) -> Duration {
    timeout_ms.and_then(|ms| u64::try_from(ms).ok()).map_or(FOREVER, |ms| Duration::from_millis(ms).min(FOREVER))
}

/// The properties of the file and of the options, with `group.id` if a group is given.
fn given_properties(opts: &ParsedArgs, old_config: &str) -> Result<Vec<(String, String)>, ToolExit> {
    let from_file = load_optional(opts.one(if opts.has(old_config) { old_config } else { "command-config" })?)?;
    let option = if opts.has("consumer-property") { "consumer-property" } else { "command-property" };
    let extra = key_values(opts.all(option));
    let group_of = |pairs: &[(String, String)]| {
        pairs.iter().rev().find(|(name, _)| name == "group.id").map(|(_, group)| group.clone())
    };
    let sources = [opts.one("group")?.map(str::to_owned), group_of(&from_file), group_of(&extra)];

    let mut groups: Vec<String> = sources.into_iter().flatten().collect();
    groups.sort();
    groups.dedup();
    if groups.len() > 1 {
        let groups: Vec<String> = in_hash_order(groups).iter().map(|group| format!("'{group}'")).collect();
        return Err(ToolExit::Usage(format!(
            "The group ids provided in different places (directly using '--group', via '--consumer-property', or via '--{old_config}') do not match. Detected group ids: {}",
            groups.join(", ")
        )));
    }

    let mut properties = from_file;
    for (name, value) in extra.into_iter().chain(groups.pop().map(|group| ("group.id".to_owned(), group))) {
        properties = with(properties, &name, &value);
    }
    Ok(with(properties, "bootstrap.servers", opts.one("bootstrap-server")?.unwrap_or_default()))
}

fn consumer_properties(opts: &ParsedArgs, is_assigned: bool) -> Result<Vec<(String, String)>, ToolExit> {
    let mut properties = given_properties(opts, "consumer.config")?;
    let has_group = properties.iter().any(|(name, _)| name == "group.id");
    if has_group && is_assigned {
        return Err(ToolExit::Usage("Options group and partition cannot be specified together.".to_owned()));
    }

    properties = offset_reset(opts, properties)?;
    properties = with_default(properties, "client.id", "console-consumer");
    let isolation = opts.one("isolation-level")?.unwrap_or("read_uncommitted");
    properties = merge(properties, "isolation.level", opts.has("isolation-level"), isolation);
    if has_group {
        return Ok(properties);
    }

    let number = andiron_protocol::Uuid::new_v4().as_u128() % 100_000;
    properties = with(properties, "group.id", &format!("console-consumer-{number}"));
    properties = with_default(properties, "enable.auto.commit", "false");
    Ok(properties)
}

fn offset_reset(opts: &ParsedArgs, properties: Vec<(String, String)>) -> Result<Vec<(String, String)>, ToolExit> {
    let from_beginning = opts.has("from-beginning");
    match properties.iter().find(|(name, _)| name == "auto.offset.reset") {
        Some((_, reset)) if from_beginning && reset != "earliest" => {
            print_error(format_args!(
                "Can't simultaneously specify --from-beginning and 'auto.offset.reset={reset}', please remove one option"
            ));
            Err(ToolExit::Exit(1))
        }
        Some(_) => Ok(properties),
        None => Ok(with(properties, "auto.offset.reset", if from_beginning { "earliest" } else { "latest" })),
    }
}

fn offset(opts: &ParsedArgs) -> Result<Start, ToolExit> {
    let Some(text) = opts.one("offset")? else {
        return Ok(if opts.has("from-beginning") { Start::Earliest } else { Start::Latest });
    };
    match (text.to_lowercase().as_str(), text.parse::<i64>()) {
        ("earliest", _) => Ok(Start::Earliest),
        ("latest", _) => Ok(Start::Latest),
        (_, Ok(offset)) if offset >= 0 => Ok(Start::Offset(offset)),
        _ => Err(ToolExit::Usage(format!(
            "The provided offset value '{text}' is incorrect. Valid values are 'earliest', 'latest', or a non-negative long."
        ))),
    }
}

fn formatter(opts: &ParsedArgs, consumer: &[(String, String)]) -> Result<Formatter, ToolExit> {
    let class = opts.one("formatter")?.unwrap_or(FORMATTER);
    // Kafka's tool checks the class before all other formatter options.
    Formatter::new(class, &BTreeMap::new()).map_err(ToolExit::Usage)?;
    if opts.has("formatter-property") && opts.has("property") {
        return Err(ToolExit::Usage(
            "Options --property and --formatter-property cannot be specified together.".to_owned(),
        ));
    }
    if opts.has("property") {
        print_line(
            "Option --property is deprecated and will be removed in a future version. Use --formatter-property instead.",
        );
    }

    let mut properties: BTreeMap<String, String> = BTreeMap::new();
    if let Some(file) = opts.one("formatter-config")? {
        let read = load_properties(file).map_err(|exception| ToolExit::Usage(exception.text().to_owned()))?;
        properties.extend(read);
    }
    for (option, name) in [("key-deserializer", "key.deserializer"), ("value-deserializer", "value.deserializer")] {
        if let Some(class) = opts.one(option)?.filter(|class| !class.is_empty()) {
            properties.insert(name.to_owned(), class.to_owned());
        }
    }

    properties.extend(key_values(opts.all(if opts.has("property") { "property" } else { "formatter-property" })));
    let mut formatter = Formatter::new(class, &properties).map_err(ToolExit::Usage)?;
    if let (Some(url), Formatter::Columns(columns)) = (opts.one("schema-registry")?, &mut formatter) {
        columns.registry = Some(schema_records::decoder(url, &consumer.iter().cloned().chain(properties).collect())?);
    }
    Ok(formatter)
}

async fn consume(settings: Settings) -> Result<u8, JavaException> {
    let mut consumer = consumer(settings.properties.clone())?;
    let protocol = settings.properties.iter().find(|(name, _)| name == "group.protocol");
    let is_classic = protocol.is_none_or(|(_, protocol)| protocol.eq_ignore_ascii_case("classic"));
    if is_classic && !matches!(settings.subscription, Subscription::Partition(..)) {
        print_error(
            "The consumer rebalance protocol (KIP-848) is production-ready! Set group.protocol=consumer to try it out. See https://kafka.apache.org/documentation/#consumer_rebalance_protocol",
        );
    }
    match &settings.subscription {
        Subscription::Topic(topic) => consumer.subscribe([topic.as_str()]).await?,
        Subscription::Pattern(pattern) => consumer.subscribe_pattern(pattern)?,
        Subscription::Partition(partition, start) => seek(&mut consumer, partition, *start).await?,
    }
    let mut printer = Printer { settings: &settings, received: VecDeque::new(), printed: 0 };
    let done = tokio::select! {
        done = printer.print_all(&mut consumer) => done.map(|()| 0),
        code = stopped() => Ok(code),
    };
    printer.rewind_unprinted(&mut consumer);
    close(consumer).await;
    print_error(format_args!("Processed a total of {} messages", printer.printed));
    done
}

async fn seek(consumer: &mut Consumer, partition: &TopicPartition, start: Start) -> Result<(), JavaException> {
    let all = [partition.clone()];
    consumer.assign(&all).await?;
    match start {
        Start::Earliest => consumer.seek_to_beginning(&all)?,
        Start::Latest => consumer.seek_to_end(&all)?,
        Start::Offset(offset) => consumer.seek(partition, offset)?,
    }
    Ok(())
}

/// Holds the records that were polled but not printed yet.
struct Printer<'a> {
    settings: &'a Settings,
    received: VecDeque<ConsumerRecord>,
    printed: i64,
}

impl Printer<'_> {
    async fn print_all(&mut self, consumer: &mut Consumer) -> Result<(), JavaException> {
        let mut out = BufWriter::new(io::stdout());
        let settings = self.settings;
        while self.printed < settings.max_messages || settings.max_messages == -1 {
            if self.received.is_empty() && (out.flush().is_err() || !self.receive(consumer).await) {
                break;
            }
            let Some(record) = self.received.pop_front() else { continue };
            self.printed += 1;
            if let Err(exception) = settings.formatter.write(&record, None, &mut out) {
                if !settings.skip_errors {
                    let _ = out.flush();
                    return Err(exception);
                }
                log_exception(LOGGER, "Error processing message, skipping this message: ", &exception);
            }
        }
        if out.flush().is_err() {
            print_error("Unable to write to standard out, closing consumer.");
        }
        Ok(())
    }

    /// Waits for records. Returns false after a timeout or an error.
    async fn receive(&mut self, consumer: &mut Consumer) -> bool {
        let began = Instant::now();
        loop {
            let exception = match consumer.poll(self.settings.timeout).await {
                Ok(records) if !records.is_empty() => {
                    self.received.extend(records);
                    return true;
                }
                Ok(_) if began.elapsed() <= self.settings.timeout => continue,
                Ok(_) => timed_out(),
                Err(error) => error.into(),
            };
            log_exception(LOGGER, "Error processing message, terminating consumer process: ", &exception);
            return false;
        }
    }

    /// Seeks back to the first unprinted record of each partition, so that its offset is not committed.
    fn rewind_unprinted(&mut self, consumer: &mut Consumer) {
        let mut first: BTreeMap<TopicPartition, i64> = BTreeMap::new();
        for record in self.received.drain(..) {
            first.entry(record.partition).or_insert(record.offset);
        }
        for (partition, offset) in first {
            // The seek fails for a partition that has been reassigned to another member.
            let _ = consumer.seek(&partition, offset);
        }
    }
}
