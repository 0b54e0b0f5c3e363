//! DataFusion panics when it emits a group whose key has a struct without fields.

use std::sync::Arc;

use andiron_functions::scalar::kernels::KernelId;
use andiron_traversal::Traverse as _;
use andiron_values::keys::without_empty_structs;
use arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult as _};
use datafusion::logical_expr::{Aggregate, Expr, ExprSchemable as _, LogicalPlan, Projection};

use super::kernel_call;

/// Makes an aggregation group by a BOOLEAN in place of each such struct, and restores the structs above it.
pub(crate) fn without_empty_keys(plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let LogicalPlan::Aggregate(node) = &plan else { return Ok(Transformed::no(plan)) };
    let mut keys = node.schema.fields().iter().rev().skip(node.aggr_expr.len());
    if keys.all(|key| without_empty_structs(key.data_type()) == *key.data_type()) {
        return Ok(Transformed::no(plan));
    }

    let replaced = |key: Expr| {
        let from = key.get_type(node.input.schema())?;
        reinterpreted(key, &from, without_empty_structs(&from)).map(Transformed::yes)
    };
    let keys = node.group_expr.iter().cloned().map(|key| match key {
        Expr::GroupingSet(_) => key.map_children(replaced).data(),
        _ => replaced(key).data(),
    });
    let groups = Aggregate::try_new(Arc::clone(&node.input), keys.collect::<Result<_>>()?, node.aggr_expr.clone())?;
    let restored = groups.schema.iter().zip(node.schema.iter()).map(|(new, (qualifier, old))| {
        let value = reinterpreted(Expr::from(new), new.1.data_type(), old.data_type().clone())?;
        Ok(value.alias_qualified(qualifier.cloned(), old.name()))
    });
    let restored = restored.collect::<Result<_>>()?;
    Ok(Transformed::yes(LogicalPlan::Projection(Projection::try_new(
        restored,
        Arc::new(LogicalPlan::Aggregate(groups)),
    )?)))
}

fn reinterpreted(value: Expr, from: &DataType, to: DataType) -> Result<Expr> {
    if *from == to {
        return Ok(value);
    }
    kernel_call("reinterpret", KernelId::Reinterpret, to, value)
}
