//! Arrow leaves arbitrary values below a null struct, list or map, and outside the offsets of a sliced list. Code that
//! works on entire child arrays, and not row by row, removes them first.

use std::sync::Arc;

use arrow::array::{
    Array, ArrayRef, AsArray as _, BooleanArray, ListArray, MapArray, RecordBatch, RecordBatchOptions, Scalar,
    StructArray, make_array, new_null_array,
};
use arrow::buffer::{NullBuffer, OffsetBuffer};
use arrow::compute::kernels::zip::zip;
use arrow::compute::{filter, is_null, nullif};
use arrow::datatypes::DataType;

use crate::SparkError;

type ArrayResult = Result<ArrayRef, SparkError>;

/// A field of structs, null where the struct is.
pub fn field_of(parent: &StructArray, index: usize) -> ArrayResult {
    let column = parent.column(index);
    let nulls = NullBuffer::union(parent.nulls(), column.nulls());
    if column.data_type().is_null() || nulls.as_ref().map_or(0, NullBuffer::null_count) == column.null_count() {
        return Ok(Arc::clone(column));
    }
    Ok(nullif(column, &is_null(parent)?)?)
}

/// The same values with nothing below their nulls, at any depth: all fields of a null struct are null, and lists and
/// maps have only the elements of their non-null rows.
pub fn masked(column: &ArrayRef) -> ArrayResult {
    rebuilt(column, Ok)
}

/// [`masked`] for all columns.
pub fn masked_batch(batch: &RecordBatch) -> Result<RecordBatch, SparkError> {
    rebuilt_batch(batch, Ok)
}

/// Like [`masked_batch`], but a field that is not nullable gets zeros and empty values: pyarrow refuses nulls there.
pub fn masked_for_python(batch: &RecordBatch) -> Result<RecordBatch, SparkError> {
    rebuilt_batch(batch, without_nulls)
}

fn rebuilt_batch(batch: &RecordBatch, required: fn(ArrayRef) -> ArrayResult) -> Result<RecordBatch, SparkError> {
    let columns = batch.columns().iter().map(|column| rebuilt(column, required)).collect::<Result<_, _>>()?;
    let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
    Ok(RecordBatch::try_new_with_options(batch.schema(), columns, &options)?)
}

/// `required` is applied to each masked field that is not nullable.
fn rebuilt(column: &ArrayRef, required: fn(ArrayRef) -> ArrayResult) -> ArrayResult {
    let nulls = || column.nulls().cloned();
    Ok(match column.data_type() {
        DataType::Struct(fields) => {
            let columns = fields.iter().enumerate().map(|(index, field)| {
                let values = rebuilt(&field_of(column.as_struct(), index)?, required)?;
                if field.is_nullable() { Ok(values) } else { required(values) }
            });
            let columns = columns.collect::<Result<_, _>>()?;
            Arc::new(StructArray::try_new_with_length(fields.clone(), columns, nulls(), column.len())?)
        }
        DataType::List(field) => {
            let lists = column.as_list::<i32>();
            let (offsets, elements) = elements_of(lists.offsets(), column.nulls(), lists.values())?;
            Arc::new(ListArray::try_new(Arc::clone(field), offsets, rebuilt(&elements, required)?, nulls())?)
        }
        DataType::Map(field, is_sorted) => {
            let (offsets, entries) = elements_of(column.as_map().offsets(), column.nulls(), column.as_map().entries())?;
            let entries = rebuilt(&entries, required)?.as_struct().clone();
            Arc::new(MapArray::try_new(Arc::clone(field), offsets, entries, nulls(), *is_sorted)?)
        }
        _ => Arc::clone(column),
    })
}

/// The elements of the non-null rows, and the offsets of all rows within them.
fn elements_of(
    offsets: &OffsetBuffer<i32>,
    nulls: Option<&NullBuffer>,
    elements: &dyn Array,
) -> Result<(OffsetBuffer<i32>, ArrayRef), SparkError> {
    let (first, last) = (offsets[0] as usize, offsets[offsets.len() - 1] as usize);
    let elements = elements.slice(first, last - first);
    let hides = |nulls: &&NullBuffer| (!nulls.inner()).set_indices().any(|row| offsets[row] != offsets[row + 1]);

    let Some(nulls) = nulls.filter(hides) else {
        return Ok((
            if first == 0 { offsets.clone() } else { OffsetBuffer::from_lengths(offsets.lengths()) },
            elements,
        ));
    };
    let rows = || nulls.iter().zip(offsets.lengths());
    let is_kept: Vec<bool> = rows().flat_map(|(is_valid, length)| std::iter::repeat_n(is_valid, length)).collect();
    let lengths = rows().map(|(is_valid, length)| if is_valid { length } else { 0 });
    Ok((OffsetBuffer::from_lengths(lengths), filter(&elements, &BooleanArray::from(is_kept))?))
}

/// Replaces the nulls of masked values with zeros or empty values.
fn without_nulls(values: ArrayRef) -> ArrayResult {
    let unmarked = |values: &ArrayRef| values.to_data().into_builder().nulls(None).build().map(make_array);
    Ok(match values.data_type() {
        _ if values.null_count() == 0 => values,
        nested if nested.is_nested() => unmarked(&values)?,
        other => zip(&is_null(&values)?, &Scalar::new(unmarked(&new_null_array(other, 1))?), &values)?,
    })
}

#[cfg(test)]
mod tests {
    use arrow::array::{Int32Array, StringViewArray};
    use arrow::datatypes::{Field, Int32Type};

    use super::*;

    /// The last two of `{0, a, [0]}`, a null over `{1, b, [1, 2]}`, and `{2, c, [3]}`. No field is nullable.
    fn structs() -> ArrayRef {
        let lists = [vec![Some(0)], vec![Some(1), Some(2)], vec![Some(3)]].map(Some);
        let columns: Vec<ArrayRef> = vec![
            Arc::new(Int32Array::from(vec![0, 1, 2])),
            Arc::new(StringViewArray::from(vec!["a", "b", "c"])),
            Arc::new(ListArray::from_iter_primitive::<Int32Type, _, _>(lists)),
        ];
        let fields = columns.iter().map(|column| Field::new("f", column.data_type().clone(), false)).collect();
        Arc::new(StructArray::new(fields, columns, Some(vec![true, false, true].into())).slice(1, 2))
    }

    #[test]
    fn nothing_is_left_below_a_null_or_outside_a_slice() {
        let masked = masked(&structs()).unwrap();
        assert_eq!(&masked, &structs());

        let fields = masked.as_struct().columns();
        assert!(fields.iter().all(|field| field.is_null(0)));
        assert_eq!(fields[2].as_list::<i32>().values().as_primitive::<Int32Type>().values(), &[3]);
    }

    #[test]
    fn required_fields_are_blank_for_python() {
        let batch = masked_for_python(&RecordBatch::try_from_iter([("s", structs())]).unwrap()).unwrap();
        assert_eq!(batch.column(0), &structs());

        let fields = batch.column(0).as_struct().columns();
        assert!(fields.iter().all(|field| field.null_count() == 0));
        assert_eq!(fields[0].as_primitive::<Int32Type>().values(), &[0, 2]);
        assert_eq!(fields[1].as_string_view().value(0), "");
        assert_eq!(fields[2].as_list::<i32>().value_offsets(), [0, 0, 1]);
    }
}
