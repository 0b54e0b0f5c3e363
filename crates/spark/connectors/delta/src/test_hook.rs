//! Lets tests of concurrent writers stop a statement before it opens its table and before it commits.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

tokio::task_local! {
    /// Only tests set it.
    pub static IS_PAUSED: Arc<AtomicBool>;
}

/// Yields to the test, if one is running.
pub(crate) async fn pause() {
    if IS_PAUSED.try_with(|is_paused| is_paused.store(true, Ordering::Relaxed)).is_ok() {
        tokio::task::yield_now().await;
    }
}
