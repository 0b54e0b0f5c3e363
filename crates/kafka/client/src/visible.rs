//! Which batches of a Fetch response a consumer sees: no control batches, and under `read_committed` no aborted ones.
//!
//! The broker lists the aborted transactions that overlap the response, each by producer id and first offset. One hides
//! its producer's transactional batches from that offset to the producer's abort marker in the log.

use std::collections::HashSet;
use std::ops::Range;

use andiron_protocol::batch::{Batch, BatchError, Batches, ControlType};

use crate::config::Isolation;
use crate::consume::AbortedTransaction;

/// Consecutive batches of a buffer that are all visible.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VisibleRun {
    /// Their range in the buffer; empty if there were only hidden batches.
    pub bytes: Range<usize>,
    /// The offset up to which everything visible is in this run or those before it.
    pub until: i64,
}

/// Splits the whole batches of a response into visible runs, from `position` up to `end`. Skips batches that end before
/// `position`, and stops at the first that begins at or after `end`. A corrupt batch is an error only if it comes
/// first; otherwise the runs before it are returned.
pub fn visible_runs(
    records: &[u8],
    position: i64,
    end: i64,
    isolation: Isolation,
    aborted: &[AbortedTransaction],
    check_crcs: bool,
) -> Result<Vec<VisibleRun>, BatchError> {
    let mut transactions = AbortedTransactions::new(if isolation == Isolation::ReadCommitted { aborted } else { &[] });
    let mut runs: Vec<VisibleRun> = Vec::new();
    let mut batches = Batches::new(records);
    let mut extendable = false;
    loop {
        let start = batches.position();
        let batch = match batches.next() {
            None => return Ok(runs),
            Some(batch) => batch.and_then(|batch| {
                let wanted = batch.header.last_offset() >= position;
                if check_crcs && wanted { batch.check_crc().map(|()| batch) } else { Ok(batch) }
            }),
        };

        let batch = match batch {
            Ok(batch) => batch,
            Err(error) if runs.is_empty() => return Err(error),
            Err(_) => return Ok(runs),
        };
        let header = &batch.header;
        if header.base_offset >= end {
            return Ok(runs);
        }

        let is_hidden = transactions.hides(&batch);
        if header.last_offset() < position {
            continue;
        }

        let until = header.next_offset().min(end);
        let stop = start + batch.bytes.len();
        // A compacted batch may have kept its offsets and lost all its records.
        let visible = !is_hidden && header.record_count > 0;
        match runs.last_mut() {
            Some(run) if !visible => {
                run.until = until;
                extendable = false;
            }
            Some(run) if extendable => {
                run.bytes.end = stop;
                run.until = until;
            }
            _ => {
                runs.push(VisibleRun { bytes: if visible { start..stop } else { start..start }, until });
                extendable = visible;
            }
        }
    }
}

struct AbortedTransactions<'a> {
    /// Transactions that have not begun yet, by descending first offset.
    upcoming: Vec<&'a AbortedTransaction>,
    /// Producers within an aborted transaction.
    aborting_producers: HashSet<i64>,
}

impl<'a> AbortedTransactions<'a> {
    fn new(aborted: &'a [AbortedTransaction]) -> Self {
        let mut upcoming: Vec<&AbortedTransaction> = aborted.iter().collect();
        upcoming.sort_by_key(|transaction| std::cmp::Reverse(transaction.first_offset));
        AbortedTransactions { upcoming, aborting_producers: HashSet::new() }
    }

    fn hides(&mut self, batch: &Batch<'_>) -> bool {
        let header = &batch.header;
        while self.upcoming.last().is_some_and(|next| next.first_offset <= header.last_offset()) {
            if let Some(begun) = self.upcoming.pop() {
                self.aborting_producers.insert(begun.producer_id);
            }
        }
        if header.attributes.is_control() {
            if is_abort(batch) {
                self.aborting_producers.remove(&header.producer_id);
            }
            return true;
        }
        header.attributes.is_transactional() && self.aborting_producers.contains(&header.producer_id)
    }
}

fn is_abort(batch: &Batch<'_>) -> bool {
    let mut scratch = Vec::new();
    let Ok(mut records) = batch.records(&mut scratch) else { return false };
    match records.next() {
        Some(Ok(record)) => record.key.and_then(ControlType::from_key) == Some(ControlType::Abort),
        _ => false,
    }
}

#[cfg(test)]
mod tests;
