//! The settings of the controller quorum.

use andiron_protocol::Uuid;
use andiron_replication::quorum::{Address, QuorumConfig, ReplicaKey, Voter, VoterEndpoint};

use super::{BrokerConfig, ConfigError, Listener, is_wildcard};
use crate::session::ListenerType;

pub const VOTERS: &str = "controller.quorum.voters";
pub const BOOTSTRAP_SERVERS: &str = "controller.quorum.bootstrap.servers";

fn address(text: &str) -> Option<Address> {
    let (host, port) = text.rsplit("://").next()?.rsplit_once(':')?;
    Some(Address { host: host.trim_matches(['[', ']']).to_owned(), port: port.parse().ok()? })
}

fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse::<std::net::IpAddr>().is_ok_and(|ip| ip.is_loopback())
}

impl BrokerConfig {
    pub(super) fn check_bootstrap_servers(&self) -> Result<(), ConfigError> {
        let invalid = self.settings.list(BOOTSTRAP_SERVERS).into_iter().find(|server| address(server).is_none());
        invalid.map_or(Ok(()), |server| Err(ConfigError::BootstrapServer(server)))
    }

    fn bootstrap_servers(&self) -> Vec<Address> {
        self.settings.list(BOOTSTRAP_SERVERS).iter().filter_map(|server| address(server)).collect()
    }

    /// The name of the listener at which controllers are reached.
    pub fn quorum_listener(&self) -> String {
        self.controller_listeners.first().cloned().unwrap_or_default()
    }

    /// `controller.quorum.voters`, by id.
    pub fn static_voters(&self) -> Vec<Voter> {
        let voter = |text: &String| {
            let (id, at) = text.split_once('@')?;
            let Address { host, port } = address(at)?;
            Some(Voter::new(
                id.parse().ok()?,
                Uuid::nil(),
                vec![VoterEndpoint { name: self.quorum_listener(), host, port }],
            ))
        };
        let mut voters: Vec<Voter> = self.settings.list(VOTERS).iter().filter_map(voter).collect();
        voters.sort_by_key(|voter| voter.voter_id);
        voters
    }

    /// Whether the settings show that this node is one of several.
    pub fn has_peers(&self) -> bool {
        match (self.static_voters().len(), self.bootstrap_servers().as_slice()) {
            _ if !(self.is_broker && self.is_controller) => true,
            (0, []) | (1, _) => false,
            (0, [server]) => !self.keeps_sample_server && !self.is_own_controller(server),
            _ => true,
        }
    }

    /// Whether a bootstrap server is another node.
    pub fn has_other_bootstrap_server(&self) -> bool {
        self.bootstrap_servers().iter().any(|server| !self.is_own_controller(server))
    }

    fn is_own_controller(&self, server: &Address) -> bool {
        let own = || self.listeners.iter().chain(&self.advertised);
        let has_port = own().any(|at| self.is_controller_listener(&at.name) && at.port == server.port);
        let is_local = |at: &Listener| {
            is_loopback(&server.host) && (is_wildcard(&at.host) || at.host == "localhost" || server.host == "localhost")
        };
        (has_port || server.port == 0)
            && (server.host == self.host_name || own().any(|at| at.host == server.host || is_local(at)))
    }

    /// The controller listeners as other nodes reach them. One that is bound to all addresses and not advertised keeps the host
    /// that the voter set has for it.
    pub fn voter_endpoints(&self, voters: &[Voter]) -> Vec<VoterEndpoint> {
        let listed = voters.iter().find(|voter| voter.voter_id == self.node_id);
        let endpoint = |Listener { name, host, port }| {
            let given = self.advertised.iter().chain(&self.listeners).find(|at| at.name.eq_ignore_ascii_case(&name));
            let host = match listed.and_then(|voter| Address::of(&voter.endpoints, &name)) {
                _ if given.is_some_and(|at| !is_wildcard(&at.host)) => host,
                Some(address) => address.host,
                None if self.has_peers() => self.host_name.clone(),
                None => host,
            };
            VoterEndpoint { name, host, port }
        };
        self.endpoints(ListenerType::Controller).into_iter().map(endpoint).collect()
    }

    /// The settings of this node's replica, given its directory and the voters in its log.
    pub fn quorum(&self, directory: Uuid, voters: Option<&[Voter]>) -> QuorumConfig {
        let setting = |name: &str| self.settings.int(name).max(1);
        let static_voters = self.static_voters();
        let mut bootstrap_servers = self.bootstrap_servers();
        // The static list, if there is one, is complete; the servers may then be the unchanged default.
        bootstrap_servers.retain(|server| static_voters.is_empty() && !self.is_own_controller(server));
        QuorumConfig {
            key: ReplicaKey { id: self.node_id, directory },
            endpoints: self.voter_endpoints(voters.unwrap_or(&static_voters)),
            listener: self.quorum_listener(),
            static_voters,
            bootstrap_servers,
            election_timeout_ms: setting("controller.quorum.election.timeout.ms").into(),
            election_backoff_max_ms: setting("controller.quorum.election.backoff.max.ms").into(),
            fetch_timeout_ms: setting("controller.quorum.fetch.timeout.ms").into(),
            request_timeout_ms: setting("controller.quorum.request.timeout.ms").into(),
            retry_backoff_ms: setting("controller.quorum.retry.backoff.ms").into(),
            fetch_max_bytes: setting("controller.quorum.fetch.max.bytes"),
            fetch_snapshot_max_bytes: setting("controller.quorum.fetch.snapshot.max.bytes"),
        }
    }
}
