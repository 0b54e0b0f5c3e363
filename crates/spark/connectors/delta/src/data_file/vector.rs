//! Deletion vectors: the indexes of a file's rows that are deleted, as a roaring bitmap in the log or in a file.

use std::fmt::Display;
use std::sync::Arc;

use andiron_connector_api::folders::unescaped;
use andiron_files::table_files::NewFiles;
use andiron_store::{Location, remote_error};
use andiron_values::{Exception, SparkError};
use object_store::ObjectStoreExt;
use roaring::RoaringTreemap;
use serde::{Deserialize, Serialize};
use url::Url;
use uuid::Uuid;

use crate::limits::VECTOR_FILE_BYTES_MAX;

/// The first byte of a file.
const FORMAT_VERSION: u8 = 1;

/// The size before a vector and the checksum after it.
const FRAME_BYTES: u64 = 8;

/// Precedes a bitmap in the portable format.
const MAGIC: [u8; 4] = 1_681_511_377u32.to_le_bytes();

/// The length of a UUID in Z85.
const UUID_CHARS: usize = 20;

/// Where a deletion vector is stored.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DeletionVector {
    storage_type: Storage,
    path_or_inline_dv: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    offset: Option<usize>,
    size_in_bytes: usize,
    /// The number of rows.
    #[serde(default)]
    pub cardinality: u64,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
enum Storage {
    #[serde(rename = "i")]
    Inline,
    /// An optional directory of the table, followed by the UUID in the file's name.
    #[serde(rename = "u")]
    Uuid,
    #[serde(rename = "p")]
    Url,
}

impl DeletionVector {
    /// What tells it from other vectors of the same data file.
    pub fn id(&self) -> (&str, Option<usize>) {
        (&self.path_or_inline_dv, self.offset)
    }

    /// The unescaped URL of its file; none if it is in the log.
    pub fn url(&self, table: &Url) -> Result<Option<String>, SparkError> {
        Ok(match self.storage_type {
            Storage::Inline => None,
            Storage::Uuid => Some(unescaped(table.as_str()) + &self.key(table)?),
            Storage::Url => Some(unescaped(&self.path_or_inline_dv)),
        })
    }

    /// Reads the indexes. `root` is the table's directory.
    pub async fn read(&self, root: &Location) -> Result<RoaringTreemap, SparkError> {
        let (text, damaged) = (&self.path_or_inline_dv, || self.unreadable(root, "is damaged"));
        let file = match self.storage_type {
            Storage::Inline => return z85::decode(text).ok().and_then(bitmap).ok_or_else(damaged),
            Storage::Uuid => root.join(self.key(root)?),
            Storage::Url => super::locate(root, text)?,
        };

        let (store, key) = super::object(&file)?;
        let start = self.offset.unwrap_or(0) as u64;
        let end = start.saturating_add(self.size_in_bytes as u64).saturating_add(FRAME_BYTES);
        let content = store.get_range(&key, start..end).await.map_err(remote_error)?;
        self.checked(&content).and_then(bitmap).ok_or_else(damaged)
    }

    /// The path below the table of a file that is named by a UUID.
    fn key(&self, table: &dyn Display) -> Result<String, SparkError> {
        key_of(&self.path_or_inline_dv).ok_or_else(|| self.unreadable(table, "has an invalid name"))
    }

    fn unreadable(&self, table: &dyn Display, why: &str) -> SparkError {
        let text = &self.path_or_inline_dv;
        SparkError::plain(Exception::Spark, format!("The deletion vector {text} of the table {table} {why}."))
    }

    /// In a file, each vector is between its size and its checksum.
    fn checked<'a>(&self, framed: &'a [u8]) -> Option<&'a [u8]> {
        let (size, rest) = framed.split_first_chunk()?;
        let (data, rest) = rest.split_at_checked(self.size_in_bytes)?;
        let is_intact = u32::from_be_bytes(*size) as usize == data.len()
            && u32::from_be_bytes(*rest.first_chunk()?) == crc32fast::hash(data);
        is_intact.then_some(data)
    }
}

/// Writes the vectors of a transaction, many to a file.
pub struct VectorWriter<'a> {
    files: &'a Arc<NewFiles>,
    /// Of the current file.
    id: Uuid,
    content: Vec<u8>,
}

impl<'a> VectorWriter<'a> {
    pub fn new(files: &'a Arc<NewFiles>) -> Self {
        Self { files, id: Uuid::nil(), content: Vec::new() }
    }

    /// The vector can be read after [`Self::flush`].
    pub async fn add(&mut self, mut indexes: RoaringTreemap) -> Result<DeletionVector, SparkError> {
        if self.content.len() >= VECTOR_FILE_BYTES_MAX {
            self.flush().await?;
        }
        if self.content.is_empty() {
            self.id = self.files.next_id().parse().map_err(SparkError::unexpected)?;
            self.content.push(FORMAT_VERSION);
        }
        let mut data = MAGIC.to_vec();
        indexes.optimize();
        indexes.serialize_into(&mut data)?;

        let offset = self.content.len();
        self.content.extend(u32::try_from(data.len()).map_err(SparkError::unexpected)?.to_be_bytes());
        self.content.extend(&data);
        self.content.extend(crc32fast::hash(&data).to_be_bytes());
        Ok(DeletionVector {
            storage_type: Storage::Uuid,
            path_or_inline_dv: z85::encode(self.id),
            offset: Some(offset),
            size_in_bytes: data.len(),
            cardinality: indexes.len(),
        })
    }

    /// Ends the current file.
    pub async fn flush(&mut self) -> Result<(), SparkError> {
        if self.content.is_empty() {
            return Ok(());
        }
        self.files.write(file_name(self.id), std::mem::take(&mut self.content)).await
    }
}

fn file_name(id: Uuid) -> String {
    format!("deletion_vector_{id}.bin")
}

fn key_of(text: &str) -> Option<String> {
    let (directory, uuid) = text.split_at_checked(text.len().checked_sub(UUID_CHARS)?)?;
    let uuid = Uuid::from_slice(&z85::decode(uuid).ok()?).ok()?;
    let separator = if directory.is_empty() { "" } else { "/" };
    Some(format!("{directory}{separator}{}", file_name(uuid)))
}

fn bitmap(data: impl AsRef<[u8]>) -> Option<RoaringTreemap> {
    RoaringTreemap::deserialize_from(data.as_ref().strip_prefix(&MAGIC)?).ok()
}
