//! Node startup: locks the log directories, formats new ones, opens the metadata log and starts to join the cluster.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicI64};
use std::sync::{Arc, Weak};

use arc_swap::ArcSwap;
use parking_lot::{Condvar, Mutex};

use andiron_metadata::image::Image;
use andiron_storage::{Disk, LogDir, LogDirError, LogError, TopicPartition};

use super::apply::Checkpoints;
use super::identity::{self, Identity};
use super::lost_replicas::new_incarnation;
use super::maintenance::Maintenance;
use super::quorum::{Driver, QuorumRuntime};
use super::strays::FoundLog;
use super::{METADATA_TOPIC, Node};
use crate::authorize::Authorizer;
use crate::cleaner::Cleaners;
use crate::config::BrokerConfig;
use crate::connections::Connections;
use crate::environment::{Environment, Random};
use crate::fetch_session::FetchSessions;
use crate::journal::Journals;
use crate::loggers::Loggers;
use crate::metrics::Metrics;
use crate::network::{Network, NoNetwork};
use crate::node::metadata_log;
use crate::partition::Partition;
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
    #[error(
        "{path} belongs to node {found}, not to node {wanted}: check that the right disk is mounted there, and node.id and log.dirs"
    )]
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
        "{path} belongs to cluster {found}, another folder of log.dirs to cluster {wanted}: check that the right disks are mounted, and log.dirs"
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
        "{path} is not formatted, and this node is one of several: if it has run before, check that its disk is mounted. Only for a new node or disk, run `andiron kafka-storage format --config FILE --cluster-id ID{options}` with the same ID on every node (`andiron kafka-cluster cluster-id` prints that of a running cluster, `andiron kafka-storage random-uuid` makes one for a new cluster)"
    )]
    Unformatted {
        /// The metadata log directory.
        path: PathBuf,
        /// What else the command needs.
        options: &'static str,
    },
    /// One directory is empty, and may have held data of this node.
    #[error(
        "No `meta.properties` found in {path}, although this node's other directories are formatted: check that its disk is mounted. Only for a new disk, run `andiron kafka-storage format --config FILE --cluster-id {cluster_id} --ignore-formatted{options}`; the node then goes on without the data of the old one"
    )]
    PartlyFormatted {
        /// The directory.
        path: PathBuf,
        /// The cluster of the other directories.
        cluster_id: String,
        /// What else the command needs.
        options: &'static str,
    },
    /// The metadata log is in another directory than the configured one.
    #[error(
        "the metadata log is in {found}, not in {wanted}: check where the disks are mounted, metadata.log.dir, and the order of log.dirs"
    )]
    MisplacedMetadata {
        /// Where it is.
        found: PathBuf,
        /// Where it should be.
        wanted: PathBuf,
    },
    /// The only voter has partitions but no metadata.
    #[error(
        "{path} has no metadata log, although there are partitions such as {partition}: check that its disk is mounted, or restore its folder __cluster_metadata-0. To begin a new cluster without these partitions, set log.dirs to other directories"
    )]
    MissingMetadata {
        /// The metadata log directory.
        path: PathBuf,
        /// The folder of a partition.
        partition: PathBuf,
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
        let mut opened = Directories::default();
        let (identity, Contents { journals, mut maintenance, cleaned }, quorum) =
            opened.load(&mut config, &disk, &*network, &random, now).inspect_err(|_| opened.restore_clean_marks())?;
        let Directories { dirs, failed: unopened_dirs } = opened;
        let wall_clock = quorum.wall_clock();
        maintenance.schedule(&config, now);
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
            authorizer: Authorizer::new(&config.settings, config.is_broker),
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
            metrics: Metrics::new(&config),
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

/// The log directories, then a separate metadata log directory.
#[derive(Default)]
struct Directories {
    dirs: Vec<Arc<LogDir>>,
    /// Those that cannot be used. They are removed from the configuration's `log_dirs`.
    failed: Vec<PathBuf>,
}

/// What the directories hold beside the logs.
struct Contents {
    journals: Journals<Partition>,
    maintenance: Maintenance,
    /// The cleaner's checkpoint of each directory.
    cleaned: Vec<BTreeMap<TopicPartition, i64>>,
}

impl Directories {
    fn load(
        &mut self,
        config: &mut BrokerConfig,
        disk: &Arc<dyn Disk>,
        network: &dyn Network,
        random: &Random,
        now: i64,
    ) -> Result<(Identity, Contents, QuorumRuntime), NodeError> {
        let separate = Some(config.metadata_log_dir.clone()).filter(|path| !config.log_dirs.contains(path));
        for path in config.log_dirs.clone().into_iter().chain(separate) {
            match LogDir::open(Arc::clone(disk), &path).and_then(|dir| dir.meta_properties().map(|_| dir)) {
                Err(error @ LogDirError::Io { .. }) => self.give_up(config, path, error)?,
                opened => self.dirs.push(Arc::new(opened?)),
            }
        }

        identity::check_metadata_location(config, &self.dirs)?;
        let identity = Identity::read(config, &self.dirs, random)?;
        let contents = loop {
            match Contents::read(config, &self.dirs) {
                Ok(contents) => break contents,
                Err(error) => {
                    let paths = self.dirs.iter().map(|dir| dir.path());
                    let path = paths.filter(|path| error.path().starts_with(path)).max().map(PathBuf::from);
                    self.give_up(config, path.unwrap_or_else(|| config.metadata_log_dir.clone()), error)?;
                }
            }
        };

        let quorum = open_quorum(config, self, &identity, network, random, now)?;
        Ok((identity, contents, quorum))
    }

    /// A node with peers goes on without a failed directory as long as it has its metadata log and one log directory.
    fn give_up(&mut self, config: &mut BrokerConfig, path: PathBuf, error: LogDirError) -> Result<(), LogDirError> {
        if !config.has_peers() || path == config.metadata_log_dir || config.log_dirs.len() == 1 || error.is_no_space() {
            return Err(error);
        }
        tracing::error!(%error, "cannot open a directory of log.dirs; its partitions are offline until restart");
        config.log_dirs.retain(|other| *other != path);
        self.dirs.retain(|dir| dir.path() != path);
        self.failed.push(path);
        Ok(())
    }

    /// A start that is refused has changed no log, so the broker's replicas stay eligible.
    fn restore_clean_marks(&self) {
        for dir in self.dirs.iter().filter(|dir| dir.was_clean()) {
            // Without the mark, the next start recovers the logs.
            let _ = dir.mark_clean(dir.clean_shutdown_epoch());
        }
    }
}

impl Contents {
    fn read(config: &BrokerConfig, dirs: &[Arc<LogDir>]) -> Result<Contents, LogDirError> {
        let cleaned = dirs.iter().map(|dir| dir.cleaner_offsets()).collect::<Result<_, _>>()?;
        Ok(Contents { maintenance: maintenance(dirs)?, cleaned, journals: Journals::open(config, dirs)? })
    }
}

/// Formats the directories that are new and opens the metadata log.
fn open_quorum(
    config: &BrokerConfig,
    Directories { dirs, failed }: &Directories,
    identity: &Identity,
    network: &dyn Network,
    random: &Random,
    now: i64,
) -> Result<QuorumRuntime, NodeError> {
    let dir = dirs.iter().find(|dir| dir.path() == config.metadata_log_dir).unwrap_or(&dirs[0]);
    if let Some(directory_id) = identity.new_id(dir) {
        metadata_log::format(config, dir, directory_id, config.has_peers(), now)?;
    }
    let mut stored = metadata_log::open(config, dir, &identity.cluster_id, now)?;
    identity::check_metadata_exists(config, dirs, &stored)?;
    identity.check_added_dirs(config, dirs, &mut stored)?;
    identity.write(config, dirs)?;
    if config.is_secured() {
        network.apply(&identity::provisional_image(config, &mut stored));
    }

    let log_dirs = &dirs[..config.log_dirs.len()];
    let ids = log_dirs.iter().map(|dir| dir.id()).collect();
    let driver = Driver::new(config, stored, dir.id(), ids, random.number(), now)?;
    Ok(QuorumRuntime::new(driver, new_incarnation(log_dirs, !failed.is_empty(), random.uuid())))
}

/// What the folders hold: checkpoints, partitions, and what an unfinished deletion left.
fn maintenance(dirs: &[Arc<LogDir>]) -> Result<Maintenance, LogDirError> {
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
        maintenance.lost.extend(dir.lost_replicas()?);
        maintenance.moves.extend(dir.coming()?.into_iter().map(|partition| (partition, at)));
        maintenance.deleted_dirs.extend(dir.deleted_dirs()?.into_iter().map(|path| (0, path)));
    }
    maintenance.checkpoints = checkpoints;
    let Maintenance { moves, homes, .. } = &mut maintenance;
    moves.retain(|partition, to| homes.get(partition).is_some_and(|home| home != to));
    Ok(maintenance)
}
