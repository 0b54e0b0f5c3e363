//! Manifest lists and manifests: the files of a snapshot.

mod read;
mod write;

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

pub use self::read::{read_entries, read_list, read_lists, read_manifests};
pub(crate) use self::write::{encode_list, encode_manifest};
use crate::partition::Partition;

/// The format of a file with deletion vectors.
pub const PUFFIN: &str = "PUFFIN";

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Content {
    #[default]
    Data = 0,
    /// Also a deletion vector, whose format is `PUFFIN`.
    PositionDeletes = 1,
    EqualityDeletes = 2,
}

/// A data file or delete file. The maps are by the ids of fields.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct DataFile {
    pub content: Content,
    pub path: String,
    /// In upper case, such as `PARQUET`.
    pub format: String,
    pub spec_id: i32,
    /// Has the types of [`crate::metadata::TableMetadata::partition_types`].
    pub partition: Partition,
    pub record_count: u64,
    pub size: u64,
    pub column_sizes: BTreeMap<i32, i64>,
    pub value_counts: BTreeMap<i32, i64>,
    pub null_value_counts: BTreeMap<i32, i64>,
    pub nan_value_counts: BTreeMap<i32, i64>,
    pub lower_bounds: BTreeMap<i32, Vec<u8>>,
    pub upper_bounds: BTreeMap<i32, Vec<u8>>,
    pub key_metadata: Option<Vec<u8>>,
    pub split_offsets: Vec<i64>,
    pub equality_ids: Vec<i32>,
    pub sort_order_id: Option<i32>,
    /// With what it inherits from its manifest. None until a snapshot of format 3 has the file.
    pub first_row_id: Option<i64>,
    pub referenced_data_file: Option<String>,
    pub content_offset: Option<u64>,
    pub content_size: Option<u64>,
}

impl DataFile {
    pub fn is_deletion_vector(&self) -> bool {
        self.format == PUFFIN
    }

    /// One of its maps of counts, or none where Iceberg has null. That leaves out the counts of position deletes, and writes
    /// the maps of other files even if they are empty.
    pub fn stored_counts<'a>(&self, counts: &'a BTreeMap<i32, i64>) -> Option<&'a BTreeMap<i32, i64>> {
        let is_counted = self.content != Content::PositionDeletes || !self.value_counts.is_empty();
        (is_counted || !counts.is_empty()).then_some(counts)
    }

    /// The same for its bounds.
    pub fn stored_bounds<'a>(&self, bounds: &'a BTreeMap<i32, Vec<u8>>) -> Option<&'a BTreeMap<i32, Vec<u8>>> {
        (self.content != Content::PositionDeletes || !bounds.is_empty()).then_some(bounds)
    }

    /// Tells it from the other files of a snapshot. Several deletion vectors can have one path.
    pub fn key(&self) -> (&str, Option<u64>) {
        (&self.path, self.content_offset)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Status {
    Existing = 0,
    Added = 1,
    Deleted = 2,
}

/// An entry of a manifest, with what it inherits from the manifest list.
#[derive(Debug, Clone, PartialEq)]
pub struct Entry {
    pub status: Status,
    /// The snapshot that has added the file, or for [`Status::Deleted`] removed it.
    pub snapshot_id: i64,
    /// Decides which delete files apply.
    pub sequence_number: i64,
    pub file_sequence_number: Option<i64>,
    pub file: Arc<DataFile>,
}

impl Entry {
    pub fn is_live(&self) -> bool {
        self.status != Status::Deleted
    }
}

/// An entry of a manifest list.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Manifest {
    pub path: String,
    pub length: u64,
    pub spec_id: i32,
    /// Whether it lists delete files instead of data files.
    pub has_deletes: bool,
    pub sequence_number: i64,
    pub min_sequence_number: i64,
    pub added_snapshot_id: i64,
    /// By [`Status`]. Format 1 may lack them.
    pub file_counts: [Option<i64>; 3],
    pub row_counts: [Option<i64>; 3],
    /// One for each field of the spec, or none at all if they are unknown.
    pub partitions: Vec<FieldSummary>,
    pub key_metadata: Option<Vec<u8>>,
    pub first_row_id: Option<i64>,
}

impl Manifest {
    pub fn file_count(&self, status: Status) -> Option<i64> {
        self.file_counts[status as usize]
    }

    pub fn may_have_live_files(&self) -> bool {
        self.file_count(Status::Added) != Some(0) || self.file_count(Status::Existing) != Some(0)
    }
}

/// The values of one partition field in a manifest. The bounds leave out null and NaN.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FieldSummary {
    pub contains_null: bool,
    pub contains_nan: Option<bool>,
    pub lower_bound: Option<Vec<u8>>,
    pub upper_bound: Option<Vec<u8>>,
}
