//! Writes the Parquet files of a table with transactions: Delta or Iceberg. Files are built in memory, and get their
//! final names at once, because readers see only those that a commit names.

mod uncommitted;

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::hash::Hash;
use std::sync::Arc;

use andiron_connector_api::connector::WriteTask;
use andiron_operators::compact;
use andiron_values::limits::{DELTA_FILE_BYTES_TARGET, TABLE_ENCODED_TOGETHER_BYTES, TABLE_PARTITIONS_OPEN_MAX};
use andiron_values::{Exception, SparkError};
use arrow::array::RecordBatch;
use arrow::compute::concat_batches;
use arrow::datatypes::SchemaRef;
use futures::{StreamExt, TryStreamExt};
use parquet::arrow::ArrowWriter;
use parquet::arrow::arrow_writer::ArrowWriterOptions;
use parquet::errors::ParquetError;
use parquet::file::metadata::ParquetMetaData;
use parquet::file::properties::WriterPropertiesBuilder;

pub use self::uncommitted::{NewFiles, TableWriter, WorkerWriter, uncommitted};

/// How a table format divides rows into files, and names and describes these.
pub trait Layout: Sized + Send + Sync {
    type Partition: Clone + Eq + Hash + Send + Sync;
    /// What the format collects about the rows of a file, because the footer lacks it.
    type Stats: Send;
    /// A file as a commit names it.
    type File: Send;

    /// Whether rows of further partitions wait in memory while the most files are open. Otherwise these are finished,
    /// which needs less memory and gives more files.
    const HOLDS_ROWS: bool = false;

    fn files(&self) -> &Arc<NewFiles>;

    /// The size at which a file is finished.
    fn file_bytes_target(&self) -> usize {
        DELTA_FILE_BYTES_TARGET
    }

    /// The rows by partition, with the columns of the files. The size of a file is checked after each part.
    fn split(&self, batch: &RecordBatch) -> Result<Vec<(Self::Partition, RecordBatch)>, SparkError>;

    /// The columns, options and first statistics of a new file.
    fn open(&self) -> Result<(SchemaRef, ArrowWriterOptions, Self::Stats), SparkError>;

    fn observe(&self, stats: &mut Self::Stats, rows: &RecordBatch);

    /// Gives a file its name, relative to the root of [`Layout::files`].
    fn describe(&self, file: Encoded<'_, Self>) -> Result<(String, Self::File), SparkError>;
}

/// A complete file that is not stored yet.
pub struct Encoded<'a, L: Layout> {
    pub partition: L::Partition,
    pub stats: L::Stats,
    pub footer: &'a ParquetMetaData,
    pub size: u64,
}

/// The options of a table's data file.
pub fn writer_options(properties: WriterPropertiesBuilder) -> ArrowWriterOptions {
    let properties = properties.set_created_by(concat!("Andiron version ", env!("CARGO_PKG_VERSION")).to_owned());
    // An Arrow schema in the file would expose our internal view types to readers.
    ArrowWriterOptions::new().with_properties(properties.build()).with_skip_arrow_metadata(true)
}

struct OpenFile<L: Layout> {
    writer: ArrowWriter<Vec<u8>>,
    stats: L::Stats,
}

/// Rows that are not encoded yet, and the memory that they keep.
#[derive(Default)]
struct Waiting {
    rows: Vec<RecordBatch>,
    bytes: usize,
}

impl Waiting {
    fn push(&mut self, rows: RecordBatch) {
        self.bytes += rows.get_array_memory_size();
        self.rows.push(rows);
    }
}

/// The files that one task writes.
pub struct PartitionedWriter<L: Layout> {
    layout: L,
    task: WriteTask,
    pending: Waiting,
    open: HashMap<L::Partition, OpenFile<L>>,
    /// The rows of partitions without an open file.
    held: HashMap<L::Partition, Waiting>,
    finished: Vec<L::File>,
}

impl<L: Layout> PartitionedWriter<L> {
    pub fn new(layout: L, task: WriteTask) -> Self {
        let (open, held) = (HashMap::new(), HashMap::new());
        Self { layout, task, pending: Waiting::default(), open, held, finished: Vec::new() }
    }

    pub fn layout(&self) -> &L {
        &self.layout
    }

    /// Small batches are encoded together, because each would load the dictionaries of all columns into the CPU's cache.
    pub async fn write(&mut self, batch: &RecordBatch) -> Result<(), SparkError> {
        if batch.num_rows() == 0 {
            return Ok(());
        }
        if batch.get_array_memory_size() >= TABLE_ENCODED_TOGETHER_BYTES {
            self.encode_pending().await?;
        }
        self.pending.push(batch.clone());
        if self.pending.bytes >= TABLE_ENCODED_TOGETHER_BYTES { self.encode_pending().await } else { Ok(()) }
    }

    pub async fn finish(mut self) -> Result<Vec<L::File>, SparkError> {
        self.encode_pending().await?;
        let partitions = self.open.keys().chain(self.held.keys()).cloned().collect();
        self.finish_partitions(partitions).await?;
        Ok(self.finished)
    }

    async fn encode_pending(&mut self) -> Result<(), SparkError> {
        let Some(first) = self.pending.rows.first() else { return Ok(()) };
        let batch = concat_batches(first.schema_ref(), &self.pending.rows)?;
        self.pending = Waiting::default();

        for (partition, rows) in self.layout.split(&batch)? {
            let has_no_place = !self.open.contains_key(&partition) && self.open.len() >= TABLE_PARTITIONS_OPEN_MAX;
            if L::HOLDS_ROWS && (has_no_place || self.held.contains_key(&partition)) {
                self.held.entry(partition).or_default().push(compact(&rows)?);
                continue;
            }
            if has_no_place {
                self.finish_partitions(self.open.keys().cloned().collect()).await?;
            }
            self.encode(&partition, &rows).await?;
        }

        let open = self.open.iter().map(|(key, file)| (key, file.writer.bytes_written() + file.writer.memory_size()));
        let refused = self.task.reserve(open.chain(self.held.iter().map(|(key, held)| (key, held.bytes))));
        self.finish_partitions(refused).await
    }

    async fn encode(&mut self, partition: &L::Partition, rows: &RecordBatch) -> Result<(), SparkError> {
        let file = match self.open.entry(partition.clone()) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => {
                let (schema, options, stats) = self.layout.open()?;
                let writer = ArrowWriter::try_new_with_options(Vec::new(), schema, options).map_err(encoding_error)?;
                entry.insert(OpenFile { writer, stats })
            }
        };
        self.layout.observe(&mut file.stats, rows);
        file.writer.write(rows).map_err(encoding_error)?;
        if file.writer.bytes_written() + file.writer.in_progress_size() >= self.layout.file_bytes_target() {
            self.store(std::slice::from_ref(partition)).await?;
        }
        Ok(())
    }

    /// Writes all that is in memory of these partitions.
    async fn finish_partitions(&mut self, mut partitions: Vec<L::Partition>) -> Result<(), SparkError> {
        self.store(&partitions).await?;
        partitions.retain(|partition| self.held.contains_key(partition));
        for group in partitions.chunks(self.layout.files().concurrency()) {
            for partition in group {
                for rows in self.held.remove(partition).unwrap_or_default().rows {
                    self.encode(partition, &rows).await?;
                }
            }
            self.store(group).await?;
        }
        Ok(())
    }

    /// Stores the open files of these partitions.
    async fn store(&mut self, partitions: &[L::Partition]) -> Result<(), SparkError> {
        let files = partitions.iter().filter_map(|partition| self.open.remove_entry(partition));
        let stored: Vec<_> = files.map(|(partition, file)| file.store(partition, &self.layout)).collect();
        let stored = futures::stream::iter(stored).buffered(self.layout.files().concurrency());
        let stored: Vec<_> = stored.try_collect().await?;
        self.finished.extend(stored);
        Ok(())
    }
}

impl<L: Layout> OpenFile<L> {
    async fn store(self, partition: L::Partition, layout: &L) -> Result<L::File, SparkError> {
        let Self { mut writer, stats } = self;
        let footer = writer.finish().map_err(encoding_error)?;
        let bytes = std::mem::take(writer.inner_mut());
        let (name, file) = layout.describe(Encoded { partition, stats, footer: &footer, size: bytes.len() as u64 })?;
        layout.files().write(name, bytes).await?;
        Ok(file)
    }
}

pub fn encoding_error(error: ParquetError) -> SparkError {
    SparkError::plain(Exception::Spark, error.to_string())
}
