//! ElectLeaders: the controller's matter.

use andiron_broker_context::response::Responder;
use andiron_broker_handlers::call::Call;
use andiron_metadata::controller::{Request, Response};
use andiron_protocol::messages::ElectLeadersRequest;

use crate::forward::forward_whole;

pub(crate) fn handle(call: &Call<'_>, request: ElectLeadersRequest, responder: Responder) {
    let version = call.version;
    let answer = move |answered| match answered {
        Response::ElectLeaders(answer) if version == 0 => Some(answer.with_error_code(0)),
        Response::ElectLeaders(answer) => Some(answer),
        _ => None,
    };
    forward_whole(call, request, Request::ElectLeaders, responder, answer);
}
