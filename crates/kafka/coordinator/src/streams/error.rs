//! Why a StreamsGroupHeartbeat is refused.

use andiron_protocol::ErrorCode;

use crate::error::ConsumerGroupError;

/// The text goes to the client.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum StreamsGroupError {
    /// A refusal that consumer groups have in the same words.
    #[error(transparent)]
    Membership(#[from] ConsumerGroupError),
    #[error("{0}")]
    InvalidRequest(String),
    #[error("{0}")]
    InvalidTopology(String),
    #[error(
        "The streams group member has a {than} member epoch ({asked}) than the one known by the group coordinator ({known}). The member must abandon all its partitions and rejoin."
    )]
    FencedEpoch { than: &'static str, asked: i32, known: i32 },
    /// The log has a state of the member that is not known.
    #[error("The streams group member is in a unknown state. The member must abandon all its tasks and rejoin.")]
    UnknownState,
    #[error("The streams group has reached its maximum capacity of {0} members.")]
    Full(i32),
}

impl StreamsGroupError {
    /// Kafka's code.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Membership(error) => error.code(),
            Self::InvalidRequest(_) => ErrorCode::InvalidRequest,
            Self::InvalidTopology(_) => ErrorCode::StreamsInvalidTopology,
            Self::FencedEpoch { .. } | Self::UnknownState => ErrorCode::FencedMemberEpoch,
            Self::Full(_) => ErrorCode::GroupMaxSizeReached,
        }
    }
}
