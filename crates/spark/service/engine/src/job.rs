//! The sessions and queries of a job's run.

use std::path::Path;

use andiron_analyzer::ResolverSession;
use andiron_connector_api::connector::TopicPosition;
use andiron_jobs::job::{Position, Query};
use andiron_store::Location;
use andiron_values::conf::{Conf, Settings};
pub use andiron_values::job::JobLease;
use andiron_values::{Options, SparkError};

pub use andiron_operators::codec::is_shared;

use crate::query_manager::StreamingQuery;

/// The run to which the sessions of one user belong.
pub trait JobRun: JobLease {
    /// What its sessions start with.
    fn settings(&self) -> &Settings;

    /// Whether all nodes see the same files under a local path.
    fn is_shared(&self, path: &Path) -> bool;

    /// Tells the coordinator of a query. [`JobLease::check`] waits until it is stored.
    fn register(&self, query: Query);

    fn set_positions(&self, checkpoint: &str, positions: Vec<Position>);
}

/// The properties of the client with which the session reads the table of a topic with these options.
pub fn client_properties(session: &ResolverSession, options: &Options) -> Vec<(String, String)> {
    let of_server = &session.shared().table_options;
    andiron_kafka_connector::table::client_properties(session, of_server, options).into_iter().collect()
}

/// Returns when the coordinator knows where the query's files are, so that the job will not move away from them.
pub(crate) async fn register(
    job: &dyn JobRun,
    query: &StreamingQuery,
    checkpoint: &Location,
    conf: &Conf,
) -> Result<(), SparkError> {
    let descriptions = query.descriptions();
    // A URL that does not parse with the session's settings is not local.
    let locations = query.endpoints().locations().filter_map(|path| Location::parse(path, conf).ok());
    let is_shared = |location: Location| location.local().is_none_or(|path| job.is_shared(path));
    let is_shared = locations.chain([checkpoint.clone()]).all(is_shared);
    job.register(Query {
        id: query.id().to_owned(),
        name: query.name().map(str::to_owned),
        checkpoint: checkpoint.plain(),
        is_shared,
        sources: descriptions.sources.clone(),
        sink: descriptions.sink.clone(),
        sink_topic: descriptions.sink_topic.clone(),
        endpoints: Some(query.endpoints().clone()),
        positions: Vec::new(),
    });
    job.check().await
}

pub(crate) fn position(TopicPosition { topic, topic_id, offsets, is_assigned }: TopicPosition) -> Position {
    Position { topic, topic_id, offsets, is_assigned }
}
