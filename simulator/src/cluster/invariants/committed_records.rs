//! Committed records never change: below its high watermark every replica has the same records, except those that
//! compaction may remove, and the newest leader has all of them (Raft's state machine safety and leader completeness).

use std::ops::Range;

use andiron_broker::{Node, ReplicaStatus};
use andiron_protocol::batch::Batches;
use anyhow::{Context as _, Result, ensure};

use super::history::{Entry, RecordHistory};
use crate::cluster::plan::{ARCHIVE, LEDGER, ORDERS, SCRATCH, SHARE_STATE};

pub(super) fn check_leader(history: &RecordHistory, status: ReplicaStatus) -> Result<()> {
    let (end, committed) = (status.log_end, history.end());
    ensure!(end >= committed, "the leader's log ends at {end}, but {committed} records were committed");
    Ok(())
}

/// Compares a replica with the history from `from` to its high watermark. Returns the entries that are new.
pub(super) fn check_replica(
    history: &RecordHistory,
    node: &Node,
    from: i64,
    status: ReplicaStatus,
) -> Result<Vec<Entry>> {
    ensure!(status.high_watermark <= status.log_end, "the high watermark is past the log end: {status:?}");
    // A client and the share coordinator delete records, and the tier's invariants check the start of the others.
    let may_start_later = [SCRATCH, SHARE_STATE, ORDERS, ARCHIVE, LEDGER].contains(&history.topic.as_str());
    let from = if may_start_later { from.max(status.local_start) } else { from };
    let mut found = read(history, node, from.max(status.local_start)..status.high_watermark)?.into_iter().peekable();
    let mut new = Vec::new();
    for offset in from.min(history.end())..status.high_watermark {
        match (history.get(offset), found.next_if(|entry| entry.offset == offset)) {
            (Some(known), Some(entry)) => {
                ensure!(*known == entry || *known == Entry::unseen(offset), "{known} has become {entry}")
            }
            (Some(known), None) => ensure!(history.is_obsolete(known), "{known} is missing"),
            // The share coordinator can trim its topic in the event that commits the records.
            (None, None) if history.topic == SHARE_STATE && offset < status.log_start => {
                new.push(Entry::unseen(offset))
            }
            (None, entry) => new.push(entry.with_context(|| format!("offset {offset} is committed without a record"))?),
        }
    }
    Ok(new)
}

fn read(history: &RecordHistory, node: &Node, offsets: Range<i64>) -> Result<Vec<Entry>> {
    let (mut entries, mut next, mut scratch) = (Vec::new(), offsets.start, Vec::new());
    while next < offsets.end {
        let start = next;
        let bytes = node.read_replica(&history.topic, history.index, start, 1 << 14);
        for batch in Batches::new(&bytes.with_context(|| format!("offset {start} cannot be read"))?) {
            let batch = batch?;
            if next >= offsets.end {
                break;
            }
            batch.check_crc()?;
            next = batch.header.next_offset();
            for record in batch.records(&mut scratch)? {
                let record = record?;
                if offsets.contains(&record.offset) {
                    entries.push(Entry::new(&batch.header, &record));
                }
            }
        }
        if next <= start {
            break;
        }
    }
    Ok(entries)
}
