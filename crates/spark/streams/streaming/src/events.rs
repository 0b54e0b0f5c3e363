//! Query lifecycle events, in the JSON that PySpark's `StreamingQueryListener` parses, and query failure messages.

use serde_json::{Value, json};

use crate::progress::Progress;
use crate::time::iso_utc;

/// Listener bus event types, with Spark Connect's numeric values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EventKind {
    /// The query started. A client gets this event in the response to `start()`, not on the bus.
    Started = 0,
    /// A progress update for a trigger.
    Progress = 1,
    /// The query terminated.
    Terminated = 2,
    /// The query waits for data.
    Idle = 3,
}

/// An event on the listener bus.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    pub kind: EventKind,
    /// The event in Spark's JSON format.
    pub json: String,
}

#[must_use]
pub fn started(id: &str, run_id: &str, name: Option<&str>, now: i64) -> Event {
    let value = json!({"id": id, "runId": run_id, "name": name, "timestamp": iso_utc(now), "jobTags": []});
    Event { kind: EventKind::Started, json: value.to_string() }
}

/// `observed_rows` has the name of each `observe` and its metrics with their types, which `andiron run` decodes.
#[must_use]
pub fn progress(progress: &Progress, observed_rows: Vec<(String, String)>) -> Event {
    let mut report = progress.to_value();
    if !observed_rows.is_empty() {
        report["andironObservedRows"] = observed_rows.into_iter().collect();
    }
    Event { kind: EventKind::Progress, json: json!({"progress": report}).to_string() }
}

#[must_use]
pub fn idle(id: &str, run_id: &str, now: i64) -> Event {
    Event { kind: EventKind::Idle, json: json!({"id": id, "runId": run_id, "timestamp": iso_utc(now)}).to_string() }
}

/// A query-terminated event, with the error message and class if the query failed.
#[must_use]
pub fn terminated(id: &str, run_id: &str, exception: Option<&str>, error_class: Option<&str>) -> Event {
    let value: Value = json!({"id": id, "runId": run_id, "exception": exception, "errorClassOnException": error_class});
    Event { kind: EventKind::Terminated, json: value.to_string() }
}

/// The Java exception class that `awaitTermination()` throws.
pub const STREAMING_QUERY_EXCEPTION: &str = "org.apache.spark.sql.streaming.StreamingQueryException";

/// Formats the result of `exception()` as `class: message`. The client splits it at the first colon.
#[must_use]
pub fn exception_text(message: &str) -> String {
    format!("{STREAMING_QUERY_EXCEPTION}: {message}")
}
