//! Finds where the records up to a point in time end. The time index has only maxima, so the leader reads each block of
//! its log once, when it is first asked, and keeps the minimum in memory.

use std::collections::BTreeMap;

use andiron_protocol::batch::Batches;
use andiron_protocol::time_bound::{TimeBound, TimeBoundRequest};

use super::{LogOffsetSnapshot, Partition};
use crate::limits::{TIME_BLOCK_BYTES, TIME_BLOCKS_MAX, TIME_BOUND_BYTES_MAX};

/// Consecutive committed batches. Compaction only removes records, so `timestamp_min` stays a lower bound.
#[derive(Clone, Copy)]
struct Block {
    end: i64,
    timestamp_min: i64,
}

/// The blocks that have been read, by their first offset.
#[derive(Default)]
pub(super) struct TimeBlocks {
    /// Between two leaderships the log may have been truncated.
    leader_epoch: i32,
    blocks: BTreeMap<i64, Block>,
}

impl TimeBlocks {
    fn get(&self, bounds: &LogOffsetSnapshot, offset: i64) -> Option<Block> {
        let (_, block) = self.blocks.range(..=offset).next_back()?;
        (self.leader_epoch == bounds.leader_epoch && offset < block.end).then_some(*block)
    }

    fn insert(&mut self, bounds: &LogOffsetSnapshot, offset: i64, block: Block) {
        if self.leader_epoch != bounds.leader_epoch {
            *self = Self { leader_epoch: bounds.leader_epoch, blocks: BTreeMap::new() };
        }
        self.blocks.insert(offset, block);
        while let Some((_, first)) = self.blocks.first_key_value()
            && (first.end <= bounds.log_start || self.blocks.len() > TIME_BLOCKS_MAX)
        {
            self.blocks.pop_first();
        }
    }
}

impl Partition {
    /// Goes on from `bound` through the tiered records. Returns false while it waits for the tier.
    pub fn extend_time_bound_in_tier(&self, request: TimeBoundRequest, bound: &mut TimeBound) -> bool {
        !self.bounds().is_some_and(|bounds| bounds.is_tiered(bound.examined))
            || !self.with_remote_log(|remote| remote.extend_time_bound(request, bound)).is_err_and(|it| it.is_loading())
    }

    /// Goes on through the local records. Stops early at anything that cannot be read; the client's Fetch then reports it.
    pub fn extend_time_bound(&self, request: TimeBoundRequest, mut bound: TimeBound) -> TimeBound {
        let mut bytes_read = 0;
        while bound.examined < request.until
            && bytes_read < TIME_BOUND_BYTES_MAX
            && let Some(block) = self.block_at(bound.examined, &mut bytes_read)
        {
            bound.examined = block.end.min(request.until);
            if block.timestamp_min <= request.timestamp {
                bound.end = bound.examined;
            }
        }
        bound
    }

    /// Reads without the partition's lock.
    fn block_at(&self, offset: i64, bytes_read: &mut usize) -> Option<Block> {
        let core = self.core.lock();
        let bounds = core.bounds()?;
        if let Some(block) = core.time_blocks.get(&bounds, offset) {
            return Some(block);
        }
        let ranges = core.log.as_ref()?.read(offset, TIME_BLOCK_BYTES, bounds.high_watermark, true).ok()?;
        drop(core);

        let block = summarize(&ranges.to_vec().ok()?, bytes_read).filter(|block| block.end > offset)?;
        let mut core = self.core.lock();
        core.bounds().filter(|now| now.leader_epoch == bounds.leader_epoch)?;
        // The last block is still growing.
        if block.end < bounds.high_watermark {
            core.time_blocks.insert(&bounds, offset, block);
        }
        Some(block)
    }
}

fn summarize(bytes: &[u8], bytes_read: &mut usize) -> Option<Block> {
    let (mut block, mut scratch) = (Block { end: 0, timestamp_min: i64::MAX }, Vec::new());
    for batch in Batches::new(bytes) {
        let batch = batch.ok()?;
        scratch.clear();
        if !batch.header.attributes.is_control() {
            for record in batch.records(&mut scratch).ok()? {
                block.timestamp_min = block.timestamp_min.min(record.ok()?.timestamp);
            }
        }
        block.end = batch.header.next_offset();
        *bytes_read += batch.bytes.len() + scratch.len();
        if *bytes_read >= TIME_BOUND_BYTES_MAX {
            break;
        }
    }
    Some(block)
}
