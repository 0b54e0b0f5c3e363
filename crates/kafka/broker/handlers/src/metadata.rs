//! Metadata: brokers, topics, leaders. A missing topic is created if the broker and the client both allow it. As in Apache
//! Kafka the response still reports it as unknown; it is sent once the topic exists, so that the first retry succeeds.

use std::collections::{BTreeMap, BTreeSet};

use andiron_broker_context::authorize::{NO_OPERATIONS, Operation, Permissions, Resource};
use andiron_broker_context::response::Responder;
use andiron_broker_partitions::topics::MetadataCache;
use andiron_metadata::controller::{METADATA_TOPIC, invalid_topic_name};
use andiron_metadata::image::{Image, NO_LEADER, Partition, Topic};
use andiron_protocol::ErrorCode;
use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::metadata_request::MetadataRequestTopic;
use andiron_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use andiron_protocol::messages::{BrokerId, MetadataRequest, MetadataResponse, TopicName};
use andiron_protocol::topic::{JOBS_TOPIC, is_internal};

use crate::call::Call;

/// What the response needs of a request, which may wait for topics to be created.
struct MetadataQuery {
    request: MetadataRequest,
    listener: String,
    permissions: Permissions,
    version: i16,
}

impl MetadataQuery {
    fn operations(&self, topic: &str) -> i32 {
        let is_requested = self.request.include_topic_authorized_operations;
        if is_requested { self.permissions.operations(Resource::Topic(topic)) } else { NO_OPERATIONS }
    }
}

/// The first version that may name a topic by its id alone.
const TOPIC_IDS_FROM: i16 = 12;

/// The first version whose clients know LISTENER_NOT_FOUND.
const LISTENER_NOT_FOUND_FROM: i16 = 6;

pub(crate) fn handle(call: &Call<'_>, mut request: MetadataRequest, responder: Responder) {
    let snapshot = call.snapshot();
    let has_id = |topic: &MetadataRequestTopic| !topic.topic_id.is_nil();
    if let Some(requested) = &mut request.topics {
        if call.version < TOPIC_IDS_FROM && requested.iter().any(|topic| topic.name.is_none() || has_id(topic)) {
            responder.send(&invalid(requested));
            return;
        }
        // If some topics are named by id, Kafka ignores the others.
        if requested.iter().any(has_id) {
            requested.retain(has_id);
            requested.iter_mut().for_each(|topic| topic.name = None);
        }
        let mut seen = BTreeSet::new();
        requested.retain(|topic| seen.insert((topic.name.clone(), topic.topic_id)));
    }

    let create = call.config().auto_create_topics_enable && (call.version < 4 || request.allow_auto_topic_creation);
    let (mut missing, mut refused) = (BTreeSet::new(), BTreeMap::new());
    if create && !asks_for_all(&request, call.version) {
        for name in request.topics.iter().flatten().filter_map(|topic| topic.name.as_ref()) {
            if snapshot.topic(name).is_some() || !call.permissions.allows(Operation::Describe, Resource::Topic(name)) {
                continue;
            }
            if let Err(error) = call.permissions.check_cluster_or_topic(Operation::Create, name) {
                refused.insert(name.to_string(), error);
            } else if invalid_topic_name(name).is_none() && ![METADATA_TOPIC, JOBS_TOPIC].contains(&name.as_str()) {
                missing.insert(name.to_string());
            }
        }
    }

    let query = MetadataQuery {
        request,
        listener: call.session.listener.clone(),
        permissions: call.permissions.clone(),
        version: call.version,
    };
    if missing.is_empty() {
        responder.send(&build_response(&snapshot, &query, &refused));
        return;
    }
    call.services.coordinators.auto_topics.create(
        Some(call.client()),
        missing.into_iter().collect(),
        call.now,
        Box::new(move |errors| {
            refused.extend(errors);
            responder.send(&build_response(&snapshot, &query, &refused));
        }),
    );
}

/// The response to a request that names topics in a way that its version does not allow.
fn invalid(requested: &[MetadataRequestTopic]) -> MetadataResponse {
    let topics = requested.iter().map(|topic| {
        MetadataResponseTopic::default()
            .with_name(Some(topic.name.clone().unwrap_or_default()))
            .with_topic_id(topic.topic_id)
            .with_error_code(ErrorCode::InvalidRequest.code())
    });
    MetadataResponse::default().with_topics(topics.collect())
}

/// Version 0 asks for all topics with an empty list, later ones with null.
fn asks_for_all(request: &MetadataRequest, version: i16) -> bool {
    match &request.topics {
        None => true,
        Some(topics) => version == 0 && topics.is_empty(),
    }
}

fn build_response(
    snapshot: &MetadataCache,
    query: &MetadataQuery,
    refused: &BTreeMap<String, ErrorCode>,
) -> MetadataResponse {
    let MetadataQuery { request, listener, permissions, version } = query;
    let image = &snapshot.image;
    let brokers = image.live_brokers().filter_map(|broker| {
        let endpoint = broker.endpoint(listener)?;
        let mut response = MetadataResponseBroker::default()
            .with_node_id(BrokerId(broker.id))
            .with_host(StrBytes::from_string(endpoint.host.clone()))
            .with_port(i32::from(endpoint.port));
        if *version >= 1 {
            response = response.with_rack(broker.rack.clone().map(StrBytes::from_string));
        }
        Some(response)
    });
    let brokers: Vec<MetadataResponseBroker> = brokers.collect();

    let topics: Vec<MetadataResponseTopic> = if asks_for_all(request, *version) {
        let visible =
            image.topics().filter(|topic| permissions.allows(Operation::Describe, Resource::Topic(&topic.name)));
        visible.map(|topic| described_topic(image, topic, query)).collect()
    } else {
        request.topics.iter().flatten().map(|requested| requested_topic(image, requested, query, refused)).collect()
    };

    let mut response = MetadataResponse::default().with_brokers(brokers).with_topics(topics);
    if *version >= 1 {
        response = response.with_controller_id(BrokerId(controller_id(image, listener)));
    }
    if *version >= 2 {
        response = response.with_cluster_id(Some(StrBytes::from_string(image.cluster_id().to_owned())));
    }
    if (8..=10).contains(version) && request.include_cluster_authorized_operations {
        response = response.with_cluster_authorized_operations(permissions.operations(Resource::Cluster));
    }
    response
}

fn requested_topic(
    image: &Image,
    requested: &MetadataRequestTopic,
    query: &MetadataQuery,
    refused: &BTreeMap<String, ErrorCode>,
) -> MetadataResponseTopic {
    let failure = |error: ErrorCode| {
        MetadataResponseTopic::default()
            .with_error_code(error.code())
            .with_name(requested.name.clone())
            .with_topic_id(requested.topic_id)
    };
    let name = match (&requested.name, image.topic_by_id(requested.topic_id)) {
        (Some(name), _) => name.as_str(),
        (None, Some(topic)) => &topic.name,
        (None, None) => return failure(ErrorCode::UnknownTopicId),
    };
    if let Err(error) = query.permissions.check(Operation::Describe, Resource::Topic(name)) {
        return failure(error);
    }
    if let Some(topic) = image.topic(name) {
        return described_topic(image, topic, query);
    }

    let unknown =
        invalid_topic_name(name).map_or(ErrorCode::UnknownTopicOrPartition, |_| ErrorCode::InvalidTopicException);
    let error = refused.get(name).copied().unwrap_or(unknown);
    let operations = if error == ErrorCode::TopicAuthorizationFailed { NO_OPERATIONS } else { query.operations(name) };
    failure(error).with_is_internal(is_internal(name)).with_topic_authorized_operations(operations)
}

fn described_topic(image: &Image, topic: &Topic, query: &MetadataQuery) -> MetadataResponseTopic {
    let partitions =
        (0..).zip(&topic.partitions).map(|(index, partition)| described_partition(image, index, partition, query));
    MetadataResponseTopic::default()
        .with_name(Some(TopicName(StrBytes::from_string(topic.name.to_string()))))
        .with_topic_id(topic.id)
        .with_is_internal(is_internal(&topic.name))
        .with_partitions(partitions.collect())
        .with_topic_authorized_operations(query.operations(&topic.name))
}

fn described_partition(
    image: &Image,
    index: i32,
    partition: &Partition,
    query: &MetadataQuery,
) -> MetadataResponsePartition {
    let leader = reachable_leader(image, partition, &query.listener);
    // Version 0 lists only live replicas.
    let is_listed = |id: &i32| query.version > 0 || is_reachable(image, *id, &query.listener);
    let listed = |ids: &[i32]| ids.iter().copied().filter(is_listed).map(BrokerId).collect();
    let error = match leader {
        NO_LEADER if partition.leader != NO_LEADER && query.version >= LISTENER_NOT_FOUND_FROM => {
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
        .with_offline_replicas(offline(image, partition, &query.listener))
}

pub fn ids(ids: &[i32]) -> Vec<BrokerId> {
    ids.iter().copied().map(BrokerId).collect()
}

/// Whether a broker is listed for the clients of a listener.
fn is_reachable(image: &Image, broker: i32, listener: &str) -> bool {
    image.broker(broker).is_some_and(|broker| !broker.fenced && broker.endpoint(listener).is_some())
}

pub fn reachable_leader(image: &Image, partition: &Partition, listener: &str) -> i32 {
    if is_reachable(image, partition.leader, listener) { partition.leader } else { NO_LEADER }
}

/// The replicas on unreachable brokers or in failed log directories.
pub fn offline(image: &Image, partition: &Partition, listener: &str) -> Vec<BrokerId> {
    let is_online = |id| {
        is_reachable(image, id, listener) && image.broker(id).is_some_and(|broker| broker.has_online_replica(partition))
    };
    partition.replicas.iter().copied().filter(|id| !is_online(*id)).map(BrokerId).collect()
}

/// The broker to which clients send admin requests. Every broker forwards them; the active controller's own saves a hop.
pub fn controller_id(image: &Image, listener: &str) -> i32 {
    let reachable = image.live_brokers().filter(|broker| broker.endpoint(listener).is_some());
    let best = reachable.min_by_key(|broker| (broker.in_controlled_shutdown, Some(broker.id) != image.controller_id()));
    best.map_or(-1, |broker| broker.id)
}
