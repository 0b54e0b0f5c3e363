//! The queries of a run that are active, or have failed and were not started again. They outlast their sessions, which a script
//! may close before it exits.

use std::sync::Arc;
use std::time::Instant;

use andiron_engine::conf::Conf;
use andiron_engine::job::StartedQuery;
use andiron_engine::query::StreamingQuery;
use andiron_jobs::endpoint::Endpoint;
use andiron_values::settings::{JOB_BATCH_TIMEOUT, JOB_BATCH_WARNING, Setting};
use andiron_values::{SparkError, units};

#[derive(Default)]
pub(crate) struct StartedQueries(Vec<Entry>);

struct Entry {
    query: Arc<StreamingQuery>,
    checkpoint: Option<String>,
    warning_ms: i64,
    timeout_ms: i64,
    is_finite: bool,
    keeps_rows: bool,
    /// When the script began to start it again after failures, with no batch between them.
    first_retry: Option<Instant>,
}

/// A batch that has taken longer than one of its limits.
pub(crate) struct Stall {
    pub query: Arc<StreamingQuery>,
    pub since: Instant,
    pub is_timeout: bool,
}

/// A setting of 0 means no limit.
fn limit_ms(conf: &Conf, setting: Setting<String>) -> Result<i64, SparkError> {
    let key = setting.key;
    let text = conf.value(setting);
    match units::time_ms(&text, 1_000) {
        Some(0) => Ok(i64::MAX),
        Some(ms @ 1..) => Ok(ms),
        _ => Err(SparkError::illegal_argument(format!(
            "{key} must be a time such as 90s or 10m, or 0, but not '{text}'"
        ))),
    }
}

impl StartedQueries {
    /// Returns the errors of the failed queries that it replaces.
    pub(crate) fn add(&mut self, started: StartedQuery<'_>) -> Result<Vec<String>, SparkError> {
        let StartedQuery { query, checkpoint, batch_ms, is_finite, keeps_rows, conf } = started;
        let warning_ms = limit_ms(conf, JOB_BATCH_WARNING)?.saturating_add(batch_ms);
        let timeout_ms = limit_ms(conf, JOB_BATCH_TIMEOUT)?.saturating_add(batch_ms);
        let mut new = Entry {
            query: Arc::clone(query),
            checkpoint,
            warning_ms,
            timeout_ms,
            is_finite,
            keeps_rows,
            first_retry: None,
        };
        let replaced = Vec::from_iter(self.0.iter().filter(|old| old.has_failed() && new.repeats(old)));
        let errors = replaced.iter().filter_map(|old| Some(old.query.exception()?.cause.to_string())).collect();
        new.first_retry = replaced.iter().map(|old| old.retried_since().unwrap_or_else(Instant::now)).min();
        self.0.retain(|old| old.query.is_active() || old.has_failed() && !new.repeats(old));
        self.0.push(new);
        Ok(errors)
    }

    pub(crate) fn first_failed(&self) -> Option<Arc<StreamingQuery>> {
        self.0.iter().find(|entry| entry.has_failed()).map(|entry| Arc::clone(&entry.query))
    }

    pub(crate) fn has_failed(&self, checkpoint: &str) -> bool {
        self.0.iter().any(|entry| entry.has_checkpoint(checkpoint) && entry.has_failed())
    }

    /// Whether a query runs that will end by itself.
    pub(crate) fn has_finite(&self) -> bool {
        self.0.iter().any(|entry| entry.is_finite && entry.query.is_active())
    }

    /// Whether the script is not about to end, and its queries would go on from their checkpoints after a restart.
    pub(crate) fn is_repeatable(&self) -> bool {
        let active = || self.0.iter().filter(|entry| entry.query.is_active());
        active().any(|entry| !entry.is_finite) && active().all(|entry| entry.checkpoint.is_some() || !entry.keeps_rows)
    }

    /// A batch beyond its timeout, or else the oldest one beyond its warning.
    pub(crate) fn stall(&self) -> Option<Stall> {
        self.0.iter().filter_map(Entry::stall).min_by_key(|stall| (!stall.is_timeout, stall.since))
    }
}

impl Entry {
    fn has_failed(&self) -> bool {
        self.query.exception().is_some()
    }

    fn has_checkpoint(&self, checkpoint: &str) -> bool {
        self.checkpoint.as_ref().is_some_and(|own| own == checkpoint)
    }

    /// All functions have the same description, so only their checkpoints tell them apart.
    fn repeats(&self, old: &Entry) -> bool {
        let is_alike = self.query.descriptions() == old.query.descriptions();
        let is_described = !matches!(old.query.endpoints().sink, Endpoint::Function | Endpoint::Other);
        match &old.checkpoint {
            Some(checkpoint) => self.has_checkpoint(checkpoint) || is_alike && is_described,
            None => is_alike,
        }
    }

    /// All attempts at a batch count as its time.
    fn retried_since(&self) -> Option<Instant> {
        let is_unfinished = self.query.last_batch().is_none() && (self.query.is_active() || self.has_failed());
        if is_unfinished { self.first_retry } else { None }
    }

    fn stall(&self) -> Option<Stall> {
        let since = self.retried_since().or(self.query.busy_since())?;
        let elapsed_ms = i64::try_from(since.elapsed().as_millis()).ok()?;
        let is_timeout = elapsed_ms >= self.timeout_ms;
        (is_timeout || elapsed_ms >= self.warning_ms).then(|| Stall {
            query: Arc::clone(&self.query),
            since,
            is_timeout,
        })
    }
}
