//! `andiron status`: what a running server holds and does, on one page or as JSON.

mod kafka;
pub(crate) mod table;
#[cfg(feature = "spark")]
mod workers;

use std::path::PathBuf;
use std::process::ExitCode;

use andiron_client::admin::{Quorum, QuorumReplica};
use clap::Args;
use serde_json::{Value, json};

use crate::tools::print::{print_json, say};
pub(crate) use kafka::admin;
use kafka::{Kafka, Topic};
use table::{Cell, bytes, table};

/// The unhealthy partitions that are listed; `--json` has all.
const LISTED_PARTITIONS_MAX: usize = 20;

/// A voter fetches twice a second. One that has stopped has no lag for as long as the metadata does not change.
const SILENT_VOTER_MS_MIN: i64 = 3_000;

/// Show the quorum, topics, consumer groups, streaming queries and disk space of a running server
#[derive(Debug, Args)]
pub(crate) struct Status {
    #[command(flatten)]
    server: Server,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// Which server is asked.
#[derive(Debug, Args)]
pub(crate) struct Server {
    /// Brokers to connect to
    #[arg(long, value_name = "HOST:PORT,...", default_value = "localhost:9092", global = true)]
    pub(crate) bootstrap_server: String,
    /// Properties for the client, as Kafka's tools take them
    #[arg(long, value_name = "FILE", global = true)]
    pub(crate) command_config: Option<PathBuf>,
    /// Spark Connect server (default: $SPARK_REMOTE, else the broker's own)
    #[cfg(feature = "spark")]
    #[arg(long, value_name = "sc://HOST:PORT", global = true)]
    pub(crate) remote: Option<String>,
}

impl Status {
    /// Asks and prints.
    pub(crate) fn run(self) -> anyhow::Result<ExitCode> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(async {
            let admin = admin(&self.server)?;
            let kafka = Kafka::ask(&admin).await?;
            #[cfg(feature = "spark")]
            let (remote, queries) = {
                let remote = crate::queries::remote(&self.server, Some(&admin)).await;
                match crate::queries::list(&remote).await {
                    // One that was named must be there; a broker need not have Spark Connect beside it.
                    Err(error) if self.server.remote.is_some() => return Err(error.into()),
                    asked => (remote, asked),
                }
            };
            #[cfg(feature = "spark")]
            let workers = if queries.is_ok() { workers::list(&remote).await } else { Vec::new() };
            if self.json {
                let kafka = kafka.to_json();
                #[cfg(feature = "spark")]
                let kafka = with_queries(kafka, &andiron_server::queries::redact_url(&remote), &queries);
                #[cfg(feature = "spark")]
                let kafka = workers::add_to_json(kafka, &workers);
                print_json(&kafka);
            } else {
                print(&kafka);
                #[cfg(feature = "spark")]
                {
                    say("");
                    match &queries {
                        Ok(queries) => crate::queries::print(queries, &remote),
                        Err(error) => say(format_args!("No streaming queries: {error}")),
                    }
                    workers::print(&workers);
                }
            }
            Ok(if kafka.unreachable.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
        })
    }
}

#[cfg(feature = "spark")]
fn with_queries(
    mut kafka: Value,
    remote: &str,
    queries: &Result<Vec<andiron_server::queries::v1::Query>, andiron_server::queries::QueriesError>,
) -> Value {
    kafka["spark"] = match queries {
        Ok(queries) => json!({"remote": remote, "queries": crate::queries::to_json(queries), "error": null}),
        Err(error) => json!({"remote": remote, "queries": null, "error": error.to_string()}),
    };
    kafka
}

fn print(kafka: &Kafka) {
    let state = |id| if kafka.unreachable.contains(id) { ", unreachable" } else { "" };
    let brokers: Vec<String> =
        kafka.brokers.iter().map(|(id, address)| format!("{address} (node {id}{})", state(id))).collect();
    say(format_args!("Kafka        {}", brokers.join(", ")));
    match &kafka.quorum {
        Some(quorum) if kafka.brokers.len() == 1 && quorum.voters.len() == 1 && quorum.observers.is_empty() => {}
        Some(quorum) => say(format_args!("Controllers  {}", voters(quorum))),
        None if !kafka.is_authorized => say("Controllers  unknown: the user may not describe the cluster"),
        None => say("Controllers  no leader answers"),
    }
    for dir in &kafka.dirs {
        let free = dir.space.map_or(String::new(), |(_, usable)| format!(", {} free on the disk", bytes(usable)));
        let error = dir.error.as_ref().map_or(String::new(), |error| format!(", offline: {error}"));
        say(format_args!("Data folder  {}: {} used{free}{error}", dir.path, bytes(dir.size)));
    }
    let (under_replicated, offline) = kafka.unhealthy_counts();
    if kafka.brokers.len() > 1 || under_replicated + offline > 0 {
        say(format_args!("Partitions   {under_replicated} under-replicated, {offline} offline"));
    }
    print_unhealthy(kafka);

    say("");
    let topics: Vec<&Topic> = kafka.topics.iter().filter(|topic| !topic.internal).collect();
    if topics.is_empty() {
        say("No topics");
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
    say("");
    if !kafka.unreachable.is_empty() {
        say("Consumer groups cannot be listed while a broker is unreachable");
    } else if kafka.groups.is_empty() {
        say("No consumer groups");
    } else {
        let row = |group: &kafka::Group| {
            let lag = group.lag.map_or_else(|| "-".to_owned(), |lag| lag.to_string());
            vec![
                Cell::text(&group.name),
                Cell::text(&group.state),
                Cell::number(lag),
                Cell::text(group.topics.join(", ")),
            ]
        };
        table(&["GROUP", "STATE", "LAG", "TOPICS"], &kafka.groups.iter().map(row).collect::<Vec<_>>());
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
    say("");
    table(&["PARTITION", "LEADER", "REPLICAS", "IN SYNC"], &rows.collect::<Vec<_>>());
    if unhealthy.len() > LISTED_PARTITIONS_MAX {
        say(format_args!("and {} more; --json lists all", unhealthy.len() - LISTED_PARTITIONS_MAX));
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
    fn to_json(&self) -> Value {
        let brokers = self.brokers.iter().map(|(id, address)| json!({"id": id, "address": address}));
        let dir = |dir: &kafka::Dir| {
            json!({"broker": dir.broker, "path": dir.path, "size": dir.size, "total": dir.space.map(|space| space.0),
                "free": dir.space.map(|space| space.1), "error": dir.error})
        };
        let topic = |topic: &Topic| {
            let partition = |p: &kafka::Partition| json!({"partition": p.number, "start": p.start, "end": p.end});
            json!({"topic": topic.name, "internal": topic.internal, "records": topic.records(),
                "size": self.is_authorized.then_some(topic.size),
                "partitions": topic.partitions.iter().map(partition).collect::<Vec<_>>()})
        };
        let group = |group: &kafka::Group| json!({"group": group.name, "state": group.state, "lag": group.lag, "topics": group.topics});
        let unhealthy = |(topic, p): (&Topic, &kafka::Partition)| {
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
            "groups": self.groups.iter().map(group).collect::<Vec<_>>(),
            "unhealthyPartitions": self.unhealthy().map(unhealthy).collect::<Vec<_>>(),
            "underReplicatedPartitions": under_replicated,
            "offlinePartitions": offline,
            "unreachableBrokers": self.unreachable,
        })
    }
}
