//! The requests between the replicas of the metadata log, and an operator's changes of the voter set.

use andiron_broker_context::response::Responder;
use andiron_broker_handlers::call::Call;
use andiron_broker_quorum::{LeaderRequest, LeaderResponse};
use andiron_protocol::ErrorCode;
use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::{
    AddRaftVoterRequest, AddRaftVoterResponse, RemoveRaftVoterRequest, RemoveRaftVoterResponse,
};
use andiron_replication::quorum::Request;
use andiron_replication::quorum::wire::QuorumRpc;

pub(crate) fn handle<R: QuorumRpc>(call: &Call<'_>, rpc: R, responder: Responder) {
    let respond = move |response| responder.send(&R::write_response(response));
    let request = rpc.read_request();
    if let Some(Request::Fetch(fetch)) = &request {
        call.session.set_peer_node(fetch.replica.id);
    }
    call.services.quorum.submit_to_replica(rpc.cluster_id(), request, respond);
}

pub(crate) fn add_voter(call: &Call<'_>, request: AddRaftVoterRequest, responder: Responder) {
    change_voters(call, request.cluster_id.clone(), LeaderRequest::AddVoter(request), |code, message| {
        responder.send(&AddRaftVoterResponse::default().with_error_code(code).with_error_message(message));
    });
}

pub(crate) fn remove_voter(call: &Call<'_>, request: RemoveRaftVoterRequest, responder: Responder) {
    change_voters(call, request.cluster_id.clone(), LeaderRequest::RemoveVoter(request), |code, message| {
        responder.send(&RemoveRaftVoterResponse::default().with_error_code(code).with_error_message(message));
    });
}

fn change_voters(
    call: &Call<'_>,
    cluster_id: Option<StrBytes>,
    request: LeaderRequest,
    respond: impl FnOnce(i16, Option<StrBytes>) + Send + 'static,
) {
    let waiter = move |response: Result<LeaderResponse, ErrorCode>| match response {
        Ok(LeaderResponse::VotersChanged(error, message)) => respond(error.code(), message.map(StrBytes::from_string)),
        other => respond(other.err().unwrap_or(ErrorCode::UnknownServerError).code(), None),
    };
    if call.services.quorum.is_foreign(cluster_id.as_deref()) {
        let (given, own) = (cluster_id.unwrap_or_default(), &call.context().cluster_id);
        let message = format!("The given id \"{given}\" doesn't match the cluster id \"{own}\"");
        waiter(Ok(LeaderResponse::VotersChanged(ErrorCode::InconsistentClusterId, Some(message))));
    } else {
        call.services.quorum.submit_to_leader(request.of(call.client()), Box::new(waiter));
    }
}
