//! What a query says about a checkpoint that has outlived its input or its output.

use andiron_connector_api::checkpoint::CheckpointStore;
use andiron_connector_api::connector::Pending;
use andiron_streaming::recovery::Start;
use andiron_values::SparkError;
use andiron_values::settings::FRESH_SINCE_MS;

use crate::hooks::{QueryObserver, Recovered};

/// The errors of sources that are no longer what the checkpoint's offsets refer to.
const REPLACED_SOURCE: [&str; 3] = [
    "KAFKA_DATA_LOSS.PARTITIONS_DELETED",
    "KAFKA_DATA_LOSS.PARTITION_OFFSET_CHANGED",
    "DIFFERENT_DELTA_TABLE_READ_BY_STREAMING_SOURCE",
];

/// The observer of a query with a lasting checkpoint.
pub(super) struct StaleCheckpoint(pub CheckpointStore);

impl QueryObserver for StaleCheckpoint {
    fn started<'a>(&'a mut self, query: Recovered<'a>) -> Pending<'a, ()> {
        Box::pin(async move {
            let session = query.session;
            if let Some(reason) = why_stale(query).await {
                let warning = format!("the query continues after batches that {reason}. {}", self.0.start_over_hint());
                tracing::warn!("{warning}");
                if let Some(job) = session.conf().job() {
                    job.print(&format!("WARNING: {warning}"));
                }
            }
            Ok(())
        })
    }

    /// Names the checkpoint in the error of a replaced source.
    fn failed(&self, error: SparkError) -> SparkError {
        let is_replaced = error.class().is_some_and(|class| REPLACED_SOURCE.contains(&class));
        if is_replaced { error.with_note(&self.0.start_over_hint()) } else { error }
    }
}

/// Finds out whether committed batches, which no run repeats, have lost their output or came before a fresh server.
async fn why_stale(query: Recovered<'_>) -> Option<String> {
    let starts_over = query.session.statement().writes().is_some_and(|writes| writes.starts_over());
    if starts_over || matches!(query.start, Start::NewQuery | Start::RunAgain { start: None, .. }) {
        return None;
    }
    let fresh_since_ms = query.session.conf().value(FRESH_SINCE_MS);
    if fresh_since_ms.is_some_and(|since_ms| since_ms > query.batch_time_ms) {
        return Some("ran before this fresh server was started".to_owned());
    }
    // An output that cannot be read fails the first batch.
    let is_lost = query.sink.has_output(query.query_id).await == Ok(false);
    is_lost.then(|| format!("are not in {}", query.sink.description()))
}
