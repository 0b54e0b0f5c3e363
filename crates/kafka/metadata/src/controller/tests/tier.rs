//! A controller that lacks the settings of the tier.

use andiron_protocol::topic::REMOTE_LOG_METADATA_TOPIC;
use andiron_replication::machine::Decision;

use super::*;
use crate::config::TOPIC_TIER_ENABLE as ENABLE;
use crate::records::ConfigRecord;

const SET: i8 = 0;
const DELETE: i8 = 1;

/// `orders` was tiered by another controller.
fn with_tiered_topic(other_topic: &str) -> Cluster {
    let mut cluster = Cluster::up();
    cluster.create(vec![topic("orders", 1, 1), topic(other_topic, 1, 1)]);
    let record = ConfigRecord {
        resource_type: ResourceKind::TOPIC.0,
        resource_name: "orders".into(),
        name: ENABLE.into(),
        value: Some("true".into()),
        tier_epoch: 0,
    };
    let decision = Decision { records: vec![record.into()], ..Decision::default() };
    cluster.replicated.carry_out(0, decision, |records| append(&mut cluster.log, records));
    cluster
}

#[test]
fn a_tier_that_may_have_copies_is_turned_off_only_with_their_deletion() {
    let mut cluster = with_tiered_topic(REMOTE_LOG_METADATA_TOPIC);
    let mut alter = |changes: &[_]| cluster.alter(ResourceKind::TOPIC, "orders", changes).0;
    assert_eq!(alter(&[(ENABLE, SET, Some("false"))]), ErrorCode::InvalidConfig.code());
    assert_eq!(alter(&[(ENABLE, DELETE, None)]), ErrorCode::InvalidConfig.code());
    assert_eq!(alter(&[("retention.ms", SET, Some("1000"))]), 0);
    assert_eq!(alter(&[(ENABLE, SET, Some("false")), ("remote.log.delete.on.disable", SET, Some("true"))]), 0);
}

#[test]
fn a_tier_that_no_broker_has_served_needs_no_deletion_to_be_turned_off() {
    let mut cluster = with_tiered_topic("other");
    assert_eq!(cluster.alter(ResourceKind::TOPIC, "orders", &[(ENABLE, SET, Some("false"))]).0, 0);
}
