//! A repeatable scan of fixed offset ranges. Each range is one plan partition, described only by (topic, partition,
//! start, end), so that the plan can be sent to another node.

mod bounds;
mod codec;
mod sample;
mod seek;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use andiron_client::{BatchRun, FetchError, Isolation, MetadataError, ReadRange, TopicIds, TopicPartition};
use andiron_connector_api::kafka_access::{KafkaAccess, NetworkClient, RunStream};
use andiron_protocol::batch::BatchHeader;
use andiron_protocol::error::ErrorCode;
use andiron_streaming::kafka::{DataLoss, OffsetRange};
use andiron_values::SparkError;
use arrow::datatypes::SchemaRef;
use async_trait::async_trait;
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{DataFusionError, Result as DataFusionResult};
use datafusion::datasource::TableType;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown};
use datafusion::physical_expr::{EquivalenceProperties, PhysicalExpr};
use datafusion::physical_plan::empty::EmptyExec;
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, Partitioning, PlanProperties};
use futures::{StreamExt, TryStreamExt};
use parking_lot::Mutex;

use crate::decode::{Column, Decoder, schema};
use crate::errors::{data_loss, fetch_failed, offsets_failed};
use crate::worker::WorkerClient;

/// Read settings shared by all ranges of a source.
#[derive(Clone, Debug)]
pub struct ReadSettings {
    pub access: Arc<dyn KafkaAccess>,
    pub network: Option<NetworkClient>,
    /// The stored size of a recently read record; 0 before the first.
    pub record_bytes: Arc<AtomicU64>,
    /// The topics to which the offsets belong.
    pub topic_ids: Arc<TopicIds>,
    /// `kafka.isolation.level`.
    pub isolation: Isolation,
    /// `kafkaConsumer.pollTimeoutMs`: how long a range may wait for its records.
    pub poll_timeout: Duration,
    pub fail_on_data_loss: bool,
    pub include_headers: bool,
    /// The group id shown in error messages.
    pub group: String,
}

impl ReadSettings {
    fn read(&self, ranges: Vec<ReadRange>) -> Vec<RunStream> {
        self.access.read(ranges, &self.topic_ids, self.isolation, self.poll_timeout)
    }

    /// Fails or logs a warning, depending on `failOnDataLoss`.
    pub(crate) fn report(&self, loss: &DataLoss) -> Result<(), SparkError> {
        if self.fail_on_data_loss {
            return Err(data_loss(loss));
        }
        tracing::warn!("{}", loss.warning());
        Ok(())
    }
}

/// The runs of each partition, in order.
pub(crate) type FetchedRuns = BTreeMap<andiron_streaming::kafka::TopicPartition, Vec<BatchRun>>;

/// The offsets of records that went to a dead-letter topic.
pub(crate) type Skipped = BTreeMap<andiron_streaming::kafka::TopicPartition, BTreeSet<i64>>;

/// Fixed ranges as a table.
#[derive(Debug, Clone)]
pub struct KafkaTable {
    settings: ReadSettings,
    ranges: Arc<[OffsetRange]>,
    counts: Arc<[AtomicI64]>,
    fetched: Option<Arc<FetchedRuns>>,
    skipped: Arc<Skipped>,
    seeks: bool,
    /// The topics that were created again since the previous batch.
    pub(crate) recreated: Vec<Arc<str>>,
}

impl KafkaTable {
    pub fn new(settings: ReadSettings, ranges: Vec<OffsetRange>) -> Self {
        let counts = ranges.iter().map(|_| AtomicI64::new(0)).collect();
        Self {
            settings,
            ranges: ranges.into(),
            counts,
            fetched: None,
            skipped: Arc::default(),
            seeks: false,
            recreated: Vec::new(),
        }
    }

    /// Reads from these runs instead of the brokers. They must have all records of the ranges, and may have others.
    pub(crate) fn with_fetched(self, fetched: Option<FetchedRuns>) -> Self {
        Self { fetched: fetched.map(Arc::new), ..self }
    }

    /// Lets filters narrow the ranges. A micro-batch does not, since it counts all its records as input.
    pub(super) fn with_seeks(self) -> Self {
        Self { seeks: true, ..self }
    }

    pub(crate) fn skipping(&self, skipped: Skipped) -> Self {
        Self { skipped: Arc::new(skipped), ..self.clone() }
    }

    pub(crate) fn skipped(&self) -> &Skipped {
        &self.skipped
    }

    pub(crate) fn settings(&self) -> &ReadSettings {
        &self.settings
    }

    pub(crate) fn with_headers(mut self) -> Self {
        self.settings.include_headers = true;
        self
    }

    pub(crate) fn ranges(&self) -> &[OffsetRange] {
        &self.ranges
    }

    /// One stream for each range.
    fn read(&self, ranges: &[OffsetRange]) -> Vec<RunStream> {
        let Some(fetched) = &self.fetched else { return self.settings.read(ranges.iter().map(read_range).collect()) };
        let stream = |OffsetRange { at, start, end }: &OffsetRange| {
            let cut =
                |run: &BatchRun| BatchRun { from: run.from.max(*start), until: run.until.min(*end), ..run.clone() };
            let runs = fetched.get(at).into_iter().flatten().map(cut).filter(|run| run.from < run.until);
            futures::stream::iter(runs.map(Ok).collect::<Vec<_>>()).boxed()
        };
        ranges.iter().map(stream).collect()
    }

    /// Returns a counter of the records read so far. Rescanning a range does not count them twice.
    pub fn counter(&self) -> Arc<dyn Fn() -> i64 + Send + Sync> {
        let counts = Arc::clone(&self.counts);
        Arc::new(move || counts.iter().map(|c| c.load(Ordering::Relaxed)).sum())
    }
}

#[async_trait]
impl TableProvider for KafkaTable {
    fn schema(&self) -> SchemaRef {
        schema(self.settings.include_headers)
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(&self, filters: &[&Expr]) -> DataFusionResult<Vec<TableProviderFilterPushDown>> {
        use TableProviderFilterPushDown::{Inexact, Unsupported};
        Ok(vec![if self.seeks { Inexact } else { Unsupported }; filters.len()])
    }

    async fn scan(
        &self,
        _state: &dyn Session,
        projection: Option<&Vec<usize>>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> DataFusionResult<Arc<dyn ExecutionPlan>> {
        let full = self.schema();
        let (columns, schema) = match projection {
            Some(projection) => {
                let columns = projection.iter().filter_map(|i| Column::ALL.get(*i).copied()).collect();
                (columns, Arc::new(full.project(projection)?))
            }
            None => (Column::ALL[..full.fields().len()].to_vec(), full),
        };

        if self.ranges.is_empty() {
            // Operators expect at least one partition.
            return Ok(Arc::new(EmptyExec::new(schema)));
        }
        let mut table = self.clone();
        if !filters.is_empty() {
            table.ranges = seek::narrowed(&*self.settings.access, &self.ranges, filters).await.into();
        }
        Ok(Arc::new(KafkaScan { is_limited: limit.is_some(), ..KafkaScan::new(table, columns, schema) }))
    }
}

/// Reads ranges in parallel, one per output partition.
pub struct KafkaScan {
    table: KafkaTable,
    columns: Vec<Column>,
    properties: Arc<PlanProperties>,
    /// One call opens all ranges, since they share their fetches; each partition then takes its own stream.
    opened: Mutex<Option<Vec<Option<RunStream>>>>,
    /// Whether the query needs only the first rows.
    is_limited: bool,
    worker: Option<Arc<WorkerClient>>,
}

impl KafkaScan {
    fn new(table: KafkaTable, columns: Vec<Column>, schema: SchemaRef) -> Self {
        let properties = PlanProperties::new(
            EquivalenceProperties::new(schema),
            Partitioning::UnknownPartitioning(table.ranges.len()),
            EmissionType::Incremental,
            Boundedness::Bounded,
        );
        Self {
            table,
            columns,
            properties: Arc::new(properties),
            opened: Mutex::new(None),
            is_limited: false,
            worker: None,
        }
    }

    fn stream(&self, partition: usize) -> DataFusionResult<RunStream> {
        let mut opened = self.opened.lock();
        let streams = opened.get_or_insert_with(|| self.table.read(&self.table.ranges).into_iter().map(Some).collect());
        if let Some(stream) = streams.get_mut(partition).and_then(Option::take) {
            return Ok(stream);
        }
        let range = self.table.ranges.get(partition).ok_or_else(|| no_partition(partition))?;
        self.table.read(std::slice::from_ref(range)).pop().ok_or_else(|| no_partition(partition))
    }
}

fn no_partition(partition: usize) -> DataFusionError {
    DataFusionError::Internal(format!("a Kafka scan has no partition {partition}"))
}

pub(crate) fn read_range(range: &OffsetRange) -> ReadRange {
    ReadRange {
        partition: TopicPartition::new(Arc::clone(&range.at.topic), range.at.partition),
        start: range.start,
        end: range.end,
    }
}

impl fmt::Debug for KafkaScan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KafkaScan")
            .field("ranges", &self.table.ranges)
            .field("columns", &self.columns)
            .finish_non_exhaustive()
    }
}

impl DisplayAs for KafkaScan {
    fn fmt_as(&self, _t: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ranges: Vec<String> = self
            .table
            .ranges
            .iter()
            .filter(|r| r.size() > 0)
            .map(|r| format!("{} [{}, {})", r.at, r.start, r.end))
            .collect();
        write!(f, "KafkaScan: columns={:?}, ranges=[{}]", self.columns, ranges.join(", "))
    }
}

impl ExecutionPlan for KafkaScan {
    fn name(&self) -> &str {
        "KafkaScan"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        Vec::new()
    }

    fn apply_expressions(
        &self,
        _f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> DataFusionResult<TreeNodeRecursion>,
    ) -> DataFusionResult<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(
        self: Arc<Self>,
        _children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> DataFusionResult<Arc<dyn ExecutionPlan>> {
        Ok(self)
    }

    fn execute(&self, partition: usize, _context: Arc<TaskContext>) -> DataFusionResult<SendableRecordBatchStream> {
        let stream = self.stream(partition)?;
        let range = self.table.ranges.get(partition).cloned().ok_or_else(|| no_partition(partition))?;
        let schema = self.properties.eq_properties.schema();
        let skipped = self.table.skipped.get(&range.at).map(|all| all.range(range.start..range.end).copied().collect());
        let skipped: BTreeSet<i64> = skipped.unwrap_or_default();
        // Dead letters count as input.
        let read = skipped.len() as i64;
        let decoder =
            Decoder::new(Arc::clone(&range.at.topic), range.at.partition, self.columns.clone(), Arc::clone(schema))
                .skipping(skipped);
        let reader = RangeReader {
            settings: self.table.settings.clone(),
            position: range.start,
            range,
            stream,
            read,
            index: partition,
            counts: Arc::clone(&self.table.counts),
            finished: false,
            unchecked: self.worker.clone(),
        };

        let batches =
            futures::stream::try_unfold((reader, decoder, None), |(mut reader, decoder, mut current)| async move {
                loop {
                    if let Some((run, at)) = &mut current
                        && let Some(batches) = decoder.next(run, at)?
                    {
                        reader.count(batches.iter().map(|b| b.num_rows() as i64).sum());
                        break Ok::<_, SparkError>(Some((batches, (reader, decoder, current))));
                    }
                    match reader.next().await? {
                        Some(run) => current = Some((run, 0)),
                        None => break Ok(None),
                    }
                }
            })
            .map_ok(|batches| futures::stream::iter(batches.into_iter().map(Ok)))
            .try_flatten()
            .map_err(SparkError::into_datafusion)
            .boxed();
        Ok(Box::pin(RecordBatchStreamAdapter::new(Arc::clone(schema), batches)))
    }
}

/// Reads one range, handling out-of-range offsets according to `failOnDataLoss`.
struct RangeReader {
    settings: ReadSettings,
    range: OffsetRange,
    position: i64,
    stream: RunStream,
    read: i64,
    index: usize,
    counts: Arc<[AtomicI64]>,
    finished: bool,
    /// On a worker, the client until its cluster is checked.
    unchecked: Option<Arc<WorkerClient>>,
}

impl RangeReader {
    fn count(&mut self, rows: i64) {
        self.read += rows;
        if let Some(count) = self.counts.get(self.index) {
            count.fetch_max(self.read, Ordering::Relaxed);
        }
    }

    async fn next(&mut self) -> Result<Option<BatchRun>, SparkError> {
        if let Some(client) = self.unchecked.take() {
            client.check_cluster().await?;
        }
        while !self.finished {
            match self.stream.next().await {
                Some(Ok(run)) => {
                    self.position = run.until;
                    if let Ok(header) = BatchHeader::read(&run.records)
                        && header.record_count > 0
                    {
                        let bytes = (header.size() as u64).div_ceil(header.record_count as u64);
                        self.settings.record_bytes.store(bytes, Ordering::Relaxed);
                    }
                    return Ok(Some(run));
                }
                Some(Err(FetchError::OffsetOutOfRange { log_start_offset, .. })) => {
                    self.handle_data_loss(log_start_offset).await?;
                }
                Some(Err(error)) => {
                    let loss = self.lost_topic(&error).ok_or_else(|| fetch_failed(&*self.settings.access, &error))?;
                    self.settings.report(&loss)?;
                    self.finished = true;
                }
                None => self.finished = true,
            }
        }
        Ok(None)
    }

    /// The data loss, if the error says that the range's topic is gone.
    fn lost_topic(&self, error: &FetchError) -> Option<DataLoss> {
        let at = &self.range.at;
        match error {
            FetchError::Refused { code: ErrorCode::InconsistentTopicId, .. } => {
                Some(DataLoss::TopicRecreated(Arc::clone(&at.topic)))
            }
            FetchError::Metadata(MetadataError::UnknownTopic { .. })
                if self.settings.topic_ids.contains_key(&at.topic) =>
            {
                Some(DataLoss::PartitionsDeleted([at.clone()].into()))
            }
            _ => None,
        }
    }

    /// Handles data loss at the current position. `start` is the log start offset, or negative if the broker did not
    /// report it.
    async fn handle_data_loss(&mut self, start: i64) -> Result<(), SparkError> {
        let loss = DataLoss::CouldNotReadOffsetRange {
            at: self.range.at.clone(),
            start: self.position,
            end: self.range.end,
            group: self.settings.group.clone(),
        };
        self.settings.report(&loss)?;

        let at = TopicPartition::new(Arc::clone(&self.range.at.topic), self.range.at.partition);
        let start = if start >= 0 {
            start
        } else {
            let request = [(at.clone(), andiron_client::OffsetSpec::Earliest)];
            let listed = self.settings.access.list_offsets(&request, self.settings.isolation).await;
            listed
                .map_err(|e| offsets_failed(&*self.settings.access, &e))?
                .first()
                .and_then(|l| l.offset)
                .unwrap_or(i64::MAX)
        };

        if start <= self.position || start >= self.range.end {
            // The rest of the range was deleted or truncated, so skip it.
            self.finished = true;
            return Ok(());
        }

        self.position = start;
        let rest = ReadRange { partition: at, start, end: self.range.end };
        match self.settings.read(vec![rest]).pop() {
            Some(stream) => self.stream = stream,
            None => self.finished = true,
        }
        Ok(())
    }
}
