//! The Kafka part of `andiron status`: the quorum, log directories, topics and groups, as text or JSON.

mod describe;
mod groups;

use andiron_client::Admin;
use andiron_client::admin::{Quorum, QuorumReplica};
use futures::future::LocalBoxFuture;
use serde_json::{Value, json};

use crate::print::print_line;
use crate::print::table::{Cell, bytes, table};
use describe::Topic;
pub use describe::{Kafka, admin};
use groups::Group;

/// The unhealthy partitions that are listed; `--json` has all.
const LISTED_PARTITIONS_MAX: usize = 20;

/// A voter fetches twice a second. One that has stopped has no lag for as long as the metadata does not change.
const SILENT_VOTER_MS_MIN: i64 = 3_000;

/// Describes the cluster.
pub fn describe(admin: &Admin) -> LocalBoxFuture<'_, anyhow::Result<Kafka>> {
    Box::pin(Kafka::ask(admin))
}

pub fn print(kafka: &Kafka) {
    let state = |id| if kafka.unreachable.contains(id) { ", unreachable" } else { "" };
    let brokers: Vec<String> =
        kafka.brokers.iter().map(|(id, address)| format!("{address} (node {id}{})", state(id))).collect();
    print_line(format_args!("Kafka        {}", brokers.join(", ")));
    match &kafka.quorum {
        Some(quorum) if kafka.brokers.len() == 1 && quorum.voters.len() == 1 && quorum.observers.is_empty() => {}
        Some(quorum) => print_line(format_args!("Controllers  {}", voters(quorum))),
        None if !kafka.is_authorized => print_line("Controllers  unknown: the user may not describe the cluster"),
        None => print_line("Controllers  no leader answers"),
    }

    for dir in &kafka.dirs {
        let free = dir.space.map_or(String::new(), |(_, usable)| format!(", {} free on the disk", bytes(usable)));
        let error = dir.error.as_ref().map_or(String::new(), |error| format!(", offline: {error}"));
        print_line(format_args!("Data folder  {}: {} used{free}{error}", dir.path, bytes(dir.size)));
    }
    let (under_replicated, offline) = kafka.unhealthy_counts();
    if kafka.brokers.len() > 1 || under_replicated + offline > 0 {
        print_line(format_args!("Partitions   {under_replicated} under-replicated, {offline} offline"));
    }
    print_unhealthy(kafka);

    print_line("");
    let topics: Vec<&Topic> = kafka.topics.iter().filter(|topic| !topic.internal).collect();
    if topics.is_empty() {
        print_line("No topics");
    } else {
        let row = |topic: &&Topic| {
            let records = topic.records().map_or_else(|| "-".to_owned(), |records| records.to_string());
            let partitions = topic.partitions.len().to_string();
            vec![
                Cell::text(&topic.name),
                Cell::number(partitions),
                Cell::number(records),
                Cell::number(if kafka.is_authorized { bytes(topic.size) } else { "-".to_owned() }),
            ]
        };
        table(&["TOPIC", "PARTITIONS", "RECORDS", "SIZE"], &topics.iter().map(row).collect::<Vec<_>>());
    }

    print_line("");
    if kafka.unreachable.is_empty() {
        kafka.groups.print();
    } else {
        print_line("Consumer groups cannot be listed while a broker is unreachable");
    }
}

/// Lists the offline partitions, then the under-replicated ones.
fn print_unhealthy(kafka: &Kafka) {
    let mut unhealthy: Vec<_> = kafka.unhealthy().collect();
    if unhealthy.is_empty() {
        return;
    }
    unhealthy.sort_by_key(|(_, partition)| partition.leader.is_some());

    let ids = |ids: &[i32]| Cell::text(ids.iter().map(i32::to_string).collect::<Vec<_>>().join(","));
    let rows = unhealthy.iter().take(LISTED_PARTITIONS_MAX).map(|(topic, partition)| {
        let name = Cell::text(format!("{}-{}", topic.name, partition.number));
        let leader = Cell::text(partition.leader.map_or_else(|| "none".to_owned(), |id| id.to_string()));
        vec![name, leader, ids(&partition.replicas), ids(&partition.isr)]
    });
    print_line("");
    table(&["PARTITION", "LEADER", "REPLICAS", "IN SYNC"], &rows.collect::<Vec<_>>());
    if unhealthy.len() > LISTED_PARTITIONS_MAX {
        print_line(format_args!("and {} more; --json lists all", unhealthy.len() - LISTED_PARTITIONS_MAX));
    }
}

/// The milliseconds since a replica's last fetch, by the leader's clock, which the leader reports as its own last fetch.
fn silence_ms(quorum: &Quorum, replica: &QuorumReplica) -> Option<i64> {
    let now = quorum.voters.iter().find(|voter| voter.node == quorum.leader)?.last_fetch_ms;
    (replica.last_fetch_ms >= 0).then(|| now.saturating_sub(replica.last_fetch_ms).max(0))
}

/// How many committed metadata records a replica lacks; `None` if it has not fetched from this leader.
fn lag(quorum: &Quorum, replica: &QuorumReplica) -> Option<i64> {
    (replica.log_end_offset >= 0).then(|| quorum.high_watermark.saturating_sub(replica.log_end_offset).max(0))
}

fn voters(quorum: &Quorum) -> String {
    let voter = |voter: &QuorumReplica| match (lag(quorum, voter), silence_ms(quorum, voter)) {
        _ if voter.node == quorum.leader => format!("node {} (leader)", voter.node),
        (Some(lag), Some(ms @ SILENT_VOTER_MS_MIN..)) => {
            format!("node {} (lag {lag}, not seen for {} s)", voter.node, ms / 1000)
        }
        (Some(lag), _) => format!("node {} (lag {lag})", voter.node),
        (None, _) => format!("node {} (not seen)", voter.node),
    };
    quorum.voters.iter().map(voter).collect::<Vec<_>>().join(", ")
}

fn quorum_to_json(quorum: &Quorum) -> Value {
    let replicas = |all: &[QuorumReplica]| -> Vec<Value> {
        all.iter()
            .map(|r| json!({"id": r.node, "lag": lag(quorum, r), "lastFetchAgeMs": silence_ms(quorum, r)}))
            .collect()
    };
    json!({"leader": quorum.leader, "epoch": quorum.leader_epoch, "highWatermark": quorum.high_watermark,
        "voters": replicas(&quorum.voters), "observers": replicas(&quorum.observers)})
}

impl Kafka {
    pub fn to_json(&self) -> Value {
        let brokers = self.brokers.iter().map(|(id, address)| json!({"id": id, "address": address}));
        let dir = |dir: &describe::Dir| {
            json!({"broker": dir.broker, "path": dir.path, "size": dir.size, "total": dir.space.map(|space| space.0),
                "free": dir.space.map(|space| space.1), "error": dir.error})
        };
        let topic = |topic: &Topic| {
            let partition = |p: &describe::Partition| json!({"partition": p.number, "start": p.start, "end": p.end});
            json!({"topic": topic.name, "internal": topic.internal, "records": topic.records(),
                "size": self.is_authorized.then_some(topic.size),
                "partitions": topic.partitions.iter().map(partition).collect::<Vec<_>>()})
        };
        let unhealthy = |(topic, p): (&Topic, &describe::Partition)| {
            json!({"topic": topic.name, "partition": p.number, "leader": p.leader, "replicas": p.replicas,
                "isr": p.isr})
        };
        let (under_replicated, offline) = self.unhealthy_counts();
        json!({
            "clusterId": self.cluster_id,
            "brokers": brokers.collect::<Vec<_>>(),
            "quorum": self.quorum.as_ref().map(quorum_to_json),
            "logDirs": self.dirs.iter().map(dir).collect::<Vec<_>>(),
            "topics": self.topics.iter().map(topic).collect::<Vec<_>>(),
            "groups": self.groups.consumer.iter().map(Group::to_json).collect::<Vec<_>>(),
            "shareGroups": self.groups.share.iter().map(Group::share_to_json).collect::<Vec<_>>(),
            "streamsGroups": self.groups.streams.iter().map(Group::with_members_to_json).collect::<Vec<_>>(),
            "unhealthyPartitions": self.unhealthy().map(unhealthy).collect::<Vec<_>>(),
            "underReplicatedPartitions": under_replicated,
            "offlinePartitions": offline,
            "unreachableBrokers": self.unreachable,
        })
    }
}
