//! The state of a streaming query's operators: tables that spill to disk, and a file for each version in the checkpoint.
//!
//! docs/development/decisions/0009-state-in-memory-and-a-chain-of-files.md specifies the files. Later releases must
//! keep reading them.

mod codec;
mod directory;
mod errors;
mod fields;
mod file;
mod manifest;
mod resources;
mod shard;
mod spec;
mod store;
mod table;
mod types;

pub use self::codec::{Codec, Encoded};
pub use self::resources::{Memory, Resources};
pub use self::shard::{Shard, ShardFile, ShardKeys};
pub use self::spec::{Details, OperatorSpec, TableSpec};
pub use self::store::StateStore;
pub use self::store::rewind;
pub use self::store::shards::{Origin, ShardStore};
pub use self::store::stored::{StoredOperator, StoredTable, StoredVersion};
pub use self::table::{Chunk, Entry, Grouped, NEVER, Row, Table};
pub use self::types::is_same_type;
