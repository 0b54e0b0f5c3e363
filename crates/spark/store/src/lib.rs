//! Where user data is and how it is written durably: tables, checkpoints and the catalog.

pub mod durable;
mod location;

pub use self::location::Location;

/// Runs file I/O away from the threads that serve connections.
pub async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, SparkError> + Send + 'static,
) -> Result<T, SparkError> {
    tokio::task::spawn_blocking(work)
        .await
        .map_err(|e| SparkError::internal(format!("a task for file I/O ended: {e}")))?
}

// Transitional: keeps `crate::` paths to lower layers working.
#[allow(unused_imports)]
use andiron_values::{
    Exception, Options, SparkError, conf, datetime, error, keys, limits, number, options, print, seeded, types,
};
