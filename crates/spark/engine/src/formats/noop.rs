//! The format `noop`: everything is computed and nothing is kept. Benchmarks use it.

use futures::future::BoxFuture;

use super::{SinkFormat, SinkWrite};
use crate::session::count_rows;
use crate::{Resolved, Session, SparkError};

pub(super) struct Noop;

impl SinkFormat for Noop {
    fn name(&self) -> &str {
        "noop"
    }

    fn write<'a>(
        &'a self,
        session: &'a Session,
        rows: &'a Resolved,
        _request: &'a SinkWrite,
    ) -> BoxFuture<'a, Result<(), SparkError>> {
        Box::pin(async move { count_rows(session, rows).await.map(drop) })
    }
}
