//! The physical operators that Spark's guarantees need: the order of rows, and completion within the memory limit. Also
//! the memory pool.
#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "tests prepare and inspect files"))]

pub mod batch_size;
mod coalesce;
mod columns;
mod compact;
mod concatenate;
mod grouping;
pub mod grouping_sets;
mod hash_parts;
pub mod join;
pub mod memory;
mod memory_table;
pub mod no_properties;
pub mod operator;
pub mod ordered;
pub mod parquet_scan;
pub mod per_partition;
pub mod python;
mod python_task;
pub mod read_ahead;
pub mod repartition;
pub mod shared;
pub mod shuffle;
mod slot_table;
pub mod sort;
pub mod stages;
pub mod steps;
pub mod stored;
pub mod stream_input;
pub mod table_scan;
pub mod watermark;
pub mod window;
mod within_memory;

pub use andiron_plan_codec as codec;
pub use coalesce::{coalesced, coalesced_to};
pub use compact::{compact, compact_columns, used_bytes};
pub use concatenate::{ConcatenateExec, ahead, execute_in_order};
pub use memory_table::MemoryTable;
pub use within_memory::within_memory;
