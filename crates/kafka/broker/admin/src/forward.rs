//! Passes a client's request to the active controller.

use andiron_broker_context::response::Responder;
use andiron_broker_handlers::call::Call;
use andiron_broker_handlers::error_response::ErrorResponse;
use andiron_metadata::controller;
use andiron_protocol::ErrorCode;
use andiron_protocol::kafka::protocol::{Encodable, HeaderVersion};

/// Submits a request to the controller. `answer` converts its response for the client, `failed` an error.
pub(crate) fn forward<A: Encodable + HeaderVersion>(
    call: &Call<'_>,
    request: controller::Request,
    responder: Responder,
    answer: impl FnOnce(controller::Response) -> Option<A> + Send + 'static,
    failed: impl FnOnce(ErrorCode) -> A + Send + 'static,
) {
    call.services.quorum.forward_to_controller(
        call.client(),
        request,
        Box::new(move |answered| match answered.map(answer) {
            Ok(Some(answer)) => responder.send(&answer),
            Ok(None) => tracing::error!("unexpected response type from the controller"),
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
    answer: impl FnOnce(controller::Response) -> Option<R::Response> + Send + 'static,
) {
    let (wrapped, version) = (wrap(request.clone()), call.version);
    let failed = move |error| request.error_response(version, error, Some(error.message().into()));
    forward(call, wrapped, responder, answer, failed);
}
