//! Sorted rows of whole partitions, and the groups of rows in them.

use std::ops::Range;
use std::sync::{Arc, OnceLock};

use arrow::array::{ArrayRef, RecordBatch};
use arrow::compute::partition;
use datafusion_common::Result;
use datafusion_execution::memory_pool::MemoryReservation;
use datafusion_physical_expr::{PhysicalExpr, PhysicalSortExpr};

use crate::columns::evaluated;

pub(super) struct Chunk {
    pub(super) batches: Vec<RecordBatch>,
    pub(super) order: Vec<PhysicalSortExpr>,
    pub(super) partitions: Groups,
    peers: OnceLock<Groups>,
    _memory: MemoryReservation,
}

impl Chunk {
    pub(super) fn new(
        batches: Vec<RecordBatch>,
        partition_ends: Vec<usize>,
        order: &[PhysicalSortExpr],
        memory: MemoryReservation,
    ) -> Self {
        let partitions = Groups::new(&[0], partition_ends);
        Self { batches, order: order.to_vec(), partitions, peers: OnceLock::new(), _memory: memory }
    }

    pub(super) fn values(&self, expr: &Arc<dyn PhysicalExpr>) -> Result<ArrayRef> {
        evaluated(expr, &self.batches, &Ok)
    }

    /// The groups of rows that are equal in the order of their partition.
    pub(super) fn peers(&self) -> Result<&Groups> {
        if let Some(peers) = self.peers.get() {
            return Ok(peers);
        }
        let keys = self.order.iter().map(|key| self.values(&key.expr)).collect::<Result<Vec<_>>>()?;
        let starts = group_starts(&keys)?;
        Ok(self.peers.get_or_init(|| Groups::new(&self.partitions.0, starts)))
    }
}

/// The first row of each run of equal keys.
pub(super) fn group_starts(keys: &[ArrayRef]) -> Result<Vec<usize>> {
    Ok(if keys.is_empty() { vec![0] } else { partition(keys)?.ranges().into_iter().map(|run| run.start).collect() })
}

/// Groups of adjacent rows, as the first row of each and the end of the last.
pub(super) struct Groups(Vec<usize>);

impl Groups {
    fn new(some_bounds: &[usize], mut bounds: Vec<usize>) -> Self {
        bounds.extend(some_bounds);
        bounds.sort();
        bounds.dedup();
        Self(bounds)
    }

    pub(super) fn ranges(&self) -> impl Iterator<Item = Range<usize>> {
        self.0.windows(2).map(|bounds| bounds[0]..bounds[1])
    }

    /// Each of these rows with the rows of its group.
    pub(super) fn of(&self, rows: Range<usize>) -> impl Iterator<Item = (usize, Range<usize>)> {
        let mut next = self.0.partition_point(|bound| *bound <= rows.start);
        rows.map(move |row| {
            next += usize::from(row == self.0[next]);
            (row, self.0[next - 1]..self.0[next])
        })
    }
}
