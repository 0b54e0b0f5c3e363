//! Rewrites the expressions of one operator.

use std::sync::Arc;

use andiron_functions::scalar::simplify::simplified;
use andiron_traversal::Traverse as _;
use datafusion::common::tree_node::{Transformed, TransformedResult as _};
use datafusion::common::{DFSchema, DFSchemaRef, Result};
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::optimizer::OptimizerConfig;

use crate::plans::with_changed_expressions;
use crate::resolved::is_now;

pub(super) fn simplify(node: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
    rewritten(node, config, simplified)
}

/// Replaces `now()`, which has no kernel, with the time of the query.
pub(super) fn bind_time(node: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
    rewritten(node, config, |expr, context| {
        let bound = |part: Expr| {
            if is_now(&part) { simplified(part, context).map(Transformed::yes) } else { Ok(Transformed::no(part)) }
        };
        expr.transform_up(bound).data()
    })
}

fn rewritten(
    node: LogicalPlan,
    config: &dyn OptimizerConfig,
    change: fn(Expr, &SimplifyContext) -> Result<Expr>,
) -> Result<Transformed<LogicalPlan>> {
    let Some(schema) = visible_columns(&node)? else { return Ok(Transformed::no(node)) };
    let context = SimplifyContext::builder().with_schema(schema).with_config_options(config.options());
    let context = context.with_query_execution_start_time(config.query_execution_start_time()).build();
    with_changed_expressions(node, &|expr| change(expr, &context))
}

/// The columns to which the expressions of an operator can refer. None if it has no expressions.
pub(super) fn visible_columns(node: &LogicalPlan) -> Result<Option<DFSchemaRef>> {
    Ok(match (node, node.inputs().as_slice()) {
        (LogicalPlan::Union(_), _) => None,
        (LogicalPlan::TableScan(scan), _) if scan.filters.is_empty() => None,
        (LogicalPlan::TableScan(scan), _) => {
            Some(Arc::new(DFSchema::try_from_qualified_schema(scan.table_name.clone(), &scan.source.schema())?))
        }
        (_, [input]) => Some(Arc::clone(input.schema())),
        (_, inputs) => Some(Arc::new(merge_schema(inputs))),
    })
}
