//! The series of each partition and replica, and their totals for a broker.

use andiron_broker_context::Component as _;
use andiron_broker_context::metrics::{Exposition, Labels};
use andiron_broker_partitions::partition::{LeaderGauges, ReplicaGauges};
use andiron_broker_partitions::topics::MetadataCache;
use andiron_broker_quorum::Quorum;
use andiron_metadata::image::{self, NO_LEADER};

/// A partition of which this node reports something.
struct Row<'a> {
    labels: Labels,
    registration: &'a image::Partition,
    replica: Option<ReplicaGauges>,
    /// Whether this node reports the series that the cluster has once: it leads, or no node does and it is the active
    /// controller.
    is_reporter: bool,
}

impl Row<'_> {
    fn leader(&self) -> Option<&LeaderGauges> {
        self.replica.as_ref()?.leader.as_ref()
    }

    /// As in Kafka, replicas that a reassignment is adding do not count.
    fn replication_factor(&self) -> usize {
        self.registration.replicas.len().saturating_sub(self.registration.adding_replicas.len())
    }
}

pub(super) fn write(quorum: &Quorum, snapshot: &MetadataCache, out: &mut Exposition) {
    let (node_id, is_active) = (quorum.config().node_id, quorum.metrics.is_active_controller());
    let mut rows = Vec::new();
    for topic in snapshot.image.topics() {
        let (labels, local) = (Labels::of("topic", &topic.name), snapshot.topic_by_id(topic.id));
        for (index, registration) in (0..).zip(&topic.partitions) {
            let replica = local.and_then(|local| local.partition(index)?.gauges());
            let is_reporter = registration.leader == node_id || (registration.leader == NO_LEADER && is_active);
            if replica.is_some() || is_reporter {
                rows.push(Row { labels: labels.and("partition", index), registration, replica, is_reporter });
            }
        }
    }

    write_exporter_series(&rows, out);
    if quorum.config().is_broker {
        rows.retain(|row| row.replica.is_some());
        write_replicas(&rows, out);
        write_totals(quorum, &rows, out);
    }
}

/// The names of kafka_exporter.
fn write_exporter_series(rows: &[Row<'_>], out: &mut Exposition) {
    let reported = || rows.iter().filter(|row| row.is_reporter);
    out.gauge("kafka_topic_partition_current_offset", "High watermark.")
        .series(reported().filter_map(|row| Some((&row.labels, row.leader()?.high_watermark))));
    out.gauge("kafka_topic_partition_oldest_offset", "Log start offset.")
        .series(reported().filter_map(|row| Some((&row.labels, row.leader().and(row.replica.as_ref())?.log_start))));

    let mut family = |name: &str, help: &str, value: fn(&image::Partition) -> i64| {
        out.gauge(name, help).series(reported().map(|row| (&row.labels, value(row.registration))));
    };
    family("kafka_topic_partition_leader", "Id of the leader, or -1.", |partition| partition.leader.into());
    family("kafka_topic_partition_replicas", "Replicas.", |partition| partition.replicas.len() as i64);
    family("kafka_topic_partition_in_sync_replica", "In-sync replicas.", |partition| partition.isr.len() as i64);
    family("kafka_topic_partition_leader_is_preferred", "1 if the first replica leads.", |partition| {
        (partition.replicas.first() == Some(&partition.leader)).into()
    });
    family("kafka_topic_partition_under_replicated_partition", "1 if a replica is not in sync.", |partition| {
        (partition.isr.len() < partition.replicas.len()).into()
    });
}

fn write_replicas(rows: &[Row<'_>], out: &mut Exposition) {
    let replicas = || rows.iter().filter_map(|row| Some((&row.labels, row.replica.as_ref()?)));
    out.gauge("kafka_log_log_size", "Bytes of this replica.")
        .series(replicas().map(|(labels, replica)| (labels, replica.size)));
    out.gauge("kafka_log_log_logstartoffset", "Log start offset of this replica.")
        .series(replicas().map(|(labels, replica)| (labels, replica.log_start)));
    out.gauge("kafka_log_log_logendoffset", "Log end offset of this replica.")
        .series(replicas().map(|(labels, replica)| (labels, replica.log_end)));

    let mut family = |name: &str, help: &str, value: fn(&Row<'_>, &LeaderGauges) -> usize| {
        let series = rows.iter().map(|row| (&row.labels, row.leader().map_or(0, |leader| value(row, leader))));
        out.gauge(name, help).series(series);
    };
    family("kafka_cluster_partition_replicascount", "Replication factor; 0 on followers.", |row, _| {
        row.replication_factor()
    });
    family("kafka_cluster_partition_underminisr", "1 on a leader below min.insync.replicas.", |_, leader| {
        (leader.isr < leader.min_isr).into()
    });
    family("kafka_cluster_partition_atminisr", "1 on a leader at exactly min.insync.replicas.", |_, leader| {
        (leader.isr == leader.min_isr).into()
    });
}

fn write_totals(quorum: &Quorum, rows: &[Row<'_>], out: &mut Exposition) {
    let led = || rows.iter().filter_map(|row| Some((row, row.leader()?)));
    out.gauge("kafka_server_replicamanager_partitioncount", "Replicas on this broker.").value(rows.len());
    out.gauge("kafka_server_replicamanager_leadercount", "Partitions that this broker leads.").value(led().count());
    out.gauge("kafka_server_replicamanager_underreplicatedpartitions", "Led partitions with a replica out of sync.")
        .value(led().filter(|(row, leader)| leader.isr < row.replication_factor()).count());
    out.gauge("kafka_server_replicamanager_underminisrpartitioncount", "Led partitions below min.insync.replicas.")
        .value(led().filter(|(_, leader)| leader.isr < leader.min_isr).count());
    out.gauge("kafka_server_replicafetchermanager_maxlag", "Most records that a follower on this broker lacks.")
        .value(rows.iter().filter_map(|row| row.replica.as_ref()).map(|replica| replica.lag).fold(0, i64::max));

    let metrics = &quorum.context().metrics;
    out.counter("kafka_server_replicamanager_isrshrinks_total", "Times that the ISR of a led partition shrank.")
        .value(metrics.isr_shrinks.get());
    out.counter("kafka_server_replicamanager_isrexpands_total", "Times that the ISR of a led partition grew.")
        .value(metrics.isr_expands.get());
    out.counter("kafka_server_brokertopicmetrics_replicationbytesin_total", "Bytes fetched from leaders.")
        .value(metrics.replication_bytes_in.get());
    out.counter("kafka_server_brokertopicmetrics_replicationbytesout_total", "Bytes sent to followers.")
        .value(metrics.replication_bytes_out.get());
}
