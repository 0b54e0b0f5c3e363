//! ORDER BY, by ordinal, by selected columns and by expressions that are not selected.

use std::sync::Arc;

use andiron_execution::physical::layout;
use andiron_execution::{Resolved, decorrelate};
use andiron_plan::spec::{self, Literal, RelationNode as Node, SortOrder};
use andiron_values::SparkError;
use datafusion::logical_expr::{LogicalPlan, Sort};

use super::aggregates::has_aggregate;
use super::grouping::replace_aliases;
use super::hidden::{Hidden, evaluated_once};
use super::scope::{HIDDEN, is_visible};
use super::{Names, Resolver, windows};

impl Resolver<'_> {
    /// Sorts by `keys` in the directions of `order`. An integer literal is a column ordinal.
    pub(super) fn sort(
        &self,
        input: Resolved,
        keys: &[spec::Expr],
        order: &[SortOrder],
        is_global: bool,
    ) -> Result<Resolved, SparkError> {
        let scope = self.scope(&input);
        let visible: Vec<_> = input.columns.iter().filter(|c| is_visible(c)).collect();
        let mut sorts = Vec::with_capacity(keys.len());
        for (key, order) in keys.iter().zip(order) {
            let values = match key {
                spec::Expr::Literal(Literal::Integer(position)) => {
                    let found = usize::try_from(*position).ok().and_then(|p| visible.get(p.checked_sub(1)?));
                    vec![scope.column_value(found.ok_or_else(|| out_of_range(*position, visible.len()))?)?]
                }
                _ if keys.len() == 1 && is_all(key) && scope.expr(key).is_err() => {
                    visible.iter().map(|c| scope.column_value(c)).collect::<Result<_, _>>()?
                }
                _ => vec![scope.expr(key)?],
            };
            for value in values {
                sorts.push(scope.sort_key(value, order)?);
            }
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
        input: Resolved,
        (relation, aggregated): (&spec::Relation, Option<Box<(Resolved, Hidden)>>),
        mut exprs: Vec<spec::Expr>,
        names: &Names,
        depth: usize,
    ) -> Result<(Resolved, Vec<spec::Expr>), SparkError> {
        let is_missing = |expr: &spec::Expr| !is_all(expr) && self.scope(&input).expr(expr).is_err();
        let Some((rows, hidden)) = aggregated.filter(|_| exprs.iter().any(is_missing)).map(|both| *both) else {
            return Ok((input, exprs));
        };

        let (mut extended, original) = (relation.clone(), exprs.clone());
        let list = match &mut extended.node {
            Node::Aggregate(aggregate) => &mut aggregate.aggregates,
            Node::Project { expressions, .. } => expressions,
            _ => return Ok((input, exprs)),
        };
        for expr in exprs.iter_mut().filter(|expr| is_missing(expr)) {
            let name = self.ids.alias();
            list.push(replace_aliases(expr, list, &|_| false).alias(&name));
            *expr = spec::Expr::attribute([HIDDEN, &name]);
        }

        match self.over_input(&extended.node, rows, hidden, names, depth).await {
            Ok((mut rows, _)) => {
                super::add_plan_id(&mut rows, extended.plan_id);
                rows.columns.iter_mut().skip(input.columns.len()).for_each(|c| c.qualifiers.push(HIDDEN.to_owned()));
                Ok((rows, exprs))
            }
            Err(error) if original.iter().any(has_aggregate) => Err(error),
            Err(_) => Ok((input, original)),
        }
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
pub(super) fn is_all(expr: &spec::Expr) -> bool {
    matches!(expr, spec::Expr::Attribute { name, .. } if name.len() == 1 && name[0].eq_ignore_ascii_case("all"))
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
