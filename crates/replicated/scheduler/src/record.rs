//! The records of the compacted topic of jobs. Keys and values are JSON, and a missing value is a tombstone.

use std::sync::Arc;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::definition::Definition;
use crate::job::{Job, Line};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Record {
    Definition {
        job: String,
        id: String,
        value: Option<Arc<Definition>>,
    },
    Job {
        job: String,
        value: Option<Arc<Job>>,
    },
    /// `first` is the number of its first line in the job's log.
    Log {
        job: String,
        first: u64,
        value: Option<Lines>,
    },
    /// Has no state. Its commit shows that the coordinator still leads which answers a heartbeat, or with -1 another request.
    Lease {
        node: i32,
    },
}

/// Consecutive lines of a job's log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Lines {
    /// The run of the last line, and how many lines that run had then.
    pub epoch: i64,
    pub run_lines: u64,
    pub lines: Vec<Line>,
}

#[derive(Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "camelCase")]
enum Key {
    Definition {
        job: String,
        id: String,
    },
    Job {
        job: String,
    },
    Log {
        job: String,
        first: u64,
    },
    Lease {
        node: i32,
    },
    /// Of a later release.
    #[serde(other)]
    Unknown,
}

impl Record {
    /// Returns key and value.
    pub fn encode(&self) -> serde_json::Result<(Vec<u8>, Option<Vec<u8>>)> {
        let (key, value) = match self.clone() {
            Record::Definition { job, id, value } => (Key::Definition { job, id }, encode(value.as_deref())?),
            Record::Job { job, value } => (Key::Job { job }, encode(value.as_deref())?),
            Record::Log { job, first, value } => (Key::Log { job, first }, encode(value.as_ref())?),
            Record::Lease { node } => (Key::Lease { node }, Some(b"{}".to_vec())),
        };
        Ok((serde_json::to_vec(&key)?, value))
    }

    /// Its size in a batch, or a little more.
    pub(crate) fn bytes(&self) -> usize {
        self.encode().map_or(0, |(key, value)| key.len() + value.map_or(0, |value| value.len())) + 32
    }

    /// None for a type of record that this release does not know.
    pub fn decode(key: &[u8], value: Option<&[u8]>) -> serde_json::Result<Option<Record>> {
        Ok(Some(match serde_json::from_slice(key)? {
            Key::Definition { job, id } => Record::Definition { job, id, value: decode(value)?.map(Arc::new) },
            Key::Job { job } => Record::Job { job, value: decode(value)?.map(Arc::new) },
            Key::Log { job, first } => Record::Log { job, first, value: decode(value)? },
            Key::Lease { node } => Record::Lease { node },
            Key::Unknown => return Ok(None),
        }))
    }
}

fn encode(value: Option<&impl Serialize>) -> serde_json::Result<Option<Vec<u8>>> {
    value.map(serde_json::to_vec).transpose()
}

fn decode<T: DeserializeOwned>(value: Option<&[u8]>) -> serde_json::Result<Option<T>> {
    value.map(serde_json::from_slice).transpose()
}
