//! The partitions of `repartitionByRange`. Their bounds come from a sample, and are Spark's if both samples have all rows.

use std::collections::BinaryHeap;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use arrow::array::RecordBatch;
use arrow::datatypes::Schema;
use arrow::row::{OwnedRow, RowConverter, Rows, SortField};
use datafusion_common::Result;
use datafusion_physical_expr::PhysicalSortExpr;
use futures::TryStreamExt as _;

use crate::python::Batches;

/// The size of the sample for each partition.
const SAMPLED_ROWS: usize = 300;

pub(super) struct Ranges {
    order: Vec<PhysicalSortExpr>,
    converter: RowConverter,
    /// The last key of each partition but the last.
    bounds: Vec<OwnedRow>,
}

impl Ranges {
    pub(super) async fn of(
        mut rows: Batches,
        schema: &Schema,
        order: Vec<PhysicalSortExpr>,
        partitions: usize,
    ) -> Result<Self> {
        let fields = order.iter().map(|key| Ok(SortField::new_with_options(key.expr.data_type(schema)?, key.options)));
        let converter = RowConverter::new(fields.collect::<Result<_>>()?)?;
        let mut ranges = Self { order, converter, bounds: Vec::new() };

        // The sample is the rows whose numbers have the least hashes.
        let mut hashes = (0u64..).map(|row| BuildHasherDefault::<DefaultHasher>::new().hash_one(row));
        let mut sample = BinaryHeap::new();
        while let Some(batch) = rows.try_next().await? {
            for (key, hash) in ranges.keys(&batch)?.iter().zip(&mut hashes) {
                if sample.len() < SAMPLED_ROWS * partitions {
                    sample.push((hash, key.owned()));
                } else if let Some(mut last) = sample.peek_mut().filter(|last| hash < last.0) {
                    *last = (hash, key.owned());
                }
            }
        }

        let mut keys: Vec<_> = sample.into_iter().map(|(_, key)| key).collect();
        keys.sort_unstable();
        let step = keys.len() as f64 / partitions as f64;
        let mut next = step;
        for (count, key) in (1u32..).zip(keys) {
            if f64::from(count) >= next && ranges.bounds.len() + 1 < partitions && ranges.bounds.last() != Some(&key) {
                ranges.bounds.push(key);
                next += step;
            }
        }
        Ok(ranges)
    }

    /// The partition of each row.
    pub(super) fn targets(&self, batch: &RecordBatch) -> Result<Vec<usize>> {
        Ok(self.keys(batch)?.iter().map(|key| self.bounds.partition_point(|bound| bound.row() < key)).collect())
    }

    fn keys(&self, batch: &RecordBatch) -> Result<Rows> {
        let keys = self.order.iter().map(|key| key.expr.evaluate(batch)?.into_array(batch.num_rows()));
        Ok(self.converter.convert_columns(&keys.collect::<Result<Vec<_>>>()?)?)
    }
}
