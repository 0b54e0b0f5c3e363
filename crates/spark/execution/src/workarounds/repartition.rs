//! DataFusion's repartitioning spills to files. With several input partitions it can have several files open, and the
//! reader then waits for one while its rows are in another: the query would never end.

use std::fmt;
use std::sync::{Arc, OnceLock};

use arrow::datatypes::SchemaRef;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{DataFusionError, Result};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::streaming::{PartitionStream, StreamingTableExec};
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties as _, PlanProperties,
};
use futures::TryStreamExt as _;

type Plan = Arc<dyn ExecutionPlan>;

/// Each writer can have a spill file open for each output partition.
const WRITERS_MAX: usize = 8;

/// A repartitioning that reads several partitions in any order.
pub(crate) fn unordered_repartition(plan: &Plan) -> Option<&RepartitionExec> {
    let repartition = plan.downcast_ref::<RepartitionExec>().filter(|repartition| !repartition.preserve_order())?;
    (repartition.input().output_partitioning().partition_count() > 1).then_some(repartition)
}

/// Runs several of DataFusion's operators, the writers, each over one stream of rows, and merges their outputs.
#[derive(Debug)]
pub(crate) struct ParallelRepartitionExec {
    input: Plan,
    properties: Arc<PlanProperties>,
    writers: OnceLock<Result<Vec<RepartitionExec>, Arc<DataFusionError>>>,
}

impl ParallelRepartitionExec {
    pub(crate) fn replace(plan: Plan) -> Result<Transformed<Plan>> {
        Ok(unordered_repartition(&plan).map(Self::like).map_or(Transformed::no(plan), Transformed::yes))
    }

    fn like(repartition: &RepartitionExec) -> Plan {
        let (input, properties) = (Arc::clone(repartition.input()), Arc::clone(repartition.properties()));
        Arc::new(Self { input, properties, writers: OnceLock::new() })
    }

    fn writers(&self) -> Result<Vec<RepartitionExec>> {
        let partitions = self.input.output_partitioning().partition_count();
        let writer = |first: usize| {
            let partition = |number| Arc::new(Partition(Arc::clone(&self.input), self.schema(), number)) as _;
            let read = (first..partitions).step_by(WRITERS_MAX).map(partition).collect();
            let read = Arc::new(StreamingTableExec::try_new(self.schema(), read, None, Vec::new(), false, None)?);
            RepartitionExec::try_new(Arc::new(CoalescePartitionsExec::new(read)), self.properties.partitioning.clone())
        };
        (0..partitions.min(WRITERS_MAX)).map(writer).collect()
    }
}

/// A plan, its schema, and the number of one of its partitions.
#[derive(Debug)]
struct Partition(Plan, SchemaRef, usize);

impl PartitionStream for Partition {
    fn schema(&self) -> &SchemaRef {
        &self.1
    }

    fn execute(&self, context: Arc<TaskContext>) -> SendableRecordBatchStream {
        let rows = futures::stream::iter([self.0.execute(self.2, context)]).try_flatten();
        Box::pin(RecordBatchStreamAdapter::new(Arc::clone(&self.1), rows))
    }
}

impl DisplayAs for ParallelRepartitionExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ParallelRepartitionExec: partitioning={}", self.properties.partitioning)
    }
}

impl ExecutionPlan for ParallelRepartitionExec {
    fn name(&self) -> &str {
        "ParallelRepartitionExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Plan> {
        vec![&self.input]
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(self: Arc<Self>, mut children: Vec<Plan>) -> Result<Plan> {
        Ok(Self::like(&RepartitionExec::try_new(children.swap_remove(0), self.properties.partitioning.clone())?))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let writers = self.writers.get_or_init(|| self.writers().map_err(Arc::new));
        let writers = writers.as_ref().map_err(|error| DataFusionError::Shared(Arc::clone(error)))?;

        let outputs = writers.iter().map(|writer| writer.execute(partition, Arc::clone(&context)));
        let rows = futures::stream::select_all(outputs.collect::<Result<Vec<_>>>()?);
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows)))
    }
}
