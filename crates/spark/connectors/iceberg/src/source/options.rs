//! The options of a streaming read.

use andiron_iceberg_metadata::snapshot::{Operation, Snapshot};
use andiron_values::options::OptionalInteger;
use andiron_values::{Exception, Options, SparkError};

use crate::options::streaming;

/// What a batch can still take. It ends with the file that reaches either number.
#[derive(Debug, Clone, Copy)]
pub(super) struct Limit {
    pub(super) files: u64,
    pub(super) rows: u64,
}

impl Limit {
    pub(super) const NONE: Self = Self { files: u64::MAX, rows: u64::MAX };
}

#[derive(Debug, Clone)]
pub(super) struct StreamOptions {
    pub(super) limit: Limit,
    /// A new stream begins with the first snapshot of this time or a later one.
    pub(super) from_ms: Option<i64>,
    skips_deletes: bool,
    skips_overwrites: bool,
}

impl StreamOptions {
    pub(super) fn parse(options: &Options) -> Result<Self, SparkError> {
        options.check("a stream from iceberg", streaming::TABLE)?;
        let positive = |option: OptionalInteger| match options.value(option)? {
            None => Ok(u64::MAX),
            Some(number @ 1..) => Ok(number.unsigned_abs()),
            Some(number) => Err(SparkError::illegal_argument(format!(
                "Invalid value '{number}' for option '{option}', must be positive"
            ))),
        };
        Ok(Self {
            limit: Limit {
                files: positive(streaming::MAX_FILES_PER_MICRO_BATCH)?,
                rows: positive(streaming::MAX_ROWS_PER_MICRO_BATCH)?,
            },
            from_ms: options.value(streaming::FROM_TIMESTAMP)?.filter(|ms| *ms > 0),
            skips_deletes: options.value(streaming::SKIP_DELETE_SNAPSHOTS)?,
            skips_overwrites: options.value(streaming::SKIP_OVERWRITE_SNAPSHOTS)?,
        })
    }

    /// Whether the files that a snapshot has added are read. Fails for one that removes rows, unless it is skipped.
    pub(super) fn reads(&self, snapshot: &Snapshot) -> Result<bool, SparkError> {
        let id = snapshot.snapshot_id;
        let name = match snapshot.operation() {
            Some(Operation::Append) => return Ok(true),
            Some(Operation::Replace) => return Ok(false),
            Some(Operation::Delete) if self.skips_deletes => return Ok(false),
            Some(Operation::Overwrite) if self.skips_overwrites => return Ok(false),
            Some(operation) => operation.name(),
            None => {
                return Err(illegal_state(&format!("Cannot process unknown snapshot operation (snapshot id {id})")));
            }
        };
        Err(illegal_state(&format!(
            "Cannot process {name} snapshot: {id}, to ignore {name}s, set streaming-skip-{name}-snapshots=true"
        )))
    }
}

pub(super) fn illegal_state(message: &str) -> SparkError {
    SparkError::plain(Exception::Spark, format!("java.lang.IllegalStateException: {message}"))
}
