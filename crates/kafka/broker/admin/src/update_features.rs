//! UpdateFeatures: forwarded to the controller.

use andiron_broker_context::response::Responder;
use andiron_broker_handlers::call::Call;
use andiron_metadata::controller::{Request, Response};
use andiron_protocol::messages::UpdateFeaturesRequest;

use crate::forward::forward_whole;

pub(crate) fn handle(call: &Call<'_>, request: UpdateFeaturesRequest, responder: Responder) {
    let version = call.version;
    let convert = move |result| match result {
        // All features change or none does, so from version 2 on there is no result for each.
        Response::UpdateFeatures(response) if version >= 2 => Some(response.with_results(Vec::new())),
        Response::UpdateFeatures(response) => Some(response),
        _ => None,
    };
    forward_whole(call, request, Request::UpdateFeatures, responder, convert);
}
