//! Removes the statistics by which a filter could skip rows that pass it. DataFusion believes all that it finds.

use parquet::basic::{ColumnOrder, ConvertedType, SortOrder, Type};
use parquet::errors::Result;
use parquet::file::metadata::ColumnChunkMetaData;
use parquet::file::statistics::{Statistics, ValueStatistics};
use parquet::schema::types::ColumnDescriptor;

use super::writer::Writer;

pub(super) fn correct(chunk: &mut ColumnChunkMetaData, order: ColumnOrder, writer: &Writer<'_>) -> Result<()> {
    let column = chunk.column_descr();
    let bounded = chunk.statistics().filter(|it| it.min_bytes_opt().or(it.max_bytes_opt()).is_some());
    let is_ordered = is_in_order_of_type(column, order, writer) && bounded.is_none_or(|it| are_valid(it, column));
    let keeps_bounds = is_ordered && !may_exceed_bounds(chunk, writer);
    let keeps_count = chunk.statistics().is_none_or(|it| has_null_count(it, chunk));
    let has_page_counts =
        !writer.miscounts_nulls_of_pages() || chunk.statistics().and_then(Statistics::null_count_opt) == Some(0);
    // DataFusion reads the bounds of pages by itself, so a NaN among them could not be removed.
    let keeps_index = is_ordered && has_page_counts && !matches!(column.physical_type(), Type::FLOAT | Type::DOUBLE);
    if keeps_bounds && keeps_count && keeps_index {
        return Ok(());
    }

    let mut corrected = chunk.clone().into_builder().clear_statistics();
    if let Some(statistics) = chunk.statistics().filter(|_| keeps_count) {
        corrected = corrected.set_statistics(if keeps_bounds { statistics.clone() } else { only_count(statistics) });
    }
    *chunk = corrected.set_column_index_offset(chunk.column_index_offset().filter(|_| keeps_index)).build()?;
    Ok(())
}

/// Workaround: DataFusion takes a missing count for 0. <https://github.com/apache/datafusion/issues/25239>
fn has_null_count(statistics: &Statistics, chunk: &ColumnChunkMetaData) -> bool {
    let is_required = chunk.column_descr().max_def_level() == 0;
    match statistics.null_count_opt() {
        None => is_required,
        Some(0) => true,
        Some(nulls) if statistics.min_bytes_opt().is_some() => {
            !is_required && nulls < chunk.num_values().unsigned_abs()
        }
        Some(nulls) => !is_required && nulls <= chunk.num_values().unsigned_abs(),
    }
}

/// Whether a chunk of this writer may have values outside its bounds. Those of its pages are not affected.
fn may_exceed_bounds(chunk: &ColumnChunkMetaData, writer: &Writer<'_>) -> bool {
    match chunk.column_type() {
        _ if writer.misorders_dictionaries() => chunk.dictionary_page_offset().is_some(),
        Type::BYTE_ARRAY | Type::FIXED_LEN_BYTE_ARRAY => writer.misstates_bounds_of_bytes(),
        Type::FLOAT | Type::DOUBLE => writer.misstates_bounds_of_floats(),
        Type::BOOLEAN | Type::INT32 | Type::INT64 | Type::INT96 => false,
    }
}

/// Whether the signed comparison of the first writers is right for a type.
fn has_signed_order(column: &ColumnDescriptor) -> bool {
    match column.physical_type() {
        Type::BOOLEAN => true,
        Type::INT32 | Type::INT64 | Type::FLOAT | Type::DOUBLE => column.sort_order().is_signed(),
        Type::INT96 | Type::BYTE_ARRAY | Type::FIXED_LEN_BYTE_ARRAY => false,
    }
}

fn is_decimal(column: &ColumnDescriptor) -> bool {
    column.converted_type() == ConvertedType::DECIMAL
}

/// Whether the writer has compared values as filters do.
fn is_in_order_of_type(column: &ColumnDescriptor, order: ColumnOrder, writer: &Writer<'_>) -> bool {
    match order {
        ColumnOrder::UNKNOWN | ColumnOrder::TYPE_DEFINED_ORDER(SortOrder::UNDEFINED) => false,
        _ if has_signed_order(column) => true,
        ColumnOrder::UNDEFINED => false,
        _ if is_decimal(column) && writer.misorders_binary_decimals() => false,
        ColumnOrder::TYPE_DEFINED_ORDER(_) => !writer.compares_all_as_signed(),
    }
}

/// Whether both bounds are there, are values of the type, and are in order, which NaN is not. The sign of a zero does
/// not matter, because no filter compares the bounds of floats with zero.
fn are_valid(statistics: &Statistics, column: &ColumnDescriptor) -> bool {
    fn ascend<T, K: PartialOrd>(bounds: &ValueStatistics<T>, key: impl Fn(&T) -> K) -> bool {
        bounds.min_opt().zip(bounds.max_opt()).is_some_and(|(min, max)| key(min) <= key(max))
    }

    let Some((min, max)) = statistics.min_bytes_opt().zip(statistics.max_bytes_opt()) else { return false };
    let is_signed = has_signed_order(column);
    match statistics {
        _ if statistics.is_min_max_deprecated() && !is_signed => false,
        Statistics::Int32(bounds) if is_signed => ascend(bounds, |value| *value),
        Statistics::Int64(bounds) if is_signed => ascend(bounds, |value| *value),
        Statistics::Int32(bounds) => ascend(bounds, |value| value.cast_unsigned()),
        Statistics::Int64(bounds) => ascend(bounds, |value| value.cast_unsigned()),
        Statistics::Float(bounds) => ascend(bounds, |value| *value),
        Statistics::Double(bounds) => ascend(bounds, |value| *value),
        _ if is_decimal(column) => decimal(min, column).zip(decimal(max, column)).is_some_and(|(min, max)| min <= max),
        _ => column.sort_order() == SortOrder::UNSIGNED && min <= max,
    }
}

/// None if the bytes are truncated or too many.
fn decimal(bytes: &[u8], column: &ColumnDescriptor) -> Option<i128> {
    let is_whole =
        column.physical_type() == Type::BYTE_ARRAY || usize::try_from(column.type_length()) == Ok(bytes.len());
    let (first, rest) = bytes.split_first().filter(|_| is_whole && bytes.len() <= size_of::<i128>())?;
    Some(rest.iter().fold(i128::from(first.cast_signed()), |number, byte| (number << 8) | i128::from(*byte)))
}

fn only_count(statistics: &Statistics) -> Statistics {
    fn count<T>(values: &ValueStatistics<T>) -> ValueStatistics<T> {
        ValueStatistics::new(None, None, None, values.null_count_opt(), false)
    }

    match statistics {
        Statistics::Boolean(values) => Statistics::Boolean(count(values)),
        Statistics::Int32(values) => Statistics::Int32(count(values)),
        Statistics::Int64(values) => Statistics::Int64(count(values)),
        Statistics::Int96(values) => Statistics::Int96(count(values)),
        Statistics::Float(values) => Statistics::Float(count(values)),
        Statistics::Double(values) => Statistics::Double(count(values)),
        Statistics::ByteArray(values) => Statistics::ByteArray(count(values)),
        Statistics::FixedLenByteArray(values) => Statistics::FixedLenByteArray(count(values)),
    }
}
