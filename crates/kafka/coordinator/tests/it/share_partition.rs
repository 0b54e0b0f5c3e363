//! A share partition against a model of its members, its log and its coordinator, with writes that fail, come late or
//! twice, and changes of leader; and the shapes of acquisitions.

use std::collections::{BTreeMap, BTreeSet};

use andiron_coordinator::limits::SHARE_WINDOW_MAX;
use andiron_coordinator::share_partition::AcknowledgeType::{self, Accept, Reject, Release, Renew};
use andiron_coordinator::share_partition::{
    Acknowledgement, AcquireLimits, Changes, DeadRange, DeliverySettings, LogBatch, SharePartition,
};
use andiron_coordinator::share_state::StateBatch;
use andiron_protocol::ErrorCode;
use andiron_simulator::Random;

const MEMBERS: [&str; 3] = ["a", "b", "c"];
const SETTINGS: DeliverySettings = DeliverySettings {
    lock_duration_ms: 100,
    delivery_count_limit: 5,
    record_locks_max: 100,
    allows_renewal: true,
    has_dead_letters: false,
};
const LIMITS: AcquireLimits =
    AcquireLimits { records_max: 500, is_exact: false, batch_size: 500, bytes_max: usize::MAX, at_least_one: true };

type Ranges = Vec<(i64, i64, i16)>;

fn data(first_offset: i64, last_offset: i64) -> LogBatch {
    LogBatch { first_offset, last_offset, bytes: 100, is_deliverable: true }
}

/// Fetches as the broker does from a log that ends at `end`.
fn fetch(
    partition: &mut SharePartition,
    (log, end): (&[LogBatch], i64),
    member: &str,
    limits: AcquireLimits,
    now: i64,
) -> Ranges {
    let mut acquisition = partition.begin_acquisition(member.into(), limits, now);
    while let Some(wanted) = partition.wanted(&mut acquisition) {
        let rest = &log[log.partition_point(|batch| batch.last_offset < wanted.start)..];
        if rest.is_empty() {
            partition.pass_over(&mut acquisition, end);
            break;
        }
        let count = rest.partition_point(|batch| batch.last_offset + 1 < wanted.end) + 1;
        rest.iter().take(count).for_each(|batch| _ = partition.acquire(&mut acquisition, *batch));
    }
    acquisition.ranges.iter().map(|range| (range.first_offset, range.last_offset, range.delivery_count)).collect()
}

fn acknowledge(partition: &mut SharePartition, first: i64, last: i64, kind: AcknowledgeType) -> Result<(), ErrorCode> {
    let all = [Acknowledgement::new(first, last, vec![kind]).unwrap()];
    partition.acknowledge("a", &all, 0).map_err(|error| error.code)?;
    partition.begin_write();
    partition.end_write(true);
    Ok(())
}

#[test]
fn the_last_batch_is_whole_unless_the_limit_is_exact() {
    let log = [data(0, 9), data(10, 19), data(20, 29), data(30, 39)];
    let take = |limits| fetch(&mut SharePartition::new(SETTINGS, 3, Vec::new()), (&log, 40), "a", limits, 0);
    assert_eq!(take(AcquireLimits { records_max: 12, ..LIMITS }), [(3, 19, 1)]);
    assert_eq!(take(AcquireLimits { records_max: 12, is_exact: true, ..LIMITS }), [(3, 14, 1)]);
    assert_eq!(take(AcquireLimits { batch_size: 15, ..LIMITS }), [(3, 19, 1), (20, 39, 1)]);
    assert_eq!(take(AcquireLimits { bytes_max: 1, ..LIMITS }), [(3, 9, 1)]);
    assert_eq!(take(AcquireLimits { bytes_max: 1, at_least_one: false, ..LIMITS }), []);
}

#[test]
fn records_that_fail_often_are_handed_out_in_smaller_groups_and_last_alone() {
    let (log, mut partition) = ([data(0, 7)], SharePartition::new(SETTINGS, 0, Vec::new()));
    let expected =
        [(0, 7, 1), (0, 7, 2), (0, 7, 3), (0, 3, 4), (0, 0, 5), (1, 1, 5), (2, 2, 5), (3, 3, 5), (4, 7, 4), (4, 4, 5)];
    for range in expected {
        assert_eq!(fetch(&mut partition, (&log, 8), "a", LIMITS, 0), [range]);
        acknowledge(&mut partition, range.0, range.1, Release).unwrap();
    }
    assert_eq!((partition.start_offset(), partition.take_counters().archived), (5, 5));
}

#[test]
fn a_refused_acknowledgement_changes_no_record() {
    let (log, mut partition) = ([data(0, 4), data(5, 9)], SharePartition::new(SETTINGS, 0, Vec::new()));
    for member in ["a", "b"] {
        fetch(&mut partition, (&log, 10), member, AcquireLimits { records_max: 1, ..LIMITS }, 0);
    }
    assert_eq!(acknowledge(&mut partition, 0, 5, Accept), Err(ErrorCode::InvalidRecordState));
    assert_eq!(acknowledge(&mut partition, 0, i64::MAX, Accept), Err(ErrorCode::InvalidRequest));
    assert_eq!(acknowledge(&mut partition, 0, 4, Accept), Ok(()));
}

#[test]
fn the_window_is_bounded_across_a_wide_gap() {
    const FAR: i64 = 1 << 40;
    let log = [data(0, 0), data(FAR, FAR + 1)];
    let stored = vec![StateBatch { first_offset: FAR, last_offset: FAR, delivery_state: 2, delivery_count: 1 }];
    let mut partition = SharePartition::new(SETTINGS, 0, stored);
    assert_eq!(fetch(&mut partition, (&log, FAR + 2), "a", LIMITS, 0), [(0, 0, 1)]);
    assert_eq!(partition.end_offset(), SHARE_WINDOW_MAX as i64);
    acknowledge(&mut partition, 0, 0, Accept).unwrap();
    assert_eq!(fetch(&mut partition, (&log, FAR + 2), "a", LIMITS, 0), [(FAR + 1, FAR + 1, 1)]);
}

/// The coordinator's state: the start offset, and the delivery count and state of each offset.
#[derive(Default)]
struct Stored(i64, BTreeMap<i64, (i16, i8)>);

impl Stored {
    fn apply(&mut self, changes: &Changes) {
        self.0 = self.0.max(changes.start_offset);
        for batch in &changes.batches {
            for offset in batch.first_offset..=batch.last_offset {
                let stored = self.1.entry(offset).or_default();
                *stored = (batch.delivery_count, batch.delivery_state).max(*stored);
            }
        }
    }

    fn load(&self, settings: DeliverySettings) -> SharePartition {
        let batches = self.1.range(self.0..).map(|(&offset, &(delivery_count, delivery_state))| StateBatch {
            first_offset: offset,
            last_offset: offset,
            delivery_state,
            delivery_count,
        });
        SharePartition::new(settings, self.0, batches.collect())
    }
}

struct World {
    random: Random,
    now: i64,
    partition: SharePartition,
    log: Vec<LogBatch>,
    log_end: i64,
    stored: Stored,
    write: Option<Changes>,
    /// Writes of this leader that may be applied again, or for the first time.
    strays: Vec<Changes>,
    letters_due: Vec<DeadRange>,
    /// The member and the end of each lock.
    held: BTreeMap<i64, (&'static str, i64)>,
    /// Offsets that were accepted or rejected, by the write that the response waits for.
    unanswered: Vec<(u64, i64)>,
    answered: BTreeSet<i64>,
    accepted: BTreeSet<i64>,
    /// Offsets that were rejected or had their last delivery.
    given_up: BTreeSet<i64>,
    letters: BTreeSet<i64>,
}

impl World {
    fn new(seed: u64) -> World {
        let mut random = Random::new(seed);
        let settings = DeliverySettings {
            delivery_count_limit: random.between(2, 6) as i16,
            record_locks_max: random.between(1, 40) as usize,
            has_dead_letters: random.one_in(2),
            ..SETTINGS
        };
        World {
            random,
            now: 0,
            partition: SharePartition::new(settings, 0, Vec::new()),
            log: Vec::new(),
            log_end: 0,
            stored: Stored::default(),
            write: None,
            strays: Vec::new(),
            letters_due: Vec::new(),
            held: BTreeMap::new(),
            unanswered: Vec::new(),
            answered: BTreeSet::new(),
            accepted: BTreeSet::new(),
            given_up: BTreeSet::new(),
            letters: BTreeSet::new(),
        }
    }

    fn step(&mut self) {
        let member = self.random.pick(&MEMBERS);
        match self.random.below(100) {
            0..8 => self.append(),
            8..33 => self.fetch(member),
            33..58 => self.acknowledge(member, &[Accept, Release, Release, Release, Reject, Renew]),
            58..80 => self.write(4),
            80..85 => self.write_letters(),
            85..90 => self.wait(30),
            90..93 if !self.strays.is_empty() => self.stored.apply(&self.random.pick(&self.strays)),
            93..95 => {
                self.partition.release_all(member);
                self.held.retain(|_, (holder, _)| *holder != member);
            }
            95..97 if !self.log.is_empty() => _ = self.log.remove(self.random.below(self.log.len() as u64) as usize),
            97 => self.delete_records(),
            98 => self.change_leader(),
            _ => {}
        }
    }

    fn append(&mut self) {
        let batch = data(self.log_end, self.log_end + self.random.between(0, 7));
        self.log.push(LogBatch { is_deliverable: !self.random.one_in(5), ..batch });
        self.log_end = batch.last_offset + 1;
    }

    fn delete_records(&mut self) {
        let start = (self.partition.start_offset() + self.random.between(0, 9)).min(self.log_end);
        self.log.retain(|batch| batch.last_offset >= start);
        self.log.iter_mut().for_each(|batch| batch.first_offset = batch.first_offset.max(start));
        self.partition.skip_below(start);
        self.held.retain(|offset, _| *offset >= start);
    }

    fn deliverable(&self) -> impl Iterator<Item = i64> {
        self.log.iter().filter(|batch| batch.is_deliverable).flat_map(|batch| batch.first_offset..=batch.last_offset)
    }

    fn fetch(&mut self, member: &'static str) {
        let limits = AcquireLimits {
            records_max: self.random.between(1, 20) as usize,
            is_exact: self.random.one_in(2),
            batch_size: self.random.between(1, 20),
            bytes_max: self.random.between(1, 900) as usize,
            at_least_one: true,
        };
        let (before, settings) = (self.held.len(), self.partition.settings);
        for (first, last, count) in fetch(&mut self.partition, (&self.log, self.log_end), member, limits, self.now) {
            for offset in first..=last {
                assert!(self.deliverable().any(|other| other == offset), "{offset} has no record to deliver");
                assert!(!self.answered.contains(&offset), "{offset} has come back");
                let stored = self.stored.1.get(&offset).copied().unwrap_or_default();
                assert_eq!((count - 1, 0), stored, "{offset} is handed out before its state is stored");
                assert!(count <= settings.delivery_count_limit);
                self.given_up.extend((count == settings.delivery_count_limit).then_some(offset));
                let lock = (member, self.now + settings.lock_duration_ms);
                assert_eq!(self.held.insert(offset, lock), None, "{offset} is held twice");
            }
        }
        assert!(!limits.is_exact || self.held.len() - before <= limits.records_max);
    }

    /// Acknowledges a run of held offsets, which may be another member's.
    fn acknowledge(&mut self, member: &'static str, kinds: &[AcknowledgeType]) {
        let held: Vec<i64> = self.held.keys().copied().collect();
        let Some(&first) = self.random.sample(held, 1).first() else { return };
        let run = (first..first + self.random.between(1, 8)).take_while(|offset| self.held.contains_key(offset));
        let kinds: Vec<_> = run.map(|_| self.random.pick(kinds)).collect();
        let last = first + kinds.len() as i64 - 1;
        let all = [Acknowledgement::new(first, last, kinds.clone()).unwrap()];
        let result = self.partition.acknowledge(member, &all, self.now);
        assert_eq!(result.is_ok(), (first..=last).all(|offset| self.held[&offset].0 == member), "{result:?}");
        let Ok(write) = result else { return };
        for (offset, kind) in (first..).zip(kinds) {
            self.held.remove(&offset);
            match kind {
                Accept => _ = self.accepted.insert(offset),
                Reject => _ = self.given_up.insert(offset),
                Renew => _ = self.held.insert(offset, (member, self.now + SETTINGS.lock_duration_ms)),
                _ => {}
            }
            self.unanswered.extend(matches!(kind, Accept | Reject).then_some((write, offset)));
        }
        self.answer();
    }

    fn answer(&mut self) {
        let committed = self.unanswered.extract_if(.., |(write, _)| self.partition.is_committed(*write));
        self.answered.extend(committed.map(|(_, offset)| offset));
    }

    /// Begins a write, or ends the one in flight. That fails once in so many times, or never for 0.
    fn write(&mut self, failures: u64) {
        let Some(changes) = self.write.take() else { return self.write = self.partition.begin_write() };
        let is_committed = failures == 0 || !self.random.one_in(failures);
        if is_committed || self.random.one_in(2) {
            self.stored.apply(&changes);
        }
        self.strays.push(changes);
        self.partition.end_write(is_committed);
        self.answer();
    }

    fn write_letters(&mut self) {
        for range in std::mem::replace(&mut self.letters_due, self.partition.take_dead_letters()) {
            self.letters.extend(range.offsets.clone());
            self.partition.archive(range.offsets);
        }
    }

    fn wait(&mut self, ms: i64) {
        self.now += ms;
        if self.partition.next_expiry() <= self.now {
            self.partition.expire(self.now);
        }
        self.held.retain(|_, (_, until)| *until > self.now);
    }

    /// The new leader's read fences the writes of the old one.
    fn change_leader(&mut self) {
        self.write.take().filter(|_| self.random.one_in(2)).iter().for_each(|changes| self.stored.apply(changes));
        self.partition = self.stored.load(self.partition.settings);
        self.strays.clear();
        self.letters_due.clear();
        self.held.clear();
        self.unanswered.clear();
    }

    /// Without faults, and with members that accept, every record comes to an end.
    fn finish(&mut self) {
        for round in 0.. {
            if self.partition.start_offset() == self.log_end && self.partition.is_settled() {
                break;
            }
            assert!(round < 2_000, "delivery is stuck: {:?}", self.partition);
            self.wait(5);
            self.fetch("a");
            self.acknowledge("a", &[Accept]);
            self.write(0);
            self.write_letters();
        }
        for offset in self.deliverable().filter(|offset| !self.accepted.contains(offset)) {
            assert!(self.given_up.contains(&offset), "{offset} is lost");
            assert_eq!(self.letters.contains(&offset), self.partition.settings.has_dead_letters, "{offset}");
        }
        assert_eq!(self.stored.load(SETTINGS).start_offset(), self.log_end, "the end is not stored");
    }
}

#[test]
fn every_record_ends_and_none_is_held_twice_or_returns_after_its_acceptance() {
    let (mut answered, mut letters) = (0, 0);
    for seed in 0..300 {
        println!("seed {seed}");
        let mut world = World::new(seed);
        for _ in 0..500 {
            world.step();
            assert_eq!(world.partition.gauges(Default::default()).acquired, world.held.len() as u64);
        }
        world.finish();
        (answered, letters) = (answered + world.answered.len(), letters + world.letters.len());
    }
    assert!(answered > 10_000 && letters > 1_000, "{answered} acknowledgements, {letters} dead letters");
}
