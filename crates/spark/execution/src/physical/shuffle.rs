//! `repartition`: moves each row to one of a given number of partitions. As in Spark, the whole input is stored before
//! the first row is returned, so the partitions can be read in any order and each keeps the order of the input.

use std::fmt;
use std::sync::{Arc, OnceLock};

use arrow::array::{AsArray, RecordBatch, RecordBatchOptions, UInt32Array};
use arrow::datatypes::Int32Type;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::utils::memory::RecordBatchMemoryCounter;
use datafusion::common::{DataFusionError, Result as DataFusionResult};
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::execution::spill_file::SpillFile;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::{EquivalenceProperties, PhysicalExpr};
use datafusion::physical_plan::execution_plan::EmissionType;
use datafusion::physical_plan::metrics::{ExecutionPlanMetricsSet, SpillMetrics};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, Partitioning, PlanProperties, SpillManager,
};
use futures::future::{BoxFuture, Shared};
use futures::{FutureExt, StreamExt, TryStreamExt, stream};

use super::coalesce::coalesced;
use super::{compact, execute_in_order};
use crate::memory::pool_bytes;

type Stored = Shared<BoxFuture<'static, Result<Arc<Shuffled>, Arc<DataFusionError>>>>;

pub(super) struct ShuffleExec {
    input: Arc<dyn ExecutionPlan>,
    /// The number of each row's partition. Without it, the rows are dealt out in turn.
    target: Option<Arc<dyn PhysicalExpr>>,
    properties: Arc<PlanProperties>,
    stored: OnceLock<Stored>,
}

/// The rows of each partition: those of its spill file, then those in memory.
struct Shuffled {
    files: Vec<Option<Arc<dyn SpillFile>>>,
    batches: Vec<Vec<RecordBatch>>,
    spills: SpillManager,
    _memory: MemoryReservation,
}

impl ShuffleExec {
    pub(super) fn new(input: Arc<dyn ExecutionPlan>, partitions: usize, target: Option<Arc<dyn PhysicalExpr>>) -> Self {
        let properties = PlanProperties::new(
            EquivalenceProperties::new(input.schema()),
            Partitioning::UnknownPartitioning(partitions),
            EmissionType::Final,
            input.boundedness(),
        );
        Self { input, target, properties: Arc::new(properties), stored: OnceLock::new() }
    }

    fn partitions(&self) -> usize {
        self.properties.output_partitioning().partition_count()
    }
}

async fn store(
    input: Arc<dyn ExecutionPlan>,
    partitions: usize,
    target: Option<Arc<dyn PhysicalExpr>>,
    context: Arc<TaskContext>,
) -> DataFusionResult<Shuffled> {
    let metrics = SpillMetrics::new(&ExecutionPlanMetricsSet::new(), 0);
    let spills = SpillManager::new(context.runtime_env(), metrics, input.schema());
    let memory = MemoryConsumer::new("repartition").register(context.memory_pool());
    // The rest is for the operators that cannot spill.
    let bytes_max = pool_bytes(context.memory_pool().as_ref()) / 4;
    let (mut batches, mut files) = (vec![Vec::new(); partitions], Vec::new());
    files.resize_with(partitions, || None);

    let (mut rows, mut dealt) = (execute_in_order(input, context)?, 0);
    while let Some(batch) = rows.try_next().await? {
        let targets: Vec<usize> = match &target {
            Some(target) => {
                let numbers = target.evaluate(&batch)?.into_array(batch.num_rows())?;
                numbers
                    .as_primitive::<Int32Type>()
                    .values()
                    .iter()
                    .map(|number| *number as usize % partitions)
                    .collect()
            }
            None => (dealt..dealt + batch.num_rows()).map(|row| row % partitions).collect(),
        };
        dealt += batch.num_rows();
        let bytes = split(&batch, &targets, &mut batches)?;
        if memory.size() + bytes <= bytes_max && memory.try_grow(bytes).is_ok() {
            continue;
        }

        for (batches, file) in batches.iter_mut().zip(&mut files).filter(|(batches, _)| !batches.is_empty()) {
            let file = match file {
                Some(file) => file,
                None => file.insert(spills.create_in_progress_file("repartitioning")?),
            };
            for batch in batches.drain(..) {
                file.append_batch(&compact(&batch)?)?;
            }
        }
        memory.free();
    }

    let files = files.into_iter().map(|file| file.map_or(Ok(None), |mut file| file.finish()));
    Ok(Shuffled { files: files.collect::<Result<_, _>>()?, batches, spills, _memory: memory })
}

/// Appends the rows of a batch to their partitions, and returns the bytes that this keeps in memory.
fn split(batch: &RecordBatch, targets: &[usize], partitions: &mut [Vec<RecordBatch>]) -> DataFusionResult<usize> {
    let mut order: Vec<u32> = (0..batch.num_rows() as u32).collect();
    order.sort_by_key(|row| targets[*row as usize]);
    let columns = arrow::compute::take_arrays(batch.columns(), &UInt32Array::from(order.clone()), None)?;
    let options = RecordBatchOptions::new().with_row_count(Some(order.len()));
    let sorted = RecordBatch::try_new_with_options(batch.schema(), columns, &options)?;

    let mut start = 0;
    for rows in order.chunk_by(|a, b| targets[*a as usize] == targets[*b as usize]) {
        partitions[targets[rows[0] as usize]].push(sorted.slice(start, rows.len()));
        start += rows.len();
    }
    Ok(RecordBatchMemoryCounter::new().count_batch(&sorted))
}

impl fmt::Debug for ShuffleExec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.fmt_as(DisplayFormatType::Default, f)
    }
}

impl DisplayAs for ShuffleExec {
    fn fmt_as(&self, _t: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ShuffleExec: partitions={}", self.partitions())
    }
}

impl ExecutionPlan for ShuffleExec {
    fn name(&self) -> &str {
        "ShuffleExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.input]
    }

    fn benefits_from_input_partitioning(&self) -> Vec<bool> {
        vec![false]
    }

    fn apply_expressions(
        &self,
        f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> DataFusionResult<TreeNodeRecursion>,
    ) -> DataFusionResult<TreeNodeRecursion> {
        datafusion::physical_plan::apply_expression_roots(self.target.iter(), f)
    }

    fn with_new_children(
        self: Arc<Self>,
        mut children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> DataFusionResult<Arc<dyn ExecutionPlan>> {
        Ok(Arc::new(Self::new(children.swap_remove(0), self.partitions(), self.target.clone())))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> DataFusionResult<SendableRecordBatchStream> {
        let stored = self.stored.get_or_init(|| {
            let stored = store(Arc::clone(&self.input), self.partitions(), self.target.clone(), Arc::clone(&context));
            stored.map(|stored| stored.map(Arc::new).map_err(Arc::new)).boxed().shared()
        });
        let rows = stream::once(stored.clone()).map(move |stored| {
            let stored = stored.map_err(DataFusionError::Shared)?;
            let file =
                stored.files[partition].clone().map(|file| stored.spills.read_spill_as_stream_unbuffered(file, None));
            let in_memory = stream::iter(stored.batches[partition].clone()).map(Ok);
            Ok::<_, DataFusionError>(stream::iter(file).try_flatten().chain(in_memory))
        });
        Ok(coalesced(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows.try_flatten())), &context))
    }
}
