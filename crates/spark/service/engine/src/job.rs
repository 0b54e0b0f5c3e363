//! The sessions and queries of a job's run.

use std::path::Path;

use andiron_analyzer::ResolverSession;
pub use andiron_catalog::BUILDER_WAREHOUSE_DIR;
use andiron_connector_api::connector::TopicPosition;
use andiron_jobs::job::{Position, Query};
use andiron_store::Location;
use andiron_values::conf::{Conf, Settings};
pub use andiron_values::job::JobLease;
use andiron_values::{Options, SparkError};

pub use andiron_operators::codec::is_shared;

use crate::query_manager::StreamingQuery;

/// How descriptions of sources and sinks begin if a path follows.
const OF_FILES: [&str; 4] = ["DeltaSource[", "DeltaSink[", "FileStreamSource[", "FileSink["];
/// The same if a table's name may follow instead, which has no slash.
const OF_NAMES: [&str; 2] = ["IcebergSource[", "IcebergSink["];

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
    let endpoints = query.endpoints();
    let descriptions = endpoints.sources.iter().chain([&endpoints.sink]);
    let paths = descriptions.filter_map(|text| {
        let mut kinds = OF_FILES.iter().chain(OF_NAMES.iter().filter(|_| text.contains('/')));
        kinds.find_map(|kind| text.strip_prefix(kind)?.strip_suffix(']'))
    });
    let mut locations = paths.filter_map(|path| Location::parse(path, conf).ok()).chain([checkpoint.clone()]);
    job.register(Query {
        id: query.id().to_owned(),
        name: query.name().map(str::to_owned),
        checkpoint: checkpoint.plain(),
        is_shared: locations.all(|location| location.local().is_none_or(|path| job.is_shared(path))),
        sources: endpoints.sources.clone(),
        sink: endpoints.sink.clone(),
        sink_topic: endpoints.sink_topic.clone(),
        positions: Vec::new(),
    });
    job.check().await
}

pub(crate) fn position(TopicPosition { topic, topic_id, offsets, is_assigned }: TopicPosition) -> Position {
    Position { topic, topic_id, offsets, is_assigned }
}
