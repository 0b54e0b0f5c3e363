//! A key that is a struct, such as a time window, as several keys: whether it is not null, and its fields.

use std::sync::Arc;

use arrow::array::{Array as _, ArrayRef, AsArray as _, StructArray};
use arrow::buffer::NullBuffer;
use arrow::compute::{is_not_null, is_null, nullif};
use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion_common::{Result, internal_datafusion_err};

pub(super) fn flat_fields(keys: &[FieldRef]) -> Vec<FieldRef> {
    let flat = |key: &FieldRef| match key.data_type() {
        DataType::Struct(fields) => [&[Arc::new(Field::new("valid", DataType::Boolean, false))], &fields[..]].concat(),
        _ => vec![Arc::clone(key)],
    };
    keys.iter().flat_map(flat).collect()
}

pub(super) fn flattened(keys: &[ArrayRef]) -> Result<Vec<ArrayRef>> {
    let mut flat: Vec<ArrayRef> = Vec::new();
    for key in keys {
        let Some(fields) = key.as_struct_opt().map(StructArray::columns) else {
            flat.push(Arc::clone(key));
            continue;
        };
        flat.push(Arc::new(is_not_null(key)?));
        // The fields of a null have arbitrary values.
        for field in fields {
            flat.push(if key.null_count() > 0 { nullif(field, &is_null(key)?)? } else { Arc::clone(field) });
        }
    }
    Ok(flat)
}

/// The inverse of [`flattened`].
pub(super) fn restored(keys: &[FieldRef], flat: Vec<ArrayRef>) -> Result<Vec<ArrayRef>> {
    let mut flat = flat.into_iter();
    let restore = |key: &FieldRef| -> Result<ArrayRef> {
        let first = flat.next().ok_or_else(|| internal_datafusion_err!("a key has no column"))?;
        let DataType::Struct(fields) = key.data_type() else { return Ok(first) };
        let nulls = Some(NullBuffer::new(first.as_boolean().values().clone()));
        let columns = flat.by_ref().take(fields.len()).collect();
        Ok(Arc::new(StructArray::try_new_with_length(fields.clone(), columns, nulls, first.len())?))
    };
    keys.iter().map(restore).collect()
}
