//! `zip`: the projections of both sides are computed one above the other, over the relation that they share.

use andiron_plan::spec::{Relation, RelationNode as Node};
use andiron_planner::Resolved;
use andiron_planner::plans::extended;
use andiron_values::SparkError;
use datafusion::logical_expr::{Expr, LogicalPlan};

use super::frame_columns::add_plan_id;
use super::{Hidden, Names, Resolver};

/// A relation and its inputs, down to the first that does more than select columns.
pub(super) fn projections(relation: &Relation) -> Vec<&Relation> {
    let below = std::iter::successors(Some(relation), |relation| match relation.node {
        Node::Project { .. }
        | Node::WithColumns { .. }
        | Node::WithColumnsRenamed { .. }
        | Node::Drop { .. }
        | Node::ToDf { .. } => relation.node.input(),
        _ => None,
    });
    below.collect()
}

fn not_mergeable() -> SparkError {
    let message = "The two sides of zip() must select columns of the same DataFrame, one row for each of its rows.";
    SparkError::analysis("ZIP_PLANS_NOT_MERGEABLE", "42K03", message)
}

/// Adds the columns that `side` computes above `base` to a plan that has the columns of `base`.
fn with_columns_of(plan: LogicalPlan, side: &LogicalPlan, base: &LogicalPlan) -> Result<LogicalPlan, SparkError> {
    match side {
        _ if side == base => Ok(plan),
        LogicalPlan::Projection(projection) => {
            let plan = with_columns_of(plan, &projection.input, base)?;
            let computed = projection.expr.iter().filter(|expr| !matches!(expr, Expr::Column(_))).cloned();
            extended(plan, computed)
        }
        _ => Err(not_mergeable()),
    }
}

impl Resolver<'_> {
    pub(super) async fn zip(
        &self,
        left: &Relation,
        right: &Relation,
        names: &Names,
        depth: usize,
    ) -> Result<Resolved, SparkError> {
        let (mut left, mut right, mut shared) = (projections(left), projections(right), None);
        while let (Some(a), Some(b)) = (left.last(), right.last())
            && (a.plan_id.is_some() && a.plan_id == b.plan_id
                || shared.is_none() && a.semantic_hash() == b.semantic_hash())
        {
            shared = left.pop().zip(right.pop());
        }
        let (base, twin) = shared.ok_or_else(not_mergeable)?;
        let mut base = self.relation(base, names, depth).await?;
        add_plan_id(&mut base, twin.plan_id);

        let mut zipped = Resolved { plan: base.plan.clone(), columns: Vec::new() };
        for side in [left, right] {
            let mut rows = base.clone();
            for step in side.iter().rev() {
                rows = self.over_input(&step.node, rows, Hidden::default(), names, depth).await?.0;
                add_plan_id(&mut rows, step.plan_id);
            }
            zipped.plan = with_columns_of(zipped.plan, &rows.plan, &base.plan)?;
            zipped.columns.extend(rows.columns);
        }
        self.renumbered(zipped)
    }
}
