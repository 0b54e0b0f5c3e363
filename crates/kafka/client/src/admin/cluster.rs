//! Describes the cluster's nodes and partition reassignments.

use andiron_protocol::messages::list_partition_reassignments_request::ListPartitionReassignmentsTopics;
use andiron_protocol::messages::{
    DescribeClusterRequest, ListPartitionReassignmentsRequest, MetadataRequest, TopicName,
};
use futures::future::BoxFuture;

use super::Admin;
use super::routing::{Retry, call_any_broker, call_controller, refuse, text};
use crate::cluster::{BrokerInfo, TopicPartition};
use crate::error::AdminError;
use crate::metadata::broker_info;
use crate::transport::Address;

/// The result of DescribeCluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterDescription {
    /// Its id.
    pub cluster_id: String,
    /// The controller as clients see it, -1 if unknown.
    pub controller: i32,
    /// Its brokers, sorted by node id, and whether each is fenced.
    pub brokers: Vec<(BrokerInfo, bool)>,
}

/// A reassignment in progress.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reassignment {
    /// The partition.
    pub partition: TopicPartition,
    /// All replicas, old and new.
    pub replicas: Vec<i32>,
    /// The replicas that are being added.
    pub adding: Vec<i32>,
    /// The replicas that are being removed.
    pub removing: Vec<i32>,
}

/// A Metadata request for the brokers only.
fn no_topics() -> MetadataRequest {
    MetadataRequest::default().with_topics(Some(Vec::new())).with_allow_auto_topic_creation(false)
}

impl Admin {
    /// The cluster's id and brokers, with or without the fenced ones.
    pub async fn describe_cluster(&self, include_fenced: bool) -> Result<ClusterDescription, AdminError> {
        self.describe_nodes(false, include_fenced).await
    }

    /// Describes the brokers or the controllers; the latter needs a controller listener.
    pub async fn describe_nodes(
        &self,
        controllers: bool,
        include_fenced: bool,
    ) -> Result<ClusterDescription, AdminError> {
        const ENDPOINTS_VERSION: i16 = 1;
        const FENCED_VERSION: i16 = 2;
        const CONTROLLERS: i8 = 2;
        let response = call_any_broker(&self.client, "listNodes", Retry::Always, |version| {
            let mut request = DescribeClusterRequest::default();
            if version >= ENDPOINTS_VERSION && controllers {
                request = request.with_endpoint_type(CONTROLLERS);
            }
            if version >= FENCED_VERSION { request.with_include_fenced_brokers(include_fenced) } else { request }
        })
        .await;

        let response = match response {
            // Before Kafka 2.8 only Metadata describes the brokers.
            Err(AdminError::Unsupported { .. }) if !controllers => return self.describe_by_metadata().await,
            response => response?,
        };
        refuse(response.error_code, response.error_message)?;
        let broker = |b: andiron_protocol::messages::describe_cluster_response::DescribeClusterBroker| {
            let address = Address { host: b.host.to_string(), port: u16::try_from(b.port).unwrap_or(0) };
            (BrokerInfo { id: b.broker_id.0, address, rack: b.rack.map(|rack| rack.to_string()) }, b.is_fenced)
        };
        let mut brokers: Vec<(BrokerInfo, bool)> = response.brokers.into_iter().map(broker).collect();
        brokers.sort_by_key(|(broker, _)| broker.id);
        Ok(ClusterDescription {
            cluster_id: response.cluster_id.to_string(),
            controller: response.controller_id.0,
            brokers,
        })
    }

    async fn describe_by_metadata(&self) -> Result<ClusterDescription, AdminError> {
        let response = call_any_broker(&self.client, "listNodes", Retry::Always, |_| no_topics()).await?;
        let brokers = response.brokers.into_iter().map(|b| (broker_info(b), false));
        let mut brokers: Vec<(BrokerInfo, bool)> = brokers.collect();
        brokers.sort_by_key(|(broker, _)| broker.id);
        let cluster_id = response.cluster_id.map(|id| id.to_string()).unwrap_or_default();
        Ok(ClusterDescription { cluster_id, controller: response.controller_id.0, brokers })
    }

    /// The unfenced brokers, sorted by node id. `call` names the operation in errors.
    pub(super) fn brokers(&self, call: &'static str) -> BoxFuture<'_, Result<Vec<BrokerInfo>, AdminError>> {
        Box::pin(async move {
            let response = call_any_broker(&self.client, call, Retry::Always, |_| no_topics()).await;
            let response = match response {
                // A controller does not serve Metadata, but describes the controllers.
                Err(AdminError::Unsupported { .. }) => {
                    let controllers = self.describe_nodes(true, false).await?.brokers;
                    return Ok(controllers.into_iter().map(|(controller, _)| controller).collect());
                }
                response => response?,
            };
            let mut brokers: Vec<BrokerInfo> = response.brokers.into_iter().map(broker_info).collect();
            brokers.sort_by_key(|broker| broker.id);
            Ok(brokers)
        })
    }

    /// The address of a broker. `call` names the operation in errors.
    pub(super) async fn broker(&self, node: i32, call: &'static str) -> Result<Address, AdminError> {
        let brokers = self.brokers(call).await?;
        let found = brokers.into_iter().find(|broker| broker.id == node).map(|broker| broker.address);
        let missing = || AdminError::TimedOut {
            call,
            last: format!("no node {node}"),
            determinacy: crate::error::Determinacy::DidNotHappen,
        };
        found.ok_or_else(missing)
    }

    /// The reassignments in progress, of the given partitions or of all.
    pub async fn list_partition_reassignments(
        &self,
        partitions: Option<&[TopicPartition]>,
    ) -> Result<Vec<Reassignment>, AdminError> {
        let mut topics: Option<Vec<ListPartitionReassignmentsTopics>> = partitions.map(|_| Vec::new());
        for partition in partitions.unwrap_or_default() {
            let topics = topics.get_or_insert_default();
            match topics.iter_mut().find(|topic| topic.name.as_str() == &*partition.topic) {
                Some(topic) => topic.partition_indexes.push(partition.partition),
                None => topics.push(
                    ListPartitionReassignmentsTopics::default()
                        .with_name(TopicName(text(&partition.topic)))
                        .with_partition_indexes(vec![partition.partition]),
                ),
            }
        }

        let response = call_controller(
            &self.client,
            "listPartitionReassignments",
            Retry::Always,
            |_| {
                ListPartitionReassignmentsRequest::default()
                    .with_topics(topics.clone())
                    .with_timeout_ms(self.client.config().request_timeout_ms)
            },
            |response| [response.error_code],
        )
        .await?;

        refuse(response.error_code, response.error_message)?;
        let ids = |nodes: &[andiron_protocol::messages::BrokerId]| nodes.iter().map(|node| node.0).collect();
        let mut found = Vec::new();
        for topic in &response.topics {
            for partition in &topic.partitions {
                found.push(Reassignment {
                    partition: TopicPartition::new(topic.name.as_str(), partition.partition_index),
                    replicas: ids(&partition.replicas),
                    adding: ids(&partition.adding_replicas),
                    removing: ids(&partition.removing_replicas),
                });
            }
        }
        Ok(found)
    }
}
