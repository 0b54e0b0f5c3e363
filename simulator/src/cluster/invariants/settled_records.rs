//! Every record ends accepted or archived. When the share group has no lag, a member has sent the acceptance or rejection of
//! each record that it could read, or the record was delivered as often as the limit allows, and never more often.

use anyhow::{Result, ensure};

use super::PartitionId;
use super::deliveries::{Acknowledge, Deliveries};
use super::history::RecordHistory;
use crate::cluster::plan::ShareGroup;

/// Returns the number of records that have reached the delivery limit.
pub(super) fn check(
    deliveries: &Deliveries,
    partition: PartitionId,
    history: &RecordHistory,
    group: ShareGroup,
) -> Result<u64> {
    let mut archived = 0;
    for entry in (0..history.end()).filter_map(|offset| history.get(offset)) {
        let attempts = deliveries.of(partition, entry.offset);
        let most = attempts.iter().map(|attempt| &attempt.delivery).max_by_key(|delivery| delivery.count);
        let count = most.map_or(0, |delivery| delivery.count);
        ensure!(count <= group.delivery_limit, "{entry} of {history} is delivered {count} times");
        let is_hidden = entry.is_marker || (group.read_committed && history.is_aborted(entry.offset));
        ensure!(!is_hidden || count == 0, "{entry} of {history} is delivered, although no member may see it");
        let is_decided = attempts.iter().any(|attempt| attempt.choice.is_some_and(Acknowledge::is_final));
        if is_hidden || is_decided || history.is_obsolete(entry) {
            continue;
        }
        // A response that was lost after the last known delivery may have been another one.
        let since = most.map_or(history.committed_at(entry.offset), |delivery| delivery.sent_at);
        let lost = deliveries.losses.iter().filter(|(id, at)| *id == partition && *at >= since).count();
        let may_be_exhausted = count as usize + lost >= group.delivery_limit as usize;
        ensure!(
            may_be_exhausted,
            "{entry} of {history} is given up after {count} deliveries and {lost} lost responses"
        );
        archived += 1;
    }
    Ok(archived)
}
