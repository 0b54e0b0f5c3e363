//! Rows to a folder of files: one for each task, and one for each partition if the write is partitioned.

use std::collections::{BTreeSet, HashMap};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use andiron_execution::Resolved;
use andiron_execution::resolved::BatchStream;
use andiron_plan::spec::{SaveMode, StructType};
use andiron_store::Location;
use andiron_values::datetime::Zone;
use andiron_values::print::to_text;
use andiron_values::{Exception, Options, SparkError};
use arrow::array::{Array, RecordBatch, StringViewArray, UInt64Array};
use arrow::compute::take_record_batch;
use arrow::datatypes::{Schema, SchemaRef};
use futures::StreamExt;

use super::format::{Encoder, FileFormat, FileWriter};
use super::listing::check_names;
use super::partitions::{NULL_PARTITION, escaped};
use crate::connector::{ConnectorSession, DataWriter, Pending, SinkWrite, WriteInput, path_missing};

/// Writes rows of one schema into a folder, for batch writes and for the streaming sink.
#[derive(Clone)]
pub struct FolderWriter {
    folder: PathBuf,
    encoder: Arc<dyn Encoder>,
    /// The partition columns.
    partitions: Vec<usize>,
    schema: SchemaRef,
    zone: Zone,
}

/// A hidden folder for the files of one write until all are complete. It is removed when the write ends, fails or is cancelled.
struct Staging {
    folder: PathBuf,
    job: uuid::Uuid,
    target: FolderWriter,
}

impl DataWriter for Staging {
    /// The files, relative to the staging folder.
    type Message = Vec<String>;

    fn write(&self, partition: usize, rows: BatchStream) -> Pending<'_, Vec<String>> {
        Box::pin(write_part(partition, rows, self))
    }
}

impl Drop for Staging {
    fn drop(&mut self) {
        // Readers skip it if it stays.
        let _ = std::fs::remove_dir_all(&self.folder);
    }
}

impl FolderWriter {
    /// Checks columns and options; writes nothing.
    pub fn new(
        format: &dyn FileFormat,
        session: &dyn ConnectorSession,
        folder: PathBuf,
        rows: &Resolved,
        options: &Options,
        partition_by: &[String],
    ) -> Result<Self, SparkError> {
        let schema = rows.schema()?;
        check_names(schema.fields.iter().map(|field| field.name.as_str()), session.conf().case_sensitive())?;
        let partitions = partition_columns(session, &schema, partition_by)?;
        let own = schema.fields.iter().enumerate().filter(|(i, _)| !partitions.contains(i));
        let own = StructType { fields: own.map(|(_, field)| field.clone()).collect() };

        let zone = Zone::of_session(&session.conf().time_zone_name())?;
        let encoder = format.encoder(session.conf(), options, &own)?;
        Ok(Self { folder, encoder, partitions, schema: rows.arrow_schema(), zone })
    }

    /// Runs the relation and returns the new files, relative to the folder. If a task fails, no file appears in the folder.
    pub async fn write(&self, session: &dyn ConnectorSession, rows: &Resolved) -> Result<Vec<String>, SparkError> {
        let job = uuid::Uuid::new_v4();
        let staging =
            Arc::new(Staging { folder: self.folder.join(format!("_temporary-{job}")), job, target: self.clone() });
        tokio::fs::create_dir_all(&staging.folder).await?;

        let mut names = WriteInput::new(session, rows).await?.write(Arc::clone(&staging)).await?.concat();
        names.sort_unstable_by(|a, b| Path::new(a).cmp(Path::new(b)));

        let publish = |name: String| {
            let file = self.folder.join(&name);
            std::fs::create_dir_all(file.parent().unwrap_or(&self.folder))?;
            std::fs::rename(staging.folder.join(&name), &file)?;
            Ok(name)
        };
        names.into_iter().map(publish).collect()
    }
}

fn partition_columns(
    session: &dyn ConnectorSession,
    schema: &StructType,
    partition_by: &[String],
) -> Result<Vec<usize>, SparkError> {
    let mut partitions = Vec::new();
    for name in partition_by {
        let same = |field: &str| match session.conf().case_sensitive() {
            true => field == name,
            false => field.eq_ignore_ascii_case(name),
        };
        let Some(column) = schema.fields.iter().position(|field| same(&field.name)) else {
            return Err(SparkError::plain(
                Exception::Analysis,
                format!(
                    "Partition column `{name}` not found in schema {}.",
                    andiron_plan::types::catalog_string(&andiron_plan::spec::DataType::Struct(schema.clone()))
                ),
            ));
        };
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
    let path = request.options.get("path").ok_or_else(path_missing)?;
    let location = Location::parse(path, session.conf())?;
    let folder = location.require_local("files")?.to_owned();
    let writer = FolderWriter::new(format, session, folder.clone(), rows, &request.options, &request.partition_by)?;

    let mut old = Vec::new();
    if folder.exists() {
        match request.mode {
            SaveMode::ErrorIfExists => {
                return Err(SparkError::analysis(
                    "PATH_ALREADY_EXISTS",
                    "42K04",
                    format!(
                        "Path {location} already exists. Set mode as \"overwrite\" to overwrite the existing path."
                    ),
                )
                .with("outputPath", location.to_string()));
            }
            SaveMode::Ignore => return Ok(()),
            SaveMode::Overwrite if folder.is_file() => std::fs::remove_file(&folder)?,
            SaveMode::Overwrite => everything_below(&folder, &mut old)?,
            SaveMode::Append => {}
        }
    }

    let set = session.conf().get("spark.sql.sources.partitionOverwriteMode");
    let overwrite = request.options.get("partitionOverwriteMode").or(set.as_deref()).unwrap_or("static");
    let dynamic = overwrite.eq_ignore_ascii_case("dynamic") && !request.partition_by.is_empty();
    let files: Vec<PathBuf> = writer.write(session, rows).await?.iter().map(|name| folder.join(name)).collect();

    let written: BTreeSet<&Path> = files.iter().filter_map(|file| file.parent()).collect();
    for file in old {
        let parent = file.parent().unwrap_or(&folder);
        if !dynamic || written.contains(parent) {
            std::fs::remove_file(&file)?;
            remove_empty(parent, &folder);
        }
    }
    tokio::fs::write(folder.join("_SUCCESS"), b"").await?;
    Ok(())
}

/// Every file, hidden ones too: an overwrite leaves nothing.
fn everything_below(folder: &Path, found: &mut Vec<PathBuf>) -> Result<(), SparkError> {
    for entry in std::fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() && !path.is_symlink() { everything_below(&path, found)? } else { found.push(path) }
    }
    Ok(())
}

/// Removes a folder and those above it as long as they are empty.
fn remove_empty(folder: &Path, root: &Path) {
    let mut folder = folder;
    while folder != root && std::fs::remove_dir(folder).is_ok() {
        let Some(above) = folder.parent() else { return };
        folder = above;
    }
}

async fn write_part(part: usize, mut rows: BatchStream, staging: &Staging) -> Result<Vec<String>, SparkError> {
    let target = &staging.target;
    let name = format!("part-{part:05}-{}-c000{}", staging.job, target.encoder.extension());
    let own: Vec<usize> = (0..target.schema.fields().len()).filter(|i| !target.partitions.contains(i)).collect();
    let mut open: HashMap<String, Box<dyn FileWriter>> = HashMap::new();
    while let Some(batch) = rows.next().await {
        let batch = batch?;
        if batch.num_rows() == 0 {
            continue;
        }
        for (folder, rows) in split_by_partition(&batch, target)? {
            let rows = rows.project(&own)?;
            let file = match open.get_mut(&folder) {
                Some(file) => file,
                None => {
                    let place = staging.folder.join(&folder);
                    std::fs::create_dir_all(&place)?;
                    let file = target.encoder.create(&place.join(&name), &rows.schema())?;
                    open.entry(folder).or_insert(file)
                }
            };
            file.write(&rows)?;
        }
    }

    if open.is_empty() && part == 0 && target.partitions.is_empty() {
        // A folder without any file has no schema to be read back.
        let schema: Schema = target.schema.project(&own)?;
        open.insert(String::new(), target.encoder.create(&staging.folder.join(&name), &Arc::new(schema))?);
    }
    open.into_iter()
        .map(|(folder, file)| file.finish().map(|()| Path::new(&folder).join(&name).display().to_string()))
        .collect()
}

/// The rows of a batch by their folders, such as `k=1/name=x%3Ay`.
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
