//! What the committed metadata means for one replica: which local segments it may delete, and where its log starts.

use std::ops::Range;

use crate::retention::{self, LocalSegment, Retention};
use crate::{Lineage, RemoteSegments};

/// A replica's leader epoch and tier epoch. When either changes, the replica rereads `__remote_log_metadata` before it
/// serves remote reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Epochs {
    pub leader: i32,
    pub tier: i64,
}

/// A snapshot of a replica's log and role.
#[derive(Clone, Debug)]
pub struct TierStatus {
    pub lineage: Lineage,
    pub leader_epoch: i32,
    pub leads: bool,
    /// The offset below which records are committed.
    pub committed: i64,
    /// `None` if retention does not apply to the remote segments.
    pub retention: Option<Retention>,
    /// The committed segments that the tier lacks. Empty on a follower.
    pub untiered: Vec<LocalSegment>,
    /// The offsets of the next local segment that is ready to be copied.
    pub to_copy: Option<Range<i64>>,
}

/// How a leader adopts a recorded log start offset that is above its current one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StartAdoption {
    /// Raise the log start offset to the recorded offset.
    Raise(i64),
    /// The recorded offset is not committed yet. Raise the log start offset to this lower one, then wait.
    RaiseAndWait(i64),
    /// Serve no remote reads and take no step for the replica until it has read the metadata again.
    Wait,
}

impl TierStatus {
    pub fn epochs(&self) -> Epochs {
        Epochs { leader: self.leader_epoch, tier: self.lineage.tier_epoch }
    }

    /// Returns `None` on a follower, and if no recorded log start offset applies to this log.
    pub fn adopt_recorded_start(&self, segments: &RemoteSegments) -> Option<StartAdoption> {
        let recorded = segments.log_start?;
        let log = &self.lineage;
        if !self.leads || recorded.offset <= log.start || recorded.offset > log.end {
            return None;
        }
        // After an unclean election, newer records reuse the offsets that an earlier leader deleted.
        if log.epoch_at(recorded.offset - 1) > Some(recorded.leader_epoch) {
            return None;
        }

        if recorded.offset <= self.committed {
            Some(StartAdoption::Raise(recorded.offset))
        } else if self.committed > log.start {
            // The high watermark may be waiting for a follower, which cannot fetch from deleted segments.
            Some(StartAdoption::RaiseAndWait(self.committed))
        } else {
            Some(StartAdoption::Wait)
        }
    }

    /// Returns a leader's new log start offset if its first records are in neither the log nor the tier, and are known
    /// to have been deleted.
    pub fn start_after_removed(&self, segments: &RemoteSegments) -> Option<i64> {
        if !self.leads {
            return None;
        }
        let after_ended = retention::start_after_ended(segments, &self.lineage);
        let after_deleted = retention::start_after_deleted(segments, &self.lineage);
        let start = after_ended.max(after_deleted);
        (start > self.lineage.start).then_some(start)
    }
}

/// Returns the offset below which local retention may delete a replica's segments, or `None` if the metadata allows no
/// deletion. `known_end` is the previous result, and `image_offset` is the offset of the node's metadata image.
pub fn tiered_end(segments: &RemoteSegments, log: &Lineage, known_end: i64, image_offset: i64) -> Option<i64> {
    // A copy that is newer than the image may belong to a later tier epoch. The image that ends the current epoch
    // would then drop the records that are no longer local.
    if segments.existed_at > Some(image_offset) {
        return None;
    }
    let covered = segments.covered_to(log.local_start.max(known_end), log);
    (covered > log.local_start).then_some(covered)
}
