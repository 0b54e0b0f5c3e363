//! Unclean recovery (KIP-966): elects the longest log when every replica that had all committed records has stopped
//! uncleanly.
//!
//! These replicas are the partition's last known ELR. Their logs were equal up to the high watermark, and a crash removes
//! only a tail, so the longest has every committed record that any of them has. Leader epochs need not be compared.

use std::collections::BTreeMap;

use andiron_protocol::Uuid;

use super::brokers::registered;
use super::partition_change::{Election, PartitionChangeBuilder};
use crate::config::BrokerConfig;
use crate::image::{Broker, Image, NO_LEADER, Partition};
use crate::records::Record;

/// The end of a replica's log, as its broker reported it.
#[derive(Clone, Copy, Debug)]
pub struct ReplicaLogEnd {
    /// The topic id and the partition index.
    pub partition: (Uuid, i32),
    /// The epoch in which the partition has no leader. The log does not grow during it.
    pub leader_epoch: i32,
    /// The broker's id.
    pub broker: i32,
    /// The registration that reported. A later process may have a shorter log.
    pub broker_epoch: i64,
    /// The log end offset.
    pub offset: i64,
}

/// The brokers whose logs must be compared for the partition to get a leader. Empty if it needs no recovery, or while one
/// of them is down; an unregistered broker is not waited for.
pub fn recovery_candidates<'a>(image: &'a Image, partition: &Partition) -> Vec<&'a Broker> {
    if partition.leader != NO_LEADER || !partition.isr.is_empty() || !partition.elr.is_empty() {
        return Vec::new();
    }
    let brokers = partition.last_known_elr.iter().filter_map(|id| image.broker(*id));
    let available =
        brokers.map(|broker| (broker.is_active() && broker.has_online_replica(partition)).then_some(&**broker));
    available.collect::<Option<_>>().unwrap_or_default()
}

/// Elects a leader for each partition of which all candidates have a current report.
pub(super) fn elect(image: &Image, config: &BrokerConfig, ends: &[ReplicaLogEnd]) -> Vec<Record> {
    let mut by_partition: BTreeMap<_, Vec<&ReplicaLogEnd>> = BTreeMap::new();
    for end in ends.iter().filter(|end| registered(image, end.broker, end.broker_epoch).is_ok()) {
        by_partition.entry(end.partition).or_default().push(end);
    }
    let changes = by_partition.into_iter().filter_map(|((topic_id, index), ends)| {
        let topic = image.topic_by_id(topic_id)?;
        let partition = topic.partition(index)?;
        let reports = recovery_candidates(image, partition).into_iter().map(|broker| {
            ends.iter().find(|end| end.broker == broker.id && end.leader_epoch == partition.leader_epoch)
        });
        // Among equal logs the first wins, which is the last leader's.
        let longest = reports.collect::<Option<Vec<_>>>()?.into_iter().rev().max_by_key(|end| end.offset)?;
        let builder = PartitionChangeBuilder::new(image, config, topic);
        builder.with_election(Election::LongestLog(longest.broker)).build(index, |_| {})
    });
    changes.map(Record::from).collect()
}
