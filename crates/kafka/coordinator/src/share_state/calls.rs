//! What a share coordinator is asked, and what it answers.

use std::fmt;
use std::sync::Arc;

use andiron_protocol::{ErrorCode, KafkaUuid as _, Uuid};

use super::StateBatch;

/// The start offset of a share partition whose leader has not chosen one yet.
pub(super) const NO_START_OFFSET: i64 = -1;

/// A share partition: one partition as one share group consumes it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ShareKey {
    pub group: Arc<str>,
    pub topic_id: Uuid,
    pub partition: i32,
}

impl ShareKey {
    /// Reads the key of a FindCoordinator request. The group may contain colons.
    pub fn parse(text: &str) -> Option<ShareKey> {
        let mut parts = text.trim_end_matches(':').rsplitn(3, ':');
        let (partition, topic_id) = (parts.next()?.parse().ok()?, Uuid::from_kafka(parts.next()?)?);
        let group = parts.next().filter(|group| group.chars().any(|c| c > ' '))?;
        Some(ShareKey { group: group.into(), topic_id, partition })
    }
}

/// The text whose hash selects the coordinator.
impl fmt::Display for ShareKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}", self.group, self.topic_id.to_kafka(), self.partition)
    }
}

/// A request for one share partition.
#[derive(Clone, Debug, PartialEq)]
pub struct Call {
    pub key: ShareKey,
    pub operation: Operation,
}

/// One variant for each of the APIs 83 to 87.
#[derive(Clone, Debug, PartialEq)]
pub enum Operation {
    /// Replaces the state.
    Initialize {
        state_epoch: i32,
        start_offset: i64,
    },
    /// Reads the state, and fences the leaders of earlier epochs.
    Read {
        leader_epoch: i32,
    },
    Write(StateWrite),
    Delete,
    Summarize,
}

/// A change of a share partition. Writes merge, so they may be applied twice and in any order.
#[derive(Clone, Debug, PartialEq)]
pub struct StateWrite {
    pub state_epoch: i32,
    pub leader_epoch: i32,
    /// Has no effect unless it is higher than the stored one.
    pub start_offset: i64,
    /// How many records from the start offset on are acknowledged or archived.
    pub delivery_complete_count: i32,
    pub batches: Vec<StateBatch>,
}

/// What the leader of a share partition starts from.
#[derive(Clone, Debug, PartialEq)]
pub struct ShareState {
    pub state_epoch: i32,
    /// -1 until a leader has chosen it.
    pub start_offset: i64,
    /// Sorted and disjoint, from the start offset on.
    pub batches: Vec<StateBatch>,
}

/// What the lag of a share partition is computed from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StateSummary {
    pub state_epoch: i32,
    pub leader_epoch: i32,
    /// -1 without state.
    pub start_offset: i64,
    /// -1 if it is not known.
    pub delivery_complete_count: i32,
}

/// The result of an operation.
#[derive(Clone, Debug, PartialEq)]
pub enum Answer {
    Done,
    State(ShareState),
    Summary(StateSummary),
    /// Unsolicited: the records before this offset are to be deleted.
    Trim(i64),
}

/// Why an operation failed, in Kafka's words.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct StateError {
    pub code: ErrorCode,
    pub message: String,
}

impl From<ErrorCode> for StateError {
    fn from(code: ErrorCode) -> StateError {
        StateError { code, message: code.message() }
    }
}

impl Operation {
    /// The error for an operation that found no coordinator, or whose record was not committed.
    pub fn failure(&self) -> impl Fn(ErrorCode) -> StateError + use<> {
        let action = match self {
            Operation::Initialize { .. } => "initialize share group state",
            Operation::Read { .. } => "read share group state",
            Operation::Write(_) => "write share group state",
            Operation::Delete => "delete share group state",
            Operation::Summarize => "read share group state summary",
        };
        move |cause| StateError {
            code: crate::error::of_failed_append(cause),
            message: format!("Unable to {action}: {}", cause.message()),
        }
    }
}

pub type Reply = Result<Answer, StateError>;
