//! Every request can be encoded in a version that Kafka 2.4 supports. One that cannot would be retried for a minute,
//! like one on a lost connection.

use andiron_client::admin::{ConfigKind, ConfigResource, Election, NewPartitions, NewTopic, TransactionFilter};
use andiron_client::{AdminError, TopicPartition};
use andiron_protocol::messages::{ApiKey, RequestKind};

use crate::broker::{Broker, Reply};

/// The newest versions of Kafka 2.4.1, by API number.
const KAFKA_2_4: [(i16, i16); 43] = [
    (0, 8),
    (1, 11),
    (2, 5),
    (3, 9),
    (8, 8),
    (9, 6),
    (10, 3),
    (11, 6),
    (12, 4),
    (13, 4),
    (14, 4),
    (15, 5),
    (16, 3),
    (17, 1),
    (18, 3),
    (19, 5),
    (20, 4),
    (21, 1),
    (22, 2),
    (23, 3),
    (24, 1),
    (25, 1),
    (26, 1),
    (27, 0),
    (28, 2),
    (29, 1),
    (30, 1),
    (31, 1),
    (32, 2),
    (33, 1),
    (34, 1),
    (35, 1),
    (36, 1),
    (37, 1),
    (38, 2),
    (39, 1),
    (40, 1),
    (41, 1),
    (42, 2),
    (43, 2),
    (44, 1),
    (45, 0),
    (46, 0),
];

fn check<T>(call: &str, outcome: Result<T, AdminError>) {
    if let Err(error) = outcome {
        assert!(!error.to_string().contains("cannot be written"), "{call}: {error}");
    }
}

#[tokio::test(start_paused = true)]
async fn requests_can_be_written_for_kafka_2_4() {
    // Every request but those for metadata and the coordinator loses its connection, which ends its call.
    let broker = Broker::new(1, |_, call| match &call.request {
        RequestKind::ApiVersions(_) | RequestKind::Metadata(_) | RequestKind::FindCoordinator(_) => None,
        _ => Some(Reply::Lost),
    });
    broker.with(|cluster| cluster.versions = KAFKA_2_4.into_iter().collect());
    let admin = broker.client(&[("default.api.timeout.ms", "1000")]).admin();
    let (group, at) = (["g".to_owned()], TopicPartition::new("t", 0));
    let partitions = std::slice::from_ref(&at);
    let topic = NewTopic { name: "new".to_owned(), partitions: Some(1), ..NewTopic::default() };
    let resource = ConfigResource { kind: ConfigKind::Topic, name: "t".to_owned() };
    check("create_topics", admin.create_topics(&[topic], false).await);
    check("delete_topics", admin.delete_topics(&["t".to_owned()]).await);
    let more = NewPartitions { topic: "t".to_owned(), count: 2, assignments: None };
    check("create_partitions", admin.create_partitions(&[more]).await);
    check("list_topics", admin.list_topics().await);
    check("describe_topics", admin.describe_topics(&["t".to_owned()], 100).await);
    check("describe_cluster", admin.describe_cluster(false).await);
    check("broker_versions", admin.broker_versions().await);
    check("describe_configs", admin.describe_configs(std::slice::from_ref(&resource), true).await);
    check("alter_configs", admin.alter_configs(&resource, &[("retention.ms".to_owned(), Some("1".to_owned()))]).await);
    check("elect_leaders", admin.elect_leaders(Election::Unclean, Some(partitions)).await);
    check("alter_reassignments", admin.alter_partition_reassignments(&[(at.clone(), None)], true).await);
    check("list_reassignments", admin.list_partition_reassignments(Some(partitions)).await);
    check("describe_log_dirs", admin.describe_log_dirs(1).await);
    check("alter_replica_log_dirs", admin.alter_replica_log_dirs(1, &[(at.clone(), "/d".to_owned())]).await);
    check("delete_records", admin.delete_records(&[(at.clone(), 1)]).await);
    check("list_groups", admin.list_groups(&[], &[]).await);
    check("describe_groups", admin.describe_groups(&group).await);
    check("group_offsets", admin.group_offsets("g").await);
    check("alter_group_offsets", admin.alter_group_offsets("g", &[(at.clone(), 1)]).await);
    check("delete_group", admin.delete_group("g").await);
    check("delete_group_offsets", admin.delete_group_offsets("g", partitions).await);
    check("list_transactions", admin.list_transactions(&TransactionFilter::default()).await);
    assert!(broker.count(ApiKey::CreateTopics) > 0);
}
