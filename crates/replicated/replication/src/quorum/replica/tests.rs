//! The replica in a simulated quorum.

mod cluster;

use self::cluster::{Cluster, MemoryStorage, voter};
use super::*;
use crate::quorum::{Fetch, LogPosition, Vote};

const TICKET: Ticket = Ticket(u64::MAX);

/// Three voters and an observer that agree; the leader and the two followers.
fn settled(seed: u64, is_dynamic: bool) -> (Cluster, [i32; 3]) {
    let mut cluster = Cluster::new(seed, 3, 4, is_dynamic);
    cluster.run(2_000).assert_converged();
    let leader = cluster.leader().unwrap();
    (cluster, [leader, leader % 3 + 1, (leader + 1) % 3 + 1])
}

fn replica(cluster: &mut Cluster, id: i32) -> &mut Replica<MemoryStorage> {
    cluster.running.get_mut(&id).unwrap()
}

fn ask(replica: &mut Replica<MemoryStorage>, request: Request) -> (ErrorCode, Body) {
    replica.step(replica.now, Event::Request(TICKET, request));
    let response = replica.poll(replica.now).into_iter().find_map(|effect| match effect {
        Effect::Respond(TICKET, response) => Some((response.error, response.body)),
        _ => None,
    });
    response.unwrap()
}

fn fetch(leader: &mut Replica<MemoryStorage>, replica: ReplicaKey, log_end: LogPosition) {
    let fetch = Fetch { epoch: leader.epoch(), replica, log_end, high_watermark: 0, wait_ms: 0, bytes_max: 1 };
    assert!(matches!(ask(leader, Request::Fetch(fetch)), (ErrorCode::None, Body::Records { .. })));
}

#[test]
fn the_only_voter_leads_at_once_and_has_no_timer() {
    let mut cluster = Cluster::new(1, 1, 1, true);
    assert_eq!((cluster.running[&1].is_leader(), cluster.running[&1].high_watermark()), (true, 0), "nothing is synced");
    let only = replica(cluster.run(5), 1);
    assert_eq!((only.high_watermark(), only.next_deadline()), (3, NEVER));
}

#[test]
fn all_replicas_learn_of_a_commit_without_the_fetch_wait() {
    let (mut cluster, [leader, ..]) = settled(1, false);
    cluster.write(leader);
    cluster.run(30).assert_converged();
}

#[test]
fn a_leader_that_is_killed_or_shuts_down_is_replaced_without_a_timeout() {
    for seed in 0..20 {
        let (mut cluster, [leader, ..]) = settled(seed, false);
        if seed % 2 == 0 {
            cluster.kill(leader)
        } else {
            cluster.step(leader, Event::Shutdown)
        }
        assert!(cluster.run(150).leader().is_some_and(|new| new != leader), "seed {seed}");
        cluster.run(500).assert_converged();
    }
}

#[test]
fn a_voter_that_lost_records_elects_no_leader_without_them() {
    for seed in 0..12 {
        let (mut cluster, [leader, follower, behind]) = settled(seed, seed % 2 == 0);
        cluster.kill(behind);
        let end = cluster.running[&leader].log().end().offset;
        cluster.write(leader);
        assert!(cluster.run(100).running[&leader].high_watermark() > end);

        let (damaged, intact) = if seed % 4 < 2 { (leader, follower) } else { (follower, leader) };
        cluster.kill(intact);
        cluster.corrupt(damaged, if seed % 3 == 0 { 0 } else { end });
        cluster.start(behind);
        assert_eq!(cluster.run(20_000).leader(), None, "seed {seed}");

        cluster.kill(behind);
        cluster.start(intact);
        assert!(cluster.run(10_000).leader().is_some(), "seed {seed}: it votes for a candidate that has them");
        assert!(!cluster.running[&damaged].has_lost_records());
        cluster.assert_converged();
    }
}

fn restart_without_state(cluster: &mut Cluster, id: i32) {
    replica(cluster, id).storage.state = None;
    cluster.start(id);
}

/// Whether `id` grants its vote in `epoch` to a candidate with the same log.
fn grants_vote(cluster: &mut Cluster, id: i32, candidate: i32, epoch: i32) -> bool {
    let (candidate, log_end) = (voter(candidate).key(), cluster.running[&id].log().end());
    let vote = Vote { epoch, candidate, voter: voter(id).key(), log_end, pre_vote: false };
    ask(replica(cluster, id), Request::Vote(vote)).1 == Body::Granted
}

#[test]
fn a_voter_that_lost_its_state_does_not_vote_twice_in_an_epoch() {
    for seed in 0..6 {
        let (mut cluster, [leader, candidate, forgetful]) = settled(seed, seed % 2 == 0);
        let epoch = cluster.running[&leader].epoch() + 3;
        let election = Election { epoch, leader: None, voted: Some(voter(candidate).key()) };
        replica(&mut cluster, candidate).store(election).unwrap();
        cluster.kill(candidate);
        assert!(grants_vote(&mut cluster, forgetful, candidate, epoch));

        restart_without_state(&mut cluster, forgetful);
        cluster.run(10_000).start(forgetful);
        assert_eq!(cluster.run(1_000).running[&forgetful].awaited_voters(), [candidate], "also after a restart");
        cluster.kill(leader);
        assert!(!grants_vote(&mut cluster, forgetful, leader, epoch), "seed {seed}");

        cluster.start(candidate);
        while !cluster.run(1).running[&forgetful].awaited_voters().is_empty() {}
        cluster.start(forgetful);
        assert_eq!(cluster.running[&forgetful].awaited_voters(), [0; 0]);
        assert!(!grants_vote(&mut cluster, forgetful, leader, epoch), "seed {seed}");

        assert!(cluster.run(10_000).leader().is_some(), "seed {seed}: it votes in a later epoch");
        cluster.assert_converged();
    }
}

#[test]
fn a_voter_that_lost_its_state_follows_but_commits_nothing_until_all_voters_have_answered() {
    for is_dynamic in [false, true] {
        let (mut cluster, [leader, other, forgetful]) = settled(1, is_dynamic);
        cluster.kill(other);
        restart_without_state(&mut cluster, forgetful);
        let end = cluster.running[&leader].log().end().offset;
        cluster.write(leader);
        assert_eq!(cluster.run(900).running[&forgetful].log().end().offset, end + 1);
        assert_eq!(cluster.running[&leader].high_watermark(), end);

        cluster.start(other);
        cluster.run(1_000).kill(other);
        cluster.write(leader);
        assert_eq!(cluster.run(600).running[&leader].high_watermark(), end + 2);
    }
}

#[test]
fn a_quorum_whose_voters_have_all_lost_their_state_elects_a_leader() {
    for voters in 1..=3 {
        let mut cluster = Cluster::new(1, voters, voters, voters != 2);
        let epoch = cluster.run(2_000).running[&1].epoch();
        (1..=voters).for_each(|id| restart_without_state(&mut cluster, id));
        cluster.run(5_000).assert_converged();
        assert!(cluster.running[&1].epoch() > epoch);
    }
}

#[test]
fn a_replica_whose_state_names_a_wrong_leader_follows_the_right_one() {
    for is_dynamic in [false, true] {
        let (mut cluster, [leader, follower, other]) = settled(1, is_dynamic);
        let epoch = cluster.running[&leader].epoch();
        for (id, wrong) in [(follower, other), (follower, follower), (follower, 9), (4, other)] {
            replica(&mut cluster, id).storage.state.as_mut().unwrap().leader_id = wrong;
            cluster.start(id);
            cluster.run(2_000).assert_converged();
            let stored = replica(&mut cluster, id).storage.state.clone().unwrap();
            assert_eq!((stored.leader_id, stored.leader_epoch), (leader, epoch));
        }
    }
}

#[test]
fn a_broker_whose_state_has_too_high_an_epoch_follows_the_leader() {
    let (mut cluster, [leader, ..]) = settled(1, false);
    let epoch = cluster.running[&leader].epoch();
    let config = QuorumConfig { endpoints: Vec::new(), ..cluster.running[&4].config.clone() };
    cluster.kill(4);
    let mut storage = cluster.stopped.remove(&4).unwrap();
    storage.state.as_mut().unwrap().leader_epoch += 1_000;
    let (index, state) = (storage.index(), storage.state.clone());
    cluster.running.insert(4, Replica::new(config, storage, index, state, 1, cluster.now));
    cluster.poll(4);
    cluster.run(2_000).assert_converged();
    assert_eq!(cluster.running[&4].epoch(), epoch);
}

#[test]
fn an_isolated_leader_resigns_and_loses_its_uncommitted_records_and_voters() {
    let (mut cluster, [leader, follower, _]) = settled(1, true);
    cluster.isolate(leader);
    cluster.write(leader);
    cluster.step(leader, Event::RemoveVoter(TICKET, voter(follower).key()));
    let old = replica(cluster.run(3_000), leader);
    assert_eq!((old.is_leader(), old.voters().len()), (false, 2));
    cluster.cut.clear();
    cluster.run(4_000).assert_converged();
    assert_eq!(cluster.running[&leader].voters().len(), 3);
}

#[test]
fn a_follower_that_cannot_reach_the_leader_causes_no_election() {
    let (mut cluster, [leader, follower, _]) = settled(1, false);
    let epoch = cluster.running[&leader].epoch();
    cluster.cut.insert((follower, leader));
    cluster.run(20_000).cut.clear();
    cluster.run(4_000).assert_converged();
    assert_eq!(cluster.running[&follower].epoch(), epoch);
}

#[test]
fn a_vote_is_given_once_in_an_epoch_also_across_a_restart() {
    let (mut cluster, [first, second, id]) = settled(1, true);
    let end = cluster.running[&id].log().end();
    let vote = |from, to, log_end| {
        Request::Vote(Vote { epoch: 9, candidate: voter(from).key(), voter: voter(to).key(), log_end, pre_vote: false })
    };
    for (request, expected) in [
        (vote(first, 5, end), (ErrorCode::InvalidVoterKey, Body::Empty)),
        (vote(first, id, LogPosition { epoch: 0, offset: 99 }), (ErrorCode::None, Body::Empty)),
        (vote(second, id, end), (ErrorCode::None, Body::Granted)),
        (vote(first, id, end), (ErrorCode::None, Body::Empty)),
        (vote(second, id, end), (ErrorCode::None, Body::Granted)),
    ] {
        assert_eq!(ask(replica(&mut cluster, id), request), expected);
        cluster.start(id);
    }
}

#[test]
fn only_voters_commit_and_only_with_a_record_of_the_current_epoch() {
    let (mut cluster, [id, follower, _]) = settled(1, false);
    cluster.write(id);
    let leader = replica(&mut cluster, id);
    let (committed, old_end) = (leader.high_watermark(), leader.log().end());
    leader.become_leader(leader.epoch() + 1, BTreeSet::new()).unwrap();
    leader.storage.sync();
    let end = leader.log().end();
    fetch(leader, voter(follower).key(), old_end);
    fetch(leader, voter(4).key(), end);
    fetch(leader, ReplicaKey { id: follower, directory: Uuid::from_u128(7) }, end);
    assert_eq!(leader.high_watermark(), committed);
    fetch(leader, voter(follower).key(), end);
    assert_eq!(leader.high_watermark(), end.offset);
}

#[test]
fn a_new_replica_starts_from_a_snapshot() {
    let (mut cluster, [leader, follower, _]) = settled(1, true);
    for _ in 0..2 {
        cluster.write(leader);
        cluster.run(50).take_snapshot(leader);
    }
    cluster.start(5);
    cluster.run(500).assert_converged();
    assert_eq!([follower, 5].map(|id| cluster.running[&id].storage.snapshots_installed), [0, 1]);
}

#[test]
fn a_fetch_whose_records_are_deleted_before_its_response_gets_the_snapshot() {
    let (mut cluster, [id, ..]) = settled(1, true);
    let log_end = cluster.running[&id].log().end();
    cluster.write(id);
    cluster.run(50).take_snapshot(id);
    cluster.write(id);
    let leader = replica(cluster.run(50), id);
    let (epoch, end_offset) = (leader.epoch(), leader.high_watermark());
    let fetch = Fetch { epoch, replica: voter(5).key(), log_end, high_watermark: 0, wait_ms: 0, bytes_max: 1 };
    leader.step(leader.now, Event::Request(TICKET, Request::Fetch(fetch)));
    leader.step(leader.now, Event::SnapshotTaken(SnapshotId { end_offset, epoch }));
    let effects = leader.poll(leader.now);
    assert!(
        effects
            .iter()
            .any(|effect| matches!(effect, Effect::Respond(TICKET, Response { body: Body::Snapshot(_), .. })))
    );
}

#[test]
fn voters_change_one_at_a_time_and_a_removed_leader_hands_over() {
    use ErrorCode::{DuplicateVoter, InvalidRequest, RequestTimedOut, UnsupportedVersion, VoterNotFound};
    let mut cluster = Cluster::new(1, 1, 3, false);
    let (add, remove) = (
        |voter| Event::AddVoter { ticket: TICKET, voter, timeout_ms: 1_000, ack_when_committed: true },
        |id| Event::RemoveVoter(TICKET, voter(id).key()),
    );
    cluster.run(1_000).step(1, add(voter(2)));
    assert_eq!(cluster.changes.pop(), Some(Err(UnsupportedVersion)));
    let now = cluster.now;
    replica(&mut cluster, 1).make_voters_dynamic(now, false).unwrap();
    cluster.run(1_000);
    for (events, expected) in [
        (vec![remove(1), remove(2), add(voter(1))], vec![Err(VoterNotFound), Err(VoterNotFound), Err(DuplicateVoter)]),
        (vec![add(voter(4))], vec![Err(RequestTimedOut)]),
        (vec![add(Voter { voter_directory_id: Uuid::from_u128(7), ..voter(2) })], vec![Err(InvalidRequest)]),
        (vec![add(voter(2)), add(voter(3))], vec![Err(RequestTimedOut), Ok(())]),
        (vec![add(voter(3))], vec![Ok(())]),
        (vec![remove(1)], vec![Ok(())]),
    ] {
        events.into_iter().for_each(|event| cluster.step(1, event));
        assert_eq!(std::mem::take(&mut cluster.run(2_000).changes), expected);
    }
    cluster.assert_converged();
    assert_eq!(cluster.running[&1].role_name(), "observer");
}

#[test]
fn a_leader_that_alone_has_its_removal_is_elected_to_commit_it() {
    let mut cluster = Cluster::new(1, 2, 2, true);
    let leader = cluster.run(2_000).leader().unwrap();
    cluster.isolate(leader);
    cluster.step(leader, Event::RemoveVoter(TICKET, voter(leader).key()));
    cluster.run(100).start(leader);
    cluster.cut.clear();
    cluster.run(8_000).assert_converged();
    assert_eq!((cluster.leader(), cluster.running[&leader].voters().len()), (Some(3 - leader), 1));
}

#[test]
fn a_voter_reports_its_new_endpoints() {
    let (mut cluster, [leader, follower, _]) = settled(1, true);
    replica(&mut cluster, follower).config.endpoints[0].host = "moved".into();
    cluster.run(1_000).assert_converged();
    assert_eq!(cluster.running[&leader].voter(follower).unwrap().endpoints[0].host, "moved");
}

#[test]
fn the_only_static_voter_leads_a_longer_list_or_keeps_its_log() {
    for seed in 0..20 {
        let mut cluster = Cluster::new(seed, 1, 1, false);
        cluster.write(1);
        cluster.run(10).kill(1);
        cluster.static_voters = vec![1, 2, 3];
        (2..=3).for_each(|id| cluster.start(id));
        if seed % 2 == 0 {
            cluster.start(1);
            cluster.run(2_000).assert_converged();
            assert_eq!(cluster.leader(), Some(1));
        } else {
            // The new voters begin a history of their own.
            cluster.leaders.clear();
            let log = std::mem::take(&mut cluster.committed);
            cluster.run(2_000).start(1);
            assert!(matches!(cluster.run(500).faults[0], (1, Fault::ConflictingLeader(_))));
            assert_eq!(cluster.running[&1].storage.batches, log);
        }
    }
}

fn disturb(cluster: &mut Cluster) {
    let (node, other) = (1 + cluster.random(5) as i32, 1 + cluster.random(5) as i32);
    let leader = cluster.leader().unwrap_or(node);
    match cluster.random(24) {
        0 => cluster.kill(node),
        1..=3 => cluster.start(node),
        4 => cluster.start(leader),
        5 => cluster.isolate(leader),
        6 => _ = cluster.cut.insert((node, other)),
        7 | 8 => cluster.cut.clear(),
        9 | 10 => cluster.take_snapshot(leader),
        11 => cluster.take_snapshot(node),
        12 | 13 => cluster.step(
            leader,
            Event::AddVoter {
                ticket: TICKET,
                voter: voter(node),
                timeout_ms: 2_000,
                ack_when_committed: node % 2 == 0,
            },
        ),
        14 => cluster.step(leader, Event::RemoveVoter(TICKET, voter(node).key())),
        15 => cluster.step(leader, Event::Resign),
        16 => cluster.running.iter_mut().for_each(|(id, replica)| replica.storage.is_full = *id == node * other),
        _ => (1..=5).for_each(|id| cluster.write(id)),
    }
}

/// `QUORUM_SEEDS` runs more seeds.
#[test]
fn the_log_stays_one_under_faults_and_the_quorum_recovers() {
    let seeds = std::env::var("QUORUM_SEEDS").map_or(30, |seeds| seeds.parse().unwrap());
    let (mut epochs, mut batches, mut changes, mut snapshots) = (0, 0, 0, 0);
    for seed in 0..seeds {
        println!("seed {seed}");
        let mut cluster = Cluster::new(seed, 2 + (seed % 4) as i32, 5, seed % 3 > 0);
        cluster.loss = cluster.random(8);
        for _ in 0..150 {
            disturb(&mut cluster);
            let pause = 1 << cluster.random(12);
            cluster.run(pause);
        }
        (cluster.loss, cluster.cut) = (0, BTreeSet::new());
        for id in 1..=5 {
            if !cluster.running.contains_key(&id) {
                cluster.start(id);
            }
            replica(&mut cluster, id).storage.is_full = false;
        }
        cluster.run(12_000).assert_converged();
        epochs += cluster.leaders.len();
        batches += cluster.committed.len();
        changes += cluster.changes.iter().flatten().count();
        snapshots += cluster.running.values().map(|replica| replica.storage.snapshots_installed).sum::<usize>();
    }
    println!("{epochs} leaders, {batches} batches, {changes} voter changes, {snapshots} fetched snapshots");
    assert!(epochs > 100 && batches > 300 && changes > 10 && snapshots > 10);
}
