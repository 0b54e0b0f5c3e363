//! A broker's static configuration: the properties file and command-line overrides.

use std::collections::BTreeMap;

use super::definition::{self, Definition, elements};
use super::security::AUTHORIZER_KEYS;
use super::support::{ListenerKey, check_cordoned, refusal};
use super::tier;
use crate::balance::settings as balancer;

/// Why a broker cannot be started with these settings.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    /// A value that is not allowed; the text names key, value and what is.
    #[error("{0}")]
    Value(String),
    /// A key that must be given and is not.
    #[error("Missing required configuration \"{0}\" which has no default value.")]
    Missing(&'static str),
    /// Settings that ask for what Andiron does not have; the text names them.
    #[error("{0}")]
    Unsupported(String),
    /// Settings that do not go together.
    #[error("{0}")]
    Conflict(String),
}

/// The settings with which the broker started. What was set while it runs lies over them (`Effective`).
#[derive(Clone, Debug, Default)]
pub struct BrokerConfig {
    given: BTreeMap<String, String>,
    node_id: i32,
    without_effect: Vec<String>,
}

/// With no file: one node that is broker and controller, on loopback.
const WITHOUT_FILE: &[(&str, &str)] = &[
    ("process.roles", "broker,controller"),
    ("node.id", "1"),
    ("listeners", "PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093"),
    ("advertised.listeners", "PLAINTEXT://localhost:9092"),
    ("controller.listener.names", "CONTROLLER"),
    ("controller.quorum.bootstrap.servers", "localhost:9093"),
    ("log.dirs", "./andiron-data/log"),
    ("offsets.topic.replication.factor", "1"),
    ("transaction.state.log.replication.factor", "1"),
    ("transaction.state.log.min.isr", "1"),
    ("share.coordinator.state.topic.replication.factor", "1"),
    ("share.coordinator.state.topic.min.isr", "1"),
    // As in the file that Kafka ships: one consumer that looks at a topic is not to wait for others.
    ("group.initial.rebalance.delay.ms", "0"),
];

impl BrokerConfig {
    /// Lays `--override` over the file over what holds without one. The second result holds warnings about unknown
    /// keys.
    pub fn new(
        file: Option<Vec<(String, String)>>,
        overrides: Vec<(String, String)>,
    ) -> Result<(Self, Vec<String>), ConfigError> {
        let without = || WITHOUT_FILE.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect();
        let has_file = file.is_some();
        let chosen: BTreeMap<String, String> = file.iter().flatten().chain(&overrides).cloned().collect();
        let mut given: BTreeMap<String, String> = file.unwrap_or_else(without).into_iter().collect();
        let moved = overrides.iter().any(|(key, _)| key == "listeners");
        if moved && !has_file {
            // The advertised address belongs to the listeners that are no more.
            given.remove("advertised.listeners");
        }
        given.extend(overrides);
        // The old name and the new one stand for each other.
        for (here, there) in [("node.id", "broker.id"), ("broker.id", "node.id")] {
            if let Some(id) = given.get(here).cloned() {
                given.entry(there.into()).or_insert(id);
            }
        }

        if given.get(tier::URL).is_some_and(|url| !url.trim().is_empty()) {
            given.entry(tier::ENABLE.into()).or_insert("true".into());
        }

        let mut config = Self { given, ..Self::default() };
        let listeners = config.listener_protocols();
        let without_effect = chosen.into_iter().filter(|(key, value)| config.is_without_effect(key, value, &listeners));
        config.without_effect = without_effect.map(|(key, _)| key).collect();

        super::roles::check_worker(&config).map_err(ConfigError::Conflict)?;
        let warnings = config.check_values()?;
        config.node_id = config.int("node.id");
        if !config.is_only_worker() {
            config.check()?;
            config.check_security().map_err(ConfigError::Conflict)?;
            config.tier_store()?;
        }
        Ok((config, warnings))
    }

    /// Checks each setting by itself, and returns the warnings about unknown keys.
    fn check_values(&self) -> Result<Vec<String>, ConfigError> {
        let listeners = self.listener_protocols();
        let refusals: Vec<_> = self.given.iter().filter_map(|(key, value)| refusal(key, value, &listeners)).collect();
        if !refusals.is_empty() {
            return Err(ConfigError::Unsupported(refusals.join("; ")));
        }

        let mut warnings = Vec::new();
        for (key, value) in &self.given {
            let per_listener = ListenerKey::parse(key).filter(|key| key.is_honoured(&listeners));
            match known(key).or(per_listener.map(|key| key.definition)) {
                Some(_) if key == "process.roles" && self.is_only_worker() => {}
                Some(definition) => _ = definition.parse(value).map_err(ConfigError::Value)?,
                None if self.without_effect.contains(key) || is_checked_by_its_reader(key) => {}
                None => warnings.push(format!("unknown config {key} is ignored")),
            }
        }

        let missing = definition::broker().iter().find(|d| d.required && !self.given.contains_key(d.name));
        missing
            .filter(|_| !self.is_only_worker())
            .map_or(Ok(warnings), |missing| Err(ConfigError::Missing(missing.name)))
    }

    /// The known keys of the file and of `--override` that have no effect.
    pub fn without_effect(&self) -> &[String] {
        &self.without_effect
    }

    /// All settings that were given, secrets included.
    pub fn all_given(&self) -> &BTreeMap<String, String> {
        &self.given
    }

    /// The settings that hold without a file, for tests and tools.
    pub fn without_file() -> Self {
        Self::new(None, Vec::new()).map(|(config, _)| config).unwrap_or_default()
    }

    fn check(&self) -> Result<(), ConfigError> {
        let conflict = |text: String| Err(ConfigError::Conflict(text));
        if self.node_id < 0 {
            return conflict(format!(
                "Invalid value {} for configuration node.id: Value must be at least 0",
                self.node_id
            ));
        }
        if let Some(key) = self.given.keys().find(|key| balancer::is_dynamic_only(key)) {
            return conflict(format!(
                "{key} is set by `andiron cluster` and the controller; remove it from this node's settings"
            ));
        }
        if let Some(topics) = self.given(balancer::EXCLUDED) {
            balancer::check(&balancer::cluster(), balancer::EXCLUDED, topics).map_err(ConfigError::Conflict)?;
        }
        if let Some(cordoned) = self.given("cordoned.log.dirs").filter(|_| self.has_role("broker")) {
            check_cordoned(cordoned, &self.log_dirs()).map_err(ConfigError::Conflict)?;
        }
        if self.given.get("broker.id").is_some_and(|id| id.trim() != self.node_id.to_string()) {
            return conflict(format!(
                "You must set `node.id` to the same value as `broker.id`: node.id is {}, broker.id is {}",
                self.node_id,
                self.get("broker.id").unwrap_or_default()
            ));
        }
        if self.log_dirs().is_empty() {
            return conflict("At least one log directory must be defined via log.dirs or log.dir.".into());
        }
        let listeners = self.list("listeners");
        let is_url = |url: &String| {
            url.split_once("://")
                .and_then(|(_, address)| address.rsplit_once(':'))
                .is_some_and(|(_, port)| port.parse::<u16>().is_ok())
        };
        if let Some(wrong) = listeners.iter().find(|url| !is_url(url)) {
            return conflict(format!(
                "Invalid value {wrong} for configuration listeners: expected NAME://host:port with a port from 0 to 65535"
            ));
        }
        let names: Vec<String> =
            listeners.iter().filter_map(|url| url.split("://").next()).map(str::to_ascii_uppercase).collect();
        super::roles::check(self).map_err(ConfigError::Conflict)?;
        let mut twice = names;
        twice.sort_unstable();
        if let Some(pair) = twice.windows(2).find(|pair| pair[0] == pair[1]) {
            return conflict(format!(
                "Invalid value {} for configuration listeners: each listener must have a different name, and {} comes twice",
                listeners.join(","),
                pair[0]
            ));
        }
        Ok(())
    }

    /// Puts what was found at the start in the place of what was given, such as the port that was free.
    pub fn found(&mut self, key: &str, value: String) {
        self.given.insert(key.to_owned(), value);
    }

    /// What was given for this key, if it was.
    pub fn given(&self, key: &str) -> Option<&str> {
        self.given.get(key).map(String::as_str)
    }

    /// What holds for this key: what was given, else the default; none for null.
    pub fn get(&self, key: &str) -> Option<String> {
        let definition = known(key);
        match (self.given.get(key), definition) {
            (Some(value), Some(definition)) => definition.parse(value).ok(),
            (Some(value), None) => Some(value.clone()),
            (None, Some(definition)) => definition.default.map(str::to_string),
            (None, None) => None,
        }
    }

    /// A number; 0 if it is null.
    pub fn long(&self, key: &str) -> i64 {
        self.get(key).and_then(|value| value.parse().ok()).unwrap_or(0)
    }

    /// A number that fits into 32 bits.
    pub fn int(&self, key: &str) -> i32 {
        i32::try_from(self.long(key)).unwrap_or(i32::MAX)
    }

    /// Yes or no; `always` is a yes.
    pub fn bool(&self, key: &str) -> bool {
        matches!(self.get(key).as_deref(), Some("true" | "always"))
    }

    /// A list; empty if it is null.
    pub fn list(&self, key: &str) -> Vec<String> {
        let text = self.get(key).unwrap_or_default();
        elements(&text).map(str::to_string).collect()
    }

    /// This node's number.
    pub fn node_id(&self) -> i32 {
        self.node_id
    }

    /// The directories of the log.
    pub fn log_dirs(&self) -> Vec<String> {
        let dirs = self.list("log.dirs");
        if self.given.contains_key("log.dirs") { dirs } else { self.list("log.dir") }
    }

    /// The directory of the metadata log.
    pub fn metadata_log_dir(&self) -> String {
        self.get("metadata.log.dir").or_else(|| self.log_dirs().into_iter().next()).unwrap_or_default()
    }

    /// Where clients are told to connect.
    pub fn advertised_listeners(&self) -> Vec<String> {
        if self.given.contains_key("advertised.listeners") {
            return self.list("advertised.listeners");
        }
        let controllers = self.list("controller.listener.names");
        let is_controllers = |url: &String| {
            url.split_once("://")
                .is_some_and(|(name, _)| controllers.iter().any(|known| known.eq_ignore_ascii_case(name)))
        };
        self.list("listeners").into_iter().filter(|url| !is_controllers(url)).collect()
    }
}

/// The prefixes of the settings that the server passes to Spark's sessions.
pub const SESSION_PREFIXES: [&str; 3] = ["spark.sql.", "spark.databricks.", "spark.hadoop."];

/// The keys of providers, of the authorizer, of Spark's sessions, of tiered storage, and of TLS on the ports other than Kafka's.
fn is_checked_by_its_reader(key: &str) -> bool {
    let of_port = ["schema.registry.", "spark.connect.", "andiron.http.", "andiron.worker."]
        .iter()
        .find_map(|prefix| key.strip_prefix(prefix));
    let is_tls = |rest: &str| rest == "ssl.keystore.reload" || (rest.starts_with("ssl.") && known(rest).is_some());
    key.starts_with("config.providers.")
        || AUTHORIZER_KEYS.contains(&key)
        || of_port.is_some_and(is_tls)
        || SESSION_PREFIXES.iter().chain(&tier::PREFIXES).any(|prefix| key.starts_with(prefix))
}

pub(super) fn known(key: &str) -> Option<&'static Definition> {
    definition::broker().get(key).or_else(|| definition::throttle().get(key)).or_else(|| definition::own().get(key))
}
