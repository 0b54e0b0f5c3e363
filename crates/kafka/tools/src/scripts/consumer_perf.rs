//! `kafka-consumer-perf-test` (`org.apache.kafka.tools.ConsumerPerformance`).

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering};
use std::time::Duration;

use andiron_client::{Consumer, RebalanceListener, TopicPartition};
use andiron_java::date;
use andiron_java::number::fixed;

use crate::args::options::{ParsedArgs, ToolSpec, flag, maybe_value, value};
use crate::clients::consuming::{close, consumer};
use crate::clients::pairs::key_values;
use crate::clients::sending::block_on_threads;
use crate::clients::session::{load_optional, with, with_default};
use crate::clock::now_ms;
use crate::failure::{JavaException, ToolExit};
use crate::print::print_line;

const POLL_TIMEOUT: Duration = Duration::from_millis(100);
const MEGABYTE: f64 = 1_024.0 * 1_024.0;

pub(super) const SPEC: ToolSpec = ToolSpec {
    tool: "kafka-consumer-perf-test",
    about: "This tool is used to verify the consumer performance.",
    json: false,
    flags: &[
        value("bootstrap-server", "host:port,...", "REQUIRED: brokers to connect to."),
        value("topic", "topic", "The topic to read."),
        value("include", "regex", "The topics to read."),
        value("group", "id", "The consumer group (perf-consumer- and a number)."),
        value("fetch-size", "bytes", "max.partition.fetch.bytes (1048576)."),
        value("command-property", "name=value", "A property of the consumer."),
        flag("from-latest", "Start at the latest offset if the group has no committed offset."),
        value("socket-buffer-size", "bytes", "receive.buffer.bytes (2097152)."),
        value("consumer.config", "file", "Deprecated: --command-config."),
        value("command-config", "file", "A file with properties of the consumer."),
        flag("print-metrics", "Accepted; there are no metrics to print."),
        flag("show-detailed-stats", "Print statistics for each reporting interval."),
        maybe_value("timeout", "ms", "Exit if no record arrives within this time (default: 10000)."),
        value("messages", "number", "Deprecated: --num-records."),
        value("num-records", "number", "REQUIRED: number of records."),
        value("reporting-interval", "ms", "Milliseconds between reports (default: 5000)."),
        value("date-format", "pattern", "How times are printed (yyyy-MM-dd HH:mm:ss:SSS)."),
        flag("hide-header", "Do not print the header line."),
    ],
};

pub(super) fn run(args: &[String]) -> u8 {
    let done = prepare(args)
        .and_then(|opts| block_on_threads(measure(&opts)).and_then(|done| done).map_err(ToolExit::Exception));
    SPEC.end(done, JavaException::report)
}

fn prepare(args: &[String]) -> Result<ParsedArgs, ToolExit> {
    let opts = SPEC.parse_or_usage(args)?;
    SPEC.handle_help_and_version(&opts)?;
    opts.require(&["bootstrap-server"])?;
    opts.exactly_one(&["topic", "include"])?;
    opts.exactly_one(&["messages", "num-records"])?;
    opts.forbid("consumer.config", &["command-config"])?;
    if opts.has("messages") {
        print_line("Warning: --messages is deprecated. Use --num-records instead.");
    }
    if opts.has("consumer.config") {
        print_line("Warning: --consumer.config is deprecated. Use --command-config instead.");
    }
    Ok(opts)
}

fn properties(opts: &ParsedArgs) -> Result<Vec<(String, String)>, JavaException> {
    let file = opts.one(if opts.has("consumer.config") { "consumer.config" } else { "command-config" })?;
    let mut properties = load_optional(file)?;
    for (name, value) in key_values(opts.all("command-property")) {
        properties = with(properties, &name, &value);
    }
    let group = format!("perf-consumer-{}", andiron_protocol::Uuid::new_v4().as_u128() % 100_000);
    let number = |name: &str, default: i32| Ok::<_, JavaException>(opts.int(name)?.unwrap_or(default).to_string());
    for (name, value) in [
        ("bootstrap.servers", opts.one("bootstrap-server")?.unwrap_or_default()),
        ("group.id", opts.one("group")?.unwrap_or(&group)),
        ("receive.buffer.bytes", number("socket-buffer-size", 2 << 20)?.as_str()),
        ("max.partition.fetch.bytes", number("fetch-size", 1 << 20)?.as_str()),
        ("auto.offset.reset", if opts.has("from-latest") { "latest" } else { "earliest" }),
        ("check.crcs", "false"),
    ] {
        properties = with(properties, name, value);
    }
    properties = with_default(properties, "client.id", "perf-consumer-client");
    Ok(properties)
}

/// How long the consumer had no partitions, in milliseconds, as measured by its rebalance listener.
#[derive(Debug, Default)]
struct RebalanceTime {
    total: AtomicI64,
    /// The time since the last report.
    in_interval: AtomicI64,
    since: AtomicI64,
    assigned_count: AtomicUsize,
}

struct Listener(Arc<RebalanceTime>);

#[async_trait::async_trait]
impl RebalanceListener for Listener {
    async fn partitions_revoked(&mut self, _consumer: &mut Consumer, partitions: &[TopicPartition]) {
        let assigned_count = self.0.assigned_count.load(Ordering::Relaxed).saturating_sub(partitions.len());
        self.0.assigned_count.store(assigned_count, Ordering::Relaxed);
        if assigned_count == 0 {
            self.0.since.store(now_ms(), Ordering::Relaxed);
        }
    }

    async fn partitions_assigned(&mut self, _consumer: &mut Consumer, partitions: &[TopicPartition]) {
        if self.0.assigned_count.fetch_add(partitions.len(), Ordering::Relaxed) == 0 {
            let elapsed = now_ms() - self.0.since.load(Ordering::Relaxed);
            self.0.total.fetch_add(elapsed, Ordering::Relaxed);
            self.0.in_interval.fetch_add(elapsed, Ordering::Relaxed);
        }
    }
}

/// The totals that were consumed up to the time `at`.
#[derive(Clone, Copy, Debug, Default)]
struct Progress {
    at: i64,
    bytes: u64,
    records: i64,
}

async fn measure(opts: &ParsedArgs) -> Result<(), JavaException> {
    let detailed = opts.has("show-detailed-stats");
    let date_format = opts.one("date-format")?.unwrap_or("yyyy-MM-dd HH:mm:ss:SSS");
    if !opts.has("hide-header") {
        let first = if detailed { "time, threadId" } else { "start.time, end.time" };
        print_line(format_args!(
            "{first}, data.consumed.in.MB, MB.sec, data.consumed.in.nMsg, nMsg.sec, rebalance.time.ms, fetch.time.ms, fetch.MB.sec, fetch.nMsg.sec"
        ));
    }

    let mut consumer = consumer(properties(opts)?)?;
    let started = now_ms();
    let rebalance_time = Arc::new(RebalanceTime { since: AtomicI64::new(started), ..RebalanceTime::default() });
    consumer.set_rebalance_listener(Some(Box::new(Listener(rebalance_time.clone()))));
    match opts.one("topic")? {
        Some(topic) => consumer.subscribe([topic]).await?,
        None => consumer.subscribe_pattern(opts.one("include")?.unwrap_or_default())?,
    }

    let progress = consume(opts, &mut consumer, &rebalance_time, detailed.then_some(date_format)).await?;
    let ended = now_ms();
    if !detailed {
        let rebalance_ms = rebalance_time.total.load(Ordering::Relaxed);
        let (elapsed, fetch_ms) = ((ended - started) as f64 / 1_000.0, ended - started - rebalance_ms);
        let megabytes = progress.bytes as f64 / MEGABYTE;
        let fetching_seconds = fetch_ms as f64 / 1_000.0;
        print_line(format_args!(
            "{}, {}, {}, {}, {}, {}, {rebalance_ms}, {fetch_ms}, {}, {}",
            date::format(date_format, started)?,
            date::format(date_format, ended)?,
            fixed(megabytes, 4),
            fixed(megabytes / elapsed, 4),
            progress.records,
            fixed(progress.records as f64 / elapsed, 4),
            fixed(megabytes / fetching_seconds, 4),
            fixed(progress.records as f64 / fetching_seconds, 4)
        ));
    }
    close(consumer).await;
    Ok(())
}

async fn consume(
    opts: &ParsedArgs,
    consumer: &mut Consumer,
    rebalance_time: &RebalanceTime,
    detailed: Option<&str>,
) -> Result<Progress, JavaException> {
    let wanted = opts.long("messages")?.or(opts.long("num-records")?).unwrap_or(0);
    let timeout = opts.long("timeout")?.unwrap_or(10_000);
    let interval = opts.long("reporting-interval")?.unwrap_or(5_000);
    if interval <= 0 {
        return Err(JavaException::illegal_argument("Reporting interval must be greater than 0."));
    }

    let mut progress = Progress { at: now_ms(), ..Progress::default() };
    let (mut reported, mut last_record) = (progress, progress.at);
    while progress.records < wanted && progress.at - last_record <= timeout {
        let records = consumer.poll(POLL_TIMEOUT).await?;
        progress.at = now_ms();
        if !records.is_empty() {
            last_record = progress.at;
        }
        for record in &records {
            progress.records += 1;
            let size = |bytes: &Option<bytes::Bytes>| bytes.as_ref().map_or(0, |bytes| bytes.len() as u64);
            progress.bytes += size(&record.key) + size(&record.value);
            if progress.at - reported.at >= interval {
                let rebalance_ms = rebalance_time.in_interval.swap(0, Ordering::Relaxed);
                if let Some(date_format) = detailed {
                    report(&progress, &reported, rebalance_ms, date_format)?;
                }
                reported = progress;
            }
        }
    }

    if progress.records < wanted {
        print_line(format_args!(
            "WARNING: Exiting before consuming the expected number of records: timeout ({timeout} ms) exceeded. You can use the --timeout option to increase the timeout."
        ));
    }
    Ok(progress)
}

fn report(progress: &Progress, before: &Progress, rebalance_ms: i64, date_format: &str) -> Result<(), JavaException> {
    let elapsed = (progress.at - before.at) as f64;
    let megabytes = (progress.bytes - before.bytes) as f64 / MEGABYTE;
    let records = (progress.records - before.records) as f64;
    let fetch_ms = progress.at - before.at - rebalance_ms;
    let while_fetching = |amount: f64| if fetch_ms <= 0 { 0.0 } else { 1_000.0 * amount / fetch_ms as f64 };
    print_line(format_args!(
        "{}, 0, {}, {}, {}, {}, {rebalance_ms}, {fetch_ms}, {}, {}",
        date::format(date_format, progress.at)?,
        fixed(progress.bytes as f64 / MEGABYTE, 4),
        fixed(1_000.0 * megabytes / elapsed, 4),
        progress.records,
        fixed(records / elapsed * 1_000.0, 4),
        fixed(while_fetching(megabytes), 4),
        fixed(while_fetching(records), 4)
    ));
    Ok(())
}
