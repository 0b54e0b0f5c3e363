//! Andiron's extension of ListOffsets that reports the records in flight of share groups, for which Kafka has no API.
//!
//! The request names no topic and has an empty tagged field at the top level. The response has [`InFlight`] in the same
//! field. Apache Kafka leaves it out.

use crate::message;

pub const IN_FLIGHT_TAG: i32 = 32_010;

message! {
    /// The share partitions that a broker has loaded, as far as the client may describe their groups and topics.
    pub struct InFlight(versions 0..=0, flexible 0..) {
        /// Each group once.
        groups: Vec<InFlightGroup> [0..],
    }
    /// The share partitions of one group.
    pub struct InFlightGroup(part) {
        /// Its id.
        group: String [0..],
        /// Its partitions.
        partitions: Vec<InFlightPartition> [0..],
    }
    /// One share partition.
    pub struct InFlightPartition(part) {
        /// The topic's name.
        topic: String [0..],
        /// The partition's number.
        partition: i32 [0..],
        /// The offsets from the start offset to the end of the last batch that was delivered.
        records: i64 [0..],
        /// Those that members hold.
        acquired: i64 [0..],
        /// Those that are acquired or wait for another delivery: first the ones delivered once, then twice, and so on.
        by_delivery_count: Vec<i64> [0..],
    }
}
