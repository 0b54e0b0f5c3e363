//! Nodes whose peers have only the versions of Apache Kafka 4.0.

use andiron_protocol::ErrorCode;
use andiron_protocol::messages::{AlterPartitionReassignmentsRequest, ApiKey};

use crate::brokers::Brokers;

#[test]
fn brokers_follow_a_controller_that_comes_back_with_an_older_fetch() {
    let mut brokers = Brokers::new("");
    brokers.newest_version = Some((ApiKey::Fetch, 17));
    brokers.create("orders", &[1, 2, 3], &[]);
    brokers.until(|brokers| brokers.nodes.values().all(|node| node.image().topic("orders").is_some()));
}

#[test]
fn a_forwarded_request_has_the_controllers_version_unless_that_would_change_its_meaning() {
    let mut brokers = Brokers::new("");
    brokers.newest_version = Some((ApiKey::AlterPartitionReassignments, 0));
    brokers.kill(1);
    brokers.start(1);

    let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![Default::default()]);
    assert_eq!(brokers.ask(1, 1, &request).error_code, 0);
    let refused = brokers.ask(1, 1, &request.with_allow_replication_factor_change(false));
    assert_eq!(refused.error_code, ErrorCode::UnsupportedVersion.code());
}
