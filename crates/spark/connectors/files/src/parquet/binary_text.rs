//! Notices binary columns that are read as strings. Workaround: DataFusion relabels their bytes as text without
//! validating them, before the adapter sees the file's schema, so only the footer shows which strings need a check.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use andiron_values::types::is_text;
use arrow::datatypes::SchemaRef;
use bytes::Bytes;
use datafusion::common::Result as DataFusionResult;
use datafusion::datasource::listing::PartitionedFile;
use datafusion::datasource::physical_plan::ParquetFileReaderFactory;
use datafusion::physical_plan::metrics::ExecutionPlanMetricsSet;
use futures::future::BoxFuture;
use parquet::arrow::arrow_reader::ArrowReaderOptions;
use parquet::arrow::async_reader::AsyncFileReader;
use parquet::basic::{ConvertedType, Type};
use parquet::errors::Result as ParquetResult;
use parquet::file::metadata::ParquetMetaData;

use super::field_ids::FieldIds;
use super::null_counts::without_incomplete_statistics;

/// Whether a scan has opened a file with a binary column where the table has a string.
#[derive(Debug)]
pub(super) struct BinaryText {
    table: SchemaRef,
    is_found: AtomicBool,
}

impl BinaryText {
    pub(super) fn new(table: SchemaRef) -> Self {
        Self { table, is_found: AtomicBool::new(false) }
    }

    pub(super) fn is_found(&self) -> bool {
        self.is_found.load(Ordering::Relaxed)
    }

    fn inspect(&self, footer: &ParquetMetaData) {
        let is_string = |name: &str| self.table.field_with_name(name).is_ok_and(|field| is_text(field.data_type()));
        let is_found = footer.file_metadata().schema_descr().columns().iter().any(|column| {
            let is_binary =
                column.physical_type() == Type::BYTE_ARRAY && column.converted_type() != ConvertedType::UTF8;
            is_binary && matches!(column.path().parts(), [name] if is_string(name))
        });
        self.is_found.fetch_or(is_found, Ordering::Relaxed);
    }
}

/// A reader of files, or a factory of them, that inspects each footer, after it has renamed the fields by their ids.
#[derive(Debug)]
pub(super) struct Inspecting<T> {
    pub(super) inner: T,
    pub(super) binary_text: Arc<BinaryText>,
    pub(super) ids: Option<Arc<FieldIds>>,
}

impl<T: ParquetFileReaderFactory> ParquetFileReaderFactory for Inspecting<T> {
    fn create_reader(
        &self,
        partition: usize,
        file: PartitionedFile,
        footer_bytes: Option<usize>,
        metrics: &ExecutionPlanMetricsSet,
    ) -> DataFusionResult<Box<dyn AsyncFileReader + Send>> {
        let inner = self.inner.create_reader(partition, file, footer_bytes, metrics)?;
        Ok(Box::new(Inspecting { inner, binary_text: Arc::clone(&self.binary_text), ids: self.ids.clone() }))
    }
}

impl AsyncFileReader for Inspecting<Box<dyn AsyncFileReader + Send>> {
    fn get_bytes(&mut self, range: Range<u64>) -> BoxFuture<'_, ParquetResult<Bytes>> {
        self.inner.as_mut().get_bytes(range)
    }

    fn get_byte_ranges(&mut self, ranges: Vec<Range<u64>>) -> BoxFuture<'_, ParquetResult<Vec<Bytes>>> {
        self.inner.as_mut().get_byte_ranges(ranges)
    }

    fn get_metadata<'a>(
        &'a mut self,
        options: Option<&'a ArrowReaderOptions>,
    ) -> BoxFuture<'a, ParquetResult<Arc<ParquetMetaData>>> {
        Box::pin(async move {
            let mut footer = self.inner.as_mut().get_metadata(options).await?;
            if let Some(ids) = &self.ids {
                footer = ids.rename(footer)?;
            }
            self.binary_text.inspect(&footer);
            without_incomplete_statistics(footer)
        })
    }
}
