//! Operators of a subquery that work on the rows for all outer rows at once. Key columns tell these rows apart.

use std::sync::Arc;

use andiron_traversal::Traverse as _;
use andiron_values::SparkError;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::utils::conjunction;
use datafusion::logical_expr::{
    Aggregate, Distinct, Expr, FetchType, Filter, JoinType, Limit, LogicalPlan, LogicalPlanBuilder, SkipType, Window,
    lit, when,
};

use andiron_planner::column_ids::ColumnIds;
use andiron_planner::plans::{column, columns, joined, numbered, projected};
use andiron_planner::python::PythonMap;
use andiron_planner::streaming::extension;

/// A plan and its key columns.
pub(super) type Keyed = (LogicalPlan, Vec<Expr>);

pub(super) fn filtered(
    plan: LogicalPlan,
    conditions: impl IntoIterator<Item = Expr>,
) -> Result<LogicalPlan, SparkError> {
    let Some(condition) = conjunction(conditions) else { return Ok(plan) };
    Ok(LogicalPlan::Filter(Filter::try_new(condition, Arc::new(plan))?))
}

pub(super) fn aggregated(plan: LogicalPlan, keys: Vec<Expr>, calls: Vec<Expr>) -> Result<LogicalPlan, SparkError> {
    Ok(LogicalPlan::Aggregate(Aggregate::try_new(Arc::new(plan), keys, calls)?))
}

pub(super) fn first_row(plan: LogicalPlan) -> Result<LogicalPlan, SparkError> {
    Ok(LogicalPlanBuilder::from(plan).limit(0, Some(1))?.build()?)
}

/// Changes each part of an expression, the innermost first.
pub(super) fn rewritten(
    expr: Expr,
    mut change: impl FnMut(Expr) -> Result<Expr, SparkError>,
) -> Result<Expr, SparkError> {
    Ok(expr.transform_up(|part| change(part).map(Transformed::yes).map_err(SparkError::into_datafusion))?.data)
}

/// Replaces the references to `outer` with its columns. References to a query further out stay.
pub(super) fn bound_to(expr: Expr, outer: &LogicalPlan) -> Result<Expr, SparkError> {
    rewritten(expr, |part| match part {
        Expr::OuterReferenceColumn(_, column) if outer.schema().has_column(&column) => Ok(Expr::Column(column)),
        other => Ok(other),
    })
}

/// Whether a plan has all the columns that outer references name.
pub(super) fn provides(plan: &LogicalPlan, references: &[Expr]) -> bool {
    references
        .iter()
        .all(|expr| matches!(expr, Expr::OuterReferenceColumn(_, column) if plan.schema().has_column(column)))
}

pub(super) fn is_correlated(plan: &LogicalPlan) -> bool {
    plan.exists(|node| Ok(node.contains_outer_reference())).unwrap_or(true)
}

pub(super) fn is_global_aggregate(plan: &LogicalPlan) -> bool {
    matches!(plan, LogicalPlan::Aggregate(aggregate) if aggregate.group_expr.is_empty())
}

/// Whether the result of an operator for a row does not depend on the other rows.
pub(super) fn is_by_row(node: &LogicalPlan) -> bool {
    use LogicalPlan as P;
    matches!(node, P::Projection(_) | P::Filter(_) | P::Sort(_) | P::Unnest(_))
        || extension(node).is_some_and(PythonMap::is_by_row)
}

/// Applies a unary operator, with `exprs` as its expressions, separately to each value of the keys. The result has the
/// keys too. `None` if the operator cannot do that.
pub(super) fn per_key(
    ids: &ColumnIds,
    node: &LogicalPlan,
    mut exprs: Vec<Expr>,
    input: LogicalPlan,
    keys: &[Expr],
) -> Result<Option<LogicalPlan>, SparkError> {
    let partitioned = |mut part: Expr| {
        if let Expr::WindowFunction(call) = &mut part {
            call.params.partition_by.extend_from_slice(keys);
        }
        Ok(part)
    };

    Ok(Some(match node {
        LogicalPlan::Projection(_) => projected(input, [&exprs, keys].concat())?,
        LogicalPlan::Window(_) => {
            let calls = exprs.into_iter().map(|call| rewritten(call, partitioned)).collect::<Result<_, _>>()?;
            LogicalPlan::Window(Window::try_new(calls, Arc::new(input))?)
        }
        LogicalPlan::Limit(limit) => limited(ids, input, limit, keys)?,
        LogicalPlan::Aggregate(aggregate) if !matches!(aggregate.group_expr.as_slice(), [Expr::GroupingSet(_)]) => {
            let calls = exprs.split_off(aggregate.group_expr.len());
            aggregated(input, [&exprs, keys].concat(), calls)?
        }
        LogicalPlan::Unnest(_) | LogicalPlan::Distinct(Distinct::All(_)) => {
            node.with_new_exprs(Vec::new(), vec![input])?
        }
        _ if is_by_row(node) => node.with_new_exprs(exprs, vec![input])?,
        _ => return Ok(None),
    }))
}

/// Appends to each row of `left` the results of a global `aggregate` that was computed [`per_key`]. A row without a
/// group gets the results for empty input, for example a count of zero.
pub(super) fn with_empty_groups(
    ids: &ColumnIds,
    left: LogicalPlan,
    (groups, keys): Keyed,
    condition: Option<Expr>,
    aggregate: &LogicalPlan,
) -> Result<LogicalPlan, SparkError> {
    let (mut renamed, mut exprs) = (keys, columns(&left));
    for (call, field) in aggregate.expressions().into_iter().zip(aggregate.schema().fields()) {
        let Expr::AggregateFunction(call) = call.unalias() else {
            return Err(SparkError::internal("an aggregate that is not a call"));
        };
        let (name, default) = (ids.column(), call.func.default_value(field.data_type())?);
        renamed.push(column(field.name()).alias(&name));
        let value = column(&name);
        let value =
            if default.is_null() { value } else { when(value.clone().is_not_null(), value).otherwise(lit(default))? };
        exprs.push(value.alias(field.name()));
    }

    projected(joined(left, projected(groups, renamed)?, JoinType::Left, condition)?, exprs)
}

/// Whether a plan is a sort, or projections of one that pass the keys through.
pub(super) fn is_sorted(plan: &LogicalPlan, keys: &[Expr]) -> bool {
    match plan {
        LogicalPlan::Projection(top) => keys.iter().all(|key| top.expr.contains(key)) && is_sorted(&top.input, keys),
        other => matches!(other, LogicalPlan::Sort(_)),
    }
}

/// Applies a limit separately to each value of the keys.
fn limited(ids: &ColumnIds, input: LogicalPlan, limit: &Limit, keys: &[Expr]) -> Result<LogicalPlan, SparkError> {
    let (SkipType::Literal(skip), FetchType::Literal(fetch)) = (limit.get_skip_type()?, limit.get_fetch_type()?) else {
        return Err(SparkError::internal("a limit that is not constant"));
    };

    let (row_number, output) = (ids.column(), columns(&input));
    let (input, order) = match input {
        LogicalPlan::Projection(top) if is_sorted(&input, keys) => {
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
