//! A transaction has one outcome: in all its partitions, in its group's offset and in the response to EndTxn. It commits
//! only if its producer asked for that (KIP-98).

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, ensure};

/// A transactional id and the number of one of its transactions.
pub(super) type TransactionId = (String, i64);

#[derive(Default)]
pub(super) struct AtomicTransactions {
    commit_requests: BTreeSet<TransactionId>,
    outcomes: BTreeMap<TransactionId, bool>,
}

impl AtomicTransactions {
    pub(super) fn note_commit_request(&mut self, transaction: TransactionId) {
        self.commit_requests.insert(transaction);
    }

    pub(super) fn check_outcome(&mut self, transaction: TransactionId, committed: bool) -> Result<()> {
        let (producer, number) = &transaction;
        let allowed = !committed || self.commit_requests.contains(&transaction);
        ensure!(allowed, "transaction {number} of {producer} is committed without a request");
        let first = *self.outcomes.entry(transaction.clone()).or_insert(committed);
        ensure!(first == committed, "transaction {number} of {producer} is both committed and aborted");
        Ok(())
    }

    /// The offset of a group that is named after a transactional producer is the number of a committed transaction.
    pub(super) fn check_offset(&mut self, group: &str, offset: i64) -> Result<()> {
        if offset >= 0 && self.outcomes.keys().any(|(producer, _)| producer == group) {
            self.check_outcome((group.to_owned(), offset), true)?;
        }
        Ok(())
    }
}
