//! The Kafka source's options, with Spark's names, defaults and validation errors.

use std::collections::{BTreeMap, BTreeSet};

use indexmap::IndexMap;

use super::{OffsetJsonError, Offsets, TopicPartition, offsets_from_json, partitions_from_json, timestamps_from_json};
use crate::limits::MAX_TRIGGER_DELAY_MS;
use crate::time::duration_ms;

/// Whether the source is read once or as a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// `spark.read`.
    Batch,
    /// `spark.readStream`.
    Stream,
}

/// The topics or partitions that the source reads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Subscription {
    /// All partitions of these topics, including those added later.
    Topics(Vec<String>),
    /// Every topic whose name contains a match of this Java regex.
    Pattern(String),
    /// Exactly these partitions.
    Assign(BTreeSet<TopicPartition>),
}

impl std::fmt::Display for Subscription {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Topics(topics) => write!(f, "Subscribe[{}]", topics.join(", ")),
            Self::Pattern(pattern) => write!(f, "SubscribePattern[{pattern}]"),
            Self::Assign(partitions) => {
                let listed: Vec<String> = partitions.iter().map(ToString::to_string).collect();
                write!(f, "Assign[{}]", listed.join(", "))
            }
        }
    }
}

impl Subscription {
    /// The source's name in progress reports: `KafkaV2[Subscribe[orders]]`.
    #[must_use]
    pub fn description(&self) -> String {
        format!("KafkaV2[{self}]")
    }
}

/// A starting or ending offset specification.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OffsetRule {
    Earliest,
    Latest,
    /// These offsets; -2 and -1 stand for earliest and latest.
    Specific(Offsets),
    /// The first record at or after this time, in every partition.
    Timestamp(i64),
    /// The first offset at or after a timestamp given per partition.
    ByTimestamp(BTreeMap<TopicPartition, i64>),
}

/// `startingOffsetsByTimestampStrategy`: the strategy for a partition that has no record at or after the timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnNoMatch {
    /// The query fails.
    Error,
    /// The partition starts at its latest offset.
    Latest,
}

/// Kafka client settings. `Debug` omits the values, which may contain passwords.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct ClientSettings(IndexMap<String, String>);

impl std::fmt::Debug for ClientSettings {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

impl std::ops::Deref for ClientSettings {
    type Target = IndexMap<String, String>;

    fn deref(&self) -> &IndexMap<String, String> {
        &self.0
    }
}

/// The validated options of a Kafka source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KafkaSourceOptions {
    pub subscription: Subscription,
    /// The client's settings: every `kafka.*` option without its prefix.
    pub client: ClientSettings,
    pub starting: OffsetRule,
    /// Ignored by streams, which have no end.
    pub ending: OffsetRule,
    /// The strategy for a starting timestamp that no record matches.
    pub on_no_match: OnNoMatch,
    /// Whether lost records fail the query.
    pub fail_on_data_loss: bool,
    /// Whether rows carry a `headers` column.
    pub include_headers: bool,
    /// The maximum number of offsets per batch.
    pub max_offsets_per_trigger: Option<i64>,
    /// The minimum number of new offsets that triggers a batch.
    pub min_offsets_per_trigger: Option<i64>,
    /// The maximum time that `min_offsets_per_trigger` may delay a batch.
    pub max_trigger_delay_ms: i64,
    /// The desired minimum number of tasks.
    pub min_partitions: Option<i64>,
    /// The maximum number of records per task.
    pub max_records_per_partition: Option<i64>,
    /// The prefix of the generated consumer group id.
    pub group_id_prefix: String,
    /// The number of attempts for an offset lookup.
    pub fetch_offset_retries: i32,
    /// The delay between offset lookup attempts.
    pub fetch_offset_retry_interval_ms: i64,
    /// The timeout for fetching the records of a planned range.
    pub poll_timeout_ms: i64,
}

/// An invalid option, reported as an `IllegalArgumentException` with Spark's message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OptionError {
    /// No subscription.
    #[error(
        "One of the following options must be specified for Kafka source: subscribe, subscribepattern, assign. See the docs for more details."
    )]
    NoSubscription,
    /// More than one subscription.
    #[error(
        "Only one of the following options can be specified for Kafka source: subscribe, subscribepattern, assign. See the docs for more details."
    )]
    TwoSubscriptions,
    /// `subscribe` is empty.
    #[error("No topics to subscribe to as specified value for option 'subscribe' is '{0}'")]
    NoTopics(String),
    /// `subscribePattern` is empty.
    #[error("Pattern to subscribe is empty as specified value for option 'subscribePattern' is '{0}'")]
    EmptyPattern(String),
    /// `assign` is not an object.
    #[error("No topicpartitions to assign as specified value for option 'assign' is '{0}'")]
    NoPartitions(String),
    /// `kafka.auto.offset.reset`, which `startingOffsets` replaces.
    #[error(
        "\nKafka option 'auto.offset.reset' is not supported.\nInstead set the source option 'startingoffsets' to 'earliest' or 'latest'\nto specify where to start. Structured Streaming manages which offsets are consumed\ninternally, rather than relying on the kafkaConsumer to do it. This will ensure that no\ndata is missed when new topics/partitions are dynamically subscribed. Note that\n'startingoffsets' only applies when a new Streaming query is started, and\nthat resuming will always pick up from where the query left off. See the docs for more\ndetails.\n"
    )]
    AutoOffsetReset,
    /// `kafka.key.deserializer`.
    #[error(
        "Kafka option 'key.deserializer' is not supported as keys are deserialized as byte arrays with ByteArrayDeserializer. Use DataFrame operations to explicitly deserialize the keys."
    )]
    KeyDeserializer,
    /// `kafka.value.deserializer`.
    #[error(
        "Kafka option 'value.deserializer' is not supported as values are deserialized as byte arrays with ByteArrayDeserializer. Use DataFrame operations to explicitly deserialize the values."
    )]
    ValueDeserializer,
    /// `kafka.key.serializer` on a sink.
    #[error("Kafka option 'key.serializer' is not supported as keys are serialized with ByteArraySerializer.")]
    KeySerializer,
    /// `kafka.value.serializer` on a sink.
    #[error("Kafka option 'value.serializer' is not supported as value are serialized with ByteArraySerializer.")]
    ValueSerializer,
    /// Another `kafka.*` option that the source sets itself.
    #[error("Kafka option '{0}' is not supported")]
    Unsupported(&'static str),
    /// `kafka.bootstrap.servers` is missing.
    #[error("Option 'kafka.bootstrap.servers' must be specified for configuring Kafka consumer")]
    NoBootstrapServers,
    /// `minOffsetsPerTrigger` exceeds `maxOffsetsPerTrigger`.
    #[error("The value of minOffsetPerTrigger({min}) is higher than the maxOffsetsPerTrigger({max}).")]
    MinAboveMax { min: i64, max: i64 },
    /// `minPartitions` is not positive.
    #[error("minPartitions must be positive")]
    MinPartitions,
    /// `maxRecordsPerPartition` is not positive.
    #[error("maxRecordsPerPartition must be positive")]
    MaxRecordsPerPartition,
    /// A streaming query specifies ending offsets.
    #[error("ending offset not valid in streaming queries")]
    EndingOffsetInStream,
    /// A streaming query specifies an ending timestamp.
    #[error("ending timestamp not valid in streaming queries")]
    EndingTimestampInStream,
    /// A batch query starts at `latest`.
    #[error("starting offset can't be latest for batch queries on Kafka")]
    BatchStartsLatest,
    /// A batch query starts a partition at `latest`.
    #[error("startingOffsets for {0} can't be latest for batch queries on Kafka")]
    BatchPartitionStartsLatest(TopicPartition),
    /// A batch query ends at `earliest`.
    #[error("ending offset can't be earliest for batch queries on Kafka")]
    BatchEndsEarliest,
    /// A batch query ends a partition at `earliest`.
    #[error("ending offset for {0} can't be earliest for batch queries on Kafka")]
    BatchPartitionEndsEarliest(TopicPartition),
    /// A timestamp is not an integer.
    #[error("Expected a single long value, got {0}")]
    NotALong(String),
    /// A number, word or duration that does not parse.
    #[error("Invalid value '{value}' for Kafka source option '{name}': {expected} expected")]
    BadValue {
        name: &'static str,
        value: String,
        /// A description of the valid values.
        expected: &'static str,
    },
    /// The option's JSON has the wrong structure.
    #[error(transparent)]
    Json(#[from] OffsetJsonError),
}

/// The options by their names in lower case.
struct RawOptions(BTreeMap<String, String>);

impl RawOptions {
    fn new<'a>(options: impl IntoIterator<Item = (&'a str, &'a str)>) -> Self {
        Self(options.into_iter().map(|(name, value)| (name.to_ascii_lowercase(), value.to_owned())).collect())
    }

    fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    fn long(&self, name: &'static str) -> Result<Option<i64>, OptionError> {
        self.get(name).map(|v| v.trim().parse().map_err(|_| bad_value(name, v, "a number"))).transpose()
    }

    fn flag(&self, name: &'static str, default: bool) -> Result<bool, OptionError> {
        // Python's str(True) is "True".
        match self.get(name).map(|v| (v, v.trim().to_ascii_lowercase())) {
            None => Ok(default),
            Some((_, word)) if word == "true" => Ok(true),
            Some((_, word)) if word == "false" => Ok(false),
            Some((value, _)) => Err(bad_value(name, value, "true or false")),
        }
    }
}

fn bad_value(name: &'static str, value: &str, expected: &'static str) -> OptionError {
    OptionError::BadValue { name, value: value.to_owned(), expected }
}

const SET_BY_SPARK: [&str; 2] = ["enable.auto.commit", "interceptor.classes"];

impl KafkaSourceOptions {
    /// Parses and validates a reader's options. Names are case-insensitive.
    ///
    /// # Errors
    /// On options that contradict each other, are missing, or do not parse.
    pub fn read<'a>(options: impl IntoIterator<Item = (&'a str, &'a str)>, mode: Mode) -> Result<Self, OptionError> {
        let raw = RawOptions::new(options);
        let subscription = subscription(&raw)?;

        let positive = |name, error: OptionError| match raw.long(name)? {
            Some(n) if n <= 0 => Err(error),
            n => Ok(n),
        };
        let min_partitions = positive("minpartitions", OptionError::MinPartitions)?;
        let max_records_per_partition = positive("maxrecordsperpartition", OptionError::MaxRecordsPerPartition)?;
        let client = client_options(&raw)?;

        let max = raw.long("maxoffsetspertrigger")?;
        let min = raw.long("minoffsetspertrigger")?;
        if let (Some(min), Some(max)) = (min, max)
            && min > max
        {
            return Err(OptionError::MinAboveMax { min, max });
        }

        if mode == Mode::Stream {
            if raw.get("endingoffsets").is_some() || raw.get("endingoffsetsbytimestamp").is_some() {
                return Err(OptionError::EndingOffsetInStream);
            }
            if raw.get("endingtimestamp").is_some() {
                return Err(OptionError::EndingTimestampInStream);
            }
        }

        let default_start = if mode == Mode::Stream { OffsetRule::Latest } else { OffsetRule::Earliest };
        let starting =
            offset_rule(&raw, ["startingtimestamp", "startingoffsetsbytimestamp", "startingoffsets"], default_start)?;
        let ending =
            offset_rule(&raw, ["endingtimestamp", "endingoffsetsbytimestamp", "endingoffsets"], OffsetRule::Latest)?;
        if mode == Mode::Batch {
            check_batch_bounds(&starting, &ending)?;
        }

        let on_no_match = match raw.get("startingoffsetsbytimestampstrategy").map(str::to_ascii_lowercase).as_deref() {
            None | Some("error") => OnNoMatch::Error,
            Some("latest") => OnNoMatch::Latest,
            Some(other) => {
                return Err(bad_value("startingOffsetsByTimestampStrategy", other, "error or latest"));
            }
        };
        let max_trigger_delay_ms = match raw.get("maxtriggerdelay") {
            None => MAX_TRIGGER_DELAY_MS,
            Some(text) => duration_ms(text).ok_or_else(|| bad_value("maxTriggerDelay", text, "a duration"))?,
        };
        let retries = raw.long("fetchoffset.numretries")?.unwrap_or(3);

        Ok(Self {
            subscription,
            client,
            starting,
            ending,
            on_no_match,
            fail_on_data_loss: raw.flag("failondataloss", true)?,
            include_headers: raw.flag("includeheaders", false)?,
            max_offsets_per_trigger: max,
            min_offsets_per_trigger: min,
            max_trigger_delay_ms,
            min_partitions,
            max_records_per_partition,
            group_id_prefix: raw.get("groupidprefix").map_or_else(
                || if mode == Mode::Stream { "spark-kafka-source" } else { "spark-kafka-relation" }.to_owned(),
                str::to_owned,
            ),
            fetch_offset_retries: i32::try_from(retries)
                .map_err(|_| bad_value("fetchOffset.numRetries", &retries.to_string(), "a number"))?,
            fetch_offset_retry_interval_ms: raw.long("fetchoffset.retryintervalms")?.unwrap_or(1_000),
            poll_timeout_ms: raw.long("kafkaconsumer.polltimeoutms")?.unwrap_or(120_000),
        })
    }
}

fn subscription(raw: &RawOptions) -> Result<Subscription, OptionError> {
    let (topics, pattern, assign) = (raw.get("subscribe"), raw.get("subscribepattern"), raw.get("assign"));
    match (topics, pattern, assign) {
        (None, None, None) => Err(OptionError::NoSubscription),
        (Some(text), None, None) => {
            let topics: Vec<String> =
                text.split(',').map(str::trim).filter(|t| !t.is_empty()).map(str::to_owned).collect();
            if topics.is_empty() {
                Err(OptionError::NoTopics(text.to_owned()))
            } else {
                Ok(Subscription::Topics(topics))
            }
        }
        (None, Some(text), None) => {
            if text.trim().is_empty() {
                return Err(OptionError::EmptyPattern(text.to_owned()));
            }
            Ok(Subscription::Pattern(text.trim().to_owned()))
        }
        (None, None, Some(text)) => {
            if !text.trim().starts_with('{') {
                return Err(OptionError::NoPartitions(text.to_owned()));
            }
            Ok(Subscription::Assign(partitions_from_json(text)?))
        }
        _ => Err(OptionError::TwoSubscriptions),
    }
}

fn client_options(raw: &RawOptions) -> Result<ClientSettings, OptionError> {
    let has = |name: &str| raw.0.contains_key(&format!("kafka.{name}"));
    if has("auto.offset.reset") {
        return Err(OptionError::AutoOffsetReset);
    }
    if has("key.deserializer") {
        return Err(OptionError::KeyDeserializer);
    }
    if has("value.deserializer") {
        return Err(OptionError::ValueDeserializer);
    }
    if let Some(name) = SET_BY_SPARK.into_iter().find(|name| has(name)) {
        return Err(OptionError::Unsupported(name));
    }
    if !has("bootstrap.servers") {
        return Err(OptionError::NoBootstrapServers);
    }
    Ok(ClientSettings(without_prefix(raw)))
}

fn without_prefix(raw: &RawOptions) -> IndexMap<String, String> {
    raw.0.iter().filter_map(|(k, v)| Some((k.strip_prefix("kafka.")?.to_owned(), v.clone()))).collect()
}

/// The producer's settings of a sink: every `kafka.*` option without its prefix.
///
/// # Errors
/// If a serializer is set (the sink sets its own) or `kafka.bootstrap.servers` is missing.
pub fn sink_client_options<'a>(
    options: impl IntoIterator<Item = (&'a str, &'a str)>,
) -> Result<IndexMap<String, String>, OptionError> {
    let raw = RawOptions::new(options);
    let has = |name: &str| raw.0.contains_key(&format!("kafka.{name}"));
    if has("key.serializer") {
        return Err(OptionError::KeySerializer);
    }
    if has("value.serializer") {
        return Err(OptionError::ValueSerializer);
    }
    if !has("bootstrap.servers") {
        return Err(OptionError::NoBootstrapServers);
    }
    Ok(without_prefix(&raw))
}

fn offset_rule(raw: &RawOptions, names: [&'static str; 3], default: OffsetRule) -> Result<OffsetRule, OptionError> {
    let [time, times, offsets] = names;
    if let Some(text) = raw.get(time) {
        return Ok(OffsetRule::Timestamp(text.trim().parse().map_err(|_| OptionError::NotALong(text.to_owned()))?));
    }
    if let Some(text) = raw.get(times) {
        return Ok(OffsetRule::ByTimestamp(timestamps_from_json(text)?));
    }
    match raw.get(offsets).map(str::trim) {
        None => Ok(default),
        Some(word) if word.eq_ignore_ascii_case("earliest") => Ok(OffsetRule::Earliest),
        Some(word) if word.eq_ignore_ascii_case("latest") => Ok(OffsetRule::Latest),
        Some(text) => Ok(OffsetRule::Specific(offsets_from_json(text)?)),
    }
}

fn check_batch_bounds(starting: &OffsetRule, ending: &OffsetRule) -> Result<(), OptionError> {
    match starting {
        OffsetRule::Latest => return Err(OptionError::BatchStartsLatest),
        OffsetRule::Specific(offsets) => {
            if let Some((at, _)) = offsets.iter().find(|(_, offset)| **offset == super::starting::LATEST) {
                return Err(OptionError::BatchPartitionStartsLatest(at.clone()));
            }
        }
        OffsetRule::Earliest | OffsetRule::Timestamp(_) | OffsetRule::ByTimestamp(_) => {}
    }
    match ending {
        OffsetRule::Earliest => Err(OptionError::BatchEndsEarliest),
        OffsetRule::Specific(offsets) => match offsets.iter().find(|(_, o)| **o == super::starting::EARLIEST) {
            Some((at, _)) => Err(OptionError::BatchPartitionEndsEarliest(at.clone())),
            None => Ok(()),
        },
        OffsetRule::Latest | OffsetRule::Timestamp(_) | OffsetRule::ByTimestamp(_) => Ok(()),
    }
}
