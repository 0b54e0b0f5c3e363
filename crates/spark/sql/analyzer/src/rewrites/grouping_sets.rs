//! Aggregation by grouping sets.

use std::sync::Arc;

use andiron_planner::column_ids::ColumnIds;
use andiron_planner::plans::column;
use andiron_planner::streaming::row_count;
use andiron_values::SparkError;
use datafusion::functions_aggregate::grouping::grouping;
use datafusion::logical_expr::utils::enumerate_grouping_sets;
use datafusion::logical_expr::{Aggregate, Expr, GroupingSet, LogicalPlan, lit};

/// Aggregates by sets of the `keys`. Also returns the condition for the rows that are groups in Spark.
pub fn aggregated(
    ids: &ColumnIds,
    keyed: LogicalPlan,
    keys: &[Expr],
    mut sets: GroupingSet,
    mut calls: Vec<Expr>,
) -> Result<(Aggregate, Expr), SparkError> {
    let count = ids.column();
    let mut is_group = column(&count).gt(lit(0i64));
    calls.push(row_count().alias(&count));

    // DataFusion knows `grouping` only of a key that is in a set, so such a key gets a set whose rows are dropped.
    let is_asked = |key: &Expr| {
        calls.iter().any(|call| {
                matches!(call.clone().unalias(), Expr::AggregateFunction(it) if it.func.name() == "grouping" && it.params.args.contains(key))
            })
    };
    if let GroupingSet::GroupingSets(sets) = &mut sets
        && let Some(unused) = keys.iter().find(|key| !sets.iter().any(|set| set.contains(key)) && is_asked(key))
    {
        let is_missing = ids.column();
        is_group = is_group.and(column(&is_missing).eq(lit(1i32)));
        calls.push(grouping(unused.clone()).alias(is_missing));
        sets.push(keys.to_vec());
    }
    let grouped = Aggregate::try_new(Arc::new(keyed), vec![Expr::GroupingSet(sets)], calls)?;
    Ok((grouped, is_group))
}

/// The sets of a rollup or cube, one by one.
pub fn listed(sets: &GroupingSet) -> Result<Vec<Vec<Expr>>, SparkError> {
    let product = [sets.clone(), GroupingSet::GroupingSets(vec![Vec::new()])].map(Expr::GroupingSet);
    match enumerate_grouping_sets(product.into())?.pop() {
        Some(Expr::GroupingSet(GroupingSet::GroupingSets(sets))) => Ok(sets),
        _ => Err(SparkError::internal("a product of grouping sets is no list")),
    }
}

/// The keys that share a set with a session window. Its sessions are merged among the rows that are equal in them.
pub fn keys_of_sessions(sets: &GroupingSet, window: &Expr) -> Result<Vec<Expr>, SparkError> {
    let mut sets = listed(sets)?.into_iter().filter(|set| set.contains(window));
    let first = sets.next().unwrap_or_default();
    if sets.any(|set| set != first) {
        return Err(SparkError::unsupported("a session window in several grouping sets"));
    }
    Ok(first)
}
