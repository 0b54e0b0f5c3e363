//! UnregisterBroker: the controller's matter.

use andiron_metadata::controller::{Request, Response};
use andiron_protocol::messages::UnregisterBrokerRequest;

use super::{Call, Responder, forward_whole};

pub(super) fn handle(call: &Call<'_>, request: UnregisterBrokerRequest, responder: Responder) {
    let answer = |answered| match answered {
        Response::UnregisterBroker(answer) => Some(answer),
        _ => None,
    };
    forward_whole(call, request, Request::UnregisterBroker, responder, answer);
}
