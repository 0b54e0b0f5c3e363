//! Request handlers, one file per API or family of APIs. `routes.rs` lists them with the rights that they require. A
//! handler reads the metadata cache, and either responds at once or passes the responder to the operation that completes
//! later. Handlers reach logs only through partitions.

mod acls;
mod add_offsets_to_txn;
mod add_partitions_to_txn;
mod alter_configs;
mod api_versions;
mod client_quotas;
mod cluster;
mod configs;
mod create_partitions;
mod create_topics;
mod delete_records;
mod delete_topics;
mod describe_producers;
mod describe_quorum;
mod describe_transactions;
mod duplicates;
mod elect_leaders;
mod end_txn;
mod error_response;
mod fetch;
mod find_coordinator;
mod groups;
mod incoming;
mod init_producer_id;
mod list_config_resources;
mod list_offsets;
mod list_transactions;
mod log_dirs;
mod malformed;
mod metadata;
mod named;
mod offset_for_leader_epoch;
mod partition_reassignments;
mod produce;
mod quorum;
mod replica_choice;
mod routes;
mod sasl;
mod scram_credentials;
mod to_controller;
mod topic_partitions;
mod txn_offset_commit;
mod unregister_broker;
mod update_features;
mod write_txn_markers;

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;

use andiron_metadata::controller;
use andiron_protocol::ErrorCode;
use andiron_protocol::api::{self, SupportedApi};
use andiron_protocol::frame::{self, FrameError, Header};
use andiron_protocol::kafka::protocol::{Encodable, HeaderVersion, StrBytes};
use andiron_protocol::messages::ApiKey;

use self::error_response::ErrorResponse;
use self::incoming::Incoming;
use crate::authorize::Permissions;
use crate::node::Node;
use crate::quotas::{Flow, Quotas};
use crate::registry;
use crate::response::{Reply, ResponseFrame};
use crate::session::{Client, ListenerType, Session};
use crate::topics::MetadataCache;

/// Why a request is not even answered: its connection is closed, with a log line that says this.
#[derive(Debug, thiserror::Error)]
pub enum Refusal {
    /// The frame is no request.
    #[error(transparent)]
    Frame(#[from] FrameError),
    /// An API that this listener does not offer.
    #[error("API key {0} is not offered by this listener")]
    UnknownApi(i16),
    /// A version that is not offered.
    #[error("{key:?} is not offered in version {version}")]
    UnsupportedVersion {
        /// The API.
        key: ApiKey,
        /// What was asked for.
        version: i16,
    },
    /// The node has no current metadata yet.
    #[error("the node has not joined its cluster yet")]
    Starting,
    /// The node is stopping.
    #[error("the node is stopping")]
    Stopping,
}

/// What a handler knows of the request besides its body.
pub(crate) struct Call<'a> {
    pub(crate) node: &'a Arc<Node>,
    pub(crate) session: &'a Session,
    pub(crate) now: i64,
    pub(crate) version: i16,
    pub(crate) client_id: StrBytes,
    pub(crate) permissions: Permissions,
}

/// Sends the response to one request, with its correlation id and API version.
#[derive(Debug)]
pub(crate) struct Responder {
    pub(crate) correlation_id: i32,
    pub(crate) version: i16,
    /// How long (ms) the client must wait before its next request.
    pub(crate) throttle_ms: i32,
    pub(crate) reply: Reply,
}

impl Responder {
    /// Encodes and sends the response.
    pub(crate) fn send<A: Encodable + HeaderVersion>(self, answer: &A) {
        match frame::encode(self.correlation_id, self.version, answer) {
            Ok(bytes) => self.reply.send(ResponseFrame::bytes(bytes)),
            Err(error) => {
                tracing::error!(version = self.version, %error, answer = std::any::type_name::<A>(), "failed to encode a response");
                self.reply.send(ResponseFrame::Close);
            }
        }
    }
}

/// Takes one request: decides at once whether it can be answered at all.
pub(crate) fn handle(node: &Arc<Node>, session: &Session, frame: Bytes, now: i64, reply: Reply) -> Result<(), Refusal> {
    if registry::forwarding::accepts(node, session, &frame, now) {
        return registry::forwarding::handle(node, &frame, now, reply);
    }
    let frame_bytes = frame.len();
    let (header, body) = frame::read(frame)?;
    let table = offered_apis(session);
    let Some(offered) = api::find(table, header.key) else { return Err(Refusal::UnknownApi(header.key)) };
    let Header { version, correlation_id, client_id, .. } = header;
    if !offered.has(version) {
        if offered.key == ApiKey::ApiVersions {
            // The one request that is answered in any version: the client learns here what it may ask.
            api_versions::unsupported(table, Responder { correlation_id, version: 0, throttle_ms: 0, reply });
            return Ok(());
        }
        return Err(Refusal::UnsupportedVersion { key: offered.key, version });
    }

    let (key, is_broker) = (offered.key, session.listener_type == ListenerType::Broker);
    let permissions = permissions(node, session, key as i16, now);
    if key != ApiKey::ApiVersions && (permissions.are_pending() || (is_broker && !node.has_metadata())) {
        return Err(Refusal::Starting);
    }

    let mut call = Call { node, session, now, version, client_id: client_id.unwrap_or_default(), permissions };
    let responder = Responder { correlation_id, version, throttle_ms: throttle(&call, key, frame_bytes), reply };
    if !is_broker {
        return routes::controller(key, Incoming::new(key, &mut call, body, responder));
    }

    let began =
        Quotas::measures_time(&node.snapshot().image, &session.principal.name, &call.client_id).then(Instant::now);
    let done = routes::broker(key, Incoming::new(key, &mut call, body, responder));
    if let Some(began) = began {
        call.over_quota(Flow::Time, began.elapsed().as_secs_f64() * 100.0);
    }
    done
}

fn offered_apis(session: &Session) -> &'static [SupportedApi] {
    match session.listener_type {
        ListenerType::Broker => api::BROKER,
        ListenerType::Controller => api::CONTROLLER,
    }
}

/// What a request of this session may do.
pub(crate) fn permissions(node: &Node, session: &Session, api: i16, now: i64) -> Permissions {
    let Some(authorizer) = node.authorizer() else { return Permissions::ALL };
    authorizer.permissions(&node.snapshot().image, session, api, now)
}

impl Call<'_> {
    fn client(&self) -> Client {
        Client { principal: self.session.principal.clone(), address: self.session.ip, id: self.client_id.clone() }
    }

    /// Counts towards a quota of the client's, does not read from it while it is over it, and says for how many milliseconds.
    fn over_quota(&self, flow: Flow, amount: f64) -> i32 {
        if self.session.listener_type == ListenerType::Controller || self.session.is_quota_exempt() {
            return 0;
        }
        let snapshot = self.node.snapshot();
        let user = &self.session.principal.name;
        self.wait(self.node.quotas().record(&snapshot.image, flow, user, &self.client_id, amount, self.now))
    }

    /// Does not read from the client for so many milliseconds; they are what its answer says.
    fn wait(&self, ms: i64) -> i32 {
        if ms > 0 {
            self.session.mute_until(self.now + ms);
        }
        i32::try_from(ms).unwrap_or(i32::MAX)
    }
}

/// Records produced bytes against the quota and returns the throttle time of the producer or consumer. What is read is
/// counted when it is there.
fn throttle(call: &Call<'_>, key: ApiKey, frame_bytes: usize) -> i32 {
    match key {
        ApiKey::Produce => call.over_quota(Flow::Produce, frame_bytes as f64),
        ApiKey::Fetch if call.session.listener_type == ListenerType::Broker => call.over_quota(Flow::Fetch, 0.0),
        _ => 0,
    }
}

/// Keeps those of the topics whose partitions their client may make or delete now (KIP-599), and gives back the others and for
/// how many milliseconds to wait. Only requests from version `strict_from` on can be refused.
fn within_quota<T>(
    call: &Call<'_>,
    topics: &mut Vec<T>,
    strict_from: i16,
    partitions: impl Fn(&MetadataCache, &T) -> usize,
) -> (Vec<T>, i32) {
    let snapshot = call.node.snapshot();
    let who = (&*call.session.principal.name, call.client_id.as_str());
    let mut wait = 0;
    let refused = topics.extract_if(.., |topic| {
        let count = partitions(&snapshot, topic);
        let change = call.node.quotas().change(&snapshot.image, who, count, call.version >= strict_from, call.now);
        wait = wait.max(change.unwrap_or_else(|ms| ms));
        change.is_err()
    });
    let refused = refused.collect();
    (refused, call.wait(wait))
}

/// What is said of a topic that is not changed now.
const OVER_QUOTA: &str = "The throttling quota has been exceeded.";

/// Submits a request to the controller. `answer` converts its response for the client, `failed` an error.
fn forward<A: Encodable + HeaderVersion>(
    call: &Call<'_>,
    request: controller::Request,
    responder: Responder,
    answer: impl FnOnce(controller::Response) -> Option<A> + Send + 'static,
    failed: impl FnOnce(ErrorCode) -> A + Send + 'static,
) {
    call.node.forward_to_controller(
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
fn forward_whole<R: ErrorResponse + Clone + Send + 'static>(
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
