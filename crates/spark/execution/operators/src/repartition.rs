//! DataFusion's repartitioning spills to files. With several input partitions it can have several files open, and the
//! reader then waits for one while its rows are in another: the query would never end. The test of this defect is in
//! `planner/src/workarounds/tests.rs`.

use std::fmt;
use std::sync::{Arc, OnceLock};

use datafusion_common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion_common::{DataFusionError, Result};
use datafusion_execution::{SendableRecordBatchStream, TaskContext};
use datafusion_physical_expr::PhysicalExpr;
use datafusion_physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion_physical_plan::repartition::RepartitionExec;
use datafusion_physical_plan::stream::RecordBatchStreamAdapter;
use datafusion_physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties as _, PlanProperties,
};

use crate::operator::partitions_of;

type Plan = Arc<dyn ExecutionPlan>;

/// Each writer can have a spill file open for each output partition.
const WRITERS_MAX: usize = 8;

/// A repartitioning that reads several partitions in any order.
pub fn unordered_repartition(plan: &Plan) -> Option<&RepartitionExec> {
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
            let read = partitions_of(&self.input, (first..partitions).step_by(WRITERS_MAX).collect());
            RepartitionExec::try_new(Arc::new(CoalescePartitionsExec::new(read)), self.properties.partitioning.clone())
        };
        (0..partitions.min(WRITERS_MAX)).map(writer).collect()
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
