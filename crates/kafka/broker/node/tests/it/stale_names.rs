//! Addresses that lead to another node than the one that is meant.

use andiron_broker::NodeStatus;
use andiron_protocol::messages::ApiKey;

use crate::brokers::Brokers;

#[test]
fn swapped_addresses_do_not_elect_the_shorter_log() {
    let leader = |brokers: &Brokers| brokers.nodes[&0].image().partition("orders", 0).unwrap().leader;
    let mut brokers = Brokers::new("");
    brokers.create("orders", &[1, 2], &[("min.insync.replicas", "2")]);
    brokers.kill(2);
    assert_eq!(brokers.produce(1, 1, 3), Ok(0));
    brokers.kill(1);

    brokers.misrouted = [(1, 2), (2, 1)].into();
    [1, 2].into_iter().for_each(|id| brokers.start(id));
    brokers.run_for(3_000);
    assert_eq!(leader(&brokers), -1);

    brokers.misrouted.clear();
    brokers.until(|brokers| leader(brokers) == 1);
}

#[test]
fn another_brokers_answer_does_not_count_for_a_probe() {
    let probes_within = |brokers: &mut Brokers, ms| {
        brokers.last_requests.borrow_mut().clear();
        brokers.run_for(ms);
        brokers.last_requests.borrow().contains_key(&(ApiKey::ApiVersions as i16))
    };
    let mut brokers = Brokers::new("");
    brokers.kill(1);
    brokers.misrouted = [(1, 2)].into();
    brokers.start(1);
    assert_eq!([1_000, 2_000].map(|ms| probes_within(&mut brokers, ms)), [true, true]);

    brokers.misrouted.clear();
    assert_eq!([4_000, 8_000].map(|ms| probes_within(&mut brokers, ms)), [true, false]);
}

#[test]
fn a_name_that_leads_to_another_cluster_ends_a_starting_node_only_if_it_stays() {
    let mut brokers = Brokers::new("controller.quorum.voters=0@controller.test:20000");
    brokers.cluster_id = "BAAAAAAAAAAAAAAAAAAAQQ";
    brokers.open(4);
    brokers.run_for(40_000);
    assert_eq!(brokers.nodes[&4].status(), NodeStatus::Starting);

    brokers.run_for(10_000);
    assert!(matches!(brokers.nodes[&4].status(), NodeStatus::Failed(reason) if reason.contains("another cluster")));
}
