//! `max_by` and `min_by`, and with them `max` and `min` of arrays and structs.

use arrow::array::{Array, ArrayRef, make_comparator};
use arrow::datatypes::DataType;
use datafusion_common::{Result, ScalarValue};
use datafusion_expr::{Accumulator, GroupsAccumulator};

use super::Aggregator;
use super::chosen::{Choice, Chosen, key_order};

/// The value with the greatest or least key. The last of equal keys wins, and null keys are ignored.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Extreme {
    pub(super) is_max: bool,
    pub value: ScalarValue,
    pub key: ScalarValue,
}

impl Extreme {
    pub fn new(is_max: bool, value: &DataType, key: &DataType) -> Result<Self> {
        Ok(Self { is_max, value: ScalarValue::try_new_null(value)?, key: ScalarValue::try_new_null(key)? })
    }
}

impl Aggregator for Extreme {
    fn name(&self) -> &str {
        if self.is_max { "max_by" } else { "min_by" }
    }

    fn returns(&self) -> DataType {
        self.value.data_type()
    }

    fn state(&self) -> Vec<DataType> {
        vec![self.value.data_type(), self.key.data_type()]
    }

    fn accumulator(&self) -> Result<Box<dyn Accumulator>> {
        Ok(Box::new(self.clone()))
    }

    fn grouped(&self) -> Option<Box<dyn GroupsAccumulator>> {
        Some(Box::new(Chosen::new(Choice::Key { is_max: self.is_max }, &Aggregator::state(self))))
    }
}

impl Accumulator for Extreme {
    fn update_batch(&mut self, columns: &[ArrayRef]) -> Result<()> {
        let (values, keys) = (&columns[0], &columns[1]);
        let order = key_order(self.is_max);
        let (compare, nulls) = (make_comparator(keys, keys, order)?, keys.logical_nulls());
        let rows = (0..keys.len()).filter(|row| nulls.as_ref().is_none_or(|nulls| nulls.is_valid(*row)));
        if let Some(best) = rows.max_by(|a, b| compare(*a, *b))
            && (self.key.is_null() || make_comparator(keys, &self.key.to_array()?, order)?(best, 0).is_ge())
        {
            self.key = ScalarValue::try_from_array(keys, best)?.compacted();
            self.value = ScalarValue::try_from_array(values, best)?.compacted();
        }
        Ok(())
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.update_batch(states)
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Ok(vec![self.value.clone(), self.key.clone()])
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        Ok(self.value.clone())
    }

    fn size(&self) -> usize {
        self.value.size() + self.key.size()
    }
}
