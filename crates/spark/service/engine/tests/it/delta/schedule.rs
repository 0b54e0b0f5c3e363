//! Runs writers in a chosen order: each stops before it opens its table and before it commits.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;

use andiron_delta::test_hook::IS_PAUSED;
use andiron_values::SparkError;
use futures::FutureExt;
use futures::future::LocalBoxFuture;

/// A running statement. Dropping it cancels the statement.
pub(super) struct Writer<'a> {
    statement: LocalBoxFuture<'a, Result<(), SparkError>>,
    is_paused: Arc<AtomicBool>,
}

impl<'a> Writer<'a> {
    pub(super) fn new<T>(statement: impl Future<Output = Result<T, SparkError>> + 'a) -> Self {
        let is_paused = Arc::<AtomicBool>::default();
        let statement = IS_PAUSED.scope(Arc::clone(&is_paused), statement).map(|result| result.map(drop));
        Self { statement: statement.boxed_local(), is_paused }
    }

    /// Runs to the next pause. Returns the result if the statement ends first.
    pub(super) async fn step(&mut self) -> Option<Result<(), SparkError>> {
        std::future::poll_fn(|context| match self.statement.poll_unpin(context) {
            Poll::Pending if self.is_paused.swap(false, Ordering::Relaxed) => Poll::Ready(None),
            poll => poll.map(Some),
        })
        .await
    }

    /// Runs until the files are written and the commit is next.
    pub(super) async fn before_commit(mut self) -> Self {
        for _ in 0..2 {
            assert_eq!(self.step().await, None);
        }
        self
    }

    pub(super) async fn finish(self) -> Result<(), SparkError> {
        self.statement.await
    }
}
