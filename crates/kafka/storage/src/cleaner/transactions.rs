//! Tracks transactions during compaction: aborted records, and markers whose records are all gone.

use std::collections::{HashMap, HashSet, VecDeque};

use andiron_protocol::batch::{Batch, BatchHeader, ControlType, Records};

use crate::txn_index::AbortedTransaction;

/// An aborted transaction that spans the current scan position.
struct OngoingAbort {
    transaction: AbortedTransaction,
    /// Whether one of its batches was seen, in which case its marker and index entry must be retained.
    seen: bool,
}

/// Transaction state for a scan in offset order.
#[derive(Default)]
pub(super) struct Transactions {
    /// Aborted transactions not reached yet, sorted by first offset.
    ahead: VecDeque<AbortedTransaction>,
    aborting: HashMap<i64, OngoingAbort>,
    /// Producers for which a batch of a committed transaction was seen, but not yet the marker.
    committing: HashSet<i64>,
    /// Aborted transactions to write to the cleaned segment's transaction index, because their batches were seen.
    pub kept: Vec<AbortedTransaction>,
}

impl Transactions {
    /// Starts a scan at offset `from`, given the log's aborted transactions.
    pub fn new(aborted: &[AbortedTransaction], from: i64) -> Transactions {
        let mut ahead: Vec<_> = aborted.iter().filter(|t| t.last_offset >= from).copied().collect();
        ahead.sort_by_key(|t| t.first_offset);
        Transactions { ahead: ahead.into(), ..Transactions::default() }
    }

    fn reach(&mut self, offset: i64) {
        while let Some(transaction) = self.ahead.pop_front_if(|t| t.first_offset <= offset) {
            self.aborting.entry(transaction.producer_id).or_insert(OngoingAbort { transaction, seen: false });
        }
    }

    /// Processes a data batch. Returns true if its transaction was aborted.
    pub fn on_data(&mut self, header: &BatchHeader) -> bool {
        self.reach(header.last_offset());
        if !header.attributes.is_transactional() {
            return false;
        }
        match self.aborting.get_mut(&header.producer_id) {
            Some(aborting) => {
                aborting.seen = true;
                true
            }
            None => {
                self.committing.insert(header.producer_id);
                false
            }
        }
    }

    /// Processes a control batch. Returns true if it is discardable because no batches of its transaction remain.
    pub fn on_control(&mut self, batch: &Batch<'_>) -> bool {
        let header = &batch.header;
        self.reach(header.last_offset());
        if header.record_count == 0 {
            return true;
        }
        let kind = match Records::new(header, batch.body()).next() {
            Some(Ok(record)) => record.key.and_then(ControlType::from_key),
            _ => None,
        };
        match kind {
            Some(ControlType::Abort) => match self.aborting.remove(&header.producer_id) {
                Some(OngoingAbort { transaction, seen: true }) => {
                    self.kept.push(transaction);
                    false
                }
                _ => true,
            },
            Some(ControlType::Commit) => !self.committing.remove(&header.producer_id),
            _ => false,
        }
    }
}
