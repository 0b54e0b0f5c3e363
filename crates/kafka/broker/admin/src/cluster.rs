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
    let own_type = if call.session.listener_type == ListenerType::Controller { CONTROLLERS } else { BROKERS };
    let requested_type = if call.version >= 1 { request.endpoint_type } else { BROKERS };
    if requested_type != own_type {
        let (error, message) = if matches!(requested_type, BROKERS | CONTROLLERS) {
            let [own_type, requested_type] =
                [own_type, requested_type].map(|kind| if kind == BROKERS { "BROKER" } else { "CONTROLLER" });
            let message = format!(
                "The request was sent to an endpoint of type {own_type}, but we wanted an endpoint of type {requested_type}"
            );
            (ErrorCode::MismatchedEndpointType, message)
        } else {
            (ErrorCode::UnsupportedEndpointType, format!("Unsupported endpoint type {requested_type}"))
        };
        let error = if call.version >= 1 { error } else { ErrorCode::InvalidRequest };
        let response = DescribeClusterResponse::default()
            .with_error_code(error.code())
            .with_error_message(Some(StrBytes::from_string(message)));
        responder.send(&response);
        return;
    }

    let snapshot = call.snapshot();
    let image = &snapshot.image;
    let include_fenced = call.version >= 2 && request.include_fenced_brokers;
    let brokers = if own_type == CONTROLLERS { controllers(call) } else { brokers(call, include_fenced) };
    let controller = match own_type {
        CONTROLLERS => call.services.quorum.quorum_status().leader.unwrap_or(-1),
        _ => controller_id(image, &call.session.listener),
    };
    let operations = if request.include_cluster_authorized_operations {
        call.permissions.operations(Resource::Cluster)
    } else {
        NO_OPERATIONS
    };

    let mut response = DescribeClusterResponse::default()
        .with_cluster_id(StrBytes::from_string(image.cluster_id().to_owned()))
        .with_controller_id(BrokerId(controller))
        .with_brokers(brokers)
        .with_cluster_authorized_operations(operations);
    if call.version >= 1 {
        response = response.with_endpoint_type(own_type);
    }
    responder.send(&response);
}

fn brokers(call: &Call<'_>, include_fenced: bool) -> Vec<DescribeClusterBroker> {
    let snapshot = call.snapshot();
    let brokers = snapshot.image.brokers().filter(|broker| include_fenced || !broker.fenced).filter_map(|broker| {
        let endpoint = broker.endpoint(&call.session.listener)?;
        let response = DescribeClusterBroker::default()
            .with_broker_id(BrokerId(broker.id))
            .with_host(StrBytes::from_string(endpoint.host.clone()))
            .with_port(i32::from(endpoint.port))
            .with_rack(broker.rack.clone().map(StrBytes::from_string));
        Some(if call.version >= 2 { response.with_is_fenced(broker.fenced) } else { response })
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
