//! The follower's side of an incremental fetch session (KIP-227): what the leader has cached, what the next request must
//! change, and which partitions are backing off.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;

use andiron_backoff::Backoff;
use andiron_broker_context::network::by_topic;
use andiron_protocol::messages::FetchRequest;
use andiron_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};

use super::DISK_FULL_TAG;
use crate::fetch_session::{INITIAL_EPOCH, next_epoch};
use crate::limits::{DISK_FULL_PARTITIONS_MAX, REPLICA_BACKOFF_MS_MIN, REPLICATION_RETRY_MS};
use crate::partition::{FetchPosition, Partition, PartitionId};

struct FollowedPartition {
    partition: Arc<Partition>,
    leader_epoch: i32,
    /// The position in the leader's session, to which responses refer.
    sent: Option<FetchPosition>,
    /// Consecutive errors, all at the offset `failed_at`.
    failures: u32,
    failed_at: i64,
    progress: Progress,
}

/// Where the last response left a follower.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Progress {
    /// Below the leader's high watermark, or not known.
    Behind,
    /// At the leader's high watermark, which may now wait for this follower.
    CaughtUp,
    /// The records did not fit on the disk.
    DiskFull,
}

/// The partitions of one fetcher.
#[derive(Default)]
pub(super) struct FetchState {
    session_id: i32,
    session_epoch: i32,
    partitions: BTreeMap<PartitionId, FollowedPartition>,
    /// The partitions whose positions may differ from those sent.
    changed: BTreeSet<PartitionId>,
    /// The partitions to remove from the leader's session.
    forgotten: BTreeSet<PartitionId>,
    /// The partitions that stay out of the session, and until when.
    delayed: BTreeMap<PartitionId, i64>,
}

/// The delay after so many consecutive errors. It starts short, as most errors only mean that the leader has not yet seen the
/// metadata that the follower has.
pub(super) fn backoff_ms(failures: u32, max_ms: i64) -> i64 {
    Backoff::new(REPLICA_BACKOFF_MS_MIN, max_ms).after_ms(failures.saturating_add(1)).max(1)
}

impl FetchState {
    pub(super) fn len(&self) -> usize {
        self.partitions.len()
    }

    pub(super) fn add(&mut self, partition: Arc<Partition>, leader_epoch: i32) {
        let id = partition.id();
        self.partitions.insert(
            id,
            FollowedPartition {
                partition,
                leader_epoch,
                sent: None,
                failures: 0,
                failed_at: -1,
                progress: Progress::Behind,
            },
        );
        self.changed.insert(id);
    }

    pub(super) fn remove(&mut self, id: PartitionId) {
        self.delayed.remove(&id);
        if self.partitions.remove(&id).is_some_and(|followed| followed.sent.is_some()) {
            self.forgotten.insert(id);
        }
    }

    /// The partition that a response is about, and the position that it answers.
    pub(super) fn responded(&mut self, id: PartitionId) -> Option<(Arc<Partition>, FetchPosition)> {
        let followed = self.partitions.get(&id)?;
        let position = followed.sent?;
        self.changed.insert(id);
        Some((Arc::clone(&followed.partition), position))
    }

    /// Notes a response without an error. Only an append shows that there is space again.
    pub(super) fn succeeded(&mut self, id: PartitionId, appended: bool, caught_up: bool) {
        let Some(followed) = self.partitions.get_mut(&id) else { return };
        followed.failures = 0;
        if appended || followed.progress != Progress::DiskFull {
            followed.progress = if caught_up { Progress::CaughtUp } else { Progress::Behind };
        }
    }

    pub(super) fn ran_out_of_space(&mut self, id: PartitionId) {
        self.partitions.entry(id).and_modify(|followed| followed.progress = Progress::DiskFull);
    }

    /// The leader has deleted the records that may not have fitted, and perhaps has no others that could show free space.
    pub(super) fn fell_out_of_range(&mut self, id: PartitionId) {
        self.partitions.entry(id).and_modify(|followed| followed.progress = Progress::Behind);
    }

    /// Backs off from a partition. Returns the number of its consecutive errors.
    pub(super) fn failed(&mut self, id: PartitionId, backoff_ms_max: i64, now: i64) -> u32 {
        let Some(followed) = self.partitions.get_mut(&id) else { return 0 };
        // A follower that has restarted at the leader's log start must fetch before retention moves that again.
        if let Some(sent) = followed.sent.filter(|sent| sent.offset != followed.failed_at) {
            (followed.failures, followed.failed_at) = (0, sent.offset);
        }
        followed.failures = followed.failures.saturating_add(1);
        let failures = followed.failures;
        self.delay(id, now + backoff_ms(failures - 1, backoff_ms_max));
        failures
    }

    fn delay(&mut self, id: PartitionId, until: i64) {
        if self.partitions.get_mut(&id).and_then(|followed| followed.sent.take()).is_some() {
            self.forgotten.insert(id);
        }
        self.changed.remove(&id);
        self.delayed.insert(id, until);
    }

    /// Ends the back-offs that are over.
    pub(super) fn resume_due(&mut self, now: i64) {
        self.delayed.retain(|id, until| {
            if *until <= now {
                self.changed.insert(*id);
            }
            *until > now
        });
    }

    pub(super) fn next_retry(&self) -> Option<i64> {
        self.delayed.values().min().copied()
    }

    /// The partitions whose positions the next request may report.
    pub(super) fn changed(&self) -> impl Iterator<Item = &Arc<Partition>> {
        self.changed.iter().filter_map(|id| self.partitions.get(id)).map(|followed| &followed.partition)
    }

    /// Notes a successful response; a `session_id` of 0 means that the leader keeps no session.
    pub(super) fn advance_session(&mut self, session_id: i32) {
        self.session_id = session_id;
        self.session_epoch = if session_id == 0 { INITIAL_EPOCH } else { next_epoch(self.session_epoch) };
    }

    /// Makes the next request a full one, which replaces the session.
    pub(super) fn reset_session(&mut self) {
        self.session_epoch = INITIAL_EPOCH;
    }

    /// The session and partitions of the next request; `None` if all partitions are backing off.
    pub(super) fn request(
        &mut self,
        bytes_max: i32,
        is_held_back: impl Fn(&Partition, Progress) -> bool,
        now: i64,
    ) -> Option<FetchRequest> {
        if self.session_epoch == INITIAL_EPOCH {
            self.forgotten.clear();
            self.partitions.values_mut().for_each(|followed| followed.sent = None);
            self.changed.extend(self.partitions.keys().filter(|id| !self.delayed.contains_key(id)));
        }

        let (mut listed, mut marked) = (Vec::with_capacity(self.changed.len()), 0);
        while let Some(id) = self.changed.pop_first() {
            let Some(followed) = self.partitions.get_mut(&id) else { continue };
            let disk_full = followed.progress == Progress::DiskFull && marked < DISK_FULL_PARTITIONS_MAX;
            // Before the position is read, so that the end of a log with a gap is not sent after that log was cut.
            let must_wait = is_held_back(&followed.partition, followed.progress);
            match followed.partition.fetch_position(followed.leader_epoch).map(|at| FetchPosition { disk_full, ..at }) {
                None => self.remove(id),
                Some(_) if must_wait => self.delay(id, now + REPLICATION_RETRY_MS),
                Some(position) if followed.sent == Some(position) => {}
                Some(position) => {
                    followed.sent = Some(position);
                    self.forgotten.remove(&id);
                    let mut entry = FetchPartition::default()
                        .with_partition(id.1)
                        .with_current_leader_epoch(position.leader_epoch)
                        .with_fetch_offset(position.offset)
                        .with_last_fetched_epoch(position.last_epoch)
                        .with_log_start_offset(position.log_start)
                        .with_partition_max_bytes(bytes_max);
                    if disk_full {
                        entry.unknown_tagged_fields.insert(DISK_FULL_TAG, Bytes::new());
                        marked += 1;
                    }
                    listed.push((id.0, entry));
                }
            }
        }

        if self.delayed.len() == self.partitions.len() {
            self.reset_session();
            return None;
        }
        let topics = by_topic(listed).map(|(id, all)| FetchTopic::default().with_topic_id(id).with_partitions(all));
        let forgotten = by_topic(std::mem::take(&mut self.forgotten))
            .map(|(id, all)| ForgottenTopic::default().with_topic_id(id).with_partitions(all));
        let request = FetchRequest::default().with_session_id(self.session_id).with_session_epoch(self.session_epoch);
        Some(request.with_topics(topics.collect()).with_forgotten_topics_data(forgotten.collect()))
    }
}
