//! The metadata of all nodes is one log: images at the same offset are equal, whether they come from records or from a
//! snapshot; no process goes back to an older one; and a new quorum leader has all committed records (KIP-595, KIP-630).

use std::collections::BTreeMap;

use andiron_broker::QuorumStatus;
use andiron_metadata::records::Record;
use andiron_metadata::{Image, snapshot};
use anyhow::{Result, ensure};

use crate::cluster::plan::CLUSTER_ID;
use crate::cluster::trace::trace;

pub(super) struct SingleMetadataLog {
    /// The contents of the first image seen at each offset.
    images: BTreeMap<i64, Vec<Record>>,
    newest: Image,
    /// The highest high watermark, and the epoch of the first node that reported it.
    committed: (i64, i32),
    /// The quorum state and the image offset of each running node.
    nodes: BTreeMap<i32, (QuorumStatus, i64)>,
}

impl Default for SingleMetadataLog {
    fn default() -> Self {
        Self { images: BTreeMap::new(), newest: Image::new(CLUSTER_ID), committed: (0, 0), nodes: BTreeMap::new() }
    }
}

impl SingleMetadataLog {
    pub(super) fn newest(&self) -> &Image {
        &self.newest
    }

    pub(super) fn forget_node(&mut self, id: i32) {
        self.nodes.remove(&id);
    }

    pub(super) fn check(&mut self, id: i32, quorum: QuorumStatus, image: &Image) -> Result<()> {
        let (offset, before) = (image.offset(), self.nodes.get(&id));
        if before.is_some_and(|(status, applied)| *status == quorum && *applied == offset) {
            return Ok(());
        }
        trace!("node{id} {quorum:?}, image at {offset}");
        let applied = before.map_or(-1, |(_, applied)| *applied);
        ensure!(offset >= applied, "the image goes back from offset {applied} to {offset}");
        let (committed, epoch) = self.committed;
        let is_complete = !quorum.is_leader || quorum.epoch < epoch || quorum.log_end >= committed;
        ensure!(is_complete, "the leader's log ends at {}, but {committed} records were committed", quorum.log_end);
        if quorum.high_watermark > committed {
            self.committed = (quorum.high_watermark, quorum.epoch);
        }
        self.nodes.insert(id, (quorum, offset));
        if offset > applied { self.check_image(image) } else { Ok(()) }
    }

    fn check_image(&mut self, image: &Image) -> Result<()> {
        let (offset, records) = (image.offset(), snapshot::records(image));
        if let Some(known) = self.images.get(&offset) {
            let difference = || known.iter().zip(&records).find(|(known, record)| known != record);
            ensure!(*known == records, "two images at offset {offset} differ: {:?}", difference());
            return Ok(());
        }
        self.images.insert(offset, records);
        if offset < self.newest.offset() {
            return Ok(());
        }
        for topic in image.topics() {
            for (index, new) in (0..).zip(&topic.partitions) {
                let old = self.newest.topic_by_id(topic.id).and_then(|topic| topic.partition(index));
                if old != Some(new) {
                    let name = &topic.name;
                    trace!(
                        "metadata at {offset}: {name}-{index} ({}) leader {} epoch {}/{} replicas {:?} isr {:?} elr {:?} {:?}",
                        topic.id,
                        new.leader,
                        new.leader_epoch,
                        new.partition_epoch,
                        new.replicas,
                        new.isr,
                        new.elr,
                        new.last_known_elr
                    );
                    let is_newer = old.is_none_or(|old| old.partition_epoch < new.partition_epoch);
                    ensure!(is_newer, "{name}-{index} goes back from {old:?} to {new:?}");
                }
            }
        }
        self.newest = image.clone();
        Ok(())
    }
}
