//! `andiron serve --brokers N`: the settings of each node of a cluster in one process, derived from those of a single node.

use anyhow::{Context as _, bail, ensure};

use andiron_metadata::config::{WORKER_LISTENER, properties};
use andiron_protocol::{KafkaUuid as _, Uuid};
use andiron_server::{BrokerConfig, SCHEMA_REGISTRY_LISTENERS, SPARK_CONNECT_PORT};

use crate::data_folder;

/// The first nodes are controllers too.
const CONTROLLERS_MAX: u16 = 3;

/// Replace the single node's defaults if there is no file. Leaders are balanced soon after a restart.
const WITHOUT_FILE: [(&str, &str); 6] = [
    ("offsets.topic.replication.factor", "3"),
    ("transaction.state.log.replication.factor", "3"),
    ("transaction.state.log.min.isr", "2"),
    ("share.coordinator.state.topic.replication.factor", "3"),
    ("share.coordinator.state.topic.min.isr", "2"),
    ("leader.imbalance.check.interval.seconds", "5"),
];

const INTERNAL_FACTORS: [&str; 3] = [
    "offsets.topic.replication.factor",
    "transaction.state.log.replication.factor",
    "share.coordinator.state.topic.replication.factor",
];

/// The configurations of nodes 1 to `brokers`. `file` and `overrides` are what `single` was made of.
pub(super) fn configs(
    single: &BrokerConfig,
    file: Option<&str>,
    overrides: &[(String, String)],
    brokers: u16,
) -> anyhow::Result<Vec<BrokerConfig>> {
    ensure!(
        !single.has_peers(),
        "--brokers takes the settings of a single node, but process.roles or controller.quorum.voters describe one node of a \
         cluster; start that without --brokers"
    );
    let defaults =
        WITHOUT_FILE.iter().filter(|_| file.is_none()).map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
    let mut shared: Vec<(String, String)> = defaults.chain(overrides.iter().cloned()).collect();
    // No further broker will come, so the internal topics must not wait for one.
    let settings = BrokerConfig::from_properties(file, shared.clone())?.settings;
    let too_high = INTERNAL_FACTORS.into_iter().filter(|key| settings.int(key) > i32::from(brokers));
    shared.extend(too_high.map(|key| (key.to_owned(), brokers.to_string())));

    let mut configs = Vec::new();
    for index in 0..brokers {
        let own = node_settings(single, index, brokers)?.into_iter().map(|(key, value)| (key.to_owned(), value));
        configs.push(BrokerConfig::from_properties(file, shared.iter().cloned().chain(own).collect())?);
    }
    check_metadata_survives(&configs)?;
    let cluster_id = configs.iter().find_map(stored_cluster_id).unwrap_or_else(|| Uuid::random().to_kafka());
    for (index, config) in (0..).zip(&mut configs) {
        config.cluster_id = Some(cluster_id.clone());
        config.http_port_offset = index;
    }
    Ok(configs)
}

/// What `--workers` adds to the settings of `single`.
pub(super) fn worker_settings(single: &BrokerConfig) -> anyhow::Result<Vec<(String, String)>> {
    const SHARED_PATHS: &str = "andiron.query.shared.paths";
    ensure!(!single.has_peers(), "--workers is for one machine; on a node of a cluster, set {WORKER_LISTENER} instead");

    let settings = &single.settings;
    let listener = (!settings.is_worker()).then_some((WORKER_LISTENER, "localhost:0"));
    // Listed workers may have other files.
    let shares_all = settings.given(SHARED_PATHS).is_none() && settings.list("andiron.workers").is_empty();
    let added = listener.into_iter().chain(shares_all.then_some((SHARED_PATHS, "/")));
    Ok(added.map(|(key, value)| (key.to_owned(), value.to_owned())).collect())
}

/// A majority of controllers with new folders would elect one of themselves, and begin without the others' topics.
fn check_metadata_survives(configs: &[BrokerConfig]) -> anyhow::Result<()> {
    let controllers = configs.iter().filter(|config| config.is_controller).map(|config| &config.metadata_log_dir);
    let (new, used): (Vec<_>, Vec<_>) = controllers.partition(|dir| data_folder::is_new(dir));
    let with_topics = configs.iter().flat_map(|config| &config.log_dirs).find(|dir| data_folder::has_topics(dir));
    if let Some(kept) = with_topics.filter(|_| new.len() > used.len()) {
        let new: Vec<String> = new.iter().map(|dir| dir.display().to_string()).collect();
        bail!(
            "{} has topics, but most of their cluster's controllers have no data: restore {}, or set log.dirs to another folder for a new cluster",
            kept.display(),
            new.join(", ")
        );
    }
    Ok(())
}

fn node_settings(single: &BrokerConfig, index: u16, brokers: u16) -> anyhow::Result<Vec<(&'static str, String)>> {
    let (id, is_controller) = (index + 1, index < CONTROLLERS_MAX);
    let stride = u16::try_from(single.listeners.len())?;
    let address = |(host, port): (String, u16), index: u16| match port.checked_add(stride * index).filter(|_| port != 0)
    {
        Some(port) if host.contains(':') => Ok(format!("[{host}]:{port}")),
        Some(port) => Ok(format!("{host}:{port}")),
        None => bail!("--brokers cannot count up from port {port}: set listeners to ports with free ones above them"),
    };
    let (mut bound, mut advertised) = (Vec::new(), Vec::new());
    for listener in single.listeners.iter().filter(|l| is_controller || !single.is_controller_listener(&l.name)) {
        let name = &listener.name;
        bound.push(format!("{name}://{}", address((listener.host.clone(), listener.port), index)?));
        advertised.push(format!("{name}://{}", address(single.advertised(name), index)?));
    }
    let controller = single.listeners.iter().find(|l| single.is_controller_listener(&l.name));
    let controller = single.advertised(&controller.context("listeners has no controller listener")?.name);
    let voter = |index: u16| Ok(format!("{}@{}", index + 1, address(controller.clone(), index)?));
    let voters = (0..brokers.min(CONTROLLERS_MAX)).map(voter).collect::<anyhow::Result<Vec<_>>>()?;
    let numbered = |dir: &std::path::PathBuf| format!("{}-{id}", dir.components().as_path().display());
    let mut settings = vec![
        ("node.id", id.to_string()),
        ("broker.id", id.to_string()),
        ("process.roles", if is_controller { "broker,controller" } else { "broker" }.to_owned()),
        ("listeners", bound.join(",")),
        ("advertised.listeners", advertised.join(",")),
        ("controller.quorum.voters", voters.join(",")),
        ("controller.quorum.bootstrap.servers", String::new()),
        ("log.dirs", single.log_dirs.iter().map(numbered).collect::<Vec<_>>().join(",")),
        ("metadata.log.dir", numbered(&single.metadata_log_dir)),
    ];
    for key in [WORKER_LISTENER, "andiron.worker.advertised.listener"] {
        settings.extend(single.settings.given(key).and_then(|first| Some((key, counted_up(first, index)?))));
    }
    if index > 0 {
        settings.extend([(SPARK_CONNECT_PORT, String::new()), (SCHEMA_REGISTRY_LISTENERS, String::new())]);
    }
    Ok(settings)
}

/// `host:port` for the node with this index; none for port 0.
fn counted_up(address: &str, index: u16) -> Option<String> {
    let (host, port) = address.trim().rsplit_once(':')?;
    Some(format!("{host}:{}", port.parse::<std::num::NonZeroU16>().ok()?.checked_add(index)?))
}

fn stored_cluster_id(config: &BrokerConfig) -> Option<String> {
    let text = std::fs::read_to_string(config.metadata_log_dir.join("meta.properties")).ok()?;
    properties::parse(&text).ok()?.into_iter().find(|(key, _)| key == "cluster.id").map(|(_, id)| id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_nodes_do_not_wait_for_a_third() {
        let nodes = configs(&BrokerConfig::from_properties(None, Vec::new()).unwrap(), None, &[], 2).unwrap();
        assert_eq!(INTERNAL_FACTORS.map(|key| nodes[1].settings.int(key)), [2, 2, 2]);
    }

    #[test]
    fn a_cluster_that_lost_most_of_its_folders_does_not_begin_again() {
        let root = tempfile::tempdir().unwrap();
        let overrides = vec![("log.dirs".to_owned(), root.path().join("log").display().to_string())];
        let single = BrokerConfig::from_properties(None, overrides.clone()).unwrap();
        for (kept, starts) in [("log-3", false), ("log-2", true)] {
            std::fs::create_dir_all(root.path().join(kept).join("orders-0")).unwrap();
            std::fs::write(root.path().join(kept).join("meta.properties"), "").unwrap();
            assert_eq!(configs(&single, None, &overrides, 3).is_ok(), starts);
        }
    }

    #[test]
    fn nodes_count_up_from_the_single_nodes_ports_and_folder() {
        let nodes = configs(&BrokerConfig::from_properties(None, Vec::new()).unwrap(), None, &[], 4).unwrap();
        let setting = |node: usize, key| nodes[node].settings.get(key).unwrap();
        assert_eq!(setting(2, "listeners"), "PLAINTEXT://localhost:9096,CONTROLLER://localhost:9097");
        assert_eq!(setting(3, "listeners"), "PLAINTEXT://localhost:9098");
        assert_eq!(setting(3, "controller.quorum.voters"), "1@localhost:9093,2@localhost:9095,3@localhost:9097");
        assert_eq!(setting(1, "log.dirs"), "./andiron-data/log-2");
        assert!(nodes.iter().all(|node| node.cluster_id.is_some() && node.cluster_id == nodes[0].cluster_id));
    }
}
