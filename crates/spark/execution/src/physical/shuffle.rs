//! `repartition`: moves each row to one of a given number of partitions. As in Spark, the whole input is stored before
//! the first row is returned, so the partitions can be read in any order and each keeps the order of the input.

use std::fmt;
use std::sync::{Arc, OnceLock};

use arrow::array::{AsArray, RecordBatch, RecordBatchOptions, UInt32Array};
use arrow::datatypes::Int32Type;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{DataFusionError, Result as DataFusionResult};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::{EquivalenceProperties, PhysicalExpr};
use datafusion::physical_plan::execution_plan::EmissionType;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, Partitioning, PlanProperties,
};
use futures::future::{BoxFuture, Shared};
use futures::{FutureExt, StreamExt, TryStreamExt, stream};

use super::coalesce::coalesced;
use super::execute_in_order;
use super::stored::{Parts, StoredRows};
use crate::memory::pool_bytes;

type Stored = Shared<BoxFuture<'static, Result<Arc<StoredRows>, Arc<DataFusionError>>>>;

pub(super) struct ShuffleExec {
    input: Arc<dyn ExecutionPlan>,
    /// The number of each row's partition. Without it, the rows are dealt out in turn.
    target: Option<Arc<dyn PhysicalExpr>>,
    properties: Arc<PlanProperties>,
    stored: OnceLock<Stored>,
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
) -> DataFusionResult<StoredRows> {
    let (schema, mut dealt) = (input.schema(), 0);
    let parts = execute_in_order(input, Arc::clone(&context))?.map(move |batch| {
        let batch = batch?;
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
        split(&batch, &targets)
    });
    // The rest is for the operators that cannot spill.
    let bytes_max = pool_bytes(context.memory_pool().as_ref()) / 4;
    StoredRows::collect(schema, partitions, parts.boxed(), |bytes| bytes <= bytes_max, &context).await
}

/// Splits a batch by the partitions of its rows.
fn split(batch: &RecordBatch, targets: &[usize]) -> DataFusionResult<Parts> {
    let mut order: Vec<u32> = (0..batch.num_rows() as u32).collect();
    order.sort_by_key(|row| targets[*row as usize]);
    let columns = arrow::compute::take_arrays(batch.columns(), &UInt32Array::from(order.clone()), None)?;
    let options = RecordBatchOptions::new().with_row_count(Some(order.len()));
    let sorted = RecordBatch::try_new_with_options(batch.schema(), columns, &options)?;

    let (mut parts, mut start) = (Vec::new(), 0);
    for rows in order.chunk_by(|a, b| targets[*a as usize] == targets[*b as usize]) {
        parts.push((targets[rows[0] as usize], sorted.slice(start, rows.len())));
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
        let rows =
            stream::once(stored.clone()).map_err(DataFusionError::Shared).map_ok(move |stored| stored.read(partition));
        Ok(coalesced(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows.try_flatten())), &context))
    }
}
