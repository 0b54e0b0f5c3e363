//! `testdata/machine`: the actions of a query's run, step by step.

use andiron_streaming::checkpoint::{CommitMetadata, OffsetSeq};
use andiron_streaming::machine::{OffsetText, Settings};
use andiron_streaming::recovery::{self, CheckpointState};
use andiron_streaming::trigger::Trigger;
use andiron_streaming::{Action, MicroBatch, Outcome};

use crate::directives::{Directive, run};

fn offsets(words: &[String]) -> Vec<OffsetText> {
    words.iter().map(|w| (w != "-").then(|| w.clone())).collect()
}

fn show(offsets: &[OffsetText]) -> String {
    let listed: Vec<&str> = offsets.iter().map(|o| o.as_deref().unwrap_or("-")).collect();
    format!("[{}]", listed.join(" "))
}

fn next(machine: &mut MicroBatch, now: i64) -> String {
    let step = machine.next(now);
    let action = match step.action {
        Action::AskSources { from } => format!("ask-sources from={}", show(&from)),
        Action::WriteOffsets { batch, end, prune_below } => {
            let prune = prune_below.map(|p| format!(" prune-below={p}")).unwrap_or_default();
            format!("write-offsets batch={batch} end={}{prune}", show(&end))
        }
        Action::RunBatch { batch, start, end, again } => {
            let again = if again { " again" } else { "" };
            format!("run-batch batch={batch} start={} end={}{again}", show(&start), show(&end))
        }
        Action::WriteCommit { batch } => format!("write-commit batch={batch}"),
        Action::Sleep { until } => format!("sleep until={until}"),
        Action::Stop => "stop".to_owned(),
    };
    format!("{}: {action}", step.number)
}

fn trigger(directive: &Directive) -> Trigger {
    match directive.args.get("trigger").map(String::as_str) {
        Some("available-now") => Trigger::AvailableNow,
        Some("once") => Trigger::Once,
        Some(ms) => Trigger::ProcessingTime { interval_ms: ms.parse().unwrap() },
        None => Trigger::default(),
    }
}

fn checkpoint(directive: &Directive, sources: usize) -> CheckpointState {
    let mut checkpoint = CheckpointState { sources, ..CheckpointState::default() };
    for line in &directive.input {
        let words: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        let batch: i64 = words[0].split_once('/').unwrap().1.parse().unwrap();
        let seq = || OffsetSeq { metadata: None, sources: offsets(&words[1..]) };
        if words[0].starts_with("commits/") {
            checkpoint.latest_commit = Some((batch, CommitMetadata::default()));
        } else {
            checkpoint.previous_offsets = checkpoint.latest_offsets.take().map(|(_, seq)| seq);
            checkpoint.latest_offsets = Some((batch, seq()));
        }
    }
    checkpoint
}

#[test]
fn every_scenario_gives_its_expected_actions() {
    run(
        "machine",
        || None::<MicroBatch>,
        |state, directive| {
            let now: i64 = directive.arg("now", 0);
            if directive.name == "start" {
                let sources = directive.arg("sources", 1);
                let start = match recovery::decide(checkpoint(directive, sources)) {
                    Ok(start) => start,
                    Err(error) => return format!("refused: {error}"),
                };
                let mut settings = Settings::new(trigger(directive));
                settings.min_batches_to_retain = directive.arg("retain", settings.min_batches_to_retain);
                let mut machine = MicroBatch::new(settings, start, sources);
                let output = next(&mut machine, now);
                *state = Some(machine);
                return output;
            }

            let machine = state.as_mut().unwrap();
            let outcome = match directive.name.as_str() {
                "latest" => Outcome::Latest(offsets(&directive.words)),
                "offsets-written" => Outcome::OffsetsWritten,
                "batch-done" => Outcome::BatchDone,
                "commit-written" => Outcome::CommitWritten,
                "woken" => Outcome::Woken,
                "next" => return next(machine, now),
                "stop" => {
                    machine.stop();
                    return next(machine, now);
                }
                other => panic!("no directive {other}"),
            };
            match machine.complete(now, outcome) {
                Ok(()) => next(machine, now),
                Err(error) => error.to_string(),
            }
        },
    );
}
