//! DescribeCluster: the brokers or controllers of the cluster.

use andiron_broker_context::authorize::{NO_OPERATIONS, Resource};
use andiron_broker_context::response::Responder;
use andiron_broker_context::session::ListenerType;
use andiron_broker_handlers::call::Call;
use andiron_broker_handlers::metadata::controller_id;
use andiron_protocol::ErrorCode;
use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use andiron_protocol::messages::{BrokerId, DescribeClusterRequest, DescribeClusterResponse};

const BROKERS: i8 = 1;
const CONTROLLERS: i8 = 2;

pub(crate) fn handle(call: &Call<'_>, request: DescribeClusterRequest, responder: Responder) {
    let here = if call.session.listener_type == ListenerType::Controller { CONTROLLERS } else { BROKERS };
    let asked = if call.version >= 1 { request.endpoint_type } else { BROKERS };
    if asked != here {
        let (error, message) = if matches!(asked, BROKERS | CONTROLLERS) {
            let [here, asked] = [here, asked].map(|kind| if kind == BROKERS { "BROKER" } else { "CONTROLLER" });
            let message = format!(
                "The request was sent to an endpoint of type {here}, but we wanted an endpoint of type {asked}"
            );
            (ErrorCode::MismatchedEndpointType, message)
        } else {
            (ErrorCode::UnsupportedEndpointType, format!("Unsupported endpoint type {asked}"))
        };
        let error = if call.version >= 1 { error } else { ErrorCode::InvalidRequest };
        let answer = DescribeClusterResponse::default()
            .with_error_code(error.code())
            .with_error_message(Some(StrBytes::from_string(message)));
        responder.send(&answer);
        return;
    }
    let snapshot = call.snapshot();
    let image = &snapshot.image;
    let fenced_too = call.version >= 2 && request.include_fenced_brokers;
    let brokers = if here == CONTROLLERS { controllers(call) } else { brokers(call, fenced_too) };
    let controller = match here {
        CONTROLLERS => call.services.quorum.quorum_status().leader.unwrap_or(-1),
        _ => controller_id(image, &call.session.listener),
    };
    let operations = if request.include_cluster_authorized_operations {
        call.permissions.operations(Resource::Cluster)
    } else {
        NO_OPERATIONS
    };
    let mut answer = DescribeClusterResponse::default()
        .with_cluster_id(StrBytes::from_string(image.cluster_id().to_owned()))
        .with_controller_id(BrokerId(controller))
        .with_brokers(brokers)
        .with_cluster_authorized_operations(operations);
    if call.version >= 1 {
        answer = answer.with_endpoint_type(here);
    }
    responder.send(&answer);
}

fn brokers(call: &Call<'_>, fenced_too: bool) -> Vec<DescribeClusterBroker> {
    let snapshot = call.snapshot();
    let brokers = snapshot.image.brokers().filter(|broker| fenced_too || !broker.fenced).filter_map(|broker| {
        let endpoint = broker.endpoint(&call.session.listener)?;
        let answer = DescribeClusterBroker::default()
            .with_broker_id(BrokerId(broker.id))
            .with_host(StrBytes::from_string(endpoint.host.clone()))
            .with_port(i32::from(endpoint.port))
            .with_rack(broker.rack.clone().map(StrBytes::from_string));
        Some(if call.version >= 2 { answer.with_is_fenced(broker.fenced) } else { answer })
    });
    brokers.collect()
}

fn controllers(call: &Call<'_>) -> Vec<DescribeClusterBroker> {
    let snapshot = call.snapshot();
    let controllers = snapshot.image.controllers().filter_map(|controller| {
        let endpoint =
            controller.end_points.iter().find(|endpoint| endpoint.name.eq_ignore_ascii_case(&call.session.listener))?;
        let described = DescribeClusterBroker::default()
            .with_broker_id(BrokerId(controller.controller_id))
            .with_host(StrBytes::from_string(endpoint.host.clone()))
            .with_port(i32::from(endpoint.port));
        Some(described)
    });
    controllers.collect()
}
