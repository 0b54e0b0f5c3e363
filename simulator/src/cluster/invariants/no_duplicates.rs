//! The records of an idempotent or transactional producer are committed once and in order, and no two producer instances
//! get the same id and epoch (KIP-98).

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, ensure};

use super::PartitionId;
use super::history::Entry;

#[derive(Default)]
pub(super) struct NoDuplicates {
    last_serials: BTreeMap<(PartitionId, String), i64>,
    producers: BTreeSet<(i64, i16)>,
}

impl NoDuplicates {
    pub(super) fn check_record(&mut self, partition: PartitionId, entry: &Entry) -> Result<()> {
        let Some(id) = entry.id().filter(|_| entry.producer_id >= 0) else { return Ok(()) };
        let last = self.last_serials.insert((partition, id.producer), id.serial).unwrap_or(0);
        ensure!(id.serial > last, "{entry} follows record {last} of its producer");
        // An idempotent producer writes to one partition and gives up no record.
        ensure!(entry.is_transactional || id.serial == last + 1, "{entry} leaves a gap after record {last}");
        Ok(())
    }

    pub(super) fn check_producer(&mut self, id: i64, epoch: i16) -> Result<()> {
        ensure!(self.producers.insert((id, epoch)), "producer id {id} is assigned twice with epoch {epoch}");
        Ok(())
    }
}
