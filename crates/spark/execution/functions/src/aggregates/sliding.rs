//! Aggregates over sliding window frames, recomputed for each frame as in Spark. Retracting from a sum of doubles would
//! accumulate rounding errors, and most functions cannot retract a value.

use std::collections::VecDeque;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef};
use arrow::compute::concat;
use arrow::datatypes::{DataType, FieldRef, Schema};
use datafusion_common::{Result, ScalarValue};
use datafusion_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, GroupsAccumulator, Signature};
use datafusion_physical_expr::{PhysicalExpr, PhysicalSortExpr};

/// Wraps an aggregate function so that it supports sliding frames.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Sliding(pub Arc<AggregateUDF>);

impl AggregateUDFImpl for Sliding {
    signature_of_inner!();

    fn state_fields(&self, args: StateFieldsArgs<'_>) -> Result<Vec<FieldRef>> {
        self.0.state_fields(args)
    }

    fn accumulator(&self, args: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        self.0.accumulator(args)
    }

    fn groups_accumulator_supported(&self, args: AccumulatorArgs<'_>) -> bool {
        !args.is_distinct && self.0.groups_accumulator_supported(args)
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs<'_>) -> Result<Box<dyn GroupsAccumulator>> {
        self.0.create_groups_accumulator(args)
    }

    fn create_sliding_accumulator(&self, args: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        Ok(Box::new(FrameAccumulator {
            function: Arc::clone(&self.0),
            return_field: args.return_field,
            schema: args.schema.clone(),
            ignore_nulls: args.ignore_nulls,
            order_bys: args.order_bys.to_vec(),
            is_reversed: args.is_reversed,
            name: args.name.to_owned(),
            is_distinct: args.is_distinct,
            exprs: args.exprs.to_vec(),
            expr_fields: args.expr_fields.to_vec(),
            frame: VecDeque::new(),
        }))
    }
}

/// The rows of the current frame, and the arguments needed to create an accumulator.
#[derive(Debug)]
struct FrameAccumulator {
    function: Arc<AggregateUDF>,
    return_field: FieldRef,
    schema: Schema,
    ignore_nulls: bool,
    order_bys: Vec<PhysicalSortExpr>,
    is_reversed: bool,
    name: String,
    is_distinct: bool,
    exprs: Vec<Arc<dyn PhysicalExpr>>,
    expr_fields: Vec<FieldRef>,
    frame: VecDeque<Vec<ArrayRef>>,
}

impl FrameAccumulator {
    fn accumulate(&mut self) -> Result<Box<dyn Accumulator>> {
        let mut accumulator = self.function.accumulator(AccumulatorArgs {
            return_field: Arc::clone(&self.return_field),
            schema: &self.schema,
            ignore_nulls: self.ignore_nulls,
            order_bys: &self.order_bys,
            is_reversed: self.is_reversed,
            name: &self.name,
            is_distinct: self.is_distinct,
            exprs: &self.exprs,
            expr_fields: &self.expr_fields,
        })?;

        if self.frame.len() > 1 {
            let columns = self.frame.front().map_or(0, Vec::len);
            let concatenated = (0..columns)
                .map(|i| Ok(concat(&self.frame.iter().map(|rows| rows[i].as_ref()).collect::<Vec<_>>())?))
                .collect::<Result<Vec<_>>>()?;
            self.frame = VecDeque::from([concatenated]);
        }

        if let Some(rows) = self.frame.front() {
            accumulator.update_batch(rows)?;
        }
        Ok(accumulator)
    }
}

impl Accumulator for FrameAccumulator {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        if values.first().is_some_and(|column| !column.is_empty()) {
            self.frame.push_back(values.to_vec());
        }
        Ok(())
    }

    /// Rows are retracted in the order in which they were added.
    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        let mut remaining = values.first().map_or(0, |column| column.len());
        while remaining > 0 {
            let Some(first) = self.frame.pop_front() else { break };
            let rows = first.first().map_or(0, |column| column.len());
            if rows > remaining {
                self.frame.push_front(first.iter().map(|column| column.slice(remaining, rows - remaining)).collect());
                break;
            }
            remaining -= rows;
        }
        Ok(())
    }

    fn supports_retract_batch(&self) -> bool {
        true
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        self.accumulate()?.evaluate()
    }

    fn size(&self) -> usize {
        let bytes = self.frame.iter().flatten().map(|column| column.get_array_memory_size()).sum::<usize>();
        size_of_val(self) + bytes
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        self.accumulate()?.state()
    }

    fn merge_batch(&mut self, _: &[ArrayRef]) -> Result<()> {
        datafusion_common::not_impl_err!("merging the states of a sliding window")
    }
}
