//! Reads checkpoints for Delta's kernel. Its own reader takes an INT96 for nanoseconds, which overflow after the year 2262, and
//! fails at the parsed statistics of a column that has got another type since.
#![expect(deprecated, reason = "with `ParquetObjectReader` it sends the same requests as the kernel")]

use std::sync::Arc;

use andiron_files::parquet::{arrow_schema, footer};
use andiron_values::limits::TABLE_REQUESTS_CONCURRENT_MAX;
use chrono::DateTime;
use delta_kernel::engine::arrow_utils::{fixup_parquet_read, parquet_read_plan};
use delta_kernel::engine::parquet_row_group_skipping::ParquetRowGroupSkipping as _;
use delta_kernel::schema::SchemaRef;
use delta_kernel::{
    EngineData, FileDataReadResultIterator, FileMeta, FileSize, KernelResult, ParquetFooter, ParquetHandler,
    PredicateRef,
};
use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _};
use object_store::path::Path;
use object_store::{ObjectMeta, ObjectStoreExt as _};
use parquet::arrow::arrow_reader::{ArrowReaderMetadata, ArrowReaderOptions};
use parquet::arrow::async_reader::ParquetObjectReader;
use parquet::arrow::{ParquetRecordBatchStreamBuilder, ProjectionMask};
use parquet::errors::{ParquetError, Result};
use parquet::file::metadata::ParquetMetaData;
use parquet::schema::types::{SchemaDescriptor, Type, TypePtr};
use tokio::runtime::Handle;

use super::store::LogFileStore;

/// The groups of an `add` that have a field for each column of the table. No row depends on them.
const TYPED_GROUPS: [&str; 4] = ["minValues", "maxValues", "nullCount", "partitionValues_parsed"];

pub(super) struct CheckpointReader {
    pub(super) store: Arc<LogFileStore>,
    pub(super) runtime: Handle,
    pub(super) of_kernel: Arc<dyn ParquetHandler>,
}

impl ParquetHandler for CheckpointReader {
    fn read_parquet_files(
        &self,
        files: &[FileMeta],
        schema: SchemaRef,
        predicate: Option<PredicateRef>,
    ) -> KernelResult<FileDataReadResultIterator> {
        let read =
            |file: &FileMeta| read(Arc::clone(&self.store), file.clone(), Arc::clone(&schema), predicate.clone());
        let reads = futures::stream::iter(Vec::from_iter(files.iter().map(read)));
        let mut batches = reads.buffered(TABLE_REQUESTS_CONCURRENT_MAX).try_flatten().fuse().boxed();
        let runtime = self.runtime.clone();
        Ok(Box::new(std::iter::from_fn(move || runtime.block_on(batches.next()))))
    }

    fn write_parquet_file(&self, location: url::Url, data: FileDataReadResultIterator) -> KernelResult<FileSize> {
        self.of_kernel.write_parquet_file(location, data)
    }

    fn read_parquet_footer(&self, file: &FileMeta) -> KernelResult<ParquetFooter> {
        self.of_kernel.read_parquet_footer(file)
    }
}

/// The kernel asks for no row numbers in a log.
async fn read(
    store: Arc<LogFileStore>,
    file: FileMeta,
    wanted: SchemaRef,
    predicate: Option<PredicateRef>,
) -> KernelResult<BoxStream<'static, KernelResult<Box<dyn EngineData>>>> {
    let location = Path::from_url_path(file.location.path())?;
    let size = if file.size > 0 { file.size } else { store.head(&location).await?.size };
    let object = ObjectMeta { location, size, last_modified: DateTime::UNIX_EPOCH, e_tag: None, version: None };
    let stored = footer::read(&*store, &object).await.map_err(|error| ParquetError::External(error.into()))?;
    let input = ParquetObjectReader::new(store, object.location).with_file_size(size);
    let root = stored.file_metadata().schema_descr().root_schema_ptr();
    let mut metadata = with_root(&stored, Arc::clone(&root))?;
    let (order, columns) = parquet_read_plan(&wanted, &metadata).or_else(|_| {
        metadata = with_root(&stored, without_typed_groups(&root)?)?;
        parquet_read_plan(&wanted, &metadata)
    })?;

    let mut reader = ParquetRecordBatchStreamBuilder::new_with_metadata(input, metadata);
    if let Some(predicate) = predicate {
        reader = reader.with_row_group_filter(&predicate, None);
    }
    let batches = reader.with_projection(columns.unwrap_or_else(ProjectionMask::all)).build()?;
    Ok(batches
        .map(move |batch| {
            let actions = fixup_parquet_read(batch?, &order, None, Some(file.location.as_str()), Some(&wanted))?;
            Ok(Box::new(actions) as Box<dyn EngineData>)
        })
        .boxed())
}

fn with_root(stored: &ParquetMetaData, root: TypePtr) -> Result<ArrowReaderMetadata> {
    let footer = footer::with_schema(stored, Arc::new(SchemaDescriptor::new(root)), None);
    let options = ArrowReaderOptions::new().with_schema(Arc::new(arrow_schema(&footer)?));
    ArrowReaderMetadata::try_new(Arc::new(footer), options)
}

/// Gives those groups other names, so that the kernel takes them for null.
fn without_typed_groups(node: &TypePtr) -> Result<TypePtr> {
    let Type::GroupType { basic_info, fields } = &**node else { return Ok(Arc::clone(node)) };
    if TYPED_GROUPS.contains(&node.name()) && basic_info.has_repetition() {
        let name = format!("unread_{}", node.name());
        let group = Type::group_type_builder(&name).with_repetition(basic_info.repetition());
        return group.with_fields(fields.clone()).build().map(Arc::new);
    }
    let fields = fields.iter().map(without_typed_groups).collect::<Result<_>>()?;
    Ok(Arc::new(Type::GroupType { basic_info: basic_info.clone(), fields }))
}
