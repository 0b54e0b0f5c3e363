//! `org.apache.kafka.tools.VerifiableProducer`: sends increasing integers, and reports the result of each send.

use andiron_client::{ProduceError, ProducerRecord, RecordMetadata};
use andiron_protocol::schema::Json;

use super::{event, text};
use crate::args::arguments::{Arguments, Kind, Parser, arg};
use crate::clients::sending::{InFlight, block_on_threads, producer};
use crate::clients::session::{load_properties, with};
use crate::clients::throttle::Throttle;
use crate::clock::now_ms;
use crate::failure::JavaException;
use crate::print::print_line;
use crate::signals::stopped;

pub(crate) const PARSER: Parser = Parser {
    tool: "kafka-verifiable-producer",
    prog: "verifiable-producer",
    about: "Produce increasing integers and print the result of each send as JSON.",
    args: &[
        arg(&["--topic"], "The topic to write to.").required(),
        arg(&["--bootstrap-server"], "Brokers to connect to.").group("connection"),
        arg(&["--max-messages"], "Exit after this many records (default: -1, no limit).").kind(Kind::Int),
        arg(&["--throughput"], "Approximate limit in records per second (default: -1, no limit).").kind(Kind::Int),
        arg(&["--acks"], "acks (-1).").kind(Kind::Int).choices(&["0", "1", "-1"]),
        arg(&["--producer.config"], "Deprecated: --command-config."),
        arg(&["--message-create-time"], "The timestamp of the first record.").kind(Kind::Long),
        arg(&["--value-prefix"], "Prefix each value with this number and a dot.").kind(Kind::Int),
        arg(&["--repeating-keys"], "Cycle through the keys from 0 up to this number, exclusive.").kind(Kind::Int),
        arg(&["--command-config"], "A file with properties of the producer."),
    ],
    required_groups: &["connection"],
    commands: &[],
    json: false,
};

struct Settings {
    topic: String,
    max_messages: i64,
    throughput: i32,
    create_time: Option<i64>,
    prefix: Option<i32>,
    repeating_keys: Option<i32>,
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

    match block_on_threads(produce(&settings)).and_then(|done| done) {
        Ok(code) => code,
        Err(exception) => exception.report_uncaught(),
    }
}

fn settings(arguments: &Arguments) -> Result<Settings, String> {
    let int = |name: &str| arguments.number::<i32>(name);
    let mut properties = Vec::new();
    for (name, value) in [
        ("bootstrap.servers", arguments.text("--bootstrap-server").unwrap_or_default()),
        ("acks", int("--acks").unwrap_or(-1).to_string().as_str()),
        ("retries", "0"),
    ] {
        properties = with(properties, name, value);
    }

    let (old, new) = (arguments.text("--producer.config"), arguments.text("--command-config"));
    if old.is_some() && new.is_some() {
        return Err("Options --producer.config and --command-config are mutually exclusive.".to_owned());
    }
    if old.is_some() {
        print_line(
            "Option --producer.config has been deprecated and will be removed in a future version. Use --command-config instead.",
        );
    }
    if let Some(file) = old.or(new) {
        for (name, value) in load_properties(file).map_err(|exception| exception.text().to_owned())? {
            properties = with(properties, &name, &value);
        }
    }

    let max_messages = int("--max-messages").unwrap_or(-1);
    Ok(Settings {
        topic: arguments.text("--topic").unwrap_or_default().to_owned(),
        max_messages: if max_messages < 0 { i64::MAX } else { i64::from(max_messages) },
        throughput: int("--throughput").unwrap_or(-1),
        create_time: arguments.number("--message-create-time").filter(|time| *time != -1),
        prefix: int("--value-prefix"),
        repeating_keys: int("--repeating-keys"),
        properties,
    })
}

type SentRecord = (Option<String>, String);

/// Counts the sent and the acknowledged records.
struct ProducerRun<'a> {
    settings: &'a Settings,
    sent: i64,
    acked: i64,
    in_flight: InFlight<SentRecord>,
}

async fn produce(settings: &Settings) -> Result<u8, JavaException> {
    let producer = producer(settings.properties.clone())?;
    let started = now_ms();
    let mut run = ProducerRun { settings, sent: 0, acked: 0, in_flight: InFlight::default() };
    event("startup_complete", Vec::new());
    let code = tokio::select! {
        () = run.send_all(&producer, started) => 0,
        code = stopped() => code,
    };
    let _ = producer.flush().await;
    let (topic, mut acked) = (&settings.topic, run.acked);
    run.in_flight.complete_all(|outcome, sent| on_completion(topic, outcome, &sent, &mut acked)).await;
    event("shutdown_complete", Vec::new());
    let average = 1_000.0 * (acked as f64 / (now_ms() - started) as f64);
    event(
        "tool_data",
        vec![
            ("sent", Json::Whole(run.sent)),
            ("acked", Json::Whole(acked)),
            ("target_throughput", Json::Whole(i64::from(settings.throughput))),
            ("avg_throughput", Json::Real(average)),
        ],
    );
    Ok(code)
}

impl ProducerRun<'_> {
    async fn send_all(&mut self, producer: &andiron_client::Producer, started: i64) {
        let settings = self.settings;
        let mut throttle = Throttle::new(f64::from(settings.throughput));
        let (mut key, mut timestamp) = (0, settings.create_time);
        for number in 0..settings.max_messages {
            let value = settings.prefix.map_or_else(|| number.to_string(), |prefix| format!("{prefix}.{number}"));
            let repeated = settings.repeating_keys.map(|key_count| {
                let text = key.to_string();
                key = if key + 1 == key_count { 0 } else { key + 1 };
                text
            });
            let record = ProducerRecord {
                topic: &settings.topic,
                key: repeated.as_deref().map(str::as_bytes),
                value: Some(value.as_bytes()),
                timestamp,
                ..ProducerRecord::default()
            };

            self.sent += 1;
            match producer.send(&record).await {
                Ok(delivery) => self.in_flight.add(delivery, (repeated, value)),
                Err(error) => report_failure(&settings.topic, &(repeated, value), &error.into()),
            }
            if let Some(time) = &mut timestamp {
                *time += now_ms() - started;
            }
            let acked = &mut self.acked;
            self.in_flight.complete_ready(|outcome, sent| on_completion(&settings.topic, outcome, &sent, acked));
            throttle.pace(number).await;
        }
    }
}

fn on_completion(topic: &str, outcome: Result<RecordMetadata, ProduceError>, sent: &SentRecord, acked: &mut i64) {
    match outcome {
        Ok(metadata) => {
            *acked += 1;
            event(
                "producer_send_success",
                vec![
                    ("key", text(sent.0.as_deref())),
                    ("value", text(Some(&sent.1))),
                    ("offset", Json::Whole(metadata.offset)),
                    ("topic", Json::text(topic)),
                    ("partition", Json::Whole(i64::from(metadata.partition))),
                ],
            );
        }
        Err(error) => report_failure(topic, sent, &error.into()),
    }
}

fn report_failure(topic: &str, sent: &SentRecord, exception: &JavaException) {
    event(
        "producer_send_error",
        vec![
            ("key", text(sent.0.as_deref())),
            ("value", text(Some(&sent.1))),
            ("topic", Json::text(topic)),
            ("exception", Json::text(format!("class {}", exception.class))),
            ("message", text(exception.message.as_deref())),
        ],
    );
}
