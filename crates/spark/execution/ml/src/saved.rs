//! The folder of a saved stage: `metadata` has a line of JSON, and the others have Parquet files.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use andiron_store::{Listing, Store};
use andiron_values::{Exception, SparkError};
use arrow::array::{ArrayRef, RecordBatch, StructArray};
use bytes::Bytes;
use datafusion_execution::memory_pool::MemoryReservation;
use parquet::arrow::arrow_reader::ParquetRecordBatchReader;

use crate::limits::MEMORY_PER_DATA_BYTE;
use crate::params::Params;
use crate::value::{FromValue, OwnedVector, Value};

const METADATA: &str = "metadata";

pub(crate) struct Saved {
    store: Store,
    pub params: Params,
    pub metadata: Row,
    /// The rows of each file, by its key.
    tables: Vec<(String, Vec<ArrayRef>)>,
    pub memory: Arc<MemoryReservation>,
}

/// A row or a JSON object, with the file that its errors name.
pub(crate) struct Row {
    pub value: Value,
    file: Arc<str>,
    memory: Arc<MemoryReservation>,
}

fn damaged(file: &str, reason: impl std::fmt::Display) -> SparkError {
    SparkError::plain(Exception::Spark, format!("The saved model is damaged: {file}: {reason}"))
}

impl Row {
    pub fn damaged(&self, reason: impl std::fmt::Display) -> SparkError {
        damaged(&self.file, reason)
    }

    pub fn check(&self, holds: bool, reason: &str) -> Result<(), SparkError> {
        if holds { Ok(()) } else { Err(self.damaged(reason)) }
    }

    pub fn get<T: FromValue>(&self, name: &str) -> Result<T, SparkError> {
        self.value.field(name).ok_or_else(|| self.damaged(format_args!("`{name}` is missing or invalid")))
    }

    pub fn part(&self, name: &str) -> Result<Self, SparkError> {
        Ok(Self { value: self.get(name)?, file: Arc::clone(&self.file), memory: Arc::clone(&self.memory) })
    }

    /// A vector that may be made dense.
    pub fn vector(&self, name: &str) -> Result<OwnedVector, SparkError> {
        let vector: OwnedVector = self.get(name)?;
        self.reserve(vector.size).map(|()| vector)
    }

    /// Counts doubles that the model will hold, even if its file is sparse.
    pub fn reserve(&self, count: usize) -> Result<(), SparkError> {
        Ok(self.memory.try_grow(count.saturating_mul(size_of::<f64>()).min(isize::MAX as usize))?)
    }
}

impl Saved {
    /// Reads the metadata, which must be that of this class.
    pub async fn open(store: Store, class: &str, memory: MemoryReservation) -> Result<Self, SparkError> {
        let Some((key, content)) = files(&store, METADATA, &memory).await?.into_iter().find(|it| !it.1.is_empty())
        else {
            return Err(SparkError::path_not_found(&format!("{}/part-*", store.root().join(METADATA).plain())));
        };
        let file: Arc<str> = store.root().join(&key).plain().into();
        let text = andiron_text::decode(&content).ok();
        let value = text.and_then(|text| Value::parse(text.into_bytes()));
        let value = value.ok_or_else(|| damaged(&file, "it is not JSON in UTF-8"))?;
        memory.free();
        let metadata = Row { value, file, memory: Arc::new(memory) };

        let (found, version): (String, String) = (metadata.get("class")?, metadata.get("sparkVersion")?);
        if found != class {
            let message = format!("Expected class name {class} but found class name {found} in {}", metadata.file);
            return Err(SparkError::illegal_argument(format!("requirement failed: Error loading metadata: {message}")));
        }
        if version.starts_with("1.") || version.starts_with("2.") {
            return Err(SparkError::unsupported(format!(
                "loading a model that Spark {version} has saved ({})",
                metadata.file
            )));
        }
        let params = Params::saved(&metadata.value).ok_or_else(|| metadata.damaged("its parameters are invalid"))?;
        Ok(Self { store, params, memory: Arc::clone(&metadata.memory), metadata, tables: Vec::new() })
    }

    /// Reads the Parquet files of a folder, and counts them as the model's memory.
    pub async fn read(&mut self, folder: &str) -> Result<(), SparkError> {
        for (key, content) in files(&self.store, folder, &self.memory).await? {
            let (file, bytes, memory) = (self.store.root().join(&key).plain(), content.len(), Arc::clone(&self.memory));
            let decode = move || match catch_unwind(AssertUnwindSafe(|| decoded(content.into(), &file, &memory))) {
                Ok(rows) => rows,
                Err(_) => Err(damaged(&file, "it is not valid Parquet")),
            };
            self.tables.push((key, andiron_store::blocking(decode).await?));
            self.memory.shrink(bytes);
        }
        Ok(())
    }

    /// Calls `visit` for each row of a folder that has been read. There must be one.
    pub fn each_row(
        &self,
        folder: &str,
        visit: &mut dyn FnMut(Row) -> Result<(), SparkError>,
    ) -> Result<(), SparkError> {
        let mut count = 0;
        for (key, batches) in self.tables.iter().filter(|(key, _)| key.split('/').next() == Some(folder)) {
            let file: Arc<str> = self.store.root().join(key).plain().into();
            for (batch, row) in batches.iter().flat_map(|batch| (0..batch.len()).map(move |row| (batch, row))) {
                let value = Value::read(batch, row).map_err(|error| damaged(&file, error.message()))?;
                visit(Row { value, file: Arc::clone(&file), memory: Arc::clone(&self.memory) })?;
                count += 1;
            }
        }
        if count > 0 { Ok(()) } else { Err(self.damaged(folder, "it has no Parquet file with rows")) }
    }

    pub fn rows(&self, folder: &str) -> Result<Vec<Row>, SparkError> {
        let mut rows = Vec::new();
        self.each_row(folder, &mut |row| {
            rows.push(row);
            Ok(())
        })?;
        Ok(rows)
    }

    /// The row of a model that has only one.
    pub fn row(&self) -> Result<Row, SparkError> {
        Ok(self.rows("data")?.swap_remove(0))
    }

    pub fn damaged(&self, folder: &str, reason: impl std::fmt::Display) -> SparkError {
        damaged(&self.store.root().join(folder).plain(), reason)
    }
}

/// The keys and contents of the files of a folder, without hidden ones. They are added to the reservation.
async fn files(store: &Store, folder: &str, memory: &MemoryReservation) -> Result<Vec<(String, Vec<u8>)>, SparkError> {
    let (inner, mut files) = (Store::new(store.root().join(folder)), Vec::new());
    let listed = inner.files(Listing { is_recursive: false, ..Listing::ALL }).await?;
    for file in listed.iter().filter(|file| !file.key.starts_with(['.', '_'])) {
        memory.try_grow(file.size as usize)?;
        let path = inner.root().join(&file.key).plain();
        let content = inner.get(&file.key).await?.filter(|content| content.len() as u64 == file.size);
        let content = content.ok_or_else(|| damaged(&path, "it has changed while it was read"))?;

        let sums = format!(".{}.crc", file.key);
        if listed.iter().any(|file| file.key == sums)
            && inner.get(&sums).await?.is_some_and(|sums| matches_sums(&content, &sums) == Some(false))
        {
            return Err(damaged(&path, format_args!("it does not match its checksums in {sums}")));
        }
        files.push((format!("{folder}/{}", file.key), content));
    }
    Ok(files)
}

/// Hadoop's file of checksums has a header, the size of a chunk, and the CRC-32 of each chunk. `None` if it is no such file.
fn matches_sums(content: &[u8], sums: &[u8]) -> Option<bool> {
    let mut numbers = sums.strip_prefix(b"crc\0")?.as_chunks::<4>().0.iter().map(|bytes| u32::from_be_bytes(*bytes));
    let chunk = numbers.next().filter(|bytes| *bytes > 0)?;
    Some(content.chunks(chunk as usize).map(crc32fast::hash).eq(numbers))
}

fn decoded(content: Bytes, file: &str, memory: &MemoryReservation) -> Result<Vec<ArrayRef>, SparkError> {
    let reader = ParquetRecordBatchReader::try_new(content, 8192).map_err(|error| damaged(file, error))?;
    let rows = reader.map(|batch| {
        let batch: RecordBatch = batch.map_err(|error| damaged(file, error))?;
        let bytes = batch.columns().iter().map(|column| column.to_data().get_slice_memory_size());
        memory.try_grow(bytes.sum::<Result<usize, _>>()? * MEMORY_PER_DATA_BYTE)?;
        Ok(Arc::new(StructArray::from(batch)) as ArrayRef)
    });
    rows.collect()
}
