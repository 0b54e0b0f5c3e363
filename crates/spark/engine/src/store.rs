//! Where user data is and how it is written durably: tables, checkpoints and the catalog.

pub mod durable;
mod location;

pub use self::location::Location;
use crate::SparkError;

/// Runs file I/O away from the threads that serve connections.
pub async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, SparkError> + Send + 'static,
) -> Result<T, SparkError> {
    tokio::task::spawn_blocking(work)
        .await
        .map_err(|e| SparkError::internal(format!("a task for file I/O ended: {e}")))?
}
