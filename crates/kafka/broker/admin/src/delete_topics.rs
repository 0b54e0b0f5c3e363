//! DeleteTopics: authorizes the request, applies the quota and forwards it to the controller.

use andiron_broker_context::authorize::{Operation, Resource};
use andiron_broker_context::response::Responder;
use andiron_broker_handlers::call::Call;
use andiron_broker_handlers::duplicates::{DUPLICATE_NAME, distinct};
use andiron_metadata::controller::{Request, Response};
use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::delete_topics_request::DeleteTopicState;
use andiron_protocol::messages::delete_topics_response::DeletableTopicResult;
use andiron_protocol::messages::{DeleteTopicsRequest, DeleteTopicsResponse, TopicName};
use andiron_protocol::topic::JOBS_TOPIC;
use andiron_protocol::{ErrorCode, Uuid};

use crate::forward::log_unexpected_response;
use crate::mutation_quota::{OVER_QUOTA, forwarded_client, take_over_quota};

/// The first version that may name topics by id.
const TOPIC_STATES_FROM: i16 = 6;

/// The first version whose clients know TOPIC_DELETION_DISABLED.
const DELETION_DISABLED_FROM: i16 = 3;

/// The first version whose clients retry THROTTLING_QUOTA_EXCEEDED.
const STRICT_QUOTA_FROM: i16 = 5;

pub(crate) fn handle(call: &Call<'_>, mut request: DeleteTopicsRequest, responder: Responder) {
    let by_name = std::mem::take(&mut request.topic_names);
    request.topics.extend(by_name.into_iter().map(|name| DeleteTopicState::default().with_name(Some(name))));
    if !call.config().delete_topic_enable {
        let topics =
            request.topics.into_iter().map(|topic| failure(name_and_id(topic), ErrorCode::TopicDeletionDisabled, None));
        return respond(DeleteTopicsResponse::default().with_responses(topics.collect()), responder);
    }

    let mut refused = take_denied(call, &mut request.topics);
    let (over_quota, throttle_ms) = take_over_quota(call, &mut request.topics, STRICT_QUOTA_FROM, |snapshot, topic| {
        let image = &snapshot.image;
        let found = topic.name.as_ref().map_or_else(|| image.topic_by_id(topic.topic_id), |name| image.topic(name));
        found.map_or(0, |topic| topic.partitions.len())
    });
    refused.extend(
        over_quota
            .into_iter()
            .map(|topic| failure(name_and_id(topic), ErrorCode::ThrottlingQuotaExceeded, Some(OVER_QUOTA))),
    );

    let names: Vec<_> = request.topics.iter().cloned().map(name_and_id).collect();
    let waiter = move |result| {
        let mut response = match result {
            Ok(Response::DeleteTopics(response)) => response,
            Ok(_) => return log_unexpected_response(),
            Err(error) => DeleteTopicsResponse::default()
                .with_responses(names.into_iter().map(|name| failure(name, error, None)).collect()),
        };
        response.responses.extend(refused);
        response.throttle_time_ms = response.throttle_time_ms.max(throttle_ms);
        respond(response, responder);
    };
    let client = forwarded_client(call, STRICT_QUOTA_FROM);
    call.services.quorum.forward_to_controller(client, Request::DeleteTopics(request), Box::new(waiter));
}

/// Removes the topics that the client may not delete and returns their results. Only a client that may describe a topic
/// learns its name, or that it is missing.
fn take_denied(call: &Call<'_>, topics: &mut Vec<DeleteTopicState>) -> Vec<DeletableTopicResult> {
    // A right on the cluster that covers the topic of jobs covers all topics.
    if call.permissions.allows_by_cluster(Operation::Delete, JOBS_TOPIC) {
        return Vec::new();
    }

    let image = &call.snapshot().image;
    let is_denied = |operation, name: &str| {
        !call.permissions.allows_by_cluster(Operation::Delete, name)
            && call.permissions.check(operation, Resource::Topic(name)).is_err()
    };
    let denied = topics.extract_if(.., |topic| match (&topic.name, topic.topic_id.is_nil()) {
        (Some(name), true) => is_denied(Operation::Delete, name) || is_denied(Operation::Describe, name),
        // The controller may already know an id that this image lacks.
        (None, false) => {
            image.topic_by_id(topic.topic_id).is_none_or(|topic| is_denied(Operation::Delete, &topic.name))
        }
        // The controller refuses these as invalid.
        (Some(_), false) | (None, true) => false,
    });

    let is_visible = |name: &str| call.permissions.allows(Operation::Describe, Resource::Topic(name));
    let results = distinct(denied.map(name_and_id)).map(|((name, id), is_repeated)| {
        if is_repeated {
            let message = if name.is_some() { DUPLICATE_NAME } else { "Duplicate topic id." };
            return failure((name, id), ErrorCode::InvalidRequest, Some(message));
        }
        let by_id = image.topic_by_id(id);
        let error = match &name {
            Some(name) if is_visible(name) && image.topic(name).is_none() => ErrorCode::UnknownTopicOrPartition,
            None if by_id.is_none() => ErrorCode::UnknownTopicId,
            _ => ErrorCode::TopicAuthorizationFailed,
        };
        let found = by_id.filter(|topic| is_visible(&topic.name)).map(|topic| TopicName(topic.name.to_string().into()));
        failure((name.or(found), id), error, Some(&error.message()))
    });
    results.collect()
}

fn name_and_id(topic: DeleteTopicState) -> (Option<TopicName>, Uuid) {
    (topic.name, topic.topic_id)
}

fn failure((name, id): (Option<TopicName>, Uuid), error: ErrorCode, message: Option<&str>) -> DeletableTopicResult {
    let result = DeletableTopicResult::default().with_name(name).with_topic_id(id).with_error_code(error.code());
    result.with_error_message(message.map(|text| StrBytes::from_string(text.to_owned())))
}

/// Sends the fields that the request's version has.
fn respond(mut response: DeleteTopicsResponse, responder: Responder) {
    for topic in &mut response.responses {
        if responder.version < DELETION_DISABLED_FROM && topic.error_code == ErrorCode::TopicDeletionDisabled.code() {
            topic.error_code = ErrorCode::InvalidRequest.code();
        }
        if responder.version < TOPIC_STATES_FROM {
            topic.topic_id = Uuid::nil();
        }
        if responder.version < 5 {
            topic.error_message = None;
        }
    }
    responder.send(&response);
}
