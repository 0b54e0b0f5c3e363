//! Tiered storage (KIP-405) without I/O: Kafka's metadata records, the segments that they describe, the objects of a
//! segment in the layout of Aiven's plug-in, reads through those objects, retention, and each partition's next step.

pub mod copy;
pub mod ended;
mod limits;
pub mod objects;
pub mod read;
pub mod records;
pub mod replica;
pub mod retention;
mod segment;
mod segments;
pub mod snapshot;
pub mod task;

pub use segment::{Lineage, RemoteSegment, SegmentState, Summary};
pub use segments::{FOREIGN, Piece, RemoteSegments};
