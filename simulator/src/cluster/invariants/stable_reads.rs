//! A consumer gets exactly the committed records, without gaps. With `read_committed` it gets nothing at or after the last
//! stable offset, and exactly the aborted transactions are marked as such (KIP-98).

use std::ops::Range;

use andiron_broker::ReplicaStatus;
use anyhow::{Result, ensure};

use super::PartitionId;
use super::history::RecordHistory;
use crate::wire::FetchedRecord;

/// The response to a consumer's fetch.
pub(crate) struct Fetch {
    pub(crate) broker: i32,
    pub(crate) partition: PartitionId,
    /// From the consumer's old position to its new one.
    pub(crate) offsets: Range<i64>,
    pub(crate) read_committed: bool,
    pub(crate) records: Vec<FetchedRecord>,
}

pub(super) fn check_replica(history: &RecordHistory, status: ReplicaStatus) -> Result<()> {
    let (reported, stable) = (status.last_stable, history.last_stable_offset());
    ensure!(reported <= stable, "the last stable offset is {reported}, but offset {stable} is undecided");
    Ok(())
}

pub(super) fn check_fetch(history: &RecordHistory, fetch: &Fetch) -> Result<()> {
    let Fetch { broker, offsets, read_committed, .. } = fetch;
    let limit = if *read_committed { history.last_stable_offset() } else { history.end() };
    ensure!(offsets.end <= limit, "node{broker} serves {offsets:?} of {history}, which is readable up to {limit}");
    let mut records = fetch.records.iter().peekable();
    for entry in offsets.clone().filter_map(|offset| history.get(offset)).filter(|entry| !entry.is_marker) {
        let Some(record) = records.next_if(|record| record.offset == entry.offset) else {
            ensure!(history.is_obsolete(entry), "node{broker} skips {entry} of {history}");
            continue;
        };
        ensure!(record.value == entry.value, "node{broker} serves another record for {entry} of {history}");
        let aborted = *read_committed && history.is_aborted(entry.offset);
        ensure!(record.aborted == aborted, "node{broker} serves {entry} of {history} with aborted={}", record.aborted);
    }
    ensure!(records.next().is_none(), "node{broker} serves a record in {offsets:?} that {history} does not have");
    Ok(())
}
