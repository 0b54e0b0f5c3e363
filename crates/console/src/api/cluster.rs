//! The overview, brokers and topics.

use std::collections::{BTreeMap, HashMap};

use andiron_client::admin::{ConfigEntry, NewTopic, config_source};
use andiron_client::cluster::BrokerInfo;
use andiron_client::{OffsetSpec, TopicInfo};
use andiron_metadata::acl::{Operation, Resource};
use futures::future::join_all;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::groups::GroupRow;
use super::{NoParameters, OfTopic, retention, tier};
use crate::call::{Call, check_topic_name};
use crate::inventory::{self, PerPartition};
use crate::limits::SETTING_BYTES_MAX;
use crate::rates::Counter;
use crate::reply::{self, Outcome, object};
use crate::{ApiError, Code, Exact};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct OfBroker {
    id: i32,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub(super) struct Creation {
    topic: String,
    partitions: Option<i32>,
    replication_factor: Option<i16>,
    #[serde(default)]
    settings: BTreeMap<String, String>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct TopicRow<'a> {
    name: &'a str,
    internal: bool,
    partitions: usize,
    replication_factor: usize,
    under_replicated: usize,
    offline: usize,
    records: Option<Exact>,
    bytes: Option<Exact>,
    records_per_second: Option<f64>,
}

impl<'a> TopicRow<'a> {
    fn new(call: &Call<'_>, topic: &'a TopicInfo, starts: &PerPartition, ends: &PerPartition, sizes: &Sizes) -> Self {
        TopicRow {
            name: &topic.name,
            internal: topic.internal || &*topic.name == andiron_registry::TOPIC || topic.name.starts_with("_andiron-"),
            partitions: topic.partitions.len(),
            replication_factor: topic.partitions.first().map_or(0, |info| info.replicas.len()),
            under_replicated: topic.partitions.iter().filter(|info| info.in_sync.len() < info.replicas.len()).count(),
            offline: topic.partitions.iter().filter(|info| info.leader < 0).count(),
            records: inventory::record_count(topic, starts, ends).map(Exact),
            bytes: sizes.partitions.total(topic).map(Exact),
            records_per_second: inventory::records_per_second(call, topic, ends),
        }
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct PartitionRow<'a> {
    partition: i32,
    leader: Option<i32>,
    replicas: &'a [i32],
    in_sync: &'a [i32],
    start: Option<Exact>,
    end: Option<Exact>,
    bytes: Option<Exact>,
}

/// The bytes of all replicas on the brokers that answer.
#[derive(Default)]
struct Sizes {
    partitions: PerPartition,
    brokers: HashMap<i32, i64>,
}

async fn sizes(call: &Call<'_>) -> Sizes {
    let (admin, mut sizes) = (call.client.admin(), Sizes::default());
    if !call.may(Operation::Describe, Resource::Cluster) {
        return sizes;
    }

    let described = join_all(call.brokers.iter().map(|broker| admin.describe_log_dirs(broker.id))).await;
    for (broker, dirs) in call.brokers.iter().zip(described) {
        let Ok(dirs) = dirs else { continue };
        let total = sizes.brokers.entry(broker.id).or_default();
        for replica in dirs.into_iter().flat_map(|dir| dir.replicas) {
            *total += replica.size;
            *sizes.partitions.0.entry(replica.partition).or_default() += replica.size;
        }
    }
    sizes
}

async fn broker_row(call: &Call<'_>, broker: &BrokerInfo, sizes: &Sizes) -> Value {
    let bytes = sizes.brokers.get(&broker.id).copied().map(Exact);
    let dirs = if bytes.is_some() { call.client.admin().log_dir_space(broker.id).await.ok() } else { None };
    // Directories may share a file system, so their sum would mislead.
    let usable = dirs.iter().flatten().map(|dir| dir.usable).min().map(Exact);
    let BrokerInfo { id, address, rack } = broker;
    json!({"id": id, "host": address.host, "port": address.port, "rack": rack, "bytes": bytes, "usableBytes": usable})
}

pub(super) async fn overview(call: &Call<'_>, _: NoParameters) -> Outcome {
    let topics = inventory::topics(call).await?;
    let (ends, sizes) = tokio::join!(inventory::offsets(call, &topics, OffsetSpec::Latest), sizes(call));
    let brokers = join_all(call.brokers.iter().map(|broker| broker_row(call, broker, &sizes))).await;
    let rows: Vec<_> =
        topics.iter().map(|topic| TopicRow::new(call, topic, &PerPartition::default(), &ends, &sizes)).collect();
    let of_users = || rows.iter().filter(|row| !row.internal);

    let (status, sees_cluster) = (call.console.broker.status()?, call.may(Operation::Describe, Resource::Cluster));
    let rate = |counter, count| call.console.rates.per_second(counter, count).filter(|_| sees_cluster);
    object! {
        "clusterId": status.cluster_id,
        "nodeId": status.node_id,
        "controller": status.controller.filter(|_| sees_cluster),
        "brokers": brokers,
        "topics": of_users().count(),
        "partitions": of_users().map(|row| row.partitions).sum::<usize>(),
        "underReplicated": rows.iter().map(|row| row.under_replicated).sum::<usize>(),
        "offline": rows.iter().map(|row| row.offline).sum::<usize>(),
        "bytes": sizes.brokers.values().copied().reduce(i64::saturating_add).map(Exact),
        "recordsPerSecond": of_users().filter_map(|row| row.records_per_second).reduce(|a, b| a + b),
        "bytesInPerSecond": rate(Counter::BytesIn, status.bytes_in),
        "bytesOutPerSecond": rate(Counter::BytesOut, status.bytes_out),
        "retention": retention::warnings(call, |_| true)?,
        "tier": tier::warnings(call, None)?,
    }
}

pub(super) async fn broker(call: &Call<'_>, OfBroker { id }: OfBroker) -> Outcome {
    call.require(Operation::DescribeConfigs, Resource::Cluster)?;
    if call.brokers.iter().all(|broker| broker.id != id) {
        return Err(Code::NotFound.with(format!("no broker {id} is running")));
    }
    let entries = call.client.admin().describe_broker_configs(id).await?;
    object! {"settings": settings(entries)}
}

pub(super) async fn topics(call: &Call<'_>, _: NoParameters) -> Outcome {
    let topics = inventory::topics(call).await?;
    let ((starts, ends), sizes) = tokio::join!(inventory::bounds(call, &topics), sizes(call));
    let rows: Vec<_> = topics.iter().map(|topic| TopicRow::new(call, topic, &starts, &ends, &sizes)).collect();
    object! {"topics": rows}
}

pub(super) async fn topic(call: &Call<'_>, OfTopic { topic: name }: OfTopic) -> Outcome {
    let topic = call.topic(Operation::Describe, &name).await?;
    let bounds = inventory::bounds(call, std::slice::from_ref(&topic));
    let ((starts, ends), sizes, groups) = tokio::join!(bounds, sizes(call), inventory::groups(call, None));
    let entries = match call.may(Operation::DescribeConfigs, Resource::Topic(&name)) {
        true => Some(call.client.admin().describe_topic_configs(&name).await?),
        false => None,
    };

    // The partitions matter most while a broker is down, and then the groups cannot be listed.
    let groups_error = groups.as_ref().err().map(|error| &error.message);
    let groups = groups.iter().flatten().filter(|group| group.topics().contains_key(&*name));
    let partitions = inventory::partitions(&topic).zip(&topic.partitions).map(|(at, info)| PartitionRow {
        partition: info.partition,
        leader: Some(info.leader).filter(|id| *id >= 0),
        replicas: &info.replicas,
        in_sync: &info.in_sync,
        start: starts.get(&at).map(Exact),
        end: ends.get(&at).map(Exact),
        bytes: sizes.partitions.get(&at).map(Exact),
    });
    object! {
        "topic": TopicRow::new(call, &topic, &starts, &ends, &sizes),
        "partitions": partitions.collect::<Vec<_>>(),
        "settings": entries.map(settings),
        "groups": groups.map(|group| GroupRow::new(group, &ends)).collect::<Vec<_>>(),
        "groupsError": groups_error,
        "retention": retention::warnings(call, |hold| hold.topic == name)?,
        "tier": tier::warnings(call, Some(&name))?,
    }
}

pub(super) async fn create_topic(call: &Call<'_>, creation: Creation) -> Outcome {
    let Creation { topic: name, partitions, replication_factor, settings } = creation;
    check_topic_name(&name)?;
    if settings.iter().any(|(name, value)| name.len().max(value.len()) > SETTING_BYTES_MAX) {
        return Err(ApiError::invalid(format!(
            "a setting's name and value have at most {SETTING_BYTES_MAX} bytes each"
        )));
    }
    if !call.may(Operation::Create, Resource::Cluster) {
        call.require(Operation::Create, Resource::Topic(&name))?;
    }

    let topic = NewTopic {
        name,
        partitions,
        replication_factor,
        assignments: Vec::new(),
        configs: settings.into_iter().collect(),
    };
    let created = call.client.admin().create_topics(std::slice::from_ref(&topic), false).await?.pop();
    created.ok_or_else(|| ApiError::unavailable("the broker's response lacks the topic"))?.result?;
    call.log_change("create topic", &topic.name);
    reply::json(json!({}))
}

/// The broker has left out the values of sensitive settings.
fn settings(mut entries: Vec<ConfigEntry>) -> Vec<Value> {
    entries.sort_by(|a, b| a.name.cmp(&b.name));
    let row = |entry: &ConfigEntry| {
        json!({
            "name": entry.name,
            "value": entry.value,
            "source": config_source(entry.source),
            "isDefault": entry.is_default(),
            "sensitive": entry.sensitive,
        })
    };
    entries.iter().map(row).collect()
}
