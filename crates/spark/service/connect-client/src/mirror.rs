//! The streaming query of a mirror, from the table of a topic into a Delta or Iceberg table. `andiron mirror` and jobs both
//! start it as clients of Spark Connect.

mod table;

use std::collections::HashMap;
use std::ops::Range;
use std::time::Duration;

use andiron_client::{Admin, Isolation, MetadataError, TopicPartition};
use andiron_jobs::definition::{Format, Mirror};
use andiron_plan::spec::{DataType, Transform};
use andiron_plan::sql;
use andiron_plan::types::{quoted, sql_string};
use anyhow::{Context as _, bail};

use self::table::Table;
pub use self::table::{default_name, is_name, split_name};
use crate::proto::command::CommandType;
use crate::proto::execute_plan_response::ResponseType;
use crate::proto::write_stream_operation_start::{SinkDestination, Trigger};
use crate::proto::{StreamingQueryInstanceId, WriteStreamOperationStart};
use crate::{Column, SparkSession, proto};

const EMPTY_TOPIC_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The option of a topic's table that gives Debezium's changes as rows.
const DEBEZIUM: &str = "debezium";

/// The keys of a batch of such changes are held in memory.
const CHANGES_PER_BATCH_MAX: usize = 250_000;

/// The memory for each of them, with room for the rest of the query.
const BYTES_PER_CHANGE: usize = 2048;

const BATCH_LIMIT: &str = "maxOffsetsPerTrigger";

/// The option with the topic of dead letters. It takes precedence over the definition's.
pub const DEAD_LETTER_TOPIC: &str = "deadLetterTopic";

/// The writer's option for the signs that the table differs from its database, and the class of its error.
const ON_DIVERGENCE: &str = "onDivergence";
const DIVERGED: &str = "[MIRROR_DIVERGED] ";

pub struct Planned {
    pub query: WriteStreamOperationStart,
    /// The line for the user once it has started.
    pub summary: String,
    /// The topic of dead letters, if the table has the rows of a database and goes on without such changes.
    pub lost_changes_topic: Option<String>,
    /// The query with a failure at the first [`divergence`], where it would only log that. The caller tells the user, and goes
    /// on with `query`.
    pub strict_query: Option<WriteStreamOperationStart>,
    /// A sign of such a difference that the topic shows before the query starts.
    pub sign: Option<String>,
}

/// The sign of a difference from the database, if that is the error of a query.
pub fn divergence(error: &anyhow::Error) -> Option<String> {
    let text = format!("{error:#}");
    let line = text.split_once(DIVERGED)?.1.lines().next()?;
    Some(line.split(" SQLSTATE").next()?.to_owned())
}

/// Waits for the first record of an empty topic, after a call of `on_empty`. None if the mirror is to stop at the topic's end
/// instead. `memory_bytes` is what its query may use, if the caller knows that, and `was_empty` says that an earlier run has
/// found the topic empty.
pub async fn plan(
    mirror: &Mirror,
    admin: &Admin,
    session: &SparkSession,
    memory_bytes: Option<usize>,
    was_empty: bool,
    on_empty: &(dyn Fn() + Sync),
) -> anyhow::Result<Option<Planned>> {
    let Mirror { topic, path, .. } = mirror;
    let partitions = match admin.client().topic(topic).await {
        Err(MetadataError::UnknownTopic { .. }) => {
            bail!("there is no topic {topic}; `andiron status` lists the topics")
        }
        found => Vec::from_iter(found?.partitions.iter().map(|it| TopicPartition::new(&**topic, it.partition))),
    };
    let Table { columns: existing, checkpoint } = Table::find(mirror, session).await?;
    check_own_columns(path, &existing)?;
    let upserts = upserts(mirror, admin, &existing).await?;

    // Producers register their schema with their first record, and there is no sample before it.
    let offset_ranges = || admin.client().offset_ranges(&partitions, Isolation::ReadCommitted);
    let mut ranges = offset_ranges().await?;
    let is_empty = ranges.iter().all(Range::is_empty);
    if is_empty {
        on_empty();
        if mirror.interval.is_none() {
            return Ok(None);
        }
        while ranges.iter().all(Range::is_empty) {
            tokio::time::sleep(EMPTY_TOPIC_POLL_INTERVAL).await;
            ranges = offset_ranges().await?;
        }
    }

    let is_captured = is_captured(mirror, session, &existing).await?;
    let upserts = if is_captured && existing.is_empty() { mirror.upsert != Some(false) } else { upserts };
    let mut options = read_options(mirror, &existing, upserts, is_captured);
    if is_empty || was_empty {
        // All records have come since the mirror began.
        let starts = options.iter_mut().filter(|(key, _)| key.eq_ignore_ascii_case("startingOffsets"));
        starts.filter(|(_, it)| it.trim().eq_ignore_ascii_case("latest")).for_each(|(_, it)| "earliest".clone_into(it));
    }
    if upserts && is_captured && !options.keys().any(|key| key.eq_ignore_ascii_case(BATCH_LIMIT)) {
        let changes = memory_bytes.unwrap_or(usize::MAX).div_ceil(BYTES_PER_CHANGE).min(CHANGES_PER_BATCH_MAX);
        options.insert(BATCH_LIMIT.to_owned(), changes.to_string());
    }
    let letters = options.iter().find(|(key, _)| key.eq_ignore_ascii_case(DEAD_LETTER_TOPIC));
    let lost_changes_topic = letters.filter(|_| is_captured && upserts).map(|(_, topic)| topic.clone());
    let query = query(mirror, options, upserts, checkpoint);
    let strict_query = (is_captured && upserts && !query.options.contains_key(ON_DIVERGENCE)).then(|| {
        let mut strict = query.clone();
        strict.options.insert(ON_DIVERGENCE.to_owned(), "fail".to_owned());
        strict
    });
    let what = match (is_captured, upserts) {
        (true, true) => ", the rows of the table that Debezium captures",
        (true, false) => ", the changes that Debezium captures",
        (false, true) => ", the latest value of each key",
        (false, false) => "",
    };
    let summary = format!("Mirroring {topic} to {path}{what}");
    let is_new_copy = is_captured && upserts && existing.is_empty();
    let sign = if is_new_copy { lost_beginning(admin, topic, &ranges, &query).await? } else { None };
    Ok(Some(Planned { query, summary, lost_changes_topic, strict_query, sign }))
}

/// The sign that retention has deleted records which the new table of a database may need, as the query's option asks.
async fn lost_beginning(
    admin: &Admin,
    topic: &str,
    ranges: &[Range<i64>],
    query: &WriteStreamOperationStart,
) -> anyhow::Result<Option<String>> {
    let is_asked = |action: &str| query.options.get(ON_DIVERGENCE).is_some_and(|it| it.eq_ignore_ascii_case(action));
    let is_whole = ranges.iter().all(|range| range.start == 0);
    if is_whole || is_asked("ignore") || !has_policy(admin, topic, "delete").await.unwrap_or(true) {
        return Ok(None);
    }
    let sign = format!(
        "The topic {topic} has lost its first records, so the mirror lacks the rows that have had no record since. Let Debezium \
         take a snapshot, or give the option onDivergence=ignore if the topic has a whole one."
    );
    if is_asked("fail") {
        bail!("{DIVERGED}{sign}");
    }
    Ok(Some(sign))
}

/// Without one of them, changes would miss their rows.
fn check_own_columns(path: &str, existing: &[Column]) -> anyhow::Result<()> {
    let has = |name: &str| existing.iter().any(|column| column.name == name);
    let has_records = has("partition") && has("offset");
    let has_current_rows = has("_unavailable") && !has("_op") && !has_records;
    if has_current_rows && !["_key", "_source"].into_iter().all(has) {
        bail!("{path} has lost its column _key or _source; restore the table, or mirror into a new one");
    }
    Ok(())
}

pub async fn start(
    session: &SparkSession,
    query: WriteStreamOperationStart,
) -> anyhow::Result<StreamingQueryInstanceId> {
    let responses = session.command(CommandType::WriteStreamOperationStart(query)).await?;
    let id = responses.into_iter().find_map(|response| match response {
        ResponseType::WriteStreamOperationStartResult(started) => started.query_id,
        _ => None,
    });
    id.context("the server did not start the query")
}

/// Whether these are the columns of Debezium's changes, or of a table that they are merged into. The sink has the same rule in
/// `andiron_tables::debezium::has_source`, which a client cannot use without DataFusion.
fn has_changes(columns: &[Column]) -> bool {
    columns.iter().any(|column| match &column.data_type {
        DataType::Struct(fields) => column.name == "_source" && fields.field("key_change").is_some(),
        _ => false,
    })
}

/// Whether the records are read as Debezium's. A table keeps its form. For a new one the topic decides, unless the command
/// asks for the records as they are.
async fn is_captured(mirror: &Mirror, session: &SparkSession, existing: &[Column]) -> anyhow::Result<bool> {
    let given = mirror.options.iter().rfind(|(key, _)| key.eq_ignore_ascii_case(DEBEZIUM));
    let given = given.map(|(_, value)| value.to_lowercase());
    let wanted = match given.as_deref() {
        None | Some("auto") => None,
        Some("true") => Some(true),
        Some("false") => Some(false),
        Some(other) => bail!("the option `{DEBEZIUM}` is true, false or auto, not {other}"),
    };
    match wanted {
        Some(wanted) if existing.is_empty() || wanted == has_changes(existing) => return Ok(wanted),
        Some(wanted) => bail!("{} has the other form; {DEBEZIUM}={wanted} needs another path", mirror.path),
        None if !existing.is_empty() || (given.is_none() && mirror.upsert == Some(false)) => {
            return Ok(has_changes(existing));
        }
        None => {}
    }
    let mut options = read_options(mirror, existing, false, false);
    options.insert(DEBEZIUM.to_owned(), "auto".to_owned());
    let columns = session.columns(topic_table(mirror, options)).await?;
    let has = |name: &String| columns.iter().any(|column| column.name.eq_ignore_ascii_case(name));
    let transforms_one = |term: &String| {
        let transform = sql::expression(term).and_then(|term| Transform::of_expression(&term));
        mirror.format == Format::Iceberg && transform.is_ok_and(|it| it.column.first().is_some_and(has))
    };
    Ok(has_changes(&columns) && mirror.partition_by.iter().all(|term| has(term) || transforms_one(term)))
}

/// A table keeps the mode in which it was created.
async fn upserts(mirror: &Mirror, admin: &Admin, existing: &[Column]) -> anyhow::Result<bool> {
    let has_keys = if has_changes(existing) {
        existing.iter().all(|column| column.name != "_op")
    } else {
        existing.iter().any(|column| column.name == "raw_key" && column.data_type == DataType::Binary)
    };
    match mirror.upsert {
        Some(upserts) if existing.is_empty() => Ok(upserts),
        None if existing.is_empty() => has_policy(admin, &mirror.topic, "compact").await,
        Some(false) if has_keys => {
            bail!("{} has the latest value of each key; --append needs another path", mirror.path)
        }
        Some(true) if !has_keys => bail!("{} has every record; --upsert needs another path", mirror.path),
        _ => Ok(has_keys),
    }
}

/// The table of a database is wrong without one of its changes, so it has no dead letters by default.
fn dead_letter_topic(mirror: &Mirror, is_database_table: bool) -> Option<String> {
    let topic = mirror.dead_letter_topic.clone()?;
    let is_default = topic == format!("{}.dead-letters", mirror.topic);
    if is_database_table && is_default { None } else { Some(topic) }
}

fn read_options(mirror: &Mirror, existing: &[Column], upserts: bool, is_captured: bool) -> HashMap<String, String> {
    let options = [
        ("mode", Some("FAILFAST".to_owned())),
        ("includeRaw", Some((upserts && !is_captured).to_string())),
        (DEAD_LETTER_TOPIC, dead_letter_topic(mirror, upserts && is_captured)),
        ("valueSchema", mirror.schema.clone()),
        ("targetSchema", Some(ddl(existing))),
        ("rescuedRecordColumn", Some("_rescued_record".to_owned())),
    ];
    let is_given = |name: &str| mirror.options.iter().any(|(key, _)| key.eq_ignore_ascii_case(name));
    let defaults = options.into_iter().filter(move |(name, _)| !is_given(name));
    let given = mirror.options.iter().filter(|(key, _)| !key.eq_ignore_ascii_case(DEBEZIUM)).cloned();
    let form = (DEBEZIUM.to_owned(), is_captured.to_string());
    defaults.filter_map(|(name, value)| Some((name.to_owned(), value?))).chain(given).chain([form]).collect()
}

fn topic_table(mirror: &Mirror, options: HashMap<String, String>) -> proto::Relation {
    let table = proto::read::NamedTable { unparsed_identifier: format!("kafka.{}", quoted(&mirror.topic)), options };
    let read = proto::Read { is_streaming: true, read_type: Some(proto::read::ReadType::NamedTable(table)) };
    proto::Relation { common: None, rel_type: Some(proto::relation::RelType::Read(read)) }
}

fn query(
    mirror: &Mirror,
    options: HashMap<String, String>,
    upserts: bool,
    checkpoint: String,
) -> WriteStreamOperationStart {
    let input = Some(topic_table(mirror, options));
    let options = [
        ("checkpointLocation", checkpoint),
        ("schemaEvolution", true.to_string()),
        ("mergeSchema", true.to_string()),
        ("latestPerKey", upserts.to_string()),
    ];
    let on_divergence = mirror.options.iter().rfind(|(key, _)| key.eq_ignore_ascii_case(ON_DIVERGENCE));
    let options = options.into_iter().chain(on_divergence.map(|(_, value)| (ON_DIVERGENCE, value.clone())));
    WriteStreamOperationStart {
        input,
        format: mirror.format.name().to_owned(),
        options: options.map(|(key, value)| (key.to_owned(), value)).collect(),
        partitioning_column_names: mirror.partition_by.clone(),
        query_name: format!("mirror {} to {}", mirror.topic, mirror.path),
        trigger: Some(match &mirror.interval {
            None => Trigger::AvailableNow(true),
            Some(interval) => Trigger::ProcessingTimeInterval(spark_interval(interval)),
        }),
        sink_destination: Some(SinkDestination::Path(mirror.path.clone())),
        ..Default::default()
    }
}

async fn has_policy(admin: &Admin, topic: &str, name: &str) -> anyhow::Result<bool> {
    let configs = admin
        .describe_topic_configs(topic)
        .await
        .with_context(|| format!("cannot read cleanup.policy of {topic}; give --append or --upsert"))?;
    let policy = configs.into_iter().find(|config| config.name == "cleanup.policy").and_then(|config| config.value);
    Ok(policy.is_some_and(|policy| policy.contains(name)))
}

/// Spells out a unit as Spark needs it.
fn spark_interval(time: &str) -> String {
    let unit = time.trim_start_matches(|c: char| c.is_ascii_digit() || c == '.');
    let word = match unit.trim() {
        "ms" => "milliseconds",
        "" | "s" => "seconds",
        "m" | "min" => "minutes",
        "h" => "hours",
        _ => return time.to_owned(),
    };
    format!("{} {word}", &time[..time.len() - unit.len()])
}

fn ddl(columns: &[Column]) -> String {
    Vec::from_iter(columns.iter().map(|column| format!("{} {}", quoted(&column.name), sql_string(&column.data_type))))
        .join(", ")
}
