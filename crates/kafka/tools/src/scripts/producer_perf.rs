//! `kafka-producer-perf-test` (`org.apache.kafka.tools.ProducerPerformance`).

mod stats;

use andiron_client::{ProduceError, ProducerRecord};
use andiron_java::random::SplittableRandom;
use andiron_java::regex::Pattern;

use crate::args::arguments::{Arguments, Arity, Kind, Parser, arg, switch};
use crate::clients::sending::{InFlight, block_on_threads, producer};
use crate::clients::session::{load_optional, with, with_default};
use crate::clients::throttle::Throttle;
use crate::clock::now_ms;
use crate::failure::JavaException;
use crate::print::print_line;
use stats::{Period, Stats};

/// The default duration of a transaction.
const TRANSACTION_MS: i64 = 3_000;

pub(super) const PARSER: Parser = Parser {
    tool: "kafka-producer-perf-test",
    prog: "kafka-producer-perf-test",
    about: "Measures how fast records can be written.",
    args: &[
        arg(&["--bootstrap-server"], "Brokers to connect to; overrides bootstrap.servers in the properties."),
        arg(&["--topic"], "The topic to write to.").required(),
        arg(&["--num-records"], "Number of records to send.").required().kind(Kind::Long),
        arg(&["--record-size"], "Bytes of each record.").kind(Kind::Int).group("payload"),
        arg(&["--payload-file"], "A file from which payloads are picked at random.").group("payload"),
        switch(&["--payload-monotonic"], "Use increasing integers as payloads.").group("payload"),
        arg(&["--payload-delimiter"], "Delimiter between records in the payload file (default: newline)."),
        arg(&["--throughput"], "Approximate limit in records per second; -1 for no limit.")
            .required()
            .kind(Kind::Double),
        arg(&["--producer-props"], "Deprecated: --command-property.").takes(Arity::Many),
        arg(&["--command-property"], "Properties of the producer, name=value.").takes(Arity::Many),
        arg(&["--producer.config"], "Deprecated: --command-config."),
        arg(&["--command-config"], "A file with properties of the producer."),
        switch(&["--print-metrics"], "Accepted; there are no metrics to print."),
        arg(&["--transactional-id"], "Write in transactions under this id."),
        arg(&["--transaction-duration-ms"], "How long a transaction takes at most (3000).").kind(Kind::Long),
        arg(&["--warmup-records"], "Number of initial records to exclude from the steady-state statistics.")
            .kind(Kind::Long),
        arg(&["--reporting-interval"], "Milliseconds between reports (default: 5000).").kind(Kind::Long),
        arg(&["--record-key-range"], "Keys are the numbers below this one.").kind(Kind::Int),
        arg(&["--key-distribution"], "No keys (the default), the numbers in turn, or at random.")
            .choices(&["none", "range", "random"]),
        arg(&["--random-seed"], "The seed of random keys and payloads (default: 0).").kind(Kind::Long),
    ],
    required_groups: &["payload"],
    commands: &[],
    json: false,
};

pub(super) fn run(args: &[String]) -> u8 {
    if args.is_empty() {
        PARSER.help(None);
        return 0;
    }
    let settings = match PARSER.parse_or_exit(args, 0).map(|arguments| settings(&arguments)) {
        Ok(Ok(settings)) => settings,
        Err(code) => return code,
        Ok(Err(SetupError::Argument(message))) => {
            PARSER.print_error(&message);
            return 1;
        }
        Ok(Err(SetupError::Exception(exception))) => return exception.report_uncaught(),
    };

    match block_on_threads(produce(settings)).and_then(|done| done) {
        Ok(()) => 0,
        Err(exception) => exception.report_uncaught(),
    }
}

enum SetupError {
    Argument(String),
    Exception(JavaException),
}

impl From<JavaException> for SetupError {
    fn from(exception: JavaException) -> SetupError {
        SetupError::Exception(exception)
    }
}

/// The source of the records' values.
enum Payload {
    Size(usize),
    Lines(Vec<Vec<u8>>),
    Monotonic,
}

struct Settings {
    topic: String,
    records: i64,
    warmup: i64,
    payload: Payload,
    /// The number of keys, and whether they are picked at random.
    keys: Option<(u32, bool)>,
    seed: i64,
    throughput: f64,
    interval_ms: i64,
    /// `None` without transactions.
    transaction_ms: Option<i64>,
    properties: Vec<(String, String)>,
}

fn settings(arguments: &Arguments) -> Result<Settings, SetupError> {
    check(arguments).map_err(|message| SetupError::Argument(message.to_owned()))?;
    let payload = match (arguments.text("--payload-file"), arguments.number::<i32>("--record-size")) {
        (Some(file), _) => Payload::Lines(lines(file, arguments.text("--payload-delimiter").unwrap_or("\\n"))?),
        (None, Some(size)) => Payload::Size(size.unsigned_abs() as usize),
        (None, None) => Payload::Monotonic,
    };
    for (old, new) in [("--producer-props", "--command-property"), ("--producer.config", "--command-config")] {
        if arguments.has(old) {
            print_line(format_args!(
                "Option {old} has been deprecated and will be removed in a future version. Use {new} instead."
            ));
        }
    }

    let long = |name: &str, default: i64| arguments.number(name).unwrap_or(default);
    let properties = properties(arguments)?;
    let transactional = properties.iter().any(|(name, _)| name == "transactional.id");
    let has_random_keys = arguments.text("--key-distribution") == Some("random");
    Ok(Settings {
        topic: arguments.text("--topic").unwrap_or_default().to_owned(),
        records: long("--num-records", 0),
        warmup: long("--warmup-records", 0).max(0),
        payload,
        keys: arguments.number("--record-key-range").map(|range| (range, has_random_keys)),
        seed: long("--random-seed", 0),
        throughput: arguments.number("--throughput").unwrap_or(-1.0),
        interval_ms: long("--reporting-interval", 5_000),
        transaction_ms: transactional.then(|| long("--transaction-duration-ms", TRANSACTION_MS)),
        properties,
    })
}

fn check(arguments: &Arguments) -> Result<(), &'static str> {
    let long = |name: &str, default: i64| arguments.number(name).unwrap_or(default);
    let (records, warmup) = (long("--num-records", 0), long("--warmup-records", 0).max(0));
    let size: Option<i32> = arguments.number("--record-size");
    let has = |name: &str| arguments.has(name);
    let servers = arguments.text("--bootstrap-server");
    let property_options = ["--command-property", "--producer-props", "--producer.config", "--command-config"];
    let duration: Option<i64> = arguments.number("--transaction-duration-ms");
    let interval_ms = long("--reporting-interval", 5_000);
    let key_range: Option<i32> = arguments.number("--record-key-range");
    let distribution = arguments.text("--key-distribution").unwrap_or("none");
    let checks = [
        (records <= 0, "--num-records should be greater than zero."),
        (
            warmup >= records,
            "The value for --warmup-records must be strictly fewer than the number of records in the test, --num-records.",
        ),
        (size.is_some_and(|size| size <= 0), "--record-size should be greater than zero."),
        (
            servers.is_none() && !property_options.iter().any(|name| has(name)),
            "At least one of --bootstrap-server, --command-property, --producer-props, --producer.config or --command-config must be specified.",
        ),
        (
            has("--command-property") && has("--producer-props"),
            "--command-property and --producer-props cannot be specified together.",
        ),
        (
            has("--command-config") && has("--producer.config"),
            "--command-config and --producer.config cannot be specified together.",
        ),
        (duration.is_some_and(|ms| ms <= 0), "--transaction-duration-ms should be greater than zero."),
        (interval_ms <= 0, "--reporting-interval should be greater than zero."),
        (key_range.is_some_and(|range| range <= 0), "--record-key-range should be greater than zero."),
        (
            distribution != "none" && key_range.is_none(),
            "--record-key-range is required when --key-distribution is 'range' or 'random'.",
        ),
        (
            distribution == "none" && key_range.is_some(),
            "--key-distribution must be 'range' or 'random' when --record-key-range is specified.",
        ),
    ];
    checks.iter().find(|(is_invalid, _)| *is_invalid).map_or(Ok(()), |(_, message)| Err(message))
}

fn properties(arguments: &Arguments) -> Result<Vec<(String, String)>, JavaException> {
    let file = arguments.text("--producer.config").or(arguments.text("--command-config"));
    let mut properties = load_optional(file)?;
    let old = arguments.all("--producer-props");
    let pairs = if old.is_empty() { arguments.all("--command-property") } else { old };
    for pair in pairs {
        let pieces: Vec<&str> = pair.split('=').collect();
        let [name, value] = pieces.as_slice() else {
            return Err(JavaException::illegal_argument(format!("Invalid property: {pair}")));
        };
        properties = with(properties, name, value);
    }

    properties = with_default(properties, "client.id", "perf-producer-client");
    if let Some(servers) = arguments.text("--bootstrap-server") {
        properties = with(properties, "bootstrap.servers", servers);
    }
    if let Some(id) = arguments.text("--transactional-id") {
        properties = with(properties, "transactional.id", id);
    } else if arguments.has("--transaction-duration-ms")
        && !properties.iter().any(|(name, _)| name == "transactional.id")
    {
        let id = format!("performance-producer-{}", andiron_protocol::Uuid::new_v4());
        properties = with(properties, "transactional.id", &id);
    }
    Ok(properties)
}

/// Reads the payloads of a file as Java's `Scanner` does: the delimiter is a regular expression, and a trailing
/// delimiter adds no payload.
fn lines(file: &str, delimiter: &str) -> Result<Vec<Vec<u8>>, JavaException> {
    let path = std::path::absolute(file).unwrap_or_else(|_| file.into());
    print_line(format_args!("Reading payloads from: {}", path.display()));
    let text = std::fs::read(&path).unwrap_or_default();
    if text.is_empty() {
        return Err(JavaException::illegal_argument("File does not exist or empty file provided."));
    }
    let text = String::from_utf8_lossy(&text).into_owned();
    let invalid = |reason: String| JavaException::new("java.util.regex.PatternSyntaxException", reason);
    let delimiter = if delimiter == "\\n" { "\n" } else { delimiter };
    let pattern = Pattern::new(delimiter).map_err(|error| invalid(format!("{error} near {delimiter}")))?;
    let lines = pattern.split(&text).map_err(|error| invalid(error.to_string()))?;
    let mut lines: Vec<Vec<u8>> = lines.into_iter().map(Vec::from).collect();
    if lines.last().is_some_and(Vec::is_empty) {
        lines.pop();
    }
    print_line(format_args!("Number of records read: {}", lines.len()));
    Ok(lines)
}

async fn produce(settings: Settings) -> Result<(), JavaException> {
    let producer = producer(settings.properties.clone())?;
    let mut random = SplittableRandom::new(settings.seed.cast_unsigned());
    let mut payload = Vec::new();
    if settings.warmup > 0 {
        let warmup = settings.warmup;
        print_line(format_args!(
            "Warmup first {warmup} records. Steady state results will print after the complete test summary."
        ));
    }

    let mut stats = Stats::new(settings.records, settings.interval_ms, Period::WholeTest);
    let mut steady: Option<Stats> = None;
    let mut throttle = Throttle::new(settings.throughput);
    let mut in_flight = InFlight::default();
    if settings.transaction_ms.is_some() {
        producer.init_transactions().await?;
    }

    let mut open_since: Option<i64> = None;
    for i in 0..settings.records {
        fill(&mut payload, &settings.payload, &mut random, i);
        let key = settings.keys.map(|(range, is_random)| {
            if is_random { i64::from(random.below(range)) } else { i % i64::from(range) }.to_string()
        });
        if settings.transaction_ms.is_some() && open_since.is_none() {
            producer.begin_transaction()?;
            open_since = Some(now_ms());
        }
        let started = now_ms();
        if settings.warmup > 0 && i == settings.warmup {
            steady = Some(Stats::new(settings.records - settings.warmup, settings.interval_ms, Period::SteadyState));
            stats.suppress();
        }

        let key = key.as_deref().map(str::as_bytes);
        let record = ProducerRecord { topic: &settings.topic, key, value: Some(&payload), ..ProducerRecord::default() };
        match producer.send(&record).await {
            Ok(delivery) => {
                let context = SentRecord { started, bytes: payload.len(), steady: steady.is_some() };
                in_flight.add(delivery, context);
            }
            Err(error) => JavaException::from(error).print_trace(),
        }

        if let (Some(duration_ms), Some(since)) = (settings.transaction_ms, open_since)
            && duration_ms <= started - since
        {
            producer.commit_transaction().await?;
            open_since = None;
        }
        in_flight.complete_ready(|outcome, sent| on_completion(outcome, &sent, &mut stats, &mut steady));
        throttle.pace(i).await;
    }

    if open_since.is_some() {
        producer.commit_transaction().await?;
    }
    let _ = producer.flush().await;
    in_flight.complete_all(|outcome, sent| on_completion(outcome, &sent, &mut stats, &mut steady)).await;
    stats.print_total();
    if let Some(steady) = &mut steady {
        steady.print_total();
    }
    Ok(())
}

/// The context of a record in flight.
struct SentRecord {
    started: i64,
    bytes: usize,
    steady: bool,
}

fn on_completion<T>(
    outcome: Result<T, ProduceError>,
    sent: &SentRecord,
    stats: &mut Stats,
    steady: &mut Option<Stats>,
) {
    let now = now_ms();
    let latency = i32::try_from(now - sent.started).unwrap_or(i32::MAX);
    match outcome {
        Ok(_) => {
            stats.record(latency, sent.bytes, now);
            if let Some(steady) = steady.as_mut().filter(|_| sent.steady) {
                steady.record(latency, sent.bytes, now);
            }
        }
        Err(error) => JavaException::from(error).print_trace(),
    }
}

fn fill(payload: &mut Vec<u8>, source: &Payload, random: &mut SplittableRandom, number: i64) {
    payload.clear();
    match source {
        Payload::Size(size) => payload.extend((0..*size).map(|_| b'A' + random.below(26) as u8)),
        Payload::Lines(lines) => {
            let bound = u32::try_from(lines.len()).unwrap_or(u32::MAX).max(1);
            let line = lines.get(random.below(bound) as usize);
            payload.extend_from_slice(line.map_or(&[], Vec::as_slice));
        }
        Payload::Monotonic => payload.extend_from_slice(number.to_string().as_bytes()),
    }
}
