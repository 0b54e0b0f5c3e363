//! Request handlers, one file per API or family of APIs. A handler authorizes the request, reads the metadata cache,
//! and either responds at once or passes the responder to the operation that completes later. Handlers reach logs only
//! through partitions.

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
mod fetch;
mod find_coordinator;
mod groups;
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
use andiron_protocol::kafka::protocol::{Encodable, HeaderVersion, Request, StrBytes};
use andiron_protocol::messages::{
    ApiKey, BeginQuorumEpochRequest, EndQuorumEpochRequest, FetchRequest, FetchSnapshotRequest,
    SaslAuthenticateRequest, SaslHandshakeRequest, UpdateRaftVoterRequest, VoteRequest,
};

use crate::node::Node;
use crate::quotas::{Flow, Quotas};
use crate::registry;
use crate::response::{Reply, ResponseFrame};
use crate::session::{ListenerType, Session};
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
    /// The broker has no current metadata yet.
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
    if registry::forwarding::accepts(session, &frame) {
        return registry::forwarding::handle(node, &frame, now, reply);
    }
    let frame_bytes = frame.len();
    let (header, body) = frame::read(frame)?;
    let table: &'static [SupportedApi] = match session.listener_type {
        ListenerType::Broker => api::BROKER,
        ListenerType::Controller => api::CONTROLLER,
    };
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
    if session.listener_type == ListenerType::Broker && offered.key != ApiKey::ApiVersions && !node.has_metadata() {
        return Err(Refusal::Starting);
    }
    let call = Call { node, session, now, version, client_id: client_id.unwrap_or_default() };
    let throttle_ms = throttle(&call, offered.key, frame_bytes);
    let responder = Responder { correlation_id, version, throttle_ms, reply };
    if session.listener_type == ListenerType::Controller {
        return dispatch_controller(offered.key, &call, body, responder);
    }
    if !Quotas::measures_time(&node.snapshot().image, &session.principal.name, &call.client_id) {
        return dispatch(offered.key, &call, body, responder, table);
    }
    let began = Instant::now();
    let done = dispatch(offered.key, &call, body, responder, table);
    call.over_quota(Flow::Time, began.elapsed().as_secs_f64() * 100.0);
    done
}

impl Call<'_> {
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

fn decoded<R: Request>(call: &Call<'_>, body: Bytes) -> Result<R, FrameError> {
    frame::decode::<R>(call.version, body)
}

fn validated<R: Request + malformed::Validate>(key: ApiKey, call: &Call<'_>, body: Bytes) -> Result<R, FrameError> {
    let request: R = decoded(call, body)?;
    match request.defect(call.version) {
        Some(reason) => Err(FrameError::Body { key, version: call.version, reason: reason.to_owned() }),
        None => Ok(request),
    }
}

fn dispatch(
    key: ApiKey,
    call: &Call<'_>,
    body: Bytes,
    responder: Responder,
    table: &'static [SupportedApi],
) -> Result<(), Refusal> {
    match key {
        ApiKey::Produce => produce::handle(call, decoded(call, body)?, responder),
        ApiKey::Fetch => fetch::handle(call, decoded(call, body)?, responder),
        ApiKey::ListOffsets => list_offsets::handle(call, decoded(call, body)?, responder),
        ApiKey::Metadata => metadata::handle(call, validated(key, call, body)?, responder),
        ApiKey::OffsetCommit => groups::offset_commit(call, decoded(call, body)?, responder),
        ApiKey::OffsetFetch => groups::offset_fetch(call, validated(key, call, body)?, responder),
        ApiKey::FindCoordinator => find_coordinator::handle(call, decoded(call, body)?, responder),
        ApiKey::JoinGroup => groups::join(call, decoded(call, body)?, responder),
        ApiKey::Heartbeat => groups::heartbeat(call, decoded(call, body)?, responder),
        ApiKey::LeaveGroup => groups::leave(call, decoded(call, body)?, responder),
        ApiKey::SyncGroup => groups::sync(call, decoded(call, body)?, responder),
        ApiKey::DescribeGroups => groups::describe(call, decoded(call, body)?, responder),
        ApiKey::ListGroups => groups::list(call, decoded(call, body)?, responder),
        ApiKey::DeleteGroups => groups::delete(call, decoded(call, body)?, responder),
        ApiKey::ApiVersions => api_versions::handle(call, decoded(call, body)?, responder, table),
        ApiKey::CreateTopics => create_topics::handle(call, decoded(call, body)?, responder),
        ApiKey::DeleteTopics => delete_topics::handle(call, decoded(call, body)?, responder),
        ApiKey::DeleteRecords => delete_records::handle(call, decoded(call, body)?, responder),
        ApiKey::InitProducerId => init_producer_id::handle(call, decoded(call, body)?, responder),
        ApiKey::DescribeConfigs => configs::handle(call, decoded(call, body)?, responder),
        ApiKey::AlterConfigs => alter_configs::replace(call, decoded(call, body)?, responder),
        ApiKey::IncrementalAlterConfigs => alter_configs::incremental(call, decoded(call, body)?, responder),
        ApiKey::CreatePartitions => create_partitions::handle(call, decoded(call, body)?, responder),
        ApiKey::OffsetDelete => groups::offset_delete(call, decoded(call, body)?, responder),
        ApiKey::ConsumerGroupHeartbeat => groups::consumer_heartbeat(call, decoded(call, body)?, responder),
        ApiKey::ConsumerGroupDescribe => groups::consumer_describe(call, decoded(call, body)?, responder),
        ApiKey::DescribeCluster => cluster::handle(call, decoded(call, body)?, responder),
        ApiKey::AddPartitionsToTxn => add_partitions_to_txn::handle(call, decoded(call, body)?, responder),
        ApiKey::AddOffsetsToTxn => add_offsets_to_txn::handle(call, decoded(call, body)?, responder),
        ApiKey::EndTxn => end_txn::handle(call, decoded(call, body)?, responder),
        ApiKey::WriteTxnMarkers => write_txn_markers::handle(call, decoded(call, body)?, responder),
        ApiKey::TxnOffsetCommit => txn_offset_commit::handle(call, decoded(call, body)?, responder),
        ApiKey::DescribeProducers => describe_producers::handle(call, decoded(call, body)?, responder),
        ApiKey::DescribeTransactions => describe_transactions::handle(call, decoded(call, body)?, responder),
        ApiKey::ListTransactions => list_transactions::handle(call, decoded(call, body)?, responder),
        ApiKey::DescribeTopicPartitions => topic_partitions::handle(call, decoded(call, body)?, responder),
        other => return dispatch_admin(other, call, body, responder),
    }
    Ok(())
}

/// The controller's listener: what nodes ask of each other, and the rest as on a broker.
fn dispatch_controller(key: ApiKey, call: &Call<'_>, body: Bytes, responder: Responder) -> Result<(), Refusal> {
    use controller::Request;
    let decide = |request, responder| to_controller::handle(call, key, request, responder);
    match key {
        ApiKey::Vote => quorum::handle::<VoteRequest>(call, decoded(call, body)?, responder),
        ApiKey::BeginQuorumEpoch => quorum::handle::<BeginQuorumEpochRequest>(call, decoded(call, body)?, responder),
        ApiKey::EndQuorumEpoch => quorum::handle::<EndQuorumEpochRequest>(call, decoded(call, body)?, responder),
        ApiKey::Fetch => quorum::handle::<FetchRequest>(call, decoded(call, body)?, responder),
        ApiKey::FetchSnapshot => quorum::handle::<FetchSnapshotRequest>(call, decoded(call, body)?, responder),
        ApiKey::UpdateRaftVoter => quorum::handle::<UpdateRaftVoterRequest>(call, decoded(call, body)?, responder),
        ApiKey::ControllerRegistration => decide(Request::RegisterController(decoded(call, body)?), responder),
        ApiKey::BrokerRegistration => decide(Request::RegisterBroker(decoded(call, body)?), responder),
        ApiKey::BrokerHeartbeat => {
            // Version 2 differs only by the tagged field of cordoned directories.
            let version = call.version.min(1);
            decide(Request::Heartbeat(frame::decode(version, body)?), Responder { version, ..responder });
        }
        ApiKey::AlterPartition => decide(Request::AlterPartition(decoded(call, body)?), responder),
        ApiKey::AllocateProducerIds => decide(Request::AllocateProducerIds(decoded(call, body)?), responder),
        ApiKey::AssignReplicasToDirs => decide(Request::AssignReplicasToDirs(decoded(call, body)?), responder),
        ApiKey::Envelope => to_controller::envelope(call, decoded(call, body)?, responder)?,
        other => dispatch(other, call, body, responder, api::CONTROLLER)?,
    }
    Ok(())
}

/// What operators ask for.
fn dispatch_admin(key: ApiKey, call: &Call<'_>, body: Bytes, responder: Responder) -> Result<(), Refusal> {
    match key {
        ApiKey::OffsetForLeaderEpoch => offset_for_leader_epoch::handle(call, decoded(call, body)?, responder),
        ApiKey::DescribeAcls => acls::describe(call, validated(key, call, body)?, responder),
        ApiKey::CreateAcls => acls::create(call, validated(key, call, body)?, responder),
        ApiKey::DeleteAcls => acls::delete(call, validated(key, call, body)?, responder),
        ApiKey::AlterReplicaLogDirs => log_dirs::alter(call, decoded(call, body)?, responder),
        ApiKey::DescribeLogDirs => log_dirs::describe(call, decoded(call, body)?, responder),
        ApiKey::ElectLeaders => elect_leaders::handle(call, decoded(call, body)?, responder),
        ApiKey::AlterPartitionReassignments => partition_reassignments::alter(call, decoded(call, body)?, responder),
        ApiKey::ListPartitionReassignments => partition_reassignments::list(call, decoded(call, body)?, responder),
        ApiKey::DescribeClientQuotas => client_quotas::describe(call, decoded(call, body)?, responder),
        ApiKey::AlterClientQuotas => client_quotas::alter(call, decoded(call, body)?, responder),
        ApiKey::DescribeUserScramCredentials => scram_credentials::describe(call, decoded(call, body)?, responder),
        ApiKey::AlterUserScramCredentials => scram_credentials::alter(call, decoded(call, body)?, responder),
        ApiKey::DescribeQuorum => describe_quorum::handle(call, decoded(call, body)?, responder),
        ApiKey::UpdateFeatures => update_features::handle(call, decoded(call, body)?, responder),
        ApiKey::UnregisterBroker => unregister_broker::handle(call, decoded(call, body)?, responder),
        ApiKey::ListConfigResources => list_config_resources::handle(call, decoded(call, body)?, responder),
        ApiKey::AddRaftVoter => quorum::add_voter(call, decoded(call, body)?, responder),
        ApiKey::RemoveRaftVoter => quorum::remove_voter(call, decoded(call, body)?, responder),
        ApiKey::SaslHandshake => {
            decoded::<SaslHandshakeRequest>(call, body)?;
            sasl::handshake(responder);
        }
        ApiKey::SaslAuthenticate => {
            decoded::<SaslAuthenticateRequest>(call, body)?;
            sasl::authenticate(responder);
        }
        other => return Err(Refusal::UnknownApi(other as i16)),
    }
    Ok(())
}

/// Submits a request to the controller. `answer` converts its response for the client, `failed` an error.
fn forward<A: Encodable + HeaderVersion>(
    call: &Call<'_>,
    request: controller::Request,
    responder: Responder,
    answer: impl FnOnce(controller::Response) -> Option<A> + Send + 'static,
    failed: impl FnOnce(ErrorCode) -> A + Send + 'static,
) {
    call.node.submit_to_controller(
        call.now,
        request,
        Box::new(move |answered| match answered.map(answer) {
            Ok(Some(answer)) => responder.send(&answer),
            Ok(None) => tracing::error!("unexpected response type from the controller"),
            Err(error) => responder.send(&failed(error)),
        }),
    );
}
