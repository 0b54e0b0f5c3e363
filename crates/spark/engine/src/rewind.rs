//! Moves the queries of a job back in time.

use std::sync::Arc;

use andiron_connectors::connector::Pending;
use andiron_jobs::api::RewindPlan;
use andiron_jobs::job::{Query, Rewind};
use andiron_values::SparkError;
use futures::future::BoxFuture;

use crate::Session;

#[derive(Debug)]
pub enum RewindError {
    /// Neither this attempt nor an earlier one has changed anything.
    Refused(SparkError),
    /// The same rewind must be tried again.
    Interrupted(SparkError),
}

/// What a rewind would do, or why it is not possible. It changes nothing, and the queries may be running.
pub fn plan<'a>(_session: &'a Arc<Session>, _queries: &'a [Query], _to_ms: i64) -> Pending<'a, RewindPlan> {
    Box::pin(async { Err(SparkError::unsupported("rewind")) })
}

/// Carries out or completes a rewind of stopped queries. Returns them with their new positions.
pub fn execute<'a>(
    _session: &'a Arc<Session>,
    _queries: &'a [Query],
    _rewind: &'a Rewind,
) -> BoxFuture<'a, Result<Vec<Query>, RewindError>> {
    Box::pin(async { Err(RewindError::Refused(SparkError::unsupported("rewind"))) })
}
