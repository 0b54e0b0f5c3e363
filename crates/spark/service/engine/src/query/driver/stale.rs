//! What a query says about a checkpoint that has outlived its input or its output.

use andiron_streaming::recovery::Start;
use andiron_values::SparkError;

use super::Driver;

/// When `andiron run --fresh` started this server, in milliseconds since the epoch.
const FRESH_SINCE_MS: &str = "spark.andiron.freshSinceMs";

/// The errors of sources that are no longer what the checkpoint's offsets refer to.
const REPLACED_SOURCE: [&str; 3] = [
    "KAFKA_DATA_LOSS.PARTITIONS_DELETED",
    "KAFKA_DATA_LOSS.PARTITION_OFFSET_CHANGED",
    "DIFFERENT_DELTA_TABLE_READ_BY_STREAMING_SOURCE",
];

impl Driver {
    /// Names the checkpoint in the error of a replaced source.
    pub(super) fn with_checkpoint_hint(&self, error: SparkError) -> SparkError {
        let is_replaced = error.class().is_some_and(|class| REPLACED_SOURCE.contains(&class));
        if is_replaced && !self.is_temporary { error.with_note(&self.store.start_over_hint()) } else { error }
    }

    /// Warns if committed batches, which no run repeats, have lost their output or came before a fresh server.
    pub(super) async fn warn_if_stale(&mut self, start: &Start) {
        let starts_over = self.recorder.as_ref().is_some_and(|recorder| recorder.starts_over);
        if starts_over || matches!(start, Start::NewQuery | Start::RunAgain { start: None, .. }) {
            return;
        }
        let fresh_since_ms: Option<i64> =
            self.start_session.conf().get(FRESH_SINCE_MS).and_then(|text| text.parse().ok());
        let reason = if fresh_since_ms.is_some_and(|since_ms| since_ms > self.batch_time_ms) {
            "ran before this fresh server was started".to_owned()
        // An output that cannot be read fails the first batch.
        } else if self.sink.has_output(self.query.id()).await == Ok(false) {
            format!("are not in {}", self.sink.description())
        } else {
            return;
        };
        tracing::warn!("the query continues after batches that {reason}. {}", self.store.start_over_hint());
    }
}
