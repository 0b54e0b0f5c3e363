//! At any instant at most one run of a job may write, and no run may do so after a later one could (decision 0013).

use std::collections::BTreeMap;

use andiron_jobs::heartbeat::RunId;
use anyhow::{Result, ensure};

/// The epoch and the node of each job's latest run that could write.
#[derive(Default)]
pub(super) struct SingleJobOwner(BTreeMap<String, (i64, i32)>);

impl SingleJobOwner {
    /// Takes all runs that may write now, with their nodes. Returns how many of them are new.
    pub(super) fn check(&mut self, writers: &[(i32, RunId)]) -> Result<usize> {
        let mut new = 0;
        for (index, (node, RunId { job, epoch })) in writers.iter().enumerate() {
            let other = writers[..index].iter().find(|(_, other)| other.job == *job);
            ensure!(other.is_none(), "{job} may write on node{node} in epoch {epoch}, and as {other:?}");

            let (latest, latest_node) = self.0.insert(job.clone(), (*epoch, *node)).unwrap_or((-1, -1));
            ensure!(
                latest < *epoch || (latest, latest_node) == (*epoch, *node),
                "{job} may write on node{node} in epoch {epoch}, after it could on node{latest_node} in epoch {latest}"
            );
            new += usize::from(latest < *epoch);
        }
        Ok(new)
    }
}
