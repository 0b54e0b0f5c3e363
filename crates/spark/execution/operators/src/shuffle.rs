//! `repartition`: moves each row to one of a given number of partitions. As in Spark, the whole input is stored before
//! the first row is returned, so the partitions can be read in any order and each keeps the order of the input.

mod ranges;
mod remote;

use std::fmt;
use std::sync::{Arc, OnceLock};

use arrow::array::{AsArray, RecordBatch, RecordBatchOptions, UInt32Array};
use arrow::datatypes::Int32Type;
use datafusion_common::tree_node::TreeNodeRecursion;
use datafusion_common::{DataFusionError, Result as DataFusionResult};
use datafusion_execution::{SendableRecordBatchStream, TaskContext};
use datafusion_physical_expr::{EquivalenceProperties, PhysicalExpr, PhysicalSortExpr};
use datafusion_physical_plan::execution_plan::EmissionType;
use datafusion_physical_plan::repartition::BatchPartitioner;
use datafusion_physical_plan::stream::RecordBatchStreamAdapter;
use datafusion_physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, Partitioning, PlanProperties,
};
use futures::future::{BoxFuture, Shared};
use futures::{FutureExt, StreamExt, TryStreamExt, stream};

use self::ranges::Ranges;
use crate::coalesce::coalesced;
use crate::execute_in_order;
use crate::memory::pool_bytes;
use crate::operator::partitions_of;
use crate::stored::{Parts, StoredRows};

pub use remote::{by_number, split_by_input};

/// Splits a batch by the partitions of its rows.
type Splitter = Box<dyn FnMut(RecordBatch) -> DataFusionResult<Parts> + Send>;
type Stored = Shared<BoxFuture<'static, Result<Arc<StoredRows>, Arc<DataFusionError>>>>;

/// How the partition of a row is chosen.
#[derive(Clone)]
pub enum Target {
    InTurn,
    Number(Arc<dyn PhysicalExpr>),
    Range(Vec<PhysicalSortExpr>),
    /// As in DataFusion's repartitioning.
    Hash(Vec<Arc<dyn PhysicalExpr>>),
}

pub struct ShuffleExec {
    input: Arc<dyn ExecutionPlan>,

    target: Target,
    properties: Arc<PlanProperties>,
    /// One for the whole input, or one for each of its partitions; see [`split_by_input`].
    stored: Vec<OnceLock<Stored>>,
}

impl ShuffleExec {
    pub fn new(input: Arc<dyn ExecutionPlan>, partitions: usize, target: Target) -> Self {
        Self::in_parts(input, 1, partitions, target)
    }

    fn in_parts(input: Arc<dyn ExecutionPlan>, parts: usize, partitions: usize, target: Target) -> Self {
        let properties = PlanProperties::new(
            EquivalenceProperties::new(input.schema()),
            Partitioning::UnknownPartitioning(parts * partitions),
            EmissionType::Final,
            input.boundedness(),
        );
        Self { input, target, properties: Arc::new(properties), stored: vec![OnceLock::new(); parts] }
    }

    fn partitions(&self) -> usize {
        self.properties.output_partitioning().partition_count() / self.stored.len()
    }
}

async fn store(
    input: Arc<dyn ExecutionPlan>,
    part: Option<usize>,
    partitions: usize,
    target: Target,
    context: Arc<TaskContext>,
) -> DataFusionResult<StoredRows> {
    // The rest is for the operators that cannot spill.
    let pool = context.memory_pool();
    let fits = |bytes| part.map_or(bytes, |_| pool.reserved()) <= pool_bytes(pool.as_ref()) / 4;
    let input = part.map(|part| partitions_of(&input, vec![part])).unwrap_or(input);
    let (schema, mut rows) = (input.schema(), execute_in_order(input, Arc::clone(&context))?.boxed());
    let stored = |partitions, parts| StoredRows::collect(Arc::clone(&schema), partitions, parts, fits, &context);
    let mut dealt = part.unwrap_or(0);
    let whole;
    let mut splitter: Splitter = match target {
        Target::InTurn => Box::new(move |batch| {
            dealt += batch.num_rows();
            split(&batch, (dealt - batch.num_rows()..dealt).map(|row| row % partitions).collect())
        }),
        Target::Number(number) => Box::new(move |batch| {
            let numbers = number.evaluate(&batch)?.into_array(batch.num_rows())?;
            split(
                &batch,
                numbers.as_primitive::<Int32Type>().values().iter().map(|it| *it as usize % partitions).collect(),
            )
        }),
        Target::Range(order) => {
            whole = stored(1, rows.map_ok(|batch| vec![(0, batch)]).boxed()).await?;
            let ranges = Ranges::of(whole.read(0), &schema, order, partitions).await?;
            rows = whole.read(0);
            Box::new(move |batch| split(&batch, ranges.targets(&batch)?))
        }
        Target::Hash(keys) => {
            let mut partitioner = BatchPartitioner::new_hash_partitioner(keys, partitions, Default::default())?;
            Box::new(move |batch| partitioner.partition_iter(batch)?.collect())
        }
    };
    stored(partitions, rows.map(move |batch| batch.and_then(&mut splitter)).boxed()).await
}

fn split(batch: &RecordBatch, targets: Vec<usize>) -> DataFusionResult<Parts> {
    let mut rows = vec![Vec::new(); targets.iter().max().map_or(0, |last| last + 1)];
    targets.iter().zip(0u32..).for_each(|(target, row)| rows[*target].push(row));
    let columns = arrow::compute::take_arrays(batch.columns(), &UInt32Array::from(rows.concat()), None)?;
    let options = RecordBatchOptions::new().with_row_count(Some(targets.len()));
    let sorted = RecordBatch::try_new_with_options(batch.schema(), columns, &options)?;

    let (mut parts, mut start) = (Vec::new(), 0);
    for (target, rows) in rows.iter().enumerate().filter(|(_, rows)| !rows.is_empty()) {
        parts.push((target, sorted.slice(start, rows.len())));
        start += rows.len();
    }
    Ok(parts)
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
        let roots = match &self.target {
            Target::InTurn => Vec::new(),
            Target::Number(number) => vec![number],
            Target::Hash(keys) => keys.iter().collect(),
            Target::Range(order) => order.iter().map(|key| &key.expr).collect(),
        };
        datafusion_physical_plan::apply_expression_roots(roots, f)
    }

    fn with_new_children(
        self: Arc<Self>,
        mut children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> DataFusionResult<Arc<dyn ExecutionPlan>> {
        Ok(Arc::new(Self::in_parts(children.swap_remove(0), self.stored.len(), self.partitions(), self.target.clone())))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> DataFusionResult<SendableRecordBatchStream> {
        let (partition, part) = (partition / self.stored.len(), partition % self.stored.len());
        let stored = self.stored[part].get_or_init(|| {
            let (input, part) = (Arc::clone(&self.input), (self.stored.len() > 1).then_some(part));
            let stored = store(input, part, self.partitions(), self.target.clone(), Arc::clone(&context));
            stored.map(|stored| stored.map(Arc::new).map_err(Arc::new)).boxed().shared()
        });
        let rows =
            stream::once(stored.clone()).map_err(DataFusionError::Shared).map_ok(move |stored| stored.read(partition));
        Ok(coalesced(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows.try_flatten())), &context))
    }
}
