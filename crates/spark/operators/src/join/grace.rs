//! A grace hash join: if the build side does not fit in memory, both sides are hash-partitioned into spill files, and
//! one pair of partitions is joined at a time.

use std::sync::Arc;

use andiron_values::limits::{BATCH_BYTES, JOIN_LEVELS_MAX, JOIN_PART_BATCH_ROWS, JOIN_PARTS};
use arrow::array::{RecordBatch, UInt32Array};
use arrow::compute::{BatchCoalescer, take_record_batch};
use arrow::datatypes::SchemaRef;
use datafusion_common::hash_utils::{RandomState, create_hashes};
use datafusion_common::utils::memory::RecordBatchMemoryCounter;
use datafusion_common::{DataFusionError, JoinType, Result as DataFusionResult};
use datafusion_execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion_execution::spill_file::SpillFile;
use datafusion_execution::{SendableRecordBatchStream, TaskContext};
use datafusion_physical_expr::PhysicalExpr;
use datafusion_physical_plan::joins::HashJoinExec;
use datafusion_physical_plan::metrics::SpillMetrics;
use datafusion_physical_plan::stream::RecordBatchStreamAdapter;
use datafusion_physical_plan::{ExecutionPlan, SpillManager};
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};

use super::{TABLE_ROW_BYTES, swapped};
use crate::batch_size::sample;
use crate::stream_input::StreamInput;

/// An integer key within a range of this size is looked up in an array, of 4 bytes for each number.
const ARRAY_KEYS_MAX: usize = 256 << 10;

/// A join input or one of its spill partitions.
pub(super) enum Side {
    Stream(SendableRecordBatchStream),
    /// None if it has no rows.
    File(Option<Arc<dyn SpillFile>>),
}

/// The buffered build side.
pub(super) struct Build {
    pub(super) batches: Vec<RecordBatch>,
    pub(super) reservation: MemoryReservation,
    /// The unread input, if the build side did not fit in memory.
    pub(super) rest: Option<SendableRecordBatchStream>,
}

/// Execution state for one output partition.
pub(super) struct Work {
    pub(super) join: HashJoinExec,
    pub(super) context: Arc<TaskContext>,
    pub(super) metrics: SpillMetrics,
}

pub(super) type Rows = BoxStream<'static, DataFusionResult<RecordBatch>>;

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

    /// Joins two inputs that have already been repartitioned `level` times. One level after the last, they have
    /// changed sides.
    pub(super) fn joined(self: Arc<Self>, left: Side, right: Side, level: u32) -> Rows {
        let rows = async move {
            let file = if let Side::File(file) = &left { file.clone() } else { None };
            let left = self.open(left, self.join.left.schema())?;
            let build = self.build(left).await?;
            if build.rest.is_none() {
                return self.join_in_memory(build, right).await;
            }
            if level < JOIN_LEVELS_MAX {
                return self.join_partitioned(build, right, level).await;
            }
            if level == JOIN_LEVELS_MAX && tracks_probe_rows(self.join.join_type) {
                let (context, metrics) = (Arc::clone(&self.context), self.metrics.clone());
                let work = Arc::new(Self { join: swapped(&self.join)?, context, metrics });
                return Ok(work.joined(right, Side::File(file), level + 1));
            }
            self.join_in_chunks(build, right)
        };
        futures::stream::once(rows).try_flatten().boxed()
    }

    /// Buffers the build (left) side until it ends or the reservation cannot grow.
    pub(super) async fn build(&self, mut left: SendableRecordBatchStream) -> DataFusionResult<Build> {
        let consumer = MemoryConsumer::new("SpillingJoinExec").with_can_spill(true);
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

    /// DataFusion's join of buffered rows with a probe side.
    pub(super) fn over(
        &self,
        build: Vec<RecordBatch>,
        right: Arc<dyn ExecutionPlan>,
    ) -> DataFusionResult<HashJoinExec> {
        let held = futures::stream::iter(build.into_iter().map(Ok));
        let left = StreamInput::plan(Box::pin(RecordBatchStreamAdapter::new(self.join.left.schema(), held)))?;
        self.join.builder().reset_state().with_new_children(vec![left, right])?.recompute_properties().build()
    }

    /// The context of DataFusion's join. Its memory is reserved here, and its pool is unbounded so that it cannot fail
    /// midway.
    pub(super) fn unbounded(&self, batch_rows: usize) -> Arc<TaskContext> {
        let config = self.context.session_config();
        let mut config = config.clone().with_batch_size(batch_rows.min(config.batch_size()));
        config.options_mut().execution.perfect_hash_join_small_build_threshold = ARRAY_KEYS_MAX;
        Arc::new(TaskContext::default().with_session_config(config))
    }

    async fn join_in_memory(&self, build: Build, right: Side) -> DataFusionResult<Rows> {
        let (batch_rows, right) = sample(self.open(right, self.join.right.schema())?).await?;
        let join = self.over(build.batches, StreamInput::plan(right)?)?;
        Ok(holding(join.execute(0, self.unbounded(batch_rows))?, build.reservation))
    }

    /// Hash-partitions both sides into spill files and joins each pair recursively.
    pub(super) async fn join_partitioned(
        self: Arc<Self>,
        build: Build,
        right: Side,
        level: u32,
    ) -> DataFusionResult<Rows> {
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
        let Side::File(right) = right else {
            return Err(DataFusionError::Internal("a chunked join needs its right side in a file".to_owned()));
        };
        if tracks_probe_rows(self.join.join_type) {
            let text = "one key of a full outer join has more rows on each side than fit in memory";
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

fn tracks_probe_rows(join_type: JoinType) -> bool {
    use JoinType::{Inner, Left, LeftAnti, LeftMark, LeftSemi};
    !matches!(join_type, Inner | Left | LeftSemi | LeftAnti | LeftMark)
}

/// Keeps `memory` until the rows end.
pub(super) fn holding(rows: SendableRecordBatchStream, memory: impl Send + 'static) -> Rows {
    let next = |(mut rows, memory): (SendableRecordBatchStream, _)| async move {
        let batch = rows.next().await?;
        Some((batch, (rows, memory)))
    };
    futures::stream::unfold((rows, memory), next).boxed()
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
