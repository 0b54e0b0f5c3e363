//! Turning a tier off ends its copies. An offset that a reader has found removed never returns from them, no replica deletes a local
//! segment on their account, and only their records are given up. In the end no object lacks a tiered topic.
//!
//! Replicas compact at different times, so a removed record may return from a replica that still had it, or from its later copy.

use std::collections::{BTreeMap, BTreeSet};

use andiron_broker::ReplicaStatus;
use andiron_metadata::Image;
use andiron_metadata::config::TOPIC_TIER_ENABLE;
use andiron_metadata::image::{Resource, ResourceKind};
use anyhow::{Result, ensure};

use super::history::RecordHistory;
use super::tiered_records::{Segment, TieredRecords};
use super::{Fetch, PartitionId};
use crate::cluster::plan::LEDGER;

/// What a node knew at one time.
#[derive(Clone, Copy, Default)]
struct View {
    image_offset: i64,
    local_start: i64,
}

#[derive(Default)]
pub(super) struct EndedCopies {
    /// Offsets of the metadata log at which the tier was off.
    off_at: BTreeSet<i64>,
    nodes: BTreeMap<i32, View>,
    /// The broker of the last fetch, as it was before that.
    request: Option<(i32, View)>,
    removed: BTreeSet<i64>,
}

impl EndedCopies {
    pub(super) fn note_image(&mut self, node: i32, image: &Image) {
        let view = self.nodes.entry(node).or_default();
        let is_new = std::mem::replace(&mut view.image_offset, image.offset()) != image.offset();
        if let Some(topic) = image.topic(LEDGER).filter(|_| is_new) {
            let is_on = image.config(&Resource::new(ResourceKind::TOPIC, LEDGER), TOPIC_TIER_ENABLE) == Some("true");
            // Every node may have skipped the images in which it was off.
            self.off_at.insert(if is_on { topic.tier_epoch - 1 } else { image.offset() });
        }
    }

    /// Whether the tier was off between a copy and an image.
    fn has_ended(&self, segment: &Segment, image_offset: i64) -> bool {
        self.off_at.range(segment.metadata_offset..).next().is_some_and(|off_at| *off_at <= image_offset)
    }

    pub(super) fn check_replica(
        &mut self,
        tier: &TieredRecords,
        history: &RecordHistory,
        (node, partition): (i32, PartitionId),
        before: Option<ReplicaStatus>,
        status: ReplicaStatus,
    ) -> Result<()> {
        let view = self.nodes.entry(node).or_default();
        view.local_start = status.local_start;
        let image_offset = view.image_offset;
        let segments = || tier.segments_of(partition).map(|(_, segment)| segment);
        if before.is_none_or(|before| before.log_start < status.log_start) {
            let ended =
                segments().filter(|it| self.has_ended(it, i64::MAX)).map(|it| it.offsets.end).max().unwrap_or(0);
            // Retention may delete a segment that compaction has emptied.
            let is_obsolete = |offset| history.get(offset).is_some_and(|entry| history.is_obsolete(entry));
            ensure!(
                (ended..status.log_start).all(is_obsolete),
                "the log starts at {}, but the copies that have ended reach {ended}",
                status.log_start
            );
        }
        // A follower that starts behind the tier has deleted nothing.
        let was_local =
            before.is_some_and(|before| (before.local_start + 1..=before.log_end).contains(&status.local_start));
        if was_local && status.log_start < status.local_start {
            let last = status.local_start - 1;
            let is_copied = segments()
                .any(|it| it.records.is_some() && it.offsets.contains(&last) && !self.has_ended(it, image_offset));
            ensure!(is_copied, "offset {last} is deleted, but has no copy since the tier was turned on");
        }
        Ok(())
    }

    pub(super) fn note_request(&mut self, broker: i32) {
        self.request = self.nodes.get(&broker).map(|view| (broker, *view));
    }

    /// Returns how many offsets the reader is the first to find removed.
    pub(super) fn check_fetch(&mut self, tier: &TieredRecords, fetch: &Fetch) -> Result<usize> {
        let served: BTreeSet<i64> = fetch.records.iter().map(|record| record.offset).collect();
        if let Some((broker, view)) = self.request.take().filter(|(broker, _)| *broker == fetch.broker) {
            let local_start = view.local_start.min(self.nodes[&broker].local_start);
            for offset in served.range(..local_start).filter(|offset| self.removed.contains(offset)) {
                let mut current =
                    tier.segments_of(fetch.partition).filter(|(_, it)| !self.has_ended(it, view.image_offset));
                let is_copied =
                    current.any(|(_, it)| it.records.as_ref().is_some_and(|records| records.contains(offset)));
                ensure!(
                    is_copied,
                    "offset {offset} was found removed, and node{broker} serves it again from an earlier copy"
                );
            }
        }
        Ok(fetch.offsets.clone().filter(|offset| !served.contains(offset) && self.removed.insert(*offset)).count())
    }

    /// Succeeds if all copies that have ended are deleted.
    pub(super) fn check_tidy(&self, tier: &TieredRecords, image: &Image) -> Result<()> {
        for (stem, segment) in image.topic(LEDGER).into_iter().flat_map(|topic| tier.segments_of((topic.id, 0))) {
            ensure!(
                segment.is_deleted() || !self.has_ended(segment, i64::MAX),
                "{stem} is left after its tier was turned off"
            );
        }
        Ok(())
    }
}
