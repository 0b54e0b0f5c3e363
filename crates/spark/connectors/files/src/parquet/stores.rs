//! Gives DataFusion's Parquet reader the store of each file. One scan may read several buckets, and no client is
//! registered in the runtime, where other sessions would find it.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use andiron_store::Location;
use chrono::DateTime;
use datafusion::common::{Result as DataFusionResult, internal_err};
use datafusion::datasource::listing::PartitionedFile;
use datafusion::datasource::physical_plan::ParquetFileReaderFactory;
use datafusion::datasource::physical_plan::parquet::CachedParquetFileReaderFactory;
use datafusion::datasource::physical_plan::parquet::metadata::DFParquetMetadata;
use datafusion::execution::cache::cache_manager::FileMetadataCache;
use datafusion::execution::object_store::ObjectStoreUrl;
use datafusion::execution::runtime_env::RuntimeEnv;
use datafusion::physical_plan::metrics::ExecutionPlanMetricsSet;
use object_store::path::Path as Key;
use object_store::{ObjectMeta, ObjectStore};
use parquet::arrow::async_reader::AsyncFileReader;
use parquet::file::metadata::{PageIndexPolicy, ParquetMetaData};

use crate::paths::FoundFile;

/// Most footers fit in one request of this size.
const FOOTER_BYTES: usize = 64 << 10;

pub(super) fn store_of(file: &Location, runtime: &RuntimeEnv) -> DataFusionResult<Arc<dyn ObjectStore>> {
    match file.remote() {
        Some(remote) => Ok(remote.client()),
        None => runtime.object_store(ObjectStoreUrl::local_filesystem()),
    }
}

fn key(file: &Location) -> DataFusionResult<Key> {
    Ok(match file {
        Location::Local(path) => Key::from_absolute_path(std::path::absolute(path)?)?,
        Location::Remote(remote) => remote.key().clone(),
    })
}

pub(super) fn object(file: &FoundFile) -> DataFusionResult<ObjectMeta> {
    let last_modified = match &file.location {
        Location::Local(_) => file.modified.into(),
        Location::Remote(remote) => {
            // Workaround: DataFusion caches footers by key, size and time. An object's time may be whole seconds, and
            // another bucket may have the same key, so a hash of the URL and the version stands in for the time.
            let mut hasher = DefaultHasher::new();
            (remote.to_string(), file.modified, &file.e_tag).hash(&mut hasher);
            DateTime::from_timestamp_nanos(hasher.finish() as i64)
        }
    };
    Ok(ObjectMeta { location: key(&file.location)?, last_modified, size: file.size, e_tag: None, version: None })
}

/// The footer of a file without its page index, through the cache in which the scan finds it.
pub(super) async fn footer(file: &FoundFile, runtime: &RuntimeEnv) -> DataFusionResult<Arc<ParquetMetaData>> {
    let (store, object) = (store_of(&file.location, runtime)?, object(file)?);
    DFParquetMetadata::new(&*store, &object)
        .with_file_metadata_cache(Some(runtime.cache_manager.get_file_metadata_cache()))
        .with_page_index_policy(Some(PageIndexPolicy::Skip))
        .with_metadata_size_hint(Some(FOOTER_BYTES))
        .fetch_metadata()
        .await
}

/// Drops the footer of a file that leaves its table. A stream that rewrites files would else fill the cache with them.
pub fn forget_footer(file: &Location, runtime: &RuntimeEnv) {
    if let Ok(key) = key(file) {
        runtime.cache_manager.get_file_metadata_cache().remove(&key);
    }
}

/// Opens each file in its own store, with the cache of footers.
pub(super) struct ReaderFactory(pub(super) Arc<FileMetadataCache>);

impl std::fmt::Debug for ReaderFactory {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("ReaderFactory")
    }
}

impl ParquetFileReaderFactory for ReaderFactory {
    fn create_reader(
        &self,
        partition: usize,
        file: PartitionedFile,
        footer_bytes: Option<usize>,
        metrics: &ExecutionPlanMetricsSet,
    ) -> DataFusionResult<Box<dyn AsyncFileReader + Send>> {
        let Some(store) = file.extension::<Arc<dyn ObjectStore>>() else { return internal_err!("a file has no store") };
        let factory = CachedParquetFileReaderFactory::new(Arc::clone(store), Arc::clone(&self.0));
        factory.create_reader(partition, file, footer_bytes, metrics)
    }
}
