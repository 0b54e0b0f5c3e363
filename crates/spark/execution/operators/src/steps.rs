//! Runs a chain of projections and filters: in smaller slices where a function's result would be too large, and on
//! several cores where there are few partitions. Rows keep their order; DataFusion's round-robin repartitioning would
//! reorder a topic's records.

use std::fmt;
use std::sync::Arc;

use andiron_functions::result_limit::{with_held_limit, with_result_limit};
use andiron_python::Task;
use andiron_values::limits::{RESULT_BYTES_SLICED, RESULT_SLICES};
use arrow::array::{RecordBatch, RecordBatchOptions};
use arrow::compute::filter_record_batch;
use arrow::datatypes::SchemaRef;
use datafusion_common::cast::as_boolean_array;
use datafusion_common::tree_node::TreeNodeRecursion;
use datafusion_common::{DataFusionError, Result as DataFusionResult, Statistics};
use datafusion_common_runtime::SpawnedTask;
use datafusion_execution::{SendableRecordBatchStream, TaskContext};
use datafusion_physical_expr::PhysicalExpr;
use datafusion_physical_plan::filter::FilterExec;
use datafusion_physical_plan::projection::ProjectionExec;
use datafusion_physical_plan::stream::{RecordBatchReceiverStreamBuilder, RecordBatchStreamAdapter};
use datafusion_physical_plan::{
    ChildStats, DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, StatisticsArgs,
};
use futures::{StreamExt, TryStreamExt};
use tokio::sync::mpsc;

use crate::coalesce::coalesced;
use crate::memory::{memory_bytes, pool_bytes, value_bytes_max};

type Plan = Arc<dyn ExecutionPlan>;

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
                let columns =
                    exprs.iter().map(|expr| andiron_functions::scalar::udf::to_array(&expr.evaluate(batch)?, rows));
                let options = RecordBatchOptions::new().with_row_count(Some(rows));
                let columns = columns.collect::<DataFusionResult<_>>()?;
                Ok(RecordBatch::try_new_with_options(Arc::clone(schema), columns, &options)?)
            }
            Self::Filter { predicate, columns, schema } => {
                let mask = predicate.evaluate(batch)?.into_array(rows)?;
                let kept = match columns {
                    Some(columns) => batch.project(columns)?,
                    None => batch.clone(),
                };
                let kept = filter_record_batch(&kept, as_boolean_array(&mask)?)?;
                let options = RecordBatchOptions::new().with_row_count(Some(kept.num_rows()));
                Ok(RecordBatch::try_new_with_options(Arc::clone(schema), kept.columns().to_vec(), &options)?)
            }
        }
    }
}

/// Whether [`StepsExec`] can run an operator.
pub fn is_step(plan: &dyn ExecutionPlan) -> bool {
    Step::of(plan).is_some()
}

/// The projections and filters at the top of a plan, in execution order, and their input.
pub fn split_steps(plan: Plan) -> (Vec<Plan>, Plan) {
    let (mut steps, mut input) = (Vec::new(), plan);
    while is_step(input.as_ref()) {
        let [below] = input.children()[..] else { break };
        let below = Arc::clone(below);
        steps.push(std::mem::replace(&mut input, below));
    }
    steps.reverse();
    (steps, input)
}

/// An iterator that lazily computes the results of the steps for one input batch.
struct Evaluation {
    steps: Arc<[Step]>,
    /// A stack of slices with the index of their next step. The earliest rows are on top.
    pending: Vec<(usize, RecordBatch)>,
    /// The limit for a function's result when there is only one row.
    row_bytes_max: usize,
    /// The task of the steps' Python functions, which another thread may evaluate.
    task: Option<Arc<Task>>,
}

impl Iterator for Evaluation {
    type Item = DataFusionResult<RecordBatch>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            let (index, batch) = self.pending.pop()?;
            let rows = batch.num_rows();
            if rows == 0 {
                continue;
            }
            let Some(step) = self.steps.get(index) else { return Some(Ok(batch)) };

            let limit = if rows > 1 { RESULT_BYTES_SLICED.min(self.row_bytes_max) } else { self.row_bytes_max };
            let apply = || match &self.task {
                Some(task) => task.enter(|| step.apply(&batch)),
                None => step.apply(&batch),
            };
            match with_result_limit(value_bytes_max(limit), || {
                with_held_limit(self.row_bytes_max.max(memory_bytes() / 2), apply)
            }) {
                (_, true) if rows > 1 => {
                    let length = rows.div_ceil(RESULT_SLICES);
                    let slices = (0..rows).step_by(length).map(|from| batch.slice(from, length.min(rows - from)));
                    self.pending.extend(slices.rev().map(|slice| (index, slice)));
                }
                (Ok(result), _) => self.pending.push((index + 1, result)),
                (Err(error), _) => return Some(Err(error)),
            }
        }
    }
}

/// Runs one projection or filter whose functions have state, which evaluating a batch again in slices would advance
/// twice.
pub(crate) fn execute_unsliced(
    plan: &dyn ExecutionPlan,
    partition: usize,
    context: Arc<TaskContext>,
) -> DataFusionResult<SendableRecordBatchStream> {
    let Some(step @ Step::Filter { .. }) = Step::of(plan) else { return plan.execute(partition, context) };
    let rows = plan.children()[0].execute(partition, Arc::clone(&context))?.map(move |batch| step.apply(&batch?));
    Ok(coalesced(Box::pin(RecordBatchStreamAdapter::new(plan.schema(), rows)), &context))
}

/// Runs the projections and filters below it.
pub struct StepsExec {
    /// The topmost operator of the chain.
    plan: Plan,
    /// The chain's operations in execution order, applied to batches from `input`.
    steps: Arc<[Step]>,
    input: Plan,
    /// The number of batches that are evaluated concurrently.
    width: usize,
}

impl StepsExec {
    pub fn new(plan: Plan, width: usize) -> Self {
        let (steps, input) = split_steps(Arc::clone(&plan));
        Self { plan, steps: steps.iter().filter_map(|step| Step::of(step.as_ref())).collect(), input, width }
    }

    /// The arguments of [`StepsExec::new`].
    pub(crate) fn parts(&self) -> (Plan, usize) {
        (Arc::clone(&self.plan), self.width)
    }

    /// Computes the first result of each input batch in a task of its own. It is usually the only one.
    fn in_parallel(
        &self,
        mut input: SendableRecordBatchStream,
        evaluate: impl Fn(RecordBatch) -> Evaluation + Send + 'static,
    ) -> SendableRecordBatchStream {
        let mut builder = RecordBatchReceiverStreamBuilder::new(self.schema(), 1);
        let (started, mut computed) = mpsc::channel(self.width);
        builder.spawn(async move {
            while let Some(batch) = input.next().await {
                let mut results = evaluate(batch?);
                let task = SpawnedTask::spawn(async move { results.next().into_iter().chain(results) });
                if started.send(task).await.is_err() {
                    break;
                }
            }
            Ok(())
        });

        let output = builder.tx();
        builder.spawn(async move {
            while let Some(task) = computed.recv().await {
                for result in task.join_unwind().await.map_err(|e| DataFusionError::External(Box::new(e)))? {
                    if output.send(Ok(result?)).await.is_err() {
                        return Ok(());
                    }
                }
            }
            Ok(())
        });
        builder.build()
    }
}

impl fmt::Debug for StepsExec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StepsExec").field("plan", &self.plan).field("width", &self.width).finish_non_exhaustive()
    }
}

impl DisplayAs for StepsExec {
    fn fmt_as(&self, _t: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "StepsExec: operators={}, batches={}", self.steps.len(), self.width)
    }
}

impl ExecutionPlan for StepsExec {
    fn name(&self) -> &str {
        "StepsExec"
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
        let input = self.input.execute(partition, Arc::clone(&context))?;
        let (steps, row_bytes_max) = (Arc::clone(&self.steps), pool_bytes(context.memory_pool().as_ref()));
        let task = Task::current();
        let evaluate = move |batch| Evaluation {
            steps: Arc::clone(&steps),
            pending: vec![(0, batch)],
            row_bytes_max,
            task: task.clone(),
        };

        let rows = if self.width > 1 {
            self.in_parallel(input, evaluate)
        } else {
            let rows = input.map_ok(move |batch| futures::stream::iter(evaluate(batch))).try_flatten();
            Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows))
        };
        let filters = self.steps.iter().any(|step| matches!(step, Step::Filter { .. }));
        Ok(if filters { coalesced(rows, &context) } else { rows })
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
