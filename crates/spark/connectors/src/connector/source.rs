//! Reads. For each micro-batch, a streaming source reports its latest offset, the `andiron-streaming` state machine
//! chooses a range, and the source provides that range as a table.

use std::sync::Arc;

use andiron_streaming::machine::OffsetText;
use andiron_values::SparkError;
use async_trait::async_trait;
use datafusion::catalog::TableProvider;
use indexmap::IndexMap;

use crate::checkpoint::CheckpointStore;

/// The rows of one micro-batch of one source, and how many of them have been read.
#[derive(Clone)]
pub struct BoundedRows {
    /// Reads the range whenever it is scanned, with the same rows each time.
    pub table: Arc<dyn TableProvider>,
    /// Returns the number of rows that scans have read.
    pub counted: Arc<dyn Fn() -> i64 + Send + Sync>,
}

/// A streaming source of one query.
#[async_trait]
pub trait MicroBatchSource: Send {
    /// The source's name in progress reports.
    fn description(&self) -> String;

    /// Loads the initial offset or, for a new query, resolves and stores it. `index` is its position in the query.
    async fn initialize(&mut self, checkpoint: &CheckpointStore, index: usize) -> Result<(), SparkError>;

    /// Fixes the current latest offset as the upper bound of an `availableNow` query.
    async fn prepare_available_now(&mut self) -> Result<(), SparkError>;

    /// Disables rate limits, for `Trigger.Once`.
    fn ignore_limits(&mut self);

    /// The end offset of a batch that starts at `from` (`None` for the initial offset).
    async fn latest(&mut self, from: Option<&str>, now: i64) -> Result<OffsetText, SparkError>;

    /// The latest available offset, ignoring rate limits, as of the last [`MicroBatchSource::latest`].
    fn reported_latest(&self) -> Option<String>;

    /// The rows between two offsets.
    async fn rows(&mut self, start: Option<&str>, end: &str) -> Result<BoundedRows, SparkError>;

    /// Converts a checkpointed offset to canonical form, so that offsets can be compared as strings.
    fn normalize(&self, offset: &str) -> Result<String, SparkError> {
        Ok(offset.to_owned())
    }

    /// Source-specific metrics for a progress report.
    fn metrics(&self, _consumed: Option<&str>) -> IndexMap<String, String> {
        IndexMap::new()
    }

    /// Called when the query terminates.
    async fn close(&mut self) {}
}
