//! Requests between brokers that Kafka does not have, and that ApiVersions does not list. They travel over the inter-broker
//! listener, and need the right ClusterAction.

use andiron_broker_context::response::Reply;
use andiron_protocol::frame::FrameError;

use crate::{Coordinators, jobs, registry};

/// The API key of such a frame.
pub fn api_key(frame: &[u8]) -> Option<i16> {
    let key = i16::from_be_bytes(*frame.first_chunk()?);
    [registry::forwarding::API_KEY, jobs::API_KEY].contains(&key).then_some(key)
}

/// Handles such a frame. It is never forwarded again.
pub fn handle(coordinators: &Coordinators, frame: &[u8], now: i64, reply: Reply) -> Result<(), FrameError> {
    match api_key(frame) {
        Some(jobs::API_KEY) => coordinators.jobs.handle_forwarded(frame, now, reply),
        _ => registry::forwarding::handle(&coordinators.schemas, frame, now, reply),
    }
}
