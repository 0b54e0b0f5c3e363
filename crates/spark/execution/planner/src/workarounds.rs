//! Workarounds for defects of DataFusion. Each has a test in `workarounds/tests.rs` that shows the defect in DataFusion
//! alone. When an upgrade makes such a test fail, remove the test and its workaround.
//!
//! A workaround that belongs to another layer or rule stays there, and its test says where. What Spark promises and
//! DataFusion does not, such as the order of rows, is no defect: that is in `optimizer` and `physical`.

mod aggregate_statistics;
mod empty_structs;
mod field_filters;
mod planning_time;
mod properties;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use andiron_functions::scalar::cast::CastRules;
use andiron_functions::scalar::kernels::KernelId;
use andiron_functions::scalar::table::{Nulls, Settings};
use andiron_functions::scalar::udf::{ScalarKernel, SparkFunction, TableKernel};
use andiron_values::SparkError;
use andiron_values::datetime::{ParserPolicy, Zone};
use andiron_values::keys::contains;
use arrow::datatypes::DataType;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, FunctionalDependencies, NullEquality, Result};
use datafusion::logical_expr::{BinaryExpr, Expr, Join, LogicalPlan, Projection};

pub(crate) use aggregate_statistics::aggregates_from_statistics;
pub(crate) use empty_structs::without_empty_keys;
pub(crate) use field_filters::push_filters_into_scans;
pub(crate) use planning_time::{BalanceConditions, LimitSubqueryDepth, with_few_window_keys};
pub(crate) use properties::hide_properties;

pub(crate) fn configure(options: &mut ConfigOptions) {
    // The check rejects `IS TRUE` below an aggregation: the logical plan knows that it is never null, the physical plan
    // does not.
    options.execution.skip_physical_aggregate_schema_check = true;
    // The filter of `min` and `max` leaves out each call of an expression, and each that has only seen nulls. It then
    // skips the files that these need: https://github.com/apache/datafusion/issues/24816 and 25147.
    options.optimizer.enable_aggregate_dynamic_filter_pushdown = false;
}

/// Hides the functional dependencies of an aggregation's input, by which `optimize_projections` drops keys of groups.
/// DataFusion keeps them through an `Unnest`, and through a join with a second aggregation, where they no longer hold
/// (<https://github.com/apache/datafusion/issues/24787>). That rule removes the projection again, and none of the others
/// that use dependencies runs.
pub(crate) fn without_dependencies(plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    match plan {
        LogicalPlan::Aggregate(mut groups) if !groups.input.schema().functional_dependencies().is_empty() => {
            let schema = DFSchema::clone(groups.input.schema());
            let schema = Arc::new(schema.with_functional_dependencies(FunctionalDependencies::empty())?);
            groups.input = Arc::new(LogicalPlan::Projection(Projection::new_from_schema(groups.input, schema)));
            Ok(Transformed::yes(LogicalPlan::Aggregate(groups)))
        }
        other => Ok(Transformed::no(other)),
    }
}

/// Whether a join has keys that match if both are null. That holds for all keys of a join or for none, but DataFusion
/// adds the keys of `=` to such a join, and mixes the keys of adjacent inner joins.
pub(crate) fn is_null_safe_join(plan: &LogicalPlan) -> bool {
    matches!(plan, LogicalPlan::Join(join) if join.null_equality == NullEquality::NullEqualsNull)
}

/// Whether a side of a join's key is not computed from exactly one column. `eliminate_cross_join` drops a key that has
/// become constant, and one whose tables it puts on different sides.
pub(crate) fn has_key_of_no_single_column(join: &Join) -> bool {
    join.on.iter().flat_map(|(left, right)| [left, right]).any(|key| key.column_refs().len() != 1)
}

/// Whether a condition compares with a null or a nested constant. Of several bounds on a column, DataFusion's filter
/// pushdown keeps the strictest by an order in which null is the least value, so `a > NULL AND a > 0` becomes `a > 0`
/// (<https://github.com/apache/datafusion/pull/25207>).
pub(crate) fn has_unordered_bound(condition: &Expr) -> bool {
    let Expr::BinaryExpr(BinaryExpr { right, .. }) = condition else { return false };
    right.as_literal().is_some_and(|bound| bound.is_null() || bound.data_type().is_nested())
}

/// Whether DataFusion cannot compare a constant with itself, such as an array of structs. It is both the minimum and the maximum
/// in the statistics of a projection, and a filter above that fails to make a range of them.
pub(crate) fn is_unordered_constant(expr: &Expr) -> bool {
    expr.as_literal().is_some_and(|value| !value.is_null() && value.partial_cmp(value).is_none())
}

/// Turns `1 < a` into `a > 1`, which DataFusion does everywhere but in joins. Its filter pushdown takes `a = 1 AND 1 = a`
/// for a contradiction, and `a >= 1 AND 1 < a` for `a >= 1`.
pub(crate) fn with_constant_last(condition: Expr) -> Expr {
    match condition {
        Expr::BinaryExpr(BinaryExpr { left, op, right })
            if let (Expr::Literal(..), Some(op), Expr::Column(_)) = (&*left, op.swap(), &*right) =>
        {
            Expr::BinaryExpr(BinaryExpr::new(right, op, left))
        }
        other => other,
    }
}

/// A value as a key that groups and joins compare alike. Within a struct or an array, only some of DataFusion's groups
/// take -0.0 for 0.0. A map stays as it is, since its entries would change their order.
pub fn with_normal_floats(value: Expr, data_type: &DataType) -> Result<Expr> {
    let has_map = contains(data_type, |part| matches!(part, DataType::Map(..)));
    if !data_type.is_nested() || has_map || !contains(data_type, DataType::is_floating) {
        return Ok(value);
    }
    kernel_call("normalize", KernelId::Normalize, data_type.clone(), value)
}

/// The call of a kernel that depends on no setting.
fn kernel_call(name: &'static str, id: KernelId, returns: DataType, value: Expr) -> Result<Expr> {
    let rules = CastRules { ansi: false, zone: Zone::of_session("UTC").map_err(SparkError::into_datafusion)? };
    let settings = Settings { spark_4: false, last_key_wins: false, parser_policy: ParserPolicy::Corrected };
    let kernel = ScalarKernel::Table(TableKernel { id, nulls: Nulls::Given, rules, settings });
    Ok(SparkFunction::call(name, kernel, returns, vec![value]))
}
