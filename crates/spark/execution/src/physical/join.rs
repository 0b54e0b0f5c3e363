//! A grace hash join. DataFusion's hash join always keeps the whole build side in memory. If it does not fit, this
//! operator hash-partitions both sides into spill files and joins one pair of partitions at a time.

use std::fmt;
use std::sync::Arc;

use andiron_values::limits::{BATCH_BYTES, JOIN_LEVELS_MAX, JOIN_PART_BATCH_ROWS, JOIN_PARTS};
use arrow::array::{RecordBatch, UInt32Array};
use arrow::compute::{BatchCoalescer, take_record_batch};
use arrow::datatypes::SchemaRef;
use datafusion::common::hash_utils::{RandomState, create_hashes};
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::utils::memory::RecordBatchMemoryCounter;
use datafusion::common::{DataFusionError, JoinType, Result as DataFusionResult};
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::execution::spill_file::SpillFile;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::joins::{HashJoinExec, PartitionMode};
use datafusion::physical_plan::limit::LimitStream;
use datafusion::physical_plan::metrics::{BaselineMetrics, ExecutionPlanMetricsSet, MetricsSet, SpillMetrics};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, InputDistributionRequirements,
    PlanProperties, SpillManager,
};
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};

use super::batch_size::{sample, with_batch_size};
use super::stream_input::StreamInput;

/// Hash table overhead per build row, in bytes.
const TABLE_ROW_BYTES: usize = 40;

/// A partitioned hash join that can spill to disk.
#[derive(Debug)]
pub(super) struct SpillingJoinExec {
    join: HashJoinExec,
    metrics: ExecutionPlanMetricsSet,
}

impl SpillingJoinExec {
    /// Replaces a hash join whose inputs are both partitioned by the join keys. Other plans are unchanged.
    pub(super) fn replace(plan: Arc<dyn ExecutionPlan>) -> DataFusionResult<Transformed<Arc<dyn ExecutionPlan>>> {
        let Some(join) = plan.downcast_ref::<HashJoinExec>() else { return Ok(Transformed::no(plan)) };
        // A null-aware join (NOT IN) must see a whole input at once, and spilling would destroy an output ordering.
        if join.mode != PartitionMode::Partitioned || join.null_aware || plan.output_ordering().is_some() {
            return Ok(Transformed::no(plan));
        }
        let join = join.builder().build()?;
        Ok(Transformed::yes(Arc::new(Self { join, metrics: ExecutionPlanMetricsSet::new() })))
    }
}

impl DisplayAs for SpillingJoinExec {
    fn fmt_as(&self, kind: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Spilling")?;
        self.join.fmt_as(kind, f)
    }
}

impl ExecutionPlan for SpillingJoinExec {
    fn name(&self) -> &str {
        "SpillingJoinExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.join.properties()
    }

    fn input_distribution_requirements(&self) -> InputDistributionRequirements {
        self.join.input_distribution_requirements()
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        self.join.children()
    }

    fn apply_expressions(
        &self,
        f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> DataFusionResult<TreeNodeRecursion>,
    ) -> DataFusionResult<TreeNodeRecursion> {
        self.join.apply_expressions(f)
    }

    fn with_new_children(
        self: Arc<Self>,
        children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> DataFusionResult<Arc<dyn ExecutionPlan>> {
        let join = self.join.builder().with_new_children(children)?.build()?;
        Ok(Arc::new(Self { join, metrics: ExecutionPlanMetricsSet::new() }))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> DataFusionResult<SendableRecordBatchStream> {
        let left = self.join.left.execute(partition, Arc::clone(&context))?;
        let right = self.join.right.execute(partition, Arc::clone(&context))?;

        // This operator reserves memory for the wrapped join, which gets an unbounded pool so that it cannot fail
        // midway.
        let unbounded = TaskContext::default().with_session_config(context.session_config().clone());
        let work = Arc::new(Work {
            join: self.join.builder().reset_state().build()?,
            context,
            unbounded,
            metrics: SpillMetrics::new(&self.metrics, partition),
            name: format!("SpillingJoinExec[{partition}]"),
        });

        let rows = work.joined(Side::Stream(left), Side::Stream(right), 0);
        let rows = Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows));
        // The wrapped join applies `fetch` per spill partition, so apply it again to the combined output.
        let limited = BaselineMetrics::new(&self.metrics, partition);
        Ok(Box::pin(LimitStream::new(rows, 0, self.join.fetch(), limited)))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }
}

/// A join input or one of its spill partitions.
enum Side {
    Stream(SendableRecordBatchStream),
    /// None if it has no rows.
    File(Option<Arc<dyn SpillFile>>),
}

/// The buffered build side.
struct Build {
    batches: Vec<RecordBatch>,
    reservation: MemoryReservation,
    /// The unread input, if the build side did not fit in memory.
    rest: Option<SendableRecordBatchStream>,
}

/// Execution state for one output partition.
struct Work {
    join: HashJoinExec,
    context: Arc<TaskContext>,
    unbounded: TaskContext,
    metrics: SpillMetrics,
    name: String,
}

type Rows = BoxStream<'static, DataFusionResult<RecordBatch>>;

impl Work {
    fn spills(&self, schema: SchemaRef) -> SpillManager {
        SpillManager::new(self.context.runtime_env(), self.metrics.clone(), schema)
    }

    fn open(&self, side: Side, schema: SchemaRef) -> DataFusionResult<SendableRecordBatchStream> {
        match side {
            Side::Stream(rows) => Ok(rows),
            Side::File(Some(file)) => self.spills(schema).read_spill_as_stream(file, None),
            Side::File(None) => Ok(Box::pin(RecordBatchStreamAdapter::new(schema, futures::stream::empty()))),
        }
    }

    /// Joins two inputs that have already been repartitioned `level` times.
    fn joined(self: Arc<Self>, left: Side, right: Side, level: u32) -> Rows {
        let rows = async move {
            let left = self.open(left, self.join.left.schema())?;
            let build = self.build(left).await?;
            if build.rest.is_none() {
                return self.join_in_memory(build, right).await;
            }
            if level < JOIN_LEVELS_MAX {
                return self.join_partitioned(build, right, level).await;
            }
            self.join_in_chunks(build, right)
        };
        futures::stream::once(rows).try_flatten().boxed()
    }

    /// Buffers the build (left) side until it ends or the reservation cannot grow.
    async fn build(&self, mut left: SendableRecordBatchStream) -> DataFusionResult<Build> {
        let consumer = MemoryConsumer::new(self.name.clone()).with_can_spill(true);
        let reservation = consumer.register(self.context.memory_pool());
        let mut counter = RecordBatchMemoryCounter::new();
        let mut batches = Vec::new();
        while let Some(batch) = left.next().await {
            let batch = batch?;
            // Count each batch twice: the join concatenates the batches while the originals are still alive.
            let bytes = 2 * counter.count_batch(&batch) + TABLE_ROW_BYTES * batch.num_rows();
            batches.push(batch);
            if reservation.try_grow(bytes).is_err() {
                return Ok(Build { batches, reservation, rest: Some(left) });
            }
        }
        Ok(Build { batches, reservation, rest: None })
    }

    async fn join_in_memory(&self, build: Build, right: Side) -> DataFusionResult<Rows> {
        let (left_schema, right_schema) = (self.join.left.schema(), self.join.right.schema());
        let held = futures::stream::iter(build.batches.into_iter().map(Ok));
        let left = StreamInput::plan(Box::pin(RecordBatchStreamAdapter::new(left_schema, held)))?;
        let (batch_rows, right) = sample(self.open(right, right_schema)?).await?;
        let right = StreamInput::plan(right)?;
        let join = self.join.builder().reset_state().with_new_children(vec![left, right])?.recompute_properties();
        let batch_rows = batch_rows.min(self.context.session_config().batch_size());
        let rows = join.build()?.execute(0, with_batch_size(&self.unbounded, batch_rows))?;
        // Hold the reservation until the output stream ends.
        let rows = futures::stream::unfold((rows, build.reservation), |(mut rows, reservation)| async move {
            let batch = rows.next().await?;
            Some((batch, (rows, reservation)))
        });
        Ok(rows.boxed())
    }

    /// Hash-partitions both sides into spill files and joins each pair recursively.
    async fn join_partitioned(self: Arc<Self>, build: Build, right: Side, level: u32) -> DataFusionResult<Rows> {
        let (left_schema, right_schema) = (self.join.left.schema(), self.join.right.schema());
        let (left_keys, right_keys): (Vec<_>, Vec<_>) = self.join.on.iter().cloned().unzip();

        let read = futures::stream::iter(build.batches.into_iter().map(Ok));
        let left = read.chain(build.rest.map_or_else(|| futures::stream::empty().boxed(), StreamExt::boxed)).boxed();
        let left = self.spill_partitions(left, left_schema, &left_keys, level).await?;
        drop(build.reservation);
        let right = self.open(right, Arc::clone(&right_schema))?.boxed();
        let right = self.spill_partitions(right, right_schema, &right_keys, level).await?;

        let parts = futures::stream::iter(left.into_iter().zip(right));
        Ok(parts
            .map(move |(left, right)| Arc::clone(&self).joined(Side::File(left), Side::File(right), level + 1))
            .flatten()
            .boxed())
    }

    /// Writes one spill file per hash partition; `None` for an empty partition.
    async fn spill_partitions(
        &self,
        mut rows: Rows,
        schema: SchemaRef,
        keys: &[Arc<dyn PhysicalExpr>],
        level: u32,
    ) -> DataFusionResult<Vec<Option<Arc<dyn SpillFile>>>> {
        // Use a different seed at each level; otherwise all rows would hash to the same partition again.
        let state = RandomState::with_seed(0x9E37_79B9_7F4A_7C15 ^ u64::from(level + 1));
        let spills = self.spills(Arc::clone(&schema));
        let mut parts = Vec::with_capacity(JOIN_PARTS);
        for _ in 0..JOIN_PARTS {
            let buffer = BatchCoalescer::new(Arc::clone(&schema), JOIN_PART_BATCH_ROWS);
            parts.push((buffer, spills.create_in_progress_file("joining")?));
        }

        while let Some(batch) = rows.next().await {
            let batch = batch?;
            for (rows, (buffer, file)) in rows_by_partition(&batch, keys, &state)?.into_iter().zip(&mut parts) {
                if !rows.is_empty() {
                    buffer.push_batch(take_record_batch(&batch, &UInt32Array::from(rows))?)?;
                }
                if buffer.size() > BATCH_BYTES / 4 {
                    buffer.finish_buffered_batch()?;
                }
                while let Some(batch) = buffer.next_completed_batch() {
                    file.append_batch(&batch)?;
                }
            }
        }

        let finished = parts.into_iter().map(|(mut buffer, mut file)| {
            buffer.finish_buffered_batch()?;
            while let Some(batch) = buffer.next_completed_batch() {
                file.append_batch(&batch)?;
            }
            file.finish()
        });
        finished.collect()
    }

    /// Fallback for a skewed key whose rows exceed memory: joins each chunk of the build side with the whole probe
    /// side. Valid only for join types that do not track whether a probe row was matched.
    fn join_in_chunks(self: Arc<Self>, first: Build, right: Side) -> DataFusionResult<Rows> {
        use JoinType::{Inner, Left, LeftAnti, LeftMark, LeftSemi};
        let Side::File(right) = right else {
            return Err(DataFusionError::Internal("a chunked join needs its right side in a file".to_owned()));
        };
        if !matches!(self.join.join_type, Inner | Left | LeftSemi | LeftAnti | LeftMark) {
            let text = "one key of the join has more rows on the side that is held in memory than fit there";
            return Err(DataFusionError::ResourcesExhausted(text.to_owned()));
        }

        let chunks = futures::stream::try_unfold(Some(Chunk::Held(first)), move |chunk| {
            let (work, right) = (Arc::clone(&self), right.clone());
            async move {
                let mut build = match chunk {
                    Some(Chunk::Held(build)) => build,
                    Some(Chunk::Unread(rows)) => work.build(rows).await?,
                    None => return Ok(None),
                };
                let rest = build.rest.take().map(Chunk::Unread);
                Ok::<_, DataFusionError>(Some((work.join_in_memory(build, Side::File(right)).await?, rest)))
            }
        });
        Ok(chunks.try_flatten().boxed())
    }
}

/// The next build-side chunk for [`Work::join_in_chunks`].
enum Chunk {
    Held(Build),
    Unread(SendableRecordBatchStream),
}

/// Groups the batch's row indices by hash partition.
fn rows_by_partition(
    batch: &RecordBatch,
    keys: &[Arc<dyn PhysicalExpr>],
    state: &RandomState,
) -> DataFusionResult<Vec<Vec<u32>>> {
    let columns = keys.iter().map(|key| key.evaluate(batch)?.into_array(batch.num_rows()));
    let columns = columns.collect::<DataFusionResult<Vec<_>>>()?;
    let mut hashes = vec![0; batch.num_rows()];
    create_hashes(&columns, state, &mut hashes)?;

    let mut parts = vec![Vec::new(); JOIN_PARTS];
    for (row, hash) in (0..).zip(hashes) {
        parts[(hash >> 32) as usize % JOIN_PARTS].push(row);
    }
    Ok(parts)
}
