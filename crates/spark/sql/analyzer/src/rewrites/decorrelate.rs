//! Joins whose right side refers to the left: correlated subqueries and lateral joins.
//!
//! The conditions that refer to the left side become the condition of the join (`predicates`). Where they cannot, the
//! right side is computed for all distinct values that it refers to (`domain`).

pub mod arguments;
mod domain;
mod expressions;
mod operators;
mod predicates;

use andiron_functions::scalar::conditional::{Conditional, Form};
use andiron_values::SparkError;
use datafusion::logical_expr::utils::conjunction;
use datafusion::logical_expr::{Expr, ExprSchemable as _, FetchType, JoinType, LogicalPlan, lit};

use andiron_planner::column_ids::ColumnIds;
use andiron_planner::once::{Once, has_unshared_random_values};
use andiron_planner::plans::{column, columns, extended, joined, projected};
use andiron_planner::streaming::is_stream;
use domain::Domain;
pub use expressions::{computed, filter, join, membership, subquery, subquery_of};
use operators::{bound_to, filtered, is_correlated, is_global_aggregate, with_empty_groups};
use predicates::Decorrelated;

/// An inner or left join whose right side may refer to the left. The result may have additional columns.
pub fn lateral_join(
    ids: &ColumnIds,
    left: &LogicalPlan,
    right: &LogicalPlan,
    kind: JoinType,
    condition: Option<Expr>,
) -> Result<LogicalPlan, SparkError> {
    let mut left = super::ties::correlated_fixed(left.clone())?;
    let once = Once::mark_before_copies(&mut left)?;
    once.finish(DependentJoin { ids, left: &left, outer: &left }.rows(right, kind, condition)?)
}

/// Rejects a plan whose copies would draw other random values. Those that refer to no outer query are shared.
fn check_copy(plan: &LogicalPlan) -> Result<(), SparkError> {
    if has_unshared_random_values(plan)? {
        let error = SparkError::unsupported("a random value in a correlated subquery that must be computed twice");
        return Err(error.with_note("Compute the value in a common table expression that refers to no outer query."));
    }
    Ok(())
}

/// Whether a plan cannot have several rows. DataFusion's `max_rows` counts no row for a SELECT without FROM.
pub fn has_one_row_at_most(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Limit(limit) if matches!(limit.get_fetch_type(), Ok(FetchType::Literal(Some(0 | 1)))) => true,
        LogicalPlan::Projection(_) | LogicalPlan::Filter(_) | LogicalPlan::Sort(_) | LogicalPlan::Limit(_) => {
            has_one_row_at_most(plan.inputs()[0])
        }
        LogicalPlan::EmptyRelation(_) => true,
        other => is_global_aggregate(other),
    }
}

/// Whether a plan has a row even if its tables are empty.
pub fn always_has_a_row(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Projection(projection) => always_has_a_row(&projection.input),
        other => is_global_aggregate(other),
    }
}

/// Whether a plan consists of correlated projections and filters over a correlated global aggregation, or over no table.
fn is_over_one_row(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::EmptyRelation(empty) => empty.produce_one_row,
        _ if !is_correlated(plan) => false,
        LogicalPlan::Projection(_) | LogicalPlan::Filter(_) => is_over_one_row(plan.inputs()[0]),
        other => is_global_aggregate(other),
    }
}

/// The left side of a join.
struct DependentJoin<'a> {
    ids: &'a ColumnIds,
    left: &'a LogicalPlan,
    /// The source of a domain. It has at least the rows of `left`, and the columns that the right side refers to.
    outer: &'a LogicalPlan,
}

impl DependentJoin<'_> {
    /// An inner or left join.
    fn rows(&self, right: &LogicalPlan, kind: JoinType, condition: Option<Expr>) -> Result<LogicalPlan, SparkError> {
        if !is_over_one_row(right) {
            let rows = self.decorrelated(right)?;
            let conditions = self.condition(rows.conditions)?.into_iter().chain(condition);
            return joined(self.left.clone(), rows.plan, kind, conjunction(conditions));
        }

        let (plan, has_row) = self.with_one_row(right, kind)?;
        let condition = conjunction(has_row.into_iter().chain(condition)).unwrap_or_else(|| lit(true));
        if kind == JoinType::Inner {
            return filter(self.ids, plan, condition);
        }
        let is_match = self.ids.column();
        let plan = extended(plan, [condition.alias(&is_match)])?;
        let values = columns(right).into_iter().map(|value| null_unless(&column(&is_match), value, &plan));
        let values = values.collect::<Result<Vec<_>, _>>()?;
        projected(plan, [columns(self.left), values].concat())
    }

    /// A semi, anti or mark join.
    fn existence(&self, right: &LogicalPlan, kind: JoinType) -> Result<LogicalPlan, SparkError> {
        let rows = self.decorrelated(right)?.for_existence(self.ids)?;
        joined(self.left.clone(), rows.plan, kind, self.condition(rows.conditions)?)
    }

    fn decorrelated(&self, right: &LogicalPlan) -> Result<Decorrelated, SparkError> {
        if let Some(rows) = predicates::pulled_up(self.ids, right)? {
            return Ok(rows);
        }
        let domain = self.domain(right)?;
        Ok(domain.joinable(domain.push_down(right)?))
    }

    /// The distinct values of a stream would be state.
    fn domain(&self, right: &LogicalPlan) -> Result<Domain<'_>, SparkError> {
        if is_stream(self.outer) {
            return Err(SparkError::unsupported(
                "a subquery that refers to a stream below a union, or other than by `=` below an aggregation, a window or a limit",
            ));
        }
        check_copy(self.outer)?;
        Domain::new(self.ids, self.outer, right)
    }

    fn condition(&self, conditions: Vec<Expr>) -> Result<Option<Expr>, SparkError> {
        conjunction(conditions).map(|condition| bound_to(condition, self.left)).transpose()
    }

    /// Appends the columns of a plan that [`is_over_one_row`]. Its projections and filters are evaluated above the join,
    /// so they see the aggregates of empty groups, and no group that the left side lacks.
    ///
    /// For a left join, filters remove no row. The second result is then true for the rows that pass them.
    fn with_one_row(&self, right: &LogicalPlan, kind: JoinType) -> Result<(LogicalPlan, Option<Expr>), SparkError> {
        match right {
            LogicalPlan::EmptyRelation(_) => Ok((self.left.clone(), None)),
            LogicalPlan::Projection(node) => {
                let (plan, has_row) = self.with_one_row(&node.input, kind)?;
                let mut exprs = columns(self.left);
                for expr in &node.expr {
                    let value = bound_to(expr.clone(), self.left)?;
                    exprs.push(if let Some(has_row) = &has_row { null_unless(has_row, value, &plan)? } else { value });
                }
                Ok((projected(plan, exprs.into_iter().chain(has_row.clone()))?, has_row))
            }
            LogicalPlan::Filter(node) => {
                let (plan, has_row) = self.with_one_row(&node.input, kind)?;
                let condition = bound_to(node.predicate.clone(), self.left)?;
                if kind == JoinType::Inner {
                    return Ok((filtered(plan, [condition])?, None));
                }
                let (name, passes) = (self.ids.column(), has_row.unwrap_or_else(|| lit(true)).and(condition));
                Ok((extended(plan, [passes.is_true().alias(&name)])?, Some(column(&name))))
            }
            aggregate => {
                let groups = match predicates::pulled_through(self.ids, aggregate)? {
                    Some(groups) => groups,
                    None => {
                        let domain = self.domain(aggregate)?;
                        domain.joinable(domain.push_through(aggregate)?)
                    }
                };
                let condition = self.condition(groups.conditions)?;
                let groups = (groups.plan, groups.keys);
                Ok((with_empty_groups(self.ids, self.left.clone(), groups, condition, aggregate)?, None))
            }
        }
    }
}

/// A column of a projection over `input` that is evaluated only where a condition is true.
fn null_unless(condition: &Expr, value: Expr, input: &LogicalPlan) -> Result<Expr, SparkError> {
    let (_, field) = value.to_field(input.schema())?;
    let arguments = vec![condition.clone(), value.unalias()];
    Ok(Conditional::call(Form::Case, field.data_type().clone(), arguments).alias(field.name()))
}
