//! Topics are created and deleted.

use std::collections::{BTreeMap, BTreeSet};

use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::create_topics_request::CreatableTopic;
use andiron_protocol::messages::create_topics_response::{CreatableTopicConfigs, CreatableTopicResult};
use andiron_protocol::messages::delete_topics_response::DeletableTopicResult;
use andiron_protocol::messages::{
    CreateTopicsRequest, CreateTopicsResponse, DeleteTopicsRequest, DeleteTopicsResponse, TopicName,
};
use andiron_protocol::topic::JOBS_TOPIC;
use andiron_protocol::{ErrorCode, Uuid};

use super::configs::check_topic_config;
use super::placement::{ReplicaPlacer, default_directory};
use super::{Refusal, words};
use crate::balance::settings::default_factor;
use crate::config::{BrokerConfig, Effective};
use crate::image::{Image, NO_LEADER, Partition, Resource, ResourceKind};
use crate::internal_topics;
use crate::limits::{PARTITIONS_PER_REQUEST_MAX, TOPIC_NAME_BYTES_MAX};
use crate::records::{PartitionRecord, Record, RemoveTopicRecord, TopicRecord};

/// The log of the metadata quorum. Its directory is named like that of a topic's partition.
pub const METADATA_TOPIC: &str = "__cluster_metadata";

/// Why a topic cannot have this name, in Kafka's words.
pub fn invalid_topic_name(name: &str) -> Option<String> {
    let reason = match name {
        "" => "the empty string is not allowed".into(),
        "." => "'.' is not allowed".into(),
        ".." => "'..' is not allowed".into(),
        _ if name.len() > TOPIC_NAME_BYTES_MAX => {
            format!("the length of '{name}' is longer than the max allowed length {TOPIC_NAME_BYTES_MAX}")
        }
        _ if !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte)) => {
            format!("'{name}' contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'")
        }
        _ => return None,
    };
    Some(format!("Topic name is invalid: {reason}"))
}

pub(super) fn create(
    image: &Image,
    config: &BrokerConfig,
    request: &CreateTopicsRequest,
    ids: &[Uuid],
) -> (Vec<Record>, CreateTopicsResponse) {
    let mut records: Vec<Record> = Vec::new();
    let mut results = Vec::new();
    let mut count = BTreeMap::<&str, usize>::new();
    request.topics.iter().for_each(|topic| *count.entry(topic.name.as_str()).or_default() += 1);
    let mut told = BTreeSet::new();
    // The metrics of a.b and a_b would be the same, so only one of them may be. Those of this request count too.
    let similar = request.topics.iter().flat_map(|topic| image.colliding_topics(&topic.name));
    let mut colliding: BTreeMap<String, String> =
        similar.map(|name| (name.replace('.', "_"), name.to_string())).collect();
    let mut partitions = 0;
    for (topic, id) in request.topics.iter().zip(ids.iter().copied().map(Some).chain(std::iter::repeat(None))) {
        let name = topic.name.as_str();
        let result = CreatableTopicResult::default().with_name(topic.name.clone());
        let outcome = if count.get(name).is_some_and(|n| *n > 1) {
            if !told.insert(name) {
                continue;
            }
            Err((ErrorCode::InvalidRequest, Some("Duplicate topic name.".into())))
        } else {
            create_one(image, config, topic, id, partitions, &colliding)
        };
        results.push(match outcome {
            Ok(new) => {
                partitions += new.partitions;
                if name.contains(['.', '_']) {
                    colliding.insert(name.replace('.', "_"), name.into());
                }
                if !request.validate_only {
                    records.extend(new.records);
                }
                result
                    .with_topic_id(new.id)
                    .with_num_partitions(new.partitions as i32)
                    .with_replication_factor(new.replication_factor as i16)
                    .with_configs(Some(new.configs))
                    .with_error_message(None)
            }
            Err((code, message)) => result
                .with_error_code(code.code())
                .with_error_message(words(message))
                .with_num_partitions(-1)
                .with_replication_factor(-1)
                .with_configs(Some(Vec::new())),
        });
    }
    (records, CreateTopicsResponse::default().with_topics(results))
}

struct NewTopic {
    id: Uuid,
    partitions: usize,
    replication_factor: usize,
    configs: Vec<CreatableTopicConfigs>,
    records: Vec<Record>,
}

fn create_one(
    image: &Image,
    config: &BrokerConfig,
    request: &CreatableTopic,
    id: Option<Uuid>,
    before: usize,
    colliding: &BTreeMap<String, String>,
) -> Result<NewTopic, Refusal> {
    let name = request.name.as_str();
    let refuse = |code: ErrorCode, message: &str| Err((code, Some(message.to_string())));
    if name == METADATA_TOPIC {
        return Err((ErrorCode::InvalidRequest, Some(format!("Creation of internal topic {name} is prohibited."))));
    }
    if let Some(message) = invalid_topic_name(name) {
        return Err((ErrorCode::InvalidTopicException, Some(message)));
    }
    if image.topic(name).is_some() {
        return Err((ErrorCode::TopicAlreadyExists, Some(format!("Topic '{name}' already exists."))));
    }
    // A client's topic with a similar name must not keep the cluster from storing jobs.
    if name != JOBS_TOPIC
        && let Some(other) = colliding.get(&name.replace('.', "_"))
    {
        let message = format!("Topic '{name}' collides with existing topic: {other}");
        return Err((ErrorCode::InvalidTopicException, Some(message)));
    }
    let id = id.ok_or((ErrorCode::UnknownServerError, None))?;
    let mut configs = BTreeMap::new();
    for config in &request.configs {
        let value = config.value.as_ref().map(ToString::to_string);
        configs.insert(config.name.to_string(), value);
    }
    let mut set = configs.iter().filter_map(|(name, value)| Some((name.clone(), value.clone()?))).collect();
    internal_topics::complete_configs(name, &mut set);
    check_topic_config(&configs, &set)?;
    internal_topics::check_configs(name, &Default::default(), &set)?;
    super::tier_configs::check(config, image, name, &Default::default(), &set)?;

    let placements = if request.assignments.is_empty() {
        match request.replication_factor {
            -1 | 1.. => {}
            _ => {
                return refuse(
                    ErrorCode::InvalidReplicationFactor,
                    "Replication factor must be larger than 0, or -1 to use the default value.",
                );
            }
        }
        match request.num_partitions {
            -1 | 1.. => {}
            _ => {
                return refuse(
                    ErrorCode::InvalidPartitions,
                    "Number of partitions was set to an invalid non-positive value.",
                );
            }
        }
        let or_default = |given: i64, key: &str| if given == -1 { config.long(key) } else { given };
        let mut factor = or_default(i64::from(request.replication_factor), "default.replication.factor");
        if request.replication_factor == -1 {
            factor = factor.max(default_factor(&Effective::new(config, image)).into());
        }
        let count = or_default(i64::from(request.num_partitions), "num.partitions");
        let (factor, count) = (usize::try_from(factor).unwrap_or(1), usize::try_from(count).unwrap_or(1));
        check_count(before + count)?;
        // Each topic begins at another broker.
        ReplicaPlacer::new(image).place(image.topic_count() + before, count, factor).map_err(|message| {
            let message = format!("Unable to replicate the partition {factor} time(s): {message}");
            (ErrorCode::InvalidReplicationFactor, Some(message))
        })?
    } else {
        if request.replication_factor != -1 {
            return refuse(
                ErrorCode::InvalidRequest,
                "A manual partition assignment was specified, but replication factor was not set to -1.",
            );
        }
        if request.num_partitions != -1 {
            return refuse(
                ErrorCode::InvalidRequest,
                "A manual partition assignment was specified, but numPartitions was not set to -1.",
            );
        }
        check_count(before + request.assignments.len())?;
        let mut manual = BTreeMap::new();
        let mut factor = None;
        for assignment in &request.assignments {
            let number = assignment.partition_index;
            let replicas: Vec<i32> = assignment.broker_ids.iter().map(|id| id.0).collect();
            if manual.contains_key(&number) {
                let message = format!("Found multiple manual partition assignments for partition {number}");
                return Err((ErrorCode::InvalidReplicaAssignment, Some(message)));
            }
            check_manual_replicas(image, &replicas, factor)?;
            factor = Some(replicas.len());
            manual.insert(number, replicas);
        }
        if manual.keys().copied().ne(0..manual.len() as i32) {
            return refuse(
                ErrorCode::InvalidReplicaAssignment,
                "partitions should be a consecutive 0-based integer sequence",
            );
        }
        manual.into_values().collect()
    };

    let mut records: Vec<Record> = vec![TopicRecord { name: name.into(), topic_id: id }.into()];
    for (key, value) in &set {
        records.push(Resource::new(ResourceKind::TOPIC, name).record(key, Some(value.clone())).into());
    }
    let partitions = placements.len();
    let replication_factor = placements.first().map_or(0, Vec::len);
    for (number, replicas) in (0..).zip(placements) {
        records.push(new_partition(image, id, number, replicas)?.into());
    }
    let effective = Effective::new(config, image);
    let described = effective.describe_with(&Resource::new(ResourceKind::TOPIC, name), &set);
    let configs = described.into_iter().map(|entry| {
        CreatableTopicConfigs::default()
            .with_name(StrBytes::from_string(entry.name.into_owned()))
            .with_value(entry.value.map(StrBytes::from_string))
            .with_read_only(false)
            .with_config_source(entry.source as i8)
            .with_is_sensitive(entry.sensitive)
    });
    Ok(NewTopic { id, partitions, replication_factor, configs: configs.collect(), records })
}

fn check_count(partitions: usize) -> Result<(), Refusal> {
    if partitions <= PARTITIONS_PER_REQUEST_MAX {
        return Ok(());
    }
    let message = "Excessively large number of partitions per request.".to_string();
    Err((ErrorCode::PolicyViolation, Some(message)))
}

/// Checks that the replicas are registered brokers, each once.
pub(super) fn check_replicas(image: &Image, replicas: &[i32]) -> Result<(), Refusal> {
    let invalid = |message: String| Err((ErrorCode::InvalidReplicaAssignment, Some(message)));
    if replicas.is_empty() {
        return invalid("The manual partition assignment includes an empty replica list.".into());
    }
    let mut seen = BTreeSet::new();
    for id in replicas {
        if !seen.insert(id) {
            return invalid(format!("The manual partition assignment includes the broker {id} more than once."));
        }
        if image.broker(*id).is_none() {
            return invalid(format!(
                "The manual partition assignment includes broker {id}, but no such broker is registered."
            ));
        }
    }
    Ok(())
}

/// Checks the replicas that a client has chosen. `factor` is that of the topic's other partitions.
pub(super) fn check_manual_replicas(image: &Image, replicas: &[i32], factor: Option<usize>) -> Result<(), Refusal> {
    check_replicas(image, replicas)?;

    let invalid = |message: String| Err((ErrorCode::InvalidReplicaAssignment, Some(message)));
    for id in replicas {
        if image.broker(*id).is_some_and(|broker| broker.is_cordoned()) {
            return invalid(format!(
                "The manual partition assignment includes broker {id}, but all its log directories are cordoned."
            ));
        }
    }
    match factor {
        Some(factor) if factor != replicas.len() => invalid(format!(
            "The manual partition assignment includes a partition with {} replica(s), but this is not consistent with previous partitions, which have {factor} replica(s).",
            replicas.len()
        )),
        _ => Ok(()),
    }
}

/// The record of a new partition: in sync are those that are up, and the first of them leads.
pub(super) fn new_partition(
    image: &Image,
    topic: Uuid,
    number: i32,
    replicas: Vec<i32>,
) -> Result<PartitionRecord, Refusal> {
    let active = |id: &i32| image.broker(*id).is_some_and(|broker| broker.is_active());
    let isr: Vec<i32> = replicas.iter().copied().filter(active).collect();
    let Some(leader) = isr.first().copied() else {
        let message = format!(
            "All brokers specified in the manual partition assignment for partition {number} are fenced or in controlled shutdown."
        );
        return Err((ErrorCode::InvalidReplicaAssignment, Some(message)));
    };
    let directories = replicas.iter().map(|id| default_directory(image, *id)).collect();
    let partition = Partition { directories, isr, replicas, leader, ..Partition::default() };
    debug_assert_ne!(leader, NO_LEADER);
    Ok(partition.to_record(topic, number))
}

fn check_deletion(image: &Image, config: &BrokerConfig, name: &str) -> Result<(), Refusal> {
    if internal_topics::refuses(name, |rules| rules.deletion, image, &Effective::new(config, image)) {
        let message = format!("Deletion of internal topic {name} is prohibited while the cluster depends on it.");
        return Err((ErrorCode::InvalidRequest, Some(message)));
    }
    Ok(())
}

pub(super) fn delete(
    image: &Image,
    config: &BrokerConfig,
    request: &DeleteTopicsRequest,
) -> (Vec<Record>, DeleteTopicsResponse) {
    // The older versions name topics in a list of their own.
    let by_name = request.topic_names.iter().map(|name| (Some(name.clone()), Uuid::nil()));
    let wanted: Vec<(Option<TopicName>, Uuid)> =
        by_name.chain(request.topics.iter().map(|topic| (topic.name.clone(), topic.topic_id))).collect();
    let mut records: Vec<Record> = Vec::new();
    let mut responses = Vec::new();
    let mut count = BTreeMap::<(Option<&str>, Uuid), usize>::new();
    for (name, id) in &wanted {
        *count.entry((name.as_ref().map(|name| name.as_str()), *id)).or_default() += 1;
    }
    let mut told = BTreeSet::new();
    for (name, id) in &wanted {
        let key = (name.as_ref().map(|name| name.as_str()), *id);
        let invalid = |message: &str| Err((ErrorCode::InvalidRequest, Some(message.to_string())));
        let unknown = |code: ErrorCode| (code, Some(code.message()));
        let found = if !config.bool("delete.topic.enable") {
            Err((ErrorCode::TopicDeletionDisabled, None))
        } else if count.get(&key).is_some_and(|n| *n > 1) {
            if !told.insert(key) {
                continue;
            }
            invalid(if name.is_some() { "Duplicate topic name." } else { "Duplicate topic id." })
        } else {
            match (name, id.is_nil()) {
                (Some(_), false) => invalid("You may not specify both topic name and topic id."),
                (None, true) => invalid("Neither topic name nor id were specified."),
                (Some(name), true) => image.topic(name).ok_or_else(|| unknown(ErrorCode::UnknownTopicOrPartition)),
                (None, false) => image.topic_by_id(*id).ok_or_else(|| unknown(ErrorCode::UnknownTopicId)),
            }
        };
        responses.push(match found.and_then(|topic| check_deletion(image, config, &topic.name).map(|()| topic)) {
            // A topic that is named both ways is kept, and has one result.
            Ok(topic) if name.is_none() && count.get(&(Some(&*topic.name), Uuid::nil())) == Some(&1) => continue,
            Ok(topic) if name.is_some() && count.contains_key(&(None, topic.id)) => {
                let message = "The provided topic name maps to an ID that was already supplied.";
                DeletableTopicResult::default()
                    .with_name(name.clone())
                    .with_topic_id(topic.id)
                    .with_error_code(ErrorCode::InvalidRequest.code())
                    .with_error_message(Some(StrBytes::from_static_str(message)))
            }
            Ok(topic) => {
                records.push(RemoveTopicRecord { topic_id: topic.id }.into());
                let name = TopicName(StrBytes::from_string(topic.name.to_string()));
                DeletableTopicResult::default().with_name(Some(name)).with_topic_id(topic.id)
            }
            Err((code, message)) => DeletableTopicResult::default()
                .with_name(name.clone())
                .with_topic_id(*id)
                .with_error_code(code.code())
                .with_error_message(words(message)),
        });
    }
    (records, DeleteTopicsResponse::default().with_responses(responses))
}
