//! What other nodes ask of the active controller: their own requests, and those of their clients in an Envelope.

use andiron_metadata::controller::{Request, Response};
use andiron_protocol::messages::{
    AllocateProducerIdsResponse, AlterPartitionResponse, ApiKey, AssignReplicasToDirsResponse, BrokerHeartbeatResponse,
    BrokerRegistrationResponse, ControllerRegistrationResponse, EnvelopeRequest, EnvelopeResponse,
};
use andiron_protocol::{ErrorCode, api};

use super::{Call, Refusal, Responder};
use crate::authorize::{Operation, Resource, authorize};
use crate::response::{FramePart, Reply, ResponseFrame};

pub(super) fn handle(call: &Call<'_>, key: ApiKey, request: Request, responder: Responder) {
    if !authorize(&call.session.principal, Operation::ClusterAction, Resource::Cluster) {
        return refuse(key, ErrorCode::ClusterAuthorizationFailed, responder);
    }
    // This node's own broker registers in process.
    if matches!(&request, Request::RegisterBroker(other) if other.broker_id.0 == call.node.config().node_id) {
        return refuse(key, ErrorCode::DuplicateBrokerRegistration, responder);
    }
    let waiter = move |answer: Result<Response, ErrorCode>| match answer {
        Ok(Response::RegisterController(response)) => responder.send(&response),
        Ok(Response::RegisterBroker(response)) => responder.send(&response),
        Ok(Response::Heartbeat(response)) => responder.send(&response),
        Ok(Response::AlterPartition(response)) => responder.send(&response),
        Ok(Response::AllocateProducerIds(response)) => responder.send(&response),
        Ok(Response::AssignReplicasToDirs(response)) => responder.send(&response),
        other => refuse(key, other.err().unwrap_or(ErrorCode::UnknownServerError), responder),
    };
    call.node.submit_to_own_controller(request, Box::new(waiter));
}

fn refuse(key: ApiKey, error: ErrorCode, responder: Responder) {
    let code = error.code();
    match key {
        ApiKey::ControllerRegistration => {
            responder.send(&ControllerRegistrationResponse::default().with_error_code(code))
        }
        ApiKey::BrokerRegistration => responder.send(&BrokerRegistrationResponse::default().with_error_code(code)),
        ApiKey::BrokerHeartbeat => responder.send(&BrokerHeartbeatResponse::default().with_error_code(code)),
        ApiKey::AlterPartition => responder.send(&AlterPartitionResponse::default().with_error_code(code)),
        ApiKey::AllocateProducerIds => responder.send(&AllocateProducerIdsResponse::default().with_error_code(code)),
        ApiKey::AssignReplicasToDirs => responder.send(&AssignReplicasToDirsResponse::default().with_error_code(code)),
        _ => responder.send(&EnvelopeResponse::default().with_error_code(code)),
    }
}

/// Handles the enclosed request as if it had come by this connection, and wraps its response.
pub(super) fn envelope(call: &Call<'_>, request: EnvelopeRequest, responder: Responder) -> Result<(), Refusal> {
    if let Err(error) = check_envelope(call, &request.request_data) {
        refuse(ApiKey::Envelope, error, responder);
        return Ok(());
    }
    let reply = Reply::new(move |response| {
        if let ResponseFrame::Frame(parts) = &response
            && let [FramePart::Bytes(frame)] = parts.as_slice()
        {
            responder.send(&EnvelopeResponse::default().with_response_data(Some(frame.slice(size_of::<i32>()..))));
        }
    });
    super::handle(call.node, call.session, request.request_data, call.now, reply)
}

fn check_envelope(call: &Call<'_>, frame: &[u8]) -> Result<(), ErrorCode> {
    if !authorize(&call.session.principal, Operation::ClusterAction, Resource::Cluster) {
        return Err(ErrorCode::ClusterAuthorizationFailed);
    }
    let &[k0, k1, v0, v1, ..] = frame else { return Err(ErrorCode::InvalidRequest) };
    let key = i16::from_be_bytes([k0, k1]);
    let offered = api::find(api::BROKER, key).and(api::find(api::CONTROLLER, key));
    match offered.filter(|api| api.key != ApiKey::Fetch) {
        None => Err(ErrorCode::InvalidRequest),
        Some(api) if !api.has(i16::from_be_bytes([v0, v1])) => Err(ErrorCode::UnsupportedVersion),
        Some(_) if !call.node.quorum_status().is_leader => Err(ErrorCode::NotController),
        Some(_) => Ok(()),
    }
}
