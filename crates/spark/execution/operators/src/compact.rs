//! Tells the bytes of a batch from those that only other rows need: a string view keeps its whole buffer alive.

use arrow::array::{Array, ArrayData, ArrayRef, BinaryViewArray, StringViewArray, UInt64Array, make_array};
use arrow::compute::take;
use arrow::datatypes::DataType;
use arrow::error::ArrowError;
use arrow::record_batch::{RecordBatch, RecordBatchOptions};

/// The bytes that the rows of a batch use. Slices and views may keep much larger buffers alive.
pub fn used_bytes(batch: &RecordBatch) -> usize {
    fn array_bytes(data: &ArrayData) -> usize {
        use DataType::{BinaryView, Utf8View};
        match data.data_type() {
            // The low 32 bits of a view are its length.
            Utf8View | BinaryView => data.buffer::<u128>(0).iter().take(data.len()).map(|v| *v as u32 as usize).sum(),
            _ if data.child_data().is_empty() => data.get_slice_memory_size().unwrap_or(0),
            // A sliced list keeps all elements, so this may overestimate.
            _ => data.child_data().iter().map(array_bytes).sum(),
        }
    }
    batch.columns().iter().map(|column| array_bytes(&column.to_data())).sum()
}

/// Compacts all string views of a batch.
pub fn compact(batch: &RecordBatch) -> Result<RecordBatch, ArrowError> {
    compact_columns(batch, |_| true)
}

/// Compacts the string views in the columns of some types.
pub fn compact_columns(batch: &RecordBatch, is_chosen: fn(&DataType) -> bool) -> Result<RecordBatch, ArrowError> {
    let compact = |column: &ArrayRef| {
        if is_chosen(column.data_type()) { compact_column(column) } else { Ok(ArrayRef::clone(column)) }
    };
    let columns = batch.columns().iter().map(compact).collect::<Result<_, _>>()?;
    let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
    RecordBatch::try_new_with_options(batch.schema(), columns, &options)
}

pub(crate) fn compact_column(column: &ArrayRef) -> Result<ArrayRef, ArrowError> {
    if !has_views(&column.to_data()) {
        return Ok(ArrayRef::clone(column));
    }
    if !column.data_type().is_nested() {
        return compacted(column.to_data()).map(make_array);
    }
    // A slice of a list keeps the elements of the other rows.
    let own = take(column.as_ref(), &UInt64Array::from_iter_values(0..column.len() as u64), None)?;
    compacted(own.to_data()).map(make_array)
}

fn has_views(data: &ArrayData) -> bool {
    matches!(data.data_type(), DataType::Utf8View | DataType::BinaryView) || data.child_data().iter().any(has_views)
}

fn compacted(data: ArrayData) -> Result<ArrayData, ArrowError> {
    match data.data_type() {
        DataType::Utf8View => Ok(StringViewArray::from(data).gc().into_data()),
        DataType::BinaryView => Ok(BinaryViewArray::from(data).gc().into_data()),
        _ if !has_views(&data) => Ok(data),
        _ => {
            let children = data.child_data().iter().cloned().map(compacted).collect::<Result<_, _>>()?;
            data.into_builder().child_data(children).build()
        }
    }
}
