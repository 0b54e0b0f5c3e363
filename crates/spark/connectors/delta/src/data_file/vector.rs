//! Deletion vectors: the indexes of a file's rows that are deleted, as a roaring bitmap in the log or in a file.

use andiron_store::{Location, remote_error};
use andiron_values::{Exception, SparkError};
use object_store::ObjectStoreExt;
use roaring::RoaringTreemap;
use serde::Deserialize;
use uuid::Uuid;

/// Precedes a bitmap in the portable format.
const MAGIC: [u8; 4] = 1_681_511_377u32.to_le_bytes();

/// The length of a UUID in Z85.
const UUID_CHARS: usize = 20;

/// Where a deletion vector is stored.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct DeletionVector {
    storage_type: Storage,
    path_or_inline_dv: String,
    offset: Option<usize>,
    size_in_bytes: usize,
}

#[derive(Debug, Clone, Copy, Deserialize)]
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
    /// Reads the indexes. `root` is the table's directory.
    pub(crate) async fn read(&self, root: &Location) -> Result<RoaringTreemap, SparkError> {
        let text = &self.path_or_inline_dv;
        let unreadable = |why: &str| {
            SparkError::plain(Exception::Spark, format!("The deletion vector {text} of the table {root} {why}."))
        };
        let file = match self.storage_type {
            Storage::Inline => return z85::decode(text).ok().and_then(bitmap).ok_or_else(|| unreadable("is damaged")),
            Storage::Uuid => file_of(root, text).ok_or_else(|| unreadable("has an invalid name"))?,
            Storage::Url => super::locate(root, text)?,
        };

        let (store, key) = super::object(&file)?;
        let content = async { store.get(&key).await?.bytes().await }.await.map_err(remote_error)?;
        self.checked(&content).and_then(bitmap).ok_or_else(|| unreadable("is damaged"))
    }

    /// In a file, each vector is between its size and its checksum.
    fn checked<'a>(&self, file: &'a [u8]) -> Option<&'a [u8]> {
        let (size, rest) = file.get(self.offset.unwrap_or(0)..)?.split_first_chunk()?;
        let (data, rest) = rest.split_at_checked(self.size_in_bytes)?;
        let is_intact = u32::from_be_bytes(*size) as usize == data.len()
            && u32::from_be_bytes(*rest.first_chunk()?) == crc32fast::hash(data);
        is_intact.then_some(data)
    }
}

fn file_of(root: &Location, text: &str) -> Option<Location> {
    let (directory, uuid) = text.split_at_checked(text.len().checked_sub(UUID_CHARS)?)?;
    let uuid = Uuid::from_slice(&z85::decode(uuid).ok()?).ok()?;
    Some(root.join(directory).join(format!("deletion_vector_{uuid}.bin")))
}

fn bitmap(data: impl AsRef<[u8]>) -> Option<RoaringTreemap> {
    RoaringTreemap::deserialize_from(data.as_ref().strip_prefix(&MAGIC)?).ok()
}
