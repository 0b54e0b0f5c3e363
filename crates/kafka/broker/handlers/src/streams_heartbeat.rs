//! StreamsGroupHeartbeat: authorizes the topics of the topology, asks the group's coordinator, and has the internal
//! topics created that it misses.

use std::collections::BTreeSet;
use std::sync::Arc;

use andiron_broker_context::authorize::{Operation, Permissions, Resource};
use andiron_broker_context::response::Responder;
use andiron_broker_context::session::Client;
use andiron_broker_coordinators::groups::CoordinatorResult;
use andiron_broker_coordinators::streams_topics::StreamsTopics;
use andiron_coordinator::{Request, Response, StreamsHeartbeat};
use andiron_metadata::controller::invalid_topic_name;
use andiron_protocol::ErrorCode;
use andiron_protocol::messages::StreamsGroupHeartbeatRequest;
use andiron_protocol::topic::is_internal;

use crate::call::Call;
use crate::groups::is_streams_protocol_enabled;

/// How many topics that could not be created a status names.
const FAILURES_NAMED: usize = 3;

pub(crate) fn handle(call: &Call<'_>, request: StreamsGroupHeartbeatRequest, responder: Responder) {
    if let Err((error, message)) = check(call, &request) {
        return responder.send(&StreamsHeartbeat::failed(error, message.as_deref()).response);
    }
    let (permissions, client) = (call.permissions.clone(), call.client());
    let topics = Arc::clone(&call.services.coordinators.streams_topics);
    let respond = move |result: CoordinatorResult| {
        let mut heartbeat = match result {
            Ok(Response::StreamsGroupHeartbeat(heartbeat)) => *heartbeat,
            Ok(_) => StreamsHeartbeat::failed(ErrorCode::UnknownServerError, None),
            Err(error) => StreamsHeartbeat::failed(error, None),
        };
        if !heartbeat.missing_topics.is_empty() {
            create_missing_topics(&mut heartbeat, &topics, &permissions, client);
        }
        responder.send(&heartbeat.response);
    };
    let group = request.group_id.clone();
    call.submit_to_group(&group, Request::StreamsGroupHeartbeat(Box::new(request)), Box::new(respond));
}

/// The checks that need no coordinator, in Apache Kafka's order.
fn check(call: &Call<'_>, request: &StreamsGroupHeartbeatRequest) -> Result<(), (ErrorCode, Option<String>)> {
    if !is_streams_protocol_enabled(call) {
        return Err((ErrorCode::UnsupportedVersion, None));
    }
    let authorize = |operation, resource| call.permissions.check(operation, resource).map_err(|error| (error, None));
    authorize(Operation::Read, Resource::Group(&request.group_id))?;

    let subtopologies = request.topology.iter().flat_map(|topology| &topology.subtopologies);
    let topics = subtopologies.flat_map(|part| {
        let internal = part.repartition_source_topics.iter().chain(&part.state_changelog_topics);
        part.source_topics.iter().chain(&part.repartition_sink_topics).chain(internal.map(|topic| &topic.name))
    });
    let mut seen = BTreeSet::new();
    let topics: Vec<&str> = topics.map(|topic| topic.as_str()).filter(|topic| seen.insert(*topic)).collect();
    let listed = |is_wrong: fn(&str) -> bool| {
        let wrong: Vec<&str> = topics.iter().copied().filter(|topic| is_wrong(topic)).collect();
        (!wrong.is_empty()).then(|| wrong.join(","))
    };
    let fault = listed(is_internal)
        .map(|names| format!("Use of Kafka internal topics {names} in a Kafka Streams topology is prohibited."))
        .or_else(|| {
            let names = listed(|topic| invalid_topic_name(topic).is_some())?;
            Some(format!("Topic names {names} are not valid topic names."))
        });
    if fault.is_some() {
        return Err((ErrorCode::StreamsInvalidTopology, fault));
    }
    topics.iter().try_for_each(|topic| authorize(Operation::Describe, Resource::Topic(topic)))
}

/// Creates all or none of them.
fn create_missing_topics(
    heartbeat: &mut StreamsHeartbeat,
    topics: &Arc<StreamsTopics>,
    permissions: &Permissions,
    client: Client,
) {
    let missing = std::mem::take(&mut heartbeat.missing_topics);
    let names = missing.iter().map(|topic| topic.name.as_str());
    let denied: Vec<&str> =
        names.filter(|name| permissions.check_cluster_or_topic(Operation::Create, name).is_err()).collect();
    if !denied.is_empty() {
        return heartbeat.explain_missing_topics(&format!("Unauthorized to CREATE on topics {}", denied.join(", ")));
    }
    // Every member sees an error before the next attempt.
    let failed = topics.create(client, missing, 2 * i64::from(heartbeat.response.heartbeat_interval_ms));
    let named: Vec<String> =
        failed.iter().take(FAILURES_NAMED).map(|(topic, error)| format!("{topic} ({error})")).collect();
    let more =
        if failed.len() > named.len() { format!(" and {} more", failed.len() - named.len()) } else { String::new() };
    if !named.is_empty() {
        heartbeat.explain_missing_topics(&format!("Creation failed: {}{more}", named.join(", ")));
    }
}
