//! The APIs that describe the groups of one kind other than classic. A group is shown only to a client that may describe
//! all the topics in its description.

use andiron_broker_context::authorize::{Operation, Resource};
use andiron_broker_context::gather::Gather;
use andiron_broker_context::response::Responder;
use andiron_broker_coordinators::groups::CoordinatorResult;
use andiron_broker_handlers::call::Call;
use andiron_broker_handlers::groups::{
    check_share_groups_enabled, is_consumer_protocol_enabled, is_streams_protocol_enabled,
};
use andiron_coordinator::{Request, Response};
use andiron_protocol::ErrorCode;
use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::consumer_group_describe_response::DescribedGroup as ConsumerGroup;
use andiron_protocol::messages::share_group_describe_response::DescribedGroup as ShareGroup;
use andiron_protocol::messages::streams_group_describe_response::DescribedGroup as StreamsGroup;
use andiron_protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, GroupId, ShareGroupDescribeRequest,
    ShareGroupDescribeResponse, StreamsGroupDescribeRequest, StreamsGroupDescribeResponse, TopicName,
};

use crate::groups::authorized_operations;

/// One group in a response.
trait Description: Sized + Send + 'static {
    /// Kafka's message if the client may not describe one of its topics.
    const DENIED_TOPIC: &'static str =
        "The group has described topic(s) that the client is not authorized to describe.";

    fn of(response: Response) -> Option<Self>;

    fn refused(id: GroupId, error: ErrorCode, message: Option<StrBytes>) -> Self;

    fn topics(&self) -> impl Iterator<Item = &TopicName>;

    /// `operations` is given the error code.
    fn with_operations(self, operations: impl FnOnce(i16) -> i32) -> Self;
}

/// The items of [`Description`] that differ only in their types.
macro_rules! description {
    ($response:pat => $group:expr) => {
        fn of(response: Response) -> Option<Self> {
            let $response = response else { return None };
            $group
        }

        fn refused(id: GroupId, error: ErrorCode, message: Option<StrBytes>) -> Self {
            Self::default().with_group_id(id).with_error_code(error.code()).with_error_message(message)
        }

        fn with_operations(self, operations: impl FnOnce(i16) -> i32) -> Self {
            let operations = operations(self.error_code);
            self.with_authorized_operations(operations)
        }
    };
}

impl Description for ConsumerGroup {
    description!(Response::ConsumerGroupDescribe(mut response) => response.groups.pop());

    fn topics(&self) -> impl Iterator<Item = &TopicName> {
        let assignments = self.members.iter().flat_map(|member| [&member.assignment, &member.target_assignment]);
        assignments.flat_map(|assignment| &assignment.topic_partitions).map(|topic| &topic.topic_name)
    }
}

impl Description for ShareGroup {
    description!(Response::ShareGroupDescribe(group) => Some(group));

    fn topics(&self) -> impl Iterator<Item = &TopicName> {
        self.members.iter().flat_map(|member| &member.assignment.topic_partitions).map(|topic| &topic.topic_name)
    }
}

impl Description for StreamsGroup {
    const DENIED_TOPIC: &'static str = "The described group uses topics that the client is not authorized to describe.";

    description!(Response::StreamsGroupDescribe(mut response) => response.groups.pop());

    fn topics(&self) -> impl Iterator<Item = &TopicName> {
        self.topology.iter().flat_map(|topology| topology.subtopologies.iter().flatten()).flat_map(|part| {
            let internal = part.repartition_source_topics.iter().chain(&part.state_changelog_topics);
            part.source_topics.iter().chain(&part.repartition_sink_topics).chain(internal.map(|topic| &topic.name))
        })
    }
}

pub(crate) fn consumer(call: &Call<'_>, request: ConsumerGroupDescribeRequest, responder: Responder) {
    let single = |id| Request::ConsumerGroupDescribe(ConsumerGroupDescribeRequest::default().with_group_ids(vec![id]));
    let respond = move |groups| responder.send(&ConsumerGroupDescribeResponse::default().with_groups(groups));
    let operations = request.include_authorized_operations;
    describe(call, is_consumer_protocol_enabled(call), request.group_ids, operations, single, respond);
}

pub(crate) fn share(call: &Call<'_>, request: ShareGroupDescribeRequest, responder: Responder) {
    let respond = move |groups| responder.send(&ShareGroupDescribeResponse::default().with_groups(groups));
    let (is_enabled, operations) = (check_share_groups_enabled(call).is_ok(), request.include_authorized_operations);
    describe(call, is_enabled, request.group_ids, operations, Request::ShareGroupDescribe, respond);
}

pub(crate) fn streams(call: &Call<'_>, mut request: StreamsGroupDescribeRequest, responder: Responder) {
    let (ids, operations) = (std::mem::take(&mut request.group_ids), request.include_authorized_operations);
    let single = |id| Request::StreamsGroupDescribe(request.clone().with_group_ids(vec![id]));
    let respond = move |groups| responder.send(&StreamsGroupDescribeResponse::default().with_groups(groups));
    describe(call, is_streams_protocol_enabled(call), ids, operations, single, respond);
}

/// Sends the request that `single` makes for each group to its coordinator.
fn describe<D: Description>(
    call: &Call<'_>,
    is_enabled: bool,
    ids: Vec<GroupId>,
    include_operations: bool,
    single: impl Fn(GroupId) -> Request,
    respond: impl FnOnce(Vec<D>) + Send + 'static,
) {
    let gather = Gather::new(ids.len(), respond);
    for (slot, id) in ids.into_iter().enumerate() {
        let checked = if is_enabled {
            call.permissions.check(Operation::Describe, Resource::Group(&id))
        } else {
            Err(ErrorCode::UnsupportedVersion)
        };
        if let Some(error) = checked.err().or(id.is_empty().then_some(ErrorCode::InvalidGroupId)) {
            gather.put(slot, D::refused(id, error, None));
            continue;
        }

        let (gather, permissions, group) = (gather.clone(), call.permissions.clone(), id.clone());
        let on_response = move |result: CoordinatorResult| {
            let is_denied = |topic: &TopicName| permissions.check(Operation::Describe, Resource::Topic(topic)).is_err();
            let described = match result.and_then(|response| D::of(response).ok_or(ErrorCode::UnknownServerError)) {
                Ok(described) if described.topics().any(is_denied) => {
                    D::refused(group, ErrorCode::TopicAuthorizationFailed, Some(D::DENIED_TOPIC.into()))
                }
                Ok(described) => described
                    .with_operations(|error| authorized_operations(&permissions, &group, include_operations, error)),
                Err(error) => D::refused(group, error, None),
            };
            gather.put(slot, described);
        };
        call.submit_to_group(&id, single(id.clone()), Box::new(on_response));
    }
}
