//! Skips missing and corrupt files in a scan of Parquet. DataFusion's `OnError::Skip` would hide every other error too.

use std::error::Error;
use std::sync::Arc;
use std::{fmt, io};

use andiron_codecs::file_errors::marked;
use andiron_values::SparkError;
use arrow::error::ArrowError;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{DataFusionError, Result, internal_err};
use datafusion::config::ConfigOptions;
use datafusion::datasource::listing::PartitionedFile;
use datafusion::datasource::physical_plan::{
    FileGroup, FileOpenFuture, FileOpener, FileScanConfig, FileSource, FileStreamBuilder,
};
use datafusion::datasource::table_schema::TableSchema;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::projection::ProjectionExprs;
use datafusion::physical_plan::DisplayFormatType;
use datafusion::physical_plan::filter_pushdown::FilterPushdownPropagation;
use datafusion::physical_plan::metrics::ExecutionPlanMetricsSet;
use futures::{FutureExt as _, StreamExt as _};
use object_store::{ObjectMeta, ObjectStore, ObjectStoreExt as _};
use parquet::errors::ParquetError;

use crate::IgnoredFiles;

/// Returns the error of reading a file, unless the file is skipped.
pub(super) async fn skip(
    ignored: IgnoredFiles,
    store: &dyn ObjectStore,
    file: &ObjectMeta,
    error: DataFusionError,
) -> Result<()> {
    if ignored == IgnoredFiles::default() {
        return Err(error);
    }
    // The reader keeps only the text of some errors of the store, so the store is asked whether it has the file.
    let causes = || std::iter::successors(Some(&error as &(dyn Error + 'static)), |&error| error.source());
    let is_of_reader = causes()
        .any(|cause| cause.is::<ParquetError>() || matches!(cause.downcast_ref(), Some(ArrowError::ParquetError(_))));
    let is_of_store = causes().any(<dyn Error>::is::<object_store::Error>);
    let kind = match store.get_range(&file.location, 0..1).await {
        Err(object_store::Error::NotFound { .. }) if is_of_reader || is_of_store => io::ErrorKind::NotFound,
        Ok(_) if is_of_reader && !is_of_store => io::ErrorKind::InvalidData,
        _ => return Err(error),
    };
    let error = marked(error.into(), file.location.as_ref(), &kind.into());
    ignored.skip::<()>(Err(error)).map(drop).map_err(SparkError::into_datafusion)
}

/// A source that reads each file in a scan of its own, which a skipped error ends.
pub(super) struct Skipping {
    inner: Arc<dyn FileSource>,
    ignored: IgnoredFiles,
}

impl Skipping {
    pub(super) fn wrap(inner: Arc<dyn FileSource>, ignored: IgnoredFiles) -> Arc<dyn FileSource> {
        if ignored == IgnoredFiles::default() { inner } else { Arc::new(Self { inner, ignored }) }
    }

    /// The same scan with the inner source, if it skips files.
    pub(super) fn unwrap(scan: &FileScanConfig) -> Option<(FileScanConfig, IgnoredFiles)> {
        let (Self { inner, ignored }, mut plain) = (scan.file_source.downcast_ref()?, scan.clone());
        plain.file_source = Arc::clone(inner);
        Some((plain, *ignored))
    }
}

impl FileSource for Skipping {
    fn create_file_opener(
        &self,
        store: Arc<dyn ObjectStore>,
        scan: &FileScanConfig,
        partition: usize,
    ) -> Result<Arc<dyn FileOpener>> {
        let mut scan = scan.clone();
        (scan.file_source, scan.file_groups) = (Arc::clone(&self.inner), Vec::new());
        Ok(Arc::new(Opener { scan, store, partition, ignored: self.ignored }))
    }

    fn table_schema(&self) -> &TableSchema {
        self.inner.table_schema()
    }

    fn with_batch_size(&self, batch_size: usize) -> Arc<dyn FileSource> {
        Self::wrap(self.inner.with_batch_size(batch_size), self.ignored)
    }

    fn filter(&self) -> Option<Arc<dyn PhysicalExpr>> {
        self.inner.filter()
    }

    fn projection(&self) -> Option<&ProjectionExprs> {
        self.inner.projection()
    }

    fn metrics(&self) -> &ExecutionPlanMetricsSet {
        self.inner.metrics()
    }

    fn file_type(&self) -> &str {
        self.inner.file_type()
    }

    fn fmt_extra(&self, format: DisplayFormatType, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.fmt_extra(format, formatter)
    }

    fn try_pushdown_filters(
        &self,
        filters: Vec<Arc<dyn PhysicalExpr>>,
        config: &ConfigOptions,
    ) -> Result<FilterPushdownPropagation<Arc<dyn FileSource>>> {
        let mut pushed = self.inner.try_pushdown_filters(filters, config)?;
        pushed.updated_node = pushed.updated_node.map(|inner| Self::wrap(inner, self.ignored));
        Ok(pushed)
    }

    fn try_pushdown_projection(&self, projection: &ProjectionExprs) -> Result<Option<Arc<dyn FileSource>>> {
        Ok(self.inner.try_pushdown_projection(projection)?.map(|inner| Self::wrap(inner, self.ignored)))
    }

    fn apply_expressions(
        &self,
        visit: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        self.inner.apply_expressions(visit)
    }
}

struct Opener {
    /// Has the inner source, and no files.
    scan: FileScanConfig,
    store: Arc<dyn ObjectStore>,
    partition: usize,
    ignored: IgnoredFiles,
}

impl FileOpener for Opener {
    fn open(&self, file: PartitionedFile) -> Result<FileOpenFuture> {
        let Some(store) = file.extension::<Arc<dyn ObjectStore>>() else { return internal_err!("a file has no store") };
        let (origin, ignored) = (Arc::new((Arc::clone(store), file.object_meta.clone())), self.ignored);

        let mut scan = self.scan.clone();
        scan.file_groups = vec![FileGroup::new(vec![file])];
        let reader = scan.file_source.create_morselizer(Arc::clone(&self.store), &scan, self.partition)?;
        // The outer stream counts the rows.
        let metrics = ExecutionPlanMetricsSet::new();
        let batches =
            FileStreamBuilder::new(&scan).with_partition(0).with_morselizer(reader).with_metrics(&metrics).build()?;

        // The inner stream ends with its first error.
        let batches = batches.filter_map(move |batch| {
            let origin = Arc::clone(&origin);
            async move {
                match batch {
                    Ok(batch) => Some(Ok(batch)),
                    Err(error) => skip(ignored, &*origin.0, &origin.1, error).await.err().map(Err),
                }
            }
        });
        Ok(futures::future::ok(batches.boxed()).boxed())
    }
}
