//! The sources that can go back, and whether they still have their data.

use std::collections::BTreeMap;

use andiron_connector_api::connector::Endpoint;
use andiron_delta::StreamRead;
use andiron_jobs::job::Position;
use andiron_kafka_connector::rewind::{self as topics, Connection};
use andiron_streaming::kafka;
use andiron_values::SparkError;
use andiron_values::conf::Settings;
use serde::{Deserialize, Serialize};

use super::counted;
use super::history::{History, Target};
use crate::Session;
use crate::hooks::PlannedSource;

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Source {
    /// As in progress reports.
    description: String,
    /// None if an earlier release has stored the source.
    #[serde(default)]
    endpoint: Option<Endpoint>,
    kafka: Option<Connection>,
    pub delta: Option<StreamRead>,
    pub dead_letter_topics: Vec<String>,
}

/// What going back means for one source.
#[derive(Default)]
pub(super) struct Move {
    pub changes: Vec<String>,
    pub positions: Vec<Position>,
}

impl Source {
    pub fn new(session: &Session, job_settings: &Settings, PlannedSource { leaf, source }: &PlannedSource) -> Self {
        let endpoint = source.endpoint();
        let options = &leaf.read.options;
        let of_server = &session.shared().table_options;
        let connection = || Connection::new(session.for_connectors(), of_server, options, job_settings);
        Self {
            kafka: matches!(endpoint, Endpoint::Topics { .. }).then(connection),
            delta: endpoint.table_location(andiron_delta::NAME).map(|path| StreamRead::new(path, options)),
            description: source.description(),
            endpoint: Some(endpoint),
            dead_letter_topics: source.written_topics(),
        }
    }

    fn endpoint(&self) -> Endpoint {
        self.endpoint.clone().unwrap_or_else(|| Endpoint::of_description(&self.description))
    }

    pub fn check_kind(&self) -> Result<(), SparkError> {
        if self.kafka.is_some() || self.delta.is_some() || self.endpoint() == Endpoint::Generated {
            return Ok(());
        }
        Err(SparkError::unsupported(format!("rewinding the source {}", self.description)))
    }

    /// Fails if it cannot read its data again. `undone` are the versions of its table that it will pass over.
    pub async fn go_back(
        &self,
        session: &Session,
        (history, index): (&History<'_>, usize),
        target: &Target,
        undone: &[u64],
    ) -> Result<Move, SparkError> {
        let checkpoint = &history.folder.checkpoint;
        let from = target.offset(index);
        let until = history.end.get(index).and_then(Option::as_deref);
        if let Some(connection) = &self.kafka {
            let from = topics::position(checkpoint, index, from).await?;
            let until = topics::position(checkpoint, index, until).await?;
            // The last record of each key makes the same table, unless that has keys whose tombstones are gone.
            let allows_compaction = history.description.upserts && target.point.is_none();
            let of_server = &session.shared().table_options;
            connection.check(session.for_connectors(), of_server, [&from, &until], allows_compaction).await?;
            return Ok(self.move_in_topics(&from, &until));
        }

        let mut change = format!("{} goes back to {}", self.description, from.unwrap_or("its start"));
        if let Some(read) = &self.delta {
            read.check(session.for_connectors(), (checkpoint, index), [from, until], undone).await?;
            let version = from.map(StreamRead::version).transpose()?;
            let place = version.map_or_else(|| "its start".to_owned(), |version| format!("version {version}"));
            change = format!("The table {} is read again from {place}", read.path);
        }
        Ok(Move { changes: Vec::from_iter((from != until).then_some(change)), ..Move::default() })
    }

    fn move_in_topics(&self, from: &kafka::Position, until: &kafka::Position) -> Move {
        let mut by_topic = BTreeMap::<&str, (Vec<(i32, i64)>, i64)>::new();
        for (at, offset) in &from.offsets {
            by_topic.entry(&at.topic).or_default().0.push((at.partition, *offset));
        }
        for (at, end) in &until.offsets {
            by_topic.entry(&at.topic).or_default().1 += (end - from.offsets.get(at).unwrap_or(&0)).max(0);
        }
        let mut moved = Move::default();
        for (topic, (offsets, count)) in by_topic {
            moved.changes.extend(
                (count > 0).then(|| format!("The topic {topic} goes back by {}", counted(count as usize, "offset"))),
            );
            moved.positions.push(Position {
                topic: topic.to_owned(),
                topic_id: topics::topic_id(from, topic).or_else(|| topics::topic_id(until, topic)),
                offsets,
                is_assigned: matches!(self.endpoint(), Endpoint::Topics { is_assigned: true, .. }),
            });
        }
        moved
    }
}
