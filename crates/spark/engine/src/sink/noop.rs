//! The format `noop`: every batch is computed and nothing is kept.

use futures::future::BoxFuture;

use super::{Batch, MicroBatchSink};
use crate::SparkError;
use crate::session::count_rows;

pub(super) struct Noop;

impl MicroBatchSink for Noop {
    fn description(&self) -> String {
        "org.apache.spark.sql.execution.datasources.noop.NoopTable$".to_owned()
    }

    fn add_batch<'a>(&'a mut self, batch: &'a Batch<'a>) -> BoxFuture<'a, Result<Option<i64>, SparkError>> {
        Box::pin(async move { count_rows(batch.session, batch.rows).await.map(Some) })
    }
}
