//! The controller of several brokers. The brokers' ids begin at 2, because 1 is the controller's own node.

use std::collections::{BTreeMap, BTreeSet};

use andiron_protocol::messages::{alter_partition_request, assign_replicas_to_dirs_request as assign};

use super::operators::{elect, reassign};
use super::*;
use crate::image::{BrokerEvent, DATA_LOSS_DIRECTORY, MetadataEvent, Partition, RECOVERED, RECOVERING};

impl Cluster {
    /// Brokers 2 to 5, and the partition `t-0` on 2, 3 and 4 with `min.insync.replicas` 2.
    pub(super) fn replicated(bootstrap: Vec<Record>) -> Self {
        let mut cluster = Self::new(bootstrap);
        (2..=5).for_each(|id| cluster.join(registration(id, 1)));
        cluster.create(vec![with_configs(assigned("t", &[(0, &[2, 3, 4])]), &[("min.insync.replicas", Some("2"))])]);
        cluster
    }

    fn try_register(&mut self, request: BrokerRegistrationRequest) -> ErrorCode {
        let Response::RegisterBroker(response) = self.ask(Request::RegisterBroker(request)) else { panic!() };
        ErrorCode::from_code(response.error_code).unwrap()
    }

    pub(super) fn join(&mut self, request: BrokerRegistrationRequest) {
        let id = request.broker_id.0;
        assert_eq!(self.try_register(request), ErrorCode::None);
        self.heartbeats(&[id]);
    }

    fn epoch(&self, id: i32) -> i64 {
        self.image().broker(id).unwrap().epoch
    }

    fn heartbeats(&mut self, ids: &[i32]) {
        ids.iter().for_each(|id| _ = self.beat(*id, self.epoch(*id), false, false));
    }

    pub(super) fn kill(&mut self, ids: &[i32]) {
        ids.iter().for_each(|id| _ = self.ask(Request::BrokerUnreachable { broker: *id, epoch: self.epoch(*id) }));
    }

    fn run_timers(&mut self, now: i64) {
        self.now = now;
        while self.replicated.next_deadline().is_some_and(|deadline| deadline <= now) {
            self.replicated.deadline(now, |records| append(&mut self.log, records)).unwrap();
        }
        self.replicated.committed(self.log.len() as i64);
    }

    fn live(&self) -> Vec<i32> {
        self.image().live_brokers().map(|broker| broker.id).collect()
    }

    pub(super) fn partition(&self) -> Partition {
        self.image().partition("t", 0).unwrap().clone()
    }

    /// The leader proposes an ISR with current epochs, which `edit` may spoil.
    fn propose(&mut self, isr: &[i32], edit: fn(&mut alter_partition_request::PartitionData)) -> ErrorCode {
        use alter_partition_request::{BrokerState, PartitionData, TopicData};
        let partition = self.partition();
        let member = |id: &i32| BrokerState::default().with_broker_id(BrokerId(*id)).with_broker_epoch(self.epoch(*id));
        let mut proposal = PartitionData::default()
            .with_leader_epoch(partition.leader_epoch)
            .with_partition_epoch(partition.partition_epoch)
            .with_new_isr_with_epochs(isr.iter().map(member).collect());
        edit(&mut proposal);
        let topic = TopicData::default().with_topic_id(self.image().topic("t").unwrap().id);
        let request = AlterPartitionRequest::default()
            .with_broker_id(BrokerId(partition.leader))
            .with_broker_epoch(self.epoch(partition.leader))
            .with_topics(vec![topic.with_partitions(vec![proposal])]);
        let Response::AlterPartition(response) = self.ask(Request::AlterPartition(request)) else { panic!() };
        ErrorCode::from_code(response.topics[0].partitions[0].error_code).unwrap()
    }

    /// The reports of these brokers with these log end offsets.
    fn log_ends(&self, ends: &[(i32, i64)]) -> Request {
        let (partition, leader_epoch) = ((self.image().topic("t").unwrap().id, 0), self.partition().leader_epoch);
        let report = |&(broker, offset)| ReplicaLogEnd {
            partition,
            leader_epoch,
            broker,
            broker_epoch: self.epoch(broker),
            offset,
        };
        Request::ElectLongestLogs(ends.iter().map(report).collect())
    }

    pub(super) fn set_isr(&mut self, isr: &[i32]) {
        assert_eq!(self.propose(isr, |_| {}), ErrorCode::None);
    }
}

#[test]
fn a_silent_broker_is_fenced_when_its_session_expires() {
    let mut cluster = Cluster::replicated(features::fresh());
    cluster.run_timers(8_999);
    cluster.heartbeats(&[3, 4, 5]);
    assert_eq!(cluster.live(), [2, 3, 4, 5]);
    cluster.replicated.deadline(9_000, |_| Err(ErrorCode::KafkaStorageError)).unwrap();
    cluster.run_timers(10_000);
    assert_eq!(cluster.live(), [3, 4, 5], "the failed append is repeated");
    assert_eq!(leads(&cluster), (3, 1, vec![3, 4], vec![]));
    cluster.ask(Request::Activate { bootstrap: Vec::new() });
    assert_eq!(cluster.replicated.next_deadline(), Some(19_000), "a new controller starts new sessions");
    cluster.ask(Request::BrokerUnreachable { broker: 3, epoch: cluster.epoch(3) - 1 });
    assert_eq!(cluster.live(), [3, 4, 5]);
}

#[test]
fn a_single_node_has_no_timer() {
    assert_eq!(Cluster::up().replicated.next_deadline(), None);
}

#[test]
fn a_second_process_cannot_take_an_id_or_a_directory() {
    let mut cluster = Cluster::replicated(features::fresh());
    let other_disk = registration(2, 2).with_log_dirs(vec![Uuid::from_u128(900)]);
    let table = [
        (other_disk.clone(), ErrorCode::DuplicateBrokerRegistration),
        (registration(2, 2).with_listeners(Vec::new()), ErrorCode::DuplicateBrokerRegistration),
        (registration(2, 2).with_broker_id(BrokerId(9)), ErrorCode::InvalidRegistration),
        (registration(9, 1).with_features(Vec::new()), ErrorCode::UnsupportedVersion),
        (registration(2, 1), ErrorCode::None),
    ];
    let length = cluster.log.len();
    table.into_iter().for_each(|(request, code)| assert_eq!(cluster.try_register(request), code));
    assert_eq!(cluster.log.len(), length);
    cluster.join(registration(3, 2));
    assert_eq!(cluster.partition().isr, [2, 4], "a restart needs no wait, but leaves the ISR");
    cluster.kill(&[2]);
    cluster.join(other_disk);
    assert_eq!(cluster.partition().directory(2), Some(Uuid::from_u128(900)));
}

#[test]
fn a_registration_that_could_not_be_written_does_not_make_its_retry_a_duplicate() {
    let mut cluster = Cluster::replicated(features::fresh());
    cluster.kill(&[2]);
    let other_disk = registration(2, 2).with_log_dirs(vec![Uuid::from_u128(900)]);
    let request = Request::RegisterBroker(other_disk.clone());
    let outcome = cluster.replicated.request(cluster.now, Ticket(1), request, |_| Err(ErrorCode::KafkaStorageError));
    assert!(outcome.failed.is_some());
    assert_eq!(cluster.try_register(other_disk), ErrorCode::None);
}

#[test]
fn a_controlled_shutdown_ends_when_all_brokers_know_the_new_leaders() {
    let mut cluster = Cluster::replicated(features::fresh());
    let epoch = cluster.epoch(2);
    assert!(!cluster.beat(2, epoch, false, true).should_shut_down);
    assert_eq!(leads(&cluster), (3, 1, vec![3, 4], vec![]));
    assert_eq!(cluster.propose(&[3, 4, 2], |_| {}), ErrorCode::IneligibleReplica);
    cluster.heartbeats(&[3, 4]);
    assert!(!cluster.beat(2, epoch, false, true).should_shut_down);
    cluster.heartbeats(&[5]);
    assert!(cluster.beat(2, epoch, false, true).should_shut_down);
    assert!(cluster.beat(2, epoch, false, false).is_fenced, "a delayed heartbeat");
}

#[test]
fn an_isr_change_needs_current_epochs_and_eligible_replicas() {
    let mut cluster = Cluster::replicated(features::fresh());
    assert_eq!(cluster.propose(&[2, 3], |p| p.leader_epoch -= 1), ErrorCode::FencedLeaderEpoch);
    assert_eq!(cluster.propose(&[2, 3], |p| p.leader_epoch += 1), ErrorCode::NotController);
    assert_eq!(cluster.propose(&[2, 3], |p| p.partition_epoch -= 1), ErrorCode::InvalidUpdateVersion);
    assert_eq!(cluster.propose(&[2, 3], |p| p.partition_index = 1), ErrorCode::UnknownTopicOrPartition);
    assert_eq!(cluster.propose(&[2, 3], |p| p.new_isr_with_epochs[1].broker_epoch -= 1), ErrorCode::IneligibleReplica);
    assert_eq!(cluster.propose(&[2], |p| p.leader_recovery_state = RECOVERING), ErrorCode::InvalidRequest);
    for isr in [[2, 2], [2, 5]] {
        assert_eq!(cluster.propose(&isr, |_| {}), ErrorCode::InvalidRequest);
    }
    cluster.set_isr(&[2, 3]);
    cluster.set_isr(&[2, 3]);
    assert_eq!((leads(&cluster), cluster.partition().partition_epoch), ((2, 0, vec![2, 3], vec![]), 2));
}

#[test]
fn a_leader_may_step_down_in_favour_of_in_sync_followers() {
    let mut cluster = Cluster::replicated(features::fresh());
    cluster.set_isr(&[2, 3]);
    assert_eq!(cluster.propose(&[3], |_| {}), ErrorCode::InvalidRequest);
    assert_eq!(cluster.propose(&[3, 4], |_| {}), ErrorCode::InvalidRequest);
    cluster.set_isr(&[2, 3, 4]);
    assert_eq!(cluster.propose(&[3, 4], |_| {}), ErrorCode::NewLeaderElected);
    assert_eq!(leads(&cluster), (3, 1, vec![3, 4], vec![]));
}

#[test]
fn an_eligible_replica_leads_in_place_of_one_that_stopped_uncleanly() {
    let mut cluster = Cluster::replicated(features::fresh_cluster());
    cluster.kill(&[4, 3, 2]);
    assert_eq!(leads(&cluster), (NO_LEADER, 1, vec![], vec![2, 3]));
    cluster.join(registration(2, 2));
    cluster.heartbeats(&[4]);
    assert_eq!(leads(&cluster), (NO_LEADER, 1, vec![], vec![3]));
    cluster.join(registration(3, 2).with_previous_broker_epoch(cluster.epoch(3)));
    assert_eq!((leads(&cluster), cluster.partition().leader_recovery_state), ((3, 2, vec![3], vec![]), RECOVERED));
}

/// All replicas have restarted uncleanly. 4 was the last leader, and 3 was eligible.
fn all_crashed() -> Cluster {
    let mut cluster = Cluster::replicated(features::fresh_cluster());
    cluster.kill(&[2, 3, 4]);
    (2..=4).for_each(|id| cluster.join(registration(id, 2)));
    assert_eq!((cluster.partition().leader, cluster.partition().last_known_elr), (NO_LEADER, vec![4, 3]));
    cluster
}

#[test]
fn the_longest_log_of_the_last_known_elr_is_elected() {
    for (ends, leader) in [([(2, 99), (3, 50), (4, 49)], 3), ([(2, 99), (3, 50), (4, 50)], 4)] {
        let mut cluster = all_crashed();
        cluster.ask(cluster.log_ends(&ends));
        assert_eq!((cluster.partition().isr, cluster.partition().leader_recovery_state), (vec![leader], RECOVERING));
        cluster.set_isr(&[leader]);
        assert_eq!(cluster.partition().leader_recovery_state, RECOVERED);
        assert_eq!(cluster.partition().last_known_elr, [7 - leader], "the new leader may crash again");
        cluster.set_isr(&[leader, 2]);
        assert!(cluster.partition().last_known_elr.is_empty());
    }
}

#[test]
fn an_unclean_recovery_needs_a_current_report_of_every_registered_candidate() {
    let mut cluster = all_crashed();
    let before_restart = cluster.log_ends(&[(3, 50), (4, 49)]);
    cluster.join(registration(3, 3));
    cluster.ask(before_restart);
    cluster.kill(&[3]);
    cluster.ask(cluster.log_ends(&[(4, 49)]));
    assert_eq!(cluster.partition().leader, NO_LEADER);
    cluster.ask(Request::UnregisterBroker(UnregisterBrokerRequest::default().with_broker_id(BrokerId(3))));
    cluster.ask(cluster.log_ends(&[(4, 49)]));
    assert_eq!(cluster.partition().leader, 4);
}

#[test]
fn a_last_leader_with_an_empty_disk_is_not_elected() {
    for (bootstrap, leader) in [(features::fresh_cluster(), 3), (features::fresh(), NO_LEADER)] {
        let mut cluster = Cluster::replicated(bootstrap);
        cluster.kill(&[2, 3, 4]);
        cluster.join(registration(2, 2));
        cluster.join(registration(3, 2));
        cluster.join(registration(4, 2).with_log_dirs(vec![Uuid::from_u128(900)]));
        assert_eq!(cluster.partition().leader, leader);
        if leader == NO_LEADER {
            assert_eq!((elect(&mut cluster, 1, "t", 0), cluster.partition().leader), (0, 2), "an unclean election");
        }
    }
}

#[test]
fn replicas_are_eligible_only_while_nothing_can_be_committed_without_them() {
    let mut cluster = Cluster::replicated(features::fresh_cluster());
    cluster.set_isr(&[2]);
    assert_eq!(cluster.partition().elr, [3, 4]);
    cluster.set_isr(&[2, 3]);
    assert!(cluster.partition().elr.is_empty());
    cluster.set_isr(&[2]);
    assert_eq!(cluster.partition().elr, [3]);
    cluster.alter(ResourceKind::TOPIC, "t", &[("min.insync.replicas", 0, Some("1"))]);
    assert!(cluster.partition().elr.is_empty());
}

#[test]
fn an_unclean_election_needs_a_request_or_the_topics_setting() {
    for on_request in [true, false] {
        let mut cluster = Cluster::replicated(features::fresh());
        cluster.set_isr(&[2]);
        cluster.kill(&[2]);
        assert_eq!(leads(&cluster), (NO_LEADER, 1, vec![2], vec![]));
        if on_request {
            assert_eq!(elect(&mut cluster, 1, "t", 0), 0);
        } else {
            cluster.alter(ResourceKind::TOPIC, "t", &[("unclean.leader.election.enable", 0, Some("true"))]);
            cluster.now = 299_000;
            cluster.heartbeats(&[3, 4, 5]);
            cluster.run_timers(300_000);
        }
        assert_eq!((leads(&cluster), cluster.partition().leader_recovery_state), ((3, 2, vec![3], vec![]), RECOVERING));
    }
}

#[test]
fn the_preferred_leader_is_restored_periodically() {
    let mut cluster = Cluster::replicated(features::fresh());
    cluster.kill(&[2]);
    cluster.now = 299_000;
    cluster.heartbeats(&[2, 3, 4, 5]);
    cluster.set_isr(&[3, 4, 2]);
    cluster.run_timers(299_999);
    assert_eq!(cluster.partition().leader, 3);
    cluster.run_timers(300_000);
    assert_eq!(cluster.partition().leader, 2);
}

#[test]
fn a_reassignment_completes_when_its_replicas_are_in_sync() {
    let mut cluster = Cluster::replicated(features::fresh());
    assert_eq!(reassign(&mut cluster, "t", 0, Some(&[5, 3, 4])).0, 0);
    assert_eq!(cluster.partition().replicas, [5, 3, 4, 2]);
    assert_eq!(cluster.propose(&[2, 3, 4, 5], |_| {}), ErrorCode::NewLeaderElected);
    assert_eq!(leads(&cluster), (5, 1, vec![3, 4, 5], vec![]));
    assert_eq!(cluster.partition().directories, [54, 52, 53].map(Uuid::from_u128));
    reassign(&mut cluster, "t", 0, Some(&[5]));
    assert_eq!((leads(&cluster), cluster.partition().replicas), ((5, 2, vec![5], vec![]), vec![5]));
}

#[test]
fn a_redirected_reassignment_is_cancelled_to_the_original_replicas_unless_records_would_be_lost() {
    let mut cluster = Cluster::replicated(features::fresh());
    reassign(&mut cluster, "t", 0, Some(&[2]));
    reassign(&mut cluster, "t", 0, Some(&[3, 4]));
    cluster.set_isr(&[2, 3]);
    reassign(&mut cluster, "t", 0, Some(&[5]));
    cluster.kill(&[2]);
    assert_eq!(reassign(&mut cluster, "t", 0, None).0, ErrorCode::InvalidReplicaAssignment.code());
    cluster.heartbeats(&[2]);
    cluster.set_isr(&[3, 2]);
    assert_eq!(reassign(&mut cluster, "t", 0, None).0, 0);
    let partition = cluster.partition();
    assert_eq!((partition.is_reassigning(), partition.leader, partition.replicas), (false, 2, vec![2]));
}

#[test]
fn a_cancellation_keeps_an_added_replica_that_the_minimum_isr_needs() {
    let mut cluster = Cluster::replicated(features::fresh_cluster());
    reassign(&mut cluster, "t", 0, Some(&[3, 5]));
    cluster.set_isr(&[2, 5]);
    assert_eq!(reassign(&mut cluster, "t", 0, None).0, 0);
    assert_eq!((cluster.partition().isr, cluster.partition().removing_replicas), (vec![2, 5], vec![5]));
    cluster.set_isr(&[2, 5, 3, 4]);
    assert_eq!(cluster.partition().replicas, [3, 2, 4]);
}

#[test]
fn a_reassignment_waits_for_a_dead_replica_only_if_it_is_added_or_the_replicas_get_fewer() {
    // Broker 4 is dead, and 5 catches up if it is wanted.
    let cases: [(&[i32], bool); 6] = [
        (&[2, 3, 5], true),
        (&[2, 4, 5], true),
        (&[2, 3, 4, 5], true),
        (&[2, 3], true),
        (&[2, 4], false),
        (&[4, 5], false),
    ];
    for (wanted, completes) in cases {
        let mut cluster = Cluster::replicated(features::fresh_cluster());
        cluster.kill(&[4]);
        assert_eq!(reassign(&mut cluster, "t", 0, Some(wanted)).0, 0);
        if wanted.contains(&5) {
            assert!(cluster.partition().is_reassigning());
            cluster.set_isr(&[2, 3, 5]);
        }
        let partition = cluster.partition();
        assert_eq!((partition.is_reassigning(), partition.replicas == wanted), (!completes, completes), "{wanted:?}");
    }
}

#[test]
fn a_cancellation_does_not_wait_for_a_dead_replica_beyond_the_minimum_isr() {
    let mut cluster = Cluster::replicated(features::fresh_cluster());
    cluster.kill(&[4]);
    reassign(&mut cluster, "t", 0, Some(&[3, 5]));
    cluster.set_isr(&[2, 5]);
    assert_eq!(reassign(&mut cluster, "t", 0, None).0, 0);
    assert!(cluster.partition().is_reassigning());
    cluster.set_isr(&[2, 5, 3]);
    assert_eq!((cluster.partition().is_reassigning(), cluster.partition().isr), (false, vec![2, 3]));
}

#[test]
fn a_feature_level_needs_the_support_of_the_voters_and_not_of_removed_controllers() {
    let mut cluster = Cluster::up();
    cluster.replicated.latest_mut().set_controller_id(Some(1));
    let without_features = andiron_protocol::messages::ControllerRegistrationRequest::default().with_controller_id(7);
    cluster.ask(Request::RegisterController(without_features));
    let mut upgrade = |voters: &[i32]| {
        cluster.replicated.latest_mut().set_voters(voters.to_vec());
        let update = FeatureUpdateKey::default().with_feature(text(features::ELR_VERSION)).with_max_version_level(1);
        let request = UpdateFeaturesRequest::default().with_feature_updates(vec![update]);
        let Response::UpdateFeatures(response) = cluster.ask(Request::UpdateFeatures(request)) else { panic!() };
        response.error_message.unwrap_or_default()
    };
    assert!(upgrade(&[1, 7]).ends_with("Controller 7 does not support this feature."));
    assert!(upgrade(&[1, 8]).ends_with("controller 8 has not registered, and may not support this feature"));
    assert!(upgrade(&[1]).is_empty());
}

#[test]
fn a_failed_directory_moves_only_its_own_partitions() {
    let mut cluster = Cluster::up();
    let directories = [200, 201].map(Uuid::from_u128);
    cluster.join(registration(2, 1).with_log_dirs(directories.to_vec()));
    let id = cluster.create(vec![assigned("t", &[(0, &[2, 1]), (1, &[2, 1])])]).topics[0].topic_id;
    let assignments = (0..).zip(directories).map(|(index, directory)| {
        let partition = assign::PartitionData::default().with_partition_index(index);
        let topic = assign::TopicData::default().with_topic_id(id).with_partitions(vec![partition]);
        assign::DirectoryData::default().with_id(directory).with_topics(vec![topic])
    });
    let request =
        AssignReplicasToDirsRequest::default().with_broker_id(BrokerId(2)).with_broker_epoch(cluster.epoch(2));
    cluster.ask(Request::AssignReplicasToDirs(request.with_directories(assignments.collect())));
    for (failed, leaders, live) in [(1, [1, 2], vec![1, 2]), (2, [1, 1], vec![1])] {
        let request = BrokerHeartbeatRequest::default().with_broker_id(BrokerId(2)).with_broker_epoch(cluster.epoch(2));
        cluster.ask(Request::Heartbeat(request.with_offline_log_dirs(directories[..failed].to_vec())));
        assert_eq!([0, 1].map(|index| cluster.image().partition("t", index).unwrap().leader), leaders);
        assert_eq!(cluster.live(), live);
    }
}

#[test]
fn a_delayed_report_of_lost_records_leaves_a_replica_that_has_caught_up_in_the_isr() {
    let mut cluster = Cluster::replicated(features::fresh_cluster());
    let epoch = cluster.partition().partition_epoch.to_be_bytes().to_vec();
    let partition = assign::PartitionData::default().with_unknown_tagged_field(PARTITION_EPOCH_TAG, epoch.into());
    let topic = assign::TopicData::default().with_topic_id(cluster.image().topic("t").unwrap().id);
    let lost = assign::DirectoryData::default().with_id(DATA_LOSS_DIRECTORY);
    let request = AssignReplicasToDirsRequest::default()
        .with_broker_id(BrokerId(3))
        .with_broker_epoch(cluster.epoch(3))
        .with_directories(vec![lost.with_topics(vec![topic.with_partitions(vec![partition])])]);
    cluster.ask(Request::AssignReplicasToDirs(request.clone()));
    assert_eq!(cluster.partition().isr, [2, 4]);
    assert_eq!(cluster.propose(&[2, 3, 4], |_| {}), ErrorCode::None);
    cluster.ask(Request::AssignReplicasToDirs(request));
    assert_eq!(cluster.partition().isr, [2, 3, 4]);
}

#[test]
fn a_feature_level_needs_the_support_of_every_broker() {
    let mut cluster = Cluster::up();
    let mut old = registration(2, 1);
    old.features.retain(|feature| feature.name.as_str() != features::ELR_VERSION);
    cluster.join(old);
    let update = FeatureUpdateKey::default().with_feature(text(features::ELR_VERSION)).with_max_version_level(1);
    let request = UpdateFeaturesRequest::default().with_feature_updates(vec![update]);
    let Response::UpdateFeatures(response) = cluster.ask(Request::UpdateFeatures(request)) else { panic!() };
    assert!(response.error_message.unwrap().ends_with("Broker 2 does not support this feature."));
}

#[test]
fn many_partitions_spread_evenly_over_racks_and_fail_over_with_two_events() {
    let mut cluster = Cluster::new(features::fresh_cluster());
    let rack = |id: i32| (id - 2) / 3;
    (2..11).for_each(|id| cluster.join(registration(id, 1).with_rack(Some(text(&rack(id).to_string())))));
    cluster.create(vec![topic("t", 9_999, 3)]);
    let before = cluster.image();
    let mut counts = BTreeMap::new();
    for partition in &before.topic("t").unwrap().partitions {
        assert_eq!(partition.replicas.iter().copied().map(rack).collect::<BTreeSet<_>>().len(), 3);
        partition.replicas.iter().enumerate().for_each(|role| *counts.entry(role).or_insert(0) += 1);
    }
    assert_eq!(counts.into_values().collect::<Vec<_>>(), [1_111; 27]);
    cluster.kill(&[2]);
    let after = cluster.image();
    let moved = after.topic("t").unwrap().partitions.iter().filter(|partition| partition.replicas[0] == 2);
    assert_eq!(moved.map(|partition| partition.leader).collect::<BTreeSet<_>>(), (5..11).collect());
    let expected = [
        MetadataEvent::BrokerChanged { broker: 2, epoch: cluster.epoch(2), event: BrokerEvent::Fenced },
        MetadataEvent::ManyLeadersOrIsrsChanged { partitions: 3_333, new_leaders: 1_111, leaderless: 0 },
    ];
    assert_eq!(after.events_since(&before), expected);
}

#[test]
fn small_topics_take_turns_on_the_active_brokers() {
    let mut cluster = Cluster::replicated(features::fresh());
    cluster.kill(&[3]);
    cluster.create(vec![topic("a", 1, 1), topic("b", 1, 1)]);
    cluster.create(vec![topic("c", 1, 4)]);
    let replicas = ["a", "b", "c"].map(|name| cluster.image().partition(name, 0).unwrap().replicas.clone());
    assert_eq!(replicas, [vec![4], vec![5], vec![2, 5, 4, 3]]);
}
