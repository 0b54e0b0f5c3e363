//! SaslHandshake and SaslAuthenticate on a listener without SASL, or after it: whoever asks is told that it is not the time.

use andiron_protocol::ErrorCode;
use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::{SaslAuthenticateResponse, SaslHandshakeResponse};

use super::Owed;

pub(super) fn handshake(owed: Owed) {
    owed.send(&SaslHandshakeResponse::default().with_error_code(ErrorCode::IllegalSaslState.code()));
}

pub(super) fn authenticate(owed: Owed) {
    let message = "SaslAuthenticate request received after successful authentication";
    let answer = SaslAuthenticateResponse::default()
        .with_error_code(ErrorCode::IllegalSaslState.code())
        .with_error_message(Some(StrBytes::from_static_str(message)));
    owed.send(&answer);
}
