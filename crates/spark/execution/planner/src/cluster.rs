//! The workers of a cluster as planners and writers see them. The crate `distributed`, a layer above, implements this.

use std::path::Path;
use std::sync::Arc;

use datafusion::common::Result;
use datafusion::execution::SessionState;
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::prelude::SessionConfig;
use futures::future::BoxFuture;

type Plan = Arc<dyn ExecutionPlan>;

/// Moves parts of physical plans to workers. A distributed plan has the partitions and rows of the original, and is
/// executed like any other. A part on workers runs to its end, again if one is lost, before it returns its first row.
pub trait Cluster: Send + Sync {
    /// Whether any worker is configured or registered. It need not be reachable.
    fn has_workers(&self) -> bool;

    /// The cores of the usable workers; 0 if there is none. It waits for workers that were never contacted.
    fn cores(&self) -> BoxFuture<'_, usize>;

    /// A plan that reads fewer bytes stays in the driver.
    fn bytes_min(&self) -> u64;

    /// The estimated bytes that a plan reads.
    fn input_bytes(&self, plan: &Plan) -> u64;

    /// Whether all nodes see the same files at a local path.
    fn is_shared(&self, path: &Path) -> bool;

    /// Plans an optimized query for the cores of the workers and distributes it, unless it is small.
    fn plan<'a>(&'a self, optimized: &'a LogicalPlan, state: &'a SessionState) -> BoxFuture<'a, Result<Plan>>;

    /// Distributes the operators that were added above the results of [`Cluster::plan`], or above plans that were made
    /// with [`for_workers`].
    fn distribute(&self, plan: Plan) -> Result<Plan>;

    /// Whether a part of a plan runs on workers.
    fn is_distributed(&self, plan: &Plan) -> bool;
}

/// The cluster of a session, if it has workers.
pub fn of(config: &SessionConfig) -> Option<Arc<dyn Cluster>> {
    config.get_extension::<Arc<dyn Cluster>>().filter(|cluster| cluster.has_workers()).map(Arc::unwrap_or_clone)
}

/// Plans an optimized query, on workers where that pays.
pub async fn physical_plan(optimized: &LogicalPlan, state: &SessionState) -> Result<Plan> {
    match of(state.config()) {
        Some(cluster) => cluster.plan(optimized, state).await,
        None => state.query_planner().create_physical_plan(optimized, state).await,
    }
}

/// Moves the operators that were added above a distributed plan to the workers too. Other plans are unchanged.
pub fn extended(plan: Plan, config: &SessionConfig) -> Result<Plan> {
    match of(config).filter(|cluster| cluster.is_distributed(&plan)) {
        Some(cluster) => cluster.distribute(plan),
        None => Ok(plan),
    }
}

struct ForWorkers;

/// The state with which to plan for workers that have so many cores.
pub fn for_workers(state: &SessionState, cores: usize) -> SessionState {
    let mut state = state.clone();
    state.config_mut().set_extension(Arc::new(ForWorkers));
    let options = state.config_mut().options_mut();
    // `small_input` has fixed the partitions of a query over a few local rows.
    if options.optimizer.repartition_aggregations {
        options.execution.target_partitions = cores;
    }
    let optimizer = &mut options.optimizer;
    // A worker with idle cores evaluates several batches of a partition at once, which needs no network.
    optimizer.enable_round_robin_repartition = false;
    // DataFusion's dynamic filters need all partitions of a join in one process.
    optimizer.enable_dynamic_filter_pushdown = false;
    optimizer.enable_join_dynamic_filter_pushdown = false;
    optimizer.enable_topk_dynamic_filter_pushdown = false;
    state
}

/// Whether a state comes from [`for_workers`]. Its plans may still run in the driver.
pub fn is_for_workers(config: &SessionConfig) -> bool {
    config.get_extension::<ForWorkers>().is_some()
}
