//! Passes a client's request to the active controller.

use andiron_broker_context::response::Responder;
use andiron_broker_handlers::call::Call;
use andiron_broker_handlers::error_response::ErrorResponse;
use andiron_metadata::controller;
use andiron_protocol::ErrorCode;
use andiron_protocol::kafka::protocol::{Encodable, HeaderVersion};

/// Submits a request to the controller. `convert` makes the client's response from the controller's, and `failed` from
/// an error.
pub(crate) fn forward<A: Encodable + HeaderVersion>(
    call: &Call<'_>,
    request: controller::Request,
    responder: Responder,
    convert: impl FnOnce(controller::Response) -> Option<A> + Send + 'static,
    failed: impl FnOnce(ErrorCode) -> A + Send + 'static,
) {
    call.services.quorum.forward_to_controller(
        call.client(),
        request,
        Box::new(move |result| match result.map(convert) {
            Ok(Some(response)) => responder.send(&response),
            Ok(None) => log_unexpected_response(),
            Err(error) => responder.send(&failed(error)),
        }),
    );
}

/// Like [`forward`], for a request of which this node answers no part itself.
pub(crate) fn forward_whole<R: ErrorResponse + Clone + Send + 'static>(
    call: &Call<'_>,
    request: R,
    wrap: impl FnOnce(R) -> controller::Request,
    responder: Responder,
    convert: impl FnOnce(controller::Response) -> Option<R::Response> + Send + 'static,
) {
    let (wrapped, version) = (wrap(request.clone()), call.version);
    let failed = move |error| request.error_response(version, error, Some(error.message().into()));
    forward(call, wrapped, responder, convert, failed);
}

/// Logs that the controller has sent the response of another API. The client's connection closes with its responder.
pub(crate) fn log_unexpected_response() {
    tracing::error!("unexpected response type from the controller");
}
