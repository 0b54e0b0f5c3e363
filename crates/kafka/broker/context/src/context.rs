//! What all layers of a node share, and the trait through which a layer's parts wait for a time or a response.

use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Weak};

use andiron_metadata::image::{Broker, Image};
use andiron_protocol::Uuid;
use andiron_protocol::kafka::protocol::Request;

use crate::authorize::Authorizer;
use crate::config::BrokerConfig;
use crate::environment::Random;
use crate::loggers::Loggers;
use crate::metrics::Metrics;
use crate::network::{Endpoint, Network, NetworkError, Peers};
use crate::quotas::{Quotas, Windows};
use crate::scheduler::Scheduler;
use crate::wall_clock::WallClock;

/// A node's settings, time, metrics and network, and the limits and rights of its clients.
pub struct Context {
    pub config: BrokerConfig,
    pub cluster_id: String,
    /// Identifies this run of the process.
    pub incarnation: Uuid,
    pub scheduler: Arc<Scheduler>,
    pub wall_clock: WallClock,
    pub random: Random,
    pub peers: Arc<Peers>,
    pub metrics: Metrics,
    pub loggers: Loggers,
    pub quotas: Quotas,
    pub authorizer: Option<Arc<Authorizer>>,
    broker_epoch: AtomicI64,
}

impl Context {
    pub fn new(
        config: BrokerConfig,
        cluster_id: String,
        incarnation: Uuid,
        network: Arc<dyn Network>,
        random: Random,
        wall_clock: WallClock,
        now: i64,
    ) -> Context {
        let scheduler = Arc::new(Scheduler::new(now));
        let mutation_windows =
            Windows::of(&config, "controller.quota.window.size.seconds", "controller.quota.window.num");
        Context {
            cluster_id,
            incarnation,
            peers: Peers::new(config.node_id, network, Arc::clone(&scheduler)),
            scheduler,
            wall_clock,
            random,
            metrics: Metrics::new(&config),
            loggers: Loggers::default(),
            quotas: Quotas::new(Windows::of_clients(&config), mutation_windows),
            authorizer: Authorizer::new(&config.settings, config.is_broker),
            broker_epoch: AtomicI64::new(-1),
            config,
        }
    }

    /// The epoch of this process's registration as a broker; -1 before that.
    pub fn broker_epoch(&self) -> i64 {
        self.broker_epoch.load(Ordering::Acquire)
    }

    pub fn raise_broker_epoch(&self, epoch: i64) {
        self.broker_epoch.fetch_max(epoch, Ordering::AcqRel);
    }

    /// The inter-broker listener of a registration.
    pub fn endpoint_of(&self, broker: &Broker) -> Option<Endpoint> {
        let found = broker.endpoint(&self.config.inter_broker_listener()).or(broker.endpoints.first())?;
        Some(Endpoint::of_broker(found))
    }

    /// The addresses at which a controller may reach a broker, in the order in which to try them. A controller of its own need
    /// not know the name of the inter-broker listener. An address that another live broker has too, as `localhost:9092` on
    /// several machines, is left out: the answer could be that broker's. So is a secure listener for clients.
    pub fn endpoints_to_try(&self, image: &Image, broker: &Broker) -> Vec<Endpoint> {
        let others = || image.live_brokers().filter(|other| other.id != broker.id).flat_map(|other| &other.endpoints);
        let mut own: Vec<_> = broker.endpoints.iter().collect();
        own.retain(|own| !others().any(|other| other.host == own.host && other.port == own.port));
        let preferred = self.config.inter_broker_listener();
        own.retain(|own| own.security_protocol == 0 || own.name.eq_ignore_ascii_case(&preferred));
        own.sort_by_key(|own| !own.name.eq_ignore_ascii_case(&preferred));
        own.into_iter().map(Endpoint::of_broker).collect()
    }
}

/// A part of a node whose work continues in callbacks. A callback does not keep its component alive.
pub trait Component: Send + Sync + Sized + 'static {
    fn context(&self) -> &Context;

    fn weak(&self) -> Weak<Self>;

    fn config(&self) -> &BrokerConfig {
        &self.context().config
    }

    fn scheduler(&self) -> &Scheduler {
        &self.context().scheduler
    }

    /// See [`Scheduler::now`].
    fn now(&self) -> i64 {
        self.scheduler().now()
    }

    /// Runs `task` on the timer thread at `at` or soon after, unless the node stops first.
    fn schedule(&self, at: i64, task: impl FnOnce(&Arc<Self>, i64) + Send + 'static) {
        let me = self.weak();
        let task = move |now| {
            if let Some(me) = me.upgrade() {
                task(&me, now);
            }
        };
        self.scheduler().schedule(at, Box::new(task));
    }

    /// Sends a request to another node, in the newest version up to `newest` that it has. `done` gets this component, the
    /// response and the time; it is never called from within this call, and not at all once the node has stopped.
    fn send<R: Request + Clone + Send + 'static>(
        &self,
        to: &Endpoint,
        newest: i16,
        request: &R,
        timeout_ms: i64,
        done: impl FnOnce(&Arc<Self>, Result<R::Response, NetworkError>, i64) + Send + 'static,
    ) {
        let me = self.weak();
        let done = move |_: &Peers, response, now| {
            if let Some(me) = me.upgrade() {
                done(&me, response, now);
            }
        };
        self.context().peers.send(to, newest, request, timeout_ms, Box::new(done));
    }
}
