//! Finds the data directory of the image that the environment was written for, and formats it if it is new.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use andiron_metadata::config::properties;
use andiron_server::BrokerConfig;
use andiron_tools::scripts::{InitialVoters, ScramUser, format_new};
use anyhow::{Context as _, bail, ensure};
use rustix::fs::{Access, access};

use super::settings::{Settings, VOTERS};
use super::variables::Variables;
use crate::data_folder;

/// The volume of this image, and of Confluent's.
const VOLUME: &str = "/var/lib/kafka/data";
const BITNAMI_DIR: &str = "/bitnami/kafka/data";
const OTHER_DIRS: [&str; 4] = [BITNAMI_DIR, "/kafka/kafka-logs", "/tmp/kraft-combined-logs", "/tmp/kafka-logs"];
/// That of apache/kafka, whose clusters therefore need none.
const DEFAULT_CLUSTER_ID: &str = "5L6g3nShT-eMCtK--X86sw";

/// Without `log.dirs`, takes the directory that has data, else one on a mounted volume.
pub(super) fn choose_directory(settings: &mut Settings, variables: &Variables) {
    if settings.get("log.dirs").or(settings.get("log.dir")).is_some() {
        return;
    }
    if !super::is_in_image() {
        return settings.set("log.dirs", data_folder::DEFAULT);
    }

    let of_wurstmeister = format!("/kafka/kafka-logs-{}", host_name());
    let mut all = [VOLUME, &of_wurstmeister].into_iter().chain(OTHER_DIRS);
    let used = all.find(|dir| !data_folder::is_new(Path::new(dir)));

    let mounts = std::fs::read_to_string("/proc/self/mounts").unwrap_or_default();
    let mounts = mounts.lines().filter_map(|line| line.split(' ').nth(1)).filter(|at| !["/", "/tmp"].contains(at));
    // Files for other images may mount something else at these paths.
    let is_meant =
        |dir, at: &str| (dir == BITNAMI_DIR && variables.are_bitnamis()) || access(at, Access::WRITE_OK).is_ok();
    let mounted = OTHER_DIRS
        .into_iter()
        .find(|dir| mounts.clone().any(|at| Path::new(dir).starts_with(at) && is_meant(*dir, at)));
    settings.set("log.dirs", used.or(mounted).unwrap_or(VOLUME));
}

/// The topics of such a directory are defined in ZooKeeper, so a new controller would not know its partitions.
pub(super) fn refuse_zookeeper_data(config: &BrokerConfig) -> anyhow::Result<()> {
    for dir in directories(config) {
        if meta_properties(dir).is_some_and(|meta| meta.get("version").is_some_and(|version| version == "0")) {
            bail!(
                "{} holds the data of a broker with ZooKeeper, which Andiron cannot serve; nothing was changed. To keep the data, migrate the cluster to KRaft with Apache Kafka 3.9 first. To start empty, use a new volume or set KAFKA_LOG_DIRS to another directory",
                dir.display()
            );
        }
    }
    Ok(())
}

/// Formats the directories if all are new. One empty directory among others may be a missing disk; the node decides that.
pub(super) fn format(config: &BrokerConfig, variables: &Variables, users: &[ScramUser]) -> anyhow::Result<()> {
    check_writable(&config.metadata_log_dir)?;
    let stored = meta_properties(&config.metadata_log_dir).and_then(|mut meta| meta.remove("cluster.id"));
    if let Some((stored, given)) = stored.zip(variables.get("CLUSTER_ID")) {
        let dir = config.metadata_log_dir.display();
        ensure!(stored == given, "{dir} belongs to cluster {stored}, but CLUSTER_ID is {given}");
    }

    let is_used = directories(config).any(|dir| !data_folder::is_new(dir) || data_folder::has_topics(dir));
    if is_used || variables.flag("KAFKA_SKIP_KRAFT_STORAGE_INIT") == Some(true) {
        return Ok(());
    }

    let given =
        ["CLUSTER_ID", "KAFKA_CLUSTER_ID", "KAFKA_KRAFT_CLUSTER_ID"].iter().find_map(|name| variables.get(name));
    let cluster_id = given.unwrap_or(DEFAULT_CLUSTER_ID);
    format_new(&config.settings, cluster_id, initial_voters(config, variables), users)?;
    tracing::info!(cluster_id, "formatted the storage");
    Ok(())
}

fn initial_voters<'a>(config: &BrokerConfig, variables: &'a Variables) -> InitialVoters<'a> {
    if !config.is_controller || !config.settings.list(VOTERS).is_empty() {
        return InitialVoters::None;
    }
    if let Some(list) = variables.get("KAFKA_INITIAL_CONTROLLERS") {
        return InitialVoters::List(list);
    }

    // Only for a node with both roles does `has_peers` depend on the bootstrap servers.
    let mut combined = config.clone();
    combined.is_broker = true;
    combined.resolve(&[], &host_name());
    if !combined.has_peers() {
        return InitialVoters::Standalone;
    }
    tracing::warn!(
        "this controller waits for an existing quorum; a new one needs KAFKA_CONTROLLER_QUORUM_VOTERS or KAFKA_INITIAL_CONTROLLERS"
    );
    InitialVoters::None
}

/// The images run as different users, so a volume may belong to another one.
fn check_writable(dir: &Path) -> anyhow::Result<()> {
    use std::os::unix::fs::MetadataExt as _;
    let log = dir.join("__cluster_metadata-0");
    let Some((path, found)) = log.ancestors().find_map(|path| Some((path, path.metadata().ok()?))) else {
        return Ok(());
    };
    access(path, Access::WRITE_OK).with_context(|| {
        let (user, owner) = (rustix::process::getuid().as_raw(), found.uid());
        format!(
            "user {user} cannot write to {}, which belongs to user {owner} (change its owner, or the container's `user`)",
            path.display()
        )
    })
}

fn directories(config: &BrokerConfig) -> impl Iterator<Item = &PathBuf> {
    config.log_dirs.iter().chain([&config.metadata_log_dir])
}

/// The node reports a file that cannot be read.
fn meta_properties(dir: &Path) -> Option<BTreeMap<String, String>> {
    let text = std::fs::read_to_string(dir.join("meta.properties")).ok()?;
    Some(properties::parse(&text).ok()?.into_iter().collect())
}

fn host_name() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}
