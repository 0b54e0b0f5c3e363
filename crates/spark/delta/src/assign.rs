//! How written values get the types of the table: columns and fields are found by name, at every depth.

use std::sync::Arc;

use andiron_functions::scalar::cast::{CastRules, cast_array};
use andiron_functions::scalar::conversion::insert_overflow;
use andiron_plan::spec::DataType as SparkType;
use andiron_values::SparkError;
use arrow::array::{
    Array, ArrayRef, AsArray, ListArray, MapArray, RecordBatch, RecordBatchOptions, StructArray, new_null_array,
};
use arrow::datatypes::{DataType, Fields, SchemaRef};

/// Which values a column takes that have another type than its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Assignment {
    /// Those of a type whose every value the column can hold: `df.write.save` and streams. Delta refuses most of these too.
    Lossless,
    /// Those that Spark's `spark.sql.storeAssignmentPolicy=ANSI` casts: INSERT and what else writes to a table by its name. A
    /// value out of range is an error.
    Ansi,
    /// Those, and text for numbers, times and bytes: Spark's implicit casts, which schema evolution in MERGE allows.
    Implicit,
}

/// Digits before the point that hold every value of a whole number's type.
fn digits(data_type: &SparkType) -> Option<u8> {
    match data_type {
        SparkType::Byte => Some(3),
        SparkType::Short => Some(5),
        SparkType::Integer => Some(10),
        SparkType::Long => Some(19),
        _ => None,
    }
}

fn is_number(data_type: &SparkType) -> bool {
    digits(data_type).is_some() || matches!(data_type, SparkType::Float | SparkType::Double | SparkType::Decimal { .. })
}

/// Whether every value of one type is one of the other.
fn is_wider(from: &SparkType, to: &SparkType) -> bool {
    match (from, to) {
        (SparkType::Float, SparkType::Double) => true,
        (from, SparkType::Double) => digits(from).is_some_and(|digits| digits <= 10),
        (from, SparkType::Float) => digits(from).is_some_and(|digits| digits <= 5),
        (SparkType::Decimal { precision: p, scale: s }, SparkType::Decimal { precision: q, scale: t }) => {
            t >= s && i16::from(*q) - i16::from(*t) >= i16::from(*p) - i16::from(*s)
        }
        (from, SparkType::Decimal { precision, scale }) => {
            digits(from).is_some_and(|digits| i16::from(*precision) - i16::from(*scale) >= i16::from(digits))
        }
        (from, to) => digits(from).zip(digits(to)).is_some_and(|(from, to)| from <= to),
    }
}

impl Assignment {
    /// Whether a column of one type takes values of another. Neither has parts.
    pub(super) fn allows(self, from: &SparkType, to: &SparkType) -> bool {
        let is_time = |t: &SparkType| matches!(t, SparkType::Date | SparkType::Timestamp | SparkType::TimestampNtz);
        let has_parts =
            |t: &SparkType| matches!(t, SparkType::Struct(_) | SparkType::Array { .. } | SparkType::Map { .. });
        if from == to || from == &SparkType::Null {
            return true;
        }
        match self {
            _ if has_parts(from) || has_parts(to) => false,
            Self::Lossless => is_wider(from, to),
            Self::Ansi => is_number(from) && is_number(to) || is_time(from) && is_time(to) || to == &SparkType::String,
            Self::Implicit => {
                let is_parsed = is_number(to) || is_time(to) || to == &SparkType::Binary;
                Self::Ansi.allows(from, to) || from == &SparkType::String && is_parsed
            }
        }
    }
}

/// The batch with the columns of the schema, in its order and types: what it has not is null.
pub(super) fn assigned(batch: &RecordBatch, schema: &SchemaRef, rules: CastRules) -> Result<RecordBatch, SparkError> {
    let own = batch.schema();
    let rows = batch.num_rows();
    let columns = fields_by_name(own.fields(), batch.columns(), schema.fields(), rows, rules)?;
    let options = RecordBatchOptions::new().with_row_count(Some(rows));
    Ok(RecordBatch::try_new_with_options(Arc::clone(schema), columns, &options)?)
}

fn fields_by_name(
    own: &Fields,
    columns: &[ArrayRef],
    wanted: &Fields,
    rows: usize,
    rules: CastRules,
) -> Result<Vec<ArrayRef>, SparkError> {
    let column = |name: &str| {
        let exact = own.iter().position(|field| field.name() == name);
        exact.or_else(|| own.iter().position(|field| same_name(field.name(), name)))
    };
    let fitted = wanted.iter().map(|field| match column(field.name()) {
        Some(i) => fitted(&columns[i], field.data_type(), rules),
        None => Ok(new_null_array(field.data_type(), rows)),
    });
    fitted.collect()
}

/// A column in another type, the fields of structs in it by their names.
fn fitted(input: &ArrayRef, to: &DataType, rules: CastRules) -> Result<ArrayRef, SparkError> {
    match (input.data_type(), to) {
        (from, to) if from == to => Ok(Arc::clone(input)),
        (DataType::LargeList(field) | DataType::FixedSizeList(field, _), DataType::List(_)) => {
            fitted(&arrow::compute::cast(input, &DataType::List(Arc::clone(field)))?, to, rules)
        }
        (DataType::Struct(_), DataType::Struct(wanted)) => {
            let array = input.as_struct();
            let columns = fields_by_name(array.fields(), array.columns(), wanted, array.len(), rules)?;
            let nulls = array.nulls().cloned();
            Ok(Arc::new(StructArray::try_new_with_length(wanted.clone(), columns, nulls, array.len())?))
        }
        (DataType::List(_), DataType::List(field)) => {
            let list = input.as_list::<i32>();
            let values = fitted(list.values(), field.data_type(), rules)?;
            Ok(Arc::new(ListArray::try_new(Arc::clone(field), list.offsets().clone(), values, list.nulls().cloned())?))
        }
        (DataType::Map(..), DataType::Map(field, sorted)) => {
            let map = input.as_map();
            let DataType::Struct(pair) = field.data_type() else {
                return Err(SparkError::internal("a map without pairs"));
            };
            // Whatever the pair's fields are called, the first is the key.
            let entries = [map.keys(), map.values()].into_iter().zip(pair);
            let entries = entries.map(|(column, field)| fitted(column, field.data_type(), rules));
            let entries = StructArray::try_new(pair.clone(), entries.collect::<Result<_, _>>()?, None)?;
            let nulls = map.nulls().cloned();
            Ok(Arc::new(MapArray::try_new(Arc::clone(field), map.offsets().clone(), entries, nulls, *sorted)?))
        }
        _ => cast_array(input, to, rules).map_err(insert_overflow),
    }
}

/// Whether two names mean the same column: Delta compares them without regard to case.
pub(super) fn same_name(a: &str, b: &str) -> bool {
    a == b || a.to_lowercase() == b.to_lowercase()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use andiron_plan::spec::DataType as SparkType;
    use andiron_plan::types::from_ddl;

    use super::Assignment;

    #[test]
    fn what_a_column_takes() {
        let of = |text: &str| from_ddl(text).unwrap();
        for (from, to, lossless, ansi) in [
            ("int", "bigint", true, true),
            ("bigint", "int", false, true),
            ("int", "double", true, true),
            ("bigint", "double", false, true),
            ("decimal(3,2)", "int", false, true),
            ("decimal(3,2)", "decimal(5,2)", true, true),
            ("decimal(5,2)", "decimal(5,3)", false, true),
            ("smallint", "decimal(5,0)", true, true),
            ("int", "string", false, true),
            ("string", "int", false, false),
            ("string", "date", false, false),
            ("timestamp", "date", false, true),
            ("boolean", "int", false, false),
            ("binary", "string", false, true),
        ] {
            assert_eq!(Assignment::Lossless.allows(&of(from), &of(to)), lossless, "{from} to {to}");
            assert_eq!(Assignment::Ansi.allows(&of(from), &of(to)), ansi, "{from} to {to} by ANSI");
        }
        assert!(Assignment::Lossless.allows(&SparkType::Null, &of("int")));
    }
}
