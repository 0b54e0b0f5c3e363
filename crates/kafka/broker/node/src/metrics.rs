//! A node's metrics; docs/operations/monitoring.md lists them. Requests only add to atomic counters. Everything else is
//! read from the node's state at a scrape, so the series of a deleted topic or group end with it.

mod cluster;
mod groups;
mod jobs;
mod partitions;
mod share_groups;
mod tier;
mod topics;

use andiron_broker_partitions::replicas::ReplicaManager;
use andiron_broker_quorum::status::NodeStatus;
use andiron_registry::{SchemaType, TOPIC as SCHEMAS_TOPIC};

use crate::node::Node;

pub use andiron_broker_context::metrics::{Authentication, Exposition, Family, Labels, Metrics};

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
            _ if self.metrics().has_shutdown_begun() => BrokerState::PendingControlledShutdown,
            NodeStatus::Ready => BrokerState::Running,
            NodeStatus::Starting if self.replicas.is_applying() || self.replicas.has_metadata() => {
                BrokerState::Recovery
            }
            NodeStatus::Starting => BrokerState::Starting,
        }
    }

    /// The bytes that this node has appended as leader and sent to consumers, for the topics that it still has.
    pub fn traffic_bytes(&self) -> (u64, u64) {
        topics::bytes(&self.replicas.snapshot())
    }

    /// Writes all metrics. This reads from logs and waits for other nodes, so it must not run on a network thread.
    pub fn write_metrics(&self, out: &mut Exposition, now: i64) {
        let (metrics, snapshot) = (self.metrics(), self.replicas.snapshot());
        metrics.requests.write(out);
        self.quorum.metrics.write(out, self.quorum_status(), now);
        write_listeners(self, out);
        cluster::write(&self.quorum, &snapshot.image, out);
        partitions::write(&self.quorum, &snapshot, out);
        if !self.config().is_broker {
            return;
        }

        let state = self.broker_state();
        out.gauge("kafka_server_kafkaserver_brokerstate", "Phase of the broker; 3 is running.").value(state as u8);
        out.gauge("kafka_server_brokermetadatametrics_last_applied_record_offset", "Offset of the metadata in use.")
            .value(snapshot.image.offset());
        write_log_dirs(&self.replicas, out);
        topics::write(&snapshot, out);
        jobs::write_holds(&snapshot, out);
        self.tier.iter().for_each(|tier| tier::write(tier, out));
        self.services.telemetry.write_metrics(out, now);
        if state == BrokerState::Running {
            groups::write(&self.services, &snapshot, out, now, self.wall_clock().at(now));
            write_registry(self, out);
            jobs::write(&self.services.coordinators.jobs.local_statuses(now), out);
        }
    }
}

fn write_listeners(node: &Node, out: &mut Exposition) {
    let listeners =
        || node.metrics().listeners.iter().map(|listener| (Labels::of("listener", &listener.name), listener));
    let connections = |name: &str| node.connections(node.config().listener_type(name)).count(name);

    out.gauge("kafka_server_socket_server_metrics_connection_count", "Open connections.")
        .series(listeners().map(|(labels, listener)| (labels, connections(&listener.name))));
    for (name, help, outcome) in [
        ("successful_authentication_total", "Successful authentications.", Authentication::Succeeded),
        ("failed_authentication_total", "Failed authentications.", Authentication::Failed),
        ("successful_reauthentication_total", "Successful re-authentications.", Authentication::Renewed),
        ("failed_reauthentication_total", "Failed re-authentications.", Authentication::RenewalFailed),
    ] {
        out.counter(&format!("kafka_server_socket_server_metrics_{name}"), help)
            .series(listeners().map(|(labels, listener)| (labels, listener.of(outcome).get())));
    }
    out.gauge("kafka_server_socket_server_metrics_expired_connections_killed_count", "Sessions that were not renewed.")
        .series(listeners().map(|(labels, listener)| (labels, listener.of(Authentication::Expired).get())));
}

fn write_log_dirs(replicas: &ReplicaManager, out: &mut Exposition) {
    let dirs = replicas.log_dirs();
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
