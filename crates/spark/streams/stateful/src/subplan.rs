//! A part of a query without state: the input of an operator or of the sink. Planning would take most of the time of a
//! small batch, so these batches share one physical plan, in which only the scans and the time are replaced.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicI64};

use andiron_functions::result_limit::with_result_limit;
use andiron_operators::codec::Plan;
use andiron_operators::join::TABLE_ROW_BYTES;
use andiron_operators::memory::{pool_bytes, value_bytes_max};
use andiron_operators::operator::partition_count;
use andiron_operators::{ConcatenateExec, MemoryTable, execute_in_order, used_bytes};
use andiron_planner::resolved::batch_time;
use andiron_traversal::Traverse as _;
use andiron_values::SparkError;
use datafusion::common::{Result as DataFusionResult, internal_err};
use datafusion::execution::SessionState;
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::replace_children_if_necessary;
use futures::TryStreamExt as _;
use futures::future::BoxFuture;
use tokio::sync::OnceCell;

use crate::batch_tables::BatchTables;
use crate::leaf::{Input, LeafExec, LeafTable};

/// The bytes of a static table that a kept plan reads. Planning costs less than reading more.
const TABLE_BYTES_MAX: usize = 4 << 20;

/// The operators whose copies keep nothing from one run to the next, and accept any number of partitions of a stream.
/// Only static tables, which have one partition, are aggregated here.
const REUSABLE: &[&str] = &[
    "AggregateExec",
    "BatchSizeExec",
    "CooperativeExec",
    "FilterExec",
    "GroupingExec",
    "LeafExec",
    "NoPropertiesExec",
    "PerPartitionExec",
    "ProjectionExec",
    "PythonTaskExec",
    "StepsExec",
    "UnionExec",
    "UnnestExec",
    "WatermarkExec",
];

/// These are reusable too. They need their first input in one partition.
const JOINS: &[&str] = &["CrossJoinExec", "HashJoinExec", "KeylessJoinExec", "NestedLoopJoinExec", "SpillingJoinExec"];

pub(crate) struct Subplan {
    plan: LogicalPlan,
    /// Some queries have new subplans for each batch, so only the second run keeps a plan.
    has_run: AtomicBool,
    /// None if the plan has an operator that is not reusable.
    kept: OnceCell<Option<Plan>>,
    /// What the kept plan reads as the time.
    time_ms: Arc<AtomicI64>,
    has_large_table: AtomicBool,
}

impl Subplan {
    pub fn new(plan: LogicalPlan) -> Self {
        let (has_run, kept, time_ms, has_large_table) = Default::default();
        Self { plan, has_run, kept, time_ms, has_large_table }
    }

    pub fn logical_plan(&self, tables: &BatchTables) -> Result<LogicalPlan, SparkError> {
        let plan = match &tables.parameters {
            Some(parameters) => parameters.bind(self.plan.clone())?,
            None => self.plan.clone(),
        };
        tables.replace_leaves(plan, |leaf| tables.rows(&leaf))
    }

    pub async fn physical_plan(&self, tables: &BatchTables, session: &SessionState) -> Result<Plan, SparkError> {
        match (self.kept_plan(tables, session).await?, tables.cluster()) {
            (Some(plan), _) => Ok(plan),
            (None, Some(cluster)) => {
                Ok(cluster.plan(&optimized(&self.logical_plan(tables)?, session)?, session).await?)
            }
            (None, None) => self.undistributed_plan(tables, session).await,
        }
    }

    /// A new plan, of which no part is assigned to workers.
    pub async fn undistributed_plan(&self, tables: &BatchTables, session: &SessionState) -> Result<Plan, SparkError> {
        let optimized = optimized(&self.logical_plan(tables)?, session)?;
        Ok(session.query_planner().create_physical_plan(&optimized, session).await?)
    }

    /// The estimated bytes that it reads of a batch; 0 if that has few rows or no cluster.
    pub async fn input_bytes(&self, tables: &BatchTables, session: &SessionState) -> Result<u64, SparkError> {
        let Some(cluster) = tables.cluster().filter(|_| tables.is_large()) else { return Ok(0) };
        let (mut read, mut bytes) = (Vec::new(), 0u64);
        tables.replace_leaves(self.plan.clone(), |leaf| {
            read.push(tables.rows(&leaf));
            tables.rows(&leaf)
        })?;
        for table in read {
            bytes = bytes.saturating_add(cluster.input_bytes(&table.scan(session, None, &[], None).await?));
        }
        Ok(bytes)
    }

    /// The physical plan over the rows of a batch, unless the batch needs its own.
    pub async fn kept_plan(&self, tables: &BatchTables, session: &SessionState) -> Result<Option<Plan>, SparkError> {
        if !self.has_run.swap(true, Relaxed) || tables.is_large() || self.has_large_table.load(Relaxed) {
            return Ok(None);
        }
        // If the query cannot be planned at all, the batch's own plan reports that.
        let reusable = || async { self.reusable_plan(tables, session).await.ok().flatten() };
        let Some(plan) = self.kept.get_or_init(reusable).await else { return Ok(None) };
        self.time_ms.store(tables.parameters.as_ref().map_or(0, |parameters| parameters.time_ms), Relaxed);
        let plan = with_scans(plan, tables, session).await?;
        self.has_large_table.store(plan.is_none(), Relaxed);
        Ok(plan)
    }

    async fn reusable_plan(&self, tables: &BatchTables, session: &SessionState) -> Result<Option<Plan>, SparkError> {
        // It does not pay to spread a partition of a few rows over the cores. With one target partition, though,
        // DataFusion would build the hash table of a join from its left side, whatever its size.
        let mut session = session.clone();
        let options = session.config_mut().options_mut();
        options.execution.target_partitions = 2;
        options.optimizer.enable_round_robin_repartition = false;
        options.optimizer.repartition_aggregations = false;
        options.optimizer.enable_join_dynamic_filter_pushdown = false;

        let plan = batch_time::with_parameter(self.plan.clone())?;
        let plan = optimized(&tables.replace_leaves(plan, |leaf| Arc::new(LeafTable(leaf)))?, &session)?;
        let plan = batch_time::reading(plan, &self.time_ms)?;
        let plan = session.query_planner().create_physical_plan(&plan, &session).await?;
        let is_reusable = |name: &str| REUSABLE.contains(&name) || JOINS.contains(&name);
        let has_others = plan.exists(|node| Ok(!is_reusable(node.name()) || node.fetch().is_some()))?;
        Ok((!has_others).then_some(plan))
    }
}

fn optimized(plan: &LogicalPlan, session: &SessionState) -> Result<LogicalPlan, SparkError> {
    // The optimizer evaluates constant expressions.
    let limit = value_bytes_max(pool_bytes(session.runtime_env().memory_pool.as_ref()));
    Ok(with_result_limit(limit, || session.optimize(plan)).0?)
}

/// Copies a kept plan, so that it reads the rows of a batch. The copies of the operators have their own metrics. None if
/// a static table is large.
fn with_scans<'a>(
    plan: &'a Plan,
    tables: &'a BatchTables,
    session: &'a SessionState,
) -> BoxFuture<'a, DataFusionResult<Option<Plan>>> {
    Box::pin(async move {
        if let Some(exec) = plan.downcast_ref::<LeafExec>() {
            return Ok(scan(exec, tables, session).await?.map(|scan| Arc::new(exec.with_scan(scan)) as Plan));
        }

        let mut children = Vec::new();
        for child in plan.children() {
            let Some(child) = with_scans(child, tables, session).await? else { return Ok(None) };
            children.push(child);
        }
        if !JOINS.contains(&plan.name()) {
            return replace_children_if_necessary(Arc::clone(plan), children).map(Some);
        }
        if partition_count(&children[0]) > 1 {
            children[0] = Arc::new(ConcatenateExec::new(Arc::clone(&children[0]), 1));
        }
        // The copy would share the rows of its build side.
        replace_children_if_necessary(Arc::clone(plan), children)?.reset_state().map(Some)
    })
}

/// What a leaf reads in this batch; none for a large static table.
async fn scan(leaf: &LeafExec, tables: &BatchTables, session: &SessionState) -> DataFusionResult<Option<Plan>> {
    let projection = leaf.projection.as_ref();
    match (&leaf.input, &tables.parameters) {
        (Input::Rows(rows), _) => tables.rows(rows).scan(session, projection, &[], None).await.map(Some),
        (Input::Table { index, filters, limit }, Some(parameters)) => {
            small_rows(parameters.table(*index).scan(session, projection, filters, *limit).await?, session).await
        }
        (Input::Table { .. }, None) => internal_err!("a kept plan runs without its static tables"),
    }
}

/// The rows of a scan in one partition, unless they are too many.
async fn small_rows(scan: Plan, session: &SessionState) -> DataFusionResult<Option<Plan>> {
    let (schema, mut batches, mut bytes) = (scan.schema(), Vec::new(), 0);
    let mut rows = execute_in_order(scan, session.task_ctx())?;
    while let Some(batch) = rows.try_next().await? {
        bytes += used_bytes(&batch) + batch.num_rows() * TABLE_ROW_BYTES;
        if bytes > TABLE_BYTES_MAX.min(pool_bytes(session.runtime_env().memory_pool.as_ref()) / 16) {
            return Ok(None);
        }
        batches.push(batch);
    }
    MemoryTable::new(schema, vec![batches]).plan(None).map(Some)
}
