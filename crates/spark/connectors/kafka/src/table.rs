//! Topics as the tables of the database `kafka`. A table stands for a query over the Kafka source, so it is optimized,
//! streamed and distributed like one that the user wrote.

mod column;
pub mod debezium;
mod format;
mod options;
mod query;
pub mod sampled;
mod target;

use std::sync::Arc;

use andiron_client::{ConsumerRecord, Isolation, MetadataError, OffsetSpec, TopicPartition, Topics};
use andiron_connector_api::connector::{ConnectorSession, NamedRead, Namespace, Pending, SourceRead};
use andiron_connector_api::kafka_access::KafkaAccess;
use andiron_plan::spec::{ReadSource, Relation, RelationNode};
use andiron_streaming::kafka::options::{kafka_client, kafka_sink, kafka_source};
use andiron_values::settings::TOPIC_TABLE_PREFIX;
use andiron_values::{Options, SparkError};

use self::options::topic_table;
use crate::batch_log;
use crate::errors::{client_failed, reach, topics_failed};
use crate::source::{self, nearest};
use column::{Column, Part};
use target::Target;

/// The option with the columns of the table into which a topic is mirrored.
pub const TARGET_SCHEMA: &str = topic_table::TARGET_SCHEMA.key;

const BOOTSTRAP_SERVERS: &str = kafka_client::BOOTSTRAP_SERVERS.key;
const SAMPLE_SIZE_MAX: u32 = 1_000_000;
/// Small, because a sample needs few records of each partition.
const SAMPLE_FETCH_BYTES: &str = "32768";

pub(crate) struct TopicTables;

impl Namespace for TopicTables {
    fn table_names<'a>(&'a self, session: &'a dyn ConnectorSession, defaults: &'a Options) -> Pending<'a, Vec<String>> {
        Box::pin(async move {
            let access = connect(session, &table_options(session, defaults, &Options::default())).await?;
            topic_names(&*access).await
        })
    }

    fn query<'a>(
        &'a self,
        session: &'a dyn ConnectorSession,
        defaults: &'a Options,
        read: NamedRead<'a>,
    ) -> Pending<'a, Relation> {
        Box::pin(table_query(session, NamedRead { options: table_options(session, defaults, &read.options), ..read }))
    }
}

/// The options of a read take precedence over the session's, and those over the server's.
fn table_options(session: &dyn ConnectorSession, of_server: &Options, of_read: &Options) -> Options {
    let settings = session.conf().all();
    let of_session = settings.iter().filter_map(|(key, value)| Some((key.strip_prefix(TOPIC_TABLE_PREFIX)?, &**value)));
    let given = Options::new(of_session.chain(of_read.iter()));
    // This server's registry knows nothing of another cluster's topics.
    let is_own = given.get(BOOTSTRAP_SERVERS).is_none_or(|servers| of_server.get(BOOTSTRAP_SERVERS) == Some(servers));
    let defaults =
        [topic_table::STARTING_OFFSETS, topic_table::ISOLATION_LEVEL].map(|option| (option.key, option.default));
    let listener =
        given.value(topic_table::SECURITY_PROTOCOL).and_then(|name| of_server.get(&format!("listener.{name}")));
    let of_server = of_server.iter().chain(listener.map(|address| (BOOTSTRAP_SERVERS, address)));
    let inherited = if is_own { of_server.collect() } else { Vec::new() };
    Options::new(defaults.into_iter().chain(inherited).chain(given.iter()))
}

async fn table_query(session: &dyn ConnectorSession, read: NamedRead<'_>) -> Result<Relation, SparkError> {
    let NamedRead { table, mut options, is_streaming } = read;
    let subscriptions = [kafka_source::SUBSCRIBE, kafka_source::SUBSCRIBE_PATTERN, kafka_source::ASSIGN];
    if let Some(option) = subscriptions.into_iter().find(|option| options.has(*option)) {
        return Err(SparkError::unsupported(format!("the option `{option}` for the table of a topic")));
    }
    let is_latest = options.value(topic_table::LATEST_PER_KEY)?;
    if is_latest && is_streaming {
        return Err(SparkError::unsupported("the option `latestPerKey` in a stream"));
    }

    let topic = find_topic(&*connect(session, &options).await?, table).await?;
    let sample = sample(session, &topic, &options).await?;
    if is_streaming {
        sampled::apply_awaited(session.conf(), table, &mut options);
    }
    if debezium::is_wanted(&topic, &sample, &options)? {
        options.set(debezium::OPTION, "true");
        debezium::name_hinted_columns(&topic, &mut options)?;
        sampled::apply_to_changes(session.conf(), table, &mut options)?;
        let records = records(&topic, options.clone(), is_streaming);
        return debezium::table(session, records, &topic, &sample, &options, is_latest).await;
    }
    sampled::apply(session.conf(), table, &mut options)?;
    let target = Target::of(&mut options)?;
    let decoded =
        |part| format::decoded(&Column::new(part, &topic, &sample, &options), target.as_ref(), session.conf());
    let key = decoded(Part::Key)?;
    let value = decoded(Part::Value)?;

    let records = records(&topic, options.clone(), is_streaming);
    let records = if is_latest { query::latest_per_key(records)? } else { records };
    let rows = query::decoded(records, key, value, options.value(topic_table::INCLUDE_RAW)?);
    let schema = session.resolve(&rows).await?.schema()?;
    Ok(match target {
        Some(target) => target.flattened(rows, &schema),
        None => query::flattened(rows, &schema),
    })
}

/// The read of the Kafka source.
fn records(topic: &str, mut options: Options, is_streaming: bool) -> Relation {
    options.set(kafka_source::SUBSCRIBE.key, topic);
    options.set(kafka_source::INCLUDE_HEADERS.key, "true");
    // The calls have this option. On the source it would also apply to those of the user's query.
    let of_source = options.iter().filter(|(key, _)| !key.eq_ignore_ascii_case(crate::dead_letters::OPTION));
    let source = ReadSource {
        format: Some("kafka".to_owned()),
        options: of_source.map(|(key, value)| (key.to_owned(), value.to_owned())).collect(),
        is_streaming,
        ..ReadSource::default()
    };
    RelationNode::ReadSource(source).into()
}

/// The properties of the client with which a table of these options reads.
pub fn client_properties(session: &dyn ConnectorSession, of_server: &Options, of_read: &Options) -> Properties {
    properties(&table_options(session, of_server, of_read))
}

/// Whether the registry is known to have a subject for the values of a topic.
pub fn has_value_subject(session: &dyn ConnectorSession, of_server: &Options, of_read: &Options, topic: &str) -> bool {
    let options = table_options(session, of_server, of_read);
    let column = Column::new(Part::Value, topic, &[], &options);
    matches!(column.registry(), Ok(Some(registry)) if matches!(registry.latest_kind(&column.subject), Ok(Some(_))))
}

/// Whether the transactional id in a sink's options has been used, and the topic has had a record.
pub async fn may_have_written(
    session: &dyn ConnectorSession,
    of_sink: &Options,
    topic: &str,
) -> Result<bool, SparkError> {
    let Some(id) = of_sink.value(kafka_sink::TRANSACTIONAL_ID) else { return Ok(false) };
    let access = connect(session, of_sink).await?;
    let topics = match access.topics(&Topics::Names(vec![batch_log::topic_name(id), topic.to_owned()])).await {
        Ok(topics) => topics,
        Err(MetadataError::UnknownTopic { .. } | MetadataError::InvalidTopic { .. }) => return Ok(false),
        Err(error) => return Err(topics_failed(&*access, &error)),
    };
    let partitions = topics.iter().filter(|it| *it.name == *topic).flat_map(|it| it.partitions.iter().zip(0..));
    let requests = Vec::from_iter(partitions.map(|(_, at)| (TopicPartition::new(topic, at), OffsetSpec::Latest)));
    let ends = access.list_offsets(&requests, Isolation::ReadUncommitted).await.map_err(|error| {
        client_failed("org.apache.kafka.common.KafkaException", &format!("Cannot list the offsets of {topic}: {error}"))
    })?;
    Ok(ends.iter().any(|end| end.offset.is_some_and(|offset| offset > 0)))
}

type Properties = indexmap::IndexMap<String, String>;

fn properties(options: &Options) -> Properties {
    let property = |(key, value): (&str, &str)| Some((key.strip_prefix("kafka.")?.to_owned(), value.to_owned()));
    options.iter().filter_map(property).collect()
}

async fn connect(session: &dyn ConnectorSession, options: &Options) -> Result<Arc<dyn KafkaAccess>, SparkError> {
    let note = |error: SparkError| {
        error.with_note(&format!("The tables of topics connect with the settings {TOPIC_TABLE_PREFIX}kafka.*."))
    };
    let access = session.kafka().access(&properties(options)).map_err(note)?;
    reach(&*access).await.map_err(note)?;
    Ok(access)
}

/// By convention, the names of the topics that tools keep for themselves begin with an underscore.
async fn topic_names(access: &dyn KafkaAccess) -> Result<Vec<String>, SparkError> {
    let topics = access.topics(&Topics::All).await.map_err(|error| topics_failed(access, &error))?;
    Ok(topics
        .iter()
        .filter(|topic| !topic.internal && !topic.name.starts_with('_'))
        .map(|topic| topic.name.to_string())
        .collect())
}

/// The topic of exactly this name, or else the only one that differs in case.
async fn find_topic(access: &dyn KafkaAccess, table: &str) -> Result<String, SparkError> {
    match access.topics(&Topics::Names(vec![table.to_owned()])).await {
        Ok(_) => return Ok(table.to_owned()),
        Err(MetadataError::UnknownTopic { .. } | MetadataError::InvalidTopic { .. }) => {}
        Err(error) => return Err(topics_failed(access, &error)),
    }
    let names = topic_names(access).await?;
    if let [only] = names.iter().filter(|name| name.eq_ignore_ascii_case(table)).collect::<Vec<_>>()[..] {
        return Ok(only.clone());
    }
    let note = match nearest(table, names.iter().map(String::as_str)) {
        Some(near) => format!("There is no topic {table}; did you mean {near}?"),
        None => format!("There is no topic {table}; SHOW TABLES IN kafka lists the topics."),
    };
    Err(SparkError::table_not_found(&format!("kafka.{table}")).with_note(&note))
}

/// Samples the whole topic, so that the columns do not depend on the offsets that are read.
async fn sample(
    session: &dyn ConnectorSession,
    topic: &str,
    options: &Options,
) -> Result<Vec<ConsumerRecord>, SparkError> {
    let size = match u32::try_from(options.value(topic_table::SAMPLE_SIZE)?) {
        Ok(0) => return Ok(Vec::new()),
        Ok(size @ ..=SAMPLE_SIZE_MAX) => size,
        _ => {
            return Err(SparkError::illegal_argument(format!(
                "the option `sampleSize` is from 0 to {SAMPLE_SIZE_MAX}"
            )));
        }
    };
    let own = [(kafka_source::SUBSCRIBE.key, topic), ("kafka.max.partition.fetch.bytes", SAMPLE_FETCH_BYTES)];
    let read = SourceRead {
        format: "kafka".to_owned(),
        options: Options::new(options.iter().filter(|(key, _)| key.starts_with("kafka.")).chain(own)),
        schema: None,
        paths: Vec::new(),
        predicates: Vec::new(),
        source_name: None,
    };
    source::table(session, &read).await?.sample(size).await
}
