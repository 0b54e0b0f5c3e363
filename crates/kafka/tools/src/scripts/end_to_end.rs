//! `kafka-e2e-latency`: how long a record takes from a producer to a consumer (`org.apache.kafka.tools.EndToEndLatency`).

use std::time::{Duration, Instant};

use andiron_client::admin::NewTopic;
use andiron_client::{
    Client, ClientConfig, Consumer, ConsumerRecord, Header, Producer, ProducerRecord, TopicPartition, Topics,
};
use andiron_java::number::fixed;
use andiron_java::random::Random;
use andiron_protocol::schema::Json;
use bytes::Bytes;

use crate::args::options::{ParsedArgs, ToolSpec, maybe_value, value};
use crate::clients::consuming::{close, consumer};
use crate::clients::sending::producer;
use crate::clients::session::{block_on, load_optional, with};
use crate::clock::now_ms;
use crate::failure::{JavaException, ToolExit};
use crate::print::{print_error, print_line};

const POLL_TIMEOUT: Duration = Duration::from_secs(60);
const REQUIRED: &[&str] = &["bootstrap-server", "topic", "num-records", "producer-acks", "record-size"];

pub(super) const SPEC: ToolSpec = ToolSpec {
    tool: "kafka-e2e-latency",
    about: "This tool measures end-to-end latency in Kafka by sending messages and timing their reception.",
    json: false,
    flags: &[
        value("bootstrap-server", "host:port,...", "REQUIRED: brokers to connect to."),
        value("topic", "topic", "REQUIRED: the topic to write to and read from; created if missing."),
        value("num-records", "number", "REQUIRED: number of records."),
        value("producer-acks", "acks", "REQUIRED: 1 or all."),
        value("record-size", "bytes", "REQUIRED: bytes of each value."),
        maybe_value("record-key-size", "bytes", "Bytes of each key (0)."),
        maybe_value("record-header-key-size", "bytes", "Bytes of the name of each header (0)."),
        maybe_value("record-header-size", "bytes", "Bytes of the value of each header, -1 for none (0)."),
        maybe_value("num-headers", "number", "Headers of each record (0)."),
        maybe_value("command-config", "file", "A file with properties of all clients."),
    ],
};

pub(super) fn run(args: &[String]) -> u8 {
    let args = match to_named_arguments(args) {
        Ok(args) => args,
        Err(message) => {
            print_error(message);
            return 1;
        }
    };
    let done = prepare(&args)
        .and_then(|settings| block_on(measure(&settings)).and_then(|done| done).map_err(ToolExit::Exception));
    SPEC.end(done, JavaException::report)
}

/// Converts positional arguments, the only form before Kafka 4.2, to options.
fn to_named_arguments(args: &[String]) -> Result<Vec<String>, String> {
    let is_option = |word: &String| word.strip_prefix("--").is_some_and(|name| REQUIRED.contains(&name));
    if args.is_empty() || args.iter().any(is_option) {
        return Ok(args.to_vec());
    }
    if !(5..=6).contains(&args.len()) {
        return Err(format!(
            "Invalid number of arguments. Expected 5 or 6 positional arguments, but got {}. Usage: bootstrap-server topic num-records producer-acks record-size [optional] command-config",
            args.len()
        ));
    }
    print_line(
        "WARNING: Positional argument usage is deprecated and will be removed in Apache Kafka 5.0. Please use named arguments instead: --bootstrap-server, --topic, --num-records, --producer-acks, --record-size, --command-config",
    );
    let names = REQUIRED.iter().chain(&["command-config"]);
    Ok(names.zip(args).flat_map(|(name, word)| [format!("--{name}"), word.clone()]).collect())
}

struct Settings {
    topic: String,
    records: usize,
    acks: String,
    size: usize,
    key_size: usize,
    headers: usize,
    header_key_size: usize,
    header_size: Option<usize>,
    properties: Vec<(String, String)>,
}

fn prepare(args: &[String]) -> Result<Settings, ToolExit> {
    let opts = SPEC.parse_or_usage(args)?;
    SPEC.handle_help_and_version(&opts)?;
    opts.require(REQUIRED)?;
    let acks = opts.one("producer-acks")?.unwrap_or_default().to_owned();
    if !["1", "all"].contains(&acks.as_str()) {
        let message = "Invalid value for --producer-acks. Latency testing requires synchronous acknowledgement. Please use '1' or 'all'.";
        return Err(ToolExit::Usage(message.to_owned()));
    }

    let file = opts.one("command-config")?;
    let properties = load_optional(file);
    let size = |name: &str| number(&opts, name, 0, "a non-negative integer");
    let records = match opts.int("num-records")?.unwrap_or(0) {
        records if records > 0 => records.unsigned_abs() as usize,
        _ => return Err(ToolExit::Usage("Value for --num-records must be a positive integer.".to_owned())),
    };
    let (value_size, key_size) = (size("record-size")?, size("record-key-size")?);
    let header_key_size = size("record-header-key-size")?;
    let header_size = number(&opts, "record-header-size", -1, "a non-negative integer or -1 for null header value")?;
    let settings = Settings {
        topic: opts.one("topic")?.unwrap_or_default().to_owned(),
        records,
        acks,
        size: value_size.unwrap_or(0),
        key_size: key_size.unwrap_or(0),
        header_key_size: header_key_size.unwrap_or(0),
        header_size,
        headers: size("num-headers")?.unwrap_or(0),
        properties: with(properties?, "bootstrap.servers", opts.one("bootstrap-server")?.unwrap_or_default()),
    };
    Ok(settings)
}

/// Parses a size; `None` for -1, if `min` allows it.
fn number(opts: &ParsedArgs, name: &str, min: i32, expected: &str) -> Result<Option<usize>, ToolExit> {
    match opts.int(name)?.unwrap_or(0) {
        size if size < min => Err(ToolExit::Usage(format!("Value for --{name} must be {expected}."))),
        size => Ok(usize::try_from(size).ok()),
    }
}

async fn measure(settings: &Settings) -> Result<(), JavaException> {
    let mut consumer_properties = settings.properties.clone();
    for (name, value) in [
        ("group.id", format!("test-group-{}", now_ms()).as_str()),
        ("enable.auto.commit", "false"),
        ("auto.offset.reset", "latest"),
        ("fetch.max.wait.ms", "0"),
    ] {
        consumer_properties = with(consumer_properties, name, value);
    }

    let mut consumer = consumer(consumer_properties)?;
    let mut producer_properties = settings.properties.clone();
    for (name, value) in [("linger.ms", "0"), ("max.block.ms", "9223372036854775807"), ("acks", settings.acks.as_str())]
    {
        producer_properties = with(producer_properties, name, value);
    }

    let producer = producer(producer_properties)?;
    let partitions = partitions(settings).await?;
    consumer.assign(&partitions).await?;
    consumer.seek_to_end(&partitions)?;
    for partition in &partitions {
        consumer.position(partition).await?;
    }

    let mut random = Random::new(0);
    let (mut total, mut latencies) = (Duration::ZERO, Vec::with_capacity(settings.records));
    for number in 0..settings.records {
        let sent = Payload::new(&mut random, settings);
        let began = Instant::now();
        let outcome = round_trip(&producer, &mut consumer, settings, &sent).await;
        let elapsed = began.elapsed();
        let checked = outcome.and_then(|records| sent.check(&records));
        if let Err(exception) = checked {
            let _ = consumer.commit_sync().await;
            return Err(exception);
        }
        if number % 1_000 == 0 {
            print_line(format_args!("{number}\t{}", Json::Real(elapsed.as_nanos() as f64 / 1_000.0 / 1_000.0)));
        }
        total += elapsed;
        latencies.push(elapsed.as_millis());
    }

    latencies.sort_unstable();
    let percentile = |share: f64| latencies.get((latencies.len() as f64 * share) as usize).copied().unwrap_or(0);
    let average = total.as_nanos() as f64 / settings.records as f64 / 1_000.0 / 1_000.0;
    print_line(format_args!("Avg latency: {} ms", fixed(average, 4)));
    let (p50, p99, p999) = (percentile(0.5), percentile(0.99), percentile(0.999));
    print_line(format_args!("Percentiles: 50th = {p50}, 99th = {p99}, 99.9th = {p999}"));
    consumer.commit_sync().await?;
    close(consumer).await;
    Ok(())
}

/// Returns the topic's partitions, and creates the topic if it is missing.
async fn partitions(settings: &Settings) -> Result<Vec<TopicPartition>, JavaException> {
    let client = Client::new(ClientConfig::from_properties(settings.properties.clone())?);
    let known = client.topics(&Topics::All).await?;
    if !known.iter().any(|topic| *topic.name == *settings.topic) {
        let topic = &settings.topic;
        print_line(format_args!(
            "Topic \"{topic}\" does not exist. Will create topic with 1 partition(s) and replication factor = 1"
        ));
        let new = NewTopic {
            name: topic.clone(),
            partitions: Some(1),
            replication_factor: Some(1),
            assignments: Vec::new(),
            configs: Vec::new(),
        };
        if let Err(exception) = create(&client, new).await {
            print_line(format_args!("Creation of topic {topic} failed"));
            return Err(exception.in_execution_exception().wrapped_in("java.lang.RuntimeException"));
        }
    }

    let topic = loop {
        // A new topic may not have reached every broker yet.
        match client.topic(&settings.topic).await {
            Ok(topic) if !topic.partitions.is_empty() => break topic,
            Ok(_) | Err(andiron_client::MetadataError::UnknownTopic { .. }) => {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            Err(error) => return Err(error.into()),
        }
    };
    Ok((0..).zip(&topic.partitions).map(|(number, _)| TopicPartition::new(topic.name.clone(), number)).collect())
}

async fn create(client: &Client, topic: NewTopic) -> Result<(), JavaException> {
    let created = client.admin().create_topics(&[topic], false).await?;
    created.into_iter().try_for_each(|topic| topic.result).map_err(JavaException::from)
}

async fn round_trip(
    producer: &Producer,
    consumer: &mut Consumer,
    settings: &Settings,
    sent: &Payload,
) -> Result<Vec<ConsumerRecord>, JavaException> {
    let headers: Vec<Header<'_>> =
        sent.headers.iter().map(|(key, value)| Header { key, value: value.as_deref() }).collect();
    let record = ProducerRecord {
        topic: &settings.topic,
        key: Some(&sent.key),
        value: Some(&sent.value),
        headers: &headers,
        ..ProducerRecord::default()
    };
    let delivery = producer.send(&record).await?;
    delivery.wait().await.map_err(JavaException::execution)?;
    Ok(consumer.poll(POLL_TIMEOUT).await?.into_iter().collect())
}

type SentHeader = (String, Option<Vec<u8>>);
type ReadHeader = (Bytes, Option<Bytes>);

/// The content of one record. Each field repeats one random letter, drawn in the same order as in Kafka's tool.
struct Payload {
    key: Vec<u8>,
    value: Vec<u8>,
    headers: Vec<SentHeader>,
}

impl Payload {
    fn new(random: &mut Random, settings: &Settings) -> Payload {
        let mut letters = |size: usize| vec![b'A' + random.below(26) as u8; size];
        let (key, value) = (letters(settings.key_size), letters(settings.size));
        let mut headers = Vec::new();
        for _ in 0..settings.headers {
            let name = String::from_utf8_lossy(&letters(settings.header_key_size)).into_owned();
            headers.push((name, settings.header_size.map(&mut letters)));
        }
        Payload { key, value, headers }
    }

    fn check(&self, records: &[ConsumerRecord]) -> Result<(), JavaException> {
        let mismatch = |text: String| Err(JavaException::new("java.lang.RuntimeException", text));
        let Some(record) = records.first() else {
            return mismatch(format!(
                "poll() timed out before finding a result (timeout:[{}ms])",
                POLL_TIMEOUT.as_millis()
            ));
        };
        let text = |bytes: Option<&[u8]>| String::from_utf8_lossy(bytes.unwrap_or_default()).into_owned();
        let (read, sent) = (text(record.value.as_deref()), text(Some(&self.value)));
        if read != sent {
            return mismatch(format!("The message value read [{read}] did not match the message value sent [{sent}]"));
        }

        let (read, sent) = (text(record.key.as_deref()), text(Some(&self.key)));
        if record.key.is_none() {
            return mismatch("Expected message key but received null".to_owned());
        }
        if read != sent {
            return mismatch(format!("The message key read [{read}] did not match the message key sent [{sent}]"));
        }
        if !self.headers.is_empty() && record.headers.is_empty() {
            return mismatch("Expected message headers but received none".to_owned());
        }

        let equal = |(sent, read): (&SentHeader, &ReadHeader)| {
            *read.0 == *sent.0.as_bytes() && read.1.as_deref() == sent.1.as_deref()
        };
        if !self.headers.is_empty() {
            if let Some((sent, read)) = self.headers.iter().zip(&record.headers).find(|pair| !equal(*pair)) {
                return mismatch(format!(
                    "The message header read [{}:{:?}] did not match the message header sent [{}:{:?}]",
                    text(Some(&read.0)),
                    read.1,
                    sent.0,
                    sent.1
                ));
            }
            if self.headers.len() != record.headers.len() {
                return mismatch("Header count mismatch between sent and received messages".to_owned());
            }
        }

        if records.len() != 1 {
            return mismatch(format!("Only one result was expected during this test. We found [{}]", records.len()));
        }
        Ok(())
    }
}
