//! Reads the header of a request, checks its API and version, applies quotas, and passes it to its route.

use std::time::Instant;

use bytes::Bytes;

use andiron_broker_context::authorize::{Operation, Resource};
use andiron_broker_context::quotas::{Flow, Quotas};
use andiron_broker_context::response::{Reply, Responder};
use andiron_broker_context::session::{ListenerType, Session};
use andiron_broker_coordinators::forwarded;
use andiron_protocol::api;
use andiron_protocol::frame::{self, Header};
use andiron_protocol::messages::ApiKey;

use crate::call::{Call, Refusal, Services, offered_apis};
use crate::incoming::{Incoming, Route};
use crate::{api_versions, routes};

/// Passes a request to its handler, or refuses it. `admin` routes the APIs that this crate does not handle.
pub fn handle(
    services: &Services,
    admin: Route,
    session: &Session,
    frame: Bytes,
    now: i64,
    reply: Reply,
) -> Result<(), Refusal> {
    if is_forwarded_request(services, session, &frame, now) {
        return Ok(forwarded::handle(&services.coordinators, &frame, now, reply)?);
    }

    let frame_bytes = frame.len();
    let (header, body) = frame::read(frame)?;
    let table = offered_apis(session);
    let Some(offered) = api::find(table, header.key) else { return Err(Refusal::UnknownApi(header.key)) };
    let Header { version, correlation_id, client_id, .. } = header;
    if !offered.has(version) {
        if offered.key == ApiKey::ApiVersions {
            // A client learns from this response which versions it may use.
            let responder = Responder { correlation_id, version: 0, throttle_ms: 0, reply };
            api_versions::unsupported(table, &services.replicas.snapshot().image, responder);
            return Ok(());
        }
        return Err(Refusal::UnsupportedVersion { key: offered.key, version });
    }

    let (key, is_broker) = (offered.key, session.listener_type == ListenerType::Broker);
    let permissions = services.permissions(session, key as i16, now);
    if key != ApiKey::ApiVersions && (permissions.are_pending() || (is_broker && !services.replicas.has_metadata())) {
        return Err(Refusal::Starting);
    }

    let mut call = Call { services, session, now, version, client_id: client_id.unwrap_or_default(), permissions };
    let responder = Responder { correlation_id, version, throttle_ms: throttle(&call, key, frame_bytes), reply };
    if !is_broker {
        return routes::any_listener(key, Incoming::new(key, &mut call, body, responder), admin);
    }

    let began =
        Quotas::measures_time(&call.snapshot().image, &session.principal.name, &call.client_id).then(Instant::now);
    let result = routes::broker(key, Incoming::new(key, &mut call, body, responder), admin);
    if let Some(began) = began {
        call.record_usage(Flow::Time, began.elapsed().as_secs_f64() * 100.0);
    }
    result
}

/// Returns the throttle time of a Produce or a fetch. Produced bytes are recorded here, fetched ones with the
/// response.
fn throttle(call: &Call<'_>, key: ApiKey, frame_bytes: usize) -> i32 {
    match key {
        ApiKey::Produce => call.record_usage(Flow::Produce, frame_bytes as f64),
        ApiKey::Fetch | ApiKey::ShareFetch if call.session.listener_type == ListenerType::Broker => {
            call.record_usage(Flow::Fetch, 0.0)
        }
        _ => 0,
    }
}

/// Whether a frame is a request to the schema registry or the coordinator of jobs that this connection may send.
fn is_forwarded_request(services: &Services, session: &Session, frame: &[u8], now: i64) -> bool {
    forwarded::api_key(frame).is_some_and(|key| {
        session.listener_type == ListenerType::Broker
            && services.permissions(session, key, now).check(Operation::ClusterAction, Resource::Cluster).is_ok()
    })
}
