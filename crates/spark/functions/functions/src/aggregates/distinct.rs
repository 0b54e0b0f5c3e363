//! DISTINCT for any aggregator.

use arrow::array::{ArrayRef, AsArray, BinaryArray};
use arrow::datatypes::FieldRef;
use arrow::row::{RowConverter, SortField};
use datafusion_common::utils::SingleRowListArrayBuilder;
use datafusion_common::{Result, ScalarValue};
use datafusion_expr::Accumulator;
use indexmap::IndexSet;

use super::Aggregator;

/// The distinct arguments in Arrow's row format, in the order of their first occurrence.
#[derive(Debug)]
pub(super) struct DistinctRows<A> {
    aggregator: A,
    converter: RowConverter,
    rows: IndexSet<Box<[u8]>>,
    bytes: usize,
}

impl<A> DistinctRows<A> {
    pub(super) fn new(aggregator: A, fields: &[FieldRef]) -> Result<Self> {
        let converter = RowConverter::new(fields.iter().map(|f| SortField::new(f.data_type().clone())).collect())?;
        Ok(Self { aggregator, converter, rows: IndexSet::new(), bytes: 0 })
    }

    fn insert(&mut self, row: &[u8]) {
        if !self.rows.contains(row) {
            self.bytes += row.len();
            self.rows.insert(row.into());
        }
    }
}

impl<A: Aggregator> Accumulator for DistinctRows<A> {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.converter.convert_columns(values)?.iter().for_each(|row| self.insert(row.data()));
        Ok(())
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        for rows in states[0].as_list::<i32>().iter().flatten() {
            rows.as_binary::<i32>().iter().flatten().for_each(|row| self.insert(row));
        }
        Ok(())
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        let rows = std::sync::Arc::new(BinaryArray::from_iter_values(&self.rows));
        Ok(vec![SingleRowListArrayBuilder::new(rows).build_list_scalar()])
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let (parser, mut accumulator) = (self.converter.parser(), self.aggregator.accumulator()?);
        accumulator.update_batch(&self.converter.convert_rows(self.rows.iter().map(|row| parser.parse(row)))?)?;
        accumulator.evaluate()
    }

    fn size(&self) -> usize {
        size_of_val(self) + self.bytes + self.rows.capacity() * 4 * size_of::<usize>()
    }
}
