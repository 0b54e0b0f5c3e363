//! Runs this node's replica of the metadata log, and after each of its steps everything that depends on it.

use std::collections::BTreeMap;

use andiron_broker_context::Component as _;
use andiron_broker_context::config::BrokerConfig;
use andiron_broker_context::network::{Endpoint, NetworkError};
use andiron_broker_context::wall_clock::WallClock;
use andiron_metadata::records::Record;
use andiron_protocol::{ErrorCode, Uuid};
use andiron_replication::machine::Ticket;
use andiron_replication::quorum::wire::{self, QuorumRpc, RpcSender};
use andiron_replication::quorum::{
    Effect, Event, QuorumStorage as _, Replica, Request, RequestId, Response, SendError,
};

use super::active::ActiveController;
use super::balancer::Balancer;
use super::calls::PendingCall;
use super::checks::{self, Checks};
use super::lifecycle::Lifecycle;
use super::loader::Loader;
use super::probes::Probes;
use super::unclean_recovery::UncleanRecovery;
use super::{LeaderResponse, NEVER, Quorum, Task, auto_join};
use crate::error::NodeError;
use crate::limits::METADATA_REPAIR_INTERVAL_MS;
use crate::metadata_log::{MetadataLog, StoredMetadata};
use crate::metrics::Role;
use crate::status::{NodeStatus, QuorumStatus};

type Respond = Box<dyn FnOnce(Response) + Send>;

/// The state of the metadata thread.
pub struct Driver {
    pub(super) replica: Replica<MetadataLog>,
    pub(super) loader: Loader,
    pub(super) controller: Option<ActiveController>,
    /// The records with which an empty log begins.
    pub(super) bootstrap: Result<Vec<Record>, String>,
    pub(super) calls: BTreeMap<Ticket, PendingCall>,
    pub(super) call_timeout_ms: i64,
    pub(super) lifecycle: Lifecycle,
    pub(super) probes: Probes,
    pub(super) recovery: UncleanRecovery,
    pub(super) balancer: Balancer,
    pub(super) checks: Checks,
    /// When a controller that joins by itself next checks that it is a voter.
    pub(super) next_join_check: i64,
    pub(super) now: i64,
    /// Set by a step that may have made work for an earlier one.
    pub(super) run_again: bool,
    /// After a failure the node takes no further part in the quorum.
    pub(super) halted: bool,
    responders: BTreeMap<Ticket, Respond>,
    tickets: u64,
    next_repair: i64,
    /// The role and epoch that were logged last.
    logged: (&'static str, i32),
}

impl Driver {
    /// `directory` is the id of the metadata log directory, `log_dirs` are those that the broker registers.
    pub fn new(
        config: &BrokerConfig,
        stored: StoredMetadata,
        directory: Uuid,
        log_dirs: Vec<Uuid>,
        seed: u64,
        now: i64,
    ) -> Result<Driver, NodeError> {
        let mut settings = config.quorum(directory, stored.index.voters());
        checks::reconcile_voters(config, &mut settings, &stored).map_err(NodeError::Cluster)?;
        let StoredMetadata { log, index, state, image, bootstrap } = stored;
        Ok(Driver {
            replica: Replica::new(settings, log, index, state, seed, now),
            loader: Loader::new(config, image, now),
            controller: None,
            bootstrap,
            calls: BTreeMap::new(),
            call_timeout_ms: config.settings.long("request.timeout.ms").max(1),
            lifecycle: Lifecycle::new(config, log_dirs, now),
            probes: Probes::default(),
            recovery: UncleanRecovery::default(),
            balancer: Balancer::default(),
            checks: Checks::new(now),
            next_join_check: auto_join::first_check(config, now),
            now,
            run_again: false,
            halted: false,
            responders: BTreeMap::new(),
            tickets: 0,
            next_repair: now,
            logged: ("", -1),
        })
    }

    /// The clock of the metadata log, which the rest of the node shares.
    pub fn wall_clock(&mut self) -> WallClock {
        self.replica.storage().wall_clock.clone()
    }

    /// Runs the tasks and all that is due. Returns when to run again if no task arrives.
    pub(super) fn run(&mut self, quorum: &Quorum, now: i64, tasks: Vec<Task>) -> i64 {
        self.now = now;
        tasks.into_iter().for_each(|task| task(self, quorum));
        self.run_again = true;
        while std::mem::take(&mut self.run_again) && !self.halted {
            self.poll_replica(quorum);
            self.load_committed(quorum);
            self.poll_controller(quorum);
            self.poll_lifecycle(quorum);
            self.poll_auto_join(quorum);
            self.poll_calls(quorum);
            self.poll_probes(quorum);
            self.poll_unclean_recovery(quorum);
            self.poll_balancer(quorum);
            // Followers get new records while the leader syncs them.
            self.poll_replica(quorum);
            self.sync_log(quorum);
        }

        if self.halted {
            self.fail_calls(quorum, ErrorCode::KafkaStorageError);
            self.responders.clear();
            self.end_shutdown_of_halted(quorum);
            return NEVER;
        }

        let deadlines = [
            self.watch_leader(quorum),
            self.replica.next_deadline(),
            self.loader.next_deadline(),
            if self.replica.storage().is_corrupt { self.next_repair } else { NEVER },
            self.controller.as_ref().map_or(NEVER, ActiveController::next_deadline),
            self.lifecycle_deadline(),
            self.next_join_check,
            self.calls_deadline(),
            self.probes.next_deadline(),
            self.recovery.next_deadline(),
            self.balancer.next_deadline(),
        ];
        deadlines.into_iter().fold(NEVER, i64::min).max(now + 1)
    }

    pub(super) fn step(&mut self, event: Event) {
        if !self.halted {
            self.replica.step(self.now, event);
        }
    }

    pub(super) fn ticket(&mut self) -> Ticket {
        self.tickets += 1;
        Ticket(self.tickets)
    }

    pub(super) fn on_request(&mut self, request: Request, respond: Respond) {
        let ticket = self.ticket();
        self.responders.insert(ticket, respond);
        self.step(Event::Request(ticket, request));
    }

    /// Ends this node's membership; the server then exits with `reason`.
    pub(super) fn fail(&mut self, quorum: &Quorum, reason: String) {
        if !std::mem::replace(&mut self.halted, true) {
            quorum.set_status(NodeStatus::Failed(reason));
        }
    }

    pub(super) fn drop_pending(&mut self) {
        self.calls.clear();
        self.responders.clear();
        self.loader.drop_waiters();
    }

    /// Whether this node is the only voter and no other broker is running.
    pub(super) fn is_alone(&self) -> bool {
        let me = self.replica.config().key.id;
        self.replica.is_only_voter() && self.loader.image().live_brokers().all(|broker| broker.id == me)
    }

    fn poll_replica(&mut self, quorum: &Quorum) {
        for effect in self.replica.poll(self.now) {
            match effect {
                Effect::Send(id, to, request) => {
                    let timeout_ms = self.replica.config().request_timeout_ms;
                    let sender = Sender { quorum, id, to: Endpoint::from(&to), timeout_ms };
                    wire::send(request, self.loader.image().cluster_id(), sender);
                }
                Effect::Respond(ticket, response) => {
                    if let Some(respond) = self.responders.remove(&ticket) {
                        respond(response);
                    }
                }
                Effect::VotersChanged(ticket, result) => {
                    let (error, message) = result.err().unzip();
                    self.on_answer(
                        quorum,
                        ticket,
                        Ok(LeaderResponse::VotersChanged(error.unwrap_or(ErrorCode::None), message)),
                    );
                }
                Effect::Fault(fault) => self.on_fault(quorum, fault),
            }
        }
        let status = QuorumStatus {
            is_out_of_space: !self.replica.is_only_voter() && self.replica.storage().is_full,
            epoch: self.replica.epoch(),
            leader: self.replica.leader(),
            is_leader: self.replica.is_leader(),
            is_voter: self.replica.voters().iter().any(|voter| voter.key().matches(self.replica.config().key)),
            high_watermark: self.replica.high_watermark(),
            log_end: self.replica.log().end().offset,
            kraft_version: self.replica.log().voters().is_some().into(),
        };
        let before = std::mem::replace(&mut *quorum.quorum_status.lock(), status);
        self.run_again |= status != before;
        if status.leader.is_some() && (status.epoch, status.leader) != (before.epoch, before.leader) {
            self.on_new_leader();
        }
        self.log_role(quorum, status);

        let is_active_controller = status.is_leader && self.controller.is_some();
        let role = Role { name: self.replica.role_name(), vote: self.replica.vote(), is_active_controller };
        quorum.metrics.observe(role, status, self.now);
    }

    /// A replica without a leader changes its role several times a second, of which only the first in an epoch is logged.
    fn log_role(&mut self, quorum: &Quorum, QuorumStatus { epoch, leader, .. }: QuorumStatus) {
        let role = self.replica.role_name();
        let state = (if self.replica.has_live_leader() { role } else { "" }, epoch);
        if (leader.is_none() || self.replica.has_live_leader()) && std::mem::replace(&mut self.logged, state) != state {
            tracing::info!(node_id = quorum.config().node_id, role, epoch, leader, "quorum role changed");
        }
    }

    fn sync_log(&mut self, quorum: &Quorum) {
        let end = self.replica.log().end();
        let votes = quorum.config().is_controller && !self.replica.is_only_voter();
        let log = self.replica.storage();
        let durable = log.durable_end();
        log.sync(end, votes);
        self.run_again |= log.durable_end() > durable;

        if log.is_corrupt && log.failure.is_none() && self.now >= self.next_repair {
            self.next_repair = self.now + METADATA_REPAIR_INTERVAL_MS;
            self.repair_log(quorum);
        }

        let log = self.replica.storage();
        let Some(failure) = &log.failure else { return };
        let reason = format!("the metadata log in {} has failed: {failure}", log.path().display());
        if self.is_alone() && quorum.status() == NodeStatus::Ready {
            // No other node can take over its partitions, so they stay in service.
            tracing::error!("{reason}; metadata cannot change until a restart");
            self.halted = true;
        } else {
            self.fail(quorum, reason);
        }
    }
}

/// Sends one request of the replica and posts its outcome.
struct Sender<'a> {
    quorum: &'a Quorum,
    id: RequestId,
    to: Endpoint,
    timeout_ms: i64,
}

impl RpcSender for Sender<'_> {
    fn send<R: QuorumRpc>(self, request: R) {
        let Sender { quorum, id, to, timeout_ms } = self;
        quorum.metrics.requests.record(&request, R::VERSION);
        quorum.send(&to, R::VERSION, &request, timeout_ms, move |quorum, result, _| {
            let result = result.inspect(|response| quorum.metrics.responses.record(response, R::VERSION));
            let result = result.map(R::read_response).map_err(|error| match error {
                NetworkError::Refused => SendError::Refused,
                _ => SendError::Lost,
            });
            quorum.post(move |driver, _| driver.step(Event::Response(id, result)));
        });
    }
}
