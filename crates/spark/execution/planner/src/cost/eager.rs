//! Eager aggregation: groups one side of a join by its keys, so that the join and the aggregation above it see fewer
//! rows. Sales are summed by the id of their customer before they are grouped by the customer's name and address.

use std::collections::HashSet;
use std::sync::Arc;

use andiron_functions::scalar::effects::{Effects, has_subquery};
use datafusion::common::{DFSchema, Result};
use datafusion::functions_aggregate::sum::sum_udaf;
use datafusion::logical_expr::{Aggregate, Expr, ExprSchemable as _, LogicalPlan, Projection};

use super::Estimated;
use super::graph::{Finish, JoinGraph, Tree};
use crate::plans::column;

/// The rows that a group must be expected to have.
const GROUP_ROWS_MIN: f64 = 4.0;

/// An aggregation whose calls can be computed in two steps.
pub(super) struct Split<'p> {
    aggregate: &'p Aggregate,
    partial: Vec<Expr>,
    merging: Vec<Expr>,
}

/// A call and the call that merges its results. The first also sees the rows that the join removes, so it must not fail.
fn split_call(call: &Expr, input: &DFSchema) -> Option<(Expr, Expr)> {
    let Expr::Alias(alias) = call else { return None };
    let Expr::AggregateFunction(function) = &*alias.expr else { return None };
    let is_exact = call.get_type(input).is_ok_and(|result| !result.is_floating() && !result.is_nested());
    let merge = match function.func.name() {
        _ if function.params.distinct || !is_exact || !Effects::of(call).is_pure() || has_subquery(call) => {
            return None;
        }
        "count" => sum_udaf(),
        "sum" | "min" | "max" => Arc::clone(&function.func),
        _ => return None,
    };

    let name = format!("{}_partial", alias.name);
    let merging = merge.call(vec![column(&name)]).alias_qualified(alias.relation.clone(), &alias.name);
    Some((Expr::clone(&alias.expr).alias(name), merging))
}

impl<'p> Split<'p> {
    pub(super) fn of(aggregate: &'p Aggregate) -> Option<Self> {
        let calls = aggregate.aggr_expr.iter().map(|call| split_call(call, aggregate.input.schema()));
        let (partial, merging) = calls.collect::<Option<_>>()?;
        let has_keys = !aggregate.group_expr.is_empty() && Effects::of_all(&aggregate.group_expr).is_deterministic();
        has_keys.then_some(Self { aggregate, partial, merging })
    }

    /// The aggregation over its joins, with the first step below the last join. None if that does not pay.
    pub(super) fn around_last_join(
        self,
        graph: &JoinGraph<'_>,
        order: &Tree,
        inputs: &[Estimated],
        finish: Finish<'_>,
    ) -> Result<Option<Estimated>> {
        let Tree::Join(_, trees) = order else { return Ok(None) };
        let mut sides = [graph.joined(&trees[0], inputs, finish)?, graph.joined(&trees[1], inputs, finish)?];
        let larger = usize::from(sides[1].1.rows > sides[0].1.rows);
        let (input, rows) = sides[larger].clone();

        let used = graph.later_conditions(trees[larger].inputs()).chain(&self.aggregate.group_expr);
        let used: HashSet<_> = used.flat_map(Expr::column_refs).collect();
        let keys = input.schema().columns().into_iter().filter(|column| used.contains(column));
        let keys: Vec<Expr> = keys.map(Expr::Column).collect();

        // Grouping would merge the two zeros of a float.
        let is_plain =
            |key: &Expr| key.get_type(input.schema()).is_ok_and(|key| !key.is_floating() && !key.is_nested());
        let has_arguments = self.partial.iter().flat_map(Expr::column_refs).all(|used| input.schema().has_column(used));
        if keys.is_empty() || !keys.iter().all(is_plain) || !has_arguments {
            return Ok(None);
        }

        let rows_max = rows.rows / GROUP_ROWS_MIN;
        let groups = Aggregate::try_new(Arc::new(input), keys, self.partial)?;
        sides[larger] = finish(LogicalPlan::Aggregate(groups), &[rows]);
        if sides[larger].1.rows > rows_max {
            return Ok(None);
        }

        let (join, rows) = graph.join(trees, sides, finish)?;
        let merged = Aggregate::try_new(Arc::new(join), self.aggregate.group_expr.clone(), self.merging)?;
        let (merged, rows) = finish(LogicalPlan::Aggregate(merged), &[rows]);
        Ok(Some(finish(with_types(merged, &self.aggregate.schema)?, &[rows])))
    }
}

/// Casts the columns of a plan: a sum of sums of decimals has a greater precision.
fn with_types(plan: LogicalPlan, schema: &DFSchema) -> Result<LogicalPlan> {
    let columns = schema.iter().map(|(table, field)| {
        Ok(match Expr::from((table, field)).cast_to(field.data_type(), plan.schema())? {
            cast @ Expr::Cast(_) => cast.alias_qualified(table.cloned(), field.name()),
            column => column,
        })
    });
    Ok(LogicalPlan::Projection(Projection::try_new(columns.collect::<Result<_>>()?, Arc::new(plan))?))
}
