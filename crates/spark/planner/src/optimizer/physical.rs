//! Keeps DataFusion's physical rules from changing the evaluation order of the logical plan.

use std::fmt;
use std::sync::Arc;

use andiron_functions::scalar::compiled::effects_of;
use andiron_traversal::Traverse as _;
use datafusion::common::Result;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult as _, TreeNodeRecursion};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, replace_children_if_necessary,
};

use crate::workarounds::names;

type Plan = Arc<dyn ExecutionPlan>;
type Rule = Arc<dyn PhysicalOptimizerRule + Send + Sync>;

/// Wraps one of DataFusion's physical rules, if it needs a restriction.
pub(crate) fn restricted(rule: Rule) -> Rule {
    match rule.name() {
        // It would move the projection below a filter or a limit, or into a scan.
        names::PROJECTION_PUSHDOWN => Arc::new(StopAtProjections { rule, having: |expr| !effects_of(expr).is_pure() }),
        // A filter below the projection would take over a condition with even a volatile expression inlined.
        names::FILTER_PUSHDOWN => Arc::new(StopAtProjections { rule, having: is_volatile }),
        _ => rule,
    }
}

/// Runs a rule with a barrier below each projection that has a certain kind of expression.
#[derive(Debug)]
struct StopAtProjections {
    rule: Rule,
    having: fn(&Arc<dyn PhysicalExpr>) -> bool,
}

impl PhysicalOptimizerRule for StopAtProjections {
    fn optimize(&self, plan: Plan, config: &ConfigOptions) -> Result<Plan> {
        let separated = plan.transform_up(|node| {
            let input = node
                .downcast_ref::<ProjectionExec>()
                .filter(|projection| projection.expr().iter().any(|column| (self.having)(&column.expr)))
                .map(|projection| Arc::new(BarrierExec(Arc::clone(projection.input()))) as Plan);
            match input {
                Some(input) => replace_children_if_necessary(node, vec![input]).map(Transformed::yes),
                None => Ok(Transformed::no(node)),
            }
        })?;

        let optimized = self.rule.optimize(separated.data, config)?;
        let without_barrier = |node: Plan| {
            Ok(match node.downcast_ref::<BarrierExec>() {
                Some(barrier) => Transformed::yes(Arc::clone(&barrier.0)),
                None => Transformed::no(node),
            })
        };
        optimized.transform_up(without_barrier).data()
    }

    fn name(&self) -> &str {
        self.rule.name()
    }

    fn schema_check(&self) -> bool {
        self.rule.schema_check()
    }
}

/// Passes rows through. No rule moves anything past an operator that it does not know.
#[derive(Debug)]
struct BarrierExec(Plan);

impl DisplayAs for BarrierExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for BarrierExec {
    fn name(&self) -> &str {
        "BarrierExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.0.properties()
    }

    fn children(&self) -> Vec<&Plan> {
        vec![&self.0]
    }

    fn apply_expressions(
        &self,
        _visit: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(self: Arc<Self>, mut children: Vec<Plan>) -> Result<Plan> {
        Ok(Arc::new(Self(children.swap_remove(0))))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        self.0.execute(partition, context)
    }
}
