//! How the program that runs the engine takes part in the start of each query.

use std::fmt::Debug;
use std::sync::Arc;

use andiron_connector_api::checkpoint::CheckpointStore;
use andiron_connector_api::connector::{Connector, Pending, QueryWrites};
use andiron_planner::Resolved;
use andiron_values::Options;

use super::Session;
use crate::hooks::{PlannedSource, QueryObserver};

/// A query with a lasting checkpoint that has its sources, and not yet its sink.
pub struct NewQuery<'a> {
    pub id: &'a str,
    pub checkpoint: &'a CheckpointStore,
    pub rows: &'a Resolved,
    pub sources: &'a mut [PlannedSource],
    pub sink: &'a dyn Connector,
    pub sink_options: &'a Options,
}

/// What a [`StartHook`] adds to a query.
pub struct Recording {
    /// The query's statements note their tables here.
    pub writes: Arc<QueryWrites>,
    pub observer: Box<dyn QueryObserver>,
}

pub trait StartHook: Debug + Send + Sync {
    /// An error refuses the query.
    fn admit<'a>(&'a self, session: &'a Session, query: NewQuery<'a>) -> Pending<'a, Option<Recording>>;
}
