//! UnregisterBroker and UnregisterController: forwarded to the controller.

use andiron_broker_context::response::Responder;
use andiron_broker_handlers::call::Call;
use andiron_metadata::controller::{Request, Response};
use andiron_protocol::messages::{UnregisterBrokerRequest, UnregisterControllerRequest};

use crate::forward::forward_whole;

pub(crate) fn broker(call: &Call<'_>, request: UnregisterBrokerRequest, responder: Responder) {
    let convert = |result| match result {
        Response::UnregisterBroker(response) => Some(response),
        _ => None,
    };
    forward_whole(call, request, Request::UnregisterBroker, responder, convert);
}

pub(crate) fn controller(call: &Call<'_>, request: UnregisterControllerRequest, responder: Responder) {
    let convert = |result| match result {
        Response::UnregisterController(response) => Some(response),
        _ => None,
    };
    forward_whole(call, request, Request::UnregisterController, responder, convert);
}
