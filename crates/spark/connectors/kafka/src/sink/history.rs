//! Who may have written a batch that has no commit. The topic of batch numbers knows only the runs with its
//! transactional id, so the checkpoint notes each change of that option.

use andiron_connector_api::checkpoint::{CheckpointStore, unreadable};
use andiron_values::SparkError;
use serde::{Deserialize, Serialize};

use crate::batch_log::WrittenBatch;

/// An entry of the checkpoint's sink log. It is stored before the run writes anything.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Claim {
    /// None for the sink without transactions.
    pub(super) transactional_id: Option<String>,
    /// No earlier run has written this batch or a later one, if the claim has an id.
    first_batch: i64,
}

/// The checkpoint as a run finds it.
#[derive(Debug)]
pub(super) struct CheckpointAtStart {
    /// None if only Spark or earlier versions have run the query.
    pub(super) claim: Option<Claim>,
    /// The first batch without a commit.
    pub(super) batch: i64,
    /// Whether an earlier run has begun that batch.
    is_planned: bool,
    /// The number of the next entry of the sink log.
    next_entry: i64,
}

/// Another run may have written the batch without a commit.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct InDoubt;

impl CheckpointAtStart {
    pub(super) async fn read(checkpoint: &CheckpointStore) -> Result<Self, SparkError> {
        let (next_entry, content) = checkpoint.last_sink_entry().await?;
        let claim = content.map(|content| serde_json::from_slice(&content)).transpose();
        let claim = claim.map_err(|error| unreadable(&format!("Log file of the sink was malformed: {error}")))?;
        let (batch, is_planned) = checkpoint.next_batch().await?;
        Ok(Self { claim, batch, is_planned, next_entry })
    }

    pub(super) async fn append(&self, checkpoint: &CheckpointStore, claim: Option<Claim>) -> Result<(), SparkError> {
        let Some(claim) = claim else { return Ok(()) };
        let content = serde_json::to_vec(&claim).map_err(|error| SparkError::internal(error.to_string()))?;
        checkpoint.write_sink_entry(self.next_entry, content).await
    }

    /// What a run without transactions must append.
    pub(super) fn claim_without_id(&self) -> Option<Claim> {
        let is_current = self.claim.as_ref().is_some_and(|claim| claim.transactional_id.is_none());
        (!is_current).then_some(Claim { transactional_id: None, first_batch: self.batch })
    }

    /// What a run with this id must append. `written` is the last batch in the id's topic, if the query has a record.
    pub(super) fn claim_with_id(&self, id: &str, written: Option<i64>) -> Result<Option<Claim>, InDoubt> {
        let is_written = self.is_planned && written >= Some(self.batch);
        let first_batch = self.batch.saturating_add(is_written.into());
        // A gap in the numbers shows a run that leaves no claim, such as one of Spark.
        let is_next = written == Some(first_batch - 1);
        let is_claimed = self.claim.as_ref().is_some_and(|claim| {
            claim.transactional_id.as_deref() == Some(id)
                && (claim.first_batch == first_batch || claim.first_batch < first_batch && is_next)
        });

        let is_own = match self.claim {
            Some(_) => is_claimed && written.is_some(),
            None => is_next || written == Some(WrittenBatch::NONE.batch_id),
        };
        if self.is_planned && !is_written && !is_own {
            return Err(InDoubt);
        }
        Ok((!is_claimed).then(|| Claim { transactional_id: Some(id.to_owned()), first_batch }))
    }
}

#[cfg(test)]
mod tests;
