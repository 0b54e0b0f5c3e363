//! Carries a REST request that changes the registry to the leader of `_schemas`. It travels over the inter-broker
//! listener, so that brokers need not know or reach each other's HTTP listeners. Kafka has no such API, and ApiVersions
//! does not list it.

use std::sync::Arc;

use bytes::Bytes;

use andiron_broker_context::Component as _;
use andiron_broker_context::network::NetworkError;
use andiron_broker_context::response::{Reply, ResponseFrame};
use andiron_protocol::frame::FrameError;
use andiron_protocol::schema::Message as _;
use andiron_protocol::{ErrorCode, message};
use andiron_registry::rest::{self, HttpAnswer, HttpRequest, Media, Next};
use andiron_registry::{RegistryError, TOPIC};

use super::{Location, Schemas, refused, unknown_leader};
use crate::limits::REGISTRY_FORWARD_MS_MAX;

/// Far above Kafka's API keys and those of other vendors.
pub(crate) const API_KEY: i16 = 32_001;
const VERSION: i16 = 0;

/// The status if the broker does not lead `_schemas` and has done nothing.
const NOT_LEADER: u16 = 0;

/// The status if it lost leadership before the change was committed.
const UNKNOWN_OUTCOME: u16 = 1;

message! {
    /// A whole request frame. The first three fields are those of every Kafka request.
    pub struct ForwardedRequest(versions 0..=0) {
        /// Always `API_KEY`.
        api_key: i16 [0..],
        /// Always `VERSION`.
        api_version: i16 [0..],
        /// Repeated in the response.
        correlation_id: i32 [0..],
        /// The HTTP method.
        method: String [0..],
        /// The path, percent-encoded.
        path: String [0..],
        /// The query string.
        query: String [0..],
        /// The JSON body.
        body: Bytes [0..],
    }
    /// A whole response frame.
    pub struct ForwardedResponse(versions 0..=0) {
        /// That of the request.
        correlation_id: i32 [0..],
        /// The HTTP status, `NOT_LEADER` or `UNKNOWN_OUTCOME`.
        status: u16 [0..],
        /// The JSON body.
        body: Bytes [0..],
    }
}

impl Schemas {
    /// Sends a request to the leader of `_schemas`. After [`RegistryError::UnknownLeader`] nothing has changed, and after
    /// [`RegistryError::Timeout`] the outcome is unknown.
    pub fn forward(
        &self,
        request: &HttpRequest<'_>,
        media: Media,
        done: Box<dyn FnOnce(Result<HttpAnswer, RegistryError>) + Send>,
    ) {
        let Ok(Location::Remote(leader)) = self.locate() else { return done(Err(unknown_leader())) };
        let Some(endpoint) = self.replicas.broker_endpoint(leader.id) else { return done(Err(unknown_leader())) };
        let forwarded = ForwardedRequest {
            api_key: API_KEY,
            api_version: VERSION,
            correlation_id: 0,
            method: request.method.to_owned(),
            path: request.path.to_owned(),
            query: request.query.to_owned(),
            body: Bytes::copy_from_slice(request.body),
        };
        let frame = match forwarded.to_vec(VERSION) {
            Ok(frame) => Bytes::from(frame),
            Err(error) => return done(Err(RegistryError::BadRequest(error.to_string()))),
        };

        let decode = |frame: Bytes| {
            ForwardedResponse::decode(VERSION, &mut &*frame).map_err(|error| NetworkError::Invalid(error.to_string()))
        };
        let received = move |response: Result<Bytes, NetworkError>, _| {
            done(match response.and_then(decode) {
                Ok(ForwardedResponse { status: NOT_LEADER, .. }) | Err(NetworkError::Refused) => Err(unknown_leader()),
                Ok(ForwardedResponse { status: UNKNOWN_OUTCOME, .. }) => Err(refused(ErrorCode::NotCoordinator)),
                Ok(response) => Ok(media.body(response.status, String::from_utf8_lossy(&response.body).into_owned())),
                Err(error) => Err(RegistryError::Timeout(format!(
                    "Error while forwarding the request to broker {}, the leader of {TOPIC}: {error}",
                    leader.id
                ))),
            });
        };
        self.context().peers.network.send(&endpoint, frame, REGISTRY_FORWARD_MS_MAX, Box::new(received));
    }
}

/// Handles a forwarded request. It is never forwarded again.
pub(crate) fn handle(schemas: &Arc<Schemas>, mut frame: &[u8], now: i64, reply: Reply) -> Result<(), FrameError> {
    let forwarded = ForwardedRequest::decode(VERSION, &mut frame).ok().filter(|request| request.api_version == VERSION);
    let ForwardedRequest { correlation_id, method, path, query, body, .. } = forwarded.ok_or(FrameError::Header)?;
    let respond = move |answer: Result<HttpAnswer, u16>| {
        let (status, body) =
            answer.map_or_else(|status| (status, Bytes::new()), |answer| (answer.status, answer.body.into()));
        reply.send(ResponseFrame::sized(ForwardedResponse { correlation_id, status, body }.to_vec(VERSION).ok()));
    };
    let request = HttpRequest { method: &method, path: &path, query: &query, body: &body, ..HttpRequest::default() };
    let state = schemas.is_current().then(|| schemas.state().ok()).flatten();
    match state.map(|state| rest::route(&request, &state, &schemas.context().cluster_id)) {
        None => respond(Err(NOT_LEADER)),
        Some(Next::Answer(answer)) => respond(Ok(answer)),
        Some(Next::Change(change, media)) => schemas.change(
            now,
            change,
            Box::new(move |result| match result {
                Err(RegistryError::UnknownLeader(_)) => respond(Err(NOT_LEADER)),
                Err(RegistryError::Timeout(_)) => respond(Err(UNKNOWN_OUTCOME)),
                result => respond(Ok(media.answer(result))),
            }),
        ),
    }
    Ok(())
}
