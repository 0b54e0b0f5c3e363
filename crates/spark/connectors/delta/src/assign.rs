//! Casts written rows to the table's schema. Columns and nested fields are matched by name.

use std::sync::Arc;

use andiron_functions::scalar::cast::{CastRules, cast_array};
use andiron_functions::scalar::conversion::insert_overflow;
use andiron_plan::spec::DataType as SparkType;
use andiron_values::SparkError;
pub use andiron_values::types::same_name;
use arrow::array::{
    Array, ArrayRef, AsArray, ListArray, MapArray, RecordBatch, RecordBatchOptions, StructArray, new_null_array,
};
use arrow::datatypes::{DataType, Fields, SchemaRef};

/// The store assignment policy: which other types may be written to a column.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Assignment {
    /// Types whose every value the column can hold, for `df.write.save` and streams. Delta refuses most of these too.
    Lossless,
    /// Types that `spark.sql.storeAssignmentPolicy=ANSI` casts, for INSERT and other writes to a named table. A value
    /// out of range is an error.
    Ansi,
    /// Spark's implicit casts, which schema evolution in MERGE allows: as `Ansi`, and strings to numbers, times and
    /// binary.
    Implicit,
}

/// The number of decimal digits that hold every value of an integer type.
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

/// Whether `to` can represent every value of `from`.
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
    /// Whether values of `from` may be written to a column of `to`. Different nested types are never allowed.
    pub fn allows(self, from: &SparkType, to: &SparkType) -> bool {
        let is_time = |t: &SparkType| matches!(t, SparkType::Date | SparkType::Timestamp | SparkType::TimestampNtz);
        let is_nested =
            |t: &SparkType| matches!(t, SparkType::Struct(_) | SparkType::Array { .. } | SparkType::Map { .. });
        if from == to || from == &SparkType::Null {
            return true;
        }

        match self {
            _ if is_nested(from) || is_nested(to) => false,
            Self::Lossless => is_wider(from, to),
            Self::Ansi => is_number(from) && is_number(to) || is_time(from) && is_time(to) || to == &SparkType::String,
            Self::Implicit => {
                let is_parsed = is_number(to) || is_time(to) || to == &SparkType::Binary;
                Self::Ansi.allows(from, to) || from == &SparkType::String && is_parsed
            }
        }
    }
}

/// Reorders and casts the columns of a batch to match the schema. Missing columns are null.
pub fn cast_to_schema(batch: &RecordBatch, schema: &SchemaRef, rules: CastRules) -> Result<RecordBatch, SparkError> {
    let input_schema = batch.schema();
    let rows = batch.num_rows();
    let columns = fields_by_name(input_schema.fields(), batch.columns(), schema.fields(), rows, rules)?;
    let options = RecordBatchOptions::new().with_row_count(Some(rows));
    Ok(RecordBatch::try_new_with_options(Arc::clone(schema), columns, &options)?)
}

fn fields_by_name(
    input_fields: &Fields,
    columns: &[ArrayRef],
    target_fields: &Fields,
    rows: usize,
    rules: CastRules,
) -> Result<Vec<ArrayRef>, SparkError> {
    let column = |name: &str| {
        let exact = input_fields.iter().position(|field| field.name() == name);
        exact.or_else(|| input_fields.iter().position(|field| same_name(field.name(), name)))
    };
    let cast_columns = target_fields.iter().map(|field| match column(field.name()) {
        Some(i) => cast_by_name(&columns[i], field.data_type(), rules),
        None => Ok(new_null_array(field.data_type(), rows)),
    });
    cast_columns.collect()
}

/// Casts a column, matching struct fields by name.
fn cast_by_name(input: &ArrayRef, to: &DataType, rules: CastRules) -> Result<ArrayRef, SparkError> {
    match (input.data_type(), to) {
        (from, to) if from == to => Ok(Arc::clone(input)),
        (DataType::LargeList(field) | DataType::FixedSizeList(field, _), DataType::List(_)) => {
            cast_by_name(&arrow::compute::cast(input, &DataType::List(Arc::clone(field)))?, to, rules)
        }
        (DataType::Struct(_), DataType::Struct(target_fields)) => {
            let array = input.as_struct();
            let columns = fields_by_name(array.fields(), array.columns(), target_fields, array.len(), rules)?;
            let nulls = array.nulls().cloned();
            Ok(Arc::new(StructArray::try_new_with_length(target_fields.clone(), columns, nulls, array.len())?))
        }
        (DataType::List(_), DataType::List(field)) => {
            let list = input.as_list::<i32>();
            let values = cast_by_name(list.values(), field.data_type(), rules)?;
            Ok(Arc::new(ListArray::try_new(Arc::clone(field), list.offsets().clone(), values, list.nulls().cloned())?))
        }
        (DataType::Map(..), DataType::Map(field, sorted)) => {
            let map = input.as_map();
            let DataType::Struct(pair) = field.data_type() else {
                return Err(SparkError::internal("a map without pairs"));
            };
            // The first field is the key, whatever its name.
            let entries = [map.keys(), map.values()].into_iter().zip(pair);
            let entries = entries.map(|(column, field)| cast_by_name(column, field.data_type(), rules));
            let entries = StructArray::try_new(pair.clone(), entries.collect::<Result<_, _>>()?, None)?;
            let nulls = map.nulls().cloned();
            Ok(Arc::new(MapArray::try_new(Arc::clone(field), map.offsets().clone(), entries, nulls, *sorted)?))
        }
        _ => cast_array(input, to, rules).map_err(insert_overflow),
    }
}

#[cfg(test)]
mod tests {
    use andiron_plan::spec::DataType as SparkType;
    use andiron_plan::types::from_ddl;

    use super::Assignment;

    #[test]
    fn each_policy_allows_only_its_casts() {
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
