//! A panic ends only the call or the streaming query in which it happens.

use std::panic::AssertUnwindSafe;

use andiron_values::SparkError;
use futures::FutureExt as _;

/// Turns a panic of `work` into an internal error.
pub async fn without_panic<T, E: From<SparkError>>(work: impl Future<Output = Result<T, E>>) -> Result<T, E> {
    AssertUnwindSafe(work).catch_unwind().await.unwrap_or_else(|panic| {
        let reason = panic.downcast_ref::<String>().map(String::as_str).or_else(|| panic.downcast_ref().copied());
        Err(SparkError::unexpected(format!("panic: {}", reason.unwrap_or_default())).into())
    })
}
