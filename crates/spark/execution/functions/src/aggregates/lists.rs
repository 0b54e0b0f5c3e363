//! The values of all groups. They are stored as they arrive, and sorted by group when they are needed.

use std::sync::Arc;

use andiron_values::SparkError;
use arrow::array::{Array, ArrayRef, ListArray, MutableArrayData, StructArray, UInt32Array, make_array};
use arrow::buffer::{NullBuffer, OffsetBuffer};
use arrow::compute::{concat, take};
use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion_common::{Result, resources_err};
use datafusion_expr::EmitTo;

use super::rows::{bytes_with_copy, copied, for_each_row, trimmed};
use crate::scalar::finish::keys::Keys;
use crate::scalar::finish::rebased;

/// Sets are deduplicated when they have grown by this factor, and by this many bytes.
const SET_GROWTH: usize = 3;
const SET_GROWTH_BYTES: usize = 1 << 20;

/// Runs of this mean length are copied whole. Shorter ones are gathered value by value.
const LONG_RUN: usize = 16;

/// Consecutive values of one group.
#[derive(Debug, Clone, Copy)]
struct Run {
    group: u32,
    length: u32,
}

#[derive(Debug)]
pub(super) struct Lists {
    pub element: FieldRef,
    /// Whether only the first of equal values is kept.
    is_set: bool,
    group_count: usize,
    /// The earlier values of the leading groups.
    sorted: ListArray,
    sorted_bytes: usize,
    /// The later values.
    added: Vec<ArrayRef>,
    added_count: usize,
    added_bytes: usize,
    /// The groups of the added values. A run lies within one array.
    runs: Vec<Run>,
}

/// Several columns as one that is never null.
pub(super) fn packed(columns: &[ArrayRef]) -> Result<ArrayRef> {
    let fields = packed_fields(columns.iter().map(|column| column.data_type()));
    Ok(Arc::new(StructArray::try_new(fields, columns.to_vec(), None)?))
}

pub(super) fn packed_fields<'a>(types: impl Iterator<Item = &'a DataType>) -> arrow::datatypes::Fields {
    types.enumerate().map(|(index, data_type)| Field::new(index.to_string(), data_type.clone(), true)).collect()
}

impl Lists {
    pub fn new(element: DataType, is_set: bool) -> Self {
        let element = Arc::new(Field::new_list_field(element, true));
        Self {
            sorted: ListArray::new_null(Arc::clone(&element), 0),
            element,
            is_set,
            group_count: 0,
            sorted_bytes: 0,
            added: Vec::new(),
            added_count: 0,
            added_bytes: 0,
            runs: Vec::new(),
        }
    }

    /// Adds the selected values. `groups` may be empty if there is only one.
    pub fn add(
        &mut self,
        values: &ArrayRef,
        selected: Option<&NullBuffer>,
        groups: &[usize],
        total: usize,
    ) -> Result<()> {
        self.grow_to(total);
        let mut rows = Vec::with_capacity(values.len());
        for_each_row(selected, values.len(), |row| rows.push(row as u32));
        if total == 1 {
            self.runs.extend(runs_of(&[0, rows.len() as i32]));
            return self.push(values, rows);
        }

        let runs = rows.iter().map(|row| Run { group: groups[*row as usize] as u32, length: 1 });
        if rows.len() < LONG_RUN * total {
            self.runs.extend(runs);
            return self.push(values, rows);
        }
        // The batch is in the cache now, where sorting it costs least.
        let (offsets, mut order) = sorted_order(runs, total);
        order.iter_mut().for_each(|index| *index = rows[*index as usize]);
        self.runs.extend(runs_of(&offsets));
        self.push(values, order)
    }

    /// Adds the elements of lists.
    pub fn add_all(&mut self, lists: &ListArray, groups: &[usize], total: usize) -> Result<()> {
        self.grow_to(total);
        let offsets = lists.value_offsets();
        let mut elements = Vec::with_capacity((offsets[lists.len()] - offsets[0]) as usize);
        for run in runs_of(offsets).filter(|run| lists.is_valid(run.group as usize)) {
            let row = run.group as usize;
            self.runs.push(Run { group: groups.get(row).map_or(0, |group| *group as u32), ..run });
            elements.extend(offsets[row] as u32..offsets[row + 1] as u32);
        }
        self.push(lists.values(), elements)
    }

    pub fn grow_to(&mut self, total: usize) {
        self.group_count = total;
    }

    fn push(&mut self, values: &ArrayRef, rows: Vec<u32>) -> Result<()> {
        if rows.is_empty() {
            return Ok(());
        }
        let values = copied(values, rows, self.element.data_type())?;
        self.added_count += values.len();
        self.added_bytes += bytes_with_copy(&values);
        self.added.push(values);
        if self.is_set && self.sorted_bytes + self.added_bytes > SET_GROWTH * self.sorted_bytes + SET_GROWTH_BYTES {
            self.lists()?;
        }
        Ok(())
    }

    /// The list of each group.
    pub fn lists(&mut self) -> Result<&ListArray> {
        if self.added.is_empty() && self.sorted.len() == self.group_count {
            return Ok(&self.sorted);
        }
        let empty = ListArray::new_null(Arc::clone(&self.element), 0);
        let earlier = rebased(&std::mem::replace(&mut self.sorted, empty)).map_err(SparkError::into_datafusion)?;
        let count = earlier.values().len() + self.added_count;
        if i32::try_from(count).is_err() {
            return resources_err!("An aggregate function cannot hold more than 2^31 values in memory.");
        }

        let (_, offsets, values, _) = earlier.into_parts();
        self.added.insert(0, values);
        self.runs.splice(..0, runs_of(&offsets));
        let (arrays, runs) = (std::mem::take(&mut self.added), std::mem::take(&mut self.runs));
        let sort = if count >= LONG_RUN * runs.len() { sorted_by_runs } else { sorted_by_values };
        let (mut offsets, mut values) = sort(arrays, runs, self.group_count)?;
        if self.is_set {
            values = deduplicated(&values, &mut offsets)?;
        }

        let values = trimmed(&values)?;
        self.sorted_bytes = bytes_with_copy(&values) + size_of_val(offsets.as_slice());
        self.sorted = ListArray::try_new(Arc::clone(&self.element), OffsetBuffer::new(offsets.into()), values, None)?;
        (self.added_count, self.added_bytes) = (0, 0);
        Ok(&self.sorted)
    }

    /// The child array has only the values of the emitted groups.
    pub fn emit(&mut self, emit: EmitTo) -> Result<ListArray> {
        let mut lists = self.lists()?.clone();
        if let EmitTo::First(count) = emit {
            self.group_count -= count;
            (lists, self.sorted) = (lists.slice(0, count), lists.slice(count, self.group_count));
        } else {
            *self = Self::new(self.element.data_type().clone(), self.is_set);
        }
        rebased(&lists).map_err(SparkError::into_datafusion)
    }

    /// Includes what sorting needs.
    pub fn size(&self) -> usize {
        let indices = self.runs.len() + self.group_count;
        self.sorted_bytes + self.added_bytes + self.runs.capacity() * size_of::<Run>() + indices * size_of::<u32>()
    }
}

/// The runs of groups with these offsets.
fn runs_of(offsets: &[i32]) -> impl Iterator<Item = Run> {
    let runs = (0..).zip(offsets.windows(2)).map(|(group, ends)| Run { group, length: (ends[1] - ends[0]) as u32 });
    runs.filter(|run| run.length > 0)
}

/// A counting sort. Returns the offsets of the groups, and the positions of the values in that order.
fn sorted_order(runs: impl Iterator<Item = Run> + Clone, group_count: usize) -> (Vec<i32>, Vec<u32>) {
    // The entry after that of a group has its length, then its next position, and finally its end.
    let mut offsets = vec![0; group_count + 1];
    let next = &mut offsets[1..];
    runs.clone().for_each(|run| next[run.group as usize] += run.length as i32);
    let count = next.iter_mut().fold(0, |start, length| start + std::mem::replace(length, start));

    let (mut order, mut position) = (vec![0; count as usize], 0);
    for Run { group, length } in runs {
        for _ in 0..length {
            order[next[group as usize] as usize] = position;
            next[group as usize] += 1;
            position += 1;
        }
    }
    (offsets, order)
}

fn concatenated(arrays: &[ArrayRef]) -> Result<ArrayRef> {
    Ok(concat(&Vec::from_iter(arrays.iter().map(AsRef::as_ref)))?)
}

fn sorted_by_values(arrays: Vec<ArrayRef>, runs: Vec<Run>, group_count: usize) -> Result<(Vec<i32>, ArrayRef)> {
    let (offsets, order) = sorted_order(runs.iter().copied(), group_count);
    drop(runs);
    let values = concatenated(&arrays)?;
    drop(arrays);
    Ok((offsets, if order.is_sorted() { values } else { take(&values, &UInt32Array::from(order), None)? }))
}

fn sorted_by_runs(arrays: Vec<ArrayRef>, runs: Vec<Run>, group_count: usize) -> Result<(Vec<i32>, ArrayRef)> {
    let (mut offsets, mut placed) = (vec![0; group_count + 1], Vec::with_capacity(runs.len()));
    let (mut array, mut start) = (0, 0);
    for Run { group, length } in runs {
        while start == arrays[array].len() {
            (array, start) = (array + 1, 0);
        }
        placed.push((group, array, start..start + length as usize));
        offsets[group as usize + 1] += length as i32;
        start += length as usize;
    }
    (0..group_count).for_each(|group| offsets[group + 1] += offsets[group]);
    if placed.len() == 1 {
        return Ok((offsets, Arc::clone(&arrays[array])));
    }
    if placed.is_sorted_by_key(|(group, ..)| *group) {
        return Ok((offsets, concatenated(&arrays)?));
    }
    placed.sort_by_key(|(group, ..)| *group);

    let arrays = Vec::from_iter(arrays.into_iter().map(|array| array.to_data()));
    let mut values = MutableArrayData::new(arrays.iter().collect(), false, offsets[group_count] as usize);
    for (_, array, run) in placed {
        values.try_extend(array, run.start, run.end)?;
    }
    Ok((offsets, make_array(values.freeze())))
}

/// Removes the repeated values of each list.
fn deduplicated(values: &ArrayRef, offsets: &mut [i32]) -> Result<ArrayRef> {
    let mut keys = Keys::ascending(values).map_err(SparkError::into_datafusion)?;
    let (mut kept, mut elements, mut start) = (Vec::new(), Vec::new(), 0);
    for end in &mut offsets[1..] {
        elements.extend(std::mem::replace(&mut start, *end as u32)..*end as u32);
        if elements.len() > 1 {
            keys.deduplicate(&mut elements);
        }
        kept.append(&mut elements);
        *end = kept.len() as i32;
    }
    Ok(if kept.len() == values.len() { Arc::clone(values) } else { take(values, &UInt32Array::from(kept), None)? })
}
