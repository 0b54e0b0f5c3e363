//! Intervals in Parquet files. As in Spark, a year-month interval is stored as an INT32 of months and a day-time interval
//! as an INT64 of microseconds; only the schema in the file's metadata says that they are intervals.

use std::sync::Arc;

use andiron_plan::spec::{DataType as SparkType, StructType};
use andiron_values::datetime::{DAY_US, SECOND_US};
use andiron_values::leaves::map_rows;
use andiron_values::{SparkError, types};
use arrow::array::{ArrayRef, AsArray, RecordBatch};
use arrow::compute::cast;
use arrow::datatypes::{
    DataType, DurationSecondType, Int32Type, Int64Type, IntervalUnit, IntervalYearMonthType, TimeUnit,
};

/// Replaces the intervals of a batch by the numbers that a file has for them.
pub(super) fn stored(batch: &RecordBatch) -> Result<RecordBatch, SparkError> {
    let columns = SparkType::Struct(types::struct_from_arrow(batch.schema_ref().fields())?);
    map_rows(batch, &columns, &|column, _| {
        Ok(match column.data_type() {
            DataType::Interval(IntervalUnit::YearMonth) => {
                Arc::new(column.as_primitive::<IntervalYearMonthType>().reinterpret_cast::<Int32Type>())
            }
            DataType::Duration(_) => {
                cast(&cast(column, &DataType::Duration(TimeUnit::Microsecond))?, &DataType::Int64)?
            }
            _ => Arc::clone(column),
        })
    })
}

/// Reads INT64 values as INTERVAL DAY. Earlier builds stored seconds, which are a multiple of a day's microseconds only
/// for whole millions of days.
pub(super) fn whole_days(stored: &ArrayRef) -> ArrayRef {
    let seconds = |value: i64| if value % DAY_US == 0 { value / SECOND_US } else { value };
    Arc::new(stored.as_primitive::<Int64Type>().unary::<_, DurationSecondType>(seconds))
}

fn restore(stored: &mut SparkType, declared: &SparkType) {
    match (stored, declared) {
        (stored @ SparkType::Integer, SparkType::YearMonthInterval { .. })
        | (stored @ SparkType::Long, SparkType::DayTimeInterval { .. }) => stored.clone_from(declared),
        (stored, SparkType::Udt(udt)) => restore(stored, &udt.sql_type),
        (SparkType::Array { element, .. }, SparkType::Array { element: declared, .. }) => restore(element, declared),
        (SparkType::Map { key, value, .. }, SparkType::Map { key: keys, value: values, .. }) => {
            restore(key, keys);
            restore(value, values);
        }
        (SparkType::Struct(stored), SparkType::Struct(declared)) => restore_fields(stored, declared),
        _ => {}
    }
}

/// Gives the numbers in the columns of a file the interval types that its writer has declared for them.
pub(super) fn restore_fields(stored: &mut StructType, declared: &StructType) {
    for (field, declared) in stored.fields.iter_mut().zip(&declared.fields).filter(|(a, b)| a.name == b.name) {
        restore(&mut field.data_type, &declared.data_type);
    }
}
