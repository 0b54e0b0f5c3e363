//! The state of a streaming query's operators: tables in memory, and one file for each version in the checkpoint.
//!
//! docs/decisions/0009-state-in-memory-and-a-chain-of-files.md specifies the files. Later releases must keep reading
//! them.

mod codec;
mod directory;
mod errors;
mod file;
mod manifest;
mod spec;
mod store;
mod table;
mod types;

pub use self::codec::{Codec, Encoded};
pub use self::spec::{OperatorSpec, TableSpec};
pub use self::store::StateStore;
pub use self::table::{Entry, NEVER, Removed, Table};
