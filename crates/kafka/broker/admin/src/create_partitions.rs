//! CreatePartitions: authorizes the request, applies the quota and forwards it to the controller.

use andiron_broker_context::authorize::{Operation, Resource};
use andiron_broker_context::response::Responder;
use andiron_broker_handlers::call::Call;
use andiron_broker_handlers::duplicates::{DUPLICATE_NAME, distinct};
use andiron_metadata::controller::{Request, Response};
use andiron_protocol::ErrorCode;
use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use andiron_protocol::messages::{CreatePartitionsRequest, CreatePartitionsResponse, TopicName};

use crate::forward::log_unexpected_response;
use crate::mutation_quota::{OVER_QUOTA, forwarded_client, take_over_quota};

/// The first version whose clients retry THROTTLING_QUOTA_EXCEEDED.
const STRICT_QUOTA_FROM: i16 = 3;

pub(crate) fn handle(call: &Call<'_>, mut request: CreatePartitionsRequest, responder: Responder) {
    let denied = request
        .topics
        .extract_if(.., |topic| call.permissions.check(Operation::Alter, Resource::Topic(&topic.name)).is_err());
    let denied = distinct(denied.map(|topic| topic.name)).map(|(name, is_repeated)| match is_repeated {
        true => failure(name, ErrorCode::InvalidRequest, Some(DUPLICATE_NAME)),
        false => failure(name, ErrorCode::TopicAuthorizationFailed, None),
    });
    let mut refused: Vec<_> = denied.collect();

    let (over_quota, throttle_ms) = take_over_quota(call, &mut request.topics, STRICT_QUOTA_FROM, |snapshot, topic| {
        let existing = snapshot.image.topic(&topic.name).map_or(0, |topic| topic.partitions.len());
        usize::try_from(topic.count).unwrap_or(0).saturating_sub(existing)
    });
    refused.extend(
        over_quota.into_iter().map(|topic| failure(topic.name, ErrorCode::ThrottlingQuotaExceeded, Some(OVER_QUOTA))),
    );

    let names: Vec<_> = request.topics.iter().map(|topic| topic.name.clone()).collect();
    let respond = move |result| {
        let mut response = match result {
            Ok(Response::CreatePartitions(response)) => response,
            Ok(_) => return log_unexpected_response(),
            Err(error) => CreatePartitionsResponse::default()
                .with_results(names.into_iter().map(|name| failure(name, error, None)).collect()),
        };
        response.results.extend(refused);
        response.throttle_time_ms = response.throttle_time_ms.max(throttle_ms);
        responder.send(&response);
    };
    let client = forwarded_client(call, STRICT_QUOTA_FROM);
    call.services.quorum.forward_to_controller(client, Request::CreatePartitions(request), Box::new(respond));
}

fn failure(name: TopicName, error: ErrorCode, message: Option<&'static str>) -> CreatePartitionsTopicResult {
    let result = CreatePartitionsTopicResult::default().with_name(name).with_error_code(error.code());
    result.with_error_message(message.map(StrBytes::from_static_str))
}
