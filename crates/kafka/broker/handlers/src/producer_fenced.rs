//! PRODUCER_FENCED (KIP-588) for clients that do not know it.

use andiron_protocol::ErrorCode;

/// Replaces the error by INVALID_PRODUCER_EPOCH in a response before `first_version`.
pub(crate) fn for_version(error: ErrorCode, version: i16, first_version: i16) -> ErrorCode {
    if error == ErrorCode::ProducerFenced && version < first_version { ErrorCode::InvalidProducerEpoch } else { error }
}
