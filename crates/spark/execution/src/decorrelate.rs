//! Joins whose right side refers to the left: correlated subqueries and lateral joins.
//!
//! The right side is computed once for all distinct values that it refers to, the *domain*, and then joined on these
//! values. This is the method of Neumann and Kemper, "Unnesting Arbitrary Queries".

use std::sync::Arc;

use andiron_values::SparkError;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::logical_expr::utils::conjunction;
use datafusion::logical_expr::{
    Aggregate, Distinct, Expr, FetchType, Filter, JoinType, Limit, LogicalPlan, LogicalPlanBuilder, SkipType, Window,
    lit, when,
};

use crate::column_ids::ColumnIds;
use crate::physical::python::PythonMap;
use crate::plans::{column, joined, not_distinct, numbered, projected};
use crate::streaming::extension;

/// A plan, and its columns that hold the values of the domain.
type Keyed = (LogicalPlan, Vec<Expr>);

/// Joins `left` with a `right` side that may refer to it. `outer` has the rows of `left`, and at least the columns that
/// `right` refers to.
pub fn dependent_join(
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
        Expr::OuterReferenceColumn(_, column) if left.schema().has_column(column) => Expr::Column(column.clone()),
        further_out => further_out.clone(),
    };
    let values: Vec<Expr> = references.iter().map(value).collect();
    let (right, keys) = Domain { ids, outer, references: &references, values: &values }.push_down(right)?;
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
    let description = plan.display().to_string();
    SparkError::unsupported(format!(
        "a reference to an outer query below {}",
        description.split(':').next().unwrap_or_default()
    ))
}

impl Domain<'_> {
    fn rows(&self) -> Result<Keyed, SparkError> {
        let plan =
            projected(self.outer.clone(), self.values.iter().map(|value| value.clone().alias(self.ids.column())))?;
        let keys = columns(&plan);
        Ok((LogicalPlan::Distinct(Distinct::All(Arc::new(plan))), keys))
    }

    /// Replaces the outer references in an expression with `keys`, and adds `keys` to the partitioning of its windows.
    fn bind(&self, expr: &Expr, keys: &[Expr]) -> Result<Expr, SparkError> {
        let bound = expr.clone().transform_up(|mut part| {
            if let Expr::WindowFunction(call) = &mut part {
                call.params.partition_by.extend_from_slice(keys);
            }
            Ok(Transformed::yes(
                self.references
                    .iter()
                    .position(|reference| *reference == part)
                    .map_or(part, |index| keys[index].clone()),
            ))
        });
        Ok(bound?.data)
    }

    /// Rewrites a plan so that it produces its rows for every value of the domain.
    fn push_down(&self, plan: &LogicalPlan) -> Result<Keyed, SparkError> {
        use LogicalPlan as P;
        if plan.all_out_ref_exprs().is_empty() {
            let (rows, keys) = self.rows()?;
            return Ok((joined(rows, plan.clone(), JoinType::Inner, None)?, keys));
        }

        let inputs = plan.inputs();
        let (input, keys) = self.push_down(inputs.first().ok_or_else(|| unsupported(plan))?)?;
        let bound = |exprs: &[Expr]| exprs.iter().map(|expr| self.bind(expr, &keys)).collect::<Result<Vec<_>, _>>();
        let pushed = match plan {
            P::Projection(node) => projected(input, [bound(&node.expr)?, keys.clone()].concat())?,
            P::Filter(node) => P::Filter(Filter::try_new(self.bind(&node.predicate, &keys)?, Arc::new(input))?),
            P::Window(node) => P::Window(Window::try_new(bound(&node.window_expr)?, Arc::new(input))?),
            P::Sort(_) | P::Distinct(Distinct::All(_)) => {
                plan.with_new_exprs(bound(&plan.expressions())?, vec![input])?
            }
            P::Unnest(_) => plan.with_new_exprs(Vec::new(), vec![input])?,
            _ if extension(plan).is_some_and(PythonMap::is_by_row) => {
                plan.with_new_exprs(plan.expressions(), vec![input])?
            }
            P::Limit(node) => limited(self.ids, input, node, &keys)?,
            P::Aggregate(node) if !matches!(node.group_expr.as_slice(), [Expr::GroupingSet(_)]) => {
                let groups = [node.group_expr.clone(), keys.clone()].concat();
                let groups = P::Aggregate(Aggregate::try_new(Arc::new(input), groups, bound(&node.aggr_expr)?)?);
                return if node.group_expr.is_empty() {
                    self.with_empty_groups((groups, keys), node)
                } else {
                    Ok((groups, keys))
                };
            }
            P::Join(node) if node.join_type != JoinType::Full && node.on.is_empty() => {
                let (right, right_keys) = self.push_down(&node.right)?;
                let condition =
                    bound(node.filter.as_slice())?.into_iter().chain(not_distinct(keys.clone(), right_keys.clone()));
                let plan = joined(input, right, node.join_type, conjunction(condition))?;
                return Ok((plan, if node.join_type == JoinType::Right { right_keys } else { keys }));
            }
            P::Union(_) => {
                let mut all = LogicalPlanBuilder::from(projected(input, [columns(inputs[0]), keys.clone()].concat())?);
                for other in &inputs[1..] {
                    let (rows, keys) = self.push_down(other)?;
                    all = all.union(projected(rows, [columns(other), keys].concat())?)?;
                }
                all.build()?
            }
            other => return Err(unsupported(other)),
        };
        Ok((pushed, keys))
    }

    /// An aggregation without keys returns a row even for empty input, for example with a count of zero.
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

/// Applies a limit separately to each value of the keys.
fn limited(ids: &ColumnIds, input: LogicalPlan, limit: &Limit, keys: &[Expr]) -> Result<LogicalPlan, SparkError> {
    let (SkipType::Literal(skip), FetchType::Literal(fetch)) = (limit.get_skip_type()?, limit.get_fetch_type()?) else {
        return Err(SparkError::internal("a limit that is not constant"));
    };

    let (row_number, output) = (ids.column(), columns(&input));
    let (input, order) = match input {
        LogicalPlan::Projection(top) if matches!(*top.input, LogicalPlan::Sort(_)) => {
            return projected(limited(ids, Arc::unwrap_or_clone(top.input), limit, keys)?, top.expr);
        }
        LogicalPlan::Sort(sort) => (Arc::unwrap_or_clone(sort.input), sort.expr),
        other => (other, Vec::new()),
    };

    let last = fetch.map_or(u64::MAX, |fetch| skip.saturating_add(fetch) as u64);
    let rows = LogicalPlanBuilder::from(numbered(input, keys.to_vec(), order, &row_number)?);
    // Sort again, in case there is another limit above this one.
    let rows = rows
        .filter(column(&row_number).between(lit(skip as u64 + 1), lit(last)))?
        .sort([column(&row_number).sort(true, true)])?;
    projected(rows.build()?, output)
}
