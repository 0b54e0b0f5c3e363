//! Writes rows to a folder: each task writes one file, or one for each partition folder if the write is partitioned.

mod markers;
mod replaced;
mod single_file;
mod staged;
mod workers;

use std::collections::{BTreeSet, HashMap};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use andiron_plan::spec::{SaveMode, StructType};
use andiron_planner::Resolved;
use andiron_planner::resolved::BatchStream;
use andiron_store::durable::io_error;
use andiron_store::local::{self, StagingDirectory};
use andiron_store::replacement::STAGING_PREFIX;
use andiron_store::{Location, REQUESTS_IN_FLIGHT_MAX, Remote, SUCCESS_MARKER, Store, blocking, catalog, exists};
use andiron_values::conf::Conf;
use andiron_values::datetime::Zone;
use andiron_values::options::location;
use andiron_values::print::to_text;
use andiron_values::{Exception, Options, SparkError};
use arrow::array::{Array, RecordBatch, StringViewArray, UInt64Array};
use arrow::compute::take_record_batch;
use arrow::datatypes::{Schema, SchemaRef};
use futures::{StreamExt, TryStreamExt};
use serde::{Deserialize, Serialize};

use self::markers::Markers;
use self::replaced::OldFiles;
pub use self::replaced::overwrites_dynamically;
pub use self::staged::StagedOverwrite;
use self::workers::{STAGED_OBJECT_BYTES_MAX, StagedObjects};
use super::format::{Encoder, FileFormat, FileWriter, Output};
use super::hadoop::marks_success;
use super::listing::check_names;
use super::spec::FormatSpec;
use super::upload::{Upload, Uploads};
use andiron_connector_api::connector::{
    ConnectorSession, DataWriter, Pending, SinkWrite, WriteInput, WriteTask, path_missing,
};
use andiron_connector_api::folders::{NULL_PARTITION, escaped};

/// Writes rows of one schema into a folder, for batch writes and for the streaming sink.
#[derive(Clone)]
pub struct FolderWriter {
    folder: Location,
    encoder: Arc<dyn Encoder>,
    format: Arc<FormatSpec>,
    /// The indices of the partition columns.
    partitions: Vec<usize>,
    schema: SchemaRef,
    zone: Zone,
    /// Whether its objects are copied to their final keys.
    is_staged: bool,
}

/// A complete file of a write.
#[derive(Debug, Serialize, Deserialize)]
pub struct WrittenFile {
    /// The path, relative to the folder.
    pub name: String,
    pub size: u64,
    /// A worker has written it below the staging directory.
    is_from_worker: bool,
}

/// One run of a [`FolderWriter`].
pub(super) struct Job {
    id: uuid::Uuid,
    target: FolderWriter,
    destination: Destination,
    markers: Arc<Markers>,
}

/// The location to which tasks write their files.
enum Destination {
    /// A local directory that is removed when the write ends, fails or is cancelled.
    Staging(Arc<StagingDirectory>),
    /// The folder itself, in an object store.
    Objects(Remote, Uploads),
    /// On a worker, the driver's staging directory.
    OfDriver(Location),
}

impl DataWriter for Job {
    type Message = Vec<WrittenFile>;

    fn write(&self, task: WriteTask, rows: BatchStream) -> Pending<'_, Vec<WrittenFile>> {
        Box::pin(async move {
            let mut files = write_partition(task, rows, self).await?;
            if let Destination::OfDriver(staging) = &self.destination {
                workers::hand_over(staging, &mut files).await?;
            }
            Ok(files)
        })
    }
}

impl Job {
    /// Writes all partitions and returns the files in the order of their paths.
    async fn run(self: Arc<Self>, rows: WriteInput) -> Result<Vec<WrittenFile>, SparkError> {
        let messages = rows.write(Arc::clone(&self)).await?;
        let mut files: Vec<_> = messages.into_iter().flatten().collect();
        files.sort_unstable_by(|a, b| Path::new(&a.name).cmp(Path::new(&b.name)));
        for subfolder in subfolders(&files) {
            self.markers.remove_above(subfolder).await?;
        }
        if let Destination::Objects(folder, uploads) = &self.destination {
            workers::publish(&folder.join(&staging_name(self.id)), folder, &files, uploads).await?;
        }
        Ok(files)
    }

    /// `number` tells the files of one partition and folder apart.
    async fn create(
        &self,
        folder: &str,
        partition: usize,
        number: usize,
        schema: &SchemaRef,
    ) -> Result<OpenFile, SparkError> {
        let file_name = format!("part-{partition:05}-{}-c{number:03}{}", self.id, self.target.encoder.extension());
        let name = Path::new(folder).join(file_name).display().to_string();
        let staged = |staging: &Path| {
            local::create_below(staging, &name)
                .map(|(file, path)| (Box::new(file) as Output, FileContent::Staged(path)))
        };
        let uploaded = |root: &Remote, uploads: &Uploads| {
            let (upload, buffer) = uploads.start(&root.join(&name));
            (Box::new(buffer) as Output, FileContent::Uploaded(upload))
        };
        let (output, content) = match &self.destination {
            Destination::Staging(staging) => staged(staging.path())?,
            Destination::Objects(root, uploads) => {
                self.markers.remove_above(Path::new(folder)).await?;
                uploaded(root, uploads)
            }
            Destination::OfDriver(Location::Local(staging)) => {
                staged(staging).map_err(|error| io_error("write to", staging, &error))?
            }
            Destination::OfDriver(Location::Remote(staging)) => uploaded(staging, &Uploads::without_rollback()),
        };
        Ok(OpenFile { name, writer: self.target.encoder.create(output, schema)?, content })
    }

    fn is_full(&self, file: &OpenFile) -> bool {
        self.target.is_staged
            && matches!(&file.content, FileContent::Uploaded(upload) if upload.sent_bytes >= STAGED_OBJECT_BYTES_MAX)
    }
}

/// The folders that have these files, relative to the folder of the write.
fn subfolders(files: &[WrittenFile]) -> BTreeSet<&Path> {
    files.iter().filter_map(|file| Path::new(&file.name).parent()).collect()
}

fn staging_name(job: uuid::Uuid) -> String {
    format!("{STAGING_PREFIX}{job}")
}

struct OpenFile {
    name: String,
    writer: Box<dyn FileWriter>,
    content: FileContent,
}

enum FileContent {
    Staged(PathBuf),
    Uploaded(Upload),
}

impl OpenFile {
    async fn write(&mut self, rows: &RecordBatch) -> Result<(), SparkError> {
        self.writer.write(rows)?;
        self.send().await
    }

    async fn flush(&mut self) -> Result<(), SparkError> {
        self.writer.flush()?;
        self.send().await
    }

    async fn send(&mut self) -> Result<(), SparkError> {
        match &mut self.content {
            FileContent::Staged(_) => Ok(()),
            FileContent::Uploaded(upload) => upload.send_parts().await,
        }
    }

    async fn finish(self) -> Result<WrittenFile, SparkError> {
        self.writer.finish()?;
        let size = match self.content {
            FileContent::Staged(path) => local::metadata(&path)?.len(),
            FileContent::Uploaded(upload) => upload.finish().await?,
        };
        Ok(WrittenFile { name: self.name, size, is_from_worker: false })
    }
}

impl FolderWriter {
    /// Checks columns and options; writes nothing.
    pub fn new(
        format: &dyn FileFormat,
        session: &dyn ConnectorSession,
        folder: Location,
        rows: &Resolved,
        options: &Options,
        partition_by: &[String],
    ) -> Result<Self, SparkError> {
        let schema =
            if format.stores_udts() { rows.schema()? } else { rows.schema()?.without_udts().without_collations() };
        check_names(schema.fields.iter().map(|field| field.name.as_str()), session.conf().case_sensitive())?;

        let partitions = partition_columns(session, &schema, partition_by)?;
        let data_columns = schema.fields.iter().enumerate().filter(|(i, _)| !partitions.contains(i));
        let data_columns = StructType { fields: data_columns.map(|(_, field)| field.clone()).collect() };

        let zone = Zone::of_session(&session.conf().time_zone_name())?;
        let encoder = format.encoder(session.conf(), options, &data_columns)?;
        let format = Arc::new(FormatSpec::new(format, session.conf(), options, data_columns));
        Ok(Self { folder, encoder, format, partitions, schema: rows.arrow_schema(), zone, is_staged: false })
    }

    /// Writes the rows and returns the new files. If a task fails, no file appears in a local folder, and those that
    /// have appeared in an object store are deleted.
    pub async fn write(&self, rows: WriteInput) -> Result<Vec<WrittenFile>, SparkError> {
        self.write_over(rows, Markers::default(), &mut OldFiles::default()).await
    }

    /// Like [`FolderWriter::write`], and removes the markers above the new files before these appear. So it does with the
    /// `old` files and symbolic links that are in the place of a local subfolder.
    async fn write_over(
        &self,
        rows: WriteInput,
        markers: Markers,
        old: &mut OldFiles,
    ) -> Result<Vec<WrittenFile>, SparkError> {
        let id = uuid::Uuid::new_v4();
        let markers = Arc::new(markers);
        let job = |destination| Arc::new(Job { id, target: self.clone(), destination, markers: Arc::clone(&markers) });
        let folder = match &self.folder {
            Location::Local(folder) => folder,
            Location::Remote(folder) => {
                let (uploads, rollback) = Uploads::new(folder.client());
                let staged = StagedObjects(rows.is_distributed().then(|| folder.join(&staging_name(id))));
                let files = job(Destination::Objects(folder.clone(), uploads)).run(rows).await;
                staged.remove().await;
                if files.is_ok() {
                    rollback.commit();
                } else if rollback.run().await {
                    markers.restore().await;
                }
                return files;
            }
        };

        let staging = Arc::new(StagingDirectory::create(folder, &staging_name(id)).await?);
        let files = job(Destination::Staging(Arc::clone(&staging))).run(rows).await?;
        Store::new(self.folder.clone()).delete(old.take_obstacles(&subfolders(&files))).await?;
        for file in &files {
            staging.publish(&file.name)?;
        }
        Ok(files)
    }
}

fn partition_columns(
    session: &dyn ConnectorSession,
    schema: &StructType,
    partition_by: &[String],
) -> Result<Vec<usize>, SparkError> {
    let mut partitions = Vec::new();
    for name in partition_by {
        let matches = |field: &str| {
            if session.conf().case_sensitive() { field == name } else { field.eq_ignore_ascii_case(name) }
        };
        let Some(column) = schema.fields.iter().position(|field| matches(&field.name)) else {
            return Err(SparkError::plain(
                Exception::Analysis,
                format!(
                    "Partition column `{name}` not found in schema {}.",
                    andiron_plan::types::catalog_string(&andiron_plan::spec::DataType::Struct(schema.clone()))
                ),
            ));
        };
        if schema.fields[column].data_type == andiron_plan::spec::DataType::Variant {
            let message = "Cannot use \"VARIANT\" for partition column.";
            return Err(SparkError::analysis("INVALID_PARTITION_COLUMN_DATA_TYPE", "0A000", message));
        }
        partitions.push(column);
    }

    if !partitions.is_empty() && partitions.len() == schema.fields.len() {
        return Err(SparkError::analysis(
            "ALL_PARTITION_COLUMNS_NOT_ALLOWED",
            "KD005",
            "Cannot use all columns for partition columns.",
        ));
    }
    Ok(partitions)
}

/// Writes rows as files of a format.
pub async fn write(
    format: &dyn FileFormat,
    session: &dyn ConnectorSession,
    rows: &Resolved,
    request: &SinkWrite,
) -> Result<(), SparkError> {
    let location = folder_of(session.conf(), request)?;
    let writer = FolderWriter::new(format, session, location.clone(), rows, &request.options, &request.partition_by)?;
    let writer = FolderWriter { is_staged: request.table.is_staged, ..writer };

    let is_new_only = matches!(request.mode, SaveMode::ErrorIfExists | SaveMode::Ignore);
    if is_new_only && exists(&location).await? {
        if request.mode == SaveMode::Ignore {
            return Ok(());
        }
        let message =
            format!("Path {location} already exists. Set mode as \"overwrite\" to overwrite the existing path.");
        return Err(
            SparkError::analysis("PATH_ALREADY_EXISTS", "42K04", message).with("outputPath", location.to_string())
        );
    }

    // A staged write always needs its marker, and an append keeps that of an earlier write.
    let is_marked = request.table.is_staged
        || marks_success(session.conf(), &request.options)
        || request.mode == SaveMode::Append && catalog::is_file(&location.join(SUCCESS_MARKER)).await?;
    let input = WriteInput::new(session, rows).await?;
    if request.mode == SaveMode::Overwrite
        && let Some(file) = single_file::at(&location)
    {
        return single_file::overwrite(file, writer, input, is_marked).await;
    }

    let folder = Store::new(location);
    let mut old = match request.mode {
        SaveMode::Overwrite => OldFiles::list(&folder, session.conf(), request).await?,
        _ => OldFiles::default(),
    };
    let markers = if request.mode == SaveMode::Append {
        Markers::of_append(&folder)
    } else {
        Markers::among(&folder, &old.files)
    };
    let files = writer.write_over(input, markers, &mut old).await?;
    complete(&folder, old.replaced_by(&subfolders(&files)), is_marked).await
}

fn folder_of(conf: &Conf, request: &SinkWrite) -> Result<Location, SparkError> {
    let path = request.options.value(location::PATH).ok_or_else(path_missing)?;
    Location::check_options(path, &request.options, "files")?;
    Location::parse(path, conf)
}

/// Deletes the replaced files, and may mark the folder as complete.
async fn complete(folder: &Store, replaced: Vec<PathBuf>, is_marked: bool) -> Result<(), SparkError> {
    folder.delete(replaced.clone()).await?;
    let root = match folder.root().clone() {
        Location::Local(root) => root,
        remote if is_marked => return catalog::replace(&remote.join(SUCCESS_MARKER), Vec::new()).await,
        Location::Remote(_) => return Ok(()),
    };
    blocking(move || {
        replaced.iter().for_each(|file| local::remove_empty_parents(&root.join(file), &root));
        if is_marked {
            local::write(&root.join(SUCCESS_MARKER), b"")?;
        }
        Ok(())
    })
    .await
}

async fn write_partition(task: WriteTask, mut rows: BatchStream, job: &Job) -> Result<Vec<WrittenFile>, SparkError> {
    let target = &job.target;
    let partition = task.partition;
    let data_columns: Vec<usize> =
        (0..target.schema.fields().len()).filter(|i| !target.partitions.contains(i)).collect();

    let mut finished = Vec::new();
    let mut open: HashMap<String, OpenFile> = HashMap::new();
    while let Some(batch) = rows.next().await {
        let batch = batch?;
        if batch.num_rows() == 0 {
            continue;
        }

        for (folder, rows) in split_by_partition(&batch, target)? {
            let rows = rows.project(&data_columns)?;
            if open.get(&folder).is_some_and(|file| job.is_full(file))
                && let Some(file) = open.remove(&folder)
            {
                finished.push(file.finish().await?);
            }
            let file = match open.get_mut(&folder) {
                Some(file) => file,
                None => {
                    let file = job.create(&folder, partition, finished.len(), &rows.schema()).await?;
                    open.entry(folder).or_insert(file)
                }
            };
            file.write(&rows).await?;
        }
        for folder in task.reserve(open.iter().map(|(folder, file)| (folder, file.writer.buffered_bytes()))) {
            if let Some(file) = open.get_mut(&folder) {
                file.flush().await?;
            }
        }
    }

    if open.is_empty() && partition == 0 && target.partitions.is_empty() {
        // A folder without any file has no schema to be read back.
        let schema: Schema = target.schema.project(&data_columns)?;
        open.insert(String::new(), job.create("", partition, 0, &Arc::new(schema)).await?);
    }

    let files: Vec<_> = open.into_values().map(OpenFile::finish).collect();
    finished
        .extend(futures::stream::iter(files).buffer_unordered(REQUESTS_IN_FLIGHT_MAX).try_collect::<Vec<_>>().await?);
    Ok(finished)
}

/// Groups the rows of a batch by their folders, such as `k=1/name=x%3Ay`.
fn split_by_partition(batch: &RecordBatch, target: &FolderWriter) -> Result<Vec<(String, RecordBatch)>, SparkError> {
    if target.partitions.is_empty() {
        return Ok(vec![(String::new(), batch.clone())]);
    }

    let columns = target.partitions.iter().map(|column| {
        let name = escaped(target.schema.field(*column).name());
        Ok((name, to_text(batch.column(*column), target.zone)?))
    });
    let columns = columns.collect::<Result<Vec<(String, StringViewArray)>, SparkError>>()?;

    let mut order = Vec::new();
    let mut rows_of: HashMap<String, Vec<u64>> = HashMap::new();
    for row in 0..batch.num_rows() {
        let folders = columns.iter().map(|(name, values)| {
            let value = if values.is_null(row) { "" } else { values.value(row) };
            if value.is_empty() { format!("{name}={NULL_PARTITION}") } else { format!("{name}={}", escaped(value)) }
        });
        let folder = folders.collect::<Vec<_>>().join("/");
        let rows = rows_of.entry(folder).or_insert_with_key(|folder| {
            order.push(folder.clone());
            Vec::new()
        });
        rows.push(row as u64);
    }

    order
        .into_iter()
        .map(|folder| {
            let rows = UInt64Array::from(rows_of.remove(&folder).unwrap_or_default());
            Ok((folder, take_record_batch(batch, &rows)?))
        })
        .collect()
}
