//! Crashes a query before and after every numbered action, recovers it, and requires the same output.

use std::collections::BTreeMap;

use andiron_streaming::checkpoint::{CommitMetadata, OffsetSeq};
use andiron_streaming::machine::{OffsetText, Settings};
use andiron_streaming::recovery::{self, CheckpointState};
use andiron_streaming::trigger::Trigger;
use andiron_streaming::{Action, MicroBatch, Outcome};

/// The state that survives a crash: the checkpoint's two logs and a sink that remembers which batches it has.
#[derive(Default, Clone)]
struct Durable {
    offsets: BTreeMap<i64, String>,
    commits: BTreeMap<i64, String>,
    sink: BTreeMap<i64, (i64, i64)>,
    /// Batches that were handed to the sink more than once.
    repeats: usize,
}

impl Durable {
    fn checkpoint(&self) -> CheckpointState {
        let decode = |text: &String| OffsetSeq::decode(text).unwrap();
        let latest = self.offsets.iter().next_back().map(|(n, t)| (*n, decode(t)));
        CheckpointState {
            previous_offsets: latest.as_ref().and_then(|(n, _)| self.offsets.get(&(n - 1))).map(decode),
            latest_offsets: latest,
            latest_commit: self.commits.iter().next_back().map(|(n, t)| (*n, CommitMetadata::decode(t).unwrap())),
            sources: 1,
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Crash {
    /// The process dies before the action has any effect.
    Before,
    /// The action took effect, but its outcome was not reported.
    After,
}

fn number(text: &OffsetText) -> i64 {
    text.as_ref().map_or(0, |t| t.parse().unwrap())
}

/// One run until it stops or dies at action `at`; returns the number of actions.
fn run(durable: &mut Durable, trigger: Trigger, retain: i64, crash: Option<(u64, Crash)>) -> u64 {
    const STEP: i64 = 10;
    const ALL: i64 = 95;

    let start = recovery::decide(durable.checkpoint()).unwrap();
    let mut settings = Settings::new(trigger);
    settings.min_batches_to_retain = retain;
    let mut machine = MicroBatch::new(settings, start, 1);
    let mut now = 1000;
    loop {
        let step = machine.next(now);
        now += 1;
        if crash == Some((step.number, Crash::Before)) {
            return step.number;
        }

        let outcome = match step.action {
            Action::AskSources { from } => Outcome::Latest(vec![Some((number(&from[0]) + STEP).min(ALL).to_string())]),
            Action::WriteOffsets { batch, end, prune_below } => {
                let sources = OffsetSeq { metadata: None, sources: end };
                let old = durable.offsets.insert(batch, sources.encode());
                assert!(old.is_none(), "the offsets of a batch are written once");
                if let Some(below) = prune_below {
                    durable.offsets.retain(|n, _| *n >= below);
                    durable.commits.retain(|n, _| *n >= below);
                }
                Outcome::OffsetsWritten
            }
            Action::RunBatch { batch, start, end, again } => {
                let range = (number(&start[0]), number(&end[0]));
                if let Some(earlier) = durable.sink.insert(batch, range) {
                    assert_eq!(earlier, range, "a batch has the same rows every time");
                    assert!(again, "only a batch that may be in the sink already is run twice");
                    durable.repeats += 1;
                }
                Outcome::BatchDone
            }
            Action::WriteCommit { batch } => {
                durable.commits.insert(batch, CommitMetadata::default().encode());
                Outcome::CommitWritten
            }
            Action::Sleep { until } => {
                now = until;
                Outcome::Woken
            }
            Action::Stop => return step.number,
        };

        if crash == Some((step.number, Crash::After)) {
            return step.number;
        }
        machine.complete(now, outcome).unwrap();
    }
}

#[test]
fn a_crash_at_any_action_changes_no_output() {
    for retain in [1, 100] {
        let mut expected = Durable::default();
        let actions = run(&mut expected, Trigger::AvailableNow, retain, None);
        assert!(actions > 30, "{actions} actions are too few for this test");
        assert_eq!(expected.sink.values().last(), Some(&(90, 95)));

        let mut repeats = 0;
        for at in 1..=actions {
            for crash in [Crash::Before, Crash::After] {
                let mut durable = Durable::default();
                run(&mut durable, Trigger::AvailableNow, retain, Some((at, crash)));
                run(&mut durable, Trigger::AvailableNow, retain, None);
                assert_eq!(durable.sink, expected.sink, "died {crash:?} action {at}");
                assert_eq!(durable.offsets, expected.offsets, "died {crash:?} action {at}");
                assert_eq!(durable.commits, expected.commits, "died {crash:?} action {at}");
                assert!(durable.repeats <= 1, "at most the interrupted batch is repeated");
                repeats += durable.repeats;
            }
        }
        assert!(repeats > 0, "the loop never hit the gap between a batch and its commit");
    }
}

#[test]
fn a_query_that_crashes_every_few_actions_gives_the_same_output() {
    let mut expected = Durable::default();
    run(&mut expected, Trigger::AvailableNow, 100, None);
    let mut durable = Durable::default();
    for n in 0..200 {
        let at = 2 + n % 4;
        let crash = if n % 2 == 0 { Crash::Before } else { Crash::After };
        run(&mut durable, Trigger::AvailableNow, 100, Some((at, crash)));
    }
    run(&mut durable, Trigger::AvailableNow, 100, None);
    assert_eq!(durable.sink, expected.sink);
}
