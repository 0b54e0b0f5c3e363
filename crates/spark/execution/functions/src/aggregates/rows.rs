//! Selects the rows of a batch that an accumulator sees, and copies those that it keeps.

use std::sync::Arc;

use andiron_function_def::table::cast_if_needed;
use andiron_values::SparkError;
use arrow::array::{Array, ArrayData, ArrayRef, BooleanArray, GenericByteViewArray, UInt32Array, make_array};
use arrow::buffer::NullBuffer;
use arrow::compute::take;
use arrow::datatypes::{BinaryViewType, ByteViewType, DataType, StringViewType};
use datafusion_common::Result;
use datafusion_expr::{EmitTo, GroupsAccumulator};

/// The rows that are valid and pass the filter. `None` stands for all.
pub(super) fn selected(valid: Option<NullBuffer>, filter: Option<&BooleanArray>) -> Option<NullBuffer> {
    let Some(filter) = filter else { return valid.filter(|valid| valid.null_count() > 0) };
    let valid = NullBuffer::union(valid.as_ref(), filter.nulls());
    NullBuffer::union(valid.as_ref(), Some(&NullBuffer::new(filter.values().clone())))
}

#[inline]
pub(super) fn for_each_row(selected: Option<&NullBuffer>, rows: usize, visit: impl FnMut(usize)) {
    match selected {
        Some(selected) => selected.valid_indices().for_each(visit),
        None => (0..rows).for_each(visit),
    }
}

/// Some values as an array of the declared type, whose memory is in proportion to them.
pub(super) fn copied(values: &ArrayRef, rows: Vec<u32>, declared: &DataType) -> Result<ArrayRef> {
    let is_whole = rows.len() == values.len()
        && values.get_buffer_memory_size() <= 2 * values.to_data().get_slice_memory_size()?
        && (0..).zip(&rows).fold(true, |all, (at, row)| all & (at == *row));
    let values = if is_whole { Arc::clone(values) } else { take(values, &UInt32Array::from(rows), None)? };
    trimmed(&cast_if_needed(values, declared).map_err(SparkError::into_datafusion)?)
}

/// Copies the bytes of strings if they fill less than half of the buffers that their views keep alive.
pub(super) fn trimmed(values: &ArrayRef) -> Result<ArrayRef> {
    fn of_views<T: ByteViewType>(data: ArrayData) -> ArrayData {
        let views = GenericByteViewArray::<T>::from(data);
        let held: usize = views.data_buffers().iter().map(|buffer| buffer.capacity().max(buffer.len())).sum();
        if held > 0 && held > 2 * views.total_buffer_bytes_used() { views.gc().into() } else { views.into() }
    }
    fn of_data(data: ArrayData) -> Result<ArrayData> {
        Ok(match data.data_type() {
            DataType::Utf8View => of_views::<StringViewType>(data),
            DataType::BinaryView => of_views::<BinaryViewType>(data),
            _ if data.child_data().is_empty() => data,
            _ => {
                let children = data.child_data().iter().cloned().map(of_data).collect::<Result<_>>()?;
                data.into_builder().child_data(children).build()?
            }
        })
    }
    of_data(values.to_data()).map(make_array)
}

/// The bytes of an array, and those of the copy that reordering it makes, which shares the bytes of strings.
pub(super) fn bytes_with_copy(values: &ArrayRef) -> usize {
    values.get_array_memory_size() + values.to_data().get_slice_memory_size().unwrap_or(0)
}

/// The state of each row as a group of its own.
pub(super) fn states_of_rows(
    empty: &mut dyn GroupsAccumulator,
    values: &[ArrayRef],
    filter: Option<&BooleanArray>,
) -> Result<Vec<ArrayRef>> {
    let rows = values[0].len();
    empty.update_batch(values, &Vec::from_iter(0..rows), filter, rows)?;
    empty.state(EmitTo::All)
}
