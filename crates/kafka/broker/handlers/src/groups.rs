//! The APIs of group members. Each passes the request to the group's coordinator and sends its
//! response, which for JoinGroup may wait until the last member has joined.

use andiron_broker_context::authorize::{Operation, Resource};
use andiron_broker_context::gather::Gather;
use andiron_broker_context::response::Responder;
use andiron_broker_coordinators::groups::CoordinatorResult;
use andiron_broker_coordinators::share_delivery::ShareDelivery;
use andiron_coordinator::{Request, Response, routing};
use andiron_metadata::features;
use andiron_protocol::ErrorCode;
use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::offset_fetch_request::OffsetFetchRequestTopics;
use andiron_protocol::messages::offset_fetch_response::OffsetFetchResponseTopics;
use andiron_protocol::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, GroupId, HeartbeatRequest, HeartbeatResponse,
    JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, LeaveGroupResponse, OffsetCommitRequest,
    OffsetCommitResponse, OffsetFetchRequest, ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse,
    SyncGroupRequest, SyncGroupResponse, TopicName,
};

use crate::call::Call;
use crate::partition_results::{PartitionResults, resolve_topic};

/// The first version of JoinGroup in which the name of a protocol may be null.
const NULLABLE_PROTOCOL_NAME_FROM: i16 = 7;
/// The first version of SyncGroup that must name the protocol.
const SYNC_NAMES_PROTOCOL_FROM: i16 = 5;
/// The first version of OffsetCommit and OffsetFetch with topic ids in the place of names.
const OFFSETS_BY_TOPIC_ID_FROM: i16 = 10;
/// The length of a UUID as text, which the id of a member of a share group may not exceed.
const SHARE_MEMBER_ID_LENGTH_MAX: usize = 36;

/// Passes a request to its group's coordinator. `refuse` makes the response for an error.
fn forward<A>(
    call: &Call<'_>,
    group: &GroupId,
    request: Request,
    responder: Responder,
    extract: fn(Response) -> Option<A>,
    refuse: impl Fn(ErrorCode) -> A + Send + 'static,
) where
    A: andiron_protocol::kafka::protocol::Encodable + andiron_protocol::kafka::protocol::HeaderVersion + 'static,
{
    if let Err(error) = check_member_request(call, group, &request) {
        return responder.send(&refuse(error));
    }
    let on_response = move |result: CoordinatorResult| match result {
        Ok(response) => match extract(response) {
            Some(response) => responder.send(&response),
            None => tracing::error!("unexpected response type from the group coordinator"),
        },
        Err(error) => responder.send(&refuse(error)),
    };
    call.submit_to_group(group, request, Box::new(on_response));
}

/// The checks that need no coordinator, in Apache Kafka's order.
fn check_member_request(call: &Call<'_>, group: &str, request: &Request) -> Result<(), ErrorCode> {
    call.permissions.check(Operation::Read, Resource::Group(group))?;
    let check_topics = |topics: &Option<Vec<TopicName>>| {
        topics
            .iter()
            .flatten()
            .try_for_each(|topic| call.permissions.check(Operation::Describe, Resource::Topic(topic)))
    };
    match request {
        Request::ConsumerGroupHeartbeat(heartbeat) => check_topics(&heartbeat.subscribed_topic_names),
        Request::ShareGroupHeartbeat(heartbeat) if !is_share_member_id(&heartbeat.member_id) => {
            Err(ErrorCode::InvalidRequest)
        }
        Request::ShareGroupHeartbeat(heartbeat) => check_topics(&heartbeat.subscribed_topic_names),
        _ if group.is_empty() => Err(ErrorCode::InvalidGroupId),
        Request::JoinGroup(join) => {
            let config = call.config().group_config();
            let timeouts = config.min_session_timeout_ms..=config.max_session_timeout_ms;
            if timeouts.contains(&join.session_timeout_ms) { Ok(()) } else { Err(ErrorCode::InvalidSessionTimeout) }
        }
        _ => Ok(()),
    }
}

macro_rules! extract {
    ($kind:ident) => {
        |response| match response {
            Response::$kind(response) => Some(response),
            _ => None,
        }
    };
}

pub(crate) fn join(call: &Call<'_>, request: JoinGroupRequest, responder: Responder) {
    let group = request.group_id.clone();
    let nullable = call.version >= NULLABLE_PROTOCOL_NAME_FROM;
    let member = request.member_id.clone();
    let refuse = move |error: ErrorCode| {
        let response = JoinGroupResponse::default()
            .with_error_code(error.code())
            .with_generation_id(-1)
            .with_protocol_name((!nullable).then(StrBytes::default));
        let is_invalid = matches!(error, ErrorCode::InvalidGroupId | ErrorCode::InvalidSessionTimeout);
        if is_invalid { response.with_member_id(member.clone()) } else { response }
    };
    forward(call, &group, Request::JoinGroup(request), responder, extract!(JoinGroup), refuse);
}

pub(crate) fn sync(call: &Call<'_>, request: SyncGroupRequest, responder: Responder) {
    let refuse = |error: ErrorCode| SyncGroupResponse::default().with_error_code(error.code());
    if call.version >= SYNC_NAMES_PROTOCOL_FROM && (request.protocol_type.is_none() || request.protocol_name.is_none())
    {
        responder.send(&refuse(ErrorCode::InconsistentGroupProtocol));
        return;
    }
    let group = request.group_id.clone();
    forward(call, &group, Request::SyncGroup(request), responder, extract!(SyncGroup), refuse);
}

pub(crate) fn heartbeat(call: &Call<'_>, request: HeartbeatRequest, responder: Responder) {
    let group = request.group_id.clone();
    forward(call, &group, Request::Heartbeat(request), responder, extract!(Heartbeat), |error| {
        // The Java consumer takes this error of a heartbeat for fatal. Sessions begin again when the load ends.
        let error = if error == ErrorCode::CoordinatorLoadInProgress { ErrorCode::None } else { error };
        HeartbeatResponse::default().with_error_code(error.code())
    });
}

pub(crate) fn leave(call: &Call<'_>, request: LeaveGroupRequest, responder: Responder) {
    let group = request.group_id.clone();
    forward(call, &group, Request::LeaveGroup(request), responder, extract!(LeaveGroup), |error| {
        LeaveGroupResponse::default().with_error_code(error.code())
    });
}

pub(crate) fn offset_commit(call: &Call<'_>, mut request: OffsetCommitRequest, responder: Responder) {
    let snapshot = call.snapshot();
    request.topics.iter_mut().for_each(|topic| resolve_topic(&snapshot, &mut topic.name, &mut topic.topic_id));
    let mut results = PartitionResults::of(&request.topics).by_id(call.version >= OFFSETS_BY_TOPIC_ID_FROM);
    let to_response = |topics| OffsetCommitResponse::default().with_topics(topics);
    let group = request.group_id.clone();
    if let Err(error) = call.permissions.check(Operation::Read, Resource::Group(&group)) {
        responder.send(&to_response(results.with_error(error)));
        return;
    }
    results.remove_refused(call, &snapshot, &mut request.topics);
    if request.topics.is_empty() {
        responder.send(&to_response(results.with_error(ErrorCode::None)));
        return;
    }
    let on_response = move |result: CoordinatorResult| match result {
        Ok(Response::OffsetCommit(response)) => responder.send(&to_response(results.merged(&response.topics))),
        Ok(_) => tracing::error!("unexpected response type from the group coordinator"),
        Err(error) => responder.send(&to_response(results.with_error(error))),
    };
    call.submit_to_group(&group, Request::OffsetCommit(request), Box::new(on_response));
}

pub(crate) fn offset_fetch(call: &Call<'_>, request: OffsetFetchRequest, responder: Responder) {
    let version = call.version;
    let is_by_id = version >= OFFSETS_BY_TOPIC_ID_FROM;
    let requests = routing::offset_fetch_groups(version, &request);
    let gather =
        Gather::new(requests.len(), move |groups| responder.send(&routing::offset_fetch_response(version, groups)));
    for (slot, offsets) in requests.into_iter().enumerate() {
        let (id, gather) = (offsets.group.group_id.clone(), gather.clone());
        let mut allowed = offsets.clone();
        let refused = move |error| routing::offset_fetch_error(version, &offsets, error);
        if let Err(error) = call.permissions.check(Operation::Describe, Resource::Group(&id)) {
            gather.put(slot, refused(error));
            continue;
        }

        let denied =
            allowed.group.topics.as_mut().map(|topics| remove_refused_topics(call, topics)).unwrap_or_default();
        let (permissions, snapshot) = (call.permissions.clone(), call.snapshot());
        let respond = move |result: CoordinatorResult| {
            let response = match result {
                Ok(Response::OffsetFetch(mut response)) => match ErrorCode::from_code(response.error_code) {
                    Some(error) if !error.is_none() => refused(error),
                    _ => {
                        // A request without topics asks for all.
                        response
                            .topics
                            .retain(|topic| permissions.allows(Operation::Describe, Resource::Topic(&topic.name)));
                        if is_by_id {
                            for topic in &mut response.topics {
                                resolve_topic(&snapshot, &mut topic.name, &mut topic.topic_id);
                            }
                            response.topics.retain(|topic| !topic.topic_id.is_nil());
                        }
                        response.topics.extend(denied);
                        response
                    }
                },
                Ok(_) => refused(ErrorCode::UnknownServerError),
                Err(error) => refused(error),
            };
            gather.put(slot, response);
        };
        call.submit_to_group(&id, Request::OffsetFetch(allowed), Box::new(respond));
    }
}

/// Removes the unknown topic ids and the denied topics from what is asked of a group, and returns their answers.
fn remove_refused_topics(
    call: &Call<'_>,
    topics: &mut Vec<OffsetFetchRequestTopics>,
) -> Vec<OffsetFetchResponseTopics> {
    let (snapshot, is_by_id) = (call.snapshot(), call.version >= OFFSETS_BY_TOPIC_ID_FROM);
    let mut refused = Vec::new();
    topics.retain_mut(|topic| {
        if is_by_id {
            resolve_topic(&snapshot, &mut topic.name, &mut topic.topic_id);
        }
        let allowed = if is_by_id && topic.name.is_empty() {
            Err(ErrorCode::UnknownTopicId)
        } else {
            call.permissions.check(Operation::Describe, Resource::Topic(&topic.name))
        };
        refused.extend(allowed.err().map(|error| routing::offset_fetch_topic_error(topic, error)));
        allowed.is_ok()
    });
    refused
}

/// Whether a group protocol is enabled, both by its feature and by this broker's settings.
fn is_protocol_enabled(call: &Call<'_>, protocol: &str, feature: &str) -> bool {
    let settings = &call.config().settings;
    call.snapshot().image.feature(feature) >= 1
        && settings.list("group.coordinator.rebalance.protocols").iter().any(|listed| listed == protocol)
}

/// Whether the consumer protocol (KIP-848) is enabled.
pub fn is_consumer_protocol_enabled(call: &Call<'_>) -> bool {
    is_protocol_enabled(call, "consumer", features::GROUP_VERSION)
}

/// Whether the protocol of streams groups (KIP-1071) is enabled.
pub fn is_streams_protocol_enabled(call: &Call<'_>) -> bool {
    is_protocol_enabled(call, "streams", features::STREAMS_VERSION)
}

pub(crate) fn consumer_heartbeat(call: &Call<'_>, request: ConsumerGroupHeartbeatRequest, responder: Responder) {
    let refuse = |error: ErrorCode| ConsumerGroupHeartbeatResponse::default().with_error_code(error.code());
    if !is_consumer_protocol_enabled(call) {
        responder.send(&refuse(ErrorCode::UnsupportedVersion));
        return;
    }
    let group = request.group_id.clone();
    forward(
        call,
        &group,
        Request::ConsumerGroupHeartbeat(request),
        responder,
        extract!(ConsumerGroupHeartbeat),
        refuse,
    );
}

/// Refuses the APIs of share groups until `share.version` enables them.
pub fn check_share_groups_enabled(call: &Call<'_>) -> Result<(), ErrorCode> {
    if ShareDelivery::is_enabled(&call.snapshot().image) { Ok(()) } else { Err(ErrorCode::UnsupportedVersion) }
}

pub(crate) fn is_share_member_id(id: &str) -> bool {
    (1..=SHARE_MEMBER_ID_LENGTH_MAX).contains(&id.encode_utf16().count())
}

pub(crate) fn share_heartbeat(call: &Call<'_>, request: ShareGroupHeartbeatRequest, responder: Responder) {
    let refuse = |error: ErrorCode| ShareGroupHeartbeatResponse::default().with_error_code(error.code());
    if let Err(error) = check_share_groups_enabled(call) {
        return responder.send(&refuse(error));
    }
    let group = request.group_id.clone();
    forward(call, &group, Request::ShareGroupHeartbeat(request), responder, extract!(ShareGroupHeartbeat), refuse);
}
