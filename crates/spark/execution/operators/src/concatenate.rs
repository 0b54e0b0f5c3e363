//! Concatenates partitions in order, for client results, limits, `first` and Spark's `coalesce`. DataFusion's own
//! operator interleaves batches in arrival order.

use std::fmt;
use std::sync::Arc;

use andiron_values::limits::{CONCATENATE_AHEAD_BATCHES, CONCATENATE_AHEAD_BYTES};
use arrow::array::RecordBatch;
use arrow::datatypes::SchemaRef;
use datafusion_common::tree_node::TreeNodeRecursion;
use datafusion_common::{Result as DataFusionResult, Statistics};
use datafusion_execution::{SendableRecordBatchStream, TaskContext};
use datafusion_physical_expr::PhysicalExpr;
use datafusion_physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion_physical_plan::stream::{RecordBatchReceiverStreamBuilder, RecordBatchStreamAdapter};
use datafusion_physical_plan::{
    ChildStats, DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, Partitioning, PlanProperties,
    StatisticsArgs, execute_stream,
};
use futures::StreamExt;
use tokio::sync::Semaphore;

use crate::codec::{Decoder, Encoder, NodeCodec, Plan};

/// Concatenates adjacent partitions down to a target count. All inputs run concurrently, each prefetching up to its
/// share of [`CONCATENATE_AHEAD_BYTES`].
#[derive(Debug)]
pub struct ConcatenateExec {
    input: Arc<dyn ExecutionPlan>,
    partitions: usize,
    properties: Arc<PlanProperties>,
}

impl ConcatenateExec {
    pub fn new(input: Arc<dyn ExecutionPlan>, partitions: usize) -> Self {
        let partitions = partitions.clamp(1, input.output_partitioning().partition_count().max(1));
        let mut equivalences = input.equivalence_properties().clone();
        equivalences.clear_orderings();
        equivalences.clear_per_partition_constants();
        let properties = PlanProperties::new(
            equivalences,
            Partitioning::UnknownPartitioning(partitions),
            input.pipeline_behavior(),
            input.boundedness(),
        );
        Self { input, partitions, properties: Arc::new(properties) }
    }
}

/// The input of an operator that only merges partitions.
pub fn merged_input(node: &Plan) -> Option<&Plan> {
    let only_merges = node.is::<ConcatenateExec>() || (node.is::<CoalescePartitionsExec>() && node.fetch().is_none());
    only_merges.then(|| node.children()[0])
}

/// Runs a plan, and returns its rows partition after partition.
pub fn execute_in_order(
    mut plan: Arc<dyn ExecutionPlan>,
    context: Arc<TaskContext>,
) -> DataFusionResult<SendableRecordBatchStream> {
    if plan.output_partitioning().partition_count() > 1 {
        plan = Arc::new(ConcatenateExec::new(plan, 1));
    }
    execute_stream(plan, context)
}

impl DisplayAs for ConcatenateExec {
    fn fmt_as(&self, _t: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ConcatenateExec: partitions={}", self.partitions)
    }
}

impl ExecutionPlan for ConcatenateExec {
    fn name(&self) -> &str {
        "ConcatenateExec"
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
        _f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> DataFusionResult<TreeNodeRecursion>,
    ) -> DataFusionResult<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(
        self: Arc<Self>,
        mut children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> DataFusionResult<Arc<dyn ExecutionPlan>> {
        Ok(Arc::new(Self::new(children.swap_remove(0), self.partitions)))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> DataFusionResult<SendableRecordBatchStream> {
        let inputs = self.input.output_partitioning().partition_count();
        let (from, to) = (partition * inputs / self.partitions, (partition + 1) * inputs / self.partitions);
        if to - from == 1 {
            return self.input.execute(from, context);
        }

        let bytes = CONCATENATE_AHEAD_BYTES / (to - from).max(1);
        let streams = (from..to).map(|number| {
            let (input, context) = (Arc::clone(&self.input), Arc::clone(&context));
            ahead(self.schema(), bytes, move || input.execute(number, context))
        });
        let rows = futures::stream::iter(streams.collect::<Vec<_>>()).flatten();
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows)))
    }

    fn child_stats_requests(&self, _partition: Option<usize>) -> Vec<ChildStats> {
        vec![ChildStats::At(None)]
    }

    fn statistics_from_inputs(
        &self,
        inputs: &[Arc<Statistics>],
        arguments: &StatisticsArgs,
    ) -> DataFusionResult<Arc<Statistics>> {
        match inputs {
            [all] if self.partitions == 1 || arguments.partition().is_none() => Ok(Arc::clone(all)),
            _ => Ok(Arc::new(Statistics::new_unknown(&self.schema()))),
        }
    }
}

/// The semaphore permits for a batch: its size, capped at the partition's prefetch budget.
fn permits_for(batch: &RecordBatch, bytes: usize) -> u32 {
    u32::try_from(batch.get_array_memory_size().clamp(1, bytes.max(1))).unwrap_or(u32::MAX)
}

/// Runs a stream in its own task, prefetching up to `bytes`.
pub fn ahead(
    schema: SchemaRef,
    bytes: usize,
    open: impl FnOnce() -> DataFusionResult<SendableRecordBatchStream> + Send + 'static,
) -> SendableRecordBatchStream {
    let budget = Arc::new(Semaphore::new(bytes.max(1)));
    let producer_budget = Arc::clone(&budget);
    let mut builder = RecordBatchReceiverStreamBuilder::new(Arc::clone(&schema), CONCATENATE_AHEAD_BATCHES);
    let out = builder.tx();

    builder.spawn(async move {
        let mut rows = open()?;
        while let Some(batch) = rows.next().await {
            let batch = batch?;
            if let Ok(permit) = producer_budget.acquire_many(permits_for(&batch, bytes)).await {
                // The reader returns the permits when it receives the batch.
                permit.forget();
            }
            if out.send(Ok(batch)).await.is_err() {
                break;
            }
        }
        Ok(())
    });

    let rows = builder.build().inspect(move |batch| {
        if let Ok(batch) = batch {
            budget.add_permits(permits_for(batch, bytes) as usize);
        }
    });
    Box::pin(RecordBatchStreamAdapter::new(schema, rows))
}

impl NodeCodec for ConcatenateExec {
    type Node = Self;
    type Spec = usize;

    fn encode(node: &Self, _: &Encoder<'_>) -> DataFusionResult<Self::Spec> {
        Ok(node.partitions)
    }

    fn decode(partitions: Self::Spec, mut inputs: Vec<Plan>, _: &Decoder<'_>) -> DataFusionResult<Plan> {
        Ok(Arc::new(Self::new(inputs.swap_remove(0), partitions)))
    }
}
