//! Turns DISTINCT and `dropDuplicates` into aggregations.

use std::collections::HashMap;
use std::sync::Arc;

use datafusion::common::tree_node::Transformed;
use datafusion::common::{Result, internal_err};
use datafusion::functions_aggregate::first_last::first_value_udaf;
use datafusion::logical_expr::{Aggregate, Distinct, DistinctOn, Expr, Limit, LogicalPlan, Projection, lit};
use datafusion::optimizer::OptimizerConfig;

use crate::plans::{column, columns};

pub(super) fn as_groups(plan: LogicalPlan, _config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
    match plan {
        LogicalPlan::Distinct(Distinct::All(input)) => distinct_rows(input).map(Transformed::yes),
        LogicalPlan::Distinct(Distinct::On(distinct)) => first_row_of_each_key(distinct).map(Transformed::yes),
        other => Ok(Transformed::no(other)),
    }
}

fn distinct_rows(input: Arc<LogicalPlan>) -> Result<LogicalPlan> {
    let keys = columns(&input);
    if keys.is_empty() {
        return Ok(LogicalPlan::Limit(Limit { skip: None, fetch: Some(Box::new(lit(1i64))), input }));
    }
    Ok(LogicalPlan::Aggregate(Aggregate::try_new(input, keys, Vec::new())?))
}

fn first_row_of_each_key(distinct: DistinctOn) -> Result<LogicalPlan> {
    let DistinctOn { on_expr, select_expr, sort_expr: None, input, schema } = distinct else {
        return internal_err!("DISTINCT ON with an order");
    };
    let key_name = |index: usize| format!("__distinct_key_{index}");
    let key_indices: HashMap<&Expr, usize> = on_expr.iter().zip(0..).collect();

    let mut calls = Vec::new();
    let mut outputs = Vec::new();
    for (value, (table, field)) in select_expr.into_iter().zip(schema.iter()) {
        let name = key_indices.get(&value).map(|index| key_name(*index)).unwrap_or_else(|| {
            let name = format!("__distinct_first_{}", calls.len());
            calls.push(first_value_udaf().call(vec![value]).alias(&name));
            name
        });
        outputs.push(column(&name).alias_qualified(table.cloned(), field.name()));
    }

    let keys = on_expr.into_iter().enumerate().map(|(index, key)| key.unalias().alias(key_name(index)));
    let groups = LogicalPlan::Aggregate(Aggregate::try_new(input, keys.collect(), calls)?);
    Ok(LogicalPlan::Projection(Projection::try_new(outputs, Arc::new(groups))?))
}
