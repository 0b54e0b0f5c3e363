//! Parses the partitions of `--topic`, and looks up their leaders and offsets.

use andiron_client::{Admin, Isolation, ListOffsetsError, MetadataError, OffsetSpec, TopicPartition};
use andiron_protocol::error::ErrorCode;

use crate::clients::session::PARTITIONS_PER_RESPONSE;
use crate::failure::JavaException;

/// Parses `topic:0,1,2`.
pub(crate) fn parse(text: &str) -> Result<Vec<TopicPartition>, JavaException> {
    let mut parts = text.split(':');
    let (Some(topic), Some(numbers), None) = (parts.next(), parts.next().filter(|n| !n.is_empty()), parts.next())
    else {
        return Err(JavaException::illegal_argument(format!(
            "Invalid topic arg '{text}', expected topic name and partitions"
        )));
    };
    let number = |number: &str| {
        let invalid = || {
            JavaException::illegal_argument(format!("Invalid partition '{number}' specified in topic arg '{text}''"))
        };
        number.parse().map(|number| TopicPartition::new(topic, number)).map_err(|_| invalid())
    };
    numbers.split(',').map(number).collect()
}

/// Resolves the values of `--topic`. A topic without numbers stands for all its partitions.
pub(crate) async fn of_topics(admin: &Admin, texts: &[String]) -> Result<Vec<TopicPartition>, JavaException> {
    let mut partitions = Vec::new();
    for text in texts.iter().filter(|text| text.contains(':')) {
        partitions.extend(parse(text)?);
    }
    let whole_topics: Vec<String> = texts.iter().filter(|text| !text.contains(':')).cloned().collect();
    for (name, topic) in admin.describe_topics(&whole_topics, PARTITIONS_PER_RESPONSE).await? {
        partitions.extend(topic?.partitions.iter().map(|p| TopicPartition::new(name.as_str(), p.partition)));
    }
    Ok(partitions)
}

fn topics_of(partitions: &[TopicPartition]) -> Vec<String> {
    let mut topics: Vec<String> = partitions.iter().map(|partition| partition.topic.to_string()).collect();
    topics.sort();
    topics.dedup();
    topics
}

/// Every partition of the topics of `partitions`, with whether it has a leader.
async fn leader_states(
    admin: &Admin,
    partitions: &[TopicPartition],
) -> Result<Vec<(TopicPartition, bool)>, JavaException> {
    let mut found = Vec::new();
    let described = admin.describe_topics(&topics_of(partitions), PARTITIONS_PER_RESPONSE).await;
    for (name, topic) in described.map_err(|error| JavaException::from(error).in_runtime_exception())? {
        let topic = topic.map_err(|refusal| JavaException::from(refusal).in_runtime_exception())?;
        let each = topic.partitions.iter();
        found.extend(each.map(|p| (TopicPartition::new(name.as_str(), p.partition), p.leader.is_some())));
    }
    Ok(found)
}

pub(crate) async fn leaderless(
    admin: &Admin,
    partitions: &[TopicPartition],
) -> Result<Vec<TopicPartition>, JavaException> {
    let led = leader_states(admin, partitions).await?;
    let without = led.into_iter().filter(|(partition, led)| !led && partitions.contains(partition));
    Ok(without.map(|(partition, _)| partition).collect())
}

/// Fails unless all partitions exist and have a leader.
pub(crate) async fn check(admin: &Admin, partitions: &[TopicPartition]) -> Result<(), JavaException> {
    let led = leader_states(admin, partitions).await?;
    let joined = |names: Vec<String>| names.join(",");
    let unknown = partitions.iter().filter(|partition| !led.iter().any(|(known, _)| known == *partition));
    let unknown = joined(unknown.map(TopicPartition::to_string).collect());
    if !unknown.is_empty() {
        let message = format!("The partitions \"{unknown}\" do not exist");
        return Err(JavaException::from_code(ErrorCode::UnknownTopicOrPartition, &message));
    }
    let leaderless = led.iter().filter(|(partition, led)| !led && partitions.contains(partition));
    let leaderless = joined(leaderless.map(|(partition, _)| partition.to_string()).collect());
    if !leaderless.is_empty() {
        let message = format!("The partitions \"{leaderless}\" have no leader");
        return Err(JavaException::from_code(ErrorCode::LeaderNotAvailable, &message));
    }
    Ok(())
}

/// The offset of each partition; `None` if no offset matches the spec.
pub(crate) async fn offsets(
    admin: &Admin,
    partitions: &[TopicPartition],
    spec: OffsetSpec,
) -> Result<Vec<(TopicPartition, Option<i64>)>, JavaException> {
    let requests: Vec<(TopicPartition, OffsetSpec)> = partitions.iter().map(|p| (p.clone(), spec)).collect();
    let listed = admin.client().list_offsets(&requests, Isolation::ReadUncommitted).await;
    let listed = listed.map_err(|error| list_offsets_exception(error, partitions).in_runtime_exception())?;
    Ok(partitions.iter().cloned().zip(listed.into_iter().map(|listed| listed.offset)).collect())
}

/// The exception of `PartitionLeaderStrategy` for a partition whose leader is not found.
pub(crate) fn list_offsets_exception(error: ListOffsetsError, partitions: &[TopicPartition]) -> JavaException {
    let (code, topic, reason) = match &error {
        ListOffsetsError::Metadata(MetadataError::UnknownTopic { topic }) => {
            let reason = format!("because metadata for topic `{topic}` could not be found");
            (ErrorCode::UnknownTopicOrPartition, topic, reason)
        }
        ListOffsetsError::Metadata(MetadataError::InvalidTopic { topic }) => {
            (ErrorCode::InvalidTopicException, topic, format!("due to invalid topic `{topic}`"))
        }
        _ => return error.into(),
    };
    match partitions.iter().find(|partition| *partition.topic == **topic) {
        Some(partition) => {
            JavaException::from_code(code, &format!("Failed to fetch metadata for partition {partition} {reason}"))
        }
        None => error.into(),
    }
}
