//! Finds wrong configurations and tells the operator the setting and the remedy. They end a node that is starting; one that has
//! joined the cluster only warns.

use andiron_broker_context::Component as _;
use andiron_broker_context::addressee::{IDENTIFY_VERSION, is_identified};
use andiron_broker_context::config::BrokerConfig;
use andiron_broker_context::config::quorum::{BOOTSTRAP_SERVERS, VOTERS};
use andiron_broker_context::network::Endpoint;
use andiron_broker_context::session::ListenerType;
use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::describe_quorum_response::PartitionData;
use andiron_protocol::{ErrorCode, Uuid};
use andiron_replication::quorum::{Address, Fault, QuorumConfig, Voter};

use super::{Driver, NEVER, Quorum};
use crate::metadata_log::StoredMetadata;
use crate::status::NodeStatus;

/// How often a lasting fault is logged.
const WARNING_INTERVAL_MS: i64 = 10_000;

/// The most that the time between two refused registrations counts for.
const REFUSAL_INTERVAL_MS_MAX: i64 = 500;

/// The least time for which an id must be in use before the node gives up. Delayed heartbeats of an earlier process
/// renew its session.
const DUPLICATE_MS_MIN: i64 = 15_000;

/// For how long after the start a host name may still have the address of another node. Kubernetes' DNS keeps an answer
/// for 30 s.
const STALE_NAME_MS_MAX: i64 = 45_000;

/// The pause before an address that led to another node is checked again.
const ADDRESS_CHECK_INTERVAL_MS: i64 = 1_000;

#[derive(Default)]
pub(super) struct Checks {
    started: i64,
    pub(super) leaderless_since: Option<i64>,
    /// For how long the current controller has refused the registration as a duplicate, and when it last did.
    pub(super) duplicate_for: Option<(i64, i64)>,
    next_leader_warning: i64,
    next_warning: i64,
    /// Whether a request of `check_is_self` has arrived at this process.
    reached_itself: bool,
}

impl Checks {
    pub(super) fn new(now: i64) -> Checks {
        Checks { started: now, ..Checks::default() }
    }

    fn may_be_stale(&self, host: &str, now: i64) -> bool {
        let is_fixed = host == "localhost" || host.parse::<std::net::IpAddr>().is_ok();
        !is_fixed && now < self.started + STALE_NAME_MS_MAX
    }
}

/// How often an address is checked.
#[derive(Clone, Copy, PartialEq)]
enum Attempts {
    One,
    /// Until it leads to a process with this node's id.
    UntilFound,
}

fn ids(voters: &[Voter]) -> Vec<i32> {
    voters.iter().map(|voter| voter.voter_id).collect()
}

/// Compares the configured voters with the stored ones. A single node that has neither becomes its own static voter.
pub(super) fn reconcile_voters(
    config: &BrokerConfig,
    quorum: &mut QuorumConfig,
    stored: &StoredMetadata,
) -> Result<(), String> {
    let (me, listed) = (config.node_id, ids(&quorum.static_voters));
    let has_records = stored.index.end().offset > 0;
    let earlier = stored.state.as_ref().and_then(|state| state.static_voters.as_deref()).filter(|_| has_records);
    let others = earlier.filter(|earlier| *earlier != [me]);
    match (stored.index.voters(), others) {
        (Some([only]), _) if only.voter_id == me && !config.is_controller => {
            Err(format!("node {me} is the only voter of its quorum: process.roles must contain controller"))
        }
        (Some([only]), _) if only.voter_id == me && listed.len() > 1 => Err(format!(
            "{VOTERS} lists the nodes {listed:?}, but this node is the only voter of a dynamic quorum: replace the setting by {BOOTSTRAP_SERVERS} and add the others with `andiron kafka-metadata-quorum add-controller`"
        )),
        (None, Some(earlier)) if listed == [me] => Err(format!(
            "{VOTERS} lists only this node, but its metadata log belongs to the voters {earlier:?}: list all of them"
        )),
        (None, None)
            if listed.is_empty() && !config.has_peers() && (has_records || quorum.bootstrap_servers.is_empty()) =>
        {
            quorum.static_voters = vec![Voter::new(me, Uuid::nil(), quorum.endpoints.clone())];
            Ok(())
        }
        (None, _) if listed.is_empty() && quorum.bootstrap_servers.is_empty() => Err(format!(
            "this node knows no voter: name the other controllers in {BOOTSTRAP_SERVERS}, or all in {VOTERS}"
        )),
        _ => Ok(()),
    }
}

impl Quorum {
    /// Takes the software version of an ApiVersions request, by which a node recognizes its own.
    pub fn note_software_version(&self, version: &str) {
        if Uuid::try_parse(version) == Ok(self.context().incarnation) {
            self.post(|driver, _| driver.checks.reached_itself = true);
        }
    }
}

impl Driver {
    fn refuse(&mut self, quorum: &Quorum, reason: String) {
        if quorum.status() == NodeStatus::Starting { self.fail(quorum, reason) } else { self.warn_rarely(reason) }
    }

    pub(super) fn warn_rarely(&mut self, message: impl std::fmt::Display) {
        if self.now >= self.checks.next_warning {
            self.checks.next_warning = self.now + WARNING_INTERVAL_MS;
            tracing::warn!(node_id = self.replica.config().key.id, "{message}");
        }
    }

    /// The setting that says where the quorum is, and the addresses that are tried.
    fn quorum_location(&self) -> (&'static str, String) {
        let peers: Vec<String> = self.replica.peers().iter().map(|peer| Endpoint::from(peer).to_string()).collect();
        (if self.replica.config().static_voters.is_empty() { BOOTSTRAP_SERVERS } else { VOTERS }, peers.join(","))
    }

    fn unreachable_quorum(&self) -> String {
        let (setting, peers) = self.quorum_location();
        if let awaited @ [_, ..] = &self.replica.awaited_voters()[..] {
            return format!(
                "this node has lost its quorum-state, and votes again when all other controllers have answered: start the nodes {awaited:?}"
            );
        }
        if self.replica.has_lost_records() {
            return format!(
                "this node has lost records of the metadata log and waits for a leader that has them: start all other controllers ({peers})"
            );
        }
        format!(
            "no leader of the controller quorum can be reached at {peers}: start a majority of the controllers, or correct {setting}"
        )
    }

    /// Warns while there is no leader. Returns when to be called again.
    pub(super) fn watch_leader(&mut self, quorum: &Quorum) -> i64 {
        if self.replica.has_live_leader() {
            self.checks.leaderless_since = None;
            return NEVER;
        }
        if self.checks.leaderless_since.is_none() {
            self.checks.leaderless_since = Some(self.now);
        } else if self.now >= self.checks.next_leader_warning {
            tracing::warn!(node_id = quorum.config().node_id, "{}", self.unreachable_quorum());
        } else {
            return self.checks.next_leader_warning;
        }
        self.checks.next_leader_warning = self.now + WARNING_INTERVAL_MS;
        self.checks.next_leader_warning
    }

    pub(super) fn on_registration_timeout(&mut self, quorum: &Quorum) {
        let cause = if self.checks.duplicate_for.is_some() {
            duplicate_id(quorum, "another broker")
        } else {
            self.unreachable_quorum()
        };
        self.fail(
            quorum,
            format!("the broker was not registered within initial.broker.registration.timeout.ms; {cause}"),
        );
    }

    pub(super) fn on_fault(&mut self, quorum: &Quorum, fault: Fault) {
        match fault {
            Fault::ForeignCluster => {
                let ((setting, peers), own) = (self.quorum_location(), &quorum.context().cluster_id);
                let reason = format!(
                    "the controllers at {peers} belong to another cluster than cluster.id={own} in this node's meta.properties: check {setting}, and that the right disks are mounted on this node and on the controllers. A new node must be formatted with their cluster id"
                );
                if self.replica.peers().iter().any(|peer| self.checks.may_be_stale(&peer.host, self.now)) {
                    return self.warn_rarely(reason);
                }
                self.refuse(quorum, reason);
            }
            Fault::UnknownVoter(id) => self.warn_rarely(format_args!(
                "node {id} acts as a voter but is not among this node's: {VOTERS} must be the same on all nodes"
            )),
            Fault::LeaderWithOwnId(address) => self.check_controller_address(quorum, &address, Attempts::One),
            Fault::ConflictingLeader(leader) => {
                let reason = format!(
                    "node {leader} leads the quorum without metadata that is committed on this node: check {}; keep this node's directories, which may have the only copy. If the other controllers have lost their disks or were added just now, stop them, give them new, formatted directories, and start this node first",
                    self.quorum_location().0
                );
                self.fail(quorum, reason);
            }
        }
    }

    /// Compares a static voter list with the leader's.
    pub(super) fn check_voter_list(&mut self, quorum: &Quorum, described: &PartitionData) {
        let is_static = self.replica.log().voters().is_none()
            && described.current_voters.iter().all(|voter| voter.replica_directory_id.is_nil());
        let listed = ids(&self.replica.config().static_voters);
        let mut actual: Vec<i32> = described.current_voters.iter().map(|voter| voter.replica_id.0).collect();
        actual.sort_unstable();
        if is_static && listed != actual && (!listed.is_empty() || actual.contains(&quorum.config().node_id)) {
            let reason = format!(
                "{VOTERS} lists the nodes {listed:?}, but the quorum's leader, node {}, has {actual:?}: give all nodes the same list",
                described.leader_id.0
            );
            self.refuse(quorum, reason);
        }
    }

    pub(super) fn on_registration_refused(&mut self, quorum: &Quorum, error: ErrorCode) {
        let reason = match error {
            ErrorCode::DuplicateBrokerRegistration => {
                // The session of an earlier process ends by itself. A pause of this process does not count.
                let (ms, last) = self.checks.duplicate_for.get_or_insert((0, self.now));
                *ms += (self.now - std::mem::replace(last, self.now)).clamp(0, REFUSAL_INTERVAL_MS_MAX);
                if *ms <= DUPLICATE_MS_MIN.max(2 * quorum.config().settings.long("broker.session.timeout.ms")) {
                    return self.check_registered_address(quorum);
                }
                duplicate_id(quorum, "another node")
            }
            ErrorCode::InconsistentClusterId => return self.on_fault(quorum, Fault::ForeignCluster),
            ErrorCode::InvalidRegistration => {
                "a directory of log.dirs has the directory.id of another one in the cluster: check that the right disks are mounted; a new broker needs newly formatted directories, not copies".to_owned()
            }
            ErrorCode::UnsupportedVersion => {
                "the cluster has a feature level that this version does not support: compare them with `andiron kafka-features describe`".to_owned()
            }
            other => return self.warn_rarely(format_args!("the controller refused to register the broker: {other}")),
        };
        self.refuse(quorum, reason);
    }

    /// Checks that the address which the static voter list has for this node is this node's.
    pub(super) fn check_own_address(&mut self, quorum: &Quorum) {
        let config = self.replica.config();
        let own = config.static_voters.iter().find(|voter| voter.voter_id == config.key.id);
        let listed = own.and_then(|voter| Address::of(&voter.endpoints, &config.listener));
        if let Some(address) = listed.filter(|_| config.static_voters.len() > 1) {
            self.check_controller_address(quorum, &address, Attempts::UntilFound);
        }
    }

    fn check_controller_address(&self, quorum: &Quorum, address: &Address, attempts: Attempts) {
        if !quorum
            .config()
            .endpoints(ListenerType::Controller)
            .iter()
            .any(|own| own.host == address.host && own.port == address.port)
        {
            self.check_is_self(quorum, address.into(), attempts);
        }
    }

    fn check_registered_address(&self, quorum: &Quorum) {
        let registered =
            self.loader.image().broker(quorum.config().node_id).and_then(|broker| quorum.context().endpoint_of(broker));
        let is_own = |at: &Endpoint| {
            quorum
                .config()
                .endpoints(ListenerType::Broker)
                .iter()
                .any(|own| *own.host == *at.host && own.port == at.port)
        };
        if let Some(endpoint) = registered.filter(|at| !is_own(at)) {
            self.check_is_self(quorum, endpoint, Attempts::One);
        }
    }

    /// The cluster has this address for this node's id. Since a node can have many addresses, only a request shows whether
    /// another process is there.
    fn check_is_self(&self, quorum: &Quorum, endpoint: Endpoint, attempts: Attempts) {
        let incarnation = StrBytes::from_string(quorum.context().incarnation.to_string());
        let request = quorum.context().identify(quorum.config().node_id).with_client_software_version(incarnation);
        let timeout_ms = self.replica.config().request_timeout_ms;
        quorum.send(&endpoint.clone(), IDENTIFY_VERSION, &request, timeout_ms, move |quorum, result, _| {
            let Ok(has_own_id) = result.map(|response| is_identified(&response)) else { return };
            quorum.post(move |driver, quorum| driver.on_address_checked(quorum, endpoint, has_own_id, attempts));
        });
    }

    fn on_address_checked(
        &mut self,
        quorum: &Quorum,
        endpoint: Endpoint,
        has_own_id: Option<bool>,
        attempts: Attempts,
    ) {
        if self.checks.reached_itself {
            return;
        }
        if has_own_id.unwrap_or(!self.checks.may_be_stale(&endpoint.host, self.now)) {
            return self.refuse(quorum, duplicate_id(quorum, &format!("the node at {endpoint}")));
        }
        self.warn_rarely(format_args!(
            "{endpoint} is the cluster's address of this node, but leads to another: wait until the name has its new address, or correct it"
        ));
        if attempts == Attempts::UntilFound {
            quorum.schedule(self.now + ADDRESS_CHECK_INTERVAL_MS, |quorum, _| quorum.post(Driver::check_own_address));
        }
    }
}

fn duplicate_id(quorum: &Quorum, owner: &str) -> String {
    format!(
        "node.id={} is in use by {owner}: stop the other if this node replaces it; an additional node needs its own node.id and new directories",
        quorum.config().node_id
    )
}
