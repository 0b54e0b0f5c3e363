//! Lets tests of concurrent writers stop a statement before it opens its table and before it commits.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

tokio::task_local! {
    /// Only tests give it a value.
    pub static IS_PAUSED: Arc<AtomicBool>;
}

/// Gives control back to the test, if there is one.
pub(crate) async fn pause() {
    if IS_PAUSED.try_with(|is_paused| is_paused.store(true, Ordering::Relaxed)).is_ok() {
        tokio::task::yield_now().await;
    }
}
