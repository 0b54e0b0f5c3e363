//! Stops the start if a variable asks for protection that the node would not have. Messages name variables, never values.

use anyhow::{bail, ensure};

use andiron_server::BrokerConfig;

use super::listeners::setting_of_listener;
use super::sasl::CLIENT_PASSWORDS;
use super::settings::{Listener, PROTOCOL_MAP, Settings};
use super::variables::{Variables, client_auth_listener};

/// Settings of clients that run inside Confluent's broker, and of the connection to ZooKeeper. Andiron has neither.
const OF_CLIENTS: [&str; 6] =
    ["confluent.license.", "confluent.metrics.", "confluent.telemetry.", "kafka.rest.", "rest.", "zookeeper."];

/// Whether a key is about encryption, authentication or authorization.
pub(super) fn is_protective(key: &str) -> bool {
    let is_word = |word: &str| {
        word.starts_with("auth") || ["acl", "acls", "fips", "jaas", "sasl", "security", "ssl", "tls"].contains(&word)
    };
    key.split(['.', '_', '-']).any(is_word) && !OF_CLIENTS.iter().any(|prefix| key.starts_with(prefix))
}

fn asks(value: Option<&str>) -> bool {
    value.is_some_and(|value| !["false", "no", "none", "plaintext"].contains(&&*value.to_ascii_lowercase()))
}

/// Refuses certificates and passwords that no listener uses.
pub(super) fn check_listeners(settings: &mut Settings, variables: &Variables) -> anyhow::Result<()> {
    // Keys of clients, which many files give to the broker too.
    let (protocol, mechanism) = (settings.take("security.protocol"), settings.take("sasl.mechanism"));
    // Controllers often share the variables of their brokers.
    if settings.get("process.roles") == Some("controller") {
        return Ok(());
    }

    let listeners = settings.listeners();
    let require = |source: Option<&str>, what: &str, has: &dyn Fn(&Listener) -> bool| match source {
        Some(source) if !listeners.iter().any(has) => {
            bail!("{source} is set, but no listener has {what}; correct the listeners or {PROTOCOL_MAP}, or remove it")
        }
        _ => Ok(()),
    };
    let variable = |names: &[&'static str]| names.iter().copied().find(|name| asks(variables.get(name)));
    let setting =
        |keys: &[&'static str]| keys.iter().find(|key| asks(settings.get(key))).map(|key| variables.source(key));

    let tls = variable(&["KAFKA_SSL_KEYSTORE_FILENAME", "KAFKA_CERTIFICATE_PASSWORD", "KAFKA_TLS_CLIENT_AUTH"]);
    let tls = tls.or(setting(&["ssl.keystore.location", "ssl.keystore.key", "ssl.client.auth"]));
    require(tls, "TLS", &Listener::has_tls)?;
    for name in variables.names().filter(|name| asks(variables.get(name))) {
        if let Some(wanted) = client_auth_listener(name) {
            require(Some(name), "this name and TLS", &|listener| listener.name == wanted && listener.has_tls())?;
        }
    }

    let users = variable(&CLIENT_PASSWORDS).or(variable(&["KAFKA_CLIENT_USERS", "KAFKA_INTER_BROKER_PASSWORD"]));
    let users = users.or(mechanism.map(|_| variables.source("sasl.mechanism")));
    require(users, "SASL", &|listener| listener.has_sasl() && !listener.is_controller)?;
    let controller = variable(&["KAFKA_CONTROLLER_PASSWORD"]);
    require(controller, "SASL for controllers", &|listener| listener.has_sasl() && listener.is_controller)?;

    if let Some(protocol) = protocol.filter(|protocol| asks(Some(protocol))) {
        let source = variables.source("security.protocol");
        require(Some(source), "this protocol", &|listener| listener.protocol.eq_ignore_ascii_case(&protocol))?;
    }
    let no_plaintext = variables.flag("ALLOW_PLAINTEXT_LISTENER") == Some(false);
    require(no_plaintext.then_some("ALLOW_PLAINTEXT_LISTENER=no"), "TLS or SASL", &|listener| {
        listener.is_secured() && !listener.is_controller
    })
}

/// Refuses protective keys that the broker does not know, and those of listeners that the cluster does not have.
pub(super) fn check_unknown(settings: &Settings, variables: &Variables, config: &BrokerConfig) -> anyhow::Result<()> {
    let names = [settings.names("listeners"), settings.names(PROTOCOL_MAP)].concat();
    let is_unknown = |key: &str| {
        if key.starts_with("listener.name.") {
            config.is_broker && names.iter().all(|name| setting_of_listener(&key.to_ascii_lowercase(), name).is_none())
        } else {
            config.warnings.iter().any(|warning| warning.starts_with(&format!("unknown config {key} ")))
        }
    };

    let keys = settings.keys();
    let unknown = keys.iter().filter(|key| is_protective(key) && asks(settings.get(key)) && is_unknown(key));
    let sources: Vec<&str> = unknown.map(|key| variables.source(key)).collect();
    ensure!(
        sources.is_empty(),
        "the protection that {} asks for would not be applied: there is no such setting or listener; correct or remove it",
        sources.join(", ")
    );
    Ok(())
}
