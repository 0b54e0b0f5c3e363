//! Requests for the quorum's leader, which is the active controller. Each is handled here if this node leads, is otherwise
//! sent to the leader, and is tried again after a change of leader until its deadline.

use andiron_broker_context::Component as _;
use andiron_broker_context::response::Waiter;
use andiron_broker_context::session::Client;
use andiron_metadata::controller::{Request, Response};
use andiron_metadata::image::Image;
use andiron_protocol::ErrorCode;
use andiron_protocol::kafka::protocol::StrBytes;
use andiron_protocol::messages::describe_quorum_response::{self, Listener, PartitionData, ReplicaState};
use andiron_protocol::messages::{AddRaftVoterRequest, BrokerId, RemoveRaftVoterRequest};
use andiron_replication::machine::Ticket;
use andiron_replication::quorum::{Event, ReplicaKey, ReplicaProgress, Voter, VoterEndpoint};

use super::forwarding::{self, Attempt};
use super::{Driver, NEVER, Quorum};
use crate::limits::{CONTROLLER_CALLS_MAX, OWN_IMAGE_WAIT_MS_MAX};

/// The pause before a request is sent again.
const RETRY_MS: i64 = 50;

/// A request that only the leader can answer.
#[derive(Clone, Debug)]
pub enum LeaderRequest {
    Controller(Request),
    DescribeQuorum,
    AddVoter(AddRaftVoterRequest),
    RemoveVoter(RemoveRaftVoterRequest),
    /// A client's request. The leader authorizes all others as this node's own.
    OfClient(Client, Box<LeaderRequest>),
}

impl LeaderRequest {
    pub fn of(self, client: Client) -> LeaderRequest {
        LeaderRequest::OfClient(client, Box::new(self))
    }
}

/// The response to a [`LeaderRequest`].
#[derive(Debug)]
pub enum LeaderResponse {
    Controller(Response),
    Quorum(PartitionData, Vec<describe_quorum_response::Node>),
    VotersChanged(ErrorCode, Option<String>),
}

pub(super) type Answer = Result<LeaderResponse, ErrorCode>;

type Completion = Box<dyn FnOnce(&mut Driver, &Quorum, Answer) + Send>;

pub(super) struct PendingCall {
    request: LeaderRequest,
    deadline: i64,
    target: Target,
    state: CallState,
    done: Completion,
}

/// Where a call may be handled.
#[derive(Clone, Copy, PartialEq)]
enum Target {
    /// On the leader, to which it is forwarded if necessary.
    Leader,
    /// Only here; it fails unless this node leads.
    ThisNode,
}

#[derive(Clone, Copy, PartialEq)]
enum CallState {
    Waiting { not_before: i64 },
    Local,
    Sent { epoch: i32 },
}

fn of_controller(answer: Answer) -> Result<Response, ErrorCode> {
    match answer? {
        LeaderResponse::Controller(response) => Ok(response),
        _ => Err(ErrorCode::UnknownServerError),
    }
}

impl Quorum {
    /// Like [`Quorum::submit_to_controller`], for a client's request that this node has authorized.
    pub fn forward_to_controller(&self, client: Client, request: Request, waiter: Waiter<Response>) {
        self.post(|driver, quorum| {
            driver.call_controller(quorum, LeaderRequest::Controller(request).of(client), waiter)
        });
    }
}

impl Driver {
    pub(super) fn call(
        &mut self,
        quorum: &Quorum,
        request: LeaderRequest,
        timeout_ms: i64,
        done: impl FnOnce(&mut Driver, &Quorum, Answer) + Send + 'static,
    ) {
        self.add_call(quorum, request, timeout_ms, Target::Leader, Box::new(done));
    }

    pub(super) fn call_own_controller(&mut self, quorum: &Quorum, request: Request, waiter: Waiter<Response>) {
        let done: Completion = Box::new(|_, _, answer| waiter(of_controller(answer)));
        self.add_call(quorum, LeaderRequest::Controller(request), self.call_timeout_ms, Target::ThisNode, done);
    }

    fn add_call(&mut self, quorum: &Quorum, request: LeaderRequest, timeout_ms: i64, target: Target, done: Completion) {
        // A flood of admin requests must not cost a broker its session.
        if self.calls.len() >= CONTROLLER_CALLS_MAX
            && !matches!(request, LeaderRequest::Controller(Request::Heartbeat(_)))
        {
            return done(self, quorum, Err(ErrorCode::ThrottlingQuotaExceeded));
        }
        let (ticket, state) = (self.ticket(), CallState::Waiting { not_before: self.now });
        self.calls.insert(ticket, PendingCall { request, deadline: self.now + timeout_ms, target, state, done });
        self.run_again = true;
    }

    /// See [`Quorum::submit_to_controller`].
    pub(super) fn submit(&mut self, quorum: &Quorum, request: Request, waiter: Waiter<Response>) {
        self.call_controller(quorum, LeaderRequest::Controller(request), waiter);
    }

    fn call_controller(&mut self, quorum: &Quorum, request: LeaderRequest, waiter: Waiter<Response>) {
        let is_admin = forwarding::is_admin(&request);
        self.call(quorum, request, self.call_timeout_ms, move |driver, quorum, answer| {
            let awaits_image = is_admin && answer.is_ok() && !driver.replica.is_leader();
            let callback = move || waiter(of_controller(answer));
            if !awaits_image {
                return quorum.publish_callback(callback);
            }
            // The response does not say at which offset the change is, but the leader's high watermark is past it.
            driver.catch_up(quorum, |_| callback());
        });
    }

    /// See [`Quorum::with_current_metadata`].
    pub(super) fn catch_up(&mut self, quorum: &Quorum, then: impl FnOnce(Option<Image>) + Send + 'static) {
        self.call(quorum, LeaderRequest::DescribeQuorum, OWN_IMAGE_WAIT_MS_MAX, |driver, quorum, answer| {
            let Ok(LeaderResponse::Quorum(described, _)) = answer else {
                return quorum.publish_callback(|| then(None));
            };
            let (quorum, end) = (quorum.weak(), described.high_watermark);
            let current = move || Some(quorum.upgrade()?.replicas.image()).filter(|image| image.offset() + 1 >= end);
            driver.loader.after(end, driver.now, move || then(current()));
        });
    }

    pub(super) fn poll_calls(&mut self, quorum: &Quorum) {
        let due = self.calls.iter().filter(|(_, call)| self.due_time(call) <= self.now);
        for ticket in due.map(|(ticket, _)| *ticket).collect::<Vec<_>>() {
            let Some(call) = self.calls.get_mut(&ticket) else { continue };
            if call.deadline <= self.now {
                self.complete(quorum, ticket, Err(ErrorCode::RequestTimedOut));
            } else if self.replica.is_leader() {
                call.state = CallState::Local;
                let request = call.request.clone();
                self.handle_as_leader(quorum, ticket, request);
            } else if call.target == Target::ThisNode {
                self.complete(quorum, ticket, Err(ErrorCode::NotController));
            } else if let Some(leader) = self.replica.leader_address() {
                let (epoch, timeout_ms) = (self.replica.epoch(), call.deadline - self.now);
                call.state = CallState::Sent { epoch };
                Attempt { quorum, to: leader.into(), ticket, epoch, timeout_ms, client: None }.send(&call.request);
            }
        }
    }

    pub(super) fn calls_deadline(&self) -> i64 {
        self.calls.values().map(|call| self.due_time(call)).fold(NEVER, i64::min)
    }

    /// When a call is to be tried or to time out.
    fn due_time(&self, call: &PendingCall) -> i64 {
        let can_proceed = if self.replica.is_leader() {
            self.controller.is_some()
        } else {
            self.replica.has_live_leader() || call.target == Target::ThisNode
        };
        match call.state {
            CallState::Waiting { not_before } if can_proceed => not_before.min(call.deadline),
            CallState::Sent { epoch } if can_proceed && epoch != self.replica.epoch() => self.now,
            _ => call.deadline,
        }
    }

    /// Takes the outcome of a request that was sent in `epoch`, unless it has been tried again since.
    pub(super) fn on_remote_answer(&mut self, quorum: &Quorum, ticket: Ticket, epoch: i32, answer: Answer) {
        if self.calls.get(&ticket).is_some_and(|call| call.state == CallState::Sent { epoch }) {
            self.on_answer(quorum, ticket, answer);
        }
    }

    pub(super) fn on_answer(&mut self, quorum: &Quorum, ticket: Ticket, answer: Answer) {
        use ErrorCode::{NotController, NotLeaderOrFollower};
        let missed_leader =
            matches!(answer, Err(NotController) | Ok(LeaderResponse::VotersChanged(NotLeaderOrFollower, _)));
        match self.calls.get_mut(&ticket).filter(|call| missed_leader && call.target == Target::Leader) {
            Some(call) => call.state = CallState::Waiting { not_before: self.now + RETRY_MS },
            None => self.complete(quorum, ticket, answer),
        }
    }

    fn complete(&mut self, quorum: &Quorum, ticket: Ticket, answer: Answer) {
        if let Some(call) = self.calls.remove(&ticket) {
            self.run_again = true;
            (call.done)(self, quorum, answer);
        }
    }

    pub(super) fn fail_calls(&mut self, quorum: &Quorum, error: ErrorCode) {
        for call in std::mem::take(&mut self.calls).into_values() {
            (call.done)(self, quorum, Err(error));
        }
    }

    fn handle_as_leader(&mut self, quorum: &Quorum, ticket: Ticket, request: LeaderRequest) {
        match request {
            LeaderRequest::OfClient(_, request) => self.handle_as_leader(quorum, ticket, *request),
            LeaderRequest::Controller(request) => self.decide(quorum, ticket, request),
            LeaderRequest::DescribeQuorum => self.on_answer(quorum, ticket, self.describe_quorum()),
            LeaderRequest::AddVoter(request) => {
                let listeners = request.listeners.iter();
                let endpoints = listeners.map(|at| VoterEndpoint {
                    name: at.name.to_string(),
                    host: at.host.to_string(),
                    port: at.port,
                });
                let voter = Voter::new(request.voter_id, request.voter_directory_id, endpoints.collect());
                // The operator is to get the reason before the request itself times out.
                let timeout_ms = i64::from(request.timeout_ms).min(self.call_timeout_ms) / 2;
                self.step(Event::AddVoter {
                    ticket,
                    voter,
                    timeout_ms,
                    ack_when_committed: request.ack_when_committed,
                });
            }
            LeaderRequest::RemoveVoter(request) => {
                self.step(Event::RemoveVoter(
                    ticket,
                    ReplicaKey { id: request.voter_id, directory: request.voter_directory_id },
                ));
            }
        }
    }

    fn describe_quorum(&self) -> Answer {
        let (voters, observers) = self.replica.describe(self.now).ok_or(ErrorCode::NotController)?;
        let state = |replica: ReplicaProgress| {
            ReplicaState::default()
                .with_replica_id(BrokerId(replica.key.id))
                .with_replica_directory_id(replica.key.directory)
                .with_log_end_offset(replica.end_offset)
                .with_last_fetch_timestamp(replica.last_fetch)
                .with_last_caught_up_timestamp(replica.last_caught_up)
        };
        let partition = PartitionData::default()
            .with_leader_id(BrokerId(self.replica.config().key.id))
            .with_leader_epoch(self.replica.epoch())
            .with_high_watermark(self.replica.high_watermark())
            .with_current_voters(voters.into_iter().map(state).collect())
            .with_observers(observers.into_iter().map(state).collect());
        let listener = |at: &VoterEndpoint| {
            let [name, host] = [&at.name, &at.host].map(|text| StrBytes::from_string(text.clone()));
            Listener::default().with_name(name).with_host(host).with_port(at.port)
        };
        let nodes = self.replica.voters().iter().map(|voter| {
            let listeners = voter.endpoints.iter().map(listener).collect();
            describe_quorum_response::Node::default().with_node_id(BrokerId(voter.voter_id)).with_listeners(listeners)
        });
        Ok(LeaderResponse::Quorum(partition, nodes.collect()))
    }
}
