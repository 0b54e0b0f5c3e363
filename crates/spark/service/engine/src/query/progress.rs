//! Reports a query's status, progress and idleness to its handle and the session's listeners, like Spark's
//! `ProgressReporter`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use andiron_stateful::BatchSummary;
use andiron_streaming::checkpoint::{OffsetText, split_identity};
use andiron_streaming::events;
use andiron_streaming::limits::NO_DATA_EVENT_INTERVAL_MS;
use andiron_streaming::progress::{Progress, SinkProgress, SourceProgress, rows_per_second};
use andiron_streaming::time::iso_utc;
use andiron_values::datetime::now_ms;
use indexmap::IndexMap;

use crate::hooks::PlannedSource;
use crate::query_manager::{ListenerBus, StreamingQuery};

/// The offsets and row counts of a batch; the vectors have one entry per source.
#[derive(Default)]
pub(super) struct BatchStats {
    pub start: Vec<OffsetText>,
    pub end: Vec<OffsetText>,
    pub input_rows: Vec<i64>,
    pub sink: SinkProgress,
    pub state: BatchSummary,
    pub observed_metrics: Vec<(String, String)>,
    /// For the listeners of a program for a local Spark, the same metrics with their types.
    pub observed_rows: Vec<(String, String)>,
}

/// Collects the measurements of the current trigger.
pub(super) struct ProgressReporter {
    query: Arc<StreamingQuery>,
    trigger_start_ms: i64,
    trigger_clock: Instant,
    durations: IndexMap<&'static str, Duration>,
    stats: BatchStats,
    /// The start of the last trigger that was reported.
    last_trigger_ms: Option<i64>,
    last_event_ms: i64,
}

impl ProgressReporter {
    pub fn new(query: Arc<StreamingQuery>) -> Self {
        let now = now_ms();
        Self {
            query,
            trigger_start_ms: now,
            trigger_clock: Instant::now(),
            durations: IndexMap::new(),
            stats: BatchStats::default(),
            last_trigger_ms: None,
            last_event_ms: now,
        }
    }

    pub fn start_trigger(&mut self) {
        self.trigger_start_ms = now_ms();
        self.trigger_clock = Instant::now();
        self.query.set_busy_since(Some(self.trigger_clock));
        self.durations.clear();
    }

    pub fn trigger_start_ms(&self) -> i64 {
        self.trigger_start_ms
    }

    /// Runs one phase of the trigger and records its duration under Spark's `name` for it.
    pub async fn time<T>(&mut self, name: &'static str, phase: impl Future<Output = T>) -> T {
        let since = Instant::now();
        let result = phase.await;
        self.add_duration(name, since.elapsed());
        result
    }

    pub fn add_duration(&mut self, name: &'static str, duration: Duration) {
        *self.durations.entry(name).or_default() += duration;
    }

    pub fn getting_offsets(&self, source: &str) {
        self.query.set_status(|status| {
            status.message = format!("Getting offsets from {source}");
            status.is_trigger_active = true;
        });
    }

    pub fn processing(&self) {
        self.query.set_status(|status| {
            status.message = "Processing new data".to_owned();
            status.is_data_available = true;
            status.is_trigger_active = true;
        });
    }

    /// The wait does not count towards the timeout of a job's batch.
    pub async fn waiting_for_memory<T>(&self, wait: impl Future<Output = T>) -> T {
        self.query.set_busy_since(None);
        self.query.set_status(|status| status.message = StreamingQuery::WAITING_FOR_MEMORY.to_owned());
        let result = wait.await;
        self.query.set_busy_since(Some(Instant::now()));
        self.processing();
        result
    }

    pub fn sleeping(&self) {
        self.query.set_busy_since(None);
        self.query.set_status(|status| {
            if status.is_trigger_active {
                status.message = "Waiting for next trigger".to_owned();
                status.is_trigger_active = false;
            }
        });
    }

    /// Ends a trigger that found no data. Idle events are posted at most every `NO_DATA_EVENT_INTERVAL_MS`.
    pub fn no_data(&mut self, listeners: &ListenerBus) {
        self.query.set_status(|status| {
            status.message = "Waiting for data to arrive".to_owned();
            status.is_data_available = false;
            status.is_trigger_active = false;
        });
        let now = now_ms();
        if now >= self.idle_event_due_ms() {
            listeners.post(events::idle(self.query.id(), self.query.run_id(), now));
            self.last_event_ms = now;
        }
    }

    pub fn idle_event_due_ms(&self) -> i64 {
        self.last_event_ms + NO_DATA_EVENT_INTERVAL_MS
    }

    pub fn record_batch(&mut self, stats: BatchStats) {
        self.stats = stats;
    }

    /// When the last trigger with a report began.
    pub fn last_report_ms(&self) -> Option<i64> {
        self.last_trigger_ms
    }

    /// Whether the run has reported any progress.
    pub fn has_reported(&self) -> bool {
        self.last_trigger_ms.is_some()
    }

    /// Ends a trigger and publishes its progress; to the listeners only if it ran a batch.
    pub fn finish_trigger(&mut self, batch_id: i64, sources: &[PlannedSource], listeners: Option<&ListenerBus>) {
        let elapsed_ms = self.trigger_clock.elapsed().as_millis() as i64;
        let phases_ms = self.durations.iter().map(|(name, duration)| (*name, duration.as_millis() as i64));
        let durations_ms = phases_ms.chain([("triggerExecution", elapsed_ms)]).collect();
        let since_last_ms =
            self.last_trigger_ms.replace(self.trigger_start_ms).map(|last| self.trigger_start_ms - last);

        let BatchStats { start, end, input_rows, sink, state, observed_metrics, observed_rows } =
            std::mem::take(&mut self.stats);
        let sources = sources.iter().zip(start).zip(end).zip(input_rows).map(|(((planned, start), end), rows)| {
            let source = &planned.source;
            let [start, end] = [start, end].map(|text| text.map(|text| split_identity(&text).0.to_owned()));
            SourceProgress {
                description: source.description(),
                start_offset: start,
                latest_offset: source.reported_latest().or_else(|| end.clone()),
                metrics: source.metrics(end.as_deref()),
                end_offset: end,
                num_input_rows: rows,
                input_rows_per_second: rows_per_second(rows, since_last_ms),
                processed_rows_per_second: rows_per_second(rows, Some(elapsed_ms)),
            }
        });

        let progress = Progress {
            id: self.query.id().to_owned(),
            run_id: self.query.run_id().to_owned(),
            name: self.query.name().map(str::to_owned),
            timestamp_ms: self.trigger_start_ms,
            batch_id,
            durations_ms,
            event_time: state.event_times_ms.into_iter().map(|(name, ms)| (name, iso_utc(ms))).collect(),
            state_operators: state.operators,
            sources: sources.collect(),
            sink,
            observed_metrics,
        };

        if let Some(listeners) = listeners.filter(|listeners| listeners.is_open()) {
            listeners.post(events::progress(&progress, observed_rows));
        }
        self.query.report(progress);
        self.last_event_ms = now_ms();
    }
}
