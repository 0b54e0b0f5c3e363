//! Runs a plain accumulator for each group. Rows wait until there are many for each, so that an accumulator is called
//! seldom, and that of a small group exists only while its result is computed.

use std::sync::Arc;

use andiron_function_def::table::range;
use arrow::array::{Array as _, ArrayRef, AsArray as _, BooleanArray, ListArray, new_empty_array};
use arrow::datatypes::{DataType, FieldRef};
use datafusion_common::{Result, ScalarValue};
use datafusion_expr::{Accumulator, EmitTo, GroupsAccumulator};

use super::lists::{Lists, packed, packed_fields};
use super::rows::{selected, states_of_rows};

/// Rows wait until they take this many bytes, and so many more for each group.
const WAITING_BYTES: usize = 1 << 20;
const WAITING_GROUP_BYTES: usize = 512;

pub(super) struct Factory {
    pub create: Box<dyn Fn() -> Result<Box<dyn Accumulator>> + Send + Sync>,
    pub arguments: Vec<FieldRef>,
    pub state: Vec<DataType>,
    pub returns: DataType,
}

pub(super) struct PerGroup {
    factory: Arc<Factory>,
    waiting: Lists,
    accumulators: Vec<Option<Box<dyn Accumulator>>>,
    /// The size of a new accumulator. A group without one counts as much, for the state that it will emit.
    initial_bytes: usize,
    /// By how much the accumulators have grown since.
    grown_bytes: usize,
}

impl PerGroup {
    pub fn new(factory: Arc<Factory>) -> Result<Self> {
        let row = DataType::Struct(packed_fields(factory.arguments.iter().map(|field| field.data_type())));
        let (waiting, initial_bytes) = (Lists::new(row, false), (factory.create)()?.size());
        Ok(Self { factory, waiting, accumulators: Vec::new(), initial_bytes, grown_bytes: 0 })
    }

    fn change(&mut self, group: usize, change: &dyn Fn(&mut dyn Accumulator) -> Result<()>) -> Result<()> {
        let accumulator = match &mut self.accumulators[group] {
            Some(accumulator) => accumulator,
            none => none.insert((self.factory.create)()?),
        };
        self.grown_bytes -= accumulator.size().saturating_sub(self.initial_bytes);
        let changed = change(accumulator.as_mut());
        self.grown_bytes += accumulator.size().saturating_sub(self.initial_bytes);
        changed
    }

    fn flush(&mut self) -> Result<()> {
        let rows = self.waiting.emit(EmitTo::All)?;
        let mut groups = (0..rows.len()).filter(|group| rows.value_length(*group) > 0);
        groups.try_for_each(|group| self.change(group, &|accumulator| update(accumulator, &rows, group)))
    }

    fn emit(
        &mut self,
        emit: EmitTo,
        types: &[DataType],
        finish: fn(&mut dyn Accumulator) -> Result<Vec<ScalarValue>>,
    ) -> Result<Vec<ArrayRef>> {
        self.waiting.grow_to(self.accumulators.len());
        let (rows, mut columns) = (self.waiting.emit(emit)?, vec![Vec::new(); types.len()]);
        for (group, accumulator) in emit.take_needed(&mut self.accumulators).into_iter().enumerate() {
            let mut accumulator = accumulator.map_or_else(&self.factory.create, Ok)?;
            self.grown_bytes -= accumulator.size().saturating_sub(self.initial_bytes);
            if rows.value_length(group) > 0 {
                update(accumulator.as_mut(), &rows, group)?;
            }
            columns.iter_mut().zip(finish(accumulator.as_mut())?).for_each(|(column, value)| column.push(value));
        }
        let array = |(column, data_type): (Vec<_>, _)| match column.is_empty() {
            true => Ok(new_empty_array(data_type)),
            false => ScalarValue::iter_to_array(column),
        };
        columns.into_iter().zip(types).map(array).collect()
    }
}

fn sliced(columns: &[ArrayRef], rows: std::ops::Range<usize>) -> Vec<ArrayRef> {
    columns.iter().map(|column| column.slice(rows.start, rows.len())).collect()
}

fn update(accumulator: &mut dyn Accumulator, rows: &ListArray, group: usize) -> Result<()> {
    accumulator.update_batch(&sliced(rows.values().as_struct().columns(), range(rows.value_offsets(), group)))
}

impl GroupsAccumulator for PerGroup {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        total: usize,
    ) -> Result<()> {
        self.accumulators.resize_with(total, || None);
        self.waiting.add(&packed(values)?, selected(None, filter).as_ref(), groups, total)?;
        if self.waiting.size() > WAITING_BYTES + WAITING_GROUP_BYTES * total { self.flush() } else { Ok(()) }
    }

    fn merge_batch(&mut self, states: &[ArrayRef], groups: &[usize], total: usize) -> Result<()> {
        self.flush()?;
        self.accumulators.resize_with(total, || None);
        groups.iter().enumerate().try_for_each(|(row, group)| {
            self.change(*group, &|accumulator| accumulator.merge_batch(&sliced(states, row..row + 1)))
        })
    }

    fn convert_to_state(&self, values: &[ArrayRef], filter: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        states_of_rows(&mut Self::new(Arc::clone(&self.factory))?, values, filter)
    }

    fn state(&mut self, emit: EmitTo) -> Result<Vec<ArrayRef>> {
        self.emit(emit, &self.factory.state.clone(), |accumulator| accumulator.state())
    }

    fn evaluate(&mut self, emit: EmitTo) -> Result<ArrayRef> {
        let returns = [self.factory.returns.clone()];
        Ok(self.emit(emit, &returns, |accumulator| Ok(vec![accumulator.evaluate()?]))?.swap_remove(0))
    }

    fn size(&self) -> usize {
        let slots = self.accumulators.capacity() * size_of::<Box<dyn Accumulator>>();
        self.waiting.size() + slots + self.accumulators.len() * self.initial_bytes + self.grown_bytes
    }
}
