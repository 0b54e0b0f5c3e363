//! The state after a batch, for the rewind of a job. Batch N writes version N + 1.

use andiron_state::{StoredVersion, rewind};
use andiron_store::Location;
use andiron_values::SparkError;
use datafusion::execution::context::SessionContext;

use crate::resources::table_resources;

/// Whether the query had state after a batch. Fails if that state is gone.
pub async fn has_state(checkpoint: &Location, batch: i64) -> Result<bool, SparkError> {
    let Some(stored) = StoredVersion::find(checkpoint, batch + 1).await? else { return Ok(false) };
    stored.check_files().await.map(|()| true)
}

/// Makes the state after `batch` that after `earlier`, or without one that of a new query.
pub async fn restore(
    checkpoint: &Location,
    earlier: Option<i64>,
    batch: i64,
    context: &SessionContext,
) -> Result<(), SparkError> {
    let Some(earlier) = earlier else { return rewind::start_empty(checkpoint, batch + 1).await };
    match StoredVersion::find(checkpoint, earlier + 1).await? {
        Some(stored) => stored.copy_to(batch + 1, &|| table_resources(context)).await,
        None => Ok(()),
    }
}

/// Protects the state after a batch from deletion.
pub async fn keep(checkpoint: &Location, batch: i64) -> Result<(), SparkError> {
    rewind::keep(checkpoint, batch + 1).await
}

/// Ends that protection for all other batches.
pub async fn keep_only(checkpoint: &Location, batches: &[i64]) -> Result<(), SparkError> {
    rewind::keep_only(checkpoint, &Vec::from_iter(batches.iter().map(|batch| batch + 1))).await
}
