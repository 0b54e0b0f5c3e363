//! `collect_list` and `collect_set`, which skip nulls. Unlike DataFusion's `array_agg`, they return an empty list for a
//! group without values.

use std::sync::Arc;

use arrow::array::ArrayRef;
use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion_common::{Result, ScalarValue, internal_err};
use datafusion_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, Signature, Volatility};
use datafusion_functions_aggregate::array_agg::{ArrayAggAccumulator, DistinctArrayAggAccumulator};

#[derive(Debug, PartialEq, Eq, Hash)]
pub struct Collect {
    pub(super) is_set: bool,
    signature: Signature,
}

impl Collect {
    pub fn function(is_set: bool) -> Arc<AggregateUDF> {
        Arc::new(Self { is_set, signature: Signature::any(1, Volatility::Immutable) }.into())
    }
}

impl AggregateUDFImpl for Collect {
    fn name(&self) -> &str {
        if self.is_set { "collect_set" } else { "collect_list" }
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        Ok(DataType::new_list(types[0].clone(), true))
    }

    fn default_value(&self, list: &DataType) -> Result<ScalarValue> {
        match list {
            DataType::List(element) => Ok(empty_list(element.data_type())),
            other => internal_err!("{} returns a list, not {other}", self.name()),
        }
    }

    fn state_fields(&self, args: StateFieldsArgs<'_>) -> Result<Vec<FieldRef>> {
        let list = DataType::new_list(args.input_fields[0].data_type().clone(), true);
        Ok(vec![Arc::new(Field::new(format!("{}[0]", args.name), list, true))])
    }

    fn accumulator(&self, args: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        let element = args.expr_fields[0].data_type().clone();
        let values: Box<dyn Accumulator> = match self.is_set {
            true => Box::new(DistinctArrayAggAccumulator::try_new(&element, None, true)?),
            false => Box::new(ArrayAggAccumulator::try_new(&element, true)?),
        };
        Ok(Box::new(CollectAccumulator { values, element }))
    }
}

fn empty_list(element: &DataType) -> ScalarValue {
    ScalarValue::List(ScalarValue::new_list_nullable(&[], element))
}

#[derive(Debug)]
struct CollectAccumulator {
    values: Box<dyn Accumulator>,
    element: DataType,
}

impl Accumulator for CollectAccumulator {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.values.update_batch(values)
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.values.merge_batch(states)
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        self.values.state()
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let list = self.values.evaluate()?;
        Ok(if list.is_null() { empty_list(&self.element) } else { list })
    }

    fn size(&self) -> usize {
        size_of_val(self) + self.values.size()
    }
}
