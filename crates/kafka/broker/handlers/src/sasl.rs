//! SaslHandshake and SaslAuthenticate on a listener without SASL, or after authentication: both fail with
//! ILLEGAL_SASL_STATE.

use andiron_broker_context::response::Responder;
use andiron_protocol::ErrorCode;
use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::{SaslAuthenticateResponse, SaslHandshakeResponse};

pub(crate) fn handshake(responder: Responder) {
    responder.send(&SaslHandshakeResponse::default().with_error_code(ErrorCode::IllegalSaslState.code()));
}

pub(crate) fn authenticate(responder: Responder) {
    let message = "SaslAuthenticate request received after successful authentication";
    let response = SaslAuthenticateResponse::default()
        .with_error_code(ErrorCode::IllegalSaslState.code())
        .with_error_message(Some(StrBytes::from_static_str(message)));
    responder.send(&response);
}
