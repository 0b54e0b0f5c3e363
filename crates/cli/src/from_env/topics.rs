//! `KAFKA_CREATE_TOPICS` of wurstmeister/kafka: topics that are created at the start.

use std::time::{Duration, Instant};

use anyhow::Context as _;

use andiron_protocol::ErrorCode;
use andiron_protocol::messages::TopicName;
use andiron_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use andiron_server::{Running, now_ms};

use super::variables::Variables;

/// How long a node of a cluster waits for the brokers that the replicas need.
const BROKERS_WAIT_MAX: Duration = Duration::from_secs(30);
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

pub(super) fn parse(variables: &Variables) -> anyhow::Result<Vec<CreatableTopic>> {
    // That image's documentation writes a line break as `$'\n'`.
    let separators = variables.get("KAFKA_CREATE_TOPICS_SEPARATOR").unwrap_or(",").replace("$'\\n'", "\n");
    let entries = variables.get("KAFKA_CREATE_TOPICS").unwrap_or_default().split(|char| separators.contains(char));
    let parse = |entry| {
        topic(entry).with_context(|| {
            format!("Invalid value {entry} in KAFKA_CREATE_TOPICS: expected NAME:PARTITIONS:REPLICAS[:CLEANUP_POLICY]")
        })
    };
    entries.map(|entry| entry.trim().trim_matches('"')).filter(|entry| !entry.is_empty()).map(parse).collect()
}

fn topic(entry: &str) -> Option<CreatableTopic> {
    let mut parts = entry.splitn(4, ':');
    let topic = CreatableTopic::default()
        .with_name(TopicName(parts.next()?.to_owned().into()))
        .with_num_partitions(parts.next().unwrap_or("-1").parse().ok()?)
        .with_replication_factor(parts.next().unwrap_or("-1").parse().ok()?);
    let config = |policy: &str| {
        CreatableTopicConfig::default().with_name("cleanup.policy".into()).with_value(Some(policy.to_owned().into()))
    };
    Some(topic.with_configs(parts.map(config).collect()))
}

/// Creates those that are missing. A failure is logged, and the node goes on.
pub(super) async fn create(running: &Running, mut topics: Vec<CreatableTopic>) {
    let node = running.node();
    let deadline = Instant::now() + if node.config().has_peers() { BROKERS_WAIT_MAX } else { Duration::ZERO };
    while !topics.is_empty() {
        let (sender, receiver) = tokio::sync::oneshot::channel();
        node.create_topics(topics.clone(), now_ms(), Box::new(|errors| drop(sender.send(errors))));
        let Ok(errors) = receiver.await else { return };

        topics.retain(|topic| match errors.get(topic.name.as_str()) {
            None => false,
            Some(ErrorCode::InvalidReplicationFactor | ErrorCode::NotController | ErrorCode::RequestTimedOut)
                if Instant::now() < deadline =>
            {
                true
            }
            Some(error) => {
                tracing::error!(topic = topic.name.as_str(), %error, "cannot create a topic of KAFKA_CREATE_TOPICS");
                false
            }
        });
        if !topics.is_empty() {
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }
}
