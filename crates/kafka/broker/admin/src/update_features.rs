//! UpdateFeatures: the controller's matter.

use andiron_broker_context::response::Responder;
use andiron_broker_handlers::call::Call;
use andiron_metadata::controller::{Request, Response};
use andiron_protocol::messages::UpdateFeaturesRequest;

use crate::forward::forward_whole;

pub(crate) fn handle(call: &Call<'_>, request: UpdateFeaturesRequest, responder: Responder) {
    let version = call.version;
    let answer = move |answered| match answered {
        // It is all or nothing; from version 2 on nothing more is said of each feature.
        Response::UpdateFeatures(answer) if version >= 2 => Some(answer.with_results(Vec::new())),
        Response::UpdateFeatures(answer) => Some(answer),
        _ => None,
    };
    forward_whole(call, request, Request::UpdateFeatures, responder, answer);
}
