//! CreateTopics: authorizes the request and forwards it to the controller.

use andiron_broker_context::authorize::{Operation, Permissions, Resource};
use andiron_broker_context::response::Responder;
use andiron_broker_context::session::ListenerType;
use andiron_broker_handlers::call::Call;
use andiron_broker_handlers::duplicates::{DUPLICATE_NAME, distinct};
use andiron_metadata::config::Effective;
use andiron_metadata::controller::{METADATA_TOPIC, Request, Response};
use andiron_metadata::internal_topics;
use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::create_topics_response::CreatableTopicResult;
use andiron_protocol::messages::{CreateTopicsRequest, CreateTopicsResponse, TopicName};
use andiron_protocol::{ErrorCode, Uuid};

use crate::forward::log_unexpected_response;
use crate::mutation_quota::{OVER_QUOTA, forwarded_client, take_over_quota};

/// The first version whose clients retry THROTTLING_QUOTA_EXCEEDED.
const STRICT_QUOTA_FROM: i16 = 6;

pub(crate) fn handle(call: &Call<'_>, mut request: CreateTopicsRequest, responder: Responder) {
    let permissions = call.permissions.clone();
    // The controller refuses the name of the metadata log for every user.
    let is_denied =
        |name: &str| name != METADATA_TOPIC && permissions.check_cluster_or_topic(Operation::Create, name).is_err();
    let denied = request.topics.extract_if(.., |topic| is_denied(&topic.name));
    let denied = distinct(denied.map(|topic| topic.name)).map(|(name, is_repeated)| match is_repeated {
        true => failure(name, ErrorCode::InvalidRequest, DUPLICATE_NAME),
        false => failure(name, ErrorCode::TopicAuthorizationFailed, "Authorization failed."),
    });
    let mut refused: Vec<_> = denied.collect();
    refused.extend(take_reserved(call, &mut request));

    let default = call.config().settings.int("num.partitions");
    let (over_quota, throttle_ms) = take_over_quota(call, &mut request.topics, STRICT_QUOTA_FROM, |_, topic| {
        let requested = if topic.num_partitions < 0 { default } else { topic.num_partitions };
        topic.assignments.len().max(usize::try_from(requested).unwrap_or(0))
    });
    refused.extend(
        over_quota.into_iter().map(|topic| failure(topic.name, ErrorCode::ThrottlingQuotaExceeded, OVER_QUOTA)),
    );

    let ids = request.topics.iter().map(|_| call.context().random.uuid()).collect();
    let names: Vec<_> = request.topics.iter().map(|topic| topic.name.clone()).collect();
    let version = call.version;
    let respond = move |result| {
        let mut response = match result {
            Ok(Response::CreateTopics(response)) => response,
            Ok(_) => return log_unexpected_response(),
            Err(error) => CreateTopicsResponse::default()
                .with_topics(names.into_iter().map(|name| failure(name, error, "")).collect()),
        };
        response.topics.iter_mut().for_each(|topic| hide_configs(topic, &permissions));
        response.topics.extend(refused);
        response.throttle_time_ms = response.throttle_time_ms.max(throttle_ms);
        responder.send(&for_version(response, version));
    };
    let client = forwarded_client(call, STRICT_QUOTA_FROM);
    call.services.quorum.forward_to_controller(client, Request::CreateTopics { request, ids }, Box::new(respond));
}

/// Removes the topics that only a node creates. Its request does not come through a broker's listener.
fn take_reserved(call: &Call<'_>, request: &mut CreateTopicsRequest) -> Vec<CreatableTopicResult> {
    if call.session.listener_type == ListenerType::Controller {
        return Vec::new();
    }
    let image = &call.snapshot().image;
    let settings = Effective::new(&call.config().settings, image);
    let is_reserved = |name: &str| internal_topics::refuses(name, |rules| rules.creation, image, &settings);
    let reserved = request.topics.extract_if(.., |topic| is_reserved(&topic.name));
    let results = distinct(reserved.map(|topic| topic.name)).map(|(name, _)| {
        let (error, message) = match image.topic(&name) {
            Some(_) => (ErrorCode::TopicAlreadyExists, format!("Topic '{}' already exists.", name.as_str())),
            None => (ErrorCode::InvalidRequest, format!("Creation of internal topic {} is prohibited.", name.as_str())),
        };
        failure(name, error, &message)
    });
    results.collect()
}

fn failure(name: TopicName, error: ErrorCode, message: &str) -> CreatableTopicResult {
    let result = CreatableTopicResult::default().with_name(name).with_error_code(error.code());
    result.with_error_message(Some(StrBytes::from_string(message.to_owned())))
}

/// Removes the settings of a new topic from its result unless the client may describe them.
fn hide_configs(topic: &mut CreatableTopicResult, permissions: &Permissions) {
    if topic.error_code == 0 && !permissions.allows(Operation::DescribeConfigs, Resource::Topic(&topic.name)) {
        topic.topic_config_error_code = ErrorCode::TopicAuthorizationFailed.code();
        (topic.configs, topic.num_partitions, topic.replication_factor) = (None, -1, -1);
    }
}

/// Keeps the fields that a version has. From version 5 on, Java's admin client fails on a null list of configs.
fn for_version(mut response: CreateTopicsResponse, version: i16) -> CreateTopicsResponse {
    for topic in &mut response.topics {
        if version >= 5 {
            topic.configs.get_or_insert_default();
        } else {
            *topic = CreatableTopicResult::default()
                .with_name(topic.name.clone())
                .with_error_code(topic.error_code)
                .with_error_message(topic.error_message.take());
        }
        if version < 7 {
            topic.topic_id = Uuid::nil();
        }
    }
    response
}
