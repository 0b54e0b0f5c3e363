//! A node's metrics; docs/monitoring.md lists them. Requests only add to atomic counters. Everything else is read from the
//! node's state at a scrape, so the series of a deleted topic or group end with it.

mod cluster;
mod exposition;
mod groups;
mod instruments;
pub(crate) mod lag;
pub(crate) mod limits;
mod partitions;
pub(crate) mod quorum;
pub(crate) mod requests;
pub(crate) mod topics;

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use andiron_registry::{SchemaType, TOPIC as SCHEMAS_TOPIC};

use crate::config::BrokerConfig;
use crate::node::{Node, NodeStatus};
use crate::session::ListenerType;
use instruments::{Counter, Histogram};

pub use exposition::{Exposition, Family, Labels};

/// What a node counts while it runs.
#[derive(Default)]
pub struct Metrics {
    pub(crate) requests: requests::RequestTimes,
    pub(crate) topics: topics::Topics,
    pub(crate) quorum: quorum::QuorumMetrics,
    pub(crate) isr_shrinks: Counter,
    pub(crate) isr_expands: Counter,
    pub(crate) replication_bytes_in: Counter,
    pub(crate) replication_bytes_out: Counter,
    listeners: Vec<ListenerCounters>,
    /// By the first digit of the status.
    registry_requests: [Histogram; 6],
    shutdown_begun: AtomicBool,
}

#[derive(Default)]
struct ListenerCounters {
    name: String,
    authenticated: Counter,
    rejected: Counter,
}

impl Metrics {
    pub(crate) fn new(config: &BrokerConfig) -> Metrics {
        let names = config.listeners.iter().map(|listener| listener.name.clone());
        let listeners = names.map(|name| ListenerCounters { name, ..Default::default() }).collect();
        Metrics { listeners, ..Metrics::default() }
    }

    /// Counts an authentication, by TLS or SASL, on one of the node's Kafka listeners.
    pub fn record_authentication(&self, listener: &str, succeeded: bool) {
        if let Some(counters) = self.listeners.iter().find(|counters| counters.name == listener) {
            if succeeded { counters.authenticated.add(1) } else { counters.rejected.add(1) }
        }
    }

    /// Counts a request to the schema registry that was answered with this HTTP status.
    pub fn record_registry_request(&self, status: u16, elapsed: Duration) {
        if let Some(histogram) = self.registry_requests.get(usize::from(status / 100)) {
            histogram.observe(elapsed);
        }
    }

    pub(crate) fn record_shutdown(&self) {
        self.shutdown_begun.store(true, Ordering::Relaxed);
    }
}

/// The phases of a node, with the numbers of Kafka's `BrokerState`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BrokerState {
    /// The node has failed.
    NotRunning = 0,
    /// It waits for the quorum and its metadata.
    Starting = 1,
    /// It loads its logs, and then waits to be unfenced.
    Recovery = 2,
    /// It serves clients.
    Running = 3,
    /// It hands its partitions to other nodes.
    PendingControlledShutdown = 6,
    /// It closes its connections and logs.
    ShuttingDown = 7,
}

impl Node {
    /// The node's phase. This does not wait for the disk.
    pub fn broker_state(&self) -> BrokerState {
        match self.status() {
            NodeStatus::Failed(_) => BrokerState::NotRunning,
            NodeStatus::ShutDown => BrokerState::ShuttingDown,
            _ if self.metrics().shutdown_begun.load(Ordering::Relaxed) => BrokerState::PendingControlledShutdown,
            NodeStatus::Ready => BrokerState::Running,
            NodeStatus::Starting if self.is_applying() || self.has_metadata() => BrokerState::Recovery,
            NodeStatus::Starting => BrokerState::Starting,
        }
    }

    /// The bytes that this node has appended as leader and sent to consumers, for the topics that it still has.
    pub fn traffic_bytes(&self) -> (u64, u64) {
        topics::bytes(&self.snapshot())
    }

    /// Writes all metrics. This reads from logs and waits for other nodes, so it must not run on a network thread.
    pub fn write_metrics(&self, out: &mut Exposition, now: i64) {
        let (metrics, snapshot) = (self.metrics(), self.snapshot());
        metrics.requests.write(out);
        metrics.quorum.write(out, self.quorum_status(), now);
        write_listeners(self, out);
        cluster::write(self, &snapshot.image, out);
        partitions::write(self, &snapshot, out);
        if !self.config().is_broker {
            return;
        }

        let state = self.broker_state();
        out.gauge("kafka_server_kafkaserver_brokerstate", "Phase of the broker; 3 is running.").value(state as u8);
        write_log_dirs(self, out);
        topics::write(&snapshot, out);
        if state == BrokerState::Running {
            groups::write(self, &snapshot, out, self.wall_clock().at(now));
            write_registry(self, out);
        }
    }
}

fn write_listeners(node: &Node, out: &mut Exposition) {
    let listeners =
        || node.metrics().listeners.iter().map(|listener| (Labels::of("listener", &listener.name), listener));
    let connections = |name: &str| {
        let is_controller = node.config().is_controller_listener(name);
        node.connections(if is_controller { ListenerType::Controller } else { ListenerType::Broker }).count(name)
    };

    out.gauge("kafka_server_socket_server_metrics_connection_count", "Open connections.")
        .series(listeners().map(|(labels, listener)| (labels, connections(&listener.name))));
    out.counter("kafka_server_socket_server_metrics_successful_authentication_total", "Successful authentications.")
        .series(listeners().map(|(labels, listener)| (labels, listener.authenticated.get())));
    out.counter("kafka_server_socket_server_metrics_failed_authentication_total", "Failed authentications.")
        .series(listeners().map(|(labels, listener)| (labels, listener.rejected.get())));
}

fn write_log_dirs(node: &Node, out: &mut Exposition) {
    let dirs = node.log_dirs();
    let spaces = || dirs.iter().filter_map(|dir| Some((Labels::of("path", &dir.path), dir.space?)));

    out.gauge("kafka_log_logmanager_offlinelogdirectorycount", "Log directories that have failed.")
        .value(dirs.iter().filter(|dir| dir.offline).count());
    out.gauge("andiron_log_dir_capacity_bytes", "Size of the file system of a log directory.")
        .series(spaces().map(|(labels, space)| (labels, space.total)));
    out.gauge("andiron_log_dir_usable_bytes", "Free space of the file system of a log directory.")
        .series(spaces().map(|(labels, space)| (labels, space.usable)));
}

/// Writes nothing on a broker that neither serves the registry nor decides its changes.
fn write_registry(node: &Node, out: &mut Exposition) {
    let leads = node.replica_status(SCHEMAS_TOPIC, 0).is_some_and(|replica| replica.leader_epoch.is_some());
    if !leads && node.config().settings.list("schema.registry.listeners").is_empty() {
        return;
    }

    out.gauge("kafka_schema_registry_master_slave_role", "1 on the node that decides changes.").value(u8::from(leads));
    let requests = node.metrics().registry_requests.iter().enumerate();
    out.histograms(
        "andiron_schema_registry_request_duration_seconds",
        "Time to answer a request to the schema registry.",
        requests.map(|(class, histogram)| (Labels::of("status", format_args!("{class}xx")), histogram)),
    );

    let Ok(state) = node.schemas() else { return };
    let by_type = |only_deleted: bool| {
        [SchemaType::Avro, SchemaType::Json, SchemaType::Protobuf].map(|kind| {
            let versions = state.all_versions().filter(|version| version.schema.kind == kind);
            let count = versions.filter(|version| version.deleted || !only_deleted).count();
            (Labels::of("schema_type", kind.word().to_lowercase()), count)
        })
    };
    out.gauge("kafka_schema_registry_registered_count", "Stored versions.").value(state.all_versions().count());
    out.gauge("kafka_schema_registry_schemas_created", "Stored versions of a format.").series(by_type(false));
    out.gauge("kafka_schema_registry_schemas_deleted", "Soft-deleted versions of a format.").series(by_type(true));
}
