//! Builds every change of a partition. The caller edits a copy of the partition; the builder completes a reassignment,
//! updates the eligible leader replicas (ELR, KIP-966), elects a leader and records the difference.

use std::collections::BTreeSet;

use super::directories::with_directory;
use super::placement::default_directory;
use super::reassignments;
use crate::config::{BrokerConfig, Effective};
use crate::features::SHRINK_IN_EPOCH_SINCE;
use crate::image::{DATA_LOSS_DIRECTORY, Image, NO_LEADER, Partition, RECOVERING, Topic};
use crate::records::{PartitionChangeRecord, Record};

/// The replicas that an election considers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Election {
    /// As `Online`, but the first replica replaces a working leader.
    Preferred,
    /// The current leader, else a replica that has all committed records, else the only one that had them before it crashed.
    Online,
    /// As `Online`, else this replica, which has the longest log of those that had all committed records.
    LongestLog(i32),
    /// As `Online`, else any replica that is up. Committed records may be lost.
    Unclean,
}

/// A change of a broker's state that is decided together with the partition changes, and so is not in the image yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BrokerChange {
    /// The broker may lead again.
    Unfenced(i32),
    /// The broker leaves the ISR with its log intact.
    Stopped(i32),
    /// The broker leaves the ISR and the ELR, because its log may have lost records.
    LostRecords(i32),
    /// As `LostRecords`, and the broker leaves the last known ELR too: its followers would truncate to its empty log.
    LostDisk(i32),
}

/// Builds the changes of one topic's partitions.
pub(super) struct PartitionChangeBuilder<'a> {
    image: &'a Image,
    topic: &'a Topic,
    min_isr: usize,
    election: Election,
    broker_change: Option<BrokerChange>,
}

impl<'a> PartitionChangeBuilder<'a> {
    /// A builder whose elections are unclean if the topic allows it.
    pub(super) fn new(image: &'a Image, config: &BrokerConfig, topic: &'a Topic) -> Self {
        let effective = Effective::new(config, image);
        let min_isr = usize::try_from(effective.topic_long(&topic.name, "min.insync.replicas")).unwrap_or(1).max(1);
        let unclean = effective.topic_bool(&topic.name, "unclean.leader.election.enable");
        let election = if unclean { Election::Unclean } else { Election::Online };
        Self { image, topic, min_isr, election, broker_change: None }
    }

    pub(super) fn with_election(self, election: Election) -> Self {
        Self { election, ..self }
    }

    pub(super) fn with_broker_change(self, change: BrokerChange) -> Self {
        Self { broker_change: Some(change), ..self }
    }

    pub(super) fn min_isr(&self) -> usize {
        self.min_isr
    }

    pub(super) fn allows_unclean_election(&self) -> bool {
        self.election == Election::Unclean
    }

    /// Returns the record that applies `edit` and its consequences; `None` if nothing changes.
    pub(super) fn build(&self, index: i32, edit: impl FnOnce(&mut Partition)) -> Option<PartitionChangeRecord> {
        let current = self.topic.partition(index)?;
        let mut target = current.clone();
        edit(&mut target);
        if let Some(
            BrokerChange::Stopped(broker) | BrokerChange::LostRecords(broker) | BrokerChange::LostDisk(broker),
        ) = self.broker_change
        {
            target.isr.retain(|id| *id != broker);
        }
        reassignments::complete_if_ready(&mut target, self.min_isr);
        if target.replicas != current.replicas {
            let directory = |id: &i32| current.directory(*id).unwrap_or_else(|| default_directory(self.image, *id));
            target.directories = target.replicas.iter().map(directory).collect();
        }
        self.restore_caught_up_replicas(current, &mut target);
        self.add_eligible_replicas(current, &mut target);
        self.elect(&mut target);
        if target.leader != NO_LEADER {
            target.last_known_elr.retain(|id| !target.isr.contains(id) && !target.elr.contains(id));
            if !self.image.elr_enabled() || target.isr.len() >= self.min_isr.min(target.replicas.len()) {
                target.elr.clear();
                target.last_known_elr.clear();
            }
        } else if self.image.elr_enabled() {
            // Apache Kafka takes the first entry for the last leader.
            if self.keeps_log(&target, current.leader) {
                target.last_known_elr.retain(|id| *id != current.leader);
                target.last_known_elr.insert(0, current.leader);
            }
        } else if target.isr.is_empty() {
            // Without ELR the last in-sync replica stays in the ISR, so that it can lead again.
            target.isr = current.isr.iter().copied().filter(|id| self.keeps_log(&target, *id)).collect();
        }
        self.difference(index, current, target)
    }

    /// Whether a broker is a replica that has not lost its disk, or the only replica.
    fn keeps_log(&self, partition: &Partition, id: i32) -> bool {
        let lost_disk = self.broker_change == Some(BrokerChange::LostDisk(id));
        partition.replicas.contains(&id) && (!lost_disk || partition.replicas == [id])
    }

    /// A replica that had lost records is online again when it joins the ISR. Its broker may crash before it reports the
    /// directory, and an unclean recovery would then wait for the replica for ever.
    fn restore_caught_up_replicas(&self, current: &Partition, target: &mut Partition) {
        for (id, directory) in target.replicas.iter().zip(&mut target.directories) {
            if *directory == DATA_LOSS_DIRECTORY && target.isr.contains(id) && !current.isr.contains(id) {
                *directory = default_directory(self.image, *id);
            }
        }
    }

    /// The high watermark does not advance while the ISR is below `min.insync.replicas`, so a replica that leaves such
    /// an ISR keeps all committed records. After an unclean stop it moves to the last known ELR.
    fn add_eligible_replicas(&self, current: &Partition, target: &mut Partition) {
        let mut eligible: BTreeSet<i32> = current.elr.iter().copied().collect();
        if self.image.elr_enabled() {
            eligible.extend(&current.isr);
        }
        // A sole replica stays eligible: no other can have more records.
        if let Some(BrokerChange::LostRecords(broker) | BrokerChange::LostDisk(broker)) = self.broker_change
            && target.replicas != [broker]
            && eligible.remove(&broker)
            && !target.last_known_elr.contains(&broker)
        {
            target.last_known_elr.push(broker);
        }
        target.last_known_elr =
            target.last_known_elr.iter().copied().filter(|id| self.keeps_log(target, *id)).collect();
        eligible.retain(|id| target.replicas.contains(id) && !target.isr.contains(id));
        target.elr = eligible.into_iter().collect();
    }

    fn elect(&self, target: &mut Partition) {
        let complete = if target.isr.is_empty() { &target.elr } else { &target.isr };
        let preferred = target.replicas.first().filter(|_| self.election == Election::Preferred);
        let mut candidates =
            preferred.copied().into_iter().chain([target.leader]).chain(target.replicas.iter().copied());
        if let Some(leader) = candidates.find(|id| complete.contains(id) && self.may_lead(target, *id)) {
            target.leader = leader;
            if target.isr.is_empty() {
                target.isr = vec![leader];
                target.elr.retain(|id| *id != leader);
            }
            return;
        }
        let longest = match (self.election, &target.last_known_elr[..]) {
            (Election::LongestLog(id), _) | (_, &[id]) if complete.is_empty() => Some(id),
            _ => None,
        };
        let any = target.last_known_elr.iter().chain(&target.replicas).filter(|_| self.allows_unclean_election());
        let leader = longest.into_iter().chain(any.copied()).find(|id| self.may_lead(target, *id));
        let leader = leader.or_else(|| self.take_replica_with_data_loss(target));
        target.leader = leader.unwrap_or(NO_LEADER);
        if let Some(leader) = leader {
            target.isr = vec![leader];
            target.elr.clear();
            target.leader_recovery_state = RECOVERING;
            if longest != Some(leader) {
                // The other logs may diverge from this one below the high watermark.
                target.last_known_elr.clear();
            }
        }
    }

    /// The last choice of an unclean election is a replica that has lost records. It is online from then on.
    fn take_replica_with_data_loss(&self, target: &mut Partition) -> Option<i32> {
        let is_candidate = |id: &i32| target.directory(*id) == Some(DATA_LOSS_DIRECTORY) && self.is_active(*id);
        let id = target.replicas.iter().copied().find(is_candidate).filter(|_| self.allows_unclean_election())?;
        target.directories = with_directory(target, id, default_directory(self.image, id))?;
        Some(id)
    }

    fn may_lead(&self, partition: &Partition, id: i32) -> bool {
        self.is_active(id) && self.image.broker(id).is_some_and(|broker| broker.has_online_replica(partition))
    }

    fn is_active(&self, id: i32) -> bool {
        match self.broker_change {
            Some(BrokerChange::Unfenced(changed)) if changed == id => true,
            Some(
                BrokerChange::Stopped(changed) | BrokerChange::LostRecords(changed) | BrokerChange::LostDisk(changed),
            ) if changed == id => false,
            _ => self.image.broker(id).is_some_and(|broker| broker.is_active()),
        }
    }

    fn difference(&self, index: i32, current: &Partition, target: Partition) -> Option<PartitionChangeRecord> {
        fn changed<T: PartialEq>(old: &T, new: T) -> Option<T> {
            (*old != new).then_some(new)
        }
        if *current == target {
            return None;
        }
        let unchanged = Partition::no_change(self.topic.id, index);
        // A record that names the leader raises the leader epoch, which fences the fetches of a removed replica.
        let removes_replica = current.replicas.iter().any(|id| !target.replicas.contains(id));
        let shrinks_isr = current.isr.iter().any(|id| !target.isr.contains(id));
        let needs_epoch = removes_replica || (shrinks_isr && self.image.metadata_version() < SHRINK_IN_EPOCH_SINCE);
        Some(PartitionChangeRecord {
            leader: if target.leader != current.leader || needs_epoch { target.leader } else { unchanged.leader },
            leader_recovery_state: changed(&current.leader_recovery_state, target.leader_recovery_state)
                .unwrap_or(unchanged.leader_recovery_state),
            isr: changed(&current.isr, target.isr),
            replicas: changed(&current.replicas, target.replicas),
            adding_replicas: changed(&current.adding_replicas, target.adding_replicas),
            removing_replicas: changed(&current.removing_replicas, target.removing_replicas),
            directories: changed(&current.directories, target.directories),
            eligible_leader_replicas: changed(&current.elr, target.elr),
            last_known_elr: changed(&current.last_known_elr, target.last_known_elr),
            ..unchanged
        })
    }
}

/// Runs an election in each selected partition, in one pass over the image. `builder` is called only for topics that
/// have such a partition.
pub(super) fn elect_where<'a>(
    image: &'a Image,
    select: impl Fn(&Partition) -> bool + Copy,
    builder: impl Fn(&'a Topic) -> PartitionChangeBuilder<'a>,
) -> impl Iterator<Item = Record> {
    image.topics().filter(move |topic| topic.partitions.iter().any(select)).flat_map(move |topic| {
        let builder = builder(topic);
        let selected = (0..).zip(&topic.partitions).filter(move |(_, partition)| select(partition));
        selected.filter_map(move |(index, _)| builder.build(index, |_| {}).map(Record::from))
    })
}

/// Returns the partition changes that follow from a change of a broker's state.
pub(super) fn for_broker(image: &Image, config: &BrokerConfig, change: BrokerChange) -> Vec<Record> {
    let is_affected = |partition: &Partition| match change {
        BrokerChange::Unfenced(_) => partition.leader == NO_LEADER,
        BrokerChange::Stopped(id) => partition.isr.contains(&id),
        BrokerChange::LostRecords(id) => partition.isr.contains(&id) || partition.elr.contains(&id),
        BrokerChange::LostDisk(id) => partition.replicas.contains(&id),
    };
    let builder = |topic| PartitionChangeBuilder::new(image, config, topic).with_broker_change(change);
    elect_where(image, is_affected, builder).collect()
}
