//! One task per query: carries out each action of the micro-batch machine and passes it the outcome. The invariants,
//! which the crash tests check:
//!
//! 1. The sink gets a batch only after `offsets/N` is durable, so a repeated batch has the same rows and the same time.
//!    Only real-time mode sends rows earlier, and may therefore send them twice.
//! 2. `commits/N` is published only after the sink and the state have stored the batch. State counts only up to the last
//!    commit, so a batch that runs again starts from the same state.
//! 3. Sources and observers learn of an offset only after its commit, because they may let the data below it expire.
//! 4. The session's lease is checked before each action that reads or writes.
//! 5. Any action can be cancelled at any point. The next run needs nothing but the checkpoint.
//!
//! Features take part only as a source, a sink or one of the [hooks](crate::hooks).

mod batch;
mod real_time;

use std::ops::ControlFlow;
use std::sync::{Arc, Weak};
use std::time::Duration;

use andiron_analyzer::ResolverSession;
use andiron_connector_api::checkpoint::CheckpointStore;
use andiron_connector_api::connector::{MicroBatchSink, RunStart};
use andiron_planner::resolved::Resolved;
use andiron_stateful::StatefulQuery;
use andiron_streaming::checkpoint::OffsetSeq;
use andiron_streaming::machine::{OffsetText, Settings, Step};
use andiron_streaming::progress::SinkProgress;
use andiron_streaming::recovery::{self, CheckpointState, Start};
use andiron_streaming::trigger::Trigger;
use andiron_streaming::watermark::{Policy, Watermarks};
use andiron_streaming::{Action, MicroBatch, Outcome, OutputMode, events};
use andiron_values::datetime::now_ms;
use andiron_values::{SparkError, settings};

pub(super) use self::batch::CurrentBatch;
pub(super) use self::real_time::RealTime;
use super::progress::{BatchStats, ProgressReporter};
use crate::Session;
use crate::hooks::{PlannedSource, QueryObserver, Recovered, Replanner};
use crate::memory_queue::Account;
use crate::panics::without_panic;
use crate::query_manager::StreamingQuery;

/// How often a query that waits for records asks its sources for their offsets, to find new partitions and topics.
const IDLE_CHECK_INTERVAL_MS: i64 = 3_000;

/// The same for an unattended query that has had no batch for as long. A node may have many, and records still wake it at once.
const QUIET_CHECK_INTERVAL_MS: i64 = 30_000;

/// Everything that one run of a query needs.
pub(super) struct Driver {
    pub query: Arc<StreamingQuery>,
    pub session: Weak<Session>,
    /// The session with the settings that it had when the query started, under which the batches run.
    pub start_session: ResolverSession,
    /// That of `start_session`.
    pub account: Arc<Account>,
    pub mode: OutputMode,
    pub rows: Resolved,
    pub sources: Vec<PlannedSource>,
    pub sink: Box<dyn MicroBatchSink>,
    pub store: CheckpointStore,
    pub state: StatefulQuery,
    pub trigger: Trigger,
    pub real_time: Option<RealTime>,
    pub replanner: Option<Box<dyn Replanner>>,
    pub observers: Vec<Box<dyn QueryObserver>>,
    /// When the current batch was planned, in milliseconds since the epoch. After a crash it comes from the offset log.
    pub batch_time_ms: i64,
    /// The checkpoint is deleted when the query has stopped without an error.
    pub is_temporary: bool,
    /// Whether it runs for long with no client waiting for it, so that it may look for new partitions less often.
    pub is_unattended: bool,
    pub progress: ProgressReporter,
    /// The batch that is running or was run last.
    pub batch: Option<i64>,
    pub current: CurrentBatch,
    /// From this time on the state needs a batch, even without data.
    pub batch_due_ms: Option<i64>,
}

/// Marks a query as ended, and notifies its waiters and the session's listeners.
pub(super) fn terminate(query: &Arc<StreamingQuery>, session: &Weak<Session>, failure: Option<SparkError>) {
    let failure = query.end(failure);
    let Some(session) = session.upgrade() else { return };

    session.queries().ended(query);
    let (text, class) = failure.as_ref().map_or((None, None), |f| (Some(f.message()), f.cause.class()));
    session.queries().listeners().post(events::terminated(query.id(), query.run_id(), text.as_deref(), class));
}

impl Driver {
    /// Runs the query to its end and notifies its waiters and listeners.
    pub(super) async fn run(mut self) {
        let query = Arc::clone(&self.query);
        let mut stop = query.stop_requested();
        // A stop cancels the current action; the next run repeats it from the checkpoint.
        let outcome = tokio::select! {
            outcome = without_panic(self.run_to_end()) => outcome,
            _ = stop.wait_for(|stop| *stop) => Ok(()),
        };
        self.sink.close().await;
        for planned in &mut self.sources {
            planned.source.close().await;
        }

        let name = query.name();
        let id = query.id();
        let run_id = query.run_id();
        let batch = self.batch;
        let failure = match outcome {
            Ok(()) => {
                tracing::info!(name, id, run_id, batch, "streaming query stopped");
                if self.is_temporary {
                    self.store.discard().await;
                }
                None
            }
            Err(error) => {
                let error = self.observers.iter().fold(error, |error, observer| observer.failed(error));
                tracing::error!(name, id, run_id, batch, error = error.to_string(), "streaming query failed");
                Some(error)
            }
        };

        terminate(&query, &self.session, failure);
    }

    fn session(&self) -> Result<Arc<Session>, SparkError> {
        self.session.upgrade().ok_or_else(|| SparkError::internal("the session of the query is gone"))
    }

    /// Initializes the sources and builds the machine from the checkpoint.
    pub(super) async fn recover(&mut self) -> Result<MicroBatch, SparkError> {
        self.start_session.conf().check_lease().await?;
        for (index, planned) in self.sources.iter_mut().enumerate() {
            planned.source.initialize(&self.store, index).await?;
            match self.trigger {
                Trigger::AvailableNow => planned.source.prepare_available_now().await?,
                Trigger::Once => planned.source.ignore_limits(),
                Trigger::ProcessingTime { .. } => {}
            }
        }

        self.sink.open(&self.store).await?;
        let state = self.store.state(self.sources.len()).await?;
        if let Some(metadata) = state.latest_offsets.as_ref().and_then(|(_, seq)| seq.metadata.as_ref()) {
            self.batch_time_ms = metadata.batch_timestamp_ms;
        }
        let policy = Policy::parse(&self.start_session.conf().value(settings::WATERMARK_POLICY));
        let watermarks = Watermarks::recover(&state, policy.unwrap_or_default());
        let start = recovery::decide(self.normalized(state)?).map_err(|e| {
            SparkError::plain(andiron_values::Exception::Spark, format!("java.lang.IllegalStateException: {e}"))
        })?;
        self.log_start(&start);
        self.progress.start_trigger();

        let mut settings = Settings::new(self.trigger);
        settings.min_batches_to_retain = self.retained_batches();
        let machine = MicroBatch::new(settings, start.clone(), self.sources.len());
        self.state.recover(self.store.root(), machine.batch(), watermarks, self.retained_batches()).await?;
        self.report_started(&start, machine.batch()).await?;
        self.report_committed(&machine);
        Ok(machine)
    }

    fn retained_batches(&self) -> i64 {
        self.start_session.conf().value(settings::MIN_BATCHES_TO_RETAIN).max(1)
    }

    async fn report_started(&mut self, start: &Start, batch: i64) -> Result<(), SparkError> {
        let query_id = self.query.id();
        let batch_time_ms = self.batch_time_ms;
        let read_since_ms = match start {
            // In real-time mode a batch is read before its offsets are written.
            Start::NewQuery if self.real_time.is_some() => Some(0),
            Start::NewQuery => None,
            Start::RunAgain { .. } | Start::StartAfter { .. } => Some(batch_time_ms),
        };
        for planned in &mut self.sources {
            planned.source.start_run(&RunStart { query_id, batch, read_since_ms }).await?;
        }

        let session = &self.start_session;
        for observer in &mut self.observers {
            observer.started(Recovered { session, query_id, start, batch_time_ms, sink: &mut *self.sink }).await?;
        }
        Ok(())
    }

    fn report_committed(&mut self, machine: &MicroBatch) {
        let query = self.query.name().unwrap_or(self.query.id());
        for (planned, end) in self.sources.iter_mut().zip(machine.committed()) {
            planned.source.committed(query, end.as_deref());
        }
        for observer in &mut self.observers {
            observer.advanced(&self.sources, machine.committed());
        }
    }

    /// Normalizes the offsets' JSON, because Spark orders partitions of two digits differently.
    fn normalized(&self, mut state: CheckpointState) -> Result<CheckpointState, SparkError> {
        let normalize_all = |seq: &mut OffsetSeq| -> Result<(), SparkError> {
            for (text, planned) in seq.sources.iter_mut().zip(&self.sources) {
                if let Some(offset) = text {
                    *text = Some(planned.source.normalize(offset)?);
                }
            }
            Ok(())
        };
        let Some((batch, latest)) = &mut state.latest_offsets else { return Ok(state) };
        normalize_all(latest)?;
        // Only a batch that runs again needs the offsets before it. Others may be of a table that is gone.
        let runs_again = state.latest_commit.as_ref().is_none_or(|(committed, _)| *committed < *batch);
        if runs_again && let Some(seq) = &mut state.previous_offsets {
            normalize_all(seq)?;
        }
        Ok(state)
    }

    fn log_start(&self, start: &Start) {
        let name = self.query.name();
        let id = self.query.id();
        let run_id = self.query.run_id();
        let (message, batch, rerun) = match start {
            Start::NewQuery => ("streaming query started", 0, None),
            Start::RunAgain { batch, .. } => ("streaming query restarted", *batch, Some(true)),
            Start::StartAfter { batch, .. } => ("streaming query restarted", batch.saturating_add(1), Some(false)),
        };
        let sources = self.sources.iter().map(|planned| planned.source.description()).collect::<Vec<_>>().join(",");
        let sink = self.sink.description();
        let checkpoint = self.store.root().plain();
        tracing::info!(name, id, run_id, batch, rerun, sources, sink, checkpoint, "{message}");
    }

    async fn run_to_end(&mut self) -> Result<(), SparkError> {
        let mut machine = self.recover().await?;
        while self.step(&mut machine).await?.is_continue() {}
        self.sink.finish_maintenance().await;
        Ok(())
    }

    /// Carries out the machine's next action and passes it the outcome.
    pub(super) async fn step(&mut self, machine: &mut MicroBatch) -> Result<ControlFlow<()>, SparkError> {
        let Step { number, action } = machine.next(now_ms());
        if !matches!(action, Action::Sleep { .. } | Action::Stop) {
            self.start_session.conf().check_lease().await?;
        }
        let mut poll = None;
        let outcome = match action {
            Action::AskSources { from } => {
                poll = Some(self.query.drain_requests());
                self.progress.start_trigger();
                self.batch_time_ms = self.progress.trigger_start_ms();
                Outcome::Latest(match self.real_time.clone() {
                    Some(real_time) => self.run_in_real_time(real_time, machine.batch(), from).await?,
                    None => self.latest_offsets(&from).await?,
                })
            }
            Action::WriteOffsets { batch, end, prune_below } => {
                self.write_offsets(batch, machine.committed(), end, prune_below).await?;
                Outcome::OffsetsWritten
            }
            Action::RunBatch { batch, start, end, again } => {
                self.start_session.statement().begin_batch(batch);
                let next_batch_ms = self.run_batch(batch, start, end, again).await?;
                let runs_without_data = self.start_session.conf().value(settings::NO_DATA_BATCHES);
                self.batch_due_ms = if runs_without_data { next_batch_ms } else { None };
                if let Some(due) = self.batch_due_ms {
                    machine.request_batch(due);
                }
                Outcome::BatchDone
            }
            Action::WriteCommit { batch } => {
                self.write_commit(batch).await?;
                let session = self.session()?;
                self.progress.finish_trigger(batch, &self.sources, Some(session.queries().listeners()));
                Outcome::CommitWritten
            }
            Action::Sleep { until } => {
                self.sleep(until).await;
                Outcome::Woken
            }
            Action::Stop => return Ok(ControlFlow::Break(())),
        };

        let is_commit = matches!(outcome, Outcome::CommitWritten);
        machine.complete(now_ms(), outcome).map_err(|e| SparkError::internal(format!("action {number}: {e}")))?;
        if is_commit {
            self.report_committed(machine);
        }
        if let Some(poll) = poll
            && machine.nothing_new()
        {
            let session = self.session()?;
            self.progress.no_data(session.queries().listeners());
            if !self.progress.has_reported() {
                self.report_no_rows(machine);
            }
            if self.query.is_draining() {
                self.sink.finish_maintenance().await;
            }
            self.query.drained(poll);
        }
        Ok(ControlFlow::Continue(()))
    }

    /// As in Spark, a run that finds no new data still has a `lastProgress`, with the id of the next batch.
    fn report_no_rows(&mut self, machine: &MicroBatch) {
        let start = machine.committed().to_vec();
        let input_rows = vec![0; self.sources.len()];
        let sink = SinkProgress { description: self.sink.description(), num_output_rows: 0 };
        self.progress.record_batch(BatchStats {
            end: start.clone(),
            start,
            input_rows,
            sink,
            state: self.state.idle_summary(),
            observed_metrics: Vec::new(),
            observed_rows: Vec::new(),
        });
        self.progress.finish_trigger(machine.batch(), &self.sources, None);
    }

    /// Waits for the next trigger. Without an interval, new data starts it.
    async fn sleep(&mut self, until_ms: i64) {
        self.progress.sleeping();
        let now = now_ms();
        let remaining = |until_ms: i64| Duration::from_millis(until_ms.saturating_sub(now).max(0).unsigned_abs());
        if self.trigger != Trigger::default() {
            return tokio::time::sleep(remaining(until_ms)).await;
        }

        let delay_ms = self.start_session.conf().value(settings::POLLING_DELAY_MS);
        let polling_delay = Duration::from_millis(delay_ms.max(0).unsigned_abs());
        // All queries check at the same moments, so that the threads wake once for them.
        let next_check =
            |interval_ms: i64| Trigger::ProcessingTime { interval_ms: interval_ms.max(delay_ms) }.next_after(now);
        let is_quiet = self.is_unattended
            && self.progress.last_report_ms().is_some_and(|last_ms| now - last_ms >= QUIET_CHECK_INTERVAL_MS)
            && self.session.upgrade().is_some_and(|session| !session.queries().listeners().is_open());
        let check_ms = if is_quiet {
            next_check(QUIET_CHECK_INTERVAL_MS)
        } else {
            next_check(IDLE_CHECK_INTERVAL_MS).min(self.progress.idle_event_due_ms())
        };
        let timeout = remaining(self.batch_due_ms.map_or(check_ms, |due_ms| due_ms.min(check_ms)));
        self.wait_for_data(polling_delay, timeout).await;
    }

    /// Waits until a source may have new data, `processAllAvailable` is called or the timeout has passed.
    async fn wait_for_data(&mut self, polling_delay: Duration, timeout: Duration) {
        let waits = self.sources.iter_mut().map(|planned| planned.source.wait_for_data(polling_delay));
        tokio::select! {
            _ = futures::future::select_all(waits) => {}
            () = self.query.wait_draining() => {}
            () = tokio::time::sleep(timeout) => {}
        }
    }

    /// The end offsets of a batch that starts at `from`.
    async fn latest_offsets(&mut self, from: &[OffsetText]) -> Result<Vec<OffsetText>, SparkError> {
        let mut latest = Vec::with_capacity(self.sources.len());
        for (planned, from) in self.sources.iter_mut().zip(from) {
            self.progress.getting_offsets(&planned.source.description());
            let end = planned.source.latest(from.as_deref(), self.batch_time_ms);
            latest.push(self.progress.time("latestOffset", end).await?.or_else(|| from.clone()));
        }
        Ok(latest)
    }
}
