//! The Kafka source for `read` (fixed offsets) and `readStream` (micro-batches). `andiron_streaming::kafka` plans the
//! offset ranges; this module makes the requests to Kafka.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use andiron_client::{
    Isolation, ListOffsetsError, MetadataError, OffsetSpec, TopicInfo, TopicPartition as ClientPartition, Topics,
};
use andiron_connectors::checkpoint::CheckpointStore;
use andiron_connectors::connector::{BoundedRows, ConnectorSession, MicroBatchSource, SourceRead, linger};
use andiron_connectors::kafka_access::{KafkaAccess, NetworkClient};
use andiron_functions::scalar::dead_letters;
use andiron_streaming::checkpoint::encode_initial_offset;
use andiron_streaming::kafka::planning::{self, Admission};
use andiron_streaming::kafka::starting::{self, OffsetLookup};
use andiron_streaming::kafka::{
    DataLoss, KafkaSourceOptions, Mode, OffsetRule, Offsets, OnNoMatch, Subscription, TopicPartition,
    offsets_from_json, offsets_to_json,
};
use andiron_streaming::limits::POLLING_DELAY_MS;
use andiron_streaming::machine::OffsetText;
use andiron_values::{Exception, SparkError};
use arrow::datatypes::SchemaRef;
use async_trait::async_trait;
use datafusion::common::utils::datafusion_strsim::levenshtein;
use indexmap::IndexMap;

use crate::decode;
use crate::errors::{NO_BROKER_AFTER, data_loss, offsets_failed, topics_failed, unknown_topic};
use crate::group::{self, GroupCommitter};
use crate::scan::{KafkaTable, ReadSettings};
use crate::tail::Tail;

/// The timeout for listing topics to suggest a name in an error message.
const SUGGESTION_TIMEOUT: Duration = Duration::from_secs(5);

fn cluster(session: &dyn ConnectorSession, read: &SourceRead, mode: Mode) -> Result<Cluster, SparkError> {
    let options = parse_options(read, mode)?;
    let access = session.kafka().access(&options.client)?;
    Cluster::new(access, session.kafka().network_client(&options.client), options)
}

pub(crate) fn parse_options(read: &SourceRead, mode: Mode) -> Result<KafkaSourceOptions, SparkError> {
    if read.schema.is_some() {
        return Err(SparkError::illegal_argument(
            "Kafka source has a fixed schema and cannot be set with a custom one",
        ));
    }
    if mode == Mode::Batch && read.options.get(dead_letters::OPTION).is_some() {
        return Err(dead_letters::needs_stream());
    }
    KafkaSourceOptions::read(read.options.iter(), mode).map_err(|e| SparkError::illegal_argument(e.to_string()))
}

pub(crate) fn stream_schema(read: &SourceRead) -> Result<SchemaRef, SparkError> {
    Ok(decode::schema(parse_options(read, Mode::Stream)?.include_headers))
}

pub(crate) fn stream(
    session: &dyn ConnectorSession,
    read: &SourceRead,
) -> Result<Box<dyn MicroBatchSource>, SparkError> {
    let cluster = cluster(session, read, Mode::Stream)?;
    let tail = Tail::new(&*session.kafka(), &cluster.options.client, cluster.settings.isolation)?;
    let commits_offsets = group::is_enabled(&read.options, session.conf())?;
    Ok(Box::new(KafkaSource::new(cluster, tail, commits_offsets)))
}

/// Fixes the offset ranges of a batch read.
pub(crate) async fn table(session: &dyn ConnectorSession, read: &SourceRead) -> Result<KafkaTable, SparkError> {
    let cluster = cluster(session, read, Mode::Batch)?;
    let options = &cluster.options;
    // Fail fast on a wrong address, because the user is waiting for this query.
    cluster.settings.access.reach(NO_BROKER_AFTER).await.map_err(|e| topics_failed(&e))?;

    let assigned = cluster.assigned().await?;
    let from = cluster.resolve(&options.starting, options.on_no_match, &assigned).await?;
    let until = cluster.resolve(&options.ending, OnNoMatch::Latest, &assigned).await?;
    let until = cluster.within_log(until).await?;

    let plan = planning::ranges(&from, &until, &Offsets::new());
    cluster.report(&plan.losses)?;
    let ranges = planning::divide(plan.ranges, options.min_partitions, options.max_records_per_partition);
    Ok(KafkaTable::new(cluster.settings.clone(), ranges).with_seeks())
}

/// A cluster with the options of one source.
struct Cluster {
    options: KafkaSourceOptions,
    settings: ReadSettings,
}

/// The closest name to a misspelled one, by edit distance.
pub(super) fn nearest<'a>(misspelled: &str, names: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let distance_max = misspelled.chars().count().div_ceil(3).min(3);
    let lower = misspelled.to_lowercase();
    let near = names.map(|name| (levenshtein(&lower, &name.to_lowercase()), name)).min()?;
    (near.0 <= distance_max).then_some(near.1)
}

fn client_partition(at: &TopicPartition) -> ClientPartition {
    ClientPartition::new(Arc::clone(&at.topic), at.partition)
}

impl Cluster {
    fn new(
        access: Arc<dyn KafkaAccess>,
        network: Option<NetworkClient>,
        options: KafkaSourceOptions,
    ) -> Result<Self, SparkError> {
        let isolation = match options.client.get("isolation.level").map(|l| l.to_ascii_lowercase()).as_deref() {
            None | Some("read_uncommitted") => Isolation::ReadUncommitted,
            Some("read_committed") => Isolation::ReadCommitted,
            Some(other) => {
                return Err(SparkError::illegal_argument(format!(
                    "Invalid value {other} for configuration isolation.level: String must be one of: read_committed, read_uncommitted"
                )));
            }
        };

        let group = options
            .client
            .get("group.id")
            .cloned()
            .unwrap_or_else(|| format!("{}-{}", options.group_id_prefix, uuid::Uuid::new_v4()));
        let settings = ReadSettings {
            access,
            network,
            record_bytes: Arc::default(),
            isolation,
            poll_timeout: Duration::from_millis(options.poll_timeout_ms.max(0) as u64),
            fail_on_data_loss: options.fail_on_data_loss,
            include_headers: options.include_headers,
            group,
        };
        Ok(Self { options, settings })
    }

    /// The partitions that currently match the subscription.
    async fn assigned(&self) -> Result<BTreeSet<TopicPartition>, SparkError> {
        let selection = match &self.options.subscription {
            Subscription::Topics(names) => Topics::Names(names.clone()),
            Subscription::Pattern(_) => Topics::All,
            Subscription::Assign(partitions) => return Ok(partitions.clone()),
        };

        let mut attempts_left = self.options.fetch_offset_retries;
        let topics = loop {
            match self.settings.access.topics(&selection).await {
                Ok(topics) => break topics,
                // A topic can be briefly unknown during a rolling restart.
                Err(MetadataError::UnknownTopic { .. }) if attempts_left > 1 => {
                    attempts_left -= 1;
                    tokio::time::sleep(self.retry_interval()).await;
                }
                Err(error) => return Err(self.topics_failed(&error).await),
            }
        };

        let filter = self.pattern()?;
        let topics = topics.iter().filter(|topic| filter.as_ref().is_none_or(|matches| matches(topic)));
        let partitions = topics.flat_map(|topic| {
            topic.partitions.iter().map(|p| TopicPartition::new(Arc::clone(&topic.name), p.partition))
        });
        Ok(partitions.collect())
    }

    /// The topic filter for `subscribePattern`. As in Spark, and unlike Kafka's consumer, the regex matches substrings:
    /// `orders` also matches `orders-eu`.
    fn pattern(&self) -> Result<Option<impl Fn(&TopicInfo) -> bool>, SparkError> {
        let Subscription::Pattern(pattern) = &self.options.subscription else { return Ok(None) };
        let regex = fancy_regex::Regex::new(pattern).map_err(|e| {
            topics_failed(&MetadataError::InvalidPattern { pattern: pattern.clone(), reason: e.to_string() })
        })?;
        let internal =
            self.options.client.get("exclude.internal.topics").is_some_and(|given| given.eq_ignore_ascii_case("false"));
        let is_internal = |topic: &TopicInfo| topic.internal || topic.name.starts_with(crate::batch_log::TOPIC_PREFIX);
        Ok(Some(move |topic: &TopicInfo| {
            (internal || !is_internal(topic)) && regex.is_match(&topic.name).unwrap_or(false)
        }))
    }

    /// `fetchOffset.retryIntervalMs`.
    fn retry_interval(&self) -> Duration {
        Duration::from_millis(self.options.fetch_offset_retry_interval_ms.max(0) as u64)
    }

    /// Converts a metadata error, suggesting a similar name for an unknown topic.
    async fn topics_failed(&self, error: &MetadataError) -> SparkError {
        let MetadataError::UnknownTopic { topic } = error else { return topics_failed(error) };
        let listed = tokio::time::timeout(SUGGESTION_TIMEOUT, self.settings.access.topics(&Topics::All)).await;
        let known = listed.ok().and_then(Result::ok).unwrap_or_default();
        let names = known.iter().filter(|known| !known.internal).map(|known| &*known.name);
        match nearest(topic, names) {
            Some(near) => unknown_topic(&format!("{error}; did you mean {near}?")),
            None => unknown_topic(&format!(
                "{error}; a read creates no topic. Start its producer first, or run `andiron kafka-topics --bootstrap-server \
                 ADDRESS --create --topic {topic}`"
            )),
        }
    }

    /// Checks explicit ending offsets against the latest offsets, so that the query does not wait for records that do
    /// not exist. An offset beyond the end is an error, or is clamped if `failOnDataLoss` is false.
    async fn within_log(&self, mut until: Offsets) -> Result<Offsets, SparkError> {
        if !matches!(self.options.ending, OffsetRule::Specific(_)) {
            return Ok(until);
        }

        // Use read_uncommitted: records in an open transaction will become readable.
        let lookups = until.keys().map(|at| (at.clone(), OffsetSpec::Latest));
        let ends = self.list_with_isolation(lookups, Isolation::ReadUncommitted).await?;

        for (at, offset) in &mut until {
            let Some(end) = ends.get(at).copied().flatten().filter(|end| *end < *offset) else { continue };
            let message = format!("endingOffsets has offset {offset} for partition {at}, which ends at offset {end}");
            if self.options.fail_on_data_loss {
                return Err(SparkError::illegal_argument(format!(
                    "{message}. Set -1 for the latest offset, or failOnDataLoss to false to read up to the end."
                )));
            }
            tracing::warn!("{message}: the batch reads up to there");
            *offset = end;
        }
        Ok(until)
    }

    /// Lists offsets, with up to `fetchOffset.numRetries` attempts.
    async fn list(
        &self,
        lookups: impl IntoIterator<Item = (TopicPartition, OffsetSpec)>,
    ) -> Result<BTreeMap<TopicPartition, Option<i64>>, SparkError> {
        self.list_with_isolation(lookups, self.settings.isolation).await
    }

    async fn list_with_isolation(
        &self,
        lookups: impl IntoIterator<Item = (TopicPartition, OffsetSpec)>,
        isolation: Isolation,
    ) -> Result<BTreeMap<TopicPartition, Option<i64>>, SparkError> {
        let lookups: Vec<(TopicPartition, OffsetSpec)> = lookups.into_iter().collect();
        if lookups.is_empty() {
            return Ok(BTreeMap::new());
        }

        let requests: Vec<_> = lookups.iter().map(|(at, spec)| (client_partition(at), *spec)).collect();
        let mut attempts_left = self.options.fetch_offset_retries;
        loop {
            match self.settings.access.list_offsets(&requests, isolation).await {
                Ok(listed) => {
                    return Ok(lookups
                        .into_iter()
                        .map(|(at, _)| at)
                        .zip(listed.into_iter().map(|l| l.offset))
                        .collect());
                }
                Err(ListOffsetsError::Metadata(MetadataError::UnknownTopic { .. })) if attempts_left > 1 => {
                    attempts_left -= 1;
                    tokio::time::sleep(self.retry_interval()).await;
                }
                Err(error @ ListOffsetsError::Metadata(_)) => return Err(offsets_failed(&error)),
                Err(error) => {
                    attempts_left -= 1;
                    if attempts_left <= 0 {
                        return Err(offsets_failed(&error));
                    }
                    tokio::time::sleep(self.retry_interval()).await;
                }
            }
        }
    }

    async fn offsets_of(&self, partitions: &BTreeSet<TopicPartition>, spec: OffsetSpec) -> Result<Offsets, SparkError> {
        let listed = self.list(partitions.iter().map(|at| (at.clone(), spec))).await?;
        Ok(listed.into_iter().filter_map(|(at, offset)| Some((at, offset?))).collect())
    }

    /// The earliest offsets of those of the partitions that still exist.
    async fn earliest(&self, partitions: &BTreeSet<TopicPartition>) -> Result<Offsets, SparkError> {
        if partitions.is_empty() {
            return Ok(Offsets::new());
        }
        let assigned = self.assigned().await?;
        self.offsets_of(&partitions.intersection(&assigned).cloned().collect(), OffsetSpec::Earliest).await
    }

    /// The latest offsets of all partitions. Retries if one is below `known`: a newly elected leader may report a stale
    /// offset, which would cause duplicate reads or a false data loss error.
    async fn latest(&self, known: &Offsets) -> Result<Offsets, SparkError> {
        let assigned = self.assigned().await?;
        let mut attempts_left = self.options.fetch_offset_retries;
        loop {
            let latest = self.offsets_of(&assigned, OffsetSpec::Latest).await?;
            let behind = latest.iter().find(|(at, end)| known.get(*at).is_some_and(|known| known > *end));
            attempts_left -= 1;
            match behind {
                Some((at, end)) if attempts_left > 0 => {
                    tracing::warn!("the latest offset of {at} is {end}, below the query's offset; fetching it again");
                    tokio::time::sleep(self.retry_interval()).await;
                }
                _ => return Ok(latest),
            }
        }
    }

    async fn resolve(
        &self,
        rule: &OffsetRule,
        on_no_match: OnNoMatch,
        assigned: &BTreeSet<TopicPartition>,
    ) -> Result<Offsets, SparkError> {
        let refused = |error: starting::StartError| {
            let text = error.to_string();
            match error {
                starting::StartError::DoesNotMatchAssigned { .. } => {
                    SparkError::new(Exception::Spark, "KAFKA_START_OFFSET_DOES_NOT_MATCH_ASSIGNED", "22000", text)
                }
                starting::StartError::NoMatch { .. } => SparkError::illegal_argument(text),
                starting::StartError::TimesDoNotMatchAssigned { .. } => SparkError::plain(Exception::Spark, text),
            }
        };

        let lookups = starting::lookups(rule, assigned).map_err(refused)?;
        let requests = lookups.iter().filter_map(|(at, lookup)| {
            let spec = match lookup {
                OffsetLookup::Earliest => OffsetSpec::Earliest,
                OffsetLookup::Latest => OffsetSpec::Latest,
                OffsetLookup::At(time) => OffsetSpec::Timestamp(*time),
                OffsetLookup::Known(_) => return None,
            };
            Some((at.clone(), spec))
        });
        let results = self.list(requests).await?;

        let unmatched: BTreeSet<TopicPartition> =
            results.iter().filter(|(_, offset)| offset.is_none()).map(|(at, _)| at.clone()).collect();
        let ends = if on_no_match == OnNoMatch::Latest && !unmatched.is_empty() {
            self.offsets_of(&unmatched, OffsetSpec::Latest).await?
        } else {
            Offsets::new()
        };
        starting::resolve(&lookups, &results, on_no_match, &ends).map_err(refused)
    }

    /// Fails on the first data loss or logs them all, depending on `failOnDataLoss`.
    fn report(&self, losses: &[DataLoss]) -> Result<(), SparkError> {
        for loss in losses {
            if self.options.fail_on_data_loss {
                return Err(data_loss(loss));
            }
            tracing::warn!("{}", loss.warning());
        }
        Ok(())
    }
}

/// A streaming source of one query.
pub struct KafkaSource {
    cluster: Cluster,
    admission: Admission,
    initial: Offsets,
    latest: Offsets,
    /// Whether a rate limit has ended the last batch before `latest`.
    is_behind: bool,
    tail: Tail,
    commits_offsets: bool,
    committer: Option<GroupCommitter>,
}

impl KafkaSource {
    fn new(cluster: Cluster, tail: Tail, commits_offsets: bool) -> Self {
        let options = &cluster.options;
        let admission = Admission::new(
            options.max_offsets_per_trigger,
            options.min_offsets_per_trigger,
            options.max_trigger_delay_ms,
        );
        Self {
            cluster,
            admission,
            initial: Offsets::new(),
            latest: Offsets::new(),
            is_behind: false,
            tail,
            commits_offsets,
            committer: None,
        }
    }

    fn position(&self, text: Option<&str>) -> Result<Offsets, SparkError> {
        text.map_or_else(|| Ok(self.initial.clone()), offsets)
    }
}

fn offsets(text: &str) -> Result<Offsets, SparkError> {
    offsets_from_json(text).map_err(|e| SparkError::illegal_argument(e.to_string()))
}

#[async_trait]
impl MicroBatchSource for KafkaSource {
    fn description(&self) -> String {
        self.cluster.options.subscription.description()
    }

    async fn initialize(&mut self, checkpoint: &CheckpointStore, index: usize) -> Result<(), SparkError> {
        if let Some(text) = checkpoint.initial_offset(index).await? {
            self.initial = offsets(&text)?;
            return Ok(());
        }

        let options = &self.cluster.options;
        let assigned = self.cluster.assigned().await?;
        self.initial = self.cluster.resolve(&options.starting, options.on_no_match, &assigned).await?;
        checkpoint.write_initial_offset(index, encode_initial_offset(&offsets_to_json(&self.initial))).await
    }

    async fn prepare_available_now(&mut self) -> Result<(), SparkError> {
        let latest = self.cluster.latest(&self.initial).await?;
        self.admission.prepare_available_now(latest);
        Ok(())
    }

    fn ignore_limits(&mut self) {
        self.admission.ignore_limits();
    }

    async fn latest(&mut self, from: Option<&str>, now: i64) -> Result<OffsetText, SparkError> {
        let from = self.position(from)?;
        self.latest = self.cluster.latest(&from).await?;

        // The `availableNow` bound was fetched before the start offsets were known, and a newly elected leader may have
        // reported stale offsets. If so, refresh it.
        let is_behind = |ends: &Offsets| ends.iter().any(|(at, end)| from.get(at).is_some_and(|from| from > end));
        if self.admission.available_now().is_some_and(is_behind) {
            self.admission.prepare_available_now(self.latest.clone());
        }

        let new_partitions = planning::new_partitions(&from, &self.latest);
        let earliest = self.cluster.offsets_of(&new_partitions, OffsetSpec::Earliest).await?;
        let end = self.admission.end_of_batch(&from, &self.latest, &earliest, now);
        if let (Some(end), Some(_)) = (&end, self.admission.available_now()) {
            planning::verify_available_now(end, &self.latest)
                .map_err(|e| SparkError::new(Exception::Spark, e.class(), "22000", e.to_string()))?;
        }

        self.is_behind = end.as_ref().is_some_and(|end| *end != self.latest);
        self.tail.stop_if_beyond(end.as_ref().unwrap_or(&self.latest));
        Ok(end.map(|end| offsets_to_json(&end)))
    }

    async fn wait_for_data(&mut self, polling_delay: Duration) {
        if !self.is_behind && self.tail.start(&self.latest) {
            self.tail.wait().await;
            linger(polling_delay).await;
        } else {
            tokio::time::sleep(polling_delay.max(Duration::from_millis(POLLING_DELAY_MS.unsigned_abs()))).await;
        }
    }

    fn supports_real_time(&self) -> bool {
        self.admission.max.is_none() && self.admission.min.is_none()
    }

    async fn arrived(&mut self, from: Option<&str>, now: i64) -> Result<OffsetText, SparkError> {
        self.tail.start(&self.latest);
        let Some(ends) = self.tail.ends() else { return self.latest(from, now).await };
        self.latest = ends;
        Ok(self.reported_latest())
    }

    fn reported_latest(&self) -> Option<String> {
        (!self.latest.is_empty()).then(|| offsets_to_json(&self.latest))
    }

    async fn rows(
        &mut self,
        _session: &dyn ConnectorSession,
        start: Option<&str>,
        end: &str,
    ) -> Result<BoundedRows, SparkError> {
        let (from, until) = (self.position(start)?, offsets(end)?);
        let new_partitions = planning::new_partitions(&from, &until);
        let earliest = self.cluster.earliest(&new_partitions).await?;
        let plan = planning::ranges(&from, &until, &earliest);
        self.cluster.report(&plan.losses)?;

        let options = &self.cluster.options;
        let ranges = planning::divide(plan.ranges, options.min_partitions, options.max_records_per_partition);
        let rows_max = Some(ranges.iter().map(planning::OffsetRange::size).fold(0, i64::saturating_add));
        let table = KafkaTable::new(self.cluster.settings.clone(), ranges).with_fetched(self.tail.take(&from, &until));
        let counted = table.counter();
        Ok(BoundedRows { table: Arc::new(table), counted, rows_max })
    }

    fn committed(&mut self, query: &str, end: Option<&str>) {
        let Cluster { options, settings } = &self.cluster;
        let Some(network) = settings.network.as_ref().filter(|_| self.commits_offsets) else { return };
        let Ok(position) = self.position(end) else { return };
        let offsets = position.iter().map(|(at, offset)| (client_partition(at), *offset)).collect();
        if let Some(committer) = &self.committer {
            return committer.commit(offsets);
        }
        let given = options.client.get("group.id").cloned();
        let group = given.unwrap_or_else(|| format!("{}-{query}", options.group_id_prefix));
        self.committer = Some(GroupCommitter::start(&network.client, group, offsets));
    }

    async fn close(&mut self) {
        if let Some(committer) = self.committer.take() {
            committer.close().await;
        }
    }

    fn normalize(&self, offset: &str) -> Result<String, SparkError> {
        Ok(offsets_to_json(&offsets(offset)?))
    }

    fn metrics(&self, consumed: Option<&str>) -> IndexMap<String, String> {
        let consumed = consumed.and_then(|text| offsets_from_json(text).ok());
        planning::lag(consumed.as_ref(), &self.latest)
    }
}
