//! Partitions of rows that are kept for later reads: in memory, and beyond a limit in spill files.

use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::datatypes::SchemaRef;
use datafusion::common::Result as DataFusionResult;
use datafusion::common::utils::memory::RecordBatchMemoryCounter;
use datafusion::execution::TaskContext;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::execution::spill_file::SpillFile;
use datafusion::physical_plan::SpillManager;
use datafusion::physical_plan::metrics::{ExecutionPlanMetricsSet, SpillMetrics};
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt, stream};

use super::compact;

/// Batches, each with the number of its partition.
pub(crate) type Parts = Vec<(usize, RecordBatch)>;

/// The rows of each partition: those of its spill file, then those in memory.
pub(crate) struct StoredRows {
    files: Vec<Option<Arc<dyn SpillFile>>>,
    batches: Vec<Vec<RecordBatch>>,
    spills: SpillManager,
    _memory: MemoryReservation,
}

impl StoredRows {
    /// Stores all of `input`. `fits` is asked whether the rows in memory may keep so many bytes, which they have reserved.
    pub(crate) async fn collect(
        schema: SchemaRef,
        partitions: usize,
        mut input: BoxStream<'static, DataFusionResult<Parts>>,
        fits: impl Fn(usize) -> bool,
        context: &TaskContext,
    ) -> DataFusionResult<Self> {
        let metrics = SpillMetrics::new(&ExecutionPlanMetricsSet::new(), 0);
        let spills = SpillManager::new(context.runtime_env(), metrics, schema);
        let memory = MemoryConsumer::new("stored rows").register(context.memory_pool());
        let (mut batches, mut files) = (vec![Vec::new(); partitions], Vec::new());
        files.resize_with(partitions, || None);

        while let Some(parts) = input.try_next().await? {
            let (mut counter, mut bytes) = (RecordBatchMemoryCounter::new(), 0);
            for (partition, batch) in parts {
                bytes += counter.count_batch(&batch);
                batches[partition].push(batch);
            }
            if memory.try_grow(bytes).is_ok() && fits(memory.size()) {
                continue;
            }

            for (batches, file) in batches.iter_mut().zip(&mut files).filter(|(batches, _)| !batches.is_empty()) {
                let file = match file {
                    Some(file) => file,
                    None => file.insert(spills.create_in_progress_file("storing rows")?),
                };
                for batch in batches.drain(..) {
                    file.append_batch(&compact(&batch)?)?;
                }
            }
            memory.free();
        }

        let files = files.into_iter().map(|file| file.map_or(Ok(None), |mut file| file.finish()));
        Ok(Self { files: files.collect::<Result<_, _>>()?, batches, spills, _memory: memory })
    }

    pub(crate) fn partitions(&self) -> usize {
        self.batches.len()
    }

    /// The batches by partition, unless some are on disk.
    pub(crate) fn in_memory(&self) -> Option<&[Vec<RecordBatch>]> {
        self.files.iter().all(Option::is_none).then_some(&self.batches)
    }

    pub(crate) fn read(&self, partition: usize) -> BoxStream<'static, DataFusionResult<RecordBatch>> {
        let file = self.files[partition].clone().map(|file| self.spills.read_spill_as_stream_unbuffered(file, None));
        stream::iter(file).try_flatten().chain(stream::iter(self.batches[partition].clone()).map(Ok)).boxed()
    }
}
