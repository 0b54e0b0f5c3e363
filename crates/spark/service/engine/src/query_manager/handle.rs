//! The handle through which clients inspect, stop and await a streaming query.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use andiron_jobs::endpoint::Endpoints;
use andiron_plan::spec::QueryInstanceId;
use andiron_streaming::events;
use andiron_streaming::progress::{Progress, QueryStatus};
use andiron_values::datetime::now_ms;
use andiron_values::{Exception, SparkError};
use parking_lot::Mutex;
use tokio::sync::watch;

/// The failure of a query.
#[derive(Debug, Clone)]
pub struct QueryFailure {
    pub cause: SparkError,
    /// Names the query and the cause.
    description: String,
}

impl QueryFailure {
    pub const ERROR_CLASS: &str = "STREAM_FAILED";

    /// The exception that waiting for the query throws.
    pub fn error(&self) -> SparkError {
        SparkError::new(Exception::StreamingQuery, Self::ERROR_CLASS, "XXKST", &self.description)
    }

    /// The exception's message, as listeners get it.
    pub(crate) fn message(&self) -> String {
        format!("[{}] {}", Self::ERROR_CLASS, self.description)
    }

    /// The text that `exception()` sends to a client.
    pub fn exception_text(&self) -> String {
        events::exception_text(&self.message())
    }
}

struct QueryState {
    status: QueryStatus,
    busy_since: Option<Instant>,
    recent: VecDeque<Progress>,
    failure: Option<QueryFailure>,
    explain: String,
    /// Where the last batch ran; empty without workers.
    placement: String,
    violations: BTreeMap<(String, String), u64>,
}

/// What a query reads and writes, as described in its progress reports.
#[derive(PartialEq)]
pub struct Descriptions {
    pub sources: Vec<String>,
    pub sink: String,
    /// The description of a Kafka sink does not have it.
    pub sink_topic: Option<String>,
}

/// A streaming query's run.
pub struct StreamingQuery {
    id: String,
    run_id: String,
    name: Option<String>,
    started_ms: i64,
    descriptions: Descriptions,
    endpoints: Endpoints,
    /// How many progress reports are kept.
    recent_max: usize,
    state: Mutex<QueryState>,
    stopping: watch::Sender<bool>,
    ended: watch::Sender<bool>,
    reported: watch::Sender<()>,
    /// The number of calls of `processAllAvailable`, and the last of them that has been satisfied.
    drain_requests: watch::Sender<u64>,
    drained: watch::Sender<u64>,
    is_awaited: AtomicBool,
}

impl StreamingQuery {
    /// Observed metrics whose name is this and then that of a dataset count the rows that violate its expectations.
    pub const EXPECTATIONS: &str = "expectations.";

    pub(crate) fn new(
        id: String,
        name: Option<String>,
        descriptions: Descriptions,
        endpoints: Endpoints,
        recent_max: usize,
    ) -> Arc<Self> {
        Arc::new(Self {
            id,
            run_id: uuid::Uuid::new_v4().to_string(),
            name,
            started_ms: now_ms(),
            descriptions,
            endpoints,
            recent_max,
            state: Mutex::new(QueryState {
                status: QueryStatus::initializing(),
                busy_since: Some(Instant::now()),
                recent: VecDeque::new(),
                failure: None,
                explain: "No physical plan. Waiting for data.".to_owned(),
                placement: String::new(),
                violations: BTreeMap::new(),
            }),
            stopping: watch::Sender::new(false),
            ended: watch::Sender::new(false),
            reported: watch::Sender::new(()),
            drain_requests: watch::Sender::new(0),
            drained: watch::Sender::new(0),
            is_awaited: AtomicBool::new(false),
        })
    }

    /// The query id, which is stored in the checkpoint.
    pub fn id(&self) -> &str {
        &self.id
    }

    pub fn run_id(&self) -> &str {
        &self.run_id
    }

    pub fn instance(&self) -> QueryInstanceId {
        QueryInstanceId { id: self.id.clone(), run_id: self.run_id.clone() }
    }

    pub fn name(&self) -> Option<&str> {
        self.name.as_deref()
    }

    /// When this run was started.
    pub fn started_ms(&self) -> i64 {
        self.started_ms
    }

    pub fn descriptions(&self) -> &Descriptions {
        &self.descriptions
    }

    pub fn endpoints(&self) -> &Endpoints {
        &self.endpoints
    }

    pub fn is_active(&self) -> bool {
        !*self.ended.borrow()
    }

    pub fn status(&self) -> QueryStatus {
        self.state.lock().status.clone()
    }

    pub(crate) const WAITING_FOR_MEMORY: &str = "Waiting for memory";

    pub fn is_waiting_for_memory(&self) -> bool {
        self.is_active() && self.state.lock().status.message == Self::WAITING_FOR_MEMORY
    }

    /// When its recovery or its current trigger began. None between two triggers, and after its end.
    pub fn busy_since(&self) -> Option<Instant> {
        self.state.lock().busy_since
    }

    pub(crate) fn set_busy_since(&self, since: Option<Instant>) {
        self.state.lock().busy_since = since;
    }

    /// The recent progress reports as JSON, oldest first.
    pub fn recent_progress(&self) -> Vec<String> {
        self.state.lock().recent.iter().map(Progress::to_json).collect()
    }

    /// The same without long offsets, which for thousands of partitions would be many megabytes.
    pub fn brief_progress(&self) -> Vec<String> {
        const OFFSET_BYTES_MAX: usize = 4096;
        let brief = |mut report: Progress| {
            if report.sources.iter().flat_map(|source| &source.end_offset).map(String::len).sum::<usize>()
                > OFFSET_BYTES_MAX
            {
                for source in &mut report.sources {
                    (source.start_offset, source.end_offset, source.latest_offset) = (None, None, None);
                }
            }
            report.to_json()
        };
        self.state.lock().recent.iter().cloned().map(brief).collect()
    }

    /// The latest progress report as JSON.
    pub fn last_progress(&self) -> Option<String> {
        self.state.lock().recent.back().map(Progress::to_json)
    }

    /// The batch of the latest progress report.
    pub fn last_batch(&self) -> Option<i64> {
        self.state.lock().recent.back().map(|progress| progress.batch_id)
    }

    pub fn exception(&self) -> Option<QueryFailure> {
        self.state.lock().failure.clone()
    }

    /// The plan of the last batch.
    pub fn explain(&self) -> String {
        let state = self.state.lock();
        state.explain.clone() + &state.placement
    }

    /// Stops the query and waits for its end. A running batch is cancelled, and the next run repeats it.
    pub async fn stop(&self) {
        self.stopping.send_replace(true);
        self.wait_ended().await;
    }

    /// Requests a stop without waiting.
    pub fn stop_soon(&self) {
        self.stopping.send_replace(true);
    }

    /// Whether its program has begun to wait for it, and so has probably started all its queries.
    pub fn is_awaited(&self) -> bool {
        self.is_awaited.load(Ordering::Relaxed)
    }

    pub(crate) fn mark_awaited(&self) {
        self.is_awaited.store(true, Ordering::Relaxed);
    }

    /// Returns when the query has ended, with or without an error.
    pub async fn wait_ended(&self) {
        // The sender lives as long as the query, so the wait cannot fail.
        let _ = self.ended.subscribe().wait_for(|ended| *ended).await;
    }

    /// Waits for the query to end. Returns false if the timeout passes first.
    ///
    /// # Errors
    /// The query's error, if it failed.
    pub async fn await_termination(&self, timeout_ms: Option<i64>) -> Result<bool, SparkError> {
        self.mark_awaited();
        match timeout_ms {
            None => self.wait_ended().await,
            Some(ms) => {
                let limit = Duration::from_millis(ms.max(0) as u64);
                if tokio::time::timeout(limit, self.wait_ended()).await.is_err() {
                    return Ok(false);
                }
            }
        }
        match self.exception() {
            Some(failure) => Err(failure.error()),
            None => Ok(true),
        }
    }

    /// Waits until a poll of the sources that began after this call has found no new data.
    ///
    /// # Errors
    /// The query's error, if it fails meanwhile.
    pub async fn process_all_available(&self) -> Result<(), SparkError> {
        self.drain_requests.send_modify(|count| *count += 1);
        let ticket = self.drain_requests();
        let mut drained = self.drained.subscribe();
        tokio::select! {
            _ = drained.wait_for(|done| *done >= ticket) => {}
            () = self.wait_ended() => {}
        }
        match self.exception() {
            Some(failure) => Err(failure.error()),
            None => Ok(()),
        }
    }

    pub(crate) fn drain_requests(&self) -> u64 {
        *self.drain_requests.borrow()
    }

    /// Whether a call of `processAllAvailable` is waiting.
    pub(crate) fn is_draining(&self) -> bool {
        self.drain_requests() > *self.drained.borrow()
    }

    /// Waits until [`Self::is_draining`] holds.
    pub(crate) async fn wait_draining(&self) {
        let drained = *self.drained.borrow();
        let _ = self.drain_requests.subscribe().wait_for(|count| *count > drained).await;
    }

    pub(crate) fn drained(&self, up_to: u64) {
        self.drained.send_if_modified(|done| {
            let is_modified = *done < up_to;
            *done = (*done).max(up_to);
            is_modified
        });
    }

    pub(crate) fn stop_requested(&self) -> watch::Receiver<bool> {
        self.stopping.subscribe()
    }

    pub(crate) fn set_status(&self, change: impl FnOnce(&mut QueryStatus)) {
        change(&mut self.state.lock().status);
    }

    pub(crate) fn set_explain(&self, text: String) {
        self.state.lock().explain = text;
    }

    pub(crate) fn set_placement(&self, text: String) {
        self.state.lock().placement = text;
    }

    /// How many rows have violated each expectation in this run, by the names of its dataset and itself.
    pub fn violations(&self) -> BTreeMap<(String, String), u64> {
        self.state.lock().violations.clone()
    }

    /// Changes with each progress report.
    pub(crate) fn reports(&self) -> watch::Receiver<()> {
        self.reported.subscribe()
    }

    pub(crate) fn report(&self, progress: Progress) {
        self.reported.send_replace(());
        let mut state = self.state.lock();
        for (name, row) in &progress.observed_metrics {
            let Some(dataset) = name.strip_prefix(Self::EXPECTATIONS) else { continue };
            for (expectation, rows) in serde_json::from_str::<BTreeMap<String, u64>>(row).unwrap_or_default() {
                let total = state.violations.entry((dataset.to_owned(), expectation)).or_default();
                *total = total.saturating_add(rows);
            }
        }
        if state.recent.len() >= self.recent_max {
            state.recent.pop_front();
        }
        state.recent.push_back(progress);
    }

    pub(crate) fn end(&self, failure: Option<SparkError>) -> Option<QueryFailure> {
        let failure = failure.map(|cause| {
            let description =
                format!("Query [id = {}, runId = {}] terminated with exception: {cause}", self.id, self.run_id);
            QueryFailure { cause, description }
        });
        let mut state = self.state.lock();
        state.status = match &failure {
            Some(failure) => QueryStatus::failed(&failure.cause.to_string()),
            None => QueryStatus::stopped(),
        };
        state.busy_since = None;
        state.failure.clone_from(&failure);
        drop(state);
        self.ended.send_replace(true);
        failure
    }
}
