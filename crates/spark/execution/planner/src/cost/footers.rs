//! Estimates a scan from the footers of some of its parquet files.

use std::collections::HashSet;
use std::sync::Arc;

use andiron_operators::parquet_scan::footer;
use arrow::datatypes::{DataType, Field};
use datafusion::common::DFSchemaRef;
use datafusion::datasource::listing::PartitionedFile;
use datafusion::datasource::physical_plan::FileScanConfig;
use datafusion::parquet::basic::ConvertedType;
use datafusion::parquet::file::metadata::{ColumnChunkMetaData, ParquetMetaData};
use datafusion::parquet::file::statistics::{Statistics, ValueStatistics};

use super::estimate::{Estimate, Values};

/// The most footers that are read for a scan.
const FOOTERS_MAX: usize = 8;

/// The assumed size of a stored row, if no footer with rows can be read.
const ROW_BYTES: f64 = 50.0;

const PAGE_HEADER_BYTES: f64 = 15.0;

/// By how much a large dictionary is usually compressed.
const DICTIONARY_COMPRESSION: f64 = 3.0;

fn files(scan: &FileScanConfig) -> impl Iterator<Item = &PartitionedFile> {
    scan.file_groups.iter().flat_map(|group| group.iter())
}

pub(super) fn bytes(scan: &FileScanConfig) -> u64 {
    files(scan).map(PartitionedFile::effective_size).sum()
}

pub(super) async fn estimate(scan: &FileScanConfig, schema: &DFSchemaRef) -> Estimate {
    // The first and the last file have the bounds of a sorted column.
    let all: Vec<_> = files(scan).collect();
    let count = all.len().min(FOOTERS_MAX);
    let sampled: Vec<_> = (0..count).map(|at| all[at * (all.len() - 1) / (count - 1).max(1)]).collect();
    let footers = futures::future::join_all(Vec::from_iter(sampled.iter().map(|file| footer(scan, file)))).await;
    let read = sampled.iter().zip(footers).filter_map(|(file, footer)| Some((file.object_meta.size as f64, footer?)));
    let (sizes, footers): (Vec<_>, Vec<_>) = read.unzip();

    let sampled_rows: f64 = footers.iter().map(|footer| footer.file_metadata().num_rows() as f64).sum();
    let row_bytes = if sampled_rows > 0.0 { sizes.iter().sum::<f64>() / sampled_rows } else { ROW_BYTES };
    let mut estimate = Estimate::of_rows(schema, bytes(scan) as f64 / row_bytes);

    for (values, field) in estimate.columns.iter_mut().zip(schema.fields()) {
        let found = partition_values(scan, field, estimate.rows);
        *values = found.or_else(|| stored_values(&footers, field, estimate.rows)).unwrap_or(*values);
    }
    estimate
}

fn partition_values(scan: &FileScanConfig, field: &Field, rows: f64) -> Option<Values> {
    let index = scan.table_partition_cols().iter().position(|column| column.name() == field.name())?;
    let count = files(scan).filter_map(|file| file.partition_values.get(index)).collect::<HashSet<_>>().len();
    Some(Values::counted(count as f64, None, rows))
}

fn stored_values(footers: &[Arc<ParquetMetaData>], field: &Field, rows: f64) -> Option<Values> {
    let mut chunks = Vec::new();
    for footer in footers {
        let mut columns = footer.file_metadata().schema_descr().columns().iter();
        let index = columns.position(|column| matches!(column.path().parts(), [name] if name == field.name()));
        chunks.extend(footer.row_groups().iter().filter_map(|group| group.columns().get(index?)));
    }

    let bounds = chunks.iter().filter_map(|chunk| bounds(chunk, field.data_type()));
    let bounds = bounds.reduce(|(low, high), (min, max)| (low.min(min), high.max(max)));
    let distinct = match bounds {
        Some((min, max)) if field.data_type().is_integer() || *field.data_type() == DataType::Date32 => max - min + 1.0,
        _ if *field.data_type() == DataType::Boolean => 2.0,
        _ => distinct_by_dictionary(chunks.iter().max_by_key(|chunk| chunk.num_values())?, rows).unwrap_or(rows),
    };
    Some(Values::counted(distinct, bounds, rows))
}

/// The minimum and maximum of numbers, of dates in days and of timestamps in microseconds.
fn bounds(chunk: &ColumnChunkMetaData, data_type: &DataType) -> Option<(f64, f64)> {
    fn both<T>(values: &ValueStatistics<T>, number: impl Fn(&T) -> f64) -> Option<(f64, f64)> {
        Some((number(values.min_opt()?), number(values.max_opt()?)))
    }
    let big_endian = |bytes: &[u8]| {
        let sign = if bytes.first().is_some_and(|first| *first >= 0x80) { -1.0 } else { 0.0 };
        bytes.iter().fold(sign, |number, byte| number * 256.0 + f64::from(*byte))
    };

    let unit = match (data_type, chunk.column_descr().converted_type()) {
        (_, ConvertedType::DECIMAL) => 0.1f64.powi(chunk.column_descr().type_scale()),
        (_, ConvertedType::TIMESTAMP_MILLIS) => 1000.0,
        (_, ConvertedType::TIMESTAMP_MICROS) | (DataType::Date32, _) => 1.0,
        _ if data_type.is_numeric() => 1.0,
        _ => return None,
    };
    let (min, max) = match chunk.statistics()? {
        Statistics::Int32(values) => both(values, |value| f64::from(*value)),
        Statistics::Int64(values) => both(values, |value| *value as f64),
        Statistics::Float(values) => both(values, |value| f64::from(*value)),
        Statistics::Double(values) => both(values, |value| *value),
        Statistics::FixedLenByteArray(values) => both(values, |value| big_endian(value.data())),
        _ => None,
    }?;
    (min <= max && (max - min).is_finite()).then_some((min * unit, max * unit))
}

/// The distinct values among the `rows` of a table, by the size of one dictionary. Writers do not count them.
fn distinct_by_dictionary(chunk: &ColumnChunkMetaData, rows: f64) -> Option<f64> {
    let bytes = chunk.data_page_offset() as f64 - chunk.dictionary_page_offset()? as f64 - PAGE_HEADER_BYTES;
    let statistics = chunk.statistics()?;
    let length_bytes = if matches!(statistics, Statistics::ByteArray(_)) { 4.0 } else { 0.0 };
    let value_bytes = (statistics.min_bytes_opt()?.len() + statistics.max_bytes_opt()?.len()) as f64 / 2.0;
    let entries = bytes / (length_bytes + value_bytes);

    // If values seldom repeat within a row group, other row groups have other values.
    let share = entries * DICTIONARY_COMPRESSION / chunk.num_values() as f64;
    Some(if share > 0.25 { rows * share } else { entries })
}
