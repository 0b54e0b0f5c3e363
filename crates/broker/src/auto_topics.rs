//! Automatic creation of topics, like Kafka's `AutoTopicCreationManager`: for Metadata requests, and of internal topics on
//! their first use.

use std::collections::BTreeMap;

use andiron_metadata::controller;
use andiron_protocol::ErrorCode;
use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use andiron_protocol::messages::{CreateTopicsRequest, TopicName};
use andiron_protocol::topic::{OFFSETS_TOPIC, TRANSACTION_STATE_TOPIC};

use crate::machine_runtime::Waiter;
use crate::node::Node;

/// The replication factor of `_schemas` if there are enough brokers; Confluent's default.
const SCHEMAS_REPLICATION_FACTOR: i16 = 3;

/// Called with the error of each topic that could not be created.
pub(crate) type CreationCallback = Box<dyn FnOnce(BTreeMap<String, ErrorCode>) + Send>;

/// Creates topics with the broker's defaults, then calls `then` with the errors by topic.
pub(crate) fn create(node: &Node, names: Vec<String>, now: i64, then: CreationCallback) {
    let ids = names.iter().map(|_| node.random().uuid()).collect();
    let topics = names.iter().map(|name| definition(node, name)).collect();
    let request = CreateTopicsRequest::default().with_topics(topics).with_timeout_ms(30_000);
    let waiter: Waiter<controller::Response> = Box::new(move |answered| {
        let mut errors = BTreeMap::new();
        match answered {
            Ok(controller::Response::CreateTopics(answer)) => {
                for topic in answer.topics {
                    let error = ErrorCode::from_code(topic.error_code).unwrap_or(ErrorCode::UnknownServerError);
                    // A concurrent request may have created the topic.
                    if !matches!(error, ErrorCode::None | ErrorCode::TopicAlreadyExists) {
                        errors.insert(topic.name.to_string(), error);
                    }
                }
            }
            Ok(_) => tracing::error!("unexpected response type from the controller"),
            Err(error) => errors.extend(names.into_iter().map(|name| (name, error))),
        }
        then(errors);
    });
    node.submit_to_controller(now, controller::Request::CreateTopics { request, ids }, waiter);
}

fn definition(node: &Node, name: &str) -> CreatableTopic {
    let settings = &node.config().settings;
    let topic = CreatableTopic::default()
        .with_name(TopicName(StrBytes::from_string(name.to_owned())))
        .with_num_partitions(-1)
        .with_replication_factor(-1);
    let config = |name: &'static str, value: String| {
        CreatableTopicConfig::default()
            .with_name(StrBytes::from_static_str(name))
            .with_value(Some(StrBytes::from_string(value)))
    };
    let factor = |key: &str| i16::try_from(settings.int(key)).unwrap_or(1);
    match name {
        OFFSETS_TOPIC => topic
            .with_num_partitions(settings.int("offsets.topic.num.partitions"))
            .with_replication_factor(factor("offsets.topic.replication.factor"))
            .with_configs(vec![
                config("cleanup.policy", "compact".to_owned()),
                config("compression.type", "producer".to_owned()),
                config("segment.bytes", settings.int("offsets.topic.segment.bytes").to_string()),
            ]),
        TRANSACTION_STATE_TOPIC => topic
            .with_num_partitions(settings.int("transaction.state.log.num.partitions"))
            .with_replication_factor(factor("transaction.state.log.replication.factor"))
            .with_configs(vec![
                config("cleanup.policy", "compact".to_owned()),
                config("compression.type", "uncompressed".to_owned()),
                config("min.insync.replicas", settings.int("transaction.state.log.min.isr").to_string()),
                config("segment.bytes", settings.int("transaction.state.log.segment.bytes").to_string()),
                config("unclean.leader.election.enable", "false".to_owned()),
            ]),
        andiron_registry::TOPIC => {
            let brokers = i16::try_from(node.snapshot().image.brokers().count()).unwrap_or(i16::MAX);
            topic
                .with_num_partitions(1)
                .with_replication_factor(brokers.clamp(1, SCHEMAS_REPLICATION_FACTOR))
                .with_configs(vec![config("cleanup.policy", "compact".to_owned())])
        }
        _ => topic,
    }
}

/// Creates an internal topic if it is missing, then calls `then`.
pub(crate) fn ensure_internal(
    node: &Node,
    name: &'static str,
    now: i64,
    then: impl FnOnce(Result<(), ErrorCode>) + Send + 'static,
) {
    if node.partition_count(name).is_some() {
        then(Ok(()));
    } else {
        create_internal(node, name, now, Box::new(then));
    }
}

/// Creates one of the topics in which coordinators keep their state.
fn create_internal(node: &Node, name: &'static str, now: i64, then: Box<dyn FnOnce(Result<(), ErrorCode>) + Send>) {
    let created: CreationCallback = Box::new(move |errors| match errors.get(name) {
        None => then(Ok(())),
        Some(error) => {
            // Storage errors are logged where they occur.
            if *error != ErrorCode::KafkaStorageError {
                tracing::error!(topic = name, %error, "cannot create an internal topic");
            }
            then(Err(ErrorCode::CoordinatorNotAvailable));
        }
    });
    create(node, vec![name.to_owned()], now, created);
}
