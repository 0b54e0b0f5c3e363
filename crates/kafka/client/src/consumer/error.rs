//! Consumer errors, with the Java client's messages.

use andiron_protocol::error::ErrorCode;

use crate::cluster::TopicPartition;
use crate::error::{FetchError, ListOffsetsError, MetadataError};

/// Why a consumer's call failed.
#[derive(Debug, Clone, thiserror::Error)]
pub enum ConsumerError {
    /// `poll` without a subscription or assignment.
    #[error("Consumer is not subscribed to any topics or assigned any partitions")]
    NothingToRead,
    /// The call is not allowed in the consumer's state.
    #[error("{0}")]
    IllegalState(String),
    /// An invalid argument.
    #[error("{0}")]
    InvalidArgument(String),
    /// A group call without `group.id`.
    #[error(
        "To use the group management or offset commit APIs, you must provide a valid group.id in the consumer configuration."
    )]
    NoGroup,
    /// No committed offset, and `auto.offset.reset=none`.
    #[error("Undefined offset with no reset policy for partitions: {}", list(partitions))]
    NoOffset {
        /// The partitions without a position.
        partitions: Vec<TopicPartition>,
    },
    /// The position is not in the log, and `auto.offset.reset=none`.
    #[error("Offsets out of range with no configured reset policy for partitions: {{{partition}={offset}}}")]
    OffsetOutOfRange {
        /// The partition.
        partition: TopicPartition,
        /// The consumer's position.
        offset: i64,
    },
    /// The log was truncated below the position, and `auto.offset.reset=none`.
    #[error("Detected truncated partitions: [{partition}]")]
    LogTruncation {
        /// The partition.
        partition: TopicPartition,
        /// The consumer's position.
        offset: i64,
        /// The offset from which on the log differs from what was read, if the leader knows it.
        divergent_offset: Option<i64>,
    },
    /// The coordinator has rejected this member.
    #[error("{message}")]
    Group {
        /// Kafka's error.
        code: ErrorCode,
        /// What it means for this member.
        message: String,
    },
    /// Offsets were not committed.
    #[error(transparent)]
    Commit(#[from] CommitError),
    /// Metadata could not be fetched.
    #[error(transparent)]
    Metadata(#[from] MetadataError),
    /// Offsets could not be listed.
    #[error(transparent)]
    ListOffsets(#[from] ListOffsetsError),
    /// Records could not be read.
    #[error(transparent)]
    Fetch(#[from] FetchError),
    /// The call timed out.
    #[error("Timeout of {timeout_ms}ms expired before {what}")]
    TimedOut {
        /// What was waited for.
        what: String,
        /// The timeout.
        timeout_ms: u64,
    },
    /// `close` was called.
    #[error("This consumer has already been closed.")]
    Closed,
}

/// Why offsets were not committed.
#[derive(Debug, Clone, thiserror::Error)]
pub enum CommitError {
    /// The member is no longer in the group and its partitions were reassigned (`CommitFailedException`).
    #[error(
        "Offset commit cannot be completed since the consumer is not part of an active group for auto partition assignment; it is likely that the consumer was kicked out of the group."
    )]
    NotAMember,
    /// A rebalance is in progress; the commit can be retried after the next `poll` (`RebalanceInProgressException`).
    #[error(
        "Offset commit cannot be completed since the consumer is undergoing a rebalance for auto partition assignment. You can try completing the rebalance by calling poll() and then retry the operation."
    )]
    Rebalancing,
    /// A retry may succeed; `commit_sync` has retried until its timeout (`RetriableCommitFailedException`).
    #[error(
        "Offset commit failed with a retriable exception. You should retry committing the latest consumed offsets. ({0})"
    )]
    Retriable(String),
    /// The coordinator returned an error that is not retriable.
    #[error("Offset commit failed: {code}{partition}")]
    Refused {
        /// Kafka's error.
        code: ErrorCode,
        /// The partition after ` for partition `, or empty.
        partition: String,
    },
    /// The consumer was closed before the commit completed.
    #[error("This consumer has already been closed.")]
    Closed,
}

impl ConsumerError {
    pub(crate) fn group(code: ErrorCode, group: &str) -> ConsumerError {
        let message = match code {
            ErrorCode::FencedInstanceId => {
                "The broker rejected this static consumer since another consumer with the same group.instance.id has registered with a different member.id.".to_owned()
            }
            ErrorCode::InconsistentGroupProtocol => {
                "The group member's supported protocols are incompatible with those of existing members or first group member tried to join with empty protocol type or empty protocol list.".to_owned()
            }
            ErrorCode::GroupMaxSizeReached => {
                format!("Consumer group {group} already has the configured maximum number of members.")
            }
            ErrorCode::InvalidSessionTimeout => {
                "The session timeout is not within the range allowed by the broker (as configured by group.min.session.timeout.ms and group.max.session.timeout.ms).".to_owned()
            }
            ErrorCode::GroupAuthorizationFailed => format!("Not authorized to access group: {group}"),
            ErrorCode::InvalidGroupId => "The configured groupId is invalid.".to_owned(),
            ErrorCode::UnreleasedInstanceId => {
                "The instance ID is still used by another member in the consumer group. That member must leave first.".to_owned()
            }
            ErrorCode::UnsupportedVersion => {
                "The cluster does not support the new CONSUMER group protocol. Set group.protocol=classic on the consumer configs to revert to the CLASSIC protocol until the cluster is upgraded.".to_owned()
            }
            code => format!("{code} for group {group}"),
        };
        ConsumerError::Group { code, message }
    }
}

fn list(partitions: &[TopicPartition]) -> String {
    let names: Vec<String> = partitions.iter().map(TopicPartition::to_string).collect();
    format!("[{}]", names.join(", "))
}
