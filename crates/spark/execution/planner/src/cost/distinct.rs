//! Counts the distinct values of groups by two aggregations, which can spill. DataFusion keeps a hash set for each
//! group, and its own rewrite does not recognise a call with an alias.

use std::sync::Arc;

use andiron_functions::scalar::effects::Effects;
use datafusion::common::Result;
use datafusion::functions_aggregate::count::count;
use datafusion::logical_expr::{Aggregate, Expr, ExprSchemable as _, LogicalPlan};

use crate::plans::column;

const VALUE: &str = "__distinct_value";

/// Rewrites an aggregation by columns, or without keys, whose only call is `count(DISTINCT ..)`.
pub(super) fn in_two_steps(node: &LogicalPlan) -> Result<Option<LogicalPlan>> {
    let LogicalPlan::Aggregate(Aggregate { input, group_expr: keys, aggr_expr, .. }) = node else { return Ok(None) };
    let [Expr::Alias(alias)] = aggr_expr.as_slice() else { return Ok(None) };
    let Expr::AggregateFunction(call) = &*alias.expr else { return Ok(None) };
    let ("count", true, [value], None) =
        (call.func.name(), call.params.distinct, &call.params.args[..], &call.params.filter)
    else {
        return Ok(None);
    };
    let has_columns = keys.iter().all(|key| matches!(key, Expr::Column(_)));
    if !has_columns || !Effects::of(value).is_repeatable() || value.get_type(input.schema())?.is_nested() {
        return Ok(None);
    }

    let with_value = keys.iter().cloned().chain([value.clone().unalias().alias(VALUE)]).collect();
    let values = LogicalPlan::Aggregate(Aggregate::try_new(Arc::clone(input), with_value, Vec::new())?);
    let counted = count(column(VALUE)).alias_qualified(alias.relation.clone(), &alias.name);
    Ok(Some(LogicalPlan::Aggregate(Aggregate::try_new(Arc::new(values), keys.clone(), vec![counted])?)))
}
