//! The first and last field of an interval's type, as in `HOUR TO MINUTE`, which Arrow's types do not hold; and columns
//! of intervals that are read from text.

use std::sync::Arc;

use andiron_plan::spec::{DataType as SparkType, Literal, StructField};
use arrow::array::{
    ArrayRef, DurationMicrosecondArray, DurationSecondArray, IntervalMonthDayNanoArray, IntervalYearMonthArray,
};
use arrow::datatypes::{DataType, IntervalMonthDayNano, IntervalUnit};

use crate::datetime::SECOND_US;
use crate::leaves::has_leaf;
use crate::types::{IntervalFields, interval_fields, with_interval_fields};

/// Whether a type is or contains a year-month or day-time interval.
pub fn has_ansi_interval(data_type: &DataType) -> bool {
    has_leaf(data_type, |part| matches!(part, DataType::Interval(IntervalUnit::YearMonth) | DataType::Duration(_)))
}

/// The type by which the intervals of a value are formatted for JSON. Spark writes an interval in the key of a map as
/// its months or microseconds, so keys become VOID, which is not formatted.
pub fn formatted_in_json(declared: &SparkType) -> SparkType {
    declared.replaced(&|part| match part {
        SparkType::Map { value, .. } => Some(SparkType::map(SparkType::Null, formatted_in_json(value), true)),
        _ => None,
    })
}

/// The fields of the common type of two intervals.
pub fn widest_fields(a: Option<IntervalFields>, b: Option<IntervalFields>) -> Option<IntervalFields> {
    a.zip(b).map(|(a, b)| [a[0].min(b[0]), a[1].max(b[1])])
}

/// The first of two compatible types, in which each interval also has the fields of its counterpart.
pub fn widest(a: &SparkType, b: &SparkType) -> SparkType {
    use SparkType::{Array, Map, Null, Struct};
    match (a, b) {
        (Null, other) | (other, Null) => other.clone(),
        (Array { element: a, .. }, Array { element: b, .. }) => SparkType::array(widest(a, b), true),
        (Map { key, value, .. }, Map { key: other_key, value: other_value, .. }) => {
            SparkType::map(widest(key, other_key), widest(value, other_value), true)
        }
        (Struct(a), Struct(b)) => SparkType::structure(
            a.fields
                .iter()
                .zip(&b.fields)
                .map(|(a, b)| StructField::new(&a.name, widest(&a.data_type, &b.data_type), true)),
        ),
        _ => match widest_fields(interval_fields(a), interval_fields(b)) {
            None => {
                if interval_fields(a).is_some() {
                    b.clone()
                } else {
                    a.clone()
                }
            }
            fields => with_interval_fields(a.clone(), fields),
        },
    }
}

/// Builds a column of one interval type from strings.
pub struct IntervalBuilder {
    data_type: SparkType,
    /// The months, days and microseconds of each row.
    rows: Vec<Option<(i32, i32, i64)>>,
}

impl IntervalBuilder {
    pub fn new(data_type: SparkType) -> Self {
        Self { data_type, rows: Vec::new() }
    }

    /// Appends nothing and returns `None` if the text is malformed.
    pub fn append(&mut self, text: &str) -> Option<()> {
        self.rows.push(Some(match andiron_plan::sql::interval_of_type(text, &self.data_type)? {
            Literal::YearMonthInterval(months) => (months, 0, 0),
            Literal::DayTimeInterval(us) => (0, 0, us),
            // Arrow counts the time of a calendar interval in nanoseconds.
            Literal::CalendarInterval { months, days, microseconds } if microseconds.checked_mul(1000).is_some() => {
                (months, days, microseconds)
            }
            _ => return None,
        }));
        Some(())
    }

    pub fn append_null(&mut self) {
        self.rows.push(None);
    }

    pub fn finish(&mut self) -> ArrayRef {
        let rows = std::mem::take(&mut self.rows).into_iter();
        match self.data_type {
            SparkType::YearMonthInterval { .. } => {
                Arc::new(IntervalYearMonthArray::from_iter(rows.map(|row| Some(row?.0))))
            }
            SparkType::DayTimeInterval { start: 0, end: 0 } => {
                Arc::new(DurationSecondArray::from_iter(rows.map(|row| Some(row?.2 / SECOND_US))))
            }
            SparkType::DayTimeInterval { .. } => {
                Arc::new(DurationMicrosecondArray::from_iter(rows.map(|row| Some(row?.2))))
            }
            _ => Arc::new(IntervalMonthDayNanoArray::from_iter(
                rows.map(|row| row.map(|(months, days, us)| IntervalMonthDayNano::new(months, days, us * 1000))),
            )),
        }
    }
}
