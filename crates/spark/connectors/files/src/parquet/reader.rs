//! Opens the files of a scan, each in its own store, and adapts their footers to the table.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use datafusion::common::{Result as DataFusionResult, internal_err};
use datafusion::datasource::listing::PartitionedFile;
use datafusion::datasource::physical_plan::ParquetFileReaderFactory;
use datafusion::datasource::physical_plan::parquet::DefaultParquetFileReaderFactory;
use datafusion::execution::cache::cache_manager::FileMetadataCache;
use datafusion::physical_plan::metrics::ExecutionPlanMetricsSet;
use futures::future::BoxFuture;
use object_store::{ObjectMeta, ObjectStore};
use parquet::arrow::arrow_reader::ArrowReaderOptions;
use parquet::arrow::async_reader::AsyncFileReader;
use parquet::errors::{ParquetError, Result};
use parquet::file::metadata::{PageIndexPolicy, ParquetMetaData};

use super::binary_text::BinaryText;
use super::field_ids::FieldIds;
use super::{footer, times};
use crate::legacy_calendar::RebaseModes;

#[derive(Clone)]
pub(super) struct ReaderFactory {
    pub(super) cache: Arc<FileMetadataCache>,
    pub(super) binary_text: Arc<BinaryText>,
    pub(super) ids: Option<Arc<FieldIds>>,
    pub(super) rebase: Option<RebaseModes>,
}

impl fmt::Debug for ReaderFactory {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("ReaderFactory")
    }
}

impl ParquetFileReaderFactory for ReaderFactory {
    fn create_reader(
        &self,
        partition: usize,
        file: PartitionedFile,
        _footer_bytes: Option<usize>,
        metrics: &ExecutionPlanMetricsSet,
    ) -> DataFusionResult<Box<dyn AsyncFileReader + Send>> {
        let Some(store) = file.extension::<Arc<dyn ObjectStore>>() else { return internal_err!("a file has no store") };
        let contents = DefaultParquetFileReaderFactory::new(Arc::clone(store));
        Ok(Box::new(Reader {
            scan: self.clone(),
            store: Arc::clone(store),
            file: file.object_meta.clone(),
            content: contents.create_reader(partition, file, None, metrics)?,
        }))
    }
}

struct Reader {
    scan: ReaderFactory,
    store: Arc<dyn ObjectStore>,
    file: ObjectMeta,
    content: Box<dyn AsyncFileReader + Send>,
}

impl AsyncFileReader for Reader {
    fn get_bytes(&mut self, range: Range<u64>) -> BoxFuture<'_, Result<Bytes>> {
        self.content.as_mut().get_bytes(range)
    }

    fn get_byte_ranges(&mut self, ranges: Vec<Range<u64>>) -> BoxFuture<'_, Result<Vec<Bytes>>> {
        self.content.as_mut().get_byte_ranges(ranges)
    }

    fn get_metadata<'a>(
        &'a mut self,
        options: Option<&'a ArrowReaderOptions>,
    ) -> BoxFuture<'a, Result<Arc<ParquetMetaData>>> {
        let page_index = options.map_or(PageIndexPolicy::Optional, ArrowReaderOptions::column_index_policy);
        Box::pin(async move {
            let footer = footer::cached(&*self.store, &self.file, &*self.scan.cache, page_index).await;
            let mut footer = footer.map_err(|error| {
                ParquetError::General(format!("Failed to fetch metadata for file {}: {error}", self.file.location))
            })?;
            if let Some(ids) = &self.scan.ids {
                footer = ids.rename(footer)?;
            }
            self.scan.binary_text.inspect(&footer);
            times::annotated(footer, self.scan.rebase)
        })
    }
}
