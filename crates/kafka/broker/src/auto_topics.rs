//! Automatic creation of topics, like Kafka's `AutoTopicCreationManager`: for Metadata requests, and of internal topics on
//! their first use.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::Mutex;

use andiron_metadata::controller;
use andiron_metadata::image::Image;
use andiron_protocol::ErrorCode;
use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use andiron_protocol::messages::{CreateTopicsRequest, TopicName};
use andiron_protocol::topic::{OFFSETS_TOPIC, TRANSACTION_STATE_TOPIC};

use crate::config::quorum::{BOOTSTRAP_SERVERS, VOTERS};
use crate::errors::error_code;
use crate::limits::{AUTO_CREATION_WAIT_MS, MISSING_BROKERS_WAIT_MS, MISSING_BROKERS_WAIT_MS_ALONE};
use crate::machine_runtime::Waiter;
use crate::node::Node;
use crate::session::Client;

/// The replication factor of `_schemas` if there are enough brokers; Confluent's default.
const SCHEMAS_REPLICATION_FACTOR: i32 = 3;

/// Called with the error of each topic that could not be created.
pub(crate) type CreationCallback = Box<dyn FnOnce(BTreeMap<String, ErrorCode>) + Send>;

/// What this node has seen of the cluster's size.
#[derive(Default)]
pub(crate) struct AutoTopics(Mutex<ClusterSize>);

#[derive(Default)]
struct ClusterSize {
    /// The numbers of registered brokers and controllers.
    nodes: (i32, usize),
    /// When this node first saw these numbers.
    since: i64,
    /// The topics whose wait was logged since then.
    logged: BTreeSet<String>,
}

impl AutoTopics {
    pub(crate) fn observe_brokers(&self, image: &Image, now: i64) {
        let (mut seen, nodes) = (self.0.lock(), (broker_count(image), image.controllers().count()));
        if seen.nodes != nodes {
            *seen = ClusterSize { nodes, since: now, logged: BTreeSet::new() };
        }
    }
}

fn broker_count(image: &Image) -> i32 {
    i32::try_from(image.brokers().count()).unwrap_or(i32::MAX).max(1)
}

/// Whether neither the settings nor the metadata name another node.
pub(crate) fn is_single_node(node: &Node) -> bool {
    let image = &node.snapshot().image;
    broker_count(image) == 1 && image.controllers().count() <= 1 && node.config().settings.is_standalone()
}

/// The setting that says how many brokers an internal topic waits for. `_schemas` has none of its own.
fn factor_key(topic: &str) -> Option<&'static str> {
    match topic {
        OFFSETS_TOPIC | andiron_registry::TOPIC => Some("offsets.topic.replication.factor"),
        TRANSACTION_STATE_TOPIC => Some("transaction.state.log.replication.factor"),
        _ => None,
    }
}

/// The replication factor of an internal topic if there are enough brokers.
fn wanted_replicas(node: &Node, topic: &str) -> Option<i32> {
    match topic {
        andiron_registry::TOPIC => Some(SCHEMAS_REPLICATION_FACTOR),
        _ => factor_key(topic).map(|key| node.config().settings.int(key)),
    }
}

/// Whether the settings of a cluster's node count on more nodes than have registered.
fn expects_more_nodes(node: &Node, key: &str, (brokers, controllers): (i32, usize)) -> bool {
    let config = node.config();
    let named = [VOTERS, BOOTSTRAP_SERVERS].map(|key| config.settings.list(key).len()).into_iter().find(|n| *n > 0);
    // Only where the nodes are controllers too do the settings tell the cluster's size.
    let factor_holds = config.settings.given(key).is_some() || !config.is_controller;
    let factor = if factor_holds { key } else { "default.replication.factor" };
    named.is_some_and(|named| config.is_controller && named > controllers.max(brokers.unsigned_abs() as usize))
        || config.settings.int(factor) > brokers
}

/// Whether an internal topic has too few brokers, and more are expected or may be about to register.
fn awaits_brokers(node: &Node, topic: &str, now: i64) -> bool {
    let Some((key, wanted)) = factor_key(topic).zip(wanted_replicas(node, topic)) else { return false };
    node.auto_topics().observe_brokers(&node.snapshot().image, now);
    let mut seen = node.auto_topics().0.lock();
    let brokers = seen.nodes.0;
    if wanted <= brokers {
        return false;
    }

    if is_single_node(node) {
        return topic != andiron_registry::TOPIC && now < seen.since.saturating_add(MISSING_BROKERS_WAIT_MS_ALONE);
    }
    if !expects_more_nodes(node, key, seen.nodes) {
        return now < seen.since.saturating_add(MISSING_BROKERS_WAIT_MS);
    }
    if seen.logged.insert(topic.to_owned()) {
        tracing::warn!(topic, wanted, brokers, setting = key, "an internal topic waits for more brokers");
    }
    true
}

/// Creates topics with the broker's defaults, then calls `then` with the errors by topic. A topic without an error may
/// still be missing, if the controller is unavailable or brokers are awaited; the client then asks again. Without
/// a `client` the node's own rights apply.
pub(crate) fn create(node: &Node, client: Option<Client>, mut names: Vec<String>, now: i64, then: CreationCallback) {
    names.retain(|name| !awaits_brokers(node, name, now));
    if names.is_empty() {
        return then(BTreeMap::new());
    }
    let then =
        if is_single_node(node) { then } else { Box::new(node.with_deadline(now + AUTO_CREATION_WAIT_MS, then)) };
    let topics = names.iter().map(|name| definition(node, name)).collect();
    let without_transient: CreationCallback = Box::new(move |mut errors| {
        errors.retain(|_, error| ![ErrorCode::NotController, ErrorCode::RequestTimedOut].contains(error));
        then(errors);
    });
    submit(node, client, topics, now, without_transient);
}

impl Node {
    /// Creates the missing ones of these topics in the node's own name, then calls `then` with the errors by topic.
    pub fn create_topics(&self, topics: Vec<CreatableTopic>, now: i64, then: CreationCallback) {
        submit(self, None, topics, now, then);
    }
}

fn submit(node: &Node, client: Option<Client>, topics: Vec<CreatableTopic>, now: i64, then: CreationCallback) {
    let names: Vec<String> = topics.iter().map(|topic| topic.name.to_string()).collect();
    let ids = names.iter().map(|_| node.random().uuid()).collect();
    let request = CreateTopicsRequest::default().with_topics(topics).with_timeout_ms(30_000);
    let waiter: Waiter<controller::Response> = Box::new(move |answered| {
        let mut errors = BTreeMap::new();
        match answered {
            Ok(controller::Response::CreateTopics(answer)) => {
                errors.extend(answer.topics.iter().map(|topic| (topic.name.to_string(), error_code(topic.error_code))))
            }
            Ok(_) => tracing::error!("unexpected response type from the controller"),
            Err(error) => errors.extend(names.into_iter().map(|name| (name, error))),
        }
        errors.retain(|_, error| ![ErrorCode::None, ErrorCode::TopicAlreadyExists].contains(error));
        then(errors);
    });
    let request = controller::Request::CreateTopics { request, ids };
    match client {
        Some(client) => node.forward_to_controller(client, request, waiter),
        None => node.submit_to_controller(now, request, waiter),
    }
}

fn definition(node: &Node, name: &str) -> CreatableTopic {
    let settings = &node.config().settings;
    let (wanted, brokers) = (wanted_replicas(node, name), broker_count(&node.snapshot().image));
    if wanted > Some(brokers) && name != andiron_registry::TOPIC {
        tracing::warn!(topic = name, wanted, brokers, "creating an internal topic with fewer replicas than configured");
    }
    // Without a value here the controller's defaults hold.
    let own_default = |key| settings.given(key).map_or(-1, |_| settings.int(key));
    let factor = wanted.map_or_else(|| own_default("default.replication.factor"), |wanted| wanted.min(brokers));
    let topic = CreatableTopic::default()
        .with_name(TopicName(StrBytes::from_string(name.to_owned())))
        .with_num_partitions(own_default("num.partitions"))
        .with_replication_factor(i16::try_from(factor).unwrap_or(i16::MAX));
    let config = |name: &'static str, value: String| {
        CreatableTopicConfig::default()
            .with_name(StrBytes::from_static_str(name))
            .with_value(Some(StrBytes::from_string(value)))
    };
    match name {
        OFFSETS_TOPIC => topic.with_num_partitions(settings.int("offsets.topic.num.partitions")).with_configs(vec![
            config("cleanup.policy", "compact".to_owned()),
            config("compression.type", "producer".to_owned()),
            config("segment.bytes", settings.int("offsets.topic.segment.bytes").to_string()),
        ]),
        TRANSACTION_STATE_TOPIC => {
            topic.with_num_partitions(settings.int("transaction.state.log.num.partitions")).with_configs(vec![
                config("cleanup.policy", "compact".to_owned()),
                config("compression.type", "uncompressed".to_owned()),
                config("min.insync.replicas", settings.int("transaction.state.log.min.isr").min(factor).to_string()),
                config("segment.bytes", settings.int("transaction.state.log.segment.bytes").to_string()),
                config("unclean.leader.election.enable", "false".to_owned()),
            ])
        }
        andiron_registry::TOPIC => {
            topic.with_num_partitions(1).with_configs(vec![config("cleanup.policy", "compact".to_owned())])
        }
        _ => topic,
    }
}

/// Creates an internal topic if it is missing, then calls `then`. As with [`create`], it may still be missing.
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
    create(node, None, vec![name.to_owned()], now, created);
}
