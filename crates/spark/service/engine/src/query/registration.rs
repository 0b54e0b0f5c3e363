//! Tells the coordinator of jobs where the files of a query are, and how far it has read its topics.

use std::sync::Arc;

use andiron_jobs::job::Query;
use andiron_store::Location;
use andiron_streaming::machine::OffsetText;
use andiron_values::SparkError;
use andiron_values::conf::Conf;

use crate::hooks::{PlannedSource, QueryObserver};
use crate::job::JobRun;
use crate::query_manager::StreamingQuery;

pub(super) struct Registration {
    job: Arc<dyn JobRun>,
    checkpoint: String,
}

/// Returns when the coordinator knows where the query's files are, so that the job will not move away from them.
pub(super) async fn register(
    job: &Arc<dyn JobRun>,
    query: &StreamingQuery,
    checkpoint: &Location,
    conf: &Conf,
) -> Result<Registration, SparkError> {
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
    job.check().await?;
    Ok(Registration { job: Arc::clone(job), checkpoint: checkpoint.plain() })
}

impl QueryObserver for Registration {
    fn advanced(&mut self, sources: &[PlannedSource], offsets: &[OffsetText]) {
        let positions = sources.iter().zip(offsets).flat_map(|(planned, end)| planned.source.positions(end.as_deref()));
        self.job.set_positions(&self.checkpoint, positions.collect());
    }
}
