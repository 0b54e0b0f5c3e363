//! The position of a stream in a table, in the JSON of Iceberg's `StreamingOffset`.

use andiron_connector_api::checkpoint::unreadable;
use andiron_values::SparkError;
use serde::{Deserialize, Serialize};

const VERSION: i32 = 1;

/// The first file that a stream has not read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Offset {
    version: i32,
    pub(super) snapshot_id: i64,
    pub(super) position: i64,
    /// Whether the snapshot stands for all its files, or for those that it has added.
    pub(super) scan_all_files: bool,
}

impl Offset {
    /// Of a stream that has found no snapshot to start with.
    pub(super) const START: Self = Self { version: VERSION, snapshot_id: -1, position: -1, scan_all_files: false };

    pub(super) fn before(snapshot_id: i64, scan_all_files: bool) -> Self {
        Self { version: VERSION, snapshot_id, position: 0, scan_all_files }
    }

    pub(super) fn at(self, position: i64) -> Self {
        Self { position, ..self }
    }

    pub(super) fn parse(text: &str) -> Result<Self, SparkError> {
        let offset = serde_json::from_str(text).ok().filter(|offset: &Self| offset.version == VERSION);
        offset.ok_or_else(|| unreadable(&format!("{text} is no offset of an Iceberg table")))
    }

    pub(super) fn text(self) -> String {
        serde_json::to_string(&self).unwrap_or_default()
    }
}

/// Says that nothing is left to read between an offset and the end of a snapshot. An offset itself does not tell whether
/// it is at the end of its snapshot, once that has expired.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Passed {
    pub(super) offset: Offset,
    pub(super) through_snapshot_id: i64,
}
