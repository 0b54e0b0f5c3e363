//! Writes data files. Each partition of the plan is encoded by its own task, here or on a worker.

mod arrangement;
mod columns;
mod keys;
mod metrics;
pub(crate) mod settings;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use andiron_connector_api::connector::{
    ConnectorSession, DataWriter, Pending, RepeatableWriter, WriteInput, WriteTask,
};
use andiron_files::parquet::forget_footer;
use andiron_files::table_files::{
    Encoded, Layout, NewFiles, PartitionedWriter, TableWriter, WorkerWriter, encoding_error, writer_options,
};
use andiron_iceberg_metadata::catalog::{CommitError, Table};
use andiron_iceberg_metadata::commit::Change;
use andiron_iceberg_metadata::manifest::DataFile;
use andiron_iceberg_metadata::metadata::TableMetadata;
use andiron_iceberg_metadata::ownership::mark_of_new_files;
use andiron_iceberg_metadata::partition::{Partition, PartitionSpec};
use andiron_iceberg_metadata::scan::ScanFile;
use andiron_iceberg_metadata::schema::{Schema, Type};
use andiron_iceberg_metadata::snapshot::Operation;
use andiron_operators::codec::{Decoder, Encoder};
use andiron_operators::used_bytes;
use andiron_planner::resolved::BatchStream;
use andiron_store::{Location, durable, local};
use andiron_values::{Options, SparkError};
use arrow::array::RecordBatch;
use arrow::datatypes::SchemaRef;
use datafusion::common::Result as DataFusionResult;
use futures::TryStreamExt as _;
use parquet::arrow::arrow_writer::ArrowWriterOptions;
use serde::{Deserialize, Serialize};

use self::keys::Key;
use self::metrics::{Floats, Modes};
use self::settings::{Encoding, Folders, Settings, check_published};
use crate::options::writing;
use crate::types;

/// The rows between two checks of a small file's size, as in Iceberg.
const ROWS_PER_CHECK: usize = 1000;

/// Writes rows with the engine's types of the current schema of `metadata`, which is the table's or a draft's. The files
/// are durable when it returns, and are removed if it fails or is cancelled.
pub(crate) async fn write(
    session: &dyn ConnectorSession,
    table: &Table,
    metadata: &TableMetadata,
    rows: WriteInput,
    options: &Options,
) -> Result<Vec<DataFile>, SparkError> {
    let settings = Settings { options, conf: session.conf(), metadata };
    settings.check()?;
    let mut target = Target::new(table, settings)?;
    let (rows, sort_order_id) = arrangement::arranged(rows, settings, &target.keys)?;
    target.sort_order_id = sort_order_id;

    table.io.check_write(&target.folders.root)?;
    let root = table.io.location_for_tasks(&target.folders.root).await?;
    let new_root = root.local().filter(|root| metadata.snapshots.is_empty() || !local::exists(root));
    let above = Vec::from_iter(new_root.iter().flat_map(|root| root.ancestors().map(ToOwned::to_owned)));
    let files = Uncommitted(Arc::new(NewFiles::new(root).with_deletion(target.deletes_files)));
    let written = rows.write(Arc::new(IcebergWriter::new(target, Arc::clone(&files.0))?)).await?;
    written.iter().flat_map(IcebergWriter::names).for_each(|name| files.0.record(name));

    let mut unsynced = files.0.unsynced();
    if !unsynced.is_empty() {
        unsynced.extend(above.into_iter().filter(|folder| !folder.as_os_str().is_empty()));
        durable::sync_all(unsynced).await?;
    }
    files.0.keep();
    Ok(written.into_iter().flatten().map(|(_, file)| file).collect())
}

/// Commits, and deletes the added files if that has surely failed.
pub(crate) async fn commit(table: &Table, change: &Change<'_>) -> Result<Table, SparkError> {
    let committed = match check_published(table.io.conf(), &table.metadata) {
        Err(error) if change.operation != Operation::Replace => Err(CommitError::Failed(error)),
        _ => change.commit(table).await,
    };
    if matches!(committed, Err(CommitError::Failed(_) | CommitError::Conflict(_))) {
        table.io.discard(&Vec::from_iter(change.added.iter().map(|file| file.path.clone()))).await;
    }
    Ok(committed?)
}

/// For files whose rows have been rewritten.
pub(crate) fn forget_footers(session: &dyn ConnectorSession, table: &Table, files: &[ScanFile]) {
    let runtime = session.context().runtime_env();
    files.iter().flat_map(|file| table.io.location(&file.data.file.path)).for_each(|it| forget_footer(&it, &runtime));
}

/// Removes the files that were not kept.
struct Uncommitted(Arc<NewFiles>);

impl Drop for Uncommitted {
    fn drop(&mut self) {
        self.0.discard();
    }
}

/// What a writer needs of a table's metadata.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Target {
    schema: Schema,
    spec: PartitionSpec,
    partition_types: Vec<Type>,
    /// One for each field of the spec.
    keys: Vec<Key>,
    sort_order_id: i32,
    folders: Folders,
    /// Stands for the table in the names of its files.
    mark: String,
    encoding: Encoding,
    modes: Modes,
    file_bytes: usize,
    /// Whether the catalog allows deleting the files of a failed write.
    deletes_files: bool,
}

impl Target {
    fn new(table: &Table, settings: Settings<'_>) -> Result<Self, SparkError> {
        let metadata = settings.metadata;
        let schema = settings.metadata.schema();
        let spec_id = settings.options.value(writing::OUTPUT_SPEC_ID)?.unwrap_or(metadata.default_spec_id.into());
        let spec = i32::try_from(spec_id).ok().and_then(|id| metadata.spec_by_id(id)).ok_or_else(|| {
            SparkError::illegal_argument(format!("Output spec id {spec_id} is not a valid spec id for table"))
        })?;
        let keys = spec.fields.iter().map(|field| Key::new(schema, field.source_id, &field.transform));
        let folders = Folders::of(metadata);
        Ok(Self {
            schema: schema.clone(),
            spec: spec.clone(),
            partition_types: metadata.partition_types(spec),
            keys: keys.collect::<Result<_, _>>()?,
            sort_order_id: 0,
            deletes_files: table.io.deletes(&folders.root),
            folders,
            mark: mark_of_new_files(table, metadata),
            encoding: Encoding::of(settings)?,
            modes: Modes::of(metadata)?,
            file_bytes: settings
                .number(writing::TARGET_FILE_SIZE_BYTES, "write.target-file-size-bytes")?
                .unwrap_or(512 << 20),
        })
    }
}

pub(crate) struct IcebergWriter {
    target: Target,
    files: Arc<NewFiles>,
    columns: SchemaRef,
    /// The types of the fields without children, by their ids.
    leaves: BTreeMap<i32, Type>,
    options: ArrowWriterOptions,
}

/// A file, and its path below the folder of data files.
type Written = (String, DataFile);

impl IcebergWriter {
    fn new(target: Target, files: Arc<NewFiles>) -> Result<Self, SparkError> {
        let fields = &target.schema.fields;
        if fields.is_empty() {
            return Err(SparkError::unsupported("writing an Iceberg table without columns"));
        }
        if let Some(field) = target.schema.all_fields().find(|field| field.field_type == Type::Unknown) {
            return Err(SparkError::unsupported(format!("writing Iceberg's type unknown, which {} has", field.name)));
        }
        let schema = columns::parquet_schema(fields).map_err(encoding_error)?;
        let properties = target.encoding.properties(&schema)?;
        let properties = properties.set_statistics_truncate_length(Some(target.modes.footer_bytes()));
        let options = writer_options(properties).with_parquet_schema(schema);

        let columns = columns::stored_rows(&RecordBatch::new_empty(types::to_arrow(&target.schema)?), fields)?.schema();
        let leaves = target.schema.all_fields().filter(|field| !field.field_type.is_nested());
        let leaves = leaves.map(|field| (field.id, field.field_type.clone())).collect();
        Ok(Self { leaves, target, files, columns, options })
    }
}

impl DataWriter for IcebergWriter {
    type Message = Vec<Written>;

    /// The same rows always report the same null.
    const FAILS_IN_ORDER: bool = true;

    fn write(&self, task: WriteTask, mut rows: BatchStream) -> Pending<'_, Vec<Written>> {
        Box::pin(async move {
            let prefix = format!("{0:05}-{0}-{1}{2}-0", task.partition, self.files.next_id(), self.target.mark);
            let mut files =
                PartitionedWriter::new(TaskFiles { writer: self, prefix, count: AtomicUsize::new(0) }, task);
            while let Some(rows) = rows.try_next().await? {
                files.write(&columns::stored_rows(&rows, &self.target.schema.fields)?).await?;
            }
            files.finish().await
        })
    }
}

impl TableWriter for IcebergWriter {
    fn files(&self) -> &NewFiles {
        &self.files
    }

    fn names(written: &Vec<Written>) -> Vec<String> {
        written.iter().map(|(name, _)| name.clone()).collect()
    }
}

/// Files have unique names, and a snapshot names only those of the attempt that has succeeded.
impl RepeatableWriter for IcebergWriter {
    type Spec = (Target, (Location, String));
    type OnWorker = WorkerWriter<Self>;

    fn encode(&self, encoder: &Encoder<'_>) -> DataFusionResult<Self::Spec> {
        Ok((self.target.clone(), self.files.for_worker(encoder)?))
    }

    fn decode((target, (root, tag)): Self::Spec, _: &Decoder<'_>) -> Result<Self::OnWorker, SparkError> {
        let files = NewFiles::with_tag(root, tag).with_deletion(target.deletes_files);
        Self::new(target, Arc::new(files)).map(WorkerWriter)
    }
}

/// The files of one task, which are numbered.
struct TaskFiles<'a> {
    writer: &'a IcebergWriter,
    prefix: String,
    count: AtomicUsize,
}

impl Layout for TaskFiles<'_> {
    type Partition = Partition;
    type Stats = Floats;
    type File = Written;

    const HOLDS_ROWS: bool = true;

    fn files(&self) -> &Arc<NewFiles> {
        &self.writer.files
    }

    fn file_bytes_target(&self) -> usize {
        self.writer.target.file_bytes
    }

    fn split(&self, rows: &RecordBatch) -> Result<Vec<(Partition, RecordBatch)>, SparkError> {
        let parts = keys::split(rows, &self.writer.target.keys)?;
        if used_bytes(rows) <= self.file_bytes_target() / 8 {
            return Ok(parts);
        }
        let slices = |(partition, rows): (Partition, RecordBatch)| {
            let starts = (0..rows.num_rows()).step_by(ROWS_PER_CHECK);
            starts.map(move |start| (partition.clone(), rows.slice(start, ROWS_PER_CHECK.min(rows.num_rows() - start))))
        };
        Ok(parts.into_iter().flat_map(slices).collect())
    }

    fn open(&self) -> Result<(SchemaRef, ArrowWriterOptions, Floats), SparkError> {
        Ok((Arc::clone(&self.writer.columns), self.writer.options.clone(), Floats::new()))
    }

    fn observe(&self, floats: &mut Floats, rows: &RecordBatch) {
        metrics::observe(floats, &self.writer.target.schema.fields, rows.columns());
    }

    fn describe(&self, file: Encoded<'_, Self>) -> Result<(String, Written), SparkError> {
        let target = &self.writer.target;
        let name = format!("{}-{:05}.parquet", self.prefix, self.count.fetch_add(1, Ordering::Relaxed) + 1);
        let name = target.folders.path(&target.spec.path(&file.partition, &target.partition_types), &name);
        let file = DataFile {
            path: format!("{}/{name}", target.folders.root),
            format: "PARQUET".to_owned(),
            spec_id: target.spec.spec_id,
            partition: file.partition,
            size: file.size,
            sort_order_id: Some(target.sort_order_id),
            ..metrics::of(file.footer, &self.writer.leaves, &target.modes, file.stats)
        };
        Ok((name.clone(), (name, file)))
    }
}
