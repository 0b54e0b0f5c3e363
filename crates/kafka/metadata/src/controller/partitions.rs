//! CreatePartitions: adds partitions to a topic.

use std::collections::BTreeSet;

use andiron_protocol::ErrorCode;
use andiron_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use andiron_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use andiron_protocol::messages::{CreatePartitionsRequest, CreatePartitionsResponse};

use super::placement::ReplicaPlacer;
use super::topics::{check_manual_replicas, new_partition};
use super::{Refusal, words};
use crate::config::{BrokerConfig, Effective};
use crate::image::{Image, Topic};
use crate::internal_topics;
use crate::limits::PARTITIONS_PER_REQUEST_MAX;
use crate::records::Record;

pub(super) fn create(
    image: &Image,
    config: &BrokerConfig,
    request: &CreatePartitionsRequest,
) -> (Vec<Record>, CreatePartitionsResponse) {
    let mut records = Vec::new();
    let mut results = Vec::new();
    let mut seen = BTreeSet::new();
    let twice: BTreeSet<&str> =
        request.topics.iter().filter(|topic| !seen.insert(topic.name.as_str())).map(|t| t.name.as_str()).collect();
    let once = request.topics.iter().filter(|topic| !twice.contains(topic.name.as_str()));
    let added: usize = once.map(|topic| added_partitions(image, topic)).sum();

    let mut told = BTreeSet::new();
    for topic in &request.topics {
        let outcome = if added > PARTITIONS_PER_REQUEST_MAX {
            let message = "Excessively large number of additional partitions per request.";
            Err((ErrorCode::PolicyViolation, Some(message.into())))
        } else if twice.contains(topic.name.as_str()) {
            if !told.insert(topic.name.as_str()) {
                continue;
            }
            Err((ErrorCode::InvalidRequest, Some("Duplicate topic name.".into())))
        } else {
            create_one(image, config, topic)
        };
        let (code, message) = match outcome {
            Ok(new) => {
                if !request.validate_only {
                    records.extend(new);
                }
                (ErrorCode::None, None)
            }
            Err(refusal) => refusal,
        };
        let result = CreatePartitionsTopicResult::default()
            .with_name(topic.name.clone())
            .with_error_code(code.code())
            .with_error_message(words(message));
        results.push(result);
    }
    (records, CreatePartitionsResponse::default().with_results(results))
}

fn added_partitions(image: &Image, request: &CreatePartitionsTopic) -> usize {
    let Some(topic) = image.topic(&request.name) else { return 0 };
    let wanted = usize::try_from(request.count).unwrap_or(0);
    wanted.saturating_sub(topic.partitions.len())
}

fn create_one(image: &Image, config: &BrokerConfig, request: &CreatePartitionsTopic) -> Result<Vec<Record>, Refusal> {
    let topic = image.topic(&request.name).ok_or((ErrorCode::UnknownTopicOrPartition, None))?;
    let now = topic.partitions.len();
    let invalid = |message: String| (ErrorCode::InvalidPartitions, Some(message));
    let wanted = usize::try_from(request.count).unwrap_or(0);
    if wanted == now {
        return Err(invalid(format!("Topic already has {now} partition(s).")));
    }
    if wanted < now {
        return Err(invalid(format!(
            "The topic {} currently has {now} partition(s); {} would not be an increase.",
            topic.name, request.count
        )));
    }
    if internal_topics::refuses(&topic.name, |rules| rules.more_partitions, image, &Effective::new(config, image)) {
        return Err(invalid(format!(
            "The internal topic {} cannot get more partitions: its records would be looked for in the wrong ones.",
            topic.name
        )));
    }
    let more = wanted - now;
    let replicas_of_first =
        topic.partitions.first().map_or(1, |first| first.replicas.len() - first.removing_replicas.len());
    let placements = match &request.assignments {
        Some(assignments) => {
            if assignments.len() != more {
                let message = format!(
                    "Attempted to add {more} additional partition(s), but only {} assignment(s) were specified.",
                    assignments.len()
                );
                return Err((ErrorCode::InvalidReplicaAssignment, Some(message)));
            }
            let lists = assignments.iter().map(|a| a.broker_ids.iter().map(|id| id.0).collect::<Vec<i32>>());
            let lists: Vec<Vec<i32>> = lists.collect();
            for replicas in &lists {
                check_manual_replicas(image, replicas, Some(replicas_of_first))?;
            }
            lists
        }
        None => place(image, topic, more, replicas_of_first).map_err(|message| {
            let message = format!("Unable to replicate the partition {replicas_of_first} time(s): {message}");
            (ErrorCode::InvalidReplicationFactor, Some(message))
        })?,
    };
    let mut records = Vec::with_capacity(more);
    for (number, replicas) in (now as i32..).zip(placements) {
        records.push(new_partition(image, topic.id, number, replicas)?.into());
    }
    Ok(records)
}

/// Continues the stripes of the topic's existing partitions.
fn place(image: &Image, topic: &Topic, count: usize, factor: usize) -> Result<Vec<Vec<i32>>, String> {
    let placer = ReplicaPlacer::new(image);
    let first_leader = topic.partitions.first().and_then(|first| first.replicas.first());
    placer.place(first_leader.map_or(0, |id| placer.stripe_of(*id)) + topic.partitions.len(), count, factor)
}
