//! The findings of a check.

use std::time::Duration;

use andiron_store::Cause;
use andiron_values::{Exception, SparkError};
use futures::future::LocalBoxFuture;
use tokio::time::{Instant, timeout};

use crate::limits::STEP_TIMEOUT;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    Passed,
    /// Pipelines work, but the user should know.
    Warning,
    Failed,
    /// The step was not tried.
    Skipped,
}

/// The result of one step.
#[derive(Debug, Clone)]
pub struct Finding {
    pub step: &'static str,
    pub outcome: Outcome,
    /// What happened. A store's error ends with its remedy.
    pub detail: String,
    /// What the user can do, beyond what the detail says.
    pub remedy: Option<String>,
}

/// The requests of one step.
pub(crate) type Attempt<'a, T> = LocalBoxFuture<'a, Result<T, SparkError>>;

pub(crate) struct Report<'a> {
    on_finding: &'a mut dyn FnMut(Finding),
}

/// One thing that a pipeline does.
pub(crate) struct Step {
    pub(crate) name: &'static str,
    /// The remedy if the request is denied.
    pub(crate) if_denied: String,
    /// False if pipelines work without it, so that a failure is only a warning.
    pub(crate) is_required: bool,
    pub(crate) timeout: Duration,
}

impl Step {
    pub(crate) fn required(name: &'static str, if_denied: impl Into<String>) -> Self {
        Self { name, if_denied: if_denied.into(), is_required: true, timeout: STEP_TIMEOUT }
    }

    pub(crate) fn optional(name: &'static str, if_denied: impl Into<String>) -> Self {
        Self { is_required: false, ..Self::required(name, if_denied) }
    }
}

impl<'a> Report<'a> {
    pub(crate) fn new(on_finding: &'a mut dyn FnMut(Finding)) -> Self {
        Self { on_finding }
    }

    pub(crate) fn add(
        &mut self,
        step: &'static str,
        outcome: Outcome,
        detail: impl Into<String>,
        remedy: Option<String>,
    ) {
        (self.on_finding)(Finding { step, outcome, detail: detail.into(), remedy });
    }

    pub(crate) fn skip(&mut self, step: &'static str, reason: &str) {
        self.add(step, Outcome::Skipped, reason, None);
    }

    /// Reports something that the check has created and could not remove.
    pub(crate) fn leftover(&mut self, detail: String, remedy: &str) {
        self.add("clean-up", Outcome::Warning, detail, Some(remedy.to_owned()));
    }

    /// Runs a step, and reports its time or its error. None if it has failed.
    pub(crate) async fn run<T>(&mut self, step: Step, attempt: Attempt<'_, T>) -> Option<T> {
        let started = Instant::now();
        match within(step.timeout, attempt).await {
            Ok(value) => {
                self.add(step.name, Outcome::Passed, format!("{} ms", started.elapsed().as_millis()), None);
                Some(value)
            }
            Err(error) => {
                let outcome = if step.is_required { Outcome::Failed } else { Outcome::Warning };
                let remedy = (Cause::of(&error) == Some(Cause::Permission)).then_some(step.if_denied);
                self.add(step.name, outcome, error.message(), remedy);
                None
            }
        }
    }

    /// Reports an error that every request would meet, under the name of its cause.
    pub(crate) fn fail_connection(&mut self, error: &SparkError, remedy: Option<String>) {
        let step = Cause::of(error).map_or("connection", Cause::name);
        self.add(step, Outcome::Failed, error.message(), remedy);
    }
}

pub(crate) async fn within<T>(limit: Duration, attempt: Attempt<'_, T>) -> Result<T, SparkError> {
    let unanswered = |_| Err(failure(format!("There was no complete answer within {} s.", limit.as_secs())));
    timeout(limit, attempt).await.unwrap_or_else(unanswered)
}

pub(crate) fn failure(message: impl Into<String>) -> SparkError {
    SparkError::plain(Exception::Spark, message)
}
