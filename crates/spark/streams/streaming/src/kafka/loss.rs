//! Data loss: Spark's error classes for records that Kafka no longer has, and `failOnDataLoss`.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{TopicPartition, set_text};

/// A data loss condition. `Display` gives Spark's reason text.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DataLoss {
    /// A partition added while the query was running does not start at offset 0.
    #[error("Added partition {at} starts from {start} instead of 0.")]
    AddedPartitionDoesNotStartFromOffsetZero {
        at: TopicPartition,
        /// The partition's earliest offset.
        start: i64,
    },
    /// Records in a batch's offset range are no longer available.
    #[error("Could not read records in offset [{start}, {end}) for topic partition {at}\nwith consumer group {group}.")]
    CouldNotReadOffsetRange {
        at: TopicPartition,
        /// The first offset that could not be read.
        start: i64,
        /// The exclusive end of the unreadable range.
        end: i64,
        /// The source's group id.
        group: String,
    },
    /// New partitions were deleted before their initial offsets were fetched.
    #[error("Cannot find initial offsets for partitions {}. They may have been deleted.", set_text(.0))]
    InitialOffsetNotFoundForPartitions(BTreeSet<TopicPartition>),
    /// Partitions of the previous batch were deleted.
    #[error("Partitions {} have been deleted.", set_text(.0))]
    PartitionsDeleted(BTreeSet<TopicPartition>),
    /// A partition's latest offset is below the batch's start offset.
    #[error("Partition {at} offset was changed from {from} to {to}.")]
    PartitionOffsetChanged {
        at: TopicPartition,
        /// The query's current offset.
        from: i64,
        /// The partition's latest offset.
        to: i64,
    },
    /// A topic has another id. Spark notices that only if its offsets are lower.
    #[error("Topic {0} was deleted and created again.")]
    TopicRecreated(Arc<str>),
    /// A starting offset does not exist.
    #[error("Starting offset for {at} was reset from {from} to {to}.")]
    StartOffsetReset {
        at: TopicPartition,
        /// The requested offset.
        from: i64,
        /// The offset that Kafka returned.
        to: i64,
    },
}

/// The SQLSTATE of data loss errors.
pub const DATA_LOSS_SQL_STATE: &str = "22000";

impl DataLoss {
    /// Spark's error class.
    #[must_use]
    pub fn class(&self) -> &'static str {
        match self {
            Self::AddedPartitionDoesNotStartFromOffsetZero { .. } => {
                "KAFKA_DATA_LOSS.ADDED_PARTITION_DOES_NOT_START_FROM_OFFSET_ZERO"
            }
            Self::CouldNotReadOffsetRange { .. } => "KAFKA_DATA_LOSS.COULD_NOT_READ_OFFSET_RANGE",
            Self::InitialOffsetNotFoundForPartitions(_) => "KAFKA_DATA_LOSS.INITIAL_OFFSET_NOT_FOUND_FOR_PARTITIONS",
            Self::PartitionsDeleted(_) => "KAFKA_DATA_LOSS.PARTITIONS_DELETED",
            Self::PartitionOffsetChanged { .. } | Self::TopicRecreated(_) => "KAFKA_DATA_LOSS.PARTITION_OFFSET_CHANGED",
            Self::StartOffsetReset { .. } => "KAFKA_DATA_LOSS.START_OFFSET_RESET",
        }
    }

    /// The message of the failure when `failOnDataLoss` is true, without its class.
    #[must_use]
    pub fn failure(&self) -> String {
        format!(
            "Some data may have been lost because they are not available in Kafka any more;\n\
             either the data was aged out by Kafka or the topic may have been deleted before all the data in the\n\
             topic was processed.\n\
             If you don't want your streaming query to fail on such cases, set the source option failOnDataLoss to false.\n\
             Reason:\n{self}"
        )
    }

    /// The warning that is logged when `failOnDataLoss` is false.
    #[must_use]
    pub fn warning(&self) -> String {
        format!(
            "{self} Some data may have been lost because they are not available in Kafka any more; either the data was \
             aged out by Kafka or the topic may have been deleted before all the data in the topic was processed. If you \
             want your streaming query to fail on such cases, set the source option \"failOnDataLoss\" to \"true\"."
        )
    }
}
