//! The sources that can go back, and whether they still have their data.

use std::collections::{BTreeMap, BTreeSet};

use andiron_connector_api::connector::rewind::{RewindableSource, SourceChange, SourceRewind, StartedSource};
use andiron_connector_api::connector::{Capability, Endpoint};
use andiron_values::SparkError;
use andiron_values::conf::Settings;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::history::{CheckpointHistory, Target};
use andiron_engine::Session;
use andiron_engine::hooks::PlannedSource;

const BATCH_LIMITS: [&str; 5] = [
    "maxOffsetsPerTrigger",
    "maxFilesPerTrigger",
    "maxBytesPerTrigger",
    "streaming-max-files-per-micro-batch",
    "streaming-max-rows-per-micro-batch",
];

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Source {
    /// As in progress reports.
    description: String,
    /// None if an earlier release has stored the source.
    #[serde(default)]
    endpoint: Option<Endpoint>,
    pub dead_letter_topics: Vec<String>,
    /// Those of earlier runs. A corrected query may have none, and still read what was replayed from them.
    #[serde(default)]
    earlier_dead_letter_topics: BTreeSet<String>,
    /// Whether an option such as `maxOffsetsPerTrigger` limits its batches.
    #[serde(default)]
    pub is_limited: bool,
    /// What its connector has described, under the connector's name. Other names may be there with a null.
    #[serde(flatten)]
    by_connector: BTreeMap<String, Value>,
}

impl Source {
    pub fn new(session: &Session, job_settings: &Settings, PlannedSource { leaf, source }: &PlannedSource) -> Self {
        let endpoint = source.endpoint();
        let mut by_connector = BTreeMap::new();
        if let Ok(connector) = session.connector(&leaf.read.format, Capability::Read)
            && let Some(rewindable) = connector.rewindable_source()
        {
            let defaults = &session.shared().table_options;
            let started = StartedSource { endpoint: &endpoint, options: &leaf.read.options, defaults, job_settings };
            by_connector.insert(connector.name().to_owned(), rewindable.describe(session.for_connectors(), &started));
        }
        Self {
            description: source.description(),
            endpoint: Some(endpoint),
            dead_letter_topics: source.written_topics(),
            earlier_dead_letter_topics: BTreeSet::new(),
            is_limited: BATCH_LIMITS.iter().any(|option| leaf.read.options.get(option).is_some()),
            by_connector,
        }
    }

    /// Keeps what must be known of the same source in the run before.
    pub fn inherit(&mut self, earlier: &Self) {
        self.earlier_dead_letter_topics = earlier.all_dead_letter_topics();
    }

    fn all_dead_letter_topics(&self) -> BTreeSet<String> {
        self.dead_letter_topics.iter().chain(&self.earlier_dead_letter_topics).cloned().collect()
    }

    pub fn endpoint(&self) -> Endpoint {
        self.endpoint.clone().unwrap_or_else(|| Endpoint::of_description(&self.description))
    }

    /// Its connector, and what that has described.
    pub fn connector(&self, session: &Session) -> Option<(&'static dyn RewindableSource, &Value)> {
        session.connectors().iter().find_map(|connector| {
            let description = self.by_connector.get(connector.name()).filter(|stored| !stored.is_null())?;
            Some((connector.rewindable_source()?, description))
        })
    }

    pub fn check_kind(&self, session: &Session) -> Result<(), SparkError> {
        if self.connector(session).is_some() || self.endpoint() == Endpoint::Generated {
            return Ok(());
        }
        Err(SparkError::unsupported(format!("rewinding the source {}", self.description)))
    }
}

/// A source on its way to a target.
pub(super) struct SourceMove<'a> {
    session: &'a Session,
    history: &'a CheckpointHistory<'a>,
    index: usize,
    target: &'a Target,
    endpoint: Endpoint,
    pub dead_letter_topics: Vec<String>,
    /// These are passed on as the fields of [`SourceRewind`].
    pub undone: &'a [u64],
    pub undone_by_others: &'a [u64],
    pub is_full_refresh: bool,
}

impl<'a> SourceMove<'a> {
    pub fn new(session: &'a Session, history: &'a CheckpointHistory<'a>, index: usize, target: &'a Target) -> Self {
        let source = &history.description.sources[index];
        Self {
            session,
            history,
            index,
            target,
            endpoint: source.endpoint(),
            dead_letter_topics: Vec::from_iter(source.all_dead_letter_topics()),
            undone: &[],
            undone_by_others: &[],
            is_full_refresh: false,
        }
    }

    fn source(&self) -> &Source {
        &self.history.description.sources[self.index]
    }

    fn request<'r>(&'r self, description: &'r Value) -> SourceRewind<'r> {
        let Self { history, index, target, .. } = *self;
        let undone_points = history.points.iter().filter(|point| point.batch >= target.first_undone());
        SourceRewind {
            description,
            endpoint: &self.endpoint,
            defaults: &self.session.shared().table_options,
            checkpoint: &history.folder.checkpoint,
            index,
            from: target.offset(index),
            until: history.end.get(index).and_then(Option::as_deref),
            between: undone_points.filter_map(|point| point.offsets().ok()?.sources.get(index)?.clone()).collect(),
            undone: self.undone,
            undone_by_others: self.undone_by_others,
            first_end: history.first_ends.get(index).and_then(Option::as_deref),
            first_batch_ms: history.first_batch_ms,
            dead_letter_topics: &self.dead_letter_topics,
            is_full_refresh: self.is_full_refresh,
            // The last record of each key makes the same table, unless that has keys whose tombstones are gone.
            allows_compaction: history.description.upserts && target.point.is_none(),
        }
    }

    /// See [`RewindableSource::first_revoked`].
    pub async fn first_revoked(&self) -> Result<Option<u64>, SparkError> {
        let Some((connector, description)) = self.source().connector(self.session) else { return Ok(None) };
        connector.first_revoked(self.session.for_connectors(), &self.request(description)).await
    }

    /// Fails if it cannot read its data again.
    pub async fn plan(&self) -> Result<SourceChange, SparkError> {
        let source = self.source();
        if let Some((connector, description)) = source.connector(self.session) {
            return connector.plan(self.session.for_connectors(), &self.request(description)).await;
        }
        let SourceRewind { from, until, .. } = self.request(&Value::Null);
        let mut generated = SourceChange::default();
        if from != until {
            generated.changes.push(format!("{} goes back to {}", source.description, from.unwrap_or("its start")));
        }
        Ok(generated)
    }
}
