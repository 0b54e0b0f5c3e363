//! Single arrays from the rows of several batches.

use std::sync::Arc;

use arrow::array::{ArrayRef, RecordBatch};
use arrow::compute::concat;
use datafusion_common::Result;
use datafusion_physical_expr::PhysicalExpr;

pub(crate) fn concatenated(parts: &[ArrayRef]) -> Result<ArrayRef> {
    Ok(concat(&Vec::from_iter(parts.iter().map(AsRef::as_ref)))?)
}

/// The values of an expression in all batches. `convert` gets those of each batch.
pub(crate) fn evaluated(
    expr: &Arc<dyn PhysicalExpr>,
    batches: &[RecordBatch],
    convert: &dyn Fn(ArrayRef) -> Result<ArrayRef>,
) -> Result<ArrayRef> {
    let parts = batches.iter().map(|batch| convert(expr.evaluate(batch)?.into_array(batch.num_rows())?));
    concatenated(&parts.collect::<Result<Vec<_>>>()?)
}
