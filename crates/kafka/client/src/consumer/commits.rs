//! Sends commits one at a time in the order of the calls, so that an older one never overwrites a newer.

use std::collections::BTreeMap;
use std::sync::Arc;

use andiron_protocol::error::ErrorCode;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use super::OffsetAndMetadata;
use super::error::CommitError;
use super::shared::Shared;
use crate::cluster::TopicPartition;
use crate::coordinator::{Coordinator, Identity};

/// Offsets to be committed.
pub(crate) struct Job {
    pub(crate) offsets: BTreeMap<TopicPartition, OffsetAndMetadata>,
    /// The deadline of retries; `None` for one attempt.
    pub(crate) until: Option<Instant>,
    pub(crate) done: oneshot::Sender<Result<(), CommitError>>,
}

/// Processes queued commits until the channel closes.
pub(crate) async fn run(coordinator: Arc<Coordinator>, shared: Arc<Shared>, mut jobs: mpsc::Receiver<Job>) {
    while let Some(job) = jobs.recv().await {
        let outcome = commit(&coordinator, &shared, &job).await;
        if let Err(error) = &outcome {
            tracing::debug!("offsets of group {} were not committed: {error}", coordinator.key());
        }
        // The caller may have dropped the future.
        let _ = job.done.send(outcome);
    }
}

async fn commit(coordinator: &Coordinator, shared: &Shared, job: &Job) -> Result<(), CommitError> {
    if job.offsets.is_empty() {
        // This needs no group membership.
        return Ok(());
    }

    let mut failures = 0;
    loop {
        let (identity, rebalancing) = identity(shared);
        if identity.is_none() {
            // The member was removed from the group, and no longer owns the partitions.
            return Err(if rebalancing { CommitError::Rebalancing } else { CommitError::NotAMember });
        }

        let identity = identity.unwrap_or_default();
        let (code, partition) = match coordinator.commit(&identity, &job.offsets).await {
            Ok(()) => return Ok(()),
            Err(error) => error,
        };
        let error = commit_error(shared, &identity, code, partition.as_ref());
        let may_retry = match code {
            // Retry if the member has learned its new epoch meanwhile.
            ErrorCode::StaleMemberEpoch => identity_changed(shared, &identity),
            _ => matches!(error, CommitError::Retriable(_)),
        };
        failures += 1;
        let wait = coordinator.client().metadata().backoff().jittered(failures);
        match job.until {
            Some(until) if may_retry && Instant::now() + wait < until => tokio::time::sleep(wait).await,
            _ => return Err(error),
        }
    }
}

/// The identity for a commit, `None` if the consumer is subscribed but no member; and whether it is rebalancing.
fn identity(shared: &Shared) -> (Option<Identity>, bool) {
    let state = shared.state.lock();
    let is_outside_group = state.subscription.is_by_group() && state.identity.generation < 0;
    ((!is_outside_group).then(|| state.identity.clone()), state.rebalancing)
}

fn identity_changed(shared: &Shared, identity: &Identity) -> bool {
    let current = &shared.state.lock().identity;
    current != identity && current.generation >= 0
}

fn commit_error(
    shared: &Shared,
    identity: &Identity,
    code: ErrorCode,
    partition: Option<&TopicPartition>,
) -> CommitError {
    match code {
        ErrorCode::RebalanceInProgress => CommitError::Rebalancing,
        ErrorCode::UnknownMemberId | ErrorCode::IllegalGeneration | ErrorCode::StaleMemberEpoch => {
            // If the generation changed during the request, a retry can succeed after the rebalance.
            let state = shared.state.lock();
            if state.rebalancing && state.identity != *identity {
                CommitError::Rebalancing
            } else {
                CommitError::NotAMember
            }
        }
        code if code.is_retriable() => CommitError::Retriable(code.to_string()),
        code => {
            let partition = partition.map(|partition| format!(" for partition {partition}")).unwrap_or_default();
            CommitError::Refused { code, partition }
        }
    }
}
