//! The engine through which Delta's kernel reads and writes a log.

use std::sync::Arc;

use andiron_store::blocking;
use andiron_values::{Exception, SparkError};
use delta_kernel::{
    Engine, Error, EvaluationHandler, JsonHandler, KernelError, KernelResult, ParquetHandler, StorageHandler,
};
use delta_kernel_engine::DefaultEngineBuilder;
use delta_kernel_engine::executor::TaskExecutor;
use futures::future::BoxFuture;
use futures::{FutureExt, TryFutureExt};
use tokio::runtime::{EnterGuard, Handle};

use super::checkpoint_reader::CheckpointReader;
use super::store::LogFileStore;

/// Calls the kernel, which blocks, away from the threads that serve connections.
pub(super) async fn with_engine<T: Send + 'static>(
    store: Arc<LogFileStore>,
    work: impl FnOnce(&dyn Engine) -> KernelResult<T> + Send + 'static,
) -> Result<T, SparkError> {
    let engine = LogEngine::new(store);
    blocking(move || work(&engine).map_err(failed)).await
}

/// The kernel's default engine with our reader of checkpoints.
struct LogEngine {
    of_kernel: Box<dyn Engine>,
    checkpoints: Arc<dyn ParquetHandler>,
}

impl LogEngine {
    fn new(store: Arc<LogFileStore>) -> Self {
        let runtime = Handle::current();
        let executor = Arc::new(CallingThread(runtime.clone()));
        let of_kernel = Box::new(
            DefaultEngineBuilder::new(Arc::<LogFileStore>::clone(&store)).with_task_executor(executor).build(),
        );
        let checkpoints = Arc::new(CheckpointReader { store, runtime, of_kernel: of_kernel.parquet_handler() });
        Self { of_kernel, checkpoints }
    }
}

impl Engine for LogEngine {
    fn evaluation_handler(&self) -> Arc<dyn EvaluationHandler> {
        self.of_kernel.evaluation_handler()
    }

    fn storage_handler(&self) -> Arc<dyn StorageHandler> {
        self.of_kernel.storage_handler()
    }

    fn json_handler(&self) -> Arc<dyn JsonHandler> {
        self.of_kernel.json_handler()
    }

    fn parquet_handler(&self) -> Arc<dyn ParquetHandler> {
        Arc::clone(&self.checkpoints)
    }
}

fn failed(error: KernelError) -> SparkError {
    SparkError::plain(Exception::Spark, format!("Kernel error: {}", without_backtrace(error)))
}

/// Some of the kernel's functions have a wider type of errors.
pub(super) fn kernel_error(error: Error) -> KernelError {
    match error {
        Error::Kernel(error) => error,
        Error::Delta(error) => error.try_into_kernel_error().unwrap_or_else(KernelError::generic),
        error => KernelError::generic(error),
    }
}

/// With `RUST_BACKTRACE`, the kernel wraps some of its errors in another variant.
pub(super) fn without_backtrace(error: KernelError) -> KernelError {
    if let KernelError::Backtraced { source, .. } = error { without_backtrace(*source) } else { error }
}

/// Runs the engine's futures, which also decode the log, on the blocked thread. The engine's own executors hand each
/// batch to a thread of the runtime, or start another runtime.
#[derive(Debug)]
struct CallingThread(Handle);

impl TaskExecutor for CallingThread {
    type Guard<'a> = EnterGuard<'a>;

    fn block_on<T>(&self, task: T) -> T::Output
    where
        T: Future + Send + 'static,
        T::Output: Send + 'static,
    {
        self.0.block_on(task)
    }

    fn spawn<F: Future<Output = ()> + Send + 'static>(&self, task: F) {
        self.0.spawn(task);
    }

    fn spawn_blocking<T, R>(&self, task: T) -> BoxFuture<'_, KernelResult<R>>
    where
        T: FnOnce() -> R + Send + 'static,
        R: Send + 'static,
    {
        self.0.spawn_blocking(task).map_err(KernelError::join_failure).boxed()
    }

    fn enter(&self) -> EnterGuard<'_> {
        self.0.enter()
    }
}
