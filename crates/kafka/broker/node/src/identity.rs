//! Checks at startup that the directories are this node's, and decides whether empty ones may be formatted. An empty
//! directory may be the mount point of a disk that is not mounted.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use andiron_broker_context::config::BrokerConfig;
use andiron_broker_context::environment::Random;
use andiron_broker_context::limits::REPLAY_STEP_BYTES;
use andiron_broker_quorum::error::NodeError;
use andiron_broker_quorum::metadata_log::{QUORUM_STATE, StoredMetadata};
use andiron_metadata::controller::{Controller, METADATA_TOPIC};
use andiron_metadata::image::Image;
use andiron_metadata::records::Record;
use andiron_protocol::batch::Batches;
use andiron_protocol::{KafkaUuid as _, Uuid};
use andiron_replication::machine::StateMachine as _;
use andiron_replication::quorum::QuorumStorage as _;
use andiron_storage::{LogDir, MetaProperties, TopicPartition};

/// What the `meta.properties` of all directories say.
pub(crate) struct Identity {
    pub(crate) cluster_id: String,
    /// The directories without that file, with the ids that they get.
    unformatted: Vec<(PathBuf, Uuid)>,
}

impl Identity {
    /// New directories join the cluster of the others, or begin one.
    pub(crate) fn read(config: &BrokerConfig, dirs: &[Arc<LogDir>], random: &Random) -> Result<Identity, NodeError> {
        let (mut stored, mut unformatted) = (None, Vec::new());
        for dir in dirs {
            match dir.meta_properties()? {
                Some(meta) => check_owner(config, dir.path(), &meta, stored.get_or_insert(meta.cluster_id.clone()))?,
                None => unformatted.push((dir.path().to_owned(), random.uuid())),
            }
        }

        if let Some((path, _)) = unformatted.first().filter(|_| config.cluster_id.is_none()) {
            let lacks_metadata = unformatted.iter().any(|(path, _)| *path == config.metadata_log_dir);
            let is_single = config.settings.is_standalone() && !config.has_peers();
            match &stored {
                Some(id) if lacks_metadata => return Err(not_formatted(config, &config.metadata_log_dir, id)),
                Some(id) if !is_single => return Err(not_formatted(config, path, id)),
                None if !is_single => {
                    let options =
                        quorum_options(config, " --standalone|--initial-controllers LIST|--no-initial-controllers");
                    return Err(NodeError::Unformatted { path: config.metadata_log_dir.clone(), options });
                }
                _ => {}
            }
        }

        let cluster_id = stored.or(config.cluster_id.clone()).unwrap_or_else(|| random.uuid().to_kafka());
        Ok(Identity { cluster_id, unformatted })
    }

    /// The id that a directory gets, if it is not formatted.
    pub(crate) fn new_id(&self, dir: &LogDir) -> Option<Uuid> {
        self.unformatted.iter().find(|(path, _)| path == dir.path()).map(|(_, id)| *id)
    }

    /// A node that formats its own directories may add one only if it has never had a peer and misses none of its others.
    pub(crate) fn check_added_dirs(
        &self,
        config: &BrokerConfig,
        dirs: &[Arc<LogDir>],
        stored: &mut StoredMetadata,
    ) -> Result<(), NodeError> {
        let Some((path, _)) = self.unformatted.first().filter(|_| config.cluster_id.is_none()) else { return Ok(()) };
        let image = latest_image(config, stored);
        let me = config.node_id;
        let has_peers = image.brokers().any(|broker| broker.id != me) || image.controllers().count() > 1;
        let is_missing = |id: &Uuid| dirs.iter().all(|dir| dir.id() != *id);
        if has_peers || image.broker(me).is_some_and(|broker| broker.log_dirs.iter().any(is_missing)) {
            return Err(not_formatted(config, path, &self.cluster_id));
        }
        Ok(())
    }

    /// Gives the new directories their `meta.properties`. That of the metadata log is first, so that the next start can
    /// finish after a crash.
    pub(crate) fn write(&self, config: &BrokerConfig, dirs: &[Arc<LogDir>]) -> Result<(), NodeError> {
        let (first, others): (Vec<_>, Vec<_>) = dirs.iter().partition(|dir| dir.path() == config.metadata_log_dir);
        for dir in first.into_iter().chain(others) {
            if let Some(directory_id) = self.new_id(dir) {
                let cluster_id = self.cluster_id.clone();
                dir.write_meta_properties(&MetaProperties { cluster_id, node_id: config.node_id, directory_id })?;
            }
        }
        Ok(())
    }
}

/// Refuses a metadata log in another directory than the configured one, as after two disks were swapped.
pub(crate) fn check_metadata_location(config: &BrokerConfig, dirs: &[Arc<LogDir>]) -> Result<(), NodeError> {
    let has_log = |dir: &&Arc<LogDir>| {
        let files = dir.disk().list(&dir.partition_dir(&TopicPartition::new(METADATA_TOPIC, 0)));
        // A crash while a fetched snapshot replaces the log can leave no segment.
        files.is_ok_and(|files| files.iter().any(|file| file.name.ends_with(".log") || file.name == QUORUM_STATE))
    };
    let with_log: Vec<&Path> = dirs.iter().filter(has_log).map(|dir| dir.path()).collect();
    match with_log.first() {
        Some(found) if !with_log.contains(&&*config.metadata_log_dir) => {
            Err(NodeError::MisplacedMetadata { found: found.to_path_buf(), wanted: config.metadata_log_dir.clone() })
        }
        _ => Ok(()),
    }
}

/// Refuses the only voter if it has partitions but no metadata: it would begin a cluster without their topics.
pub(crate) fn check_metadata_exists(
    config: &BrokerConfig,
    dirs: &[Arc<LogDir>],
    stored: &StoredMetadata,
) -> Result<(), NodeError> {
    let is_only_voter = match stored.index.voters() {
        Some(voters) => voters.iter().all(|voter| voter.voter_id == config.node_id),
        None => !config.has_peers(),
    };
    // Records that were corrupt may have added the voters from which they are now fetched.
    if !is_only_voter || stored.index.end().max(stored.log.synced_end()).offset > 0 {
        return Ok(());
    }
    for dir in dirs {
        if let Some(partition) = dir.partitions()?.iter().find(|partition| &*partition.topic != METADATA_TOPIC) {
            let (path, partition) = (config.metadata_log_dir.clone(), dir.partition_dir(partition));
            return Err(NodeError::MissingMetadata { path, partition });
        }
    }
    Ok(())
}

/// The users and dynamic configs with which a node reaches its quorum: those of its log, or those that it was formatted with.
pub(crate) fn provisional_image(config: &BrokerConfig, stored: &mut StoredMetadata) -> Image {
    let mut image = latest_image(config, stored);
    if image.metadata_version() == 0 {
        stored.bootstrap.iter().flatten().for_each(|record| _ = image.apply(0, record));
    }
    image
}

/// The stored metadata up to the first record that cannot be read, committed or not.
fn latest_image(config: &BrokerConfig, stored: &mut StoredMetadata) -> Image {
    let mut controller = Controller::new(stored.image.clone(), Arc::clone(&config.settings));
    let mut offset = stored.index.snapshot().end_offset;
    let mut replay_step = || {
        let from = Some(offset).filter(|offset| *offset < stored.index.end().offset)?;
        let bytes = stored.log.read(from, REPLAY_STEP_BYTES).ok()?;
        for batch in Batches::new(&bytes).flatten() {
            if !batch.header.attributes.is_control() {
                for record in batch.records(&mut Vec::new()).ok()?.flatten() {
                    controller.replay(record.offset, &Record::decode(record.value?).ok()?);
                }
            }
            offset = batch.header.next_offset();
        }
        (offset > from).then_some(())
    };
    while replay_step().is_some() {}
    controller.image().clone()
}

fn not_formatted(config: &BrokerConfig, path: &Path, cluster_id: &str) -> NodeError {
    let options = quorum_options(config, " --no-initial-controllers");
    NodeError::PartlyFormatted { path: path.to_owned(), cluster_id: cluster_id.to_owned(), options }
}

/// `options` if `kafka-storage format` must be told the voters.
fn quorum_options(config: &BrokerConfig, options: &'static str) -> &'static str {
    if config.is_controller && config.static_voters().is_empty() { options } else { "" }
}

fn check_owner(config: &BrokerConfig, path: &Path, meta: &MetaProperties, cluster_id: &str) -> Result<(), NodeError> {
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
