//! The last step before physical planning: compiles what must be evaluated lazily or must not be moved any more.

use std::sync::Arc;

use andiron_functions::aggregates::with_groups_accumulator;
use andiron_functions::scalar::compiled::{Compiled, Kind, compile, lazy};
use andiron_functions::scalar::effects::Effects;
use andiron_operators::codec::encodable_window;
use andiron_traversal::{Traverse as _, TraversePlan as _};
use datafusion::common::tree_node::{Transformed, TransformedResult as _, TreeNodeRecursion};
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::utils::conjunction;
use datafusion::logical_expr::{Expr, Filter, Join, JoinType, LogicalPlan, Projection, build_join_schema};

use super::expressions::visible_columns;
use super::filters::{Condition, filtered};
use crate::plans::with_changed_expressions;
use crate::workarounds::{is_unordered_constant, with_few_window_keys, without_empty_keys};

/// The conditions of a filter that DataFusion sees. It analyzes their ranges in cubic time.
const FREE_CONDITIONS_MAX: usize = 64;

/// Prepares an optimized plan for DataFusion's physical planner.
pub fn lowered(plan: LogicalPlan) -> Result<LogicalPlan> {
    let lower = |node: LogicalPlan| {
        let Some(schema) = visible_columns(&node)? else { return Ok(Transformed::no(node)) };
        let call = |expr| Ok(with_groups_accumulator(with_few_window_keys(lazy(expr, &schema)?)?.data));
        match node {
            LogicalPlan::TableScan(_) => Ok(Transformed::no(node)),
            LogicalPlan::Filter(filter) => lowered_filter(filter, &schema).map(Transformed::yes),
            LogicalPlan::Join(join) => lowered_join(join, &schema).map(Transformed::yes),
            LogicalPlan::Projection(_) => with_changed_expressions(node, &|expr| output(expr, &schema)),
            other => with_changed_expressions(other, &call)?
                .transform_data(without_empty_keys)?
                .transform_data(encodable_window),
        }
    };
    plan.transform_up_into_subqueries(lower).data()
}

/// Lowers a column of a projection or the key of a join. The physical rules substitute these into filters unless they
/// are compiled.
fn output(expr: Expr, schema: &DFSchema) -> Result<Expr> {
    if let Expr::Alias(_) = expr {
        return expr.map_children(|inner| output(inner, schema).map(Transformed::yes)).data();
    }
    let expr = lazy(expr, schema)?;
    let effects = Effects::of(&expr);
    let is_pinned = matches!(&expr, Expr::ScalarFunction(call)
        if Compiled::of(&call.func).is_some_and(|compiled| !compiled.effects().is_pure()));

    // With several columns a filter would grow by a factor in each projection.
    let mut columns = 0;
    expr.apply(|part| {
        columns += usize::from(matches!(part, Expr::Column(_)));
        Ok(TreeNodeRecursion::Continue)
    })?;
    let is_movable = effects.is_pure() && columns < 2 && !is_unordered_constant(&expr);
    if is_pinned || is_movable { Ok(expr) } else { compile(Kind::Pinned, vec![expr], schema) }
}

/// Separates the conditions that can be evaluated first and in any order from the others, which keep their order.
fn separated(predicate: Expr, schema: &DFSchema) -> Result<(Vec<Expr>, Vec<Expr>)> {
    let mut free = Vec::new();
    let mut ordered = Vec::new();
    for condition in Condition::split(predicate) {
        if free.len() < FREE_CONDITIONS_MAX && condition.is_free(&ordered) {
            free.push(lazy(condition.expr, schema)?);
        } else {
            ordered.push(condition);
        }
    }
    let ordered = ordered.into_iter().map(|condition| lazy(condition.expr, schema));
    Ok((free, ordered.collect::<Result<_>>()?))
}

/// Each condition is evaluated for the rows in which all before it are true.
fn in_order(conditions: impl IntoIterator<Item = Expr>, schema: &DFSchema) -> Result<Expr> {
    compile(Kind::And, conditions.into_iter().map(Expr::is_true).collect(), schema)
}

/// The pure conditions become a filter of their own, which can still move into a scan.
fn lowered_filter(filter: Filter, schema: &DFSchema) -> Result<LogicalPlan> {
    let (free, ordered) = separated(filter.predicate, schema)?;
    let ordered = (!ordered.is_empty()).then(|| in_order(ordered, schema)).transpose()?;
    Ok(Arc::unwrap_or_clone(filtered(filtered(filter.input, free), ordered)))
}

fn lowered_join(mut join: Join, schema: &DFSchema) -> Result<LogicalPlan> {
    let keys = join.on.into_iter().enumerate().map(|(n, (left, right))| {
        Ok((lowered_key(left, format!("#left{n}"), schema)?, lowered_key(right, format!("#right{n}"), schema)?))
    });
    join.on = keys.collect::<Result<_>>()?;

    if let Some(predicate) = join.filter {
        join.filter = match separated(predicate, schema)? {
            (free, ordered) if ordered.is_empty() => conjunction(free),
            (free, ordered) => Some(in_order(conjunction(free).into_iter().chain(ordered), schema)?),
        };
    }
    with_current_mark(join)
}

/// The physical planner makes a column of each computed key, and the names of two calls can be equal.
fn lowered_key(key: Expr, name: String, schema: &DFSchema) -> Result<Expr> {
    Ok(match key {
        Expr::Column(_) => key,
        _ if Effects::of(&key).is_pure() => lazy(key, schema)?.alias(name),
        _ => output(key, schema)?.alias(name),
    })
}

/// The mark of a join that DataFusion made from a subquery keeps the qualifier that its right side may since have lost.
/// The physical planner derives it again if a key is computed, and would not find the old one.
fn with_current_mark(mut join: Join) -> Result<LogicalPlan> {
    let old = Arc::clone(&join.schema);
    if join.join_type != JoinType::LeftMark || old.iter().last().is_none_or(|(qualifier, _)| qualifier.is_none()) {
        return Ok(LogicalPlan::Join(join));
    }
    join.schema = Arc::new(build_join_schema(join.left.schema(), join.right.schema(), &join.join_type)?);
    let join = LogicalPlan::Join(join);
    let columns = join.schema().iter().zip(old.iter());
    let columns =
        columns.map(|(new, (qualifier, field))| Expr::from(new).alias_qualified(qualifier.cloned(), field.name()));
    Projection::try_new(columns.collect(), Arc::new(join)).map(LogicalPlan::Projection)
}
