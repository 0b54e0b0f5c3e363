//! The share coordinator against a model with one entry for each offset, under seeded requests, failed appends, deleted
//! topics, trimming and reloads.

use std::collections::BTreeMap;

use andiron_coordinator::record::share_state::to_json;
use andiron_coordinator::routing::partition_for;
use andiron_coordinator::share_state::{
    Answer, Call, Change, Operation, Reply, ShareCoordinator, ShareCoordinatorConfig, ShareKey, ShareRecord,
    StateBatch, StateWrite,
};
use andiron_coordinator::{Decision, StateMachine as _, Ticket};
use andiron_metadata::image::Image;
use andiron_protocol::ErrorCode;
use andiron_simulator::Random;
use bytes::Bytes;

use crate::consumer_words::{image, topic_id};

const INTERVAL_MS: i64 = 100;

/// A machine with its log.
struct Stage {
    config: ShareCoordinatorConfig,
    machine: ShareCoordinator,
    image: Image,
    log: Vec<(Bytes, Option<Bytes>)>,
    log_start: usize,
    now: i64,
}

impl Stage {
    fn new(updates_per_snapshot: i32) -> Stage {
        let config = ShareCoordinatorConfig {
            updates_per_snapshot,
            cold_snapshot_interval_ms: INTERVAL_MS,
            prune_interval_ms: INTERVAL_MS,
        };
        let machine = ShareCoordinator::new(config.clone());
        let mut stage = Stage { config, machine, image: Image::new("test"), log: Vec::new(), log_start: 0, now: 1 };
        stage.set_topics(&["a", "b"]);
        stage
    }

    fn set_topics(&mut self, names: &[&str]) {
        self.image = image(&self.image, &names.iter().map(|name| ((*name).to_owned(), 2)).collect()).0;
        self.machine.set_image(self.image.clone(), true, self.now);
    }

    fn carry_out(&mut self, decision: Decision<ShareRecord, Reply>) -> Option<Reply> {
        assert_eq!(decision.replies, [], "every answer waits for the commit");
        for record in &decision.records {
            self.machine.replay(self.log.len() as i64, record);
            self.log.push(record.encode().unwrap());
        }
        decision.parked.into_iter().next().map(|(_, reply)| reply)
    }

    fn call(&mut self, key: &ShareKey, operation: Operation) -> Result<Answer, ErrorCode> {
        let decision = self.machine.handle(self.now, Ticket(1), Call { key: key.clone(), operation });
        self.carry_out(decision).unwrap().map_err(|error| error.code)
    }

    fn wait(&mut self, ms: i64) {
        self.now += ms;
        while let Some(decision) = self.machine.on_deadline(self.now) {
            if let Some(Ok(Answer::Trim(offset))) = self.carry_out(decision) {
                self.log_start = self.log_start.max(offset as usize);
            }
        }
    }

    /// Replaces the machine by one that has read the log.
    fn reload(&mut self) {
        let mut machine = ShareCoordinator::new(self.config.clone());
        for (offset, (key, value)) in self.log.iter().enumerate().skip(self.log_start) {
            machine.replay(offset as i64, &ShareRecord::decode(Some(key), value.as_deref()).unwrap());
        }
        machine.loaded(self.image.clone(), self.now);
        assert_eq!(machine.states().collect::<Vec<_>>(), self.machine.states().collect::<Vec<_>>());
        self.machine = machine;
    }
}

#[derive(Default)]
struct Model {
    state_epoch: i32,
    leader_epoch: i32,
    /// Since the state was created. An initialization forgets it only once the log is trimmed.
    highest_leader_epoch: i32,
    start_offset: i64,
    /// Delivery count and state.
    offsets: BTreeMap<i64, (i16, i8)>,
}

impl Model {
    fn batches(&self) -> Vec<StateBatch> {
        let mut batches: Vec<StateBatch> = Vec::new();
        for (&offset, &(delivery_count, delivery_state)) in self.offsets.range(self.start_offset..) {
            let one = StateBatch { first_offset: offset, last_offset: offset, delivery_state, delivery_count };
            match batches.last_mut() {
                Some(last)
                    if *last == (StateBatch { first_offset: last.first_offset, last_offset: offset - 1, ..one }) =>
                {
                    last.last_offset = offset;
                }
                _ => batches.push(one),
            }
        }
        batches
    }

    /// Checks whether a leader was fenced, and returns that.
    fn fenced(&self, leader_epoch: i32, result: &Result<Answer, ErrorCode>) -> bool {
        let fenced = *result == Err(ErrorCode::FencedLeaderEpoch);
        assert!(if fenced { leader_epoch < self.highest_leader_epoch } else { leader_epoch >= self.leader_epoch });
        fenced
    }
}

fn key(group: &str, topic: &str, partition: i32) -> ShareKey {
    ShareKey { group: group.into(), topic_id: topic_id(topic), partition }
}

fn operation(random: &mut Random, model: &Model) -> Operation {
    let mut near = |epoch: i32| (epoch + random.pick(&[-1, 0, 0, 0, 0, 1])).max(0);
    let (state_epoch, leader_epoch) = (near(model.state_epoch), near(model.highest_leader_epoch));
    let start_offset = if random.one_in(3) { -1 } else { model.start_offset.max(3) + random.between(-3, 4) };
    match random.below(20) {
        0 => Operation::Delete,
        1..=3 => Operation::Initialize { state_epoch, start_offset },
        4..=7 => Operation::Read { leader_epoch },
        8 => Operation::Summarize,
        _ => {
            let count = random.below(5);
            let batch = |_| {
                let first_offset = model.start_offset.max(3) + random.between(-3, 30);
                let last_offset = first_offset + random.between(-1, 9);
                let (delivery_state, delivery_count) = (random.pick(&[0, 2, 3, 4]), random.pick(&[1, 2, 3]));
                StateBatch { first_offset, last_offset, delivery_state, delivery_count }
            };
            let (batches, delivery_complete_count) = ((0..count).map(batch).collect(), count as i32);
            Operation::Write(StateWrite { state_epoch, leader_epoch, start_offset, delivery_complete_count, batches })
        }
    }
}

/// Checks the result of an operation, and returns the model after it.
fn follow(model: Option<Model>, operation: Operation, result: Result<Answer, ErrorCode>) -> Option<Model> {
    let expect = |expected| assert_eq!(result, expected);
    match (operation, model) {
        (Operation::Delete, _) => {
            expect(Ok(Answer::Done));
            None
        }
        (Operation::Summarize, model) => {
            let Ok(Answer::Summary(summary)) = result else { panic!("{result:?}") };
            let expected = model.as_ref().map_or((0, 0, -1), |m| (m.state_epoch, m.leader_epoch, m.start_offset));
            assert_eq!((summary.state_epoch, summary.leader_epoch, summary.start_offset), expected);
            model
        }
        (Operation::Initialize { state_epoch, start_offset }, model) => {
            let before = model.as_ref().map_or(-1, |model| model.state_epoch);
            expect(if state_epoch < before { Err(ErrorCode::FencedStateEpoch) } else { Ok(Answer::Done) });
            if state_epoch < before || (state_epoch, start_offset) == (before, -1) {
                return model;
            }
            let highest_leader_epoch = model.map_or(0, |model| model.highest_leader_epoch);
            Some(Model { state_epoch, start_offset, highest_leader_epoch, ..Model::default() })
        }
        (_, None) => {
            expect(Err(ErrorCode::InvalidRequest));
            None
        }
        (Operation::Read { leader_epoch }, Some(mut model)) => {
            if !model.fenced(leader_epoch, &result) {
                let Ok(Answer::State(state)) = result else { panic!("{result:?}") };
                assert_eq!((state.state_epoch, state.start_offset), (model.state_epoch, model.start_offset));
                assert_eq!(state.batches, model.batches());
                model.leader_epoch = leader_epoch;
                model.highest_leader_epoch = model.highest_leader_epoch.max(leader_epoch);
            }
            Some(model)
        }
        (Operation::Write(write), Some(model)) if model.fenced(write.leader_epoch, &result) => Some(model),
        (Operation::Write(write), Some(model)) if write.state_epoch < model.state_epoch => {
            expect(Err(ErrorCode::FencedStateEpoch));
            Some(model)
        }
        (Operation::Write(write), Some(mut model)) => {
            expect(Ok(Answer::Done));
            model.start_offset = model.start_offset.max(write.start_offset);
            for batch in write.batches {
                for offset in batch.first_offset..=batch.last_offset {
                    let entry = model.offsets.entry(offset).or_default();
                    *entry = (batch.delivery_count, batch.delivery_state).max(*entry);
                }
            }
            Some(model)
        }
    }
}

fn run(seed: u64) {
    let mut random = Random::new(seed);
    let (mut stage, mut models) = (Stage::new(random.pick(&[0, 3, 500])), BTreeMap::<ShareKey, Model>::new());
    let (deletion_step, mut topics) = (random.below(600), &["a", "b"][..]);
    for step in 0..400 {
        if step == deletion_step {
            topics = &topics[..1];
            stage.set_topics(topics);
            stage.wait(0);
            models.retain(|key, _| key.topic_id == topic_id("a"));
        }
        let key = key(random.pick(&["g", "g", "g", "h"]), random.pick(topics), random.pick(&[0, 0, 0, 1]));
        let operation = operation(&mut random, models.get(&key).unwrap_or(&Model::default()));
        match random.below(20) {
            0 => stage.reload(),
            1..=3 => stage.wait(random.between(0, INTERVAL_MS)),
            // Decisions whose append fails.
            4 => drop(stage.machine.handle(stage.now, Ticket(1), Call { key, operation })),
            5 => drop(stage.machine.on_deadline(stage.now)),
            _ => {
                let result = stage.call(&key, operation.clone());
                let model = follow(models.remove(&key), operation, result);
                models.extend(model.map(|model| (key, model)));
            }
        }
    }

    (0..8).for_each(|_| stage.wait(INTERVAL_MS));
    assert_eq!(stage.machine.next_deadline(), None, "an idle machine has no timer");
    assert_eq!(stage.log.len() - stage.log_start, models.len(), "one snapshot of each share partition is left");
    stage.reload();
    let stored = stage.machine.states().map(|(key, state)| (key, state.state_batches.clone()));
    assert_eq!(
        stored.collect::<Vec<_>>(),
        models.iter().map(|(key, model)| (key, model.batches())).collect::<Vec<_>>()
    );
}

#[test]
fn the_machine_and_its_trimmed_log_agree_with_the_model() {
    for seed in 0..100 {
        assert!(std::panic::catch_unwind(|| run(seed)).is_ok(), "seed {seed}");
    }
}

fn write(start_offset: i64, delivery_complete_count: i32, batches: Vec<StateBatch>) -> Operation {
    Operation::Write(StateWrite { state_epoch: 1, leader_epoch: 0, start_offset, delivery_complete_count, batches })
}

fn initialized(updates_per_snapshot: i32) -> (Stage, ShareKey) {
    let (mut stage, key) = (Stage::new(updates_per_snapshot), key("g", "a", 0));
    stage.call(&key, Operation::Initialize { state_epoch: 1, start_offset: 5 }).unwrap();
    (stage, key)
}

#[test]
fn a_snapshot_follows_so_many_updates_and_both_can_be_printed() {
    let (mut stage, key) = initialized(2);
    (1..=4).for_each(|count| _ = stage.call(&key, write(5, count, Vec::new())).unwrap());
    let printed = stage.log.iter().map(|(key, value)| to_json(key, value.as_deref()).unwrap());
    let (types, values): (Vec<_>, Vec<_>) = printed.map(|record| (record.key_type, record.value.unwrap().1)).unzip();
    assert_eq!(types, [0, 1, 1, 0, 1]);
    assert!(values[3].to_string().contains(r#""deliveryCompleteCount":3"#), "{}", values[3]);
}

#[test]
fn the_count_of_complete_records_belongs_to_the_highest_start_offset() {
    let (mut stage, key) = initialized(500);
    for (start_offset, count, expected) in [(5, 4, 4), (5, 3, 4), (7, 1, 1), (6, 9, 1), (-1, 9, 1)] {
        stage.call(&key, write(start_offset, count, Vec::new())).unwrap();
        let Ok(Answer::Summary(summary)) = stage.call(&key, Operation::Summarize) else { panic!() };
        assert_eq!(summary.delivery_complete_count, expected, "after {start_offset} and {count}");
    }
}

#[test]
fn batches_may_reach_the_limits_of_offsets() {
    let (mut stage, key) = initialized(500);
    let batch = |first_offset, last_offset, delivery_state| StateBatch {
        first_offset,
        last_offset,
        delivery_state,
        delivery_count: 1,
    };
    stage.call(&key, write(-1, 0, vec![batch(i64::MAX, i64::MAX, 2), batch(i64::MIN, i64::MAX, 0)])).unwrap();
    let Ok(Answer::State(state)) = stage.call(&key, Operation::Read { leader_epoch: 0 }) else { panic!() };
    assert_eq!(state.batches, [batch(5, i64::MAX - 1, 0), batch(i64::MAX, i64::MAX, 2)]);
}

#[test]
fn the_state_of_a_deleted_topic_is_removed_in_batches_of_bounded_size() {
    let mut stage = Stage::new(500);
    for group in 0..100 {
        let key = key(&format!("{group:10000}"), "b", 0);
        stage.call(&key, Operation::Initialize { state_epoch: 1, start_offset: -1 }).unwrap();
    }
    stage.set_topics(&["a"]);
    let first = stage.machine.on_deadline(stage.now).unwrap();
    assert!((1..30).contains(&first.records.len()) && first.records.iter().all(|one| one.change == Change::Tombstone));
    stage.wait(0);
    assert_eq!(stage.machine.states().count(), 0);
    assert_eq!(stage.call(&key("g", "b", 0), Operation::Summarize), Err(ErrorCode::UnknownTopicOrPartition));
}

#[test]
fn keys_are_read_and_hashed_as_in_kafka() {
    let text = "a:b:AjtJUBfaRYS1fqhWubkuTg:7";
    let parsed = ShareKey::parse(text).unwrap();
    assert_eq!((&*parsed.group, parsed.partition, parsed.to_string().as_str()), ("a:b", 7, text));
    assert_eq!(partition_for(text, 50), 40);
    for invalid in ["", "g", "g:7", " :AjtJUBfaRYS1fqhWubkuTg:7", "g:short:7", "g:AjtJUBfaRYS1fqhWubkuTg:x"] {
        assert_eq!(ShareKey::parse(invalid), None, "{invalid}");
    }
}
