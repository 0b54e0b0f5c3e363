//! The machine of one partition of `__share_group_state`: the operations on share partitions, and their replay.

use std::collections::BTreeMap;
use std::convert::Infallible;

use andiron_metadata::image::Image;
use andiron_protocol::ErrorCode;
use andiron_replication::machine::{Decision, StateMachine, Ticket};

use super::batches::merge;
use super::calls::NO_START_OFFSET;
use super::upkeep::Upkeep;
use super::{Answer, Call, Change, Operation, Reply, ShareKey, ShareRecord, ShareState, StateError};
use super::{StateSummary, StateWrite};
use crate::limits::UNSNAPSHOTTED_BATCHES_MAX;
use crate::record::share_state::{ShareSnapshotValue, ShareUpdateValue};

/// The `share.coordinator.*` settings that the machine needs.
#[derive(Clone, Debug)]
pub struct ShareCoordinatorConfig {
    pub updates_per_snapshot: i32,
    pub cold_snapshot_interval_ms: i64,
    pub prune_interval_ms: i64,
}

/// All share partitions of one partition of `__share_group_state`. Make one when the partition's leadership is won, replay
/// its log, and call [`ShareCoordinator::loaded`].
pub struct ShareCoordinator {
    pub(super) config: ShareCoordinatorConfig,
    pub(super) image: Image,
    pub(super) partitions: BTreeMap<ShareKey, Stored>,
    /// The offset after the last record.
    pub(super) end: i64,
    pub(super) wall_clock_offset_ms: i64,
    pub(super) upkeep: Upkeep,
}

#[derive(Default)]
pub(super) struct Stored {
    /// The last snapshot with the updates since.
    pub(super) state: ShareSnapshotValue,
    /// The offset of that snapshot.
    pub(super) needed_from: i64,
    updates: i32,
    /// The highest leader epoch in the log. An initialization resets only that of the state.
    leader_epoch_min: i32,
}

/// The change to append, if any, and the answer.
type Outcome = Result<(Option<Change>, Answer), StateError>;

fn invalid(message: String) -> StateError {
    StateError { code: ErrorCode::InvalidRequest, message }
}

fn check_sign(name: &str, value: i32) -> Result<(), StateError> {
    if value < 0 { Err(invalid(format!("The {name} cannot be a negative number."))) } else { Ok(()) }
}

fn check_epoch(given: i32, stored: i32, error: ErrorCode) -> Result<(), StateError> {
    if given < stored { Err(error.into()) } else { Ok(()) }
}

impl ShareCoordinator {
    pub fn new(config: ShareCoordinatorConfig) -> ShareCoordinator {
        let (image, partitions) = (Image::new(""), BTreeMap::new());
        ShareCoordinator { config, image, partitions, end: 0, wall_clock_offset_ms: 0, upkeep: Upkeep::default() }
    }

    /// The state of each share partition, as a snapshot would have it.
    pub fn states(&self) -> impl Iterator<Item = (&ShareKey, &ShareSnapshotValue)> {
        self.partitions.iter().map(|(key, stored)| (key, &stored.state))
    }

    /// Checks and carries out an operation. Errors have Kafka's precedence.
    fn decide(&self, key: &ShareKey, operation: Operation, timestamp: i64) -> Outcome {
        check_sign("partition id", key.partition)?;
        let outcome = match operation {
            Operation::Initialize { state_epoch, start_offset } => {
                (self.initialize(key, state_epoch, start_offset, timestamp)?, Answer::Done)
            }
            Operation::Read { leader_epoch } => self.read(key, leader_epoch, timestamp)?,
            Operation::Write(write) => (Some(self.write(key, &write, timestamp)?), Answer::Done),
            Operation::Delete => (self.partitions.contains_key(key).then_some(Change::Tombstone), Answer::Done),
            Operation::Summarize => (None, Answer::Summary(self.summary(key))),
        };
        let partition = self.image.topic_by_id(key.topic_id).and_then(|topic| topic.partition(key.partition));
        partition.map(|_| outcome).ok_or_else(|| ErrorCode::UnknownTopicOrPartition.into())
    }

    fn initialize(
        &self,
        key: &ShareKey,
        state_epoch: i32,
        start_offset: i64,
        timestamp: i64,
    ) -> Result<Option<Change>, StateError> {
        check_sign("state epoch", state_epoch)?;
        let before = self.partitions.get(key).map(|stored| &stored.state);
        if let Some(before) = before {
            check_epoch(state_epoch, before.state_epoch, ErrorCode::FencedStateEpoch)?;
            // A repeated request, which may arrive after the first acknowledgements.
            if state_epoch == before.state_epoch && start_offset == NO_START_OFFSET {
                return Ok(None);
            }
        }
        Ok(Some(Change::Snapshot(ShareSnapshotValue {
            snapshot_epoch: before.map_or(0, |before| before.snapshot_epoch.wrapping_add(1)),
            state_epoch,
            leader_epoch: 0,
            start_offset,
            delivery_complete_count: if start_offset == NO_START_OFFSET { -1 } else { 0 },
            create_timestamp: timestamp,
            write_timestamp: timestamp,
            state_batches: Vec::new(),
        })))
    }

    /// The share partition that a leader reads or writes.
    fn of_leader(&self, key: &ShareKey, leader_epoch: i32, action: &str) -> Result<&Stored, StateError> {
        let missing = || invalid(format!("{action} operation on uninitialized share partition not allowed."));
        let stored = self.partitions.get(key).ok_or_else(missing)?;
        check_epoch(leader_epoch, stored.leader_epoch_min, ErrorCode::FencedLeaderEpoch)?;
        Ok(stored)
    }

    fn read(&self, key: &ShareKey, leader_epoch: i32, timestamp: i64) -> Outcome {
        check_sign("leader epoch", leader_epoch)?;
        let stored = self.of_leader(key, leader_epoch, "Read")?;
        let ShareSnapshotValue { snapshot_epoch, state_epoch, start_offset, delivery_complete_count, .. } =
            stored.state;
        let change = (leader_epoch != stored.state.leader_epoch).then(|| {
            let state_batches = Vec::new();
            let update =
                ShareUpdateValue { snapshot_epoch, leader_epoch, start_offset, delivery_complete_count, state_batches };
            self.update_or_snapshot(stored, update, timestamp)
        });
        let batches = stored.state.state_batches.clone();
        Ok((change, Answer::State(ShareState { state_epoch, start_offset, batches })))
    }

    fn write(&self, key: &ShareKey, write: &StateWrite, timestamp: i64) -> Result<Change, StateError> {
        check_sign("leader epoch", write.leader_epoch)?;
        check_sign("state epoch", write.state_epoch)?;
        let stored = self.of_leader(key, write.leader_epoch, "Write")?;
        let state = &stored.state;
        check_epoch(write.state_epoch, state.state_epoch, ErrorCode::FencedStateEpoch)?;

        // The count belongs to its start offset.
        let (start_offset, delivery_complete_count) = (write.start_offset, write.delivery_complete_count)
            .max((state.start_offset, state.delivery_complete_count));
        let update = ShareUpdateValue {
            snapshot_epoch: state.snapshot_epoch,
            leader_epoch: state.leader_epoch,
            start_offset,
            delivery_complete_count,
            state_batches: merge(&write.batches, start_offset),
        };
        Ok(self.update_or_snapshot(stored, update, timestamp))
    }

    fn update_or_snapshot(&self, stored: &Stored, update: ShareUpdateValue, timestamp: i64) -> Change {
        let batches = stored.state.state_batches.len() + update.state_batches.len();
        if stored.updates < self.config.updates_per_snapshot && batches <= UNSNAPSHOTTED_BATCHES_MAX {
            return Change::Update(update);
        }
        Change::Snapshot(ShareSnapshotValue {
            snapshot_epoch: stored.state.snapshot_epoch.wrapping_add(1),
            create_timestamp: timestamp,
            write_timestamp: timestamp,
            ..updated(&stored.state, &update)
        })
    }

    fn summary(&self, key: &ShareKey) -> StateSummary {
        let absent = ShareSnapshotValue { start_offset: NO_START_OFFSET, ..ShareSnapshotValue::default() };
        let ShareSnapshotValue { state_epoch, leader_epoch, start_offset, delivery_complete_count, .. } =
            *self.partitions.get(key).map_or(&absent, |stored| &stored.state);
        StateSummary { state_epoch, leader_epoch, start_offset, delivery_complete_count }
    }
}

fn updated(state: &ShareSnapshotValue, update: &ShareUpdateValue) -> ShareSnapshotValue {
    let start_offset = if update.start_offset == NO_START_OFFSET { state.start_offset } else { update.start_offset };
    ShareSnapshotValue {
        leader_epoch: if update.leader_epoch == -1 { state.leader_epoch } else { update.leader_epoch },
        start_offset,
        delivery_complete_count: update.delivery_complete_count,
        state_batches: merge(state.state_batches.iter().chain(&update.state_batches), start_offset),
        ..*state
    }
}

impl StateMachine for ShareCoordinator {
    type Request = Call;
    type Response = Reply;
    type Record = ShareRecord;
    type View = ();
    type Event = Infallible;

    fn handle(&mut self, now: i64, ticket: Ticket, Call { key, operation }: Call) -> Decision<ShareRecord, Reply> {
        match self.decide(&key, operation, now + self.wall_clock_offset_ms) {
            Ok((Some(change), answer)) => {
                self.start_timers(now);
                Decision::change(ticket, vec![ShareRecord { key, change }], Ok(answer))
            }
            unchanged => Decision::change(ticket, Vec::new(), unchanged.map(|(_, answer)| answer)),
        }
    }

    fn set_wall_clock_offset(&mut self, offset_ms: i64) {
        self.wall_clock_offset_ms = offset_ms;
    }

    fn replay(&mut self, offset: i64, ShareRecord { key, change }: &ShareRecord) {
        self.end = offset + 1;
        // A trimmed log may begin with updates whose snapshot is gone. A later snapshot or tombstone replaces them.
        let unknown = || Stored { needed_from: offset, ..Stored::default() };
        let stored = self.partitions.entry(key.clone()).or_insert_with(unknown);
        match change {
            Change::Snapshot(snapshot) => {
                (stored.state, stored.needed_from, stored.updates) = (snapshot.clone(), offset, 0)
            }
            Change::Update(update) => {
                (stored.state, stored.updates) = (updated(&stored.state, update), stored.updates.saturating_add(1));
            }
            Change::Tombstone => return drop(self.partitions.remove(key)),
        }
        stored.leader_epoch_min = stored.leader_epoch_min.max(stored.state.leader_epoch);
    }

    fn view(&self) {}

    fn next_deadline(&self) -> Option<i64> {
        self.upkeep.next_deadline()
    }

    fn on_deadline(&mut self, now: i64) -> Option<Decision<ShareRecord, Reply>> {
        self.do_upkeep(now)
    }
}
