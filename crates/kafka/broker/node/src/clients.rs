//! What the server calls for the connections and requests of clients.

use std::net::IpAddr;
use std::sync::Arc;

use bytes::Bytes;

use andiron_broker_context::authorize::{Operation, Resource};
use andiron_broker_context::connections::{Admission, Connections};
use andiron_broker_context::response::Reply;
use andiron_broker_context::session::{ListenerType, Session};
use andiron_broker_coordinators::auto_topics::CreationCallback;
use andiron_broker_coordinators::registry::RegistryAnswer;
use andiron_broker_handlers::call::Refusal;
use andiron_broker_handlers::dispatch;
use andiron_jobs::api::{Answer, Request as JobsRequest};
use andiron_metadata::config::Effective;
use andiron_protocol::messages::create_topics_request::CreatableTopic;
use andiron_registry::rest::{HttpAnswer, HttpRequest, Media};
use andiron_registry::{Change, RegistryError, State};

use crate::node::Node;

/// The API key of a check that belongs to no request.
const NO_API: i16 = -1;

impl Node {
    /// Handles the next request of a connection. The response goes to `reply`, now or later. On an error there is no
    /// response and the caller must close the connection.
    pub fn handle(&self, session: &Session, frame: Bytes, now: i64, mut reply: Reply) -> Result<(), Refusal> {
        if self.context.scheduler.is_draining() {
            return Err(Refusal::Stopping);
        }
        self.context.scheduler.advance_clock(now);
        reply.timer = self.context.metrics.requests.start(&frame, session.listener_type);
        dispatch::handle(&self.services, andiron_broker_admin::route, session, frame, now, reply)
    }

    /// Records a new connection and returns how long (ms) to delay accepting it, to stay within
    /// `max.connection.creation.rate`.
    pub fn arrives(&self, listener_type: ListenerType, listener: &str, now: i64) -> i64 {
        let snapshot = self.replicas.snapshot();
        self.connections(listener_type).record_arrival(
            &Effective::new(&self.config().settings, &snapshot.image),
            listener,
            now,
        )
    }

    /// Admits a connection if the connection limits allow it.
    pub fn admit(&self, listener_type: ListenerType, listener: &str, ip: IpAddr, now: i64) -> Admission {
        let snapshot = self.replicas.snapshot();
        let settings = Effective::new(&self.config().settings, &snapshot.image);
        self.connections(listener_type).admit(&settings, &snapshot.image, listener, ip, now)
    }

    /// Records that an admitted connection has closed.
    pub fn disconnected(&self, session: &Session) {
        self.connections(session.listener_type).record_close(&session.listener, session.ip);
        self.services.share_delivery.disconnected(session, self.context.scheduler.now());
        if let Some(peer) = session.peer_node() {
            self.quorum.peer_disconnected(peer);
        }
        self.services.telemetry.disconnected(session, self.context.scheduler.now());
    }

    pub(crate) fn connections(&self, listener_type: ListenerType) -> &Connections {
        match listener_type {
            ListenerType::Broker => &self.connections,
            ListenerType::Controller => &self.controller_connections,
        }
    }

    /// Decides as for a request of `session`, by the ACLs of this moment and without logging.
    pub fn permission_check(&self, session: &Session, now: i64) -> impl Fn(Operation, Resource<'_>) -> bool + use<> {
        let permissions = self.services.permissions(session, NO_API, now);
        move |operation, resource| permissions.allows(operation, resource)
    }

    /// Whether no ACL applies to `session`: its user is a super user, or there is no authorizer.
    pub fn is_unrestricted(&self, session: &Session, now: i64) -> bool {
        self.services.permissions(session, NO_API, now).are_unrestricted()
    }

    /// Creates the missing ones of these topics in the node's own name, then calls `then` with the errors by topic.
    pub fn create_topics(&self, topics: Vec<CreatableTopic>, now: i64, then: CreationCallback) {
        self.services.coordinators.auto_topics.create_topics(topics, now, then);
    }

    /// Sends a request to the coordinator of jobs, once. `timeout_ms` bounds the wait for another node. `done` is called
    /// unless this node stops, perhaps before this returns.
    pub fn call_jobs(
        &self,
        now: i64,
        request: JobsRequest,
        timeout_ms: i64,
        done: impl FnOnce(Answer) + Send + 'static,
    ) {
        self.context.scheduler.advance_clock(now);
        self.services.coordinators.jobs.call(now, request, timeout_ms, Box::new(done));
    }

    /// The registered schemas, as far as this node knows them to be committed.
    pub fn schemas(&self) -> Result<Arc<State>, RegistryError> {
        self.services.coordinators.schemas.state()
    }

    /// Tries once to bring [`Node::schemas`] up to date, and tells `done` whether that succeeded.
    pub fn catch_up_schemas(&self, now: i64, done: impl FnOnce(bool) + Send + 'static) {
        self.services.coordinators.schemas.catch_up(now, Box::new(done));
    }

    /// Changes the registered schemas on the leader of `_schemas`. `waiter` is called when the change is committed or refused.
    pub fn change_schemas(&self, now: i64, change: Change, waiter: impl FnOnce(RegistryAnswer) + Send + 'static) {
        self.services.coordinators.schemas.change(now, change, Box::new(waiter));
    }

    /// Sends a request of the REST API to the leader of `_schemas`.
    pub fn forward_schema_request(
        &self,
        request: &HttpRequest<'_>,
        media: Media,
        done: impl FnOnce(Result<HttpAnswer, RegistryError>) + Send + 'static,
    ) {
        self.services.coordinators.schemas.forward(request, media, Box::new(done));
    }
}
