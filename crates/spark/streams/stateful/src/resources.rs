//! The share of the engine's memory pool and spill directories that a table of state gets.

use std::fs::File;
use std::io;
use std::sync::Arc;

use andiron_operators::memory::{SpillFolders, check_free_space, pool_bytes};
use andiron_state::{Memory, Resources};
use andiron_values::SparkError;
use datafusion::execution::SessionState;
use datafusion::execution::context::SessionContext;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};

/// A table keeps one part in this many of the pool for its rows even if operators that can spill get no more memory.
/// With less it would write a few rows at a time.
const FLOOR_PARTS: usize = 128;

#[derive(Debug)]
struct TableResources {
    /// The index of the spilled rows, and the rows in memory up to `floor_bytes`.
    fixed: MemoryReservation,
    /// The other rows. The pool refuses it long before it is full, which leaves room for the batch and other queries.
    spillable: MemoryReservation,
    floor_bytes: usize,
    folders: Option<Arc<SpillFolders>>,
}

/// The resources for one table of a session's query.
pub(crate) fn table_resources(context: &SessionContext) -> Box<dyn Resources> {
    shard_resources(&context.state_ref().read(), 1)
}

/// The resources for one of so many shards of a table, which may all be in one process.
pub(crate) fn shard_resources(session: &SessionState, shards: usize) -> Box<dyn Resources> {
    let pool = &session.runtime_env().memory_pool;
    let consumer = || MemoryConsumer::new("the state of a streaming query");
    Box::new(TableResources {
        fixed: consumer().register(pool),
        spillable: consumer().with_can_spill(true).register(pool),
        floor_bytes: pool_bytes(pool.as_ref()) / FLOOR_PARTS / shards,
        folders: session.config().get_extension(),
    })
}

impl Resources for TableResources {
    fn reserve(&self, memory: Memory) -> Result<(), SparkError> {
        let floor_bytes = memory.row_bytes.min(self.floor_bytes);
        self.spillable.try_resize(memory.row_bytes - floor_bytes)?;
        Ok(self.fixed.try_resize(memory.spill_index_bytes + floor_bytes)?)
    }

    fn create_file(&self) -> io::Result<File> {
        self.folders.as_ref().ok_or_else(|| io::Error::other("the session has no spill directories"))?.create_file()
    }

    fn check_free_space(&self, file: &File) -> io::Result<()> {
        check_free_space(file)
    }
}
