//! Runs one partition's projections and filters on several cores, preserving row order. DataFusion's round-robin repartitioning
//! would reorder a topic's records.

use std::fmt;
use std::sync::Arc;

use arrow::array::{RecordBatch, RecordBatchOptions};
use arrow::compute::{BatchCoalescer, filter_record_batch};
use arrow::datatypes::SchemaRef;
use datafusion::common::cast::as_boolean_array;
use datafusion::common::runtime::SpawnedTask;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{DataFusionError, Result as DataFusionResult, Statistics};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::stream::RecordBatchReceiverStreamBuilder;
use datafusion::physical_plan::{
    ChildStats, DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, StatisticsArgs,
};
use futures::StreamExt;
use tokio::sync::mpsc;

use crate::limits::BATCH_ROWS;

/// An operation applied to each batch independently.
enum Step {
    Project { exprs: Vec<Arc<dyn PhysicalExpr>>, schema: SchemaRef },
    Filter { predicate: Arc<dyn PhysicalExpr>, columns: Option<Vec<usize>>, schema: SchemaRef },
}

impl Step {
    /// Converts a projection, or a filter without a limit; `None` for other operators.
    fn of(plan: &dyn ExecutionPlan) -> Option<Self> {
        if let Some(projection) = plan.downcast_ref::<ProjectionExec>() {
            let exprs = projection.expr().iter().map(|projected| Arc::clone(&projected.expr)).collect();
            return Some(Self::Project { exprs, schema: plan.schema() });
        }
        let filter = plan.downcast_ref::<FilterExec>().filter(|_| plan.fetch().is_none())?;
        let columns = filter.projection().as_ref().map(|columns| columns.to_vec());
        Some(Self::Filter { predicate: Arc::clone(filter.predicate()), columns, schema: plan.schema() })
    }

    fn apply(&self, batch: &RecordBatch) -> DataFusionResult<RecordBatch> {
        let rows = batch.num_rows();
        match self {
            Self::Project { exprs, schema } => {
                let columns = exprs.iter().map(|expr| expr.evaluate(batch)?.into_array(rows));
                let options = RecordBatchOptions::new().with_row_count(Some(rows));
                let columns = columns.collect::<DataFusionResult<_>>()?;
                Ok(RecordBatch::try_new_with_options(Arc::clone(schema), columns, &options)?)
            }
            Self::Filter { predicate, columns, schema } => {
                let wanted = predicate.evaluate(batch)?.into_array(rows)?;
                let kept = match columns {
                    Some(columns) => batch.project(columns)?,
                    None => batch.clone(),
                };
                let kept = filter_record_batch(&kept, as_boolean_array(&wanted)?)?;
                let options = RecordBatchOptions::new().with_row_count(Some(kept.num_rows()));
                Ok(RecordBatch::try_new_with_options(Arc::clone(schema), kept.columns().to_vec(), &options)?)
            }
        }
    }
}

/// Whether [`ParallelExec`] can run an operator.
pub(super) fn is_step(plan: &dyn ExecutionPlan) -> bool {
    Step::of(plan).is_some()
}

/// Runs the projections and filters below it on several batches at once.
pub(super) struct ParallelExec {
    /// The topmost operator of the chain.
    plan: Arc<dyn ExecutionPlan>,
    /// The chain's operations in execution order, applied to batches from `input`.
    steps: Arc<[Step]>,
    input: Arc<dyn ExecutionPlan>,
    /// The capacity of the queue of in-flight batches.
    width: usize,
}

impl ParallelExec {
    pub(super) fn new(plan: Arc<dyn ExecutionPlan>, width: usize) -> Self {
        let (mut steps, mut input) = (Vec::new(), Arc::clone(&plan));
        while let Some(step) = Step::of(input.as_ref()) {
            steps.push(step);
            let [below] = input.children()[..] else { break };
            let below = Arc::clone(below);
            input = below;
        }
        steps.reverse();
        Self { plan, steps: steps.into(), input, width }
    }
}

impl fmt::Debug for ParallelExec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ParallelExec").field("plan", &self.plan).field("width", &self.width).finish_non_exhaustive()
    }
}

impl DisplayAs for ParallelExec {
    fn fmt_as(&self, _t: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ParallelExec: operators={}, batches={}", self.steps.len(), self.width)
    }
}

impl ExecutionPlan for ParallelExec {
    fn name(&self) -> &str {
        "ParallelExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.plan.properties()
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.plan]
    }

    fn maintains_input_order(&self) -> Vec<bool> {
        vec![true]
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
        Ok(Arc::new(Self::new(children.swap_remove(0), self.width)))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> DataFusionResult<SendableRecordBatchStream> {
        let mut input = self.input.execute(partition, context)?;
        let mut builder = RecordBatchReceiverStreamBuilder::new(self.schema(), 1);
        let (started, computed) = mpsc::channel(self.width);
        let steps = Arc::clone(&self.steps);
        builder.spawn(async move {
            while let Some(batch) = input.next().await {
                let (batch, steps) = (batch?, Arc::clone(&steps));
                let task =
                    SpawnedTask::spawn(async move { steps.iter().try_fold(batch, |batch, step| step.apply(&batch)) });
                if started.send(task).await.is_err() {
                    break;
                }
            }
            Ok(())
        });
        let filters = self.steps.iter().any(|step| matches!(step, Step::Filter { .. }));
        let out = Out { to: builder.tx(), small: Small::new(self.schema(), filters) };
        builder.spawn(out.run(computed));
        Ok(builder.build())
    }

    fn child_stats_requests(&self, partition: Option<usize>) -> Vec<ChildStats> {
        vec![ChildStats::At(partition)]
    }

    fn statistics_from_inputs(
        &self,
        inputs: &[Arc<Statistics>],
        _arguments: &StatisticsArgs,
    ) -> DataFusionResult<Arc<Statistics>> {
        Ok(inputs.first().map_or_else(|| Arc::new(Statistics::new_unknown(&self.schema())), Arc::clone))
    }
}

/// Coalesces the small batches that a filter produces.
struct Small(Option<BatchCoalescer>);

impl Small {
    fn new(schema: SchemaRef, filters: bool) -> Self {
        // Batches without columns carry only a row count and need no coalescing.
        let wanted = filters && !schema.fields().is_empty();
        Self(
            wanted.then(|| {
                BatchCoalescer::new(schema, BATCH_ROWS).with_biggest_coalesce_batch_size(Some(BATCH_ROWS / 2))
            }),
        )
    }
}

type Computed = SpawnedTask<DataFusionResult<RecordBatch>>;

/// Emits batches in input order.
struct Out {
    to: mpsc::Sender<DataFusionResult<RecordBatch>>,
    small: Small,
}

impl Out {
    async fn run(mut self, mut computed: mpsc::Receiver<Computed>) -> DataFusionResult<()> {
        while let Some(task) = computed.recv().await {
            let batch = task.join_unwind().await.map_err(|e| DataFusionError::External(Box::new(e)))??;
            let Some(coalescer) = &mut self.small.0 else {
                if self.to.send(Ok(batch)).await.is_err() {
                    return Ok(());
                }
                continue;
            };
            coalescer.push_batch(batch)?;
            while let Some(batch) = coalescer.next_completed_batch() {
                if self.to.send(Ok(batch)).await.is_err() {
                    return Ok(());
                }
            }
        }
        if let Some(coalescer) = &mut self.small.0 {
            coalescer.finish_buffered_batch()?;
            while let Some(batch) = coalescer.next_completed_batch() {
                if self.to.send(Ok(batch)).await.is_err() {
                    return Ok(());
                }
            }
        }
        Ok(())
    }
}
