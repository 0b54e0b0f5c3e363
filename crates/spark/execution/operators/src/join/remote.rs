//! How a broadcast join runs on workers, each of which would receive its whole build side.

use std::sync::Arc;

use datafusion_common::Result;
use datafusion_physical_plan::Partitioning;
use datafusion_physical_plan::joins::PartitionMode;
use datafusion_physical_plan::repartition::RepartitionExec;

use super::SpillingJoinExec;
use super::key_filter::SENT_KEYS_MAX;
use crate::codec::{Dependency, Plan};
use crate::concatenate::merged_input;
use crate::operator::partition_count;

/// Inserting a row into a hash table takes as long as sending so many bytes.
const INSERT_BYTES: u64 = 10;
/// The requests of a shuffled join take each pair of workers as long as sending so many bytes.
const PAIR_BYTES: u64 = 256 << 10;
/// One worker collects a build side and sends it to all, if it then sends no more than this.
const RELAYED_BYTES_MAX: u64 = 64 << 20;
/// With fewer, that saves no requests.
const RELAY_WORKERS_MIN: usize = 4;

/// The planner's estimates for a join.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Hash)]
pub struct JoinSizes {
    pub build_rows: u64,
    pub build_bytes: u64,
    pub probe_bytes: u64,
    /// Of the probe rows that have a match.
    pub matched_bytes: u64,
    /// Whether the result must have the order of the probe side.
    pub keeps_order: bool,
}

impl JoinSizes {
    fn is_cheaper_to_shuffle(&self, has_key_filters: bool, workers: usize) -> bool {
        let is_filtered = has_key_filters && self.build_rows <= SENT_KEYS_MAX as u64;
        // The task that makes the sets of keys reads the build side too.
        let sent = if is_filtered { self.build_bytes.saturating_add(self.matched_bytes) } else { self.probe_bytes };
        let shuffle = sent.saturating_add(self.build_bytes).saturating_add(PAIR_BYTES * (workers as u64).pow(2));
        let copy = self.build_rows.saturating_mul(INSERT_BYTES).saturating_add(self.build_bytes);
        !self.keeps_order && shuffle < copy.saturating_mul(workers as u64 - 1)
    }
}

/// Whether the build side of a join is so small that requests between all pairs of workers would cost more than its rows.
pub fn is_sent_by_one_worker(node: &Plan, workers: usize) -> bool {
    let sizes = node.downcast_ref::<SpillingJoinExec>().and_then(|join| join.sizes);
    workers >= RELAY_WORKERS_MIN && sizes.is_some_and(|sizes| sizes.build_bytes <= RELAYED_BYTES_MAX / workers as u64)
}

/// Replaces a broadcast join by a join of two repartitionings, without key filters, if it needs all probe rows in one
/// process or costs more on so many workers. None for other operators.
pub fn partitioned_join(node: &Plan, workers: usize) -> Result<Option<Plan>> {
    let Some(SpillingJoinExec { join, key_filters, sizes, .. }) = node.downcast_ref() else { return Ok(None) };
    let count = partition_count(node);
    if join.null_aware || count < 2 {
        return Ok(None);
    }
    let is_cheaper =
        sizes.is_some_and(|sizes| sizes.is_cheaper_to_shuffle(!key_filters.is_empty(), workers.min(count)));
    match Dependency::of_join(join) {
        Dependency::Wide => {}
        Dependency::Broadcast if is_cheaper => {}
        _ => return Ok(None),
    }

    let by_hash =
        |input: &Plan, keys| RepartitionExec::try_new(Arc::clone(input), Partitioning::Hash(keys, count)).map(Arc::new);
    let (left_keys, right_keys) = join.on.iter().cloned().unzip();
    let left = merged_input(&join.left).unwrap_or(&join.left);
    let inputs: Vec<Plan> = vec![by_hash(left, left_keys)?, by_hash(&join.right, right_keys)?];
    let join = join.builder().with_partition_mode(PartitionMode::Partitioned).with_new_children(inputs)?.build()?;
    Ok(Some(Arc::new(SpillingJoinExec::new(join, Vec::new(), true))))
}
