//! The server's part in jobs: it carries requests to their coordinator.

#[cfg(feature = "spark")]
pub(crate) mod relay;
#[cfg(feature = "spark")]
pub(crate) mod rights;
#[cfg(feature = "spark")]
pub(crate) mod secrets;

use std::time::{Duration, Instant};

use andiron_broker::{Node, NodeStatus};
use andiron_jobs::api::{Answer, JobError, Request};

use crate::limits::JOBS_RETRY;
use crate::now_ms;

/// Tries once, for at most `timeout`.
pub(crate) async fn call_once(node: &Node, request: Request, timeout: Duration) -> Answer {
    let unavailable = |reason: &str| Err(JobError::Unavailable(reason.to_owned()));
    if node.status() != NodeStatus::Ready {
        return unavailable("the broker is starting or stopping");
    }
    let (done, answer) = tokio::sync::oneshot::channel();
    let timeout_ms = i64::try_from(timeout.as_millis()).unwrap_or(i64::MAX);
    node.call_jobs(now_ms(), request, timeout_ms, move |answer| drop(done.send(answer)));
    match tokio::time::timeout(timeout, answer).await {
        Ok(Ok(answer)) => answer,
        _ => unavailable("it did not answer in time"),
    }
}

/// Tries again while the coordinator is not available, for at most `timeout`.
pub(crate) async fn call(node: &Node, request: Request, timeout: Duration) -> Answer {
    let deadline = Instant::now() + timeout;
    loop {
        // An attempt may wait for a leader that hangs.
        match call_once(node, request.clone(), timeout / 4).await {
            Err(JobError::Unavailable(_)) if Instant::now() + JOBS_RETRY < deadline => {
                tokio::time::sleep(JOBS_RETRY).await
            }
            answer => return answer,
        }
    }
}
