//! `collect_list` and `collect_set`, which skip nulls, and the accumulator of all functions that need a group's values.

use std::fmt;
use std::sync::Arc;

use andiron_function_def::table::{cast_if_needed, full_list_of};
use andiron_values::SparkError;
use arrow::array::{Array, ArrayRef, AsArray as _, BooleanArray, ListArray};
use arrow::buffer::{BooleanBuffer, OffsetBuffer};
use arrow::compute::filter;
use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion_common::{Result, ScalarValue};
use datafusion_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, EmitTo, GroupsAccumulator, Signature, Volatility};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::lists::{Lists, packed, packed_fields};
use super::rows::selected;
use crate::scalar::finish::mode::mode;
use crate::scalar::finish::percentile::Percentiles;

#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Collection {
    List,
    Set,
    /// These two are for windows, which would repeat a list for each row before a kernel reduces it.
    Percentiles(Percentiles),
    Mode,
}

#[derive(Debug, PartialEq, Eq, Hash)]
pub struct Collect(pub(super) Collection, Signature);

impl Collection {
    pub fn function(self) -> Arc<AggregateUDF> {
        Arc::new(Collect(self, Signature::any(1, Volatility::Immutable)).into())
    }

    fn accumulator(&self, args: &AccumulatorArgs<'_>) -> Box<Collected> {
        let (collection, lists) = (self.clone(), Lists::new(element(args.expr_fields), *self == Self::Set));
        let finish = move |lists: ListArray| match &collection {
            Self::List | Self::Set => Ok(Arc::new(lists) as ArrayRef),
            Self::Percentiles(percentiles) => percentiles.of(&lists).map_err(SparkError::into_datafusion),
            Self::Mode => mode(&lists, false).map_err(SparkError::into_datafusion),
        };
        Box::new(Collected { lists, finish: Mutex::new(Box::new(finish)) })
    }
}

impl AggregateUDFImpl for Collect {
    fn name(&self) -> &str {
        match self.0 {
            Collection::List => "collect_list",
            Collection::Set => "collect_set",
            Collection::Percentiles(_) => "percentile",
            Collection::Mode => "mode",
        }
    }

    fn signature(&self) -> &Signature {
        &self.1
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        Ok(match self.0 {
            Collection::List | Collection::Set => DataType::new_list(types[0].clone(), true),
            Collection::Percentiles(_) => full_list_of(DataType::Float64),
            Collection::Mode => types[0].clone(),
        })
    }

    fn default_value(&self, returns: &DataType) -> Result<ScalarValue> {
        match (&self.0, returns) {
            (Collection::List | Collection::Set, DataType::List(element)) => {
                Ok(ScalarValue::List(ScalarValue::new_list_nullable(&[], element.data_type())))
            }
            _ => ScalarValue::try_new_null(returns),
        }
    }

    fn state_fields(&self, args: StateFieldsArgs<'_>) -> Result<Vec<FieldRef>> {
        Ok(Collected::state_fields(&args))
    }

    fn accumulator(&self, args: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        Ok(self.0.accumulator(&args))
    }

    fn groups_accumulator_supported(&self, _: AccumulatorArgs<'_>) -> bool {
        true
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs<'_>) -> Result<Box<dyn GroupsAccumulator>> {
        Ok(self.0.accumulator(&args))
    }
}

/// The type of the collected values: that of the argument, or a struct of several.
fn element(arguments: &[FieldRef]) -> DataType {
    match arguments {
        [only] => only.data_type().clone(),
        several => DataType::Struct(packed_fields(several.iter().map(|field| field.data_type()))),
    }
}

fn values_of(arguments: &[ArrayRef]) -> Result<ArrayRef> {
    if let [only] = arguments { Ok(Arc::clone(only)) } else { packed(arguments) }
}

/// Computes the result of each group from its list.
type Finish = Box<dyn FnMut(ListArray) -> Result<ArrayRef> + Send>;

pub(super) struct Collected {
    lists: Lists,
    /// The mutex only makes it `Sync`.
    finish: Mutex<Finish>,
}

impl Collected {
    /// Runs an accumulator over the distinct arguments of each group, in the order of their first occurrence.
    pub fn distinct(mut accumulator: Box<dyn GroupsAccumulator>, arguments: &[FieldRef]) -> Box<Self> {
        let is_packed = arguments.len() > 1;
        let finish = move |lists: ListArray| {
            let (values, mut groups) = (lists.values(), Vec::with_capacity(lists.values().len()));
            lists.offsets().lengths().enumerate().for_each(|(group, count)| groups.resize(groups.len() + count, group));
            let columns = if is_packed { values.as_struct().columns() } else { std::slice::from_ref(values) };
            // Without a filter, DataFusion's accumulators take it that each group has a value.
            let all = BooleanArray::new(BooleanBuffer::new_set(groups.len()), None);
            accumulator.update_batch(columns, &groups, Some(&all), lists.len())?;
            accumulator.evaluate(EmitTo::All)
        };
        Box::new(Self { lists: Lists::new(element(arguments), true), finish: Mutex::new(Box::new(finish)) })
    }

    pub fn state_fields(args: &StateFieldsArgs<'_>) -> Vec<FieldRef> {
        let list = DataType::new_list(element(args.input_fields), true);
        vec![Arc::new(Field::new(format!("{}[0]", args.name), list, true))]
    }

    fn only_list(&mut self) -> Result<ListArray> {
        self.lists.grow_to(1);
        self.lists.lists().cloned()
    }
}

impl fmt::Debug for Collected {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Collected").finish_non_exhaustive()
    }
}

impl Accumulator for Collected {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        GroupsAccumulator::update_batch(self, values, &[], None, 1)
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        GroupsAccumulator::merge_batch(self, states, &[], 1)
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Ok(vec![ScalarValue::List(Arc::new(self.only_list()?))])
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let list = self.only_list()?;
        ScalarValue::try_from_array(&self.finish.get_mut()(list)?, 0)
    }

    fn size(&self) -> usize {
        self.lists.size()
    }
}

impl GroupsAccumulator for Collected {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        total: usize,
    ) -> Result<()> {
        let values = values_of(values)?;
        self.lists.add(&values, selected(values.logical_nulls(), filter).as_ref(), groups, total)
    }

    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], total: usize) -> Result<()> {
        self.lists.add_all(states[0].as_list(), groups, total)
    }

    fn convert_to_state(&self, values: &[ArrayRef], condition: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        let (element, values) = (Arc::clone(&self.lists.element), values_of(values)?);
        let (offsets, values) = match selected(values.logical_nulls(), condition) {
            Some(rows) => (
                OffsetBuffer::from_lengths(rows.iter().map(usize::from)),
                filter(&values, &BooleanArray::new(rows.into_inner(), None))?,
            ),
            None => (OffsetBuffer::from_repeated_length(1, values.len()), values),
        };
        let values = cast_if_needed(values, element.data_type()).map_err(SparkError::into_datafusion)?;
        Ok(vec![Arc::new(ListArray::try_new(element, offsets, values, None)?)])
    }

    fn state(&mut self, emit: EmitTo) -> Result<Vec<ArrayRef>> {
        Ok(vec![Arc::new(self.lists.emit(emit)?)])
    }

    fn evaluate(&mut self, emit: EmitTo) -> Result<ArrayRef> {
        self.finish.get_mut()(self.lists.emit(emit)?)
    }

    fn size(&self) -> usize {
        self.lists.size()
    }
}
