//! The environment variables that the engine process and its Python workers do not inherit from a node.

use std::ffi::OsString;

use andiron_broker::config::BrokerConfig;
use andiron_security::secret::is_secret;

/// Options of a JVM. They name the node's JAAS file, whose entry `KafkaClient` a query without credentials would use.
const JAVA_OPTIONS: [&str; 2] = ["KAFKA_OPTS", "SCHEMA_REGISTRY_OPTS"];

/// The variables that hold secrets of the node. Programs use names such as `KAFKA_PASSWORD` for other clusters, so a name alone
/// counts only on a secured node.
pub(super) fn secret_variables(config: &BrokerConfig) -> Vec<OsString> {
    let given = config.settings.all_given().iter();
    let secrets: Vec<&str> = given.filter(|(key, _)| is_secret(key)).map(|(_, value)| value.trim()).collect();
    let provided = config.providers.variables();

    let is_withheld = |(name, value): &(OsString, OsString)| {
        let (name, value) = (name.to_string_lossy(), value.to_string_lossy());
        // A config provider may have put the value into a longer text, such as `sasl.jaas.config`.
        let is_provided = provided.iter().any(|provided| *provided == name);
        let holds = |secret: &&str| *secret == value.trim() || (is_provided && secret.contains(value.trim()));
        (config.is_secured() && is_name_of_secret(&name)) || (!value.is_empty() && secrets.iter().any(holds))
    };
    std::env::vars_os().filter(is_withheld).map(|(name, _)| name).collect()
}

fn is_name_of_secret(name: &str) -> bool {
    JAVA_OPTIONS.contains(&name) || (name.starts_with("KAFKA_") && is_secret(&name.replace('_', ".")))
}
