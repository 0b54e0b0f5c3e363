//! Keeps DataFusion's physical rules from changing the evaluation order of the logical plan.

use std::sync::Arc;

use andiron_functions::scalar::compiled::effects_of;
use andiron_operators::operator::{Exec, Operator};
use andiron_traversal::Traverse as _;
use datafusion::common::Result;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult as _};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_optimizer::PhysicalOptimizerRule as _;
use datafusion::physical_optimizer::projection_pushdown::ProjectionPushdown;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::{ExecutionPlan, replace_children_if_necessary};

use crate::workarounds::push_filters_into_scans;

type Plan = Arc<dyn ExecutionPlan>;

/// A filter below a projection would take over a condition with even a volatile expression inlined.
pub(super) fn push_down_filters(plan: Plan, config: &ConfigOptions) -> Result<Plan> {
    without_barriers(push_filters_into_scans(with_barriers(plan, is_volatile)?, config)?)
}

/// A projection that is not pure must not move below a filter or a limit, or into a scan.
pub(super) fn push_down_projections(plan: Plan, config: &ConfigOptions) -> Result<Plan> {
    let separated = with_barriers(plan, |expr| !effects_of(expr).is_pure())?;
    without_barriers(ProjectionPushdown::new().optimize(separated, config)?)
}

/// Puts a barrier below each projection that has a certain kind of expression.
fn with_barriers(plan: Plan, having: fn(&Arc<dyn PhysicalExpr>) -> bool) -> Result<Plan> {
    let separated = plan.transform_up(|node| {
        let input = node
            .downcast_ref::<ProjectionExec>()
            .filter(|projection| projection.expr().iter().any(|column| having(&column.expr)))
            .map(ProjectionExec::input)
            .map(|input| Barrier.into_plan(vec![Arc::clone(input)], Arc::clone(input.properties())));
        match input {
            Some(input) => replace_children_if_necessary(node, vec![input]).map(Transformed::yes),
            None => Ok(Transformed::no(node)),
        }
    });
    separated.data()
}

fn without_barriers(plan: Plan) -> Result<Plan> {
    let without_barrier = |node: Plan| {
        Ok(match node.downcast_ref::<Exec<Barrier>>() {
            Some(barrier) => Transformed::yes(Arc::clone(&barrier.inputs[0])),
            None => Transformed::no(node),
        })
    };
    plan.transform_up(without_barrier).data()
}

/// Passes rows through. No rule moves anything past an operator that it does not know.
struct Barrier;

impl Operator for Barrier {
    const NAME: &'static str = "BarrierExec";
    const IS_FILTER: bool = true;

    fn execute(node: &Exec<Self>, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        node.inputs[0].execute(partition, context)
    }
}
