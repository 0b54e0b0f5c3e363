//! Chooses the build side of a join and whether to broadcast it. A logical node above the join carries the choice to
//! the physical planner.

use std::fmt;
use std::sync::Arc;

use andiron_operators::join::{JoinSizes, SpillingJoinExec, TABLE_ROW_BYTES, swapped};
use andiron_operators::operator::with_children;
use async_trait::async_trait;
use datafusion::catalog::Session;
use datafusion::common::{DFSchemaRef, Result};
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::utils::{find_valid_equijoin_key_pair, split_conjunction};
use datafusion::logical_expr::{
    BinaryExpr, Expr, Join, JoinType, LogicalPlan, Operator, UserDefinedLogicalNode, UserDefinedLogicalNodeCore,
};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::joins::{CrossJoinExec, HashJoinExec, NestedLoopJoinExec, PartitionMode};
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_planner::{ExtensionPlanner, PhysicalPlanner};

use super::estimate::{Estimate, matching_pairs};
use crate::streaming::plan_of;

type Plan = Arc<dyn ExecutionPlan>;

/// One task builds the hash table of a broadcast join. More rows than these are partitioned, unless the probe side is
/// [`PROBE_RATIO_MIN`] times as large.
const SHARED_ROWS_MAX: f64 = 2e6;
const PROBE_RATIO_MIN: f64 = 8.0;

/// Inserting a row into a hash table is taken to cost as much as copying so many bytes.
const INSERT_COST_BYTES: f64 = 100.0;

/// The share of the memory pool that a broadcast side may be expected to take.
const POOL_SHARE_MAX: f64 = 0.125;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Hash)]
struct Strategy {
    builds_right: bool,
    is_broadcast: bool,
    /// For each key, the distinct values in the table of the probe side, if they are counted.
    probe_domains: Vec<Option<u64>>,
    sizes: JoinSizes,
}

pub(super) fn chosen(join: Join, [left, right]: [&Estimate; 2], order_matters: bool, pool_bytes: usize) -> LogicalPlan {
    let table_bytes = |side: &Estimate| side.rows * (2.0 * side.row_bytes() + TABLE_ROW_BYTES as f64);
    let build_cost = |side: &Estimate| side.rows * (side.row_bytes() + INSERT_COST_BYTES);
    let is_right_smaller = right.unfiltered_bytes() <= left.unfiltered_bytes();
    let in_spark = match join.join_type {
        JoinType::Full => None,
        JoinType::Inner => Some(is_right_smaller),
        JoinType::Left | JoinType::LeftSemi | JoinType::LeftAnti | JoinType::LeftMark => Some(true),
        JoinType::Right | JoinType::RightSemi | JoinType::RightAnti | JoinType::RightMark => Some(false),
    };
    let for_order = in_spark.filter(|is_right| order_matters && [left, right][usize::from(*is_right)].is_small());

    let builds_right = match for_order {
        // A nested loop may not spill, so its build side must not depend on the estimate of a filter.
        _ if join.on.is_empty() && !has_inequality(&join) => is_right_smaller,
        Some(is_right) => is_right,
        None => build_cost(right) <= build_cost(left),
    };
    let (build, probe) = if builds_right { (right, left) } else { (left, right) };
    let fits = build.rows <= SHARED_ROWS_MAX.max(probe.rows / PROBE_RATIO_MIN)
        && table_bytes(build) <= pool_bytes as f64 * POOL_SHARE_MAX;

    let probe_domains = join.on.iter().map(|(left, right)| {
        let values = probe.values(if builds_right { left } else { right });
        values.is_counted.then_some(values.domain as u64)
    });
    let is_broadcast = fits || for_order.is_some();
    let sizes = JoinSizes {
        build_rows: build.rows as u64,
        build_bytes: (build.rows * build.row_bytes()) as u64,
        probe_bytes: (probe.rows * probe.row_bytes()) as u64,
        matched_bytes: (probe.rows.min(matching_pairs(&join, left, right)) * probe.row_bytes()) as u64,
        keeps_order: for_order.is_some(),
    };
    let strategy = Strategy { builds_right, is_broadcast, probe_domains: probe_domains.collect(), sizes };
    plan_of(WithStrategy { join: LogicalPlan::Join(join), strategy })
}

/// Whether a condition compares a value of one side with one of the other by `<`, `<=`, `>` or `>=`.
fn has_inequality(join: &Join) -> bool {
    join.filter.iter().flat_map(split_conjunction).any(|condition| match condition {
        Expr::BinaryExpr(BinaryExpr {
            left,
            op: Operator::Lt | Operator::LtEq | Operator::Gt | Operator::GtEq,
            right,
        }) => {
            matches!(find_valid_equijoin_key_pair(left, right, join.left.schema(), join.right.schema()), Ok(Some(_)))
        }
        _ => false,
    })
}

impl Strategy {
    fn apply(&self, plan: Plan) -> Result<Plan> {
        // DataFusion removes computed keys by a projection above the join.
        if plan.is::<ProjectionExec>() {
            return with_children(plan, |join| self.apply(join));
        }
        if let Some(join) = plan.downcast_ref::<HashJoinExec>() {
            let mode = if self.is_broadcast { PartitionMode::CollectLeft } else { PartitionMode::Partitioned };
            let join = join.builder().with_partition_mode(mode).build()?;
            let join = if self.builds_right { swapped(&join)? } else { join };
            return Ok(Arc::new(SpillingJoinExec::planned(join, &self.probe_domains, self.sizes)));
        }

        match (plan.downcast_ref::<NestedLoopJoinExec>(), plan.downcast_ref::<CrossJoinExec>()) {
            (Some(join), _) if self.builds_right => join.swap_inputs(),
            (_, Some(join)) if self.builds_right => join.swap_inputs(),
            _ => Ok(plan),
        }
    }
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Hash)]
struct WithStrategy {
    join: LogicalPlan,
    strategy: Strategy,
}

impl UserDefinedLogicalNodeCore for WithStrategy {
    fn name(&self) -> &str {
        "WithStrategy"
    }

    fn inputs(&self) -> Vec<&LogicalPlan> {
        vec![&self.join]
    }

    fn schema(&self) -> &DFSchemaRef {
        self.join.schema()
    }

    fn expressions(&self) -> Vec<Expr> {
        Vec::new()
    }

    fn fmt_for_explain(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.strategy)
    }

    fn with_exprs_and_inputs(&self, _exprs: Vec<Expr>, mut inputs: Vec<LogicalPlan>) -> Result<Self> {
        Ok(Self { join: inputs.swap_remove(0), strategy: self.strategy.clone() })
    }
}

pub(crate) struct StrategyPlanner;

#[async_trait]
impl ExtensionPlanner for StrategyPlanner {
    async fn plan_extension(
        &self,
        _planner: &dyn PhysicalPlanner,
        node: &dyn UserDefinedLogicalNode,
        _logical_inputs: &[&LogicalPlan],
        physical_inputs: &[Plan],
        _session: &dyn Session,
        _context: &PhysicalPlanningContext,
    ) -> Result<Option<Plan>> {
        match (node.as_any().downcast_ref::<WithStrategy>(), physical_inputs) {
            (Some(node), [join]) => node.strategy.apply(Arc::clone(join)).map(Some),
            _ => Ok(None),
        }
    }
}
