//! `controller.quorum.auto.join.enable`: a controller that is no voter asks the leader to add it (KIP-853).

use andiron_broker_context::config::BrokerConfig;
use andiron_protocol::ErrorCode;
use andiron_protocol::messages::add_raft_voter_request::Listener;
use andiron_protocol::messages::{AddRaftVoterRequest, RemoveRaftVoterRequest};

use super::lifecycle::text;
use super::{Driver, LeaderRequest, LeaderResponse, NEVER, Quorum};

/// When a node first checks that it is a voter.
pub(super) fn first_check(config: &BrokerConfig, now: i64) -> i64 {
    if config.is_controller && config.settings.bool("controller.quorum.auto.join.enable") { now } else { NEVER }
}

impl Driver {
    pub(super) fn poll_auto_join(&mut self, quorum: &Quorum) {
        if self.now < self.next_join_check {
            return;
        }
        let interval_ms = self.replica.config().fetch_timeout_ms;
        let Some(request) = self.join_request() else {
            self.next_join_check = self.now + interval_ms;
            return;
        };

        self.next_join_check = NEVER;
        self.call(quorum, request, self.replica.config().request_timeout_ms, move |driver, _, answer| {
            driver.next_join_check = driver.now + interval_ms;
            if let Ok(LeaderResponse::VotersChanged(error, Some(message))) = answer
                && error != ErrorCode::None
            {
                driver.warn_rarely(format_args!("this controller cannot join the quorum yet: {message}"));
            }
        });
    }

    /// The next step towards the voter set. A voter with this node's id and another directory is removed first.
    fn join_request(&self) -> Option<LeaderRequest> {
        let (config, voters) = (self.replica.config(), self.replica.voters());
        let are_dynamic = self.replica.log().voters().is_some();
        if !are_dynamic || self.replica.is_leader() || !self.replica.has_live_leader() || self.is_shutting_down() {
            return None;
        }

        let cluster_id = Some(text(self.loader.image().cluster_id()));
        match voters.iter().find(|voter| voter.voter_id == config.key.id) {
            Some(voter) if voter.key().matches(config.key) => None,
            Some(former) => Some(LeaderRequest::RemoveVoter(
                RemoveRaftVoterRequest::default()
                    .with_cluster_id(cluster_id)
                    .with_voter_id(former.voter_id)
                    .with_voter_directory_id(former.voter_directory_id),
            )),
            None => {
                let listeners = config.endpoints.iter();
                let listeners = listeners.map(|at| {
                    Listener::default().with_name(text(&at.name)).with_host(text(&at.host)).with_port(at.port)
                });
                Some(LeaderRequest::AddVoter(
                    AddRaftVoterRequest::default()
                        .with_cluster_id(cluster_id)
                        .with_timeout_ms(i32::try_from(config.request_timeout_ms).unwrap_or(i32::MAX))
                        .with_voter_id(config.key.id)
                        .with_voter_directory_id(config.key.directory)
                        .with_listeners(listeners.collect()),
                ))
            }
        }
    }
}
