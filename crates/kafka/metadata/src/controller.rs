//! The controller: decides on changes of the cluster's metadata. Requests and responses are Kafka's own messages, so
//! that local and forwarded requests are handled alike.

mod acls;
mod alter_partition;
mod balancer;
mod brokers;
mod configs;
mod directories;
mod elections;
mod features;
mod group_configs;
mod partition_change;
mod partitions;
mod placement;
mod quotas;
mod reassignments;
mod scram;
mod sessions;
mod tier_configs;
mod topics;
mod unclean_recovery;

pub use brokers::CORDONED_TAG;
pub use directories::PARTITION_EPOCH_TAG;
pub use quotas::{CLIENT_ID, IP, USER};
pub use topics::{METADATA_TOPIC, invalid_topic_name};
pub use unclean_recovery::{ReplicaLogEnd, recovery_candidates};

#[cfg(test)]
mod tests;

use std::sync::Arc;

use andiron_protocol::Uuid;
use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::{
    AllocateProducerIdsRequest, AllocateProducerIdsResponse, AlterClientQuotasRequest, AlterClientQuotasResponse,
    AlterConfigsRequest, AlterConfigsResponse, AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse,
    AlterPartitionRequest, AlterPartitionResponse, AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse,
    AssignReplicasToDirsRequest, AssignReplicasToDirsResponse, BrokerHeartbeatRequest, BrokerHeartbeatResponse,
    BrokerRegistrationRequest, BrokerRegistrationResponse, ControllerRegistrationRequest,
    ControllerRegistrationResponse, CreateAclsRequest, CreateAclsResponse, CreatePartitionsRequest,
    CreatePartitionsResponse, CreateTopicsRequest, CreateTopicsResponse, DeleteAclsRequest, DeleteAclsResponse,
    DeleteTopicsRequest, DeleteTopicsResponse, ElectLeadersRequest, ElectLeadersResponse,
    IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse, UnregisterBrokerRequest, UnregisterBrokerResponse,
    UnregisterControllerRequest, UnregisterControllerResponse, UpdateFeaturesRequest, UpdateFeaturesResponse,
};
use andiron_replication::machine::{Decision, StateMachine, Ticket};

use crate::balance::Round;
use crate::config::BrokerConfig;
use crate::image::{ApplyError, Image};
use crate::records::{AbortTransactionRecord, NoOpRecord, Record};
use elections::PeriodicElections;
use sessions::Sessions;

/// A request to the controller.
#[derive(Clone, Debug)]
pub enum Request {
    /// The first request of an epoch: if the log holds no metadata yet, these records (of `bootstrap.checkpoint`) begin it.
    /// Starts a session for every unfenced broker.
    Activate {
        bootstrap: Vec<Record>,
    },
    RegisterController(ControllerRegistrationRequest),
    RegisterBroker(BrokerRegistrationRequest),
    Heartbeat(BrokerHeartbeatRequest),
    /// The process of this registration is known to be gone: its session ends at once.
    BrokerUnreachable {
        broker: i32,
        epoch: i64,
    },
    /// Completes an unclean recovery with the reports of [`recovery_candidates`].
    ElectLongestLogs(Vec<ReplicaLogEnd>),
    Balance(Box<Round>),
    AlterPartition(AlterPartitionRequest),
    /// `ids` are random UUIDs, one for each topic of the request.
    CreateTopics {
        request: CreateTopicsRequest,
        ids: Vec<Uuid>,
    },
    DeleteTopics(DeleteTopicsRequest),
    CreatePartitions(CreatePartitionsRequest),
    AlterConfigs(AlterConfigsRequest),
    IncrementalAlterConfigs(IncrementalAlterConfigsRequest),
    AllocateProducerIds(AllocateProducerIdsRequest),
    UpdateFeatures(UpdateFeaturesRequest),
    ElectLeaders(ElectLeadersRequest),
    AlterPartitionReassignments(AlterPartitionReassignmentsRequest),
    AlterClientQuotas(AlterClientQuotasRequest),
    AlterUserScramCredentials(AlterUserScramCredentialsRequest),
    /// `ids` are random UUIDs, one for each ACL of the request.
    CreateAcls {
        request: CreateAclsRequest,
        ids: Vec<Uuid>,
    },
    DeleteAcls(DeleteAclsRequest),
    UnregisterBroker(UnregisterBrokerRequest),
    UnregisterController(UnregisterControllerRequest),
    AssignReplicasToDirs(AssignReplicasToDirsRequest),
    /// Writes a record that changes nothing (`metadata.max.idle.interval.ms`).
    NoOp,
}

/// The answer to the request of the same name.
#[derive(Clone, Debug, PartialEq)]
pub enum Response {
    Activate,
    RegisterController(ControllerRegistrationResponse),
    RegisterBroker(BrokerRegistrationResponse),
    Heartbeat(BrokerHeartbeatResponse),
    BrokerUnreachable,
    ElectLongestLogs,
    Balance,
    AlterPartition(AlterPartitionResponse),
    CreateTopics(CreateTopicsResponse),
    DeleteTopics(DeleteTopicsResponse),
    CreatePartitions(CreatePartitionsResponse),
    AlterConfigs(AlterConfigsResponse),
    IncrementalAlterConfigs(IncrementalAlterConfigsResponse),
    AllocateProducerIds(AllocateProducerIdsResponse),
    UpdateFeatures(UpdateFeaturesResponse),
    ElectLeaders(ElectLeadersResponse),
    AlterPartitionReassignments(AlterPartitionReassignmentsResponse),
    AlterClientQuotas(AlterClientQuotasResponse),
    AlterUserScramCredentials(AlterUserScramCredentialsResponse),
    CreateAcls(CreateAclsResponse),
    DeleteAcls(DeleteAclsResponse),
    UnregisterBroker(UnregisterBrokerResponse),
    UnregisterController(UnregisterControllerResponse),
    AssignReplicasToDirs(AssignReplicasToDirsResponse),
    NoOp,
}

/// The controller's state: the image with all that was decided, and the settings of its node.
#[derive(Debug)]
pub struct Controller {
    image: Image,
    config: Arc<BrokerConfig>,
    sessions: Sessions,
    voters: Vec<i32>,
    elections: PeriodicElections,
    /// The image before the transaction of metadata records that is open.
    before_transaction: Option<Image>,
    fault: Option<(i64, ApplyError)>,
}

impl Controller {
    /// A controller that starts from an image (an empty one, or a snapshot's) and replays the log behind it.
    pub fn new(image: Image, config: Arc<BrokerConfig>) -> Self {
        let (sessions, elections) = (Sessions::new(&config), PeriodicElections::default());
        Self { image, config, sessions, voters: Vec::new(), elections, before_transaction: None, fault: None }
    }

    /// The image with all that was replayed. For the committed image, use `ReplicatedMachine::view`.
    pub fn image(&self) -> &Image {
        &self.image
    }

    /// The log goes on to here by control records, in this epoch.
    pub fn advance(&mut self, offset: i64, epoch: i32) {
        self.image.advance(offset, epoch);
    }

    /// Who leads the quorum.
    pub fn set_controller_id(&mut self, id: Option<i32>) {
        self.image.set_controller_id(id);
    }

    /// Sets the ids of the quorum's voters, which the metadata records do not have.
    pub fn set_voters(&mut self, voters: Vec<i32>) {
        self.voters = voters;
    }

    /// A record of the log that did not fit, and its offset: the log is not whole.
    pub fn fault(&self) -> Option<&(i64, ApplyError)> {
        self.fault.as_ref()
    }

    /// Removes the fields that the cluster's metadata.version lacks.
    fn restrict(&self, records: Vec<Record>) -> Vec<Record> {
        let metadata_version = self.image.metadata_version();
        records.into_iter().map(|record| record.restricted_to(metadata_version)).collect()
    }

    fn activate(&mut self, bootstrap: Vec<Record>, now: i64) -> Vec<Record> {
        let image = self.view();
        self.sessions.activate(&image, now);
        self.elections = PeriodicElections::start(&self.config, now);
        let abort = self
            .before_transaction
            .is_some()
            .then(|| AbortTransactionRecord { reason: Some("Controller failover".into()) }.into());
        abort.into_iter().chain(features::bootstrap(&image, &self.config, bootstrap)).collect()
    }
}

impl StateMachine for Controller {
    type Request = Request;
    type Response = Response;
    type Record = Record;
    type View = Image;
    type Event = std::convert::Infallible;

    fn handle(&mut self, now: i64, ticket: Ticket, request: Request) -> Decision<Record, Response> {
        fn wrap<A>(variant: fn(A) -> Response, (records, response): (Vec<Record>, A)) -> (Vec<Record>, Response) {
            (records, variant(response))
        }
        let (image, config, sessions) = (&self.image, &*self.config, &mut self.sessions);
        let (records, answer) = match request {
            Request::Activate { bootstrap } => (self.activate(bootstrap, now), Response::Activate),
            Request::BrokerUnreachable { broker, epoch } => {
                let is_current = brokers::registered(image, broker, epoch).is_ok();
                let records =
                    if is_current { brokers::end_session(image, config, sessions, broker) } else { Vec::new() };
                (records, Response::BrokerUnreachable)
            }
            Request::ElectLongestLogs(ends) => {
                (unclean_recovery::elect(image, config, &ends), Response::ElectLongestLogs)
            }
            Request::Balance(round) => (balancer::decide(image, config, *round), Response::Balance),
            Request::CreateTopics { request, ids } => {
                wrap(Response::CreateTopics, topics::create(image, config, &request, &ids))
            }
            Request::RegisterController(request) => {
                wrap(Response::RegisterController, brokers::register_controller(image, &request))
            }
            Request::RegisterBroker(request) => {
                wrap(Response::RegisterBroker, brokers::register(image, config, sessions, &request, now))
            }
            Request::Heartbeat(request) => {
                wrap(Response::Heartbeat, brokers::heartbeat(image, config, sessions, &request, now))
            }
            Request::AlterPartition(request) => {
                wrap(Response::AlterPartition, alter_partition::alter(image, config, &request))
            }
            Request::DeleteTopics(request) => wrap(Response::DeleteTopics, topics::delete(image, config, &request)),
            Request::CreatePartitions(request) => {
                wrap(Response::CreatePartitions, partitions::create(image, config, &request))
            }
            Request::AlterConfigs(request) => wrap(Response::AlterConfigs, configs::alter(image, config, &request)),
            Request::IncrementalAlterConfigs(request) => {
                wrap(Response::IncrementalAlterConfigs, configs::alter_incrementally(image, config, &request))
            }
            Request::AllocateProducerIds(request) => {
                wrap(Response::AllocateProducerIds, brokers::allocate_producer_ids(image, &request))
            }
            Request::UpdateFeatures(request) => {
                wrap(Response::UpdateFeatures, features::update(image, config, &self.voters, &request))
            }
            Request::ElectLeaders(request) => wrap(Response::ElectLeaders, elections::elect(image, config, &request)),
            Request::AlterPartitionReassignments(request) => {
                wrap(Response::AlterPartitionReassignments, reassignments::alter(image, config, &request))
            }
            Request::AlterClientQuotas(request) => wrap(Response::AlterClientQuotas, quotas::alter(image, &request)),
            Request::AlterUserScramCredentials(request) => {
                wrap(Response::AlterUserScramCredentials, scram::alter(image, &request))
            }
            Request::CreateAcls { request, ids } => wrap(Response::CreateAcls, acls::create(image, &request, &ids)),
            Request::DeleteAcls(request) => wrap(Response::DeleteAcls, acls::delete(image, &request)),
            Request::UnregisterBroker(request) => {
                wrap(Response::UnregisterBroker, brokers::unregister(image, config, &request))
            }
            Request::UnregisterController(request) => {
                wrap(Response::UnregisterController, brokers::unregister_controller(image, &request))
            }
            Request::AssignReplicasToDirs(request) => {
                wrap(Response::AssignReplicasToDirs, directories::assign(image, config, &request))
            }
            Request::NoOp => (vec![NoOpRecord {}.into()], Response::NoOp),
        };
        Decision::change(ticket, self.restrict(records), answer)
    }

    fn replay(&mut self, offset: i64, record: &Record) {
        match record {
            Record::BeginTransaction(_) => self.before_transaction = Some(self.image.clone()),
            Record::EndTransaction(_) => self.before_transaction = None,
            Record::AbortTransaction(_) => {
                if let Some(before) = self.before_transaction.take() {
                    let aborted = std::mem::replace(&mut self.image, before);
                    self.image.advance(offset, aborted.epoch());
                    self.image.set_controller_id(aborted.controller_id());
                }
            }
            Record::BrokerRegistrationChange(change) if change.fenced > 0 => self.sessions.end(change.broker_id),
            Record::UnregisterBroker(record) => self.sessions.end(record.broker_id),
            _ => {}
        }
        if let Err(error) = self.image.apply(offset, record) {
            self.fault.get_or_insert((offset, error));
        }
    }

    fn view(&self) -> Image {
        self.before_transaction.as_ref().unwrap_or(&self.image).clone()
    }

    fn next_deadline(&self) -> Option<i64> {
        self.sessions.next_expiry().into_iter().chain(self.elections.next_deadline(&self.image)).min()
    }

    /// Fences at most one broker, because the next election must see the result.
    fn on_deadline(&mut self, now: i64) -> Option<Decision<Record, Response>> {
        let records = match self.sessions.next_expired(now) {
            Some(broker) => brokers::end_session(&self.image, &self.config, &mut self.sessions, broker),
            None => self.elections.run_due(&self.image, &self.config, now)?,
        };
        Some(Decision { records: self.restrict(records), ..Decision::default() })
    }
}

/// An error with the words that Kafka has for it; without any, clients say what the code means.
type Refusal = (andiron_protocol::ErrorCode, Option<String>);

fn words(message: Option<String>) -> Option<StrBytes> {
    message.map(StrBytes::from_string)
}
