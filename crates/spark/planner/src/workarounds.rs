//! Workarounds for defects of DataFusion. Each has a test in `workarounds/tests.rs` that shows the defect in DataFusion
//! alone. When an upgrade makes such a test fail, remove the test and its workaround.
//!
//! A workaround that belongs to another layer or rule stays there, and its test says where. What Spark promises and
//! DataFusion does not, such as the order of rows, is no defect: that is in `optimizer` and `physical`.

mod aggregate_statistics;
mod empty_structs;
mod field_filters;
pub(crate) mod names;
mod properties;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use datafusion::common::NullEquality;
use datafusion::common::config::ConfigOptions;
use datafusion::logical_expr::{BinaryExpr, Expr, LogicalPlan};
use datafusion::physical_optimizer::PhysicalOptimizerRule;

use aggregate_statistics::UnfilteredAggregateStatistics;
use field_filters::PushFieldFilters;
use properties::HideProperties;

pub(crate) use empty_structs::without_empty_keys;

type PhysicalRule = Arc<dyn PhysicalOptimizerRule + Send + Sync>;

/// Turns off a check that rejects `IS TRUE` below an aggregation: the logical plan knows that it is never
/// null, the physical plan does not.
pub(crate) fn configure(options: &mut ConfigOptions) {
    options.execution.skip_physical_aggregate_schema_check = true;
}

/// Whether a logical rule must not run. These push the access of a field into the projection that makes the struct,
/// which repeats `from_json` for each field.
pub(crate) fn is_disabled(rule: &str) -> bool {
    matches!(rule, names::EXTRACT_LEAF_EXPRESSIONS | names::PUSH_DOWN_LEAF_PROJECTIONS)
}

/// DataFusion's physical rules with the corrections that they need.
pub(crate) fn physical_rules(rules: impl Iterator<Item = PhysicalRule>) -> Vec<PhysicalRule> {
    let corrected = rules.map(|rule| match rule.name() {
        names::AGGREGATE_STATISTICS => Arc::new(UnfilteredAggregateStatistics(rule)) as PhysicalRule,
        names::FILTER_PUSHDOWN => Arc::new(PushFieldFilters(rule)),
        _ => rule,
    });
    std::iter::once(Arc::new(HideProperties) as PhysicalRule).chain(corrected).collect()
}

/// Whether a join has keys that match if both are null. That holds for all keys of a join or for none, but DataFusion
/// adds the keys of `=` to such a join, and mixes the keys of adjacent inner joins.
pub(crate) fn is_null_safe_join(plan: &LogicalPlan) -> bool {
    matches!(plan, LogicalPlan::Join(join) if join.null_equality == NullEquality::NullEqualsNull)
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
