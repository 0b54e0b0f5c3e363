//! Collects a cluster's brokers, quorum, log directories, topics and groups.

use std::collections::HashMap;
use std::net::{TcpStream, ToSocketAddrs as _};
use std::path::Path;
use std::time::Duration;

use andiron_client::admin::{PartitionDescription, Quorum};
use andiron_client::{Admin, AdminError, Client, ClientConfig, OffsetSpec, TopicPartition};
use andiron_protocol::ErrorCode;
use anyhow::{Context as _, bail};

use super::groups::Groups;
use crate::clients::session::PARTITIONS_PER_RESPONSE;
use crate::load_properties;
use crate::scripts::get_offsets;

const CONNECT_MAX: Duration = Duration::from_secs(3);
/// The timeout of a call including its retries, unless the properties set one.
const CALL_MAX_MS: &str = "10000";
/// A quorum without a leader does not answer.
const QUORUM_WAIT_MAX: Duration = Duration::from_secs(3);

/// A cluster.
pub struct Kafka {
    pub(super) cluster_id: String,
    /// Node ids and addresses.
    pub(super) brokers: Vec<(i32, String)>,
    /// The listed brokers that accept no connection. While there is one, the groups are not known.
    pub unreachable: Vec<i32>,
    /// `None` if no leader of the controller quorum answers.
    pub(super) quorum: Option<Quorum>,
    /// Whether the user may describe the cluster. Otherwise the quorum, the directories and all sizes are unknown.
    pub(super) is_authorized: bool,
    pub(super) dirs: Vec<Dir>,
    pub(super) topics: Vec<Topic>,
    pub(super) groups: Groups,
}

/// A log directory of a broker.
pub(super) struct Dir {
    pub(super) broker: i32,
    pub(super) path: String,
    /// The total size of its replicas in bytes.
    pub(super) size: i64,
    /// The total and the usable bytes of the disk.
    pub(super) space: Option<(i64, i64)>,
    pub(super) error: Option<String>,
}

pub(super) struct Topic {
    pub(super) name: String,
    pub(super) internal: bool,
    pub(super) partitions: Vec<Partition>,
    /// The bytes of all replicas.
    pub(super) size: i64,
}

/// The offsets are `None` if the leader did not return them.
pub(super) struct Partition {
    pub(super) number: i32,
    pub(super) start: Option<i64>,
    pub(super) end: Option<i64>,
    /// `None` if there is none, or it is unreachable.
    pub(super) leader: Option<i32>,
    pub(super) replicas: Vec<i32>,
    pub(super) isr: Vec<i32>,
}

impl Partition {
    fn is_under_replicated(&self) -> bool {
        self.isr.len() < self.replicas.len()
    }
}

impl Topic {
    /// The difference of the offsets. With transactions or compaction there are fewer records.
    pub(super) fn records(&self) -> Option<i64> {
        self.partitions.iter().map(|p| Some(p.end? - p.start?)).sum()
    }
}

/// Creates an admin client. Fails immediately if no bootstrap server accepts a connection.
pub fn admin(bootstrap_server: &str, command_config: Option<&Path>) -> anyhow::Result<Admin> {
    let mut properties = vec![("default.api.timeout.ms".to_owned(), CALL_MAX_MS.to_owned())];
    if let Some(file) = command_config {
        let loaded = load_properties(&file.to_string_lossy());
        properties.extend(
            loaded.map_err(|exception| anyhow::anyhow!("cannot read {}: {}", file.display(), exception.text()))?,
        );
    }
    properties.push(("bootstrap.servers".to_owned(), bootstrap_server.to_owned()));
    let config = ClientConfig::from_properties(properties).context("--bootstrap-server")?;
    if !config.bootstrap.iter().any(accepts_connections) {
        bail!(
            "no server answers on {bootstrap_server}; start one with `andiron serve`, or name another with --bootstrap-server"
        );
    }
    Ok(Client::new(config).admin())
}

fn accepts_connections(address: &andiron_client::Address) -> bool {
    let mut found = (address.host.as_str(), address.port).to_socket_addrs().ok().into_iter().flatten();
    found.any(|address| TcpStream::connect_timeout(&address, CONNECT_MAX).is_ok())
}

impl Kafka {
    /// The partitions that are offline or under-replicated.
    pub(super) fn unhealthy(&self) -> impl Iterator<Item = (&Topic, &Partition)> {
        let all = self.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |partition| (topic, partition)));
        all.filter(|(_, partition)| partition.leader.is_none() || partition.is_under_replicated())
    }

    /// The numbers of under-replicated and of offline partitions, including those of internal topics.
    pub(super) fn unhealthy_counts(&self) -> (usize, usize) {
        let all = || self.topics.iter().flat_map(|topic| &topic.partitions);
        (all().filter(|p| p.is_under_replicated()).count(), all().filter(|p| p.leader.is_none()).count())
    }

    pub(super) async fn ask(admin: &Admin) -> anyhow::Result<Kafka> {
        let cluster = admin.describe_cluster(false).await.context(
            "the server does not answer as a Kafka broker; for TLS or SASL, check the settings of --command-config",
        )?;
        let (mut reachable, mut unreachable) = (Vec::new(), Vec::new());
        for (broker, _) in &cluster.brokers {
            let is_reachable = cluster.brokers.len() == 1 || accepts_connections(&broker.address);
            if is_reachable { reachable.push(broker.id) } else { unreachable.push(broker.id) }
        }
        let quorum = tokio::time::timeout(QUORUM_WAIT_MAX, admin.describe_quorum()).await.ok().and_then(Result::ok);
        let (is_authorized, (dirs, sizes)) = match dirs(admin, &reachable).await {
            Err(AdminError::Refused { code: ErrorCode::ClusterAuthorizationFailed, .. }) => (false, Default::default()),
            described => (true, described?),
        };
        let topics = topics(admin, &sizes, &unreachable).await?;
        let groups = if unreachable.is_empty() { Groups::ask(admin, &topics).await? } else { Groups::default() };
        let brokers = cluster.brokers.iter().map(|(broker, _)| (broker.id, broker.address.to_string())).collect();
        Ok(Kafka { cluster_id: cluster.cluster_id, brokers, unreachable, quorum, is_authorized, dirs, topics, groups })
    }
}

/// The log directories, and the bytes of each topic in all of them.
async fn dirs(admin: &Admin, brokers: &[i32]) -> Result<(Vec<Dir>, HashMap<String, i64>), AdminError> {
    let (mut dirs, mut sizes) = (Vec::new(), HashMap::new());
    for &broker in brokers {
        let space = admin.log_dir_space(broker).await?;
        for dir in admin.describe_log_dirs(broker).await? {
            let space = space.iter().find(|of| of.path == dir.path).map(|space| (space.total, space.usable));
            for replica in &dir.replicas {
                *sizes.entry(replica.partition.topic.to_string()).or_insert(0) += replica.size;
            }
            let size = dir.replicas.iter().map(|replica| replica.size).sum();
            let error = (!dir.error.is_none()).then(|| format!("{:?}", dir.error));
            dirs.push(Dir { broker, path: dir.path, size, space, error });
        }
    }
    Ok((dirs, sizes))
}

async fn topics(admin: &Admin, sizes: &HashMap<String, i64>, unreachable: &[i32]) -> anyhow::Result<Vec<Topic>> {
    let has_leader = |partition: &PartitionDescription| partition.leader.is_some_and(|id| !unreachable.contains(&id));
    let names: Vec<String> = admin.list_topics().await?.into_iter().map(|topic| topic.name).collect();
    let described = admin.describe_topics(&names, PARTITIONS_PER_RESPONSE).await?;
    // Skip topics that were deleted since the listing.
    let described: Vec<_> = described.into_iter().filter_map(|(_, topic)| topic.ok()).collect();
    let online = described.iter().flat_map(|topic| {
        let online = topic.partitions.iter().filter(|partition| has_leader(partition));
        online.map(|partition| TopicPartition::new(topic.name.as_str(), partition.partition))
    });
    let online: Vec<TopicPartition> = online.collect();
    let starts = known_offsets(admin, &online, OffsetSpec::Earliest).await;
    let ends = known_offsets(admin, &online, OffsetSpec::Latest).await;

    let topic = |topic: andiron_client::admin::TopicDescription| {
        let partition = |described: &PartitionDescription| {
            let number = described.partition;
            let at = TopicPartition::new(topic.name.as_str(), number);
            Partition {
                number,
                start: starts.get(&at).copied(),
                end: ends.get(&at).copied(),
                leader: described.leader.filter(|_| has_leader(described)),
                replicas: described.replicas.clone(),
                isr: described.isr.clone(),
            }
        };
        Topic {
            internal: topic.internal,
            partitions: topic.partitions.iter().map(partition).collect(),
            size: sizes.get(&topic.name).copied().unwrap_or(0),
            name: topic.name,
        }
    };
    let mut topics: Vec<Topic> = described.into_iter().map(topic).collect();
    topics.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(topics)
}

async fn known_offsets(admin: &Admin, partitions: &[TopicPartition], spec: OffsetSpec) -> HashMap<TopicPartition, i64> {
    if partitions.is_empty() {
        return HashMap::new();
    }
    let listed = get_offsets::list(admin, partitions, spec).await;
    listed.into_iter().filter_map(|(partition, offset)| Some((partition, offset.ok()??))).collect()
}
