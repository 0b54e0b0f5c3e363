//! Errors between nodes. The library sends those of other crates as text, so a [`SparkError`] is sent as JSON. Any
//! other error that a request returns is one of the worker or of the network.

use andiron_values::{Exception, SparkError};
use datafusion::common::DataFusionError;
use url::Url;

const PREFIX: &str = "andiron error ";

/// A worker has ended, or cannot be reached from the driver or from another worker.
const WORKER_LOST: &str = "ANDIRON_WORKER_LOST";
/// A worker lacks the session's files.
pub(crate) const FILES_MISSING: &str = "ANDIRON_FILES_MISSING";
/// A plan could not be cut, encoded or decoded.
pub(crate) const PLAN_REFUSED: &str = "ANDIRON_PLAN_REFUSED";

pub(crate) fn of_class(class: &str, message: impl Into<String>) -> SparkError {
    SparkError::new(Exception::Spark, class, "58000", message)
}

pub(crate) fn lost(worker: &str, reason: &str) -> SparkError {
    of_class(WORKER_LOST, format!("The worker {worker} was lost: {reason}."))
        .with("worker", worker)
        .with("reason", reason)
}

/// What an error of [`lost`] says.
pub(crate) struct Loss<'a> {
    pub(crate) worker: &'a str,
    pub(crate) reason: &'a str,
    /// The worker that could not reach it; none for the driver.
    pub(crate) reporter: Option<&'a str>,
}

pub(crate) fn loss(error: &SparkError) -> Option<Loss<'_>> {
    let get = |name: &str| error.parameters().get(name).map(String::as_str);
    let loss = Loss { worker: get("worker")?, reason: get("reason")?, reporter: get("reporter") };
    (error.class() == Some(WORKER_LOST)).then_some(loss)
}

/// Names the first worker whose task a loss has ended.
pub(crate) fn with_reporter(error: SparkError, worker: &str) -> SparkError {
    if loss(&error).is_some_and(|loss| loss.reporter.is_none()) { error.with("reporter", worker) } else { error }
}

/// DataFusion's messages about plans may quote them, so only the first words are kept.
pub(crate) fn refused(error: DataFusionError) -> SparkError {
    let error = SparkError::from(error);
    of_class(PLAN_REFUSED, error.message().split(['{', '(', '"', '\n']).next().unwrap_or_default())
}

pub(crate) fn for_sending(error: impl Into<SparkError>) -> DataFusionError {
    DataFusionError::Execution(PREFIX.to_owned() + &serde_json::to_string(&error.into()).unwrap_or_default())
}

/// The inverse of [`for_sending`].
pub(crate) fn sent(error: &DataFusionError) -> Option<SparkError> {
    let DataFusionError::Execution(text) = error.find_root() else { return None };
    serde_json::from_str(text.strip_prefix(PREFIX)?).ok()
}

/// Converts the error of a request to a worker.
pub(crate) fn received(worker: &Url, error: &DataFusionError) -> SparkError {
    sent(error).unwrap_or_else(|| lost(worker.authority(), &root_cause(error)))
}

pub(crate) fn root_cause(mut error: &(dyn std::error::Error + 'static)) -> String {
    while let Some(source) = error.source() {
        error = source;
    }
    error.downcast_ref::<tonic::Status>().map_or_else(|| error.to_string(), |status| status.message().to_owned())
}
