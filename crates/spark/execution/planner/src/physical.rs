//! Turns an optimized plan into a physical one. `docs/development/optimizer.md` says why each rule runs.
//!
//! Our rules add what Spark guarantees and DataFusion does not: the order of rows, and completion within the memory
//! limit. They replace DataFusion's operators after it has planned.

mod barriers;
mod order;
mod shared;
mod sorts;

use std::sync::Arc;

use andiron_operators::batch_size::bound_batches;
use andiron_operators::grouping_sets::ExpandExec;
use andiron_operators::join::{building_right, with_key_filters};
use andiron_operators::no_properties::NoPropertiesExec;
use andiron_operators::per_partition::PerPartitionExec;
use andiron_operators::window::GroupLimit;
use andiron_operators::within_memory;
use andiron_traversal::Traverse as _;
use async_trait::async_trait;
use datafusion::catalog::Session;
use datafusion::common::Result;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{self, TransformedResult as _};
use datafusion::execution::SessionStateBuilder;
use datafusion::execution::context::QueryPlanner;
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_expr::Distribution;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_optimizer::combine_partial_final_agg::CombinePartialFinalAggregate;
use datafusion::physical_optimizer::enforce_distribution::{DistributionContext, ensure_distribution};
use datafusion::physical_optimizer::ensure_coop::EnsureCooperative;
use datafusion::physical_optimizer::filter_pushdown::FilterPushdown;
use datafusion::physical_optimizer::join_selection::JoinSelection;
use datafusion::physical_optimizer::output_requirements::OutputRequirementExec;
use datafusion::physical_optimizer::sanity_checker::SanityCheckPlan;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_planner::{DefaultPhysicalPlanner, PhysicalPlanner};

use crate::cost::{self, StrategyPlanner};
use crate::layout::LayoutPlanner;
use crate::observe::MetricsPlanner;
use crate::optimizer::{self, Rules};
use crate::python::PythonMapPlanner;
use crate::streaming::WatermarkPlanner;
use crate::workarounds;

type Plan = Arc<dyn ExecutionPlan>;
type Rule = Arc<dyn PhysicalOptimizerRule + Send + Sync>;

/// Adds the rules and the planner for our operators.
pub(crate) fn planned(state: SessionStateBuilder, rules: Rules) -> SessionStateBuilder {
    let necessary = |rule: Rule| Some(rule);
    let optional = |rule: Rule| (rules == Rules::All).then_some(rule);
    let in_order = [
        // Before the rules that move projections and add partitions.
        necessary(rule("StatePerPartition", |plan, _| plan.transform_up(PerPartitionExec::replace).data())),
        optional(rule("RemoveSorts", sorts::remove_sorts)),
        optional(rule("aggregate_statistics", workarounds::aggregates_from_statistics)),
        necessary(rule("HideProperties", workarounds::hide_properties)),
        necessary(rule("BuildRight", build_right)),
        necessary(Arc::new(JoinSelection::new())),
        optional(rule("FilterPushdown", barriers::push_down_filters)),
        necessary(rule("AddExchanges", add_exchanges)),
        necessary(rule("AddSorts", sorts::add_sorts)),
        optional(Arc::new(CombinePartialFinalAggregate::new())),
        optional(rule("ProjectionPushdown", barriers::push_down_projections)),
        necessary(Arc::new(EnsureCooperative::new())),
        necessary(rule("KeepOrder", order::keep_order)),
        optional(rule("LimitGroups", |plan, _| plan.transform_up(GroupLimit::below_filter).data())),
        necessary(rule("StayWithinMemory", |plan, _| within_memory(plan))),
        // Dynamic filters are attached to the operators of the final plan.
        optional(Arc::new(FilterPushdown::new_post_optimization())),
        necessary(Arc::new(SanityCheckPlan::new())),
    ];
    let state = state.with_physical_optimizer_rules(in_order.into_iter().flatten().collect());
    state.with_query_planner(Arc::new(Planner(rules)))
}

/// DataFusion's planner, extended with our nodes.
#[derive(Debug)]
struct Planner(Rules);

#[async_trait]
impl QueryPlanner for Planner {
    async fn create_physical_plan(&self, plan: &LogicalPlan, session: &dyn Session) -> Result<Plan> {
        let planner = DefaultPhysicalPlanner::with_extension_planners(vec![
            Arc::new(StrategyPlanner),
            Arc::new(LayoutPlanner),
            Arc::new(WatermarkPlanner),
            Arc::new(MetricsPlanner),
            Arc::new(PythonMapPlanner),
            Arc::new(shared::SharedPlanner::default()),
        ]);
        let (plan, with_statistics) = cost::optimized(shared::marked(plan.clone(), self.0)?, session, self.0).await?;
        let session = with_statistics.as_ref().map_or(session, |state| state as &dyn Session);

        let mut plan = planner.create_physical_plan(&optimizer::lowered(plan)?, session).await?;
        if with_statistics.is_some() {
            plan = with_key_filters(plan.transform_up(ExpandExec::replace)?.data)?;
        }
        bound_batches(plan.transform_up(GroupLimit::below_limited_sort)?.data).await
    }
}

type Rewrite = fn(Plan, &ConfigOptions) -> Result<Plan>;

fn rule(name: &'static str, rewrite: Rewrite) -> Rule {
    Arc::new(NamedRule { name, rewrite })
}

#[derive(Debug)]
struct NamedRule {
    name: &'static str,
    rewrite: Rewrite,
}

impl PhysicalOptimizerRule for NamedRule {
    fn optimize(&self, plan: Plan, config: &ConfigOptions) -> Result<Plan> {
        (self.rewrite)(plan, config)
    }

    fn name(&self) -> &str {
        self.name
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// Must run before DataFusion chooses the build sides of joins, which it does not if they were chosen by cost.
fn build_right(plan: Plan, config: &ConfigOptions) -> Result<Plan> {
    if config.optimizer.join_reordering { plan.transform_up(building_right).data() } else { Ok(plan) }
}

/// Repartitions and coalesces the inputs of operators as these require, and divides scans among the cores.
fn add_exchanges(plan: Plan, config: &ConfigOptions) -> Result<Plan> {
    // An operator divides the scan below it, so the topmost one needs a parent too.
    let root = Arc::new(OutputRequirementExec::new(plan, None, Distribution::UnspecifiedDistribution, None));
    #[expect(clippy::disallowed_methods, reason = "the only traversal of this type")]
    let root = tree_node::TreeNode::transform_up(DistributionContext::new_default(root), |node| {
        let mut node = ensure_distribution(node, config)?;
        // Otherwise each operator rebuilds all exchanges below it, to drop orders that are hidden here anyway.
        if node.data.plan.is::<NoPropertiesExec>() {
            node.data.children.iter_mut().for_each(|input| input.data = false);
        }
        Ok(node)
    })?;
    Ok(Arc::clone(root.data.plan.children()[0]))
}
