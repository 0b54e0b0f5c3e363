//! `kafka-console-share-consumer` (`org.apache.kafka.tools.consumer.ConsoleShareConsumer`).

use std::io::{self, BufWriter, Write};
use std::time::Duration;

use andiron_client::{AcknowledgeType, ShareConsumer, ShareRecord};

use super::formatter::Formatter;
use super::{finish, flags, formatter, given_properties, log_exception, report_deprecated, timed_out, timeout};
use crate::args::options::{ToolSpec, flag, value};
use crate::clients::consuming::{CLOSE_TIMEOUT, share_consumer};
use crate::clients::session::{with, with_default};
use crate::failure::{JavaException, ToolExit};
use crate::print::print_error;
use crate::signals::stopped;

const LOGGER: &str = "org.apache.kafka.tools.consumer.ConsoleShareConsumer";
/// The default of the group and of the client id.
const NAME: &str = "console-share-consumer";

pub(crate) const SPEC: ToolSpec = ToolSpec {
    tool: "kafka-console-share-consumer",
    about: "This tool helps to read data from Kafka topics using share groups and outputs it to standard output.",
    json: false,
    flags: &[
        flags::BOOTSTRAP_SERVER,
        flags::TOPIC,
        value("group", "id", "The share group (default: console-share-consumer)."),
        flag("release", "Release the records instead of accepting them."),
        flag("reject", "Reject the records instead of accepting them."),
        flag("reject-message-on-error", "Reject records that cannot be formatted instead of exiting."),
        flags::MAX_MESSAGES,
        flags::TIMEOUT_MS,
        flags::COMMAND_PROPERTY,
        flags::COMMAND_CONFIG,
        flags::CONSUMER_PROPERTY,
        value("consumer-config", "file", "Deprecated: --command-config."),
        flags::FORMATTER,
        flags::FORMATTER_PROPERTY,
        flags::FORMATTER_CONFIG,
        flags::PROPERTY,
        flags::KEY_DESERIALIZER,
        flags::VALUE_DESERIALIZER,
        flags::ENABLE_SYSTEST_EVENTS,
        flags::SCHEMA_REGISTRY,
    ],
};

struct Printer {
    topic: String,
    properties: Vec<(String, String)>,
    formatter: Formatter,
    /// `None` for no limit.
    records_max: Option<usize>,
    timeout: Duration,
    acknowledgement: AcknowledgeType,
    rejects_errors: bool,
    prints_systest_events: bool,
    printed: usize,
}

pub(crate) fn run(args: &[String]) -> u8 {
    match prepare(args) {
        Ok(printer) => finish(LOGGER, printer.prints_systest_events, printer.consume()),
        Err(exit) => SPEC.end(Err(exit), JavaException::report_uncaught),
    }
}

fn prepare(args: &[String]) -> Result<Printer, ToolExit> {
    let opts = SPEC.parse_or_usage(args)?;
    SPEC.handle_help_and_version(&opts)?;
    let usage = |message: &str| Err(ToolExit::Usage(message.to_owned()));
    let Some(topic) = opts.one("topic")? else { return usage("--topic is a required argument") };
    opts.require(&["bootstrap-server"])?;
    let acknowledgement = match (opts.has("reject"), opts.has("release")) {
        (true, true) => return usage("At most one of --reject and --release may be specified."),
        (true, false) => AcknowledgeType::Reject,
        (false, true) => AcknowledgeType::Release,
        (false, false) => AcknowledgeType::Accept,
    };
    report_deprecated(&opts, "consumer-config")?;

    let properties = with(given_properties(&opts, "consumer-config")?, "share.acknowledgement.mode", "explicit");
    let properties = with_default(with_default(properties, "group.id", NAME), "client.id", NAME);
    Ok(Printer {
        topic: topic.to_owned(),
        formatter: formatter(&opts, &properties)?,
        properties,
        records_max: opts.int("max-messages")?.filter(|max| *max != -1).map(|max| usize::try_from(max).unwrap_or(0)),
        timeout: timeout(opts.int("timeout-ms")?.map(i64::from)),
        acknowledgement,
        rejects_errors: opts.has("reject-message-on-error"),
        prints_systest_events: opts.has("enable-systest-events"),
        printed: 0,
    })
}

impl Printer {
    async fn consume(mut self) -> Result<u8, JavaException> {
        let mut consumer = share_consumer(self.properties.clone(), &self.topic)?;
        let done = tokio::select! {
            done = self.print_all(&mut consumer) => done.map(|()| 0),
            code = stopped() => Ok(code),
        };
        consumer.close(CLOSE_TIMEOUT).await;
        print_error(format_args!("Processed a total of {} messages", self.printed));
        done
    }

    async fn print_all(&mut self, consumer: &mut ShareConsumer) -> Result<(), JavaException> {
        let mut out = BufWriter::new(io::stdout());
        while self.records_max.is_none_or(|max| self.printed < max) {
            let polled = consumer.poll(self.timeout).await.map_err(JavaException::from);
            let mut records = match polled.and_then(|all| if all.is_empty() { Err(timed_out()) } else { Ok(all) }) {
                Ok(records) => records,
                Err(exception) => {
                    log_exception(LOGGER, "Error processing message, terminating consumer process: ", &exception);
                    break;
                }
            };
            records.truncate(self.records_max.map_or(usize::MAX, |max| max - self.printed));

            let mut acknowledgements = Vec::new();
            let printed = records.iter().try_for_each(|record| {
                self.print(record, &mut out).map(|acknowledgement| acknowledgements.push(acknowledgement))
            });
            // Records that may not have been written are released when the consumer closes.
            if out.flush().is_err() {
                print_error("Unable to write to standard out, closing consumer.");
                break;
            }
            for (record, acknowledgement) in records.iter().zip(acknowledgements) {
                consumer.acknowledge(record, acknowledgement)?;
            }
            printed?;
        }
        Ok(())
    }

    fn print(&mut self, delivered: &ShareRecord, out: &mut dyn Write) -> Result<AcknowledgeType, JavaException> {
        self.printed += 1;
        match self.formatter.write(&delivered.record, Some(delivered.delivery_count), out) {
            Ok(()) => Ok(self.acknowledgement),
            Err(exception) if self.rejects_errors => {
                log_exception(LOGGER, "Error processing message, rejecting this message: ", &exception);
                Ok(AcknowledgeType::Reject)
            }
            Err(exception) => Err(exception),
        }
    }
}
