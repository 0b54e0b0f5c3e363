//! The memory and the disk that a table may use.

use std::fmt::Debug;
use std::fs::File;
use std::io;

use andiron_values::SparkError;

/// The memory that a table holds.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct Memory {
    /// The rows in memory with their index. Spilling frees it.
    pub row_bytes: usize,
    /// The index of the spilled rows, which cannot spill.
    pub spill_index_bytes: usize,
}

/// Each table has its own.
pub trait Resources: Debug + Send + Sync {
    /// Replaces the table's reservation. After a refusal the table spills rows and asks again; it fails with the
    /// refusal if it has no rows in memory.
    fn reserve(&self, memory: Memory) -> Result<(), SparkError>;

    /// Creates a file that disappears when it is closed or the process ends.
    fn create_file(&self) -> io::Result<File>;

    /// Fails if no more may be written to the file's disk.
    fn check_free_space(&self, file: &File) -> io::Result<()>;
}
