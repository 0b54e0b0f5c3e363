//! The sessions and queries of a job's run.

mod writes;

use std::path::Path;
use std::sync::Arc;

use andiron_connector_api::checkpoint::CheckpointStore;
use andiron_connector_api::connector::{ConnectorSession, Connectors, Pending};
use andiron_jobs::job::{Position, Query};
use andiron_python::Launcher;
use andiron_store::Location;
use andiron_values::SparkError;
use andiron_values::conf::{Conf, Settings};
pub use andiron_values::job::JobLease;

pub use andiron_operators::codec::is_shared;
pub use andiron_operators::memory::QueryMemory;

pub(crate) use self::writes::write_of;
use crate::query_manager::StreamingQuery;

/// A query that is about to run.
pub struct StartedQuery<'a> {
    pub query: &'a Arc<StreamingQuery>,
    /// None if the query gets a new checkpoint at each start.
    pub checkpoint: Option<String>,
    /// How long a batch is meant to last in real-time mode, and otherwise 0.
    pub batch_ms: i64,
    /// Whether its trigger ends it.
    pub is_finite: bool,
    /// False if its sink only shows or drops them.
    pub keeps_rows: bool,
    pub conf: &'a Conf,
}

/// The run to which the sessions of one user belong.
pub trait JobRun: JobLease {
    /// What its sessions start with.
    fn settings(&self) -> &Settings;

    /// The token that opens its sessions and no others, on a server that has a token. It is their user, a colon, and a
    /// random text, and needs no escaping in a URL.
    fn token(&self) -> &str;

    /// A text as it may be shown outside the run.
    fn without_secrets(&self, text: String) -> String;

    /// What a worker must keep out of its log while it runs the job's functions.
    fn own_secrets(&self) -> &[String] {
        &[]
    }

    /// Whether all nodes see the same files under a local path.
    fn is_shared(&self, path: &Path) -> bool;

    /// Tells the coordinator of a query. [`JobLease::check`] waits until it is stored.
    fn register(&self, query: Query);

    fn set_positions(&self, checkpoint: &str, positions: Vec<Position>);

    /// Has retention keep all records of each topic until a query has a position in it.
    fn await_topics(&self, _topics: Vec<String>) {}

    /// Tells the coordinator that a query has committed its first batch.
    fn set_has_batches(&self, checkpoint: &str);

    /// Keeps a version on trial from passing its next [`JobLease::check`] if another job has this query.
    fn claim(&self, checkpoint: &str, query_id: &str);

    /// Precedes a write. If the version is on trial, it waits until the coordinator has the text for a rejection.
    fn announce(&self, write: String) -> Pending<'_, ()>;

    /// The earlier query whose batches this one would repeat, given that its checkpoint has none. `path` is the checkpoint as the
    /// program has written it.
    fn lost_query(&self, query: &Query, path: &str) -> Option<Query>;

    /// Whether its version may still give way to the earlier one.
    fn is_trial(&self) -> bool {
        false
    }

    /// The queries of earlier runs of the same version.
    fn earlier_queries(&self) -> Vec<Query> {
        Vec::new()
    }

    /// The refusal of a query whose `foreachBatch` has written later batches than its checkpoint has.
    fn check_function<'a>(
        &'a self,
        _session: &'a dyn ConnectorSession,
        _connectors: Connectors,
        _checkpoint: &'a CheckpointStore,
        _query_id: &'a str,
    ) -> Pending<'a, Option<SparkError>> {
        Box::pin(async { Ok(None) })
    }

    /// Lets the run follow a query, also beyond the end of its session. Fails if the settings for that are invalid.
    fn watch(&self, started: StartedQuery<'_>) -> Result<(), SparkError>;

    /// How its sessions start Python workers.
    fn launcher(&self) -> Launcher {
        Launcher::default()
    }

    /// The memory of its queries, if it has a limit of its own.
    fn memory(&self) -> Option<&QueryMemory> {
        None
    }

    /// Whether its queries may run on the workers of other nodes.
    fn uses_workers(&self) -> bool {
        true
    }
}

/// Whether only this node has the files at a location.
pub(crate) fn is_local(job: &dyn JobRun, location: &Location) -> bool {
    location.local().is_some_and(|path| !job.is_shared(path))
}

/// Fails if the name of the shared table that `earlier` has written now means a local one at `path`. That happens when a job moves
/// away from the warehouse that has the name.
pub fn check_same_table(
    job: &dyn JobRun,
    conf: &Conf,
    earlier: &Query,
    name: &str,
    path: &str,
) -> Result<(), SparkError> {
    let is_local = |path: &str| Location::parse(path, conf).is_ok_and(|location| is_local(job, &location));
    let sink = earlier.endpoints().sink;
    let Some(shared) = sink.locations().first().filter(|folder| !is_local(folder)) else { return Ok(()) };
    if !earlier.is_shared || !is_local(path) {
        return Ok(());
    }
    let message = format!(
        "The job has written the table {name} at {shared}, but on this node it would be at {path}. Create it here with the \
         earlier LOCATION, or submit the job again to go on in the other table."
    );
    Err(SparkError::analysis("JOB_TABLE_LOST", "55000", message))
}
