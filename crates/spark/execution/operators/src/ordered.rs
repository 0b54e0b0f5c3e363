//! The aggregate functions whose result depends on the order of their rows.

use datafusion_physical_plan::aggregates::AggregateExec;

const ORDERED_FUNCTIONS: [&str; 13] = [
    "first_value",
    "last_value",
    "nth_value",
    "array_agg",
    "collect_list",
    "collect_set",
    "string_agg",
    "listagg",
    "mode",
    "max_by",
    "min_by",
    "percentile_approx",
    "histogram_numeric",
];

pub fn is_ordered_function(name: &str) -> bool {
    ORDERED_FUNCTIONS.contains(&name.to_lowercase().as_str())
}

/// Whether the result of an aggregation depends on the order of its rows.
pub fn is_ordered(aggregate: &AggregateExec) -> bool {
    aggregate.aggr_expr().iter().any(|call| is_ordered_function(call.fun().name()))
}
