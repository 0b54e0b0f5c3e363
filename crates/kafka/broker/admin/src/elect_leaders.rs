//! ElectLeaders: forwarded to the controller.

use andiron_broker_context::response::Responder;
use andiron_broker_handlers::call::Call;
use andiron_metadata::controller::{Request, Response};
use andiron_protocol::messages::ElectLeadersRequest;

use crate::forward::forward_whole;

pub(crate) fn handle(call: &Call<'_>, request: ElectLeadersRequest, responder: Responder) {
    let version = call.version;
    let convert = move |result| match result {
        Response::ElectLeaders(response) if version == 0 => Some(response.with_error_code(0)),
        Response::ElectLeaders(response) => Some(response),
        _ => None,
    };
    forward_whole(call, request, Request::ElectLeaders, responder, convert);
}
