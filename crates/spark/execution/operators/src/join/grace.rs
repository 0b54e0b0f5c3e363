//! A grace hash join: if the build side does not fit in memory, both sides are hash-partitioned into spill files, and
//! one pair of partitions is joined at a time. What cannot be partitioned is joined in chunks.

use std::sync::Arc;

use andiron_values::limits::{BATCH_BYTES, JOIN_LEVELS_MAX, JOIN_PART_BATCH_ROWS, JOIN_PARTS};
use arrow::array::{BooleanBufferBuilder, RecordBatch, UInt32Array, UInt64Array};
use arrow::compute::{BatchCoalescer, take_record_batch};
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion_common::hash_utils::RandomState;
use datafusion_common::utils::memory::RecordBatchMemoryCounter;
use datafusion_common::{DataFusionError, JoinSide, Result as DataFusionResult};
use datafusion_execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion_execution::spill_file::SpillFile;
use datafusion_execution::{SendableRecordBatchStream, TaskContext};
use datafusion_physical_expr::expressions::Column;
use datafusion_physical_expr::{LexOrdering, PhysicalExpr, PhysicalSortExpr};
use datafusion_physical_plan::SpillManager;
use datafusion_physical_plan::joins::utils::ColumnIndex;
use datafusion_physical_plan::metrics::{ExecutionPlanMetricsSet, SpillMetrics};
use datafusion_physical_plan::stream::RecordBatchStreamAdapter;
use futures::stream::BoxStream;
use futures::{StreamExt, TryFutureExt, TryStreamExt};
use parking_lot::Mutex;

use super::TABLE_ROW_BYTES;
use super::definition::Join;
use super::probe::{Chunk, probed};
use super::table::Table;
use crate::coalesce::coalesced;
use crate::hash_parts::rows_by_partition;
use crate::sort::sorted;

/// What the index of the inequalities adds to [`TABLE_ROW_BYTES`].
const RANGE_ROW_BYTES: usize = 48;

/// A table numbers its rows with 32 bits.
const TABLE_ROWS_MAX: usize = 1 << 30;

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

impl Build {
    /// The buffered and the unread rows. The memory is held until the last buffered batch is read.
    pub(super) fn into_rows(self) -> Rows {
        let reservation = self.reservation;
        let freed = futures::stream::once(async move {
            drop(reservation);
            futures::stream::iter(self.rest).flatten()
        });
        futures::stream::iter(self.batches).map(Ok).chain(freed.flatten()).boxed()
    }
}

/// Execution state for one output partition.
pub(super) struct Work {
    pub(super) join: Arc<Join>,
    pub(super) context: Arc<TaskContext>,
    metrics: SpillMetrics,
}

pub(super) type Rows = BoxStream<'static, DataFusionResult<RecordBatch>>;

impl Work {
    pub(super) fn new(
        join: Arc<Join>,
        context: Arc<TaskContext>,
        metrics: &ExecutionPlanMetricsSet,
        partition: usize,
    ) -> Arc<Self> {
        Arc::new(Self { join, context, metrics: SpillMetrics::new(metrics, partition) })
    }

    /// Merges the small batches of a result.
    pub(super) fn result(&self, rows: Rows) -> SendableRecordBatchStream {
        coalesced(Box::pin(RecordBatchStreamAdapter::new(Arc::clone(&self.join.schema), rows)), &self.context)
    }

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
    pub(super) fn joined(self: Arc<Self>, left: Side, right: Side, level: u32) -> Rows {
        let rows = async move {
            let build = self.build(self.open(left, Arc::clone(&self.join.build_schema))?).await?;
            if build.rest.is_none() {
                return self.probe(self.table(build, 1)?, right, None).await;
            }
            match self.join.ordering.clone() {
                Some(ordering) => self.join_in_order(build, right, ordering),
                None => self.join_on_disk(build, right, level).await,
            }
        };
        rows.try_flatten_stream().boxed()
    }

    /// Buffers the build (left) side until it ends or the reservation cannot grow.
    pub(super) async fn build(&self, mut left: SendableRecordBatchStream) -> DataFusionResult<Build> {
        let consumer = MemoryConsumer::new("SpillingJoinExec").with_can_spill(true);
        let reservation = consumer.register(self.context.memory_pool());
        let mut counter = RecordBatchMemoryCounter::new();
        let (mut batches, mut rows) = (Vec::new(), 0);
        let row_bytes = TABLE_ROW_BYTES + self.join.inequalities.as_ref().map_or(0, |_| RANGE_ROW_BYTES);
        while let Some(batch) = left.next().await {
            let batch = batch?;
            // Count each batch twice: the join concatenates the batches while the originals are still alive.
            let bytes = 2 * counter.count_batch(&batch) + row_bytes * batch.num_rows();
            rows += batch.num_rows();
            batches.push(batch);
            if rows > TABLE_ROWS_MAX || reservation.try_grow(bytes).is_err() {
                return Ok(Build { batches, reservation, rest: Some(left) });
            }
        }
        Ok(Build { batches, reservation, rest: None })
    }

    pub(super) fn table(&self, build: Build, partitions: usize) -> DataFusionResult<Arc<Table>> {
        Table::new(Arc::clone(&self.join), build.batches, build.reservation, partitions).map(Arc::new)
    }

    pub(super) async fn probe(&self, table: Arc<Table>, right: Side, chunk: Option<Chunk>) -> DataFusionResult<Rows> {
        let right = self.open(right, Arc::clone(&self.join.probe_schema))?;
        probed(table, right, chunk, self.context.session_config().batch_size()).await
    }

    /// Hash-partitions both sides into spill files and joins each pair recursively, as long as that may separate keys.
    pub(super) async fn join_on_disk(self: Arc<Self>, build: Build, right: Side, level: u32) -> DataFusionResult<Rows> {
        let Join { build_keys, probe_keys, build_schema, probe_schema, .. } = &*self.join;
        if build_keys.is_empty() || level == JOIN_LEVELS_MAX {
            let right = match right {
                Side::Stream(rows) => self.spill(rows.boxed(), Arc::clone(probe_schema)).await?,
                Side::File(file) => file,
            };
            return Ok(self.join_in_chunks(build, right));
        }

        let left = self.spill_partitions(build.into_rows(), Arc::clone(build_schema), build_keys, level).await?;
        let right = self.open(right, Arc::clone(probe_schema))?.boxed();
        let right = self.spill_partitions(right, Arc::clone(probe_schema), probe_keys, level).await?;

        // Rows that all fall into one partition probably have one key.
        let level = if left.iter().flatten().count() > 1 { level + 1 } else { JOIN_LEVELS_MAX };
        let parts = futures::stream::iter(left.into_iter().zip(right));
        Ok(parts
            .map(move |(left, right)| Arc::clone(&self).joined(Side::File(left), Side::File(right), level))
            .flatten()
            .boxed())
    }

    /// Numbers the probe rows, joins on disk, and sorts the result by that number and then by `ordering`.
    fn join_in_order(&self, build: Build, right: Side, ordering: LexOrdering) -> DataFusionResult<Rows> {
        const POSITION: &str = "__position";
        let with_position = |schema: &Schema| {
            let position = Arc::new(Field::new(POSITION, DataType::UInt64, true));
            Arc::new(Schema::new_with_metadata([&schema.fields()[..], &[position]].concat(), schema.metadata().clone()))
        };
        let (schema, width) = (with_position(&self.join.schema), self.join.columns.len());
        let probe_schema = with_position(&self.join.probe_schema);
        let mut join = Join { schema, probe_schema: Arc::clone(&probe_schema), ordering: None, ..(*self.join).clone() };
        join.columns.push(ColumnIndex { index: probe_schema.fields().len() - 1, side: JoinSide::Right });

        let mut count = 0;
        let numbered = self.open(right, Arc::clone(&self.join.probe_schema))?.map(move |batch| {
            let (_, mut columns, rows) = batch?.into_parts();
            columns.push(Arc::new(UInt64Array::from_iter_values(count..count + rows as u64)));
            count += rows as u64;
            Ok(RecordBatch::try_new(Arc::clone(&probe_schema), columns)?)
        });
        let numbered = Side::Stream(Box::pin(RecordBatchStreamAdapter::new(Arc::clone(&join.probe_schema), numbered)));

        let (context, metrics) = (Arc::clone(&self.context), self.metrics.clone());
        let work = Arc::new(Self { join: Arc::new(join), context, metrics });
        let rows = work.result(Arc::clone(&work).join_on_disk(build, numbered, 0).try_flatten_stream().boxed());
        let mut order = LexOrdering::from([PhysicalSortExpr::new_default(Arc::new(Column::new(POSITION, width)))]);
        order.extend(ordering);
        let kept = Vec::from_iter(0..width);
        Ok(sorted(rows, order, Arc::clone(&self.context)).map(move |batch| Ok(batch?.project(&kept)?)).boxed())
    }

    /// Writes one spill file; `None` without rows.
    pub(super) async fn spill(
        &self,
        mut rows: Rows,
        schema: SchemaRef,
    ) -> DataFusionResult<Option<Arc<dyn SpillFile>>> {
        let mut file = self.spills(schema).create_in_progress_file("joining")?;
        while let Some(batch) = rows.try_next().await? {
            file.append_batch(&batch)?;
        }
        file.finish()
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

    /// Joins each chunk of the build side that fits in memory with the whole probe side.
    fn join_in_chunks(self: Arc<Self>, first: Build, right: Option<Arc<dyn SpillFile>>) -> Rows {
        let matched = Arc::new(Mutex::new(BooleanBufferBuilder::new(0)));
        let chunks = futures::stream::try_unfold(Some(Remainder::Held(first)), move |remainder| {
            let (work, right, matched) = (Arc::clone(&self), right.clone(), Arc::clone(&matched));
            async move {
                let mut build = match remainder {
                    Some(Remainder::Held(build)) => build,
                    Some(Remainder::Unread(rows)) => work.build(rows).await?,
                    None => return Ok(None),
                };
                let rest = build.rest.take().map(Remainder::Unread);
                let chunk = Some(Chunk { matched, is_last: rest.is_none() });
                let rows = work.probe(work.table(build, 1)?, Side::File(right), chunk).await?;
                Ok::<_, DataFusionError>(Some((rows, rest)))
            }
        });
        chunks.try_flatten().boxed()
    }
}

/// The build side from the next chunk on.
enum Remainder {
    Held(Build),
    Unread(SendableRecordBatchStream),
}
