//! Follows the queries of a run: tells when it has started, logs their batches, and notices their failures and stalls.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use andiron_connect_client::summary::batch_summary;
use andiron_engine::job::{JobLease as _, JobRun as _};
use andiron_engine::query::StreamingQuery;
use andiron_values::datetime::now_ms;
use andiron_values::settings::JOB_BATCH_TIMEOUT;
use futures::stream::{FuturesUnordered, StreamExt as _};

use crate::limits::{LAST_QUERY_MS, MEMORY_WAIT_SHOWN, RUNNING_CHECK_MS, START_MS_MAX, STARTING_CHECK};
use crate::run::Run;
use crate::started::Stall;

pub(crate) struct QueryWatch<'a> {
    run: &'a Run,
    /// When the watch began, until the run has started.
    starting_since: Option<i64>,
    /// The last batch that was looked at for the log, by the id of a query's run.
    logged: BTreeMap<String, i64>,
    /// The beginning of the last batch that was logged as stalled.
    logged_stall: Option<Instant>,
    /// Since when each check has found a query that waits for memory.
    waiting_since: Option<Instant>,
}

/// Its name, or the beginning of its id.
pub(crate) fn label(query: &StreamingQuery) -> &str {
    query.name().or(query.id().get(..8)).unwrap_or_default()
}

fn failure(query: &StreamingQuery) -> Option<anyhow::Error> {
    query.exception().map(|failure| anyhow::anyhow!("the query {} has failed: {}", label(query), failure.cause))
}

/// The error of a query that has failed and was not started again.
pub(crate) fn unhandled_failure(run: &Run) -> Option<anyhow::Error> {
    let failed = run.started.lock().first_failed()?;
    failure(&failed)
}

impl<'a> QueryWatch<'a> {
    pub(crate) fn new(run: &'a Run) -> Self {
        Self { run, starting_since: Some(now_ms()), logged: BTreeMap::new(), logged_stall: None, waiting_since: None }
    }

    /// For a run whose queries have all been started. The first failure ends it.
    pub(crate) async fn until_all_end(mut self) -> anyhow::Result<()> {
        let queries = self.run.queries();
        let ends = queries.iter().map(|query| async move {
            query.wait_ended().await;
            failure(query)
        });
        let mut ends: FuturesUnordered<_> = ends.collect();
        let outcome = loop {
            tokio::select! {
                ended = ends.next() => match ended {
                    None => break Ok(()),
                    Some(Some(error)) => break Err(error),
                    Some(None) => {}
                },
                () = self.pause() => {
                    self.check(&queries, true);
                    if let Some(error) = self.check_stall() {
                        break Err(error);
                    }
                }
            }
        };
        self.log_batches(&queries);
        outcome
    }

    /// For a run that may start further queries. If it `is_complete`, it need not in order to count as started.
    pub(crate) async fn first_failure(&mut self, is_complete: bool) -> anyhow::Error {
        loop {
            self.pause().await;
            let queries = self.run.queries();
            self.check(&queries, is_complete);
            if let Some(error) = queries.iter().find_map(|query| failure(query)).or_else(|| self.check_stall()) {
                return error;
            }
        }
    }

    /// Returns the error of a query that the script has neither started again nor ended with.
    pub(crate) async fn of_script(mut self) -> anyhow::Error {
        let mut failed_since = None;
        // The last time at which a query had just started, or the script may have waited for one to end.
        let mut unsettled_ms = None;
        loop {
            self.pause().await;
            let queries = self.run.queries();
            let now = now_ms();
            let has_finite = self.run.started.lock().has_finite();
            let is_repeatable = self.run.started.lock().is_repeatable();
            self.run.shared.agent.lock().set_unrepeatable(&self.run.id, !is_repeatable);
            let is_awaited = queries.iter().any(|query| query.is_awaited() && query.is_active());
            let starts = queries.iter().map(|query| query.started_ms());
            unsettled_ms = if has_finite { Some(now) } else { starts.chain(unsettled_ms).max() };
            let is_settled = unsettled_ms.is_some_and(|time_ms| now - time_ms >= LAST_QUERY_MS);
            self.check(&queries, is_settled || is_awaited && !has_finite);
            if let Some(error) = self.check_stall() {
                return error;
            }
            match unhandled_failure(self.run) {
                Some(error) if now - *failed_since.get_or_insert(now) >= RUNNING_CHECK_MS => return error,
                Some(_) => {}
                None => failed_since = None,
            }
        }
    }

    /// Running jobs are checked at the same moments, so that the threads wake once for them.
    async fn pause(&self) {
        let until_check = Duration::from_millis((RUNNING_CHECK_MS - now_ms() % RUNNING_CHECK_MS).unsigned_abs());
        tokio::time::sleep(if self.starting_since.is_some() { STARTING_CHECK } else { until_check }).await;
    }

    /// A run has started when each of its queries has completed a trigger.
    fn check(&mut self, queries: &[Arc<StreamingQuery>], is_complete: bool) {
        let Some(since) = self.starting_since else { return self.log_batches(queries) };
        let has_started = is_complete && queries.iter().all(|query| query.last_batch().is_some() || !query.is_active());
        if (has_started || now_ms() - since >= START_MS_MAX) && unhandled_failure(self.run).is_none() {
            self.starting_since = None;
            self.run.print("Running");
            self.run.report_ready();
            self.log_batches(queries);
        }
    }

    /// Reports a batch that takes unusually long. Returns an error if it has exceeded its timeout.
    fn check_stall(&mut self) -> Option<anyhow::Error> {
        let stall = self.run.started.lock().stall();
        let mut detail = self.memory_wait();
        if let Some(Stall { query, since, is_timeout }) = stall {
            let text =
                format!("has been in one batch of the query {} for {} s", label(&query), since.elapsed().as_secs());
            let setting = JOB_BATCH_TIMEOUT.key;
            if is_timeout {
                return Some(anyhow::anyhow!("the job {text}, which exceeds {setting}"));
            }
            if self.logged_stall.replace(since).is_none_or(|logged| logged != since) {
                self.run.print(&format!("WARNING: the job {text}; {setting} restarts a job that hangs"));
            }
            detail = Some(self.run.without_secrets(text));
        }
        self.run.shared.agent.lock().set_stall(&self.run.id, detail);
        None
    }

    fn memory_wait(&mut self) -> Option<String> {
        let query = self.run.queries().into_iter().find(|query| query.is_waiting_for_memory());
        self.waiting_since = query.as_ref().map(|_| self.waiting_since.unwrap_or_else(Instant::now));
        let seconds = self.waiting_since.map(|since| since.elapsed()).filter(|it| *it >= MEMORY_WAIT_SHOWN)?.as_secs();
        Some(self.run.without_secrets(format!("has waited {seconds} s for memory in the query {}", label(&*query?))))
    }

    /// Logs the latest batch of each query.
    fn log_batches(&mut self, queries: &[Arc<StreamingQuery>]) {
        let earlier = std::mem::take(&mut self.logged);
        for query in queries {
            let Some(batch) = query.last_batch() else { continue };
            self.logged.insert(query.run_id().to_owned(), batch);
            let progress = (earlier.get(query.run_id()) != Some(&batch)).then(|| query.last_progress()).flatten();
            if let Some((batch, line)) = progress.and_then(|json| batch_summary(&serde_json::from_str(&json).ok()?)) {
                self.run.print(&format!("Batch {batch} of {}: {line}", label(query)));
            }
        }
    }
}
