//! Administrative calls in clusters with ZooKeeper and in those before Kafka 2.8.

use andiron_client::AdminError;
use andiron_client::admin::{Election, NewPartitions, NewTopic, TransactionFilter};
use andiron_protocol::ErrorCode;
use andiron_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use andiron_protocol::messages::create_topics_response::CreatableTopicResult;
use andiron_protocol::messages::delete_topics_response::DeletableTopicResult;
use andiron_protocol::messages::*;

use crate::broker::{Broker, Reply};

/// A cluster whose controller is node 2; node 1 returns NOT_CONTROLLER.
fn with_zookeeper() -> Broker {
    let broker = Broker::new(1, |cluster, call| {
        let code = if call.node == cluster.controller { ErrorCode::None } else { ErrorCode::NotController }.code();
        let name = || TopicName("new".to_owned().into());
        let reply: Reply = match &call.request {
            RequestKind::CreateTopics(_) => {
                let topic = CreatableTopicResult::default().with_name(name()).with_error_code(code);
                CreateTopicsResponse::default().with_topics(vec![topic]).into()
            }
            RequestKind::DeleteTopics(_) => {
                let topic = DeletableTopicResult::default().with_name(Some(name())).with_error_code(code);
                DeleteTopicsResponse::default().with_responses(vec![topic]).into()
            }
            RequestKind::CreatePartitions(_) => {
                let topic = CreatePartitionsTopicResult::default().with_name(name()).with_error_code(code);
                CreatePartitionsResponse::default().with_results(vec![topic]).into()
            }
            RequestKind::ElectLeaders(_) => {
                let partition = elect_leaders_response::PartitionResult::default().with_error_code(code);
                let topic =
                    elect_leaders_response::ReplicaElectionResult::default().with_partition_result(vec![partition]);
                ElectLeadersResponse::default().with_replica_election_results(vec![topic]).into()
            }
            RequestKind::AlterPartitionReassignments(_) => {
                AlterPartitionReassignmentsResponse::default().with_error_code(code).into()
            }
            RequestKind::ListPartitionReassignments(_) => {
                ListPartitionReassignmentsResponse::default().with_error_code(code).into()
            }
            _ => return None,
        };
        Some(reply)
    });
    broker.with(|cluster| cluster.controller = 2);
    broker
}

#[tokio::test(start_paused = true)]
async fn not_controller_redirects_to_the_controller() {
    let broker = with_zookeeper();
    let admin = broker.client(&[]).admin();
    let new = NewTopic { name: "new".to_owned(), partitions: Some(1), ..NewTopic::default() };
    assert_eq!(admin.create_topics(&[new], false).await.unwrap()[0].result, Ok(()));
    assert_eq!(admin.delete_topics(&["new".to_owned()]).await.unwrap()[0].result, Ok(()));
    let more = NewPartitions { topic: "new".to_owned(), count: 3, assignments: None };
    assert_eq!(admin.create_partitions(&[more]).await.unwrap()[0].result, Ok(()));
    assert_eq!(admin.elect_leaders(Election::Preferred, None).await.unwrap()[0].result, Ok(()));
    admin.alter_partition_reassignments(&[], true).await.unwrap();
    assert!(admin.list_partition_reassignments(None).await.unwrap().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_cluster_before_kafka_2_8_is_described_by_its_metadata() {
    let broker = Broker::plain(1);
    broker.with(|cluster| cluster.versions.remove(&(ApiKey::DescribeCluster as i16)));
    let described = broker.client(&[]).admin().describe_cluster(false).await.unwrap();
    assert_eq!((described.cluster_id.as_str(), described.controller), ("cluster", 1));
    assert_eq!(described.brokers.iter().map(|(broker, _)| broker.id).collect::<Vec<_>>(), [1, 2]);
}

#[tokio::test(start_paused = true)]
async fn groups_without_a_type_are_classic() {
    let broker = Broker::new(1, |_, call| {
        let groups = vec![list_groups_response::ListedGroup::default(); usize::from(call.node == 1)];
        matches!(call.request, RequestKind::ListGroups(_))
            .then(|| ListGroupsResponse::default().with_groups(groups).into())
    });
    broker.with(|cluster| cluster.versions.insert(ApiKey::ListGroups as i16, 4));
    let admin = broker.client(&[]).admin();
    assert_eq!(admin.list_groups(&[], &["Classic".to_owned()]).await.unwrap().len(), 1);
    assert!(admin.list_groups(&[], &["Consumer".to_owned()]).await.unwrap().is_empty());
}

#[tokio::test(start_paused = true)]
async fn an_option_that_the_broker_lacks_is_refused() {
    let broker = Broker::plain(1);
    for key in [ApiKey::ListGroups, ApiKey::AlterPartitionReassignments, ApiKey::ListTransactions] {
        broker.with(|cluster| cluster.versions.insert(key as i16, 0));
    }
    let admin = broker.client(&[]).admin();
    let by_duration = TransactionFilter { duration_ms: Some(1), ..TransactionFilter::default() };
    for error in [
        admin.list_groups(&["Stable".to_owned()], &[]).await.err(),
        admin.alter_partition_reassignments(&[], false).await.err(),
        admin.list_transactions(&by_duration).await.err(),
    ] {
        assert!(matches!(error, Some(AdminError::Unsupported { .. })), "{error:?}");
    }
}
