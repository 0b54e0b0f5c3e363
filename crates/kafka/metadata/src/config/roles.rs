//! Checks that a node's listeners and quorum settings fit its `process.roles`.

use super::broker::BrokerConfig;
use super::definition::elements;

/// The setting that makes a node a worker for queries.
pub const WORKER_LISTENER: &str = "andiron.worker.listener";

const VOTERS: &str = "controller.quorum.voters";
const BOOTSTRAP_SERVERS: &str = "controller.quorum.bootstrap.servers";

/// Returns the first conflict as a sentence that names the settings.
pub(super) fn check(config: &BrokerConfig) -> Result<(), String> {
    check_listeners(config)?;
    check_quorum(config)
}

/// The role `worker` is not Kafka's. It stands for a node that has none of Kafka's roles.
pub(super) fn check_worker(config: &BrokerConfig) -> Result<(), String> {
    if !elements(config.given("process.roles").unwrap_or_default()).any(|role| role == "worker") {
        Ok(())
    } else if !config.is_only_worker() {
        Err(format!("worker must be the only role in process.roles: {WORKER_LISTENER} alone makes a broker a worker"))
    } else if !config.is_worker() {
        Err(format!("process.roles=worker needs {WORKER_LISTENER}, such as localhost:7078"))
    } else {
        Ok(())
    }
}

fn check_listeners(config: &BrokerConfig) -> Result<(), String> {
    let (listeners, controller_names) = (config.list("listeners"), config.list("controller.listener.names"));
    let names = listeners.iter().filter_map(|url| url.split("://").next());
    let (of_controller, of_broker): (Vec<&str>, Vec<&str>) =
        names.partition(|name| controller_names.iter().any(|known| known.eq_ignore_ascii_case(name)));
    let rule = match (config.has_role("broker"), config.has_role("controller")) {
        (_, true) if of_controller.is_empty() => {
            "controller.listener.names must contain at least one value appearing in the 'listeners' configuration when running the KRaft controller role"
        }
        (false, true) if !of_broker.is_empty() => {
            "The listeners config must only contain KRaft controller listeners from controller.listener.names when process.roles=controller"
        }
        (true, false) if controller_names.is_empty() => {
            "controller.listener.names must contain at least one value when running KRaft with just the broker role"
        }
        (true, false) if !of_controller.is_empty() => {
            "controller.listener.names must not contain a value appearing in the 'listeners' configuration when running KRaft with just the broker role"
        }
        (true, false) if of_broker.is_empty() => {
            "listeners must contain at least one listener when process.roles=broker"
        }
        _ => return check_inter_broker_listener(config, &of_broker),
    };
    let (controller_names, listeners) = (controller_names.join(","), listeners.join(","));
    Err(format!("{rule}: controller.listener.names is {controller_names}, listeners is {listeners}"))
}

/// A standalone node does not use the setting, so any value is accepted there.
fn check_inter_broker_listener(config: &BrokerConfig, names: &[&str]) -> Result<(), String> {
    match config.get("inter.broker.listener.name").filter(|_| config.has_role("broker") && !config.is_standalone()) {
        Some(name) if !names.iter().any(|known| known.eq_ignore_ascii_case(&name)) => Err(format!(
            "inter.broker.listener.name must be a listener name defined in advertised.listeners. The valid options based on currently configured listeners are {}",
            names.join(",")
        )),
        _ => Ok(()),
    }
}

fn check_quorum(config: &BrokerConfig) -> Result<(), String> {
    let mut voters = Vec::new();
    for voter in config.list(VOTERS) {
        let invalid = |reason: &str| format!("Invalid value {voter} for configuration {VOTERS}: {reason}");
        let id = voter_id(&voter).ok_or_else(|| invalid("expected ID@host:port"))?;
        if voters.contains(&id) {
            return Err(invalid("each voter must have a different id"));
        }
        voters.push(id);
    }
    let id = config.node_id();
    match (config.has_role("controller"), voters.contains(&id)) {
        (true, false) if !voters.is_empty() => Err(format!(
            "If process.roles contains the 'controller' role, the node id {id} must be included in the set of voters {VOTERS}={voters:?}"
        )),
        (false, true) => Err(format!(
            "If process.roles contains just the 'broker' role, the node id {id} must not be included in the set of voters {VOTERS}={voters:?}"
        )),
        (false, false) if voters.is_empty() && config.list(BOOTSTRAP_SERVERS).is_empty() => Err(format!(
            "If using process.roles, either {BOOTSTRAP_SERVERS} must contain the set of bootstrap controllers or {VOTERS} must contain a parseable set of controllers."
        )),
        _ => Ok(()),
    }
}

/// The id of a well-formed `ID@host:port`.
fn voter_id(voter: &str) -> Option<i32> {
    let (id, address) = voter.split_once('@')?;
    address.rsplit_once(':')?.1.parse::<u16>().ok()?;
    id.parse().ok().filter(|id| *id >= 0)
}

impl BrokerConfig {
    /// Whether `process.roles` contains a role.
    pub fn has_role(&self, role: &str) -> bool {
        self.list("process.roles").iter().any(|known| known == role)
    }

    /// Whether the node has a worker port.
    pub fn is_worker(&self) -> bool {
        self.given(WORKER_LISTENER).is_some_and(|address| !address.trim().is_empty())
    }

    /// Whether the node is neither broker nor controller, and has no data.
    pub fn is_only_worker(&self) -> bool {
        self.given("process.roles").is_some_and(|roles| roles.trim() == "worker")
    }

    /// Whether the node is a controller and its settings name no second one.
    pub fn is_standalone(&self) -> bool {
        self.has_role("controller") && self.list(VOTERS).len() <= 1 && self.list(BOOTSTRAP_SERVERS).len() <= 1
    }
}
