//! One partition on one broker: its committed metadata, its replica, its task and a clock.

use std::ops::Range;
use std::sync::Arc;

use andiron_protocol::Uuid;
use andiron_tier::ended::{EndedCopies, TopicState};
use andiron_tier::records::{Author, LogStart, Record};
use andiron_tier::replica::TierStatus;
use andiron_tier::retention::Retention;
use andiron_tier::task::{Decision, Facts, Outcome, Step, TaskState};
use andiron_tier::{Lineage, RemoteSegment, RemoteSegments, SegmentState};

pub const INTERVAL_MS: i64 = 1_000;
pub const RETRY_MS: i64 = INTERVAL_MS / 2 + 1;
pub const GRACE_MS: i64 = 40 * INTERVAL_MS;

/// Offsets of the cluster's metadata log: the tier is turned on, segments are copied, and the node has its image.
pub const TIER_EPOCH: i64 = 100;
pub const COPIED_AT: i64 = 150;
pub const IMAGE_OFFSET: i64 = 200;

/// The current leader epoch. All records were written in epoch 0 unless a test says otherwise.
pub const LEADER_EPOCH: i32 = 2;

/// How far the wall clock is ahead of the monotonic clock.
pub const WALL_OFFSET_MS: i64 = 1_000_000;

/// Expires a default [`segment`] from the start of the scenario.
pub const SHORT_RETENTION: Retention = Retention { ms: 60_000, bytes: -1 };

const AUTHOR: Author = Author { broker_id: 1, timestamp: 0 };

pub struct Scenario {
    pub segments: RemoteSegments,
    pub replica: TierStatus,
    pub has_replica: bool,
    /// `Some` if the broker leads the metadata partition.
    pub topic: Option<TopicState>,
    pub task: TaskState,
    pub now: i64,
    pub may_copy: bool,
    /// How often the task has asked for `may_copy`.
    pub quota_checks: usize,
    last_id: u128,
}

/// A segment of the current tier epoch with the timestamp 0. [`Scenario::add`] gives it an id.
pub fn segment(offsets: Range<i64>) -> RemoteSegment {
    RemoteSegment {
        id: Uuid::nil(),
        topic: "t".into(),
        partition: (Uuid::max(), 0),
        epochs: vec![(0, offsets.start)],
        offsets,
        max_timestamp: 0,
        bytes: 100,
        has_aborted: false,
        summary: None,
        metadata_offset: Some(COPIED_AT),
    }
}

/// A log start offset that the current leader has chosen.
pub fn start(offset: i64) -> LogStart {
    LogStart { offset, leader_epoch: LEADER_EPOCH }
}

impl Scenario {
    /// The leader of a local, committed log with the offsets `0..50` and no retention.
    pub fn leader() -> Scenario {
        let lineage = Lineage { start: 0, local_start: 0, end: 50, epochs: vec![(0, 0)], tier_epoch: TIER_EPOCH };
        let replica = TierStatus {
            lineage,
            leader_epoch: LEADER_EPOCH,
            leads: true,
            committed: 50,
            retention: None,
            untiered: Vec::new(),
            to_copy: None,
        };
        Scenario {
            segments: RemoteSegments::default(),
            replica,
            has_replica: true,
            topic: None,
            task: TaskState::new(INTERVAL_MS),
            now: 0,
            may_copy: true,
            quota_checks: 0,
            last_id: 0,
        }
    }

    pub fn follower() -> Scenario {
        let mut scenario = Scenario::leader();
        scenario.replica.leads = false;
        scenario
    }

    /// The leader of the metadata partition, without a replica.
    pub fn metadata_leader(topic: TopicState) -> Scenario {
        Scenario { has_replica: false, topic: Some(topic), ..Scenario::leader() }
    }

    /// Commits the records that bring a new segment into `state`.
    pub fn add(&mut self, segment: RemoteSegment, state: SegmentState) -> Arc<RemoteSegment> {
        self.last_id += 1;
        let segment = RemoteSegment { id: Uuid::from_u128(self.last_id), ..segment };
        assert!(self.segments.apply(&Record::copy_started(&segment, AUTHOR)));
        self.commit(&segment, state);
        Arc::new(segment)
    }

    pub fn commit(&mut self, segment: &RemoteSegment, state: SegmentState) {
        assert!(self.segments.apply(&Record::update(segment, state, None, AUTHOR)));
    }

    pub fn decide(&mut self) -> Decision {
        let ended = self.topic.and_then(|topic| EndedCopies::find(&self.segments, topic, IMAGE_OFFSET));
        let facts = Facts {
            segments: &self.segments,
            replica: self.has_replica.then_some(&self.replica),
            ended: ended.as_ref(),
            now: self.now,
            wall_time: self.now + WALL_OFFSET_MS,
        };
        self.task.decide(facts, || {
            self.quota_checks += 1;
            self.may_copy
        })
    }

    pub fn next_step(&mut self) -> Option<Step> {
        self.decide().step
    }

    pub fn end_step(&mut self, outcome: Outcome) {
        self.task.end_step(outcome, 0, self.now);
    }
}
