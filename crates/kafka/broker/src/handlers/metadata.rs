//! Metadata: brokers, topics, leaders. A missing topic is created if the broker and the client both allow it. As in Apache
//! Kafka the response still reports it as unknown; it is sent once the topic exists, so that the first retry succeeds.

use std::collections::{BTreeMap, BTreeSet};

use andiron_metadata::controller::invalid_topic_name;
use andiron_metadata::image::{Image, NO_LEADER, Partition};
use andiron_protocol::ErrorCode;
use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::metadata_request::MetadataRequestTopic;
use andiron_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use andiron_protocol::messages::{BrokerId, MetadataRequest, MetadataResponse, TopicName};
use andiron_protocol::topic::is_internal;

use super::{Call, Responder};
use crate::authorize::{self, NO_OPERATIONS, Operation, Resource, authorize};
use crate::auto_topics;
use crate::node::METADATA_TOPIC;
use crate::session::Principal;
use crate::topics::MetadataCache;

/// What is left of a call when its answer has to wait.
struct MetadataQuery {
    request: MetadataRequest,
    listener: String,
    principal: Principal,
    version: i16,
}

/// The first version that may name a topic by its id alone.
const TOPIC_IDS_FROM: i16 = 12;

/// The first version whose clients know LISTENER_NOT_FOUND.
const LISTENER_NOT_FOUND_FROM: i16 = 6;

pub(super) fn handle(call: &Call<'_>, mut request: MetadataRequest, responder: Responder) {
    let snapshot = call.node.snapshot();
    let has_id = |topic: &MetadataRequestTopic| !topic.topic_id.is_nil();
    if let Some(asked) = &mut request.topics {
        if call.version < TOPIC_IDS_FROM && asked.iter().any(|topic| topic.name.is_none() || has_id(topic)) {
            responder.send(&invalid(asked));
            return;
        }
        // Where some are named by id, only those are answered.
        if asked.iter().any(has_id) {
            asked.retain(has_id);
            asked.iter_mut().for_each(|topic| topic.name = None);
        }
        let mut seen = BTreeSet::new();
        asked.retain(|topic| seen.insert((topic.name.clone(), topic.topic_id)));
    }
    let create =
        call.node.config().auto_create_topics_enable && (call.version < 4 || request.allow_auto_topic_creation);
    let mut missing = BTreeSet::new();
    if create && !asks_for_all(&request, call.version) {
        for name in request.topics.iter().flatten().filter_map(|topic| topic.name.as_ref()) {
            let is_valid = invalid_topic_name(name).is_none() && name.as_str() != METADATA_TOPIC;
            let wanted = snapshot.topic(name).is_none() && is_valid;
            if wanted && authorize(&call.session.principal, Operation::Create, Resource::Topic(name)) {
                missing.insert(name.to_string());
            }
        }
    }
    let question = MetadataQuery {
        request,
        listener: call.session.listener.clone(),
        principal: call.session.principal.clone(),
        version: call.version,
    };
    if missing.is_empty() {
        responder.send(&answer(&snapshot, &question, &BTreeMap::new()));
        return;
    }
    auto_topics::create(
        call.node,
        missing.into_iter().collect(),
        call.now,
        Box::new(move |errors| responder.send(&answer(&snapshot, &question, &errors))),
    );
}

/// The answer to a request whose topics are not named as its version has it.
fn invalid(asked: &[MetadataRequestTopic]) -> MetadataResponse {
    let topics = asked.iter().map(|topic| {
        MetadataResponseTopic::default()
            .with_name(Some(topic.name.clone().unwrap_or_default()))
            .with_topic_id(topic.topic_id)
            .with_error_code(ErrorCode::InvalidRequest.code())
    });
    MetadataResponse::default().with_topics(topics.collect())
}

/// Version 0 asks for all topics with an empty list, later ones with none.
fn asks_for_all(request: &MetadataRequest, version: i16) -> bool {
    match &request.topics {
        None => true,
        Some(topics) => version == 0 && topics.is_empty(),
    }
}

fn answer(
    snapshot: &MetadataCache,
    question: &MetadataQuery,
    refused: &BTreeMap<String, ErrorCode>,
) -> MetadataResponse {
    let MetadataQuery { request, listener, principal, version } = question;
    let image = &snapshot.image;
    let brokers = image.live_brokers().filter_map(|broker| {
        let endpoint = broker.endpoint(listener)?;
        let mut answer = MetadataResponseBroker::default()
            .with_node_id(BrokerId(broker.id))
            .with_host(StrBytes::from_string(endpoint.host.clone()))
            .with_port(i32::from(endpoint.port));
        if *version >= 1 {
            answer = answer.with_rack(broker.rack.clone().map(StrBytes::from_string));
        }
        Some(answer)
    });
    let brokers: Vec<MetadataResponseBroker> = brokers.collect();
    let described = |name: &str| {
        authorize(principal, Operation::Describe, Resource::Topic(name))
            .then(|| topic(snapshot, name, question))
            .flatten()
    };
    let topics: Vec<MetadataResponseTopic> = if asks_for_all(request, *version) {
        image.topics().filter_map(|topic| described(&topic.name)).collect()
    } else {
        request.topics.iter().flatten().map(|asked| one(snapshot, asked, &described, refused)).collect()
    };
    let mut answer = MetadataResponse::default().with_brokers(brokers).with_topics(topics);
    if *version >= 1 {
        answer = answer.with_controller_id(BrokerId(controller_id(image, listener)));
    }
    if *version >= 2 {
        answer = answer.with_cluster_id(Some(StrBytes::from_string(image.cluster_id().to_owned())));
    }
    if (8..=10).contains(version) && request.include_cluster_authorized_operations {
        answer = answer.with_cluster_authorized_operations(authorize::CLUSTER_OPERATIONS);
    }
    answer
}

fn one(
    snapshot: &MetadataCache,
    asked: &MetadataRequestTopic,
    described: &dyn Fn(&str) -> Option<MetadataResponseTopic>,
    refused: &BTreeMap<String, ErrorCode>,
) -> MetadataResponseTopic {
    let blank = |error: ErrorCode| MetadataResponseTopic::default().with_error_code(error.code());
    let Some(name) = &asked.name else {
        let found = snapshot.topic_by_id(asked.topic_id).and_then(|entry| described(&entry.name));
        return found.unwrap_or_else(|| blank(ErrorCode::UnknownTopicId).with_name(None).with_topic_id(asked.topic_id));
    };
    described(name).unwrap_or_else(|| {
        let error = if invalid_topic_name(name).is_none() {
            refused.get(name.as_str()).copied().unwrap_or(ErrorCode::UnknownTopicOrPartition)
        } else {
            ErrorCode::InvalidTopicException
        };
        blank(error).with_name(Some(name.clone())).with_is_internal(is_internal(name))
    })
}

fn topic(snapshot: &MetadataCache, name: &str, question: &MetadataQuery) -> Option<MetadataResponseTopic> {
    let operations = question.request.include_topic_authorized_operations;
    let topic = snapshot.image.topic(name)?;
    let partitions = (0..)
        .zip(&topic.partitions)
        .map(|(index, partition)| described_partition(&snapshot.image, index, partition, question));
    let answer = MetadataResponseTopic::default()
        .with_name(Some(TopicName(StrBytes::from_string(topic.name.to_string()))))
        .with_topic_id(topic.id)
        .with_is_internal(is_internal(name))
        .with_partitions(partitions.collect())
        .with_topic_authorized_operations(if operations { authorize::TOPIC_OPERATIONS } else { NO_OPERATIONS });
    Some(answer)
}

fn described_partition(
    image: &Image,
    index: i32,
    partition: &Partition,
    question: &MetadataQuery,
) -> MetadataResponsePartition {
    let leader = reachable_leader(image, partition, &question.listener);
    // Version 0 lists only live replicas.
    let is_listed = |id: &i32| question.version > 0 || is_reachable(image, *id, &question.listener);
    let listed = |ids: &[i32]| ids.iter().copied().filter(is_listed).map(BrokerId).collect();
    let error = match leader {
        NO_LEADER if partition.leader != NO_LEADER && question.version >= LISTENER_NOT_FOUND_FROM => {
            ErrorCode::ListenerNotFound
        }
        NO_LEADER => ErrorCode::LeaderNotAvailable,
        _ if !partition.replicas.iter().all(is_listed) => ErrorCode::ReplicaNotAvailable,
        _ => ErrorCode::None,
    };
    MetadataResponsePartition::default()
        .with_error_code(error.code())
        .with_partition_index(index)
        .with_leader_id(BrokerId(leader))
        .with_leader_epoch(partition.leader_epoch)
        .with_replica_nodes(listed(&partition.replicas))
        .with_isr_nodes(listed(&partition.isr))
        .with_offline_replicas(offline(image, partition, &question.listener))
}

pub(super) fn ids(ids: &[i32]) -> Vec<BrokerId> {
    ids.iter().copied().map(BrokerId).collect()
}

/// Whether the clients of a listener are told of a broker.
fn is_reachable(image: &Image, broker: i32, listener: &str) -> bool {
    image.broker(broker).is_some_and(|broker| !broker.fenced && broker.endpoint(listener).is_some())
}

pub(super) fn reachable_leader(image: &Image, partition: &Partition, listener: &str) -> i32 {
    if is_reachable(image, partition.leader, listener) { partition.leader } else { NO_LEADER }
}

/// The replicas on unreachable brokers or in failed log directories.
pub(super) fn offline(image: &Image, partition: &Partition, listener: &str) -> Vec<BrokerId> {
    let is_online = |id| {
        is_reachable(image, id, listener) && image.broker(id).is_some_and(|broker| broker.has_online_replica(partition))
    };
    partition.replicas.iter().copied().filter(|id| !is_online(*id)).map(BrokerId).collect()
}

/// The broker to which clients send admin requests. Every broker forwards them; the active controller's own saves a hop.
pub(super) fn controller_id(image: &Image, listener: &str) -> i32 {
    let reachable = image.live_brokers().filter(|broker| broker.endpoint(listener).is_some());
    let best = reachable.min_by_key(|broker| (broker.in_controlled_shutdown, Some(broker.id) != image.controller_id()));
    best.map_or(-1, |broker| broker.id)
}
