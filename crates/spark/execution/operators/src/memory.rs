//! The memory pool and spill directories shared by all queries of an engine.

mod limit;
mod pool;
mod spill;

#[cfg(test)]
mod tests;

use std::path::PathBuf;
use std::sync::{Arc, LazyLock};

use andiron_values::limits::{SORT_BATCH_BYTES, SORT_MERGE_FILES};
use datafusion_common::Result as DataFusionResult;
use datafusion_execution::disk_manager::DiskManagerBuilder;
use datafusion_execution::memory_pool::{MemoryLimit, MemoryPool};
use datafusion_execution::runtime_env::{RuntimeEnv, RuntimeEnvBuilder};

pub(crate) use pool::SORT_CONSUMER_PREFIX;
use pool::SharedPool;

pub use limit::process_memory_bytes;
pub use spill::{SpillFolders, check_free_space};

/// The memory and the disk that the queries of all sessions share.
pub struct QueryMemory {
    bytes: usize,
    pool: Arc<dyn MemoryPool>,
    spills: Arc<SpillFolders>,
}

impl QueryMemory {
    /// Limits queries to `bytes`, by default half the process's memory limit. Beyond that, operators spill to
    /// `folders`.
    pub fn new(bytes: Option<usize>, folders: &[PathBuf]) -> Self {
        let bytes = bytes.unwrap_or_else(|| memory_bytes() / 2);
        Self { bytes, pool: Arc::new(SharedPool::new(bytes)), spills: Arc::new(SpillFolders::new(folders)) }
    }

    /// A part of this memory for the queries of one job. It is a limit, and reserves nothing.
    pub fn for_job(&self, job: &str, bytes: usize) -> Self {
        let pool = if bytes < self.bytes {
            Arc::new(SharedPool::for_job(job, bytes, Arc::clone(&self.pool)))
        } else {
            Arc::clone(&self.pool)
        };
        Self { bytes: bytes.min(self.bytes), pool, spills: self.spill_folders() }
    }

    /// The pool size in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn pool(&self) -> &Arc<dyn MemoryPool> {
        &self.pool
    }

    pub fn spill_folders(&self) -> Arc<SpillFolders> {
        Arc::clone(&self.spills)
    }

    /// Creates a session's `RuntimeEnv`, which shares the memory pool and spill directories but has its own object
    /// stores.
    pub fn runtime(&self) -> DataFusionResult<Arc<RuntimeEnv>> {
        let bytes = self.bytes();
        // A merge buffers four batches per spill file. Limit the fan-in, or it would take the whole pool and starve
        // other operators.
        let files = (bytes / 4 / (4 * sort_batch_bytes(bytes))).clamp(SORT_MERGE_FILES.0, SORT_MERGE_FILES.1);
        let disk = DiskManagerBuilder::default()
            .with_temp_file_factory(Arc::clone(&self.spills) as _)
            .with_max_spill_merge_fan_in(files);
        RuntimeEnvBuilder::new().with_memory_pool(Arc::clone(&self.pool)).with_disk_manager_builder(disk).build_arc()
    }
}

/// [`process_memory_bytes`] as it was at the first call.
pub(crate) fn memory_bytes() -> usize {
    static BYTES: LazyLock<u64> = LazyLock::new(process_memory_bytes);
    usize::try_from(*BYTES).unwrap_or(usize::MAX)
}

/// Lowers a limit for one value to what the process can hold. While a value is made, it is in memory twice.
pub fn value_bytes_max(limit: usize) -> usize {
    limit.min(memory_bytes() / 3)
}

/// The size of a pool in bytes.
pub fn pool_bytes(pool: &dyn MemoryPool) -> usize {
    match pool.memory_limit() {
        MemoryLimit::Finite(bytes) => bytes,
        MemoryLimit::Infinite | MemoryLimit::Unknown => usize::MAX,
    }
}

/// The maximum sort batch size, in bytes, for a pool of `memory` bytes.
pub(crate) fn sort_batch_bytes(memory: usize) -> usize {
    SORT_BATCH_BYTES.min(memory / 128).max(1)
}
