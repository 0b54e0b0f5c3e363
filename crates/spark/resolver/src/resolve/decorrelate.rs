//! Joins whose right side refers to the left: correlated subqueries and lateral joins.
//!
//! The right side is computed once for all distinct values that it refers to, the *domain*, and then joined on these values. This
//! is the method of Neumann and Kemper, "Unnesting Arbitrary Queries".

use std::sync::Arc;

use andiron_execution::column_ids::ColumnIds;
use andiron_values::SparkError;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::logical_expr::utils::conjunction;
use datafusion::logical_expr::{
    Aggregate, Distinct, Expr, FetchType, Filter, JoinType, Limit, LogicalPlan, LogicalPlanBuilder, SkipType, Window,
    lit, when,
};

use super::hidden::projected;
use super::joins::{joined, not_distinct};
use super::scope::column;
use super::windows::numbered;

/// A plan, and its columns that hold the values of the domain.
type Keyed = (LogicalPlan, Vec<Expr>);

/// `outer` has the rows of `left`, and at least the columns that `right` refers to.
pub(super) fn dependent_join(
    ids: &ColumnIds,
    left: LogicalPlan,
    outer: &LogicalPlan,
    right: &LogicalPlan,
    kind: JoinType,
    condition: Option<Expr>,
) -> Result<LogicalPlan, SparkError> {
    let references = right.all_out_ref_exprs();
    if references.is_empty() {
        return joined(left, right.clone(), kind, condition);
    }
    let value = |reference: &Expr| match reference {
        Expr::OuterReferenceColumn(_, own) if left.schema().has_column(own) => Expr::Column(own.clone()),
        further_out => further_out.clone(),
    };
    let values: Vec<Expr> = references.iter().map(value).collect();
    let (right, keys) = Domain { ids, outer, references: &references, values: &values }.pushed(right)?;
    joined(left, right, kind, conjunction(not_distinct(values, keys).into_iter().chain(condition)))
}

struct Domain<'a> {
    ids: &'a ColumnIds,
    outer: &'a LogicalPlan,
    references: &'a [Expr],
    /// For each reference, its value in `outer`.
    values: &'a [Expr],
}

fn columns(plan: &LogicalPlan) -> Vec<Expr> {
    plan.schema().columns().into_iter().map(Expr::Column).collect()
}

fn unsupported(plan: &LogicalPlan) -> SparkError {
    let shown = plan.display().to_string();
    SparkError::unsupported(format!(
        "a reference to an outer query below {}",
        shown.split(':').next().unwrap_or_default()
    ))
}

impl Domain<'_> {
    fn rows(&self) -> Result<Keyed, SparkError> {
        let plan =
            projected(self.outer.clone(), self.values.iter().map(|value| value.clone().alias(self.ids.column())))?;
        let keys = columns(&plan);
        Ok((LogicalPlan::Distinct(Distinct::All(Arc::new(plan))), keys))
    }

    /// An expression with the keys in the place of the references, and as further partitions of its windows.
    fn bound(&self, expr: &Expr, keys: &[Expr]) -> Result<Expr, SparkError> {
        let bound = expr.clone().transform_up(|mut part| {
            if let Expr::WindowFunction(call) = &mut part {
                call.params.partition_by.extend_from_slice(keys);
            }
            Ok(Transformed::yes(
                self.references.iter().position(|own| *own == part).map_or(part, |at| keys[at].clone()),
            ))
        });
        Ok(bound?.data)
    }

    /// The rows of a plan for every value of the domain.
    fn pushed(&self, plan: &LogicalPlan) -> Result<Keyed, SparkError> {
        use LogicalPlan as P;
        if plan.all_out_ref_exprs().is_empty() {
            let (rows, keys) = self.rows()?;
            return Ok((joined(rows, plan.clone(), JoinType::Inner, None)?, keys));
        }
        let inputs = plan.inputs();
        let (input, keys) = self.pushed(inputs.first().ok_or_else(|| unsupported(plan))?)?;
        let bound = |exprs: &[Expr]| exprs.iter().map(|expr| self.bound(expr, &keys)).collect::<Result<Vec<_>, _>>();
        let pushed = match plan {
            P::Projection(own) => projected(input, [bound(&own.expr)?, keys.clone()].concat())?,
            P::Filter(own) => P::Filter(Filter::try_new(self.bound(&own.predicate, &keys)?, Arc::new(input))?),
            P::Window(own) => P::Window(Window::try_new(bound(&own.window_expr)?, Arc::new(input))?),
            P::Sort(_) | P::Distinct(Distinct::All(_)) => {
                plan.with_new_exprs(bound(&plan.expressions())?, vec![input])?
            }
            P::Unnest(_) => plan.with_new_exprs(Vec::new(), vec![input])?,
            P::Limit(own) => limited(self.ids, input, own, &keys)?,
            P::Aggregate(own) if !matches!(own.group_expr.as_slice(), [Expr::GroupingSet(_)]) => {
                let groups = [own.group_expr.clone(), keys.clone()].concat();
                let groups = P::Aggregate(Aggregate::try_new(Arc::new(input), groups, bound(&own.aggr_expr)?)?);
                return if own.group_expr.is_empty() {
                    self.with_empty_groups((groups, keys), own)
                } else {
                    Ok((groups, keys))
                };
            }
            P::Join(own) if own.join_type != JoinType::Full && own.on.is_empty() => {
                let (right, right_keys) = self.pushed(&own.right)?;
                let condition =
                    bound(own.filter.as_slice())?.into_iter().chain(not_distinct(keys.clone(), right_keys.clone()));
                let plan = joined(input, right, own.join_type, conjunction(condition))?;
                return Ok((plan, if own.join_type == JoinType::Right { right_keys } else { keys }));
            }
            P::Union(_) => {
                let mut all = LogicalPlanBuilder::from(projected(input, [columns(inputs[0]), keys.clone()].concat())?);
                for other in &inputs[1..] {
                    let (rows, keys) = self.pushed(other)?;
                    all = all.union(projected(rows, [columns(other), keys].concat())?)?;
                }
                all.build()?
            }
            other => return Err(unsupported(other)),
        };
        Ok((pushed, keys))
    }

    /// An aggregation without keys has a row even for no input, with a count of zero for example.
    fn with_empty_groups(&self, (groups, group_keys): Keyed, aggregate: &Aggregate) -> Result<Keyed, SparkError> {
        let (rows, keys) = self.rows()?;
        let (mut renamed, mut exprs) = (group_keys.clone(), keys.clone());
        for (call, field) in aggregate.aggr_expr.iter().zip(aggregate.schema.fields()) {
            let Expr::AggregateFunction(call) = call.clone().unalias() else { return Err(unsupported(&groups)) };
            let (name, default) = (self.ids.column(), call.func.default_value(field.data_type())?);
            renamed.push(column(field.name()).alias(&name));
            let value = column(&name);
            let value = if default.is_null() {
                value
            } else {
                when(value.clone().is_not_null(), value).otherwise(lit(default))?
            };
            exprs.push(value.alias(field.name()));
        }
        let all = joined(rows, projected(groups, renamed)?, JoinType::Left, not_distinct(keys.clone(), group_keys))?;
        Ok((projected(all, exprs)?, keys))
    }
}

/// A limit for each value of the keys.
fn limited(ids: &ColumnIds, input: LogicalPlan, limit: &Limit, keys: &[Expr]) -> Result<LogicalPlan, SparkError> {
    let (SkipType::Literal(skip), FetchType::Literal(fetch)) = (limit.get_skip_type()?, limit.get_fetch_type()?) else {
        return Err(SparkError::internal("a limit that is not constant"));
    };
    let (number, own) = (ids.column(), columns(&input));
    let (input, order) = match input {
        LogicalPlan::Projection(top) if matches!(*top.input, LogicalPlan::Sort(_)) => {
            return projected(limited(ids, Arc::unwrap_or_clone(top.input), limit, keys)?, top.expr);
        }
        LogicalPlan::Sort(sort) => (Arc::unwrap_or_clone(sort.input), sort.expr),
        other => (other, Vec::new()),
    };
    let last = fetch.map_or(u64::MAX, |fetch| skip.saturating_add(fetch) as u64);
    let rows = LogicalPlanBuilder::from(numbered(input, keys.to_vec(), order, &number)?);
    // Sorted again for a further limit above this one.
    let rows = rows
        .filter(column(&number).between(lit(skip as u64 + 1), lit(last)))?
        .sort([column(&number).sort(true, true)])?;
    projected(rows.build()?, own)
}
