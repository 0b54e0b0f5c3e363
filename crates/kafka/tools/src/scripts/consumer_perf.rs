//! `kafka-consumer-perf-test` (`org.apache.kafka.tools.ConsumerPerformance`).

mod flags;
pub(super) mod share;

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering};
use std::time::Duration;

use andiron_client::{Consumer, ConsumerRecord, RebalanceListener, TopicPartition};
use andiron_java::date;
use andiron_java::number::fixed;

use crate::args::options::{ParsedArgs, ToolSpec, flag, value};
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
        flags::BOOTSTRAP_SERVER,
        value("topic", "topic", "The topic to read."),
        value("include", "regex", "The topics to read."),
        value("group", "id", "The consumer group (perf-consumer- and a number)."),
        value("fetch-size", "bytes", "max.partition.fetch.bytes (1048576)."),
        flags::COMMAND_PROPERTY,
        flag("from-latest", "Start at the latest offset if the group has no committed offset."),
        flags::SOCKET_BUFFER_SIZE,
        flags::CONSUMER_CONFIG,
        flags::COMMAND_CONFIG,
        flags::PRINT_METRICS,
        flags::SHOW_DETAILED_STATS,
        flags::TIMEOUT,
        flags::MESSAGES,
        flags::NUM_RECORDS,
        flags::REPORTING_INTERVAL,
        flags::DATE_FORMAT,
        flags::HIDE_HEADER,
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
    check_renamed(&opts)?;
    Ok(opts)
}

/// Checks the options that have an old name too, and warns of that.
fn check_renamed(opts: &ParsedArgs) -> Result<(), ToolExit> {
    opts.exactly_one(&["messages", "num-records"])?;
    opts.forbid("consumer.config", &["command-config"])?;
    if opts.has("messages") {
        print_line("Warning: --messages is deprecated. Use --num-records instead.");
    }
    if opts.has("consumer.config") {
        print_line("Warning: --consumer.config is deprecated. Use --command-config instead.");
    }
    Ok(())
}

/// The consumer's properties. `fetch_size` is the one that `--fetch-size` sets, and `group` the default of `--group`.
fn properties(opts: &ParsedArgs, fetch_size: &str, group: &str) -> Result<Vec<(String, String)>, JavaException> {
    let file = opts.one(if opts.has("consumer.config") { "consumer.config" } else { "command-config" })?;
    let mut properties = load_optional(file)?;
    for (name, value) in key_values(opts.all("command-property")) {
        properties = with(properties, &name, &value);
    }
    let number = |name: &str, default: i32| Ok::<_, JavaException>(opts.int(name)?.unwrap_or(default).to_string());
    for (name, value) in [
        ("bootstrap.servers", opts.one("bootstrap-server")?.unwrap_or_default()),
        ("group.id", opts.one("group")?.unwrap_or(group)),
        ("receive.buffer.bytes", number("socket-buffer-size", 2 << 20)?.as_str()),
        (fetch_size, number("fetch-size", 1 << 20)?.as_str()),
        ("check.crcs", "false"),
    ] {
        properties = with(properties, name, value);
    }
    Ok(properties)
}

/// When a run ends, and how it reports.
#[derive(Clone, Debug)]
struct Run {
    records: i64,
    timeout_ms: i64,
    interval_ms: i64,
    is_detailed: bool,
    date_format: String,
}

impl Run {
    fn of(opts: &ParsedArgs) -> Result<Run, JavaException> {
        let interval_ms = opts.long("reporting-interval")?.unwrap_or(5_000);
        if interval_ms <= 0 {
            return Err(JavaException::illegal_argument("Reporting interval must be greater than 0."));
        }
        Ok(Run {
            records: opts.long("messages")?.or(opts.long("num-records")?).unwrap_or(0),
            timeout_ms: opts.long("timeout")?.unwrap_or(10_000),
            interval_ms,
            is_detailed: opts.has("show-detailed-stats"),
            date_format: opts.one("date-format")?.unwrap_or("yyyy-MM-dd HH:mm:ss:SSS").to_owned(),
        })
    }

    fn warn_if_short(&self, records: i64) {
        if records < self.records {
            print_line(format_args!(
                "WARNING: Exiting before consuming the expected number of records: timeout ({} ms) exceeded. You can use the --timeout option to increase the timeout.",
                self.timeout_ms
            ));
        }
    }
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

impl Progress {
    fn count(&mut self, record: &ConsumerRecord) {
        let size = |bytes: &Option<bytes::Bytes>| bytes.as_ref().map_or(0, |bytes| bytes.len() as u64);
        self.records += 1;
        self.bytes += size(&record.key) + size(&record.value);
    }
}

async fn measure(opts: &ParsedArgs) -> Result<(), JavaException> {
    let detailed = opts.has("show-detailed-stats");
    if !opts.has("hide-header") {
        let first = if detailed { "time, threadId" } else { "start.time, end.time" };
        print_line(format_args!(
            "{first}, data.consumed.in.MB, MB.sec, data.consumed.in.nMsg, nMsg.sec, rebalance.time.ms, fetch.time.ms, fetch.MB.sec, fetch.nMsg.sec"
        ));
    }

    let group = format!("perf-consumer-{}", andiron_protocol::Uuid::new_v4().as_u128() % 100_000);
    let reset = if opts.has("from-latest") { "latest" } else { "earliest" };
    let properties = with(properties(opts, "max.partition.fetch.bytes", &group)?, "auto.offset.reset", reset);
    let mut consumer = consumer(with_default(properties, "client.id", "perf-consumer-client"))?;
    let started = now_ms();
    let rebalance_time = Arc::new(RebalanceTime { since: AtomicI64::new(started), ..RebalanceTime::default() });
    consumer.set_rebalance_listener(Some(Box::new(Listener(rebalance_time.clone()))));
    match opts.one("topic")? {
        Some(topic) => consumer.subscribe([topic]).await?,
        None => consumer.subscribe_pattern(opts.one("include")?.unwrap_or_default())?,
    }

    let run = Run::of(opts)?;
    let progress = consume(&run, &mut consumer, &rebalance_time).await?;
    let ended = now_ms();
    if !detailed {
        let rebalance_ms = rebalance_time.total.load(Ordering::Relaxed);
        let (elapsed, fetch_ms) = ((ended - started) as f64 / 1_000.0, ended - started - rebalance_ms);
        let megabytes = progress.bytes as f64 / MEGABYTE;
        let fetching_seconds = fetch_ms as f64 / 1_000.0;
        print_line(format_args!(
            "{}, {}, {}, {}, {}, {}, {rebalance_ms}, {fetch_ms}, {}, {}",
            date::format(&run.date_format, started)?,
            date::format(&run.date_format, ended)?,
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
    run: &Run,
    consumer: &mut Consumer,
    rebalance_time: &RebalanceTime,
) -> Result<Progress, JavaException> {
    let mut progress = Progress { at: now_ms(), ..Progress::default() };
    let (mut reported, mut last_record) = (progress, progress.at);
    while progress.records < run.records && progress.at - last_record <= run.timeout_ms {
        let records = consumer.poll(POLL_TIMEOUT).await?;
        progress.at = now_ms();
        if !records.is_empty() {
            last_record = progress.at;
        }
        for record in &records {
            progress.count(record);
            if progress.at - reported.at >= run.interval_ms {
                let rebalance_ms = rebalance_time.in_interval.swap(0, Ordering::Relaxed);
                if run.is_detailed {
                    report(&progress, &reported, rebalance_ms, &run.date_format)?;
                }
                reported = progress;
            }
        }
    }
    run.warn_if_short(progress.records);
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
