//! Rounds of the balancer, on brokers 2 to 5 with the partition `t-0` on 2, 3 and 4.

use andiron_protocol::messages::alter_configs_request::{AlterConfigsResource, AlterableConfig};

use super::operators::reassign;
use super::*;
use crate::balance::settings::{self, DRAINED, ENABLE, NEW_REPLICAS, OWN_RATE, RUN, STATUS, Settings};
use crate::balance::{self, Peaks, Usage};

const RATE: &str = "follower.replication.throttled.rate";
const REPLICAS: &str = "follower.replication.throttled.replicas";

impl Cluster {
    fn draining(broker: &str) -> Self {
        let mut cluster = Cluster::replicated(features::fresh_cluster());
        cluster.set_default(DRAINED, broker);
        cluster.set_default(RUN, "drain");
        cluster
    }

    fn set_default(&mut self, key: &str, value: &str) {
        assert_eq!(self.alter(ResourceKind::BROKER, "", &[(key, 0, Some(value))]).0, 0);
    }

    fn default_of(&self, key: &str) -> String {
        self.image().config(&settings::cluster(), key).unwrap_or_default().to_owned()
    }

    fn throttles(&self) -> [String; 2] {
        let topic = Resource::new(ResourceKind::TOPIC, "t");
        [self.default_of(RATE), self.image().config(&topic, REPLICAS).unwrap_or_default().to_owned()]
    }

    fn next_round(&self) -> Request {
        let image = self.image();
        let config = BrokerConfig::without_file();
        let settings = Settings::read(&Effective::new(&config, &image));
        let plan = balance::next_moves(&image, &config, &settings, &Usage::default(), &mut Peaks::default(), 0);
        Request::Balance(Box::new(Round { settings, plan: Some(Ok(plan)) }))
    }

    /// Returns the number of its records.
    fn balance(&mut self) -> usize {
        let before = self.log.len();
        self.ask(self.next_round());
        self.log.len() - before
    }
}

#[test]
fn a_move_is_throttled_until_it_ends_and_the_throttles_of_an_operator_stay() {
    for (before, during) in [
        (["", ""], ["52428800", "0:5"]),
        (["7", "0:3"], ["7", "0:3,0:5"]),
        (["7", "*"], ["7", "*"]),
        (["7", "0:5,0:3"], ["7", "0:5,0:3"]),
    ] {
        let mut cluster = Cluster::draining("3");
        if !before[0].is_empty() {
            cluster.set_default(RATE, before[0]);
            cluster.alter(ResourceKind::TOPIC, "t", &[(REPLICAS, 0, Some(before[1]))]);
        }
        cluster.balance();
        assert_eq!(cluster.throttles(), during);
        assert_eq!(cluster.balance(), 0);

        cluster.set_isr(&[2, 3, 4, 5]);
        cluster.balance();
        assert_eq!(cluster.partition().replicas, [2, 5, 4]);
        assert_eq!(cluster.throttles(), before);
        assert_eq!([RUN, NEW_REPLICAS, OWN_RATE, STATUS].map(|key| cluster.default_of(key)), ["", "", "", "done"]);
    }
}

#[test]
fn a_plan_is_dropped_if_the_cluster_has_changed_since() {
    let check = |change: fn(&mut Cluster), status: &str| {
        let mut cluster = Cluster::draining("2");
        let round = cluster.next_round();
        change(&mut cluster);
        let before = cluster.partition();
        cluster.ask(round);
        assert_eq!(cluster.partition(), before);
        assert_eq!(cluster.default_of(STATUS), status);
    };
    check(|cluster| cluster.kill(&[3]), "paused: broker 3 is down or shutting down");
    check(|cluster| cluster.set_isr(&[2, 3]), "paused: a replica of t-0 is not in sync");
    check(|cluster| drop(reassign(cluster, "t", 0, Some(&[2, 3, 5]))), "paused: an operator is reassigning t-0");
    check(|cluster| drop(reassign(cluster, "t", 0, Some(&[2, 3]))), "");
    check(|cluster| cluster.kill(&[5]), "");
    check(|cluster| cluster.set_default(DRAINED, ""), "moving");
}

#[test]
fn a_move_to_a_broker_that_dies_waits_until_that_is_drained_too() {
    let mut cluster = Cluster::draining("2");
    cluster.balance();
    cluster.kill(&[5]);
    cluster.balance();
    assert_eq!(cluster.default_of(STATUS), "paused: broker 5 is down or shutting down");

    cluster.set_default(DRAINED, "2,5");
    cluster.balance();
    cluster.balance();
    assert_eq!(cluster.partition().replicas, [3, 4, 2]);
    assert_eq!(cluster.throttles(), ["", ""]);
    assert_eq!(cluster.default_of(STATUS), "t-0 has more replicas than there are brokers left to take them");
}

#[test]
fn a_rate_in_the_file_holds_before_that_of_the_balancer_alone() {
    let (config, _) = BrokerConfig::new(None, vec![(RATE.to_owned(), "7".to_owned())]).unwrap();
    let mut cluster = Cluster::draining("3");
    cluster.balance();
    assert_eq!(settings::throttled_rate(&config, &cluster.image(), RATE).unwrap(), "7");
    assert_eq!(settings::throttled_rate(&BrokerConfig::without_file(), &cluster.image(), RATE).unwrap(), "52428800");
    cluster.set_default(RATE, "9");
    assert_eq!(settings::throttled_rate(&config, &cluster.image(), RATE).unwrap(), "9");
}

#[test]
fn a_run_outlasts_the_replacement_of_all_dynamic_configs() {
    let mut cluster = Cluster::draining("3");
    cluster.balance();
    let needed = AlterableConfig::default().with_name(text("min.insync.replicas")).with_value(Some(text("1")));
    let all = AlterConfigsResource::default().with_resource_type(ResourceKind::BROKER.0).with_configs(vec![needed]);
    cluster.ask(Request::AlterConfigs(AlterConfigsRequest::default().with_resources(vec![all])));
    assert_eq!(cluster.default_of(RATE), "");
    cluster.balance();
    assert_eq!(cluster.throttles(), ["52428800", "0:5"]);
    assert_eq!([RUN, DRAINED].map(|key| cluster.default_of(key)), ["drain", "3"]);
}

#[test]
fn a_drain_does_not_cancel_a_move_that_an_operator_has_changed() {
    let mut cluster = Cluster::draining("2");
    cluster.balance();
    cluster.join(registration(6, 1));
    reassign(&mut cluster, "t", 0, Some(&[5, 6, 3, 4]));
    cluster.set_default(DRAINED, "2,5");
    cluster.balance();
    assert_eq!(cluster.partition().adding_replicas, [5, 6]);
    assert_eq!(cluster.default_of(STATUS), "paused: an operator is reassigning t-0");
}

#[test]
fn a_drain_waits_for_brokers_without_a_rack_and_for_the_last_one_of_a_rack() {
    let mut cluster = Cluster::draining("6");
    for (id, rack) in [(6, Some("a")), (7, Some("a")), (8, None)] {
        cluster.join(registration(id, 1).with_rack(rack.map(text)));
    }
    cluster.create(vec![assigned("u", &[(0, &[6, 2])])]);
    cluster.balance();
    assert_eq!(cluster.default_of(STATUS), "paused: broker 8 has no broker.rack, but others have");
    cluster.kill(&[7]);
    cluster.balance();
    assert_eq!(cluster.default_of(STATUS), "paused: broker 7 is down or shutting down");
}

#[test]
fn a_run_for_more_replicas_raises_the_minimum_of_internal_topics_and_says_what_it_has_missed() {
    let mut cluster = Cluster::replicated(features::fresh_cluster());
    let state = Resource::new(ResourceKind::TOPIC, "__transaction_state");
    let grown = assigned(&state.name, &[(0, &[3, 2, 4])]);
    cluster.create(vec![with_configs(grown, &[("min.insync.replicas", Some("1"))])]);
    cluster.kill(&[5]);
    for (factor, status) in
        [("3", "done"), ("4", "too few brokers take replicas, so __transaction_state has fewer than 4")]
    {
        cluster.set_default(settings::DEFAULT_FACTOR, factor);
        cluster.set_default(RUN, "replicate");
        cluster.balance();
        assert_eq!(cluster.default_of(STATUS), status);
        assert_eq!(cluster.image().config(&state, "min.insync.replicas"), Some("2"));
    }
}

#[test]
fn only_a_balancer_that_is_on_grows_internal_topics_and_moves_others() {
    let mut cluster = Cluster::replicated(features::fresh_cluster());
    let crowded = |name| assigned(name, &[(0, &[2]), (1, &[2]), (2, &[2])]);
    let strict = with_configs(crowded("strict"), &[("min.insync.replicas", Some("2"))]);
    cluster.create(vec![assigned("_schemas", &[(0, &[2])]), crowded("excluded"), crowded("free"), strict]);
    cluster.set_default("andiron.balancer.excluded.topics", "excluded");
    assert_eq!(cluster.balance(), 0);

    cluster.set_default(ENABLE, "true");
    cluster.balance();
    let moves = cluster.default_of(NEW_REPLICAS);
    let schemas = cluster.image().partition("_schemas", 0).unwrap().clone();
    assert_eq!(schemas.replicas.len() - schemas.removing_replicas.len(), 3);
    assert!(moves.contains("free") && !moves.contains("excluded") && !moves.contains("strict"), "{moves}");

    cluster.set_default(ENABLE, "false");
    cluster.balance();
    assert_eq!([RUN, NEW_REPLICAS].map(|key| cluster.default_of(key)), ["", moves.as_str()]);
}

#[test]
fn a_new_topic_avoids_drained_brokers_and_those_that_register_as_cordoned() {
    let mut cluster = Cluster::draining("2");
    let tags = [(CORDONED_TAG, bytes::Bytes::new())].into();
    cluster.ask(Request::RegisterBroker(registration(6, 1).with_unknown_tagged_fields(tags)));
    let created = cluster.create(vec![topic("four", 1, 4), topic("three", 1, 3)]).topics;
    assert_eq!([created[0].error_code, created[1].error_code], [ErrorCode::InvalidReplicationFactor.code(), 0]);
}

#[test]
fn only_the_balancer_moves_a_partition_that_stays_on_a_cordoned_broker() {
    let mut cluster = Cluster::draining("3");
    let broker = cluster.image().broker(2).unwrap().clone();
    let heartbeat = BrokerHeartbeatRequest::default()
        .with_broker_id(BrokerId(2))
        .with_broker_epoch(broker.epoch)
        .with_current_metadata_offset(cluster.log.len() as i64 - 1)
        .with_cordoned_log_dirs(Some(broker.log_dirs.clone()));
    cluster.ask(Request::Heartbeat(heartbeat));

    let message = "The manual partition assignment includes broker 2, but all its log directories are cordoned.";
    let refusal = (ErrorCode::InvalidReplicaAssignment.code(), message.to_owned());
    assert_eq!(reassign(&mut cluster, "t", 0, Some(&[2, 5, 4])), refusal);
    let created = cluster.create(vec![assigned("manual", &[(0, &[2])])]).topics;
    assert_eq!(created[0].error_message.as_deref(), Some(message));

    cluster.balance();
    cluster.set_isr(&[2, 3, 4, 5]);
    assert_eq!(cluster.partition().replicas, [2, 5, 4]);
}

#[test]
fn invalid_settings_are_refused() {
    let mut cluster = Cluster::up();
    for (broker, key, value) in [
        ("1", ENABLE, "true"),
        ("", ENABLE, "yes"),
        ("", DRAINED, "a"),
        ("", RUN, "now"),
        ("", settings::EXCLUDED, "a.*"),
    ] {
        let (code, message) = cluster.alter(ResourceKind::BROKER, broker, &[(key, 0, Some(value))]);
        assert!(code == ErrorCode::InvalidRequest.code() && message.contains(key), "{message}");
    }
    for (key, value) in [(RUN, "balance"), (settings::EXCLUDED, "a.*")] {
        assert!(BrokerConfig::new(None, vec![(key.to_owned(), value.to_owned())]).is_err());
    }
}
