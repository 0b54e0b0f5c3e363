//! A part of a query without state: the input of an operator or of the sink. Planning would take most of the time of a
//! small batch, so these batches share one physical plan, in which only the scans are replaced.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use andiron_functions::result_limit::with_result_limit;
use andiron_operators::memory::pool_bytes;
use andiron_operators::operator::properties;
use andiron_operators::table_scan::{Planned, table_scan};
use andiron_traversal::Traverse as _;
use andiron_values::SparkError;
use arrow::datatypes::SchemaRef;
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Result as DataFusionResult, internal_err, project_schema};
use datafusion::datasource::TableType;
use datafusion::execution::{SendableRecordBatchStream, SessionState, TaskContext};
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, replace_children_if_necessary,
};
use tokio::sync::OnceCell;

use crate::batch_tables::{BatchTables, Leaf};

type Plan = Arc<dyn ExecutionPlan>;

/// The operators that keep nothing from one run to the next, and accept any number of partitions.
const REUSABLE: [&str; 10] = [
    "CooperativeExec",
    "FilterExec",
    "LeafExec",
    "PerPartitionExec",
    "ProjectionExec",
    "PythonTaskExec",
    "StepsExec",
    "UnionExec",
    "UnnestExec",
    "WatermarkExec",
];

pub(crate) struct Subplan {
    plan: LogicalPlan,
    /// A query that varies by batch has new subplans for each, so only the second run keeps a plan.
    has_run: AtomicBool,
    /// None if the plan has an operator that is not reusable.
    kept: OnceCell<Option<Plan>>,
}

impl Subplan {
    pub fn new(plan: LogicalPlan) -> Self {
        Self { plan, has_run: AtomicBool::new(false), kept: OnceCell::new() }
    }

    pub fn logical_plan(&self, tables: &BatchTables) -> Result<LogicalPlan, SparkError> {
        tables.replace_leaves(self.plan.clone(), |leaf| tables.rows(&leaf))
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
        planned(&self.logical_plan(tables)?, session).await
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
        if !self.has_run.swap(true, Ordering::Relaxed) || tables.is_large() {
            return Ok(None);
        }
        match self.kept.get_or_try_init(|| self.reusable_plan(tables, session)).await? {
            Some(plan) => Ok(Some(with_scans(plan, tables, session).await?)),
            None => Ok(None),
        }
    }

    async fn reusable_plan(&self, tables: &BatchTables, session: &SessionState) -> Result<Option<Plan>, SparkError> {
        // It does not pay to spread a partition of a few rows over the cores.
        let mut session = session.clone();
        session.config_mut().options_mut().execution.target_partitions = 1;

        let plan = tables.replace_leaves(self.plan.clone(), |leaf| Arc::new(LeafTable(leaf)))?;
        let plan = planned(&plan, &session).await?;
        let has_others = plan.exists(|node| Ok(!REUSABLE.contains(&node.name()) || node.fetch().is_some()))?;
        Ok((!has_others).then_some(plan))
    }
}

fn optimized(plan: &LogicalPlan, session: &SessionState) -> Result<LogicalPlan, SparkError> {
    // The optimizer evaluates constant expressions.
    let limit = pool_bytes(session.runtime_env().memory_pool.as_ref());
    Ok(with_result_limit(limit, || session.optimize(plan)).0?)
}

async fn planned(plan: &LogicalPlan, session: &SessionState) -> Result<Plan, SparkError> {
    let optimized = optimized(plan, session)?;
    Ok(session.query_planner().create_physical_plan(&optimized, session).await?)
}

/// Copies a kept plan, so that it reads the rows of a batch. The copies of the operators have their own metrics.
fn with_scans<'a>(plan: &'a Plan, tables: &'a BatchTables, session: &'a SessionState) -> Planned<'a> {
    Box::pin(async move {
        if let Some(exec) = plan.downcast_ref::<LeafExec>() {
            let scan = tables.rows(&exec.leaf).scan(session, exec.projection.as_ref(), &[], None).await?;
            return Ok(Arc::new(exec.with_scan(scan)) as Plan);
        }

        let mut children = Vec::new();
        for child in plan.children() {
            children.push(with_scans(child, tables, session).await?);
        }
        replace_children_if_necessary(Arc::clone(plan), children)
    })
}

/// Stands for the rows of any batch. It has no statistics, from which the optimizer could draw conclusions.
#[derive(Debug)]
struct LeafTable(Leaf);

impl TableProvider for LeafTable {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.0.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    table_scan!(planned);
}

impl LeafTable {
    fn planned<'a>(
        &'a self,
        _state: &'a dyn Session,
        projection: Option<&'a Vec<usize>>,
        _filters: &'a [Expr],
        _limit: Option<usize>,
    ) -> Planned<'a> {
        Box::pin(async move {
            let properties = properties(project_schema(&self.0.schema, projection)?, 1);
            Ok(Arc::new(LeafExec { leaf: self.0.clone(), projection: projection.cloned(), properties, scan: None })
                as _)
        })
    }
}

#[derive(Debug, Clone)]
struct LeafExec {
    leaf: Leaf,
    projection: Option<Vec<usize>>,
    properties: Arc<PlanProperties>,
    /// None in the kept plan itself.
    scan: Option<Plan>,
}

impl LeafExec {
    fn with_scan(&self, scan: Plan) -> Self {
        let properties = match scan.properties().output_partitioning().partition_count() {
            // The operators above then keep their properties too.
            1 => Arc::clone(&self.properties),
            partitions => properties(self.schema(), partitions),
        };
        Self { properties, scan: Some(scan), ..self.clone() }
    }
}

impl DisplayAs for LeafExec {
    fn fmt_as(&self, _format: DisplayFormatType, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.name())
    }
}

impl ExecutionPlan for LeafExec {
    fn name(&self) -> &str {
        "LeafExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Plan> {
        Vec::new()
    }

    fn apply_expressions(
        &self,
        _visit: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> DataFusionResult<TreeNodeRecursion>,
    ) -> DataFusionResult<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(self: Arc<Self>, _children: Vec<Plan>) -> DataFusionResult<Plan> {
        Ok(self)
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> DataFusionResult<SendableRecordBatchStream> {
        let Some(scan) = &self.scan else { return internal_err!("a kept plan runs without the rows of a batch") };
        scan.execute(partition, context)
    }
}
