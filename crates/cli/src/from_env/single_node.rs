//! Turns a broker without `process.roles`, such as one that is configured for ZooKeeper, into its own controller.

use anyhow::{bail, ensure};

use super::sasl::{CONTROLLER_MECHANISM, MECHANISMS, random_password, set_jaas};
use super::settings::{CONTROLLER_NAMES, Listener, PROTOCOL_MAP, Settings, VOTERS, listener_key};
use super::variables::Variables;

pub(super) const ZOOKEEPER: &str = "zookeeper.connect";
const OFFSETS_REPLICAS: &str = "offsets.topic.replication.factor";

pub(super) fn complete(settings: &mut Settings, variables: &Variables) -> anyhow::Result<()> {
    let has_roles = settings.get("process.roles").is_some();
    let is_single = !has_roles && settings.controller_count() == 0;
    if settings.get(ZOOKEEPER).is_some() {
        replace_zookeeper(settings, variables, is_single)?;
    }

    if is_single || variables.are_bitnamis() {
        for key in [OFFSETS_REPLICAS, "transaction.state.log.replication.factor", "transaction.state.log.min.isr"] {
            settings.set_default(key, "1");
        }
    }
    settings.set_default("process.roles", "broker,controller");

    if is_single {
        // With -1, ZooKeeper chose the id.
        let id = settings.take("broker.id").filter(|id| id != "-1");
        settings.set_default("node.id", id.as_deref().unwrap_or("1"));
        settings.set_default("group.initial.rebalance.delay.ms", "0");
        if settings.get(CONTROLLER_NAMES).is_none() {
            add_controller(settings);
        }
    }
    Ok(())
}

fn replace_zookeeper(settings: &mut Settings, variables: &Variables, is_single: bool) -> anyhow::Result<()> {
    ensure!(
        !settings.get("zookeeper.metadata.migration.enable").is_some_and(|value| value.eq_ignore_ascii_case("true")),
        "zookeeper.metadata.migration.enable is not supported: finish the migration with Apache Kafka 3.9"
    );
    for key in settings.keys().iter().filter(|key| key.starts_with("zookeeper.")) {
        settings.take(key);
    }
    if !is_single {
        tracing::warn!("ZooKeeper is not used: its settings are ignored, and those of KRaft apply");
        return Ok(());
    }

    if let Some(key) = sign_of_peers(settings).filter(|_| variables.flag("ANDIRON_SINGLE_NODE") != Some(true)) {
        bail!(
            "{}={} suggests several brokers that find each other through ZooKeeper, which Andiron does not use: each would become a cluster of its own. Give them the settings of KRaft (see deploy/compose.cluster.yaml), or set ANDIRON_SINGLE_NODE=true if this is the only broker",
            variables.source(key),
            settings.get(key).unwrap_or_default()
        );
    }

    tracing::warn!(
        "ZooKeeper is not used: this broker starts as a single node, without the other brokers, topics, users and ACLs that ZooKeeper may know"
    );
    Ok(())
}

/// The key whose value is unusual for the only broker of a cluster.
fn sign_of_peers(settings: &Settings) -> Option<&'static str> {
    let number = |key: &str| settings.get(key).and_then(|value| value.parse::<i32>().ok()).unwrap_or(0);
    let mut replicas = [OFFSETS_REPLICAS, "default.replication.factor", "min.insync.replicas"].into_iter();
    // Brokers are numbered from 0, 1, 101, 1001 and so on.
    let is_not_first = (2..10).contains(&(number("broker.id") % 100));
    replicas.find(|key| number(key) > 1).or(is_not_first.then_some("broker.id"))
}

/// Adds a controller listener on a free port of loopback. On a secured broker it gets a random password, so that it is no
/// way around the other listeners.
fn add_controller(settings: &mut Settings) {
    let listeners = settings.listeners();
    let name = if listeners.iter().any(|listener| listener.name == "CONTROLLER") { "KRAFT" } else { "CONTROLLER" };
    let is_secured = listeners.iter().any(Listener::is_secured);

    let map: Vec<String> =
        listeners.iter().map(|listener| format!("{}:{}", listener.name, listener.protocol)).collect();
    settings.set(PROTOCOL_MAP, map.join(","));
    settings.append(PROTOCOL_MAP, format!("{name}:{}", if is_secured { "SASL_PLAINTEXT" } else { "PLAINTEXT" }));
    settings.append("listeners", format!("{name}://localhost:0"));
    settings.set(CONTROLLER_NAMES, name);
    settings.set(VOTERS, format!("{}@localhost:0", settings.get("node.id").unwrap_or_default()));

    if is_secured {
        let account = ("controller", &*random_password());
        settings.set(CONTROLLER_MECHANISM, "PLAIN");
        settings.set(&listener_key(name, MECHANISMS), "PLAIN");
        set_jaas(settings, name, "PLAIN", Some(account), &[account].into());
    }
}
