//! The sources that can go back, and whether they still have their data.

use std::collections::BTreeMap;

use andiron_connector_api::connector::rewind::{RewindableSource, SourceChange, SourceRewind, StartedSource};
use andiron_connector_api::connector::{Capability, Endpoint};
use andiron_values::SparkError;
use andiron_values::conf::Settings;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::history::{History, Target};
use andiron_engine::Session;
use andiron_engine::hooks::PlannedSource;

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Source {
    /// As in progress reports.
    description: String,
    /// None if an earlier release has stored the source.
    #[serde(default)]
    endpoint: Option<Endpoint>,
    pub dead_letter_topics: Vec<String>,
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
            by_connector,
        }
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

    /// Fails if it cannot read its data again. `undone` are the versions of its table that it will pass over.
    pub async fn go_back(
        &self,
        session: &Session,
        history: &History<'_>,
        index: usize,
        target: &Target,
        undone: &[u64],
    ) -> Result<SourceChange, SparkError> {
        let from = target.offset(index);
        let until = history.end.get(index).and_then(Option::as_deref);
        let Some((connector, description)) = self.connector(session) else {
            let mut generated = SourceChange::default();
            if from != until {
                generated.changes.push(format!("{} goes back to {}", self.description, from.unwrap_or("its start")));
            }
            return Ok(generated);
        };

        let rewind = SourceRewind {
            description,
            endpoint: &self.endpoint(),
            defaults: &session.shared().table_options,
            checkpoint: &history.folder.checkpoint,
            index,
            from,
            until,
            undone,
            // The last record of each key makes the same table, unless that has keys whose tombstones are gone.
            allows_compaction: history.description.upserts && target.point.is_none(),
        };
        connector.plan(session.for_connectors(), &rewind).await
    }
}
