//! A follower whose next record the leader has only in the tier continues behind a tiered segment, with that segment's producer
//! snapshot and leader epochs. This runs beside the fetcher, so that a slow store delays no other partition. After a failure the
//! fetcher's next OFFSET_MOVED_TO_TIERED_STORAGE starts it again.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use andiron_broker_context::Component as _;
use andiron_metadata::config::Effective;
use andiron_protocol::ErrorCode;
use andiron_protocol::messages::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use andiron_protocol::messages::{BrokerId, OffsetForLeaderEpochRequest, TopicName};
use andiron_tier::read::{ReadError, state_after};
use andiron_tier::replica::Epochs;

use super::metadata::{OffsetRequest, check};
use super::tasks::Task;
use super::{Tier, retry_while_loading};
use crate::limits::OWN_REQUEST_MS_MAX;
use crate::partition::{FetchPosition, Partition, Truncation};

/// Special timestamps of ListOffsets, each with its first version.
const EARLIEST_LOCAL: (i64, i16) = (-4, 8);
const EARLIEST_PENDING_UPLOAD: (i64, i16) = (-6, 11);
const EPOCH_VERSION: i16 = 4;

/// The partition's next restart may begin when this is dropped.
struct Restart {
    task: Arc<Task>,
    replica: Arc<Partition>,
    position: FetchPosition,
    leader: i32,
}

impl Drop for Restart {
    fn drop(&mut self) {
        self.task.is_restarting.store(false, Ordering::Release);
    }
}

impl Tier {
    pub(super) fn begin_restart(&self, replica: Arc<Partition>, position: FetchPosition, leader: i32) {
        let Some(epochs) = replica.tier_epoch().map(|tier| Epochs { leader: position.leader_epoch, tier }) else {
            return;
        };
        let task = self.tasks.lock().get(&replica.id()).cloned().filter(|task| task.is_loaded_in(epochs));
        let Some(task) = task.filter(|task| !task.is_restarting.swap(true, Ordering::AcqRel)) else {
            return;
        };
        let image = self.replicas.image();
        let skips_tiered =
            Effective::new(&self.config().settings, &image).broker("follower.fetch.last.tiered.offset.enable");
        let (timestamp, version) =
            if skips_tiered.as_deref() == Some("true") { EARLIEST_PENDING_UPLOAD } else { EARLIEST_LOCAL };
        let (topic, index, me) = (Arc::clone(&replica.topic), replica.index, BrokerId(self.config().node_id));
        let request = OffsetRequest {
            topic: &topic,
            index,
            leader_epoch: position.leader_epoch,
            timestamp,
            replica: me,
            version,
        };
        let restart = Restart { task, replica, position, leader };
        self.list_offset(leader, &request, move |tier, listed, _| {
            if let Some((offset, epoch)) = listed.ok().filter(|(offset, _)| *offset > position.offset) {
                tier.find_previous_epoch(restart, offset, epoch);
            }
        });
    }

    /// Asks for the leader epoch of the record before `offset`, which has `epoch` itself.
    fn find_previous_epoch(&self, restart: Restart, offset: i64, epoch: i32) {
        if epoch <= 0 {
            return self.load_state(restart, offset, epoch, epoch);
        }
        let Ok(endpoint) = self.endpoint(restart.leader) else { return };
        let partition = OffsetForLeaderPartition::default()
            .with_partition(restart.replica.index)
            .with_current_leader_epoch(restart.position.leader_epoch)
            .with_leader_epoch(epoch - 1);
        let name = TopicName(restart.replica.topic.to_string().into());
        let request = OffsetForLeaderEpochRequest::default()
            .with_replica_id(BrokerId(self.config().node_id))
            .with_topics(vec![OffsetForLeaderTopic::default().with_topic(name).with_partitions(vec![partition])]);
        self.send(&endpoint, EPOCH_VERSION, &request, OWN_REQUEST_MS_MAX, move |tier, response, _| {
            let ended = response.ok().and_then(|mut response| response.topics.pop()?.partitions.pop());
            if let Ok(ended) = ended.ok_or(ErrorCode::NetworkException).and_then(|it| check(it.error_code).map(|()| it))
            {
                let previous = if ended.end_offset < offset { epoch } else { ended.leader_epoch };
                tier.load_state(restart, offset, epoch, previous);
            }
        });
    }

    /// Loads the state at the end of a segment that has the leader's record before `offset`, whose epoch is `previous`. If the
    /// leader has lost the epochs of its tiered records, it may be an earlier one, or the `epoch` of `offset` itself.
    fn load_state(&self, restart: Restart, offset: i64, epoch: i32, previous: i32) {
        let (id, segments) = (restart.task.id, self.segments_of(restart.task.id));
        let image_offset = self.replicas.image().offset();
        let Some(tier_epoch) = restart.replica.tier_epoch() else { return };
        let candidates = segments.containing(offset - 1).filter(|segment| {
            let is_current = !segment.is_before(tier_epoch) && segment.metadata_offset <= Some(image_offset);
            let found = segment.epoch_at(offset - 1);
            is_current && (found <= Some(previous) || found == Some(epoch))
        });
        let best = candidates.max_by_key(|segment| (segment.epoch_at(offset - 1), -segment.offsets.end));
        let Some(segment) = best.cloned() else { return self.read_metadata_of([id], self.now()) };

        let (loading, loaded, replica) = (self.weak(), self.weak(), Arc::clone(&restart.replica));
        let load = move |_: &Partition| {
            let tier = loading.upgrade()?;
            let state = tier.with_objects(id, |objects| state_after(objects, &segment));
            Some(state).filter(|state| !matches!(state, Err(ReadError::Loading)))
        };
        retry_while_loading(&self.replicas, &replica, self.now() + OWN_REQUEST_MS_MAX, load, move |state| {
            let (Some(Ok(state)), Some(tier)) = (state, loaded.upgrade()) else { return };
            tier.replicas.spawn_disk_job(move |replicas, now| {
                let Restart { replica, position, .. } = &restart;
                replicas.truncate(&[(Arc::clone(replica), *position, Truncation::RestartBehind(state))], now);
            });
        });
    }
}
