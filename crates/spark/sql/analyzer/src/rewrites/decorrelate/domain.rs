//! Computes a subquery once for all distinct values that it refers to, the *domain*. This is the method of Neumann and
//! Kemper, "Unnesting Arbitrary Queries". It reads the outer query a second time.

use andiron_values::SparkError;
use datafusion::logical_expr::utils::conjunction;
use datafusion::logical_expr::{Expr, ExprSchemable as _, Join, JoinType, LogicalPlan, LogicalPlanBuilder};

use super::operators::{
    Keyed, aggregated, bound_to, is_correlated, is_global_aggregate, is_sorted, per_key, provides, rewritten,
    with_empty_groups,
};
use super::predicates::{Decorrelated, pulled_up};
use andiron_planner::column_ids::ColumnIds;
use andiron_planner::plans::{columns, joined, not_distinct, projected};
use andiron_planner::with_normal_floats;

pub(super) struct Domain<'a> {
    ids: &'a ColumnIds,
    outer: &'a LogicalPlan,
    references: Vec<Expr>,
    /// The same as keys.
    values: Vec<Expr>,
}

fn unsupported(plan: &LogicalPlan) -> SparkError {
    let description = plan.display().to_string();
    SparkError::unsupported(format!(
        "a reference to an outer query below {}",
        description.split(':').next().unwrap_or_default()
    ))
}

impl<'a> Domain<'a> {
    pub(super) fn new(
        ids: &'a ColumnIds,
        mut outer: &'a LogicalPlan,
        subquery: &LogicalPlan,
    ) -> Result<Self, SparkError> {
        let references = subquery.all_out_ref_exprs();
        // The tables before LATERAL get their join conditions from a WHERE clause that the domain does not have.
        while let LogicalPlan::Join(Join { left, right, join_type: JoinType::Inner, filter: None, .. }) = outer
            && let Some(side) = [left, right].into_iter().find(|side| provides(side, &references))
        {
            outer = side;
        }
        let as_key = |value: &Expr| with_normal_floats(value.clone(), &value.get_type(outer.schema())?);
        let values = references.iter().map(as_key).collect::<Result<_, _>>()?;
        Ok(Self { ids, outer, references, values })
    }

    /// Adds the condition that selects the rows for an outer row.
    pub(super) fn joinable(&self, (plan, keys): Keyed) -> Decorrelated {
        let conditions = Vec::from_iter(not_distinct(self.values.clone(), keys.clone()));
        Decorrelated { plan, keys, operands: Vec::new(), conditions }
    }

    fn rows(&self) -> Result<Keyed, SparkError> {
        let values = self.values.iter().map(|value| bound_to(value.clone().alias(self.ids.column()), self.outer));
        let plan = projected(self.outer.clone(), values.collect::<Result<Vec<_>, _>>()?)?;
        let keys = columns(&plan);
        Ok((aggregated(plan, keys.clone(), Vec::new())?, keys))
    }

    /// Replaces the outer references in expressions with `keys`.
    fn bind(&self, exprs: impl IntoIterator<Item = Expr>, keys: &[Expr]) -> Result<Vec<Expr>, SparkError> {
        let key = |part: Expr| {
            Ok(self.references.iter().position(|reference| *reference == part).map_or(part, |at| keys[at].clone()))
        };
        exprs.into_iter().map(|expr| rewritten(expr, key)).collect()
    }

    /// Rewrites a plan so that it produces its rows for every value of the domain.
    pub(super) fn push_down(&self, plan: &LogicalPlan) -> Result<Keyed, SparkError> {
        if let Some(inner) = pulled_up(self.ids, plan)? {
            let (rows, keys) = self.rows()?;
            let pairs = joined(rows, inner.plan, JoinType::Inner, conjunction(self.bind(inner.conditions, &keys)?))?;
            return Ok((projected(pairs, [columns(plan), keys.clone()].concat())?, keys));
        }

        match plan {
            LogicalPlan::Join(join) if join.join_type != JoinType::Full && join.on.is_empty() => self.join(join),
            LogicalPlan::Union(union) => {
                let branch = |input: &LogicalPlan| {
                    let (rows, keys) = self.push_down(input)?;
                    Ok::<_, SparkError>((projected(rows, [columns(input), keys.clone()].concat())?, keys))
                };
                let (mut all, keys) = branch(&union.inputs[0])?;
                for other in &union.inputs[1..] {
                    all = LogicalPlanBuilder::from(all).union(branch(other)?.0)?.build()?;
                }
                Ok((all, keys))
            }
            _ if is_global_aggregate(plan) => {
                let ((rows, keys), groups) = (self.rows()?, self.push_through(plan)?);
                let condition = not_distinct(keys.clone(), groups.1.clone());
                Ok((with_empty_groups(self.ids, rows, groups, condition, plan)?, keys))
            }
            _ => self.push_through(plan),
        }
    }

    /// Like [`Self::push_down`] for a unary operator, but a global aggregation has no row for empty input.
    pub(super) fn push_through(&self, node: &LogicalPlan) -> Result<Keyed, SparkError> {
        let [input] = node.inputs()[..] else { return Err(unsupported(node)) };
        // A limit needs the order of its input, which a join above the sort would lose.
        let is_ordered = is_sorted(input, &[]) || matches!(input, LogicalPlan::Limit(_));
        let (input, keys) =
            if is_ordered && is_correlated(input) { self.push_through(input)? } else { self.push_down(input)? };
        let plan = per_key(self.ids, node, self.bind(node.expressions(), &keys)?, input, &keys)?;
        Ok((plan.ok_or_else(|| unsupported(node))?, keys))
    }

    /// A side gets the domain if it is correlated, or if the join needs its unmatched rows for each value.
    fn join(&self, join: &Join) -> Result<Keyed, SparkError> {
        let keeps_right =
            join.join_type == JoinType::Right || (join.join_type == JoinType::Inner && is_correlated(&join.right));
        let (kept, other) = if keeps_right { (&join.right, &join.left) } else { (&join.left, &join.right) };
        let (kept, keys) = self.push_down(kept)?;
        let (other, other_keys) =
            if is_correlated(other) { self.push_down(other)? } else { ((**other).clone(), Vec::new()) };

        let conditions =
            not_distinct(keys.clone(), other_keys).into_iter().chain(self.bind(join.filter.clone(), &keys)?);
        let (left, right) = if keeps_right { (other, kept) } else { (kept, other) };
        Ok((joined(left, right, join.join_type, conjunction(conditions))?, keys))
    }
}
