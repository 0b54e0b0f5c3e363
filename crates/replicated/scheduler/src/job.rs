//! The durable state of a job. It is stored as JSON, so fields may be added but not renamed.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::definition::Mirror;
use crate::endpoint::Endpoints;
use crate::limits::{LINE_BYTES_MAX, TRIAL_WRITE_BYTES_MAX, TRIAL_WRITES_MAX};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Job {
    pub version: Version,
    /// Set until `version` has run for the first time.
    pub trial: Option<Trial>,
    pub goal: Goal,
    /// Precedes the goal until it is complete or refused.
    pub rewind: Option<Rewind>,
    /// The id of the last complete rewind.
    pub rewound: Option<String>,
    /// Where it runs or ran last, and at first where it was submitted.
    pub node: i32,
    pub run: Option<Run>,
    /// The runs of this version that failed or were lost.
    pub restarts: u32,
    /// The failures since the last stable run.
    pub failures: u32,
    /// Why the last of those runs ended.
    pub error: Option<Line>,
    /// The error with which a mirror has told that it differs from its database. It outlasts the errors of later runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub loss: Option<Line>,
    /// By their checkpoints.
    pub queries: BTreeMap<String, Query>,
    /// The queries of earlier versions that this one has not started. It may yet do so, so they hold their records. They take no
    /// part in a rewind, do not keep it from leaving a lost node, and another job may take their checkpoints.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub unused: BTreeMap<String, Query>,
    /// The topics of queries that this version could not start yet, because a topic had no record to show its columns.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub awaited_topics: Vec<String>,
    /// The first time of its schedule after the start of its latest run. Without it a job with a schedule is due.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_run_ms: Option<i64>,
}

/// Names a definition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Version {
    /// The id of its submission.
    pub id: String,
    pub number: u32,
    pub submitted_ms: i64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trial {
    /// What the job returns to if the new version cannot start.
    pub earlier: Option<Box<Job>>,
    /// What the new version may have written, as texts for the user. Each is stored before its write begins.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub writes: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Goal {
    Run,
    Stop,
    /// It has ended by itself. A schedule starts it again.
    Done,
    /// It has ended the engine again and again.
    SetAside,
    Remove,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Rewind {
    /// The same in all attempts.
    pub id: String,
    pub to_ms: i64,
    #[serde(default)]
    pub mode: RewindMode,
}

impl Rewind {
    pub fn new(id: String, to_ms: i64) -> Self {
        Self { id, to_ms, mode: RewindMode::Lossless }
    }
}

/// Which rows a rewind may remove although the job cannot compute them again.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum RewindMode {
    #[default]
    Lossless,
    /// Those that depend on rows which a static table has lost, and those of a query that a script no longer starts.
    AllowDeletedRows,
    /// Any. These tables, or all if none is named, start over with the data that exists now. The time has no effect.
    FullRefresh { tables: Vec<String> },
}

impl RewindMode {
    pub fn is_full_refresh(&self) -> bool {
        matches!(self, Self::FullRefresh { .. })
    }
}

/// One attempt of one engine process to run or rewind the job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Run {
    /// Greater than that of every earlier run under the job's name.
    pub epoch: i64,
    /// Identifies the engine process.
    pub incarnation: String,
    /// How long that process may be silent.
    pub timeout_ms: i64,
    pub started_ms: i64,
    pub is_ready: bool,
    /// Whether it is told to stop.
    pub is_stopping: bool,
    /// Whether it ran a version that was rejected, so that its positions release no records.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_rejected: bool,
    /// Set if the coordinator stops it as failed.
    pub failure: Option<String>,
    /// The checkpoints of the queries that it has started.
    pub checkpoints: Vec<String>,
}

/// A streaming query that has a lasting checkpoint.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Query {
    /// The id in its checkpoint.
    pub id: String,
    pub name: Option<String>,
    /// An absolute path or a URL.
    pub checkpoint: String,
    /// Whether every node reaches its checkpoint, and the files that it streams from and to.
    pub is_shared: bool,
    /// If it is shared, the local paths that another node must share too. An earlier release has stored none.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub local_paths: BTreeSet<String>,
    /// The texts of progress reports, to be shown.
    pub sources: Vec<String>,
    pub sink: String,
    /// The option `topic` of a Kafka sink.
    pub sink_topic: Option<String>,
    /// None if an earlier release has stored the query.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub endpoints: Option<Endpoints>,
    pub positions: Vec<Position>,
    /// Whether its checkpoint is known to have had a batch.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_batches: bool,
    /// Whether its trigger ends it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_finite: bool,
    /// Whether the script has not started it in its last run that came to its end, or to a query without one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_skipped: bool,
}

impl Query {
    pub fn endpoints(&self) -> Endpoints {
        let described = || Endpoints::of_descriptions(&self.sources, &self.sink, self.sink_topic.as_deref());
        self.endpoints.clone().unwrap_or_else(described)
    }
}

/// The first offsets of a topic that a query would read after a restart.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Position {
    pub topic: String,
    /// In Kafka's text form, if the broker has told it.
    pub topic_id: Option<String>,
    /// Partitions with their offsets. A partition that is missing is read from its beginning.
    pub offsets: Vec<(i32, i64)>,
    /// Whether missing partitions are not read at all, as with the option `assign`.
    #[serde(default)]
    pub is_assigned: bool,
}

impl Position {
    /// The first offset of a partition that is yet to be read; `None` if the query does not read that partition.
    pub fn unread(&self, partition: i32) -> Option<i64> {
        let stored = self.offsets.iter().find(|(index, _)| *index == partition);
        stored.map(|(_, offset)| *offset).or((!self.is_assigned).then_some(0))
    }
}

/// A text with its time since the epoch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Line {
    pub time_ms: i64,
    pub text: String,
}

impl Job {
    /// An earlier release has stored only the error.
    pub(crate) fn has_lost_changes(&self) -> bool {
        self.loss.is_some() || self.error.as_ref().is_some_and(|error| error.text.starts_with(Mirror::LOST_CHANGES))
    }

    /// Keeps the error of a run of this version if it tells of lost changes.
    pub(crate) fn note_loss(&mut self, time_ms: i64, error: &str) {
        if error.starts_with(Mirror::LOST_CHANGES) {
            self.loss = Some(Line { time_ms, text: error.to_owned() });
            self.error.clone_from(&self.loss);
        }
    }

    /// Whether another node could continue it. Without a query that is unknown. A version on trial may not have started all
    /// its queries, and may give way to the earlier one, so that must be movable too.
    pub fn is_movable(&self) -> bool {
        !self.queries.is_empty()
            && self.queries.values().all(|query| query.is_shared)
            && self.trial.as_ref().is_none_or(|trial| trial.earlier.as_deref().is_some_and(Job::is_movable))
    }

    pub(crate) fn needs_run(&self) -> bool {
        self.goal == Goal::Run || self.rewind.is_some()
    }

    /// The positions from which it holds records. An awaited topic is held from its beginning, until a query has a position in it.
    pub(crate) fn positions(&self) -> Vec<Position> {
        let is_read = |topic: &String| {
            self.queries.values().flat_map(|query| &query.positions).any(|position| position.topic == *topic)
        };
        let beginning =
            |topic: &String| Position { topic: topic.clone(), topic_id: None, offsets: Vec::new(), is_assigned: false };
        let awaited = self.awaited_topics.iter().filter(|topic| !is_read(topic)).map(beginning);
        self.queries
            .values()
            .chain(self.unused.values())
            .flat_map(|query| query.positions.clone())
            .chain(awaited)
            .collect()
    }

    /// Holds all records of its topics, as is needed until a rewind reports its positions.
    pub(crate) fn reset_positions(&mut self) {
        let positions = self.queries.values_mut().flat_map(|query| &mut query.positions);
        positions.flat_map(|position| &mut position.offsets).for_each(|(_, offset)| *offset = 0);
    }

    /// How the run ends no longer counts: the job may have another version or goal by then.
    pub(crate) fn stop_run(&mut self) {
        if let Some(run) = &mut self.run {
            run.is_stopping = true;
            run.failure = None;
        }
    }

    /// The ids of the definitions that it needs.
    pub(crate) fn definitions(&self) -> impl Iterator<Item = &String> {
        let earlier = self.trial.iter().flat_map(|trial| &trial.earlier);
        earlier.map(|earlier| &earlier.version.id).chain([&self.version.id])
    }
}

impl Line {
    /// About its size as JSON.
    pub(crate) fn bytes(&self) -> usize {
        self.text.len() + 32
    }
}

/// Adds to the writes of a trial, within their limits. Returns whether the list has changed.
pub(crate) fn add_write(writes: &mut Vec<String>, text: &str) -> bool {
    let text = &text[..text.floor_char_boundary(TRIAL_WRITE_BYTES_MAX)];
    if writes.len() > TRIAL_WRITES_MAX || writes.iter().any(|known| known == text) {
        return false;
    }
    writes.push(if writes.len() < TRIAL_WRITES_MAX { text } else { "further changes" }.to_owned());
    true
}

pub(crate) fn shortened(mut text: String) -> String {
    if text.len() > LINE_BYTES_MAX {
        text.truncate(text.floor_char_boundary(LINE_BYTES_MAX));
        text.push_str(" ...");
    }
    text
}
