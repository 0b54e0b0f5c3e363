//! Calls about single nodes: API versions, features, log directories, unregistration.

use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::update_features_request::FeatureUpdateKey;
use andiron_protocol::messages::{
    ApiVersionsRequest, ApiVersionsResponse, BrokerId, DescribeLogDirsRequest, UnregisterBrokerRequest,
    UnregisterControllerRequest, UpdateFeaturesRequest,
};

use super::routing::{Retry, call_any_broker, call_controller, call_node, error_message, refuse, result_of, text};
use super::{Admin, Outcome, Refusal};
use crate::cluster::{BrokerInfo, TopicPartition};
use crate::error::AdminError;
use crate::wire::error_code;
use andiron_protocol::error::ErrorCode;

/// The API versions and features of a node.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct NodeVersions {
    /// (API by Kafka's number, oldest version, newest version) of each.
    pub apis: Vec<(i16, i16, i16)>,
    /// (feature, minimum level, maximum level) that the node supports.
    pub supported: Vec<(String, i16, i16)>,
    /// (feature, level) of the finalized features.
    pub finalized: Vec<(String, i16)>,
    /// The epoch of the finalized features, an offset of the metadata log; -1 if there are none.
    pub finalized_epoch: i64,
}

/// A replica in a log directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicaInfo {
    /// The partition.
    pub partition: TopicPartition,
    /// Its bytes on disk.
    pub size: i64,
    /// How far it is behind the high watermark, or behind the replica that it will replace.
    pub offset_lag: i64,
    /// Whether it is a future replica, which will replace the current one.
    pub is_future: bool,
}

/// A log directory of a broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogDir {
    /// Its absolute path.
    pub path: String,
    /// Its error code.
    pub error: ErrorCode,
    /// The replicas in it.
    pub replicas: Vec<ReplicaInfo>,
}

/// The volume of a log directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogDirSpace {
    /// The directory's absolute path.
    pub path: String,
    /// The bytes of the volume.
    pub total: i64,
    /// The bytes that are free on it.
    pub usable: i64,
}

/// A change of a feature's level.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FeatureUpdate {
    /// The feature.
    pub feature: String,
    /// The new level; 0 disables the feature.
    pub level: i16,
    /// `FeatureUpdate.UpgradeType`: 1 upgrade, 2 safe downgrade, 3 unsafe downgrade.
    pub upgrade_type: i8,
}

fn versions(response: ApiVersionsResponse) -> Result<NodeVersions, AdminError> {
    refuse(response.error_code, None)?;
    Ok(NodeVersions {
        apis: response.api_keys.iter().map(|api| (api.api_key, api.min_version, api.max_version)).collect(),
        supported: response
            .supported_features
            .iter()
            .map(|f| (f.name.to_string(), f.min_version, f.max_version))
            .collect(),
        finalized: response.finalized_features.iter().map(|f| (f.name.to_string(), f.max_version_level)).collect(),
        finalized_epoch: response.finalized_features_epoch,
    })
}

fn versions_request() -> ApiVersionsRequest {
    ApiVersionsRequest::default()
        .with_client_software_name(StrBytes::from_static_str("andiron"))
        .with_client_software_version(StrBytes::from_static_str(env!("CARGO_PKG_VERSION")))
}

impl Admin {
    /// The versions of each broker, or its error.
    pub async fn broker_versions(&self) -> Result<Vec<(BrokerInfo, Result<NodeVersions, AdminError>)>, AdminError> {
        let mut all = Vec::new();
        for broker in self.brokers("metadata").await? {
            let versions = self.node_versions(&broker).await;
            all.push((broker, versions));
        }
        Ok(all)
    }

    /// The API versions of one broker or controller.
    pub async fn node_versions(&self, node: &BrokerInfo) -> Result<NodeVersions, AdminError> {
        versions(call_node(&self.client, "apiVersions", &node.address, |_| versions_request()).await?)
    }

    /// The features of one node, or of any.
    pub async fn describe_features(&self, node: Option<i32>) -> Result<NodeVersions, AdminError> {
        let call = "describeFeatures";
        match node {
            None => versions(call_any_broker(&self.client, call, Retry::Always, |_| versions_request()).await?),
            Some(node) => {
                let address = self.broker(node, call).await?;
                versions(call_node(&self.client, call, &address, |_| versions_request()).await?)
            }
        }
    }

    /// Updates feature levels; with `validate_only` only checks the updates.
    pub async fn update_features(
        &self,
        updates: &[FeatureUpdate],
        validate_only: bool,
    ) -> Result<Vec<Outcome<String>>, AdminError> {
        let update = |update: &FeatureUpdate| {
            FeatureUpdateKey::default()
                .with_feature(text(&update.feature))
                .with_max_version_level(update.level)
                .with_upgrade_type(update.upgrade_type)
        };

        let response = call_controller(
            &self.client,
            "updateFeatures",
            if validate_only { Retry::Always } else { Retry::IfUnsent },
            |_| {
                UpdateFeaturesRequest::default()
                    .with_feature_updates(updates.iter().map(update).collect())
                    .with_timeout_ms(self.client.config().request_timeout_ms)
                    .with_validate_only(validate_only)
            },
            |response| [response.error_code],
        )
        .await?;

        let top_level_code = error_code(response.error_code);
        let top_level_message = error_message(response.error_message);
        let outcome = |update: &FeatureUpdate| {
            let of_feature = response.results.iter().find(|result| result.feature.as_str() == update.feature);
            // From version 2 on there is only a top-level error.
            let (code, message) = match of_feature {
                Some(of_feature) if top_level_code.is_none() => {
                    (error_code(of_feature.error_code), error_message(of_feature.error_message.clone()))
                }
                _ => (top_level_code, top_level_message.clone()),
            };
            let result = if code.is_none() { Ok(()) } else { Err((code, message)) };
            Outcome { resource: update.feature.clone(), result }
        };
        Ok(updates.iter().map(outcome).collect())
    }

    /// The log directories of a broker.
    pub async fn describe_log_dirs(&self, broker: i32) -> Result<Vec<LogDir>, AdminError> {
        let call = "describeLogDirs";
        let address = self.broker(broker, call).await?;
        let request = |_| DescribeLogDirsRequest::default().with_topics(None);
        let response = call_node(&self.client, call, &address, request).await?;
        refuse(response.error_code, None)?;
        let dir = |dir: andiron_protocol::messages::describe_log_dirs_response::DescribeLogDirsResult| {
            let mut replicas = Vec::new();
            for topic in &dir.topics {
                for partition in &topic.partitions {
                    replicas.push(ReplicaInfo {
                        partition: TopicPartition::new(topic.name.as_str(), partition.partition_index),
                        size: partition.partition_size,
                        offset_lag: partition.offset_lag,
                        is_future: partition.is_future_key,
                    });
                }
            }
            LogDir { path: dir.log_dir.to_string(), error: error_code(dir.error_code), replicas }
        };
        Ok(response.results.into_iter().map(dir).collect())
    }

    /// The size and free space of the volumes of a broker's log directories; empty if the broker does not report them.
    pub async fn log_dir_space(&self, broker: i32) -> Result<Vec<LogDirSpace>, AdminError> {
        let call = "describeLogDirs";
        let address = self.broker(broker, call).await?;
        let request = |_| DescribeLogDirsRequest::default().with_topics(Some(Vec::new()));
        let response = call_node(&self.client, call, &address, request).await?;
        refuse(response.error_code, None)?;
        let known = response.results.into_iter().filter(|dir| dir.total_bytes >= 0 && dir.usable_bytes >= 0);
        let space = known.map(|dir| LogDirSpace {
            path: dir.log_dir.to_string(),
            total: dir.total_bytes,
            usable: dir.usable_bytes,
        });
        Ok(space.collect())
    }

    /// Removes the registration of a broker that will not come back.
    pub async fn unregister_broker(&self, broker: i32) -> Result<Result<(), Refusal>, AdminError> {
        let request = |_| UnregisterBrokerRequest::default().with_broker_id(BrokerId(broker));
        let response = call_any_broker(&self.client, "unregisterBroker", Retry::IfUnsent, request).await?;
        Ok(result_of(response.error_code, response.error_message))
    }

    /// Removes the registration of a controller that is no voter and will not come back.
    pub async fn unregister_controller(&self, controller: i32) -> Result<Result<(), Refusal>, AdminError> {
        let request = |_| UnregisterControllerRequest::default().with_controller_id(controller);
        let response = call_any_broker(&self.client, "unregisterController", Retry::IfUnsent, request).await?;
        Ok(result_of(response.error_code, response.error_message))
    }
}
