//! `kafka-share-consumer-perf-test` (`org.apache.kafka.tools.ShareConsumerPerformance`).

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use andiron_client::ShareConsumer;
use andiron_java::date;
use andiron_java::number::fixed;

use super::{MEGABYTE, POLL_TIMEOUT, Progress, Run, check_renamed, flags, properties};
use crate::args::options::{ParsedArgs, ToolSpec, flag, value};
use crate::clients::consuming::share_consumer;
use crate::clients::sending::block_on_threads;
use crate::clients::session::with;
use crate::clock::now_ms;
use crate::failure::{ILLEGAL_ARGUMENT, JavaException, ToolExit};
use crate::print::print_line;

const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) const SPEC: ToolSpec = ToolSpec {
    tool: "kafka-share-consumer-perf-test",
    about: "This tool is used to verify the share consumer performance.",
    json: false,
    flags: &[
        flags::BOOTSTRAP_SERVER,
        value("topic", "topic", "REQUIRED: the topic to read."),
        flags::NUM_RECORDS,
        value("group", "id", "The share group (default: perf-share-consumer)."),
        value("threads", "number", "How many consumers share the records (default: 1)."),
        value("fetch-size", "bytes", "fetch.max.bytes (1048576)."),
        flags::SOCKET_BUFFER_SIZE,
        flags::COMMAND_PROPERTY,
        flags::COMMAND_CONFIG,
        flags::TIMEOUT,
        flag("show-consumer-stats", "Print the totals of each consumer."),
        flags::SHOW_DETAILED_STATS,
        flags::REPORTING_INTERVAL,
        flags::DATE_FORMAT,
        flags::HIDE_HEADER,
        flags::PRINT_METRICS,
        flags::CONSUMER_CONFIG,
        flags::MESSAGES,
    ],
};

pub(crate) fn run(args: &[String]) -> u8 {
    let done = prepare(args).and_then(|opts| Ok(block_on_threads(measure(&opts))??));
    SPEC.end(done, JavaException::report)
}

fn prepare(args: &[String]) -> Result<ParsedArgs, ToolExit> {
    let opts = SPEC.parse_or_usage(args)?;
    SPEC.handle_help_and_version(&opts)?;
    opts.require(&["topic", "bootstrap-server"])?;
    check_renamed(&opts)?;
    Ok(opts)
}

/// The consumers with their client ids, each with connections of its own.
fn consumers(opts: &ParsedArgs) -> Result<Vec<(String, ShareConsumer)>, JavaException> {
    let count = opts.int("threads")?.unwrap_or(1);
    if count < 1 {
        return Err(JavaException::without_message(ILLEGAL_ARGUMENT));
    }
    let properties = properties(opts, "fetch.max.bytes", "perf-share-consumer")?;
    let name =
        properties.iter().find(|(name, _)| name == "client.id").map_or("perf-share-consumer-client", |(_, id)| id);
    let topic = opts.one("topic")?.unwrap_or_default();
    let consumer = |number: i32| {
        let id = if count == 1 { name.to_owned() } else { format!("{name}-{number}") };
        share_consumer(with(properties.clone(), "client.id", &id), topic).map(|consumer| (id, consumer))
    };
    (1..=count).map(consumer).collect()
}

async fn measure(opts: &ParsedArgs) -> Result<(), JavaException> {
    if !opts.has("hide-header") {
        print_line("start.time, end.time, data.consumed.in.MB, MB.sec, nMsg.sec, data.consumed.in.nMsg, fetch.time.ms");
    }
    let (run, consumers) = (Run::of(opts)?, consumers(opts)?);
    let start = Progress { at: now_ms(), ..Progress::default() };
    let records = Arc::new(AtomicI64::new(0));
    let spawn = |(number, (id, consumer))| (id, tokio::spawn(consume(run.clone(), number, consumer, records.clone())));
    let (mut ended, mut closing) = (Vec::new(), Vec::new());
    for (id, task) in Vec::from_iter((1..).zip(consumers).map(spawn)) {
        let (progress, consumer) = task.await.map_err(JavaException::io)?;
        closing.push(tokio::spawn(consumer.close(CLOSE_TIMEOUT)));
        ended.push((id, progress));
    }
    let mut total = Progress { at: now_ms(), ..Progress::default() };
    for task in closing {
        task.await.map_err(JavaException::io)?;
    }

    for (number, (id, progress)) in (1..).zip(ended) {
        let progress = Progress { at: total.at, ..progress.map_err(JavaException::in_execution_exception)? };
        (total.bytes, total.records) = (total.bytes + progress.bytes, total.records + progress.records);
        if opts.has("show-consumer-stats") {
            let figures = figures(&run, &start, &progress)?;
            print_line(format_args!("Share consumer {number} having client id {id} consumption metrics- {figures}"));
        }
    }
    run.warn_if_short(total.records);
    print_line(figures(&run, &start, &total)?);
    Ok(())
}

/// Reads until all consumers together have the wanted number of `records`.
async fn consume(
    run: Run,
    number: usize,
    mut consumer: ShareConsumer,
    records: Arc<AtomicI64>,
) -> (Result<Progress, JavaException>, ShareConsumer) {
    let reading = async {
        let mut progress = Progress { at: now_ms(), ..Progress::default() };
        let (mut reported, mut last_record) = (progress, progress.at);
        while records.load(Ordering::Relaxed) < run.records && progress.at - last_record <= run.timeout_ms {
            let polled = consumer.poll(POLL_TIMEOUT).await?;
            progress.at = now_ms();
            if polled.is_empty() {
                continue;
            }
            last_record = progress.at;
            records.fetch_add(polled.len() as i64, Ordering::Relaxed);
            polled.iter().for_each(|delivered| progress.count(&delivered.record));
            if run.is_detailed && progress.at - reported.at >= run.interval_ms {
                print_line(format_args!("{} for share consumer {number}", figures(&run, &reported, &progress)?));
                reported = progress;
            }
        }
        consumer.commit().await;
        Ok(progress)
    };
    (reading.await, consumer)
}

/// The times, the totals at `until`, and the rates in between.
fn figures(run: &Run, from: &Progress, until: &Progress) -> Result<String, JavaException> {
    let elapsed_ms = until.at - from.at;
    let rate = |amount: f64| fixed(amount * 1_000.0 / elapsed_ms as f64, 4);
    Ok(format!(
        "{}, {}, {}, {}, {}, {}, {elapsed_ms}",
        date::format(&run.date_format, from.at)?,
        date::format(&run.date_format, until.at)?,
        fixed(until.bytes as f64 / MEGABYTE, 4),
        rate((until.bytes - from.bytes) as f64 / MEGABYTE),
        rate((until.records - from.records) as f64),
        until.records,
    ))
}
