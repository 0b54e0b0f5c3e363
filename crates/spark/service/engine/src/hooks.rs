//! How a feature takes part in a streaming query without the driver knowing it.

use std::sync::Arc;

use andiron_analyzer::ResolverSession;
use andiron_connector_api::connector::{MicroBatchSink, MicroBatchSource, Pending};
use andiron_planner::resolved::{Resolved, StreamingSource};
use andiron_streaming::machine::OffsetText;
use andiron_streaming::recovery::Start;
use andiron_values::SparkError;

/// A streaming leaf of the plan and the source that reads its rows.
pub struct PlannedSource {
    pub leaf: Arc<StreamingSource>,
    pub source: Box<dyn MicroBatchSource>,
}

/// A query that has recovered from its checkpoint.
pub struct Recovered<'a> {
    pub session: &'a ResolverSession,
    pub query_id: &'a str,
    pub start: &'a Start,
    /// When its last batch was planned.
    pub batch_time_ms: i64,
    pub sink: &'a mut dyn MicroBatchSink,
}

/// Follows one run of a query. The driver waits for each call, and an error fails the query.
pub trait QueryObserver: Send {
    /// Not called if the query does not fit its checkpoint.
    fn started<'a>(&'a mut self, _query: Recovered<'a>) -> Pending<'a, ()> {
        Box::pin(async { Ok(()) })
    }

    /// Precedes the write of a batch's offsets.
    fn planned(&mut self, _batch: i64, _time_ms: i64) -> Pending<'_, ()> {
        Box::pin(async { Ok(()) })
    }

    /// Follows the write of a batch's commit.
    fn committed(&mut self, _batch: i64, _time_ms: i64) -> Pending<'_, ()> {
        Box::pin(async { Ok(()) })
    }

    /// Gives the committed offset of each source, at the start and after each batch.
    fn advanced(&mut self, _sources: &[PlannedSource], _offsets: &[OffsetText]) {}

    /// May add advice to the error with which the query ends.
    fn failed(&self, error: SparkError) -> SparkError {
        error
    }
}

/// A batch whose offsets are chosen, and whose rows are not read yet.
pub(crate) struct NextBatch<'a> {
    pub session: &'a ResolverSession,
    pub query_id: &'a str,
    pub id: i64,
    pub start: &'a [OffsetText],
    pub end: &'a [OffsetText],
    pub sources: &'a mut [PlannedSource],
    pub sink: &'a mut dyn MicroBatchSink,
}

/// Replaces the plan of a query without state while it runs.
pub(crate) trait Replanner: Send {
    /// The plan from this batch on, if it changes. The sources then have its leaves.
    fn before_batch<'a>(&'a mut self, batch: NextBatch<'a>) -> Pending<'a, Option<Resolved>>;
}
