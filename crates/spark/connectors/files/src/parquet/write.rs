//! Writes Parquet files.

use std::sync::Arc;

use andiron_plan::spec::{DataType, StructType};
use andiron_plan::types::to_json;
use andiron_values::conf::Conf;
use andiron_values::intervals::has_ansi_interval;
use andiron_values::limits::PARQUET_GROUP_BYTES_MAX;
use andiron_values::{Exception, Options, SparkError, settings, types};
use arrow::array::{Array, ArrayData, RecordBatch, StructArray, TimestampMicrosecondArray};
use arrow::datatypes::{DataType as ArrowType, Schema, SchemaRef, TimeUnit};
use arrow::error::ArrowError;
use parquet::arrow::arrow_writer::ArrowWriterOptions;
use parquet::arrow::{ArrowSchemaConverter, ArrowWriter};
use parquet::basic::{Compression as ParquetCompression, Type};
use parquet::errors::ParquetError;
use parquet::file::metadata::KeyValue;
use parquet::file::properties::{EnabledStatistics, WriterProperties, WriterPropertiesBuilder};

use super::variants::{annotated_schema, has_variants};
use super::{SPARK_SCHEMA_KEY, intervals};
use crate::format::{Encoder, FileWriter, Output};
use crate::hadoop::refuse_encryption;
use crate::legacy_calendar::SPARK_VERSION_KEY;
use crate::options::parquet_write;

/// The properties of every Parquet file. Without a Spark version in the metadata, Spark assumes the hybrid calendar for
/// dates before 1582 and timestamps before 1900, and refuses them.
///
/// Floating-point columns have no statistics: Parquet's leave out NaN, which Spark sorts above every number, so readers
/// would skip matching rows.
pub fn parquet_properties(schema: &Schema) -> Result<WriterPropertiesBuilder, SparkError> {
    let properties = WriterProperties::builder().set_key_value_metadata(Some(vec![spark_version()]));
    let stored = ArrowSchemaConverter::new().convert(schema).map_err(|e| parquet_failed(&e))?;
    let floats = stored.columns().iter().filter(|column| matches!(column.physical_type(), Type::FLOAT | Type::DOUBLE));
    Ok(floats.fold(properties, |properties, column| {
        properties.set_column_statistics_enabled(column.path().clone(), EnabledStatistics::None)
    }))
}

fn spark_version() -> KeyValue {
    KeyValue::new(SPARK_VERSION_KEY.to_owned(), "3.5.0".to_owned())
}

/// Parquet's compression by Spark's name, and its part of the file extension.
pub fn parquet_compression(name: Option<&str>) -> Result<(ParquetCompression, &'static str), SparkError> {
    Ok(match name.map(str::to_ascii_lowercase).as_deref() {
        None | Some("snappy") => (ParquetCompression::SNAPPY, ".snappy"),
        Some("zstd") => (ParquetCompression::ZSTD(parquet::basic::ZstdLevel::default()), ".zstd"),
        Some("gzip") => (ParquetCompression::GZIP(parquet::basic::GzipLevel::default()), ".gz"),
        Some("brotli") => (ParquetCompression::BROTLI(parquet::basic::BrotliLevel::default()), ".br"),
        Some("lz4") => (ParquetCompression::LZ4, ".lz4hadoop"),
        Some("lz4_raw" | "lz4raw") => (ParquetCompression::LZ4_RAW, ".lz4raw"),
        Some("none" | "uncompressed") => (ParquetCompression::UNCOMPRESSED, ""),
        Some(other) => {
            return Err(SparkError::illegal_argument(format!(
                "Codec [{other}] is not available. Available codecs are brotli, uncompressed, lzo, snappy, none, zstd, lz4, gzip, lz4_raw."
            )));
        }
    })
}

/// Whether timestamps are written with the precision of milliseconds.
pub fn writes_millis(conf: &Conf) -> bool {
    conf.value(settings::PARQUET_TIMESTAMP_TYPE) == "TIMESTAMP_MILLIS"
}

/// Rounds every TIMESTAMP down to milliseconds, at any depth. As in Spark, TIMESTAMP_NTZ keeps its precision.
pub fn truncated_to_millis(batch: &RecordBatch) -> Result<RecordBatch, SparkError> {
    fn truncated(data: &ArrayData) -> Result<ArrayData, ArrowError> {
        if let ArrowType::Timestamp(TimeUnit::Microsecond, Some(zone)) = data.data_type() {
            let times = TimestampMicrosecondArray::from(data.clone());
            let times: TimestampMicrosecondArray = times.unary(|us| us.saturating_sub(us.rem_euclid(1000)));
            return Ok(times.with_timezone(Arc::clone(zone)).into_data());
        }
        let children = data.child_data().iter().map(truncated).collect::<Result<_, _>>()?;
        data.clone().into_builder().child_data(children).build()
    }

    let rows = truncated(&StructArray::from(batch.clone()).into_data())?;
    Ok(StructArray::from(rows).into())
}

fn parquet_failed(error: &ParquetError) -> SparkError {
    SparkError::plain(Exception::Spark, error.to_string())
}

pub(super) struct ParquetEncoder {
    options: ArrowWriterOptions,
    compression_extension: &'static str,
    has_intervals: bool,
    writes_millis: bool,
}

impl ParquetEncoder {
    pub(super) fn new(conf: &Conf, options: &Options, columns: &StructType) -> Result<Self, SparkError> {
        options.check("writing parquet", parquet_write::TABLE)?;
        refuse_encryption(conf, options)?;
        let setting = conf.given(settings::PARQUET_CODEC);
        let (compression, compression_extension) =
            parquet_compression(options.value(parquet_write::COMPRESSION).or(setting.as_deref()))?;

        let plain = columns.without_collations();
        let schema = types::arrow_schema(&plain)?;
        let has_intervals = schema.fields().iter().any(|field| has_ansi_interval(field.data_type()));
        let mut properties = parquet_properties(&schema)?.set_compression(compression);
        let has_attributes =
            columns.fields.iter().any(|field| field.metadata.contains_key(andiron_values::linalg::ATTRIBUTES_KEY));
        let has_refinement = columns.fields.iter().any(|field| field.data_type.has_refinement());
        if has_refinement || has_attributes || has_intervals || plain != *columns || has_variants(&schema) {
            let stored = KeyValue::new(SPARK_SCHEMA_KEY.to_owned(), to_json(&DataType::Struct(columns.clone())));
            properties = properties.set_key_value_metadata(Some(vec![spark_version(), stored]));
        }
        let options = ArrowWriterOptions::new().with_properties(properties.build()).with_skip_arrow_metadata(true);
        Ok(Self { options, compression_extension, has_intervals, writes_millis: writes_millis(conf) })
    }
}

impl Encoder for ParquetEncoder {
    fn extension(&self) -> String {
        format!("{}.parquet", self.compression_extension)
    }

    fn create(&self, output: Output, schema: &SchemaRef) -> Result<Box<dyn FileWriter>, SparkError> {
        let mut options = self.options.clone();
        let schema = if self.has_intervals {
            &intervals::stored(&RecordBatch::new_empty(Arc::clone(schema)))?.schema()
        } else {
            schema
        };
        if has_variants(schema) {
            options = options.with_parquet_schema(annotated_schema(schema).map_err(|e| parquet_failed(&e))?);
        }
        let writer = ArrowWriter::try_new_with_options(output, Arc::clone(schema), options);
        Ok(Box::new(ParquetWriter {
            writer: writer.map_err(|e| parquet_failed(&e))?,
            buffered_bytes: 0,
            has_intervals: self.has_intervals,
            writes_millis: self.writes_millis,
        }))
    }
}

struct ParquetWriter {
    writer: ArrowWriter<Output>,
    buffered_bytes: usize,
    has_intervals: bool,
    writes_millis: bool,
}

impl FileWriter for ParquetWriter {
    fn write(&mut self, batch: &RecordBatch) -> Result<(), SparkError> {
        let batch = if self.has_intervals { &intervals::stored(batch)? } else { batch };
        let truncated = self.writes_millis.then(|| truncated_to_millis(batch)).transpose()?;
        self.writer.write(truncated.as_ref().unwrap_or(batch)).map_err(|e| parquet_failed(&e))?;
        self.buffered_bytes = self.writer.memory_size();
        // A full row group of large rows would not fit into memory.
        if self.buffered_bytes > PARQUET_GROUP_BYTES_MAX { self.flush() } else { Ok(()) }
    }

    fn buffered_bytes(&self) -> usize {
        self.buffered_bytes
    }

    fn flush(&mut self) -> Result<(), SparkError> {
        self.buffered_bytes = 0;
        self.writer.flush().map_err(|e| parquet_failed(&e))
    }

    fn finish(self: Box<Self>) -> Result<(), SparkError> {
        self.writer.close().map(drop).map_err(|e| parquet_failed(&e))
    }
}
