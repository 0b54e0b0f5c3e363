//! What all clients share: sending, sleeping, finding leaders and coordinators, and retrying.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::rc::Rc;
use std::sync::{Arc, OnceLock};
use std::task::Poll;

use andiron_broker::Endpoint;
use andiron_protocol::kafka::protocol::Request;
use andiron_protocol::messages::metadata_request::MetadataRequestTopic;
use andiron_protocol::messages::{FindCoordinatorRequest, MetadataRequest};
use andiron_protocol::{ErrorCode, Uuid};
use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;

use super::{Phase, Shared};
use crate::cluster::Plan;
use crate::cluster::invariants::Observation;
use crate::cluster::network::{Host, Outgoing};
use crate::cluster::plan::{BROKER_PORT, REGISTRY_PORT, host_name};
use crate::{Random, wire};

/// The timeout that requests ask of the broker. The client itself waits a second longer.
pub(super) const TIMEOUT_MS: i32 = 2_500;

/// The broker that a request is for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Route {
    Any,
    Leader((&'static str, i32)),
    Group(String),
    Transaction(String),
}

pub(super) struct Client {
    pub(super) name: String,
    pub(super) random: Random,
    /// The broker and the time of the latest request.
    pub(super) last_request: (i32, i64),
    host: Host,
    shared: Rc<Shared>,
    /// Kept until a request fails, so that clients go on talking to deposed leaders.
    routes: BTreeMap<Route, i32>,
    topic_ids: BTreeMap<&'static str, Uuid>,
}

/// Decodes an error code; fails unless it is none, retriable or one of `expected`.
pub(super) fn check_error<R>(code: i16, expected: &[ErrorCode]) -> Result<ErrorCode> {
    let error = ErrorCode::from_code(code).with_context(|| format!("unknown error code {code}"))?;
    let request = || std::any::type_name::<R>().rsplit(':').next().unwrap_or_default();
    ensure!(error.is_none() || error.is_retriable() || expected.contains(&error), "{} got {}", request(), error.name());
    Ok(error)
}

impl Client {
    pub(super) fn new(host: Host, shared: Rc<Shared>, random: Random) -> Client {
        let (routes, topic_ids) = Default::default();
        Client { name: host.to_string(), random, last_request: (-1, 0), host, shared, routes, topic_ids }
    }

    pub(super) fn now(&self) -> i64 {
        self.shared.now.get()
    }

    pub(super) fn phase(&self) -> Phase {
        self.shared.phase.get()
    }

    pub(super) fn plan(&self) -> &Plan {
        &self.shared.plan
    }

    pub(super) fn report(&self, observation: Observation) {
        self.shared.observations.borrow_mut().push(observation);
    }

    /// The id of a topic in the latest metadata response.
    pub(super) fn topic_id(&self, topic: &str) -> Uuid {
        self.topic_ids.get(topic).copied().unwrap_or_default()
    }

    pub(super) fn any_broker(&mut self) -> i32 {
        let brokers = self.plan().topology.brokers();
        brokers.start + self.random.below(brokers.len() as u64) as i32
    }

    /// Sleeps for a random time of at most `ms_max`.
    pub(super) async fn sleep(&mut self, ms_max: i64) {
        let until = self.now() + self.random.between(1, ms_max);
        self.shared.wake_at.set(Some(until));
        poll_fn(|_| if self.now() < until { Poll::Pending } else { Poll::Ready(()) }).await;
    }

    /// Sends a request at once. The future gives `None` after a network error.
    pub(super) fn send<R: Request>(
        &mut self,
        broker: i32,
        version: i16,
        request: &R,
    ) -> impl Future<Output = Result<Option<R::Response>>> + use<R> {
        let sent =
            wire::encode(&self.name, 1, version, request).map(|frame| self.send_frame(broker, BROKER_PORT, frame));
        async move { sent?.await.map(|frame| wire::decode::<R>(version, frame)).transpose() }
    }

    /// The same for a request to a broker's schema registry.
    pub(super) async fn send_to_registry(&mut self, broker: i32, request: String) -> Option<Bytes> {
        self.send_frame(broker, REGISTRY_PORT, request.into()).await
    }

    fn send_frame(&mut self, broker: i32, port: u16, frame: Bytes) -> impl Future<Output = Option<Bytes>> + use<> {
        self.last_request = (broker, self.now());
        let response = Arc::new(OnceLock::new());
        let received = Arc::clone(&response);
        let _ = self.shared.outbox.send(Outgoing::Request {
            from: self.host,
            to: Endpoint::new(&host_name(broker), port),
            frame,
            timeout_ms: i64::from(TIMEOUT_MS) + 1_000,
            done: Box::new(move |result, _| _ = received.set(result.ok())),
        });
        poll_fn(move |_| response.get().cloned().map_or(Poll::Pending, Poll::Ready))
    }

    /// Sends a request until it succeeds or fails with one of the `expected` errors. `code` finds the error in a response.
    pub(super) async fn call<R: Request>(
        &mut self,
        route: &Route,
        version: i16,
        request: &R,
        expected: &[ErrorCode],
        code: impl Fn(&R::Response) -> i16,
    ) -> Result<(ErrorCode, R::Response)> {
        loop {
            if let Some(broker) = self.find(route).await?
                && let Some(response) = self.send(broker, version, request).await?
            {
                let error = check_error::<R>(code(&response), expected)?;
                if error.is_none() || expected.contains(&error) {
                    return Ok((error, response));
                }
            }
            self.back_off(route).await;
        }
    }

    /// Forgets the broker of a route and waits before the next attempt.
    pub(super) async fn back_off(&mut self, route: &Route) {
        self.routes.remove(route);
        self.sleep(400).await;
    }

    /// Returns the broker of a route, asking one random broker if it is unknown.
    pub(super) async fn find(&mut self, route: &Route) -> Result<Option<i32>> {
        if let Some(broker) = self.routes.get(route) {
            return Ok(Some(*broker));
        }
        let any = self.any_broker();
        let found = match route {
            Route::Any => return Ok(Some(any)),
            Route::Leader(partition) => self.find_leader(any, *partition).await?,
            Route::Group(key) | Route::Transaction(key) => {
                let request = FindCoordinatorRequest::default()
                    .with_key_type(i8::from(matches!(route, Route::Transaction(_))))
                    .with_key(wire::text(key));
                let Some(response) = self.send(any, 3, &request).await? else { return Ok(None) };
                check_error::<FindCoordinatorRequest>(response.error_code, &[])?.is_none().then_some(response.node_id.0)
            }
        };
        self.routes.extend(found.map(|broker| (route.clone(), broker)));
        Ok(found)
    }

    async fn find_leader(&mut self, broker: i32, (topic, index): (&'static str, i32)) -> Result<Option<i32>> {
        let topics = vec![MetadataRequestTopic::default().with_name(Some(wire::topic(topic)))];
        let request = MetadataRequest::default().with_topics(Some(topics));
        let Some(response) = self.send(broker, 12, &request).await? else { return Ok(None) };
        let found = &response.topics[0];
        if check_error::<MetadataRequest>(found.error_code, &[])?.is_none() {
            self.topic_ids.insert(topic, found.topic_id);
        }
        let partition = found.partitions.iter().find(|partition| partition.partition_index == index);
        Ok(partition.map(|partition| partition.leader_id.0).filter(|leader| *leader >= 0))
    }
}
