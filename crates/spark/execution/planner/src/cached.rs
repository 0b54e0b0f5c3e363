//! `cache` and `checkpoint`. A cached relation stays in its plan, below a node that marks it. Just before the plan is
//! optimized, that node becomes a scan of the cached rows, and the first scan that runs computes them.

mod table;

use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use andiron_operators::stored::Rows;
use andiron_traversal::TraversePlan as _;
use andiron_values::SparkError;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult as _};
use datafusion::common::{DFSchemaRef, Result as DataFusionResult};
use datafusion::execution::TaskContext;
use datafusion::logical_expr::{Expr, LogicalPlan, UserDefinedLogicalNodeCore};
use datafusion::optimizer::AnalyzerRule;
use datafusion::physical_plan::ExecutionPlan;
use parking_lot::Mutex;

use self::table::CachedTable;
use crate::Resolved;
use crate::streaming::{extension, plan_of};

/// The rows of a cached relation. Queries that have begun keep those that they read.
pub struct CachedRows {
    /// None once the relation is no longer cached.
    rows: Mutex<Option<Rows>>,
    uses_memory: bool,
}

impl CachedRows {
    pub fn new(uses_memory: bool) -> Arc<Self> {
        Arc::new(Self { rows: Mutex::new(Some(Rows::default())), uses_memory })
    }

    /// Makes the next query compute the rows again.
    pub fn invalidate(&self) {
        if let Some(rows) = &mut *self.rows.lock() {
            *rows = Rows::default();
        }
    }

    /// Frees the rows. Plans that were marked run their own operators again.
    pub fn release(&self) {
        *self.rows.lock() = None;
    }

    /// Marks a plan as one whose result these rows are.
    pub fn mark(self: &Arc<Self>, input: LogicalPlan) -> LogicalPlan {
        plan_of(Cached { columns: input.schema().fields().len(), input, rows: Identity(Arc::clone(self)) })
    }
}

/// The plan below the marks at its root.
pub fn unmarked(plan: &LogicalPlan) -> &LogicalPlan {
    extension::<Cached>(plan).map_or(plan, |cached| unmarked(&cached.input))
}

/// Runs the physical plan of a relation, and returns a relation that has these rows and no inputs.
pub async fn checkpoint(
    relation: Resolved,
    plan: Arc<dyn ExecutionPlan>,
    context: Arc<TaskContext>,
) -> Result<Resolved, SparkError> {
    let table = CachedTable::new(relation.plan.schema(), Rows::default(), None, true);
    table.filled(plan, context).await?;
    Ok(Resolved { plan: table.scanned_as(relation.plan.schema())?, ..relation })
}

/// Compares by address.
#[derive(Clone)]
struct Identity(Arc<CachedRows>);

impl PartialEq for Identity {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for Identity {}

impl PartialOrd for Identity {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Arc::as_ptr(&self.0).partial_cmp(&Arc::as_ptr(&other.0))
    }
}

impl Hash for Identity {
    fn hash<H: Hasher>(&self, state: &mut H) {
        Arc::as_ptr(&self.0).hash(state);
    }
}

impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("CachedRows")
    }
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Hash)]
struct Cached {
    input: LogicalPlan,
    rows: Identity,
    /// The number of cached columns. A filter above may add one that the relation had dropped; as in Spark, the cache is
    /// then not used.
    columns: usize,
}

impl UserDefinedLogicalNodeCore for Cached {
    fn name(&self) -> &str {
        "InMemoryRelation"
    }

    fn inputs(&self) -> Vec<&LogicalPlan> {
        vec![&self.input]
    }

    fn schema(&self) -> &DFSchemaRef {
        self.input.schema()
    }

    fn expressions(&self) -> Vec<Expr> {
        Vec::new()
    }

    fn fmt_for_explain(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }

    fn with_exprs_and_inputs(&self, _exprs: Vec<Expr>, mut inputs: Vec<LogicalPlan>) -> DataFusionResult<Self> {
        Ok(Self { input: inputs.swap_remove(0), rows: self.rows.clone(), columns: self.columns })
    }
}

/// Replaces the marked relations with scans.
pub fn with_scans(plan: LogicalPlan) -> DataFusionResult<LogicalPlan> {
    plan.transform_down_into_subqueries(scanned).data()
}

#[derive(Debug)]
pub(crate) struct UseCachedRows;

impl AnalyzerRule for UseCachedRows {
    fn analyze(&self, plan: LogicalPlan, _config: &ConfigOptions) -> DataFusionResult<LogicalPlan> {
        with_scans(plan)
    }

    fn name(&self) -> &str {
        "UseCachedRows"
    }
}

fn scanned(plan: LogicalPlan) -> DataFusionResult<Transformed<LogicalPlan>> {
    let Some(Cached { input, rows: cached, columns }) = extension(&plan) else { return Ok(Transformed::no(plan)) };
    let rows = cached.0.rows.lock().clone().filter(|_| *columns == input.schema().fields().len());
    let Some(rows) = rows else { return scanned(input.clone()).data().map(Transformed::yes) };

    // A view and its DataFrame have the same mark, and the rows must not wait for themselves.
    let input = input.clone().transform_up_into_subqueries(|node| match extension::<Cached>(&node) {
        Some(inner) if inner.rows == *cached => Ok(Transformed::yes(inner.input.clone())),
        _ => Ok(Transformed::no(node)),
    });
    let table = CachedTable::new(plan.schema(), rows, Some(input?.data), cached.0.uses_memory);
    table.scanned_as(plan.schema()).map(Transformed::yes)
}
