//! Jobs that move because their node is drained, or has more than its share.

use andiron_jobs::agent::Agent;
use andiron_jobs::api::{JobError, Request, State};
use andiron_jobs::coordinator::{JobEventKind, NodePolicy};
use andiron_jobs::endpoint::{Endpoint, Endpoints};
use andiron_jobs::job::Query;

use crate::stage::{Engine, Stage, query, scheduled};

/// Seven jobs that run on node 0, in a cluster of three.
fn start(folder: &str, policy: NodePolicy) -> Stage {
    let mut stage = Stage::default();
    (0..7).for_each(|job| drop(stage.submit(&job.to_string(), "v1", 0, "").unwrap()));
    (0..3).for_each(|node| stage.coordinator.set_policy(node, policy));
    assert_eq!(run(&mut stage, &[0, 1, 2], folder, 5), [7, 0, 0]);
    stage
}

/// Returns the jobs that run on each node afterwards.
fn run(stage: &mut Stage, nodes: &[i32], folder: &str, seconds: i64) -> [usize; 3] {
    for _ in 0..seconds {
        stage.now += 1_000;
        for node in nodes {
            if !stage.beat(*node).unwrap().is_empty() {
                stage.make_ready(*node, folder);
            }
        }
    }
    let jobs = stage.list();
    [0, 1, 2].map(|node| jobs.iter().filter(|job| job.node == node && job.state == State::Running).count())
}

fn stops(stage: &Stage) -> usize {
    stage.events.iter().filter(|event| event.kind == JobEventKind::Stopped).count()
}

#[test]
fn jobs_spread_with_the_fewest_moves_and_come_back_to_a_restarted_node() {
    let mut stage = start("s3://b/", NodePolicy::Spread);
    assert_eq!(run(&mut stage, &[0, 1, 2], "s3://b/", 200), [3, 2, 2]);
    assert_eq!(stops(&stage), 4);
    assert!(stage.list().iter().all(|job| job.restarts == 0));

    stage.engines.remove(&2);
    assert_eq!(run(&mut stage, &[0, 1], "s3://b/", 10).iter().sum::<usize>(), 7);
    assert_eq!(run(&mut stage, &[0, 1, 2], "s3://b/", 200)[2], 2);
    assert_eq!(stops(&stage), 6);
}

#[test]
fn jobs_stay_without_the_balancer_or_with_local_files_or_without_another_node() {
    let cases = [("s3://b/", NodePolicy::Keep), ("/local/", NodePolicy::Spread), ("s3://b/", NodePolicy::Drain)];
    for (folder, policy) in cases {
        let mut stage = start(folder, policy);
        assert_eq!(run(&mut stage, &[0, 1, 2], folder, 100), [7, 0, 0]);
        assert_eq!(stops(&stage), 0);
    }
}

#[test]
fn a_drained_node_gives_up_its_jobs_and_gets_none_of_a_lost_node() {
    let mut stage = start("s3://b/", NodePolicy::Keep);
    stage.coordinator.set_policy(0, NodePolicy::Drain);
    assert_eq!(run(&mut stage, &[0, 1, 2], "s3://b/", 5), [0, 4, 3]);
    assert_eq!(run(&mut stage, &[0, 1], "s3://b/", 10), [0, 7, 0]);
}

/// Lets the runs of node 0 change their queries.
fn change_queries(stage: &mut Stage, change: impl Fn(&mut Query)) {
    let Engine { agent, runs, .. } = stage.engine(0);
    for id in runs.values() {
        let mut query = query(&format!("s3://b/{}", id.job));
        change(&mut query);
        agent.register(id, query);
    }
}

#[test]
fn jobs_spread_only_to_nodes_that_share_their_folders() {
    let mut stage = start("s3://b/", NodePolicy::Spread);
    for (node, folder) in [(1, "/srv/la"), (2, "/srv")] {
        let agent = &mut stage.engine(node).agent;
        *agent = Agent::new(agent.member().clone()).with_shared_paths(vec![folder.to_owned()]);
    }
    for _ in 0..80 {
        change_queries(&mut stage, |query| query.local_paths = ["/srv/lake/t".to_owned()].into());
        run(&mut stage, &[0, 1, 2], "s3://b/", 1);
    }
    assert_eq!(run(&mut stage, &[0, 1, 2], "s3://b/", 0), [4, 0, 3]);

    assert_eq!(run(&mut stage, &[1], "s3://b/", 10)[0], 0);
    let waiting = stage.list().into_iter().filter(|job| job.state == State::Waiting && job.has_unshared_folders);
    assert_eq!(Vec::from_iter(waiting.map(|job| job.node)), [0; 4]);
}

#[test]
fn a_job_that_writes_with_a_function_does_not_spread() {
    let mut stage = start("s3://b/", NodePolicy::Spread);
    change_queries(&mut stage, |query| {
        query.endpoints = Some(Endpoints { sources: Vec::new(), sink: Endpoint::Function })
    });
    assert_eq!(run(&mut stage, &[0, 1, 2], "s3://b/", 100), [7, 0, 0]);
}

#[test]
fn a_drained_node_takes_no_new_job_and_lets_a_script_finish() {
    let mut stage = start("s3://b/", NodePolicy::Keep);
    let Engine { agent, runs, .. } = stage.engine(0);
    agent.set_unrepeatable(&runs["3"], true);
    stage.coordinator.set_policy(0, NodePolicy::Drain);
    assert_eq!(run(&mut stage, &[0, 1, 2], "s3://b/", 10), [1, 3, 3]);
    assert!(matches!(stage.submit("new", "v1", 0, ""), Err(JobError::Conflict(_))));
}

#[test]
fn an_unused_query_with_local_files_keeps_a_job_until_it_is_forgotten() {
    let mut stage = Stage::default();
    for (version, folder) in [("v1", "/local/"), ("v2", "s3://b/")] {
        stage.submit("a", version, 0, "").unwrap();
        run(&mut stage, &[0, 1], folder, 5);
    }
    stage.coordinator.set_policy(0, NodePolicy::Drain);
    assert_eq!(run(&mut stage, &[0, 1], "s3://b/", 10), [1, 0, 0]);
    stage.call(Request::Forget { name: "a".to_owned(), checkpoints: vec!["/local/a".to_owned()] }).unwrap();
    assert_eq!(run(&mut stage, &[0, 1], "s3://b/", 10), [0, 1, 0]);
}

#[test]
fn scheduled_runs_move_no_other_job() {
    let mut stage = start("s3://b/", NodePolicy::Spread);
    run(&mut stage, &[0, 1, 2], "s3://b/", 200);
    let before = stops(&stage);
    for name in ["a", "b", "c"] {
        let definition = scheduled("", "1m");
        stage.call(Request::Submit { name: name.to_owned(), id: "v1".to_owned(), node: 0, definition }).unwrap();
    }
    assert_eq!(run(&mut stage, &[0, 1, 2], "s3://b/", 30), [6, 2, 2]);
    assert_eq!(stops(&stage), before);
}
