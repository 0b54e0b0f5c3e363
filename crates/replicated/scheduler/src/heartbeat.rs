//! What a node's agent and the coordinator tell each other. Either may be repeated, lost or late.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::definition::Definition;
use crate::job::{Line, Query, Rewind};

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RunId {
    pub job: String,
    pub epoch: i64,
}

/// An engine process that runs jobs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Member {
    pub node: i32,
    /// Random for each process.
    pub incarnation: String,
    /// How long it may be silent before its jobs move.
    pub timeout_ms: i64,
    /// The earlier processes of this node whose end its server has seen, oldest first.
    pub exits: Vec<Exit>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Exit {
    pub incarnation: String,
    /// Completes the sentence "The engine process ...".
    pub reason: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Heartbeat {
    pub member: Member,
    /// The runs that it was told to start.
    pub held: Vec<RunId>,
    /// Always 1, for a rolling upgrade: a coordinator of 54755f9e otherwise gives the node no job with options. This
    /// coordinator ignores it, so that the next release can leave it out.
    #[serde(default)]
    pub level: u32,
    /// Those with changes that the coordinator has not confirmed.
    pub reports: Vec<Report>,
    /// It has given up all leases, and takes no more runs.
    pub is_leaving: bool,
    /// The runs with a batch that takes unusually long. Each text completes "The job ...".
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stalls: Vec<(RunId, String)>,
    /// The scripts that would write rows again if they were restarted: they have no endless query, or one without a checkpoint.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unrepeatable: Vec<RunId>,
    /// The node's `andiron.query.shared.paths`.
    pub shared_paths: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Report {
    pub run: RunId,
    pub is_ready: bool,
    pub ending: Option<Ending>,
    pub queries: Vec<Query>,
    /// The checkpoints that a version on trial is going to use, with the ids of their queries.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub claims: BTreeMap<String, String>,
    /// What a version on trial is going to write.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub writes: Vec<String>,
    /// See [`crate::job::Job::awaited_topics`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub awaited_topics: Vec<String>,
    /// The number of the run's lines before `lines`.
    pub first_line: u64,
    pub lines: Vec<Line>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Ending {
    Done,
    Stopped,
    Failed(String),
    /// A rewind is not possible, and nothing was changed.
    Refused(String),
}

/// A run that belongs to the agent. The lease of a run that the response lacks is over.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Assignment {
    pub run: RunId,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_stopping: bool,
    /// For a run that the agent does not hold yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub task: Option<Box<Task>>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Task {
    pub definition: Definition,
    pub version: u32,
    /// The ids of the submissions that may still run: during a trial that of the earlier version, and last that of this one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub submissions: Vec<String>,
    /// When the version was submitted, unless the job's error says already that it has lost changes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lossless_since_ms: Option<i64>,
    /// Set if the run rewinds the queries instead of starting the program.
    pub rewind: Option<Rewind>,
    /// Those of earlier runs.
    pub queries: Vec<Query>,
    /// Those of earlier versions that this one has not started.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unused: Vec<Query>,
    /// See [`crate::job::Job::awaited_topics`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub awaited_topics: Vec<String>,
    /// Whether a failure rejects the version, until the run is ready.
    pub is_trial: bool,
}
