//! What share groups need from other brokers: changes of their share state, and its start offsets and lag.

use std::collections::BTreeMap;

use andiron_broker_context::Component as _;
use andiron_broker_context::gather::Gather;
use andiron_broker_context::network::{LIST_OFFSETS_VERSION, error_code};
use andiron_broker_partitions::lag::latest_offsets_request;
use andiron_broker_partitions::partition::PartitionId;
use andiron_coordinator::effects::{StateChange, StateWork};
use andiron_coordinator::share_state::{ShareKey, StateError, StateSummary};
use andiron_metadata::image::Image;
use andiron_protocol::ErrorCode;
use andiron_protocol::messages::ListOffsetsResponse;

use super::Groups;
use crate::limits::END_OFFSETS_WAIT_MS;

/// How far a share group has come in one partition.
#[derive(Clone, Copy, Debug)]
pub struct ShareProgress {
    /// -1 if the group has not read the partition.
    pub start_offset: i64,
    pub leader_epoch: i32,
    /// The records that are neither accepted nor archived; -1 if that is not known.
    pub lag: i64,
}

impl ShareProgress {
    pub const NONE: Self = Self { start_offset: -1, leader_epoch: 0, lag: -1 };
}

type ByPartition<T> = BTreeMap<PartitionId, Result<T, ErrorCode>>;

impl Groups {
    /// Has the share coordinator carry out a group's changes, and reports to the coordinator of `partition` in this epoch.
    pub(super) fn change_share_state(&self, partition: i32, leader_epoch: i32, work: StateWork) {
        let (me, group, now) = (self.weak(), work.group.clone(), self.now());
        let gather = Gather::new(work.changes.len(), move |results: Vec<(PartitionId, Result<(), StateError>)>| {
            let Some(me) = me.upgrade() else { return };
            let failures = results.into_iter().filter_map(|(id, result)| Some((id, result.err()?))).collect();
            if let Some(runtime) =
                me.runtimes.get(partition).ok().filter(|runtime| runtime.leader_epoch() == leader_epoch)
            {
                runtime.decide(me.now(), |machine| machine.state_work_done(&group, &failures));
                me.scheduler().alarm_before(runtime.next_deadline());
            }
        });
        for (slot, (id @ (topic_id, partition), change)) in work.changes.into_iter().enumerate() {
            let (key, gather) = (ShareKey { group: work.group.clone(), topic_id, partition }, gather.clone());
            let done = move |result| gather.put(slot, (id, result));
            match change {
                StateChange::Initialize { state_epoch, start_offset } => {
                    self.persister.initialize(key, state_epoch, start_offset, now, done);
                }
                StateChange::Delete => self.persister.delete(key, now, done),
            }
        }
    }

    /// Finds the progress of a share group in these partitions; any node can. It fails as a whole if a share coordinator
    /// does not answer.
    pub fn share_progress(
        &self,
        group: &str,
        partitions: Vec<PartitionId>,
        done: impl FnOnce(Result<ByPartition<ShareProgress>, ErrorCode>) + Send + 'static,
    ) {
        let me = self.weak();
        let gather =
            Gather::new(partitions.len(), move |results: Vec<(PartitionId, Result<StateSummary, StateError>)>| {
                let Some(me) = me.upgrade() else { return };
                let mut summaries = BTreeMap::new();
                for (id, result) in results {
                    match result {
                        Ok(summary) => _ = summaries.insert(id, summary),
                        Err(error) if error.code == ErrorCode::UnknownTopicOrPartition => {}
                        Err(error) => return done(Err(error.code)),
                    }
                }
                let begun =
                    summaries.iter().filter(|(_, one)| one.start_offset >= 0 && one.delivery_complete_count >= 0);
                me.end_offsets(begun.map(|(id, _)| *id).collect(), move |ends| {
                    done(Ok(summaries
                        .into_iter()
                        .map(|(id, summary)| (id, progress(&summary, ends.get(&id))))
                        .collect()));
                });
            });
        for (slot, id @ (topic_id, partition)) in partitions.into_iter().enumerate() {
            let (key, gather) = (ShareKey { group: group.into(), topic_id, partition }, gather.clone());
            self.persister.summarize(key, self.now(), move |result| gather.put(slot, (id, result)));
        }
    }

    /// Asks the leaders of these sorted partitions for their high watermarks.
    fn end_offsets(&self, partitions: Vec<PartitionId>, done: impl FnOnce(ByPartition<i64>) + Send + 'static) {
        let snapshot = self.replicas.snapshot();
        let mut by_leader: BTreeMap<i32, Vec<PartitionId>> = BTreeMap::new();
        for id @ (topic, index) in partitions {
            let registration = snapshot.image.topic_by_id(topic).and_then(|topic| topic.partition(index));
            by_leader.entry(registration.map_or(-1, |registration| registration.leader)).or_default().push(id);
        }

        let gather =
            Gather::new(by_leader.len(), |parts: Vec<ByPartition<i64>>| done(parts.into_iter().flatten().collect()));
        for (slot, (leader, partitions)) in by_leader.into_iter().enumerate() {
            let Some(endpoint) = self.replicas.broker_endpoint(leader).filter(|_| leader != self.config().node_id)
            else {
                let local = |id| snapshot.partition(id)?.served_bounds().ok().map(|bounds| bounds.high_watermark);
                let ends = partitions.into_iter().map(|id| (id, local(id).ok_or(ErrorCode::LeaderNotAvailable)));
                gather.put(slot, ends.collect());
                continue;
            };
            let request = latest_offsets_request(&snapshot.image, partitions.iter().copied());
            let (gather, image) = (gather.clone(), snapshot.image.clone());
            self.send(&endpoint, LIST_OFFSETS_VERSION, &request, END_OFFSETS_WAIT_MS, move |_, response, _| {
                let mut ends: ByPartition<i64> =
                    partitions.iter().map(|id| (*id, Err(ErrorCode::NetworkException))).collect();
                ends.extend(response.iter().flat_map(|response| listed_offsets(&image, response)));
                gather.put(slot, ends);
            });
        }
    }
}

fn progress(summary: &StateSummary, end: Option<&Result<i64, ErrorCode>>) -> Result<ShareProgress, ErrorCode> {
    let StateSummary { start_offset, leader_epoch, delivery_complete_count, .. } = *summary;
    let lag = |end: i64| end.saturating_sub(start_offset).saturating_sub(delivery_complete_count.into());
    Ok(ShareProgress { start_offset, leader_epoch, lag: end.copied().transpose()?.map_or(-1, lag) })
}

fn listed_offsets(image: &Image, response: &ListOffsetsResponse) -> ByPartition<i64> {
    let topics = response.topics.iter().filter_map(|listed| Some((image.topic(&listed.name)?.id, listed)));
    let partitions = topics.flat_map(|(topic, listed)| listed.partitions.iter().map(move |one| (topic, one)));
    let offsets = partitions.map(|(topic, one)| {
        (
            (topic, one.partition_index),
            if one.error_code == 0 { Ok(one.offset) } else { Err(error_code(one.error_code)) },
        )
    });
    offsets.collect()
}
