//! Assigns the rows that a join or an aggregation spills to its files.

use std::sync::Arc;

use andiron_values::limits::JOIN_PARTS;
use arrow::array::RecordBatch;
use datafusion_common::Result as DataFusionResult;
use datafusion_common::hash_utils::{RandomState, create_hashes};
use datafusion_physical_expr::PhysicalExpr;

/// Groups the batch's row indices by hash partition.
pub(crate) fn rows_by_partition(
    batch: &RecordBatch,
    keys: &[Arc<dyn PhysicalExpr>],
    state: &RandomState,
) -> DataFusionResult<Vec<Vec<u32>>> {
    let columns = keys.iter().map(|key| key.evaluate(batch)?.into_array(batch.num_rows()));
    let columns = columns.collect::<DataFusionResult<Vec<_>>>()?;
    let mut hashes = vec![0; batch.num_rows()];
    create_hashes(&columns, state, &mut hashes)?;

    let mut parts = vec![Vec::new(); JOIN_PARTS];
    for (row, hash) in (0..).zip(hashes) {
        parts[(hash >> 32) as usize % JOIN_PARTS].push(row);
    }
    Ok(parts)
}
