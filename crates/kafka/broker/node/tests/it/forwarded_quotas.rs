//! `controller_mutation_rate` for requests that a broker forwards to a separate controller.

use andiron_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use andiron_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use andiron_protocol::messages::create_topics_request::CreatableTopic;
use andiron_protocol::messages::{
    AlterClientQuotasRequest, CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest,
};

use crate::brokers::Brokers;
use crate::node::{name_of, text};

const EXISTING: [&str; 2] = ["orders", "payments"];

/// A single partition exceeds the quota.
fn with_quota() -> Brokers {
    let mut brokers = Brokers::new("");
    for topic in EXISTING {
        brokers.create(topic, &[1], &[]);
    }
    let any_user = EntityData::default().with_entity_type(text("user")).with_entity_name(None);
    let limit = OpData::default().with_key(text("controller_mutation_rate")).with_value(0.01);
    let entry = EntryData::default().with_entity(vec![any_user]).with_ops(vec![limit]);
    brokers.ask(1, 1, &AlterClientQuotasRequest::default().with_entries(vec![entry]));
    brokers
}

#[test]
fn an_old_client_is_throttled_and_not_refused() {
    let topic =
        |name| CreatableTopic::default().with_name(name_of(name)).with_num_partitions(1).with_replication_factor(1);
    let request = CreateTopicsRequest::default().with_topics(vec![topic("one"), topic("two")]);
    let created = with_quota().ask(1, 5, &request);
    assert_eq!(created.topics.iter().map(|topic| topic.error_code).collect::<Vec<_>>(), [0, 0]);
    assert!(created.throttle_time_ms > 0);

    let topic = |name| CreatePartitionsTopic::default().with_name(name_of(name)).with_count(2).with_assignments(None);
    let grown = with_quota().ask(1, 2, &CreatePartitionsRequest::default().with_topics(EXISTING.map(topic).into()));
    assert_eq!(grown.results.iter().map(|topic| topic.error_code).collect::<Vec<_>>(), [0, 0]);

    let deleted =
        with_quota().ask(1, 4, &DeleteTopicsRequest::default().with_topic_names(EXISTING.map(name_of).into()));
    assert_eq!(deleted.responses.iter().map(|topic| topic.error_code).collect::<Vec<_>>(), [0, 0]);
}
