//! ORDER BY, by ordinal, by selected columns and by expressions that are not selected.

use std::sync::Arc;

use andiron_plan::spec::walk::map_children;
use andiron_plan::spec::{self, Literal, RelationNode as Node, SortOrder};
use andiron_planner::{Resolved, layout};
use andiron_values::{SparkError, settings};
use datafusion::logical_expr::{LogicalPlan, Sort};
use parking_lot::Mutex;

use super::aggregates::has_aggregate;
use super::aliases::replace_aliases;
use super::group_keys::has_sets;
use super::having::mentions;
use super::hidden::Hidden;
use super::python_calls::has_part;
use super::scope::{HIDDEN, Scope, is_visible};
use super::{Names, Resolver, windows};
use crate::rewrites::columns::evaluated_once;
use crate::rewrites::decorrelate;

impl Resolver<'_> {
    /// Sorts by `keys` in the directions of `order`. An integer literal is a column ordinal.
    pub(super) fn sort(
        &self,
        input: Resolved,
        keys: &[spec::Expr],
        order: &[SortOrder],
        is_global: bool,
    ) -> Result<Resolved, SparkError> {
        if keys.is_empty() {
            return Ok(input);
        }
        let scope = self.scope(&input);
        let visible: Vec<_> = input.columns.iter().filter(|c| is_visible(c)).collect();
        let mut sorts = Vec::with_capacity(keys.len());
        for (key, order) in keys.iter().zip(order) {
            let values = match key {
                spec::Expr::Literal(Literal::Integer(position))
                    if self.session.conf().value(settings::ORDER_BY_ORDINAL) =>
                {
                    let found = usize::try_from(*position).ok().and_then(|p| visible.get(p.checked_sub(1)?));
                    vec![scope.column_value(found.ok_or_else(|| out_of_range(*position, visible.len()))?)?]
                }
                _ if keys.len() == 1 && is_all(&scope, key) => {
                    visible.iter().map(|c| scope.column_value(c)).collect::<Result<_, _>>()?
                }
                _ => vec![scope.expr(key)?],
            };
            for value in values {
                sorts.push(scope.sort_key(value, order)?);
            }
        }

        // Spark keeps a sort below a generator, so its order decides between equal keys.
        if is_global
            && generates_from_sorted(&input.plan, false)
            && !input.is_streaming()
            && self.outer.columns().next().is_none()
        {
            sorts.push(scope.call_named("monotonically_increasing_id", Vec::new())?.expr.sort(true, true));
        }

        let plan = decorrelate::computed(&self.ids, input.plan, sorts.iter_mut().map(|sort| &mut sort.expr))?;
        let plan = windows::computed(&self.ids, plan, sorts.iter_mut().map(|sort| &mut sort.expr))?;
        let plan = evaluated_once(&self.ids, plan, sorts.iter_mut().map(|sort| &mut sort.expr))?;
        let plan = match is_global {
            true => LogicalPlan::Sort(Sort { expr: sorts, input: Arc::new(plan), fetch: None }),
            false => layout::sorted_within_partitions(plan, sorts),
        };
        Ok(Resolved { plan, columns: input.columns })
    }

    /// A sort or filter directly above an aggregation may use keys and aggregate functions that are not selected. The
    /// aggregation then computes these expressions as hidden columns.
    pub(super) async fn over_aggregate(
        &self,
        node: &Node,
        input: Resolved,
        aggregated: Option<Box<(Resolved, Hidden)>>,
        names: &Names,
        depth: usize,
    ) -> Result<(Resolved, Vec<spec::Expr>), SparkError> {
        let mut exprs: Vec<_> = node.expressions().into_iter().cloned().collect();
        let (Some(relation), Some((rows, hidden))) = (node.input(), aggregated.map(|both| *both)) else {
            return Ok((input, exprs));
        };
        let analysis = self.placeholder_for(relation);
        let relation = analysis.as_ref().and_then(|analysis| analysis.aggregation.as_ref()).unwrap_or(relation);
        let is_missing = |expr: &spec::Expr| {
            let (scope, below) = (self.scope(&input), self.scope(&rows));
            // A key that is not selected takes precedence over an outer column.
            let is_below = |part: &spec::Expr| matches!(part, spec::Expr::Attribute { name, .. } if !scope.is_column(name) && below.is_column(name));
            !is_all(&scope, expr) && (has_part(expr, &is_below) || scope.expr(expr).is_err())
        };
        if !exprs.iter().any(is_missing) {
            return Ok((input, exprs));
        }

        let (mut extended, original) = (relation.clone(), exprs.clone());
        let list = match &mut extended.node {
            Node::Aggregate(aggregate) => &mut aggregate.aggregates,
            Node::Project { expressions, .. } => expressions,
            _ => return Ok((input, exprs)),
        };
        // A copy of a random element has other values, and that of a key of sets may mean another key.
        let is_over_sets = matches!(&relation.node, Node::Aggregate(aggregate) if has_sets(aggregate));
        let varies = |element: &&spec::Expr| self.is_volatile(element) || (is_over_sets && !has_aggregate(element));
        let varying = Vec::from_iter(list.iter().filter(varies).cloned());
        let is_whole = |part: &spec::Expr| matches!(part, spec::Expr::Window(_) | spec::Expr::Lambda { .. });
        let is_key = |expr: &spec::Expr| matches!(&relation.node, Node::Aggregate(it) if it.grouping.contains(expr));
        let needs_column = |expr: &spec::Expr| mentions(expr, &varying) && !has_part(expr, &is_whole) && !is_key(expr);
        let is_input = |name: &[String]| {
            is_qualified_column(&self.scope(&rows), name) && self.scope(&input).attribute(name, None).is_err()
        };
        let list = Mutex::new(list);
        let as_column = |part: &spec::Expr| {
            if !is_missing(part) {
                return part.clone();
            }
            let mut list = list.lock();
            let name = self.ids.alias();
            let element = replace_aliases(part, &list, &is_input).alias(&name);
            list.push(element);
            spec::Expr::attribute([HIDDEN, &name])
        };
        for expr in &mut exprs {
            *expr = with_parts_changed(expr, &needs_column, &as_column);
        }

        match self.again_over(&extended, rows, hidden, names, depth).await {
            Ok((mut rows, _)) => {
                super::frame_columns::add_plan_id(&mut rows, extended.plan_id);
                rows.columns.iter_mut().skip(input.columns.len()).for_each(|c| c.qualifiers.push(HIDDEN.to_owned()));
                Ok((rows, exprs))
            }
            Err(error) if original.iter().any(has_aggregate) => Err(error),
            Err(_) => Ok((input, original)),
        }
    }
}

/// Changes the largest parts of an expression that need not stay.
fn with_parts_changed(
    expr: &spec::Expr,
    stays: &dyn Fn(&spec::Expr) -> bool,
    change: &dyn Fn(&spec::Expr) -> spec::Expr,
) -> spec::Expr {
    if stays(expr) { map_children(expr, &|part| with_parts_changed(part, stays, change)) } else { change(expr) }
}

/// Whether a name of several parts is a column or a field.
pub(super) fn is_qualified_column(scope: &Scope<'_>, name: &[String]) -> bool {
    name.len() > 1 && scope.attribute(name, None).is_ok()
}

fn generates_from_sorted(plan: &LogicalPlan, is_below_generator: bool) -> bool {
    match plan {
        LogicalPlan::Sort(_) => is_below_generator,
        LogicalPlan::Unnest(unnest) => generates_from_sorted(&unnest.input, true),
        LogicalPlan::Projection(_) | LogicalPlan::Filter(_) => {
            generates_from_sorted(plan.inputs()[0], is_below_generator)
        }
        _ => false,
    }
}

/// Whether a filter or sort above a node may add aggregates to it.
pub(super) fn is_aggregation(node: &Node) -> bool {
    match node {
        Node::Aggregate(aggregate) => !matches!(aggregate.kind, spec::GroupKind::Pivot { .. }),
        Node::Project { expressions, .. } => expressions.iter().any(has_aggregate),
        _ => false,
    }
}

/// Whether an expression is the keyword of `ORDER BY ALL` or `GROUP BY ALL`. A column of that name takes precedence.
pub(super) fn is_all(scope: &Scope<'_>, expr: &spec::Expr) -> bool {
    matches!(expr, spec::Expr::Attribute { name, .. }
        if name.len() == 1 && name[0].eq_ignore_ascii_case("all") && !scope.is_column(name))
}

fn out_of_range(position: i32, size: usize) -> SparkError {
    SparkError::analysis(
        "ORDER_BY_POS_OUT_OF_RANGE",
        "42805",
        format!("ORDER BY position {position} is not in select list (valid range is [1, {size}])."),
    )
    .with("index", position.to_string())
    .with("size", size.to_string())
}
