//! The fields of partition specs and sort orders, computed for whole columns.

use std::collections::HashMap;
use std::sync::Arc;

use andiron_iceberg_metadata::errors::validation;
use andiron_iceberg_metadata::partition::Partition;
use andiron_iceberg_metadata::schema::{Schema, Type};
use andiron_iceberg_metadata::transform::{HOUR_US, Transform, bucket, hash, hash_decimal, hash_long};
use andiron_iceberg_metadata::value::Value;
use andiron_values::SparkError;
use andiron_values::datetime::DAY_US;
use andiron_values::nulls::field_of;
use arrow::array::{
    Array, ArrayRef, AsArray, BinaryViewArray, Int32Array, Int64Array, RecordBatch, StringViewArray, UInt32Array,
    new_null_array,
};
use arrow::compute::{cast, partition, take_record_batch};
use arrow::datatypes::{DataType, Decimal128Type, Float32Type, Float64Type, Int32Type, Int64Type};
use arrow::row::{RowConverter, SortField};
use serde::{Deserialize, Serialize};

/// A transform of one field of the rows.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Key {
    pub(super) column: usize,
    /// The positions of the struct fields that lead from the column to the source.
    nested: Vec<usize>,
    pub(super) transform: Transform,
}

impl Key {
    pub(super) fn new(schema: &Schema, source_id: i32, transform: &Transform) -> Result<Self, SparkError> {
        // The source of a `void` field may have been dropped.
        if *transform == Transform::Void {
            return Ok(Self { column: 0, nested: Vec::new(), transform: Transform::Void });
        }
        if let Transform::Unknown(name) = transform {
            return Err(SparkError::unsupported(format!("writing an Iceberg table with the transform {name}")));
        }
        let invalid = || validation(format!("Cannot find a source column with the id {source_id} for {transform}"));
        let path = schema.path(source_id).ok_or_else(invalid)?;
        let (source, parents) = path.split_last().ok_or_else(invalid)?;
        if !transform.accepts(&source.field_type) || parents.iter().any(|it| !matches!(it.field_type, Type::Struct(_)))
        {
            return Err(invalid());
        }
        let siblings = [&schema.fields[..]].into_iter().chain(parents.iter().map(|it| it.field_type.children()));
        let positions = siblings.zip(&path).filter_map(|(all, field)| all.iter().position(|it| it.id == field.id));
        let mut nested = Vec::from_iter(positions);
        Ok(Self { column: nested.remove(0), nested, transform: transform.clone() })
    }

    /// Whether the key is a column as it is.
    pub(super) fn is_column(&self) -> bool {
        self.transform == Transform::Identity && self.nested.is_empty()
    }

    /// The results for the key's column, which has the types of a file.
    pub(super) fn values(&self, column: &ArrayRef) -> Result<ArrayRef, SparkError> {
        let source = self.nested.iter().try_fold(Arc::clone(column), |parent, i| field_of(parent.as_struct(), *i))?;
        let of_times = |ordinal: &dyn Fn(i64) -> i32| -> Result<ArrayRef, SparkError> {
            Ok(Arc::new(longs(&source)?.unary::<_, Int32Type>(ordinal)))
        };
        match &self.transform {
            Transform::Identity => Ok(source),
            Transform::Bucket(count) => Ok(Arc::new(hashes(&source)?.unary::<_, Int32Type>(|it| bucket(it, *count)))),
            Transform::Truncate(width) => Ok(truncated(&source, *width)),
            Transform::Hour => of_times(&|us| us.div_euclid(HOUR_US) as i32),
            unit @ (Transform::Year | Transform::Month | Transform::Day) => match source.data_type() {
                DataType::Date32 => of_times(&|days| unit.of_day(days)),
                _ => of_times(&|us| unit.of_day(us.div_euclid(DAY_US))),
            },
            Transform::Void | Transform::Unknown(_) => Ok(new_null_array(&DataType::Int32, source.len())),
        }
    }
}

fn longs(values: &ArrayRef) -> Result<Int64Array, SparkError> {
    Ok(cast(values, &DataType::Int64)?.as_primitive().clone())
}

fn hashes(values: &ArrayRef) -> Result<Int32Array, SparkError> {
    Ok(match values.data_type() {
        DataType::Utf8View => Int32Array::from_unary(values.as_string_view(), |text| hash(text.as_bytes())),
        DataType::BinaryView => Int32Array::from_unary(values.as_binary_view(), hash),
        DataType::FixedSizeBinary(_) => Int32Array::from_unary(values.as_fixed_size_binary(), hash),
        DataType::Decimal128(..) => values.as_primitive::<Decimal128Type>().unary(hash_decimal),
        _ => longs(values)?.unary(hash_long),
    })
}

fn truncated(values: &ArrayRef, width: i32) -> ArrayRef {
    let length = width.unsigned_abs() as usize;
    match values.data_type() {
        DataType::Int32 => {
            Arc::new(values.as_primitive::<Int32Type>().unary::<_, Int32Type>(|n| n.wrapping_sub(n.rem_euclid(width))))
        }
        DataType::Int64 => {
            let floor = |n: i64| n.wrapping_sub(n.rem_euclid(width.into()));
            Arc::new(values.as_primitive::<Int64Type>().unary::<_, Int64Type>(floor))
        }
        DataType::Decimal128(..) => {
            let floor = |n: i128| n.wrapping_sub(n.rem_euclid(width.into()));
            let floors = values.as_primitive::<Decimal128Type>().unary::<_, Decimal128Type>(floor);
            Arc::new(floors.with_data_type(values.data_type().clone()))
        }
        DataType::Utf8View => {
            let end = |text: &str| text.char_indices().nth(length).map_or(text.len(), |(end, _)| end);
            let texts = values.as_string_view().iter();
            Arc::new(StringViewArray::from_iter(texts.map(|text| text.map(|text| &text[..end(text)]))))
        }
        _ => {
            let values = values.as_binary_view().iter();
            Arc::new(BinaryViewArray::from_iter(values.map(|bytes| bytes.map(|it| &it[..it.len().min(length)]))))
        }
    }
}

fn value_at(values: &ArrayRef, row: usize) -> Result<Option<Value>, SparkError> {
    let long = || longs(&values.slice(row, 1)).map(|longs| longs.value(0));
    Ok(Some(match values.data_type() {
        _ if values.is_null(row) => return Ok(None),
        DataType::Boolean => Value::Boolean(values.as_boolean().value(row)),
        DataType::Int32 | DataType::Date32 => Value::Int(long()? as i32),
        DataType::Float32 => Value::Float(values.as_primitive::<Float32Type>().value(row)),
        DataType::Float64 => Value::Double(values.as_primitive::<Float64Type>().value(row)),
        DataType::Decimal128(..) => Value::Decimal(values.as_primitive::<Decimal128Type>().value(row)),
        DataType::Utf8View => Value::String(values.as_string_view().value(row).to_owned()),
        DataType::BinaryView => Value::Bytes(values.as_binary_view().value(row).to_vec()),
        DataType::FixedSizeBinary(_) => Value::Bytes(values.as_fixed_size_binary().value(row).to_vec()),
        _ => Value::Long(long()?),
    }))
}

/// The rows of each partition, in the order of their first rows. There must be a row.
pub(super) fn split(rows: &RecordBatch, keys: &[Key]) -> Result<Vec<(Partition, RecordBatch)>, SparkError> {
    let values = keys.iter().map(|key| key.values(rows.column(key.column))).collect::<Result<Vec<_>, _>>()?;
    let partition_at = |row: usize| values.iter().map(|values| value_at(values, row)).collect::<Result<Partition, _>>();
    let runs = if values.is_empty() { Vec::new() } else { partition(&values)?.ranges() };
    if runs.len() <= 1 {
        return Ok(vec![(partition_at(0)?, rows.clone())]);
    }

    let converter = RowConverter::new(values.iter().map(|it| SortField::new(it.data_type().clone())).collect())?;
    let encoded = converter.convert_columns(&values)?;
    let (mut numbers, mut groups) = (HashMap::new(), Vec::<Vec<u32>>::new());
    for run in runs {
        let number = *numbers.entry(encoded.row(run.start)).or_insert(groups.len());
        groups.resize_with(numbers.len(), Vec::new);
        groups[number].extend(run.start as u32..run.end as u32);
    }
    let part =
        |group: Vec<u32>| Ok((partition_at(group[0] as usize)?, take_record_batch(rows, &UInt32Array::from(group))?));
    groups.into_iter().map(part).collect()
}
