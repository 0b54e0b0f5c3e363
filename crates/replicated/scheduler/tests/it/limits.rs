//! Many jobs and large ones. The stage requires that every batch fits into the topic.

use andiron_jobs::api::{JobError, Request, Response, State};
use andiron_jobs::heartbeat::Ending;
use andiron_jobs::job::Query;
use andiron_jobs::limits::{DEFINITION_BYTES_MAX, JOBS_MAX, LINE_BYTES_MAX};

use crate::stage::{Engine, Stage, TIMEOUT_MS, query};

fn start(jobs: usize) -> Stage {
    let mut stage = Stage::default();
    (0..jobs).for_each(|job| drop(stage.submit(&format!("j{job:03}"), "v1", 0, "").unwrap()));
    stage.beat(0).unwrap();
    stage.make_ready(0, "s3:");
    stage.beat(0).unwrap();
    stage
}

#[test]
fn the_most_jobs_move_with_one_heartbeat_of_each_node() {
    let mut stage = start(JOBS_MAX);
    assert!(matches!(stage.submit("more", "v1", 0, ""), Err(JobError::Conflict(_))));
    stage.now += TIMEOUT_MS - 1;
    assert_eq!([1, 2].map(|node| stage.beat(node).unwrap().len()), [0, 0]);
    stage.now += 1;
    assert_eq!([1, 2].map(|node| stage.beat(node).unwrap().len()), [JOBS_MAX / 2; 2]);
}

#[test]
fn changes_that_exceed_a_batch_are_stored_in_parts() {
    let mut stage = start(200);
    let Engine { agent, runs, .. } = stage.engine(0);
    // As JSON each of these characters has six bytes.
    runs.values().for_each(|id| agent.ended(id, Ending::Failed("\u{1}".repeat(2 * LINE_BYTES_MAX))));
    stage.events.clear();
    assert!(matches!(stage.beat(0), Err(JobError::Unavailable(_))));
    stage.beat(0).unwrap();
    assert!(stage.list().iter().all(|job| (job.state, job.restarts) == (State::Restarting, 1)));
    assert_eq!(stage.events.len(), 200);
}

#[test]
fn the_largest_definitions_are_stored_and_assigned_one_at_a_time() {
    let (mut stage, text) = (Stage::default(), "x".repeat(DEFINITION_BYTES_MAX - 100));
    assert!(matches!(stage.submit("a", "v1", 0, &"x".repeat(DEFINITION_BYTES_MAX)), Err(JobError::Invalid(_))));
    assert!(matches!(stage.submit("a", &"v".repeat(101), 0, ""), Err(JobError::Invalid(_))));
    ["a", "b"].iter().for_each(|name| drop(stage.submit(name, "v1", 0, &text).unwrap()));
    assert_eq!([(); 2].map(|()| stage.beat(0).unwrap().len()), [1, 1]);
}

#[test]
fn a_run_with_too_many_queries_fails() {
    let mut stage = start(1);
    let Engine { agent, runs, .. } = stage.engine(0);
    for number in 0..11 {
        agent.register(&runs["j000"], Query { sink: "x".repeat(100_000), ..query(&format!("s3:{number}")) });
    }
    (0..2).for_each(|_| drop(stage.beat(0).unwrap()));
    let job = stage.list().remove(0);
    assert!(job.queries.len() == 1 && job.error.unwrap().text.contains("at most 1 MiB"));
}

#[test]
fn a_log_keeps_its_newest_lines_and_says_what_it_omits() {
    let mut stage = start(1);
    let log = |stage: &mut Stage, numbers: std::ops::Range<u32>| {
        let Engine { agent, runs, .. } = stage.engine(0);
        numbers.for_each(|number| agent.print(&runs["j000"], 0, format!("{number:992}")));
        (0..4).for_each(|_| drop(stage.beat(0).unwrap()));
        match stage.call(Request::Log { name: "j000".to_owned(), from: 0 }) {
            Ok(Response::Log { lines, .. }) => lines.iter().map(|it| it.text.trim().to_owned()).collect::<Vec<_>>(),
            other => panic!("{other:?}"),
        }
    };
    let Engine { agent, runs, .. } = stage.engine(0);
    (0..300).for_each(|number| agent.print(&runs["j000"], 0, format!("{number:992}")));
    stage.beat(0).unwrap();
    let Ok(Response::Log { lines, .. }) = stage.call(Request::Log { name: "j000".to_owned(), from: 0 }) else {
        panic!("no log")
    };
    assert_eq!((&*lines[0].text, lines[1].text.trim()), ("... 44 lines omitted", "44"));
    log(&mut stage, 0..0);
    assert_eq!(log(&mut stage, 300..428), (172..428).map(|number| number.to_string()).collect::<Vec<_>>());
}

#[test]
fn the_output_of_other_runs_does_not_hold_up_the_end_of_one() {
    let mut stage = start(10);
    let Engine { agent, runs, .. } = stage.engine(0);
    runs.values().for_each(|id| (0..60).for_each(|_| agent.print(id, 0, "x".repeat(992))));
    agent.ended(&runs["j009"], Ending::Done);
    stage.beat(0).unwrap();
    assert_eq!(stage.list()[9].state, State::Done);
}
