//! Node startup: locks the log directories, formats new ones, opens the metadata log and starts to join the cluster.

use std::path::PathBuf;
use std::sync::{Arc, Weak};

use andiron_broker_context::Context;
use andiron_broker_context::config::BrokerConfig;
use andiron_broker_context::environment::{Environment, Random};
use andiron_broker_context::network::{Network, NoNetwork};
use andiron_broker_partitions::replicas::{ReplicaManager, StoredLogs, new_incarnation};
use andiron_broker_quorum::error::NodeError;
use andiron_broker_quorum::{Driver, Quorum, metadata_log};
use andiron_storage::{Disk, LogDir, LogDirError};

use crate::identity::{self, Identity};
use crate::node::Node;

impl Node {
    /// Opens a node that has no peers. It needs no thread for [`Node::run_metadata`]: callers do that work themselves.
    pub fn open(config: BrokerConfig, disk: Arc<dyn Disk>, now: i64) -> Result<Arc<Node>, NodeError> {
        let node = Node::open_in(
            config,
            Environment { disk, network: Arc::new(NoNetwork), remote_store: None, seed: None },
            now,
        )?;
        node.quorum.run_inline();
        Ok(node)
    }

    /// Opens a node. The caller starts its background threads afterwards.
    pub fn open_in(mut config: BrokerConfig, environment: Environment, now: i64) -> Result<Arc<Node>, NodeError> {
        let Environment { disk, network, remote_store, seed } = environment;
        let random = Random::new(seed);
        let mut opened = Directories::default();
        let (identity, stored, mut driver) =
            opened.load(&mut config, &disk, &*network, &random, now).inspect_err(|_| opened.restore_clean_marks())?;
        let Directories { dirs, failed } = opened;
        let incarnation = new_incarnation(&dirs[..config.log_dirs.len()], !failed.is_empty(), random.uuid());
        let context = Context::new(config, identity.cluster_id, incarnation, network, random, driver.wall_clock(), now);

        let node = Arc::new_cyclic(|me: &Weak<Node>| {
            let context = Arc::new(context);
            let replicas = ReplicaManager::new(Arc::clone(&context), me.clone(), disk, dirs, failed, stored);
            Node::new(me.clone(), context, Quorum::new(driver, replicas, me.clone()), remote_store)
        });

        let joined = node.quorum.join_cluster(now);
        let joined =
            joined.and_then(|()| node.replicas.unopened.lock().take().map_or(Ok(()), |error| Err(error.into())));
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

impl Directories {
    fn load(
        &mut self,
        config: &mut BrokerConfig,
        disk: &Arc<dyn Disk>,
        network: &dyn Network,
        random: &Random,
        now: i64,
    ) -> Result<(Identity, StoredLogs, Driver), NodeError> {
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
            match StoredLogs::read(config, &self.dirs) {
                Ok(contents) => break contents,
                Err(error) => {
                    let paths = self.dirs.iter().map(|dir| dir.path());
                    let path = paths.filter(|path| error.path().starts_with(path)).max().map(PathBuf::from);
                    self.give_up(config, path.unwrap_or_else(|| config.metadata_log_dir.clone()), error)?;
                }
            }
        };

        let driver = open_quorum(config, &self.dirs, &identity, network, random, now)?;
        Ok((identity, contents, driver))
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

/// Formats the directories that are new and opens the metadata log.
fn open_quorum(
    config: &BrokerConfig,
    dirs: &[Arc<LogDir>],
    identity: &Identity,
    network: &dyn Network,
    random: &Random,
    now: i64,
) -> Result<Driver, NodeError> {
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

    let ids = dirs[..config.log_dirs.len()].iter().map(|dir| dir.id()).collect();
    Driver::new(config, stored, dir.id(), ids, random.number(), now)
}
