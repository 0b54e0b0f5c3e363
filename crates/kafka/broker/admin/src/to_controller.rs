//! The requests of other nodes to the active controller: their own, and those of their clients in an Envelope.

use andiron_broker_context::response::{FramePart, Reply, Responder, ResponseFrame};
use andiron_broker_context::session::Session;
use andiron_broker_handlers::call::Call;
use andiron_broker_handlers::dispatch;
use andiron_broker_handlers::error_response::ErrorResponse;
use andiron_broker_handlers::incoming::Route;
use andiron_metadata::controller::{Request, Response};
use andiron_protocol::messages::{ApiKey, EnvelopeRequest, EnvelopeResponse};
use andiron_protocol::{ErrorCode, api};

/// Returns the handler of a node's own request.
pub(crate) fn decide<R: ErrorResponse + Default>(wrap: fn(R) -> Request) -> impl FnOnce(&Call<'_>, R, Responder) {
    move |call, request, responder| submit(call, wrap(request), responder, refuse::<R>)
}

fn submit(call: &Call<'_>, request: Request, responder: Responder, refuse: fn(ErrorCode, Responder)) {
    // This node's own broker registers in process.
    if matches!(&request, Request::RegisterBroker(other) if other.broker_id.0 == call.config().node_id) {
        return refuse(ErrorCode::DuplicateBrokerRegistration, responder);
    }
    let waiter = move |response: Result<Response, ErrorCode>| match response {
        Ok(Response::RegisterController(response)) => responder.send(&response),
        Ok(Response::RegisterBroker(response)) => responder.send(&response),
        Ok(Response::Heartbeat(response)) => responder.send(&response),
        Ok(Response::AlterPartition(response)) => responder.send(&response),
        Ok(Response::AllocateProducerIds(response)) => responder.send(&response),
        Ok(Response::AssignReplicasToDirs(response)) => responder.send(&response),
        other => refuse(other.err().unwrap_or(ErrorCode::UnknownServerError), responder),
    };
    call.services.quorum.submit_to_own_controller(request, Box::new(waiter));
}

/// The error responses of these APIs repeat nothing of the request.
fn refuse<R: ErrorResponse + Default>(error: ErrorCode, responder: Responder) {
    let response = R::default().error_response(responder.version, error, None);
    responder.send(&response);
}

/// Handles the enclosed request with the rights and quotas of its client, and wraps the response.
pub(crate) fn envelope(call: &Call<'_>, request: EnvelopeRequest, responder: Responder, route: Route) {
    let client = match check_envelope(call, &request) {
        Ok(client) => client,
        Err(error) => return refuse::<EnvelopeRequest>(error, responder),
    };

    let reply = Reply::new(move |response| {
        if let ResponseFrame::Frame(parts) = &response
            && let [FramePart::Bytes(frame)] = parts.as_slice()
        {
            responder.send(&EnvelopeResponse::default().with_response_data(Some(frame.slice(size_of::<i32>()..))));
        }
    });
    if let Err(refusal) = dispatch::handle(call.services, route, &client, request.request_data, call.now, reply) {
        tracing::info!(peer = %call.session.peer, %refusal, "closing the connection: an Envelope has an invalid request");
    }
}

fn check_envelope(call: &Call<'_>, request: &EnvelopeRequest) -> Result<Session, ErrorCode> {
    let client = call.session.of_envelope(request)?;
    let [k0, k1, v0, v1, ..] = request.request_data[..] else { return Err(ErrorCode::InvalidRequest) };
    let key = i16::from_be_bytes([k0, k1]);
    let offered = api::find(api::BROKER, key).and(api::find(api::CONTROLLER, key));
    match offered.filter(|api| api.key != ApiKey::Fetch) {
        None => Err(ErrorCode::InvalidRequest),
        Some(api) if !api.has(i16::from_be_bytes([v0, v1])) => Err(ErrorCode::UnsupportedVersion),
        Some(_) if !call.services.quorum.quorum_status().is_leader => Err(ErrorCode::NotController),
        Some(_) if call.services.permissions(&client, key, call.now).are_pending() => Err(ErrorCode::NotController),
        Some(_) => Ok(client),
    }
}
