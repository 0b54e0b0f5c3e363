//! Describes and alters the configs of topics, brokers, groups and other resources.

use andiron_protocol::messages::describe_configs_request::DescribeConfigsResource;
use andiron_protocol::messages::describe_configs_response::{DescribeConfigsResourceResult, DescribeConfigsResult};
use andiron_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use andiron_protocol::messages::{DescribeConfigsRequest, IncrementalAlterConfigsRequest, ListConfigResourcesRequest};

use super::routing::{Retry, call_any_broker, call_node, error_message, refuse, require_version, text};
use super::{Admin, Refusal};
use crate::error::AdminError;
use crate::wire::error_code;

/// The type of a config resource (`ConfigResource.Type`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[repr(i8)]
pub enum ConfigKind {
    /// A topic, by name.
    Topic = 2,
    /// A broker by its id, or all of them by the empty name.
    Broker = 4,
    /// A broker's loggers, by its id.
    BrokerLogger = 8,
    /// A subscription to client metrics, by name.
    ClientMetrics = 16,
    /// A group, by id.
    Group = 32,
}

/// A resource that has configs.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct ConfigResource {
    /// Its type.
    pub kind: ConfigKind,
    /// Its name; empty for the default of all brokers.
    pub name: String,
}

/// One source that a config's value can come from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigSynonym {
    /// The config's name in that source.
    pub name: String,
    /// Its value in that source; `None` if sensitive or unset.
    pub value: Option<String>,
    /// The id of the source; see [`config_source`].
    pub source: i8,
}

/// One config of a described resource.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigEntry {
    /// The config's name.
    pub name: String,
    /// The value in effect; `None` if sensitive or unset.
    pub value: Option<String>,
    /// The id of the value's source; see [`config_source`].
    pub source: i8,
    /// Whether it cannot be altered.
    pub read_only: bool,
    /// Whether its value is hidden.
    pub sensitive: bool,
    /// Its synonyms, the one in effect first; empty unless they were requested.
    pub synonyms: Vec<ConfigSynonym>,
}

/// `ConfigEntry.ConfigSource` by its number.
pub fn config_source(number: i8) -> &'static str {
    match number {
        1 => "DYNAMIC_TOPIC_CONFIG",
        2 => "DYNAMIC_BROKER_CONFIG",
        3 => "DYNAMIC_DEFAULT_BROKER_CONFIG",
        4 => "STATIC_BROKER_CONFIG",
        5 => "DEFAULT_CONFIG",
        6 => "DYNAMIC_BROKER_LOGGER_CONFIG",
        7 => "DYNAMIC_CLIENT_METRICS_CONFIG",
        8 => "DYNAMIC_GROUP_CONFIG",
        _ => "UNKNOWN",
    }
}

impl ConfigEntry {
    /// Whether the value is the default (`DEFAULT_CONFIG`).
    pub fn is_default(&self) -> bool {
        const DEFAULT_CONFIG: i8 = 5;
        self.source == DEFAULT_CONFIG
    }
}

/// The configs of a resource, or why there are none.
pub type DescribedConfigs = Result<Vec<ConfigEntry>, Refusal>;

impl Admin {
    /// The configs of many resources, in the given order. Those of a broker and its loggers are requested from that
    /// broker.
    pub async fn describe_configs(
        &self,
        resources: &[ConfigResource],
        synonyms: bool,
    ) -> Result<Vec<DescribedConfigs>, AdminError> {
        let mut described: Vec<Option<DescribedConfigs>> = vec![None; resources.len()];
        let mut at_any_broker = Vec::new();
        for (at, resource) in resources.iter().enumerate() {
            let is_per_broker = matches!(resource.kind, ConfigKind::Broker | ConfigKind::BrokerLogger);
            match resource.name.parse::<i32>() {
                Ok(node) if is_per_broker => {
                    let broker = self.broker(node, "describeBrokerConfigs").await?;
                    let request = |_| describe_request(&[resource], synonyms);
                    let response = call_node(&self.client, "describeBrokerConfigs", &broker, request).await?;
                    described[at] = response.results.into_iter().next().map(configs);
                }
                _ => at_any_broker.push(at),
            }
        }

        if !at_any_broker.is_empty() {
            let requested: Vec<&ConfigResource> = at_any_broker.iter().map(|at| &resources[*at]).collect();
            let response = call_any_broker(&self.client, "describeConfigs", Retry::Always, |_| {
                describe_request(&requested, synonyms)
            })
            .await?;
            for result in response.results {
                let is_match = |at: &&usize| {
                    let resource = &resources[**at];
                    resource.kind as i8 == result.resource_type && resource.name == result.resource_name.as_str()
                };
                if let Some(at) = at_any_broker.iter().find(is_match).copied() {
                    described[at] = Some(configs(result));
                }
            }
        }
        let complete: Option<Vec<DescribedConfigs>> = described.into_iter().collect();
        complete.ok_or_else(|| AdminError::Protocol("a DescribeConfigs answer with a resource missing".to_owned()))
    }

    /// Sets configs of a resource. Those without a value are reset to their defaults.
    pub async fn alter_configs(
        &self,
        resource: &ConfigResource,
        changes: &[(String, Option<String>)],
    ) -> Result<Result<(), Refusal>, AdminError> {
        const SET: i8 = 0;
        const DELETE: i8 = 1;
        let change = |(name, value): &(String, Option<String>)| {
            AlterableConfig::default()
                .with_name(text(name))
                .with_config_operation(if value.is_some() { SET } else { DELETE })
                .with_value(Some(text(value.as_deref().unwrap_or_default())))
        };
        self.alter_incrementally(resource, changes.iter().map(change).collect()).await
    }

    /// Adds elements to a config that is a list, or else removes them. Other changes at the same time are not lost.
    pub async fn alter_config_list(
        &self,
        resource: &ConfigResource,
        name: &str,
        elements: &[String],
        adds: bool,
    ) -> Result<Result<(), Refusal>, AdminError> {
        const APPEND: i8 = 2;
        const SUBTRACT: i8 = 3;
        let change = AlterableConfig::default()
            .with_name(text(name))
            .with_config_operation(if adds { APPEND } else { SUBTRACT })
            .with_value(Some(text(&elements.join(","))));
        self.alter_incrementally(resource, vec![change]).await
    }

    async fn alter_incrementally(
        &self,
        resource: &ConfigResource,
        changes: Vec<AlterableConfig>,
    ) -> Result<Result<(), Refusal>, AdminError> {
        let altered = AlterConfigsResource::default()
            .with_resource_type(resource.kind as i8)
            .with_resource_name(text(&resource.name))
            .with_configs(changes);
        let request = |_| IncrementalAlterConfigsRequest::default().with_resources(vec![altered.clone()]);
        let is_per_broker = matches!(resource.kind, ConfigKind::Broker | ConfigKind::BrokerLogger);
        let call = "incrementalAlterConfigs";
        let response = match resource.name.parse::<i32>() {
            Ok(node) if is_per_broker => {
                let broker = self.broker(node, call).await?;
                call_node(&self.client, call, &broker, request).await?
            }
            _ => call_any_broker(&self.client, call, Retry::IfUnsent, request).await?,
        };

        let missing = || AdminError::Protocol("an IncrementalAlterConfigs answer without the resource".to_owned());
        let outcome = response.responses.into_iter().next().ok_or_else(missing)?;
        let code = error_code(outcome.error_code);
        Ok(if code.is_none() { Ok(()) } else { Err((code, error_message(outcome.error_message))) })
    }

    /// The names of resources of a kind that have configs of their own.
    pub async fn list_config_resources(&self, kind: ConfigKind) -> Result<Vec<String>, AdminError> {
        const KINDS_VERSION: i16 = 1;
        if !matches!(kind, ConfigKind::ClientMetrics) {
            require_version::<ListConfigResourcesRequest>(self, "listConfigResources", KINDS_VERSION).await?;
        }
        let response = call_any_broker(&self.client, "listConfigResources", Retry::Always, |version| {
            let request = ListConfigResourcesRequest::default();
            if version >= KINDS_VERSION { request.with_resource_types(vec![kind as i8]) } else { request }
        })
        .await?;
        refuse(response.error_code, None)?;
        Ok(response.config_resources.into_iter().map(|resource| resource.resource_name.to_string()).collect())
    }

    /// The configs of one topic.
    pub async fn describe_topic_configs(&self, topic: &str) -> Result<Vec<ConfigEntry>, AdminError> {
        self.describe_one(ConfigResource { kind: ConfigKind::Topic, name: topic.to_owned() }).await
    }

    /// The configs of one broker, by its node id.
    pub async fn describe_broker_configs(&self, node: i32) -> Result<Vec<ConfigEntry>, AdminError> {
        self.describe_one(ConfigResource { kind: ConfigKind::Broker, name: node.to_string() }).await
    }

    /// One config of a broker by its name; none if it is unset, or the broker does not know it.
    pub async fn describe_broker_config(&self, node: i32, name: &str) -> Result<Option<String>, AdminError> {
        let call = "describeBrokerConfigs";
        let broker = self.broker(node, call).await?;
        let requested = DescribeConfigsResource::default()
            .with_resource_type(ConfigKind::Broker as i8)
            .with_resource_name(text(&node.to_string()))
            .with_configuration_keys(Some(vec![text(name)]));
        let request = |_| DescribeConfigsRequest::default().with_resources(vec![requested.clone()]);
        let response = call_node(&self.client, call, &broker, request).await?;
        let entries = response.results.into_iter().flat_map(|result| configs(result).unwrap_or_default());
        Ok(entries.filter(|entry| entry.name == name).find_map(|entry| entry.value))
    }

    async fn describe_one(&self, resource: ConfigResource) -> Result<Vec<ConfigEntry>, AdminError> {
        let described = self.describe_configs(std::slice::from_ref(&resource), false).await?.into_iter().next();
        let missing = || AdminError::Protocol(format!("a DescribeConfigs answer without {}", resource.name));
        described
            .ok_or_else(missing)?
            .map_err(|(code, message)| AdminError::Refused { code, detail: format!(": {message}") })
    }
}

fn describe_request(resources: &[&ConfigResource], synonyms: bool) -> DescribeConfigsRequest {
    let resource = |resource: &&ConfigResource| {
        DescribeConfigsResource::default()
            .with_resource_type(resource.kind as i8)
            .with_resource_name(text(&resource.name))
            .with_configuration_keys(None)
    };
    DescribeConfigsRequest::default()
        .with_resources(resources.iter().map(resource).collect())
        .with_include_synonyms(synonyms)
}

fn configs(described: DescribeConfigsResult) -> DescribedConfigs {
    let code = error_code(described.error_code);
    if !code.is_none() {
        return Err((code, error_message(described.error_message)));
    }
    let entry = |config: DescribeConfigsResourceResult| ConfigEntry {
        name: config.name.to_string(),
        value: config.value.map(|value| value.to_string()),
        source: config.config_source,
        read_only: config.read_only,
        sensitive: config.is_sensitive,
        synonyms: config
            .synonyms
            .into_iter()
            .map(|synonym| ConfigSynonym {
                name: synonym.name.to_string(),
                value: synonym.value.map(|value| value.to_string()),
                source: synonym.source,
            })
            .collect(),
    };
    Ok(described.configs.into_iter().map(entry).collect())
}
