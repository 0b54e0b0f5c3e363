//! Evaluates CASE and `coalesce`: each value for its own rows, and one `take` for the result. DataFusion copies each run of
//! rows by itself, which is slow where neighbouring rows take different branches.

use std::sync::Arc;

use arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, BooleanBufferBuilder, RecordBatch, UInt32Array, new_null_array,
};
use arrow::buffer::BooleanBuffer;
use arrow::compute::{self, FilterBuilder};
use arrow::datatypes::DataType;
use datafusion_common::{Result, ScalarValue};
use datafusion_expr::{ColumnarValue, Operator};
use datafusion_physical_expr::PhysicalExpr;
use datafusion_physical_expr::expressions::{BinaryExpr, CaseExpr, Column, IsNotNullExpr, IsNullExpr, Literal};
use datafusion_physical_expr::utils::collect_columns;

use super::compiled::batch_of;
use super::table::take_index;

type Part = Arc<dyn PhysicalExpr>;

/// The values of the branches that were taken, and where each row's value is among them.
struct Branches<'a> {
    batch: &'a RecordBatch,
    returns: &'a DataType,
    values: Vec<ArrayRef>,
    length: u32,
    indices: Vec<u32>,
}

impl<'a> Branches<'a> {
    fn new(batch: &'a RecordBatch, returns: &'a DataType) -> Self {
        Self { batch, returns, values: Vec::new(), length: 0, indices: vec![0; batch.num_rows()] }
    }

    /// Evaluates a part for some rows only.
    fn evaluate(&self, part: &Part, rows: &BooleanBuffer) -> Result<ColumnarValue> {
        if part.is::<Literal>() || rows.count_set_bits() == rows.len() {
            return part.evaluate(self.batch);
        }
        let (filter, used) =
            (FilterBuilder::new(&BooleanArray::new(rows.clone(), None)).build(), collect_columns(part));
        let selected = |(index, column): (usize, &ArrayRef)| match used.iter().any(|used| used.index() == index) {
            true => filter.filter(column),
            false => Ok(new_null_array(&DataType::Null, filter.count())),
        };
        let columns = self.batch.columns().iter().enumerate().map(selected).collect::<Result<_, _>>()?;
        part.evaluate(&batch_of(columns, filter.count())?)
    }

    /// Gives some rows their values, or all of them one constant.
    fn assign(&mut self, rows: &BooleanBuffer, value: &ColumnarValue) -> Result<()> {
        let (values, step) = (value.to_array(1)?, u32::from(matches!(value, ColumnarValue::Array(_))));
        let mut next = self.length;
        let mut advance = |index: &mut u32| (*index, next) = (next, next + step);
        if rows.count_set_bits() == rows.len() {
            self.indices.iter_mut().for_each(advance);
        } else {
            rows.set_indices().for_each(|row| advance(&mut self.indices[row]));
        }
        self.length += take_index(values.len());
        self.values.push(if values.data_type() == self.returns {
            values
        } else {
            compute::cast(&values, self.returns)?
        });
        Ok(())
    }

    fn finish(self) -> Result<ColumnarValue> {
        if let [only] = self.values.as_slice()
            && only.len() == self.indices.len()
        {
            return Ok(Arc::clone(only).into());
        }
        let values = compute::concat(&self.values.iter().map(AsRef::as_ref).collect::<Vec<_>>())?;
        Ok(compute::take(&values, &UInt32Array::from(self.indices), None)?.into())
    }
}

/// Whether an expression cannot fail, and costs less for all rows than selecting some of them does.
fn is_cheap(part: &Part) -> bool {
    use Operator::{And, Eq, Gt, GtEq, Lt, LtEq, NotEq, Or};
    let is_comparison = |binary: &BinaryExpr| matches!(binary.op(), And | Or | Eq | NotEq | Lt | LtEq | Gt | GtEq);
    let is_test =
        part.is::<IsNullExpr>() || part.is::<IsNotNullExpr>() || part.downcast_ref().is_some_and(is_comparison);
    part.is::<Column>()
        || part.is::<Literal>()
        || (is_test && part.children().into_iter().all(|child| andiron_plan::with_stack(|| is_cheap(child))))
}

pub(super) fn case(case: &CaseExpr, batch: &RecordBatch, returns: &DataType) -> Result<ColumnarValue> {
    // DataFusion has faster paths for these.
    let is_direct = match (case.when_then_expr(), case.else_expr()) {
        ([(_, value)], None) => value.is::<Column>(),
        ([(_, value)], Some(other)) => value.is::<Literal>() && other.is::<Literal>(),
        _ => false,
    };
    if is_direct || case.expr().is_some() {
        return case.evaluate(batch);
    }

    let (mut branches, mut undecided) = (Branches::new(batch, returns), BooleanBuffer::new_set(batch.num_rows()));
    for (condition, value) in case.when_then_expr() {
        let holds = match is_cheap(condition) {
            true => condition.evaluate(batch)?,
            false => condition.evaluate_selection(batch, &BooleanArray::new(undecided.clone(), None))?,
        };
        let holds = holds.cast_to(&DataType::Boolean, None)?.into_array(batch.num_rows())?;
        let mut chosen = holds.as_boolean().values() & &undecided;
        if let Some(valid) = holds.nulls() {
            chosen = &chosen & valid.inner();
        }
        if chosen.count_set_bits() > 0 {
            branches.assign(&chosen, &branches.evaluate(value, &chosen)?)?;
            undecided = &undecided ^ &chosen;
        }
        if undecided.count_set_bits() == 0 {
            return branches.finish();
        }
    }

    let value = match case.else_expr() {
        Some(value) => branches.evaluate(value, &undecided)?,
        None => ColumnarValue::Scalar(ScalarValue::try_new_null(returns)?),
    };
    branches.assign(&undecided, &value)?;
    branches.finish()
}

pub(super) fn coalesce(parts: &[Part], batch: &RecordBatch, returns: &DataType) -> Result<ColumnarValue> {
    let (mut branches, mut undecided) = (Branches::new(batch, returns), BooleanBuffer::new_set(batch.num_rows()));
    for part in parts {
        let value = branches.evaluate(part, &undecided)?;
        branches.assign(&undecided, &value)?;
        undecided = match value {
            ColumnarValue::Scalar(constant) if constant.is_null() => continue,
            ColumnarValue::Scalar(_) => break,
            ColumnarValue::Array(values) => match values.logical_nulls().filter(|valid| valid.null_count() > 0) {
                None => break,
                Some(valid) if valid.len() == undecided.len() => !valid.inner(),
                Some(valid) => {
                    let mut still = BooleanBufferBuilder::new(undecided.len());
                    still.append_n(undecided.len(), false);
                    undecided.set_indices().zip(&valid).for_each(|(row, is_valid)| still.set_bit(row, !is_valid));
                    still.finish()
                }
            },
        };
    }
    branches.finish()
}
