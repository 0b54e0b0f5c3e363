//! The search for the jobs that end the engine.

use std::collections::BTreeMap;

use andiron_jobs::api::{Request, State};

use crate::stage::Stage;

const STEP_MS: i64 = 500;

/// So many jobs, named by their number, that run on node 0.
fn start(jobs: usize, folder: &str) -> Stage {
    let mut stage = Stage::default();
    (0..jobs).for_each(|job| drop(stage.submit(&job.to_string(), "v1", 0, "").unwrap()));
    stage.beat(0).unwrap();
    stage.make_ready(0, folder);
    stage.beat(0).unwrap();
    stage
}

/// A culprit ends its engine after two seconds, and the next one starts `downtime_ms` later. Returns the number of ends.
fn run(stage: &mut Stage, nodes: i32, culprits: &[&str], downtime_ms: i64, seconds: i64) -> usize {
    let (mut ends_at, mut starts_at, mut exits) = (BTreeMap::new(), BTreeMap::new(), 0);
    for _ in 0..seconds * 1_000 / STEP_MS {
        stage.now += STEP_MS;
        for node in 0..nodes {
            if starts_at.get(&node).is_some_and(|at| stage.now < *at) {
                continue;
            }
            stage.beat(node).unwrap();
            if !culprits.iter().any(|name| stage.engine(node).runs.contains_key(*name)) {
                ends_at.remove(&node);
            } else if stage.now >= *ends_at.entry(node).or_insert(stage.now + 2_000) {
                stage.exit(node);
                ends_at.remove(&node);
                starts_at.insert(node, stage.now + downtime_ms);
                exits += 1;
            }
        }
    }
    exits
}

fn without_run(stage: &mut Stage) -> Vec<(String, State)> {
    stage.list().into_iter().filter(|job| job.epoch.is_none()).map(|job| (job.name, job.state)).collect()
}

#[test]
fn exactly_the_culprits_are_set_aside() {
    let cases: [(usize, &[&str]); 7] =
        [(1, &["0"]), (2, &["1"]), (7, &["0"]), (7, &["3"]), (7, &["6"]), (7, &["1", "5"]), (4, &["2", "3"])];
    // The longer downtime is above the timeout, so that jobs are gone from a node when it reports the end of its engine.
    for (nodes, folder, downtime_ms) in [(1, "/", 1_000), (3, "s3:", 1_000), (3, "/", 5_000), (3, "s3:", 5_000)] {
        for (jobs, culprits) in cases {
            let mut stage = start(jobs, folder);
            let exits = run(&mut stage, nodes, culprits, downtime_ms, 400);
            let expected: Vec<_> = culprits.iter().map(|name| (name.to_string(), State::SetAside)).collect();
            let case = format!("{culprits:?} of {jobs} in {folder} on {nodes} nodes, down for {downtime_ms} ms");
            assert_eq!(without_run(&mut stage), expected, "{case}");
            assert!(exits <= 15 * culprits.len(), "{exits} ends of the engine: {case}");
        }
    }
}

#[test]
fn a_job_that_was_set_aside_can_be_started_again() {
    let mut stage = start(2, "/");
    run(&mut stage, 1, &["0"], 1_000, 60);
    assert_eq!(without_run(&mut stage), [("0".to_owned(), State::SetAside)]);
    stage.call(Request::Start { name: "0".to_owned() }).unwrap();
    // The next process reports all earlier ends again.
    stage.exit(0);
    run(&mut stage, 1, &[], 0, 1);
    assert_eq!(without_run(&mut stage), []);
}

#[test]
fn without_a_culprit_all_jobs_run_again() {
    let mut stage = start(8, "/");
    for _ in 0..3 {
        stage.exit(0);
        run(&mut stage, 1, &[], 0, 2);
    }
    assert_eq!(without_run(&mut stage), ["4", "5", "6", "7"].map(|name| (name.to_owned(), State::Waiting)));
    stage.submit("7", "v2", 0, "").unwrap();
    run(&mut stage, 1, &[], 0, 1);
    assert_eq!(without_run(&mut stage).len(), 3, "a new version does not wait");
    run(&mut stage, 1, &[], 0, 60);
    assert_eq!(without_run(&mut stage), []);
}

#[test]
fn a_rewind_that_ends_the_engine_pauses() {
    let mut stage = start(2, "/");
    let rewind = andiron_jobs::job::Rewind::new("r".to_owned(), 0);
    stage.call(Request::Rewind { name: "0".to_owned(), rewind }).unwrap();
    assert_eq!(run(&mut stage, 1, &["0"], 1_000, 300), 5);
    assert_eq!(without_run(&mut stage), [("0".to_owned(), State::Rewinding)]);
}
