//! Bounds batches by bytes. DataFusion's operators know only a number of rows, which is too large for records of a
//! megabyte.
//!
//! | operator | how it is bounded |
//! | --- | --- |
//! | filter, projection | [`StepsExec`] runs it |
//! | repartitioning | it merges no batches; [`coalesced`] does afterwards |
//! | parquet scan, and all above it | the query's batch size follows the files' footers |
//! | join | its batch size follows the first batch of its probe side |
//! | merge of sorted partitions | its batch size follows the first batch of each partition |

use std::cmp::Reverse;
use std::fmt;
use std::sync::Arc;

use andiron_traversal::Traverse as _;
use andiron_values::limits::{BATCH_BYTES, BATCH_ROWS, PARQUET_FOOTERS_SAMPLED};
use datafusion_common::tree_node::TreeNodeRecursion;
use datafusion_common::{DataFusionError, Result as DataFusionResult};
use datafusion_common_runtime::SpawnedTask;
use datafusion_datasource::file_scan_config::FileScanConfig;
use datafusion_execution::{SendableRecordBatchStream, TaskContext};
use datafusion_physical_expr::PhysicalExpr;
use datafusion_physical_plan::joins::{HashJoinExec, NestedLoopJoinExec};
use datafusion_physical_plan::repartition::RepartitionExec;
use datafusion_physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use datafusion_physical_plan::stream::RecordBatchStreamAdapter;
use datafusion_physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, replace_children_if_necessary,
};
use futures::future::{BoxFuture, try_join_all};
use futures::{StreamExt as _, TryStreamExt as _};
use parking_lot::Mutex;

use crate::coalesce::coalesced;
use crate::compact::used_bytes;
use crate::grouping::GroupingExec;
use crate::memory::{pool_bytes, sort_batch_bytes};
use crate::operator::{lazy, partition_count, with_children};
use crate::parquet_scan::{footer, parquet_scan, with_flat_reader};
use crate::python_task::{PythonTaskExec, calls_python};
use crate::repartition::ParallelRepartitionExec;
use crate::sort::LargeSortExec;
use crate::steps::{StepsExec, is_step, split_steps};

type Plan = Arc<dyn ExecutionPlan>;

/// Rewrites an optimized plan so that its batches are bounded by bytes.
pub fn bound_batches(plan: Plan) -> BoxFuture<'static, DataFusionResult<Plan>> {
    Box::pin(async move {
        let mut scans = Vec::new();
        plan.apply(|node| {
            scans.extend(parquet_scan(node).map(|(scan, _)| scan.clone()));
            Ok(TreeNodeRecursion::Continue)
        })?;
        let mut rows = BATCH_ROWS;
        for scan in scans {
            rows = rows.min(rows_for(parquet_row_bytes(&scan).await?, BATCH_BYTES));
        }

        bound_to(plan, rows, 1)
    })
}

/// `width` is that of the [`StepsExec`] that are added.
pub(crate) fn bound_to(plan: Plan, rows: usize, width: usize) -> DataFusionResult<Plan> {
    let plan = bound(plan, width)?;
    Ok(if rows < BATCH_ROWS { BatchSizeExec::around(plan, Role::Query(rows)) } else { plan })
}

fn bound(plan: Plan, default_width: usize) -> DataFusionResult<Plan> {
    let (plan, width) = match plan.downcast_ref::<StepsExec>() {
        Some(steps) => steps.parts(),
        None => (plan, default_width),
    };
    if is_step(plan.as_ref()) {
        let (steps, input) = split_steps(plan);
        let has_python = steps.iter().any(calls_python);
        let rebuilt = |below, step| replace_children_if_necessary(step, vec![below]);
        let plan: Plan =
            Arc::new(StepsExec::new(steps.into_iter().try_fold(bound(input, default_width)?, rebuilt)?, width));
        return Ok(if has_python { Arc::new(PythonTaskExec(plan)) } else { plan });
    }

    let has_python = calls_python(&plan);
    let plan = with_flat_reader(plan);
    let plan = bound_operator(plan, default_width)?;
    Ok(if has_python { Arc::new(PythonTaskExec(plan)) } else { plan })
}

/// Bounds an operator other than a projection or filter, and its inputs.
fn bound_operator(plan: Plan, width: usize) -> DataFusionResult<Plan> {
    let is_join = plan.is::<HashJoinExec>() || plan.is::<NestedLoopJoinExec>();
    // A file that is opened before the build side is complete would miss the join's dynamic filter.
    let is_sampled = is_join && !plan.children()[1].exists(|node| Ok(parquet_scan(node).is_some()))?;
    let plan = with_children(plan, |input| bound(input, width))?;
    let is_repartition = plan.is::<ParallelRepartitionExec>()
        || plan.downcast_ref::<RepartitionExec>().is_some_and(|repartition| !repartition.preserve_order());
    let role = if is_sampled {
        Role::Join
    } else if is_repartition {
        Role::Repartition
    } else if plan.is::<SortPreservingMergeExec>() {
        Role::Merge
    } else {
        return Ok(GroupingExec::around(LargeSortExec::replace(plan)?.data));
    };
    let plan = with_children(plan, |input| Ok(BatchSizeExec::around(input, Role::Input)))?;
    Ok(BatchSizeExec::around(plan, role))
}

/// The number of rows of this size that fill a batch.
pub(crate) fn rows_for(row_bytes: usize, batch_bytes: usize) -> usize {
    (batch_bytes / row_bytes.max(1)).clamp(1, BATCH_ROWS)
}

/// The greatest mean row size of a row group, in the scan's largest files.
async fn parquet_row_bytes(scan: &FileScanConfig) -> DataFusionResult<usize> {
    let is_fixed = |field: &Arc<arrow::datatypes::Field>| field.data_type().is_primitive();
    if scan.projected_schema()?.fields().iter().all(is_fixed) {
        return Ok(0);
    }

    let mut files: Vec<_> = scan.file_groups.iter().flat_map(|group| group.iter()).collect();
    files.sort_by_key(|file| (Reverse(file.object_meta.size), &file.object_meta.location));
    files.dedup_by_key(|file| &file.object_meta.location);

    let footers: Vec<_> = files.into_iter().take(PARQUET_FOOTERS_SAMPLED).map(|file| footer(scan, file)).collect();
    let footers = futures::future::join_all(footers).await;
    let groups = footers.iter().flatten().flat_map(|footer| footer.row_groups());
    let row_bytes = groups.map(|group| group.total_byte_size() / group.num_rows().max(1)).max().unwrap_or(0);
    Ok(usize::try_from(row_bytes).unwrap_or(0))
}

/// Reads the first batch of a stream. Returns the number of such rows that fill a batch of `batch_bytes`, and the complete
/// stream.
pub(crate) async fn sample(
    mut rows: SendableRecordBatchStream,
    batch_bytes: usize,
) -> DataFusionResult<(usize, SendableRecordBatchStream)> {
    let schema = rows.schema();
    let Some(first) = rows.try_next().await? else {
        return Ok((BATCH_ROWS, Box::pin(RecordBatchStreamAdapter::new(schema, futures::stream::empty()))));
    };
    let row_bytes = used_bytes(&first) / first.num_rows().max(1);
    let rows = futures::stream::iter([Ok(first)]).chain(rows);
    Ok((rows_for(row_bytes, batch_bytes), Box::pin(RecordBatchStreamAdapter::new(schema, rows))))
}

/// A context for one operator with another batch size.
pub(crate) fn with_batch_size(context: &TaskContext, rows: usize) -> Arc<TaskContext> {
    let config = context.session_config().clone().with_batch_size(rows);
    Arc::new(TaskContext::default().with_session_config(config).with_runtime(context.runtime_env()))
}

fn with_batch_size_up_to(context: Arc<TaskContext>, rows: usize) -> Arc<TaskContext> {
    if rows < context.session_config().batch_size() { with_batch_size(&context, rows) } else { context }
}

#[derive(Debug, Clone, Copy)]
enum Role {
    /// Sets the batch size of a whole plan.
    Query(usize),
    Repartition,
    Join,
    Merge,
    /// An input of one of those three. It runs in the context that their wrapper received.
    Input,
}

/// Runs an operator with another batch size.
pub(crate) struct BatchSizeExec {
    plan: Plan,
    role: Role,
    handoff: Mutex<Handoff>,
}

/// State that the `BatchSizeExec` above an operator passes to the one below it.
#[derive(Default)]
struct Handoff {
    context: Option<Arc<TaskContext>>,
    /// Partitions that were started for a sample.
    started: Vec<(usize, SendableRecordBatchStream)>,
}

impl BatchSizeExec {
    fn around(plan: Plan, role: Role) -> Plan {
        Arc::new(Self { plan, role, handoff: Mutex::default() })
    }

    /// The batch size that it sets for a whole plan.
    pub(crate) fn query_rows(&self) -> usize {
        if let Role::Query(rows) = self.role { rows } else { BATCH_ROWS }
    }

    /// Samples the probe side, and then starts the join.
    async fn join(
        join: Plan,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> DataFusionResult<SendableRecordBatchStream> {
        let probe = Arc::clone(join.children()[1]);
        let (rows, started) = sample(probe.execute(partition, Arc::clone(&context))?, BATCH_BYTES).await?;
        Self::hand_back(&probe, partition, started);
        join.execute(partition, with_batch_size_up_to(context, rows))
    }

    /// Samples the sorted partitions side by side, and then starts their merge, which keeps all batches that its next
    /// one has a row of.
    async fn merge(merge: Plan, context: Arc<TaskContext>) -> DataFusionResult<SendableRecordBatchStream> {
        let input = Arc::clone(merge.children()[0]);
        let bytes = sort_batch_bytes(pool_bytes(context.memory_pool().as_ref()));
        let mut samples = Vec::new();
        for partition in 0..partition_count(&input) {
            let task = SpawnedTask::spawn(sample(input.execute(partition, Arc::clone(&context))?, bytes));
            samples.push(async { task.await.map_err(|error| DataFusionError::ExecutionJoin(Box::new(error)))? });
        }

        let mut batch_rows = BATCH_ROWS;
        for (partition, (rows, started)) in try_join_all(samples).await?.into_iter().enumerate() {
            batch_rows = batch_rows.min(rows);
            Self::hand_back(&input, partition, started);
        }
        merge.execute(0, with_batch_size_up_to(context, batch_rows))
    }

    /// Lets an input return this stream when its partition is next executed.
    fn hand_back(input: &Plan, partition: usize, started: SendableRecordBatchStream) {
        if let Some(input) = input.downcast_ref::<Self>() {
            input.handoff.lock().started.push((partition, started));
        }
    }
}

impl fmt::Debug for BatchSizeExec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BatchSizeExec").field("plan", &self.plan).field("role", &self.role).finish_non_exhaustive()
    }
}

impl DisplayAs for BatchSizeExec {
    fn fmt_as(&self, _t: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "BatchSizeExec: {:?}", self.role)
    }
}

impl ExecutionPlan for BatchSizeExec {
    fn name(&self) -> &str {
        "BatchSizeExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.plan.properties()
    }

    fn children(&self) -> Vec<&Plan> {
        vec![&self.plan]
    }

    fn apply_expressions(
        &self,
        _f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> DataFusionResult<TreeNodeRecursion>,
    ) -> DataFusionResult<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(self: Arc<Self>, mut children: Vec<Plan>) -> DataFusionResult<Plan> {
        Ok(Self::around(children.swap_remove(0), self.role))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> DataFusionResult<SendableRecordBatchStream> {
        if matches!(self.role, Role::Repartition | Role::Join | Role::Merge) {
            for input in self.plan.children().into_iter().filter_map(|input| input.downcast_ref::<Self>()) {
                input.handoff.lock().context = Some(Arc::clone(&context));
            }
        }

        match self.role {
            Role::Query(rows) => self.plan.execute(partition, with_batch_size(&context, rows)),
            // At this size DataFusion's coalescer passes every batch through unchanged.
            Role::Repartition => Ok(coalesced(self.plan.execute(partition, with_batch_size(&context, 1))?, &context)),
            Role::Join => Ok(lazy(self.schema(), Self::join(Arc::clone(&self.plan), partition, context))),
            Role::Merge => Ok(lazy(self.schema(), Self::merge(Arc::clone(&self.plan), context))),
            Role::Input => {
                let mut handoff = self.handoff.lock();
                if let Some(index) = handoff.started.iter().position(|(started, _)| *started == partition) {
                    return Ok(handoff.started.swap_remove(index).1);
                }
                let context = handoff.context.clone().unwrap_or(context);
                drop(handoff);
                self.plan.execute(partition, context)
            }
        }
    }
}
