//! The simulated cluster: new seeds, determinism and scripted scenarios. In all of them the clients are at work and the
//! invariants are checked after every event.

use std::time::Duration;

use andiron_simulator::Loss;
use andiron_simulator::cluster::{ARCHIVE, Cluster, FaultKind, JOBS, ORDERS, Plan, Search, Topology, new_seed, trace};
use anyhow::{Result, ensure};

#[test]
fn new_seeds_violate_no_invariant() {
    let first_seed = std::env::var("SIMULATION_SEED").ok().and_then(|seed| seed.parse().ok()).unwrap_or_else(new_seed);
    // A number of seeds and not a time, so that a slow machine runs the same ones.
    let search = Search {
        first_seed,
        duration: Duration::MAX,
        seeds: 3,
        jobs: 1,
        faults: FaultKind::all(),
        required: Vec::new(),
        keep_going: false,
    };
    let summary = search.run();
    println!("{summary}");
    assert!(summary.failures.is_empty(), "failed seeds: {:?}", summary.failures);
    for name in ["acknowledged records", "fetched records", "transactions", "share acknowledgements"] {
        assert!(summary.checked[name] > 0, "no {name}");
    }
}

#[test]
fn the_same_seed_gives_the_same_trace() -> Result<()> {
    for (seed, topology) in [(1, Topology::Separate(3)), (2, Topology::Dynamic)] {
        let mut plan = Plan { topology, operator: true, ..Plan::random(seed, &FaultKind::all()) };
        plan.faults.push(FaultKind::Jobs);
        let run = || {
            let mut cluster = Cluster::start(plan.clone())?;
            cluster.inject_faults(4_000)?;
            cluster.inject(FaultKind::Restart, cluster.controller(), 500)?;
            cluster.inject_faults(4_000)
        };
        let ((first_result, first), (second_result, second)) = (trace::record(run), trace::record(run));
        first_result.and(second_result)?;
        assert!(first.contains("FAULT") && first.contains("Produce") && first.contains("INFO"));
        assert_eq!(first.lines().zip(second.lines()).find(|(first, second)| first != second), None);
        assert_eq!(first.len(), second.len());
    }
    Ok(())
}

/// A cluster whose clients have worked for two seconds.
fn start(plan: Plan) -> Result<Cluster> {
    let mut cluster = Cluster::start(plan)?;
    cluster.run_for(2_000)?;
    Ok(cluster)
}

/// Requires that a node leads nothing after at most `timeout_ms`, and that other nodes do.
fn await_failover(cluster: &mut Cluster, id: i32, timeout_ms: i64) -> Result<()> {
    cluster.run_until(timeout_ms, |cluster| {
        let mut partitions = cluster.image().topics().flat_map(|topic| &topic.partitions);
        ensure!(cluster.controller() != id, "node{id} is still the controller");
        ensure!(partitions.all(|partition| ![id, -1].contains(&partition.leader)), "a partition has no new leader");
        Ok(())
    })
}

#[test]
fn any_killed_node_is_replaced_within_two_seconds() -> Result<()> {
    for id in 0..3 {
        let mut cluster = start(Plan::scripted(Topology::Combined(3)))?;
        cluster.crash(id, Loss::Process);
        await_failover(&mut cluster, id, 2_000)?;
        cluster.finish()?;
    }
    Ok(())
}

#[test]
fn an_isolated_leader_commits_nothing_and_is_replaced() -> Result<()> {
    let mut cluster = start(Plan::scripted(Topology::Separate(3)))?;
    let leader = cluster.leader(ORDERS, 0);
    cluster.isolate(&[leader], 12_000);
    cluster.run_for(100)?;
    let committed = cluster.committed_end(ORDERS, 0);
    cluster.run_for(5_000)?;
    assert_eq!(cluster.committed_end(ORDERS, 0), committed);
    await_failover(&mut cluster, leader, 5_000)?;
    cluster.finish().map(drop)
}

#[test]
fn a_follower_with_a_full_disk_does_not_hold_up_commits() -> Result<()> {
    let mut cluster = start(Plan::scripted(Topology::Separate(1)))?;
    let isr =
        |cluster: &Cluster| cluster.image().partition(ORDERS, 0).map(|found| found.isr.clone()).unwrap_or_default();
    let follower = isr(&cluster).into_iter().find(|id| *id != cluster.leader(ORDERS, 0)).unwrap_or(-1);
    cluster.inject(FaultKind::FullDisk, follower, 12_000)?;
    cluster.run_until(10_000, |cluster| {
        ensure!(!isr(cluster).contains(&follower), "node{follower} is still in the ISR");
        Ok(())
    })?;
    let is_alive = cluster.image().broker(follower).is_some_and(|broker| broker.is_active());
    assert!(is_alive, "the controller, not the leader, has removed the follower");
    cluster.finish().map(drop)
}

#[test]
fn a_voter_that_was_isolated_does_not_depose_the_controller() -> Result<()> {
    let mut cluster = start(Plan::scripted(Topology::Separate(3)))?;
    let (controller, epoch) = (cluster.controller(), cluster.image().epoch());
    cluster.isolate(&[(controller + 1) % 3], 6_000);
    cluster.run_for(9_000)?;
    assert_eq!((cluster.controller(), cluster.image().epoch()), (controller, epoch));
    cluster.finish().map(drop)
}

#[test]
fn brokers_commit_records_without_a_controller() -> Result<()> {
    let mut cluster = start(Plan::scripted(Topology::Separate(1)))?;
    cluster.crash(cluster.controller(), Loss::Power);
    cluster.run_for(10_000)?;
    let committed = cluster.committed_end(ORDERS, 0);
    cluster.run_for(4_000)?;
    assert!(cluster.committed_end(ORDERS, 0) > committed);
    cluster.finish().map(drop)
}

#[test]
fn a_rolling_restart_moves_the_leaders_first() -> Result<()> {
    let mut cluster = start(Plan::scripted(Topology::Dynamic))?;
    for id in Topology::Dynamic.nodes() {
        cluster.inject(FaultKind::Restart, id, 2_000)?;
        await_failover(&mut cluster, id, 2_000)?;
        cluster.run_until(15_000, Cluster::check_healthy)?;
    }
    cluster.finish().map(drop)
}

#[test]
fn records_survive_the_replacement_of_every_disk_in_turn() -> Result<()> {
    let mut cluster = start(Plan { short_timeouts: true, ..Plan::scripted(Topology::Separate(1)) })?;
    for id in Topology::Separate(1).brokers() {
        cluster.inject(FaultKind::ReplacedDisk, id, 100)?;
        cluster.run_until(15_000, Cluster::check_healthy)?;
    }
    cluster.finish().map(drop)
}

#[test]
fn new_disks_start_from_the_tier_and_records_are_committed_while_the_store_fails() -> Result<()> {
    let faults = vec![FaultKind::Tier];
    let plan = Plan { short_timeouts: true, segment_ms: 1_000, faults, ..Plan::scripted(Topology::Separate(1)) };
    let mut cluster = start(plan)?;
    cluster.run_for(3_000)?;
    cluster.inject(FaultKind::FailingStore, 0, 5_000)?;
    for _ in 0..5 {
        let before = cluster.committed_end(ORDERS, 0);
        cluster.run_for(1_000)?;
        assert!(cluster.committed_end(ORDERS, 0) > before);
    }
    for id in Topology::Separate(1).brokers() {
        cluster.inject(FaultKind::ReplacedDisk, id, 100)?;
        cluster.run_until(15_000, Cluster::check_healthy)?;
    }
    assert!(cluster.finish()?.checked["copied segments"] > 10);
    Ok(())
}

/// With these seeds the leader restarts with a high watermark below the log start that the tier's metadata has.
#[test]
fn followers_join_a_leader_whose_checkpoints_are_behind_the_tier() -> Result<()> {
    for seed in [10, 30, 42] {
        let faults = vec![FaultKind::Tier];
        let mut cluster = start(Plan { seed, short_timeouts: true, faults, ..Plan::scripted(Topology::Separate(1)) })?;
        let leader = cluster.leader(ARCHIVE, 0);
        let replicas = cluster.image().partition(ARCHIVE, 0).into_iter().flat_map(|found| found.replicas.clone());
        let followers = Vec::from_iter(replicas.filter(|id| *id != leader));

        cluster.crash(followers[0], Loss::Process);
        cluster.run_for(10_000 + 170 * seed as i64)?;
        cluster.inject(FaultKind::ReplacedDisk, followers[1], 5_000)?;
        cluster.crash(leader, Loss::Process);
        cluster.run_for(4_000)?;
        cluster.start_after(leader, 0);
        cluster.start_after(followers[0], 0);
        let joined = cluster.run_until(30_000, |cluster| {
            let has_follower = cluster.image().partition(ARCHIVE, 0).is_some_and(|found| found.isr.len() > 1);
            ensure!(has_follower, "no follower has joined the ISR");
            Ok(())
        });
        assert!(joined.is_ok(), "with seed {seed}: {joined:?}");
    }
    Ok(())
}

/// Injects a fault into the leader of a partition and then into the controller, and requires recovery after each.
fn survive(kind: FaultKind, topology: Topology) -> Result<()> {
    let faults = vec![kind, FaultKind::SchemaRegistry];
    let mut cluster = start(Plan { short_timeouts: true, two_log_dirs: true, faults, ..Plan::scripted(topology) })?;
    for victim in [|cluster: &Cluster| cluster.leader(ORDERS, 0), Cluster::controller] {
        let id = victim(&cluster);
        cluster.back_up(id);
        cluster.run_for(500)?;
        cluster.inject(kind, id, 1_500)?;
        cluster.run_until(30_000, Cluster::check_healthy)?;
    }
    assert!(cluster.finish()?.checked["schemas"] > 0);
    Ok(())
}

#[test]
fn a_node_returns_after_a_directory_has_failed() -> Result<()> {
    survive(FaultKind::FailedDirectory, Topology::Combined(3))
}

#[test]
fn a_node_does_not_start_until_its_disks_are_mounted() -> Result<()> {
    survive(FaultKind::EmptyDirectory, Topology::Combined(3))
}

#[test]
fn records_survive_swapped_disks() -> Result<()> {
    survive(FaultKind::SwappedDirectory, Topology::Combined(3))
}

#[test]
fn records_survive_the_restoration_of_an_old_backup() -> Result<()> {
    survive(FaultKind::StaleDirectory, Topology::Combined(3))
}

#[test]
fn a_replica_that_lost_records_may_crash_as_soon_as_it_is_in_sync_again() -> Result<()> {
    let mut cluster = start(Plan { short_timeouts: true, ..Plan::scripted(Topology::Separate(1)) })?;
    let isr = |cluster: &Cluster| cluster.image().partition(ORDERS, 0).map(|it| it.isr.clone()).unwrap_or_default();
    let await_isr = |cluster: &mut Cluster, size| {
        cluster.run_until(10_000, |cluster| {
            ensure!(isr(cluster).len() == size, "the ISR is {:?}", isr(cluster));
            Ok(())
        })
    };
    let [leader, stale, third] = isr(&cluster)[..] else { panic!("the ISR is not full") };
    cluster.back_up(stale);
    for (id, size) in [(third, 2), (stale, 1), (leader, 0)] {
        cluster.crash(id, Loss::Process);
        await_isr(&mut cluster, size)?;
    }

    // The first start after the backup was taken makes it recognisable as an old copy.
    cluster.start_after(stale, 0);
    cluster.run_for(1_000)?;
    cluster.inject(FaultKind::StaleDirectory, stale, 1)?;
    cluster.run_for(1_000)?;
    cluster.start_after(leader, 0);
    await_isr(&mut cluster, 2)?;

    cluster.crash(stale, Loss::Process);
    cluster.crash(leader, Loss::Process);
    cluster.finish().map(drop)
}

#[test]
fn a_voter_can_be_replaced_under_its_id() -> Result<()> {
    survive(FaultKind::ReplacedNode, Topology::Dynamic)
}

#[test]
fn controllers_join_the_quorum_and_replace_their_former_selves() -> Result<()> {
    let mut cluster = start(Plan { auto_join: true, short_timeouts: true, ..Plan::scripted(Topology::Dynamic) })?;
    cluster.run_until(20_000, Cluster::check_all_vote)?;
    cluster.inject(FaultKind::ReplacedNode, cluster.controller(), 500)?;
    cluster.run_until(30_000, Cluster::check_healthy)?;
    cluster.run_until(20_000, Cluster::check_all_vote)?;
    cluster.finish().map(drop)
}

#[test]
fn records_survive_the_power_loss_of_each_machine_with_min_isr_1() -> Result<()> {
    let mut cluster = start(Plan { min_isr: 1, short_timeouts: true, ..Plan::scripted(Topology::Combined(3)) })?;
    for id in 0..3 {
        cluster.inject(FaultKind::PowerLoss, id, 100)?;
        cluster.run_until(15_000, Cluster::check_healthy)?;
    }
    cluster.finish().map(drop)
}

#[test]
fn records_survive_a_leaders_power_loss_while_all_its_followers_crash() -> Result<()> {
    let mut cluster = start(Plan::scripted(Topology::Separate(1)))?;
    let leader = cluster.leader(ORDERS, 0);
    for id in Topology::Separate(1).brokers().filter(|id| *id != leader) {
        cluster.crash(id, Loss::Process);
    }
    // The controller removes the followers first, and the leader does not learn that it must sync.
    cluster.inject(FaultKind::Pause, leader, 2_000)?;
    cluster.run_for(1_500)?;
    cluster.crash(leader, Loss::Power);
    cluster.finish().map(drop)
}

/// Otherwise it would take a flipped bit for an incomplete write, and vote for a node that lacks committed records.
#[test]
fn a_voter_knows_the_end_of_its_synced_metadata_after_a_power_loss() -> Result<()> {
    let mut cluster = start(Plan { min_isr: 1, ..Plan::scripted(Topology::Combined(3)) })?;
    for _ in 0..5 {
        let follower = (cluster.controller() + 1) % 3;
        let before = cluster.metadata_file(follower, "synced-end-checkpoint")?;
        cluster.inject(FaultKind::PowerLoss, follower, 500)?;
        assert!(before.is_some() && cluster.metadata_file(follower, "synced-end-checkpoint")? == before);
        cluster.run_until(30_000, Cluster::check_healthy)?;
    }
    cluster.finish().map(drop)
}

#[test]
fn records_survive_a_blackout_with_fsync_always() -> Result<()> {
    let mut cluster = start(Plan { fsync_always: true, ..Plan::scripted(Topology::Combined(3)) })?;
    cluster.inject(FaultKind::Blackout, 0, 500)?;
    cluster.finish().map(drop)
}

/// Waits until the job that always runs may write on another node than `former`. Returns that node.
fn await_job_owner(cluster: &mut Cluster, former: i32, timeout_ms: i64) -> Result<i32> {
    cluster.run_until(timeout_ms, |cluster| {
        ensure!(cluster.steady_job_owner().is_some_and(|owner| owner != former), "the job has no new owner");
        Ok(())
    })?;
    Ok(cluster.steady_job_owner().unwrap_or(-1))
}

#[test]
fn a_job_moves_when_its_node_is_killed_paused_or_cut_off() -> Result<()> {
    let (faults, topology) = (vec![FaultKind::Jobs], Topology::Combined(3));
    let mut cluster = start(Plan { short_timeouts: true, faults, ..Plan::scripted(topology) })?;
    for kind in [FaultKind::Kill, FaultKind::Pause, FaultKind::Partition] {
        let owner = await_job_owner(&mut cluster, -1, 20_000)?;
        let (began, is_coordinator) = (cluster.now(), owner == cluster.leader(JOBS, 0));
        match kind {
            FaultKind::Kill => cluster.crash(owner, Loss::Process),
            FaultKind::Partition => cluster.isolate(&[owner], 15_000),
            _ => cluster.inject(kind, owner, 15_000)?,
        }
        await_job_owner(&mut cluster, owner, 15_000)?;
        println!("{kind:?}: moved after {} ms; was with its coordinator: {is_coordinator}", cluster.now() - began);
        cluster.start_after(owner, 0);
        cluster.run_for(began + 15_000 - cluster.now())?;
        cluster.run_until(30_000, Cluster::check_healthy)?;
    }
    assert!(cluster.finish()?.checked["runs of jobs"] >= 4);
    Ok(())
}

#[test]
fn the_loss_of_all_disks_at_once_violates_an_invariant() -> Result<()> {
    let mut cluster = start(Plan::scripted(Topology::Separate(1)))?;
    for id in Topology::Separate(1).brokers() {
        cluster.inject(FaultKind::ReplacedDisk, id, 100)?;
    }
    let error = format!("{:#}", cluster.finish().unwrap_err());
    assert!(error.contains("records were committed") || error.contains("no acting leader"), "{error}");
    Ok(())
}
