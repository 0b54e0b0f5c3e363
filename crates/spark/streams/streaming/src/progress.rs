//! A query's progress and status, in the JSON that PySpark parses.

use indexmap::IndexMap;
use serde::Serialize;
use serde_json::{Value, json};

use crate::time::iso_utc;

/// The progress report of one trigger (Spark's `StreamingQueryProgress`).
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Progress {
    /// The query id, which is stable across restarts.
    pub id: String,
    pub run_id: String,
    pub name: Option<String>,
    /// When the trigger started.
    pub timestamp_ms: i64,
    pub batch_id: i64,
    /// How long each step took, by Spark's names (`addBatch`, `walCommit`, ...), in ms.
    pub durations_ms: IndexMap<&'static str, i64>,
    /// The event-time watermark, min, max and avg, as UTC timestamp strings.
    pub event_time: IndexMap<&'static str, String>,
    /// From the sink towards the sources.
    pub state_operators: Vec<StateOperatorProgress>,
    pub sources: Vec<SourceProgress>,
    pub sink: SinkProgress,
    /// The name of each `observe`, and its metrics as a JSON object.
    pub observed_metrics: Vec<(String, String)>,
}

/// One stateful operator's progress in a trigger.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StateOperatorProgress {
    /// Spark's name, such as `stateStoreSave`.
    pub name: &'static str,
    pub rows_total: i64,
    pub rows_updated: i64,
    pub rows_removed: i64,
    pub rows_dropped_by_watermark: i64,
    pub memory_bytes: i64,
    pub updates_ms: i64,
    pub removals_ms: i64,
    pub commit_ms: i64,
    pub store_instances: i64,
    /// Spark's `customMetrics`.
    pub custom: Vec<(&'static str, i64)>,
}

/// One source's progress in a trigger.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SourceProgress {
    /// Such as `KafkaV2[Subscribe[orders]]`.
    pub description: String,
    /// The batch's start offset, as serialized by the source.
    pub start_offset: Option<String>,
    pub end_offset: Option<String>,
    /// The source's latest available offset at the last poll.
    pub latest_offset: Option<String>,
    /// The number of rows that the source produced.
    pub num_input_rows: i64,
    /// Input rows divided by the seconds since the previous trigger.
    pub input_rows_per_second: f64,
    /// Input rows divided by the batch duration in seconds.
    pub processed_rows_per_second: f64,
    /// Source-specific metrics.
    pub metrics: IndexMap<String, String>,
}

/// A sink's progress in a trigger.
#[derive(Clone, Debug, PartialEq)]
pub struct SinkProgress {
    /// Such as `DeltaSink[/data/orders]`.
    pub description: String,
    /// Rows written; -1 where the sink does not count.
    pub num_output_rows: i64,
}

impl Default for SinkProgress {
    fn default() -> Self {
        Self { description: String::new(), num_output_rows: -1 }
    }
}

/// Computes a rate in rows per second. Returns 0 without an elapsed time, as Spark does for the first trigger.
#[must_use]
pub fn rows_per_second(rows: i64, elapsed_ms: Option<i64>) -> f64 {
    match elapsed_ms {
        Some(ms) => rows as f64 * 1000.0 / ms.max(1) as f64,
        None => 0.0,
    }
}

/// Embeds a text as JSON if it parses (a Kafka offset is an object), otherwise as a string.
fn embedded(text: Option<&String>) -> Value {
    text.map_or(Value::Null, |t| serde_json::from_str(t).unwrap_or_else(|_| Value::String(t.clone())))
}

impl Progress {
    /// Rows over all sources.
    #[must_use]
    pub fn num_input_rows(&self) -> i64 {
        self.sources.iter().map(|s| s.num_input_rows).sum()
    }

    /// The report as a JSON value: offsets as objects and the totals that PySpark 4 reads, which PySpark 3.5 also
    /// accepts.
    #[must_use]
    pub fn to_value(&self) -> Value {
        let total = |rate: fn(&SourceProgress) -> f64| self.sources.iter().map(rate).sum::<f64>();
        json!({
            "id": self.id,
            "runId": self.run_id,
            "name": self.name,
            "timestamp": iso_utc(self.timestamp_ms),
            "batchId": self.batch_id,
            "batchDuration": self.durations_ms.get("triggerExecution").copied().unwrap_or(0),
            "numInputRows": self.num_input_rows(),
            "inputRowsPerSecond": total(|source| source.input_rows_per_second),
            "processedRowsPerSecond": total(|source| source.processed_rows_per_second),
            "durationMs": self.durations_ms,
            "eventTime": self.event_time,
            "stateOperators": self.state_operators.iter().map(StateOperatorProgress::to_value).collect::<Value>(),
            "sources": self.sources.iter().map(SourceProgress::to_value).collect::<Value>(),
            "sink": {"description": self.sink.description, "numOutputRows": self.sink.num_output_rows},
            "observedMetrics": self.observed_metrics.iter().map(|(name, row)| (name, embedded(Some(row)))).collect::<Value>(),
        })
    }

    /// The report as one line of JSON.
    #[must_use]
    pub fn to_json(&self) -> String {
        self.to_value().to_string()
    }
}

impl StateOperatorProgress {
    fn to_value(&self) -> Value {
        json!({
            "operatorName": self.name,
            "numRowsTotal": self.rows_total,
            "numRowsUpdated": self.rows_updated,
            "allUpdatesTimeMs": self.updates_ms,
            "numRowsRemoved": self.rows_removed,
            "allRemovalsTimeMs": self.removals_ms,
            "commitTimeMs": self.commit_ms,
            "memoryUsedBytes": self.memory_bytes,
            "numRowsDroppedByWatermark": self.rows_dropped_by_watermark,
            // The state of an operator is not partitioned.
            "numShufflePartitions": 1,
            "numStateStoreInstances": self.store_instances,
            "customMetrics": self.custom.iter().copied().collect::<Value>(),
        })
    }
}

impl SourceProgress {
    fn to_value(&self) -> Value {
        json!({
            "description": self.description,
            "startOffset": embedded(self.start_offset.as_ref()),
            "endOffset": embedded(self.end_offset.as_ref()),
            "latestOffset": embedded(self.latest_offset.as_ref()),
            "numInputRows": self.num_input_rows,
            "inputRowsPerSecond": self.input_rows_per_second,
            "processedRowsPerSecond": self.processed_rows_per_second,
            "metrics": self.metrics,
        })
    }
}

/// A query's status, as `query.status` shows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct QueryStatus {
    /// The current activity, using Spark's status messages.
    pub message: String,
    /// Whether the last poll found new data.
    pub is_data_available: bool,
    /// Whether a trigger is under way.
    pub is_trigger_active: bool,
}

impl QueryStatus {
    /// A query that has just been started.
    #[must_use]
    pub fn initializing() -> Self {
        Self { message: "Initializing sources".to_owned(), is_data_available: false, is_trigger_active: false }
    }

    /// A query that was stopped or ended by itself.
    #[must_use]
    pub fn stopped() -> Self {
        Self { message: "Stopped".to_owned(), is_data_available: false, is_trigger_active: false }
    }

    /// A query that failed.
    #[must_use]
    pub fn failed(why: &str) -> Self {
        Self {
            message: format!("Terminated with exception: {why}"),
            is_data_available: false,
            is_trigger_active: false,
        }
    }
}

#[cfg(test)]
mod tests;
