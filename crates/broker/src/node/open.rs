//! Node startup: locks the log directories, formats new ones, opens the metadata log and starts to join the cluster.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicI64};
use std::sync::{Arc, Weak};

use arc_swap::ArcSwap;
use parking_lot::{Condvar, Mutex};

use andiron_metadata::image::Image;
use andiron_protocol::{KafkaUuid, Uuid};
use andiron_storage::{Disk, LogDir, LogDirError, LogError, MetaProperties};

use super::apply::Checkpoints;
use super::maintenance::Maintenance;
use super::quorum::{Driver, QuorumRuntime};
use super::strays::FoundLog;
use super::{METADATA_TOPIC, Node};
use crate::cleaner::Cleaners;
use crate::config::BrokerConfig;
use crate::connections::Connections;
use crate::environment::{Environment, Random};
use crate::fetch_session::FetchSessions;
use crate::journal::Journals;
use crate::loggers::Loggers;
use crate::network::NoNetwork;
use crate::node::metadata_log;
use crate::purgatory::Purgatory;
use crate::quotas::{Quotas, Windows};
use crate::replication::Replication;
use crate::sync::SyncQueue;
use crate::topics::MetadataCache;

/// Why a node cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    /// A log directory cannot be used.
    #[error(transparent)]
    Dir(#[from] LogDirError),
    /// A log cannot be used.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The folder belongs to another node.
    #[error("{path} belongs to node {found}, not to node {wanted}: set node.id={found} or use another folder")]
    OtherNode {
        /// The folder.
        path: PathBuf,
        /// Whose it is.
        found: i32,
        /// Who wanted it.
        wanted: i32,
    },
    /// The folders belong to different clusters.
    #[error(
        "{path} belongs to cluster {found}, another folder of log.dirs to cluster {wanted}: remove one of them from log.dirs"
    )]
    OtherCluster {
        /// The folder.
        path: PathBuf,
        /// Its cluster.
        found: String,
        /// The cluster of the first folder.
        wanted: String,
    },
    /// A checkpoint or a quorum file cannot be used.
    #[error("{path}: {reason}")]
    Metadata {
        /// The file.
        path: PathBuf,
        /// What is wrong.
        reason: String,
    },
    /// A node with peers does not know its cluster's id.
    #[error(
        "{path} is not formatted, and this node is one of several: run `andiron kafka-storage format --config FILE --cluster-id ID{options}` with the same ID on every node (`andiron kafka-storage random-uuid` makes one)"
    )]
    Unformatted {
        /// The metadata log directory.
        path: PathBuf,
        /// What else the command needs.
        options: &'static str,
    },
    /// The node cannot be a member of its cluster.
    #[error("{0}")]
    Cluster(String),
}

impl NodeError {
    /// Whether another process has one of the log directories open.
    pub fn is_folder_in_use(&self) -> bool {
        matches!(self, NodeError::Dir(LogDirError::InUse(_)))
    }
}

/// What `meta.properties` of all folders say, new ones formatted.
struct Identity {
    cluster_id: String,
    /// Whether the id is new, so that no other node can belong to the cluster.
    is_new_cluster: bool,
    directories: Vec<Uuid>,
    /// Those of the folders that are new.
    unformatted: Vec<usize>,
}

impl Identity {
    /// Gives the new folders their `meta.properties`: from then on they count as formatted.
    fn write(&self, config: &BrokerConfig, dirs: &[Arc<LogDir>]) -> Result<(), NodeError> {
        for &at in &self.unformatted {
            if let (Some(dir), Some(directory_id)) = (dirs.get(at), self.directories.get(at)) {
                dir.write_meta_properties(&MetaProperties {
                    cluster_id: self.cluster_id.clone(),
                    node_id: config.node_id,
                    directory_id: *directory_id,
                })?;
            }
        }
        Ok(())
    }
}

impl Node {
    /// Opens a node that has no peers. It needs no thread for [`Node::run_metadata`]: callers do that work themselves.
    pub fn open(config: BrokerConfig, disk: Arc<dyn Disk>, now: i64) -> Result<Arc<Node>, NodeError> {
        let node = Node::open_in(config, Environment { disk, network: Arc::new(NoNetwork), seed: None }, now)?;
        node.quorum.run_inline();
        Ok(node)
    }

    /// Opens a node. The caller starts its background threads afterwards.
    pub fn open_in(mut config: BrokerConfig, environment: Environment, now: i64) -> Result<Arc<Node>, NodeError> {
        let Environment { disk, network, seed } = environment;
        let random = Random::new(seed);
        let (dirs, unopened_dirs) = open_dirs(&mut config, &disk)?;
        let identity = identify(&config, &dirs, &random)?;
        let quorum = open_quorum(&config, &dirs, &identity, &random, now)?;
        let wall_clock = quorum.wall_clock();
        let journals = Journals::open(&config, &dirs)?;
        let mut maintenance = maintenance(&dirs)?;
        maintenance.schedule(&config, now);
        let cleaned = dirs.iter().map(|dir| dir.cleaner_offsets()).collect::<Result<Vec<_>, _>>()?;
        let empty = MetadataCache {
            image: Image::new(&identity.cluster_id),
            topics: Default::default(),
            by_id: Default::default(),
        };
        let seed = random.number() as i32;
        let long = |key: &str| config.settings.long(key);
        let windows = Windows::new(long("quota.window.size.seconds"), long("quota.window.num"));
        let of_partitions =
            Windows::new(long("controller.quota.window.size.seconds"), long("controller.quota.window.num"));
        let quotas = Quotas::new(windows, of_partitions);
        let slots = config.settings.long("max.incremental.fetch.session.cache.slots");
        let fetch_sessions_max = usize::try_from(slots).unwrap_or(0);
        let node = Arc::new_cyclic(|me| Node {
            me: Weak::clone(me),
            disk,
            network,
            peer_versions: Default::default(),
            random,
            timers: Default::default(),
            dirs,
            unopened_dirs,
            snapshot: ArcSwap::from_pointee(empty),
            applying: Mutex::new(()),
            syncs: Arc::new(SyncQueue::new()),
            journals,
            purgatory: Purgatory::default(),
            fetch_sessions: FetchSessions::new(seed, fetch_sessions_max),
            replication: Replication::new(&config),
            coordinators: Default::default(),
            transaction_channels: Default::default(),
            auto_topics: Default::default(),
            registry: Default::default(),
            transactions: Default::default(),
            deferred_group_requests: Default::default(),
            producer_queue: Default::default(),
            loggers: Loggers::default(),
            quotas,
            connections: Connections::new(windows, config.protected_listener()),
            controller_connections: Connections::new(windows, None),
            quorum,
            producer_ids: Default::default(),
            broker_epoch: AtomicI64::new(-1),
            clock: AtomicI64::new(now),
            wall_clock,
            alarm: Default::default(),
            running: AtomicBool::new(true),
            draining: AtomicBool::new(false),
            stopped: Mutex::new(false),
            stopping: Condvar::new(),
            maintenance: Mutex::new(maintenance),
            unopened: Mutex::new(None),
            cleaners: Cleaners::new(cleaned),
            config,
        });
        let joined =
            node.join_cluster(now).and_then(|()| node.unopened.lock().take().map_or(Ok(()), |error| Err(error.into())));
        joined.inspect_err(|_| node.discard())?;
        Ok(node)
    }
}

/// Opens the log directories, then a separate metadata log directory. A node with peers goes on without failed directories as long
/// as it has its metadata log and one log directory; their paths are removed from `config` and returned.
fn open_dirs(config: &mut BrokerConfig, disk: &Arc<dyn Disk>) -> Result<(Vec<Arc<LogDir>>, Vec<PathBuf>), LogDirError> {
    let (mut dirs, mut failed) = (Vec::new(), Vec::new());
    let separate = Some(&config.metadata_log_dir).filter(|path| !config.log_dirs.contains(path));
    for path in config.log_dirs.iter().chain(separate) {
        let may_fail =
            config.has_peers() && *path != config.metadata_log_dir && failed.len() + 1 < config.log_dirs.len();
        match LogDir::open(Arc::clone(disk), path).and_then(|dir| dir.meta_properties().map(|_| dir)) {
            Err(error @ LogDirError::Io { .. }) if may_fail && !error.is_no_space() => {
                tracing::error!(%error, "cannot open a directory of log.dirs; its partitions are offline until restart");
                failed.push(path.clone());
            }
            opened => dirs.push(Arc::new(opened?)),
        }
    }
    config.log_dirs.retain(|path| !failed.contains(path));
    Ok((dirs, failed))
}

/// Formats the directories that are new and opens the metadata log.
fn open_quorum(
    config: &BrokerConfig,
    dirs: &[Arc<LogDir>],
    identity: &Identity,
    random: &Random,
    now: i64,
) -> Result<QuorumRuntime, NodeError> {
    let at = dirs.iter().position(|dir| dir.path() == config.metadata_log_dir).unwrap_or(0);
    let (dir, directory_id) = (&dirs[at], identity.directories[at]);
    if identity.unformatted.contains(&at) {
        metadata_log::format(config, dir, directory_id, config.has_peers() && !identity.is_new_cluster, now)?;
    }
    identity.write(config, dirs)?;
    let stored = metadata_log::open(config, dir, &identity.cluster_id, now)?;
    let log_dirs = identity.directories[..config.log_dirs.len()].to_vec();
    let driver = Driver::new(config, stored, directory_id, log_dirs, random.number(), now)?;
    Ok(QuorumRuntime::new(driver, random.uuid()))
}

/// Whose folders these are; new ones join the cluster of the others, or begin one.
fn identify(config: &BrokerConfig, dirs: &[Arc<LogDir>], random: &Random) -> Result<Identity, NodeError> {
    let mut known = Vec::new();
    for dir in dirs {
        known.push(dir.meta_properties()?);
    }
    let stored = known.iter().flatten().next().map(|meta| &meta.cluster_id);
    let cluster_id = match stored.or(config.cluster_id.as_ref()) {
        Some(id) => id.clone(),
        None if !(config.is_broker && config.settings.is_standalone()) => {
            let is_dynamic_controller = config.is_controller && config.static_voters().is_empty();
            let options = if is_dynamic_controller {
                " --standalone|--initial-controllers LIST|--no-initial-controllers"
            } else {
                ""
            };
            return Err(NodeError::Unformatted { path: config.metadata_log_dir.clone(), options });
        }
        None => random.uuid().to_kafka(),
    };
    let is_new_cluster = stored.is_none() && config.cluster_id.is_none();
    if is_new_cluster && config.has_peers() {
        tracing::warn!(
            "starting a new cluster, although controller.quorum.bootstrap.servers seems to name another node; to join that one, empty log.dirs and run `andiron kafka-storage format --config FILE --cluster-id ID --no-initial-controllers`"
        );
    }
    let mut directories = Vec::new();
    let mut unformatted = Vec::new();
    for (at, (dir, meta)) in dirs.iter().zip(known).enumerate() {
        match meta {
            Some(meta) => {
                check_identity(config, dir.path(), &meta, &cluster_id)?;
                directories.push(meta.directory_id);
            }
            None => {
                unformatted.push(at);
                directories.push(random.uuid());
            }
        }
    }
    Ok(Identity { cluster_id, is_new_cluster, directories, unformatted })
}

fn check_identity(
    config: &BrokerConfig,
    path: &Path,
    meta: &MetaProperties,
    cluster_id: &str,
) -> Result<(), NodeError> {
    let path = path.to_path_buf();
    if meta.node_id != config.node_id {
        return Err(NodeError::OtherNode { path, found: meta.node_id, wanted: config.node_id });
    }
    if meta.cluster_id != cluster_id {
        let (found, wanted) = (meta.cluster_id.clone(), cluster_id.to_owned());
        return Err(NodeError::OtherCluster { path, found, wanted });
    }
    Ok(())
}

/// What the folders hold: checkpoints, partitions, and what an unfinished deletion left.
fn maintenance(dirs: &[Arc<LogDir>]) -> Result<Maintenance, NodeError> {
    let mut maintenance = Maintenance::default();
    let mut checkpoints = Checkpoints { clean: true, ..Checkpoints::default() };
    for (at, dir) in dirs.iter().enumerate() {
        checkpoints.clean &= dir.was_clean();
        let (recovery_points, high_watermarks, log_starts) =
            (dir.recovery_points()?, dir.high_watermarks()?, dir.log_start_offsets()?);
        for partition in dir.partitions()?.into_iter().filter(|partition| &*partition.topic != METADATA_TOPIC) {
            let offsets = [&recovery_points, &high_watermarks, &log_starts].map(|all| all.get(&partition).copied());
            maintenance.homes.entry(partition.clone()).or_insert(at);
            maintenance.found.entry(partition).or_default().push(FoundLog { dir: at, offsets });
        }
        checkpoints.recovery_points.extend(recovery_points);
        checkpoints.high_watermarks.extend(high_watermarks);
        checkpoints.log_starts.extend(log_starts);
        maintenance.moves.extend(dir.coming()?.into_iter().map(|partition| (partition, at)));
        maintenance.deleted_dirs.extend(dir.deleted_dirs()?.into_iter().map(|path| (0, path)));
    }
    maintenance.checkpoints = checkpoints;
    let Maintenance { moves, homes, .. } = &mut maintenance;
    moves.retain(|partition, to| homes.get(partition).is_some_and(|home| home != to));
    Ok(maintenance)
}
